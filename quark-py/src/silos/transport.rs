//! The native half of `quark.Transport`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_core::{
    Endpoint, Error, ErrorKind, SiloConfig, SiloId, SiloInfo, Transport as CoreTransport, host,
};

use crate::actors::inherited_context::{self, CallOrigin};
use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::base::interpreter_state;
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::bridge::handlers;
use crate::silos::constructor_options::apply_option;
use crate::values::envelope::Envelope;

/// A transport without a silo. The native transport is created in `start`, when the event loop of its handler
/// is known.
#[pyclass(frozen)]
pub(crate) struct Transport {
    id: SiloId,
    config: SiloConfig,
    listens: bool,
    handler: (Arc<SharedCallable>, bool),
    was_started: AtomicBool,
    started: Arc<Mutex<Option<Arc<CoreTransport>>>>,
}

impl Transport {
    fn started(&self, py: Python<'_>) -> PyResult<Arc<CoreTransport>> {
        interpreter_state::check_fork().or_raise(py)?;
        let started = self.started.lock().expect("no panic while locked").clone();
        started.ok_or_else(|| raise(py, &Error::new(ErrorKind::NotRunning, "the transport was not started")))
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        // A forked child must not stop it: its locks may be held by threads of the parent.
        if interpreter_state::is_forked() {
            std::mem::forget(self.started.clone());
        }
    }
}

#[pymethods]
impl Transport {
    #[new]
    fn new(
        silo_id: &Bound<'_, PyAny>,
        options: &Bound<'_, PyDict>,
        call: Py<PyAny>,
        is_async: bool,
    ) -> PyResult<Self> {
        let id = SiloId::new(args::text("silo_id", silo_id)?).or_raise(silo_id.py())?;
        let mut config = SiloConfig::new(id.clone());
        let mut listens = false;
        for (name, value) in options.iter() {
            if !value.is_none() {
                let name = args::text("option", &name)?;
                listens |= name == "listen";
                apply_option(&mut config, &mut 1, &name, &value)?;
            }
        }
        Ok(Self {
            id,
            config,
            listens,
            handler: (SharedCallable::new(call), is_async),
            was_started: AtomicBool::new(false),
            started: Arc::default(),
        })
    }

    fn start<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().and_then(|()| interpreter_state::check_exit()).or_raise(py)?;
        thread_setup::apply_stack_size(py)?;
        let (callable, is_async) = &self.handler;
        let handler = handlers::core_handler(callable, *is_async, bridge, 1)?;
        let listen = self.listens.then(|| self.config.listen.clone());
        let transport = CoreTransport::new(self.id.clone(), listen, self.config.transport.clone(), handler)
            .or_raise(py)?;
        if self.was_started.swap(true, Ordering::Relaxed) {
            let message = "the transport was started before; make a new one";
            return Err(raise(py, &Error::new(ErrorKind::NotRunning, message)));
        }
        let started = self.started.clone();
        run(py, bridge, async move {
            transport.start().await?;
            *started.lock().expect("no panic while locked") = Some(Arc::new(transport));
            Ok(ReturnValue::Nothing)
        })
    }

    fn stop<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        drain: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let drain = args::duration("drain", drain)?;
        let transport = self.started.lock().expect("no panic while locked").clone();
        run(py, bridge, async move {
            if let Some(transport) = transport {
                transport.stop(drain).await?;
            }
            Ok(ReturnValue::Nothing)
        })
    }

    fn connect<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        silo_id: &Bound<'py, PyAny>,
        endpoint: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let transport = self.started(py)?;
        let id = SiloId::new(args::text("silo_id", silo_id)?).or_raise(py)?;
        let endpoint = Endpoint::parse("endpoint", &args::text("endpoint", endpoint)?).or_raise(py)?;
        let mut info = SiloInfo::new(id, endpoint);
        info.transports = transport.transports();
        run(py, bridge, async move { transport.connect(&info).await.map(|()| ReturnValue::Nothing) })
    }

    fn disconnect(&self, py: Python<'_>, silo_id: &Bound<'_, PyAny>) -> PyResult<()> {
        let silo_id = args::text("silo_id", silo_id)?;
        let transport = self.started(py)?;
        py.detach(|| transport.disconnect(&silo_id));
        Ok(())
    }

    fn send<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        target: &Bound<'py, PyAny>,
        envelope: &Bound<'py, PyAny>,
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let transport = self.started(py)?;
        let target = args::text("target", target)?;
        let timeout = args::timeout("timeout", timeout)?.unwrap_or(self.config.transport.default_timeout);
        let envelope = Envelope::of("envelope", envelope)?;
        let sent = async move {
            Ok(ReturnValue::Envelope(Box::new(transport.send(&target, envelope, timeout).await?)))
        };
        run(
            py,
            bridge,
            inherited_context::run_in(inherited_context::inherited(current.as_ref()), || {
                host::inheriting(sent)
            }),
        )
    }

    #[getter]
    fn local_silo_id(&self) -> &str {
        self.id.as_str()
    }

    #[getter]
    fn local_endpoint(&self) -> Option<String> {
        let started = self.started.lock().expect("no panic while locked").clone();
        started.and_then(|transport| transport.local_endpoint()).map(|endpoint| endpoint.to_string())
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.handler.0.visit(&visit)
    }

    /// Called by the garbage collector when only the object's own handler still refers to it.
    fn __clear__(&self) {
        self.handler.0.clear();
        if !interpreter_state::is_forked() {
            drop(self.started.lock().expect("no panic while locked").take());
        }
    }
}
