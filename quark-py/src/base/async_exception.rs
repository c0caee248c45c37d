//! Raises an exception in another thread.

use std::ffi::{c_long, c_ulong};

use pyo3::prelude::*;
use pyo3::types::PyType;

/// Has a thread raise an exception of this class when it next runs Python code. `None` takes back one that it has not raised yet.
#[pyfunction]
#[pyo3(signature = (thread, kind))]
pub(crate) fn raise_in_thread(thread: c_ulong, kind: Option<&Bound<'_, PyType>>) {
    let kind = kind.map_or(std::ptr::null_mut(), Bound::as_ptr);
    // SAFETY: this thread has the GIL, the class is alive, and Python ignores an unknown thread.
    unsafe { pyo3::ffi::PyThreadState_SetAsyncExc(c_long::from_ne_bytes(thread.to_ne_bytes()), kind) };
}
