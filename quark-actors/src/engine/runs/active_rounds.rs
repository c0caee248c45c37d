//! The rounds of messages that are under way, for what must reach them from outside: a move, or a commit that drops their work.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quark_core::Text;

use crate::rules::runs::Reading;

#[derive(Default)]
pub(crate) struct ActiveRounds(Mutex<BTreeMap<Text, Active>>);

#[derive(Default)]
struct Active {
    reading: Reading,
    /// It has begun to claim or run what it has read.
    is_engaged: bool,
}

impl ActiveRounds {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Text, Active>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn add(&self, id: &Text) -> Reading {
        self.lock().entry(id.clone()).or_default().reading.clone()
    }

    /// Returns true if the round was engaged.
    pub(crate) fn remove(&self, id: &Text) -> bool {
        self.lock().remove(id).is_some_and(|round| round.is_engaged)
    }

    /// Lets a round act on what it has read. Returns false if that is outdated.
    pub(crate) fn engage(&self, id: &Text) -> bool {
        self.lock().get_mut(id).is_some_and(|round| {
            round.is_engaged = !round.reading.is_outdated();
            round.is_engaged
        })
    }

    pub(crate) fn is_engaged(&self, id: &Text) -> bool {
        self.lock().get(id).is_some_and(|round| round.is_engaged)
    }

    /// Outdates what the rounds of the actors that match have read. Returns those whose messages still run.
    pub(crate) fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        let mut busy = Vec::new();
        for (id, round) in self.lock().iter().filter(|(id, _)| matches(id)) {
            round.reading.outdate();
            busy.extend(round.is_engaged.then(|| id.clone()));
        }
        busy
    }

    pub(crate) fn outdate(&self, id: &Text) {
        self.lock().get(id).inspect(|round| round.reading.outdate());
    }
}
