//! Ownership changes for `Silo.ownership`.

use std::sync::Arc;

use pyo3::prelude::*;

use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::ranges::HashRanges;

/// View version, lost, gained and owned ranges.
type ChangeFields = (u64, HashRanges, HashRanges, HashRanges);

/// Watches the ranges of the ring that a silo owns.
#[pyclass(frozen)]
pub(crate) struct OwnershipWatch(Arc<quark_core::OwnershipWatch>);

impl From<quark_core::OwnershipWatch> for OwnershipWatch {
    fn from(watch: quark_core::OwnershipWatch) -> Self {
        Self(Arc::new(watch))
    }
}

#[pymethods]
impl OwnershipWatch {
    /// Waits for a change or the end of the watch. Also confirms that the previous change has been processed.
    fn ready<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().or_raise(py)?;
        let watch = self.0.clone();
        run(py, bridge, async move {
            watch.ready().await;
            Ok(ReturnValue::Nothing)
        })
    }

    /// Returns the next change, if there is one.
    fn take(&self) -> Option<ChangeFields> {
        let change = self.0.take()?;
        let [lost, gained, owned] = [change.lost, change.gained, change.owned].map(HashRanges);
        Some((change.view_version, lost, gained, owned))
    }

    /// Returns whether there will be no further changes after those available now.
    fn is_over(&self) -> bool {
        self.0.is_over()
    }
}
