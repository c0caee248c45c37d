//! One step or wait of a job. Every host drives it with the same loop: it asks for the [`Next`] thing to do, does that, and
//! [reports](Report) how it went. All rules are here, and in the [journal](crate::rules::workflows).

mod attempts;
mod call_or_child;
mod clean_up;
mod dry_run;
mod fate;
mod others;
mod past;
mod race;
mod signal_values;
mod waits;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::{self, RetryAdvice};
use quark_core::{BoxFuture, Error, ErrorKind, Result, Span, StepKey};
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) use self::call_or_child::{IS_JOB, IS_TASK};
use self::waits::Overtime;
use super::step_plan::{StepKind, StepPlan};
use super::steps::Steps;
use crate::base::clock::Clock;
use crate::base::haste;
use crate::persist::StoredState;
use crate::persist::turn_changes::TurnChanges;
use crate::rules::runs::code::{CodeKind, Lateness, StepCode};
use crate::rules::runs::{History, JobRun, Operation, Run, digest};
use crate::rules::workflows::{
    Activity, CATCHING_UP, Cancellation, Entries, Entry, EntryKind, InRace, Journal, LOOK, MAX_UNSTORED,
    Mark, StepPath,
};
use crate::storage::commit::RowChange;
use crate::storage::to_millis;
use crate::values::letter::{Letter, OutgoingMessage};
use crate::values::step_failed::StepFailed;

/// The most steps and waits of one job.
const MAX_STEPS: usize = 100_000;
/// The time that the job's code gets to react to an error. In a run that only settles its steps with an undo, it is also the time that
/// other branches have to come to theirs, before one gets a stored error.
const OTHER_BRANCHES: Duration = Duration::from_millis(50);

/// The longest time for which a step waits behind the error of another. The steps with an undo may need this one in order to end.
const BEHIND_ERROR: Duration = Duration::from_secs(10);

/// What a host does next for a step.
#[derive(Debug)]
pub enum Next {
    /// Makes an attempt: runs the function, takes the turn or makes the call.
    Run,
    /// Tests the condition on this state. If it is false, there is [nothing](Report::Nothing) to report.
    Look(Option<StoredState>),
    /// Reports the value to store for a signal or the result of a child, which has this encoding. The result of one that has none is empty.
    Convert(String, Bytes),
    /// The step has ended with this stored value. That of a wait whose time has run out is empty.
    Done(Bytes),
}

/// How the [`Next`] thing has gone.
#[derive(Debug)]
pub enum Report {
    /// The step has just begun, or the condition is false.
    Nothing,
    /// The encoded result, or the true value of the condition.
    Value(Bytes),
    /// A refusal, or the [`StepFailed`] of an inner step. It is stored.
    Refused(Error),
    /// Any other error. The step is repeated by its policy, and by the advice of the error. For a condition: its value can never be stored.
    /// For a signal: its value does not fit.
    Failed(Error),
    /// The attempt was interrupted at its timeout.
    TimedOut,
}

/// A step or a wait that has begun. Drop or [end](Self::end) it when the job's code has got its outcome: until then the job works, and is
/// not suspended. Dropping it earlier gives it up, and a later run finds only what it has stored.
pub struct Step(Arc<Shared>);

struct Shared {
    steps: Steps,
    number: u64,
    path: StepPath,
    plan: StepPlan,
    /// The message that starts its child, once the step is known to have one.
    child: OnceLock<OutgoingMessage>,
    undo: Mutex<Option<OutgoingMessage>>,
    round: Mutex<Round>,
    lateness: Mutex<Lateness>,
    overtime: Mutex<Overtime>,
    in_race: Option<InRace>,
    /// An earlier step has its name, and all that is stored under that. This one only waits for the end of the run.
    is_duplicate: bool,
    is_in_branch: AtomicBool,
    /// This run has stored that the step begins with an undo, and its function has not begun since.
    is_only_promised: AtomicBool,
    /// For a call, from its first attempt on.
    call_key: OnceLock<StepKey>,
    began: Instant,
    /// The one on which it has begun.
    thread: std::thread::ThreadId,
    is_over: watch::Sender<bool>,
}

/// What the host was last asked to do.
#[derive(Clone, Default)]
enum Round {
    #[default]
    New,
    /// The run has come to the step, and the host has nothing to report.
    Ready,
    Running(SystemTime),
    /// The attempt has waited for a thread, and has not begun.
    Withdrawn,
    /// Quark has ended the attempt in the host's place, and the run leaves.
    CutOff,
    Looking(Option<StoredState>),
    /// The condition was true in this state, and is tested again on what the store has.
    Confirming(Option<StoredState>),
    /// The time is over, and the condition is tested on what the store has.
    TimingOut,
    Converting,
}

impl Step {
    /// Begins a step or a wait. Nothing is read or stored before its first [`next`](Self::next).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a name that cannot be used, within a turn, and after the job's last turn; `REENTRANT` for a child that would wait for this job; `CANCELLED`
    /// once the run was cancelled or suspended.
    pub fn begin(steps: &Steps, mut plan: StepPlan) -> Result<Self> {
        let ((number, path, child), (undo, round, lateness, overtime, is_over)) =
            (steps.enter(&mut plan)?, Default::default());
        let is_duplicate = steps.journal().is_duplicate(number);
        let in_race = if is_duplicate { None } else { race::join(steps.journal(), number, &path, &plan)? };
        if is_duplicate {
            past::hold_for_duplicate(steps, &path);
        }
        let (steps, began) = (steps.clone(), Instant::now());
        Ok(Self(Arc::new(Shared {
            steps,
            number,
            path,
            plan,
            child: child.map(OnceLock::from).unwrap_or_default(),
            undo,
            round,
            lateness,
            overtime,
            in_race,
            is_duplicate,
            is_in_branch: AtomicBool::new(false),
            is_only_promised: AtomicBool::new(false),
            call_key: OnceLock::new(),
            began,
            thread: std::thread::current().id(),
            is_over,
        })))
    }

    /// Takes the report, stores what follows from it, and waits until the host has something to do. Run it on the silo's runtime.
    ///
    /// # Errors
    /// `HANDLER_FAILED` with the stored refusal or [`StepFailed`]; `CANCELLED` once the run was cancelled or suspended.
    pub fn next(&self, report: Report) -> BoxFuture<'static, Result<Next>> {
        let (this, mut is_over) = (self.0.clone(), self.0.is_over.subscribe());
        if this.job().code().end_step(&this.key()) {
            this.note_late_end();
        }
        this.keep_if_late(&report);
        Box::pin(async move {
            let is_timed = this.job().policy().timeout().is_some();
            let _host_waits = is_timed.then(|| this.journal().host_waits(this.number));
            let next = tokio::select! {
                biased;
                () = this.journal().closed() => Err(this.job().cancelled_error()),
                _ = is_over.wait_for(|is_over| *is_over) => Err(this.job().cancelled_error()),
                () = this.journal().cancels(&this.path) => Err(this.job().cancelled_error()),
                next = this.next(report) => next,
            };
            next.inspect_err(|error| {
                if error.kind() == ErrorKind::Cancelled {
                    this.journal().tell_of_cancellation(this.thread);
                    this.end();
                }
            })
        })
    }

    /// Runs the rest of a [`next`](Self::next) on the silo's runtime, from any thread.
    pub fn spawn(&self, rest: impl Future<Output = ()> + Send + 'static) {
        self.0.job().context().spawn(rest);
    }

    /// Returns the name of the step, behind those of its outer steps: `agent/ask`.
    #[must_use]
    pub fn name(&self) -> String {
        self.0.path.to_string()
    }

    /// Returns its id and its attempt.
    #[must_use]
    pub fn operation(&self) -> Operation {
        let (job, attempts) = (self.0.job(), self.0.history().attempts);
        job.operation().of_step(job.stored_job().journal().step_id(&self.0.path), attempts)
    }

    /// Begins the span of the present attempt, if the silo has a tracer.
    pub(crate) fn begin_span(&self, name: &str, attempt: u32) -> Option<Box<dyn Span>> {
        let (context, method) = (self.0.job().context(), self.0.job().stored_job().method());
        host::begin_step_span(context.caller()?, (context.name(), method), name, attempt)
    }

    /// Returns where the inner steps of the present attempt begin.
    #[must_use]
    pub fn steps(&self) -> Steps {
        self.0.steps.within(self.0.number)
    }

    /// Asks again whether an attempt that has waited for a thread is to begin: the job may have left, or been cancelled, meanwhile.
    /// If not, the host runs nothing, and reports [nothing](Report::Nothing).
    #[must_use]
    pub fn may_begin(&self) -> bool {
        let (this, journal) = (&self.0, self.0.journal());
        let is_lost = this.is_outlived() && !journal.entries(|all| all.is_unsettled(&this.path));
        let is_needless = this.is_only_promised.load(Ordering::Relaxed) && journal.verdict().is_some();
        let is_beaten = !this.is_clear()
            && !this.leads_back(&this.path)
            && (this.is_only_promised.load(Ordering::Relaxed) || !this.leads_to_owed_attempt());
        let is_stopped = is_needless
            || is_beaten
            || journal.is_leaving()
            || !journal.may_run(&this.path)
            || journal.is_behind_error(&this.path);
        let mut round = this.round.lock().expect("no panic while locked");
        let is_withdrawn = this.plan.kind == StepKind::Function
            && matches!(*round, Round::Running(..))
            && (is_lost || is_stopped);
        if is_withdrawn {
            *round = Round::Withdrawn;
        }
        !is_withdrawn
    }

    /// Completes when an attempt that waits for its turn [may no longer begin](Self::may_begin), because the run leaves.
    pub async fn withdrawal(&self) {
        self.0.journal().leaving().await;
        if self.may_begin() {
            std::future::pending::<()>().await;
        }
    }

    /// Says that the attempt begins at this moment. Until then, or until its end, a limit's rate counts it as one that is just beginning.
    pub fn begins(&self) {
        let (this, plan) = (&self.0, &self.0.plan);
        if matches!(*this.round.lock().expect("no panic while locked"), Round::Running(..)) {
            let kind = if plan.has_undo { CodeKind::StepWithUndo } else { CodeKind::Step };
            let code = StepCode::new(kind, plan.timeout, plan.holds_thread, Arc::<Shared>::downgrade(this));
            this.job().code().begin_step(this.key(), code);
        }
        self.0.is_only_promised.store(false, Ordering::Relaxed);
        if self.0.in_race.is_some() {
            self.0.begin_code_in_race();
        }
        self.0.tell_of_beginning();
    }

    /// Says, before the first [`next`](Self::next), that its level has other branches.
    pub fn note_branch(&self) {
        self.0.is_in_branch.store(true, Ordering::Relaxed);
    }

    /// Replaces the [group](StepPlan::group) of the wait that the step is in, for a host that learns of it only then.
    pub fn set_group(&self, group: Option<u64>) {
        self.0.journal().set_group(self.0.number, group.filter(|_| self.0.plan.may_be_grouped()));
    }

    /// Says, as soon as the host knows of another branch, that the job's code can see whether it ends before others. The host then gives it
    /// the outcome only when the step [is first](Self::is_first).
    pub fn enter_race(&self) {
        self.0.journal().enter_race(self.0.number);
    }

    /// Returns its place in the order, if that is stored. It may then be in a race whose other branches have not begun yet.
    #[must_use]
    pub fn finish(&self) -> Option<i64> {
        self.0.journal().finish_of(&self.0.path)
    }

    /// Returns what identifies it within its run.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.0.number
    }

    /// Returns the number of the open step that ends next in its race.
    #[must_use]
    pub fn follower(&self) -> Option<u64> {
        self.0.journal().follower_in_race(self.0.number)
    }

    /// Returns false while a step of its race is open that has finished earlier.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.0.journal().is_first_in_race(self.0.number, self.0.now())
    }

    /// Waits for that.
    ///
    /// # Errors
    /// `CANCELLED` once the run was cancelled or suspended.
    pub fn becomes_first(&self) -> BoxFuture<'static, Result<()>> {
        let (this, mut is_over) = (self.0.clone(), self.0.is_over.subscribe());
        Box::pin(async move {
            let journal = this.journal();
            while !journal.is_first_in_race(this.number, this.now()) {
                tokio::select! {
                    biased;
                    _ = is_over.changed() => {}
                    () = journal.leaving() => return this.halt().await,
                    () = journal.gets_verdict() => return tokio::select! {
                        biased;
                        () = journal.cancels(&this.path) => Err(this.job().cancelled_error()),
                        result = this.go_on() => result,
                    },
                    () = journal.new_entry(this.number) => {}
                }
            }
            Ok(())
        })
    }

    /// Returns true if it matters whether its level has other branches, for a host to which that question costs time.
    #[must_use]
    pub fn may_be_added_in_past(&self) -> bool {
        let (this, journal) = (&self.0, self.0.journal());
        !journal.has_ended(&this.path) && journal.may_be_past(this.number, &this.path)
    }

    /// Returns true if other branches may have stored steps that they have yet to begin. A host that can drop a branch unseen lets
    /// them begin first, so that their loss is a cancellation.
    pub(crate) fn has_due_branches(&self) -> bool {
        self.0.journal().has_due_branches(self.0.number)
    }

    /// Sets the message that undoes the attempt which has just succeeded. In a turn, it precedes the step's result.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if it could never be handled. No further attempt would help.
    pub fn set_undo(&self, letter: Letter) -> Result<()> {
        let undo =
            self.0.steps.seal_undo(letter).map_err(|error| error.with_retry_advice(RetryAdvice::Never))?;
        *self.0.undo.lock().expect("no panic while locked") = Some(undo);
        Ok(())
    }

    /// Returns true if it has an outcome, or if that is on its way to the store.
    #[must_use]
    pub fn has_outcome(&self) -> bool {
        self.0.journal().has_ended(&self.0.path)
    }

    /// Returns when the step has ended in fact, if the store shows that it has. After an outage, that tells who has won a race.
    #[must_use]
    pub fn ended_at(&self) -> Option<SystemTime> {
        let this = &self.0;
        let end = |all: &Entries| {
            all.end_of(&this.path, this.plan.signal_name().and_then(|name| all.signal_for(&this.path, name)))
        };
        this.journal().entries(end).filter(|time| *time <= this.now())
    }

    /// Gives the step up, as dropping it does.
    pub fn end(&self) {
        self.0.end();
    }

    /// Ends a step that the job's own code has cancelled. If that code goes on, the step stays cancelled in later runs.
    pub fn cancel(&self) {
        self.0.cancel();
    }

    /// Adds the step's result to the changes of a turn of `job`, if that result is kept.
    pub(super) fn store_with(
        &self,
        job: Option<&Arc<JobRun>>,
        turn: u64,
        changes: &mut TurnChanges,
        result: Bytes,
    ) -> Result<()> {
        let this = &self.0;
        if this.plan.kind != StepKind::Turn
            || !job.is_some_and(|job| Arc::ptr_eq(job, this.job()))
            || changes.has_saved()
        {
            return Err(Error::invalid("step", self.name(), "is not one that this turn can store"));
        }
        // A turn may come after the timeout of its attempt, and so after that of another attempt.
        let is_running = matches!(*this.round.lock().expect("no panic while locked"), Round::Running(..));
        if !is_running || *this.is_over.borrow() || this.journal().has_ended(&this.path) {
            return Err(Error::invalid("step", self.name(), "no longer waits for this turn"));
        }
        if !this.job().code().commits(turn) {
            this.check_value(StepKind::Turn)?;
        }
        this.check_size(&result)?;
        if !changes.is_step() {
            this.job().reports().begin_step(turn, &this.path, this.journal());
        }
        changes.set_step((
            this.path.as_str().to_owned(),
            result,
            this.undo.lock().expect("no panic while locked").clone(),
        ));
        Ok(())
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl Shared {
    fn job(&self) -> &Arc<JobRun> {
        self.steps.job()
    }

    fn journal(&self) -> &Journal {
        self.steps.journal()
    }

    fn clock(&self) -> &Clock {
        &self.job().context().options().clock
    }

    fn now(&self) -> SystemTime {
        self.job().context().now()
    }

    fn entry(&self, kind: EntryKind) -> Option<Entry> {
        self.journal().entries(|entries| entries.get(&self.path, kind).cloned())
    }

    /// Returns its failed attempts, and for a call the end of its key.
    fn history(&self) -> History {
        let mut history = self.entry(EntryKind::Attempt).map(|entry| entry.failures()).unwrap_or_default();
        let key_ends = self.entry(EntryKind::Call).and_then(|entry| entry.due());
        history.keys_until = key_ends.map(to_millis).or(history.keys_until);
        history
    }

    fn key(&self) -> (StepPath, u64) {
        (self.path.clone(), self.number)
    }

    fn lateness(&self) -> MutexGuard<'_, Lateness> {
        self.lateness.lock().expect("no panic while locked")
    }

    fn cancel(&self) {
        self.note_cancellation();
        self.end();
    }

    fn note_cancellation(&self) {
        let is_open = !*self.is_over.borrow() && !self.is_duplicate;
        if is_open && !self.may_have_won() {
            self.give_signal_back();
        }
        if is_open && self.plan.kind == StepKind::Race {
            self.warn_of_cancelled_race();
        }
        // The decision of a race stands for the marks of its branches.
        if is_open && !self.is_branch() && !self.has_lost() {
            let (level, path, mark) = (self.steps.level(), self.path.clone(), self.cancellation());
            self.journal().cancel_step(Cancellation { level, path, mark, open_for: self.began.elapsed() });
        }
    }

    fn end(&self) {
        self.job().code().end_step(&self.key());
        if !self.is_over.send_replace(true) {
            self.take_back_promise();
            if !self.is_duplicate {
                self.free_place();
            }
            self.journal().end(self.number);
        }
    }

    async fn next(&self, report: Report) -> Result<Next> {
        if self.is_duplicate {
            self.halt().await?;
        }
        self.steps.store().open().await?;
        self.journal().decided(&self.path).await;
        let round = match &mut *self.round.lock().expect("no panic while locked") {
            Round::CutOff => Round::CutOff,
            round => std::mem::take(round),
        };
        if matches!(round, Round::Running(..)) && self.job().read(Run::has_finished) {
            return self.outcome_after_last_turn(report).map(Next::Done);
        }
        let follow = async {
            if let Some(reason) = self.renamed_signal().filter(|_| matches!(round, Round::New)) {
                Box::pin(self.hold(reason)).await?;
            }
            if let (Round::New, Some(dry_run)) = (&round, self.clock().dry_run()) {
                Box::pin(self.stop_dry_run_if_last(dry_run)).await?;
            }
            match &self.in_race {
                Some(in_race) => Box::pin(self.follow_in_race(in_race, round, report)).await,
                None => self.follow(round, report).await,
            }
        };
        tokio::select! {
            biased;
            // Nothing is stored any more, and no child or limit answers.
            () = self.job().until(Run::has_finished) => Err(self.job().finished_error()),
            next = follow => next,
        }
    }

    async fn follow(&self, round: Round, report: Report) -> Result<Next> {
        let mut seen = None;
        match (round, report) {
            (Round::New, _) => {
                self.arrive()?;
                if self.meet_past().await? {
                    return self.give(Ok(Bytes::new())).await;
                }
                self.stop_dry_run_if_new().await?;
                // A group of steps finds the winner of its race by their times.
                if !self.plan.frees_thread && self.journal().entries(|all| all.has(&self.path)) {
                    Box::pin(self.keep_order_of_waits()).await;
                }
                for failed in self.journal().take_handled(&self.path) {
                    self.journal().decided(&failed).await;
                    if self.journal().entries(|all| all.is_handled(&failed)) {
                        continue;
                    }
                    self.steps
                        .store()
                        .add(self.journal().entries(|all| all.with_other_handling(&failed)), Vec::new());
                    self.journal().decided(&failed).await;
                }
            }
            (Round::Running(began), report) => self.attempt_ended(report, began).await?,
            (Round::CutOff, _) => {
                self.journal().closed().await;
                return Err(self.job().cancelled_error());
            }
            (Round::Withdrawn, _) => {
                self.journal().stop_stopwatch(self.number, self.job().stored_job().method(), false);
                self.take_back_promise();
                self.journal().decided(&self.path).await;
                self.check_is_needed().await?;
            }
            // The job must not go on from a state that a crash would lose.
            (Round::Looking(state), Report::Value(_)) if self.flush(state.as_ref()).await != Ok(true) => {
                return Box::pin(self.look_at_store(Round::Confirming(state))).await;
            }
            (round, Report::Value(value)) => {
                if !matches!(round, Round::Converting) {
                    Box::pin(self.outwait_others()).await?;
                } else if matches!(self.plan.kind, StepKind::Signal(_)) {
                    // The other waits of its race may have begun only after it had found its signal.
                    Box::pin(self.outwait_earlier_signals()).await;
                    Box::pin(self.check_is_needed()).await?;
                }
                let outcome = self.check_size(&value).map(|()| value).map_err(|error| self.failed(&error));
                self.end_with(outcome).await?;
            }
            (_, Report::Failed(error)) => match self.plan.kind {
                StepKind::Signal(timeout) => Box::pin(self.pass_over_signal(&error, timeout)).await?,
                _ => self.end_with(Err(self.failed(&error))).await?,
            },
            // What this run has seen is lost, or out of date.
            (Round::Confirming(state), _) if self.steps.actor().state() == state => {
                self.job().leave();
                self.go_on().await?;
            }
            (Round::TimingOut, _) => self.end_with(Ok(Bytes::new())).await?,
            // A condition is tested again if a later turn has changed the state.
            (Round::Ready | Round::Confirming(_) | Round::Converting, _) => {}
            (Round::Looking(state), _) => seen = Some(state),
        }
        loop {
            if let Some(entry) = self.entry(EntryKind::Outcome).filter(|_| self.plan.kind != StepKind::Race) {
                return self.give(entry.outcome()).await;
            }
            if self.journal().needs_clean_up() && Box::pin(self.meet_clean_up()).await? {
                return self.go_on().await.map(|()| Next::Done(Bytes::new()));
            }
            let next = match self.plan.kind {
                StepKind::Sleep(time) => {
                    Box::pin(self.sleep(self.start_of_wait() + time.min(Clock::MAX_ADVANCE))).await?
                }
                StepKind::SleepUntil(time) => Box::pin(self.sleep(time)).await?,
                StepKind::Until(timeout) => Box::pin(self.watch(seen.take(), timeout)).await?,
                StepKind::Signal(timeout) => Box::pin(self.wait_for_signal(timeout)).await?,
                StepKind::Race => Some(Box::pin(self.follow_race()).await?),
                StepKind::Function | StepKind::Turn | StepKind::Call | StepKind::Child => {
                    match (self.child.get(), &self.plan.child) {
                        (Some(_), _) => Box::pin(self.wait_for_child()).await?,
                        (None, Some(letter)) => Box::pin(self.call_or_wait_for_child(letter)).await?,
                        (None, None) => self.begin_attempt().await?,
                    }
                }
            };
            if let Some(next) = next {
                return Ok(next);
            }
        }
    }

    /// Checks a step to which the run has just come.
    fn arrive(&self) -> Result<()> {
        let is_stored = self.journal().entries(|entries| entries.has(&self.path));
        if let Some((rehearsal, course)) = self.job().rehearsal()
            && !rehearsal.visit(course, self.path.as_str(), digest(&self.plan.arguments))
            && self.entry(EntryKind::Outcome).is_some()
        {
            self.job().report_deviation(&format!("has given its step \"{}\" other arguments", self.path));
        }
        if !is_stored && self.journal().len() >= MAX_STEPS {
            let problem = format!(
                "the job has {MAX_STEPS} steps and waits, which is the limit; let a long loop end, and enqueue the job again"
            );
            return Err(self.failed(&Error::new(ErrorKind::PayloadTooLarge, problem)));
        }
        if !self.journal().follow_requests(&self.path, self.is_in_branch.load(Ordering::Relaxed))
            && !is_stored
        {
            let problem = format!(
                "the calls and starts before it need more than {} MiB in the job's journal; make them within a step",
                MAX_UNSTORED >> 20
            );
            return Err(self.failed(&Error::new(ErrorKind::PayloadTooLarge, problem)));
        }
        Ok(())
    }

    /// Holds back a step that an earlier run has cancelled. The code is expected to cancel it again, so it first does nothing
    /// for as long as that took before, and while the run passes stored steps. If it is still there then, this run takes another way.
    async fn outwait_cancellation(&self, mark: Mark) -> Result<()> {
        let (journal, mut passed) = (self.journal(), None);
        // A replay may have cancelled it after its end, and so have cut off the steps that follow it.
        let precedes_undos = |all: &Entries| all.has_ended(&self.path) && !all.is_settled();
        let is_needed = self.cleans_up()
            || journal.entries(|all| all.leads_to_unsettled(&self.path) || precedes_undos(all));
        let expected = self.began + journal.entries(|entries| entries.time_until_cancellation(&self.path));
        while mark.is_cancellation()
            && !self.plan.holds_thread
            && (passed != Some(journal.passed())
                || journal.held_up_at().is_some()
                || journal.is_behind_error(&self.path))
        {
            // It has lost its race again.
            if self.is_outlived() {
                return self.check_is_needed().await;
            }
            passed = Some(journal.passed());
            tokio::select! {
                biased;
                () = journal.leaving() => return self.halt().await,
                () = journal.gets_verdict() => return if is_needed { Ok(()) } else { self.halt().await },
                () = journal.new_entry(self.number) => passed = None,
                () = tokio::time::sleep_until(expected.max(Instant::now()) + CATCHING_UP) => {}
            }
        }
        Ok(())
    }

    async fn store_mark(&self, mark: Mark) -> Result<()> {
        self.store(self.journal().entries(|entries| entries.marked(&self.path, mark)), Vec::new()).await
    }

    fn cancellation(&self) -> Mark {
        if self.plan.is_sleep() { Mark::CancelledSleep } else { Mark::Cancelled }
    }

    /// Waits while the error of another step is held back, which may be the end of this one.
    async fn outwait_errors(&self) {
        while self.journal().is_behind_error(&self.path) {
            self.journal().errors_given(BEHIND_ERROR).await;
            tokio::time::sleep(haste::wait(OTHER_BRANCHES)).await;
        }
    }

    /// Waits until the job's own code may run. In a run that leaves, or only has to end, that is never.
    async fn go_on(&self) -> Result<()> {
        let journal = self.journal();
        // Waits that were only held back would end together, and in no order, when the pause is lifted.
        if journal.is_pausing() && !journal.is_leaving() {
            self.job().leave();
        }
        let only_ends =
            || journal.entries(Entries::is_settled) && !journal.replays_for_clean_up() && !self.cleans_up();
        let must_halt = || journal.is_leaving() || journal.verdict().is_some() && only_ends();
        if !must_halt() {
            self.journal().take_place().await;
        }
        // Its outer step may have ended.
        if must_halt() || !self.journal().is_open(self.number) {
            return self.halt().await;
        }
        Ok(())
    }

    /// Waits for the end of the run, if the job's verdict lets the step do nothing new.
    async fn check_may_run(&self) -> Result<()> {
        if self.journal().may_run(&self.path) { Ok(()) } else { self.halt().await }
    }

    async fn halt(&self) -> Result<()> {
        if self.journal().is_open(self.number) {
            self.journal().set_activity(self.number, Activity::Halted);
            self.journal().closed().await;
        }
        Err(self.job().cancelled_error())
    }

    /// Returns a stored outcome to the job's code.
    async fn give(&self, outcome: Result<Bytes>) -> Result<Next> {
        // That code gets the outcome of a branch from its race.
        if self.is_branch() {
            return outcome.map(Next::Done);
        }
        let (journal, mut has_paused) = (self.journal(), false);
        self.mark_if_lost().await?;
        // An error may make that code drop the steps beside this one.
        let must_wait = || !self.plan.spares_undos || journal.verdict().is_some();
        while outcome.is_err() && must_wait() && !journal.entries(Entries::is_settled) {
            journal.set_activity(self.number, Activity::Halted);
            has_paused &= journal.may_give_error(&self.path);
            journal.outwait_undos(self.number, &self.path).await;
            journal.set_activity(self.number, Activity::Works);
            if has_paused || journal.verdict().is_none() {
                break;
            }
            tokio::time::sleep(haste::wait(OTHER_BRANCHES)).await;
            has_paused = true;
        }
        self.go_on().await?;
        if outcome.is_err() && !self.plan.spares_undos {
            journal.excuse_before(&self.path);
            self.steps.excuse_branches();
        }
        if outcome.as_ref().is_err_and(|error| StepFailed::of(error).is_some()) {
            journal.give_failure(&self.path);
        }
        outcome.map(Next::Done)
    }

    /// Stores an entry, and `changes` with it.
    async fn store(&self, entry: Entry, changes: Vec<RowChange>) -> Result<()> {
        let (kind, number) = (entry.kind(), entry.number());
        self.steps.store().add(entry, changes);
        self.journal().decided(&self.path).await;
        if self.entry(kind).is_none_or(|stored| stored.number() < number) {
            return self.halt().await;
        }
        if matches!(kind, EntryKind::Outcome | EntryKind::Attempt | EntryKind::Wait) {
            self.restart_in_rehearsal().await;
        }
        Ok(())
    }

    async fn restart_in_rehearsal(&self) {
        if self.job().rehearsal().is_some()
            && !self.journal().is_leaving()
            && !self.journal().needs_clean_up()
        {
            let began = Instant::now();
            while self.job().left_out().is_some()
                && began.elapsed() < CATCHING_UP
                && !self.journal().is_leaving()
            {
                tokio::time::sleep(LOOK).await;
            }
            if !self.journal().is_leaving() {
                self.job().check_way();
            }
            self.job().leave();
        }
    }
}
