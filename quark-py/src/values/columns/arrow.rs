//! Reads string columns through the Arrow C data interface (`__arrow_c_array__` and `__arrow_c_stream__`).

use std::ffi::{CStr, c_char, c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr::{self, NonNull, with_exposed_provenance_mut};
use std::slice;

use pyo3::exceptions::{PyImportError, PyRuntimeError, PyTypeError};
use pyo3::ffi;
use pyo3::intern;
use pyo3::prelude::*;

use super::{invalid_string, null_error};

#[repr(C)]
struct ArrowSchema {
    format: *const c_char,
    name: *const c_char,
    metadata: *const c_char,
    flags: i64,
    n_children: i64,
    children: *mut *mut ArrowSchema,
    dictionary: *mut ArrowSchema,
    release: Option<unsafe extern "C" fn(*mut ArrowSchema)>,
    private_data: *mut c_void,
}

#[repr(C)]
struct ArrowArray {
    length: i64,
    null_count: i64,
    offset: i64,
    n_buffers: i64,
    n_children: i64,
    buffers: *const *const u8,
    children: *mut *mut ArrowArray,
    dictionary: *mut ArrowArray,
    release: Option<unsafe extern "C" fn(*mut ArrowArray)>,
    private_data: *mut c_void,
}

#[repr(C)]
struct ArrowArrayStream {
    get_schema: Option<unsafe extern "C" fn(*mut ArrowArrayStream, *mut ArrowSchema) -> c_int>,
    get_next: Option<unsafe extern "C" fn(*mut ArrowArrayStream, *mut ArrowArray) -> c_int>,
    get_last_error: Option<unsafe extern "C" fn(*mut ArrowArrayStream) -> *const c_char>,
    release: Option<unsafe extern "C" fn(*mut ArrowArrayStream)>,
    private_data: *mut c_void,
}

/// A struct filled in by the producer, which must be released with its own function.
trait Release: Sized {
    fn release(&mut self);
}

macro_rules! impl_release {
    ($($kind:ty),*) => { $(
        impl Release for $kind {
            fn release(&mut self) {
                if let Some(release) = self.release {
                    // SAFETY: the struct's own function, which resets the field and thus is called only once.
                    unsafe { release(self) };
                }
            }
        }
    )* };
}
impl_release!(ArrowSchema, ArrowArray);

struct Owned<T: Release>(T);

impl<T: Release> Drop for Owned<T> {
    fn drop(&mut self) {
        self.0.release();
    }
}

/// Passes the strings of a column to `take`. Returns false if the object is not a supported Arrow column.
pub(super) fn each(name: &str, values: &Bound<'_, PyAny>, take: &mut impl FnMut(&[&str])) -> PyResult<bool> {
    let py = values.py();
    if let Some(export) = values.getattr_opt(intern!(py, "__arrow_c_array__"))? {
        let Some(exported) = exported(&export)? else { return Ok(false) };
        let (schema, array) = exported.extract::<(Bound<'_, PyAny>, Bound<'_, PyAny>)>()?;
        // SAFETY: a capsule with this name contains such a struct, which lives as long as the capsule.
        let (schema, array) = unsafe {
            (
                capsule_pointer::<ArrowSchema>(&schema, c"arrow_schema")?.as_ref(),
                capsule_pointer::<ArrowArray>(&array, c"arrow_array")?.as_ref(),
            )
        };
        if schema.release.is_none() || array.release.is_none() {
            return Err(already_consumed(name));
        }
        let Some(layout) = Layout::of(name, schema)? else { return Ok(false) };
        layout.each(py, name, 0, array, take)?;
        return Ok(true);
    }
    if let Some(export) = values.getattr_opt(intern!(py, "__arrow_c_stream__"))? {
        let Some(capsule) = exported(&export)? else { return Ok(false) };
        return of_stream(py, name, capsule_pointer(&capsule, c"arrow_array_stream")?, take);
    }
    Ok(false)
}

/// Calls the export method. Returns `None` if it needs a missing library, as pandas does without pyarrow.
fn exported<'py>(export: &Bound<'py, PyAny>) -> PyResult<Option<Bound<'py, PyAny>>> {
    match export.call0() {
        Err(problem) if problem.is_instance_of::<PyImportError>(export.py()) => Ok(None),
        given => given.map(Some),
    }
}

/// Returns the pointer in a capsule with this name.
fn capsule_pointer<T>(capsule: &Bound<'_, PyAny>, name: &CStr) -> PyResult<NonNull<T>> {
    // SAFETY: the GIL is held and the object is alive; other objects are rejected.
    let found = unsafe { ffi::PyCapsule_GetPointer(capsule.as_ptr(), name.as_ptr()) };
    NonNull::new(found.cast()).ok_or_else(|| PyErr::fetch(capsule.py()))
}

/// The error for a struct that another consumer has moved out of its capsule.
fn already_consumed(name: &str) -> PyErr {
    PyRuntimeError::new_err(format!("{name}: another consumer has taken the column out of its capsule"))
}

/// Reads a stream of arrays. Returns false if its layout is not supported.
fn of_stream(
    py: Python<'_>,
    name: &str,
    stream: NonNull<ArrowArrayStream>,
    take: &mut impl FnMut(&[&str]),
) -> PyResult<bool> {
    // SAFETY: the stream lives as long as its capsule, which the caller holds.
    let ArrowArrayStream { get_schema: Some(get_schema), get_next: Some(get_next), release: Some(_), .. } =
        (unsafe { stream.as_ref() })
    else {
        return Err(already_consumed(name));
    };
    let schema: Owned<ArrowSchema> = read_next(py, name, stream, *get_schema)?;
    let Some(layout) = Layout::of(name, &schema.0)? else { return Ok(false) };
    let mut count = 0;
    loop {
        let array: Owned<ArrowArray> = read_next(py, name, stream, *get_next)?;
        if array.0.release.is_none() {
            return Ok(true);
        }
        count += layout.each(py, name, count, &array.0, take)?;
    }
}

/// Reads the next struct of a stream. Releases the GIL, because the producer may be slow or need Python on another
/// thread.
fn read_next<T: Release>(
    py: Python<'_>,
    name: &str,
    stream: NonNull<ArrowArrayStream>,
    get: unsafe extern "C" fn(*mut ArrowArrayStream, *mut T) -> c_int,
) -> PyResult<Owned<T>> {
    let mut output = MaybeUninit::<T>::zeroed();
    // Passed as integers, because closures that run without the GIL cannot capture pointers.
    let (to, into) = (stream.as_ptr().expose_provenance(), output.as_mut_ptr().expose_provenance());
    // SAFETY: the stream's own function, with space for its output.
    let code =
        py.detach(|| unsafe { get(with_exposed_provenance_mut(to), with_exposed_provenance_mut(into)) });
    if code == 0 {
        // SAFETY: initialized by the call.
        return Ok(Owned(unsafe { output.assume_init() }));
    }
    // SAFETY: the stream's own function; the string is valid until the next call to the stream.
    let message = unsafe {
        let message = stream.as_ref().get_last_error.map_or(ptr::null(), |last| last(stream.as_ptr()));
        (!message.is_null()).then(|| CStr::from_ptr(message).to_string_lossy())
    };
    let message = message.unwrap_or_else(|| format!("error {code}").into());
    Err(PyRuntimeError::new_err(format!("{name}: the column cannot be read: {message}")))
}

/// Buffer layout of a string column. The first buffer is always the validity bitmap.
#[derive(Clone, Copy)]
enum Layout {
    /// 32-bit offsets, then the bytes.
    Offsets32,
    Offsets64,
    /// For each string its length and either its bytes or their location; then buffers with bytes, and one with
    /// the lengths of these buffers.
    Views,
    /// Only nulls, as in an empty column without a type.
    Nulls,
}

impl Layout {
    /// Returns `None` for dictionary-encoded columns.
    fn of(name: &str, schema: &ArrowSchema) -> PyResult<Option<Self>> {
        if !schema.dictionary.is_null() {
            return Ok(None);
        }
        // SAFETY: the string lives as long as the schema.
        let format = unsafe { CStr::from_ptr(schema.format) }.to_string_lossy();
        match &*format {
            "u" => Ok(Some(Self::Offsets32)),
            "U" => Ok(Some(Self::Offsets64)),
            "vu" => Ok(Some(Self::Views)),
            "n" => Ok(Some(Self::Nulls)),
            other => Err(PyTypeError::new_err(format!(
                "{name}: must be a column of strings (Arrow's utf8, large_utf8 or string_view), not of format {other:?}"
            ))),
        }
    }

    /// Passes the strings of one array to `take` and returns their number. `before` is the number of strings in
    /// previous arrays.
    fn each(
        self,
        py: Python<'_>,
        name: &str,
        before: usize,
        array: &ArrowArray,
        take: &mut impl FnMut(&[&str]),
    ) -> PyResult<usize> {
        let (from, count) = (usize::try_from(array.offset)?, usize::try_from(array.length)?);
        let mut texts = Vec::with_capacity(count);
        for index in 0..count {
            if matches!(self, Self::Nulls) || !array.has(from + index) {
                return Err(null_error(name, before + index));
            }
            // SAFETY: the index is within the array, which has this layout.
            let bytes = unsafe { self.bytes(array, from + index) };
            let index = before + index;
            let bytes = bytes.ok_or_else(|| {
                invalid_string(py, name, index, "?", "its location in the column is invalid")
            })?;
            let text = str::from_utf8(bytes).map_err(|_| {
                invalid_string(py, name, index, &String::from_utf8_lossy(bytes), "is not valid UTF-8")
            })?;
            texts.push(text);
        }
        take(&texts);
        Ok(count)
    }

    /// Returns the bytes of a string, or `None` if its location is invalid.
    ///
    /// # Safety
    /// The array has this layout, and the index is within it.
    unsafe fn bytes(self, array: &ArrowArray, index: usize) -> Option<&[u8]> {
        // SAFETY: required of the caller. Buffers may be unaligned.
        unsafe {
            let (begin, end) = match self {
                Self::Offsets32 => {
                    (array.read::<i32>(1, index).into(), array.read::<i32>(1, index + 1).into())
                }
                Self::Offsets64 => (array.read::<i64>(1, index), array.read::<i64>(1, index + 1)),
                Self::Views => return array.string_view(index),
                Self::Nulls => return None,
            };
            let length = usize::try_from(end.checked_sub(begin)?).ok()?;
            let begin = usize::try_from(begin).ok()?;
            Some(buffer_slice(array.buffer(2), begin, length))
        }
    }
}

/// Returns bytes of a buffer, which may be NULL if `length` is 0.
///
/// # Safety
/// The buffer has these bytes for the lifetime `'a`.
unsafe fn buffer_slice<'a>(buffer: *const u8, begin: usize, length: usize) -> &'a [u8] {
    if length == 0 {
        return &[];
    }
    // SAFETY: required of the caller.
    unsafe { slice::from_raw_parts(buffer.add(begin), length) }
}

impl ArrowArray {
    /// Returns whether the element is not null.
    fn has(&self, index: usize) -> bool {
        if self.null_count == 0 {
            return true;
        }
        // SAFETY: the first buffer, if present, has one bit per element.
        unsafe {
            let valid = self.buffer(0);
            valid.is_null() || *valid.add(index / 8) >> (index % 8) & 1 == 1
        }
    }

    /// # Safety
    /// The array has this buffer.
    unsafe fn buffer(&self, number: usize) -> *const u8 {
        // SAFETY: required of the caller.
        unsafe { *self.buffers.add(number) }
    }

    /// # Safety
    /// The buffer has a number of this type at this index.
    unsafe fn read<T: Copy>(&self, buffer: usize, index: usize) -> T {
        // SAFETY: required of the caller.
        unsafe { self.buffer(buffer).cast::<T>().add(index).read_unaligned() }
    }

    /// Returns the bytes of an element of a string view column.
    ///
    /// # Safety
    /// The array has the layout `Views`, and the index is within it.
    unsafe fn string_view(&self, index: usize) -> Option<&[u8]> {
        const INLINE: usize = 12;
        // SAFETY: a view has four 32-bit numbers: length, prefix, buffer index and offset. Short strings are
        // stored inline after the length. The last buffer has the lengths of the data buffers, against which
        // the location is checked.
        unsafe {
            let number = |part: usize| usize::try_from(self.read::<i32>(1, 4 * index + part)).ok();
            let length = number(0)?;
            if length <= INLINE {
                return Some(buffer_slice(self.buffer(1), 16 * index + 4, length));
            }
            let (buffer, begin) = (number(2)?, number(3)?);
            let lengths = usize::try_from(self.n_buffers).ok()?.checked_sub(1)?;
            let has = |of: i64| usize::try_from(of).is_ok_and(|of| begin + length <= of);
            let in_bounds = 2 + buffer < lengths && has(self.read::<i64>(lengths, buffer));
            in_bounds.then(|| buffer_slice(self.buffer(2 + buffer), begin, length))
        }
    }
}
