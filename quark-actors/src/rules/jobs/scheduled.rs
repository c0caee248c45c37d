//! The job that gets the passed times of a schedule. Each time belongs to exactly one job. No I/O or clocks.
//!
//! 1. **The last job of the schedule takes them as `missed`**, if it has not begun, and has the same arguments.
//! 2. Otherwise they get a new job. If the last one has not ended, the new one is its *follower*, and waits behind it in their line.
//! 3. A follower is cancelled with the job before it, and if its schedule is gone or paused when it could begin.

use super::progress::JobProgress;
use super::stored::StoredJob;
use crate::persist::rows::Rows;
use crate::storage::jobs::EntryKey;
use crate::values::letter::Body;
use crate::values::reminder::DueCall;

impl StoredJob {
    /// Returns the times for which a reminder has started it, with those that it has taken since.
    pub(crate) fn due_call(&self) -> Option<DueCall> {
        let first = DueCall::from(self.body().due_call.as_deref()?);
        Some(DueCall { missed: first.missed.max(self.progress().missed), ..first })
    }

    /// Returns true if it has taken further times since its start.
    pub(crate) fn has_taken_times(&self) -> bool {
        self.progress().missed > 0
    }

    /// Returns true for a follower that still waits.
    pub(crate) fn is_waiting_follower(&self) -> bool {
        self.body().due_call.as_ref().is_some_and(|call| call.is_follower) && self.is_untouched()
    }

    fn is_untouched(&self) -> bool {
        let history = self.history();
        history.began.is_none()
            && history.claim.is_none()
            && self.progress().retries == 0
            && self.row().verdict.is_none()
    }

    /// Returns the rows that give it the times of a job that would else be started; `None` if it cannot take them.
    pub(crate) fn taking_times_of(&self, new: &Body) -> Option<Rows> {
        let mut rows = self.replaced(&self.progress_with_times_of(new)?);
        rows.require(self.journal().lacks(EntryKey::VERDICT, 0));
        Some(rows)
    }

    fn progress_with_times_of(&self, new: &Body) -> Option<JobProgress> {
        // Later times must get the new arguments of an edit, also if this job is held for the old ones.
        let is_outdated = (&self.body().method, &self.body().arguments) != (&new.method, &new.arguments);
        let all = self.due_call()?.followed_by(&new.due_call.as_deref()?.into());
        (self.is_untouched() && !is_outdated)
            .then(|| JobProgress { missed: all.missed, ..self.progress().clone() })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::{Duration, SystemTime};

    use bytes::Bytes;
    use tokio::time::Instant;

    use super::*;
    use crate::base::cron::Cron;
    use crate::storage::jobs::JobId;
    use crate::storage::queues::{MessageId, Queue};
    use crate::storage::{ActorKey, Reminder, ReminderChange, to_millis};
    use crate::values::reminder::{ReminderOp, next_cron_time};

    fn at(minute: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(60 * minute)
    }

    fn cron(step: u64) -> Cron {
        Cron::new(&format!("*/{step} * * * *"), "UTC").unwrap()
    }

    fn set(step: u64, now: u64, stored: Option<Reminder>) -> Reminder {
        let op = ReminderOp::set("run".into(), cron(step).into()).unwrap();
        match op.into_change(at(now), Instant::now(), &"json".into(), stored) {
            ReminderChange::Set(reminder) => reminder,
            ReminderChange::Cancel(_) => unreachable!(),
        }
    }

    /// Gives the passed times to a job. `open` has each job with the minutes that the model expects it to stand for.
    fn fire(
        reminder: &mut Reminder,
        step: u64,
        now: u64,
        owed: Vec<u64>,
        open: &mut VecDeque<(StoredJob, Vec<u64>)>,
    ) {
        let (missed, next) = next_cron_time(reminder.due, &cron(step), at(now));
        let call = DueCall { reminder: "run".into(), due: reminder.due, missed };
        let body = Body { due_call: Some(Box::new((&call).into())), ..Body::default() };
        reminder.due = next.unwrap();
        if let Some((last, times)) = open.back_mut()
            && let Some(progress) = last.progress_with_times_of(&body)
        {
            *last = last.with(progress, 1, Bytes::new());
            times.extend(owed);
        } else {
            let id = JobId::new(ActorKey::new("bill", "cron"), MessageId::random());
            open.push_back((StoredJob::new(id, Queue::OUTSIDE, at(now), body), owed));
        }
    }

    #[test]
    fn each_time_belongs_to_one_job_with_busy_workers_edits_and_outages() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut step, mut is_up, mut has_slot) = (2, true, true);
            let (mut reminder, mut open) = (set(step, 0, None), VecDeque::new());
            // The passed times that no job has yet, and what the code of the first job has seen.
            let (mut owed, mut seen) = (Vec::new(), None);
            let mut is_edited = false;
            for now in 1..300 {
                owed.extend((now % step == 0).then_some(now));
                is_up ^= random.u8(..12) == 0;
                has_slot ^= random.u8(..8) == 0;
                if !is_edited && random.u8(..15) == 0 {
                    let new = [1, 2, 3, 4, 5, 6][random.usize(..6)];
                    // From the first time that both expressions have, those of the new one count.
                    let first = owed.iter().copied().find(|time| time % new == 0).unwrap_or(now + 1);
                    owed = (first..=now).filter(|time| time % new == 0).collect();
                    (step, reminder, is_edited) = (new, set(new, now, Some(reminder)), true);
                }
                assert_eq!(reminder.due <= at(now), !owed.is_empty(), "seed {seed}, minute {now}");
                if !is_up {
                    continue;
                }
                is_edited = false;
                if !owed.is_empty() {
                    fire(&mut reminder, step, now, std::mem::take(&mut owed), &mut open);
                }
                assert!(open.len() <= 2, "seed {seed}: one job runs, and one follows");
                if let Some(DueCall { due, missed, .. }) = seen.take_if(|_| random.u8(..5) == 0) {
                    let (_, times) = open.pop_front().unwrap();
                    assert_eq!((due, missed + 1), (at(times[0]), times.len() as u64), "seed {seed}");
                } else if let Some((job, _)) = open.front_mut().filter(|_| has_slot && seen.is_none()) {
                    let mut progress = job.progress().clone();
                    progress.history.began = Some(to_millis(at(now)));
                    (seen, *job) = (job.due_call(), job.with(progress, 2, Bytes::new()));
                }
            }
        }
    }
}
