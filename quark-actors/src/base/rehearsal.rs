//! For tests that restart jobs after each entry: remembers the way that a job has taken, and notices when a later run takes another.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard};

use tokio::time::Instant;

/// A job on one silo: the epoch of its type there, and its id. Another silo may run another version of the program.
pub(crate) type Course = (Instant, u128);

#[derive(Default)]
pub(crate) struct Rehearsal(Mutex<Notes>);

#[derive(Default)]
struct Notes {
    courses: HashMap<Course, BTreeMap<String, Visit>>,
    deviation: Option<String>,
}

struct Visit {
    /// The digest of the step's arguments, as far as they can be stored.
    arguments: u128,
    is_of_this_run: bool,
}

impl Rehearsal {
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn begin_run(&self, course: Course) {
        let mut notes = self.notes();
        notes.courses.entry(course).or_default().values_mut().for_each(|visit| visit.is_of_this_run = false);
    }

    /// Records that a run has come to a step. Returns false if an earlier one has given it other arguments.
    pub(crate) fn visit(&self, course: Course, step: &str, arguments: u128) -> bool {
        let visit = Visit { arguments, is_of_this_run: true };
        let earlier = self.notes().courses.entry(course).or_default().insert(step.to_owned(), visit);
        earlier.is_none_or(|earlier| earlier.arguments == arguments)
    }

    /// Returns true if only earlier runs have come to this step.
    pub(crate) fn is_left_out(&self, course: Course, step: &str) -> bool {
        let notes = self.notes();
        notes
            .courses
            .get(&course)
            .and_then(|visits| visits.get(step))
            .is_some_and(|visit| !visit.is_of_this_run)
    }

    pub(crate) fn report(&self, deviation: String) {
        self.notes().deviation.get_or_insert(deviation);
    }

    pub(crate) fn take_deviation(&self) -> Option<String> {
        self.notes().deviation.take()
    }
}
