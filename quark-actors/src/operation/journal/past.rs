//! Which steps of a run are *in the past*. No I/O, clocks or locks.
//!
//! 1. **A step is in the past while its level has not reached the newest step that was stored before.** Only a level without other
//!    branches can tell.
//! 2. **A step that has begun in the past, or in a branch, is never the newest.** Its entries say so, or a crash would turn the past into
//!    the present. Neither is a step that is cancelled or skipped, nor any that precedes an operator's order to skip.
//! 3. **The past also ends at a step that is to begin again**, because the steps behind it have followed from an outcome that is gone.
//! 4. **A skip is stored only when its level comes to a stored step.** If a deploy has renamed the newest step, the past never ends, and
//!    what was skipped behind the last stored step is the future.

use std::collections::BTreeMap;

use super::path::StepPath;

/// The levels for which an entry does not count as the newest. Bit 0 stands for that of the job.
#[derive(Clone, Copy, Default)]
pub(super) struct Aside(u64);

impl Aside {
    pub(super) fn of(bits: u64) -> Self {
        Self(bits)
    }

    /// Takes one answer for each level, from that of the job inwards.
    pub(super) fn of_levels(levels: impl Iterator<Item = bool>) -> Self {
        Self(levels.zip(0..u64::BITS).map(|(is_aside, depth)| u64::from(is_aside) << depth).sum())
    }

    pub(super) fn bits(self) -> u64 {
        self.0
    }

    fn counts_at(self, depth: usize) -> bool {
        depth < u64::BITS as usize && self.0 >> depth & 1 == 0
    }
}

/// The order in which runs have worked on the steps of a journal.
#[derive(Default)]
pub(super) struct Trail {
    /// For each step, the position of its last entry.
    worked: BTreeMap<StepPath, (usize, Aside)>,
    /// The same for the entries that let a step begin again.
    reopened: BTreeMap<StepPath, (usize, Aside)>,
    last: usize,
    /// The position of an operator's order to skip.
    skipped: usize,
}

impl Trail {
    pub(super) fn work(&mut self, step: StepPath, aside: Aside) {
        self.last += 1;
        self.worked.insert(step, (self.last, aside));
    }

    pub(super) fn reopen(&mut self, step: StepPath, aside: Aside) {
        self.last += 1;
        self.reopened.insert(step, (self.last, aside));
    }

    pub(super) fn skip_all(&mut self) {
        self.skipped = self.last;
    }

    pub(super) fn position(&self, step: &StepPath) -> Option<usize> {
        Some(self.worked.get(step)?.0)
    }

    /// Returns true for a step that runs have worked on as the present one of its level.
    pub(super) fn was_present(&self, step: &StepPath) -> bool {
        self.worked.get(step).is_some_and(|(_, aside)| aside.counts_at(step.depth() - 1))
    }

    /// Returns the past of the level within `outer`, or within the job.
    pub(super) fn past_of(&self, outer: &StepPath, is_marked: impl Fn(&StepPath) -> bool) -> Past {
        let depth = outer.depth();
        let counting = |all: &BTreeMap<StepPath, (usize, Aside)>, after: usize| -> Vec<(usize, StepPath)> {
            let within = all.range(outer..).take_while(|(path, _)| outer.contains(path));
            let counts = within.filter(|(path, (position, aside))| {
                *path != outer && *position > after && aside.counts_at(depth) && !is_marked(path)
            });
            let of_level = |path: &StepPath| path.outer_paths().nth(depth).unwrap_or_else(|| path.clone());
            let all = counts.map(|(path, (position, _))| (*position, of_level(path)));
            all.filter(|(_, step)| !is_marked(step)).collect()
        };
        let Some((position, newest)) = counting(&self.worked, self.skipped).into_iter().max() else {
            return Past::default();
        };
        let reopened = counting(&self.reopened, position).into_iter().map(|(_, step)| step).collect();
        Past { newest: Some(newest), reopened, ..Past::default() }
    }
}

/// What is left of the past of one level, in one run of the job or one attempt of a step.
#[derive(Default)]
pub(super) struct Past {
    /// `None` once the level is in the present.
    newest: Option<StepPath>,
    reopened: Vec<StepPath>,
    /// The steps whose stored errors its code has got in the past.
    errors: Vec<StepPath>,
    /// It has come to no stored step since the last of those.
    is_at_error: bool,
}

impl Past {
    /// Returns the newest step, if this one is in the past.
    pub(super) fn ahead_of(&self, step: &StepPath) -> Option<&StepPath> {
        self.newest.as_ref().filter(|newest| *newest != step && !self.reopened.contains(step))
    }

    /// The same for a step to which the level has come.
    pub(super) fn reach(&mut self, step: &StepPath) -> Option<StepPath> {
        if self.ahead_of(step).is_none() {
            *self = Self::default();
        }
        self.newest.clone()
    }

    pub(super) fn newest(&self) -> Option<&StepPath> {
        self.newest.as_ref()
    }

    pub(super) fn give_error(&mut self, step: StepPath) {
        self.errors.push(step);
        self.is_at_error = true;
    }

    pub(super) fn pass_stored_step(&mut self) {
        self.is_at_error = false;
    }

    /// Returns the step in the past whose error is the one that `matches`, and the newest. An error that the code has made itself
    /// counts as the one that has just been given.
    pub(super) fn source_of(
        &self,
        is_own: bool,
        matches: impl Fn(&StepPath) -> bool,
    ) -> Option<(StepPath, StepPath)> {
        let source = self.errors.iter().rev().find(|step| is_own && self.is_at_error || matches(step));
        source.cloned().zip(self.newest.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> StepPath {
        StepPath::stored(text.replace('/', "\n"))
    }

    fn trail_of(steps: &[(&str, u64)]) -> Trail {
        let mut trail = Trail::default();
        steps.iter().for_each(|(step, aside)| trail.work(path(step), Aside::of(*aside)));
        trail
    }

    /// Returns those of the steps that are in the past, if a level comes to them in this order.
    fn in_past<'a>(trail: &Trail, outer: &str, steps: &[&'a str]) -> Vec<&'a str> {
        let mut past = trail.past_of(&path(outer), |step| step.name() == "cancelled");
        steps.iter().copied().filter(|step| past.reach(&path(step)).is_some()).collect()
    }

    #[test]
    fn the_past_ends_at_the_newest_step_that_was_neither_added_nor_cancelled() {
        let trail = trail_of(&[("b", 0), ("a", 0), ("cancelled/inner", 0), ("added", 1)]);
        assert_eq!(in_past(&trail, "", &["added", "b", "new", "a", "next"]), ["added", "b", "new"]);
    }

    #[test]
    fn a_step_in_a_branch_has_a_past_of_its_own() {
        let trail = trail_of(&[("first", 0), ("outer/a", 1), ("outer/b", 1)]);
        assert_eq!(in_past(&trail, "", &["first", "new"]), [""; 0]);
        assert_eq!(in_past(&trail, "outer", &["outer/new", "outer/b", "outer/c"]), ["outer/new"]);
    }

    #[test]
    fn the_past_ends_at_a_step_that_begins_again_until_a_later_one_is_stored() {
        let mut trail = trail_of(&[("a", 0), ("clean up", 0)]);
        trail.reopen(path("failed"), Aside::default());
        assert_eq!(in_past(&trail, "", &["new", "a", "failed", "next"]), ["new", "a"]);
        trail.work(path("next"), Aside::default());
        assert_eq!(in_past(&trail, "", &["failed", "new", "next"]), ["failed", "new"]);
    }

    #[test]
    fn nothing_is_in_the_past_after_an_order_to_skip() {
        let mut trail = trail_of(&[("a", 0), ("removed", 0)]);
        trail.skip_all();
        assert_eq!(in_past(&trail, "", &["a", "new"]), [""; 0]);
    }
}
