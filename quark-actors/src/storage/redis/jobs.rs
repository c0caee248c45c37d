//! Reads jobs and their entries.

use std::collections::{BTreeMap, HashMap};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use quark_core::{Error, RedisCommand, RedisValue, Result};
use tokio::sync::Mutex;

use super::connection::LazyConnection;
use super::job_format::{self, JOB_INDEX, JOBS, Lane};
use super::listing::{self, items};
use super::read_cache::ReadCache;
use super::ready_tasks::ReadyTasks;
use super::script::{Part, Script, Table, text};
use super::{MAX_READS, format, mail_format};
use crate::storage::jobs::{
    ExpiringJob, JobClass, JobCount, JobCursor, JobId, JobQuery, JobRow, KeyCount, Occasion, ReadyCount,
    ReadyQuery, Stage, StoredEntry, WholeJob, end_of_prefix,
};
use crate::storage::names::{escape, unescape};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, MAX_LIST_BYTES, PARTITIONS, from_millis, to_millis};

/// The most entries, or jobs of one type, that a script reads, because it stops the server.
const MAX_PAGE: usize = 1_000;
/// So many tasks of each name and lane are read from a partition. Few partitions have more of those that are next.
const TASKS_OF_PARTITION: usize = 4;
/// The counts of a partition's ready tasks stay in memory if they have at most so many lanes.
const MAX_KEPT_LANES: usize = 64;
/// In ASCII, the colon follows the digits.
const AFTER_ALL_AGES: &str = ":";

pub(super) struct Jobs<'a> {
    cluster: &'a str,
    connection: &'a LazyConnection,
    cache: &'a ReadCache,
    ready: &'a Mutex<ReadyTasks>,
}

impl<'a> Jobs<'a> {
    pub(super) fn new(
        cluster: &'a str,
        connection: &'a LazyConnection,
        cache: &'a ReadCache,
        ready: &'a Mutex<ReadyTasks>,
    ) -> Self {
        Self { cluster, connection, cache, ready }
    }

    pub(super) async fn load(&self, actor: ActorKey, id: Option<MessageId>) -> Result<Option<WholeJob>> {
        if let Some(id) = id {
            return self.whole(JobId::new(actor, id)).await;
        }
        let query = JobQuery::OfActor(actor, Stage::Ordered);
        // A script must name the keys of the job. So it is looked up first, and may have left the order since.
        while let Some(entry) = self.search(&query, None, 1).await?.pop() {
            if let Some(job) = self.whole(self.job_of(&entry)?).await?.filter(|job| job.row.is_first) {
                return Ok(Some(job));
            }
            self.check_is_gone(&query, &entry).await?;
        }
        Ok(None)
    }

    pub(super) async fn find(
        &self,
        query: &JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        if let JobQuery::Ready(_) = query {
            let rows = self.rows(&self.search(query, None, most).await?).await?;
            return Ok(rows
                .into_iter()
                .flatten()
                .filter(|row| row.waits_for_worker() && row.due().is_some())
                .collect());
        }
        let (mut after, mut found) = (after.and_then(|row| place(query, &row)), Vec::new());
        // Jobs change between the two reads, and a short page would mark the end.
        while found.len() < most {
            let wanted = MAX_PAGE.min(most - found.len());
            let mut entries = self.search(query, after, wanted).await?;
            for (entry, row) in entries.iter().zip(self.rows(&entries).await?) {
                found.extend(row.filter(|row| still_fits(query, entry, row)));
            }
            if entries.len() < wanted {
                break;
            }
            after = entries.pop();
        }
        Ok(found)
    }

    pub(super) async fn entries(
        &self,
        id: &JobId,
        after: u64,
        most: usize,
    ) -> Result<Vec<(u64, StoredEntry)>> {
        let mut script =
            Script::new(self.cluster, Part::ReadEntries, job_format::own_keys(self.cluster, id).into());
        let after = format!("{:019}", after.min(i64::MAX.unsigned_abs()));
        script.arguments([after.into(), text(most.min(MAX_PAGE)), text(MAX_LIST_BYTES)]);
        let page = self.connection.read(vec![script.command()]).await?;
        let parse = |pair: &[&Bytes]| {
            Some((mail_format::parse(pair[0])?, job_format::parse_entry((*pair.get(1)?).clone())?))
        };
        let entries =
            self.connection.answers().strings(&page[0])?.chunks(2).map(parse).collect::<Option<_>>();
        entries.ok_or_else(|| self.unreadable(id.actor().partition()))
    }

    pub(super) async fn count(&self) -> Result<Vec<JobCount>> {
        let (mut counts, all) = (BTreeMap::new(), Vec::from_iter(0..PARTITIONS));
        let parse = |pair: &[&Bytes]| {
            let (class, actor_type) =
                std::str::from_utf8(pair[0]).ok()?.strip_prefix("c:")?.split_once(':')?;
            Some((
                unescape(actor_type, ':'),
                JobClass::named(class)?,
                mail_format::parse::<u64>(pair.get(1)?)?,
            ))
        };
        let parse_all = |partition, list: &RedisValue| {
            let values = self.connection.answers().strings(list)?;
            values.chunks(2).map(parse).collect::<Option<Vec<_>>>().ok_or_else(|| self.unreadable(partition))
        };
        let script = |partition| self.script(Part::CountJobs, partition, &[]);
        for (actor_type, class, count) in self.cache.read("counts", &all, script, parse_all).await?.concat() {
            *counts.entry((actor_type, class)).or_default() += count;
        }
        let count = |((actor_type, class), count): ((String, _), _)| JobCount {
            actor_type: actor_type.into(),
            class,
            count,
        };
        Ok(counts.into_iter().map(count).collect())
    }

    pub(super) async fn count_ready(&self, now: SystemTime) -> Result<Vec<ReadyCount>> {
        let count =
            |(Lane { name, queue, .. }, count, since)| ReadyCount { name: name.into(), queue, count, since };
        Ok(self.count_lanes(now).await?.into_iter().map(count).collect())
    }

    pub(super) async fn count_keys(&self, now: SystemTime, most: usize) -> Result<Vec<KeyCount>> {
        let count = |(Lane { name, fairness_key, .. }, count, since)| KeyCount {
            name: name.into(),
            fairness_key,
            count,
            since,
        };
        Ok(KeyCount::highest(self.count_lanes(now).await?.into_iter().map(count), most))
    }

    /// Returns the number of the due tasks of each partition and lane, and since when the oldest is ready.
    async fn count_lanes(&self, now: SystemTime) -> Result<Vec<(Lane, u64, Option<SystemTime>)>> {
        let parse = |[lane, count, since]: &[&Bytes; 3]| {
            let lane = Lane::parse(std::str::from_utf8(lane).ok()?)?;
            Some((lane, mail_format::parse(count)?, mail_format::parse(since).map(from_millis)))
        };
        let earliest = |partition| self.script(Part::FirstReady, partition, &[]);
        let is_due = |list: &RedisValue| {
            let times = self.connection.answers().strings(list)?;
            Ok(times.first().is_some_and(|time| mail_format::parse(time) <= Some(to_millis(now))))
        };
        let all = Vec::from_iter(0..PARTITIONS);
        let (partitions, now) =
            (self.cache.select("first ready", &all, earliest, is_due).await?, to_millis(now));
        let count = |partition| self.script(Part::CountReady, partition, &[text(now)]);
        let holds = |list: &RedisValue| match self.connection.answers().strings(list).as_deref() {
            Ok([counts @ .., asked, next_due]) => {
                counts.len() <= 3 * MAX_KEPT_LANES
                    && mail_format::parse(asked).is_some_and(|asked: i64| asked <= now)
                    && mail_format::parse(next_due).is_none_or(|due: i64| now < due)
            }
            _ => false,
        };
        let parse_all = |partition, list: &RedisValue| {
            let values = self.connection.answers().strings(list)?;
            let counts: Option<Vec<_>> = values.as_chunks().0.iter().map(parse).collect();
            counts.ok_or_else(|| self.unreadable(partition))
        };
        Ok(self
            .cache
            .read_while("ready", &partitions, count, holds, parse_all)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    /// Claims leave the entries `x:` alone, so that they cost no more. This removes those that it finds outdated.
    pub(super) async fn expiring(
        &self,
        partitions: &[u16],
        until: SystemTime,
        most: usize,
    ) -> Result<Vec<ExpiringJob>> {
        let mut partitions = self.cache.with_entries(JOB_INDEX, partitions, &expiring_by(until)).await?;
        loop {
            let firsts = self.expiry_entries(&partitions, until, 1).await?;
            partitions = firsts.into_iter().map(|(_, (partition, _))| partition).collect();
            if partitions.is_empty() {
                return Ok(Vec::new());
            }
            let earliest = &partitions[..partitions.len().min(most)];
            let (jobs, places): (Vec<_>, Vec<_>) =
                self.expiry_entries(earliest, until, most / earliest.len()).await?.into_iter().unzip();
            let (mut found, mut outdated) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
            for (job, (row, (partition, entry))) in
                jobs.into_iter().zip(self.rows(&places).await?.into_iter().zip(places))
            {
                if row.is_some_and(|row| row.may_expire()) {
                    found.push(job);
                } else {
                    outdated.entry(partition).or_default().push(text(entry));
                }
            }
            // Otherwise a job behind an outdated entry may be the earliest.
            if outdated.is_empty() {
                return Ok(found);
            }
            let removal = |(partition, entries): (u16, Vec<Bytes>)| {
                Script::on(self.cluster, Part::DropExpiries, partition, Table::Jobs)
                    .arguments(entries)
                    .command()
            };
            self.connection.read(outdated.into_iter().map(removal).collect()).await?;
        }
    }

    /// Returns the first entries `x:` of each partition up to a time, all in the order of their times.
    async fn expiry_entries(
        &self,
        partitions: &[u16],
        until: SystemTime,
        each: usize,
    ) -> Result<Vec<(ExpiringJob, Place)>> {
        let [start, end] = expiring_by(until);
        let read = |partition: &u16| {
            listing::between(&format::partition_key(self.cluster, *partition, JOB_INDEX), &start, &end, each)
        };
        let mut found = Vec::new();
        for some in partitions.chunks(MAX_READS) {
            let lists = self.connection.read(some.iter().map(read).collect()).await?;
            for (partition, list) in some.iter().zip(&lists) {
                for entry in self.connection.answers().strings(list)? {
                    let entry = String::from_utf8_lossy(entry).into_owned();
                    let job =
                        job_format::parse_expiry_entry(&entry).ok_or_else(|| self.unreadable(*partition))?;
                    found.push((job, (*partition, entry)));
                }
            }
        }
        found.sort_unstable();
        Ok(found)
    }

    /// Returns the next [places](place) of a query.
    async fn search(&self, query: &JobQuery, after: Option<Place>, most: usize) -> Result<Vec<Place>> {
        let (partitions, bounds) = match query {
            JobQuery::OfActor(actor, stage) => {
                let prefix = job_format::stage_prefix(actor, *stage);
                (&vec![actor.partition()], [format!("[{prefix}"), format!("({prefix}:")])
            }
            JobQuery::LastOfActor(actor, stage) => {
                let (partition, prefix) = (actor.partition(), job_format::stage_prefix(actor, *stage));
                let end = after.map_or_else(|| format!("{prefix}:"), |(_, entry)| entry);
                let index = format::partition_key(self.cluster, partition, JOB_INDEX);
                let list =
                    self.connection.read(vec![listing::last_between(&index, &prefix, &end, most)]).await?;
                let entries = self.connection.answers().strings(&list[0])?.into_iter();
                return Ok(entries
                    .map(|entry| (partition, String::from_utf8_lossy(entry).into_owned()))
                    .collect());
            }
            JobQuery::Delays(actor) => {
                let prefix = job_format::delay_prefix(actor);
                (&vec![actor.partition()], [format!("[{prefix}"), format!("({prefix}:")])
            }
            JobQuery::OfActors { actor_type, id_prefix } => {
                let prefix = match actor_type.is_empty() {
                    true => "a:".to_owned(),
                    false => format!("a:{}:{}", escape(actor_type, ':'), escape(id_prefix, ':')),
                };
                (
                    &Vec::from_iter(0..PARTITIONS),
                    [format!("[{prefix}"), format!("({}", end_of_prefix(&prefix))],
                )
            }
            JobQuery::Due { partitions, until, .. } if after.is_none() => {
                let bounds = mail_format::due_by(*until);
                (&self.cache.with_entries(JOB_INDEX, partitions, &bounds).await?, bounds)
            }
            JobQuery::Due { partitions, until, .. } => (partitions, mail_format::due_by(*until)),
            JobQuery::Ready(query) => return self.ready_tasks(query, most).await,
            JobQuery::Newest { class, actor_type } => {
                let class = job_format::class_name(*class, actor_type.as_deref());
                return self.newest(class, after, most).await;
            }
        };
        listing::find(self.connection, self.cluster, JOB_INDEX, partitions, bounds, after, most).await
    }

    async fn ready_tasks(&self, query: &ReadyQuery, most: usize) -> Result<Vec<Place>> {
        let (mut ready, answers) = (self.ready.lock().await, self.connection.answers());
        // In a Redis Cluster, a change may reach its shard after its hint.
        let is_calm = query.occasion == Occasion::CalmPoll && self.connection.cluster().is_none();
        let mut partitions = ready.partitions_to_read(&query.changed, is_calm, Instant::now());
        // A worker that expects tasks does not wait for the versions.
        let versions = match query.occasion {
            Occasion::News => HashMap::new(),
            Occasion::Poll | Occasion::CalmPoll => self.cache.versions().of(&partitions).await,
        };
        partitions.retain(|it| versions.get(it).is_none_or(|version| !ready.has_read(*it, *version)));
        for partitions in partitions.chunks(MAX_READS) {
            let first = |partition: &u16| {
                listing::first_of(&format::partition_key(self.cluster, *partition, JOB_INDEX), 'r')
            };
            let (mut with_tasks, others): (Vec<u16>, Vec<u16>) =
                partitions.iter().partition(|partition| ready.digest(**partition).is_some());
            if !others.is_empty() {
                let firsts = self.connection.read(others.iter().map(first).collect()).await?;
                for (partition, first) in others.into_iter().zip(firsts) {
                    with_tasks.extend(answers.strings(&first)?.first().map(|_| partition));
                }
            }
            if with_tasks.is_empty() {
                continue;
            }
            let script = |partition: &u16| {
                let arguments =
                    [text(TASKS_OF_PARTITION), text(ready.digest(*partition).unwrap_or_default())];
                Script::on(self.cluster, Part::ReadyTasks, *partition, Table::Jobs)
                    .arguments(arguments)
                    .command()
            };
            let lists = self.connection.read(with_tasks.iter().map(script).collect()).await?;
            for (partition, list) in with_tasks.into_iter().zip(lists) {
                let mut entries = answers
                    .strings(&list)?
                    .into_iter()
                    .map(|entry| String::from_utf8_lossy(entry).into_owned());
                if let Some(digest) = entries.next_back() {
                    ready.set(partition, entries.collect(), digest);
                }
            }
        }
        ready.note_read(versions);
        Ok(ready.take(query, most))
    }

    async fn newest(&self, class: String, after: Option<Place>, most: usize) -> Result<Vec<Place>> {
        if after.is_none() && most == 1 {
            return Ok(Vec::from_iter(self.newest_of_all(&class).await?));
        }
        let (before, mut found) =
            (after.map_or_else(|| AFTER_ALL_AGES.to_owned(), |(_, age)| age), Vec::<Place>::new());
        for partitions in Vec::from_iter(0..PARTITIONS).chunks(MAX_READS) {
            // Once the page is full, only what is newer than its last job counts.
            let oldest = found.get(most - 1).map_or("", |(_, age)| age);
            let arguments = [text(&class), text(&before), text(oldest), text(most)];
            let scripts = partitions.iter().map(|it| self.script(Part::NewestJobs, *it, &arguments));
            for (partition, list) in partitions.iter().zip(self.connection.read(scripts.collect()).await?) {
                let ages = self.connection.answers().strings(&list)?.into_iter();
                found.extend(ages.map(|age| (*partition, String::from_utf8_lossy(age).into_owned())));
            }
            found.sort_unstable_by(|(_, one), (_, other)| other.cmp(one));
            found.truncate(most);
        }
        Ok(found)
    }

    /// Silos ask for that job at intervals.
    async fn newest_of_all(&self, class: &str) -> Result<Option<Place>> {
        let arguments = [text(class), text(AFTER_ALL_AGES), Bytes::new(), text(1)];
        let script = |partition| self.script(Part::NewestJobs, partition, &arguments);
        let newest = |partition, list: &RedisValue| {
            let age = self.connection.answers().strings(list)?.into_iter().max();
            Ok(age.map(|age| (partition, String::from_utf8_lossy(age).into_owned())))
        };
        let (question, all) = (format!("newest {class}"), Vec::from_iter(0..PARTITIONS));
        let found = self.cache.read(&question, &all, script, newest).await?;
        Ok(found.into_iter().flatten().max_by(|(_, one), (_, other)| one.cmp(other)))
    }

    /// Fails if the index still begins with a job that is not first, as after a change by hand. Looking again would never end.
    async fn check_is_gone(&self, query: &JobQuery, entry: &Place) -> Result<()> {
        if self.search(query, None, 1).await?.first() == Some(entry) {
            Err(self.unreadable(entry.0))
        } else {
            Ok(())
        }
    }

    fn script(&self, part: Part, partition: u16, arguments: &[Bytes]) -> RedisCommand {
        Script::on(self.cluster, part, partition, Table::Jobs).arguments(arguments.to_vec()).command()
    }

    async fn whole(&self, id: JobId) -> Result<Option<WholeJob>> {
        let mut script = Script::on(self.cluster, Part::ReadJob, id.actor().partition(), Table::Jobs);
        script.job_keys(&id);
        let found =
            self.connection.read(vec![script.arguments([job_format::name(&id).into()]).command()]).await?;
        let answers = self.connection.answers();
        let Some([row, values]) = items(&found[0]) else { return Err(answers.unexpected()) };
        let Some([arguments, body, result]) = items(values) else { return Err(answers.unexpected()) };
        let value = |value| answers.string(value).map(|value| value.cloned().unwrap_or_default());
        let (arguments, body, result) = (value(arguments)?, value(body)?, value(result)?);
        Ok(self.row(id, row)?.map(|row| WholeJob { row, arguments, body, result }))
    }

    /// Reads the jobs of these places, if they still exist.
    async fn rows(&self, places: &[Place]) -> Result<Vec<Option<JobRow>>> {
        let ids = places.iter().map(|place| self.job_of(place)).collect::<Result<Vec<_>>>()?;
        let load = |id: &JobId| {
            let (load, name) =
                (RedisCommand::new("HMGET").arg(self.key(id.actor().partition())), job_format::name(id));
            load.arg(format!("h:{name}")).arg(format!("b:{name}")).arg(format!("s:{name}"))
        };
        let rows = self.connection.read(ids.iter().map(load).collect()).await?;
        ids.into_iter().zip(&rows).map(|(id, row)| self.row(id, row)).collect()
    }

    /// Reads the fields `h:`, `b:` and `s:`.
    fn row(&self, id: JobId, fields: &RedisValue) -> Result<Option<JobRow>> {
        let (answers, partition) = (self.connection.answers(), id.actor().partition());
        let Some([head, start, state]) = items(fields) else { return Err(answers.unexpected()) };
        let row = match (answers.string(head)?, answers.string(start)?, answers.string(state)?) {
            (None, None, None) => return Ok(None),
            (Some(head), Some(start), Some(state)) => {
                job_format::parse_row(id, head, start.clone(), state.clone())
            }
            _ => None,
        };
        row.map(Some).ok_or_else(|| self.unreadable(partition))
    }

    fn job_of(&self, (partition, entry): &Place) -> Result<JobId> {
        job_format::job_of(entry).ok_or_else(|| self.unreadable(*partition))
    }

    fn key(&self, partition: u16) -> String {
        format::partition_key(self.cluster, partition, JOBS)
    }

    fn unreadable(&self, partition: u16) -> Error {
        self.connection.unreadable("job", &self.key(partition))
    }
}

/// Returns the bounds of the entries `x:` up to a time.
fn expiring_by(until: SystemTime) -> [String; 2] {
    ["[x:".to_owned(), format!("(x:{:019};", to_millis(until))]
}

/// Where a job stands in the order of a query: its partition, and its entry of the index or the end of that.
type Place = (u16, String);

/// Returns `None` if the job is not in the query's part of the index.
fn place(query: &JobQuery, job: &JobCursor) -> Option<Place> {
    let entry = match query {
        JobQuery::OfActor(..) | JobQuery::LastOfActor(..) | JobQuery::OfActors { .. } => {
            job_format::stage_entry(job)
        }
        JobQuery::Delays(_) => job_format::delay_entry(job)?,
        JobQuery::Due { .. } => job_format::due_entry(job)?,
        JobQuery::Newest { .. } => job_format::age(job),
        JobQuery::Ready(_) => return None,
    };
    Some((job.id.actor().partition(), entry))
}

/// Returns true if a job that has changed since it was found at a place still belongs to the result.
fn still_fits(query: &JobQuery, found: &Place, row: &JobRow) -> bool {
    match query {
        // Such a list must not miss a job because that has just ended.
        JobQuery::OfActors { .. } => true,
        JobQuery::Newest { class, .. } if JobClass::all_of(row).all(|own| own != *class) => false,
        _ => place(query, &row.into()).as_ref() == Some(found),
    }
}
