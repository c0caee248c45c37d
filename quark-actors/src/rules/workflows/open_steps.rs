//! The steps and waits that one run of a job has begun and not ended, as a tree. No I/O, clocks or locks.
//!
//! Only the innermost ones count: a step whose inner steps all wait is waiting.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::SystemTime;

use quark_core::host::Asker;
use quark_core::{Error, ErrorKind, Result};
use tokio::sync::Notify;

use super::entries::{Entries, Entry};
use super::past::{Aside, Front, Past};
use super::path::StepPath;
use crate::persist::StoredState;

/// The number of the job itself.
pub(crate) const JOB: u64 = 0;

/// The job, or one attempt of a step, as the place in which steps begin.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Level {
    step: u64,
    attempt: u32,
}

impl Level {
    pub(crate) fn step(self) -> u64 {
        self.step
    }

    pub(crate) fn asker(self) -> Asker {
        (self.step, self.attempt)
    }
}

impl From<Asker> for Level {
    fn from((step, attempt): Asker) -> Self {
        Self { step, attempt }
    }
}

#[derive(Clone, Default)]
pub(crate) enum Activity {
    #[default]
    Works,
    Waits(Wait),
    /// It goes on in the next run.
    Halted,
}

#[derive(Clone)]
pub(crate) struct Wait {
    pub(crate) until: Option<SystemTime>,
    /// The state in which its condition was false.
    pub(crate) seen: Option<Option<StoredState>>,
    pub(crate) thread: Thread,
    /// For the pause of a step: the error of its last attempt.
    pub(crate) failure: Option<String>,
    /// The name of the signal that ends it.
    pub(crate) signal: Option<String>,
    /// For a child whose success needs nothing of this job before the other children of its group have ended: that group.
    pub(crate) group: Option<u64>,
}

/// What a wait means for a thread of the program.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Thread {
    /// It blocks none.
    #[default]
    None,
    /// It blocks one, and keeps that if the wait is short.
    Kept,
    /// It blocks one until the job is suspended, which is at once.
    Freed,
}

/// What a run waits for while it only waits.
#[derive(Clone, Default)]
pub(crate) struct Rest {
    /// The first end of a wait.
    pub(crate) until: Option<SystemTime>,
    /// The states that its conditions have seen, each once.
    pub(crate) seen: Vec<Option<StoredState>>,
    /// The first of the steps that pause, or else of those that wait.
    pub(crate) step: Option<StepPath>,
    /// The end of that pause, and the failure that precedes it.
    pub(crate) pause: Option<(SystemTime, String)>,
    pub(crate) thread: Thread,
    pub(crate) awaits_signal: bool,
    /// The number of its waits if all are for the children of one [group](Wait::group), and otherwise 0.
    pub(crate) children_of_group: u32,
}

/// Where a step stands to which its level has come.
#[derive(Clone)]
pub(crate) enum Arrival {
    /// Only the rest of the replay shows whether it is in the past.
    InBranch,
    /// The level has yet to reach this step.
    Past {
        newest: StepPath,
    },
    Present,
}

/// Whether the code around a step still wants the result of its attempt.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Need {
    #[default]
    Wanted,
    Abandoned,
    /// Its function has learned that it is not, and may have left its work half done.
    Told,
}

#[derive(Default)]
struct Step {
    outer: u64,
    path: StepPath,
    attempt: u32,
    inner: BTreeSet<u64>,
    /// An earlier step of its level has its name.
    is_duplicate: bool,
    /// Those of the inner steps of this attempt.
    names: HashSet<StepPath>,
    /// The option for which it can have none.
    takes_none: Option<&'static str>,
    activity: Activity,
    /// Its own code has stored a turn.
    has_effects: bool,
    has_used_key: bool,
    /// The code of this attempt has ended, and only waits for the inner steps that other tasks are in.
    is_finishing: bool,
    /// Tells it of a new entry, and that the code around it has ended.
    signal: Arc<Notify>,
    /// That of the inner steps of this attempt, from the first one on.
    past: Option<Past>,
    /// The outcomes of the inner steps that were skipped since the last stored one.
    skips: Vec<Entry>,
    /// It has begun in a branch, or in the past.
    is_aside: bool,
    /// It is new, and in the past.
    is_added: bool,
    /// It has begun in a branch, after all sequential steps of its level so far had ended.
    is_at_front: bool,
    /// Branches have begun beside its last inner step that seemed sequential. In a replay, further ones may seem so.
    has_late_branches: bool,
    need: Need,
    /// Its host has asked what to do next, and has no answer yet.
    host_waits: bool,
}

impl Step {
    fn new(outer: u64, path: StepPath, takes_none: Option<&'static str>) -> Self {
        Self { outer, path, takes_none, ..Self::default() }
    }
}

pub(super) struct OpenSteps {
    /// Boxed, because a node of the map has room for eleven, and most runs have one or two.
    steps: BTreeMap<u64, Box<Step>>,
    /// The innermost steps that work.
    working: BTreeSet<u64>,
    /// Those of them whose host waits.
    without_code: BTreeSet<u64>,
    last_number: u64,
    numbers: HashMap<StepPath, u64>,
}

impl Default for OpenSteps {
    fn default() -> Self {
        let steps = [(JOB, Step::new(JOB, StepPath::default(), None).into())].into();
        Self {
            steps,
            working: BTreeSet::new(),
            without_code: BTreeSet::new(),
            last_number: JOB,
            numbers: HashMap::new(),
        }
    }
}

impl OpenSteps {
    /// Adds a step, and returns its number.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it cannot have this name, or cannot begin there.
    pub(super) fn begin(
        &mut self,
        level: Level,
        name: &str,
        takes_none: Option<&'static str>,
    ) -> Result<(u64, StepPath)> {
        let Some(outer) = self.steps.get_mut(&level.step).filter(|outer| outer.attempt == level.attempt)
        else {
            let message = format!("the step {name:?} begins within a step that has ended");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        };
        let path = outer.path.with(name)?;
        if let Some(option) = outer.takes_none {
            let problem = format!(
                "begins within \"{}\", but a step with {option} contains none; make that one a child task or job",
                outer.path
            );
            return Err(Error::invalid("name", name, &problem));
        }
        let is_duplicate = !outer.names.insert(path.clone());
        self.last_number += 1;
        outer.inner.insert(self.last_number);
        let step = Step { is_duplicate, ..Step::new(level.step, path.clone(), takes_none) };
        self.steps.insert(self.last_number, step.into());
        if !is_duplicate {
            self.numbers.insert(path.clone(), self.last_number);
        }
        self.update(level.step);
        self.working.insert(self.last_number);
        Ok((self.last_number, path))
    }

    /// Returns the present attempt of a step.
    pub(super) fn level_of(&self, number: u64) -> Level {
        Level { step: number, attempt: self.steps.get(&number).map_or(0, |step| step.attempt) }
    }

    /// Forgets the inner steps of an attempt that has ended, and returns them.
    pub(super) fn end_attempt(&mut self, number: u64) -> Vec<(u64, StepPath)> {
        let Some(step) = self.steps.get_mut(&number) else { return Vec::new() };
        (step.attempt, step.names, step.is_finishing) = (step.attempt + 1, HashSet::new(), false);
        (step.past, step.skips) = (None, Vec::new());
        std::mem::take(&mut step.inner).into_iter().flat_map(|inner| self.end(inner)).collect()
    }

    /// Records that the code of a level has ended, and wakes the steps within it. Returns its path.
    pub(super) fn finish(&mut self, level: Level) -> Option<StepPath> {
        let step = self.steps.get_mut(&level.step).filter(|step| step.attempt == level.attempt)?;
        step.is_finishing = true;
        step.past.iter_mut().for_each(Past::excuse_branches);
        let outer = step.path.clone();
        let within: Vec<_> = self.numbers.keys().filter(|path| outer.contains(path)).cloned().collect();
        within.iter().filter_map(|path| self.wake(path)).for_each(|signal| signal.notify_one());
        Some(outer)
    }

    /// Forgets a step and those within it, and returns them.
    pub(super) fn end(&mut self, number: u64) -> Vec<(u64, StepPath)> {
        let mut ended = self.end_attempt(number);
        let Some(step) = self.steps.remove(&number) else { return ended };
        if !step.is_duplicate {
            self.numbers.remove(&step.path);
        }
        self.update(number);
        if let Some(outer) = self.steps.get_mut(&step.outer) {
            outer.inner.remove(&number);
        }
        self.update(step.outer);
        ended.push((number, step.path));
        ended
    }

    pub(super) fn set_activity(&mut self, number: u64, activity: Activity) {
        if let Some(step) = self.steps.get_mut(&number) {
            step.activity = activity;
            self.update(number);
        }
    }

    /// Does nothing unless the step waits.
    pub(super) fn set_group(&mut self, number: u64, group: Option<u64>) {
        if let Some(Activity::Waits(wait)) = self.steps.get_mut(&number).map(|step| &mut step.activity) {
            wait.group = group;
        }
    }

    pub(super) fn set_host_waits(&mut self, number: u64, host_waits: bool) {
        self.steps.entry(number).and_modify(|step| step.host_waits = host_waits);
        self.update(number);
    }

    /// Has the waits for a condition work again.
    pub(super) fn end_watches(&mut self) {
        let is_watch = |step: &Step| matches!(step.activity, Activity::Waits(Wait { seen: Some(_), .. }));
        let watches: Vec<_> =
            self.steps.iter().filter(|(_, step)| is_watch(step)).map(|(number, _)| *number).collect();
        watches.into_iter().for_each(|number| self.set_activity(number, Activity::Works));
    }

    /// Has a step work again that waits, because it has a new entry. Returns what tells it so.
    pub(super) fn wake(&mut self, path: &StepPath) -> Option<Arc<Notify>> {
        let number = *self.numbers.get(path)?;
        if self.is_waiting(path) {
            self.set_activity(number, Activity::Works);
        }
        self.signal(number)
    }

    /// The same for the steps that wait for the signal with this name.
    pub(super) fn wake_for_signal(&mut self, name: &str) {
        let waits = |step: &&Step| matches!(&step.activity, Activity::Waits(wait) if wait.signal.as_deref() == Some(name));
        let paths: Vec<_> =
            self.steps.values().map(|step| &**step).filter(waits).map(|step| step.path.clone()).collect();
        paths.iter().filter_map(|path| self.wake(path)).for_each(|signal| signal.notify_one());
    }

    fn update(&mut self, number: u64) {
        let works = |step: &Step| step.inner.is_empty() && matches!(step.activity, Activity::Works);
        let working = self.steps.get(&number).filter(|step| number != JOB && works(step));
        let memberships = [
            (&mut self.working, working.is_some()),
            (&mut self.without_code, working.is_some_and(|step| step.host_waits)),
        ];
        for (set, is_member) in memberships {
            if is_member {
                set.insert(number);
            } else {
                set.remove(&number);
            }
        }
    }

    /// Records calls with a key, or else a turn. They are the job's own if no step works. Beside several steps, nobody knows whose they are.
    pub(super) fn add_effect(&mut self, has_key: bool) {
        let number = self.working.first().copied().unwrap_or(JOB);
        if let Some(step) = self.steps.get_mut(&number).filter(|_| self.working.len() <= 1) {
            *(if has_key { &mut step.has_used_key } else { &mut step.has_effects }) = true;
        }
    }

    pub(super) fn notify(&self, steps: &[u64]) {
        steps.iter().filter_map(|step| self.steps.get(step)).for_each(|step| step.signal.notify_one());
    }

    // ---- The past ------------------------------------------------------------------------------------------------

    /// Returns the past of the level in which a step has begun.
    pub(super) fn past_around(&mut self, number: u64, entries: &Entries) -> Option<&mut Past> {
        self.past_within(self.steps.get(&number)?.outer, entries)
    }

    /// Returns the past of the level within a step, or within the job.
    pub(super) fn past_within(&mut self, number: u64, entries: &Entries) -> Option<&mut Past> {
        let Step { past, path, .. } = &mut **self.steps.get_mut(&number)?;
        Some(past.get_or_insert_with(|| entries.past_of(path)))
    }

    /// Returns a stored step that the level within a step, or within the job, has yet to come to.
    pub(super) fn missing_within(&mut self, number: u64, entries: &Entries) -> Option<StepPath> {
        let Step { past, path, names, .. } = &mut **self.steps.get_mut(&number)?;
        past.get_or_insert_with(|| entries.past_of(path)).missing(|step| names.contains(step)).cloned()
    }

    /// Records that a step which has seemed to be present is in the past.
    pub(super) fn put_in_past(&mut self, number: u64, entries: &Entries) {
        self.steps.entry(number).and_modify(|step| (step.is_aside, step.is_added) = (true, true));
        self.past_around(number, entries).into_iter().for_each(Past::stall);
    }

    pub(super) fn skips_within(&mut self, number: u64) -> Option<&mut Vec<Entry>> {
        Some(&mut self.steps.get_mut(&number)?.skips)
    }

    /// Records that the level has come to a step. It is in a branch if its host says so, or if another is open beside it.
    pub(super) fn arrive(&mut self, number: u64, is_in_branch: bool, entries: &Entries) -> Arrival {
        let Some((path, outer)) = self.steps.get(&number).map(|step| (step.path.clone(), step.outer)) else {
            return Arrival::InBranch;
        };
        let newest = self.past_around(number, entries).and_then(|past| {
            if entries.has(&path) {
                past.pass_stored_step();
            }
            past.reach(&path)
        });
        let is_present = newest.is_none();
        let arrival = match newest {
            _ if is_in_branch || self.steps.get(&outer).is_some_and(|outer| outer.inner.len() > 1) => {
                Arrival::InBranch
            }
            Some(newest) => Arrival::Past { newest },
            None => Arrival::Present,
        };
        // The first of several branches could not know of the others.
        let first = self.steps.get(&outer).and_then(|outer| outer.inner.first().copied());
        let is_in_branch = matches!(arrival, Arrival::InBranch);
        let other = first.filter(|first| *first != number).and_then(|first| self.steps.get(&first));
        let is_late = other.is_some_and(|first| !first.is_aside);
        let is_at_front = self.steps.get_mut(&outer).is_some_and(|outer| {
            outer.has_late_branches = is_in_branch && (outer.has_late_branches || is_late);
            is_in_branch && is_present && !outer.has_late_branches
        });
        let is_added =
            matches!(arrival, Arrival::Past { .. }) && !entries.has(&path) && !entries.has_inner_steps(&path);
        self.steps
            .entry(number)
            .and_modify(|step| (step.is_at_front, step.is_added) = (is_at_front, is_added));
        for number in first.into_iter().chain([number]) {
            self.steps.entry(number).and_modify(|step| step.is_aside = !matches!(arrival, Arrival::Present));
        }
        arrival
    }

    /// Returns the levels for which an entry of this step does not count as the newest.
    pub(super) fn aside(&self, path: &StepPath) -> Aside {
        Aside::of_levels(self.chain(path).map(|step| step.is_some_and(|step| step.is_aside)))
    }

    /// Returns those of them at which the step is new in the past.
    pub(super) fn added(&self, path: &StepPath) -> Aside {
        Aside::of_levels(self.chain(path).map(|step| step.is_some_and(|step| step.is_added)))
    }

    /// Returns what is stored with a wait that begins at this time, if it is at the front of any level.
    pub(super) fn front(&self, wait: &StepPath, now: i64) -> Option<Front> {
        let levels = || self.chain(wait).map(|step| step.is_none_or(|step| !step.is_at_front));
        levels().any(|is_aside| !is_aside).then(|| Front::new(Aside::of_levels(levels()), now))
    }

    /// Iterates over the steps around a step and over that itself, with `None` for each that is not open.
    fn chain(&self, path: &StepPath) -> impl Iterator<Item = Option<&Step>> {
        path.outer_paths()
            .chain([path.clone()])
            .map(|path| Some(&**self.steps.get(self.numbers.get(&path)?)?))
    }

    // ---- Results that are no longer needed -----------------------------------------------------------------------

    /// A step that waits works again, because its host is about to cancel it.
    pub(super) fn abandon(&mut self, number: u64) {
        if let Some(step) = self.steps.get_mut(&number).filter(|step| step.need == Need::Wanted) {
            step.need = Need::Abandoned;
            let path = step.path.clone();
            self.wake(&path);
        }
    }

    /// Answers the function of a step whether it, or a step around it, was abandoned or has lost its race. If so, the results of all
    /// steps up to that one are spoiled.
    pub(super) fn tell_if_unwanted(&mut self, number: u64) -> bool {
        let Some(chain) = self.unwanted_chain(number) else { return false };
        for number in chain {
            self.steps.entry(number).and_modify(|step| step.need = Need::Told);
        }
        true
    }

    /// Returns the steps from this one outwards to the first that was abandoned or has lost its race, if there is one.
    pub(super) fn unwanted_chain(&self, mut number: u64) -> Option<Vec<u64>> {
        let mut chain = Vec::new();
        while let Some(step) = self.steps.get(&number).filter(|_| number != JOB) {
            chain.push(number);
            let has_lost =
                step.outer != JOB && self.steps.get(&step.outer).is_some_and(|outer| outer.is_finishing);
            if has_lost || step.need != Need::Wanted {
                return Some(chain);
            }
            number = step.outer;
        }
        None
    }

    pub(super) fn was_told(&self, number: u64) -> bool {
        self.steps.get(&number).is_some_and(|step| step.need == Need::Told)
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.steps.contains_key(&number)
    }

    pub(super) fn is_duplicate(&self, number: u64) -> bool {
        self.steps.get(&number).is_some_and(|step| step.is_duplicate)
    }

    pub(super) fn number_of(&self, path: &StepPath) -> Option<u64> {
        self.numbers.get(path).copied()
    }

    /// Returns the number of the step around a step, and its own path.
    pub(super) fn position(&self, number: u64) -> Option<(u64, &StepPath)> {
        self.steps.get(&number).map(|step| (step.outer, &step.path))
    }

    pub(super) fn has(&self, path: &StepPath) -> bool {
        self.numbers.contains_key(path)
    }

    /// Returns false if the present attempt of a step has not begun this inner one.
    pub(super) fn has_come_to(&self, number: u64, inner: &StepPath) -> bool {
        self.steps.get(&number).is_none_or(|step| step.names.contains(inner))
    }

    /// Returns true while the code of a level runs.
    pub(super) fn goes_on(&self, level: Level) -> bool {
        self.steps.get(&level.step).is_some_and(|step| step.attempt == level.attempt && !step.is_finishing)
    }

    /// Returns true if the code of a step around this one has ended. With `or_job`, that of the job counts too.
    pub(super) fn is_outlived(&self, mut number: u64, or_job: bool) -> bool {
        while let Some(outer) = self.steps.get(&number).filter(|_| number != JOB).map(|step| step.outer) {
            if (outer != JOB || or_job) && self.steps.get(&outer).is_some_and(|outer| outer.is_finishing) {
                return true;
            }
            number = outer;
        }
        false
    }

    /// Returns true while a step is open within a level.
    pub(super) fn has_inner(&self, level: Level) -> bool {
        self.steps.get(&level.step).is_some_and(|step| !step.inner.is_empty())
    }

    pub(super) fn path_of(&self, level: Level) -> Option<&StepPath> {
        self.steps.get(&level.step).map(|step| &step.path)
    }

    pub(super) fn signal(&self, number: u64) -> Option<Arc<Notify>> {
        Some(self.steps.get(&number)?.signal.clone())
    }

    pub(super) fn is_waiting(&self, path: &StepPath) -> bool {
        let step = self.numbers.get(path).and_then(|number| self.steps.get(number));
        step.is_some_and(|step| matches!(step.activity, Activity::Waits(_)))
    }

    /// Iterates over the paths of all steps, each with true if it works.
    pub(super) fn paths(&self) -> impl Iterator<Item = (&StepPath, bool)> {
        self.steps.iter().map(|(number, step)| (&step.path, self.working.contains(number)))
    }

    pub(super) fn len(&self) -> usize {
        self.steps.len() - 1
    }

    pub(super) fn blocks_thread(&self) -> bool {
        let blocks =
            |step: &Step| matches!(&step.activity, Activity::Waits(wait) if wait.thread != Thread::None);
        self.steps.values().any(|step| blocks(step))
    }

    pub(super) fn is_working(&self) -> bool {
        !self.working.is_empty()
    }

    /// Returns false if steps are open, and the host has nothing to do for any of them.
    pub(super) fn may_run_code(&self) -> bool {
        self.len() == 0 || self.working.len() > self.without_code.len()
    }

    /// Returns true if the own code of a step or, with `None`, of the job has made a call with a key.
    pub(super) fn has_used_key(&self, number: Option<u64>) -> bool {
        self.steps.get(&number.unwrap_or(JOB)).is_some_and(|step| step.has_used_key)
    }

    /// Returns true if the code around a wait has stored a turn, which it will do again.
    pub(super) fn has_effects_around(&self, mut number: u64) -> bool {
        while let Some(outer) = self.steps.get(&number).filter(|_| number != JOB).map(|step| step.outer) {
            if self.steps.get(&outer).is_some_and(|outer| outer.has_effects) {
                return true;
            }
            number = outer;
        }
        false
    }

    /// Returns what the steps that count wait for; `None` if none of them waits.
    pub(super) fn rest(&self, counts: impl Fn(&StepPath) -> bool) -> Option<Rest> {
        let (mut found, mut groups) = (None, Vec::new());
        for step in self.steps.values().filter(|step| counts(&step.path)) {
            let Activity::Waits(wait) = &step.activity else { continue };
            groups.push(wait.group);
            let rest: &mut Rest = found.get_or_insert_default();
            rest.until = rest.until.into_iter().chain(wait.until).min();
            rest.seen.extend(wait.seen.clone().filter(|seen| !rest.seen.contains(seen)));
            rest.step.get_or_insert_with(|| step.path.clone());
            if rest.pause.is_none() && wait.failure.is_some() {
                (rest.step, rest.pause) = (Some(step.path.clone()), wait.until.zip(wait.failure.clone()));
            }
            rest.thread = rest.thread.max(wait.thread);
            rest.awaits_signal |= wait.signal.is_some();
        }
        // A halted step may go on after only some of the children.
        let is_one_group = groups.iter().all(|group| group.is_some() && *group == groups[0])
            && !self.steps.values().any(|step| matches!(step.activity, Activity::Halted));
        found.map(|rest| Rest {
            children_of_group: if is_one_group { groups.len() as u32 } else { 0 },
            ..rest
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_whose_inner_steps_all_wait_is_waiting() {
        let mut open = OpenSteps::default();
        let (outer, _) = open.begin(Level::default(), "agent", None).unwrap();
        let (inner, path) = open.begin(open.level_of(outer), "approved", None).unwrap();
        open.set_activity(
            inner,
            Activity::Waits(Wait {
                until: None,
                seen: Some(None),
                thread: Thread::None,
                failure: None,
                signal: None,
                group: None,
            }),
        );
        assert_eq!((path.to_string().as_str(), open.is_working()), ("agent/approved", false));
        open.end_watches();
        assert!(open.is_working());
        open.end(inner);
        assert!(open.is_working(), "the outer step goes on");
    }

    #[test]
    fn a_name_is_free_again_in_the_next_attempt_of_its_outer_step() {
        let mut open = OpenSteps::default();
        let (outer, _) = open.begin(Level::default(), "agent", None).unwrap();
        let first = open.level_of(outer);
        let is_duplicate = |open: &mut OpenSteps, level, name| {
            let (number, _) = open.begin(level, name, None).unwrap();
            open.is_duplicate(number)
        };
        assert!(!is_duplicate(&mut open, first, "ask") && is_duplicate(&mut open, first, "ask"));
        open.end_attempt(outer);
        assert!(open.begin(first, "late", None).is_err());
        let second = open.level_of(outer);
        assert!(!is_duplicate(&mut open, second, "ask"));
        assert!(is_duplicate(&mut open, Level::default(), "agent"));
    }
}
