//! The way from a running job to its journal in the store.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quark_core::{ErrorKind, Result, Text};

use super::journals::{EVENTS, read_entries};
use super::wakeup::Receivers;
use crate::haste;
use crate::limit::Numbers;
use crate::operation::job::{EventKind, JobEvent, cancel_key, cancellation, marked};
use crate::operation::journal::{Entries, Entry, EntryKind, Journal, StepPath};
use crate::operation::{Delivery, Event, Run};
use crate::persist::{Pages, StoredState};
use crate::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::Queue;
use crate::type_context::silo_ended;

/// The first pause before the store is asked again, and the longest.
pub(super) const STORE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

#[derive(Clone)]
pub(crate) struct JournalStore {
    job: Arc<Delivery>,
    journal: Arc<Journal>,
}

impl JournalStore {
    /// Returns `None` for a message.
    pub(crate) fn of(job: &Arc<Delivery>) -> Option<Self> {
        Some(Self { journal: job.journal()?.clone(), job: job.clone() })
    }

    pub(crate) fn job(&self) -> &Arc<Delivery> {
        &self.job
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Does what must precede the job's code: reads the entries, frees the places that an earlier run may have used, and takes the events.
    pub(super) async fn prepare(&self, may_have_events: bool) -> Result<()> {
        if self.job.message().history().has_journal {
            self.load().await?;
        }
        let granted = |all: &Entries| -> Vec<_> {
            all.places().filter(|(_, is_granted)| *is_granted).map(|(asked, _)| asked.path()).collect()
        };
        for path in self.journal.entries(granted) {
            self.free_place(&path, None);
            self.journal.decided(&path).await;
        }
        if may_have_events && self.job.is_remembered() {
            self.until_answered(|| self.take_events()).await?;
        }
        if let Some((_, verdict)) =
            self.job.timeout().filter(|(deadline, _)| *deadline <= self.job.context().now())
        {
            self.journal.set_verdict(verdict);
        }
        Ok(())
    }

    async fn load(&self) -> Result<()> {
        let (message, link) = (self.job.message(), self.job.context().link()?);
        self.journal.load(self.until_answered(|| read_entries(link, message.actor(), message.id())).await?);
        Ok(())
    }

    /// Creates the journal, unless there is one.
    pub(crate) async fn open(&self) -> Result<()> {
        let message = self.job.message();
        if message.history().has_journal || self.journal.was_opened() {
            return Ok(());
        }
        let create = async {
            self.job.report(Event::JournalOpened);
            self.journal.outwait_drop().await;
            self.job.check_may_take_turn()?;
            self.commit(self.job.read(|run| message.held(Some(run.history())))).await?;
            // If the job was retried, a silo that knows no steps may have dropped the mark of its journal.
            if message.history().attempts > 0 { self.load().await } else { Ok(()) }
        };
        self.journal.open(Box::pin(create)).await
    }

    /// Stores an entry, and `changes` with it. That goes on if nobody waits for it.
    pub(crate) fn add(&self, entry: Entry, changes: Vec<RowChange>) {
        let (this, mut rows) = (self.clone(), self.job.rows_with(&entry));
        changes.into_iter().for_each(|change| rows.push(change));
        self.journal.offer(&entry);
        self.job.context().spawn(async move {
            let is_stored = match entry.kind() {
                EntryKind::Begun | EntryKind::Asked => Box::pin(this.commit_once(&entry, rows)).await,
                _ => this.commit(rows).await.map(|()| true),
            };
            this.journal.decide(entry, is_stored.ok());
        });
    }

    /// Gives up the place that a step has, or has asked for.
    pub(crate) fn free_place(&self, path: &StepPath, numbers: Option<Numbers>) {
        let of_journal = self.job.message().journal();
        let freed = self
            .journal
            .entries(|all| all.place_of(path).map(|(asked, has)| of_journal.freed(asked, has, numbers)));
        if let Some((entry, told)) =
            freed.filter(|_| !self.job.is_cancelled() && !self.job.read(Run::has_finished))
        {
            self.add(entry, vec![told]);
        }
    }

    /// Moves the job's events from its actor's inbox to its journal.
    pub(super) async fn take_events(&self) -> Result<()> {
        let message = self.job.message();
        let mut pages = Pages::of(self.job.context().link()?, message.actor(), Queue::EVENTS);
        while let Some(page) = pages.next(EVENTS).await? {
            let (mut rows, mut entries) = (message.held(None), Vec::new());
            for row in page {
                let Ok(event) = JobEvent::decode(row.body) else { continue };
                if event.job() != Some(message.id()) {
                    continue;
                }
                if let (EntryKind::Verdict, Err(error)) = (event.entry().kind(), event.entry().outcome()) {
                    self.journal.set_verdict(error);
                }
                // Without a journal, the event is the only trace of a cancellation.
                if message.history().has_journal || self.journal.was_opened() {
                    rows.push(RowChange::Remove { queue: Queue::EVENTS, id: row.id });
                    entries.extend((event.kind() == EventKind::Entry).then(|| event.entry().clone()));
                }
            }
            if !rows.is_empty() && !self.add_all(entries, rows).await? {
                break;
            }
        }
        Ok(())
    }

    /// Stores that the job's code has cancelled steps.
    pub(super) async fn mark_cancelled(&self) -> Result<()> {
        self.open().await?;
        let marks = self.journal.take_cancellations();
        if !marks.is_empty() {
            self.add_all(marks, self.job.message().held(None)).await?;
        }
        Ok(())
    }

    /// Stores entries with these rows. The run is not suspended meanwhile. Returns false, and stores nothing, if it is already.
    async fn add_all(&self, entries: Vec<Entry>, mut rows: Rows) -> Result<bool> {
        if !self.journal.offer_while_running(&entries) {
            return Ok(false);
        }
        let of_journal = self.job.message().journal();
        entries.iter().flat_map(|entry| of_journal.added(entry)).for_each(|change| rows.push(change));
        let (this, (sender, stored)) = (self.clone(), tokio::sync::oneshot::channel());
        self.job.context().spawn(async move {
            let stored = this.commit(rows).await.map(|()| true);
            entries.into_iter().for_each(|entry| this.journal.decide(entry, stored.clone().ok()));
            drop(sender.send(stored));
        });
        stored.await.unwrap_or_else(|_| Err(silo_ended()))
    }

    pub(crate) async fn stored_state(&self) -> Result<Option<StoredState>> {
        let (link, actor) = (self.job.context().link()?, self.job.message().actor());
        let record = self.until_answered(|| link.read(actor.clone())).await?.into_record();
        Ok(record.map(|record| StoredState { data: record.data, schema: record.schema }))
    }

    /// Has the children cancelled that have not ended.
    pub(super) async fn cancel_children(&self) -> Result<()> {
        let rows = self.journal.entries(|all| self.job.message().cancels_children(all));
        if rows.is_empty() { Ok(()) } else { self.commit(rows).await }
    }

    /// Commits rows that require the claim, and may be stored twice. A run that has lost the claim is cancelled.
    ///
    /// It goes on after the end of the run, whose ending waits for it. Otherwise a step that has ended would run again.
    pub(crate) async fn commit(&self, rows: Rows) -> Result<()> {
        if !self.ask_unless(|| self.job.context().is_cut_off(), || self.send(rows.clone())).await? {
            self.job.cancel_dropped();
            return Err(self.job.cancelled_error());
        }
        Ok(())
    }

    /// The same for rows that must be stored once. Returns false if the job was cancelled first.
    async fn commit_once(&self, entry: &Entry, mut rows: Rows) -> Result<bool> {
        // A last turn that is on its way knows nothing of this child or place.
        self.job.until(|run| !run.is_finishing() || run.has_finished()).await;
        self.journal.outwait_drop().await;
        let (once, cancel) = (self.require_once(entry, &mut rows), cancel_key(self.job.message().id()));
        if entry.kind() == EntryKind::Begun {
            rows.append(Rows::new(
                vec![Condition::KeyIsFree { name: cancel.clone(), now: self.job.context().now() }],
                Vec::new(),
            ));
        }
        if self.until_answered(|| self.send(rows.clone())).await?
            || self.until_answered(|| self.has_key(&once)).await?
        {
            return Ok(true);
        }
        if entry.kind() == EntryKind::Begun && self.until_answered(|| self.has_key(&cancel)).await? {
            self.journal.set_verdict(cancellation("was cancelled"));
            return Ok(false);
        }
        self.job.cancel_dropped();
        Err(self.job.cancelled_error())
    }

    /// Sends the undos that do not fit into the ending commit. Returns false if the run has lost its claim.
    pub(super) async fn send_first_undos(&self) -> Result<bool> {
        while let Some((entry, mut rows)) = self.job.first_undos() {
            let once = self.require_once(&entry, &mut rows);
            if !self.send(rows).await? && !self.has_key(&once).await? {
                return Ok(false);
            }
            self.journal.offer(&entry);
            self.journal.decide(entry, Some(true));
        }
        Ok(true)
    }

    /// Adds a key to the rows of an entry, and requires it to be free. Returns its name.
    fn require_once(&self, entry: &Entry, rows: &mut Rows) -> Text {
        let (id, now) = (self.job.message().journal().entry_id(entry), self.job.context().now());
        let name = Text::from(format!("quark.once\n{id}"));
        rows.append(Rows::new(
            vec![Condition::KeyIsFree { name: name.clone(), now }],
            vec![marked(name.clone(), now)],
        ));
        name
    }

    async fn has_key(&self, name: &Text) -> Result<bool> {
        let key =
            self.job.context().link()?.load_key(self.job.message().actor().clone(), name.clone()).await?;
        Ok(key.is_some_and(|key| key.until >= self.job.context().now()))
    }

    async fn send(&self, rows: Rows) -> Result<bool> {
        let (context, receivers) = (self.job.context(), Receivers::of(&rows));
        let stored = context.link()?.commit_rows(self.job.message().actor().clone(), rows).await;
        if let Some(caller) = context.caller().filter(|_| stored != Ok(false)) {
            receivers.wake(caller, None, || self.journal.work());
        }
        stored
    }

    /// Asks the store until it answers, or the run has ended.
    async fn until_answered<T, F: Future<Output = Result<T>>>(&self, ask: impl Fn() -> F) -> Result<T> {
        self.ask_unless(|| self.job.is_cancelled(), ask).await
    }

    /// Only a damaged journal is `HANDLER_FAILED`.
    async fn ask_unless<T, F: Future<Output = Result<T>>>(
        &self,
        is_over: impl Fn() -> bool,
        ask: impl Fn() -> F,
    ) -> Result<T> {
        let mut pause = STORE_PAUSES.0;
        while !is_over() {
            match ask().await {
                Err(error) if error.kind() != ErrorKind::HandlerFailed => {
                    tokio::time::sleep(haste::pause(pause)).await;
                }
                answer => return answer,
            }
            pause = STORE_PAUSES.1.min(2 * pause);
        }
        Err(self.job.cancelled_error())
    }
}
