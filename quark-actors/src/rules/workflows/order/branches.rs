//! What a step in a branch follows in a replay, beside the [stored waits](super::waits). No I/O, clocks or locks.
//!
//! Sleeps and children outlast runs, as waits do. If they ended at once in a replay, a deadline would win a race that it had lost.
//!
//! 1. **A sleep, a child or a wait follows what has happened in its level while it was open.**
//! 2. **No later step overtakes it.** Such a step does not wait for it to begin, because a deploy may have added that step further up.
//! 3. **A sleep has no outcome, and counts as ended before the first entry that was stored after its time.**

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::waits::{Milestone, Precedent};
use crate::rules::workflows::path::StepPath;

/// An event with its number.
type Event = (usize, Milestone);

#[derive(Default)]
struct Latest {
    event: Option<Event>,
    /// That of a sleep, a child or a wait.
    end: Option<Event>,
}

#[derive(Default)]
pub(super) struct BranchOrder {
    events: usize,
    levels: BTreeMap<StepPath, Latest>,
    /// The steps that have begun and not ended, with the numbers of those events.
    open: BTreeMap<StepPath, usize>,
    /// The open sleeps, in the order in which they end.
    sleeps: BTreeMap<(SystemTime, usize), StepPath>,
    ended: BTreeMap<StepPath, Vec<Precedent>>,
}

impl BranchOrder {
    pub(super) fn begin(&mut self, path: &StepPath) {
        self.add(path, false);
        self.open.insert(path.clone(), self.events);
    }

    pub(super) fn add_sleep(&mut self, path: &StepPath, end: SystemTime) {
        self.sleeps.insert((end, self.events), path.clone());
    }

    /// Takes the first of the sleeps whose times are over.
    pub(super) fn take_sleep(&mut self, now: SystemTime) -> Option<StepPath> {
        Some(self.sleeps.first_entry().filter(|first| first.key().0 <= now)?.remove())
    }

    /// `has_waited` is true for a sleep, a child or a wait.
    pub(super) fn end(&mut self, path: &StepPath, has_waited: bool) {
        // A wait whose signal was there already has stored no beginning.
        let began = self.open.remove(path).unwrap_or_default();
        let precedents = self.precedents(path, has_waited.then_some(began));
        if !precedents.is_empty() {
            self.ended.insert(path.clone(), precedents);
        }
        self.add(path, true);
        if let Some(latest) = self.levels.get_mut(&path.outer()).filter(|_| has_waited) {
            latest.end = latest.event.clone();
        }
    }

    /// Returns those of a step that has ended.
    pub(super) fn of_ended(&self, path: &StepPath) -> Vec<Precedent> {
        self.ended.get(path).cloned().unwrap_or_default()
    }

    /// Returns those of a child whose outcome is yet to be stored.
    pub(super) fn of_ending(&self, path: &StepPath) -> Vec<Precedent> {
        self.precedents(path, self.open.get(path).copied())
    }

    fn precedents(&self, path: &StepPath, began: Option<usize>) -> Vec<Precedent> {
        let Some(Latest { event, end }) = self.levels.get(&path.outer()) else { return Vec::new() };
        let was_open_at = |(number, _): &&Event| began.is_some_and(|began| began < *number);
        let all = end.iter().chain(event.iter().filter(was_open_at)).filter(|(_, other)| other.step != *path);
        all.map(|event| Precedent { milestone: event.1.clone(), is_expected: was_open_at(&event) }).collect()
    }

    fn add(&mut self, path: &StepPath, has_ended: bool) {
        self.events += 1;
        for (level, milestone) in Milestone::of_levels(path, has_ended) {
            self.levels.entry(level).or_default().event = Some((self.events, milestone));
        }
    }
}
