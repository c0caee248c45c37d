//! Reads all jobs that fit a filter, page by page.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::{Result, Text};

use crate::api::jobs::{JobId, JobInfo, JobStatus};
use crate::engine::jobs::reads;
use crate::engine::tasks::task_queues::DEFAULT_QUEUE;
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::storage::jobs::{JobClass, JobCursor, JobQuery, JobRow, Stage};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};
use crate::values::step_failed::exception_first;

/// The number of rows that are read at a time, and that of jobs with their arguments.
const PAGE: (usize, usize) = (1_000, 64);

/// Conditions that must all hold. An empty string is none.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The type or the task.
    pub actor_type: String,
    /// The beginning of the id of the actor.
    pub id_prefix: String,
    /// That is the whole id.
    pub is_whole_id: bool,
    /// The method.
    pub method: String,
    /// The queue of a task's job: the one that its start has named, or else that of its task.
    pub queue: String,
    /// For that: the queues of the tasks that are not in the default one.
    pub task_queues: BTreeMap<String, String>,
    /// The fairness key that its start has named.
    pub fairness_key: String,
    /// Any of these; none for all.
    pub statuses: Vec<JobStatus>,
    /// It has failed or left an undo in doubt, and is not dismissed.
    pub only_problems: bool,
    /// The time of the end, or else of the start, in Unix milliseconds.
    pub times: Range<i64>,
    /// A part of the error, in any case.
    pub error: String,
    /// The whole [cause](Selected::cause).
    pub cause: String,
    /// The arguments are read too.
    pub needs_arguments: bool,
    /// No job that fits throughout may be missed, as for an action. Open jobs are then read by their ids, past all that have ended.
    pub must_be_complete: bool,
}

impl Filter {
    fn has(&self, row: &JobRow) -> bool {
        let (state, id) = (&row.state, &row.id.actor().actor_id);
        (if self.is_whole_id { *id == self.id_prefix } else { id.starts_with(&self.id_prefix) })
            && (self.method.is_empty() || row.start.method == self.method)
            && (self.queue.is_empty() || row.start.is_task && self.queue_of(row) == self.queue)
            && (self.fairness_key.is_empty() || row.start.fairness_key == self.fairness_key)
            && (self.statuses.is_empty() || self.statuses.contains(&state.status))
            && (!self.only_problems || state.is_problem)
            && self.times.contains(&to_millis(row.since()))
            && (self.error.is_empty() || self.is_part_of(&state.error))
    }

    /// The part may come from the error as programs get it, or as lists show it.
    fn is_part_of(&self, error: &str) -> bool {
        let part = self.error.to_lowercase();
        error.to_lowercase().contains(&part) || exception_first(error).to_lowercase().contains(&part)
    }

    fn queue_of<'a>(&'a self, row: &'a JobRow) -> &'a str {
        match &*row.start.queue {
            "" => self.task_queues.get(&*row.id.actor().actor_type).map_or(DEFAULT_QUEUE, String::as_str),
            named => named,
        }
    }

    fn queries(&self) -> VecDeque<(JobQuery, Option<JobCursor>)> {
        let actor_type = Some(Text::from(&*self.actor_type)).filter(|name| !name.is_empty());
        if self.is_whole_id && actor_type.is_some() {
            let actor = ActorKey::new(&*self.actor_type, &*self.id_prefix);
            let stages = Stage::ALL;
            return stages.map(|stage| (JobQuery::OfActor(actor.clone(), stage), None)).into();
        }
        if self.must_be_complete && self.statuses.iter().any(|status| !status.has_ended()) {
            let id_prefix = actor_type.as_ref().map(|_| Text::from(&*self.id_prefix)).unwrap_or_default();
            return [(JobQuery::OfActors { actor_type: actor_type.unwrap_or_default(), id_prefix }, None)]
                .into();
        }
        let classes: Vec<_> = match &self.statuses[..] {
            _ if self.only_problems => vec![JobClass::Problem],
            [] => JobStatus::all().map(JobClass::Status).collect(),
            some => some.iter().copied().map(JobClass::Status).collect(),
        };
        let start = JobCursor {
            id: JobId::new(ActorKey::new("", ""), MessageId(0)),
            stage: Stage::Ended,
            number: 0,
            since: from_millis(self.times.end.clamp(0, to_millis(*NEVER))),
            due: None,
        };
        let query = |class| (JobQuery::Newest { class, actor_type: actor_type.clone() }, Some(start.clone()));
        classes.into_iter().map(query).collect()
    }
}

/// A job that fits.
#[derive(Clone, Debug)]
pub struct Selected {
    /// The job.
    pub job: JobInfo,
    /// How often it was retried. An action names that, and so does nothing to a later try.
    pub retries: u32,
    /// Orders the jobs of one actor.
    pub number: u64,
    /// Its error without what differs from job to job, or empty.
    pub cause: String,
    /// It has sent undos, or has cleaned up.
    pub has_sent_undos: bool,
    /// The encoding, and the arguments if they were asked for.
    pub arguments: (String, Bytes),
}

impl From<&StoredJob> for Selected {
    fn from(job: &StoredJob) -> Self {
        let (record, body) = (job.record(), job.body());
        Self {
            job: JobInfo::of(&record),
            retries: job.row().state.retries,
            number: job.row().number,
            cause: job.cause(),
            has_sent_undos: record.has_sent_undos || record.history.cleaned_up.is_some(),
            arguments: (body.encoding.clone(), body.arguments.clone()),
        }
    }
}

/// It is no snapshot: a job whose status changes meanwhile may come twice or, unless it [must be complete](Filter::must_be_complete), not at all.
pub struct Selection {
    link: StoreLink,
    filter: Filter,
    queries: VecDeque<(JobQuery, Option<JobCursor>)>,
}

impl Selection {
    pub(super) fn new(link: StoreLink, filter: Filter) -> Self {
        Self { link, queries: filter.queries(), filter }
    }

    /// Reads the next rows, and returns those that fit; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Selected>>> {
        let (link, filter) = (&self.link, &self.filter);
        let Some((query, after)) = self.queries.front_mut() else { return Ok(None) };
        let page =
            JobPages::of(link, query.clone()).after(after.clone()).next(PAGE.0).await?.unwrap_or_default();
        let is_by_time = matches!(query, JobQuery::Newest { .. });
        *after = page.last().map(JobCursor::from);
        if page.get(PAGE.0 - 1).is_none_or(|last| is_by_time && to_millis(last.since()) < filter.times.start)
        {
            self.queries.pop_front();
        }
        let now = link.now().await?.shown;
        let jobs = page.into_iter().filter(|row| filter.has(row)).map(StoredJob::listed);
        let cause = exception_first(&filter.cause);
        let fits = |job: &StoredJob| job.is_known(now) && (cause.is_empty() || job.cause() == cause);
        let jobs: Vec<_> = jobs.filter(fits).collect();
        if !filter.needs_arguments {
            return Ok(Some(jobs.iter().map(Selected::from).collect()));
        }
        let mut found = Vec::new();
        for some in jobs.chunks(PAGE.1) {
            let whole = try_join_all(some.iter().map(|job| reads::load(link, job.id())).collect::<Vec<_>>());
            found.extend(
                whole.await?.iter().flatten().filter(|job| filter.has(job.row())).map(Selected::from),
            );
        }
        Ok(Some(found))
    }
}
