//! An [`Actor`] at one moment, as inspection tools show it. All times are seconds.

use quark_core::{host, shaped};
use serde::Serialize;

use super::lifecycle::Phase;
use super::{Actor, Context, Entry, TurnKind};
use crate::rules::runs::OperationKind;

/// The maximum number of waiting calls that are listed.
const MAX_WAITING: usize = 10;
/// Stands for the method of a turn that an interleaved method takes.
pub(super) const INTERLEAVED_TURN: &str = "(turn of an interleaved method)";

/// The life of an actor's object.
#[derive(Serialize)]
pub(crate) struct Description {
    /// `starting`, `idle`, `in a turn` or `ending`.
    phase: &'static str,
    /// The time since activation.
    age: f64,
    /// The duration of the running assignment; `None` while idle.
    turn: Option<f64>,
    /// The time since the last call; `None` unless idle.
    idle: Option<f64>,
    /// The number of queued requests.
    waiting: usize,
    /// The encoded size of its state, in bytes; `None` if it has none.
    state: Option<usize>,
}

impl Description {
    /// Returns `None` if the actor has no object.
    pub(crate) fn of<O: Clone, T>(actor: &Actor<O, T>, cx: &Context<'_, O, T>) -> Option<Self> {
        let took = actor.assignment.took(cx.elapsed);
        let (phase, began) = match actor.lifecycle.phase() {
            Phase::Absent => return None,
            Phase::Starting => ("starting", cx.elapsed - took),
            Phase::Idle => ("idle", actor.activated_at),
            Phase::Turn => ("in a turn", actor.activated_at),
            Phase::Ending => ("ending", actor.activated_at),
        };
        Some(Self {
            phase,
            age: cx.elapsed.saturating_sub(began).as_secs_f64(),
            turn: actor.is_in_assignment().then_some(took.as_secs_f64()),
            idle: (!actor.is_in_assignment()).then(|| cx.now.saturating_sub(actor.last_used).as_secs_f64()),
            waiting: actor.lifecycle.waiting(),
            state: actor.writer.state().map(|stored| shaped::data(&stored.data).len()),
        })
    }
}

/// What an actor does, and will do next.
#[derive(Default, Serialize)]
pub(crate) struct Agenda {
    running: Option<Running>,
    /// The number of interleaved methods that run, jobs included.
    interleaved: u32,
    waiting: Vec<Waiting>,
    timers: Vec<Tick>,
}

#[derive(Serialize)]
struct Running {
    /// `start`, `end`, `call`, `message`, `job`, `reminder` or `timer`.
    kind: &'static str,
    /// Empty for a start and an end.
    method: String,
    seconds: f64,
    /// The assignment reads or writes the state, and not the program's code runs.
    waits_for_store: bool,
}

#[derive(Serialize)]
struct Waiting {
    method: String,
    /// Both `None` unless it is a request.
    caller: Option<String>,
    seconds: Option<f64>,
}

#[derive(Serialize)]
struct Tick {
    method: String,
    every: f64,
    due_in: f64,
}

impl Agenda {
    pub(crate) fn of<O: Clone, T>(actor: &Actor<O, T>, cx: &Context<'_, O, T>) -> Self {
        let kind = match (actor.lifecycle.phase(), &actor.kind, actor.operation) {
            (Phase::Absent | Phase::Idle, ..) => None,
            (Phase::Starting, ..) => Some("start"),
            (Phase::Ending, ..) => Some("end"),
            (_, TurnKind::Tick, _) => Some("timer"),
            (_, TurnKind::Reminder(_), _) => Some("reminder"),
            (.., Some(OperationKind::Message)) => Some("message"),
            (.., Some(OperationKind::Job)) => Some("job"),
            _ => Some("call"),
        };
        let running = kind.map(|kind| Running {
            kind,
            method: actor.assignment.method().to_string(),
            seconds: actor.assignment.took(cx.elapsed).as_secs_f64(),
            waits_for_store: !actor.assignment.is_with_host(),
        });
        let timers =
            actor.timers().into_iter().flat_map(super::Timers::list).map(|(method, every, due)| Tick {
                method: method.to_string(),
                every: every.as_secs_f64(),
                due_in: due.saturating_sub(cx.now).as_secs_f64(),
            });
        Self {
            running,
            interleaved: actor.lifecycle.interleaved(),
            waiting: actor.queue().take(MAX_WAITING).map(Waiting::of).collect(),
            timers: timers.collect(),
        }
    }
}

impl Waiting {
    fn of<T>(entry: &Entry<T>) -> Self {
        let method = match entry {
            Entry::Request(request, _) => request.method_name(),
            Entry::Ticket(_) => INTERLEAVED_TURN,
            Entry::Tick(method) => method,
        };
        Self {
            method: method.to_owned(),
            caller: entry.request().map(|request| request.caller().to_string()),
            seconds: entry.request().map(|request| host::waited(request).as_secs_f64()),
        }
    }
}
