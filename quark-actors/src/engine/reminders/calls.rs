//! Delivers reminders: one at a time for each actor, in order of due time, with retries after a backoff.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quark_core::{Caller, Delivered, Error, ErrorKind, Result, Text, host};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::notice::{Notice, REMIND};
use crate::base::clock::{Alarm, WorkGuard};
use crate::storage::{ActorKey, DueReminder};

/// The maximum number of concurrent calls of each actor type. After downtime, many reminders are due.
const MAX_CONCURRENT_CALLS: usize = 256;
/// No more reminders are read while so many actors wait for their call.
const MAX_WAITING: usize = 100_000;
/// The method name under which reminders are counted that have not reached their actor. Their own is not known here.
const UNDELIVERED: &str = "(reminder)";
/// Call timeout. Longer than usual turns, so that a retry does not overlap the previous attempt.
const CALL_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) struct ReminderCalls {
    caller: Caller,
    alarm: Arc<Alarm>,
    results: mpsc::UnboundedSender<CompletedCall>,
    /// Reminders that are due, by partition.
    known: BTreeMap<u16, HashMap<(ActorKey, Text), Known>>,
    /// The queued reminders of each actor that has a running or pending call.
    queues: HashMap<ActorKey, VecDeque<DueReminder>>,
    /// By actor type, so that slow reminders of one do not delay those of others.
    lanes: BTreeMap<Text, Lane>,
}

#[derive(Default)]
struct Lane {
    /// Actors held back by the concurrency limit.
    waiting: VecDeque<ActorKey>,
    running: usize,
}

struct Known {
    notice: Notice,
    /// The time of the next retry; `None` while the call is running or queued.
    retry_at: Option<Instant>,
}

/// A call that has ended.
pub(crate) struct CompletedCall {
    pub(crate) reminder: DueReminder,
    pub(crate) result: Result<()>,
    _work: WorkGuard,
}

fn key(reminder: &DueReminder) -> (ActorKey, Text) {
    (reminder.actor.clone(), reminder.name.clone())
}

impl ReminderCalls {
    pub(crate) fn new(
        caller: Caller,
        alarm: Arc<Alarm>,
        results: mpsc::UnboundedSender<CompletedCall>,
    ) -> Self {
        let (known, queues, lanes) = Default::default();
        Self { caller, alarm, results, known, queues, lanes }
    }

    /// Returns true if so many actors of a type wait for their call that reading more of its reminders gains nothing.
    pub(crate) fn has_backlog(&self, actor_type: &str) -> bool {
        self.lanes.get(actor_type).is_some_and(|lane| lane.waiting.len() >= MAX_CONCURRENT_CALLS)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.queues.len() >= MAX_WAITING
    }

    /// Returns true if an actor has a call that runs or waits.
    pub(crate) fn is_busy(&self, actor: &ActorKey) -> bool {
        self.queues.contains_key(actor)
    }

    /// Returns the number of known reminders of a partition.
    pub(crate) fn count(&self, partition: u16) -> usize {
        self.known.get(&partition).map_or(0, HashMap::len)
    }

    /// Calls the actor of a reminder that is due, unless that has begun already. Returns the time at which to try again, if the
    /// reminder is backing off.
    pub(crate) fn begin(&mut self, reminder: DueReminder, now: Instant) -> Option<Instant> {
        let of_partition = self.known.entry(reminder.actor.partition()).or_default();
        let new = || Known { notice: Notice::of(&reminder), retry_at: Some(now) };
        let known = of_partition.entry(key(&reminder)).or_insert_with(new);
        let retry_at = known.retry_at?;
        if known.notice.due() != reminder.due {
            // The reminder was rescheduled.
            *known = new();
        } else if retry_at > now {
            return Some(retry_at);
        }
        known.retry_at = None;
        let actor = reminder.actor.clone();
        match self.queues.get_mut(&actor) {
            Some(queue) => queue.push_back(reminder),
            None => {
                self.queues.insert(actor.clone(), [reminder].into());
                self.lanes.entry(actor.actor_type.clone()).or_default().waiting.push_back(actor.clone());
            }
        }
        self.start(&actor.actor_type);
        None
    }

    fn start(&mut self, actor_type: &str) {
        let Some(lane) = self.lanes.get_mut(actor_type) else { return };
        while lane.running < MAX_CONCURRENT_CALLS
            && let Some(actor) = lane.waiting.pop_front()
        {
            let Some(reminder) = self.queues.get_mut(&actor).and_then(VecDeque::pop_front) else { continue };
            let known = self.known.get(&actor.partition()).and_then(|known| known.get(&key(&reminder)));
            let notice =
                known.map_or_else(|| Notice::of(&reminder), |known| known.notice.clone()).encode_to_vec();
            let (results, work) = (self.results.clone(), self.alarm.work());
            if self.caller.view().ring_of_actors(actor_type).is_empty() {
                // The call waits for such a silo.
                let problem = format!("the reminder {} waits, because no silo runs this type", reminder.name);
                host::report_unawaited(
                    &self.caller,
                    actor_type,
                    &actor.actor_id,
                    UNDELIVERED,
                    &Error::new(ErrorKind::NoSilo, problem),
                );
            }
            let call = self.caller.call((actor.actor_type, actor.actor_id), REMIND, notice);
            lane.running += 1;
            call.timeout(CALL_TIMEOUT).with(move |result| {
                let result = result.map(drop);
                // Without a receiver, the silo is gone.
                let _ = results.send(CompletedCall { reminder, result, _work: work });
            });
        }
    }

    pub(crate) fn ended(&mut self, ended: &CompletedCall) {
        let CompletedCall { reminder, result, .. } = ended;
        let ActorKey { actor_type, actor_id } = &reminder.actor;
        let lane = self.lanes.entry(actor_type.clone()).or_default();
        lane.running -= 1;
        // The actor's silo reports what has gone wrong with the method itself.
        if let Err(error) = result
            && error.delivered() == Delivered::No
            && !matches!(
                error.kind(),
                ErrorKind::InvalidArgument | ErrorKind::Overloaded | ErrorKind::NotRunning
            )
        {
            let error = Error::new(
                error.kind(),
                format!("the reminder {} waits: {}", reminder.name, error.message()),
            );
            host::report_unawaited(&self.caller, actor_type, actor_id, UNDELIVERED, &error);
        }
        if let Some(of_partition) = self.known.get_mut(&reminder.actor.partition())
            && let Some(known) = of_partition.get_mut(&key(reminder))
        {
            match result {
                Ok(()) => drop(of_partition.remove(&key(reminder))),
                Err(error) => {
                    known.retry_at = Some(self.alarm.now() + known.notice.record(error, self.alarm.date()));
                }
            }
        }
        match self.queues.get(&reminder.actor) {
            Some(queue) if !queue.is_empty() => lane.waiting.push_back(reminder.actor.clone()),
            _ => drop(self.queues.remove(&reminder.actor)),
        }
        self.start(actor_type);
    }

    /// Forgets a partition's reminders that await a retry but are no longer due.
    pub(crate) fn forget_others<'a>(&mut self, partition: u16, due: impl Iterator<Item = &'a DueReminder>) {
        let Some(known) = self.known.get_mut(&partition) else { return };
        let due: HashSet<_> = due.map(key).collect();
        known.retain(|key, known| known.retry_at.is_none() || due.contains(key));
        if known.is_empty() {
            self.known.remove(&partition);
        }
    }

    /// Forgets the reminders of partitions that this silo no longer owns. Running calls continue.
    pub(crate) fn retain(&mut self, is_owned: impl Fn(u16) -> bool) {
        self.known.retain(|partition, _| is_owned(*partition));
        self.queues.retain(|actor, _| is_owned(actor.partition()));
    }
}
