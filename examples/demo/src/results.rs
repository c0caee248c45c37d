//! Counts the replies and the errors of the demo's calls.

use std::collections::{BTreeMap, HashMap, HashSet};

use quark_actors::{Error, ErrorKind};

use crate::silo::Counted;

/// Who made a call.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    Client,
    SiloInC,
}

/// All results so far.
#[derive(Default)]
pub(crate) struct Results {
    replies: HashMap<Caller, u64>,
    errors: Vec<Error>,
    /// Each state that has answered: its counter, and the time of its creation.
    states: HashSet<(usize, u64)>,
}

impl Results {
    pub(crate) fn add(&mut self, caller: Caller, counter: usize, ended: Result<Counted, Error>) {
        match ended {
            Ok(counted) => {
                *self.replies.entry(caller).or_default() += 1;
                self.states.insert((counter, counted.since));
            }
            Err(error) => self.errors.push(error),
        }
    }

    pub(crate) fn replies(&self, caller: Caller) -> u64 {
        self.replies.get(&caller).copied().unwrap_or_default()
    }

    /// The number of errors with each code.
    pub(crate) fn errors(&self) -> BTreeMap<&'static str, u64> {
        let mut errors = BTreeMap::new();
        self.errors.iter().for_each(|error| *errors.entry(error.kind().code()).or_default() += 1);
        errors
    }

    /// The number of failed calls, without those that were lost with the link to a silo.
    pub(crate) fn failures_beside(&self, silo: &str) -> usize {
        let is_lost =
            |error: &Error| error.kind() == ErrorKind::ConnectionLost && error.message().contains(silo);
        self.errors.iter().filter(|error| !is_lost(error)).count()
    }

    /// The number of states that have answered. A counter that loses its state begins a new one.
    pub(crate) fn states(&self) -> usize {
        self.states.len()
    }
}
