//! The class `quark.HashRing`.

use std::collections::BTreeMap;
use std::sync::Mutex;

use pyo3::prelude::*;
use pyo3::types::{PyList, PyString};

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::values::columns;
use crate::values::ranges::HashRanges;

/// Returns the position of a key on the ring.
#[pyfunction]
pub(crate) fn hash(key: &Bound<'_, PyAny>) -> PyResult<u32> {
    Ok(quark_core::hash(&args::text("key", key)?))
}

/// For pickle: the function that creates the ring, and its arguments.
type PickledRing<'py> = (Bound<'py, PyAny>, (BTreeMap<String, u32>, BTreeMap<String, HashRanges>));

/// A consistent hash ring, usable without a silo. Thread-safe.
#[pyclass(frozen, module = "quark")]
#[derive(Default)]
pub(crate) struct HashRing(Mutex<quark_core::HashRing>);

impl From<quark_core::HashRing> for HashRing {
    fn from(ring: quark_core::HashRing) -> Self {
        Self(Mutex::new(ring))
    }
}

impl HashRing {
    fn snapshot(&self) -> quark_core::HashRing {
        self.0.lock().expect("no panic while a ring is locked").clone()
    }
}

#[pymethods]
impl HashRing {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// Adds a silo with this number of points (default 150). Returns False, without any effect, if it is
    /// already on the ring.
    #[pyo3(signature = (silo_id, virtual_nodes=None))]
    fn add(
        &self,
        py: Python<'_>,
        silo_id: &Bound<'_, PyAny>,
        virtual_nodes: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<bool> {
        let silo_id = args::text("silo_id", silo_id)?;
        let virtual_nodes = match virtual_nodes {
            None => quark_core::DEFAULT_VIRTUAL_NODES,
            Some(number) => args::number("virtual_nodes", number)?,
        };
        self.0.lock().expect("no panic while a ring is locked").add(&silo_id, virtual_nodes).or_raise(py)
    }

    /// Changes the number of points of a silo. Returns whether it is on the ring. A draining silo keeps
    /// draining.
    fn set_virtual_nodes(
        &self,
        py: Python<'_>,
        silo_id: &Bound<'_, PyAny>,
        virtual_nodes: &Bound<'_, PyAny>,
    ) -> PyResult<bool> {
        let silo_id = args::borrowed_text("silo_id", silo_id)?;
        let virtual_nodes = args::number("virtual_nodes", virtual_nodes)?;
        let mut ring = self.0.lock().expect("no panic while a ring is locked");
        ring.set_virtual_nodes(silo_id, virtual_nodes).or_raise(py)
    }

    /// Removes a silo. Returns whether it was on the ring.
    fn remove(&self, silo_id: &Bound<'_, PyAny>) -> PyResult<bool> {
        let silo_id = args::text("silo_id", silo_id)?;
        Ok(self.0.lock().expect("no panic while a ring is locked").remove(&silo_id))
    }

    /// Returns the owner of a key such as "Counter:42", or None if the ring is empty.
    fn owner(&self, key: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
        let key = args::borrowed_text("key", key)?;
        Ok(self.snapshot().owner(key).map(str::to_owned))
    }

    /// Returns the owners of several keys, in the same order. Faster than separate calls.
    fn owners<'py>(&self, py: Python<'py>, keys: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyList>> {
        let ring = self.snapshot();
        // One string object per silo, shared by all elements of the list.
        let silos: Vec<_> = ring.silos().map(|id| PyString::new(py, id.as_str())).collect();
        let mut owners = Vec::new();
        columns::each("keys", keys, |texts| {
            owners.reserve(texts.len());
            ring.each_owner(texts, |index| owners.push(index.map(|index| &silos[index])));
        })?;
        PyList::new(py, owners)
    }

    /// The silo ids, sorted.
    #[getter]
    fn silos(&self) -> Vec<String> {
        self.snapshot().silos().map(ToString::to_string).collect()
    }

    /// Returns the fraction of all keys that each silo owns. The sum is 1.
    fn shares(&self) -> BTreeMap<String, f64> {
        let ring = self.snapshot();
        ring.silos().map(ToString::to_string).zip(ring.shares()).collect()
    }

    /// Returns the fraction of all keys that moves between each pair of owners if `after` replaces this ring.
    fn moves(&self, after: &Self) -> BTreeMap<(Option<String>, Option<String>), f64> {
        let named = |id: Option<quark_core::SiloId>| id.map(|id| id.to_string());
        let moves = self.snapshot().moves(&after.snapshot());
        moves.into_iter().map(|((from, to), part)| ((named(from), named(to)), part)).collect()
    }

    /// Returns the positions that a silo owns; empty if it is not on the ring.
    fn ranges(&self, silo_id: &Bound<'_, PyAny>) -> PyResult<HashRanges> {
        Ok(HashRanges(self.snapshot().ranges(args::borrowed_text("silo_id", silo_id)?)))
    }

    /// Returns up to `count` silos (default 3), in the order in which they would take over a key as its owners leave.
    #[pyo3(signature = (key, count=None))]
    fn next_owners(&self, key: &Bound<'_, PyAny>, count: Option<&Bound<'_, PyAny>>) -> PyResult<Vec<String>> {
        let key = args::borrowed_text("key", key)?;
        let count = count.map_or(Ok(3), |count| args::number("count", count))?;
        Ok(self.snapshot().next_owners(key, count).into_iter().map(ToString::to_string).collect())
    }

    /// Returns the number of points of each silo.
    fn virtual_nodes(&self) -> BTreeMap<String, u32> {
        let ring = self.snapshot();
        ring.silos().map(|id| (id.to_string(), ring.virtual_nodes(id.as_str()).unwrap_or(0))).collect()
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PyResult<PickledRing<'py>> {
        let ring = slf.get().snapshot();
        let kept = ring.kept().map(|(id, kept)| (id.to_string(), HashRanges(kept.clone()))).collect();
        Ok((slf.get_type().getattr("_of")?, (slf.get().virtual_nodes(), kept)))
    }

    /// Creates a ring from virtual nodes and the ranges kept by draining silos. Used by pickle.
    #[staticmethod]
    fn _of(
        py: Python<'_>,
        silos: BTreeMap<String, u32>,
        kept: BTreeMap<String, PyRef<'_, HashRanges>>,
    ) -> PyResult<Self> {
        let mut ring = quark_core::HashRing::new();
        for (silo_id, virtual_nodes) in silos {
            ring.add(&silo_id, virtual_nodes).or_raise(py)?;
        }
        let kept = kept.into_iter().map(|(id, kept)| Ok((id.parse()?, kept.0.clone())));
        Ok(ring.draining(kept.collect::<quark_core::Result<Vec<_>>>().or_raise(py)?).into())
    }

    fn __eq__(&self, other: &Self) -> bool {
        self.snapshot() == other.snapshot()
    }

    fn __len__(&self) -> usize {
        self.snapshot().len()
    }

    fn __contains__(&self, silo_id: &str) -> bool {
        self.snapshot().contains(silo_id)
    }

    fn __repr__(&self) -> String {
        format!("<quark.HashRing {:?}>", self.snapshot())
    }
}
