//! Brings the question whether a run is idle to the event loop of its job, where `quark._workflows.idleness` answers it.

use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use pyo3::types::PyBool;
use quark_actors::host::Steps;
use tokio::sync::{mpsc, oneshot};

use crate::bridge::async_or_blocking::{ResultSink, ReturnValue};
use crate::bridge::asyncio_bridge::Bridge;

type Question = oneshot::Sender<Option<String>>;

/// Gets the questions about one run of a job.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Witness {
    steps: Steps,
    questions: Arc<tokio::sync::Mutex<mpsc::UnboundedReceiver<Question>>>,
    open: Arc<Mutex<Option<Question>>>,
}

impl Witness {
    pub(crate) fn of(steps: &Steps) -> Self {
        let (ask, questions) = mpsc::unbounded_channel();
        steps.set_witness(Box::new(move || {
            let (question, answer) = oneshot::channel();
            let _ = ask.send(question);
            Box::pin(async { answer.await.unwrap_or(Some(String::new())) })
        }));
        Self { steps: steps.clone(), questions: Arc::new(questions.into()), open: Arc::default() }
    }
}

#[pymethods]
impl Witness {
    /// Answers the last question, if any. Returns a future that gets true for the next, and false once the run has ended.
    fn next(&self, bridge: &Bound<'_, Bridge>, live_code: Option<String>) -> PyResult<Py<PyAny>> {
        if let Some(question) = self.open.lock().expect("no panic while locked").take() {
            let _ = question.send(live_code);
        }
        let (py, questions, open) = (bridge.py(), self.questions.clone(), self.open.clone());
        let future = bridge.get().create_future(py)?;
        let sink = ResultSink::Future(bridge.get().mailbox(), future.clone_ref(py));
        self.steps.spawn(async move {
            let question = questions.lock().await.recv().await;
            let is_asked = question.is_some();
            *open.lock().expect("no panic while locked") = question;
            let convert = move |py: Python<'_>| Ok(PyBool::new(py, is_asked).to_owned().into_any().unbind());
            sink.complete(Ok(ReturnValue::Other(Box::new(convert))));
        });
        Ok(future)
    }
}
