//! Random flows: the steps and waits of a job. A flow is chosen at the job's first run, and is the same in all later ones.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::messages::Retry;

use crate::event::{Effect, Event};
use crate::ledger::{self, KeyId, LetterId};
use crate::model::Model;
use crate::plan::{Feature, millis, one_in, pick, up_to};
use crate::run::Run;
use crate::state::ChangeId;

/// That of the jobs which have one.
pub(crate) const JOB_TIMEOUT: Duration = millis(600);

/// Returns true if this job goes to the method with a timeout.
pub(crate) fn has_timeout(model: &Model, job: LetterId) -> bool {
    model.has_job_timeouts() && job.is_multiple_of(4)
}

/// Parts that follow each other.
pub(crate) type Flow = Vec<Part>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Step(Arc<FlowStep>),
    Parallel(Vec<Flow>),
    /// The first error drops the other branches, and ends the job.
    Race(Vec<Flow>),
    /// The branch runs beside the main flow, and is cancelled when that ends.
    Cancelling {
        branch: Flow,
        main: Flow,
    },
}

#[derive(Debug, PartialEq)]
pub(crate) struct FlowStep {
    /// Its name behind those of its outer steps. Inner steps have the same names as outer ones.
    pub(crate) path: String,
    pub(crate) kind: Kind,
    pub(crate) policy: Option<Policy>,
    /// The limit of each attempt.
    pub(crate) timeout: Option<Duration>,
    /// Only the silos of a deploy have it.
    pub(crate) is_new: bool,
    /// Its refusal or failure ends the outer step, or the job.
    pub(crate) is_vital: bool,
    pub(crate) undo: Option<Addressed>,
    pub(crate) has_limit: bool,
}

/// A letter that Quark sends for a job, if it comes to that.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Addressed {
    pub(crate) letter: LetterId,
    pub(crate) to: usize,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Kind {
    Function {
        takes_turn: bool,
    },
    /// A function with inner steps.
    Outer(Flow),
    /// With `is_last`, it ends the job.
    Turn {
        is_last: bool,
    },
    Call {
        to: usize,
        key: KeyId,
    },
    Child(Addressed),
    Sleep(Duration),
    Until {
        condition: Condition,
        timeout: Option<Duration>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Condition {
    /// A turn has signalled this wait. A client sees to that, so long after the job has last looked.
    Signal { after: Duration },
    /// The number of changes is a multiple of this, so it becomes false again.
    Multiple(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Policy {
    pub(crate) attempts: u32,
    pub(crate) pause: Duration,
}

impl Policy {
    pub(crate) fn retry(self) -> Retry {
        Retry::new().attempts(self.attempts).pauses(self.pause, self.pause)
    }
}

impl FlowStep {
    pub(crate) fn name(&self) -> &str {
        self.path.rsplit('/').next().expect("there is one")
    }

    pub(crate) fn is_wait(&self) -> bool {
        matches!(self.kind, Kind::Sleep(_) | Kind::Until { .. })
    }

    /// Returns the change that makes the condition of this wait true.
    pub(crate) fn met_by(&self, model: &Model, letter: LetterId, entries: &[ChangeId]) -> Option<ChangeId> {
        let is_signal = |change: &ChangeId| matches!(&model.change(*change).effect, Effect::Signals { letter: of, path } if *of == letter && *path == self.path);
        match self.kind {
            Kind::Until { condition: Condition::Signal { .. }, .. } => {
                entries.iter().copied().find(is_signal)
            }
            Kind::Until { condition: Condition::Multiple(of), .. } => {
                entries.last().copied().filter(|_| entries.len().is_multiple_of(of))
            }
            _ => None,
        }
    }
}

/// Returns all steps of a flow, at any depth.
pub(crate) fn steps_of(flow: &Flow) -> Vec<Arc<FlowStep>> {
    let of_part = |part: &Part| match part {
        Part::Step(step) => match &step.kind {
            Kind::Outer(inner) => [vec![step.clone()], steps_of(inner)].concat(),
            _ => vec![step.clone()],
        },
        Part::Parallel(branches) | Part::Race(branches) => branches.iter().flat_map(steps_of).collect(),
        Part::Cancelling { branch, main } => [steps_of(branch), steps_of(main)].concat(),
    };
    flow.iter().flat_map(of_part).collect()
}

/// Returns the flow of a job. It is empty for a job without steps.
pub(crate) fn of_job(run: &Run, letter: LetterId) -> Flow {
    if let Some(known) = run.ask(|model| model.journals().flow(letter).cloned()) {
        return known;
    }
    let mut flow = Flow::new();
    if run.plan().has(Feature::Flow) && !one_in(4) {
        // The jobs of an actor run one at a time, so most must be short for the run to come to rest.
        let is_calm = run.is_winding_down();
        let long_waits = if is_calm { 0 } else { pick(&[1, 1, 2]) };
        let mut author = Author { run, job: letter, is_calm, long_waits, may_be_cancelled: false };
        flow = author.flow("", &mut 0, 0);
        if run.plan().has(Feature::TurnStep) && one_in(4) {
            flow.push(plain_step("last".to_owned(), Kind::Turn { is_last: true }));
        }
    }
    run.report(Event::Planned { letter, flow: flow.clone() });
    flow
}

fn plain_step(path: String, kind: Kind) -> Part {
    let (policy, timeout, is_new, undo, has_limit) = Default::default();
    Part::Step(Arc::new(FlowStep { path, kind, policy, timeout, is_new, is_vital: true, undo, has_limit }))
}

struct Author<'a> {
    run: &'a Run,
    job: LetterId,
    is_calm: bool,
    /// So many more waits may last until a suspension.
    long_waits: usize,
    /// It writes a branch that the job cancels. An undo there would be in doubt.
    may_be_cancelled: bool,
}

impl Author<'_> {
    fn occurs(&self, feature: Feature, odds: u32) -> bool {
        self.run.plan().has(feature) && one_in(odds)
    }

    /// `names` counts those within the outer step.
    fn flow(&mut self, outer: &str, names: &mut usize, depth: usize) -> Flow {
        let parts = if self.is_calm { 1 } else { fastrand::usize(1..=if depth == 0 { 4 } else { 2 }) };
        (0..parts).map(|_| self.part(outer, names, depth)).collect()
    }

    fn part(&mut self, outer: &str, names: &mut usize, depth: usize) -> Part {
        if depth < 2 && !self.may_be_cancelled && self.occurs(Feature::CancelledBranch, 6) {
            self.may_be_cancelled = true;
            let branch = self.flow(outer, names, depth + 1);
            self.may_be_cancelled = false;
            return Part::Cancelling { branch, main: self.flow(outer, names, depth + 1) };
        }
        if depth < 2 && self.occurs(Feature::ParallelSteps, 4) {
            let branches = (0..pick(&[2, 2, 3])).map(|_| self.flow(outer, names, depth + 1)).collect();
            let races = outer.is_empty() && !self.may_be_cancelled && self.occurs(Feature::RacingSteps, 2);
            return if races { Part::Race(branches) } else { Part::Parallel(branches) };
        }
        *names += 1;
        let path = format!("{outer}{names}");
        let kind = self.kind(&path, depth);
        let has_attempts = matches!(kind, Kind::Function { .. } | Kind::Turn { .. } | Kind::Call { .. });
        let is_child = matches!(kind, Kind::Child(_));
        let has_policy = !is_child && self.occurs(Feature::StepPolicy, 2);
        let policy =
            has_policy.then(|| Policy { attempts: pick(&[1, 2, 3]), pause: self.time(600) + millis(100) });
        let is_new = self.occurs(Feature::Deploy, 5);
        let has_timeout = has_attempts && self.occurs(Feature::StepTimeout, 3);
        let timeout = has_timeout.then(|| millis(if self.is_calm { 1_000 } else { pick(&[150, 300]) }));
        let undo = ((has_attempts || is_child) && !self.may_be_cancelled && self.occurs(Feature::Undo, 2))
            .then(|| {
                let to = fastrand::usize(..self.run.plan().actors.min(2));
                self.post(ledger::Author::Ending(self.job), to, false)
            });
        let has_limit = has_attempts && self.occurs(Feature::Limit, 2);
        let is_vital = one_in(4) || self.occurs(Feature::RacingSteps, 2);
        Part::Step(Arc::new(FlowStep { path, kind, policy, timeout, is_new, is_vital, undo, has_limit }))
    }

    fn post(&self, author: ledger::Author, to: usize, is_job: bool) -> Addressed {
        Addressed { letter: self.run.report(Event::Posted { author, to, is_job }), to }
    }

    fn kind(&mut self, path: &str, depth: usize) -> Kind {
        let plan = self.run.plan();
        // Jobs would wait for each other in a circle if children could go to any actor.
        let later_actors = self.run.ask(|model| model.ledger().letters[&self.job].to) + 1..plan.actors;
        match fastrand::u8(..14) {
            9 | 10 if plan.has(Feature::Child) && !later_actors.is_empty() => {
                Kind::Child(self.post(ledger::Author::Parent(self.job), fastrand::usize(later_actors), true))
            }
            0 | 1 if plan.has(Feature::NestedSteps) && depth < 2 => {
                let mut inner = self.flow(&format!("{path}/"), &mut 0, depth + 1);
                if self.occurs(Feature::Until, 2) {
                    // It mostly times out, and the step may then fail.
                    let kind =
                        Kind::Until { condition: Condition::Multiple(1_000), timeout: Some(millis(50)) };
                    inner.push(plain_step(format!("{path}/last"), kind));
                }
                Kind::Outer(inner)
            }
            2 | 3 if plan.has(Feature::TurnStep) => Kind::Turn { is_last: false },
            4 if plan.has(Feature::CallStep) => Kind::Call {
                to: fastrand::usize(..plan.actors),
                key: self.run.report(Event::NewKey { is_made: false }),
            },
            5 if plan.has(Feature::Sleep) => Kind::Sleep(self.time(500)),
            6 if plan.has(Feature::Until) => Kind::Until {
                condition: Condition::Multiple(pick(&[2, 7, 1_000])),
                timeout: Some(self.time(500)),
            },
            7 | 8 if plan.has(Feature::Until) => {
                let condition = Condition::Signal { after: self.time(500) };
                Kind::Until { condition, timeout: one_in(3).then(|| self.time(1_000)) }
            }
            _ => Kind::Function { takes_turn: self.occurs(Feature::TurnInStep, 3) },
        }
    }

    /// Returns a time of at most `short` milliseconds, or one that ends around a suspension, or after it.
    fn time(&mut self, short: u64) -> Duration {
        if self.long_waits == 0 || !self.run.plan().has(Feature::LongWait) || one_in(4) {
            return millis(fastrand::u64(..if self.is_calm { 100 } else { short }));
        }
        self.long_waits -= 1;
        let latency = self.run.plan().latency;
        let suspension = self.run.plan().suspension();
        if fastrand::bool() {
            (suspension + latency).saturating_sub(up_to(3 * latency))
        } else {
            suspension + up_to(millis(6_000))
        }
    }
}
