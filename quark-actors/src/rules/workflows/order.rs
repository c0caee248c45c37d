//! The order in which the parallel steps of a job end, so that each replay sees what the first run saw. No I/O, clocks or locks.
//!
//! It serves code that finds its winner by the means of its language, such as `asyncio.wait` or `select!`. Stored jobs depend on
//! these rules, so they are frozen.
//!
//! 1. **A stored wait ends when its level has got as far as it was at that time** ([`waits`]).
//! 2. **In a branch, so does a sleep or a child** ([`branches`]).
//! 3. **Steps that a host says are parallel end in the order of their stored finishes** ([`finishes`]).

mod branches;
mod finishes;
mod waits;

use std::collections::BTreeMap;
use std::time::SystemTime;

use self::branches::BranchOrder;
use self::finishes::Finishes;
use self::waits::{EarlySteps, Milestone, Milestones, Precedent};
use super::entries::{Entries, Entry, EntryKind, Mark};
use super::finish::Finish;
use super::open_steps::OpenSteps;
use super::path::StepPath;

#[derive(Default)]
pub(super) struct Order {
    milestones: Milestones,
    branches: BranchOrder,
    last_finish: i64,
    early_steps: EarlySteps,
    finishes: Finishes,
    /// The finishes that open steps have sent to the store before their hosts knew them to be parallel.
    sent_finishes: BTreeMap<u64, Option<Finish>>,
}

impl Order {
    // ---- What is stored ------------------------------------------------------------------------------------------

    /// Takes note of an entry that an earlier run has stored at this time, before `entries` get it.
    pub(super) fn note_stored(&mut self, entry: &Entry, time: SystemTime, entries: &Entries) {
        let path = entry.path();
        if !entry.kind().is_news() && !path.is_job() {
            self.end_sleeps(time, entries);
            if entry.kind() == EntryKind::Outcome {
                let is_child =
                    entries.get(&path, EntryKind::Begun).is_some_and(|begun| !begun.other().is_empty());
                self.branches.end(&path, is_child || entry.end().is_some() || entry.is_of_signal());
            } else if !entries.has(&path) {
                self.branches.begin(&path);
            }
            if let Some(end) = entry.due().filter(|_| entry.is_sleep()) {
                self.branches.add_sleep(&path, end);
            }
        }
        self.note(entry, entries);
    }

    /// Takes note of a new entry, before `entries` get it.
    pub(super) fn note(&mut self, entry: &Entry, entries: &Entries) {
        let (path, is_outcome) = (entry.path(), entry.kind() == EntryKind::Outcome);
        if entry.kind() == EntryKind::Signal || path.is_job() || entries.ignores(entry) {
            return;
        }
        if is_outcome || !entries.has(&path) {
            self.milestones.add(&path, is_outcome, entry.end());
        }
        if let Some(Finish::Outcome(time)) = entry.finish() {
            self.last_finish = self.last_finish.max(time);
        }
    }

    /// Counts the stored sleeps as ended whose times are over, unless their code has given them up.
    pub(super) fn end_sleeps(&mut self, now: SystemTime, entries: &Entries) {
        while let Some(path) = self.branches.take_sleep(now) {
            if entries.mark(&path).is_none() && !path.outer_paths().any(|outer| entries.has_ended(&outer)) {
                self.branches.end(&path, true);
            }
        }
    }

    /// Frees what grows with the journal.
    pub(super) fn forget_entries(&mut self) {
        (self.milestones, self.branches) = Default::default();
    }

    // ---- The steps of the run ------------------------------------------------------------------------------------

    pub(super) fn begin(&mut self, path: &StepPath, open: &OpenSteps) {
        open.notify(&self.early_steps.reach(&Milestone { step: path.clone(), has_ended: false }));
    }

    pub(super) fn end(&mut self, steps: Vec<(u64, StepPath)>, open: &OpenSteps) {
        for (number, step) in steps {
            self.sent_finishes.remove(&number);
            open.notify(&self.finishes.leave(number));
            open.notify(&self.early_steps.reach(&Milestone { step, has_ended: true }));
        }
    }

    // ---- Rules 1 and 2 -------------------------------------------------------------------------------------------

    /// Returns how far a replay must get before a step or a wait goes on.
    pub(super) fn precedents_of(
        &self,
        path: &StepPath,
        is_sleep: bool,
        is_in_branch: bool,
        entries: &Entries,
    ) -> Vec<Precedent> {
        let of_waits = match entries.wait(path).and_then(Entry::due) {
            _ if entries.has_ended(path) => self.milestones.of_step(path),
            Some(end) if is_sleep => self.milestones.waits_before(path, Some(end)),
            _ => Vec::new(),
        };
        let mut all = match entries.delivered(path) {
            _ if !is_in_branch => Vec::new(),
            Some(_) if !entries.has_ended(path) => self.branches.of_ending(path),
            _ => self.branches.of_ended(path),
        };
        all.extend(of_waits.into_iter().map(|milestone| Precedent { milestone, is_expected: true }));
        all.retain_mut(|Precedent { milestone: Milestone { step, has_ended }, .. }| {
            // A step that was cancelled may end only because this one does. So may one whose error waits for steps with an undo.
            let may_follow =
                entries.mark(step).is_some() || !entries.is_settled() && entries.error_of(step).is_some();
            *has_ended &=
                !may_follow && (entries.has_ended(step) || entries.wait(step).is_some_and(Entry::is_sleep));
            entries.mark(step) != Some(Mark::Skipped)
        });
        all
    }

    /// Returns true if rule 3 puts a step before its precedent, whatever their order in the store.
    pub(super) fn overrules(
        &self,
        step: u64,
        Precedent { milestone, .. }: &Precedent,
        entries: &Entries,
    ) -> bool {
        let both = self.finishes.finish_of(step).zip(Self::stored_finish(&milestone.step, entries));
        milestone.has_ended && both.is_some_and(|(own, other)| own.time() <= other.time())
    }

    /// Returns true if a step must wait for its precedent, and has it woken then. Only another branch could still begin that.
    pub(super) fn put_off(
        &mut self,
        step: u64,
        precedent: &Precedent,
        may_have_branches: bool,
        open: &OpenSteps,
    ) -> bool {
        let Some((outer, path)) = open.position(step) else { return false };
        let Precedent { milestone, is_expected } = precedent;
        let may_begin = may_have_branches && *is_expected && path.depth() == milestone.step.depth();
        let is_early = may_begin && !open.has_come_to(outer, &milestone.step)
            || milestone.has_ended && open.has(&milestone.step);
        is_early && self.early_steps.add(step, milestone)
    }

    /// Lets no step wait for a precedent any more. Returns a step that was waited for, if possible one that has not begun.
    pub(super) fn give_up(&mut self, open: &OpenSteps) -> Option<StepPath> {
        let awaited = self.early_steps.awaited().min_by_key(|path| open.has(path)).cloned();
        open.notify(&self.early_steps.give_up());
        awaited
    }

    /// While a step waits for a precedent, returns the number of such waits that have ended.
    pub(super) fn held_up_at(&self, open: &OpenSteps) -> Option<usize> {
        self.early_steps.all().any(|step| open.is_open(step)).then(|| self.early_steps.reached())
    }

    // ---- Rule 3 --------------------------------------------------------------------------------------------------

    /// A step that was cancelled has no finish, because it may end only after the step that has beaten it.
    pub(super) fn stored_finish(path: &StepPath, entries: &Entries) -> Option<Finish> {
        let entry = entries.get(path, EntryKind::Outcome).or_else(|| entries.wait(path))?;
        entry.finish().filter(|_| entries.mark(path).is_none())
    }

    pub(super) fn add_parallel(&mut self, step: u64, open: &OpenSteps, entries: &Entries) {
        let Some((_, path)) = open.position(step) else { return };
        let sent = self.sent_finishes.get(&step).copied().flatten();
        self.place(step, sent.or_else(|| Self::stored_finish(path, entries)), open);
    }

    /// Gives a step the finish of an entry that goes to the store at this time, in Unix microseconds.
    pub(super) fn send(&mut self, entry: &Entry, now: i64, open: &OpenSteps) {
        if !matches!(entry.kind(), EntryKind::Outcome | EntryKind::Wait | EntryKind::Attempt) {
            return;
        }
        let (path, is_outcome) = (entry.path(), entry.kind() == EntryKind::Outcome);
        let is_over = is_outcome || entry.finish().is_some_and(|end| end.time() <= now);
        let finish = match open.number_of(&path).is_some_and(|step| self.finishes.has(step)) {
            true if is_over => {
                self.last_finish = now.max(self.last_finish).saturating_add(1);
                Some(Finish::Outcome(self.last_finish))
            }
            false if is_outcome => Some(Finish::EARLIEST),
            _ => entry.finish(),
        };
        self.set_finish(&path, finish, open);
    }

    pub(super) fn set_finish(&mut self, path: &StepPath, finish: Option<Finish>, open: &OpenSteps) {
        match open.number_of(path) {
            Some(step) if self.finishes.has(step) => self.place(step, finish, open),
            Some(step) => _ = self.sent_finishes.insert(step, finish),
            None => {}
        }
    }

    fn place(&mut self, step: u64, finish: Option<Finish>, open: &OpenSteps) {
        open.notify(&self.finishes.leave(step));
        if let Some((outer, path)) = open.position(step) {
            self.finishes.enter(step, outer, path, finish);
        }
    }

    pub(super) fn finish_of(&self, step: u64) -> Option<Finish> {
        self.finishes.finish_of(step)
    }

    pub(super) fn follower_of(&self, step: u64) -> Option<u64> {
        self.finishes.follower_of(step)
    }

    pub(super) fn is_first(&self, step: u64, now: i64) -> bool {
        self.finishes.is_first(step, now)
    }
}
