//! The reads of jobs and their entries.

use std::ops::Range;
use std::time::SystemTime;

use quark_core::{BoxFuture, Result, Text};

use super::fields::Fields;
use super::lookups::{DelayLookup, EntryLookup, JobLookup, StageLookup};
use super::{Inner, PostgresStore, migration, signed};
use crate::storage::jobs::{
    Conversion, ExpiringJob, FoundTask, JobClass, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStatus,
    JobStore, KeyCount, MinuteCounts, NewBody, ReadyCount, ReadyQuery, StoredEntry, WholeJob, end_of_prefix,
};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, from_millis, to_millis};

const OF_ACTORS: &str =
    "SELECT quark.packed(j, false) FROM quark.jobs_of_actors($1, $2, $3, $4, $5, $6, $7) j";
const DUE: &str = "SELECT quark.packed(j, false) FROM quark.due_jobs($1, $2, $3, $4, $5, $6, $7) j";
const EXPIRING: &str =
    "SELECT record_send((job, type, id, expires)) FROM quark.expiring_jobs($1, $2, $3, $4)";
const NEWEST: &str = "SELECT quark.packed(j, false) FROM quark.newest_jobs($1, $2, $3, $4, $5, $6) j
    ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT $6";
/// In this and the next, each part has the condition of one index.
const COUNT: &str = "SELECT record_send((type, class, count(*))) FROM (
        SELECT type, status FROM quark.job WHERE status NOT IN ('running', 'done') AND status = ANY ($2) AND cluster = $1
        UNION ALL SELECT type, 'running' FROM quark.job WHERE status = 'running' AND cluster = $1
        UNION ALL SELECT type, 'done' FROM quark.job WHERE status = 'done' AND 'done' = ANY ($2) AND cluster = $1
        UNION ALL SELECT type, 'problem' FROM quark.job WHERE is_problem AND cluster = $1
    ) listed (type, class) GROUP BY type, class";
const COUNT_READY: &str = "SELECT record_send((type, queue, count(*), min(greatest(due, sent)) FILTER (WHERE due > 0 OR NOT was_claimed))) FROM (
        SELECT type, queue, due, sent, was_claimed FROM quark.job
        WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
        UNION ALL SELECT type, queue, due, sent, was_claimed FROM quark.job
        WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL)
    ) ready GROUP BY type, queue";
const COUNT_KEYS: &str = "SELECT record_send((type, fairness_key, count(*), min(greatest(due, sent)) FILTER (WHERE due > 0 OR NOT was_claimed)))
    FROM quark.job WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND fairness_key IS NOT NULL
    GROUP BY type, fairness_key ORDER BY count(*) DESC LIMIT $3";
/// The index has the time behind the type, so this goes from type to type.
const COUNT_BY_MINUTE: &str = "WITH RECURSIVE types (name) AS (
        (SELECT type FROM quark.job WHERE status = $2 AND cluster = $1 ORDER BY type, coalesce(ended, sent) LIMIT 1)
        UNION ALL SELECT (SELECT type FROM quark.job WHERE status = $2 AND cluster = $1 AND type > name ORDER BY type, coalesce(ended, sent) LIMIT 1)
        FROM types WHERE name IS NOT NULL)
    SELECT record_send((minute, count)) FROM types, LATERAL (SELECT coalesce(ended, sent) / 60000 * 60000 AS minute, count(*) FROM quark.job
        WHERE status = $2 AND cluster = $1 AND type = name AND coalesce(ended, sent) >= $3 AND coalesce(ended, sent) < $4
        GROUP BY 1) counts";

impl JobStore for PostgresStore {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        self.run(move |store| async move {
            let lookup = JobLookup(id.map(|id| id.0.to_be_bytes().into()).unwrap_or_default());
            Ok(Fields::read_all(&store.jobs.read(actor, lookup).await?, Fields::whole_job)?.pop())
        })
    }

    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>> {
        self.run(move |store| async move { find(&store, query, after.as_ref(), most).await })
    }

    fn find_tasks(&self, query: ReadyQuery) -> BoxFuture<'static, Result<Vec<FoundTask>>> {
        self.run(move |store| async move { store.ready_tasks.read(&store, &query, usize::MAX).await })
    }

    fn has_dear_reads(&self) -> bool {
        self.0.ready_tasks.was_dear()
    }

    fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredEntry)>>> {
        self.run(move |store| async move {
            let lookup = EntryLookup { job: job.message().0.to_be_bytes(), after, most };
            Fields::read_all(&store.entries.read(job.actor().clone(), lookup).await?, Fields::entry)
        })
    }

    fn count_jobs(&self, with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        let statuses = JobStatus::all().filter(|status| with_ended || !status.has_ended());
        let statuses: Vec<_> = statuses.map(JobStatus::as_str).collect();
        self.run(|store| async move {
            Fields::read_all(&store.read(COUNT, &[&statuses]).await?, |it| {
                let (actor_type, class) = (it.text(), JobClass::named(&it.text()));
                JobCount {
                    actor_type,
                    class: it.need("status", class, JobClass::Problem),
                    count: it.number(),
                }
            })
        })
    }

    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>> {
        self.run(move |store| async move {
            let parts: Vec<_> = partitions.into_iter().map(i32::from).collect();
            let rows = store.read(EXPIRING, &[&parts, &to_millis(until), &signed(most)]).await?;
            Fields::read_all(&rows, |it| ExpiringJob { id: it.job_id(), time: from_millis(it.number()) })
        })
    }

    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>> {
        self.run(move |store| async move {
            let rows = store.read(COUNT_READY, &[&to_millis(now)]).await?;
            Fields::read_all(&rows, |it| ReadyCount {
                name: it.text(),
                queue: it.text(),
                count: it.number(),
                since: it.time(),
            })
        })
    }

    fn count_keys(&self, now: SystemTime, most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        self.run(move |store| async move {
            let most = i64::try_from(most).unwrap_or(i64::MAX);
            let rows = store.read(COUNT_KEYS, &[&to_millis(now), &most]).await?;
            Fields::read_all(&rows, |it| KeyCount {
                name: it.text(),
                fairness_key: it.text(),
                count: it.number(),
                since: it.time(),
            })
        })
    }

    fn count_by_minute(
        &self,
        status: JobStatus,
        times: Range<i64>,
    ) -> BoxFuture<'static, Result<Option<MinuteCounts>>> {
        self.run(move |store| async move {
            let rows = store.read(COUNT_BY_MINUTE, &[&status.as_str(), &times.start, &times.end]).await?;
            Fields::read_all(&rows, |it| (it.number(), it.number())).map(Some)
        })
    }

    fn conversion(&self) -> BoxFuture<'static, Result<Conversion>> {
        self.run(|store| async move { migration::stage(&store).await })
    }

    fn fence(&self) -> BoxFuture<'static, Result<()>> {
        self.run(|store| async move { Ok(store.links.update().await?) })
    }

    fn replace_bodies(&self, bodies: Vec<NewBody>) -> BoxFuture<'static, Result<()>> {
        self.run(|store| async move { migration::replace_bodies(&store, bodies).await })
    }

    fn end_conversion(&self) -> BoxFuture<'static, Result<()>> {
        self.run(|store| async move { migration::end(&store).await })
    }
}

async fn find(
    store: &Inner,
    query: JobQuery,
    after: Option<&JobCursor>,
    limit: usize,
) -> Result<Vec<JobRow>> {
    let most = signed(limit);
    let number = after.map_or(0, |after| after.number.cast_signed());
    let due = after.and_then(|after| after.due).map_or(-1, to_millis);
    let rows = match query {
        JobQuery::OfActor(actor, stage) => {
            store.stages.read(actor, StageLookup { stage, is_reversed: false, after: number, most }).await
        }
        JobQuery::LastOfActor(actor, stage) => {
            let after = after.map_or(i64::MAX, |_| number);
            store.stages.read(actor, StageLookup { stage, is_reversed: true, after, most }).await
        }
        JobQuery::Delays(actor) => store.delays.read(actor, DelayLookup { due, number, most }).await,
        JobQuery::OfActors { actor_type, id_prefix } => {
            let (of, id, stage) = after.map_or((&*actor_type, &*id_prefix, ""), |after| {
                (&after.id.actor().actor_type, &after.id.actor().actor_id, after.stage.as_str())
            });
            let end = (!actor_type.is_empty()).then(|| end_of_prefix(&id_prefix));
            store.read(OF_ACTORS, &[&of, &id, &stage, &number, &end.as_deref(), &most]).await
        }
        JobQuery::Due { partitions, until, .. } => {
            let first = after.map_or(-1, |after| i32::from(after.id.actor().partition()));
            let parts: Vec<_> = partitions.into_iter().map(i32::from).filter(|part| *part >= first).collect();
            store.read(DUE, &[&parts, &to_millis(until), &first, &due, &number, &most]).await
        }
        JobQuery::Ready(query) => {
            let tasks = store.ready_tasks.read(store, &query, limit).await?;
            return Ok(tasks.iter().map(|task| task.row().clone()).collect());
        }
        JobQuery::Newest { class, actor_type } => {
            let since = after.map_or(i64::MAX, |after| to_millis(after.since));
            let of = actor_type.as_ref().map_or("", Text::as_str);
            store.read(NEWEST, &[&class.as_str(), &of, &since, &number, &most]).await
        }
    };
    Fields::read_all(&rows?, Fields::job)
}
