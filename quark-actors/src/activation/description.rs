//! Describes an actor for inspection tools.

use serde::Serialize;

use super::Activation;
use crate::host::Host;
use crate::lifecycle::Phase;

#[derive(Serialize)]
struct Description {
    /// `starting`, `idle`, `in a turn` or `ending`.
    phase: &'static str,
    /// The time since activation, in seconds.
    age: f64,
    /// The duration of the running turn, activation or deactivation, in seconds; `None` while idle.
    turn: Option<f64>,
    /// The time since the last call, in seconds; `None` unless idle.
    idle: Option<f64>,
    /// The number of queued requests.
    waiting: usize,
    /// The encoded size of its state, in bytes; `None` if it has none.
    state: Option<usize>,
}

impl<H: Host> Activation<H> {
    /// Returns a JSON object; `None` if the actor is not live.
    pub(crate) fn describe(&self) -> Option<String> {
        let state = self.lock();
        let phase = match state.lifecycle.phase() {
            Phase::Absent => return None,
            Phase::Starting => "starting",
            Phase::Idle => "idle",
            Phase::Turn => "in a turn",
            Phase::Ending => "ending",
        };
        let (now, is_idle) = (self.actor_type.elapsed(), state.lifecycle.phase() == Phase::Idle);
        let began =
            if state.lifecycle.phase() == Phase::Starting { state.turn_began } else { state.activated_at };
        let since_last_call = || self.actor_type.now().saturating_sub(state.last_used).as_secs_f64();
        let description = Description {
            phase,
            age: now.saturating_sub(began).as_secs_f64(),
            turn: (!is_idle).then(|| now.saturating_sub(state.turn_began).as_secs_f64()),
            idle: is_idle.then(since_last_call),
            waiting: state.lifecycle.waiting(),
            state: state.writer.state().map(|stored| stored.data.len()),
        };
        drop(state);
        serde_json::to_string(&description).ok()
    }
}
