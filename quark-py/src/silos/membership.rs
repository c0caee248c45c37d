//! The native half of `quark.Membership`.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_core::{
    Endpoint, Error, ErrorKind, Membership as CoreMembership, Role, SiloConfig, SiloId, SiloInfo, View,
};
use tokio::sync::watch;

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::silos::constructor_options::apply_option;
use crate::values::ring::HashRing;
use crate::values::views::{silo_infos, version_and_silos};

/// Membership of a cluster without a silo.
#[pyclass(frozen)]
pub(crate) struct Membership(Arc<CoreMembership>);

#[pymethods]
impl Membership {
    #[new]
    fn new(url: &Bound<'_, PyAny>, options: &Bound<'_, PyDict>) -> PyResult<Self> {
        let py = url.py();
        let url = args::text("url", url)?.parse().or_raise(py)?;
        let mut config = SiloConfig::new(SiloId::new_client());
        for (name, value) in options.iter() {
            if !value.is_none() {
                apply_option(&mut config, &mut 1, &args::text("option", &name)?, &value)?;
            }
        }
        Ok(Self(Arc::new(CoreMembership::new(&url, config.timing).or_raise(py)?)))
    }

    /// Takes part as a silo at `endpoint` or, without one, only observes. Returns the incarnation.
    fn start<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        silo_id: &Bound<'py, PyAny>,
        endpoint: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().or_raise(py)?;
        let id = SiloId::new(args::text("silo_id", silo_id)?).or_raise(py)?;
        let role = match endpoint {
            None => Role::Observer(id),
            Some(endpoint) => {
                let endpoint =
                    Endpoint::parse("endpoint", &args::text("endpoint", endpoint)?).or_raise(py)?;
                Role::Member(SiloInfo::new(id, endpoint))
            }
        };
        let membership = self.0.clone();
        run(py, bridge, async move { membership.start(role).await.map(ReturnValue::Number) })
    }

    fn stop<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().or_raise(py)?;
        let membership = self.0.clone();
        run(py, bridge, async move { membership.stop().await.map(|()| ReturnValue::Nothing) })
    }

    /// Returns the latest view, as a base for [`next_view`](Self::next_view).
    fn latest_view<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let view = self.0.watch().borrow().clone();
        version_and_silos(py, &view)
    }

    /// Waits for a view with a version other than `version`, and returns its version and silos.
    fn next_view<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        version: u64,
    ) -> PyResult<Bound<'py, PyAny>> {
        next_view(py, bridge, self.0.watch(), version)
    }

    fn silos(&self, py: Python<'_>) -> PyResult<Vec<Py<PyAny>>> {
        silo_infos(py, &self.0.silos())
    }

    fn owner(&self, actor_type: &Bound<'_, PyAny>, actor_id: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
        let (actor_type, actor_id) =
            (args::text("actor_type", actor_type)?, args::text("actor_id", actor_id)?);
        Ok(self.0.owner(&actor_type, &actor_id).map(|id| id.to_string()))
    }

    fn ring(&self, actor_type: &Bound<'_, PyAny>) -> PyResult<HashRing> {
        let actor_type = args::borrowed_text("actor_type", actor_type)?;
        Ok(self.0.view().ring(actor_type).clone().into())
    }

    fn view_version(&self) -> u64 {
        self.0.view().version()
    }
}

/// Waits for a view with a version other than `version`.
pub(crate) fn next_view<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    mut views: watch::Receiver<Arc<View>>,
    version: u64,
) -> PyResult<Bound<'py, PyAny>> {
    run(py, bridge, async move {
        let changed = views.wait_for(|view| view.version() != version).await;
        let view = changed.map_err(|_| Error::new(ErrorKind::NotRunning, "this object was stopped"))?;
        Ok(ReturnValue::Silos(view.clone()))
    })
}
