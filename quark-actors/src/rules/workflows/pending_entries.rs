//! The entries of a run that are on their way to the store. No I/O, clocks or locks.

use std::collections::{HashMap, hash_map};

use super::entries::{Entry, EntryKind};
use super::path::StepPath;

#[derive(Default)]
pub(super) struct PendingEntries {
    of_steps: HashMap<StepPath, Vec<Entry>>,
    /// Those whose commits have ended with an unknown outcome. They are on their way no more.
    unknown: Vec<Entry>,
}

impl PendingEntries {
    pub(super) fn add(&mut self, entry: &Entry) {
        self.of_steps.entry(entry.path()).or_default().push(entry.clone());
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        if let hash_map::Entry::Occupied(mut offered) = self.of_steps.entry(entry.path()) {
            let place = offered.get().iter().position(|other| other.kind() == entry.kind());
            offered.get_mut().swap_remove(place.unwrap_or_default());
            if offered.get().is_empty() {
                offered.remove();
            }
        }
    }

    pub(super) fn add_unknown(&mut self, entry: Entry) {
        self.unknown.push(entry);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of_steps.is_empty()
    }

    /// Returns the number of steps that have some.
    pub(super) fn len(&self) -> usize {
        self.of_steps.len()
    }

    pub(super) fn has(&self, path: &StepPath) -> bool {
        self.of_steps.contains_key(path)
    }

    pub(super) fn has_within(&self, outer: &StepPath) -> bool {
        self.of_steps.keys().any(|path| outer.contains(path))
    }

    /// Returns them with those of an unknown outcome.
    pub(super) fn all(&self) -> Vec<Entry> {
        self.of_steps.values().flatten().chain(&self.unknown).cloned().collect()
    }

    pub(super) fn takes_signal(&self, id: &str) -> bool {
        self.of_steps.values().flatten().any(|entry| entry.other() == id)
    }

    /// Returns true while a wait that has lost its race has one. Its signal is neither taken nor free until then.
    pub(super) fn gives_signal_back(&self, is_open: impl Fn(&StepPath) -> bool) -> bool {
        self.of_steps.iter().any(|(path, entries)| {
            let took_signal = |entry: &Entry| entry.kind() == EntryKind::Outcome && !entry.other().is_empty();
            entries.iter().any(|entry| entry.is_renewed_wait() || took_signal(entry) && !is_open(path))
        })
    }
}
