//! `quark._quark.Store`: access to stored states and reminders, for the command `quark state`.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_actors::host::Cron;
use quark_actors::jobs::stored::StoredJobs;
use quark_actors::messages::StoredMessages;
use quark_actors::storage::{self, ActorKey, Record, Reminder, ReminderStore, StoreOptions, Tag};
use quark_core::{Error, ErrorKind, Result, host};

use crate::actors::jobs::Jobs;
use crate::base::errors::OrRaise as _;

/// Maximum number of records or reminders per page.
const PAGE_SIZE: usize = 1_000;

/// Type, id, tag, encoding, schema, write time in Unix seconds, silo and data.
type RecordRow<'py> = (String, String, u64, String, u32, f64, String, Bound<'py, PyBytes>);

fn row(py: Python<'_>, (actor, record): (ActorKey, Record)) -> RecordRow<'_> {
    let written = record.written.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    (
        actor.actor_type.to_string(),
        actor.actor_id.to_string(),
        record.tag.0,
        record.encoding.to_string(),
        record.schema,
        written.as_secs_f64(),
        record.silo.to_string(),
        PyBytes::new(py, &record.data),
    )
}

/// Type, id, name, due time and interval in milliseconds, method, encoding, arguments, the cron text with its zone, and the
/// reason why the reminder was set aside (otherwise empty).
type ReminderRow<'py> =
    (String, String, String, u64, Option<u64>, String, String, Bound<'py, PyBytes>, Option<String>, String);

fn reminder_row(py: Python<'_>, (actor, reminder): (ActorKey, Reminder)) -> ReminderRow<'_> {
    let millis = |time: Duration| time.as_millis().try_into().unwrap_or(u64::MAX);
    (
        actor.actor_type.to_string(),
        actor.actor_id.to_string(),
        reminder.name.to_string(),
        millis(reminder.due.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()),
        reminder.every.map(millis),
        reminder.method.to_string(),
        reminder.encoding.to_string(),
        PyBytes::new(py, &reminder.arguments),
        Cron::describe(&reminder.method),
        reminder.problem.to_string(),
    )
}

/// Returns the store's reminder interface. Every store opened from a URL has one.
fn reminders(store: &dyn storage::Store) -> Result<&dyn ReminderStore> {
    store.reminders().ok_or_else(|| Error::new(ErrorKind::StorageUnavailable, "it keeps no reminders"))
}

/// Returns the URL of a store without its secrets.
#[pyfunction]
pub(crate) fn storage_text(py: Python<'_>, url: &str) -> PyResult<String> {
    Ok(url.parse::<storage::StorageUrl>().or_raise(py)?.to_string())
}

/// A store opened from a URL. All methods block.
#[pyclass(frozen)]
pub(crate) struct Store(Arc<dyn storage::Store>);

impl Store {
    pub(crate) fn inner(&self) -> Arc<dyn storage::Store> {
        self.0.clone()
    }

    pub(crate) fn messages(&self) -> StoredMessages {
        StoredMessages::of(&self.0)
    }

    /// Has a job look again that waits for another state, if that `is_stored`. Returns the same.
    fn wake_watcher(&self, py: Python<'_>, actor: ActorKey, is_stored: bool) -> PyResult<bool> {
        let jobs = StoredJobs::of(&self.0);
        Self::run(py, async move {
            if is_stored { jobs.wake_watcher(actor).await.map(|()| true) } else { Ok(false) }
        })
    }

    pub(crate) fn run<T: Send + 'static>(
        py: Python<'_>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> PyResult<T> {
        py.detach(|| host::run(work)).or_raise(py)
    }
}

#[pymethods]
impl Store {
    fn jobs(&self) -> Jobs {
        Jobs(quark_actors::jobs::Jobs::in_store(&self.0))
    }

    /// Moves the messages from transactions into their queues, as silos do.
    fn admit(&self, py: Python<'_>) -> PyResult<()> {
        let Some(commits) = self.0.commits() else { return Ok(()) };
        Self::run(py, async move {
            let Some(store) = commits.transactions() else { return Ok(()) };
            while !store.admit(None).await?.is_empty() {}
            Ok(())
        })
    }

    /// Returns true if messages from transactions wait for a silo to take them in.
    fn has_intake(&self, py: Python<'_>) -> bool {
        let asked = self.0.commits().and_then(|store| Some(store.transactions()?.has_intake()));
        asked.is_some_and(|asked| Self::run(py, asked).unwrap_or(false))
    }

    #[new]
    #[pyo3(signature = (url, cluster))]
    fn new(py: Python<'_>, url: &str, cluster: Option<&str>) -> PyResult<Self> {
        let url = url.parse().or_raise(py)?;
        // Only silos limit the size of states.
        let mut options = StoreOptions::default();
        options.max_state = usize::MAX;
        crate::actors::jobs::open_in(&url, cluster, options).or_raise(py).map(Self)
    }

    /// Returns the page of records that follows `after`, or the first page. An empty list marks the end.
    fn list<'py>(
        &self,
        py: Python<'py>,
        actor_type: Option<String>,
        after: Option<(String, String)>,
    ) -> PyResult<Vec<RecordRow<'py>>> {
        let after = after.map(|(actor_type, actor_id)| ActorKey::new(actor_type, actor_id));
        let found = Self::run(py, self.0.list(actor_type.map(Into::into), after, PAGE_SIZE))?;
        Ok(found.into_iter().map(|found| row(py, found)).collect())
    }

    fn load<'py>(
        &self,
        py: Python<'py>,
        actor_type: &str,
        actor_id: &str,
    ) -> PyResult<Option<RecordRow<'py>>> {
        let actor = ActorKey::new(actor_type, actor_id);
        let found = Self::run(py, self.0.load(actor.clone()))?;
        Ok(found.map(|record| row(py, (actor, record))))
    }

    /// Writes a record if the stored tag equals `over` (`None`: no record is stored); returns false otherwise.
    #[expect(clippy::too_many_arguments, reason = "the fields of a record")]
    fn save(
        &self,
        py: Python<'_>,
        actor_type: &str,
        actor_id: &str,
        over: Option<u64>,
        encoding: &str,
        schema: u32,
        silo: &str,
        data: &[u8],
    ) -> PyResult<bool> {
        let (actor, record) =
            (ActorKey::new(actor_type, actor_id), Record::new(encoding, schema, silo, data.to_vec()));
        let is_stored = Self::run(py, self.0.save(actor.clone(), over.map(Tag), record))?;
        self.wake_watcher(py, actor, is_stored)
    }

    /// Deletes the record if its tag equals `over`; returns false otherwise.
    fn delete(&self, py: Python<'_>, actor_type: &str, actor_id: &str, over: u64) -> PyResult<bool> {
        let actor = ActorKey::new(actor_type, actor_id);
        let is_stored = Self::run(py, self.0.delete(actor.clone(), Tag(over)))?;
        self.wake_watcher(py, actor, is_stored)
    }

    /// Returns the page of reminders that follows `after`, or the first page. An empty list marks the end.
    fn reminders<'py>(
        &self,
        py: Python<'py>,
        actor_type: Option<String>,
        after: Option<(String, String, String)>,
    ) -> PyResult<Vec<ReminderRow<'py>>> {
        let after = after.map(|(actor_type, id, name)| (ActorKey::new(actor_type, id), name.into()));
        let store = reminders(&*self.0).or_raise(py)?;
        let found = Self::run(py, store.list_reminders(actor_type.map(Into::into), after, PAGE_SIZE))?;
        Ok(found.into_iter().map(|found| reminder_row(py, found)).collect())
    }

    /// Re-enables a reminder that was set aside after failures. Returns false if there is none with this name.
    fn retry(&self, py: Python<'_>, actor_type: &str, actor_id: &str, name: &str) -> PyResult<bool> {
        let actor = ActorKey::new(actor_type, actor_id);
        let store = reminders(&*self.0).or_raise(py)?;
        let found = Self::run(py, store.load_reminder(actor.clone(), name.into()))?;
        let Some(found) = found else { return Ok(false) };
        if found.is_paused() {
            let problem = "the reminder is paused; use quark schedules resume";
            return Err(Error::invalid("name", name, problem)).or_raise(py);
        }
        let again = Reminder { crashes: 0, problem: "".into(), ..found };
        Self::run(py, store.update_reminder(actor, again))
    }
}
