//! The journal of a job: the outcomes of its steps and the ends of its waits, by name.
//!
//! | row | |
//! |---|---|
//! | the job, in [`Queue::JOBS`] | keeps its place, its claim and its history. It is never due, so that silos without steps leave it alone |
//! | the *head*, first in [`Queue::journal`] | is due when the job is. Its progress holds nothing else, so anybody may make it due |
//! | *entries*, behind it | are only ever added, each under an id that follows from its name |
//!
//! 1. **A journal is opened before the first step runs**, and is kept as long as the [record](super::job) of its job.
//! 2. **An entry requires the claim of its run.** It may be sent again, and a copy that comes late adds nothing.
//! 3. **Nothing goes on before its entry is stored.** A step that is a turn has its entry in the commit of that turn.
//! 4. **A run that leaves begins no step**, and ends when its innermost steps are stored.
//! 5. **A job that watches the state is suspended with a new tag**, and only if the state is still the one that it has seen. The next
//!    commit of another state makes it due.
//! 6. **A journal that is due, and whose job is gone, cancels that job.**
//! 7. **A run that is suspended or has left takes no event.** The event stays in the inbox, and wakes the job from there.
//!
//! [`Queue::JOBS`]: crate::storage::queues::Queue::JOBS
//! [`Queue::journal`]: crate::storage::queues::Queue::journal

mod entries;
mod live;
mod open_steps;
mod pace;
mod places;
mod rows;
mod way;

pub(crate) use self::entries::{Entries, Entry, EntryKind, Mark, StepPath};
pub(crate) use self::live::Journal;
pub(crate) use self::open_steps::{Activity, JOB, Level, Rest, Wait};
pub(crate) use self::pace::Slow;
pub(crate) use self::places::Places;
pub(crate) use self::rows::{JournalRows, KEPT, NEVER, WATCHING, due_at, job_in_head, state_digest};
pub(crate) use self::way::CATCHING_UP;
