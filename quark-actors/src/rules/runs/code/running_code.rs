//! The code of a job or of one attempt of a step: *running → told to stop → given up*. No I/O, clocks or locks.
//!
//! 1. **Every reason to stop makes the same first transition.** A further reason can only bring the end nearer.
//! 2. **Code that still runs 5 s after it was told is *overdue*.** Only a grace that the task has set makes that later.
//! 3. **Code is given up when its grace is over.** By default that takes 2 s in a process of the pool, five minutes elsewhere, and no
//!    time at the end of a drain. A run that only leaves has done nothing wrong, and always has the longer default.
//! 4. **A step with an undo is given up only for its own timeout**, by default after five minutes, because its outcome is then
//!    unknown. A lost race does not concern it.

use std::time::Duration;

use tokio::time::Instant;

/// Code is overdue if it still runs this long after it was told to stop.
pub(crate) const SLOW_END: Duration = Duration::from_secs(5);
/// The time that a stop has left for threads that their host unwinds.
pub(crate) const LAST_WORD: Duration = Duration::from_secs(1);
const GRACE_IN_PROCESS: Duration = Duration::from_secs(2);
const GRACE_OF_STEP: Duration = Duration::from_secs(300);

/// Why code is to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The `timeout` of the whole job has passed.
    JobTimeout,
    AttemptTimeout,
    StepTimeout,
    Cancelled,
    /// Nobody wants the result of a step any more.
    LostRace,
    /// Another silo may run the job by now.
    LostClaim,
    /// The time for the silo's stop is over.
    EndOfDrain,
    /// The run ends between its steps: it is suspended, paused, held or handed over.
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CodeKind {
    Job,
    Step,
    StepWithUndo,
}

/// The times from telling the code of one run to giving it up.
#[derive(Clone, Copy)]
pub(crate) struct Grace {
    of_task: Option<Duration>,
    default_of_job: Duration,
    is_in_process: bool,
}

impl Grace {
    pub(crate) fn new(of_task: Option<Duration>, default_of_job: Duration) -> Self {
        Self { of_task, default_of_job, is_in_process: false }
    }

    /// Returns the grace of code that has a process of its own, which can be killed.
    pub(super) fn in_process(self) -> Self {
        Self { is_in_process: true, ..self }
    }

    pub(super) fn is_in_process(self) -> bool {
        self.is_in_process
    }

    /// Returns `None` if such code is never given up for this reason.
    pub(super) fn time(self, kind: CodeKind, reason: StopReason) -> Option<Duration> {
        let default = match (kind, reason) {
            (CodeKind::StepWithUndo, StopReason::StepTimeout) => GRACE_OF_STEP,
            (CodeKind::StepWithUndo, _) => return None,
            (_, StopReason::Left) => return self.of_task.max(Some(self.default_of_job)),
            (_, StopReason::EndOfDrain) => Duration::ZERO,
            _ if self.is_in_process => GRACE_IN_PROCESS,
            (CodeKind::Job, _) => self.default_of_job,
            (CodeKind::Step, _) => GRACE_OF_STEP,
        };
        Some(self.of_task.unwrap_or(default))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running,
    Told { reason: StopReason, overdue_at: Instant, give_up_at: Option<Instant> },
    GivenUp { reason: StopReason, overdue_at: Instant },
}

/// What the passing of time has done to code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    TimedOut,
    Overdue(StopReason),
    GivenUp(StopReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RunningCode {
    kind: CodeKind,
    state: State,
    /// The end of a step's timeout.
    deadline: Option<Instant>,
    has_timed_out: bool,
    is_reported: bool,
}

impl RunningCode {
    pub(super) fn new(kind: CodeKind, deadline: Option<Instant>) -> Self {
        Self { kind, state: State::Running, deadline, has_timed_out: false, is_reported: false }
    }

    pub(super) fn tell(&mut self, reason: StopReason, grace: Grace, now: Instant) {
        let give_up_at = grace.time(self.kind, reason).map(|time| now + time);
        self.state = match self.state {
            state if (self.kind, reason) == (CodeKind::StepWithUndo, StopReason::LostRace) => state,
            State::Running => {
                let overdue_at = now + grace.of_task.unwrap_or_default().max(SLOW_END);
                State::Told { reason, overdue_at, give_up_at }
            }
            State::Told { overdue_at, give_up_at: earlier, .. }
                if give_up_at.is_some_and(|new| earlier.is_none_or(|earlier| new < earlier)) =>
            {
                State::Told { reason, overdue_at, give_up_at }
            }
            state => state,
        };
    }

    /// Has a job's code share the fate of a step in which it is stuck, so that it gets no second grace.
    pub(super) fn follow(&mut self, step: Self) {
        if self.state == State::Running {
            (self.state, self.is_reported) = (step.state, step.is_reported);
        }
    }

    /// Makes one change that is due, and returns it.
    pub(super) fn advance(&mut self, grace: Grace, now: Instant) -> Option<Change> {
        match self.state {
            State::GivenUp { .. } => None,
            _ if self.is_over_time(now) && !self.has_timed_out => {
                self.has_timed_out = true;
                self.tell(StopReason::StepTimeout, grace, now);
                Some(Change::TimedOut)
            }
            State::Told { reason, overdue_at, give_up_at: Some(end) } if end <= now => {
                self.state = State::GivenUp { reason, overdue_at };
                Some(Change::GivenUp(reason))
            }
            State::Told { reason, overdue_at, .. } if overdue_at <= now && !self.is_reported => {
                self.is_reported = true;
                Some(Change::Overdue(reason))
            }
            State::Running | State::Told { .. } => None,
        }
    }

    /// Returns the time of the next change.
    pub(super) fn due(&self) -> Option<Instant> {
        let deadline = self.deadline.filter(|_| !self.has_timed_out);
        match self.state {
            State::Running => deadline,
            State::Told { overdue_at, give_up_at, .. } => {
                [deadline, give_up_at, (!self.is_reported).then_some(overdue_at)].into_iter().flatten().min()
            }
            State::GivenUp { .. } => None,
        }
    }

    pub(super) fn has_undo(&self) -> bool {
        self.kind == CodeKind::StepWithUndo
    }

    /// Returns why it was told to stop, if it was.
    pub(super) fn reason(&self) -> Option<StopReason> {
        match self.state {
            State::Running => None,
            State::Told { reason, .. } | State::GivenUp { reason, .. } => Some(reason),
        }
    }

    pub(super) fn is_over_time(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        matches!(self.state, State::Told { overdue_at, .. } | State::GivenUp { overdue_at, .. } if overdue_at <= now)
    }

    pub(super) fn is_given_up(&self) -> bool {
        matches!(self.state, State::GivenUp { .. })
    }
}

#[cfg(test)]
mod tests {
    use CodeKind::*;
    use StopReason::*;

    use super::*;

    const NEVER: u64 = u64::MAX;
    const KINDS: [CodeKind; 3] = [Job, Step, StepWithUndo];
    /// The seconds until each kind is given up: on a thread, in a process, and with a grace of 60 s. A job's default is 200 s here.
    const TABLE: [(StopReason, [[u64; 3]; 3]); 8] = [
        (JobTimeout, [[200, 2, 60], [300, 2, 60], [NEVER; 3]]),
        (AttemptTimeout, [[200, 2, 60], [300, 2, 60], [NEVER; 3]]),
        (StepTimeout, [[200, 2, 60], [300, 2, 60], [300, 300, 60]]),
        (Cancelled, [[200, 2, 60], [300, 2, 60], [NEVER; 3]]),
        (LostRace, [[200, 2, 60], [300, 2, 60], [NEVER; 3]]),
        (LostClaim, [[200, 2, 60], [300, 2, 60], [NEVER; 3]]),
        (EndOfDrain, [[0, 0, 60], [0, 0, 60], [NEVER; 3]]),
        (Left, [[200; 3], [200; 3], [NEVER; 3]]),
    ];

    fn graces() -> [Grace; 3] {
        let grace = |set: Option<u64>| Grace::new(set.map(Duration::from_secs), Duration::from_secs(200));
        [grace(None), grace(None).in_process(), grace(Some(60))]
    }

    /// Lets all time pass. Returns the changes with their seconds.
    fn course(code: &mut RunningCode, grace: Grace, start: Instant) -> Vec<(u64, Change)> {
        let next = || {
            let due = code.due()?;
            assert_eq!(code.advance(grace, due - Duration::from_millis(1)), None);
            Some(((due - start).as_secs(), code.advance(grace, due).expect("a change is due")))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn every_state_takes_every_reason() {
        let start = Instant::now();
        for (row, column) in (0..3).flat_map(|row| (0..3).map(move |column| (row, column))) {
            let (kind, grace, overdue) = (KINDS[row], graces()[column], [5, 5, 60][column]);
            for (first, ends) in TABLE {
                let (mut told, end) = (RunningCode::new(kind, None), ends[row][column]);
                told.tell(first, grace, start);
                let is_concerned = (kind, first) != (StepWithUndo, LostRace);
                assert_eq!(told.reason(), is_concerned.then_some(first));
                let expected = [
                    (is_concerned && overdue < end).then_some((overdue, Change::Overdue(first))),
                    (end != NEVER).then_some((end, Change::GivenUp(first))),
                ];
                let (mut over, expected) = (told, Vec::from_iter(expected.into_iter().flatten()));
                assert_eq!(course(&mut over, grace, start), expected, "{kind:?} {first:?} {column}");
                assert_eq!(over.is_overdue(start + Duration::from_secs(overdue)), is_concerned);

                for (second, ends) in TABLE {
                    let (mut twice, later_end) = (told, ends[row][column].saturating_add(1));
                    twice.tell(second, grace, start + Duration::from_secs(1));
                    let (end, reason) = if later_end < end { (later_end, second) } else { (end, first) };
                    let last = course(&mut twice, grace, start).pop().filter(|_| twice.is_given_up());
                    assert_eq!(last, (end != NEVER).then_some((end, Change::GivenUp(reason))));

                    let mut again = over;
                    again.tell(second, grace, start);
                    assert!(again == over || !over.is_given_up(), "{second:?} has revived {over:?}");
                }
            }
        }
    }

    #[test]
    fn the_timeout_of_a_step_with_an_undo_starts_its_grace_also_after_a_cancellation() {
        let (start, grace) = (Instant::now(), graces()[1]);
        let mut code = RunningCode::new(StepWithUndo, Some(start + Duration::from_secs(30)));
        code.tell(Cancelled, grace, start);
        let expected =
            [(5, Change::Overdue(Cancelled)), (30, Change::TimedOut), (330, Change::GivenUp(StepTimeout))];
        assert_eq!(course(&mut code, grace, start), expected);
    }
}
