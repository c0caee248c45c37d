//! The scanner's reads of reminders. It knows the time of the first one in each of its partitions, and reads again at that time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_core::Result;
use tokio::time::Instant;

use super::calls::{CompletedCall, ReminderCalls};
use super::unserved::UnservedSchedules;
use crate::base::clock::Clock;
use crate::storage::{DueReminder, ReminderStore};

/// The pause after a failed read, and between the reads of a backlog.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of new reminders read from a partition at a time.
const MAX_NEW: usize = 64;

pub(crate) struct DueReminders {
    calls: ReminderCalls,
    clock: Clock,
    unserved: Arc<UnservedSchedules>,
    /// The partitions that this silo owns, each with the time of its next read, if one is planned.
    next_polls: BTreeMap<u16, Option<Instant>>,
    /// The lanes of the store that could not be read last time.
    failed_lanes: BTreeSet<u64>,
}

impl DueReminders {
    pub(crate) fn new(calls: ReminderCalls, clock: Clock, unserved: Arc<UnservedSchedules>) -> Self {
        Self { calls, clock, unserved, next_polls: BTreeMap::new(), failed_lanes: BTreeSet::new() }
    }

    /// Sets the partitions that this silo owns, and has all of them read.
    pub(crate) fn set_partitions(&mut self, partitions: Vec<u16>) {
        let now = self.clock.instant();
        self.next_polls = partitions.into_iter().map(|partition| (partition, Some(now))).collect();
        self.calls.retain(|partition| self.next_polls.contains_key(&partition));
        self.unserved.retain(|partition| self.next_polls.contains_key(&partition));
    }

    /// Has a partition read next, if this silo owns it.
    pub(crate) fn mark(&mut self, partition: u16) {
        self.poll_by(partition, self.clock.instant());
    }

    pub(crate) fn call_ended(&mut self, call: &CompletedCall) {
        self.calls.ended(call);
        // A read after each call would find the same waiting reminders again and again.
        let actor = &call.reminder.actor;
        if self.calls.has_backlog(&actor.actor_type) {
            self.poll_by(actor.partition(), self.clock.instant() + RETRY_DELAY);
        } else if call.result.is_err() || !self.calls.is_busy(actor) {
            self.mark(actor.partition());
        }
    }

    /// Returns the planned reads. While too many calls wait, they are put off until one has ended.
    fn planned(&self) -> impl Iterator<Item = (u16, Instant)> {
        let polls = self.next_polls.iter().filter(|_| !self.calls.is_full());
        polls.filter_map(|(partition, poll)| Some((*partition, (*poll)?)))
    }

    pub(crate) fn due_partitions(&self) -> Vec<u16> {
        let now = self.clock.instant();
        self.planned().filter(|(_, poll)| *poll <= now).map(|(partition, _)| partition).collect()
    }

    pub(crate) fn next_read(&self) -> Option<Instant> {
        self.planned().map(|(_, poll)| poll).min()
    }

    pub(crate) fn lane_was_read(&mut self, lane: u64, partitions: &[u16], read: Result<()>) {
        let Err(error) = read else {
            self.failed_lanes.remove(&lane);
            return;
        };
        if self.failed_lanes.insert(lane) {
            tracing::warn!(target: quark_core::HANDLER, %error, "reminders cannot be read");
        }
        let again = self.clock.instant() + RETRY_DELAY;
        self.next_polls.extend(partitions.iter().map(|partition| (*partition, Some(again))));
    }

    /// Reads the next reminders of these partitions, and begins the calls that are due. The store's time was `now` at `instant`.
    pub(crate) async fn read(
        &mut self,
        store: &dyn ReminderStore,
        partitions: Vec<u16>,
        now: SystemTime,
        instant: Instant,
    ) -> Result<()> {
        self.next_polls.extend(partitions.iter().map(|partition| (*partition, None)));
        // Reads only one reminder per partition at first, because few partitions have any that are due.
        let first = store.next_reminders(partitions.clone(), 1).await?;
        let (due, later) = first.into_iter().partition::<Vec<_>, _>(|reminder| reminder.due <= now);
        later.iter().for_each(|reminder| self.poll_when_due(reminder, now, instant));
        let due: Vec<u16> = due.iter().map(|reminder| reminder.actor.partition()).collect();
        self.unserved.retain(|partition| due.contains(&partition) || !partitions.contains(&partition));
        if due.is_empty() {
            return Ok(());
        }
        let known = due.iter().map(|partition| self.calls.count(*partition)).max().unwrap_or_default();
        let most = known + MAX_NEW;
        let mut counts = BTreeMap::<u16, usize>::new();
        let mut found = BTreeMap::<u16, Vec<DueReminder>>::new();
        for reminder in store.next_reminders(due.clone(), most).await? {
            let partition = reminder.actor.partition();
            *counts.entry(partition).or_default() += 1;
            if reminder.due > now {
                self.poll_when_due(&reminder, now, instant);
            } else {
                found.entry(partition).or_default().push(reminder);
            }
        }
        for partition in due {
            let found = found.remove(&partition).unwrap_or_default();
            self.unserved.note(partition, &found);
            let is_complete = counts.get(&partition).is_none_or(|count| *count < most);
            if is_complete {
                self.calls.forget_others(partition, found.iter());
            } else {
                // Reminders of other actors may be hidden behind slow ones.
                self.poll_by(partition, instant + RETRY_DELAY);
            }
            for reminder in found {
                if let Some(retry_at) = self.calls.begin(reminder, instant) {
                    self.poll_by(partition, retry_at);
                }
            }
        }
        Ok(())
    }

    fn poll_when_due(&mut self, reminder: &DueReminder, now: SystemTime, instant: Instant) {
        let wait = reminder.due.duration_since(now).unwrap_or_default();
        self.poll_by(reminder.actor.partition(), instant + wait);
    }

    fn poll_by(&mut self, partition: u16, time: Instant) {
        if let Some(poll) = self.next_polls.get_mut(&partition) {
            *poll = Some(poll.map_or(time, |poll| poll.min(time)));
        }
    }
}
