//! References to Python callables that Rust threads share and the garbage collector can clear.

use std::sync::{Arc, Mutex};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;

/// One reference to a Python callable, shared by all Rust code that calls it. Because there is only one, the garbage
/// collector can find it through its owner and clear it.
pub(crate) struct SharedCallable(Mutex<Option<Py<PyAny>>>);

impl SharedCallable {
    pub(crate) fn new(call: Py<PyAny>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(call))))
    }

    pub(crate) fn get(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.0.lock().expect("no panic while locked").as_ref().map(|call| call.clone_ref(py))
    }

    pub(crate) fn visit(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        // The lock is free: it is only taken with the GIL, which this thread holds.
        match self.0.try_lock() {
            Ok(call) => call.as_ref().map_or(Ok(()), |call| visit.call(call)),
            Err(_) => Ok(()),
        }
    }

    pub(crate) fn clear(&self) {
        let call = self.0.lock().expect("no panic while locked").take();
        drop(call);
    }
}
