//! Calls to the simulated actor, which report their results.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::{ActorRef, Caller, Delivered, Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use crate::actor::Journal;
use crate::event::{CallId, Event, ObjectId, SiloId};
use crate::plan::{Feature, Situation, millis, one_in, pick};
use crate::program::{self, Step};
use crate::run::Run;
use crate::state::State;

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
