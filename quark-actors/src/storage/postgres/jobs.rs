//! The reads of jobs and their entries.

use std::cell::Cell;
use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::postgres::{FromSql, PostgresError, Row};
use quark_core::{BoxFuture, Result, Text};

use super::lookups::{DelayLookup, EntryLookup, JobLookup, StageLookup};
use super::rows::select;
use super::{Inner, PostgresStore, migration, rows, signed};
use crate::storage::jobs::{
    Conversion, EntryKey, ExpiringJob, FoundTask, JobClass, JobCount, JobCursor, JobId, JobQuery, JobRow,
    JobStart, JobState, JobStatus, JobStore, KeyCount, MinuteCounts, NewBody, ReadyCount, ReadyQuery,
    StoredEntry, WholeJob, end_of_prefix,
};
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{ActorKey, from_millis, to_millis};

const OF_ACTORS: &str = select!("quark.jobs_of_actors($1, $2, $3, $4, $5, $6, $7)");
const DUE: &str = select!("quark.due_jobs($1, $2, $3, $4, $5, $6, $7)");
const EXPIRING: &str = "SELECT * FROM quark.expiring_jobs($1, $2, $3, $4)";
const NEWEST: &str = select!(
    "quark.newest_jobs($1, $2, $3, $4, $5, $6) ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT $6"
);
const COUNT: &str = "SELECT type, status AS class, count(*) FROM quark.job
        WHERE status <> '' AND status = ANY (string_to_array($2, ' ')) AND cluster = $1 GROUP BY status, type
    UNION ALL SELECT type, 'problem', count(*) FROM quark.job WHERE is_problem AND cluster = $1 GROUP BY type";
/// Each part has the condition of one index.
const COUNT_READY: &str = "SELECT type, queue, count(*), min(greatest(due, sent)) FILTER (WHERE due > 0 OR NOT was_claimed) AS since FROM (
        SELECT type, queue, due, sent, was_claimed FROM quark.job
        WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
        UNION ALL SELECT type, queue, due, sent, was_claimed FROM quark.job
        WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL)
    ) ready GROUP BY type, queue";
const COUNT_KEYS: &str = "SELECT type, fairness_key, count(*), min(greatest(due, sent)) FILTER (WHERE due > 0 OR NOT was_claimed) AS since FROM quark.job
    WHERE cluster = $1 AND due <= $2 AND is_task AND status IN ('queued', 'waiting') AND fairness_key IS NOT NULL
    GROUP BY 1, 2 ORDER BY 3 DESC LIMIT $3";
/// The index has the time behind the type, so this goes from type to type.
const COUNT_BY_MINUTE: &str = "WITH RECURSIVE types (name) AS (
        (SELECT type FROM quark.job WHERE status <> '' AND status = $2 AND cluster = $1 ORDER BY type LIMIT 1)
        UNION ALL SELECT (SELECT type FROM quark.job WHERE status <> '' AND status = $2 AND cluster = $1 AND type > name ORDER BY type LIMIT 1)
        FROM types WHERE name IS NOT NULL)
    SELECT minute, count FROM types, LATERAL (SELECT coalesce(ended, sent) / 60000 * 60000 AS minute, count(*) FROM quark.job
        WHERE status <> '' AND status = $2 AND cluster = $1 AND type = name AND coalesce(ended, sent) >= $3 AND coalesce(ended, sent) < $4
        GROUP BY 1) counts";

impl JobStore for PostgresStore {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        self.run(move |store| async move {
            let lookup = JobLookup(id.map(|id| id.0.to_be_bytes().into()).unwrap_or_default());
            store.jobs.read(actor, lookup).await?.first().map(|row| Columns::of(row).whole_job()).transpose()
        })
    }

    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>> {
        self.run(move |store| async move {
            find(&store, query, after.as_ref(), signed(most))
                .await?
                .iter()
                .map(|row| Columns::of(row).job())
                .collect()
        })
    }

    fn find_tasks(&self, query: ReadyQuery) -> BoxFuture<'static, Result<Vec<FoundTask>>> {
        self.run(move |store| async move {
            let rows = store.ready_tasks.read(&store, &query, usize::MAX).await?;
            rows.iter().map(|row| Columns::of(row).task()).collect()
        })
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
            store
                .entries
                .read(job.actor().clone(), lookup)
                .await?
                .iter()
                .map(|row| Columns::of(row).entry())
                .collect()
        })
    }

    fn count_jobs(&self, with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        let statuses = JobStatus::all().filter(|status| with_ended || !status.has_ended());
        let statuses = statuses.map(JobStatus::as_str).collect::<Vec<_>>().join(" ");
        self.run(|store| async move {
            store
                .read(COUNT, &[&statuses.as_str()])
                .await?
                .iter()
                .map(|row| Columns::of(row).count())
                .collect()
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
            rows.iter().map(|row| Columns::of(row).expiring_job()).collect()
        })
    }

    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>> {
        self.run(move |store| async move {
            let rows = store.read(COUNT_READY, &[&to_millis(now)]).await?;
            rows.iter().map(|row| Columns::of(row).ready_count()).collect()
        })
    }

    fn count_keys(&self, now: SystemTime, most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        self.run(move |store| async move {
            let most = i64::try_from(most).unwrap_or(i64::MAX);
            let rows = store.read(COUNT_KEYS, &[&to_millis(now), &most]).await?;
            rows.iter().map(|row| Columns::of(row).key_count()).collect()
        })
    }

    fn count_by_minute(
        &self,
        status: JobStatus,
        times: Range<i64>,
    ) -> BoxFuture<'static, Result<Option<MinuteCounts>>> {
        self.run(move |store| async move {
            let rows = store.read(COUNT_BY_MINUTE, &[&status.as_str(), &times.start, &times.end]).await?;
            let count = |row: Columns<'_>| Ok((row.get("minute")?, row.number("count")?));
            rows.iter().map(Columns::of).map(count).collect::<Result<_>>().map(Some)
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

async fn find(store: &Inner, query: JobQuery, after: Option<&JobCursor>, most: i64) -> Result<Vec<Row>> {
    let number = after.map_or(0, |after| after.number.cast_signed());
    let due = after.and_then(|after| after.due).map_or(-1, to_millis);
    match query {
        JobQuery::OfActor(actor, stage) => {
            store.stages.read(actor, StageLookup { stage, after: number, most }).await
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
            store.ready_tasks.read(store, &query, most.try_into().unwrap_or(usize::MAX)).await
        }
        JobQuery::Newest { class, actor_type } => {
            let since = after.map_or(i64::MAX, |after| to_millis(after.since));
            let of = actor_type.as_ref().map_or("", Text::as_str);
            store.read(NEWEST, &[&class.as_str(), &of, &since, &number, &most]).await
        }
    }
}

/// A row whose columns are read by their names. What is null is empty.
struct Columns<'a> {
    row: &'a Row,
    /// The place after the column that was read last. Most columns are read in their order, which spares a search.
    next: Cell<usize>,
}

impl<'a> Columns<'a> {
    fn of(row: &'a Row) -> Self {
        Self { row, next: Cell::new(0) }
    }

    fn task(&self) -> Result<FoundTask> {
        let (row, arguments) = (self.job()?, self.bytes("arguments")?);
        Ok(match self.get::<Option<Vec<u8>>>("body")? {
            Some(body) => {
                FoundTask::Whole(WholeJob { row, arguments, body: body.into(), result: Bytes::new() })
            }
            None => FoundTask::Listed(row),
        })
    }

    fn whole_job(&self) -> Result<WholeJob> {
        let (arguments, body, result) =
            (self.bytes("arguments")?, self.bytes("body")?, self.bytes("result")?);
        Ok(WholeJob { row: self.job()?, arguments, body, result })
    }

    fn id(&self) -> Result<JobId> {
        let id = self.get::<&[u8]>("job")?.try_into().map_err(|_| PostgresError::unreadable("job"))?;
        let actor = ActorKey::new(self.text("type")?, self.text("id")?);
        Ok(JobId::new(actor, MessageId(u128::from_be_bytes(id))))
    }

    fn expiring_job(&self) -> Result<ExpiringJob> {
        Ok(ExpiringJob { id: self.id()?, time: from_millis(self.get("expires")?) })
    }

    fn job(&self) -> Result<JobRow> {
        Ok(JobRow {
            id: self.id()?,
            start: JobStart {
                sender: Queue::named(self.text("sender")?),
                sent: from_millis(self.get("sent")?),
                method: self.text("method")?,
                encoding: self.text("encoding")?,
                parent: self.text("parent")?,
                priority: self
                    .get::<i32>("priority")?
                    .try_into()
                    .map_err(|_| PostgresError::unreadable("priority"))?,
                is_task: self.get("is_task")?,
                queue: self.text("queue")?,
                fairness_key: self.text("fairness_key")?,
            },
            state: self.state()?,
            number: self.number("number")?,
            is_first: self.get("is_first")?,
            news: self.number("news")?,
            verdict: self.get::<Option<i64>>("verdict")?.map(i64::cast_unsigned),
        })
    }

    fn state(&self) -> Result<JobState> {
        Ok(JobState {
            version: self.number("version")?,
            status: self.text("status")?.parse().map_err(|_| PostgresError::unreadable("status"))?,
            holder: self.text("holder")?,
            was_claimed: self.get("was_claimed")?,
            is_delayed: self.get("is_delayed")?,
            has_undos: self.get("has_undos")?,
            is_problem: self.get("is_problem")?,
            news_read: self.number("news_read")?,
            wakes: self.time("wakes")?,
            retry_at: self.time("retry_at")?,
            watched: self.bytes("watched")?,
            began: self.time("began")?,
            ended: self.time("ended")?,
            attempts: self.number("attempts")?,
            retries: self.number("retries")?,
            waits_for: self.text("waits_for")?,
            error: self.text("error")?,
            replaced_by: self.text("replaced_by")?,
            note: self.bytes("note")?,
        })
    }

    fn entry(&self) -> Result<(u64, StoredEntry)> {
        let entry = StoredEntry {
            key: EntryKey { kind: self.text("kind")?, name: self.text("name")? },
            number: self.number("number")?,
            sent: from_millis(self.get("sent")?),
            due: self.time("due")?,
            value: self.bytes("value")?,
            error: self.text("error")?,
            note: self.bytes("note")?,
        };
        Ok((self.number("position")?, entry))
    }

    fn count(&self) -> Result<JobCount> {
        let class = JobClass::named(self.get("class")?).ok_or_else(|| PostgresError::unreadable("status"))?;
        Ok(JobCount { actor_type: self.text("type")?, class, count: self.number("count")? })
    }

    fn ready_count(&self) -> Result<ReadyCount> {
        Ok(ReadyCount {
            name: self.text("type")?,
            queue: self.text("queue")?,
            count: self.number("count")?,
            since: self.time("since")?,
        })
    }

    fn key_count(&self) -> Result<KeyCount> {
        Ok(KeyCount {
            name: self.text("type")?,
            fairness_key: self.text("fairness_key")?,
            count: self.number("count")?,
            since: self.time("since")?,
        })
    }

    fn get<T: FromSql<'a>>(&self, column: &str) -> Result<T> {
        let (all, next) = (self.row.columns(), self.next.get());
        let at = (next..all.len()).chain(0..next).find(|at| all[*at].name() == column);
        let at = at.ok_or_else(|| PostgresError::unreadable(column))?;
        self.next.set(at + 1);
        rows::field(self.row, at)
    }

    fn text(&self, column: &str) -> Result<Text> {
        Ok(self.get::<Option<&str>>(column)?.unwrap_or_default().into())
    }

    fn bytes(&self, column: &str) -> Result<Bytes> {
        Ok(self.get::<Option<Vec<u8>>>(column)?.unwrap_or_default().into())
    }

    fn number<T: TryFrom<i64>>(&self, column: &str) -> Result<T> {
        Ok(self.get::<i64>(column)?.try_into().map_err(|_| PostgresError::unreadable(column))?)
    }

    fn time(&self, column: &str) -> Result<Option<SystemTime>> {
        Ok(self.get::<Option<i64>>(column)?.map(from_millis))
    }
}
