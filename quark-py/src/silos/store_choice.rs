//! The choice of a store and a cluster, and the questions that tell whether a database is that store.

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use quark_actors::storage::{self, StorageUrl};
use quark_core::{Chosen, PostgresCredentials, PostgresUrl, Source};

use super::constructor_options;
use crate::base::errors::OrRaise as _;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

/// The name of a source, its store, its cluster and its membership.
type SourceFields = (String, Option<String>, Option<String>, Option<String>);
/// A value, and the name of its source.
type ChosenFields = Option<(String, String)>;

/// Returns the store, the cluster and the membership.
#[pyfunction]
#[pyo3(signature = (arguments, code, default))]
pub(crate) fn choose_store(
    py: Python<'_>,
    arguments: Vec<SourceFields>,
    code: Vec<SourceFields>,
    default: Option<SourceFields>,
) -> PyResult<[ChosenFields; 3]> {
    let source = |(name, storage, cluster, membership)| Source { name, storage, cluster, membership };
    let [arguments, code] = [arguments, code].map(|given| Vec::from_iter(given.into_iter().map(source)));
    let choice = quark_core::choose_store(&arguments, &code, default.map(source).as_ref()).or_raise(py)?;
    let fields = |chosen: Option<Chosen>| chosen.map(|chosen| (chosen.value, chosen.source));
    Ok([choice.storage, choice.cluster, choice.membership].map(fields))
}

/// Returns whether two URLs name one store.
#[pyfunction]
pub(crate) fn is_same_store(one: &str, other: &str) -> bool {
    quark_core::is_same_store(one, other)
}

/// Returns the membership within this process of a store that is no server.
#[pyfunction]
pub(crate) fn lone_membership(storage: &str) -> String {
    quark_core::lone_membership(storage)
}

/// Returns the query for the schema to which a connection leads, which has `NULL` for `public`.
#[pyfunction]
pub(crate) fn other_schema_query() -> &'static str {
    PostgresUrl::OTHER_SCHEMA
}

/// Says why an application with such a schema must name its cluster.
#[pyfunction]
pub(crate) fn unnamed_cluster(schema: &str) -> String {
    PostgresUrl::unnamed_cluster(schema)
}

/// Runs a query for one string in the database of a store in PostgreSQL.
#[pyfunction]
#[pyo3(signature = (bridge, url, credentials, query))]
pub(crate) fn ask_postgres<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    url: &str,
    credentials: Option<&Bound<'py, PyAny>>,
    query: String,
) -> PyResult<Bound<'py, PyAny>> {
    let url: StorageUrl = url.parse().or_raise(py)?;
    let mut options = storage::StoreOptions::default();
    options.postgres_credentials = credentials
        .map(|give| {
            constructor_options::credentials("postgres_credentials", give).map(PostgresCredentials::new)
        })
        .transpose()?;
    run(py, bridge, async move {
        let text = storage::ask_postgres(&url, options, &query).await?;
        Ok(ReturnValue::Other(Box::new(|py| text.into_py_any(py))))
    })
}
