//! The part of the reference model that follows each run of a method for stored work, and what may have upset it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::event::{Event, Moment, SiloId};
use crate::ledger::{KeyId, LetterId};
use crate::state::ChangeId;

/// The moment of [`Event::RunBegan`].
pub(crate) type RunId = Moment;

/// The time for which an upset has effects: a silo learns of it, or finds out what has become of a commit.
const AFTERMATH: Duration = Duration::from_secs(1);

/// Something that is to run once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Message(LetterId),
    Job(LetterId),
    /// A job of the type in `threads`, known by the moment of [`Event::ThreadPosted`].
    Thread(Moment),
    Keyed(KeyId),
    Reminder {
        set_by: ChangeId,
        due: SystemTime,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Returned,
    Refused,
    /// An error of its own, or a panic or timeout of a turn.
    Failed,
    /// It has passed on an error of Quark, which may count as its failure or not.
    Interrupted,
    RetryLater(Duration),
    /// Its job was cancelled, or its silo has ended.
    Cancelled,
    /// The job's own code has dropped the step, after the error of another.
    Dropped,
}

#[derive(Debug)]
pub(crate) struct MethodRun {
    pub(crate) id: RunId,
    pub(crate) work: Work,
    pub(crate) actor: usize,
    pub(crate) silo: SiloId,
    pub(crate) began: Duration,
    pub(crate) ending: Option<Ending>,
    pub(crate) ended: Duration,
    /// It has begun with changes that were not stored, so it counts only if they are.
    pub(crate) is_ahead: bool,
    /// The store has failed the commit that was to take its message from the queue.
    pub(crate) has_failed_save: bool,
}

impl MethodRun {
    pub(crate) fn new(id: RunId, work: Work, actor: usize, silo: SiloId, began: Duration) -> Self {
        Self {
            id,
            work,
            actor,
            silo,
            began,
            ending: None,
            ended: began,
            is_ahead: false,
            has_failed_save: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upset {
    Crash(SiloId),
    /// A silo joins or leaves.
    NewView,
    /// The store fails or delays a read of this silo.
    TroubledRead(SiloId),
    /// The store fails or delays a write for this actor.
    TroubledWrite(usize),
    /// After some fault, the store has turned down a write for this actor.
    Conflict(usize),
    Deletion(usize),
    ClockJump,
}

#[derive(Default)]
pub(crate) struct Runs {
    all: BTreeMap<RunId, MethodRun>,
    /// Each with the time of its end.
    upsets: Vec<(Upset, Duration)>,
    /// dev/ENGINE.md, of the store's clock: "If that jumps, or the store answers slowly, a repetition may come early, and a commit may
    /// be refused and repeated."
    has_unsure_clocks: bool,
}

impl Runs {
    pub(crate) fn all(&self) -> impl DoubleEndedIterator<Item = &MethodRun> + Clone {
        self.all.values()
    }

    pub(crate) fn of(&self, work: Work) -> impl DoubleEndedIterator<Item = &MethodRun> + Clone {
        self.all().filter(move |run| run.work == work)
    }

    /// Returns the number of runs that have ended in one of these ways.
    pub(crate) fn count(&self, work: Work, endings: &[Ending]) -> usize {
        self.of(work).filter(|run| run.ending.is_some_and(|ending| endings.contains(&ending))).count()
    }

    /// Returns what may have had an effect at this time, or later.
    pub(crate) fn upsets_since(&self, time: Duration) -> impl Iterator<Item = Upset> {
        self.upsets.iter().filter(move |(_, end)| *end + AFTERMATH >= time).map(|(upset, _)| *upset)
    }

    pub(crate) fn has_unsure_clocks(&self) -> bool {
        self.has_unsure_clocks
    }

    pub(crate) fn upset(&mut self, upset: Upset, end: Duration) {
        self.upsets.push((upset, end));
    }

    /// `is_alive` tells whether a silo still runs. The tasks of one that was dropped go on, unlike those of a killed process.
    pub(crate) fn apply(
        &mut self,
        now: Moment,
        time: Duration,
        event: &Event,
        is_alive: impl Fn(SiloId) -> bool,
    ) {
        match *event {
            Event::RunBegan { work, actor, silo, is_ahead } if is_alive(silo) => {
                self.all.insert(now, MethodRun { is_ahead, ..MethodRun::new(now, work, actor, silo, time) });
            }
            Event::RunEnded { run, ending } => {
                if let Some(run) = self.all.get_mut(&run).filter(|run| is_alive(run.silo)) {
                    (run.ending, run.ended) = (Some(ending), time);
                }
            }
            Event::SaveFailed { letter } => {
                if let Some(run) = self.all.values_mut().rfind(|run| run.work == Work::Message(letter)) {
                    run.has_failed_save = true;
                }
            }
            Event::Joined { .. } | Event::Leaves { .. } => self.upset(Upset::NewView, time),
            Event::Gone { silo, is_clean } => {
                for run in self.all.values_mut().filter(|run| run.silo == silo && run.ending.is_none()) {
                    (run.ending, run.ended) = (Some(Ending::Cancelled), time);
                }
                self.upset(Upset::NewView, time);
                self.upsets.extend((!is_clean).then_some((Upset::Crash(silo), time)));
            }
            Event::Troubled { silo, ref written, delay } => {
                self.upsets.extend(written.iter().map(|actor| (Upset::TroubledWrite(*actor), time + delay)));
                if written.is_empty() {
                    self.upset(Upset::TroubledRead(silo), time + delay);
                    self.has_unsure_clocks |= !delay.is_zero();
                }
            }
            Event::ClockJumped => {
                self.upset(Upset::ClockJump, time);
                self.has_unsure_clocks = true;
            }
            _ => {}
        }
    }
}
