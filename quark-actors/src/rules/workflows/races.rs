//! The races that a run has open, and who wins them. No I/O, clocks or locks.
//!
//! A race is a step whose inner steps are its *branches*. The *event* of a branch is what ends it.
//!
//! 1. **The earliest known event leads**: a signal when it was sent, a sleep or a timeout at its deadline, a child at its end, an inner
//!    race at its own first event, and any other step when its outcome goes to the store.
//! 2. **A tie goes to the first branch**, but two signals keep the order in which they have come.
//! 3. **Nothing begins before each wait has its deadline and each condition was tested**, or while an outcome may be on its way.
//! 4. **Only the leader goes on**, and it stores the decision. Until then, an earlier event can still take the lead.
//! 5. **A loser is *closed* once it [owes](Entries::owes_attempt) no attempt.** Its steps then end with `CANCELLED`. Until then, it does only
//!    what leads to such an attempt.
//! 6. **A branch that ends before the decision closes all**, because its event would never be acted on.
//! 7. **A replay takes each branch back to its stored steps before the decision**, so that a loser cleans up as if it had never been left.

#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::SystemTime;

use quark_core::{Error, Result};

use super::entries::{Entries, Entry, EntryKind};
use super::path::StepPath;
use super::pending_entries::PendingEntries;
use super::signals::Signal;

/// A blocking host needs a thread for each branch.
const MAX_BRANCHES: usize = 1_000;

/// The kind of a branch's event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Outcome,
    Condition,
    Deadline,
    Child,
    /// With the name of the signal.
    Signal(String),
    Race,
}

/// Where a step stands in the races around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// No other branch has an earlier event.
    Clear,
    /// See rule 3.
    Unknown,
    /// The open step with this number has an earlier event.
    Behind(u64),
    Lost,
}

/// What the rules look at.
pub(super) struct Facts<'a> {
    pub(super) entries: &'a Entries,
    pub(super) pending: &'a PendingEntries,
    /// Returns false for a signal that another wait than this open step is about to take.
    pub(super) is_free: &'a dyn Fn(u64, &Signal) -> bool,
    pub(super) now: SystemTime,
}

#[derive(Clone, Copy)]
struct Event {
    time: SystemTime,
    /// For a signal: its place in the order of all.
    arrival: Option<usize>,
    /// The innermost open step that it ends.
    step: u64,
}

/// Rule 3 holds the answer back.
struct Unknown;

struct Branch {
    number: u64,
    path: StepPath,
    goal: Goal,
    /// Its condition has been false in this run.
    was_tested: bool,
    /// When its outcome has gone to the store.
    reached: Option<SystemTime>,
    /// The [progress](Entries::progress) of the journal when the function of one of its steps has last begun.
    worked_at: usize,
    is_open: bool,
    is_closed: bool,
}

#[derive(Default)]
struct Race {
    branches: Vec<Branch>,
    /// The position of each branch.
    positions: HashMap<StepPath, usize>,
    /// Set once it has all its branches.
    started: Option<SystemTime>,
    /// Each new branch asks for the [orphan](Races::orphan), which cannot change after the start.
    orphan: OnceCell<Option<StepPath>>,
}

#[derive(Default)]
pub(super) struct Races {
    open: BTreeMap<StepPath, Race>,
    /// The branches that are closed, and have not ended yet.
    closing: BTreeSet<u64>,
    /// The closed branches whose steps have not been told.
    untold: Vec<u64>,
}

impl Races {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn add(&mut self, race: StepPath) {
        self.open.insert(race, Race::default());
    }

    /// Adds a step that has just begun to its race. Returns false if the step around it is none.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it cannot be a branch of that race.
    pub(super) fn add_branch(&mut self, number: u64, path: &StepPath, goal: Goal) -> Result<bool> {
        let Some(race) = self.open.get_mut(&path.outer()) else { return Ok(false) };
        let invalid = |problem: &str| Err(Error::invalid("branch", path.to_string(), problem));
        if race.started.is_some() {
            return invalid(
                "follows another step of its branch; make a longer branch one step that contains the others",
            );
        }
        if race.branches.len() == MAX_BRANCHES {
            return invalid(&format!("is one too many; a race has at most {MAX_BRANCHES} branches"));
        }
        if matches!(goal, Goal::Signal(_)) && race.branches.iter().any(|other| other.goal == goal) {
            return invalid("takes the same signal as an earlier branch of its race");
        }
        race.positions.insert(path.clone(), race.branches.len());
        race.branches.push(Branch {
            number,
            path: path.clone(),
            goal,
            was_tested: false,
            reached: None,
            worked_at: 0,
            is_open: true,
            is_closed: false,
        });
        Ok(true)
    }

    /// Records that a race has all its branches.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it has none.
    pub(super) fn start(&mut self, path: &StepPath, now: SystemTime) -> Result<()> {
        let race = self.open.get_mut(path).filter(|race| !race.branches.is_empty());
        race.ok_or_else(|| Error::invalid("race", path.to_string(), "needs at least one branch"))?.started =
            Some(now);
        if self.around(path).any(|branch| branch.is_closed) {
            self.close_within(path);
        }
        Ok(())
    }

    pub(super) fn started(&self, race: &StepPath) -> Option<SystemTime> {
        self.open.get(race)?.started
    }

    /// Iterates over the branches of a race, in their order.
    pub(super) fn branches(&self, race: &StepPath) -> impl Iterator<Item = &StepPath> + use<'_> {
        self.open.get(race).into_iter().flat_map(|race| &race.branches).map(|branch| &branch.path)
    }

    /// Returns a stored step of a started race that is within none of its branches, as after a deploy. One that is no wait comes first.
    pub(super) fn orphan(&self, path: &StepPath, entries: &Entries) -> Option<StepPath> {
        let race = self.open.get(path)?;
        let is_orphan =
            |step: &&StepPath| !step.with_outer_paths().any(|one| race.positions.contains_key(&one));
        let find = || entries.within(path).filter(is_orphan).min_by_key(|step| entries.wait(step).is_some());
        race.orphan.get_or_init(|| find().cloned()).clone()
    }

    /// Returns the number of the innermost branch that a step is, or is within.
    pub(super) fn branch_around(&self, step: &StepPath) -> Option<u64> {
        self.around(step).last().map(|branch| branch.number)
    }

    fn around(&self, step: &StepPath) -> impl Iterator<Item = &Branch> {
        step.with_outer_paths().filter_map(|path| self.branch(&path))
    }

    fn branch(&self, path: &StepPath) -> Option<&Branch> {
        let race = self.open.get(&path.outer())?;
        race.branches.get(*race.positions.get(path)?)
    }

    fn change(&mut self, path: &StepPath, change: impl FnOnce(&mut Branch)) {
        let race = self.open.get_mut(&path.outer());
        if let Some(branch) = race.and_then(|race| race.branches.get_mut(*race.positions.get(path)?)) {
            change(branch);
        }
    }

    // ---- What the steps report -----------------------------------------------------------------------------------

    pub(super) fn note_false_condition(&mut self, step: &StepPath) {
        self.change(step, |branch| branch.was_tested = true);
    }

    pub(super) fn note_outcome(&mut self, step: &StepPath, now: SystemTime) {
        self.change(step, |branch| branch.reached = Some(now));
    }

    pub(super) fn reached(&self, step: &StepPath) -> Option<SystemTime> {
        self.branch(step)?.reached
    }

    /// Records that the function of a step begins. One with stored inner steps only replays those.
    pub(super) fn note_work(&mut self, step: &StepPath, entries: &Entries) {
        for path in step.outer_paths().filter(|_| !entries.has_inner_steps(step)) {
            self.change(&path, |branch| branch.worked_at = entries.progress());
        }
    }

    pub(super) fn worked_at(&self, branch: &StepPath) -> usize {
        self.branch(branch).map_or(0, |branch| branch.worked_at)
    }

    /// Records that any step has ended.
    pub(super) fn end(&mut self, number: u64, path: &StepPath, entries: &Entries) {
        self.open.remove(path);
        self.change(path, |branch| branch.is_open = false);
        let was_closed = self.closing.remove(&number);
        if !was_closed && self.branch(path).is_some() && entries.winner(&path.outer()).is_none() {
            self.close_within(&path.outer());
        }
    }

    // ---- The leader ----------------------------------------------------------------------------------------------

    pub(super) fn standing(&self, step: &StepPath, facts: &Facts<'_>) -> Standing {
        if facts.entries.has_lost(step) || self.around(step).any(|branch| branch.is_closed) {
            return Standing::Lost;
        }
        for race in step.outer_paths().filter(|race| facts.entries.winner(race).is_none()) {
            match self.leader(&race, facts) {
                Err(Unknown) => return Standing::Unknown,
                Ok(Some((leader, event))) if !leader.contains(step) => return Standing::Behind(event.step),
                Ok(_) => {}
            }
        }
        Standing::Clear
    }

    /// Returns the entry that makes a branch the winner.
    pub(super) fn decision(&self, winner: &StepPath, facts: &Facts<'_>) -> Entry {
        let event = self.branch(winner).and_then(|branch| self.event(branch, facts).ok()?);
        Entry::of_decision(winner, event.map_or(facts.now, |event| event.time))
    }

    fn leader(&self, path: &StepPath, facts: &Facts<'_>) -> Result<Option<(&StepPath, Event)>, Unknown> {
        let Some(race) = self.open.get(path) else { return Ok(None) };
        if race.started.is_none() || facts.pending.has(path) {
            return Err(Unknown);
        }
        let mut events = Vec::new();
        // The last branch is usually the last to be ready, and a leader asks again at each change until then.
        for branch in race.branches.iter().rev() {
            events.extend(self.event(branch, facts)?.map(|event| (&branch.path, event)));
        }
        let earliest = events.iter().map(|(_, event)| event.time).min();
        events.retain(|(_, event)| Some(event.time) == earliest);
        let first_signal = events.iter().filter_map(|(_, event)| event.arrival).min();
        Ok(events.into_iter().rfind(|(_, event)| event.arrival.is_none() || event.arrival == first_signal))
    }

    fn event(&self, branch: &Branch, facts: &Facts<'_>) -> Result<Option<Event>, Unknown> {
        let (entries, path) = (facts.entries, &branch.path);
        let at = |time| Event { time, arrival: None, step: branch.number };
        let (outcome, wait) = (entries.get(path, EntryKind::Outcome), entries.wait(path));
        let is_ready = match branch.goal {
            _ if branch.reached.is_some() && facts.pending.has(path) => false,
            Goal::Condition => branch.was_tested,
            Goal::Deadline | Goal::Signal(_) => wait.is_some(),
            Goal::Outcome | Goal::Child | Goal::Race => true,
        };
        if !is_ready && outcome.is_none() {
            return Err(Unknown);
        }
        let deadline = wait.and_then(Entry::due);
        let passed = deadline.filter(|deadline| *deadline <= facts.now).map(at);
        let event = match &branch.goal {
            Goal::Outcome => None,
            // Messages that were in time may still make the condition true.
            Goal::Condition => {
                passed.filter(|passed| outcome.and_then(Entry::reached_at) >= Some(passed.time))
            }
            Goal::Deadline => passed,
            Goal::Child => entries.delivered(path).map(|end| at(end.end().unwrap_or(SystemTime::UNIX_EPOCH))),
            Goal::Signal(name) => {
                let signal = match outcome {
                    None => {
                        entries.signals().untaken(name).find(|signal| (facts.is_free)(branch.number, signal))
                    }
                    Some(_) => entries.taken_signal(path),
                };
                let in_time = signal.filter(|signal| deadline.is_none_or(|end| signal.sent() <= end));
                in_time
                    .map(|signal| Event {
                        arrival: Some(entries.signals().place_of(signal)),
                        ..at(signal.sent())
                    })
                    .or(passed)
            }
            Goal::Race => match entries.get(path, EntryKind::Decided) {
                Some(decision) => decision.reached_at().map(at),
                None => self.leader(path, facts)?.map(|(_, event)| event),
            },
        };
        Ok(event.or_else(|| Some(at(outcome?.reached_at().unwrap_or(SystemTime::UNIX_EPOCH)))))
    }

    // ---- The losers ----------------------------------------------------------------------------------------------

    /// Applies rule 5 to the races that a step is, or is within.
    pub(super) fn close_losers(&mut self, step: &StepPath, entries: &Entries, pending: &PendingEntries) {
        for race in step.with_outer_paths() {
            let is_done =
                |loser: &StepPath| entries.owed_within(loser).next().is_none() && !pending.has_within(loser);
            let done: Vec<_> = self.unclosed_losers(&race, entries).filter(is_done).collect();
            done.iter().for_each(|loser| self.close(loser));
        }
    }

    /// Closes the losers whose code does not come to the attempts that they owe, as after a deploy. Only an idle run shows that.
    pub(super) fn close_stranded(&mut self, entries: &Entries, is_open: impl Fn(&StepPath) -> bool) {
        let losers = self.open.keys().flat_map(|race| self.unclosed_losers(race, entries));
        let stranded: Vec<_> = losers.filter(|loser| !entries.owed_within(loser).any(&is_open)).collect();
        stranded.iter().for_each(|loser| self.close(loser));
    }

    fn unclosed_losers(&self, race: &StepPath, entries: &Entries) -> impl Iterator<Item = StepPath> {
        let decided = self.open.get(race).zip(entries.winner(race));
        decided.into_iter().flat_map(|(race, winner)| {
            let losers =
                race.branches.iter().filter(move |branch| !branch.is_closed && branch.path != winner);
            losers.map(|branch| branch.path.clone())
        })
    }

    fn close(&mut self, path: &StepPath) {
        if let Some(branch) = self.branch(path).filter(|branch| branch.is_open && !branch.is_closed) {
            let number = branch.number;
            self.closing.insert(number);
            self.untold.push(number);
            self.change(path, |branch| branch.is_closed = true);
            self.close_within(path);
        }
    }

    fn close_within(&mut self, outer: &StepPath) {
        let races = self.open.range(outer..).take_while(|(race, _)| outer.contains(race));
        let branches: Vec<_> = races.flat_map(|(race, _)| self.branches(race)).cloned().collect();
        branches.iter().for_each(|branch| self.close(branch));
    }

    /// Returns the branches that were closed since the last call.
    pub(super) fn take_closed(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.untold)
    }

    /// Returns true while the waits of a closed branch are about to end, so that the run must not be suspended for them.
    pub(super) fn is_closing(&self) -> bool {
        !self.closing.is_empty()
    }
}
