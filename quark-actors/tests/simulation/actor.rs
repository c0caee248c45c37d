//! The simulated actor, which carries out random steps and reports what it sees and does.

mod flow;

use std::cell::{Cell, RefCell};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quark_actors::messages::{
    Addressee as _, Enqueue as _, InOperation as _, OperationOptions, Retry, RetryLater,
};
use quark_actors::{
    Actor, Beside, EndReason, ErrorKind, MethodError, Payload, Refusal, Result, Schedule, Turn, actor,
};
use tokio::time::{Instant, sleep, timeout};

use self::flow::FlowRun;
use crate::calls::{self, PendingCall, Reply};
use crate::event::{CallId, Cause, Effect, Event, ObjectId, OfferKind, SiloId, TurnId};
use crate::flows;
use crate::ledger::{Author, KeyId, LetterId, label};
use crate::model::Model;
use crate::plan::{Feature, Plan, Situation, millis, one_in, pick, up_to};
use crate::program::{self, Action, Saving, Step};
use crate::run::Run;
use crate::runs::{Ending, RunId, Work};
use crate::shelves::{self, LOG, MAP};
use crate::state::{ChangeId, QUIET, State};
use crate::tally::Counted;

/// The time limit of turns and hooks.
pub(crate) const TURN_TIMEOUT: Duration = millis(700);
const REMINDER_INTERVAL: Duration = Duration::from_secs(2);
/// So often does each message of a flood fail.
const FAILURES_IN_FLOOD: usize = 5;

thread_local! {
    /// The settings for the silos on this thread.
    pub(crate) static OVERLAPS_SAVES: Cell<bool> = const { Cell::new(false) };
    pub(crate) static MAX_JOBS: Cell<usize> = const { Cell::new(1) };
    pub(crate) static RETRY_POLICY: RefCell<Retry> = RefCell::default();
}

#[derive(Refusal, serde::Serialize, serde::Deserialize)]
pub(crate) struct Declined {
    pub(crate) turn: TurnId,
}

#[derive(Clone)]
pub(crate) struct Journal {
    run: Arc<Run>,
    actor: usize,
    silo: SiloId,
    schema: u32,
    object: OnceLock<ObjectId>,
}

#[actor(state = State, max_jobs = MAX_JOBS.get(), overlap_saves = OVERLAPS_SAVES.get(), retry_policy = RETRY_POLICY.with_borrow(Retry::clone))]
impl Journal {
    pub(crate) fn new(run: Arc<Run>, id: &str, silo: SiloId, schema: u32) -> Self {
        Self { run, actor: id.parse().expect("ids are numbers"), silo, schema, object: OnceLock::new() }
    }

    fn upgrade(&self, schema: u32, state: State) -> Option<State> {
        self.run.count(Feature::Upgrade);
        Some(state.converted(schema, self.schema))
    }

    async fn on_activate(&self, state: &mut Turn<State>) -> Result<()> {
        self.object.get_or_init(|| self.run.now());
        let mut turn = self.begin(state, Cause::Activation);
        turn.follow(self.improvise(program::on_activate, Feature::ActivationHook)).await?;
        turn.succeed();
        Ok(())
    }

    async fn on_deactivate(&self, state: &mut Turn<State>, reason: EndReason) {
        match reason {
            EndReason::Idle if self.run.plan().has(Feature::IdleEnd) => self.run.count(Feature::IdleEnd),
            EndReason::Moved => self.run.count(Situation::Move),
            _ => {}
        }
        let mut turn = self.begin(state, Cause::Deactivation(reason));
        if reason == EndReason::Deleted {
            // Never offered, so it must not be stored.
            return turn.add(Effect::Entry);
        }
        // This hook cannot refuse: what it has done until then counts.
        let _ = turn.follow(self.improvise(program::on_deactivate, Feature::DeactivationHook)).await;
        turn.succeed();
    }

    async fn follow(&self, state: &mut Turn<State>, call: CallId, steps: Vec<Step>) -> Result<Reply> {
        if steps.is_empty() {
            self.run.count(Feature::Read);
        }
        let mut turn = self.begin(state, Cause::Call(call));
        turn.follow(steps).await?;
        Ok(turn.succeed())
    }

    #[interleaved]
    async fn take_turns(
        &self,
        beside: Beside<State>,
        call: CallId,
        turns: Vec<Vec<Action>>,
        in_parts: bool,
    ) -> Result<Reply> {
        self.run.count(if in_parts { Feature::Parts } else { Feature::Interleaved });
        let mut reply = self.reply(&beside);
        self.run.report(Event::Looked {
            actor: self.actor,
            object: reply.object,
            call,
            state: reply.state.clone(),
        });
        for actions in turns {
            if in_parts {
                beside.send(&reply).await?;
            }
            sleep(up_to(millis(30))).await;
            if one_in(2) {
                shelves::check_beside(&self.run, self.actor, &beside).await;
            }
            let (this, pending) = (self.clone(), PendingCall::for_turn(&self.run, self.actor, self.silo));
            let cause = Cause::Call(pending.id());
            let result = beside.in_turn(move |state| {
                let mut turn = this.begin(state, cause);
                actions.into_iter().for_each(|action| turn.act(action));
                turn.succeed()
            });
            reply = pending.end(result.await)?;
        }
        Ok(reply)
    }

    async fn keyed(&self, state: &mut Turn<State>, key: KeyId, steps: Option<Vec<Step>>) -> Result<TurnId> {
        let running = self.start(Work::Keyed(key), state);
        self.begin(state, Cause::Keyed).operate(running, Effect::Keyed { key }, steps).await
    }

    async fn receive(&self, state: &mut Turn<State>, label: String) -> Result<TurnId> {
        let letter = label::find(label.as_bytes());
        let (runs, author) = self.run.ask(|model| {
            (model.ledger().letters[&letter].turns.len(), model.ledger().letters[&letter].author)
        });
        if runs > 0 {
            self.run.count(Situation::RepeatedMessage);
        }
        if matches!(author, Author::Ending(_)) {
            self.run.count(Situation::SentUndo);
        }
        if state.operation().is_some_and(|operation| operation.cause.is_some())
            != matches!(author, Author::InsteadOf(_))
        {
            self.run.fail("only an on_error has a cause", label);
        }
        let running = self.start(Work::Message(letter), state);
        self.begin(state, Cause::Message(letter)).operate(running, Effect::Handles { letter }, None).await
    }

    /// Fails at once, then slowly, and succeeds in the end.
    async fn keep_failing(&self, state: &mut Turn<State>, label: String) -> Result<TurnId> {
        let letter = label::find(label.as_bytes());
        let steps = match self.run.ask(|model| model.ledger().letters[&letter].turns.len()) {
            0 => vec![Step::Refuse],
            // Faults may have made the pauses so long that all failures would outlast the run.
            1..FAILURES_IN_FLOOD if self.run.ask(Model::time) < crate::LIMIT / 2 => {
                vec![Step::Sleep { millis: 600 }, Step::Refuse]
            }
            _ => vec![Step::Now(Action::Add)],
        };
        let running = self.start(Work::Message(letter), state);
        self.begin(state, Cause::Message(letter))
            .operate(running, Effect::Handles { letter }, Some(steps))
            .await
    }

    #[job]
    async fn work(&self, beside: Beside<State>, label: String) -> Result<Option<RunId>> {
        self.do_job(beside, label).await
    }

    #[job(timeout = flows::JOB_TIMEOUT)]
    async fn work_briefly(&self, beside: Beside<State>, label: String) -> Result<Option<RunId>> {
        self.run.count(Feature::JobTimeout);
        self.do_job(beside, label).await
    }

    async fn _tick(&self, state: &mut Turn<State>) -> Result<()> {
        let mut turn = self.begin(state, Cause::Timer);
        turn.follow(self.improvise(program::turn, Feature::Timer)).await?;
        if self.run.is_winding_down() {
            turn.act(Action::CancelTimer);
        }
        turn.succeed();
        Ok(())
    }

    async fn _ring(&self, state: &mut Turn<State>, set_by: ChangeId) -> Result<()> {
        let call = state.reminder().expect("only reminders call it").clone();
        let mut running = self.start(Work::Reminder { set_by, due: call.due }, state);
        let mut turn = self.begin(state, Cause::Reminder { set_by });
        if !call.reminder.starts_with(QUIET) {
            running.maybe_dawdle().await;
            turn.follow(self.improvise(program::turn, Situation::ReminderCall)).await?;
            running.maybe_fail()?;
            // Last, because what a `save()` stores may be done again.
            turn.add(Effect::Rang { name: call.reminder.to_string(), set_by, due: call.due });
        }
        running.ending = Ending::Returned;
        turn.succeed();
        Ok(())
    }

    /// Returns steps for a turn that no caller has sent any for.
    fn improvise(&self, steps: fn(&Plan) -> Vec<Step>, counted: impl Into<Counted>) -> Vec<Step> {
        let steps = if self.run.is_winding_down() { Vec::new() } else { steps(self.run.plan()) };
        if !steps.is_empty() {
            self.run.count(counted);
        }
        steps
    }

    fn start(&self, work: Work, state: &State) -> Running<'_> {
        let is_ahead = self.run.ask(|model| {
            // A message that has changed nothing still has its removal to store.
            let last = model.runs().all().rfind(|run| (run.actor, run.silo) == (self.actor, self.silo));
            let is_unstored =
                |work| model.ledger().waiting().any(|it| it.is_untried && Work::Message(it.letter) == work);
            state.entries.iter().any(|change| !model.actor(self.actor).ever_stored.contains(change))
                || last.is_some_and(|run| run.ending == Some(Ending::Returned) && is_unstored(run.work))
        });
        let id = self.run.report(Event::RunBegan { work, actor: self.actor, silo: self.silo, is_ahead });
        let ending = if matches!(work, Work::Job(_)) { Ending::Cancelled } else { Ending::Failed };
        Running { run: &self.run, id, work, ending, began: Instant::now() }
    }

    fn reply(&self, state: &State) -> Reply {
        Reply { object: *self.object.get().expect("it is activated"), state: state.converted(self.schema, 1) }
    }

    fn begin<'a>(&'a self, state: &'a mut Turn<State>, cause: Cause) -> RunningTurn<'a> {
        let Reply { object, state: seen } = self.reply(state);
        let is_ahead = self.run.ask(|model| model.is_ahead_of_store(self.actor, &seen));
        if is_ahead {
            let is_message = matches!(cause, Cause::Message(_));
            self.run.count(if is_message {
                Situation::OverlappingMessage
            } else {
                Situation::OverlappingCall
            });
        }
        let id =
            self.run.report(Event::Began { actor: self.actor, silo: self.silo, object, cause, state: seen });
        RunningTurn { journal: self, run: &self.run, state, id, is_ahead, deletes: false }
    }
}

impl Journal {
    async fn do_job(&self, beside: Beside<State>, label: String) -> Result<Option<RunId>> {
        let (letter, attempt) =
            (label::find(label.as_bytes()), beside.operation().expect("a job is one").attempt);
        let previous = self.run.ask(|model| {
            let run = model.runs().of(Work::Job(letter)).next_back()?;
            Some((model.journals().was_suspended(run.id), run.silo))
        });
        match previous {
            Some((true, silo)) if silo == self.silo => self.run.count(Situation::Resumption),
            Some((true, _)) => self.run.count(Situation::ResumptionElsewhere),
            Some(_) => self.run.count(Situation::RepeatedJob),
            None => {}
        }
        if self.run.ask(|model| model.has_verdict(letter)) {
            self.run.count(Situation::SettlingRun);
        }
        let flow = flows::of_job(&self.run, letter);
        let mut running = self.start(Work::Job(letter), &beside);
        let run = running.id;
        let job = JobRun { letter, run, attempt };
        let turns = if !flow.is_empty() {
            self.run.count(Feature::Flow);
            let flow_run = FlowRun { actor: self, beside: &beside, job, is_dropping: false.into() };
            let followed = tokio::select! {
                biased;
                followed = flow_run.follow(&flow) => followed,
                Err(error) = flow_run.maybe_fail_beside(&flow, &mut running) => return Err(error),
            };
            followed.inspect_err(|error| running.ending = flow::ending_by(error))?;
            // An error of its own, right after a stored one in the past, would be an edit that "no longer catches" that one.
            if flow_run.has_removed_steps(&flow) {
                running.ending = Ending::Returned;
                return Ok(Some(run));
            }
            Vec::new()
        } else if self.run.is_winding_down() {
            vec![Vec::new()]
        } else {
            program::interleaved(self.run.plan())
        };
        for (left, actions) in turns.into_iter().enumerate().rev() {
            sleep(up_to(millis(100))).await;
            let is_last = left == 0 && fastrand::bool();
            let taken = self.job_turn(&beside, job, actions, is_last).await;
            taken.inspect_err(|_| running.ending = Ending::Interrupted)?;
            if is_last {
                running.ending = Ending::Returned;
                return Ok(None);
            }
        }
        running.maybe_fail()?;
        let refuses = one_in(8);
        running.ending = if refuses { Ending::Refused } else { Ending::Returned };
        if refuses { Err(Declined { turn: run }.into()) } else { Ok(Some(run)) }
    }

    async fn job_turn(
        &self,
        beside: &Beside<State>,
        job: JobRun,
        actions: Vec<Action>,
        is_last: bool,
    ) -> Result<()> {
        let (this, pending) = (self.clone(), PendingCall::for_turn(&self.run, self.actor, self.silo));
        let cause = Cause::Call(pending.id());
        let result = beside.in_turn(move |state| {
            let mut turn = this.begin(state, cause);
            actions.into_iter().for_each(|action| turn.act(action));
            turn.end_as(job, is_last);
            turn.succeed()
        });
        pending.end(result.await).map(drop)
    }
}

#[derive(Clone, Copy)]
struct JobRun {
    letter: LetterId,
    run: RunId,
    attempt: u32,
}

/// The same actor with jobs that are not strict, or with none. On a store that keeps no jobs, a type that has some does not start.
pub(crate) struct Variant<const HAS_LENIENT_JOBS: bool>(pub(crate) Journal);

impl<const HAS_LENIENT_JOBS: bool> Actor for Variant<HAS_LENIENT_JOBS> {
    type State = State;
    const NAME: &'static str = Journal::NAME;
    const INTERLEAVED: &'static [&'static str] = Journal::INTERLEAVED;
    const METHODS: &'static [(&'static str, &'static str)] = Journal::METHODS;
    const PRIVATE: &'static [&'static str] = Journal::PRIVATE;

    fn operation_options() -> OperationOptions {
        let mut options = Journal::operation_options();
        if HAS_LENIENT_JOBS {
            options.lenient_jobs = options.jobs.clone();
        } else {
            options.jobs.clear();
            options.job_timeouts.clear();
        }
        options
    }

    async fn turn(
        &self,
        turn: &mut Turn<State>,
        method: &str,
        arguments: &[u8],
    ) -> Result<Payload, MethodError> {
        self.0.turn(turn, method, arguments).await
    }

    async fn scheduled(
        &self,
        turn: &mut Turn<State>,
        method: &str,
        arguments: &[u8],
    ) -> Result<Payload, MethodError> {
        self.0.scheduled(turn, method, arguments).await
    }

    async fn interleaved(
        &self,
        beside: Beside<State>,
        method: &str,
        arguments: &[u8],
    ) -> Result<Payload, MethodError> {
        self.0.interleaved(beside, method, arguments).await
    }

    fn upgrade(&self, schema: u32, data: &[u8]) -> Result<Option<State>> {
        Actor::upgrade(&self.0, schema, data)
    }

    async fn on_activate(&self, turn: &mut Turn<State>) -> Result<()> {
        self.0.on_activate(turn).await
    }

    async fn on_deactivate(&self, turn: &mut Turn<State>, reason: EndReason) {
        self.0.on_deactivate(turn, reason).await;
    }
}

/// Reports the end of a run when dropped, so also after a panic, a timeout or a cancellation.
struct Running<'a> {
    run: &'a Run,
    id: RunId,
    work: Work,
    /// How it has ended if it is dropped now.
    ending: Ending,
    began: Instant,
}

impl Running<'_> {
    async fn maybe_dawdle(&self) {
        if self.run.plan().has(Feature::SlowTurn) && !self.run.is_winding_down() && one_in(4) {
            self.run.count(Feature::SlowTurn);
            sleep(up_to(millis(400))).await;
        }
    }

    /// Sometimes asks for a later attempt, or fails so that the attempts are used up.
    fn maybe_fail(&mut self) -> Result<()> {
        if self.run.is_winding_down() || matches!(self.work, Work::Keyed(_)) {
            return Ok(());
        }
        if self.run.plan().has(Feature::RetryLater) && one_in(8) {
            self.run.count(Feature::RetryLater);
            let pause = millis(pick(&[100, 1_500]));
            self.ending = Ending::RetryLater(pause);
            return Err(RetryLater::after(pause).into());
        }
        if self.run.plan().has(Feature::RetryPolicy) && one_in(4) {
            self.run.count(Feature::RetryPolicy);
            self.ending = Ending::Failed;
            return Err("planned".into());
        }
        Ok(())
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        // Its pauses may add up to the timeout, and end before the watchdog looks.
        if !matches!(self.work, Work::Job(_)) && self.began.elapsed() >= TURN_TIMEOUT {
            self.ending = Ending::Failed;
        }
        self.run.report(Event::RunEnded { run: self.id, ending: self.ending });
    }
}

/// Reports the end of its turn when dropped, so also after a panic or a timeout.
struct RunningTurn<'a> {
    journal: &'a Journal,
    run: &'a Arc<Run>,
    state: &'a mut Turn<State>,
    id: TurnId,
    /// It has begun with changes that were not stored.
    is_ahead: bool,
    deletes: bool,
}

impl RunningTurn<'_> {
    async fn follow(&mut self, steps: Vec<Step>) -> Result<()> {
        for step in steps {
            match step {
                Step::Now(action) => self.act(action),
                Step::Sleep { millis: time } => sleep(millis(time)).await,
                Step::Hang => {
                    self.run.count(Feature::TurnTimeout);
                    sleep(2 * TURN_TIMEOUT).await;
                }
                Step::Save(saving) => self.save(saving).await?,
                Step::Call { actor, steps } => {
                    self.run.count(Feature::NestedCall);
                    let from = Some(self.journal.silo);
                    calls::turn(self.run, self.state.silo(), from, actor, steps, millis(500)).await?;
                }
                Step::Read => {
                    shelves::check_turn(self.run, self.state).await?;
                    if self.is_ahead {
                        self.run.count(Situation::ReadOfUnstored);
                    }
                }
                Step::Refuse => {
                    self.run.count(Feature::Refusal);
                    return Err("refused".into());
                }
            }
        }
        Ok(())
    }

    /// Runs the turn of a message, or of a call with a key. Its steps are random unless they are given.
    async fn operate(
        mut self,
        mut running: Running<'_>,
        effect: Effect,
        given: Option<Vec<Step>>,
    ) -> Result<TurnId> {
        let (id, is_calm) = (self.id, self.run.is_winding_down());
        let steps = given.unwrap_or_else(|| {
            if is_calm { vec![Step::Now(Action::Add)] } else { program::turn(self.run.plan()) }
        });
        let is_read = steps.is_empty();
        running.maybe_dawdle().await;
        self.follow(steps).await.inspect_err(|error| {
            if !matches!(
                error.kind(),
                ErrorKind::HandlerFailed | ErrorKind::Timeout | ErrorKind::InvalidArgument
            ) {
                running.ending = Ending::Interrupted;
            }
        })?;
        running.maybe_fail()?;
        if !is_calm && one_in(8) {
            running.ending = Ending::Refused;
            self.run.count(Situation::RefusedOperation);
            self.run.report(Event::Refused { turn: id });
            return Err(Declined { turn: id }.into());
        }
        if !is_read {
            self.add(effect);
        }
        running.ending = Ending::Returned;
        self.succeed();
        Ok(id)
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Add => self.add(Effect::Entry),
            Action::Raise => {
                self.run.count(Feature::SameBytes);
                self.state.level += 1;
            }
            Action::Remind { name, millis: delay, repeats } => {
                self.run.count(if repeats { Feature::RepeatingReminder } else { Feature::Reminder });
                let once = Schedule::after(millis(delay));
                let schedule = match (repeats, delay % 2) {
                    (false, _) => once,
                    (true, 0) => once.and_every(REMINDER_INTERVAL),
                    (true, _) => Schedule::cron("*/2 * * * * *", "Europe/Berlin"),
                };
                self.remind(&name, schedule);
                self.add(Effect::SetsReminder { name });
            }
            Action::RemindQuietly { millis: delay } => {
                self.run.count(Feature::QuietReminder);
                let name = format!("{QUIET}{}", self.run.now());
                self.remind(&name, Schedule::after(millis(delay)));
                self.run.report(Event::Changed { turn: self.id, effect: Effect::SetsReminder { name } });
            }
            Action::CancelReminder { name } => {
                self.run.count(Feature::CancelledReminder);
                self.state.cancel_reminder(&name);
                self.add(Effect::CancelsReminder { name });
            }
            Action::SetTimer { millis: interval } => {
                self.state.set_timer("_tick", millis(interval)).unwrap_or_else(given_up);
                self.run.report(Event::Timed { turn: self.id, is_set: true });
                self.add(Effect::Entry);
            }
            Action::CancelTimer => {
                self.state.cancel_timer("_tick");
                self.run.report(Event::Timed { turn: self.id, is_set: false });
                self.add(Effect::Entry);
            }
            Action::Send { to, is_job, has_on_error } => {
                self.run.count(if is_job { Feature::Job } else { Feature::Message });
                let id = self.run.report(Event::Posted { author: Author::Turn(self.id), to, is_job });
                let mut letter = calls::letter(self.run, id, to, is_job);
                if has_on_error {
                    self.run.count(Feature::OnError);
                    let instead = self.run.report(Event::Posted {
                        author: Author::InsteadOf(id),
                        to: self.journal.actor,
                        is_job: false,
                    });
                    letter = letter.on_error(Journal::to(self.state.id()).receive(label::of(instead)));
                }
                self.state.enqueue(letter).unwrap_or_else(given_up);
                self.add(Effect::Sends { letter: id });
            }
            Action::CancelJobs => {
                self.run.count(Feature::CancelledJobs);
                self.state.cancel_jobs();
                self.add(Effect::CancelsJobs);
            }
            Action::Signal { letter, path } => self.add(Effect::Signals { letter, path }),
            Action::Append { entries } => {
                self.run.count(Feature::Log);
                for _ in 0..entries {
                    LOG.append(self.state, &self.run.now()).unwrap_or_else(given_up);
                }
                self.add(Effect::Appends { entries });
            }
            Action::Trim { keep } => {
                self.run.count(Feature::Trim);
                let before = LOG.positions(self.state).unwrap_or_else(given_up).end.saturating_sub(keep);
                LOG.trim(self.state, before).unwrap_or_else(given_up);
                self.add(Effect::Trims { before });
            }
            Action::Put { key } => {
                self.run.count(Feature::Map);
                MAP.insert(self.state, &key, &self.run.now()).unwrap_or_else(given_up);
                self.add(Effect::Puts { key });
            }
            Action::Remove { key } => {
                MAP.remove(self.state, &key).unwrap_or_else(given_up);
                self.add(Effect::Removes { key });
            }
            Action::Clear => {
                MAP.clear(self.state).unwrap_or_else(given_up);
                self.add(Effect::Clears);
            }
            Action::Deactivate => {
                self.run.count(Feature::Deactivation);
                self.state.deactivate();
                // Also after a loan, whose last hook is told of a failure instead.
                self.run.report(Event::Timed { turn: self.id, is_set: false });
            }
            Action::Delete => {
                self.run.count(Feature::Deletion);
                self.state.delete();
                self.deletes = true;
            }
            Action::Panic => {
                self.run.count(Feature::Panic);
                // Bypasses the hook that reports unplanned panics.
                std::panic::resume_unwind(Box::new("planned"));
            }
        }
    }

    /// Makes the last change of a job's turn.
    fn end_as(&mut self, JobRun { letter, run, attempt }: JobRun, is_last: bool) {
        self.add(Effect::JobTurn { letter, run, attempt, is_last });
        if is_last {
            self.run.count(Situation::LastTurn);
            self.state.finish_job().unwrap_or_else(given_up);
        }
    }

    fn add(&mut self, effect: Effect) {
        self.state.entries.push(self.run.report(Event::Changed { turn: self.id, effect }));
    }

    /// Sets a reminder whose argument is the change that is reported next.
    fn remind(&mut self, name: &str, schedule: Schedule) {
        let schedule = schedule.name(name.to_owned()).arguments((self.run.now(),));
        self.state.remind("_ring", schedule).unwrap_or_else(given_up);
    }

    async fn save(&mut self, saving: Saving) -> Result<()> {
        let state = self.journal.reply(self.state).state;
        let offer = self.run.report(Event::Offered { turn: self.id, state, kind: OfferKind::Save });
        let patience =
            if let Saving::Cancelled { millis: time } = saving { millis(time) } else { Duration::MAX };
        let Ok(result) = timeout(patience, self.state.save()).await else {
            self.run.count(Feature::CancelledSave);
            return Ok(());
        };
        if !self.run.ask(|model| model.silo(self.journal.silo).is_gone) {
            self.run.report(Event::Saved { offer, result: result.clone() });
        }
        match (saving, result) {
            (Saving::Plain, Err(error)) => return Err(error),
            (_, Err(_)) => self.run.count(Feature::CaughtSave),
            (_, Ok(())) => self.run.count(Feature::Save),
        }
        Ok(())
    }

    fn succeed(self) -> Reply {
        let reply = self.journal.reply(self.state);
        let kind = if self.deletes { OfferKind::Deletion } else { OfferKind::Success };
        self.run.report(Event::Offered { turn: self.id, state: reply.state.clone(), kind });
        reply
    }
}

impl Drop for RunningTurn<'_> {
    fn drop(&mut self) {
        self.run.report(Event::Ended { turn: self.id });
    }
}

/// Ends a turn that has gone on after its timeout. No other error of an action is expected.
fn given_up<T>(error: quark_actors::Error) -> T {
    assert!(error.message().contains("took too long and was given up"), "{error}");
    std::panic::resume_unwind(Box::new("planned"))
}
