//! Logs, maps, followers and lists of states: the native half of `quark._actors.collections` and `quark._actors.following`.

use std::sync::Arc;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString, PyTuple};
use quark_actors::host::{self, Command, Item, KeyPart, MapKey, MapRange, Reply, StateListing};
use quark_core::Error;
use tokio::sync::Mutex;

use crate::actors::actor_job::Job;
use crate::base::errors::OrRaise as _;
use crate::base::{args, interpreter_state};
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::operations::Receipt;

/// Schema and data.
pub(crate) type PyItem = (u32, Py<PyBytes>);

pub(crate) fn to_item(py: Python<'_>, (schema, data): &PyItem) -> Item {
    Item { schema: *schema, data: data.as_bytes(py).to_vec().into() }
}

pub(crate) fn from_item(py: Python<'_>, item: &Item) -> PyItem {
    (item.schema, PyBytes::new(py, &item.data).unbind())
}

fn to_key(parts: &Bound<'_, PyTuple>) -> PyResult<MapKey> {
    let part = |part: Bound<'_, PyAny>| match part.is_instance_of::<PyString>() {
        true => args::text("key", &part).map(KeyPart::Text),
        false => part.extract().map(KeyPart::Integer).or_else(|_| {
            Err(Error::invalid("key", format_args!("{part}"), "must fit into 64 bits with a sign"))
                .or_raise(part.py())
        }),
    };
    MapKey::new(&parts.iter().map(part).collect::<PyResult<Vec<_>>>()?).or_raise(parts.py())
}

fn from_key(py: Python<'_>, key: &MapKey) -> PyResult<Py<PyTuple>> {
    let part = |part| match part {
        KeyPart::Integer(number) => number.into_py_any(py),
        KeyPart::Text(text) => text.into_py_any(py),
    };
    Ok(PyTuple::new(py, key.parts().into_iter().map(part).collect::<PyResult<Vec<_>>>()?)?.unbind())
}

/// Converts the reply to a command.
pub(crate) fn to_python(py: Python<'_>, reply: Reply) -> PyResult<Py<PyAny>> {
    match reply {
        Reply::Message(id) => Receipt(id).into_py_any(py),
        Reply::Position(position) => position.into_py_any(py),
        Reply::Positions(positions) => (positions.start, positions.end).into_py_any(py),
        Reply::Items(items) => {
            items.iter().map(|item| from_item(py, item)).collect::<Vec<_>>().into_py_any(py)
        }
        Reply::Pairs(pairs) => {
            let pairs = pairs.iter().map(|(key, item)| Ok((from_key(py, key)?, from_item(py, item))));
            pairs.collect::<PyResult<Vec<_>>>()?.into_py_any(py)
        }
        _ => Ok(py.None()),
    }
}

/// The logs and maps of an actor, for one step.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Collections(pub(crate) Py<Job>);

#[pymethods]
impl Collections {
    fn append(&self, py: Python<'_>, log: &str, entry: PyItem) -> PyResult<Py<PyAny>> {
        self.0.get().now(py, Command::Append(log, to_item(py, &entry)))
    }

    fn trim(&self, py: Python<'_>, log: &str, before: u64) -> PyResult<Py<PyAny>> {
        self.0.get().now(py, Command::Trim(log, before))
    }

    fn positions(&self, py: Python<'_>, log: &str) -> PyResult<Py<PyAny>> {
        self.0.get().now(py, Command::Positions(log))
    }

    fn read<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        log: &str,
        start: Option<u64>,
        limit: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.0.get().later(py, bridge, Command::Read(log, start, limit))
    }

    fn last<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        log: &str,
        count: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.0.get().later(py, bridge, Command::Last(log, count))
    }

    /// Without a value, removes the key.
    fn set(&self, map: &str, key: &Bound<'_, PyTuple>, value: Option<PyItem>) -> PyResult<Py<PyAny>> {
        let (py, key) = (key.py(), to_key(key)?);
        match value {
            Some(value) => self.0.get().now(py, Command::Set(map, key, to_item(py, &value))),
            None => self.0.get().now(py, Command::Remove(map, key)),
        }
    }

    fn clear(&self, py: Python<'_>, map: &str) -> PyResult<Py<PyAny>> {
        self.0.get().now(py, Command::Clear(map))
    }

    /// Reads a list with one value or none.
    fn get<'py>(
        &self,
        bridge: Option<&Bound<'py, Bridge>>,
        map: &str,
        key: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.0.get().later(key.py(), bridge, Command::Get(map, to_key(key)?))
    }

    /// `keys` are start and stop.
    fn pairs<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        map: &str,
        keys: [Option<Bound<'py, PyTuple>>; 2],
        limit: Option<usize>,
        is_reversed: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let [start, stop] = keys.map(|key| key.as_ref().map(to_key).transpose());
        let range = MapRange { start: start?, stop: stop?, limit, is_reversed };
        self.0.get().later(py, bridge, Command::Pairs(map, range))
    }
}

pub(crate) enum Source {
    Log(host::Follower),
    States(StateListing),
}

/// The entries of a followed log, or the states of a type.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Pages(Arc<Mutex<Source>>);

impl Pages {
    pub(crate) fn new(source: Source) -> Self {
        Self(Arc::new(Mutex::new(source)))
    }
}

impl Drop for Pages {
    /// Leaks the source in a forked child, because it belongs to the parent.
    fn drop(&mut self) {
        if interpreter_state::is_forked() {
            std::mem::forget(self.0.clone());
        }
    }
}

fn page<K: for<'py> IntoPyObject<'py> + Send + 'static>(encoding: &str, rows: Vec<(K, Item)>) -> ReturnValue {
    let encoding = encoding.to_owned();
    ReturnValue::Other(Box::new(move |py| {
        (encoding, rows.into_iter().map(|(key, item)| (key, from_item(py, &item))).collect::<Vec<_>>())
            .into_py_any(py)
    }))
}

#[pymethods]
impl Pages {
    /// Finds the place of a follower, and returns its next position.
    fn begin<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let source = self.0.clone();
        run(py, bridge, async move {
            match &mut *source.lock().await {
                Source::Log(follower) => follower.begin().await.map(ReturnValue::Number),
                Source::States(_) => Ok(ReturnValue::Nothing),
            }
        })
    }

    /// Returns the encoding, and the next positions or ids with their values. An empty list marks the end.
    fn next<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> PyResult<Bound<'py, PyAny>> {
        let source = self.0.clone();
        run(py, bridge, async move {
            Ok(match &mut *source.lock().await {
                Source::Log(follower) => {
                    let entries = follower.next().await?;
                    page(follower.encoding(), entries)
                }
                Source::States(listing) => {
                    let states = listing
                        .next()
                        .await?
                        .into_iter()
                        .map(|(id, state)| (id.to_string(), state))
                        .collect();
                    page(listing.encoding(), states)
                }
            })
        })
    }
}
