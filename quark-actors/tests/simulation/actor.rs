//! The simulated actor, which carries out random steps and reports what it sees and does.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quark_actors::{Beside, EndReason, Result, Schedule, Turn, actor};
use tokio::time::{sleep, timeout};

use crate::calls::{self, PendingCall, Reply};
use crate::event::{CallId, Cause, Effect, Event, ObjectId, OfferKind, SiloId, TurnId};
use crate::plan::{Feature, Plan, Situation, millis, up_to};
use crate::program::{self, Action, Saving, Step};
use crate::run::Run;
use crate::state::{ChangeId, QUIET, State};
use crate::tally::Counted;

/// The time limit of turns and hooks.
pub(crate) const TURN_TIMEOUT: Duration = millis(700);
const REMINDER_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Journal {
    run: Arc<Run>,
    actor: usize,
    silo: SiloId,
    schema: u32,
    object: OnceLock<ObjectId>,
}

#[actor(state = State)]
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
        let mut turn = self.begin(state, Cause::Reminder { set_by });
        if !call.reminder.starts_with(QUIET) {
            turn.follow(self.improvise(program::turn, Situation::ReminderCall)).await?;
            // Last, because what a `save()` stores may be done again.
            turn.add(Effect::Rang { name: call.reminder.to_string(), set_by, due: call.due });
        }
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

    fn reply(&self, state: &State) -> Reply {
        Reply { object: *self.object.get().expect("it is activated"), state: state.converted(self.schema, 1) }
    }

    fn begin<'a>(&'a self, state: &'a mut Turn<State>, cause: Cause) -> RunningTurn<'a> {
        let Reply { object, state: seen } = self.reply(state);
        let id =
            self.run.report(Event::Began { actor: self.actor, silo: self.silo, object, cause, state: seen });
        RunningTurn { journal: self, run: &self.run, state, id, deletes: false }
    }
}

/// Reports the end of its turn when dropped, so also after a panic or a timeout.
struct RunningTurn<'a> {
    journal: &'a Journal,
    run: &'a Arc<Run>,
    state: &'a mut Turn<State>,
    id: TurnId,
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
                Step::Refuse => {
                    self.run.count(Feature::Refusal);
                    return Err("refused".into());
                }
            }
        }
        Ok(())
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
                self.remind(&name, if repeats { once.and_every(REMINDER_INTERVAL) } else { once });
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
                self.state.set_timer("_tick", millis(interval)).expect("the timer is valid");
                self.run.report(Event::Timed { turn: self.id, is_set: true });
                self.add(Effect::Entry);
            }
            Action::CancelTimer => {
                self.state.cancel_timer("_tick");
                self.run.report(Event::Timed { turn: self.id, is_set: false });
                self.add(Effect::Entry);
            }
            Action::Deactivate => {
                self.run.count(Feature::Deactivation);
                self.state.deactivate();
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

    fn add(&mut self, effect: Effect) {
        self.state.entries.push(self.run.report(Event::Changed { turn: self.id, effect }));
    }

    /// Sets a reminder whose argument is the change that is reported next.
    fn remind(&mut self, name: &str, schedule: Schedule) {
        let schedule = schedule.name(name.to_owned()).arguments((self.run.now(),));
        self.state.remind("_ring", schedule).expect("the store keeps reminders");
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
