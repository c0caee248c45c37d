//! What a host can tell about its running code, and the watch on its event loop.

use std::sync::Mutex;
use std::time::Duration;

use quark_core::host::{self, Activity, ActorWork};
use quark_core::{BoxFuture, Error};
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior};

use crate::persist::type_context::{Stage, TypeContext};

/// The time that a ping may wait before the host is asked what holds it up.
const PATIENCE: Duration = Duration::from_millis(50);
/// A type's methods are named once they have been seen to block the loop for so long within one window. A single import is not.
const BLOCKED_IN_ALL: Duration = Duration::from_millis(500);
const WINDOW: Duration = Duration::from_secs(30);
/// The most that one sighting counts: the whole process may have stood still.
const MAX_PER_SIGHTING: Duration = Duration::from_millis(200);
/// The wait of one ping that degrades the silo's health.
const STALLED: Duration = Duration::from_secs(5);

/// Looks into the code that a host runs. Not a stable interface.
pub trait Insight: Send + Sync {
    /// Returns the stacks of an actor's running methods.
    fn stacks(&self, actor_id: &str) -> BoxFuture<'static, Vec<Stack>>;

    /// Returns true if the type's methods run on an event loop.
    fn has_loop(&self) -> bool;

    /// Has the event loop drop `ping`, after the work that it has now.
    fn ping(&self, ping: oneshot::Sender<()>);

    /// Returns the code that the event loop runs, if that is the same for some hundredths of a second.
    fn blocker(&self) -> BoxFuture<'static, Option<Blocker>>;
}

/// The place of a running method.
#[derive(Debug, Serialize)]
pub struct Stack {
    /// The name of the method.
    pub method: String,
    /// The innermost last.
    pub frames: Vec<String>,
}

/// Code that keeps an event loop from running.
#[derive(Debug)]
pub struct Blocker {
    /// The type, the id and the method, if the code is an actor's.
    pub actor: Option<(String, String, String)>,
    /// The file and the number of the line.
    pub place: String,
    /// The text of the line.
    pub line: String,
}

/// Finds out when the event loop of a type is blocked, and by what.
#[derive(Default)]
pub(crate) struct LoopWatch {
    problem: Mutex<Option<String>>,
}

/// The time for which a type's own methods have blocked the loop in the current window.
pub(crate) struct Account {
    since: Instant,
    blocked: Duration,
}

impl LoopWatch {
    /// The pause between two pings while the type has work.
    pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

    pub(crate) fn account() -> Account {
        Account { since: Instant::now(), blocked: Duration::ZERO }
    }

    /// Returns the problem for the silo's health.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().expect("no panic while locked").clone()
    }

    fn set_problem(&self, problem: Option<String>) {
        *self.problem.lock().expect("no panic while locked") = problem;
    }

    /// Pings the loop, and waits for its answer.
    pub(crate) async fn check(&self, context: &TypeContext, insight: &dyn Insight, account: &mut Account) {
        let (ping, answered) = oneshot::channel();
        insight.ping(ping);
        tokio::select! {
            biased;
            _ = answered => self.set_problem(None),
            () = self.investigate(context, insight, account) => {}
        }
    }

    /// Samples the loop while a ping waits. Ends only with the silo.
    async fn investigate(&self, context: &TypeContext, insight: &dyn Insight, account: &mut Account) {
        let mut ticks = tokio::time::interval_at(Instant::now() + PATIENCE, PATIENCE);
        // Ticks are counted instead of the time, which also passes while the process is suspended.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut waited, mut last_seen, mut blocker) = (Duration::ZERO, Instant::now(), None);
        let mut sample: Option<BoxFuture<'static, Option<Blocker>>> = None;
        while !context.has_reached(Stage::Dropped) {
            tokio::select! {
                found = async { sample.as_mut()?.await }, if sample.is_some() => {
                    let lasted = std::mem::replace(&mut last_seen, Instant::now()).elapsed();
                    found.iter().for_each(|found| account.add(context, found, lasted.min(MAX_PER_SIGHTING)));
                    (sample, blocker) = (None, found);
                }
                _ = ticks.tick() => {
                    waited += PATIENCE;
                    // A loop may also have been stopped for good.
                    if sample.is_none() && (waited <= STALLED || waited.subsec_nanos() == 0) {
                        sample = Some(insight.blocker());
                    }
                    if waited == STALLED {
                        self.set_problem(Some(stalled_by(blocker.as_ref())));
                    }
                }
            }
        }
    }
}

fn stalled_by(blocker: Option<&Blocker>) -> String {
    match blocker {
        Some(Blocker { actor: Some((actor_type, actor_id, method)), place, .. }) => {
            format!("the event loop is blocked by {actor_type}/{actor_id} in its method {method}, at {place}")
        }
        Some(Blocker { place, .. }) => format!("the event loop is blocked at {place}"),
        None => "the event loop is blocked, or far behind".to_owned(),
    }
}

impl Account {
    fn add(&mut self, context: &TypeContext, blocker: &Blocker, lasted: Duration) {
        let own = blocker.actor.as_ref().filter(|(actor_type, ..)| actor_type == context.name());
        let (Some((actor_type, actor_id, method)), Some(caller)) = (own, context.caller()) else { return };
        if self.since.elapsed() >= WINDOW {
            *self = Self { since: Instant::now(), blocked: Duration::ZERO };
        }
        let was_named = self.blocked >= BLOCKED_IN_ALL;
        self.blocked += lasted;
        if self.blocked < BLOCKED_IN_ALL {
            return;
        }
        let Blocker { place, line, .. } = blocker;
        let work = ActorWork::new(Activity::Loop, actor_type, actor_id, method);
        host::report_failure(caller, &work, &Error::from(format!("{place}: {line}")), None, None);
        if !was_named {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, %method, %place,
                "a method blocks the event loop, and with it all other actors; await instead, or make it a `def`");
        }
    }
}
