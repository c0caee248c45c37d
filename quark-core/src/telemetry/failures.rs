//! What fails on a silo at the moment. Counters since the start cannot tell that, and an observer may look only once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::metrics::{Durations, HistogramSlot};
use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind, cut};

/// The time for which a failure counts at least.
const WINDOW: Duration = Duration::from_secs(30);
/// The steps in which the window of a method's calls moves.
const STEP: Duration = Duration::from_secs(2);
/// Repeated work counts until its next attempt is overdue by this much. Pauses between attempts double, up to a minute.
const OVERDUE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// A step counts through the pause of its policy, up to this long.
const MAX_STEP_PAUSE: Duration = Duration::from_secs(3_600);
/// The maximum number of kinds of work, and of actors for each.
const MAX_KEPT: usize = 100;
/// The maximum length of an error, in characters.
const MAX_TEXT: usize = 300;

/// What an actor does without a caller who would see its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// It runs on an event loop, and fails by blocking that.
    Loop,
    /// Its activation.
    Start,
    /// The call of a reminder.
    Reminder,
    /// The tick of a timer.
    Timer,
    /// The turn of a message.
    Message,
    /// A job.
    Job,
}

impl Activity {
    fn name(self) -> &'static str {
        match self {
            Self::Loop => "loop",
            Self::Start => "start",
            Self::Reminder => "reminder",
            Self::Timer => "timer",
            Self::Message => "message",
            Self::Job => "job",
        }
    }

    /// Returns the number of failures in a row that are worth a report. Work that is repeated may fail once.
    fn reported_from(self) -> u64 {
        if matches!(self, Self::Loop | Self::Start) { 1 } else { 2 }
    }
}

/// An activity of one actor.
#[derive(Clone, Copy, Debug)]
pub struct ActorWork<'a> {
    /// The kind of work.
    pub activity: Activity,
    /// The actor's type.
    pub actor_type: &'a str,
    /// The actor's id.
    pub actor_id: &'a str,
    /// Empty for a start.
    pub method: &'a str,
    /// The id of a job; otherwise empty.
    pub job: &'a str,
    /// The name of its step, if the work is one.
    pub step: &'a str,
}

type WorkKind = (Activity, Text, Text);

impl<'a> ActorWork<'a> {
    /// Describes work that is no job.
    #[must_use]
    pub fn new(activity: Activity, actor_type: &'a str, actor_id: &'a str, method: &'a str) -> Self {
        Self { activity, actor_type, actor_id, method, job: "", step: "" }
    }

    fn kind(&self) -> WorkKind {
        (self.activity, self.actor_type.into(), self.method.into())
    }
}

/// Something that fails, as a silo reports it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(crate) struct Failing {
    /// `call`, or the name of an [`Activity`].
    pub(crate) activity: String,
    pub(crate) actor_type: String,
    pub(crate) method: String,
    /// Except for calls: the actor that has failed last, and the number of all that fail.
    pub(crate) actor_id: String,
    pub(crate) actors: usize,
    /// As in [`ActorWork`], for that actor.
    pub(crate) job: String,
    pub(crate) step: String,
    /// For calls, the failures in the window, and the other requests since the first of them. Otherwise that actor's failures in
    /// a row.
    pub(crate) failed: u64,
    pub(crate) others: u64,
    pub(crate) error: String,
}

#[derive(Default)]
pub(crate) struct RecentFailures {
    calls: Mutex<BTreeMap<HistogramSlot, FailedCalls>>,
    /// For each kind of work, by actor id.
    work: Mutex<BTreeMap<WorkKind, BTreeMap<Text, Streak>>>,
}

/// The failures of a method within the window, oldest first.
#[derive(Default)]
struct FailedCalls {
    /// The type and the method that `error` belongs to. Methods without histograms of their own share one slot.
    names: Option<(String, String)>,
    steps: VecDeque<Step>,
    error: String,
}

struct Step {
    began: Instant,
    failed: u64,
    /// The method's count of other endings at that time.
    others_before: u64,
}

struct Streak {
    count: u64,
    last: Instant,
    counts_until: Instant,
    error: String,
    job: String,
    step: String,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

/// Describes an error. The code of a handler's own failure says nothing.
fn text_of(error: &Error) -> String {
    let message = cut(error.message(), MAX_TEXT);
    match error.kind() {
        ErrorKind::HandlerFailed => message,
        kind => format!("{kind}: {message}"),
    }
}

impl RecentFailures {
    /// Records the failure of a request that `served` has counted in this slot.
    pub(crate) fn call_failed(
        &self,
        slot: HistogramSlot,
        names: Option<&(Text, Text)>,
        served: &Durations,
        error: &Error,
    ) {
        let (now, mut calls) = (Instant::now(), lock(&self.calls));
        let method = calls.entry(slot).or_default();
        // An overloaded silo refuses many requests, so most failures are only counted.
        if let Some(step) = method.steps.back_mut().filter(|step| now < step.began + STEP) {
            step.failed += 1;
            return;
        }
        method.steps.retain(|step| now < step.began + WINDOW);
        // The pause after a failure must not hide its cause.
        if method.steps.is_empty() || error.kind() != ErrorKind::ActivationFailed {
            method.error = text_of(error);
            method.names = names.map(|(first, second)| (cut(first, MAX_TEXT), cut(second, MAX_TEXT)));
        }
        method.steps.push_back(Step { began: now, failed: 1, others_before: served.without_failure(slot) });
    }

    /// Records a failure. Without the number of the `attempt`, failures are counted until the work recovers.
    pub(crate) fn work_failed(
        &self,
        work: &ActorWork<'_>,
        error: &Error,
        attempt: Option<u32>,
        next: Option<Duration>,
    ) {
        let (now, kind, mut all) = (Instant::now(), work.kind(), lock(&self.work));
        if all.len() >= MAX_KEPT && !all.contains_key(&kind) {
            all.retain(|_, actors| actors.values().any(|streak| now < streak.counts_until));
            if all.len() >= MAX_KEPT {
                return;
            }
        }
        let actors = all.entry(kind).or_default();
        // Of the steps that fail side by side, the one that has done so most often is named.
        let is_worse = |other: &Streak| {
            let is_beside = other.job == work.job && other.step != work.step && !work.step.is_empty();
            is_beside && now < other.counts_until && other.count > attempt.map_or(0, u64::from)
        };
        if actors.get(work.actor_id).is_some_and(is_worse) {
            return;
        }
        let before = actors.remove(work.actor_id);
        if actors.len() >= MAX_KEPT {
            actors.retain(|_, streak| now < streak.counts_until);
        }
        if actors.len() < MAX_KEPT {
            let (count, pause) =
                before.map_or((0, Duration::ZERO), |streak| (streak.count, now - streak.last));
            let of_step = next.filter(|_| !work.step.is_empty()).map(|next| next.min(MAX_STEP_PAUSE));
            let counts_until = now + WINDOW.max(of_step.unwrap_or(MAX_PAUSE.min(2 * pause)) + OVERDUE);
            let (job, step) = (work.job.to_owned(), work.step.to_owned());
            let count = attempt.map_or(count + 1, u64::from);
            actors.insert(
                work.actor_id.into(),
                Streak { count, last: now, counts_until, error: text_of(error), job, step },
            );
        }
    }

    pub(crate) fn work_recovered(&self, work: &ActorWork<'_>) {
        let mut all = lock(&self.work);
        if all.is_empty() {
            return;
        }
        let kind = work.kind();
        let Some(actors) = all.get_mut(&kind) else { return };
        if work.step.is_empty() || actors.get(work.actor_id).is_some_and(|streak| streak.step == work.step) {
            actors.remove(work.actor_id);
        }
        if actors.is_empty() {
            all.remove(&kind);
        }
    }

    pub(crate) fn job_ended(&self, actor_id: &str, job: &impl std::fmt::Display) {
        lock(&self.work).retain(|_, actors| {
            if actors.get(actor_id).is_some_and(|streak| streak.job == job.to_string()) {
                actors.remove(actor_id);
            }
            !actors.is_empty()
        });
    }

    /// Returns the work that keeps failing, then the methods that have failed within the window. A job counts only while the silo
    /// `owns` its actor, because it may succeed elsewhere.
    pub(crate) fn current(&self, served: &Durations, owns: impl Fn(&str, &str) -> bool) -> Vec<Failing> {
        let (now, mut found) = (Instant::now(), Vec::new());
        for ((activity, actor_type, method), actors) in &*lock(&self.work) {
            let counts =
                |streak: &Streak| now < streak.counts_until && streak.count >= activity.reported_from();
            let failing = actors
                .iter()
                .filter(|(id, streak)| counts(streak) && (streak.job.is_empty() || owns(actor_type, id)));
            found.extend(failing.clone().max_by_key(|(_, streak)| streak.last).map(|(id, streak)| Failing {
                activity: activity.name().to_owned(),
                actor_type: actor_type.to_string(),
                method: method.to_string(),
                actor_id: id.to_string(),
                actors: failing.count(),
                job: streak.job.clone(),
                step: streak.step.clone(),
                failed: streak.count,
                others: 0,
                error: streak.error.clone(),
            }));
        }
        for (slot, FailedCalls { steps, error, names }) in &*lock(&self.calls) {
            let mut steps = steps.iter().filter(|step| now < step.began + WINDOW).peekable();
            let Some(others_before) = steps.peek().map(|first| first.others_before) else { continue };
            let (actor_type, method) = names.clone().unwrap_or_default();
            found.push(Failing {
                activity: "call".to_owned(),
                actor_type,
                method,
                failed: steps.map(|step| step.failed).sum(),
                others: served.without_failure(*slot).saturating_sub(others_before),
                error: error.clone(),
                ..Failing::default()
            });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_last_half_minute_of_a_method_counts() {
        let (failures, served) = (RecentFailures::default(), Durations::default());
        let succeed = |times| (0..times).for_each(|_| served.record("Cart", "add", None, Duration::ZERO));
        let counted = || {
            failures
                .current(&served, |_, _| true)
                .pop()
                .map(|found| (found.method, found.failed, found.others))
        };
        succeed(20_000);
        let slot = served.slot_for(&"Cart".into(), &"add".into());
        for _ in 0..3 {
            failures.call_failed(slot, served.names(slot), &served, &"the price service is down".into());
            succeed(1);
            advance(WINDOW / 4).await;
        }
        assert_eq!(counted(), Some(("add".to_owned(), 3, 3)));
        advance(WINDOW / 4).await;
        assert_eq!(counted(), Some(("add".to_owned(), 2, 2)));
        advance(WINDOW).await;
        assert_eq!(counted(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_work_counts_from_its_second_failure_through_its_pauses_until_it_recovers() {
        let (failures, served) = (RecentFailures::default(), Durations::default());
        let work = ActorWork::new(Activity::Reminder, "Job", "1", "mail");
        let counted = || failures.current(&served, |_, _| true).pop().map(|found| found.failed);
        for (count, pause) in (1..).zip([1, 2, 4, 8, 16, 32, 60, 60]) {
            failures.work_failed(&work, &"no mail server".into(), None, None);
            advance(Duration::from_secs(pause)).await;
            assert_eq!(counted(), (count > 1).then_some(count));
        }
        failures.work_recovered(&work);
        assert_eq!(counted(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_counts_through_a_long_pause_and_beside_others_until_its_job_ends_or_moves() {
        let (failures, served) = (RecentFailures::default(), Durations::default());
        let work = |step| ActorWork { job: "J", step, ..ActorWork::new(Activity::Job, "Order", "7", "buy") };
        let named = |is_own| failures.current(&served, |_, _| is_own).pop().map(|found| found.step);
        failures.work_failed(&work("pay"), &"no bank".into(), Some(2), Some(Duration::from_secs(600)));
        failures.work_failed(&work("mail"), &"no server".into(), Some(1), None);
        failures.work_recovered(&work("mail"));
        advance(Duration::from_secs(600)).await;
        assert_eq!([named(true), named(false)], [Some("pay".to_owned()), None]);
        failures.job_ended("7", &"J");
        assert_eq!(named(true), None);
    }
}
