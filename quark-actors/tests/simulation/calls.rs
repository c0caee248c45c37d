//! Calls to the simulated actor, which report their results.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quark_actors::jobs::{self, JobError, Jobs};
use quark_actors::messages::{self, Addressee as _, Letter};
use quark_actors::{ActorRef, Caller, Delivered, Error, ErrorKind, Refusal as _, Result};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::actor::{Declined, Journal};
use crate::event::{CallId, Event, ObjectId, SiloId, StepAt};
use crate::flows;
use crate::ledger::{Author, LetterId, label};
use crate::model::Model;
use crate::plan::{Feature, Situation, millis, one_in, pick, up_to};
use crate::program::{self, Action, Step};
use crate::run::Run;
use crate::state::State;
use crate::threads::Threads;

/// The timeout of a call that outlasts all faults, and the pauses after them.
const PATIENCE: Duration = Duration::from_secs(120);
/// The number of messages in a flood. One repetition of all takes longer than their first pauses.
const FLOOD: usize = 16;

#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) object: ObjectId,
    /// In schema 1.
    pub(crate) state: State,
}

/// Makes a random call. `from` is the silo of `caller`, unless that is a client.
pub(crate) async fn random(run: Arc<Run>, caller: Caller, from: Option<SiloId>) {
    let plan = run.plan();
    let (actor, limit) = (fastrand::usize(..plan.actors), millis(pick(&[20, 500, 5_000, 5_000, 5_000])));
    if plan.has(Feature::Thread) && one_in(5) {
        Threads::start_job(&run, &caller, actor).await;
        // Nobody waits for the callers of a silo that has ended, so one could go on after the run has come to rest.
        if run.is_winding_down() && from.is_some_and(|silo| run.ask(|model| model.silo(silo).is_gone)) {
            return;
        }
    }
    if plan.has(Feature::Job) && plan.has(Feature::Handle) && one_in(6) {
        return start_job(&run, &caller, from, actor, limit).await;
    }
    match pick(&[Feature::GivenKey, Feature::MadeKey, Feature::MessageFromOutside]) {
        feature if !plan.has(feature) || !one_in(2) => {}
        Feature::MessageFromOutside => return enqueue(&run, &caller, from, actor, limit).await,
        feature => return with_key(&run, &caller, from, actor, feature, limit).await,
    }
    let feature = pick(&[Feature::Interleaved, Feature::Parts]);
    if !plan.has(feature) || !one_in(4) {
        return drop(turn(&run, &caller, from, actor, program::turn(plan), limit).await);
    }
    let pending = PendingCall::new(&run, actor, from);
    let journal = ActorRef::new(&caller, "Journal", actor.to_string()).timeout(limit);
    let arguments = (pending.id, program::interleaved(plan), feature == Feature::Parts);
    if feature == Feature::Interleaved {
        return drop(pending.end(journal.call("take_turns", arguments).await));
    }
    let read = async {
        let mut parts = journal.parts("take_turns", arguments)?;
        // Some callers leave early.
        while let Some(part) = parts.next().await?.filter(|_| !one_in(8)) {
            pending.show(&part);
        }
        Ok(())
    };
    let result = read.await;
    pending.report(result);
}

pub(crate) fn letter(run: &Run, id: LetterId, to: usize, is_job: bool) -> Letter {
    let (to, label) = (Journal::to(to.to_string()), label::of(id));
    match is_job {
        true if run.ask(|model| flows::has_timeout(model, id)) => to.work_briefly(label),
        true => to.work(label),
        false => to.receive(label),
    }
}

/// Cancels a job that is remembered.
pub(crate) async fn cancel(run: Arc<Run>, letter: LetterId) {
    let id = run.ask(|model| {
        let job = &model.ledger().letters[&letter];
        format!("Journal:{}:{}", job.to, job.id.expect("it is stored"))
    });
    run.count(Feature::CancelByHandle);
    run.report(Event::Cancels { letter });
    if Jobs::of(run.client()).job(id.parse().expect("an id")).cancel().await.is_ok() {
        run.report(Event::Cancelled { letter });
    }
}

/// Starts a job twice with one key. Both callers wait for its result, and the second may cancel it.
async fn start_job(run: &Arc<Run>, caller: &Caller, from: Option<SiloId>, to: usize, limit: Duration) {
    run.count(Feature::Handle);
    let id = run.report(Event::Posted { author: Author::Outside, to, is_job: true });
    let start_and_wait = async |caller: &Caller, from: Option<SiloId>, cancels: bool| {
        let pending = PendingCall::new(run, to, from);
        let starting = jobs::start(caller, letter(run, id, to, true)).idempotency_key(id.to_string());
        let Ok(job) = starting.timeout(limit).await else { return };
        if run.ask(|model| model.ledger().letters[&id].id) != Some(job.id().message()) {
            run.fail("a handle names the one job of its key", format!("letter {id} is not {}", job.id()));
        }
        if cancels {
            tokio::time::sleep(up_to(millis(pick(&[100, 1_000, 4_000, 12_000])))).await;
            cancel(run.clone(), id).await;
        }
        let result = job.result(None).await;
        let is_outcome = result
            .as_ref()
            .err()
            .is_none_or(|error| JobError::of(error).is_some() || Declined::of(error).is_some());
        let has_left = from.is_some_and(|silo| run.ask(|model| model.silo(silo).is_leaving));
        if pending.is_heard() && (is_outcome || !has_left) {
            run.report(Event::JobAnswered { letter: id, result });
        }
    };
    let cancels = run.plan().has(Feature::CancelByHandle) && fastrand::bool();
    tokio::join!(start_and_wait(caller, from, false), start_and_wait(run.client(), None, cancels));
}

async fn enqueue(run: &Arc<Run>, caller: &Caller, from: Option<SiloId>, to: usize, limit: Duration) {
    run.count(Feature::MessageFromOutside);
    let odds = if run.plan().has(Feature::Flow) { 2 } else { 4 };
    let (pending, is_job) = (PendingCall::new(run, to, from), run.plan().has(Feature::Job) && one_in(odds));
    let id = run.report(Event::Posted { author: Author::Outside, to, is_job });
    let sending = messages::enqueue(caller, letter(run, id, to, is_job)).timeout(limit);
    let has_own_key = !run.plan().has(Feature::MadeKey) || fastrand::bool();
    let result = if has_own_key { sending.idempotency_key(id.to_string()) } else { sending }.await;
    if pending.is_heard() {
        run.report(Event::Enqueued { letter: id, result });
    }
}

/// Sends one actor many messages that keep failing, and a good one when their repetitions have begun.
pub(crate) async fn flood(run: Arc<Run>, client: Caller) {
    run.count(Feature::Flood);
    let to = fastrand::usize(..run.plan().actors);
    let send = async |_| {
        let letter = run.report(Event::Posted { author: Author::Outside, to, is_job: false });
        let sending = messages::enqueue(&client, Journal::to(to.to_string()).keep_failing(label::of(letter)));
        let result = sending.timeout(millis(5_000)).idempotency_key(letter.to_string()).await;
        run.report(Event::Enqueued { letter, result });
    };
    join_all((0..FLOOD).map(send)).await;
    tokio::time::sleep(millis(2_000)).await;
    enqueue(&run, &client, None, to, millis(5_000)).await;
}

/// Makes the condition of a wait true after some time, and again whenever that is lost before the wait has ended.
pub(crate) fn signal(run: &Arc<Run>, at: StepAt, after: Duration) {
    let run = run.clone();
    tokio::spawn(async move {
        let is_open = |model: &Model| {
            model.journals().step(&at).outcome.is_none()
                && model.ledger().letters[&at.letter].departure.is_none()
        };
        // Each change of the state puts the suspension off. Some actors never rest, so this follows it only twice.
        let began = (Instant::now(), run.ask(Model::time));
        for _ in 0..3 {
            let tested = run.ask(|model| model.journals().step(&at).tested).unwrap_or(began.1);
            tokio::time::sleep_until(began.0 + (tested + after).saturating_sub(began.1)).await;
        }
        while run.ask(is_open) {
            if run.ask(|model| model.journals().step(&at).met_since.is_none()) {
                let steps = vec![Step::Now(Action::Signal { letter: at.letter, path: at.path.clone() })];
                drop(turn(&run, run.client(), None, at.actor, steps, millis(5_000)).await);
            }
            tokio::time::sleep(millis(1_500)).await;
        }
    });
}

/// Deletes an actor by a turn during which its reminder becomes due, and repeats that call if it can have a key.
pub(crate) async fn close(run: &Arc<Run>, client: &Caller, actor: usize) {
    let remind = Action::Remind { name: "last".to_owned(), millis: 200, repeats: false };
    let first = if run.plan().has(Feature::Reminder) { remind } else { Action::Add };
    let prepared = turn(run, client, None, actor, vec![Step::Now(first)], PATIENCE).await;
    if prepared.is_err() || run.ask(|model| model.actor(actor).stored.state.is_none()) {
        return;
    }
    run.count(Situation::Closing);
    run.report(Event::Closing { actor });
    let steps = vec![Step::Sleep { millis: 500 }, Step::Now(Action::Delete)];
    if run.plan().has(Feature::GivenKey) {
        let key = run.report(Event::NewKey { is_made: false });
        let journal =
            Journal::at(client, actor.to_string()).timeout(PATIENCE).idempotency_key(key.to_string());
        for _ in 0..2 {
            let result = journal.keyed(key, Some(steps.clone())).await;
            run.report(Event::Answered { key, result, is_patient: true });
        }
    } else {
        drop(turn(run, client, None, actor, steps, PATIENCE).await);
    }
    tokio::time::sleep(millis(3_000)).await;
}

/// Makes a call with a key that Quark makes, or two with a given one.
async fn with_key(
    run: &Arc<Run>,
    caller: &Caller,
    from: Option<SiloId>,
    actor: usize,
    feature: Feature,
    limit: Duration,
) {
    run.count(feature);
    let (is_made, is_patient) = (feature == Feature::MadeKey, from.is_none());
    let (pending, key) = (PendingCall::new(run, actor, from), run.report(Event::NewKey { is_made }));
    let journal = Journal::at(caller, actor.to_string()).timeout(if is_patient { PATIENCE } else { limit });
    let journal = if is_made { journal.retry() } else { journal.idempotency_key(key.to_string()) };
    let call = async |delay| {
        tokio::time::sleep(delay).await;
        let result = journal
            .keyed(key, None)
            .await
            .or_else(|error| Declined::of(&error).map(|it| it.turn).ok_or(error));
        if result.is_ok() && run.ask(|model| model.ledger().keys[&key].answer.is_some()) {
            run.count(Situation::RememberedAnswer);
        }
        if pending.is_heard() {
            run.report(Event::Answered { key, result, is_patient });
        }
    };
    if is_made {
        call(Duration::ZERO).await;
    } else {
        tokio::join!(call(Duration::ZERO), call(millis(pick(&[0, 30, 1_000]))));
    }
}

pub(crate) async fn turn(
    run: &Arc<Run>,
    caller: &Caller,
    from: Option<SiloId>,
    actor: usize,
    steps: Vec<Step>,
    limit: Duration,
) -> Result<Reply> {
    let pending = PendingCall::new(run, actor, from);
    let result = Journal::at(caller, actor.to_string()).timeout(limit).follow(pending.id, steps).await;
    pending.end(result)
}

/// A call, or a request for a turn. If it is dropped without a result, its outcome is unknown.
pub(crate) struct PendingCall {
    run: Arc<Run>,
    id: CallId,
    actor: usize,
    from: Option<SiloId>,
    result: Option<Result<()>>,
}

impl PendingCall {
    fn new(run: &Arc<Run>, actor: usize, from: Option<SiloId>) -> Self {
        Self::begin(run, actor, from, false)
    }

    pub(crate) fn for_turn(run: &Arc<Run>, actor: usize, silo: SiloId) -> Self {
        Self::begin(run, actor, Some(silo), true)
    }

    fn begin(run: &Arc<Run>, actor: usize, from: Option<SiloId>, is_for_turn: bool) -> Self {
        let id = run.report(Event::Called { actor, from, is_for_turn });
        Self { run: run.clone(), id, actor, from, result: None }
    }

    pub(crate) fn id(&self) -> CallId {
        self.id
    }

    pub(crate) fn end(self, result: Result<Reply>) -> Result<Reply> {
        if let Ok(reply) = &result {
            self.show(reply);
        }
        self.report(result.as_ref().map(drop).map_err(Clone::clone));
        result
    }

    /// The tasks of a silo that was dropped run on, but in a killed process nobody would hear anything.
    fn is_heard(&self) -> bool {
        self.from.is_none_or(|silo| !self.run.ask(|model| model.silo(silo).is_gone))
    }

    fn show(&self, reply: &Reply) {
        if reply.state.token != 0 {
            self.run.count(Feature::Token);
        }
        if self.is_heard() {
            self.run.report(Event::Shown {
                actor: self.actor,
                object: reply.object,
                state: reply.state.clone(),
            });
        }
    }

    fn report(mut self, result: Result<()>) {
        match &result {
            Ok(()) if self.run.plan().save_every.is_some() => self.run.count(Feature::SaveEvery),
            Ok(()) if self.run.plan().has(Feature::OverlapSaves) => self.run.count(Feature::OverlapSaves),
            Err(error) if error.message().contains("earlier turn whose save failed") => {
                self.run.count(Situation::FailedDependent);
            }
            Err(error) if error.kind() == ErrorKind::Conflict => self.run.count(Situation::Conflict),
            _ => {}
        }
        self.result = self.is_heard().then_some(result);
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        let unheard =
            || Err(Error::new(ErrorKind::Cancelled, "nobody waits").with_delivered(Delivered::Unknown));
        self.run.report(Event::Replied { call: self.id, result: self.result.take().unwrap_or_else(unheard) });
    }
}
