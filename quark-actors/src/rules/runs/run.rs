//! One attempt at a message, a job or a due reminder, as a state machine. No I/O, clocks or locks.
//!
//! [`Run::on`] is the table of transitions. It keeps these rules:
//!
//! 1. **Claims.** A job is claimed before it runs, and so is anything that may have been running in a crash. The next run counts a
//!    crash if it finds that claim, and its holder dead, unless that [was stopping or ran other tasks beside its last chance](Holder).
//! 2. **A claim outlasts its run.** It is released only when the method has ended or was abandoned, and all its turns are decided.
//! 3. **An ending is stored.** Until then, nothing runs in its place. So a store that takes no writes causes no repetition.
//! 4. **Whatever has run and is not stored is followed by a pause**, which doubles. Only a move, a stop or a conflict is not.
//! 5. **Only the method's own failures use up `attempts`.** All count towards `give_up_after`.
//! 6. **Nothing runs again after its keys have ended**, because its calls could then take effect twice. For a job with
//!    [steps](super::journal), only the keys that it uses outside of steps count. A crash would hide the keys of a job without
//!    steps, so its claim presumes one, until its run has ended without.
//! 7. **A task either begins or is withdrawn.** One whose code has not begun may be released as if it had never been claimed.
//! 8. **A run that is held ends as such**, however its method ends. Only the job's verdict replaces that. The same holds for a run that
//!    a step has failed with an unfit result.
//! 9. **Code that has begun and is cut off was *interrupted***, and so was any job whose claim is found. If its task says so, the job
//!    then fails. Otherwise an `attempt_timeout` counts as a failure, and a stop as nothing.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use quark_core::host::{Reason, RetryAdvice};
use quark_core::{Error, ErrorKind};

use super::OperationKind;
use super::history::{History, Holder};
use super::interruption::Interruption;
use crate::storage::{from_millis, to_millis, whole_millis};
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::retry::{Retry, is_refused_wait};

/// The number of crashes in a row after which work is given up.
pub(crate) const MAX_CRASHES: u32 = 5;
/// A job that stores turns for this long has got over its earlier troubles. Without such a time, one that stores a turn and then
/// fails would be repeated for ever.
const RECOVERY: Duration = Duration::from_secs(600);
/// A pause that a method computes may be zero, and each run costs a commit.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum State {
    /// It was read from the store.
    Ready,
    /// Its claim is to be stored.
    Claiming,
    /// It waits in the mailbox.
    Queued,
    Running,
    /// A job was cancelled, and its method has not ended yet.
    Stopping,
    /// The turn of a message has ended, and waits for the store.
    Committing {
        has_succeeded: bool,
    },
    /// This ending is to be stored by itself.
    Recording(Ending),
    Over(Ending),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Ending {
    Done,
    /// It runs again at this time.
    Repeat(SystemTime),
    /// It is set aside, or replaced by its `on_error`. A job that is remembered ends with this error.
    GivenUp(Error),
    /// It has ended for no fault of its own, and may run again.
    Released,
    /// A job only waits, and runs again at this time.
    Suspended(SystemTime),
    /// Its code does not fit what is stored, so no time makes it due.
    Held,
    /// What is stored has changed since it was read.
    Superseded,
}

pub(crate) enum Event {
    /// `holder` is this silo. `has_crashed` if that of the stored claim is dead. `is_late` if the work may have been running in a
    /// crash without a claim.
    Found {
        holder: Holder,
        has_crashed: bool,
        is_late: bool,
    },
    /// The store has taken the claim, or the ending.
    Recorded,
    /// It has refused them.
    Superseded,
    Begun,
    /// Its silo has begun to stop.
    StopBegins,
    /// The host has a task, and will tell when its code begins.
    HostWaits,
    CodeBegins,
    /// That takes too long.
    Withdrawn,
    /// Quark has ended the request in the host's place: the actor does not start, or the method is stuck.
    Rejected(Error),
    /// A job's method has ended in this way.
    Returned,
    /// It has returned after a cancellation that it never learned of, and that yields to its result.
    ReturnedUntold,
    Refused(Error),
    /// The method has failed, or the turn of a message is not stored.
    Failed(Error),
    /// The turn of a message was handed to its actor.
    HandedIn {
        has_succeeded: bool,
    },
    /// Its commit is stored, with this ending.
    Committed(Ending),
    /// A turn of a job was handed to its actor.
    TurnOffered {
        is_last: bool,
    },
    TurnDecided {
        is_last: bool,
        is_stored: bool,
    },
    /// A job is about to run its first step.
    StepsBegin,
    /// It is about to begin a step with an undo, or its journal has one.
    Promised,
    /// A job is about to store the outcome of a step.
    Progressed,
    /// It has come to a wait.
    Rested,
    /// A step may have to wait for a limit. That is no progress, so it gives the job no new attempts.
    WaitsForLimit,
    /// An attempt of a step is about to begin after a wait.
    AttemptBegins,
    /// One has failed, so it has not ended the silo.
    AttemptFailed,
    /// A job has only waited, and is cancelled for that. `watched` as in its [`History`].
    Suspended {
        due: SystemTime,
        watched: Option<Vec<u8>>,
        /// The beginning of its rest, unless it is known to be idle.
        unsure_since: Option<SystemTime>,
    },
    /// The method is about to end, and that does not count.
    Halted(Halt),
    /// The method is about to fail before its stored steps. That may pass, so it is retried, but the job is not given up for it.
    FailsInPast(String),
    /// Its method then ends with the stored error of a step, which has had to wait for the job's other threads.
    RefusedBefore(Error),
    /// The state that it was to watch has changed already, or may have.
    WatchRefused,
    /// The code of a job is about to be cut off, or has been. That counts unless it still returns in time.
    Interrupted(Interruption),
    Cancelled,
    /// A job is cancelled for good, and ends with this error.
    Revoked(Error),
    /// Its code then begins a step, or asks something else of Quark.
    CleansUp,
    /// A job that is given up must first run up to its steps with an undo, or clean up.
    Deferred,
    /// Nobody waits for a cancelled job any longer.
    Abandoned,
}

/// What does not fit, so that a run cannot go on.
pub(crate) enum Halt {
    /// Its method is missing, or does not take its arguments. Its code has not begun.
    Call(String),
    /// It cannot follow its journal.
    Journal(String),
    /// A step has stored a result that does not fit its type.
    Result(String),
}

/// Begins the reason why work with an [unfit call](Halt::Call) is held.
pub(crate) const UNFIT_CALL: &str = "its stored call does not fit: ";

/// Returns the error with which a job ends because of a result that comes after its effects.
pub(crate) fn unfit_result(error: Error) -> Error {
    error.with_retry_advice(RetryAdvice::Never).with_reason(Reason::UnfitResult)
}

impl Event {
    pub(super) fn ends_method(&self) -> bool {
        matches!(
            self,
            Self::Returned
                | Self::ReturnedUntold
                | Self::Refused(_)
                | Self::RefusedBefore(_)
                | Self::Failed(_)
                | Self::Rejected(_)
                | Self::Abandoned
        )
    }
}

/// The surroundings of one event.
pub(crate) struct Context<'a> {
    pub(crate) retry: Cow<'a, Retry>,
    /// For a policy without a time limit of its own.
    pub(crate) give_up_after: Option<Duration>,
    pub(crate) keep_keys: Duration,
    pub(crate) now: SystemTime,
    /// From 0 to 1, for the jitter of a pause.
    pub(crate) chance: f64,
    /// The method has made a call with a key.
    pub(crate) has_used_key: bool,
}

impl Context<'_> {
    /// Returns it with another policy, if one is given. That inherits from the one that it replaces.
    pub(crate) fn with_retry(mut self, retry: Option<&Retry>) -> Self {
        if let Some(retry) = retry {
            self.retry = Cow::Owned(retry.clone().inheriting(&self.retry));
        }
        self
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LastTurn {
    Open,
    Offered,
    Stored,
}

/// How far a host has come with the code of a task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Code {
    Begun,
    Waiting,
    Withdrawn,
    /// It has run to its end after its cancellation.
    ReturnedLate,
}

pub(crate) struct Run {
    kind: OperationKind,
    policy: AttemptPolicy,
    state: State,
    history: History,
    began: SystemTime,
    /// The history has an end of keys only because this run might use one.
    presumes_key: bool,
    /// The timeout of the job counts from this run's claim.
    is_first: bool,
    code: Code,
    interruption: Option<Interruption>,
    /// The last run was cut off, and no attempt of a step has failed since.
    follows_interruption: bool,
    /// The turns of a job that wait for the store.
    undecided_turns: u32,
    has_stored_turn: bool,
    waits_for_limit: bool,
    last_turn: LastTurn,
    /// The ending of a job, once its claim is stored or its method has ended.
    decided: Option<Ending>,
    halt: Option<Halt>,
    /// Why the job is held if the failure of this attempt is its last.
    failure_in_past: Option<String>,
    /// The [start](Holder::start) of this silo.
    silo: u64,
    /// The error of an attempt that is worth a report.
    failure: Option<Error>,
    pause: Option<Duration>,
}

impl Run {
    pub(crate) fn new(kind: OperationKind, history: History) -> Self {
        Self {
            kind,
            policy: AttemptPolicy::default(),
            state: State::Ready,
            history,
            began: SystemTime::UNIX_EPOCH,
            presumes_key: false,
            is_first: false,
            code: Code::Begun,
            interruption: None,
            follows_interruption: false,
            undecided_turns: 0,
            has_stored_turn: false,
            waits_for_limit: false,
            last_turn: LastTurn::Open,
            decided: None,
            halt: None,
            failure_in_past: None,
            silo: 0,
            failure: None,
            pause: None,
        }
    }

    pub(crate) fn with_policy(self, policy: AttemptPolicy) -> Self {
        Self { policy, ..self }
    }

    /// Returns the run of a step's attempt, which has begun at this time.
    pub(crate) fn of_step(history: History, began: SystemTime) -> Self {
        Self { state: State::Running, began, ..Self::new(OperationKind::Step, history) }
    }

    /// Takes an event. One that does not fit the state has come too late, and changes nothing.
    pub(crate) fn on(&mut self, event: Event, cx: &Context<'_>) {
        use State::{Claiming, Committing, Over, Queued, Ready, Recording, Running, Stopping};
        let is_job = self.kind == OperationKind::Job;
        if self.history.has_steps && cx.has_used_key {
            self.history.keys_until.get_or_insert(to_millis(self.began + cx.keep_keys));
        }
        let is_last_of_method = match self.state {
            Queued => matches!(event, Event::Cancelled | Event::Revoked(_) | Event::Rejected(_)),
            Running if self.code == Code::Waiting && matches!(event, Event::Withdrawn) => true,
            Running | Stopping => event.ends_method(),
            _ => false,
        };
        self.presumes_key &= !cx.has_used_key;
        if is_last_of_method && self.presumes_key {
            self.history.keys_until = None;
        }
        let interruption = self.interruption_by(&event).filter(|_| is_job && is_last_of_method);
        interruption.inspect(|how| self.history.interrupt(*how));
        if matches!((&self.state, &event), (Stopping, Event::Returned)) {
            self.code = Code::ReturnedLate;
        }
        if let Some(state) = interruption.and_then(|how| self.interrupted(how, &event, cx)) {
            self.state = state;
            return;
        }
        self.state = match (self.state.clone(), event) {
            (Ready, Event::Found { holder, has_crashed, is_late }) => {
                self.found(holder, has_crashed, is_late, cx)
            }

            (Claiming, Event::Recorded) => self.decided.take().map_or(Queued, Recording),
            (Claiming | Recording(_), Event::Superseded) => Over(Ending::Superseded),

            (Queued, Event::Begun) => {
                (self.began, self.history.is_between_attempts) = (cx.now, false);
                Running
            }
            (state, Event::StopBegins) => {
                self.history.claim.iter_mut().for_each(|holder| holder.is_stopping = true);
                state
            }
            (Running, Event::HostWaits) => {
                self.code = Code::Waiting;
                Running
            }
            (Running, Event::CodeBegins) => {
                self.code = Code::Begun;
                Running
            }
            (Running, Event::Withdrawn) if self.code == Code::Waiting => {
                self.code = Code::Withdrawn;
                self.released_before_its_code()
            }
            (Queued, Event::Cancelled) => self.released_before_its_code(),
            (Queued, Event::Revoked(error)) => Recording(Ending::GivenUp(error)),
            (Queued, Event::Rejected(_)) | (Committing { has_succeeded: false }, Event::Failed(_))
                if self.halt.is_some() =>
            {
                self.halted(cx)
            }
            (Queued, Event::Rejected(error)) => self.failed(error, false, cx),

            (Running, Event::HandedIn { has_succeeded }) => Committing { has_succeeded },
            (Committing { .. }, Event::Committed(ending)) => Over(ending),

            (state, Event::TurnOffered { is_last }) => {
                self.turn_offered(is_last, cx);
                state
            }
            (state, Event::TurnDecided { is_last, is_stored }) => {
                self.turn_decided(is_last, is_stored);
                if is_last && is_stored && matches!(state, Recording(_)) { Over(Ending::Done) } else { state }
            }
            (Running, Event::StepsBegin) => {
                self.history.has_steps = true;
                self.history.keys_until.take_if(|_| !cx.has_used_key);
                Running
            }
            (Stopping, Event::StepsBegin) if matches!(self.decided, Some(Ending::GivenUp(_))) => {
                self.history.has_steps = true;
                Stopping
            }
            (Stopping, Event::CleansUp) => {
                self.history.cleaned_up.get_or_insert(to_millis(cx.now));
                Stopping
            }
            (state @ (Queued | Running), Event::Promised) => {
                self.history.has_undos = true;
                state
            }
            (Running, Event::Progressed) => {
                self.history.forget_unsure_suspensions();
                self.history.forget_troubles();
                self.history.held_by.clear();
                Running
            }
            (Running, Event::WaitsForLimit) => {
                self.waits_for_limit = true;
                Running
            }
            (Running, Event::Rested) => {
                self.rest();
                Running
            }
            (Running, Event::AttemptBegins) => {
                self.history.crashes = self.history.crashes.max(self.history.crashes_before_wait);
                Running
            }
            (Running, Event::AttemptFailed) => {
                self.follows_interruption = false;
                self.history.forget_crashes();
                Running
            }
            (Running, Event::Suspended { mut due, watched, unsure_since }) => {
                match unsure_since {
                    Some(began) => due = due.min(whole_millis(self.history.suspend_unsure(began, cx.now))),
                    None => self.history.forget_unsure_suspensions(),
                }
                self.rest();
                (self.decided, self.history.watched) = (Some(Ending::Suspended(due)), watched);
                Stopping
            }
            (Recording(Ending::Suspended(_)), Event::WatchRefused) => {
                self.history.watched = None;
                Recording(Ending::Suspended(SystemTime::UNIX_EPOCH))
            }
            (state, Event::FailsInPast(reason)) => {
                self.failure_in_past = Some(reason);
                state
            }
            (state @ (Queued | Running | Committing { has_succeeded: false }), Event::Halted(halt)) => {
                self.halt.get_or_insert(halt);
                state
            }
            (Recording(Ending::Held), Event::Revoked(error)) => Recording(Ending::GivenUp(error)),
            (Running, Event::Revoked(error)) => {
                self.decided = Some(Ending::GivenUp(error));
                Stopping
            }
            (Recording(Ending::GivenUp(_)), Event::Deferred) => {
                self.history.forget_troubles();
                self.history.claim = None;
                Recording(Ending::Released)
            }
            (Running, Event::Interrupted(how)) => {
                self.interruption.get_or_insert(how);
                Running
            }
            (Running, Event::Cancelled) if is_job => Stopping,
            (Running | Stopping, event) if event.ends_method() && self.has_finished() => Over(Ending::Done),
            (Running | Stopping, event)
                if event.ends_method() && self.halt.is_some() && self.decided.is_none() =>
            {
                self.halted(cx)
            }
            (Stopping, Event::Failed(error)) if is_crash(&error) && self.decided.is_none() => {
                self.failed(error, true, cx)
            }
            (Stopping, Event::RefusedBefore(error)) if matches!(self.decided, Some(Ending::Suspended(_))) => {
                self.history.watched = None;
                Recording(Ending::GivenUp(error))
            }
            (Running, Event::Returned) | (Stopping, Event::ReturnedUntold) => Recording(Ending::Done),
            (Stopping, event) if event.ends_method() => self.released(),
            (Running | Committing { .. }, Event::Abandoned) => self.released(),
            (Running, Event::Refused(error)) => Recording(Ending::GivenUp(error)),
            (Running, Event::Rejected(error) | Event::Failed(error)) => self.failed(error, true, cx),
            // The method has failed on top of turns that are lost.
            (Committing { has_succeeded: false }, Event::Failed(error))
                if error.kind() == ErrorKind::Conflict =>
            {
                self.repeat(error, false, cx)
            }
            (Committing { has_succeeded }, Event::Failed(error)) => self.failed(error, !has_succeeded, cx),

            (Recording(ending), Event::Recorded) => Over(ending),
            (state, _) => state,
        };
    }

    /// Returns how the code was cut off, if its method ends with this event.
    fn interruption_by(&self, event: &Event) -> Option<Interruption> {
        self.began().filter(|_| !self.has_finished())?;
        match (&self.state, event) {
            (State::Running, Event::Returned | Event::Refused(_)) => None,
            _ if self.interruption.is_some() => self.interruption,
            (State::Running, Event::Abandoned) => Some(Interruption::Stop),
            (State::Running, Event::Failed(error) | Event::Rejected(error)) => match error.kind() {
                ErrorKind::Conflict => Some(Interruption::LostClaim),
                ErrorKind::NotRunning => Some(Interruption::Stop),
                _ => is_crash(error).then_some(Interruption::Crash),
            },
            _ => None,
        }
    }

    /// Returns the state after an interruption; `None` if the event has its usual effect.
    fn interrupted(&mut self, how: Interruption, event: &Event, cx: &Context<'_>) -> Option<State> {
        let error = match event {
            _ if self.decided.is_some() || self.halt.is_some() => return None,
            _ if !self.policy.fails_if_interrupted() => (how == Interruption::AttemptTimeout)
                .then(|| cx.retry.judge(Interruption::timeout_error(self.policy)))?,
            Event::Failed(error) if self.state == State::Running => how.final_error(self.policy, Some(error)),
            _ => how.final_error(self.policy, None),
        };
        Some(self.repeat(error, true, cx))
    }

    fn found(&mut self, holder: Holder, has_crashed: bool, is_late: bool, cx: &Context<'_>) -> State {
        let (history, is_job) = (&mut self.history, self.kind == OperationKind::Job);
        let earlier =
            if is_job { history.drop_claim_of_job(has_crashed) } else { history.drop_claim(has_crashed) };
        (history.watched, self.silo) = (None, holder.start);
        history.count_time_held(cx.now);
        // Without steps, nothing would show that its code fits by now, however long that runs.
        if history.is_held && !history.has_steps {
            history.forget_troubles();
        }
        self.follows_interruption =
            history.interruption.is_some_and(|how| how != Interruption::AttemptTimeout as i32);
        history.interruption.take_if(|_| !self.policy.fails_if_interrupted());
        let interrupted = history.interruption.map(|_| history.interruption().final_error(self.policy, None));
        self.decided = interrupted.or_else(|| self.obstacle(cx.now, cx)).map(Ending::GivenUp);
        // A journal is read under a new claim, so that the last run adds nothing to it.
        if let Some(ending) = self.decided.take_if(|_| !is_job) {
            return State::Recording(ending);
        }
        if is_job {
            self.is_first = self.history.began.is_none();
            if self.is_first {
                self.history.time_held = 0;
            }
            self.history.began.get_or_insert(to_millis(cx.now));
        }
        self.presumes_key = is_job && !self.history.has_steps && self.history.keys_until.is_none();
        if self.presumes_key {
            self.history.keys_until = Some(to_millis(cx.now + cx.keep_keys));
        }
        if is_job || is_late || self.history.crashes > 0 || earlier.is_some() {
            self.history.claim = Some(holder);
            return State::Claiming;
        }
        State::Queued
    }

    /// Returns the reason why the work must not run at this time.
    pub(crate) fn obstacle(&self, time: SystemTime, cx: &Context<'_>) -> Option<Error> {
        let History { crashes, keys_until, failures, is_given_up, problem, .. } = &self.history;
        let (what, runs) = match self.kind {
            OperationKind::Job => ("job", "runs"),
            OperationKind::Step => ("step", "runs"),
            OperationKind::Reminder => ("reminder", "calls"),
            _ => ("message", "runs"),
        };
        let reason = if *crashes >= MAX_CRASHES {
            let doubt =
                if self.kind == OperationKind::Job { ", which other jobs may have caused" } else { "" };
            format!("its worker has crashed during {MAX_CRASHES} {runs} in a row{doubt}")
        } else if *is_given_up || cx.retry.is_used_up_by(*failures) {
            problem.clone()
        } else if keys_until.is_some_and(|until| from_millis(until) < time) {
            let last =
                if problem.is_empty() { String::new() } else { format!("; its last error: {problem}") };
            format!(
                "the {what} would run more than keep_keys after it began, so the calls that it would repeat could take effect again{last}"
            )
        } else {
            return None;
        };
        Some(Error::new(ErrorKind::HandlerFailed, reason))
    }

    fn rest(&mut self) {
        let crashes = if self.waits_as_suspect() { self.history.crashes } else { 0 };
        if self.waits_for_limit && self.history.failures > 0 {
            self.history.put_crashes_aside();
        } else {
            self.history.rest();
        }
        self.history.crashes = crashes;
    }

    /// Returns true if its wait does not clear it of its crashes, because the step that may have caused them runs after that wait.
    pub(crate) fn waits_as_suspect(&self) -> bool {
        self.waits_for_limit && self.history.crashes > 0
    }

    fn released(&mut self) -> State {
        match self.history.claim.take() {
            Some(_) => State::Recording(self.decided.take().unwrap_or(Ending::Released)),
            None => State::Over(Ending::Released),
        }
    }

    fn released_before_its_code(&mut self) -> State {
        self.history.began.take_if(|_| self.is_first);
        self.released()
    }

    fn halted(&mut self, cx: &Context<'_>) -> State {
        let reason = match self.halt.take() {
            Some(Halt::Result(reason)) => return self.repeat(unfit_result(reason.into()), true, cx),
            Some(Halt::Journal(reason)) => reason,
            Some(Halt::Call(reason)) => {
                self.history.began.take_if(|_| self.is_first && !self.history.has_steps);
                format!("{UNFIT_CALL}{reason}")
            }
            None => String::new(),
        };
        self.history.hold(&reason, self.silo, cx.now);
        State::Recording(Ending::Held)
    }

    fn failed(&mut self, error: Error, is_of_method: bool, cx: &Context<'_>) -> State {
        if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotRunning) {
            return self.released();
        }
        self.repeat(error, is_of_method, cx)
    }

    /// Counts an attempt, and chooses its pause or gives up.
    fn repeat(&mut self, error: Error, is_of_method: bool, cx: &Context<'_>) -> State {
        if self.has_stored_turn && cx.now >= self.began + RECOVERY {
            self.history.forget_troubles();
        }
        let (before, history, advice) = (self.history.clone(), &mut self.history, error.retry_advice());
        history.add_attempt(&error);
        if is_crash(&error) {
            history.crashes += 1;
        } else {
            history.forget_crashes();
        }
        history.failures +=
            u32::from(is_of_method && advice.is_none() && error.kind() != ErrorKind::StorageUnavailable);
        history.pause_at(cx.now);
        if cx.has_used_key {
            history.keys_until.get_or_insert(to_millis(self.began + cx.keep_keys));
        }
        let pause = if let Some(RetryAdvice::After(pause)) = advice {
            pause.max(SHORTEST_PAUSE)
        } else {
            self.failure = Some(error.clone());
            history.pauses = history.pauses.saturating_add(1);
            cx.retry.pause(before.pauses, cx.chance)
        };
        let is_over = advice == Some(RetryAdvice::Never)
            || is_refused_wait(&error)
            || cx.retry.is_used_up_by(history.failures);
        let passed =
            cx.retry.time_limit().or(cx.give_up_after).filter(|limit| history.has_failed_for(*limit));
        let due = whole_millis(cx.now + pause);
        let reason = if is_over {
            Some(error)
        } else if let Some(limit) = passed {
            Some(cx.retry.cut_short(error, limit, history.failures))
        } else if is_crash(&error) && self.history.crashes >= MAX_CRASHES {
            // The silo has survived these.
            Some(Error::new(
                ErrorKind::HandlerFailed,
                format!("{}, in {MAX_CRASHES} runs in a row", error.message()),
            ))
        } else {
            self.obstacle(due, cx)
        };
        if let Some(misfit) = self.failure_in_past.take().filter(|_| reason.is_some()) {
            (self.history, self.failure, self.halt) = (before, None, Some(Halt::Journal(misfit)));
            return self.halted(cx);
        }
        match reason {
            Some(reason) => {
                // The rows for this ending count the attempt.
                (self.history.attempts, self.history.is_between_attempts) = (before.attempts, false);
                State::Recording(Ending::GivenUp(reason))
            }
            None => {
                self.pause = Some(pause);
                State::Recording(Ending::Repeat(due))
            }
        }
    }

    fn turn_offered(&mut self, is_last: bool, cx: &Context<'_>) {
        self.undecided_turns += 1;
        if is_last {
            self.last_turn = LastTurn::Offered;
        }
        if self.state == State::Running && cx.now >= self.began + RECOVERY {
            self.history.forget_troubles();
        }
    }

    fn turn_decided(&mut self, is_last: bool, is_stored: bool) {
        self.undecided_turns -= 1;
        self.has_stored_turn |= is_stored;
        if is_last && self.last_turn == LastTurn::Offered {
            self.last_turn = if is_stored { LastTurn::Stored } else { LastTurn::Open };
        }
    }

    /// Says in its claim whether other tasks run beside it, before that is stored.
    pub(crate) fn set_company(&mut self, has_company: bool) {
        self.history.claim.iter_mut().for_each(|holder| holder.has_company = has_company);
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    pub(crate) fn policy(&self) -> AttemptPolicy {
        self.policy
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Returns the history as it is to be stored.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// Returns the ending once nothing is left but to store it.
    pub(crate) fn ending(&self) -> Option<&Ending> {
        match &self.state {
            State::Recording(ending) if self.undecided_turns == 0 => Some(ending),
            State::Over(ending) => Some(ending),
            _ => None,
        }
    }

    /// Returns when the host has got the work; `None` if its code has not begun.
    pub(crate) fn began(&self) -> Option<SystemTime> {
        Some(self.began).filter(|began| {
            *began != SystemTime::UNIX_EPOCH && matches!(self.code, Code::Begun | Code::ReturnedLate)
        })
    }

    /// Returns true if a failure at this time would end the job.
    pub(crate) fn is_last_attempt(&self, cx: &Context<'_>) -> bool {
        let limit = cx.retry.time_limit().or(cx.give_up_after).zip(self.history.first_failure);
        cx.retry.is_used_up_by(self.history.failures.saturating_add(1))
            || limit.is_some_and(|(limit, first)| from_millis(first) + limit <= cx.now)
    }

    /// Returns true if the steps that have begun in an earlier run may have been cut off there.
    pub(crate) fn follows_interruption(&self) -> bool {
        self.follows_interruption || self.history.crashes_before_wait > 0
    }

    pub(crate) fn waits_for_host(&self) -> bool {
        self.state == State::Running && self.code == Code::Waiting
    }

    pub(crate) fn was_withdrawn(&self) -> bool {
        self.code == Code::Withdrawn
    }

    pub(crate) fn has_returned_late(&self) -> bool {
        self.code == Code::ReturnedLate
    }

    pub(crate) fn failure(&self) -> Option<&Error> {
        self.failure.as_ref()
    }

    /// Returns the time between a failure and the next run.
    pub(crate) fn pause(&self) -> Option<Duration> {
        self.pause
    }

    /// Returns true from the moment at which a job has offered its last turn, unless that is not stored.
    pub(crate) fn is_finishing(&self) -> bool {
        self.last_turn != LastTurn::Open
    }

    /// Returns true once the last turn of a job is stored.
    pub(crate) fn has_finished(&self) -> bool {
        self.last_turn == LastTurn::Stored
    }
}

pub(crate) fn is_crash(error: &Error) -> bool {
    error.retry_advice() == Some(RetryAdvice::Crash)
}

#[cfg(test)]
mod tests;
