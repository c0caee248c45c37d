//! Makes observed programs call actors at a fixed rate (open loop), and records the results.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::detect::queries::QueryChannel;
use crate::node::ACTOR_TYPE;
use crate::record::now;

/// The timeout of a call.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A program that calls these actors in turn.
pub(crate) struct Caller {
    pub(crate) channel: QueryChannel,
    pub(crate) actors: Vec<String>,
}

/// A completed call. Timestamps are in milliseconds on the monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The index of its caller.
    pub(crate) caller: usize,
    pub(crate) made_at: u64,
    pub(crate) ended_at: u64,
    pub(crate) ending: Ending,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    AnsweredBy(String),
    Failed(String),
}

/// The calls of a running measurement.
pub(crate) struct Calls {
    log: Rc<CallLog>,
    callers: JoinSet<()>,
}

#[derive(Default)]
struct CallLog {
    stopped: Cell<bool>,
    ended: RefCell<Vec<Call>>,
}

impl Calls {
    /// Starts one call per caller at this interval, until [`end`](Self::end).
    pub(crate) fn begin(callers: Vec<Caller>, every: Duration) -> Self {
        let log = Rc::new(CallLog::default());
        let mut running = JoinSet::new();
        for (number, caller) in callers.into_iter().enumerate() {
            running.spawn_local(keep_calling(log.clone(), number, caller, every));
        }
        Self { log, callers: running }
    }

    /// Returns, for each caller, the timestamp of the first reply from a silo that satisfies `by`. Only calls made at
    /// `since` or later count.
    pub(crate) fn first_answers(&self, since: u64, by: impl Fn(&str) -> bool) -> Vec<Option<u64>> {
        first_answers(&self.log.ended.borrow(), self.callers.len(), since, by)
    }

    /// Returns, for each caller, the result of its last completed call.
    pub(crate) fn last_endings(&self) -> Vec<Option<Ending>> {
        let ended = self.log.ended.borrow();
        let last = |caller| ended.iter().rfind(|call| call.caller == caller);
        (0..self.callers.len()).map(|caller| last(caller).map(|call| call.ending.clone())).collect()
    }

    /// Stops making calls, waits for all results and returns them.
    pub(crate) async fn end(mut self) -> Vec<Call> {
        self.log.stopped.set(true);
        while self.callers.join_next().await.is_some() {}
        self.log.ended.take()
    }
}

async fn keep_calling(log: Rc<CallLog>, number: usize, caller: Caller, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut under_way = JoinSet::new();
    for actor in caller.actors.iter().cycle() {
        ticks.tick().await;
        if log.stopped.get() {
            break;
        }
        while under_way.try_join_next().is_some() {}
        under_way.spawn_local(call(log.clone(), number, caller.channel.clone(), actor.clone()));
    }
    while under_way.join_next().await.is_some() {}
}

async fn call(log: Rc<CallLog>, caller: usize, channel: QueryChannel, actor: String) {
    let made_at = now();
    let asked = channel.ask(format!("call {ACTOR_TYPE} {actor} {}", TIMEOUT.as_millis()));
    let (ended_at, ending) = match asked.answer().await {
        Ok(answer) => (answer.at, Ending::read(&answer.found)),
        Err(error) => (now(), Ending::Failed(error.to_string())),
    };
    log.ended.borrow_mut().push(Call { caller, made_at, ended_at, ending });
}

impl Ending {
    /// Parses the answer of an observed program to `call`.
    fn read(found: &str) -> Self {
        match found.strip_prefix("ok ") {
            Some(by) => Self::AnsweredBy(by.to_owned()),
            None => Self::Failed(found.to_owned()),
        }
    }
}

fn first_answers(ended: &[Call], callers: usize, since: u64, by: impl Fn(&str) -> bool) -> Vec<Option<u64>> {
    let mut first = vec![None; callers];
    for call in ended {
        if call.made_at >= since && matches!(&call.ending, Ending::AnsweredBy(silo) if by(silo)) {
            let first = first[call.caller].get_or_insert(call.ended_at);
            *first = call.ended_at.min(*first);
        }
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_answer_is_the_earliest_by_the_right_silo_to_a_call_made_since() {
        let call = |caller, made_at, ended_at, found| Call {
            caller,
            made_at,
            ended_at,
            ending: Ending::read(found),
        };
        let ended = [
            call(0, 90, 120, "ok b"),
            call(0, 100, 110, "ok a"),
            call(0, 130, 150, "ok b"),
            call(0, 120, 140, "ok b"),
            call(1, 100, 130, "UNREACHABLE no"),
        ];
        assert_eq!(first_answers(&ended, 2, 100, |silo| silo != "a"), [Some(140), None]);
        assert_eq!(first_answers(&ended, 2, 100, |silo| silo == "a"), [Some(110), None]);
    }
}
