//! Which steps of a run are *in the past*. No I/O, clocks or locks.
//!
//! 1. **A step is in the past while its level has not reached the newest step that was stored before.** Only a level without other
//!    branches can tell at once.
//! 2. **A step that has begun in the past, or in a branch, is never the newest.** Its entries say so, or a crash would turn the past into
//!    the present. Neither is a step that is cancelled or skipped, nor any that precedes an operator's order to skip.
//! 3. **The past also ends at a step that is to begin again**, because the steps behind it have followed from an outcome that is gone.
//! 4. **A skip is stored only when its level comes to a stored step.** If a deploy has renamed the newest step, the past never ends, and
//!    what was skipped behind the last stored step is the future.
//! 5. **A wait in a branch prolongs the past** if it has begun [at the front](Front). That part ends at the first step that had not ended
//!    by then, because such a step may win a race before a replay comes to the wait.
//! 6. **The steps that branches have stored after the newest step are due too**, in any order. A new step is in the past if the replay
//!    stands still while one of them is left.
//! 7. **A branch that is cut short need not get as far as before.** Nobody knows which steps belong to it, so that excuses all of them.

use std::collections::{BTreeMap, BTreeSet};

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

    pub(super) fn counts_at(self, depth: usize) -> bool {
        depth < u64::BITS as usize && self.0 >> depth & 1 == 0
    }
}

/// Says of a wait in a branch that all sequential steps before it had ended. It is stored, so its form is frozen.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Front {
    /// The levels for which that is not so, as in [`Aside`].
    #[prost(uint64, tag = "1")]
    aside: u64,
    /// When the wait has begun, in Unix milliseconds.
    #[prost(int64, tag = "2")]
    began: i64,
}

impl Front {
    pub(super) fn new(aside: Aside, began: i64) -> Self {
        Self { aside: aside.bits(), began }
    }
}

/// How a stored step has ended.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// With its last entry.
    Outcome,
    /// At this time, in Unix milliseconds.
    Sleep(i64),
    /// It has not run, because it was in the past.
    Skip,
}

/// The order in which runs have worked on the steps of a journal.
#[derive(Default)]
pub(super) struct Trail {
    /// For each step, the position of its last entry.
    worked: BTreeMap<StepPath, (usize, Aside)>,
    /// The same for the entries that let a step begin again.
    reopened: BTreeMap<StepPath, (usize, Aside)>,
    /// The same for the waits in branches that have begun at the front.
    fronts: BTreeMap<StepPath, (usize, Front)>,
    /// For each step that was cancelled or is to begin again, the position of the last such entry.
    forks: BTreeMap<StepPath, usize>,
    /// The steps that were new in the past. The code before a deploy lacks them, so they are not due after a rollback.
    added: BTreeSet<StepPath>,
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
        self.reopened.insert(step.clone(), (self.last, aside));
        self.fork(step);
    }

    /// Records that later runs may pass this step in another way than earlier ones.
    pub(super) fn fork(&mut self, step: StepPath) {
        self.forks.insert(step, self.last);
    }

    /// Takes the levels at which this step, or the one around it, was new in the past.
    pub(super) fn add_in_past(&mut self, step: &StepPath, levels: Aside) {
        let chain = step.with_outer_paths().zip(0..u64::BITS as usize);
        self.added.extend(chain.filter(|(_, depth)| !levels.counts_at(*depth)).map(|(step, _)| step));
    }

    /// Follows the [work](Self::work) with which a wait has begun.
    pub(super) fn add_front(&mut self, wait: StepPath, front: Front) {
        self.fronts.insert(wait, (self.last, front));
    }

    pub(super) fn skip_all(&mut self) {
        self.skipped = self.last;
    }

    pub(super) fn position(&self, step: &StepPath) -> Option<usize> {
        Some(self.worked.get(step)?.0)
    }

    /// Returns true if an operator's order to skip has followed the last entry of a step.
    pub(super) fn was_forced(&self, step: &StepPath) -> bool {
        self.position(step).is_some_and(|position| position <= self.skipped)
    }

    /// Returns true for a step that runs have worked on as the present one of its level.
    pub(super) fn was_present(&self, step: &StepPath) -> bool {
        self.worked.get(step).is_some_and(|(_, aside)| aside.counts_at(step.depth() - 1))
    }

    /// Returns the past of the level within `outer`, or within the job.
    pub(super) fn past_of(
        &self,
        outer: &StepPath,
        is_marked: impl Fn(&StepPath) -> bool,
        end_of: impl Fn(&StepPath) -> Option<End>,
    ) -> Past {
        let depth = outer.depth();
        let counting = |all: &BTreeMap<StepPath, (usize, Aside)>, after: usize| -> Vec<(usize, StepPath)> {
            let counts = of_level(all, outer, after, &is_marked).filter(|(.., aside)| aside.counts_at(depth));
            counts.map(|(position, step, _)| (position, step)).collect()
        };
        let (position, newest) = counting(&self.worked, self.skipped).into_iter().max().unzip();
        let position = position.unwrap_or(self.skipped);
        let fronts = of_level(&self.fronts, outer, position, &is_marked);
        let front =
            fronts.filter(|(.., front)| Aside::of(front.aside).counts_at(depth)).max_by_key(|it| it.0);
        let branches = front.map(|(began, wait, front)| {
            let was_open = |step: &StepPath| match end_of(step) {
                Some(End::Outcome) => self.position(step) > Some(began),
                Some(End::Sleep(end)) => end > front.began,
                Some(End::Skip) => false,
                None => true,
            };
            let later = of_level(&self.worked, outer, position, &is_marked).map(|(_, step, _)| step);
            Branches { wait, open: later.filter(was_open).collect() }
        });
        let reopened = counting(&self.reopened, position).into_iter().map(|(_, step)| step).collect();
        let forks = self.forks.range(outer..).take_while(|(path, _)| outer.contains(path));
        let after = forks.map(|(_, position)| *position).fold(position, usize::max);
        let mut due: Vec<_> = of_level(&self.worked, outer, after, &is_marked).collect();
        due.sort_by_key(|(position, ..)| std::cmp::Reverse(*position));
        let due =
            due.into_iter().map(|(_, step, _)| step).filter(|step| !self.added.contains(step)).collect();
        Past { newest, branches, reopened, due, ..Past::default() }
    }
}

/// Iterates over what a [`Trail`] has after a position for the unmarked steps within `outer`, each with its step at that level.
fn of_level<T: Copy>(
    all: &BTreeMap<StepPath, (usize, T)>,
    outer: &StepPath,
    after: usize,
    is_marked: &impl Fn(&StepPath) -> bool,
) -> impl Iterator<Item = (usize, StepPath, T)> {
    let within = all.range(outer..).take_while(move |(path, _)| outer.contains(path));
    within.filter(move |(path, (position, _))| *path != outer && *position > after).filter_map(
        move |(path, (position, value))| {
            let step = path.outer_paths().nth(outer.depth()).unwrap_or_else(|| path.clone());
            (!is_marked(path) && !is_marked(&step)).then_some((*position, step, *value))
        },
    )
}

/// The branches that follow the newest sequential step of a level.
struct Branches {
    /// The newest wait, or the step around it.
    wait: StepPath,
    /// The steps that had not ended when that wait began.
    open: BTreeSet<StepPath>,
}

/// What is left of the past of one level, in one run of the job or one attempt of a step.
#[derive(Default)]
pub(super) struct Past {
    /// The newest sequential step, until the level has come to it.
    newest: Option<StepPath>,
    branches: Option<Branches>,
    reopened: Vec<StepPath>,
    /// The steps that branches have stored after the newest, the oldest last. The level may have come to some of them.
    due: Vec<StepPath>,
    /// The replay has stood still before those, so it comes to them only after its sequential steps.
    has_stalled: bool,
    /// The steps whose stored errors its code has got in the past.
    errors: Vec<StepPath>,
    /// It has come to no stored step since the last of those.
    is_at_error: bool,
}

impl Past {
    /// Returns the newest step, if this one is in the past.
    pub(super) fn ahead_of(&self, step: &StepPath) -> Option<&StepPath> {
        let branches = self.branches.as_ref().filter(|it| it.wait != *step && !it.open.contains(step));
        let newest = self.newest.as_ref().filter(|newest| *newest != step);
        newest.or(branches.map(|it| &it.wait)).filter(|_| !self.reopened.contains(step))
    }

    /// The same for a step to which the level has come.
    pub(super) fn reach(&mut self, step: &StepPath) -> Option<StepPath> {
        if self.ahead_of(step).is_none() {
            let (due, has_stalled) = (std::mem::take(&mut self.due), self.has_stalled);
            *self = Self { due, has_stalled, ..Self::default() };
        }
        self.pass(step);
        self.newest().cloned()
    }

    /// Expects this step no more.
    pub(super) fn pass(&mut self, step: &StepPath) {
        self.newest.take_if(|newest| newest == step);
        self.branches.take_if(|branches| branches.wait == *step);
    }

    pub(super) fn newest(&self) -> Option<&StepPath> {
        self.newest.as_ref().or(self.branches.as_ref().map(|branches| &branches.wait))
    }

    /// Returns a stored step that the level has yet to come to.
    pub(super) fn missing(&mut self, has_come_to: impl Fn(&StepPath) -> bool) -> Option<&StepPath> {
        while self.due.pop_if(|step| has_come_to(step)).is_some() {}
        self.newest().or(self.due.last())
    }

    /// Expects no further step of a branch. What happens before the newest sequential step concerns earlier branches.
    pub(super) fn excuse_branches(&mut self) {
        if self.newest.is_none() {
            self.due.clear();
        }
    }

    pub(super) fn has_due_branches(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn stall(&mut self) {
        self.has_stalled = true;
    }

    pub(super) fn has_stalled(&self) -> bool {
        self.has_stalled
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
        source.cloned().zip(self.newest().cloned())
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
        let end_of = |step: &StepPath| step.name().strip_prefix("until ")?.parse().ok().map(End::Sleep);
        let mut past = trail.past_of(&path(outer), |step| step.name() == "cancelled", end_of);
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
    fn a_wait_in_a_branch_prolongs_the_past_up_to_any_step_that_was_open_beside_it() {
        let mut trail = trail_of(&[("a", 0), ("until 4", 1), ("until 9", 1), ("stop", 1)]);
        trail.add_front(path("stop"), Front::new(Aside::default(), 5));
        for winner in ["stop", "until 9"] {
            assert_eq!(
                in_past(&trail, "", &["a", "until 4", "new", winner, "next"]),
                ["a", "until 4", "new"]
            );
        }
    }

    fn missing(trail: &Trail, reached: &[&str]) -> Option<String> {
        let mut past = trail.past_of(&StepPath::default(), |_| false, |_| None);
        reached.iter().for_each(|step| drop(past.reach(&path(step))));
        past.missing(|step| reached.contains(&step.name())).map(ToString::to_string)
    }

    #[test]
    fn only_the_steps_of_branches_after_the_newest_sequential_one_are_due() {
        let trail = trail_of(&[("early", 1), ("a", 0), ("left", 1), ("right/inner", 1)]);
        assert_eq!(missing(&trail, &[]).as_deref(), Some("a"));
        assert_eq!(missing(&trail, &["a", "right"]).as_deref(), Some("left"));
        assert_eq!(missing(&trail, &["a", "right", "left"]), None);
    }

    #[test]
    fn a_cancellation_excuses_the_steps_of_branches_before_it() {
        let mut trail = trail_of(&[("loser", 1)]);
        trail.fork(path("cancelled"));
        trail.work(path("later"), Aside::of(1));
        assert_eq!(missing(&trail, &[]).as_deref(), Some("later"));
        assert_eq!(missing(&trail, &["later"]), None);
    }

    #[test]
    fn nothing_is_in_the_past_after_an_order_to_skip() {
        let mut trail = trail_of(&[("a", 0), ("removed", 0)]);
        trail.skip_all();
        assert_eq!(in_past(&trail, "", &["a", "new"]), [""; 0]);
    }
}
