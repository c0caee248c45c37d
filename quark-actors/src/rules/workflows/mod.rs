//! The journal of a job: the outcomes of its steps and the ends of its waits, by name.
//!
//! 1. **An entry of a run requires its claim.** It may be sent again, and a copy that comes late adds nothing.
//! 2. **Nothing goes on before its entry is stored.** A step that is a turn has its entry in the commit of that turn.
//! 3. **A run that leaves begins no step**, and ends when its innermost steps are stored.
//! 4. **A job that watches the state is suspended with a new tag**, and only if the state is still the one that it has seen. The next
//!    commit of another state wakes it.
//! 5. **What others add is *news*.** A run that is suspended or has left takes none. It stores how much it has taken, and so the job is
//!    due if there is more.
//! 6. **A run that blocks a thread keeps its place while it waits**, so that the places bound the threads. If it is idle, it is
//!    suspended as soon as another job wants one.
//! 7. **Only the host knows that a run is [idle](idleness).** Any other run rests for longer, and is due again after its suspension.
//! 8. **A run that cannot follow its journal is *held*.** It leaves, and its job stands still until a rollback or a fix lets it go on.
//! 9. **A job that is cancelled or has timed out may still [clean up](clean_up).**

mod clean_up;
mod departure;
mod entries;
mod finish;
mod idleness;
mod job_slots;
mod leftovers;
mod live;
mod losers;
mod open_steps;
mod order;
mod pace;
mod past;
mod path;
mod pending_entries;
mod races;
mod requests;
mod retry;
mod rows;
mod signal_tally;
mod signals;
mod succession;
mod way;

pub(crate) use self::departure::Departure;
pub(crate) use self::entries::{Dismissal, Entries, Entry, EntryKind, Mark};
pub use self::idleness::Witness;
pub(crate) use self::job_slots::JobSlots;
pub(crate) use self::live::{InRace, Journal, News, Recalled};
pub(crate) use self::open_steps::{Activity, Arrival, JOB, Level, Rest, Thread, Wait};
pub(crate) use self::pace::Slow;
pub(crate) use self::path::StepPath;
pub(crate) use self::races::{Goal, Standing};
pub(crate) use self::requests::MAX_UNSTORED;
pub(crate) use self::retry::Retrial;
pub(crate) use self::rows::{JournalRows, state_digest};
pub(crate) use self::signal_tally::SignalTally;
pub(crate) use self::signals::{MAX_UNREAD, Signal, job_of_signal_key};
pub(crate) use self::way::{CATCHING_UP, Cancellation, LOOK, ReplayPosition};
