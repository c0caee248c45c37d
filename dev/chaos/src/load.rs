//! The calls that a program makes: bursts to one actor after another, at a fixed rate, without waiting for
//! the results.
//!
//! Most calls to handlers are small. Some are one-way, large, cancelled midway, failed by the handler, or handled
//! slowly. `actors.rs` plans the calls to actors.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quark_core::{Caller, Envelope};

use crate::bank;
use crate::node::ACTOR_TYPE;
use crate::record::{Record, now};

/// The number of actor ids in runs with handlers.
pub(crate) const ACTORS: u32 = 60;
/// The number of calls in a burst to one actor. Bursts put the ordering of calls to the test.
const BURST: usize = 4;

/// A sliding choice has this many actors, and moves on by one in this many milliseconds.
const WINDOW: u32 = 40;
const WINDOW_STEP: u64 = 2_000;
/// The number of actors in a wave.
const WAVE: u32 = 20;

/// The actors that are called, out of this many: `a0`, `a1`, …
#[derive(Clone, Copy)]
pub(crate) enum Targets {
    All(u32),
    /// A few at a time, the same in all processes. So calls meet, and yet no state grows for the whole run, which would make
    /// each turn slower than the last.
    Sliding(u32),
    /// Slides too, but a burst calls many actors at once, each one time. So the commits of a silo meet.
    Waves(u32),
}

impl Targets {
    /// Returns the actor of each call of a burst.
    fn burst(self) -> Vec<u32> {
        let first = (now() / WINDOW_STEP) as u32;
        match self {
            Self::All(actors) => vec![fastrand::u32(..actors); BURST],
            Self::Sliding(actors) => vec![(first + fastrand::u32(..WINDOW)) % actors; BURST],
            Self::Waves(actors) => (first..first + WAVE).map(|place| place % actors).collect(),
        }
    }
}

/// The calls of one process.
pub(crate) struct Load {
    caller: Caller,
    record: Arc<Record>,
    /// `id:life`
    who: String,
    targets: Targets,
    plan: Plan,
    stopped: AtomicBool,
    made: AtomicU64,
    succeeded: AtomicU64,
    failed: AtomicU64,
}

/// Plans the call with this id.
pub(crate) type Plan = Box<dyn Fn(&str) -> PlannedCall + Send + Sync>;

/// A call that is about to be made.
pub(crate) struct PlannedCall {
    pub(crate) payload: Vec<u8>,
    /// The size that the reply must report.
    pub(crate) size: usize,
    pub(crate) timeout: Duration,
    pub(crate) mode: CallMode,
}

/// Plans calls that their mode makes from their ids alone.
pub(crate) fn by_id(mode: CallMode, timeout: Duration) -> Plan {
    Box::new(move |_| PlannedCall { payload: Vec::new(), size: 0, timeout, mode })
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallMode {
    OneWay,
    Cancelled,
    Method(&'static str),
    Append { actor_type: &'static str },
    Transfer,
}

impl Load {
    /// Creates a load. `who` is the `id:life` of the process.
    pub(crate) fn new(
        caller: Caller,
        record: Arc<Record>,
        who: String,
        targets: Targets,
        plan: Plan,
    ) -> Arc<Self> {
        Arc::new(Self {
            caller,
            record,
            who,
            targets,
            plan,
            stopped: AtomicBool::default(),
            made: AtomicU64::default(),
            succeeded: AtomicU64::default(),
            failed: AtomicU64::default(),
        })
    }

    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Makes `rate` calls per second.
    pub(crate) async fn call_until_stopped(self: Arc<Self>, rate: f64) {
        let mut bursts =
            tokio::time::interval(Duration::from_secs_f64(self.targets.burst().len() as f64 / rate));
        bursts.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut numbers = HashMap::<u32, u32>::new();
        while !self.stopped.load(Ordering::Acquire) {
            bursts.tick().await;
            for place in self.targets.burst() {
                let actor = format!("a{place}");
                let number = numbers.entry(place).or_default();
                *number += 1;
                self.make(&actor, format!("{}:{actor}:{number}", self.who));
            }
        }
    }

    /// Waits until all calls have ended.
    pub(crate) async fn all_ended(&self) {
        let mut look = tokio::time::interval(Duration::from_millis(20));
        while self.made.load(Ordering::Acquire) > self.ended() {
            look.tick().await;
        }
    }

    /// The numbers of successful and failed calls.
    pub(crate) fn summary(&self) -> String {
        format!("{} {}", self.succeeded.load(Ordering::Acquire), self.failed.load(Ordering::Acquire))
    }

    fn ended(&self) -> u64 {
        self.succeeded.load(Ordering::Acquire) + self.failed.load(Ordering::Acquire)
    }

    fn make(self: &Arc<Self>, actor: &str, id: String) {
        let PlannedCall { payload, size, timeout, mode } = (self.plan)(&id);
        let kind = if mode == CallMode::OneWay { "notify" } else { "call" };
        let view = self.caller.view_version();
        self.record.write(&format!("begin {id} {kind} {} {size} {} {view}", timeout.as_millis(), now()));
        self.made.fetch_add(1, Ordering::AcqRel);
        let (actor_type, method) = match mode {
            CallMode::Method(method) => (ACTOR_TYPE, method),
            CallMode::Append { actor_type } => (actor_type, "append"),
            CallMode::OneWay | CallMode::Cancelled => (ACTOR_TYPE, "echo"),
            CallMode::Transfer => return drop(tokio::spawn(self.clone().transfer(id))),
        };
        let load = self.clone();
        if mode == CallMode::OneWay {
            let sent =
                self.caller.notify((actor_type, actor), method, payload).timeout(timeout).into_future();
            tokio::spawn(async move { load.ended_with(&id, sent.await.map(|()| "-".to_owned())) });
            return;
        }
        let envelope = Envelope::request(actor_type, actor, method, payload);
        let handle = self.caller.call_with(envelope, Some(timeout), move |result| {
            // Actors reply with JSON.
            let text = result.map(|reply| String::from_utf8_lossy(&reply).trim_matches('"').to_owned());
            load.ended_with(&id, text);
        });
        if mode == CallMode::Cancelled {
            let midway = Duration::from_millis(fastrand::u64(0..50));
            tokio::spawn(async move {
                tokio::time::sleep(midway).await;
                handle.cancel();
            });
        }
    }

    async fn transfer(self: Arc<Self>, id: String) {
        if bank::is_repeated(&id) {
            self.record_end(&id, &bank::transfer(&self.caller, &id).await);
        }
        self.ended_with(&id, bank::transfer(&self.caller, &id).await);
    }

    fn ended_with(&self, id: &str, result: quark_core::Result<String>) {
        self.record_end(id, &result);
        let counter = if result.is_ok() { &self.succeeded } else { &self.failed };
        counter.fetch_add(1, Ordering::AcqRel);
    }

    fn record_end(&self, id: &str, result: &quark_core::Result<String>) {
        let (outcome, delivered, reply) = match result {
            Ok(reply) => ("ok", "-", reply.as_str()),
            Err(error) => (error.kind().code(), error.delivered().as_str(), "-"),
        };
        let view = self.caller.view_version();
        self.record.write(&format!("end {id} {outcome} {delivered} {} {view} {reply}", now()));
    }
}

/// Returns the index of the actor and the number in the id of a call.
pub(crate) fn actor_and_number(call: &str) -> (u32, u32) {
    let mut parts = call.rsplit(':').map(|part| part.trim_start_matches('a').parse().ok());
    let (number, actor) = (parts.next().flatten(), parts.next().flatten());
    actor.zip(number).expect("the id of a call ends with its actor and number")
}

/// Plans a call to a handler.
pub(crate) fn handler_call(id: &str) -> PlannedCall {
    let mut size = 64;
    let mode = match fastrand::u8(0..100) {
        0..10 => CallMode::OneWay,
        10..15 => CallMode::Cancelled,
        15..17 => CallMode::Method("fail"),
        17..22 => CallMode::Method("slow"),
        22..24 => {
            size = fastrand::usize(64 * 1024..=1024 * 1024);
            CallMode::Method("echo")
        }
        _ => CallMode::Method("echo"),
    };
    let mut payload = format!("{id} ").into_bytes();
    payload.resize(size.max(payload.len()), b'.');
    PlannedCall {
        size: payload.len(),
        payload,
        timeout: Duration::from_millis(fastrand::u64(1000..=5000)),
        mode,
    }
}
