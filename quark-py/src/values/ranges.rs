//! The class `quark.HashRanges`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use pyo3::prelude::*;
use pyo3::types::{PyList, PyString};
use quark_core::HashRange;

use crate::base::args;

/// For pickle: the class and its argument.
type PickledRanges<'py> = (Bound<'py, PyAny>, (Vec<(u32, u32)>,));

/// A set of ring positions: sorted ranges (first, last) that neither overlap nor touch.
#[pyclass(frozen, eq, sequence, module = "quark")]
#[derive(PartialEq)]
pub(crate) struct HashRanges(pub(crate) quark_core::HashRanges);

impl HashRanges {
    fn pairs(&self) -> Vec<(u32, u32)> {
        self.0.iter().map(|range| (range.first, range.last)).collect()
    }
}

#[pymethods]
impl HashRanges {
    /// Creates a set from pairs (first, last), in any order. A pair with first > last wraps around the end of
    /// the ring.
    #[new]
    #[pyo3(signature = (ranges=None))]
    fn new(ranges: Option<&Bound<'_, PyAny>>) -> PyResult<Self> {
        let Some(ranges) = ranges else { return Ok(Self(quark_core::HashRanges::new())) };
        let wanted = "an iterable of pairs of int";
        let wrong = |_| args::wrong_type("ranges", ranges, wanted);
        let range = |pair: PyResult<Bound<'_, PyAny>>| {
            let (first, last) = pair?.extract::<(Bound<'_, PyAny>, Bound<'_, PyAny>)>().map_err(wrong)?;
            Ok(HashRange { first: args::number("first", &first)?, last: args::number("last", &last)? })
        };
        args::items("ranges", ranges, wanted)?.map(range).collect::<PyResult<_>>().map(Self)
    }

    /// Returns whether an actor's position is in the set.
    fn contains(&self, actor_type: &Bound<'_, PyAny>, actor_id: &Bound<'_, PyAny>) -> PyResult<bool> {
        let actor_type = args::borrowed_text("actor_type", actor_type)?;
        Ok(self.0.contains_actor(actor_type, args::borrowed_text("actor_id", actor_id)?))
    }

    /// The fraction of all keys that is in the set, 0 to 1.
    #[getter]
    fn share(&self) -> f64 {
        self.0.share()
    }

    /// Returns whether the set contains a position, or the position of a key such as "Counter:42".
    fn __contains__(&self, position: &Bound<'_, PyAny>) -> PyResult<bool> {
        let position = match position.cast::<PyString>() {
            Ok(_) => quark_core::hash(args::borrowed_text("key", position)?),
            Err(_) => args::number("position", position)?,
        };
        Ok(self.0.contains(position))
    }

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        Ok(PyList::new(py, self.pairs())?.try_iter()?.into_any())
    }

    fn __len__(&self) -> usize {
        self.0.len()
    }

    fn __or__(&self, other: &Self) -> Self {
        Self(self.0.union(&other.0))
    }

    fn __sub__(&self, other: &Self) -> Self {
        Self(self.0.difference(&other.0))
    }

    fn __hash__(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.0.hash(&mut hasher);
        hasher.finish()
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PickledRanges<'py> {
        (slf.get_type().into_any(), (slf.get().pairs(),))
    }

    fn __repr__(&self) -> String {
        format!("<quark.HashRanges {} of {:.4} of the ring>", self.0.len(), self.0.share())
    }
}
