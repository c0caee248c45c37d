//! Carries out the flow of a job, and reports what each step does and gets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{BoxFuture, join_all, try_join_all};
use futures_util::{FutureExt as _, TryFutureExt as _};
use quark_actors::messages::{Addressee as _, RetryLater};
use quark_actors::steps::{self, Limit, StepFailed};
use quark_actors::{Beside, Refusal as _, Result, Turn};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::{Declined, JobRun, Journal, Running};
use crate::calls::{self, PendingCall};
use crate::database::{FIRST_KEY, LIMIT};
use crate::event::{Cause, Effect, Event, Moment, StepAt, StepEvent, TurnId};
use crate::flows::{Addressed, Condition, Flow, FlowStep, Kind, Part, steps_of};
use crate::journals::StepOutcome;
use crate::ledger::label;
use crate::plan::{Feature, Numbers, Situation, millis, one_in, pick, up_to};
use crate::program;
use crate::run::Run;
use crate::runs::Ending;
use crate::state::State;

/// Returns how a job or a step ends that passes on this error.
pub(super) fn ending_by(error: &quark_actors::Error) -> Ending {
    if outcome_of(&Err(error.clone())).is_some() { Ending::Refused } else { Ending::Interrupted }
}

/// Returns `None` for an error that is no outcome of a step.
fn outcome_of(result: &Result<Option<Moment>>) -> Option<StepOutcome> {
    match result {
        Ok(value) => Some(StepOutcome::Value(*value)),
        Err(error) => StepFailed::of(error)
            .map(StepOutcome::Failed)
            .or_else(|| Declined::of(error).map(|declined| StepOutcome::Refused(declined.turn))),
    }
}

/// One run of a job with a flow.
pub(super) struct FlowRun<'a> {
    pub(super) actor: &'a Journal,
    pub(super) beside: &'a Beside<State>,
    pub(super) job: JobRun,
    /// A race drops its other branches at this moment.
    pub(super) is_dropping: AtomicBool,
}

impl FlowRun<'_> {
    fn run(&self) -> &Arc<Run> {
        &self.actor.run
    }

    fn at(&self, step: &FlowStep) -> StepAt {
        let (JobRun { letter, run, .. }, Journal { actor, silo, .. }) = (self.job, self.actor);
        StepAt { letter, run, actor: *actor, silo: *silo, path: step.path.clone() }
    }

    /// Returns true on a silo whose program has more steps, in another order.
    fn is_deployed(&self) -> bool {
        self.run().plan().has(Feature::Deploy) && self.actor.silo % 2 == 1
    }

    /// Returns true after a rollback, if the job had come to steps that only the newer program has.
    pub(super) fn has_removed_steps(&self, flow: &Flow) -> bool {
        let was_reached = |at: StepAt| self.run().ask(|model| model.journals().step(&at).reached.is_some());
        !self.is_deployed() && steps_of(flow).iter().any(|step| step.is_new && was_reached(self.at(step)))
    }

    pub(super) fn follow<'a>(&'a self, flow: &'a Flow) -> BoxFuture<'a, Result<()>> {
        let mut parts: Vec<_> = flow.iter().collect();
        if self.is_deployed() {
            self.run().count(Feature::Deploy);
            parts.reverse();
            parts.sort_by_key(
                |part| matches!(part, Part::Step(step) if step.kind == Kind::Turn { is_last: true }),
            );
        }
        let follow = async move {
            for part in parts {
                match part {
                    Part::Step(step) if step.is_new && !self.is_deployed() => {}
                    Part::Step(step) => self.pass(step).await?,
                    Part::Parallel(branches) => {
                        self.run().count(Feature::ParallelSteps);
                        let mut results = join_all(branches.iter().map(|branch| self.follow(branch))).await;
                        // The end of the run counts before the refusal of another branch.
                        results.sort_by_key(|result| {
                            result.as_ref().is_err_and(|error| ending_by(error) == Ending::Refused)
                        });
                        results.into_iter().collect::<Result<()>>()?;
                    }
                    Part::Race(branches) => {
                        self.run().count(Feature::RacingSteps);
                        let lose = |error: &_| {
                            self.is_dropping.store(ending_by(error) == Ending::Refused, Ordering::Relaxed);
                        };
                        let raced =
                            try_join_all(branches.iter().map(|branch| self.follow(branch).inspect_err(lose)))
                                .await;
                        self.is_dropping.store(false, Ordering::Relaxed);
                        raced?;
                    }
                    Part::Cancelling { branch, main } => self.follow_beside(main, branch).await?,
                }
            }
            Ok(())
        };
        follow.boxed()
    }

    async fn follow_beside(&self, main: &Flow, branch: &Flow) -> Result<()> {
        self.run().count(Feature::CancelledBranch);
        let mut beside = self.follow(branch).then(|_| std::future::pending::<()>()).boxed();
        let followed = tokio::select! {
            biased;
            () = &mut beside => unreachable!("it never ends"),
            followed = self.follow(main) => followed,
        };
        let is_own_will = !followed.as_ref().is_err_and(|error| ending_by(error) == Ending::Interrupted);
        let was_dropping = self.is_dropping.swap(is_own_will, Ordering::Relaxed);
        drop(beside);
        self.is_dropping.store(was_dropping, Ordering::Relaxed);
        for step in steps_of(branch).iter().filter(|_| followed.is_ok()) {
            self.run().report(Event::Step(self.at(step), StepEvent::Cancelled));
        }
        followed
    }

    /// Sometimes lets the job's own code fail while a child or a limit is yet to answer. It drops no step with an undo.
    pub(super) async fn maybe_fail_beside(&self, flow: &Flow, running: &mut Running<'_>) -> Result<()> {
        let steps = steps_of(flow);
        if steps.iter().any(|step| step.has_limit || matches!(step.kind, Kind::Child(_)))
            && steps.iter().all(|step| step.undo.is_none())
        {
            sleep(up_to(millis(200))).await;
            running.maybe_fail().inspect_err(|_| {
                self.run().count(Situation::FailureBesideSteps);
                self.is_dropping.store(true, Ordering::Relaxed);
            })?;
        }
        Ok(())
    }

    async fn pass(&self, step: &Arc<FlowStep>) -> Result<()> {
        let (run, at) = (self.run(), self.at(step));
        if run.ask(|model| model.journals().step(&at).outcome.is_some()) {
            run.count(Situation::StoredStep);
        }
        if run.ask(|model| model.journals().step(&at).stays_cancelled) {
            run.count(Situation::CancelledStepAgain);
        }
        run.report(Event::Step(at.clone(), StepEvent::Reached));
        let result = self.take(step).await;
        let Some(outcome) = outcome_of(&result) else { return result.map(drop) };
        run.report(Event::Step(at, StepEvent::Passed(outcome.clone())));
        match (&step.kind, outcome) {
            (&Kind::Call { key, .. }, StepOutcome::Value(Some(turn)) | StepOutcome::Refused(turn))
                if !run.ask(|model| model.silo(self.actor.silo).is_gone) =>
            {
                run.report(Event::Answered { key, result: Ok(turn), is_patient: false });
            }
            (_, StepOutcome::Refused(_)) => run.count(Situation::RefusedStep),
            (_, StepOutcome::Failed(_)) => run.count(Situation::FailedStep),
            (Kind::Until { .. }, StepOutcome::Value(None)) => run.count(Situation::WaitTimedOut),
            _ => {}
        }
        if step.is_vital { result.map(drop) } else { Ok(()) }
    }

    async fn take(&self, step: &Arc<FlowStep>) -> Result<Option<Moment>> {
        let (run, job, name) = (self.run(), self.beside, step.name());
        let planned = match step.kind {
            Kind::Sleep(time) => {
                run.count(Feature::Sleep);
                return steps::sleep(job, name, time).await.map(|()| None);
            }
            Kind::Until { condition, timeout } => {
                run.count(Feature::Until);
                let test = |state: &State| {
                    let at = self.at(step);
                    if let Condition::Signal { after } = condition
                        && run.ask(|model| {
                            model.journals().step(&at).tested.is_none() && !model.silo(at.silo).is_gone
                        })
                    {
                        calls::signal(run, at.clone(), after);
                    }
                    run.report(Event::Step(at, StepEvent::Tested(state.entries.clone())));
                    run.ask(|model| step.met_by(model, self.job.letter, &state.entries))
                };
                return steps::until(job, name, test, timeout).await;
            }
            Kind::Function { .. } | Kind::Outer(_) => steps::step(job, name, || self.function(step)),
            Kind::Turn { is_last } => {
                let (actor, at, of) = (self.actor.clone(), self.at(step), self.job);
                steps::turn_step(job, name, move |state| actor.turn_of_step(state, &at, of, is_last))
            }
            Kind::Call { to, key } => {
                run.count(Feature::CallStep);
                steps::call_step(job, name, Journal::to(to.to_string()).keyed(key, None))
            }
            Kind::Child(Addressed { letter, to }) => {
                run.count(Feature::Child);
                return self
                    .equip(steps::child_step(job, name, calls::letter(run, letter, to, true)), step)
                    .await;
            }
        };
        self.equip(planned, step).await.map(Some)
    }

    fn equip<'a, T: DeserializeOwned + 'static>(
        &self,
        mut planned: steps::Step<'a, T>,
        step: &FlowStep,
    ) -> steps::Step<'a, T> {
        let run = self.run();
        if let Some(policy) = step.policy {
            run.count(Feature::StepPolicy);
            planned = planned.retry(policy.retry());
        }
        if let Some(limit) = step.timeout {
            planned = planned.timeout(limit);
        }
        if let Some(Addressed { letter, to }) = step.undo {
            run.count(Feature::Undo);
            planned = planned.undo(move |_| Journal::to(to.to_string()).receive(label::of(letter)));
        }
        if step.has_limit {
            run.count(Feature::Limit);
            let Numbers { at_once, rate } = run.plan().limit;
            let limit = at_once.into_iter().fold(Limit::new(LIMIT), Limit::at_once);
            let cost = if run.plan().has_two_limits { 2 } else { 1 };
            let mut limit =
                rate.into_iter().fold(limit, |limit, (count, per)| limit.rate(cost * count, per).cost(cost));
            if run.plan().has_two_limits {
                run.count(Situation::TwoLimits);
                limit = limit.also(Limit::new(LIMIT).key(FIRST_KEY).at_once(3));
            }
            planned = planned.limit(limit);
        }
        planned
    }

    /// Returns the moment at which it has begun, so that no two attempts have the same result.
    async fn function(&self, step: &FlowStep) -> Result<Moment> {
        let (run, current) = (self.run(), steps::current_step().expect("it runs as a step"));
        let mut attempt = Attempt::begin(run, self.at(step), Some(current), Ending::Cancelled);
        let at_once =
            run.ask(|model| model.journals().limited().filter(|(_, it)| it.ending.is_none()).count());
        if step.has_limit && run.plan().limit.at_once == Some(at_once as u32) {
            run.count(Situation::FullLimit);
        }
        attempt.is_dropped = Some(&self.is_dropping);
        attempt.deadline = step.timeout.map(|limit| Instant::now() + limit);
        sleep(up_to(millis(if run.is_winding_down() { 20 } else { pick(&[0, 40, 200, 900]) }))).await;
        if run.plan().has(Feature::CancelByHandle) && !run.is_winding_down() && one_in(8) {
            // It meets the beginning of the next step.
            tokio::spawn(calls::cancel(run.clone(), self.job.letter));
            sleep(up_to(2 * run.plan().latency)).await;
        }
        let done = match &step.kind {
            Kind::Outer(inner) => {
                run.count(Feature::NestedSteps);
                self.follow(inner).await
            }
            Kind::Function { takes_turn: true, .. } => {
                run.count(Feature::TurnInStep);
                self.actor.job_turn(self.beside, self.job, actions(run), false).await
            }
            _ => Ok(()),
        };
        attempt.deadline = None;
        done.inspect_err(|error| attempt.ending = ending_by(error))?;
        attempt.end()
    }
}

fn actions(run: &Run) -> Vec<program::Action> {
    if run.is_winding_down() {
        Vec::new()
    } else {
        program::interleaved(run.plan()).pop().unwrap_or_default()
    }
}

impl Journal {
    fn turn_of_step(
        &self,
        state: &mut Turn<State>,
        at: &StepAt,
        job: JobRun,
        is_last: bool,
    ) -> Result<TurnId> {
        self.run.count(Feature::TurnStep);
        let mut attempt = Attempt::begin(&self.run, at.clone(), None, Ending::Failed);
        // The step does not tell what has become of each turn, so its outcome stays unknown.
        let pending = PendingCall::for_turn(&self.run, self.actor, self.silo);
        let mut turn = self.begin(state, Cause::Call(pending.id()));
        if self.run.ask(|model| model.turn(turn.id).is_loan) {
            self.run.count(Situation::StepTurnOnLoan);
        }
        actions(&self.run).into_iter().for_each(|action| turn.act(action));
        turn.add(Effect::StepTurn { letter: at.letter, path: at.path.clone() });
        attempt.end()?;
        turn.end_as(job, is_last);
        let id = turn.id;
        turn.succeed();
        Ok(id)
    }
}

/// Reports the end of an attempt at a step when dropped, so also after a panic, a timeout or a cancellation.
struct Attempt<'a> {
    run: &'a Run,
    at: StepAt,
    began: Moment,
    /// How it has ended if it is dropped now, and before its deadline.
    ending: Ending,
    deadline: Option<Instant>,
    is_dropped: Option<&'a AtomicBool>,
}

impl<'a> Attempt<'a> {
    fn begin(run: &'a Run, at: StepAt, current: Option<steps::CurrentStep>, ending: Ending) -> Self {
        if run.ask(|model| !model.journals().step(&at).attempts.is_empty()) {
            run.count(Situation::RepeatedStep);
        }
        if run.ask(|model| model.journals().runs_beside(&at) >= model.max_jobs()) {
            run.count(Situation::StepBesideWaitingJobs);
        }
        let began = run.report(Event::Step(at.clone(), StepEvent::Began(current)));
        Self { run, at, began, ending, deadline: None, is_dropped: None }
    }

    fn end(&mut self) -> Result<Moment> {
        let began = self.began;
        let (ending, result) = match fastrand::u8(..16) {
            _ if self.run.is_winding_down() => (Ending::Returned, Ok(began)),
            0..3 => (Ending::Failed, Err("planned".into())),
            3 => (Ending::Refused, Err(Declined { turn: began }.into())),
            5..8 if self.run.plan().has(Feature::RacingSteps) => {
                (Ending::Refused, Err(Declined { turn: began }.into()))
            }
            4 if self.run.plan().has(Feature::RetryLater) => {
                let pause = millis(if one_in(3) { 1_500 } else { 100 });
                (Ending::RetryLater(pause), Err(RetryLater::after(pause).into()))
            }
            _ => (Ending::Returned, Ok(began)),
        };
        self.ending = ending;
        result
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            self.run.count(Feature::StepTimeout);
            self.ending = Ending::Failed;
        }
        if self.is_dropped.is_some_and(|is_dropped| is_dropped.load(Ordering::Relaxed)) {
            self.ending = Ending::Dropped;
        }
        if self.run.ask(|model| model.silo(self.at.silo).is_leaving) && self.ending == Ending::Returned {
            self.run.count(Situation::StepEndsInStop);
        }
        let ended = StepEvent::Ended { began: self.began, ending: self.ending };
        self.run.report(Event::Step(self.at.clone(), ended));
    }
}
