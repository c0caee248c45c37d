//! One line for each event of a task, for a person who follows a worker's log.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quark_core::host::one_line;
use quark_core::{Error, ErrorKind};

use crate::rules::jobs::{JobStatus, verdicts};
use crate::rules::runs::code::{Hang, StopReason};
use crate::rules::runs::{Ending, JobRun, MAX_CRASHES, Run};
use crate::values::letter::without_middle;
use crate::values::step_failed::exception_first;

pub(crate) const TASK: &str = "quark::task";
/// The most bytes of an error in a line.
const MAX_ERROR: usize = 2_000;

static IS_VERBOSE: AtomicBool = AtomicBool::new(false);

/// Has all silos of this process also log the starts and successes of their tasks. Not a stable interface.
pub fn follow_tasks() {
    IS_VERBOSE.store(true, Ordering::Relaxed);
}

/// Writes the lines of one run.
pub(crate) struct TaskLog<'a> {
    run: &'a JobRun,
}

impl<'a> TaskLog<'a> {
    /// Returns `None` if the run gets no lines.
    pub(crate) fn of(run: &'a JobRun) -> Option<Self> {
        run.context().is_task().then_some(Self { run })
    }

    fn line(&self, what: &str) -> String {
        format!("{} {what} ({})", self.run.context().name(), self.run.stored_job().id())
    }

    fn inform(&self, what: impl FnOnce() -> String) {
        if IS_VERBOSE.load(Ordering::Relaxed) {
            tracing::info!(target: TASK, "{}", self.line(&what()));
        }
    }

    fn warn(&self, what: &str) {
        tracing::warn!(target: TASK, "{}", self.line(what));
    }

    fn has_steps(&self) -> bool {
        self.run.read(|run| run.history().has_steps)
    }

    fn must_not_repeat(&self) -> bool {
        self.run.policy().fails_if_interrupted()
    }

    fn fails_as_interrupted(&self) -> bool {
        self.must_not_repeat() && self.run.read(|run| run.history().interruption.is_some())
    }

    pub(crate) fn begins(&self) {
        let history = self.run.stored_job().history();
        if history.crashes > 0 && history.is_between_attempts {
            let (attempt, cause) = (self.run.operation().attempt, one_line(&history.problem));
            return self.warn(&format!("begins attempt {attempt} after a crash: {cause}"));
        }
        self.inform(|| if self.has_steps() { "resumed" } else { "started" }.to_owned());
    }

    pub(crate) fn still_runs(&self, hang: &Hang) {
        self.warn(&format!("{}; its {} still runs", self.stop(hang), self.run.code().carrier()));
    }

    pub(crate) fn code_given_up(&self, hang: &Hang) {
        let effect = match self.run.code().is_in_process() {
            true => "its process is killed",
            false => "its thread may run on beside the next attempt",
        };
        self.warn(&format!("{}; it is given up after its grace, and {effect}", self.stop(hang)));
    }

    /// Names a task that a stop cuts off without a grace.
    pub(crate) fn cut_off(&self) {
        let has_grace = self.run.policy().grace().is_some();
        if !has_grace && self.run.has_begun() && !self.run.is_given_up() {
            self.warn(
                "is cut off at the end of the drain time; give it more time with --drain, or time to clean up with a grace",
            );
        }
    }

    /// Says which code was told to stop, and why.
    fn stop(&self, Hang { step, reason }: &Hang) -> String {
        let after =
            |limit: Option<Duration>| limit.map(|it| format!(" after {}", time(it))).unwrap_or_default();
        let why = match reason {
            StopReason::JobTimeout => format!("timed out{}", after(self.run.time_limit())),
            StopReason::AttemptTimeout => {
                format!("timed out{}", after(self.run.policy().timeout()))
            }
            StopReason::StepTimeout => "timed out".to_owned(),
            StopReason::Cancelled => "was cancelled".to_owned(),
            StopReason::LostRace => "lost its race".to_owned(),
            StopReason::LostClaim => "was taken from this worker".to_owned(),
            StopReason::EndOfDrain => "outlasted the drain time".to_owned(),
            StopReason::Left => "was suspended".to_owned(),
        };
        match (step, reason) {
            (None, _) => why,
            (Some(step), StopReason::StepTimeout | StopReason::LostRace) => {
                format!("has a step \"{step}\" that {why}")
            }
            (Some(step), _) => format!("{why}, and waits for its step \"{step}\", which has a compensation"),
        }
    }

    pub(crate) fn step_lost_process(&self, step: &str, error: &Error) {
        self.warn(&format!("has a step {step:?} whose process was lost: {}", error.message()));
    }

    pub(crate) fn step_timed_out(&self, step: &str, limit: Duration) {
        self.warn(&format!("has a step {step:?} that timed out after {}", time(limit)));
    }

    /// Takes the ending of a run before it is stored.
    pub(crate) fn ended(&self, ending: &Ending) {
        let (failure, pause) =
            self.run.read(|run| (run.failure().map(text_of), run.pause().unwrap_or_default()));
        match (ending, failure) {
            (Ending::Done, _) => self.inform(|| format!("done in {}", time(self.run.time_taken()))),
            (Ending::Suspended(_), _) => self.inform(|| "waits".to_owned()),
            (Ending::Repeat(_), None) => self.inform(|| format!("runs again in {}", time(pause))),
            (Ending::Repeat(_), Some(error)) => {
                let attempt = self.run.operation().attempt;
                let left = match self.run.read(|run| (run.history().failures, run.history().crashes)) {
                    (failures, 0) => self.run.max_attempts().map(|most| most.saturating_sub(failures)),
                    (_, crashes) => Some(MAX_CRASHES.saturating_sub(crashes)),
                };
                let most = left.map(|left| format!(" of {}", attempt.saturating_add(left))).unwrap_or_default();
                let line = self.line(&format!("failed, attempt {attempt}{most}, again in {}: {error}", time(pause)));
                let traceback = self.run.read(|run| run.failure().cloned()).and_then(|error| self.run.traceback_of(&error));
                tracing::warn!(target: TASK, traceback, "{line}");
            }
            (Ending::Held, _) if self.run.stored_job().is_held() => {}
            (Ending::Held, _) => {
                self.warn(&format!("is held: {}", self.run.read(|run| run.history().problem.clone())));
            }
            // Only the store can tell whether the job goes on.
            (Ending::Released, _) if self.run.code().has_lost_claim() => {}
            (Ending::Released, _) if self.run.read(Run::was_withdrawn) => {
                self.warn("could not begin here, and is left to the next free worker");
            }
            (Ending::Released, _) if !self.run.has_begun() => {}
            // The next run only ends the job, and says so.
            (Ending::Released, Some(_)) if self.fails_as_interrupted() => {}
            (Ending::Released, None) if self.has_steps() && self.must_not_repeat() => {
                self.warn("resumes after its completed steps; its code outside of steps runs again");
            }
            (Ending::Released, _) if self.run.code().has_cut_off_step() => {}
            (Ending::Released, Some(error)) => {
                self.warn(&format!("failed, and runs again to finish its steps with a compensation: {error}"));
            }
            (Ending::Released, _) if self.has_steps() && self.run.read(|run| run.history().interruption.is_none()) => {
                self.inform(|| "stops between its steps, and resumes on the next worker".to_owned());
            }
            (Ending::Released, _) if self.has_steps() => {
                self.warn("was interrupted, and resumes on the next worker");
            }
            (Ending::Released, _) if self.run.max_attempts() == Some(1) => self.warn(
                "was interrupted, and starts over on the next worker, because a stop uses up no attempt; to prevent that, set if_interrupted to \"fail\"",
            ),
            (Ending::Released, _) => self.warn("was interrupted, and starts over on the next worker"),
            (Ending::GivenUp(_) | Ending::Superseded, _) => {}
        }
    }

    /// Takes a run that has lost its claim, once it is known that the store still has the job.
    pub(crate) fn taken_over(&self) {
        self.warn("was taken over by another worker");
    }

    /// Takes the end of a job without success once that is stored, because another run ends the job otherwise.
    pub(crate) fn given_up(&self, error: &Error) {
        let verdict = self.run.journal().verdict();
        let error = verdict.as_ref().unwrap_or(error);
        let (name, id) = (self.run.context().name(), self.run.stored_job().id());
        let ending = Ending::GivenUp(error.clone());
        let (record, traceback) = (self.run.record(&ending).unwrap_or_default(), self.run.traceback(&ending));
        let attempt =
            if record.attempt > 1 { format!(" (attempt {})", record.attempt) } else { String::new() };
        let what = match error.kind() {
            ErrorKind::Cancelled => {
                let stop = self.stop(&Hang { step: None, reason: verdicts::stop_reason(error) });
                match &*record.history.problem {
                    last if record.has_timed_out() && !last.is_empty() => {
                        format!("{stop} (its last error: {})", text_of(&last.into()))
                    }
                    _ => stop,
                }
            }
            _ if record.status() == JobStatus::Failed || record.is_problem => {
                format!("failed for good: {}{attempt}", text_of(error))
            }
            _ => format!("ended with {}", text_of(error)),
        };
        let line = match (record.is_problem, record.has_failed()) {
            (true, true) if self.run.read(Run::has_returned_late) => {
                format!(
                    "{name} {what}, and then returned; if it has done its work, use quark jobs dismiss {id}"
                )
            }
            (true, true) if record.obstacle_to_retry(false).is_none() => {
                format!("{name} {what}; retry it with quark jobs retry {id}")
            }
            (true, true) => {
                format!("{name} {what}, and cannot be retried; quark jobs show {id} says what to do")
            }
            (false, true) => self.line(&format!("{what}; its parent gets that error")),
            (_, false) => self.line(&what),
        };
        if record.is_problem {
            tracing::error!(target: TASK, job_id = %id, traceback, "{line}");
        } else if record.has_failed() {
            tracing::warn!(target: TASK, job_id = %id, traceback, "{line}");
        } else {
            tracing::info!(target: TASK, "{line}");
        }
    }
}

fn text_of(error: &Error) -> String {
    one_line(&without_middle(exception_first(error.message()), MAX_ERROR))
}

fn time(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds @ ..9.95 => format!("{} s", (10.0 * seconds).round() / 10.0),
        seconds @ ..120.0 => format!("{seconds:.0} s"),
        seconds => format!("{:.0} min", seconds / 60.0),
    }
}
