//! The steps of scripts that check and change jobs. No I/O.

use bytes::Bytes;
use prost::Message;

use super::job_format;
use super::script::{Part, Script, Table, text};
use crate::storage::jobs::{JobChange, JobCondition, JobId, Stage, StoredEntry};
use crate::storage::{ActorKey, to_millis};

/// Begins a change of a job in an outbox. A message begins with a type, which has no space.
const IN_OUTBOX: &[u8] = b" ";

/// The steps that change a job, each with the part that defines it.
const STEPS: [(&str, Part); 11] = [
    ("start_job", Part::JobOrder),
    ("retry_job", Part::JobOrder),
    ("update_job", Part::JobOrder),
    ("update_first_job", Part::JobOrder),
    ("forget_job", Part::JobOrder),
    ("replace_job", Part::JobOrder),
    ("set_expiry", Part::JobOrder),
    ("tell_job", Part::JobNews),
    ("wake_job", Part::JobNews),
    ("add_entry", Part::JobEntry),
    ("remove_entry", Part::JobEntry),
];

/// A change of a job as a step. It may wait in an outbox, so its form, its names and their arguments are part of the format.
#[derive(Message)]
pub(super) struct JobStep {
    #[prost(string, tag = "1")]
    job: String,
    #[prost(string, tag = "2")]
    name: String,
    /// Those after the keys and the job.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    arguments: Vec<Bytes>,
}

impl JobStep {
    pub(super) fn new(id: &JobId, change: &JobChange) -> Self {
        let with_entry = |entry: &StoredEntry, last| {
            vec![entry.key.joined().into(), text(entry.number), job_format::entry(entry), last]
        };
        let (name, arguments) = match change {
            JobChange::Start(job) => {
                let start = [text(to_millis(job.start.sent)), job_format::start(&job.start)];
                let values = [job.arguments.clone(), job.body.clone()];
                let mut arguments = [start, job_format::first_state(job), values].concat();
                arguments.extend(job.expires().map(|time| text(to_millis(time))));
                ("start_job", arguments)
            }
            JobChange::Tell { entry, retries } => {
                ("tell_job", with_entry(entry, retries.map(text).unwrap_or_default()))
            }
            JobChange::Retry { retries, version } => ("retry_job", vec![text(retries), text(version)]),
            JobChange::Update { state, result } => {
                ("update_job", [&job_format::state(state), result.as_slice()].concat())
            }
            JobChange::UpdateIfFirst(state) => ("update_first_job", job_format::state(state).into()),
            JobChange::Replace(arguments) => ("replace_job", vec![arguments.clone()]),
            JobChange::SetExpiry(time) => {
                ("set_expiry", time.iter().map(|time| text(to_millis(*time))).collect())
            }
            JobChange::Wake => ("wake_job", Vec::new()),
            JobChange::Add { entry, news_read } => ("add_entry", with_entry(entry, text(news_read))),
            JobChange::Remove(key) => ("remove_entry", vec![key.joined().into()]),
            JobChange::Forget => ("forget_job", Vec::new()),
        };
        Self { job: job_format::name(id), name: name.to_owned(), arguments }
    }

    /// Returns it as it is in an outbox.
    pub(super) fn parcel(&self) -> Bytes {
        [IN_OUTBOX, &self.encode_to_vec()].concat().into()
    }

    /// Returns false for a message.
    pub(super) fn is_parcel(parcel: &Bytes) -> bool {
        parcel.starts_with(IN_OUTBOX)
    }

    /// Returns `None` for a message, and for what is unreadable.
    pub(super) fn of_parcel(parcel: &Bytes) -> Option<Self> {
        Self::decode(parcel.slice_ref(parcel.strip_prefix(IN_OUTBOX)?)).ok()
    }

    /// Returns `None` for a step from an outbox that is unknown.
    pub(super) fn add_to(self, script: &mut Script<'_>) -> Option<()> {
        let (name, part) = STEPS.into_iter().find(|(name, _)| *name == self.name)?;
        on_job(script, part, name, &job_format::parse_name(&self.job)?, &self.arguments);
        Some(())
    }
}

pub(super) fn add_condition(script: &mut Script<'_>, actor: &ActorKey, condition: &JobCondition) {
    let (name, id, arguments) = match condition {
        JobCondition::IsAbsent(id) => {
            return on_job(script, Part::Job, "lacks_job", &JobId::new(actor.clone(), *id), &[]);
        }
        JobCondition::Version(id, version) => ("job_has", id, ["version".into(), text(version)]),
        JobCondition::News(id, news) => ("job_has", id, ["news".into(), text(news)]),
        JobCondition::NoEntry(id, key, number) => ("lacks_entry", id, [key.joined().into(), text(number)]),
        JobCondition::NoneAfter(number) => {
            let [delayed, ordered] = Stage::OPEN.map(|stage| job_format::stage_prefix(actor, stage).into());
            let arguments = [
                script.table(actor.partition(), Table::Jobs),
                format!("{:019}", number + 1).into(),
                delayed,
                ordered,
            ];
            return script.step(Part::Job, "has_none_from", arguments);
        }
        JobCondition::NoUndos => {
            let arguments =
                [script.table(actor.partition(), Table::Jobs), super::format::row_entry(actor, "").into()];
            return script.step(Part::Job, "has_no_undos", arguments);
        }
    };
    on_job(script, Part::Job, name, &JobId::new(actor.clone(), *id), &arguments);
}

/// Adds a step whose first arguments are the keys of the partition's jobs, those of the job's own, and the job.
fn on_job(script: &mut Script<'_>, part: Part, name: &'static str, id: &JobId, more: &[Bytes]) {
    let job =
        [script.table(id.actor().partition(), Table::Jobs), script.job_keys(id), job_format::name(id).into()];
    script.step(part, name, [&job, more].concat());
}
