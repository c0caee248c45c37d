//! A job as it was read from its row, and the rows that change it. They require that it still has that version.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use quark_core::Error;

use super::cause::cause_of;
use super::first_start::FirstStart;
use super::gathering::Gathering;
use super::progress::{JobProgress, new_version};
use super::record::JobRecord;
use super::reported::Reported;
use super::verdicts::{self, cancellation};
use crate::persist::rows::Rows;
use crate::rules::runs::history::History;
use crate::rules::runs::run::Ending;
use crate::rules::workflows::{Dismissal, Entries, Entry, JournalRows, News, Rest, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobChange, JobCondition, JobId, JobRow, JobStatus, Stage, WholeJob};
use crate::storage::queues::{Queue, StoredKey};
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};
use crate::values::job_policy::JobPolicy;
use crate::values::letter::{Body, Parent, StartKey};
use crate::values::retry::Retry;
use crate::values::start::{Start, Way};
use crate::values::start_options::IfExists;
use crate::values::step_failed::JobError;

/// How far a job has come in its line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Its sender could not look at the other jobs, so its terms are yet to be applied.
    Arrived,
    Delayed,
    Ordered,
    Ended,
    /// It only leads to the job that runs in its place.
    Alias,
}

impl Phase {
    pub(crate) fn of(JobRow { state, .. }: &JobRow) -> Self {
        match state.stage() {
            Stage::Delayed if state.wakes == Some(SystemTime::UNIX_EPOCH) => Self::Arrived,
            Stage::Delayed => Self::Delayed,
            Stage::Ordered => Self::Ordered,
            Stage::Ended if state.replaced_by.is_empty() => Self::Ended,
            Stage::Ended => Self::Alias,
        }
    }
}

/// Its parts are large, and it passes through many futures. So they are on the heap.
#[derive(Clone)]
pub(crate) struct StoredJob {
    row: Box<JobRow>,
    /// Without a method if it cannot be read.
    body: Arc<Body>,
    progress: Box<JobProgress>,
    result: Bytes,
    /// That of its progress before a claim.
    read_up_to: Option<u64>,
}

impl StoredJob {
    /// Returns a job that is yet to be [started](Self::started). Without a delay, the epoch as `sent` stands for the time of that commit.
    pub(crate) fn new(id: JobId, sender: Queue, sent: SystemTime, body: Body) -> Self {
        let (row, body) = Start::of_job(id, sender, body).into_row(Way::InLine, sent);
        let progress = JobProgress::of(&row.state).into();
        Self { progress, row: row.into(), body: body.into(), result: Bytes::new(), read_up_to: None }
    }

    pub(crate) fn of(WholeJob { row, arguments, body, result }: WholeJob) -> Self {
        let (method, encoding) = (row.start.method.to_string(), row.start.encoding.to_string());
        let mut body = Body::decode(body).map_or_default(|rest| Body { method, encoding, arguments, ..rest });
        let progress = JobProgress::of(&row.state);
        if progress.replaced.is_some() && *body.context() != progress.context {
            body.terms.get_or_insert_default().context.clone_from(&progress.context);
        }
        Self {
            read_up_to: progress.read_up_to,
            progress: progress.into(),
            row: row.into(),
            body: body.into(),
            result,
        }
    }

    /// Returns a job from a list. Its body has only the method, the encoding and the parent.
    pub(crate) fn listed(row: JobRow) -> Self {
        let parent = Some(row.start.parent.to_string()).filter(|parent| !parent.is_empty());
        let mut job =
            Self::of(WholeJob { row, arguments: Bytes::new(), body: Bytes::new(), result: Bytes::new() });
        Arc::make_mut(&mut job.body).parent = parent.map(|job| Box::new(Parent { job, ..Parent::default() }));
        job
    }

    /// Returns the job as it is with this progress.
    pub(super) fn with(&self, progress: JobProgress, version: u64, result: Bytes) -> Self {
        let (id, start) = (self.row.id.clone(), self.row.start.clone());
        let row = Box::new(JobRow { id, start, state: progress.state(version), ..*self.row });
        Self { row, body: self.body.clone(), progress: progress.into(), result, read_up_to: self.read_up_to }
    }

    /// Returns a job whose entries have shown that it has steps. A key that it has used outside of them would be in its row.
    pub(crate) fn with_steps(mut self) -> Self {
        (self.progress.history.has_steps, self.progress.history.keys_until) = (true, None);
        self
    }

    /// Returns it with what its running code has reported.
    pub(crate) fn with_reported(mut self, reported: Box<Reported>) -> Self {
        self.progress.reported = Some(reported);
        self
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    pub(crate) fn id(&self) -> &JobId {
        &self.row.id
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        self.row.id.actor()
    }

    pub(crate) fn row(&self) -> &JobRow {
        &self.row
    }

    pub(crate) fn body(&self) -> &Body {
        &self.body
    }

    pub(crate) fn method(&self) -> &str {
        &self.row.start.method
    }

    pub(crate) fn status(&self) -> JobStatus {
        self.row.state.status
    }

    pub(crate) fn history(&self) -> &History {
        &self.progress.history
    }

    pub(crate) fn progress(&self) -> &JobProgress {
        &self.progress
    }

    pub(crate) fn reported(&self) -> Option<&Reported> {
        self.progress.reported.as_deref()
    }

    pub(super) fn result(&self) -> &Bytes {
        &self.result
    }

    pub(crate) fn journal(&self) -> JournalRows<'_> {
        JournalRows::of(self.id())
    }

    /// Returns it as clients get it.
    pub(crate) fn record(&self) -> JobRecord {
        JobRecord::new(&self.row, self.body().clone(), &self.progress, self.result.clone())
    }

    /// Returns false once its time is over, while it lacks entries, and if it only leads to another job.
    pub(crate) fn is_known(&self, now: SystemTime) -> bool {
        now < self.known_until()
    }

    /// Returns the time from which it is not [known](Self::is_known).
    pub(crate) fn known_until(&self) -> SystemTime {
        match self.progress.kept_until.filter(|_| self.status().has_ended()) {
            _ if self.progress.is_incomplete || self.replaced_by().is_some() => SystemTime::UNIX_EPOCH,
            until => until.map_or(*NEVER, from_millis),
        }
    }

    /// Returns the job that runs in its place.
    pub(crate) fn replaced_by(&self) -> Option<JobId> {
        Some(&self.progress.replaced_by).filter(|id| !id.is_empty())?.parse().ok()
    }

    /// Returns the job that may need this one beyond its own time: the target of an alias, or the parent that may retry it, or
    /// has ended without its result.
    pub(crate) fn kept_for(&self) -> Option<JobId> {
        let is_needed = self.status().may_be_retried() || self.row.verdict.is_some();
        let parent = || self.body.parent.as_ref().filter(|_| is_needed)?.job.parse().ok();
        self.replaced_by().or_else(parent)
    }

    /// Returns the policy that the step of its parent has given it.
    pub(crate) fn given_retry(&self) -> Option<Retry> {
        Some(self.body.terms.as_ref()?.retry.as_ref()?.into())
    }

    pub(crate) fn policy(&self) -> &'static JobPolicy {
        JobPolicy::of(self.row.start.is_task)
    }

    /// Returns that of the start whose arguments it has.
    pub(super) fn if_exists(&self) -> IfExists {
        if self.progress.replaced.is_some() { IfExists::Replace } else { self.body.if_exists() }
    }

    /// Returns the time by which its code must begin, in Unix milliseconds. A retry has none.
    pub(super) fn expiry(&self) -> Option<i64> {
        let own = self.body.terms.as_ref().filter(|_| self.progress.replaced.is_none());
        let of_start = own.and_then(|terms| terms.expiry_from(self.row.start.sent));
        self.progress.expires.or(of_start).filter(|_| self.progress.retries == 0)
    }

    /// Returns true while it has an expiry, and its code has not begun.
    pub(crate) fn may_expire(&self) -> bool {
        self.expiry().is_some()
            && self.history().began.is_none()
            && !self.is_incomplete()
            && !self.status().has_ended()
    }

    /// Returns true if the store would have it in its index of expiries, if it had one.
    pub(crate) fn may_be_indexed(&self) -> bool {
        self.row.may_expire() && !self.is_incomplete()
    }

    /// Returns the error with which it is to end, if it has expired.
    pub(crate) fn expiry_verdict(&self, now: SystemTime) -> Option<Error> {
        let time = self.expiry().map(from_millis).filter(|time| *time <= now && self.may_be_indexed())?;
        Some(verdicts::expired(time))
    }

    /// Returns the change that cancels it if it has expired. That requires its version.
    pub(super) fn expired(&self, now: SystemTime) -> Option<RowChange> {
        self.expiry_verdict(now).map(|verdict| self.journal().news(&Entry::of_verdict(verdict)))
    }

    /// Returns the change that gives the store's index its expiry.
    pub(crate) fn expiry_indexed(&self) -> RowChange {
        RowChange::job(self.id(), JobChange::SetExpiry(self.expiry().map(from_millis)))
    }

    /// Returns true for a child and for an undo, which stand for nothing but themselves.
    pub(super) fn is_owed(&self) -> bool {
        !self.row.start.parent.is_empty() || self.row.start.sender.has_undos()
    }

    /// Returns the job whose code has made its start, if that has the same task and id.
    pub(crate) fn predecessor(&self) -> Option<JobId> {
        Some(JobId::new(self.actor().clone(), self.predecessor_of_start().parse().ok()?))
    }

    /// Returns what its row is to have of that.
    pub(super) fn predecessor_of_start(&self) -> &str {
        self.body.terms.as_ref().map_or("", |terms| &terms.predecessor)
    }

    /// Returns true for a successor that has not begun, and for which no other caller has asked.
    pub(crate) fn is_successor(&self) -> bool {
        !self.progress.predecessor.is_empty() && !self.row.state.was_claimed
    }

    /// The same for a successor of this job.
    pub(crate) fn is_successor_of(&self, job: &JobId) -> bool {
        self.is_successor() && self.progress.predecessor == job.message().to_string()
    }

    /// Returns a time by which it has got its number, and so one by which all jobs with lower numbers were started.
    pub(crate) fn numbered_by(&self) -> Option<SystemTime> {
        let JobRow { start, state, .. } = self.row();
        match state.stage() {
            Stage::Ended => state.ended,
            _ if state.retries > 0 || state.was_claimed => None,
            Stage::Delayed => Some(start.sent),
            // What a turn or a transaction has started joins the order at an unknown time.
            Stage::Ordered => state.wakes.max(Some(start.sent)).filter(|_| start.sender == Queue::OUTSIDE),
        }
    }

    /// Returns true for an arrival, and for a job beside which there may be some.
    pub(crate) fn may_meet_arrivals(&self) -> bool {
        Phase::of(&self.row) == Phase::Arrived
            || self.row.start.is_task && self.body.has_chosen_id(self.actor())
    }

    /// Returns true if it was [started unseen](Self::started_unseen) after this arrival.
    pub(super) fn has_passed(&self, other: &Self) -> bool {
        self.progress.has_passed_arrivals
            && Phase::of(&other.row) == Phase::Arrived
            && Phase::of(&self.row) == Phase::Delayed
            && other.row.number < self.row.number
    }

    /// Returns true if its last run has stored no ending, so that nobody knows what that has done.
    pub(crate) fn has_lost_run(&self) -> bool {
        self.read_up_to.is_none()
    }

    /// Returns the position of the last entry that its last run has read.
    pub(crate) fn read_up_to(&self) -> Option<u64> {
        self.read_up_to
    }

    /// Returns true if no run has read the entry at this position. After a crash, any may have been read.
    pub(crate) fn is_unread(&self, position: u64) -> bool {
        self.read_up_to.is_some_and(|read| position > read)
    }

    pub(crate) fn may_lack_arguments(&self) -> bool {
        self.body.method.is_empty() || self.progress.may_lack_arguments
    }

    /// Returns when the job is due without news, or would be without its pause.
    pub(crate) fn wakes(&self) -> Option<SystemTime> {
        self.progress.wakes.map(from_millis)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.progress.is_paused
    }

    /// Returns true while the job itself, and not one of its steps, waits for its next attempt.
    pub(crate) fn has_failure_pause(&self) -> bool {
        self.progress.retry_at.is_some()
    }

    /// Returns its error without what differs from job to job.
    pub(crate) fn cause(&self) -> String {
        cause_of(&self.row.state.error, &self.actor().actor_id)
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.progress.is_incomplete
    }

    /// Returns true for a job that was cancelled before its first run. It ends without one, wherever it stands.
    pub(crate) fn ends_at_once(row: &JobRow) -> bool {
        row.verdict.is_some() && !row.state.was_claimed && !row.state.status.has_ended()
    }

    /// Returns the error of its last end, if it has been retried since, and that is yet to be carried out.
    pub(crate) fn retried_after(&self) -> Option<Error> {
        let is_retried = !self.status().has_ended() && self.progress.retries != self.progress.retries_done;
        is_retried.then(|| {
            self.progress.error.clone().map_or_else(|| cancellation(verdicts::BY_CALLER), Error::from)
        })
    }

    // ---- The start -----------------------------------------------------------------------------------------------

    /// Returns the change that adds its row, unless that is there.
    pub(super) fn added(&self, way: Way) -> RowChange {
        let start = &self.row.start;
        Start::of_job(self.id().clone(), start.sender.clone(), self.body().clone()).added(way, start.sent)
    }

    /// Returns that with the change that holds its key.
    pub(crate) fn started(&self, way: Way) -> Vec<RowChange> {
        [self.added(way)].into_iter().chain(self.key().map(|key| RowChange::Key(key.held()))).collect()
    }

    /// The same with another progress. The job must be absent.
    fn started_as(&self, progress: &JobProgress) -> Rows {
        let mut rows = Rows::new(vec![self.is_absent()], self.started(Way::InLine));
        rows.push(self.update(progress, new_version()));
        rows
    }

    /// The same with its expiry and its predecessor in its row, where later starts of its id see those.
    pub(super) fn started_in_line(&self, first_of_loop: String) -> Rows {
        let expires = self.expiry().filter(|_| self.may_meet_arrivals());
        let predecessor = self.predecessor_of_start().to_owned();
        if expires.is_none() && predecessor.is_empty() {
            return self.started(Way::InLine).into();
        }
        self.started_as(&JobProgress { expires, predecessor, first_of_loop, ..self.progress().clone() })
    }

    /// The same for a job that has had attempts as a message.
    pub(crate) fn started_with(&self, history: &History) -> Rows {
        self.started_as(&self.progress.due(JobStatus::Queued, history))
    }

    /// The same for a job that meets no other, if the arrivals of its line have not been admitted.
    pub(crate) fn started_unseen(&self) -> Rows {
        if !self.progress.is_delayed {
            return self.started(Way::Arrival).into();
        }
        self.started_as(&JobProgress {
            has_passed_arrivals: true,
            expires: self.expiry(),
            ..self.progress().clone()
        })
    }

    /// The same for a job that is [claimed](Self::claimed). Behind other jobs it is as if it had never been.
    pub(crate) fn started_with_claim(&self) -> Vec<RowChange> {
        let claim = RowChange::job(self.id(), JobChange::UpdateIfFirst(self.row.state.clone()));
        self.started(Way::InLine).into_iter().chain([claim]).collect()
    }

    pub(super) fn is_absent(&self) -> Condition {
        Condition::Job(JobCondition::IsAbsent(self.id().message()))
    }

    /// Returns the end of the delay, sleep or pause in which it is; otherwise `now`.
    pub(crate) fn next_time(&self, now: SystemTime) -> SystemTime {
        self.progress.wakes.map(from_millis).filter(|time| *time < *NEVER).map_or(now, |time| time.max(now))
    }

    /// Returns the key of its start, while it holds that. After its end, another job may have it.
    pub(super) fn key(&self) -> Option<&StartKey> {
        let holds_it = self.progress.retries == 0 || self.progress.holds_key_again;
        self.body.key.as_deref().filter(|_| holds_it && !self.status().has_ended())
    }

    // ---- The rows of a run ---------------------------------------------------------------------------------------

    /// Returns the rows that store a history with a claim, and the job as they leave it. It stays due, in case its holder dies.
    pub(crate) fn claimed(&self, history: &History) -> (Rows, Self) {
        let progress = JobProgress {
            was_claimed: true,
            is_paused: false,
            read_up_to: None,
            ..self.progress.due(JobStatus::Running, history)
        };
        let claimed = self.with(progress, new_version(), Bytes::new());
        let mut rows = self.rows(vec![claimed.written()]);
        if !self.progress.was_claimed {
            // This spares its first run a look for entries.
            rows.require(Condition::Job(JobCondition::News(self.id().message(), self.row.news)));
        }
        (rows, claimed)
    }

    /// Returns the rows for a commit of a job that goes on. A new history keeps the version, so that the claim stays.
    pub(crate) fn held(&self, history: Option<&History>) -> Rows {
        let update =
            |history| self.update(&self.progress.due(JobStatus::Running, history), self.row.state.version);
        self.rows(history.map(update).into_iter().collect())
    }

    /// The same for a commit that only informs people. `rest` is what the run waits for in memory.
    pub(crate) fn shown_running(&self, history: &History, rest: Option<&Rest>) -> Rows {
        let progress = self.progress.due(JobStatus::Running, history).waiting_for(rest);
        self.rows(vec![self.update(&progress, self.row.state.version)])
    }

    /// Returns the rows that end a run, but not the job. `rest` is what a suspension waits for.
    pub(crate) fn interrupted(
        &self,
        ending: &Ending,
        history: &History,
        news: News,
        rest: Option<&Rest>,
        is_paused: bool,
        unread_signals: Vec<String>,
    ) -> Rows {
        let waiting = || self.progress.due(JobStatus::Waiting, history);
        let progress = match ending {
            Ending::Repeat(due) => {
                let due = Some(to_millis(*due));
                JobProgress {
                    wakes: due,
                    retry_at: due,
                    waits_for: "its next attempt".to_owned(),
                    ..waiting()
                }
            }
            Ending::Held => waiting().standing_still(),
            Ending::Suspended(due) => JobProgress {
                wakes: (*due < *NEVER).then(|| to_millis(*due)),
                gathering: rest.and_then(|rest| Gathering::of(rest, news)),
                ..waiting().waiting_for(rest)
            },
            _ => self.progress.due(JobStatus::Queued, history),
        };
        let mut rows = self.replaced(&JobProgress {
            news_read: news.count,
            read_up_to: news.position,
            is_paused,
            unread_signals,
            ..progress
        });
        // A store may have dropped it from its index of expiries when it was claimed.
        if *ending == Ending::Held && history.began.is_none() && self.expiry().is_some() {
            rows.push(self.expiry_indexed());
        }
        rows
    }

    /// Returns its note if it only waits for the children of one group, and nothing but news makes it due.
    pub(crate) fn gathering(&self, now: SystemTime) -> Option<Gathering> {
        let only_waits = self.status() == JobStatus::Waiting
            && self.row.verdict.is_none()
            && self.wakes().is_none_or(|wakes| wakes > now);
        self.progress.gathering.filter(|_| only_waits)
    }

    /// Returns the rows that leave it suspended, with the news of its row counted in its note.
    pub(crate) fn gathered(&self, gathering: Gathering) -> Rows {
        let (news_read, gathering) = (self.row.news, Some(gathering));
        self.replaced(&JobProgress { news_read, gathering, ..self.progress().clone() })
    }

    /// Returns the rows that take the claim from a holder which runs it no more.
    pub(crate) fn released(&self, has_crashed: bool) -> Rows {
        let mut history = self.history().clone();
        history.drop_claim_of_job(has_crashed);
        self.replaced(&self.progress.due(JobStatus::Queued, &history))
    }

    /// Returns the rows that carry out a retry, as far as the row is concerned. `key` is what the store has for the key of its start.
    pub(crate) fn begun_anew(&self, key: Option<StoredKey>, now: SystemTime) -> Rows {
        let (held, job_of) = (self.body.key.as_deref().map(StartKey::held), |key: &StoredKey| {
            FirstStart::of(key).map(|first| first.job)
        });
        let key = key.zip(held).filter(|(key, held)| job_of(key) == job_of(held) && key.until > now);
        let JobProgress { news_read, retries, was_claimed, replaced, .. } = *self.progress;
        let history = History {
            claim: None,
            began: None,
            watched: None,
            interruption: None,
            ..self.history().without_troubles(now)
        };
        let retried = Some(to_millis(now));
        let progress = JobProgress {
            news_read,
            retries,
            was_claimed,
            retries_done: retries,
            retried,
            replaced,
            context: self.progress.context.clone(),
            holds_key_again: key.is_some(),
            reported: self.progress.reported.clone(),
            ..JobProgress::default()
        };
        let mut rows = self.replaced(&progress.due(JobStatus::Queued, &history));
        // It may be dismissed meanwhile.
        rows.require(Condition::Job(JobCondition::News(self.id().message(), self.row.news)));
        if let Some((key, held)) = key {
            rows.require(Condition::Before(key.until));
            rows.push(RowChange::Key(held));
        }
        rows
    }

    // ---- An operator's changes -----------------------------------------------------------------------------------

    /// Returns the change that cancels a successor because its predecessor is cancelled.
    pub(crate) fn cancelled_with_predecessor(&self) -> RowChange {
        self.cancelled("was cancelled with its predecessor")
    }

    /// Returns the change that cancels it, unless it is retried first.
    pub(crate) fn cancelled(&self, how: &str) -> RowChange {
        let entry = Entry::of_verdict(cancellation(how)).stored();
        RowChange::job(self.id(), JobChange::Tell { entry, retries: Some(self.progress.retries) })
    }

    /// Returns what tells its parent that it is erased. The parent may just be retrying it, and would wait for ever.
    pub(crate) fn outcome_of_lost_retry(&self) -> Option<RowChange> {
        let parent = self.body.parent.as_ref().filter(|_| self.status().may_be_retried())?;
        let error = JobError::failed(&self.id().to_string(), &"it was erased".into());
        let entry = Entry::of_child(
            &StepPath::stored(parent.path.clone()),
            Err(error),
            "",
            self.progress.retries + 1,
        );
        Some(JournalRows::of(&parent.job.parse().ok()?).news(&entry))
    }

    /// Returns the rows that have a job look again which waits, as if it had not failed yet.
    pub(crate) fn hurried(&self, now: SystemTime) -> Rows {
        self.replaced(&self.progress.due(JobStatus::Queued, &self.history().without_troubles(now)))
    }

    /// Returns the rows that end its pause, if that has begun after `time`: the store's clock was set back since.
    pub(crate) fn unpaused_after(&self, time: SystemTime) -> Option<Rows> {
        let has_begun_later =
            self.progress.retry_at.is_some() && from_millis(self.history().paused_at?) > time;
        let history = History { first_failure: None, paused_at: None, ..self.history().clone() };
        has_begun_later.then(|| self.replaced(&self.progress.due(JobStatus::Queued, &history)))
    }

    /// Returns the rows that pause or resume it.
    pub(crate) fn with_pause(&self, is_paused: bool, entries: &Entries) -> Rows {
        let has_run = self.history().claim.is_some();
        let mut rows = match has_run {
            true => self.rows(Vec::new()),
            // A worker that has started during the pause has not tried it.
            false if self.is_held() && !is_paused => self
                .replaced(&JobProgress { is_paused, ..self.progress.due(JobStatus::Queued, self.history()) }),
            false => self.replaced(&JobProgress { is_paused, ..self.progress().clone() }),
        };
        if is_paused != entries.is_paused() && (has_run || !is_paused) {
            rows.push(self.journal().news(&entries.next_pause()));
        }
        rows
    }

    /// Returns the rows that keep it as it is, but let no run begin that has read it before.
    pub(crate) fn looking_again(&self) -> Rows {
        let mut rows = self.replaced(&self.progress);
        rows.push(RowChange::job(self.id(), JobChange::Wake));
        rows
    }

    pub(crate) fn made_due(&self) -> Rows {
        self.replaced(&self.progress.due(JobStatus::Queued, self.history()))
    }

    /// Returns the rows that end the time of a wait or of a step's pause; without one, that of its delay or its own pause after a failure.
    pub(crate) fn woken(&self, wait: Option<&Entry>, now: SystemTime) -> Rows {
        if self.progress.is_delayed {
            let wakes = self.progress.wakes.min(Some(to_millis(now)));
            return self.replaced(&JobProgress { wakes, ..self.progress().clone() });
        }
        let mut rows = self.made_due();
        if let Some(wait) = wait {
            rows.extend([self.journal().removed(wait.key()), self.journal().added(&wait.due_at(now))]);
        }
        rows
    }

    /// Returns the rows that delete it. One that runs, has steps or is waited for must end by itself.
    pub(crate) fn dropped(&self, now: SystemTime) -> Rows {
        self.rows(if self.history().has_steps || self.history().claim.is_some() && !self.body.is_tracked {
            verdicts::dismissed(self.id(), Dismissal::Dropped)
        } else if self.body.is_tracked {
            vec![self.cancelled("was dropped")]
        } else {
            let key = self.key().map(|key| RowChange::Key(key.released(now)));
            [RowChange::job(self.id(), JobChange::Forget)].into_iter().chain(key).collect()
        })
    }

    // ---- Rows ----------------------------------------------------------------------------------------------------

    /// Returns rows that require its version.
    pub(crate) fn rows(&self, changes: Vec<RowChange>) -> Rows {
        Rows::new(
            vec![Condition::Job(JobCondition::Version(self.id().message(), self.row.state.version))],
            changes,
        )
    }

    /// Returns the change that stores its state and its result.
    pub(super) fn written(&self) -> RowChange {
        let result = Some(self.result.clone()).filter(|result| !result.is_empty());
        RowChange::job(self.id(), JobChange::Update { state: self.row.state.clone(), result })
    }

    pub(super) fn replaced(&self, progress: &JobProgress) -> Rows {
        self.rows(vec![self.update(progress, new_version())])
    }

    fn update(&self, progress: &JobProgress, version: u64) -> RowChange {
        RowChange::job(self.id(), JobChange::Update { state: progress.state(version), result: None })
    }
}
