//! Placement by Python functions. They run on the calling thread; the list of silos they get is created once
//! per view.

use std::sync::{Arc, Mutex, Weak};

use pyo3::exceptions::PyKeyboardInterrupt;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple};
use quark_core::host::Workers;
use quark_core::{Error, ErrorKind, Placement, PlacementPolicy, Result, SiloConfig, SiloId, View};

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::{self, call_python};
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup::python_hooks;
use crate::values::views::silo_info;

/// Applies the option `placement`, a dict from actor type to policy name or function. Returns the policies that call
/// functions.
pub(crate) fn configure(
    config: &mut SiloConfig,
    value: &Bound<'_, PyAny>,
) -> PyResult<Vec<Arc<PythonPolicy>>> {
    let name = "placement";
    let wanted = "a dict of str to str or a function";
    let dict = value.cast::<PyDict>().map_err(|_| args::wrong_type(name, value, wanted))?;
    let is_coroutine = value.py().import("inspect")?.getattr("iscoroutinefunction")?;
    let mut policies = Vec::new();
    for (actor_type, placement) in dict.iter() {
        let actor_type = args::text(name, &actor_type)?;
        let placement = if placement.is_instance_of::<PyString>() {
            args::text(name, &placement)?.parse().or_raise(value.py())?
        } else if placement.is_callable() && !is_coroutine.call1((&placement,))?.is_truthy()? {
            let policy = Arc::new(PythonPolicy {
                actor_type: actor_type.clone(),
                choose: SharedCallable::new(placement.unbind()),
                cached_silos: Mutex::default(),
                retry_worker: Workers::with_hooks("quark-placement", 1, python_hooks(), |task: RetryTask| {
                    task();
                }),
            });
            policies.push(policy.clone());
            Placement::Custom(policy)
        } else {
            return Err(args::wrong_type(
                &format!("{name}[{actor_type:?}]"),
                &placement,
                "str or a plain function",
            ));
        };
        config.placement.insert(actor_type, placement);
    }
    Ok(policies)
}

type RetryTask = Box<dyn FnOnce() + Send>;

/// A placement policy that calls a Python function.
pub(crate) struct PythonPolicy {
    actor_type: String,
    choose: Arc<SharedCallable>,
    cached_silos: Mutex<Option<CachedSilos>>,
    /// Runs the function when a request must be placed again, which happens outside the calling thread.
    retry_worker: Workers<RetryTask>,
}

/// The silos passed to the function, and their view.
struct CachedSilos {
    view: Weak<View>,
    silos: Py<PyTuple>,
}

impl PythonPolicy {
    pub(crate) fn visit(&self, visit: &PyVisit<'_>) -> std::result::Result<(), PyTraverseError> {
        self.choose.visit(visit)
    }

    /// Drops all references to Python objects. Called with the GIL when the policy is no longer used.
    pub(crate) fn clear(&self) {
        self.choose.clear();
        let shown = self.cached_silos.lock().expect("no panic while locked").take();
        drop(shown);
    }

    fn silos(&self, py: Python<'_>, view: &Arc<View>) -> PyResult<Py<PyTuple>> {
        if let Some(serving) = &*self.cached_silos.lock().expect("no panic while locked")
            && std::ptr::eq(serving.view.as_ptr(), Arc::as_ptr(view))
        {
            return Ok(serving.silos.clone_ref(py));
        }
        let serving = view.ring(&self.actor_type).silos().filter_map(|id| view.silo(id.as_str()));
        let infos = serving.map(|info| silo_info(py, info)).collect::<PyResult<Vec<_>>>()?;
        let silos = PyTuple::new(py, infos)?.unbind();
        let shown = CachedSilos { view: Arc::downgrade(view), silos: silos.clone_ref(py) };
        let before = self.cached_silos.lock().expect("no panic while locked").replace(shown);
        drop(before);
        Ok(silos)
    }

    fn call_function(
        &self,
        py: Python<'_>,
        actor_id: &str,
        view: &Arc<View>,
        local: &SiloId,
    ) -> Result<Option<SiloId>> {
        let Some(choose) = self.choose.get(py) else {
            return Err(Error::new(ErrorKind::NotRunning, "the placement function was dropped"));
        };
        let chosen = self.silos(py, view).and_then(|silos| {
            call_python(choose.bind(py), (&self.actor_type, actor_id, silos, local.as_str()))
        });
        // The function may have forked; the rest of the call belongs to the parent.
        interpreter_state::check_fork()?;
        match chosen {
            Err(error) => Err(self.exception_raised(py, &error)),
            Ok(chosen) if chosen.is_none() => Ok(None),
            Ok(chosen) => match args::text("chosen", &chosen).map(SiloId::new) {
                Ok(Ok(chosen)) => Ok(Some(chosen)),
                Ok(Err(problem)) => Err(self.problem(&format!("chose {}", problem.message()))),
                Err(_) => {
                    let shown = chosen.repr().map_or_else(|_| "?".to_owned(), |repr| repr.to_string());
                    let shown: String = shown.chars().take(120).collect();
                    Err(self.problem(&format!("returned {shown}, which is neither a silo id nor None")))
                }
            },
        }
    }

    fn exception_raised(&self, py: Python<'_>, error: &PyErr) -> Error {
        let problem = self.problem(&format!("raised {error}"));
        let module = |name| py.import(name);
        if error.is_instance_of::<PyKeyboardInterrupt>(py) {
            // Interrupt the main thread, which waits for the call. Done last, because it may interrupt whatever
            // Python code runs next here.
            let _ = module("_thread").and_then(|thread| thread.call_method0("interrupt_main"));
        } else if let Ok(log_failure) =
            module("quark._host.placement").and_then(|module| module.getattr("log_failure"))
        {
            let _ = call_python(&log_failure, (&self.actor_type, error.value(py)));
        }
        problem
    }

    fn problem(&self, what: &str) -> Error {
        let message = format!("placement: the function of {:?} {what}", self.actor_type);
        Error::new(ErrorKind::InvalidArgument, message)
    }
}

impl PlacementPolicy for PythonPolicy {
    fn place(
        &self,
        _actor_type: &str,
        actor_id: &str,
        view: &Arc<View>,
        local: &SiloId,
    ) -> Result<Option<SiloId>> {
        let ends = || Err(Error::new(ErrorKind::NotRunning, "the interpreter ends"));
        if interpreter_state::is_exiting() {
            return ends();
        }
        Python::try_attach(|py| self.call_function(py, actor_id, view, local)).unwrap_or_else(ends)
    }

    fn ask_again(&self, task: RetryTask) {
        self.retry_worker.push(task);
    }
}
