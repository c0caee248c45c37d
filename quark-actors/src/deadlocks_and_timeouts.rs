//! Monitors actors with queued requests: breaks deadlocks and enforces turn timeouts.
//!
//! A reentrant request is detected by its call chain and refused at once. Two turns that call each other's actors share no
//! chain, so each actor asks the other whether its call is queued there.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{Turn, set_actor_problem};
use quark_core::{Error, ErrorKind, Request, Result, Text};

use crate::activation::{Activation, ActivationState, MailboxEntry};
use crate::actor_type::Type;
use crate::host::Host;
use crate::lifecycle::{EndReason, Phase};

/// The deadlock probe: asks an actor whether a request from a given turn is in its mailbox.
pub(crate) const WAITS: &str = "quark.waits";
/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The turn duration after which deadlock detection starts.
const DEADLOCK_CHECK_AFTER: Duration = Duration::from_millis(100);

/// Grace period for the host to end a timed-out turn before the watchdog aborts it.
const GRACE: Duration = Duration::from_secs(5);
/// Turns longer than this are reported in the silo's health, if a request or a handover waits for them.
const SLOW_TURN: Duration = Duration::from_secs(30);

impl<H: Host> Activation<H> {
    /// # Errors
    /// `REENTRANT` if the request comes from a turn of this actor, and would wait for that turn's end.
    pub(crate) fn check_chain(
        &self,
        state: &ActivationState<H>,
        request: &Request,
        runs_interleaved: bool,
    ) -> Result<()> {
        let chain = &request.envelope().chain;
        if !chain.is_empty() && !runs_interleaved && state.lifecycle.phase() != Phase::Absent {
            let mut turns =
                Turn::parse_chain(chain).skip_while(|turn| !self.is_running(state, turn)).peekable();
            if turns.peek().is_some() {
                let names = turns.map(|turn| format!("{}/{}", turn.actor_type, turn.actor_id));
                let names =
                    names.chain([format!("{}/{}", self.actor_type().name, self.id())]).collect::<Vec<_>>();
                return Err(cycle(&names));
            }
        }
        if !chain.is_empty()
            && state.lifecycle.phase() == Phase::Absent
            && !self.actor_type().handover.may_start(self.ring_key())
        {
            let is_this =
                |turn: &Turn| turn.actor_type == self.actor_type().name && turn.actor_id == *self.id();
            if Turn::parse_chain(chain).any(|turn| is_this(&turn)) {
                let message = format!(
                    "{}/{} moves here when its turn ends, which waits for this call",
                    self.actor_type().name,
                    self.id()
                );
                return Err(Error::new(ErrorKind::Reentrant, message));
            }
        }
        Ok(())
    }

    /// Returns true if `turn` is this actor's running activation, turn or deactivation.
    fn is_running(&self, state: &ActivationState<H>, turn: &Turn) -> bool {
        turn.number == state.turn
            && turn.actor_id == *self.id()
            && turn.actor_type == self.actor_type().name
            && matches!(state.lifecycle.phase(), Phase::Starting | Phase::Turn | Phase::Ending)
    }

    /// Cancels a timed-out turn, activation or deactivation. If that is impossible, abandons its object.
    pub(crate) fn abort_step(self: &Arc<Self>, number: u64) {
        let mut state = self.lock();
        // The turn may have ended meanwhile.
        if state.turn != number || matches!(state.lifecycle.phase(), Phase::Absent | Phase::Idle) {
            return;
        }
        if let Some(cancel) = state.cancel.take() {
            drop(state);
            return cancel();
        }
        if state.lifecycle.phase() == Phase::Turn {
            self.actor_type().metrics.ended(EndReason::Failed);
        }
        self.cancel_timers(&mut state);
        (state.generation, state.is_tick, state.reminder) = (state.generation + 1, false, None);
        let (object, work_guard) = (state.object.take(), std::mem::take(&mut state.work_guard));
        let refused = match state.lifecycle.phase() {
            Phase::Starting => state.lifecycle.start_failed(self.actor_type().now(), false),
            _ => {
                state.lifecycle.ended();
                state.lifecycle.remove(|waiting| !matches!(waiting, MailboxEntry::Request(_)))
            }
        };
        state.release_bytes(&refused);
        self.close(state);
        drop((object, work_guard));
        let message = format!("{}/{} took too long and was given up", self.actor_type().name, self.id());
        self.refuse(refused, &Error::new(ErrorKind::ActivationFailed, message));
    }

    /// Aborts the running step at the silo's shutdown deadline.
    pub(crate) fn abort_current_step(self: &Arc<Self>) {
        let number = self.lock().turn;
        self.abort_step(number);
    }
}

/// The error for a request that would wait for itself.
fn cycle(names: &[String]) -> Error {
    Error::new(ErrorKind::Reentrant, format!("the actors wait for each other: {}", names.join(" -> ")))
}

/// The actors whose running turn holds up a request or a handover.
pub(crate) struct WatchList<H: Host>(Mutex<Vec<Arc<Activation<H>>>>);

impl<H: Host> Default for WatchList<H> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<H: Host> WatchList<H> {
    pub(crate) fn push(&self, activation: Arc<Activation<H>>) {
        self.0.lock().expect("no panic while locked").push(activation);
    }

    /// Returns the actor with the longest queue, and that queue's length.
    pub(crate) fn longest(&self) -> Option<(Text, usize)> {
        let all = self.0.lock().expect("no panic while locked").clone();
        let waiting = all.into_iter().map(|activation| {
            let waiting = activation.lock().lifecycle.waiting();
            (activation.id().clone(), waiting)
        });
        waiting.filter(|(_, waiting)| *waiting > 0).max_by_key(|(_, waiting)| *waiting)
    }

    pub(crate) fn clear(&self) {
        self.0.lock().expect("no panic while locked").clear();
    }

    fn take(&self) -> Vec<Arc<Activation<H>>> {
        std::mem::take(&mut *self.0.lock().expect("no panic while locked"))
    }
}

/// Checks the monitored actors periodically and updates the silo's health, until the type is dropped.
pub(crate) async fn run_watchdog<H: Host>(actor_type: Weak<Type<H>>) {
    let mut reported = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(this) = actor_type.upgrade() else { return };
        let mut long = None;
        for activation in this.watch_list.take() {
            let took = check_actor(&this, activation.clone());
            if took >= SLOW_TURN && long.is_none() {
                long = Some(format!(
                    "{}/{} keeps others waiting with a turn of over 30 s",
                    this.name,
                    activation.id()
                ));
            }
        }
        let problem = this.store_health.problem().or(long);
        if let Some(caller) = this.caller.get().filter(|_| problem != reported) {
            reported.clone_from(&problem);
            set_actor_problem(caller, &this.name, problem);
        }
    }
}

/// Checks a turn for timeout and deadlock. Returns its duration; zero if no request or handover waits for it.
fn check_actor<H: Host>(actor_type: &Arc<Type<H>>, activation: Arc<Activation<H>>) -> Duration {
    let mut state = activation.lock();
    let is_awaited = state.lifecycle.waiting() > 0 || state.lifecycle.leaves();
    if matches!(state.lifecycle.phase(), Phase::Absent | Phase::Idle) || !is_awaited {
        state.is_watched = false;
        return Duration::ZERO;
    }
    let (number, took) = (state.turn, actor_type.elapsed().saturating_sub(state.turn_began));
    let is_due =
        took >= DEADLOCK_CHECK_AFTER && (took.as_millis() / CHECK_INTERVAL.as_millis()).is_power_of_two();
    let chains: Vec<Text> = match is_due {
        true => state.lifecycle.queue().filter_map(chain_of).map(Text::clone).collect(),
        false => Vec::new(),
    };
    let limit = match state.lifecycle.phase() {
        Phase::Turn => actor_type.options.turn_timeout,
        _ => actor_type.options.start_timeout,
    };
    drop(state);
    if took >= limit + GRACE {
        tracing::warn!(target: quark_core::HANDLER, actor_type = %actor_type.name, actor_id = %activation.id(), ?took, "a turn takes too long and is ended");
        activation.abort_step(number);
    }
    for chain in chains {
        tokio::spawn(break_deadlock(actor_type.clone(), activation.clone(), activation.turn(number), chain));
    }
    actor_type.watch_list.push(activation);
    took
}

fn chain_of<H: Host>(waiting: &MailboxEntry<H>) -> Option<&Text> {
    match waiting {
        MailboxEntry::Request(request) => Some(&request.envelope().chain).filter(|chain| !chain.is_empty()),
        MailboxEntry::Ticket(..) | MailboxEntry::Tick(..) => None,
    }
}

/// Refuses the requests with this chain that wait behind `running`, if that turn itself waits for one of the chain's actors.
async fn break_deadlock<H: Host>(
    actor_type: Arc<Type<H>>,
    activation: Arc<Activation<H>>,
    running: Turn,
    chain: Text,
) {
    let Some(caller) = actor_type.caller.get() else { return };
    for turn in Turn::parse_chain(&chain).rev() {
        // Of two turns in a cycle, only the one with the higher number has its call refused.
        if turn.number < running.number {
            continue;
        }
        let actor = (turn.actor_type.clone(), turn.actor_id.clone());
        let probe = caller.call(actor, WAITS, running.to_string()).timeout(Duration::from_secs(1));
        if !matches!(probe.await.as_deref(), Ok(b"yes")) {
            continue;
        }
        let mut state = activation.lock();
        if state.turn != running.number {
            return;
        }
        let refused = state.lifecycle.remove(|waiting| chain_of(waiting).is_some_and(|its| *its == chain));
        state.release_bytes(&refused);
        drop(state);
        let names = [&turn, &running, &turn].map(|turn| format!("{}/{}", turn.actor_type, turn.actor_id));
        activation.refuse(refused, &cycle(&names));
        return;
    }
}

/// Answers [`WAITS`]: `yes` if a request from the turn in `payload` is in this actor's mailbox.
pub(crate) fn answer<H: Host>(activation: Option<&Arc<Activation<H>>>, payload: &Bytes) -> &'static str {
    let line = String::from_utf8_lossy(payload);
    let waits = activation.is_some_and(|activation| {
        let state = activation.lock();
        let waits = |waiting: &MailboxEntry<H>| chain_of(waiting).is_some_and(|chain| chain.contains(&*line));
        // A request stays queued after its caller has given up, but no longer counts.
        let is_awaited = |waiting: &MailboxEntry<H>| match waiting {
            MailboxEntry::Request(request) => !request.is_abandoned(),
            MailboxEntry::Ticket(..) | MailboxEntry::Tick(..) => true,
        };
        state.lifecycle.queue().any(|waiting| waits(waiting) && is_awaited(waiting))
    });
    if waits { "yes" } else { "" }
}
