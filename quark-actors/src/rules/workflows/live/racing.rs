//! How the steps of a run wait for the rules of their [`Races`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use quark_core::Result;

use super::{Inner, Journal, Stage};
use crate::rules::runs::watched::Watched;
use crate::rules::workflows::entries::Entry;
use crate::rules::workflows::leftovers::Leftovers;
use crate::rules::workflows::path::StepPath;
use crate::rules::workflows::races::{Facts, Goal, Races, Standing};
use crate::rules::workflows::signals::Signal;

/// What a step knows of the innermost branch of a race that it is, or is within.
#[derive(Clone)]
pub(crate) struct InRace {
    is_closed: Arc<Watched<bool>>,
    is_branch: bool,
}

impl InRace {
    pub(crate) fn is_branch(&self) -> bool {
        self.is_branch
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    pub(crate) async fn closed(&self) {
        self.is_closed.until(|is_closed| *is_closed).await;
    }
}

#[derive(Default)]
pub(super) struct Racing {
    races: Races,
    /// Tells the steps of each open branch that it is closed.
    closings: BTreeMap<u64, Arc<Watched<bool>>>,
}

impl Racing {
    pub(super) fn is_closing(&self) -> bool {
        self.races.is_closing()
    }

    pub(super) fn note_outcome(&mut self, step: &StepPath, now: SystemTime) {
        self.races.note_outcome(step, now);
    }

    pub(super) fn reached(&self, step: &StepPath) -> Option<SystemTime> {
        self.races.reached(step)
    }
}

impl Inner {
    fn judge<T>(&self, now: SystemTime, rule: impl FnOnce(&Races, &Facts<'_>) -> T) -> T {
        let is_free = &|step, signal: &Signal| self.is_free_for(step, signal);
        rule(&self.racing.races, &Facts { entries: &self.entries, pending: &self.undecided, is_free, now })
    }

    /// A job with a verdict decides no race, and must be able to settle its steps with an undo.
    fn standing(&self, step: &StepPath, now: SystemTime) -> Standing {
        let standing = self.judge(now, |races, facts| races.standing(step, facts));
        if standing != Standing::Lost && self.verdict.is_given() { Standing::Clear } else { standing }
    }

    /// Follows the start of a race, and each commit of a step.
    pub(super) fn close_losers(&mut self, step: &StepPath) {
        if !self.racing.races.is_empty() {
            if self.entries.winner(step).is_some() {
                self.way.excuse(step);
            }
            self.racing.races.close_losers(step, &self.entries, &self.undecided);
            self.tell_closed();
        }
    }

    /// Returns true if [that](Races::close_stranded) has given the run something to do.
    pub(super) fn close_stranded(&mut self) -> bool {
        self.racing.races.close_stranded(&self.entries, |step| self.open.has(step));
        self.tell_closed();
        self.racing.is_closing()
    }

    pub(super) fn end_in_races(&mut self, steps: &[(u64, StepPath)]) {
        if !self.racing.races.is_empty() {
            for (number, path) in steps {
                self.racing.races.end(*number, path, &self.entries);
                self.tell_closed();
                self.racing.closings.remove(number);
            }
        }
    }

    fn tell_closed(&mut self) {
        for branch in self.racing.races.take_closed() {
            self.open.abandon(branch);
            if let Some(closing) = self.racing.closings.get(&branch) {
                closing.change(|is_closed| !std::mem::replace(is_closed, true));
            }
        }
    }
}

impl Journal {
    /// Takes note of a step that has just begun. Returns `None` outside of races.
    ///
    /// # Errors
    /// Those of [`Races::add_branch`].
    pub(crate) fn join_races(&self, step: u64, path: &StepPath, goal: Goal) -> Result<Option<InRace>> {
        let Racing { races, closings } = &mut self.lock().racing;
        if goal == Goal::Race {
            races.add(path.clone());
        } else if races.is_empty() {
            return Ok(None);
        }
        let is_branch = races.add_branch(step, path, goal)?;
        let closing = races
            .branch_around(path)
            .map(|branch| closings.entry(branch).or_insert_with(|| Arc::new(Watched::new(false))).clone());
        Ok(closing.map(|is_closed| InRace { is_closed, is_branch }))
    }

    /// See [`Races::start`].
    pub(crate) fn start_race(&self, race: &StepPath, now: SystemTime) -> Result<()> {
        self.change(|inner| inner.racing.races.start(race, now).map(|()| inner.close_losers(race)))
    }

    pub(crate) fn start_of_race(&self, race: &StepPath) -> Option<SystemTime> {
        self.lock().racing.races.started(race)
    }

    pub(crate) async fn race_starts(&self, race: &StepPath) {
        self.until(&self.changed, |inner| inner.racing.races.started(race).is_some()).await;
    }

    pub(crate) fn count_branches(&self, race: &StepPath) -> usize {
        self.lock().racing.races.branches(race).count()
    }

    /// See [`Races::orphan`].
    pub(crate) fn orphan_of(&self, race: &StepPath) -> Option<StepPath> {
        let Inner { racing, entries, .. } = &*self.lock();
        racing.races.orphan(race, entries)
    }

    /// Returns the position of the stored winner among the branches that this run has given the race.
    pub(crate) fn position_of_winner(&self, race: &StepPath) -> Option<usize> {
        let inner = self.lock();
        let winner = inner.entries.winner(race)?;
        inner.racing.races.branches(race).position(|branch| *branch == winner)
    }

    pub(crate) fn note_false_condition(&self, step: &StepPath) {
        self.change(|inner| inner.racing.races.note_false_condition(step));
    }

    /// See [`Races::note_work`].
    pub(crate) fn note_work(&self, step: &StepPath) {
        let Inner { racing, entries, .. } = &mut *self.lock();
        racing.races.note_work(step, entries);
    }

    pub(crate) fn standing(&self, step: &StepPath, now: SystemTime) -> Standing {
        self.lock().standing(step, now)
    }

    /// Waits until a step is clear or has lost, and returns which.
    pub(crate) async fn outwait_rivals(&self, step: &StepPath, now: impl Fn() -> SystemTime) -> Standing {
        loop {
            let changed = self.changed.notified();
            match self.standing(step, now()) {
                Standing::Unknown => {}
                Standing::Behind(leader) => {
                    let mut inner = self.lock();
                    inner.way.excuse(step);
                    // A test clock rings no further timer while this step works.
                    inner.open.notify(&[leader]);
                }
                known => return known,
            }
            changed.await;
        }
    }

    /// If a branch that has ended is clear, [offers](Self::offer) the entries of its victory, and returns them. The decision comes first.
    pub(crate) fn offer_victory(&self, branch: &StepPath, now: SystemTime) -> Option<Vec<Entry>> {
        self.change(|inner| {
            let may_decide = self.stage.get() == Stage::Running && !inner.verdict.is_given();
            (may_decide && inner.standing(branch, now) == Standing::Clear).then(|| {
                let mut entries = vec![inner.judge(now, |races, facts| races.decision(branch, facts))];
                entries
                    .extend(Leftovers::new(&inner.entries, &inner.racing.races, branch).returned_signals());
                entries.iter().for_each(|entry| inner.undecided.add(entry));
                entries
            })
        })
    }

    pub(crate) fn leftovers<T>(&self, winner: &StepPath, query: impl FnOnce(&Leftovers<'_>) -> T) -> T {
        let inner = self.lock();
        query(&Leftovers::new(&inner.entries, &inner.racing.races, winner))
    }

    /// Waits until no entry of a step, or of one within it, is on its way.
    pub(crate) async fn decided_within(&self, step: &StepPath) {
        self.until(&self.decided, |inner| !inner.undecided.has_within(step)).await;
    }
}
