//! The way from a running job to its journal in the store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_core::{ErrorKind, Result};

use crate::base::haste;
use crate::engine::jobs::{lines, reads, signals};
use crate::engine::runs::scope::STORE_PAUSES;
use crate::engine::wakeup::{Receivers, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::type_context::silo_ended;
use crate::persist::{MAX_DRIFT, StoredState};
use crate::rules::jobs::StoredJob;
use crate::rules::jobs::verdicts::{WITH_PARENT, children_cancelled};
use crate::rules::runs::{Event, JobRun, Run};
use crate::rules::workflows::{Departure, Entries, Entry, EntryKind, Journal, News, StepPath};
use crate::storage::commit::{Outcome, RowChange};
use crate::storage::from_millis;
use crate::storage::jobs::EntryKey;
use crate::storage::queues::{PageSize, Queue, StoredMessage};
use crate::values::limit::Limit;

/// What a wait whose time is over reads of its actor's messages, and the pause before it does so again.
const FRONTS: PageSize = PageSize { queues: 64, each: 1, bytes: 1 << 20 };
const FIRST_LOOK: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub(crate) struct JournalStore {
    job: Arc<JobRun>,
}

impl JournalStore {
    pub(crate) fn of(job: &Arc<JobRun>) -> Self {
        Self { job: job.clone() }
    }

    pub(crate) fn job(&self) -> &Arc<JobRun> {
        &self.job
    }

    pub(crate) fn journal(&self) -> &Journal {
        self.job.journal()
    }

    fn row(&self) -> &StoredJob {
        self.job.stored_job()
    }

    /// Does what must precede the job's code: reads the entries, and frees the places that an earlier run may have used.
    pub(crate) async fn prepare(&self, may_have_entries: bool) -> Result<()> {
        match may_have_entries {
            true => Box::pin(self.resume()).await?,
            false => {
                self.journal().load_nothing();
                self.job.reports().settle(self.journal());
            }
        }
        if let Some((_, verdict)) =
            self.job.timeout().filter(|(deadline, _)| *deadline <= self.job.context().now())
        {
            self.journal().set_verdict(verdict);
        }
        Ok(())
    }

    async fn resume(&self) -> Result<()> {
        let mut unused = self.until_answered(|| self.load()).await?;
        if !unused.is_empty() && !self.until_answered(|| self.may_use_slots()).await? {
            unused.clear();
        }
        self.job.reports().settle(self.journal());
        // A claim that takes the job from a living run may have overwritten what that had just noted in the row.
        if !self.row().history().has_undos && self.journal().entries(Entries::promises_undo) {
            self.commit(self.job.held_after(Event::Promised)).await?;
        }
        let used = |all: &Entries| -> Vec<_> {
            let granted = all.places().filter(|(_, is_granted)| *is_granted).map(|(asked, _)| asked.path());
            granted.filter(|path| unused.binary_search(path).is_err() && !all.has_open_child(path)).collect()
        };
        for path in self.journal().entries(used) {
            self.free_place(&path, None);
            self.journal().decided(&path).await;
        }
        Ok(())
    }

    /// Returns the steps whose places no earlier run has known of, in their order.
    async fn load(&self) -> Result<Vec<StepPath>> {
        let (link, mut entries, mut unused) = (self.job.context().link()?, Vec::new(), Vec::new());
        let take = |position, time, entry: Entry| {
            if entry.kind() == EntryKind::Granted && self.row().is_unread(position) {
                unused.push(entry.path());
            }
            entries.push((entry, time));
        };
        let position = Some(reads::each_entry(link, self.row().id(), 0, take).await?);
        self.journal().load_for_clean_up(&entries, self.row().history().cleaned_up.map(from_millis));
        self.journal().load(
            entries,
            News { count: self.row().row().news, position },
            self.job.context().now(),
        );
        unused.sort_unstable();
        Ok(unused)
    }

    /// Does what precedes the first step of a job. Usually its entry is enough to show that the job has steps.
    pub(crate) async fn open(&self) -> Result<()> {
        if self.row().history().has_steps || self.journal().was_opened() {
            return Ok(());
        }
        let open = async {
            self.job.report(Event::StepsBegin);
            self.job.check_is_open()?;
            // The next run must know that a key was used before, and that it is a step which ends the silo.
            let must_note =
                self.job.read(|run| run.history().keys_until.is_some() || run.history().crashes > 0);
            if must_note { self.store_history().await } else { Ok(()) }
        };
        self.journal().open(Box::pin(open)).await
    }

    /// Stores that the job has steps, unless its row or an entry shows that. After a crash, it would count as one without.
    pub(crate) async fn note_steps(&self) -> Result<()> {
        self.open().await?;
        let is_known =
            self.row().history().has_steps || self.journal().len() > 0 || self.job.read(Run::is_finishing);
        if is_known { Ok(()) } else { self.store_history().await }
    }

    async fn store_history(&self) -> Result<()> {
        let rows = self.job.read(|run| self.job.job_with_reports().held(Some(run.history())));
        self.commit(rows).await
    }

    /// Stores an entry, and `changes` with it. That goes on if nobody waits for it.
    pub(crate) fn add(&self, entry: Entry, changes: Vec<RowChange>) {
        let (this, mut rows) = (self.clone(), Rows::default());
        // A retry must find a cancellation before the steps that have followed it, however soon the job fails.
        let is_progress = matches!(entry.kind(), EntryKind::Outcome | EntryKind::Wait);
        let marks = if is_progress { self.journal().offer_cancellations() } else { Vec::new() };
        self.warn_of_running_children(&marks);
        rows.extend(marks.iter().map(|mark| self.row().journal().added(mark)));
        rows.append(self.job.rows_with(&entry));
        rows.extend(changes);
        self.journal().offer(&entry);
        self.job.context().spawn(async move {
            let is_stored = match entry.kind() {
                EntryKind::Begun | EntryKind::Asked => Box::pin(this.commit_once(&entry, rows)).await,
                _ => this.commit(rows).await.map(|()| true),
            };
            let is_stored = is_stored.ok();
            marks.into_iter().chain([entry]).for_each(|entry| this.journal().decide(entry, is_stored));
        });
    }

    /// Gives up the place that a step has, or has asked for.
    pub(crate) fn free_place(&self, path: &StepPath, limit: Option<&Limit>) {
        let of_journal = self.row().journal();
        let freed = self
            .journal()
            .entries(|all| all.place_of(path).map(|(asked, has)| of_journal.freed(asked, has, limit)));
        if let Some((entry, told)) =
            freed.filter(|_| !self.job.is_closed() && !self.job.read(Run::has_finished))
        {
            self.add(entry, vec![told]);
        }
    }

    /// The same for a place that it could not come to use.
    pub(crate) fn return_place(&self, path: &StepPath) {
        let returned = self
            .journal()
            .entries(|all| all.place_of(path).map(|(asked, _)| self.row().journal().returned(asked, false)));
        if let Some((entry, told)) =
            returned.filter(|_| !self.job.is_closed() && !self.job.read(Run::has_finished))
        {
            self.add(entry, vec![told]);
        }
    }

    /// Stores the signals that committed transactions have sent to the job.
    pub(crate) async fn take_in_signals(&self) -> Result<()> {
        let context = self.job.context();
        let caller = context.caller().ok_or_else(silo_ended)?;
        let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, self.journal().work());
        signals::take_in(context.link()?, Some(self.row().actor()), &wake).await
    }

    pub(crate) async fn admit_arrivals(&self) -> Result<()> {
        let context = self.job.context();
        let caller = context.caller().ok_or_else(silo_ended)?;
        let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, self.journal().work());
        lines::take_in_for(context, self.row().actor(), &wake).await.map(drop)
    }

    /// Takes what others have told the job. Returns false if the run has lost its claim.
    pub(crate) async fn take_news(&self) -> Result<bool> {
        let read = async {
            let (link, own, known) = (self.job.context().link()?, self.row().row(), self.journal().news());
            let Some(count) = self.news_if_claimed().await? else { return Ok(false) };
            if count > known.count {
                let mut news = Vec::new();
                let take =
                    |_, _, entry: Entry| news.extend(Some(entry).filter(|entry| entry.kind().is_news()));
                let position = reads::each_entry(link, &own.id, known.position.unwrap_or(0), take).await?;
                if news.iter().any(|entry| entry.kind() == EntryKind::Granted)
                    && !self.may_use_slots().await?
                {
                    return Ok(false);
                }
                let position = known.position.and(Some(position));
                self.journal().take_news(news, Some(News { count, position }));
                self.job.set_paused(Departure::PausedJob, self.journal().is_paused());
            }
            Ok(true)
        };
        self.journal().read_news(read).await
    }

    /// Returns the count of the job's news, or `None` if the run has lost its claim.
    async fn news_if_claimed(&self) -> Result<Option<u64>> {
        let own = self.row().row();
        let now = reads::load(self.job.context().link()?, &own.id).await?;
        Ok(now.filter(|now| now.row().state.version == own.state.version).map(|now| now.row().news))
    }

    /// A slot that the run has just read of may be meant for its successor, unless it still has its claim afterwards.
    async fn may_use_slots(&self) -> Result<bool> {
        Ok(self.news_if_claimed().await?.is_some())
    }

    /// Stores that the job's code has cancelled steps.
    pub(crate) async fn mark_cancelled(&self) -> Result<()> {
        self.open().await?;
        let marks = self.journal().take_cancellations();
        self.warn_of_running_children(&marks);
        if !marks.is_empty() {
            self.add_all(marks, self.row().held(None)).await?;
        }
        Ok(())
    }

    /// Takes the marks of steps that the job's code has cancelled, and has gone on from. Their children go on too.
    fn warn_of_running_children(&self, marks: &[Entry]) {
        for step in marks.iter().map(Entry::path) {
            let is_starting = |entry: &Entry| entry.path() == step && entry.child().is_some();
            let kind = || {
                format!(
                    "running child {} {}",
                    self.row().method(),
                    step.as_str().replace(char::is_numeric, "")
                )
            };
            if (self.journal().entries(|all| all.has_open_child(&step))
                || self.journal().undecided().iter().any(is_starting))
                && self.job.context().is_first_warning(&kind())
            {
                tracing::warn!(target: quark_core::HANDLER, id = %self.row().id(), %step,
                    "the code of a job has cancelled a step, but its child goes on until the job ends; to stop the child, make the step a branch of quark.race");
            }
        }
    }

    /// Stores entries with these rows. The run is not suspended meanwhile. Returns false, and stores nothing, if it is already.
    async fn add_all(&self, entries: Vec<Entry>, mut rows: Rows) -> Result<bool> {
        if !self.journal().offer_while_running(&entries) {
            return Ok(false);
        }
        rows.extend(entries.iter().map(|entry| self.row().journal().added(entry)));
        let (this, (sender, stored)) = (self.clone(), tokio::sync::oneshot::channel());
        self.job.context().spawn(async move {
            let stored = this.commit(rows).await.map(|()| true);
            entries.into_iter().for_each(|entry| this.journal().decide(entry, stored.clone().ok()));
            drop(sender.send(stored));
        });
        stored.await.unwrap_or_else(|_| Err(silo_ended()))
    }

    /// Stores entries that the journal was [offered](Journal::offer), with rows that must be stored once. Returns false if a condition of
    /// the rows has failed; the run has then read its news.
    pub(crate) async fn add_offered_once(&self, entries: Vec<Entry>, mut rows: Rows) -> Result<bool> {
        let (this, (sender, stored)) = (self.clone(), tokio::sync::oneshot::channel());
        let (now, news) = (self.job.context().now(), self.journal().news());
        rows.require(self.row().journal().lacks(entries[0].key(), entries[0].number()));
        rows.extend(
            entries.iter().map(|entry| {
                self.row().journal().added_after(&self.journal().stamped(entry, now), news.count)
            }),
        );
        self.job.context().spawn(async move {
            let stored = this.send_once(&entries[0], rows).await;
            entries.into_iter().for_each(|entry| this.journal().decide(entry, stored.clone().ok()));
            drop(sender.send(stored));
        });
        stored.await.unwrap_or_else(|_| Err(silo_ended()))
    }

    pub(crate) async fn stored_state(&self) -> Result<Option<StoredState>> {
        let (link, actor) = (self.job.context().link()?, self.row().actor());
        let record = self.until_answered(|| link.read(actor.clone())).await?.into_record();
        Ok(record.map(|record| StoredState { data: record.data, schema: record.schema }))
    }

    /// Waits until the messages that were stored by `end` have had their turn. Those that pause after a failure have had it. Returns
    /// false if the run leaves, or `is_needless`, while some are left. `rest` spends the time between two looks. `admitted` is the time
    /// of the first such call, which it sets.
    pub(crate) async fn outwait_messages<F: Future<Output = ()>>(
        &self,
        end: SystemTime,
        admitted: &mut Option<SystemTime>,
        is_needless: impl Fn() -> bool,
        rest: impl Fn(Duration) -> F,
    ) -> Result<bool> {
        let (context, actor, mut pause) = (self.job.context(), self.row().actor(), FIRST_LOOK);
        let link = context.link()?;
        self.until_answered(|| link.admit_for(actor)).await?;
        // A message from a transaction has the time at which it was admitted.
        let admitted = *admitted.get_or_insert(context.now()) + MAX_DRIFT;
        let is_in_time = |(queue, messages): &(Queue, Vec<StoredMessage>)| {
            messages[0].sent <= if *queue == Queue::TRANSACTIONS { admitted } else { end }
        };
        while !self.journal().is_leaving() {
            let fronts =
                self.until_answered(|| link.due_messages(actor.clone(), context.now(), FRONTS)).await?;
            let Some(caller) = context.caller().filter(|_| fronts.queues.iter().any(is_in_time)) else {
                return Ok(true);
            };
            Wakeup::Messages.send(caller, actor.clone(), self.journal().work());
            if is_needless() {
                break;
            }
            rest(pause).await;
            pause = STORE_PAUSES.1.min(2 * pause);
        }
        Ok(false)
    }

    /// Has the children cancelled that have not ended.
    pub(crate) async fn cancel_children(&self) -> Result<()> {
        let rows = self.row().rows(self.journal().entries(|all| children_cancelled(all, WITH_PARENT)));
        if rows.is_empty() { Ok(()) } else { self.commit(rows).await }
    }

    /// Commits rows that require the claim, and may be stored twice. A run that has lost the claim is cancelled.
    ///
    /// It goes on after the end of the run, whose ending waits for it. Otherwise a step that has ended would run again.
    pub(crate) async fn commit(&self, rows: Rows) -> Result<()> {
        if !self.ask_unless(|| self.job.context().is_cut_off(), || self.send(rows.clone())).await? {
            self.job.cancel_unclaimed();
            return Err(self.job.cancelled_error());
        }
        Ok(())
    }

    /// The same for rows that must be stored once. Returns false if the job was cancelled first.
    async fn commit_once(&self, entry: &Entry, mut rows: Rows) -> Result<bool> {
        // A last turn that is on its way knows nothing of this child or place.
        self.job.until(|run| !run.is_finishing() || run.has_finished()).await;
        rows.require(self.row().journal().lacks(entry.key(), entry.number()));
        if entry.promises_undo() || entry.child().is_some() {
            rows.require(self.row().journal().lacks(EntryKey::VERDICT, 0));
        }
        let is_stored = self.send_once(entry, rows).await?;
        if is_stored || self.journal().verdict().is_some() {
            return Ok(is_stored);
        }
        self.job.cancel_unclaimed();
        Err(self.job.cancelled_error())
    }

    /// Sends rows that require the absence of their entry. Returns true if they are stored, also by an earlier try whose answer was lost.
    async fn send_once(&self, entry: &Entry, rows: Rows) -> Result<bool> {
        let before = self.journal().news().position.unwrap_or(0);
        if self.until_answered(|| self.send(rows.clone())).await? {
            return Ok(true);
        }
        if self.until_answered(|| self.take_news()).await? {
            return self.until_answered(|| self.has_stored(entry, before)).await;
        }
        self.job.cancel_unclaimed();
        Err(self.job.cancelled_error())
    }

    /// Sends the undos that do not fit into the ending commit. Returns false if the run has lost its claim.
    pub(crate) async fn send_first_undos(&self) -> Result<bool> {
        while let Some((entry, mut rows)) = self.job.first_undos() {
            rows.require(self.row().journal().lacks(entry.key(), entry.number()));
            // If the run still has its claim, an earlier attempt has stored them.
            if !self.send(rows).await? && !self.take_news().await? {
                return Ok(false);
            }
            self.journal().offer(&entry);
            self.journal().decide(entry, Some(true));
        }
        Ok(true)
    }

    /// Returns true if the store has this entry after a position.
    async fn has_stored(&self, entry: &Entry, after: u64) -> Result<bool> {
        let mut is_stored = false;
        let look =
            |_, _, other: Entry| is_stored |= other.key() == entry.key() && other.number() >= entry.number();
        reads::each_entry(self.job.context().link()?, self.row().id(), after, look).await?;
        Ok(is_stored)
    }

    async fn send(&self, rows: Rows) -> Result<bool> {
        let (context, receivers) = (self.job.context(), Receivers::of(&rows));
        let decision = context.link()?.decide_rows(self.row().actor().clone(), rows).await;
        let outcome = decision.map(|decision| decision.outcome);
        if let Some(caller) =
            context.caller().filter(|_| !outcome.as_ref().is_ok_and(|outcome| !outcome.is_stored()))
        {
            receivers.wake(caller, None, || self.journal().work());
        }
        // So no step begins after a verdict, also if its wake-up is lost. If this fails, the next answer says the same.
        if outcome == Ok(Outcome::StoredWithNews) {
            drop(Box::pin(self.take_news()).await);
        }
        Ok(outcome?.is_stored())
    }

    /// Asks the store until it answers, or the run has ended.
    pub(crate) async fn until_answered<T, F: Future<Output = Result<T>>>(
        &self,
        ask: impl Fn() -> F,
    ) -> Result<T> {
        self.ask_unless(|| self.job.is_closed(), ask).await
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
