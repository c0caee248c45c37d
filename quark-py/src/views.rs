//! Converts views and their silos to Python objects, and waits for view changes.

use std::sync::Arc;

use pyo3::prelude::*;
use quark_core::{Error, ErrorKind, SiloInfo, View};
use tokio::sync::watch;

use crate::async_or_blocking::{ReturnValue, run};
use crate::asyncio_bridge::Bridge;
use crate::interpreter_state::call_python;

/// Creates a `quark.SiloInfo`.
pub(crate) fn silo_info(py: Python<'_>, info: &SiloInfo) -> PyResult<Py<PyAny>> {
    let arguments = (
        info.silo_id.as_str(),
        info.endpoint.to_string(),
        info.status as u8,
        info.incarnation,
        info.virtual_nodes,
        info.actor_types.clone(),
        info.zone.clone(),
        info.labels.clone(),
        info.protocol_version,
        info.is_draining(),
        // Leaves out Quark's internal actor types.
        info.actors.iter().filter(|name| !name.starts_with("quark.")).cloned().collect::<Vec<_>>(),
    );
    let make = py.import("quark._runtime.types")?.getattr("_silo_info")?;
    Ok(call_python(&make, arguments)?.unbind())
}

/// Creates `quark.SiloInfo` objects.
pub(crate) fn silo_infos(py: Python<'_>, silos: &[Arc<SiloInfo>]) -> PyResult<Vec<Py<PyAny>>> {
    silos.iter().map(|info| silo_info(py, info)).collect()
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

/// Returns the version and the silos of a view.
pub(crate) fn version_and_silos<'py>(py: Python<'py>, view: &View) -> PyResult<Bound<'py, PyAny>> {
    let silos = view.silos().map(|info| silo_info(py, info)).collect::<PyResult<Vec<_>>>()?;
    Ok((view.version(), silos).into_pyobject(py)?.into_any())
}
