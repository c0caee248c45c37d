//! Converts metrics to Python objects.

use pyo3::prelude::*;
use pyo3::types::PyList;
use quark_core::metrics::{InstrumentKind, Metric, Value};

/// Returns a tuple for each metric, with the fields of `quark.Metric`.
pub(crate) fn list<'py>(py: Python<'py>, metrics: &[Metric]) -> PyResult<Bound<'py, PyList>> {
    let list = PyList::empty(py);
    for Metric { instrument, points } in metrics {
        let kind = match instrument.kind {
            InstrumentKind::Counter => "counter",
            InstrumentKind::UpDownCounter => "updowncounter",
            InstrumentKind::Gauge => "gauge",
            InstrumentKind::Histogram => "histogram",
        };
        let converted = PyList::empty(py);
        for point in points {
            let attributes: std::collections::BTreeMap<_, _> = point.attributes.iter().cloned().collect();
            match &point.value {
                Value::Number(number) => converted.append((attributes, *number))?,
                Value::Histogram { counts, sum } => converted.append((attributes, (counts.clone(), *sum)))?,
            }
        }
        list.append((instrument.name, kind, instrument.unit, instrument.description, converted))?;
    }
    Ok(list)
}
