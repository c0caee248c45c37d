//! What is remembered of the attempts at a message, a job or a reminder. It is stored, so its form is frozen.

use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::Error;
use quark_core::host::{RetryAdvice, cut};

use super::interruption::Interruption;
use crate::storage::{from_millis, to_millis};
use crate::values::step_failed::exception_first;

/// The longest text of an error that is kept, in characters.
const MAX_PROBLEM: usize = 2_000;
/// The number of earlier failures that are kept, and the characters of each.
const MAX_EARLIER: usize = 5;
const MAX_EARLIER_TEXT: usize = 300;
/// The error of a crash has the id of the silo between these.
const CRASH: [&str; 2] = ["silo ", " ended while it ran"];
/// The first rest of a run that is not known to be idle. Each replay may rest twice as long, so that any live code comes to its end.
const UNSURE_REST: Duration = Duration::from_secs(300);
/// The most silos that are remembered to have held it. With more that run at once, they would try it in turn for ever.
const MAX_HELD_BY: usize = 1_024;

/// Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct History {
    /// The attempts that have not succeeded, for whatever reason but a move, a stop or a conflict.
    #[prost(uint32, tag = "1")]
    pub(crate) attempts: u32,
    /// The crashes in a row.
    #[prost(uint32, tag = "2")]
    pub(crate) crashes: u32,
    #[prost(int64, optional, tag = "3")]
    pub(crate) first_failure: Option<i64>,
    /// The last error.
    #[prost(string, tag = "4")]
    pub(crate) problem: String,
    #[prost(message, optional, tag = "5")]
    pub(crate) claim: Option<Holder>,
    /// The time up to which the keys of its calls are kept.
    #[prost(int64, optional, tag = "6")]
    pub(crate) keys_until: Option<i64>,
    /// The attempts in which the method has failed.
    #[prost(uint32, tag = "7")]
    pub(crate) failures: u32,
    /// The pauses in a row, each of which doubles the next.
    #[prost(uint32, tag = "8")]
    pub(crate) pauses: u32,
    /// The beginning of the last pause. While it is held, the time up to which `time_held` has counted.
    #[prost(int64, optional, tag = "9")]
    pub(crate) paused_at: Option<i64>,
    /// Only for a reminder, which is set aside in its next turn.
    #[prost(bool, tag = "10")]
    pub(crate) is_given_up: bool,
    /// A job has begun a step. Until the end of its first run, only its entries may show that.
    #[prost(bool, tag = "11")]
    pub(crate) has_steps: bool,
    /// While such a job is suspended and watches the state: the digest of the one that it has seen.
    #[prost(bytes = "vec", optional, tag = "12")]
    pub(crate) watched: Option<Vec<u8>>,
    /// When a job has first run.
    #[prost(int64, optional, tag = "13")]
    pub(crate) began: Option<i64>,
    /// A step of it with an undo has begun.
    #[prost(bool, tag = "14")]
    pub(crate) has_undos: bool,
    /// Only in a job that was stored as a message of a queue: it was removed from that queue, and only ends.
    #[prost(bool, tag = "15")]
    pub(crate) was_dropped: bool,
    // Stored histories may have the tag 16.
    /// The crashes in a row before a job came to a wait. They count again from the next attempt of a step on.
    #[prost(uint32, tag = "17")]
    pub(crate) crashes_before_wait: u32,
    /// The code of its last run did not fit what is stored, for the reason in `problem`.
    #[prost(bool, tag = "18")]
    pub(crate) is_held: bool,
    /// Its suspensions in a row for which nobody knew whether it was idle.
    #[prost(uint32, tag = "19")]
    pub(crate) unsure_suspensions: u32,
    /// When the rest before the first of those began.
    #[prost(int64, optional, tag = "20")]
    pub(crate) unsure_since: Option<i64>,
    /// Some run of a job was cut off.
    #[prost(bool, tag = "21")]
    pub(crate) was_interrupted: bool,
    /// How its last run was cut off, until the job may run again.
    #[prost(enumeration = "Interruption", optional, tag = "22")]
    pub(crate) interruption: Option<i32>,
    /// Its last attempt has asked to run later, so `problem` is no failure.
    #[prost(bool, tag = "40")]
    pub(crate) is_postponed: bool,
    /// `attempts` includes the one that has begun last.
    #[prost(bool, tag = "50")]
    pub(crate) is_between_attempts: bool,
    /// The first failure and the latest ones before `problem`. Of a row of equal errors, only the last counts.
    #[prost(message, repeated, tag = "70")]
    pub(crate) earlier_failures: Vec<EarlierFailure>,
    /// The [starts](Holder::start) of the silos that have held it since its last progress.
    #[prost(fixed64, repeated, tag = "80")]
    pub(crate) held_by: Vec<u64>,
    /// The milliseconds for which a job was held since it `began`. They do not count towards its timeout.
    #[prost(uint64, tag = "81")]
    pub(crate) time_held: u64,
    /// When a job that was cancelled or has timed out has first done something to clean up.
    #[prost(int64, optional, tag = "90")]
    pub(crate) cleaned_up: Option<i64>,
}

/// A failure that another has followed. It is stored, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EarlierFailure {
    /// Counted from 1.
    #[prost(uint32, tag = "1")]
    pub(crate) attempt: u32,
    #[prost(string, tag = "2")]
    pub(crate) error: String,
}

impl History {
    /// Counts an attempt that has ended with this error.
    pub(crate) fn add_attempt(&mut self, error: &Error) {
        let problem = cut(error.message(), MAX_PROBLEM);
        if !self.last_failure().is_empty() && !self.is_held && self.problem != problem {
            if self.earlier_failures.len() >= MAX_EARLIER {
                self.earlier_failures.remove(1);
            }
            let error = cut(&exception_first(&self.problem), MAX_EARLIER_TEXT);
            self.earlier_failures.push(EarlierFailure { attempt: self.attempts, error });
        }
        (self.attempts, self.problem) = (self.attempts.saturating_add(1), problem);
        self.is_postponed = matches!(error.retry_advice(), Some(RetryAdvice::After(_)));
        (self.claim, self.is_held, self.is_between_attempts) = (None, false, true);
    }

    /// Returns the last error; empty if there is none, or if the last attempt has only asked to run later.
    pub(crate) fn last_failure(&self) -> &str {
        if self.is_postponed { "" } else { &self.problem }
    }

    /// Notes a run that is held. That is no attempt, and brings the job no nearer to being given up.
    pub(crate) fn hold(&mut self, reason: &str, silo: u64, now: SystemTime) {
        // A try that has come no further counts as a part of the hold.
        let since = self.paused_at.filter(|_| self.is_held).unwrap_or_else(|| to_millis(now));
        self.forget_troubles();
        (self.problem, self.is_postponed) = (cut(reason, MAX_PROBLEM), false);
        (self.is_held, self.paused_at, self.claim) = (true, Some(since), None);
        self.held_by.retain(|other| *other != silo);
        self.held_by.insert(0, silo);
        self.held_by.truncate(MAX_HELD_BY);
    }

    /// Returns true if it is held, and the silo with this start has not tried it yet.
    pub(crate) fn is_held_by_others(&self, silo: u64) -> bool {
        self.is_held && !self.held_by.contains(&silo)
    }

    /// Brings `time_held` up to date.
    pub(crate) fn count_time_held(&mut self, now: SystemTime) {
        if let Some(since) = self.paused_at.filter(|_| self.is_held) {
            self.time_held += u64::try_from(to_millis(now) - since).unwrap_or(0);
            self.paused_at = Some(to_millis(now));
        }
    }

    /// Counts a suspension of a run that may not have been idle, and has rested since `began`. Returns when the job is due again, which
    /// is after as long as it has waited so far.
    pub(crate) fn suspend_unsure(&mut self, began: SystemTime, now: SystemTime) -> SystemTime {
        self.unsure_suspensions = self.unsure_suspensions.saturating_add(1);
        let since = from_millis(*self.unsure_since.get_or_insert(to_millis(began)));
        now + now.duration_since(since).unwrap_or_default()
    }

    pub(crate) fn forget_unsure_suspensions(&mut self) {
        (self.unsure_suspensions, self.unsure_since) = (0, None);
    }

    /// Returns how long a run stays in memory that only waits, and is not known to be idle.
    pub(crate) fn longest_rest(&self) -> Duration {
        UNSURE_REST.saturating_mul(2_u32.saturating_pow(self.unsure_suspensions))
    }

    /// Removes the claim, and returns it. If its holder has ended, that counts as a crash, unless the claim says otherwise.
    pub(crate) fn drop_claim(&mut self, has_crashed: bool) -> Option<Holder> {
        let claim = self.claim.take();
        if let Some(dead) = claim.as_ref().filter(|holder| has_crashed && !holder.is_stopping) {
            self.add_attempt(&CRASH.join(&dead.silo).into());
            self.crashes += u32::from(!dead.has_company);
        }
        claim
    }

    /// Iterates over the silos that have crashed while they ran it, since its last progress.
    pub(crate) fn crashed_silos(&self) -> impl Iterator<Item = &str> {
        let errors = self.earlier_failures.iter().map(|failure| &failure.error).chain([&self.problem]);
        let silos = errors.rev().filter_map(|error| error.strip_prefix(CRASH[0])?.strip_suffix(CRASH[1]));
        silos.take(self.crashes as usize)
    }

    /// The same for a job, whose code may have run under that claim.
    pub(crate) fn drop_claim_of_job(&mut self, has_crashed: bool) -> Option<Holder> {
        self.drop_claim(has_crashed).inspect(|holder| {
            self.interrupt(match has_crashed {
                true if holder.is_stopping => Interruption::Stop,
                true => Interruption::Crash,
                false => Interruption::LostClaim,
            });
        })
    }

    pub(crate) fn interrupt(&mut self, how: Interruption) {
        (self.was_interrupted, self.interruption) = (true, Some(how as i32));
    }

    /// Returns true if its last failure came this long after the first.
    pub(crate) fn has_failed_for(&self, time: Duration) -> bool {
        self.first_failure
            .zip(self.paused_at)
            .is_some_and(|(first, last)| from_millis(first) + time <= from_millis(last))
    }

    /// Returns true if a repetition could make calls whose keys are gone.
    pub(crate) fn has_outlived_keys(&self, now: SystemTime) -> bool {
        self.keys_until.is_some_and(|until| from_millis(until) < now)
    }

    /// Notes the time of a failure, at which its pause begins.
    pub(crate) fn pause_at(&mut self, now: SystemTime) {
        self.paused_at = Some(to_millis(now));
        self.first_failure = self.first_failure.or(self.paused_at);
    }

    /// Begins the counts of failures and crashes, the pauses and the time until it is given up anew.
    pub(crate) fn forget_troubles(&mut self) {
        if self.is_held {
            self.problem.clear();
        }
        (self.failures, self.pauses, self.first_failure, self.is_held) = (0, 0, None, false);
        self.forget_crashes();
    }

    /// Returns it after an operator's retry, which has accepted that keys are gone.
    pub(crate) fn without_troubles(&self, now: SystemTime) -> Self {
        let mut history =
            Self { keys_until: self.keys_until.filter(|_| !self.has_outlived_keys(now)), ..self.clone() };
        history.count_time_held(now);
        history.held_by.clear();
        history.forget_troubles();
        history
    }

    pub(crate) fn forget_crashes(&mut self) {
        (self.crashes, self.crashes_before_wait) = (0, 0);
    }

    /// Forgets the troubles of a job that has come to a wait.
    pub(crate) fn rest(&mut self) {
        self.put_crashes_aside();
        let crashes = self.crashes_before_wait;
        self.forget_troubles();
        self.crashes_before_wait = crashes;
    }

    /// Crashes during waits must not add up. But a step may end its silo after each wait for its slot, so the count is kept for that.
    pub(crate) fn put_crashes_aside(&mut self) {
        (self.crashes, self.crashes_before_wait) = (0, self.crashes.max(self.crashes_before_wait));
    }
}

/// The process that has claimed a message.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Holder {
    #[prost(string, tag = "1")]
    pub(crate) silo: String,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    /// Tells the starts of a silo apart where the membership counts no incarnations.
    #[prost(fixed64, tag = "3")]
    pub(crate) start: u64,
    /// It was told to stop, so its end is no crash.
    #[prost(bool, tag = "4")]
    pub(crate) is_stopping: bool,
    /// A crash would be the task's last, and others still run beside it.
    #[prost(bool, tag = "5")]
    pub(crate) has_company: bool,
}
