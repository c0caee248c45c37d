//! Borrowed byte views and owned byte buffers.

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result};

use crate::base::{boundary, pointer};

/// Borrowed bytes. As an argument, they are copied before the function returns. As a result, they are valid
/// for as long as the function's documentation says. `data` may be NULL if `len` is 0.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_bytes_view_t {
    /// The first byte.
    pub data: *const u8,
    /// The number of bytes.
    pub len: usize,
}

impl quark_bytes_view_t {
    pub(crate) const EMPTY: Self = Self { data: c"".as_ptr().cast(), len: 0 };

    /// A view that is valid as long as `bytes`.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        // An empty slice may have any address; give C a readable one.
        if bytes.is_empty() { Self::EMPTY } else { Self { data: bytes.as_ptr(), len: bytes.len() } }
    }

    /// Returns the bytes.
    ///
    /// # Safety
    /// `data` is NULL or valid for reading `len` bytes that outlive `'a` and are not written meanwhile.
    pub(crate) unsafe fn slice<'a>(self, name: &str) -> Result<&'a [u8]> {
        if self.len == 0 {
            return Ok(&[]);
        }
        if self.data.is_null() {
            let message = format!("{name}.data=NULL: must not be NULL when {name}.len={}", self.len);
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        if isize::try_from(self.len).is_err() {
            return Err(Error::invalid(&format!("{name}.len"), self.len, "is more than there can be"));
        }
        // SAFETY: neither NULL nor too long; the rest is required of the caller.
        Ok(unsafe { std::slice::from_raw_parts(self.data, self.len) })
    }

    /// Returns a copy of the bytes.
    ///
    /// # Safety
    /// As [`slice`](Self::slice), for the duration of the call.
    pub(crate) unsafe fn copy(self, name: &str) -> Result<Bytes> {
        // SAFETY: required of the caller.
        unsafe { self.slice(name) }.map(Bytes::copy_from_slice)
    }
}

/// Owned bytes, for example a reply. Immutable; free them with `quark_bytes_free`.
pub struct quark_bytes_t(pub(crate) Bytes);

/// Returns a pointer to the first byte, valid until `quark_bytes_free`. Never NULL unless `bytes` is.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_bytes_data(bytes: *const quark_bytes_t) -> *const u8 {
    // SAFETY: quark.h requires NULL or live bytes.
    boundary::value_or(std::ptr::null(), || match unsafe { bytes.as_ref() } {
        Some(bytes) => quark_bytes_view_t::of(&bytes.0).data,
        None => std::ptr::null(),
    })
}

/// Returns the number of bytes; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_bytes_len(bytes: *const quark_bytes_t) -> usize {
    // SAFETY: quark.h requires NULL or live bytes.
    boundary::value_or(0, || unsafe { bytes.as_ref() }.map_or(0, |bytes| bytes.0.len()))
}

/// Returns a view of the bytes, valid until `quark_bytes_free`; empty for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_bytes_view(bytes: *const quark_bytes_t) -> quark_bytes_view_t {
    boundary::value_or(quark_bytes_view_t::EMPTY, || {
        // SAFETY: quark.h requires NULL or live bytes.
        unsafe { bytes.as_ref() }.map_or(quark_bytes_view_t::EMPTY, |bytes| quark_bytes_view_t::of(&bytes.0))
    })
}

/// Frees bytes. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_bytes_free(bytes: *mut quark_bytes_t) {
    // SAFETY: quark.h requires NULL or bytes that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(bytes) }));
}
