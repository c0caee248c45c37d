//! What a host says about a step or a wait when it begins one.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{Error, Result};

use crate::rules::workflows::{Goal, StepPath, Thread, Wait};
use crate::values::letter::Letter;
use crate::values::limit::Limit;
use crate::values::retry::Retry;

/// What a step does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepKind {
    /// Runs a function.
    Function,
    /// Takes a turn, which it ends with [`Command::StoreStep`](super::Command::StoreStep).
    Turn,
    /// Calls an actor, with the id of the step as the key. With a [`StepPlan::child`], the step is a child if that method is a job.
    Call,
    /// Starts the job of [`StepPlan::child`], and waits for its outcome.
    Child,
    /// Waits for this time.
    Sleep(Duration),
    /// Waits until this time of the store's clock.
    SleepUntil(SystemTime),
    /// Waits until a condition is true, or for this time.
    Until(Option<Duration>),
    /// Takes the oldest signal with the name of the step or of [`StepPlan::signal`] that no other wait has taken, or waits for this time.
    Signal(Option<Duration>),
    /// Lets its inner steps race. For [`Next::Run`](super::Next::Run), the host begins them all, [starts the race](super::Step::start_race),
    /// takes each to its end, and reports nothing. It does so in a replay too, where no attempt runs. The losers end with `CANCELLED`, and the
    /// [winner](super::Step::winner) has the result.
    Race,
}

/// What a new step or wait does *in the past*, which is before its job has reached the newest one that it has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfPast {
    /// It stores an empty result, and so takes effect only from now on. In a branch, that holds the job.
    Skip,
    /// It runs.
    Run,
}

/// A step or a wait that is to [begin](super::Step::begin).
#[derive(Clone)]
#[non_exhaustive]
pub struct StepPlan {
    /// Its name within its outer step, or its job.
    pub name: String,
    /// What it does.
    pub kind: StepKind,
    /// Inherits from the policy of the actor's type, or from that of a child. Its [`never`](Retry::never) is asked about each failure.
    pub retry: Option<Retry>,
    /// The limit of each attempt. A host that can interrupt the attempt does so, and [reports](super::Report::TimedOut) that.
    /// A child has it as its own timeout.
    pub timeout: Option<Duration>,
    /// The host [sets an undo](super::Step::set_undo) before it reports a value.
    pub has_undo: bool,
    /// Each attempt waits for a place of it. A child has one from its start to its end.
    pub limit: Option<Limit>,
    /// The job that a [child](StepKind::Child) starts, or the method of a [call](StepKind::Call) that may be a job.
    pub child: Option<Letter>,
    /// The timeout of such a call, which also limits the question whether its method is a job.
    pub call_timeout: Option<Duration>,
    /// The name of the [signal](StepKind::Signal) of a wait, in place of its own. A successor gets the unread signals of such a name.
    pub signal: Option<String>,
    /// Without it, a new step in the past holds its job.
    pub if_past: Option<IfPast>,
    /// The host interrupts an attempt at its timeout, and [says so](super::Step::interrupt). Otherwise the attempt's time decides
    /// whether its result is late.
    pub interrupts: bool,
    /// The job blocks a thread while this waits.
    pub holds_thread: bool,
    /// A thread waits for this step, and must not for long. So the job is suspended as soon as it only waits.
    pub frees_thread: bool,
    /// The host lets a running attempt with an undo end even if the job's code cancels it. So this step's error need not wait for those.
    pub spares_undos: bool,
    /// Steps with the same number are awaited together: the job's code goes on only when all have succeeded, or one has failed.
    pub group: Option<u64>,
    /// Whether it belongs to the clean-up of a [cancelled](super::Steps::needs_clean_up) job. By default, it does once the code has learned of that.
    pub cleans_up: Option<bool>,
    /// The file and the line of the program, for a warning.
    pub place: String,
    /// Its arguments in any form, if they are [compared](super::Steps::compares_arguments).
    pub arguments: Bytes,
}

impl StepPlan {
    /// Plans a step without options.
    #[must_use]
    pub fn new(name: impl Into<String>, kind: StepKind) -> Self {
        let (retry, timeout, has_undo, limit, child, holds_thread, spares_undos, place, arguments) =
            Default::default();
        Self {
            name: name.into(),
            kind,
            retry,
            timeout,
            has_undo,
            limit,
            child,
            call_timeout: None,
            signal: None,
            if_past: None,
            interrupts: false,
            holds_thread,
            frees_thread: false,
            group: None,
            cleans_up: None,
            spares_undos,
            place,
            arguments,
        }
    }

    pub(super) fn check(&self) -> Result<()> {
        if self.timeout.is_some_and(|timeout| timeout.is_zero()) {
            return Err(Error::invalid("timeout", 0, "must be above 0"));
        }
        if self.kind != StepKind::Call && (self.kind == StepKind::Child) != self.child.is_some() {
            return Err(Error::invalid("step", &self.name, "needs a letter exactly if it is a child"));
        }
        if let Some(signal) = &self.signal {
            if !matches!(self.kind, StepKind::Signal(_)) {
                return Err(Error::invalid("signal", signal, "is only for a wait for a signal"));
            }
            StepPath::check_name("signal", signal)?;
        }
        self.retry.as_ref().map_or(Ok(()), Retry::check)
    }

    /// Returns what ends it as a branch of a race.
    pub(super) fn goal(&self) -> Goal {
        match self.kind {
            StepKind::Call if self.child.is_some() => Goal::Child,
            StepKind::Function | StepKind::Turn | StepKind::Call => Goal::Outcome,
            StepKind::Child => Goal::Child,
            StepKind::Sleep(_) | StepKind::SleepUntil(_) => Goal::Deadline,
            StepKind::Until(_) => Goal::Condition,
            StepKind::Signal(_) => Goal::Signal(self.signal_name().unwrap_or_default().to_owned()),
            StepKind::Race => Goal::Race,
        }
    }

    /// Returns the name of the signal that it waits for.
    pub(super) fn signal_name(&self) -> Option<&str> {
        matches!(self.kind, StepKind::Signal(_)).then(|| self.signal.as_deref().unwrap_or(&self.name))
    }

    pub(super) fn is_sleep(&self) -> bool {
        matches!(self.kind, StepKind::Sleep(_) | StepKind::SleepUntil(_))
    }

    /// Returns its wait until a time, or for others.
    pub(super) fn wait(&self, until: Option<SystemTime>) -> Wait {
        let thread = match (self.frees_thread, self.holds_thread) {
            (true, _) => Thread::Freed,
            (false, true) => Thread::Kept,
            (false, false) => Thread::None,
        };
        let signal = self.signal_name().map(str::to_owned);
        Wait {
            until,
            seen: None,
            thread,
            failure: None,
            signal,
            group: self.group.filter(|_| self.may_be_grouped()),
        }
    }

    /// The job must run to free the slot of a child with a limit.
    pub(super) fn may_be_grouped(&self) -> bool {
        self.kind == StepKind::Child && self.limit.is_none()
    }

    /// Returns the reason why it can contain no other step.
    pub(super) fn takes_none(&self) -> Option<&'static str> {
        let options = [
            (self.timeout.is_some(), "a timeout"),
            (self.has_undo, "a compensation"),
            (self.limit.is_some(), "a limit"),
        ];
        options.into_iter().find_map(|(has, name)| has.then_some(name))
    }
}
