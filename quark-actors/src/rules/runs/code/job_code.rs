//! All [running code](super::running_code) of one run: the job's own, and the attempts of its steps. It is the one record of why that
//! is to stop. Hosts report to it, and the run's supervisor waits for what is due.
//!
//! 1. **A step that is given up is *cut off***: Quark ends its attempt in the host's place, and the run leaves. In a process, a
//!    blocking step is cut off at its timeout already, because only the whole task can be interrupted there.
//! 2. **The job's code then shares the fate of that step.**
//! 3. **Once the job's own code is told to stop, it answers for its steps.**
//! 4. **A step that has lost its race is told only when no step with an undo runs within it.**
//! 5. **Nothing is due while an outcome that is kept is being committed**, unless that commit hangs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use quark_core::{BoxFuture, Error};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::interrupter::Interrupter;
use super::running_code::{Change, CodeKind, Grace, RunningCode, StopReason};
use crate::rules::workflows::StepPath;

/// A commit that takes longer than this hangs, as in a hook of the application, and no longer protects its code.
pub(crate) const LONGEST_COMMIT: Duration = Duration::from_secs(300);

/// Ends the attempt of a step whose host cannot, and has its run leave.
pub(crate) trait StepAttempt: Send + Sync {
    fn cut_off(self: Arc<Self>, reason: StopReason) -> BoxFuture<'static, ()>;
    fn fail(self: Arc<Self>, error: Error) -> BoxFuture<'static, ()>;
}

/// The path of a step, and its number within the run.
type StepKey = (StepPath, u64);

/// The attempt of a step, while its function runs.
pub(crate) struct StepCode {
    code: RunningCode,
    attempt: Weak<dyn StepAttempt>,
    blocks_job: bool,
    has_lost_race: bool,
}

impl StepCode {
    pub(crate) fn new(
        kind: CodeKind,
        timeout: Option<Duration>,
        blocks_job: bool,
        attempt: Weak<dyn StepAttempt>,
    ) -> Self {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        Self { code: RunningCode::new(kind, deadline), attempt, blocks_job, has_lost_race: false }
    }
}

/// Code that runs on although it was told to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hang {
    /// `None` for the job's own code.
    pub(crate) step: Option<StepPath>,
    pub(crate) reason: StopReason,
}

/// What the supervisor has to log or do.
pub(crate) enum Notice {
    Overdue(Hang),
    GivenUp(Hang),
    CutOff(Weak<dyn StepAttempt>, StopReason),
}

pub(crate) struct JobCode {
    inner: Mutex<Inner>,
    interrupter: Interrupter,
    due_earlier: Notify,
    /// Each function that is called on a thread has a clone.
    calls: OnceLock<Arc<()>>,
}

struct Inner {
    grace: Grace,
    job: RunningCode,
    steps: BTreeMap<StepKey, StepCode>,
    /// The step that was cut off last, as it was then.
    cut_off: Option<(StepPath, RunningCode)>,
    /// Why the job only waits for its steps with an undo.
    winds_down: Option<StopReason>,
    /// A lost claim is among the reasons, although another may have brought the end nearer.
    has_lost_claim: bool,
    /// Nothing is due before this time.
    due: Option<Instant>,
    /// The turns whose outcomes are kept and not stored yet, each with the time of that decision.
    commits: BTreeMap<u64, Instant>,
    time_in_commits: Duration,
}

impl Inner {
    fn end_of_commits(&self) -> Option<Instant> {
        self.commits.values().max().map(|since| *since + LONGEST_COMMIT)
    }

    fn is_committing(&self) -> bool {
        self.end_of_commits().is_some_and(|end| Instant::now() < end)
    }

    fn next_look(&self) -> Option<Instant> {
        self.due.map(|due| self.end_of_commits().map_or(due, |end| end.max(due)))
    }

    fn expect(&mut self, due: Option<Instant>) {
        self.due = self.due.into_iter().chain(due).min();
    }

    fn tell_step(&mut self, key: &StepKey, reason: StopReason) {
        if let Some(StepCode { code, .. }) = self.steps.get_mut(key) {
            code.tell(reason, self.grace, Instant::now());
            let due = code.due();
            self.expect(due);
        }
    }

    /// Iterates over a step and those within it.
    fn within(&self, outer: &StepPath) -> impl Iterator<Item = (&StepKey, &StepCode)> {
        self.steps.range((outer.clone(), 0)..).take_while(|((path, _), _)| outer.contains(path))
    }

    fn tell_if_loser(&mut self, key: &StepKey) {
        if self.steps[key].has_lost_race && !self.within(&key.0).any(|(_, step)| step.code.has_undo()) {
            self.tell_step(key, StopReason::LostRace);
        }
    }

    fn hang_of_job(&self, reason: StopReason) -> Hang {
        let step = self.cut_off.as_ref().filter(|(_, step)| step.reason() == Some(reason));
        Hang { step: step.map(|(path, _)| path.clone()), reason }
    }

    fn advance_job(&mut self, now: Instant) -> Vec<Notice> {
        let notice = match self.job.advance(self.grace, now) {
            Some(Change::Overdue(reason)) => Some(Notice::Overdue(self.hang_of_job(reason))),
            Some(Change::GivenUp(reason)) => Some(Notice::GivenUp(self.hang_of_job(reason))),
            Some(Change::TimedOut) | None => None,
        };
        self.due = self.job.due();
        Vec::from_iter(notice)
    }

    fn advance_steps(&mut self, now: Instant) -> Vec<Notice> {
        let mut notices = Vec::new();
        for ((path, _), step) in &mut self.steps {
            let hang = |reason| Hang { step: Some(path.clone()), reason };
            let reason = match step.code.advance(self.grace, now) {
                Some(Change::TimedOut)
                    if self.grace.is_in_process() && step.blocks_job && !step.code.has_undo() =>
                {
                    StopReason::StepTimeout
                }
                Some(Change::GivenUp(reason)) => {
                    notices.push(Notice::GivenUp(hang(reason)));
                    reason
                }
                Some(Change::Overdue(reason)) => {
                    notices.push(Notice::Overdue(hang(reason)));
                    continue;
                }
                Some(Change::TimedOut) | None => continue,
            };
            notices.push(Notice::CutOff(step.attempt.clone(), reason));
            self.cut_off = Some((path.clone(), step.code));
        }
        self.due = self.steps.values().filter_map(|step| step.code.due()).min();
        notices
    }
}

impl JobCode {
    pub(crate) fn new(grace: Grace) -> Self {
        let (job, steps) = (RunningCode::new(CodeKind::Job, None), BTreeMap::new());
        let (cut_off, winds_down, has_lost_claim, due, commits, time_in_commits) = Default::default();
        let inner =
            Inner { grace, job, steps, cut_off, winds_down, has_lost_claim, due, commits, time_in_commits };
        let (interrupter, due_earlier, calls) = Default::default();
        Self { inner: Mutex::new(inner), interrupter, due_earlier, calls }
    }

    pub(crate) fn interrupter(&self) -> &Interrupter {
        &self.interrupter
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no panic while locked")
    }

    /// Wakes the supervisor only if something is due earlier, so that an ordinary step costs no change of threads.
    fn change<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock();
        let (before, result) = (inner.next_look(), change(&mut inner));
        if inner.next_look() != before {
            self.due_earlier.notify_one();
        }
        result
    }

    /// Records that the code has a process of its own, which its host interrupts and kills.
    pub(crate) fn run_in_process(&self) {
        self.change(|inner| inner.grace = inner.grace.in_process());
    }

    /// Records that a function is called on a thread, where nothing can interrupt it, until the result is dropped.
    pub(crate) fn call_on_thread(&self) -> Arc<()> {
        self.calls.get_or_init(Arc::default).clone()
    }

    pub(crate) fn begin_step(&self, key: StepKey, mut step: StepCode) {
        self.change(|inner| {
            if let Some(reason) = inner.winds_down.filter(|_| step.code.has_undo()) {
                step.code.tell(reason, inner.grace, Instant::now());
            }
            inner.expect(step.code.due());
            inner.steps.insert(key, step);
        });
    }

    /// Returns true if the step has outlasted its timeout.
    pub(crate) fn end_step(&self, key: &StepKey) -> bool {
        self.change(|inner| {
            let Some(StepCode { code, .. }) = inner.steps.remove(key) else { return false };
            for outer in key.0.outer_paths().filter(|_| code.has_undo()) {
                let key = inner.within(&outer).next().map(|(key, _)| key.clone());
                key.inspect(|key| inner.tell_if_loser(key));
            }
            code.is_over_time(Instant::now())
        })
    }

    /// Tells the job's own code to stop.
    pub(crate) fn tell(&self, reason: StopReason) {
        self.change(|inner| {
            let now = Instant::now();
            inner.has_lost_claim |= reason == StopReason::LostClaim;
            inner.cut_off.iter().for_each(|(_, step)| inner.job.follow(*step));
            let reason = inner.winds_down.filter(|_| reason == StopReason::Left).unwrap_or(reason);
            inner.job.tell(reason, inner.grace, now);
            inner.expect(inner.job.due().or(Some(now)));
        });
    }

    /// Tells the steps with an undo that their job only waits for them.
    pub(crate) fn wind_down(&self, reason: StopReason) {
        self.change(|inner| {
            inner.winds_down = Some(reason);
            let keys =
                inner.steps.iter().filter(|(_, step)| step.code.has_undo()).map(|(key, _)| key.clone());
            Vec::from_iter(keys).iter().for_each(|key| inner.tell_step(key, reason));
        });
    }

    /// Tells a step, and those within it, that nobody wants their results.
    pub(crate) fn lose_race(&self, loser: &StepPath) {
        self.lose_below(loser, loser.depth());
    }

    /// The same for the steps within one whose own code has ended.
    pub(crate) fn outlive(&self, outer: &StepPath) {
        self.lose_below(outer, outer.depth() + 1);
    }

    fn lose_below(&self, outer: &StepPath, depth: usize) {
        self.change(|inner| {
            let losers =
                inner.within(outer).map(|(key, _)| key.clone()).filter(|(path, _)| path.depth() >= depth);
            for key in Vec::from_iter(losers) {
                inner.steps.entry(key.clone()).and_modify(|step| step.has_lost_race = true);
                inner.tell_if_loser(&key);
            }
        });
    }

    /// Protects the code while the outcome of this turn is committed.
    pub(crate) fn begin_commit(&self, turn: u64) {
        self.change(|inner| inner.commits.insert(turn, Instant::now()));
    }

    pub(crate) fn end_commit(&self, turn: u64) {
        self.change(|inner| {
            if let Some(since) = inner.commits.remove(&turn) {
                inner.time_in_commits += since.elapsed();
            }
        });
    }

    /// Returns the time that commits have taken since the last call.
    pub(crate) fn take_time_in_commits(&self) -> Duration {
        std::mem::take(&mut self.lock().time_in_commits)
    }

    /// Waits until something may be due, and returns what is.
    pub(crate) async fn notices(&self) -> Vec<Notice> {
        loop {
            let due = self.lock().next_look();
            match due {
                None => self.due_earlier.notified().await,
                Some(due) if timeout_at(due, self.due_earlier.notified()).await.is_err() => break,
                Some(_) => {}
            }
        }
        let (mut inner, now) = (self.lock(), Instant::now());
        match inner.job.reason() {
            _ if inner.is_committing() => Vec::new(),
            Some(_) => inner.advance_job(now),
            None => inner.advance_steps(now),
        }
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    pub(crate) fn is_in_process(&self) -> bool {
        self.lock().grace.is_in_process()
    }

    /// Returns the time that the job's code gets to end after a cancellation.
    pub(crate) fn grace(&self) -> Duration {
        self.lock().grace.time(CodeKind::Job, StopReason::Cancelled).unwrap_or_default()
    }

    pub(crate) fn has_call_on_thread(&self) -> bool {
        self.calls.get().is_some_and(|calls| Arc::strong_count(calls) > 1)
    }

    /// Names what the code runs on.
    pub(crate) fn carrier(&self) -> &'static str {
        if self.is_in_process() { "process" } else { "thread" }
    }

    /// Returns why the job's own code was told to stop, if it was.
    pub(crate) fn reason(&self) -> Option<StopReason> {
        self.lock().job.reason()
    }

    pub(crate) fn has_lost_claim(&self) -> bool {
        self.lock().has_lost_claim
    }

    pub(crate) fn is_given_up(&self) -> bool {
        self.lock().job.is_given_up()
    }

    pub(crate) fn is_step_given_up(&self, key: &StepKey) -> bool {
        self.lock().steps.get(key).is_some_and(|step| step.code.is_given_up())
    }

    /// Returns why the job only waits for its steps with an undo, if it does.
    pub(crate) fn winds_down(&self) -> Option<StopReason> {
        self.lock().winds_down
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.lock().is_committing()
    }

    /// Returns true if the outcome of this turn is kept, and not stored yet.
    pub(crate) fn commits(&self, turn: u64) -> bool {
        self.lock().commits.contains_key(&turn)
    }

    pub(crate) fn has_cut_off_step(&self) -> bool {
        self.lock().cut_off.is_some()
    }

    pub(crate) fn is_over_time(&self, key: &StepKey) -> bool {
        self.lock().steps.get(key).is_some_and(|step| step.code.is_over_time(Instant::now()))
    }

    pub(crate) fn runs_step_with_undo(&self) -> bool {
        self.lock().steps.values().any(|step| step.code.has_undo())
    }

    /// Returns the running step that has begun last, which is an innermost one.
    pub(crate) fn newest_step(&self) -> Option<Weak<dyn StepAttempt>> {
        self.lock().steps.iter().max_by_key(|((_, number), _)| *number).map(|(_, step)| step.attempt.clone())
    }

    /// Returns code that is overdue. The caller knows that the job's own code still runs.
    pub(crate) fn hang(&self) -> Option<Hang> {
        let (inner, now) = (self.lock(), Instant::now());
        if inner.job.is_overdue(now) {
            return Some(inner.hang_of_job(inner.job.reason()?));
        }
        let ((path, _), step) = inner.steps.iter().rfind(|(_, step)| step.code.is_overdue(now))?;
        Some(Hang { step: Some(path.clone()), reason: step.code.reason()? })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    struct Nothing;

    impl StepAttempt for Nothing {
        fn cut_off(self: Arc<Self>, _: StopReason) -> BoxFuture<'static, ()> {
            unreachable!("the tests have no supervisor")
        }

        fn fail(self: Arc<Self>, _: Error) -> BoxFuture<'static, ()> {
            unreachable!("the tests have no process")
        }
    }

    fn with_steps(steps: &[(&str, CodeKind, Option<u64>)]) -> JobCode {
        let code = JobCode::new(Grace::new(None, Duration::from_secs(300)));
        for (path, kind, seconds) in steps {
            let step = StepCode::new(*kind, seconds.map(Duration::from_secs), true, Weak::<Nothing>::new());
            code.begin_step(((*path).into(), 1), step);
        }
        code
    }

    /// Returns the seconds until a step is cut off, if that happens within a day.
    async fn time_to_cut_off(code: &JobCode) -> Option<u64> {
        let began = Instant::now();
        let wait =
            async { while !code.notices().await.iter().any(|one| matches!(one, Notice::CutOff(..))) {} };
        timeout(Duration::from_secs(86_400), wait).await.ok().map(|()| began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_that_is_stuck_in_a_step_gets_no_second_grace() {
        let code = with_steps(&[("decode", CodeKind::Step, Some(10))]);
        assert_eq!(time_to_cut_off(&code).await, Some(310));
        code.tell(StopReason::Left);
        assert!(code.is_given_up());
        assert_eq!(code.hang(), Some(Hang { step: Some("decode".into()), reason: StopReason::StepTimeout }));
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_is_interrupted_at_the_timeout_of_its_step_unless_that_has_an_undo() {
        for (kind, seconds) in [(CodeKind::Step, 10), (CodeKind::StepWithUndo, 310)] {
            let code = with_steps(&[("decode", kind, Some(10))]);
            code.run_in_process();
            assert_eq!(time_to_cut_off(&code).await, Some(seconds));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_puts_off_what_is_due_until_it_ends_or_hangs() {
        for (takes, cut_off_after) in [(60, 60), (3600, 300)] {
            let code = with_steps(&[("copy", CodeKind::Step, Some(10))]);
            code.run_in_process();
            code.begin_commit(7);
            let commit = async {
                tokio::time::sleep(Duration::from_secs(takes)).await;
                code.end_commit(7);
            };
            assert_eq!(tokio::join!(time_to_cut_off(&code), commit).0, Some(cut_off_after));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_grace_of_a_loser_begins_when_its_step_with_an_undo_has_ended() {
        let code = with_steps(&[
            ("agent", CodeKind::Step, None),
            ("agent\npay", CodeKind::StepWithUndo, None),
            ("agents", CodeKind::Step, None),
        ]);
        code.lose_race(&"agent".into());
        assert_eq!((time_to_cut_off(&code).await, code.hang()), (None, None));
        code.end_step(&("agent\npay".into(), 1));
        assert_eq!(time_to_cut_off(&code).await, Some(300));
        assert_eq!(code.hang(), Some(Hang { step: Some("agent".into()), reason: StopReason::LostRace }));
    }
}
