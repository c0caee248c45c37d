//! The SQL statements that read and write jobs and their entries. They name their indexes, so that no statistics can make one read
//! all jobs of an actor.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::Text;
use rusqlite::types::Type;
use rusqlite::{CachedStatement, Connection, OptionalExtension as _, Params, Result, Row, ToSql, params};

use crate::storage::jobs::{
    Demand, EntryKey, ExpiringJob, JobClass, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStart,
    JobState, JobStatus, JobTables, KeyCount, MinuteCounts, NewJob, ReadyCount, ReadyQuery, RoutedIndex as _,
    Stage, StoredEntry, WholeJob, end_of_prefix, ready_tasks,
};
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{ActorKey, MAX_LIST_BYTES, from_millis, to_millis};

/// Completes a statement whose rows [`read_row`] takes.
macro_rules! select {
    ($rest:expr) => {
        concat!(
            "SELECT type, id, job, sender, sent_ms, method, encoding, parent, priority, number, is_first, news, verdict, version, status,
            holder, was_claimed, is_delayed, has_undos, is_problem, news_read, wakes_ms, retry_at_ms, watched, began_ms, ended_ms, attempts,
            retries, waits_for, error, replaced_by, note, is_task, queue, fairness_key FROM job ",
            $rest
        )
    };
}
pub(super) use select;

/// Puts the `journal` of the job that the first four values name between two parts of a statement.
macro_rules! with_journal {
    ($before:literal, $after:literal) => {
        concat!(
            $before,
            " (SELECT journal FROM job INDEXED BY job_id WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND job = ?4) ",
            $after
        )
    };
}

const ROW: &str = select!("INDEXED BY job_id WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND job = ?4");
const OF_ACTOR: &str = select!(
    "INDEXED BY job_order WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND stage = ?4 AND number > ?5 ORDER BY number"
);
const LAST_OF_ACTOR: &str = select!(
    "INDEXED BY job_order WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND stage = ?4 AND number < ?5 ORDER BY number DESC"
);
const DELAYS: &str = select!(
    "INDEXED BY job_delay WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND stage = 'delayed' AND coalesce(due_ms, ready_ms, routed_ms) >= ?4
    AND (coalesce(due_ms, ready_ms, routed_ms), number) > (?4, ?5) ORDER BY coalesce(due_ms, ready_ms, routed_ms), number"
);
const OF_ALL_TYPES: &str = select!(
    "INDEXED BY job_order WHERE cluster = ?1 AND (type, id, stage, number) > (?2, ?3, ?4, ?5) ORDER BY type, id, stage, number"
);
const OF_TYPE: &str = select!(
    "INDEXED BY job_order WHERE cluster = ?1 AND type = ?2 AND (id, stage, number) > (?3, ?4, ?5) AND id < ?6 ORDER BY id, stage, number"
);
const DUE: &str = select!(
    "INDEXED BY job_due WHERE cluster = ?1 AND part = ?2 AND (due_ms, type, id, job) > (?3, ?4, ?5, ?6) AND due_ms <= ?7
    ORDER BY due_ms, type, id, job"
);
const READY: &str = select!(
    "INDEXED BY job_ready WHERE cluster = ?1 AND type = ?2 AND priority = ?3 AND ready_ms BETWEEN ?4 AND ?5 ORDER BY ready_ms, journal"
);
const HIGHEST: &str = "SELECT max(priority) FROM job INDEXED BY job_ready
    WHERE cluster = ?1 AND type = ?2 AND priority <= ?3 AND ready_ms IS NOT NULL";
const HAS_ROUTED: &str =
    "SELECT 1 FROM job INDEXED BY job_routed WHERE cluster = ?1 AND routed_ms IS NOT NULL";
const WITH_STATUS: &str = select!(
    "INDEXED BY job_status WHERE cluster = ?1 AND type = ?2 AND (since_ms, id, job) < (?3, ?4, ?5) AND status = ?6
    ORDER BY since_ms DESC, id DESC, job DESC"
);
const PROBLEMS: &str = select!(
    "INDEXED BY job_problem WHERE cluster = ?1 AND type = ?2 AND (since_ms, id, job) < (?3, ?4, ?5) AND is_problem
    ORDER BY since_ms DESC, id DESC, job DESC"
);
const EXPIRING: &str = "SELECT part, expires_ms, type, id, job FROM job INDEXED BY job_expiry
    WHERE cluster = ?1 AND expires_ms <= ?2 AND began_ms IS NULL AND retries = 0 AND verdict IS NULL AND stage <> 'ended' ORDER BY expires_ms";
const SET_EXPIRY: &str = "UPDATE job INDEXED BY job_id SET expires_ms = ?5 WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND job = ?4";
const NEXT_TYPE: &str = "SELECT min(type) FROM job INDEXED BY job_id WHERE cluster = ?1 AND type > ?2";
const COUNT: &str =
    "SELECT count(*) FROM job INDEXED BY job_status WHERE cluster = ?1 AND type = ?2 AND status = ?3";
const COUNT_READY: &str =
    "SELECT type, '', count(*), min(max(ready_ms, since_ms)) FILTER (WHERE ready_ms > 0 OR NOT was_claimed)
    FROM job INDEXED BY job_ready WHERE cluster = ?1 AND ready_ms <= ?2 GROUP BY type";
const COUNT_ROUTED: &str =
    "SELECT type, queue, count(*), min(max(routed_ms, since_ms)) FILTER (WHERE routed_ms > 0 OR NOT was_claimed)
    FROM job INDEXED BY job_routed WHERE cluster = ?1 AND routed_ms <= ?2 GROUP BY type, queue";
const COUNT_KEYS: &str =
    "SELECT type, fairness_key, count(*), min(max(routed_ms, since_ms)) FILTER (WHERE routed_ms > 0 OR NOT was_claimed)
    FROM job INDEXED BY job_routed WHERE cluster = ?1 AND routed_ms <= ?2 AND fairness_key <> ''
    GROUP BY type, fairness_key ORDER BY 3 DESC LIMIT ?3";
const COUNT_PROBLEMS: &str =
    "SELECT count(*) FROM job INDEXED BY job_problem WHERE cluster = ?1 AND type = ?2 AND is_problem";
const COUNT_BY_MINUTE: &str = "SELECT since_ms / 60000 * 60000, count(*) FROM job INDEXED BY job_status
    WHERE cluster = ?1 AND type = ?2 AND status = ?3 AND since_ms >= ?4 AND since_ms < ?5 GROUP BY 1";
const HAS_UNDOS: &str = "SELECT 1 FROM job INDEXED BY job_order
    WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND stage IN ('delayed', 'ordered') AND has_undos";
const LAST_NUMBER: &str = "SELECT max((
        SELECT max(number) FROM job INDEXED BY job_order WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND stage = column1))
    FROM (VALUES ('delayed'), ('ordered'), ('ended'))";
const PUT: &str = "INSERT INTO job (
        cluster, type, id, job, part, sender, sent_ms, method, encoding, parent, priority, number, is_first, news, verdict, version, status,
        holder, was_claimed, is_delayed, has_undos, is_problem, news_read, wakes_ms, retry_at_ms, watched, began_ms, ended_ms, attempts,
        retries, waits_for, error, replaced_by, note, stage, due_ms, since_ms, ready_ms, routed_ms,
        is_task, queue, fairness_key, expires_ms)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17, ?18, ?19, ?20, ?21, ?22, ?23, ?24, ?25, ?26, ?27, ?28,
        ?29, ?30, ?31, ?32, ?33, ?34, ?35, ?36, ?37, ?38, ?39, ?40, ?41, ?42, ?43)
    ON CONFLICT (cluster, type, id, job) DO UPDATE SET (
        number, is_first, news, verdict, version, status, holder, was_claimed, is_delayed, has_undos, is_problem, news_read, wakes_ms,
        retry_at_ms, watched, began_ms, ended_ms, attempts, retries, waits_for, error, replaced_by, note, stage, due_ms, since_ms, ready_ms,
        routed_ms
    ) = (?12, ?13, ?14, ?15, ?16, ?17, ?18, ?19, ?20, ?21, ?22, ?23, ?24, ?25, ?26, ?27, ?28, ?29, ?30, ?31, ?32, ?33, ?34, ?35, ?36, ?37, ?38,
        ?39)";
const DELETE: [&str; 3] = [
    with_journal!("DELETE FROM entry INDEXED BY entry_order WHERE journal =", ""),
    with_journal!("DELETE FROM job_value WHERE journal =", ""),
    with_journal!("DELETE FROM job WHERE journal =", ""),
];
const VALUES: &str = with_journal!("SELECT arguments, body, result FROM job_value WHERE journal =", "");
const ADD_VALUES: &str = with_journal!("INSERT INTO job_value VALUES (", ", ?5, ?6, x'')");
const SET_ARGUMENTS: &str = with_journal!("UPDATE job_value SET arguments = ?5 WHERE journal =", "");
const SET_RESULT: &str = with_journal!("UPDATE job_value SET result = ?5 WHERE journal =", "");
const ENTRIES: &str = with_journal!(
    "SELECT position, kind, name, number, sent_ms, due_ms, error, note, value FROM entry INDEXED BY entry_order WHERE journal =",
    "AND position > ?5 ORDER BY position"
);
const ENTRY_NUMBER: &str = with_journal!(
    "SELECT number FROM entry INDEXED BY entry_key WHERE journal =",
    "AND kind = ?5 AND name = ?6"
);
const PUT_ENTRY: &str = with_journal!(
    "INSERT OR REPLACE INTO entry (journal, kind, name, number, sent_ms, due_ms, error, note, value) VALUES (",
    ", ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)"
);
const DELETE_ENTRY: &str =
    with_journal!("DELETE FROM entry INDEXED BY entry_key WHERE journal =", "AND kind = ?5 AND name = ?6");

/// The jobs of a cluster.
pub(super) struct Jobs<'a> {
    connection: &'a Connection,
    cluster: &'a str,
}

impl<'a> Jobs<'a> {
    pub(super) fn new(connection: &'a Connection, cluster: &'a str) -> Self {
        Self { connection, cluster }
    }

    pub(super) fn cluster(&self) -> &'a str {
        self.cluster
    }

    pub(super) fn load(&self, actor: &ActorKey, id: Option<MessageId>) -> Result<Option<WholeJob>> {
        let _snapshot = self.connection.unchecked_transaction()?;
        let found = match id {
            Some(id) => self.row(&JobId::new(actor.clone(), id)),
            None => self.front(actor),
        };
        let Some(row) = found? else { return Ok(None) };
        let read = |values: &Row<'_>| Ok([bytes(values, 0)?, bytes(values, 1)?, bytes(values, 2)?]);
        let values = self.query(VALUES, &row.id, &[], read)?;
        Ok(values.map(|[arguments, body, result]| WholeJob { row, arguments, body, result }))
    }

    pub(super) fn find(
        &self,
        query: &JobQuery,
        after: Option<&JobCursor>,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        let _snapshot = self.connection.unchecked_transaction()?;
        match query {
            JobQuery::OfActor(actor, stage) => {
                self.of_actor(actor, *stage, after.map_or(0, |after| after.number), most)
            }
            JobQuery::LastOfActor(ActorKey { actor_type, actor_id }, stage) => {
                let before = after.map_or(i64::MAX, |after| after.number.cast_signed());
                self.rows(
                    LAST_OF_ACTOR,
                    (self.cluster, &**actor_type, &**actor_id, stage.as_str(), before),
                    most,
                )
            }
            JobQuery::Delays(actor) => {
                let due = after.and_then(|after| after.due).map_or(0, to_millis);
                let number = after.map_or(0, |after| after.number.cast_signed());
                self.rows(DELAYS, (self.cluster, &*actor.actor_type, &*actor.actor_id, due, number), most)
            }
            JobQuery::OfActors { actor_type, id_prefix } => {
                let (of, id, stage, number) = after.map_or((&**actor_type, &**id_prefix, "", 0), |after| {
                    let actor = after.id.actor();
                    (&*actor.actor_type, &*actor.actor_id, after.stage.as_str(), after.number.cast_signed())
                });
                if actor_type.is_empty() {
                    self.rows(OF_ALL_TYPES, (self.cluster, of, id, stage, number), most)
                } else {
                    self.rows(OF_TYPE, (self.cluster, of, id, stage, number, end_of_prefix(id_prefix)), most)
                }
            }
            JobQuery::Due { partitions, until, .. } => self.due(partitions, *until, after, most),
            JobQuery::Ready(query) => self.all_ready(query, most),
            JobQuery::Newest { class, actor_type } => {
                let types = actor_type.clone().map_or_else(|| self.types(), |one| Ok(vec![one]))?;
                let mut found = Vec::new();
                for actor_type in types {
                    found.extend(self.newest(*class, &actor_type, after, most)?);
                }
                found.sort_by_key(|row| Reverse((row.since(), row.id.clone())));
                found.truncate(most);
                Ok(found)
            }
        }
    }

    /// Reads entries until there are `most` of them, or their size reaches [`MAX_LIST_BYTES`].
    pub(super) fn entries(&self, id: &JobId, after: u64, most: usize) -> Result<Vec<(u64, StoredEntry)>> {
        let (actor, after) = (id.actor(), i64::try_from(after).unwrap_or(i64::MAX));
        let mut read = self.connection.prepare_cached(ENTRIES)?;
        let mut rows = read.query((
            self.cluster,
            &*actor.actor_type,
            &*actor.actor_id,
            id.message().to_string(),
            after,
        ))?;
        let (mut found, mut size) = (Vec::new(), 0);
        while found.len() < most
            && size < MAX_LIST_BYTES
            && let Some(row) = rows.next()?
        {
            let entry = StoredEntry {
                key: EntryKey { kind: text(row, 1)?, name: text(row, 2)? },
                number: row.get(3)?,
                sent: from_millis(row.get(4)?),
                due: time(row, 5)?,
                error: text(row, 6)?,
                note: bytes(row, 7)?,
                value: bytes(row, 8)?,
            };
            size += entry.bytes();
            found.push((unsigned(row, 0)?, entry));
        }
        Ok(found)
    }

    pub(super) fn count_by_minute(&self, status: JobStatus, times: &Range<i64>) -> Result<MinuteCounts> {
        let (mut statement, mut counts) = (self.connection.prepare_cached(COUNT_BY_MINUTE)?, Vec::new());
        for actor_type in self.types()? {
            let values = params![self.cluster, &*actor_type, status.as_str(), times.start, times.end];
            for count in statement.query_map(values, |row| Ok((row.get(0)?, unsigned(row, 1)?)))? {
                counts.push(count?);
            }
        }
        Ok(counts)
    }

    pub(super) fn count(&self, with_ended: bool) -> Result<Vec<JobCount>> {
        let (_snapshot, mut counts) = (self.connection.unchecked_transaction()?, Vec::new());
        for actor_type in self.types()? {
            let mut add = |class, statement, values: &[&dyn ToSql]| -> Result<()> {
                let count =
                    self.connection.prepare_cached(statement)?.query_row(values, |row| unsigned(row, 0))?;
                counts.extend((count > 0).then(|| JobCount { actor_type: actor_type.clone(), class, count }));
                Ok(())
            };
            for status in JobStatus::all().filter(|status| with_ended || !status.has_ended()) {
                add(JobClass::Status(status), COUNT, params![self.cluster, &*actor_type, status.as_str()])?;
            }
            add(JobClass::Problem, COUNT_PROBLEMS, params![self.cluster, &*actor_type])?;
        }
        Ok(counts)
    }

    pub(super) fn count_ready(&self, now: SystemTime) -> Result<Vec<ReadyCount>> {
        let (_snapshot, mut counts) = (self.connection.unchecked_transaction()?, Vec::new());
        let count = |row: &Row<'_>| {
            Ok(ReadyCount {
                name: text(row, 0)?,
                queue: text(row, 1)?,
                count: unsigned(row, 2)?,
                since: time(row, 3)?,
            })
        };
        for statement in [COUNT_READY, COUNT_ROUTED] {
            let mut statement = self.connection.prepare_cached(statement)?;
            counts.extend(
                statement.query_map((self.cluster, to_millis(now)), count)?.collect::<Result<Vec<_>>>()?,
            );
        }
        Ok(counts)
    }

    pub(super) fn expiring(
        &self,
        partitions: &[u16],
        until: SystemTime,
        most: usize,
    ) -> Result<Vec<ExpiringJob>> {
        let mut statement = self.connection.prepare_cached(EXPIRING)?;
        let (mut rows, mut found) = (statement.query((self.cluster, to_millis(until)))?, Vec::new());
        while found.len() < most
            && let Some(row) = rows.next()?
        {
            if partitions.contains(&row.get(0)?) {
                let actor = ActorKey::new(text(row, 2)?, text(row, 3)?);
                let id = JobId::new(actor, parsed(row, 4, |id| id.parse().ok())?);
                found.push(ExpiringJob { time: from_millis(row.get(1)?), id });
            }
        }
        Ok(found)
    }

    pub(super) fn count_keys(&self, now: SystemTime, most: usize) -> Result<Vec<KeyCount>> {
        let count = |row: &Row<'_>| {
            Ok(KeyCount {
                name: text(row, 0)?,
                fairness_key: text(row, 1)?,
                count: unsigned(row, 2)?,
                since: time(row, 3)?,
            })
        };
        let values = (self.cluster, to_millis(now), i64::try_from(most).unwrap_or(i64::MAX));
        self.connection.prepare_cached(COUNT_KEYS)?.query_map(values, count)?.collect()
    }

    pub(super) fn prepare(&self, statement: &str) -> Result<CachedStatement<'a>> {
        self.connection.prepare_cached(statement)
    }

    fn all_ready(&self, query: &ReadyQuery, most: usize) -> Result<Vec<JobRow>> {
        let (has_routed, mut found) = (self.prepare(HAS_ROUTED)?.exists([self.cluster])?, Vec::new());
        for demand in &query.demands {
            found.extend(self.ready(demand, query.now, most)?);
            if has_routed {
                found.extend(self.routed_tasks(query, demand, most)?);
            }
        }
        Ok(found)
    }

    fn of_actor(&self, actor: &ActorKey, stage: Stage, after: u64, most: usize) -> Result<Vec<JobRow>> {
        let values =
            (self.cluster, &*actor.actor_type, &*actor.actor_id, stage.as_str(), after.cast_signed());
        self.rows(OF_ACTOR, values, most)
    }

    fn due(
        &self,
        partitions: &[u16],
        until: SystemTime,
        after: Option<&JobCursor>,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        let (first, mut found) = (after.map_or(0, |after| after.id.actor().partition()), Vec::new());
        for partition in partitions.iter().filter(|partition| **partition >= first) {
            if found.len() == most {
                break;
            }
            let after = after.filter(|_| *partition == first);
            let (of, id, job) = after.map(|after| names(&after.id)).unwrap_or_default();
            let due = after.and_then(|after| after.due).map_or(-1, to_millis);
            let values = (self.cluster, partition, due, of, id, job, to_millis(until));
            found.extend(self.rows(DUE, values, most - found.len())?);
        }
        Ok(found)
    }

    fn ready(&self, demand: &Demand, now: SystemTime, most: usize) -> Result<Vec<JobRow>> {
        let name = demand.name.as_str();
        let highest = |limit| {
            self.connection.prepare_cached(HIGHEST)?.query_row((self.cluster, name, limit), |row| row.get(0))
        };
        ready_tasks(now, demand, most, highest, |priority, (from, to), most| {
            self.rows(READY, (self.cluster, name, priority, from, to), most)
        })
    }

    /// Jobs of the same time follow each other by their ids, which begin with their types.
    fn newest(
        &self,
        class: JobClass,
        of: &str,
        after: Option<&JobCursor>,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        let (since, id, job) = match after.map(|after| (to_millis(after.since), names(&after.id))) {
            None => (i64::MAX, "", String::new()),
            Some((since, (last, id, job))) if of == last => (since, id, job),
            Some((since, (last, ..))) => (since.saturating_add((of < last).into()), "", String::new()),
        };
        match class {
            JobClass::Status(status) => {
                self.rows(WITH_STATUS, (self.cluster, of, since, id, job, status.as_str()), most)
            }
            JobClass::Problem => self.rows(PROBLEMS, (self.cluster, of, since, id, job), most),
        }
    }

    fn types(&self) -> Result<Vec<Text>> {
        let (mut next, mut types) = (self.connection.prepare_cached(NEXT_TYPE)?, Vec::<Text>::new());
        loop {
            let last = types.last().map_or("", Text::as_str);
            match next.query_row((self.cluster, last), |row| row.get::<_, Option<String>>(0))? {
                Some(actor_type) => types.push(actor_type.into()),
                None => return Ok(types),
            }
        }
    }

    pub(super) fn rows(&self, statement: &str, values: impl Params, most: usize) -> Result<Vec<JobRow>> {
        self.prepare(statement)?.query_map(values, read_row)?.take(most).collect()
    }

    /// Reads one row of a statement whose first four values name a job.
    fn query<T>(
        &self,
        statement: &str,
        id: &JobId,
        more: &[&dyn ToSql],
        read: impl FnOnce(&Row<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let (of, id, job) = names(id);
        let values = [params![self.cluster, of, id, job], more].concat();
        self.prepare(statement)?.query_row(&values[..], read).optional()
    }

    /// Runs a statement whose first four values name a job.
    fn execute(&self, statement: &str, id: &JobId, more: &[&dyn ToSql]) -> Result<()> {
        self.query(statement, id, more, |_| Ok(())).map(drop)
    }

    /// Adds or replaces a row. Only a new one takes `expires`.
    fn put(&self, row: &JobRow, expires: Option<SystemTime>) -> Result<()> {
        let (start, state, millis) = (&row.start, &row.state, |time: Option<SystemTime>| time.map(to_millis));
        let ready = millis(row.due().filter(|_| row.waits_for_worker()));
        let values = params![
            row.id.actor().partition(),
            start.sender.name(),
            to_millis(start.sent),
            &*start.method,
            &*start.encoding,
            &*start.parent,
            start.priority,
            row.number.cast_signed(),
            row.is_first,
            row.news.cast_signed(),
            row.verdict.map(u64::cast_signed),
            state.version.cast_signed(),
            state.status.as_str(),
            &*state.holder,
            state.was_claimed,
            state.is_delayed,
            state.has_undos,
            state.is_problem,
            state.news_read.cast_signed(),
            millis(state.wakes),
            millis(state.retry_at),
            &state.watched[..],
            millis(state.began),
            millis(state.ended),
            state.attempts,
            state.retries,
            &*state.waits_for,
            &*state.error,
            &*state.replaced_by,
            &state.note[..],
            state.stage().as_str(),
            millis(row.due_for_scanner()),
            to_millis(row.since()),
            ready.filter(|_| !start.is_routed()),
            ready.filter(|_| start.is_routed()),
            start.is_task,
            &*start.queue,
            &*start.fairness_key,
            millis(expires),
        ];
        self.execute(PUT, &row.id, values)
    }
}

impl JobTables for Jobs<'_> {
    type Error = rusqlite::Error;

    fn row(&self, id: &JobId) -> Result<Option<JobRow>> {
        self.query(ROW, id, &[], read_row)
    }

    fn front(&self, actor: &ActorKey) -> Result<Option<JobRow>> {
        Ok(self.of_actor(actor, Stage::Ordered, 0, 1)?.pop())
    }

    fn has_undos(&self, actor: &ActorKey) -> Result<bool> {
        self.connection.prepare_cached(HAS_UNDOS)?.exists((
            self.cluster,
            &*actor.actor_type,
            &*actor.actor_id,
        ))
    }

    fn has_any_after(&self, actor: &ActorKey, number: u64) -> Result<bool> {
        let [delayed, ordered] = Stage::OPEN.map(|stage| self.of_actor(actor, stage, number, 1));
        Ok(delayed?.len() + ordered?.len() > 0)
    }

    fn next_number(&mut self, actor: &ActorKey) -> Result<u64> {
        let values = (self.cluster, &*actor.actor_type, &*actor.actor_id);
        let last: Option<i64> =
            self.connection.prepare_cached(LAST_NUMBER)?.query_row(values, |row| row.get(0))?;
        Ok(last.unwrap_or(0).unsigned_abs() + 1)
    }

    fn insert(&mut self, row: JobRow, job: &NewJob) -> Result<()> {
        self.put(&row, job.expires())?;
        self.execute(ADD_VALUES, &row.id, params![&job.arguments[..], &job.body[..]])
    }

    fn update(&mut self, row: JobRow, result: Option<&Bytes>) -> Result<()> {
        self.put(&row, None)?;
        result.map_or(Ok(()), |result| self.execute(SET_RESULT, &row.id, params![&result[..]]))
    }

    fn set_arguments(&mut self, id: &JobId, arguments: &Bytes) -> Result<()> {
        self.execute(SET_ARGUMENTS, id, params![&arguments[..]])
    }

    fn set_expiry(&mut self, id: &JobId, time: Option<SystemTime>) -> Result<()> {
        self.execute(SET_EXPIRY, id, params![time.map(to_millis)])
    }

    fn delete(&mut self, id: &JobId) -> Result<()> {
        DELETE.into_iter().try_for_each(|statement| self.execute(statement, id, &[]))
    }

    fn entry_number(&self, id: &JobId, key: &EntryKey) -> Result<Option<u32>> {
        self.query(ENTRY_NUMBER, id, params![&*key.kind, &*key.name], |row| row.get(0))
    }

    fn put_entry(&mut self, id: &JobId, entry: &StoredEntry) -> Result<()> {
        let values = params![
            &*entry.key.kind,
            &*entry.key.name,
            entry.number,
            to_millis(entry.sent),
            entry.due.map(to_millis),
            &*entry.error,
            &entry.note[..],
            &entry.value[..],
        ];
        self.execute(PUT_ENTRY, id, values)
    }

    fn delete_entry(&mut self, id: &JobId, key: &EntryKey) -> Result<()> {
        self.execute(DELETE_ENTRY, id, params![&*key.kind, &*key.name])
    }
}

/// Returns the values of the columns `type`, `id` and `job`.
fn names(id: &JobId) -> (&str, &str, String) {
    (&id.actor().actor_type, &id.actor().actor_id, id.message().to_string())
}

fn read_row(row: &Row<'_>) -> Result<JobRow> {
    let actor = ActorKey::new(text(row, 0)?, text(row, 1)?);
    Ok(JobRow {
        id: JobId::new(actor, parsed(row, 2, |id| id.parse().ok())?),
        start: JobStart {
            sender: Queue::named(text(row, 3)?),
            sent: from_millis(row.get(4)?),
            method: text(row, 5)?,
            encoding: text(row, 6)?,
            parent: text(row, 7)?,
            priority: row.get(8)?,
            is_task: row.get(32)?,
            queue: text(row, 33)?,
            fairness_key: text(row, 34)?,
        },
        number: unsigned(row, 9)?,
        is_first: row.get(10)?,
        news: unsigned(row, 11)?,
        verdict: row.get::<_, Option<i64>>(12)?.map(i64::cast_unsigned),
        state: JobState {
            version: unsigned(row, 13)?,
            status: parsed(row, 14, |status| status.parse().ok())?,
            holder: text(row, 15)?,
            was_claimed: row.get(16)?,
            is_delayed: row.get(17)?,
            has_undos: row.get(18)?,
            is_problem: row.get(19)?,
            news_read: unsigned(row, 20)?,
            wakes: time(row, 21)?,
            retry_at: time(row, 22)?,
            watched: bytes(row, 23)?,
            began: time(row, 24)?,
            ended: time(row, 25)?,
            attempts: row.get(26)?,
            retries: row.get(27)?,
            waits_for: text(row, 28)?,
            error: text(row, 29)?,
            replaced_by: text(row, 30)?,
            note: bytes(row, 31)?,
        },
    })
}

fn text(row: &Row<'_>, column: usize) -> Result<Text> {
    Ok(row.get_ref(column)?.as_str()?.into())
}

fn parsed<T>(row: &Row<'_>, column: usize, parse: impl FnOnce(&str) -> Option<T>) -> Result<T> {
    let text = row.get_ref(column)?.as_str()?;
    let unknown =
        || rusqlite::Error::FromSqlConversionFailure(column, Type::Text, format!("{text:?}").into());
    parse(text).ok_or_else(unknown)
}

fn bytes(row: &Row<'_>, column: usize) -> Result<Bytes> {
    row.get::<_, Vec<u8>>(column).map(Into::into)
}

fn unsigned(row: &Row<'_>, column: usize) -> Result<u64> {
    row.get(column).map(i64::cast_unsigned)
}

fn time(row: &Row<'_>, column: usize) -> Result<Option<SystemTime>> {
    Ok(row.get::<_, Option<i64>>(column)?.map(from_millis))
}
