//! Records what a job sends within a transaction of the application, once that has committed.

use std::sync::Mutex;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use quark_core::host::{self, Recall};

use crate::actors::jobs::ask;
use crate::base::errors::OrRaise as _;

/// Those of the requests that are to be made. Without their answers, a replay makes them again.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Recordings(Mutex<Option<host::Recordings>>);

impl Recordings {
    /// Returns them with the known answer of each request, or None. It blocks only if a request holds the job.
    pub(crate) fn of(py: Python<'_>, recalls: Vec<Recall>) -> PyResult<Bound<'_, PyAny>> {
        let convert = |py: Python<'_>, (recordings, known): (_, Vec<Option<bytes::Bytes>>)| {
            let known = known.iter().map(|answer| answer.as_deref().map(String::from_utf8_lossy));
            (Self(Mutex::new(Some(recordings))), Vec::from_iter(known)).into_py_any(py)
        };
        match host::poll_once(host::Recordings::of(recalls)).or_raise(py)? {
            host::Polled::Ready(recalled) => Ok(convert(py, recalled.or_raise(py)?)?.into_bound(py)),
            host::Polled::Pending(held) => ask(py, None, held, convert),
        }
    }
}

#[pymethods]
impl Recordings {
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn record(&self, answers: Vec<String>) {
        if let Some(recordings) = self.0.lock().expect("no panic while locked").take() {
            recordings.record(|position| Ok(answers.get(position).cloned().unwrap_or_default().into()));
        }
    }
}
