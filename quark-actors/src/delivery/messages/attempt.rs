//! One attempt at the first message of a queue: the rows for each way in which it can end. No I/O or clocks.
//!
//! All rows of an attempt require that the message is still the first, and has the version that was read. An attempt that may end its silo
//! *claims* the message before it runs, with a new version. The next one counts a crash if it finds that claim, and its silo gone.

use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::{Caller, Error, ErrorKind, host};

use crate::delivery::retries::{LATE, MAX_CRASHES, pause};
use crate::letter::{Body, StoredError};
use crate::operation::{Operation, OperationKind};
use crate::rows::Rows;
use crate::settings::OperationOptions;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, from_millis, to_millis, whole_millis};

/// The longest text of an error that a message keeps, in characters.
const MAX_PROBLEM: usize = 2_000;

#[derive(Clone)]
pub(crate) struct Attempt {
    actor: ActorKey,
    queue: Queue,
    message: StoredMessage,
    /// `None` if it cannot be read.
    body: Option<Body>,
    note: Note,
}

/// The [note](Progress::note) of a stored message. Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
struct Note {
    /// The attempts that have failed or crashed.
    #[prost(uint32, tag = "1")]
    attempts: u32,
    /// The crashes since the last failure.
    #[prost(uint32, tag = "2")]
    crashes: u32,
    #[prost(int64, optional, tag = "3")]
    first_failure: Option<i64>,
    /// The last error.
    #[prost(string, tag = "4")]
    problem: String,
    #[prost(message, optional, tag = "5")]
    claim: Option<Runner>,
    /// For a job that has begun: the time up to which the keys of its first run are kept.
    #[prost(int64, optional, tag = "6")]
    keys_until: Option<i64>,
}

/// One life of a silo.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Runner {
    #[prost(string, tag = "1")]
    silo: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    /// Tells the lives of a silo apart where the membership counts no incarnations.
    #[prost(fixed64, tag = "3")]
    life: u64,
}

struct Life(u64);

impl Default for Life {
    fn default() -> Self {
        Self(fastrand::u64(..))
    }
}

impl Runner {
    pub(crate) fn of(caller: &Caller) -> Self {
        let incarnation = caller.view().silo(caller.id().as_str()).map_or(0, |silo| silo.incarnation);
        Self { silo: caller.id().to_string(), incarnation, life: host::silo_data::<Life>(caller).0 }
    }

    fn is_alive(&self, caller: &Caller) -> bool {
        if self.silo == caller.id().as_str() {
            return self.life == host::silo_data::<Life>(caller).0;
        }
        caller.view().silo(&self.silo).is_some_and(|silo| silo.incarnation == self.incarnation)
    }
}

impl Attempt {
    pub(crate) fn new(actor: ActorKey, queue: Queue, message: StoredMessage) -> Self {
        let body = Body::decode(message.body.clone()).ok().filter(|body| !body.method.is_empty());
        let note = Note::decode(message.progress.note.clone()).unwrap_or_default();
        Self { actor, queue, message, body, note }
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        &self.actor
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(crate) fn id(&self) -> MessageId {
        self.message.id
    }

    pub(crate) fn body(&self) -> Option<&Body> {
        self.body.as_ref()
    }

    pub(crate) fn method(&self) -> &str {
        self.body.as_ref().map_or("(message)", |body| &body.method)
    }

    pub(crate) fn is_job(&self) -> bool {
        self.queue == Queue::JOBS
    }

    pub(crate) fn due(&self) -> SystemTime {
        self.message.progress.due
    }

    pub(crate) fn attempts(&self) -> u32 {
        self.note.attempts
    }

    pub(crate) fn is_claimed(&self) -> bool {
        self.note.claim.is_some()
    }

    /// Returns true for a job whose first run may have made keys that are gone.
    pub(crate) fn has_outlived_keys(&self, now: SystemTime) -> bool {
        self.note.keys_until.is_some_and(|until| from_millis(until) < now)
    }

    pub(crate) fn crashes(&self) -> u32 {
        self.note.crashes
    }

    /// Returns the last error; empty if there was none.
    pub(crate) fn problem(&self) -> &str {
        &self.note.problem
    }

    pub(crate) fn operation(&self) -> Operation {
        Operation {
            id: self.message.id.to_string().into(),
            kind: if self.is_job() { OperationKind::Job } else { OperationKind::Message },
            attempt: self.note.attempts.saturating_add(1),
            cause: self.body.as_ref().and_then(|body| body.cause.clone()).map(Error::from),
            is_own: self.body.as_ref().is_some_and(|body| body.is_own),
        }
    }

    // ---- Before it runs ------------------------------------------------------------------------------------------

    /// Counts the crash of the silo that has claimed the message, if that is gone.
    pub(crate) fn count_crash(&mut self, caller: &Caller) {
        if let Some(runner) = self.note.claim.take_if(|runner| !runner.is_alive(caller)) {
            (self.note.crashes, self.note.attempts) =
                (self.note.crashes + 1, self.note.attempts.saturating_add(1));
            self.note.problem = format!("silo {} ended while it ran", runner.silo);
        }
    }

    /// Returns the reason why the message must not run again.
    pub(crate) fn obstacle(&self, now: SystemTime) -> Option<Error> {
        let problem = match () {
            () if self.body.is_none() => "the stored message cannot be read".to_owned(),
            () if self.note.crashes >= MAX_CRASHES => format!("its silo ended during {MAX_CRASHES} runs in a row"),
            () if self.has_outlived_keys(now) => {
                "the job began more than keep_keys ago, so the calls that it would repeat could take effect again".to_owned()
            }
            () => return None,
        };
        Some(Error::new(ErrorKind::HandlerFailed, problem))
    }

    /// Returns true if the attempt needs a claim. `woken` is the time at which this silo heard of the message's queue: one that
    /// was late by then may have been running in a crash.
    pub(crate) fn needs_claim(&self, woken: Option<SystemTime>) -> bool {
        let is_late = woken.is_some_and(|woken| self.message.sent.max(self.due()) + LATE <= woken);
        self.is_job() || is_late || self.note.crashes > 0 || self.note.claim.is_some()
    }

    /// Returns true for a message that has not been tried, and can be read.
    pub(crate) fn is_fresh(&self) -> bool {
        self.body.is_some() && self.note == Note::default()
    }

    /// Claims the message. The attempt is void unless these rows are stored.
    pub(crate) fn claim(&mut self, runner: Runner, keys_until: SystemTime) -> Rows {
        self.note.claim = Some(runner);
        if self.is_job() {
            self.note.keys_until.get_or_insert(to_millis(keys_until));
        }
        let progress = progress(&self.note, self.due());
        let rows = self.update(progress.clone());
        self.message.progress = progress;
        rows
    }

    /// Returns the rows that put the message at the end of another queue.
    pub(crate) fn moved(&self, queue: Queue) -> Rows {
        self.moved_with(queue, progress(&self.note, SystemTime::UNIX_EPOCH))
    }

    // ---- Its ends ------------------------------------------------------------------------------------------------

    /// Returns the rows for a commit that leaves the message where it is.
    pub(crate) fn held(&self) -> Rows {
        self.rows(Vec::new())
    }

    pub(crate) fn done(&self) -> Rows {
        self.rows(vec![self.removal()])
    }

    /// Returns the rows that take the claim back, if there is one: the attempt has ended for no fault of its own.
    pub(crate) fn interrupted(&self) -> Option<Rows> {
        let released = Note { claim: None, ..self.note.clone() };
        self.note.claim.is_some().then(|| self.update(progress(&released, self.due())))
    }

    /// Returns the time until the next attempt, if this one fails.
    pub(crate) fn next_pause(&self) -> Duration {
        pause(self.note.attempts.saturating_add(1))
    }

    /// Returns the rows that have it repeated later; `None` if it is to be given up.
    pub(crate) fn failed(&self, error: &Error, now: SystemTime, options: &OperationOptions) -> Option<Rows> {
        let mut note = self.note_of(error);
        if from_millis(*note.first_failure.get_or_insert(to_millis(now))) + options.give_up_after <= now {
            return None;
        }
        let progress = progress(&note, whole_millis(now + self.next_pause()));
        Some(match self.queue == Queue::OUTSIDE {
            true => self.moved_with(Queue::alone(self.id()), progress),
            false => self.update(progress),
        })
    }

    /// Returns the rows that set the message aside, or send its `on_error` instead.
    pub(crate) fn given_up(&self, error: &Error) -> Rows {
        let Some(instead) = self.body.as_ref().and_then(|body| body.on_error.as_ref()) else {
            return self.moved_with(Queue::ASIDE, progress(&self.note_of(error), SystemTime::UNIX_EPOCH));
        };
        let body = Body { cause: Some(StoredError::from(error)), ..*instead.body.clone() };
        let message = StoredMessage::new(Queue::OUTSIDE, body.encode_to_vec().into());
        // It is in no order with other messages, and must not wait behind one that fails.
        self.rows(vec![
            self.removal(),
            RowChange::Append { to: instead.to(), queue: Queue::OUTSIDE, message },
        ])
    }

    /// Logs that the rows of [`given_up`](Self::given_up) are stored.
    pub(crate) fn report_given_up(&self, error: &Error) {
        let (ActorKey { actor_type, actor_id }, method, id) = (&self.actor, self.method(), self.id());
        if self.body.as_ref().is_some_and(|body| body.on_error.is_some()) {
            tracing::debug!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error = %host::one_line(error), "a message is replaced by its on_error");
        } else {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error = %host::one_line(error), "a message is set aside; see `quark messages list`");
        }
    }

    // ---- An operator's changes, at any place in a queue ----------------------------------------------------------

    /// Returns the rows that make the message due, as if it had not failed yet; `None` if it has not failed, or is claimed.
    pub(crate) fn retried(&self, now: SystemTime) -> Option<Rows> {
        if self.queue != Queue::ASIDE && (self.note.attempts == 0 || self.is_claimed()) {
            return None;
        }
        let keys_until = self.note.keys_until.filter(|_| !self.has_outlived_keys(now));
        let note = Note { crashes: 0, first_failure: None, keys_until, ..self.note.clone() };
        let progress = progress(&note, SystemTime::UNIX_EPOCH);
        let changes = match self.queue == Queue::ASIDE {
            true => self.moves(self.message.sender.clone(), progress),
            false => vec![RowChange::Update { queue: self.queue.clone(), id: self.id(), progress }],
        };
        Some(self.rows_at(false, changes))
    }

    pub(crate) fn dropped(&self) -> Rows {
        self.rows_at(false, vec![self.removal()])
    }

    // ---- Rows ----------------------------------------------------------------------------------------------------

    fn note_of(&self, error: &Error) -> Note {
        let (attempts, problem) =
            (self.note.attempts.saturating_add(1), error.message().chars().take(MAX_PROBLEM).collect());
        Note { attempts, crashes: 0, problem, claim: None, ..self.note.clone() }
    }

    fn update(&self, progress: Progress) -> Rows {
        self.rows(vec![RowChange::Update { queue: self.queue.clone(), id: self.id(), progress }])
    }

    fn moved_with(&self, queue: Queue, progress: Progress) -> Rows {
        self.rows(self.moves(queue, progress))
    }

    fn moves(&self, queue: Queue, progress: Progress) -> Vec<RowChange> {
        let message = StoredMessage { progress, ..self.message.clone() };
        vec![self.removal(), RowChange::Append { to: self.actor.clone(), queue, message }]
    }

    fn removal(&self) -> RowChange {
        RowChange::Remove { queue: self.queue.clone(), id: self.id() }
    }

    fn rows(&self, changes: Vec<RowChange>) -> Rows {
        self.rows_at(true, changes)
    }

    fn rows_at(&self, is_first: bool, changes: Vec<RowChange>) -> Rows {
        let (queue, version) = (self.queue.clone(), self.message.progress.version);
        Rows::new(vec![Condition::Message { queue, id: self.id(), version, is_first }], changes)
    }
}

fn progress(note: &Note, due: SystemTime) -> Progress {
    Progress { version: fastrand::u64(1..1 << 63), due, note: note.encode_to_vec().into() }
}
