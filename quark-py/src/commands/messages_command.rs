//! `quark._quark.Messages`: access to stored messages, for the command `quark messages`.

use std::time::SystemTime;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_actors::messages::{ListedMessage, Listing, Selection, StoredMessages};
use quark_actors::storage::ActorKey;

use crate::base::errors::OrRaise as _;
use crate::commands::state_command::Store;
use crate::silos::caller::Caller;

/// Type, id, id of the message, method, sender, status, time of sending in Unix seconds, attempts, last error, encoding and
/// arguments.
pub(crate) type Row<'py> = (
    String,
    String,
    String,
    String,
    Option<String>,
    &'static str,
    f64,
    u32,
    String,
    String,
    Bound<'py, PyBytes>,
);

pub(crate) fn row<'py>(py: Python<'py>, message: &ListedMessage) -> Row<'py> {
    let (encoding, arguments) =
        message.arguments().map_or(("", &[][..]), |(encoding, bytes)| (encoding, bytes));
    let status = match () {
        () if message.is_set_aside() => "aside",
        () if message.is_running() => "running",
        () => "waiting",
    };
    (
        message.actor().actor_type.to_string(),
        message.actor().actor_id.to_string(),
        message.id().to_string(),
        message.method().to_owned(),
        message.sender().map(|sender| format!("{}/{}", sender.actor_type, sender.actor_id)),
        status,
        message.sent().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64(),
        message.attempts(),
        message.error().to_owned(),
        encoding.to_owned(),
        PyBytes::new(py, arguments),
    )
}

/// Selected messages, one page at a time. All methods block.
#[pyclass]
pub(crate) struct Messages {
    stored: StoredMessages,
    /// `None` after an error.
    listing: Option<Listing>,
    page: Vec<ListedMessage>,
}

#[pymethods]
impl Messages {
    /// `words` are the type, the id and the id of the message, or the first of these. `first` limits the waiting messages of each
    /// queue, and those that each actor has set aside.
    #[new]
    fn new(
        py: Python<'_>,
        store: &Store,
        words: Vec<String>,
        only_aside: bool,
        first: (Option<u64>, Option<u64>),
    ) -> PyResult<Self> {
        let mut selection = Selection::all().first(first.0.unwrap_or(u64::MAX), first.1.unwrap_or(u64::MAX));
        selection = match &words[..] {
            [] => selection,
            [actor_type] => selection.of_type(actor_type.as_str()),
            [actor_type, actor_id, ..] => {
                selection.of_actor(ActorKey::new(actor_type.as_str(), actor_id.as_str()))
            }
        };
        if let Some(id) = words.get(2) {
            selection = selection.with_id(id.parse().or_raise(py)?);
        }
        if only_aside {
            selection = selection.set_aside();
        }
        let stored = store.messages();
        Ok(Self { listing: Some(stored.list(selection)), stored, page: Vec::new() })
    }

    /// Goes to the next page, which may be empty, and returns it; None at the end.
    fn next_page<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Vec<Row<'py>>>> {
        let Some(mut listing) = self.listing.take() else { return Ok(None) };
        let (page, listing) = Store::run(py, async move { Ok((listing.next_page().await?, listing)) })?;
        let rows = page.as_ref().map(|page| page.iter().map(|message| row(py, message)).collect());
        (self.listing, self.page) = (Some(listing), page.unwrap_or_default());
        Ok(rows)
    }

    /// Returns the number of messages that `first` has left out so far.
    fn left_out(&self) -> u64 {
        self.listing.as_ref().map_or(0, Listing::left_out)
    }

    /// Retries the failed messages of the page. Returns their number, and that of the jobs that need `force`.
    fn retry(&self, py: Python<'_>, force: bool) -> PyResult<(usize, usize)> {
        let (stored, page) = (self.stored.clone(), self.page.clone());
        let done = Store::run(py, async move { stored.retry(&page, force).await })?;
        Ok((done.retried, done.too_old))
    }

    /// Deletes the messages of the page, and returns their number.
    fn delete(&self, py: Python<'_>) -> PyResult<usize> {
        let (stored, page) = (self.stored.clone(), self.page.clone());
        Store::run(py, async move { stored.delete(&page).await })
    }

    /// Has the receivers of the page's messages read their queues.
    fn wake(&self, py: Python<'_>, caller: &Caller) -> PyResult<()> {
        let (caller, page) = (caller.started(py)?, self.page.clone());
        Store::run(py, async move {
            StoredMessages::wake(&caller, &page).await;
            Ok(())
        })
    }
}
