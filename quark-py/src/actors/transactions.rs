//! The class `Transaction`, with which the transaction of an atomic method gets the commit of its turn.

use std::sync::{Arc, Mutex};

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use quark_actors::storage::transactions::{JoinedCommit, SqlError};
use quark_core::BoxFuture;

use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

/// The host's end of a transaction that a turn has joined.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Transaction {
    coming: Mutex<Option<BoxFuture<'static, Option<JoinedCommit>>>>,
    commit: Arc<Mutex<Option<JoinedCommit>>>,
}

impl Transaction {
    pub(crate) fn new(coming: BoxFuture<'static, Option<JoinedCommit>>) -> Self {
        Self { coming: Mutex::new(Some(coming)), commit: Arc::default() }
    }
}

#[pymethods]
impl Transaction {
    /// Waits for the end of the turn. Returns the text for `quark.join_turn`; None if the transaction is to be rolled back.
    #[pyo3(signature = (bridge))]
    fn wait<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> PyResult<Bound<'py, PyAny>> {
        let (coming, kept) = (self.coming.lock().expect("no panic while locked").take(), self.commit.clone());
        run(py, bridge, async move {
            let commit = if let Some(coming) = coming { coming.await } else { None };
            let text = commit.as_ref().map(|commit| commit.text().to_owned());
            *kept.lock().expect("no panic while locked") = commit;
            Ok(ReturnValue::Other(Box::new(|py| text.into_py_any(py))))
        })
    }

    /// Reports that the transaction is committed or, with the SQLSTATE and the text of an error, that it may not be.
    #[pyo3(signature = (error))]
    fn end(&self, error: Option<(Option<String>, String)>) {
        self.coming.lock().expect("no panic while locked").take();
        if let Some(commit) = self.commit.lock().expect("no panic while locked").take() {
            commit.end(error.map(|(code, message)| SqlError { code, message }));
        }
    }
}

/// How far the changes of a turn had come when a savepoint began.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Savepoint(pub(crate) quark_actors::host::Savepoint);
