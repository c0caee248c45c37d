//! A store written in Python. Its methods may block, so they run on worker threads, through `quark.storage`.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quark_actors::storage::{self, ActorKey, Record, Store, StoreOptions, Tag};
use quark_core::host::{self, Workers};
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result, Text};
use tokio::sync::oneshot;

use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::{self, call_python};
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup::python_hooks;

/// Maximum number of concurrent operations.
const MAX_THREADS: usize = 32;
/// The time limit of an operation.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The fields of `quark.storage.Record`.
type RecordFields = (u64, String, u32, u64, String, Vec<u8>);

fn fields(record: &Record) -> RecordFields {
    let written = record.written.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    let Record { tag, encoding, schema, silo, data, .. } = record;
    (tag.0, encoding.to_string(), *schema, written as u64, silo.to_string(), data.to_vec())
}

fn record((tag, encoding, schema, written, silo, data): RecordFields) -> Record {
    let written = SystemTime::UNIX_EPOCH + Duration::from_millis(written);
    Record { tag: Tag(tag), encoding: encoding.into(), schema, written, silo: silo.into(), data: data.into() }
}

fn names(actor: &ActorKey) -> (String, String) {
    (actor.actor_type.to_string(), actor.actor_id.to_string())
}

type StoreCall = Box<dyn FnOnce(Python<'_>) + Send>;

pub(crate) struct CustomStore {
    /// Takes the name of a method and its arguments. Returns `(result, None)` or `(None, exception text)`.
    dispatch: Arc<SharedCallable>,
    workers: Workers<StoreCall>,
    max_state: usize,
}

impl CustomStore {
    pub(crate) fn new(dispatch: Arc<SharedCallable>, max_state: usize) -> Self {
        let run = |operation: StoreCall| {
            if interpreter_state::is_exiting() {
                return std::mem::forget(operation);
            }
            Python::try_attach(operation);
        };
        Self {
            dispatch,
            workers: Workers::with_hooks("quark-store", MAX_THREADS, python_hooks(), run),
            max_state,
        }
    }

    /// Calls a method of the store. After an error, a write may or may not have been stored.
    fn call<A, T>(&self, method: &'static str, arguments: A) -> BoxFuture<'static, Result<T>>
    where
        A: for<'py> IntoPyObject<'py, Target = PyTuple> + Send + 'static,
        T: for<'py> FromPyObjectOwned<'py> + Send + 'static,
    {
        let (dispatch, (sender, receiver)) = (self.dispatch.clone(), oneshot::channel());
        self.workers.push(Box::new(move |py| {
            let Some(dispatch) = dispatch.get(py).filter(|_| !sender.is_closed()) else { return };
            let returned = call_python(dispatch.bind(py), (method, arguments));
            let result = match returned.and_then(|pair| pair.extract::<(Bound<'_, PyAny>, Option<String>)>())
            {
                Ok((value, None)) => value.extract::<T>().map_err(|error| error.into().to_string()),
                Ok((_, Some(exception))) => Err(exception),
                Err(error) => Err(error.to_string()),
            };
            let _ = sender.send(result.map_err(|error| format!("failed with {error}")));
        }));
        Box::pin(async move {
            let problem = match tokio::time::timeout(OPERATION_TIMEOUT, receiver).await {
                Ok(Ok(Ok(returned))) => return Ok(returned),
                Ok(Ok(Err(problem))) => problem,
                Ok(Err(_)) => "was not called, because the silo is gone".to_owned(),
                Err(_) => format!("did not return within {OPERATION_TIMEOUT:?}"),
            };
            let error = Error::new(ErrorKind::StorageUnavailable, format!("storage: {method}() {problem}"));
            Err(error.with_delivered(Delivered::Unknown))
        })
    }
}

impl Store for CustomStore {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.call("id", ())
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        let found = self.call::<_, Option<RecordFields>>("load", (names(&actor),));
        Box::pin(async { Ok(found.await?.map(record)) })
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        match storage::check_size(&actor, &record, self.max_state) {
            Ok(()) => self.call("save", (names(&actor), over.map(|tag| tag.0), fields(&record))),
            Err(error) => Box::pin(async { Err(error) }),
        }
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.call("delete", (names(&actor), over.0))
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        let arguments = (actor_type.map(|name| name.to_string()), after.as_ref().map(names), most);
        let found = self.call::<_, Vec<((String, String), RecordFields)>>("list", arguments);
        let entry = |((actor_type, id), fields)| (ActorKey::new(actor_type, id), record(fields));
        Box::pin(async move { Ok(found.await?.into_iter().map(entry).collect()) })
    }
}

/// Returns the SQL that creates the tables in PostgreSQL.
#[pyfunction]
pub(crate) fn postgres_schema() -> String {
    storage::postgres_schema()
}

/// Runs the conformance suite. Returns the first rule that the store breaks.
#[pyfunction]
pub(crate) fn check_store(py: Python<'_>, dispatch: Py<PyAny>) -> PyResult<Option<String>> {
    let store = CustomStore::new(SharedCallable::new(dispatch), StoreOptions::default().max_state);
    py.detach(|| host::run(async move { Ok(storage::check_store(&store).await.err()) })).or_raise(py)
}
