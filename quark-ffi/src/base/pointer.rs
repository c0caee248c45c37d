//! Checks pointers received from C. NULL and invalid UTF-8 become errors that name the argument.

use std::borrow::Cow;
use std::ffi::{CStr, c_char};
use std::ptr::NonNull;

use quark_core::host::name_from_utf8;
use quark_core::{Error, ErrorKind, Result};

/// The `INVALID_ARGUMENT` error for a NULL argument.
pub(crate) fn null_error(name: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, format!("{name}=NULL: must not be NULL"))
}

/// Converts a pointer to a reference.
///
/// # Safety
/// `pointer` is NULL or points to a `T` that outlives `'a` and is not written meanwhile.
pub(crate) unsafe fn borrow<'a, T>(pointer: *const T, name: &str) -> Result<&'a T> {
    // SAFETY: required of the caller.
    unsafe { pointer.as_ref() }.ok_or_else(|| null_error(name))
}

/// Converts a pointer to a mutable reference.
///
/// # Safety
/// `pointer` is NULL or points to a `T` that outlives `'a` and is not used by anything else meanwhile.
pub(crate) unsafe fn borrow_mut<'a, T>(pointer: *mut T, name: &str) -> Result<&'a mut T> {
    // SAFETY: required of the caller.
    unsafe { pointer.as_mut() }.ok_or_else(|| null_error(name))
}

/// An output parameter. Its previous value may be uninitialized.
pub(crate) struct Out<T>(NonNull<T>);

impl<T> Out<T> {
    /// # Safety
    /// `pointer` is NULL or valid for writing for the lifetime of this value.
    pub(crate) unsafe fn new(pointer: *mut T, name: &str) -> Result<Self> {
        // SAFETY: required of the caller.
        unsafe { Self::optional(pointer) }.ok_or_else(|| null_error(name))
    }

    /// An optional output parameter: `None` for NULL.
    ///
    /// # Safety
    /// As [`new`](Self::new).
    pub(crate) unsafe fn optional(pointer: *mut T) -> Option<Self> {
        NonNull::new(pointer).map(Self)
    }

    pub(crate) fn set(self, value: T) {
        // SAFETY: valid for writing, as required by `new`.
        unsafe { self.0.write(value) };
    }
}

impl<T> Out<*mut T> {
    /// Transfers ownership of `value` to C.
    pub(crate) fn give(self, value: T) {
        self.set(Box::into_raw(Box::new(value)));
    }
}

/// Converts a C string.
///
/// # Safety
/// `pointer` is NULL or points to a NUL-terminated string that outlives `'a` and is not written meanwhile.
pub(crate) unsafe fn text<'a>(pointer: *const c_char, name: &str) -> Result<&'a str> {
    // SAFETY: required of the caller.
    unsafe { optional_text(pointer, name) }?.ok_or_else(|| null_error(name))
}

/// Converts an optional C string: `None` for NULL.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn optional_text<'a>(pointer: *const c_char, name: &str) -> Result<Option<&'a str>> {
    if pointer.is_null() {
        return Ok(None);
    }
    // SAFETY: NUL-terminated, as required of the caller.
    let bytes = unsafe { CStr::from_ptr(pointer) };
    name_from_utf8(bytes.to_bytes()).map(Some).map_err(|_| Error::invalid(name, bytes, "is not valid UTF-8"))
}

/// Converts the text of an error, which may quote input in any encoding. What is not UTF-8 is replaced.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn lossy_text<'a>(pointer: *const c_char, name: &str) -> Result<Cow<'a, str>> {
    if pointer.is_null() {
        return Err(null_error(name));
    }
    // SAFETY: NUL-terminated, as required of the caller.
    Ok(unsafe { CStr::from_ptr(pointer) }.to_string_lossy())
}

/// Takes back ownership of an object from C; `None` for NULL.
///
/// # Safety
/// `pointer` is NULL or came from [`Out::give`] or `Box::into_raw`, and is not used again.
pub(crate) unsafe fn take<T>(pointer: *mut T) -> Option<Box<T>> {
    // SAFETY: required of the caller.
    (!pointer.is_null()).then(|| unsafe { Box::from_raw(pointer) })
}
