//! What actors, their callers, the store and the faults report during a run.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use quark_actors::steps::CurrentStep;
use quark_actors::storage::queues::MessageId;
use quark_actors::{EndReason, Error};

use crate::flows::Flow;
use crate::journals::{JobRecord, StepOutcome, StoredJournal};
use crate::ledger::{Author, KeyId, LetterId, Mail};
use crate::runs::{Ending, RunId, Work};
use crate::shelves::Shelves;
use crate::state::{ChangeId, Contents, State};

/// The position of an event in its run. It identifies what the event begins, and tells which of two things came first.
pub(crate) type Moment = usize;
/// One life of a silo: the moment of [`Event::Joined`].
pub(crate) type SiloId = Moment;
/// The moment of [`Event::Called`].
pub(crate) type CallId = Moment;
/// The moment of [`Event::Began`].
pub(crate) type TurnId = Moment;
/// An object is known by the turn of its `on_activate`.
pub(crate) type ObjectId = TurnId;
/// The moment of [`Event::Offered`].
pub(crate) type OfferId = Moment;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Event {
    Joined {
        name: &'static str,
        schema: u32,
    },
    /// A silo begins to stop.
    Leaves {
        silo: SiloId,
    },
    /// A silo has ended; `is_clean` if it had the time to store everything.
    Gone {
        silo: SiloId,
        is_clean: bool,
    },
    /// From now on, two silos may run one actor. With `is_unnoticed`, they never learn of each other.
    Split {
        is_unnoticed: bool,
    },
    /// The store fails or delays an operation of this silo.
    Troubled {
        silo: SiloId,
        /// The actors of a write; none for a read.
        written: Vec<usize>,
        delay: Duration,
    },
    /// The store fails the commit that would take this letter from its queue.
    SaveFailed {
        letter: LetterId,
    },
    /// A condition of a write does not hold, or it has expired.
    TurnedDown {
        actor: usize,
    },
    ClockJumped,
    SetBack {
        actor: usize,
        to: Contents,
    },
    /// The faults have ended some time ago.
    Calm,
    /// The actor has a state. From now on it gets only a call that deletes it, and repetitions of that.
    Closing {
        actor: usize,
    },
    /// All silos have stopped.
    Finished,

    /// A call is made, or an interleaved method asks for a turn.
    Called {
        actor: usize,
        from: Option<SiloId>,
        is_for_turn: bool,
    },
    Replied {
        call: CallId,
        result: Result<(), Error>,
    },
    /// A reply or a part has shown a state.
    Shown {
        actor: usize,
        object: ObjectId,
        state: State,
    },

    /// A turn or a hook begins with this state.
    Began {
        actor: usize,
        silo: SiloId,
        object: ObjectId,
        cause: Cause,
        state: State,
    },
    /// An interleaved method begins with this copy of the state.
    Looked {
        actor: usize,
        object: ObjectId,
        call: CallId,
        state: State,
    },
    /// The moment is the [`ChangeId`].
    Changed {
        turn: TurnId,
        effect: Effect,
    },
    /// A turn sets or cancels the timer.
    Timed {
        turn: TurnId,
        is_set: bool,
    },
    /// A turn wants its changes stored, by `save()` or by its success.
    Offered {
        turn: TurnId,
        state: State,
        kind: OfferKind,
    },
    /// `save()` has returned.
    Saved {
        offer: OfferId,
        result: Result<(), Error>,
    },
    /// A turn's code has returned, failed or been cancelled.
    Ended {
        turn: TurnId,
    },

    /// A turn refuses on purpose.
    Refused {
        turn: TurnId,
    },

    /// A message or job is written.
    Posted {
        author: Author,
        to: usize,
        is_job: bool,
    },
    /// A job of the type in `threads` is written.
    ThreadPosted,
    /// Its sender outside of actors has got the result.
    Enqueued {
        letter: LetterId,
        result: Result<(), Error>,
    },
    /// The method of a message, a job, a reminder or a call with a key begins. `is_ahead` if it sees unstored changes.
    RunBegan {
        work: Work,
        actor: usize,
        silo: SiloId,
        is_ahead: bool,
    },
    RunEnded {
        run: RunId,
        ending: Ending,
    },
    NewKey {
        is_made: bool,
    },
    /// A call with a key has got the reply or refusal of a turn, or another error. `is_patient` if it outlasts all faults.
    Answered {
        key: KeyId,
        result: Result<TurnId, Error>,
        is_patient: bool,
    },

    /// `cancel()` is called on the handle of a job.
    Cancels {
        letter: LetterId,
    },
    /// It has returned.
    Cancelled {
        letter: LetterId,
    },
    /// A caller has got the outcome of a job: the run that has returned, unless a last turn has ended it.
    JobAnswered {
        letter: LetterId,
        result: Result<Option<RunId>, Error>,
    },

    /// A job is about to run for the first time.
    Planned {
        letter: LetterId,
        flow: Flow,
    },
    Step(StepAt, StepEvent),

    /// The store has applied a write.
    Written(Write),
    /// Another actor's write, which is reported next, has changed jobs of this one.
    Told {
        actor: usize,
        journals: Vec<StoredJournal>,
    },
}

/// A step or a wait in one run of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StepAt {
    pub(crate) letter: LetterId,
    pub(crate) run: RunId,
    pub(crate) actor: usize,
    pub(crate) silo: SiloId,
    pub(crate) path: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StepEvent {
    Reached,
    /// Its function begins, with what that is told, or its turn.
    Began(Option<CurrentStep>),
    Ended {
        began: Moment,
        ending: Ending,
    },
    /// Its condition is tested on a state with these changes.
    Tested(Vec<ChangeId>),
    Passed(StepOutcome),
    /// The job's code cancels its branch.
    Cancelled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Activation,
    Call(CallId),
    Keyed,
    Message(LetterId),
    Timer,
    Reminder { set_by: ChangeId },
    Deactivation(EndReason),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Only an entry in the state.
    Entry,
    SetsReminder {
        name: String,
    },
    CancelsReminder {
        name: String,
    },
    Sends {
        letter: LetterId,
    },
    /// The last change of a message's turn.
    Handles {
        letter: LetterId,
    },
    JobTurn {
        letter: LetterId,
        run: RunId,
        attempt: u32,
        is_last: bool,
    },
    StepTurn {
        letter: LetterId,
        path: String,
    },
    /// Makes the condition of this wait true.
    Signals {
        letter: LetterId,
        path: String,
    },
    CancelsJobs,
    /// Each of these entries of the log is the change.
    Appends {
        entries: usize,
    },
    Trims {
        before: u64,
    },
    /// The value is the change.
    Puts {
        key: u8,
    },
    Removes {
        key: u8,
    },
    Clears,
    /// The last change of the turn of a call with a key.
    Keyed {
        key: KeyId,
    },
    /// The last change of a reminder's turn.
    Rang {
        name: String,
        set_by: ChangeId,
        due: SystemTime,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfferKind {
    Save,
    Success,
    Deletion,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Write {
    pub(crate) actor: usize,
    pub(crate) silo: SiloId,
    pub(crate) sent: Moment,
    /// The silo no longer waited for the answer.
    pub(crate) is_late: bool,
    pub(crate) after: Contents,
    pub(crate) mail: Mail,
    /// Those of this actor.
    pub(crate) journals: Vec<StoredJournal>,
    pub(crate) records: BTreeMap<MessageId, JobRecord>,
    pub(crate) shelves: Shelves,
}
