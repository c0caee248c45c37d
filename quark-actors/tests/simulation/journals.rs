//! The part of the reference model that follows steps and waits: what has run, and what the journals in the store have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prost::Message;
use quark_actors::Text;
use quark_actors::jobs::JobStatus;
use quark_actors::steps::StepFailed;
use quark_actors::storage::jobs::{JobRow, JobState, StoredEntry, WholeJob};
use quark_actors::storage::queues::{MessageId, Progress};

use crate::event::{Event, Moment, SiloId, StepAt, StepEvent, Write};
use crate::flows::{Flow, FlowStep, Kind, steps_of};
use crate::ledger::{Author, Letter, LetterId, Queued};
use crate::model::Model;
use crate::plan::Situation;
use crate::runs::{Ending, MethodRun, RunId, Work};
use crate::state::ChangeId;

// ---- The stored forms, which are frozen ------------------------------------------------------------------------------

#[derive(Clone, PartialEq, Message)]
struct History {
    #[prost(message, optional, tag = "5")]
    claim: Option<Holder>,
}

#[derive(Clone, PartialEq, Message)]
struct JobNote {
    #[prost(string, repeated, tag = "12")]
    doubts: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct EntryNote {
    #[prost(message, optional, tag = "21")]
    error: Option<()>,
    #[prost(uint32, tag = "23")]
    count: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Holder {
    #[prost(string, tag = "1")]
    silo: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The name of its holder.
    pub(crate) silo: String,
    version: u64,
}

impl Claim {
    pub(crate) fn of_message(progress: &Progress) -> Option<Self> {
        let holder = History::decode(progress.note.clone()).expect("a history").claim?;
        Some(Self { silo: holder.silo, version: progress.version })
    }

    pub(crate) fn of_job(state: &JobState) -> Option<Self> {
        (!state.holder.is_empty()).then(|| Self { silo: state.holder.to_string(), version: state.version })
    }
}

/// What is remembered of a job that has ended.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct JobRecord {
    job: MessageId,
    status: JobStatus,
    pub(crate) result: String,
    pub(crate) doubts: Vec<String>,
}

impl JobRecord {
    pub(crate) fn of(WholeJob { row, result, .. }: &WholeJob) -> Self {
        let JobNote { doubts } = JobNote::decode(row.state.note.clone()).expect("the note of a job");
        Self {
            job: row.id.message(),
            status: row.state.status,
            result: String::from_utf8_lossy(result).into(),
            doubts,
        }
    }

    pub(crate) fn job(&self) -> MessageId {
        self.job
    }

    pub(crate) fn status(&self) -> JobStatus {
        self.status
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) path: String,
    kind: String,
    due: Option<SystemTime>,
    value: String,
    is_error: bool,
    number: u32,
    count: u32,
}

impl Entry {
    fn of(StoredEntry { key, number, due, value, note, .. }: StoredEntry) -> Self {
        let EntryNote { error, count } = EntryNote::decode(note).expect("the note of an entry");
        let (path, value) = (key.name.replace('\n', "/"), String::from_utf8_lossy(&value).into());
        Self { path, kind: key.kind.into(), due, value, is_error: error.is_some(), number, count }
    }

    pub(crate) fn is_outcome(&self) -> bool {
        self.kind == "outcome"
    }

    pub(crate) fn is_beginning(&self) -> bool {
        self.kind == "begun"
    }

    /// Returns true for what a child or a limit has sent.
    pub(crate) fn is_event(&self) -> bool {
        matches!(&*self.kind, "child" | "granted")
    }

    pub(crate) fn is_cancellation(&self) -> bool {
        matches!((&*self.kind, self.count), ("mark", 1 | 3))
    }

    pub(crate) fn is_skip(&self) -> bool {
        (&*self.kind, self.count) == ("mark", 2)
    }

    pub(crate) fn renews_wait(&self) -> bool {
        (&*self.kind, self.count) == ("wait", 1)
    }

    pub(crate) fn frees_place(&self) -> bool {
        self.kind == "freed"
    }

    /// Returns true for a place that is given back unused, so that its step asks again.
    pub(crate) fn returns_place(&self) -> bool {
        self.frees_place() && self.count == 1
    }

    /// Of the attempts and the places of a step, only the last is kept.
    pub(crate) fn replaces(&self, old: &Self) -> bool {
        (&self.path, &self.kind) == (&old.path, &old.kind) && self.number > old.number
    }

    pub(crate) fn is_error(&self) -> bool {
        self.is_error
    }

    pub(crate) fn moment(&self) -> Option<Moment> {
        self.value.parse().ok()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredJournal {
    pub(crate) job: MessageId,
    pub(crate) is_due_at_once: bool,
    pub(crate) has_ended: bool,
    /// The reason, while the job is held.
    pub(crate) hold: Option<String>,
    pub(crate) entries: Vec<Entry>,
}

impl StoredJournal {
    pub(crate) fn new(row: &JobRow, entries: Vec<StoredEntry>) -> Self {
        Self {
            job: row.id.message(),
            is_due_at_once: row.due() == Some(SystemTime::UNIX_EPOCH),
            has_ended: row.state.status.has_ended(),
            hold: (row.state.is_problem && !row.state.status.has_ended())
                .then(|| row.state.error.to_string()),
            entries: entries.into_iter().map(Entry::of).filter(|entry| !entry.path.is_empty()).collect(),
        }
    }
}

// ---- The model -------------------------------------------------------------------------------------------------------

/// What a run has got from a step. Values are moments: of the attempt, of the turn, or of the change that has met a condition.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StepOutcome {
    Value(Option<Moment>),
    Refused(Moment),
    Failed(StepFailed),
}

#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) plan: Arc<FlowStep>,
    /// When the first run came to it.
    pub(crate) reached: Option<Duration>,
    pub(crate) attempts: Vec<MethodRun>,
    pub(crate) operation_id: Option<Text>,
    /// The entry with its outcome, and the silo that has written it.
    pub(crate) outcome: Option<(Entry, SiloId)>,
    /// The silo that has stored its timeout, and when another one has let it begin again.
    pub(crate) renewed_from: Option<(SiloId, Moment)>,
    /// What the first run has got that passed it.
    pub(crate) seen: Option<StepOutcome>,
    /// The stored state has met its condition from this time on.
    pub(crate) met_since: Option<Duration>,
    /// When its condition was last tested.
    pub(crate) tested: Option<Duration>,
    /// It is stored as begun.
    pub(crate) has_begun: bool,
    /// The write that has stored its outcome.
    pub(crate) ended: Option<Moment>,
    /// A place was granted to it since its last attempt began, and was not returned.
    pub(crate) has_new_place: bool,
    /// The job's code has last dropped it at a time of its own choice, and not for an error that it had just got.
    pub(crate) was_dropped_later: bool,
    /// The job's code has cancelled its branch, and has gone on.
    was_cancelled: bool,
    /// And that is stored.
    pub(crate) stays_cancelled: bool,
}

/// The path of a wait, and the changes in the state that its condition has got.
type ConditionTest = (String, Vec<ChangeId>);

impl Step {
    /// Returns true if it has an undo, and has begun without an outcome so far.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.plan.undo.is_some() && self.has_begun && self.outcome.is_none()
    }
}

/// One run of a job.
struct JobRun {
    letter: LetterId,
    silo: SiloId,
    /// The steps that it has come to and not passed.
    open: BTreeSet<String>,
    /// When it last did anything but test a condition.
    active: Duration,
    /// When it has last got the error of a step.
    got_error: Option<Duration>,
    has_ended: bool,
}

#[derive(Default)]
pub(crate) struct Journals {
    flows: BTreeMap<LetterId, Flow>,
    steps: BTreeMap<LetterId, BTreeMap<String, Step>>,
    runs: BTreeMap<RunId, JobRun>,
    /// The runs that have ended after they had only waited for long enough.
    suspended: BTreeSet<RunId>,
    /// The attempts that have begun on a silo which had lost the claim.
    unclaimed: BTreeSet<RunId>,
    /// By actor.
    stored: BTreeMap<usize, Vec<StoredJournal>>,
    records: BTreeMap<MessageId, JobRecord>,
    /// For each job, the last write that has stored an outcome or a suspension.
    progressed: BTreeMap<LetterId, Moment>,
    /// The tests of a job on each silo, the last of each step, in their order.
    tested: BTreeMap<(LetterId, SiloId), Vec<ConditionTest>>,
    /// The last time at which any job may have needed a place.
    pub(crate) last_work: Duration,
}

impl Journals {
    pub(crate) fn flow(&self, letter: LetterId) -> Option<&Flow> {
        self.flows.get(&letter)
    }

    pub(crate) fn step(&self, at: &StepAt) -> &Step {
        self.step_of(at.letter, &at.path)
    }

    pub(crate) fn step_of(&self, letter: LetterId, path: &str) -> &Step {
        &self.steps[&letter][path]
    }

    pub(crate) fn steps(&self, letter: LetterId) -> impl Iterator<Item = &Step> + Clone {
        self.steps.get(&letter).into_iter().flat_map(BTreeMap::values)
    }

    pub(crate) fn all_steps(&self) -> impl Iterator<Item = (LetterId, &Step)> {
        self.steps.iter().flat_map(|(letter, steps)| steps.values().map(|step| (*letter, step)))
    }

    pub(crate) fn is_unsettled(&self, letter: LetterId) -> bool {
        self.steps(letter).any(Step::is_unsettled)
    }

    /// Returns the attempts of functions that have needed a place of the limit, each with its job.
    pub(crate) fn limited(&self) -> impl Iterator<Item = (LetterId, &MethodRun)> {
        let counts = |step: &Step| step.plan.has_limit && matches!(step.plan.kind, Kind::Function { .. });
        let steps = self.all_steps().filter(move |(_, step)| counts(step));
        steps.flat_map(|(letter, step)| step.attempts.iter().map(move |attempt| (letter, attempt)))
    }

    pub(crate) fn began_without_claim(&self, attempt: RunId) -> bool {
        self.unclaimed.contains(&attempt)
    }

    pub(crate) fn was_suspended(&self, run: RunId) -> bool {
        self.suspended.contains(&run)
    }

    pub(crate) fn has_progressed_since(&self, letter: LetterId, moment: Moment) -> bool {
        self.progressed.get(&letter).is_some_and(|stored| *stored > moment)
    }

    /// Returns the changes in the state on which a wait that has not ended was last tested.
    pub(crate) fn tested(&self, letter: LetterId, silo: SiloId) -> Option<&[ChangeId]> {
        let mut tests = self.tested.get(&(letter, silo))?.iter();
        tests
            .rfind(|(path, _)| self.step_of(letter, path).outcome.is_none())
            .map(|(_, changes)| changes.as_slice())
    }

    pub(crate) fn stored(&self, actor: usize) -> &[StoredJournal] {
        self.stored.get(&actor).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn record(&self, job: MessageId) -> Option<&JobRecord> {
        self.records.get(&job)
    }

    pub(crate) fn new_records<'a>(&'a self, write: &'a Write) -> impl Iterator<Item = &'a JobRecord> {
        write.records.iter().filter(|(job, _)| !self.records.contains_key(job)).map(|(_, record)| record)
    }

    /// Returns the entries that a write adds, each with its job.
    pub(crate) fn added<'a>(&'a self, write: &'a Write) -> impl Iterator<Item = (MessageId, &'a Entry)> {
        self.new_in(write.actor, &write.journals)
    }

    pub(crate) fn new_in<'a>(
        &'a self,
        actor: usize,
        journals: &'a [StoredJournal],
    ) -> impl Iterator<Item = (MessageId, &'a Entry)> {
        let is_old =
            move |job, entry| self.stored(actor).iter().any(|it| it.job == job && it.entries.contains(entry));
        let all = journals.iter().flat_map(|it| it.entries.iter().map(|entry| (it.job, entry)));
        all.filter(move |(job, entry)| !is_old(*job, *entry))
    }

    fn live_runs(&self) -> impl Iterator<Item = (RunId, &JobRun)> {
        self.runs.iter().filter(|(_, run)| !run.has_ended).map(|(id, run)| (*id, run))
    }

    /// Returns the steps that a run has come to and not passed.
    pub(crate) fn open_in(&self, run: RunId) -> impl Iterator<Item = &Step> {
        let run = self.runs.get(&run).into_iter();
        run.flat_map(|run| run.open.iter().map(|path| self.step_of(run.letter, path)))
    }

    /// Returns the number of other jobs that the silo of a step has in its memory.
    pub(crate) fn runs_beside(&self, at: &StepAt) -> usize {
        self.live_runs().filter(|(id, run)| run.silo == at.silo && *id != at.run).count()
    }

    /// Returns the runs on a silo that certainly work: those without steps, and those in the function of an innermost step.
    pub(crate) fn working(&self, silo: SiloId) -> impl Iterator<Item = RunId> {
        let works = move |id: RunId, run: &JobRun, path: &String| {
            let step = self.step_of(run.letter, path);
            matches!(step.plan.kind, Kind::Function { .. })
                && step.attempts.iter().any(|it| it.id > id && it.silo == silo && it.ending.is_none())
        };
        self.live_runs()
            .filter(move |(id, run)| {
                run.silo == silo
                    && (self.flows[&run.letter].is_empty()
                        || run.open.iter().any(|path| works(*id, run, path)))
            })
            .map(|(id, _)| id)
    }

    /// Returns false if each run is in nothing but waits.
    pub(crate) fn may_work(&self) -> bool {
        self.live_runs().any(|(_, run)| {
            let is_innermost =
                |path: &&String| run.open.iter().all(|it| !it.starts_with(&format!("{path}/")));
            let mut innermost = run.open.iter().filter(is_innermost);
            run.open.is_empty() || innermost.any(|path| !self.step_of(run.letter, path).plan.is_wait())
        })
    }

    /// `model` is as it was before the event, but for these journals.
    pub(crate) fn apply(&mut self, model: &Model, now: Moment, event: &Event) {
        let time = model.time();
        if self.may_work() {
            self.last_work = time;
        }
        match *event {
            Event::Planned { letter, ref flow } => {
                let step = |plan: Arc<FlowStep>| {
                    let (reached, attempts, operation_id, outcome, seen, met_since, tested) =
                        Default::default();
                    let (has_begun, ended, has_new_place) = (false, None, false);
                    (
                        plan.path.clone(),
                        Step {
                            plan,
                            reached,
                            attempts,
                            operation_id,
                            outcome,
                            seen,
                            met_since,
                            tested,
                            has_begun,
                            ended,
                            has_new_place,
                            renewed_from: None,
                            was_dropped_later: false,
                            was_cancelled: false,
                            stays_cancelled: false,
                        },
                    )
                };
                self.steps.insert(letter, steps_of(flow).into_iter().map(step).collect());
                self.flows.insert(letter, flow.clone());
            }
            Event::RunBegan { work: Work::Job(letter), silo, .. } if !model.silo(silo).is_gone => {
                self.runs.insert(
                    now,
                    JobRun {
                        letter,
                        silo,
                        open: BTreeSet::new(),
                        active: time,
                        got_error: None,
                        has_ended: false,
                    },
                );
            }
            Event::RunEnded { run: id, .. } => {
                let Some(run) = self.runs.remove(&id).filter(|run| !run.has_ended) else { return };
                if !run.open.is_empty() && time >= run.active + model.suspension() {
                    self.suspended.insert(id);
                }
            }
            Event::Gone { silo, .. } => {
                self.runs.values_mut().for_each(|run| run.has_ended |= run.silo == silo);
                let attempts =
                    self.steps.values_mut().flat_map(BTreeMap::values_mut).flat_map(|it| &mut it.attempts);
                for attempt in attempts.filter(|it| it.silo == silo && it.ending.is_none()) {
                    (attempt.ending, attempt.ended) = (Some(Ending::Cancelled), time);
                }
            }
            Event::Step(ref at, ref what) if !model.silo(at.silo).is_gone => {
                if matches!(what, StepEvent::Began(_)) && model.is_split() && !model.holds(at.letter, at.silo)
                {
                    self.unclaimed.insert(now);
                }
                self.step_event(now, time, at, what);
            }
            Event::Written(ref write) => self.write(model, now, write),
            Event::Told { actor, ref journals } => self.tell(model, actor, journals),
            _ => {}
        }
    }

    fn step_mut(&mut self, letter: LetterId, path: &str) -> &mut Step {
        self.steps.get_mut(&letter).and_then(|steps| steps.get_mut(path)).expect("it was planned")
    }

    fn step_event(&mut self, now: Moment, time: Duration, at: &StepAt, what: &StepEvent) {
        let got_error = self.runs.get(&at.run).and_then(|run| run.got_error);
        // The turn of a step may come after the end of its run.
        if let Some(run) = self.runs.get_mut(&at.run) {
            if matches!(what, StepEvent::Passed(StepOutcome::Refused(_) | StepOutcome::Failed(_))) {
                run.got_error = Some(time);
            }
            match what {
                StepEvent::Reached => drop(run.open.insert(at.path.clone())),
                StepEvent::Passed(_) | StepEvent::Cancelled => drop(run.open.remove(&at.path)),
                _ => {}
            }
            if !matches!(what, StepEvent::Tested(_) | StepEvent::Ended { ending: Ending::Cancelled, .. }) {
                run.active = time;
            }
        }
        let step = self.step_mut(at.letter, &at.path);
        match what {
            StepEvent::Reached => step.reached = step.reached.or(Some(time)),
            StepEvent::Began(current) => {
                step.has_new_place = false;
                step.operation_id = current.as_ref().map(|current| current.id.clone());
                step.attempts.push(MethodRun::new(now, Work::Job(at.letter), at.actor, at.silo, time));
            }
            StepEvent::Ended { began, ending } => {
                let attempt = step.attempts.iter_mut().find(|it| it.id == *began).expect("it has begun");
                (attempt.ending, attempt.ended) = (Some(*ending), time);
                step.was_dropped_later = got_error.is_some_and(|got| got < time);
            }
            StepEvent::Tested(entries) => {
                step.tested = Some(time);
                let tests = self.tested.entry((at.letter, at.silo)).or_default();
                tests.retain(|(path, _)| *path != *at.path);
                tests.push((at.path.to_string(), entries.clone()));
            }
            StepEvent::Passed(outcome) => drop(step.seen.get_or_insert(outcome.clone())),
            StepEvent::Cancelled => step.was_cancelled = true,
        }
    }

    fn tell(&mut self, model: &Model, actor: usize, journals: &[StoredJournal]) {
        let granted = self.new_in(actor, journals).filter(|(_, entry)| entry.kind == "granted");
        for (job, path) in granted.map(|(job, entry)| (job, entry.path.clone())).collect::<Vec<_>>() {
            let (letter, _) = model.ledger().letter_of(job).expect("it was stored");
            self.step_mut(letter, &path).has_new_place = true;
        }
        self.stored.insert(actor, journals.to_vec());
    }

    fn write(&mut self, model: &Model, now: Moment, write: &Write) {
        let added: Vec<_> = self.added(write).map(|(job, entry)| (job, entry.clone())).collect();
        for (job, entry) in added {
            let Some(&Queued { letter, .. }) = model.ledger().find(job) else { continue };
            let step = self.step_mut(letter, &entry.path);
            step.has_begun |= entry.is_beginning();
            step.has_new_place &= !entry.returns_place();
            step.stays_cancelled |= entry.is_cancellation() && step.was_cancelled;
            if entry.renews_wait() {
                let other = step.outcome.as_ref().map(|(_, silo)| *silo).filter(|silo| *silo != write.silo);
                step.renewed_from = other.map(|silo| (silo, now)).or(step.renewed_from);
                (step.reached, step.outcome, step.seen, step.ended) = Default::default();
            }
            if entry.is_outcome() {
                step.outcome.get_or_insert((entry, write.silo));
                step.ended.get_or_insert(now);
                self.progressed.insert(letter, now);
            }
        }
        for job in write.mail.iter().filter(|queued| queued.actor == write.actor) {
            if job.is_suspended {
                self.progressed.insert(job.letter, now);
            }
            for step in self.steps.get_mut(&job.letter).into_iter().flat_map(BTreeMap::values_mut) {
                let met = step.plan.met_by(model, job.letter, write.after.entries());
                step.met_since = met.map(|_| step.met_since.unwrap_or(model.time()));
            }
        }
        self.stored.insert(write.actor, write.journals.clone());
        self.records.extend(write.records.clone());
    }
}

/// Returns what a write brings about for the jobs that have a journal.
pub(crate) fn situations(model: &Model, write: &Write) -> Vec<Situation> {
    let situation = |journal: &StoredJournal| {
        let before = model.ledger().find(journal.job).filter(|job| job.has_journal)?;
        let Some(after) = write.mail.iter().find(|queued| queued.id == journal.job) else {
            return match write.records.get(&journal.job).map(JobRecord::status) {
                _ if before.is_dismissed => Some(Situation::DroppedJournal),
                Some(JobStatus::Cancelled) => Some(Situation::CancelledJournal),
                Some(JobStatus::Failed) => Some(Situation::FailedJournal),
                _ => None,
            };
        };
        let is_due = write.journals.iter().any(|it| it.job == journal.job && it.is_due_at_once);
        match (before.is_watching, after.is_watching) {
            (false, true) => Some(Situation::Watch),
            (true, true) if is_due && !journal.is_due_at_once => Some(Situation::WokenWatcher),
            _ => None,
        }
    };
    let of_record = |record: &JobRecord| {
        let is_child = |(_, letter): (_, &Letter)| matches!(letter.author, Author::Parent(_));
        let is_cancelled_child = record.status() == JobStatus::Cancelled
            && model.ledger().letter_of(record.job()).is_some_and(is_child);
        [
            (!record.doubts.is_empty()).then_some(Situation::Doubt),
            is_cancelled_child.then_some(Situation::CancelledChild),
        ]
    };
    let of_records = model.journals().new_records(write).flat_map(of_record).flatten();
    let of_entries = model.journals().added(write).filter_map(|(_, entry)| match entry {
        _ if entry.is_cancellation() => Some(Situation::CancelledStep),
        _ if entry.is_skip() => Some(Situation::SkippedStep),
        _ => entry.renews_wait().then_some(Situation::RenewedWait),
    });
    let of_journals = model.journals().stored(write.actor).iter().filter_map(situation);
    of_journals.chain(of_records).chain(of_entries).collect()
}
