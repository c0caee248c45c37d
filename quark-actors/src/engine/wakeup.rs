//! The call that tells a silo of new messages, or news of jobs, for one of its actors.
//!
//! A small message that the store has put at the front of its queue comes along, which spares the receiver a read. It stays the
//! first until the receiver deals with it, so the order holds. It must not run if a read has [found it too](NewestRead), here or
//! on an earlier owner.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::{Call, Caller};

use crate::base::clock::WorkGuard;
use crate::persist::rows::Rows;
use crate::storage::commit::RowChange;
use crate::storage::jobs::{EntryKey, JobChange, JobId, JobStart};
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, from_millis, to_millis};
use crate::values::letter::Body;

/// The method of the call.
pub(crate) const WAKE: &str = "quark.wake";
/// The same for all that concerns jobs.
pub(crate) const RESUME: &str = "quark.resume";
/// A wake-up that is lost is made up for by the scanner.
const WAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the largest body that comes along.
const MAX_CARRIED: usize = 4 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wakeup {
    /// The queues for turns must be read.
    Messages,
    /// Among the messages that are set aside, another silo may have held some.
    Aside,
    /// The first job may be due, or have news.
    Jobs,
    /// The same for a job whose priority is known, and is not 0.
    Ranked(i16),
    /// A task may wait for a worker.
    Ready,
    /// A delayed job may have another time.
    Delays,
    /// And jobs may have a verdict, or be due for their erasure.
    Verdicts,
    /// A limit must read what it is told.
    Limit,
    /// And the first job that waits for it must look again.
    Line,
    /// This job has ended.
    Ended(MessageId),
    /// A new message is the first in the queue of its sender.
    Carried(StoredMessage),
}

#[derive(Message)]
struct CarriedMessage {
    #[prost(string, tag = "1")]
    sender: String,
    #[prost(bytes = "bytes", tag = "2")]
    id: Bytes,
    /// In Unix milliseconds.
    #[prost(int64, tag = "3")]
    sent: i64,
    #[prost(bytes = "bytes", tag = "4")]
    body: Bytes,
}

impl Wakeup {
    /// Returns the one for a new row in a queue; `None` if nobody reads that now.
    pub(crate) fn of(queue: &Queue) -> Option<Self> {
        match queue {
            _ if queue.is_for_turns() => Some(Self::Messages),
            _ if *queue == Queue::ERASURES => Some(Self::Verdicts),
            _ => [Queue::EVENTS, Queue::TIMER].contains(queue).then_some(Self::Limit),
        }
    }

    /// Returns the one for a job that nobody runs, and that is due soon.
    pub(super) fn of_due(job: &JobStart, is_delayed: bool) -> Self {
        match job.priority {
            _ if job.is_task => Self::Ready,
            _ if is_delayed => Self::Delays,
            0 => Self::Jobs,
            priority => Self::Ranked(priority),
        }
    }

    /// Returns the one for the change of a job.
    fn of_job(job: &JobId, change: &JobChange) -> Option<Self> {
        match change {
            JobChange::Tell { entry, .. } if entry.key == EntryKey::VERDICT => Some(Self::Verdicts),
            JobChange::Start(job) => Some(Self::of_due(&job.start, job.delayed_until.is_some())),
            JobChange::Replace(_) => Some(Self::Delays),
            JobChange::Tell { .. } | JobChange::Retry { .. } | JobChange::Wake => Some(Self::Jobs),
            JobChange::Update { .. } if change.ends_job() => Some(Self::Ended(job.message())),
            _ => None,
        }
    }

    fn method(&self) -> &'static str {
        if let Self::Messages | Self::Carried(_) = self { WAKE } else { RESUME }
    }

    /// Reads the payload of the call.
    pub(crate) fn decode(method: &str, payload: &Bytes) -> Self {
        if method == RESUME {
            return match &payload[..] {
                b"verdicts" => Self::Verdicts,
                b"aside" => Self::Aside,
                b"limit" => Self::Limit,
                b"line" => Self::Line,
                b"ready" => Self::Ready,
                b"delays" => Self::Delays,
                &[high, low] => Self::Ranked(i16::from_be_bytes([high, low])),
                other => String::from_utf8_lossy(other).parse().map_or(Self::Jobs, Self::Ended),
            };
        }
        let carried = || {
            let CarriedMessage { sender, id, sent, body } = CarriedMessage::decode(payload.clone()).ok()?;
            let (id, sender) =
                (MessageId(u128::from_be_bytes(id[..].try_into().ok()?)), Queue::named(sender));
            // Only the store can vouch for an actor's message to itself, which may name a private method, and ends with a deletion.
            let may_come = body.len() <= MAX_CARRIED
                && sender.is_for_turns()
                && !Body::decode(body.clone()).ok()?.is_own;
            may_come.then(|| StoredMessage {
                id,
                sender,
                sent: from_millis(sent),
                body,
                progress: Progress::default(),
            })
        };
        carried().map_or(Self::Messages, Self::Carried)
    }

    pub(super) fn encode(self) -> Bytes {
        match self {
            Self::Messages => Bytes::new(),
            Self::Jobs => "jobs".into(),
            Self::Ranked(priority) => Bytes::copy_from_slice(&priority.to_be_bytes()),
            Self::Ready => "ready".into(),
            Self::Delays => "delays".into(),
            Self::Verdicts => "verdicts".into(),
            Self::Aside => "aside".into(),
            Self::Limit => "limit".into(),
            Self::Line => "line".into(),
            Self::Ended(job) => job.to_string().into(),
            Self::Carried(StoredMessage { id, sender, sent, body, .. }) => {
                let (sender, id) = (sender.name().to_owned(), Bytes::copy_from_slice(&id.0.to_be_bytes()));
                CarriedMessage { sender, id, sent: to_millis(sent), body }.encode_to_vec().into()
            }
        }
    }

    /// Returns the call; `None` if no silo runs the actor's type.
    pub(crate) fn call(self, caller: &Caller, actor: ActorKey) -> Option<Call> {
        let is_run = caller.view().has_actors(&actor.actor_type);
        is_run.then(|| {
            caller
                .call((actor.actor_type, actor.actor_id), self.method(), self.encode())
                .timeout(WAKE_TIMEOUT)
        })
    }

    /// Makes the call. `work` lasts until the actor's silo has taken over.
    pub(crate) fn send(self, caller: &Caller, actor: ActorKey, work: WorkGuard) {
        if let Some(call) = self.call(caller, actor) {
            call.with(move |_| drop(work));
        }
    }
}

/// Sends a wake-up, if there is a way to.
pub(crate) type Wake<'a> = &'a (dyn Fn(ActorKey, Wakeup) + Sync);

/// Whom a commit concerns.
pub(crate) struct Receivers {
    /// The queues to which it appends, each with its first message if that may come along.
    queues: Vec<(ActorKey, Queue, Option<StoredMessage>)>,
    of_jobs: Vec<(ActorKey, Wakeup)>,
}

impl Receivers {
    pub(crate) fn of(rows: &Rows) -> Self {
        let (mut queues, mut of_jobs) = (Vec::new(), Vec::new());
        for change in rows.changes() {
            match change {
                // The scanner finds a limit when its time has come.
                RowChange::Append { to, queue, message } if *queue != Queue::TIMER => {
                    let is_new = message.sent == SystemTime::UNIX_EPOCH && message.sender == *queue;
                    let may_come = is_new && queue.is_for_turns() && message.body.len() <= MAX_CARRIED;
                    queues.push((to.clone(), queue.clone(), may_come.then(|| message.clone())));
                }
                RowChange::Job(job, change) => {
                    of_jobs.extend(Wakeup::of_job(job, change).map(|wakeup| (job.actor().clone(), wakeup)));
                }
                _ => {}
            }
        }
        queues.sort_by(|one, other| (&one.0, &one.1).cmp(&(&other.0, &other.1)));
        queues.dedup_by(|one, other| (&one.0, &one.1) == (&other.0, &other.1));
        of_jobs.sort_by_cached_key(|(actor, wakeup): &(ActorKey, Wakeup)| {
            (actor.clone(), wakeup.clone().encode())
        });
        of_jobs.dedup();
        Self { queues, of_jobs }
    }

    pub(crate) fn remove(&mut self, actor: &ActorKey, wakeup: &Wakeup) {
        self.of_jobs.retain(|(to, other)| (to, other) != (actor, wakeup));
    }

    /// Wakes them after the commit. `at_front` is the time of its messages, if the store has put each at the front of its queue.
    pub(crate) fn wake(self, caller: &Caller, at_front: Option<SystemTime>, work: impl Fn() -> WorkGuard) {
        self.each(at_front, &|actor, wakeup| wakeup.send(caller, actor, work()));
    }

    /// The same with any way to wake.
    pub(super) fn each(self, at_front: Option<SystemTime>, wake: &dyn Fn(ActorKey, Wakeup)) {
        for (actor, wakeup) in self.of_jobs {
            wake(actor, wakeup);
        }
        for (actor, queue, message) in self.queues {
            let carried = message
                .zip(at_front)
                .map(|(message, sent)| Wakeup::Carried(StoredMessage { sent, ..message }));
            if let Some(wakeup) = carried.or_else(|| Wakeup::of(&queue)) {
                wake(actor, wakeup);
            }
        }
    }
}

/// For each partition, the time of the newest message that was read from the store. One that was sent later has not been read,
/// whatever the clocks of its senders show.
#[derive(Default)]
pub(crate) struct NewestRead(Mutex<HashMap<u16, SystemTime>>);

impl NewestRead {
    fn lock(&self) -> MutexGuard<'_, HashMap<u16, SystemTime>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn add(&self, actor: &ActorKey, sent: SystemTime) {
        self.lock().entry(actor.partition()).and_modify(|newest| *newest = sent.max(*newest)).or_insert(sent);
    }

    pub(crate) fn may_include(&self, actor: &ActorKey, message: &StoredMessage) -> bool {
        self.lock().get(&actor.partition()).is_some_and(|newest| message.sent <= *newest)
    }
}
