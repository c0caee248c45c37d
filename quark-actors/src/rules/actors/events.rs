//! What an [`Actor`](super::Actor) is told with each event, and what it asks for in return.

use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{EarlyAnswer, RequestScope};
use quark_core::{Error, Request, Result, Text};
use smallvec::SmallVec;

use super::{EndReason, Origin};
use crate::persist::options::Options;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::{self, Draft, Policy, StoredState};
use crate::rules::runs::Purpose;

/// Cancels a running assignment.
pub(crate) type Cancel = Box<dyn FnOnce() + Send>;
/// Gets the result of a write.
pub(crate) type Answer = Box<dyn FnOnce(Result<bool>) + Send>;

/// The right of this silo to start an actor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    Missing,
    Held,
    /// Held, but an earlier owner may still run the actor.
    Contested,
}

/// The surroundings of one event. `O` is the host's object, `T` an interleaved method that waits for a turn.
pub(crate) struct Context<'a, O, T> {
    pub(crate) options: &'a Options,
    pub(crate) record: persist::Context<'a>,
    /// The time on the type's clock, which tests can move.
    pub(crate) now: Duration,
    /// The time on the system's clock, for the timeouts of assignments.
    pub(crate) elapsed: Duration,
    pub(crate) right: &'a dyn Fn() -> Right,
    /// The host may be unable to end a turn, so the actor must be able to answer in its place.
    pub(crate) answers_early: bool,
    /// The turns of calls may overlap, as those of messages do.
    pub(crate) overlap_saves: bool,
    pub(crate) actions: Actions<O, T>,
}

pub(crate) type Actions<O, T> = SmallVec<Action<O, T>, 2>;

/// An entry of a mailbox.
pub(crate) enum Entry<T> {
    Request(Request, Purpose),
    Ticket(Box<Ticket<T>>),
    /// The timer of a method is due.
    Tick(Text),
}

impl<T> Entry<T> {
    /// Returns the turns that wait for this entry.
    pub(crate) fn chain(&self) -> &str {
        match self {
            Self::Request(request, _) => &request.envelope().chain,
            Self::Ticket(ticket) => &ticket.chain,
            Self::Tick(_) => "",
        }
    }

    pub(crate) fn request(&self) -> Option<&Request> {
        if let Self::Request(request, _) = self { Some(request) } else { None }
    }

    pub(crate) fn purpose(&self) -> Option<&Purpose> {
        if let Self::Request(_, purpose) = self { Some(purpose) } else { None }
    }

    /// Returns true for a message or a job.
    pub(crate) fn is_stored(&self) -> bool {
        matches!(self, Self::Request(_, purpose) if purpose.is_stored())
    }

    /// Returns true for a message or a job that has been tried before.
    pub(super) fn is_retry(&self) -> bool {
        self.is_stored() && self.purpose().and_then(Purpose::operation).is_some_and(|it| it.attempt > 1)
    }

    pub(super) fn is_tick(&self) -> bool {
        matches!(self, Self::Tick(_))
    }
}

/// An interleaved method's request for a turn.
pub(crate) struct Ticket<T> {
    pub(crate) claim: Claim,
    pub(crate) chain: Text,
    pub(crate) is_of_job: bool,
    pub(crate) method: T,
}

/// The life of the actor in which an interleaved method has begun.
#[derive(Clone, Copy)]
pub(crate) struct Claim {
    /// The [number](Origin::number) of its object.
    pub(crate) origin: u64,
    /// The method has seen a stored state.
    pub(crate) has_state: bool,
}

/// A unit of work for a host.
pub(crate) struct Assignment<O, T> {
    /// Names the assignment in its events. For an interleaved method, the [number](Origin::number) of its object.
    pub(crate) number: u64,
    pub(crate) duty: Duty<T>,
    pub(crate) object: Option<O>,
    /// The state as last stored or, for a turn, as the last one has left it.
    pub(crate) state: Option<StoredState>,
}

pub(crate) enum Duty<T> {
    Start(Box<RequestScope>),
    Turn(Request, Purpose),
    Interleaved(Request, Purpose),
    /// The turn of an interleaved method. It is a loan if the method's object is not the actor's.
    Granted {
        ticket: Box<Ticket<T>>,
        is_loan: bool,
    },
    Tick(Text),
    End(EndReason),
}

/// What an assignment that has succeeded leaves to store.
#[derive(Default)]
pub(crate) struct Success {
    /// `None` if the state has not changed.
    pub(crate) state: Option<StoredState>,
    pub(crate) changes: TurnChanges,
}

impl Success {
    /// Gives a state the schema of its type.
    pub(crate) fn new(policy: &Policy, state: Option<Bytes>, changes: TurnChanges) -> Self {
        Self { state: state.map(|data| policy.state(data)), changes }
    }
}

/// A turn that did not succeed.
#[derive(Debug)]
pub struct Failure {
    /// The error to send to the caller.
    pub error: Error,
    /// The state of the live object differs from the stored one.
    pub changed: bool,
    /// The program refused the request on purpose, which does not count as a failure.
    pub is_refusal: bool,
}

impl Failure {
    /// Creates a failure.
    #[must_use]
    pub fn new(error: Error, changed: bool) -> Self {
        Self { error, changed, is_refusal: false }
    }

    /// Creates a refusal, after which the live state equals the stored one.
    #[must_use]
    pub fn refusal(error: Error) -> Self {
        Self { error, changed: false, is_refusal: true }
    }

    /// Returns true for what an operation counts as a refusal: not arguments that do not fit, or the error of a nested call.
    pub(crate) fn is_on_purpose(&self) -> bool {
        self.is_refusal
            && self.error.kind() == quark_core::ErrorKind::HandlerFailed
            && self.error.inner().is_none()
            && self.error.retry_advice().is_none()
    }
}

/// What an actor takes to its next owner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Luggage {
    pub(crate) state: Option<StoredState>,
    pub(crate) survivors: Vec<Origin>,
}

/// Something to do after an event, in order and without the actor's lock.
pub(crate) enum Action<O, T> {
    Run(Assignment<O, T>),
    Answer(Answer, Result<bool>),
    /// Anything that is not part of an ordinary turn; boxed, because actions are moved several times.
    Rare(Box<RareAction<O, T>>),
}

pub(crate) enum RareAction<O, T> {
    Read,
    Commit(Draft),
    Refuse(Vec<Entry<T>>, Error),
    /// The entries must find the actor on another silo.
    GiveBack(Vec<Entry<T>>),
    /// Entries wait for the right to start the actor.
    AwaitRight,
    Cancel(Cancel),
    AnswerEarly(EarlyAnswer, Error),
    /// Dropping an object may run the program's code.
    Drop(O),
    /// Leave the actor to the silo that has won a conflict.
    Concede(Text),
    /// The object with this number has ended before its interleaved methods.
    Orphaned(u64),
    /// The interleaved methods that run get no further turn, and see no further state.
    MayBeDeleted,
    /// An assignment was given up although it still runs (1), or such an assignment has ended (-1).
    Stuck(isize),
    /// A turn has failed, which concerns the supervisor.
    Failed(Error),
    Report(Report),
}

/// An event for the log, the metrics or the health.
pub(crate) enum Report {
    Started(Duration, Option<Error>),
    Ended(EndReason),
    TimedOut(Error),
    /// With the name of the method.
    TurnFailed(Text, Error),
    LastChangeNotStored(Error),
    ChangesLost(Error),
    SetBack,
}

impl<O, T> Context<'_, O, T> {
    /// Returns true if the event has begun an assignment.
    pub(crate) fn has_assignment(&self) -> bool {
        self.actions.iter().any(|action| matches!(action, Action::Run(_)))
    }

    pub(super) fn ask(&mut self, action: RareAction<O, T>) {
        self.actions.push(Action::Rare(Box::new(action)));
    }

    pub(super) fn report(&mut self, report: Report) {
        self.ask(RareAction::Report(report));
    }

    pub(crate) fn refuse(&mut self, entries: Vec<Entry<T>>, error: impl FnOnce(&Self) -> Error) {
        if !entries.is_empty() {
            self.ask(RareAction::Refuse(entries, error(self)));
        }
    }

    pub(crate) fn give_back(&mut self, entries: Vec<Entry<T>>) {
        if !entries.is_empty() {
            self.ask(RareAction::GiveBack(entries));
        }
    }

    /// Returns an error about this actor, whose name precedes `problem`.
    pub(super) fn error(&self, kind: quark_core::ErrorKind, problem: &str) -> Error {
        Error::new(kind, format!("{} {problem}", self.record.name()))
    }
}
