//! Converts views and their silos to Python objects.

use std::sync::Arc;

use pyo3::prelude::*;
use quark_core::{SiloInfo, View};

use crate::base::interpreter_state::call_python;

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

/// Returns the version and the silos of a view.
pub(crate) fn version_and_silos<'py>(py: Python<'py>, view: &View) -> PyResult<Bound<'py, PyAny>> {
    let silos = view.silos().map(|info| silo_info(py, info)).collect::<PyResult<Vec<_>>>()?;
    Ok((view.version(), silos).into_pyobject(py)?.into_any())
}
