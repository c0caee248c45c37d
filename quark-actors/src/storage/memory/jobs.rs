//! The jobs and entries of the store in memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::Text;

use crate::storage::jobs::{
    Demand, Due, EntryKey, ExpiringJob, JobClass, JobCount, JobCursor, JobId, JobQuery, JobRow, JobTables,
    KeyCount, Lane, NewJob, ReadyCount, RoutedIndex, Stage, StoredEntry, WholeJob, ready_tasks,
};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, to_millis};

#[derive(Default)]
pub(super) struct Jobs {
    jobs: HashMap<JobId, Job>,
    by_number: BTreeMap<(ActorKey, Stage, u64), JobId>,
    /// The delayed jobs, by actor, time and number.
    by_delay: BTreeMap<(ActorKey, SystemTime, u64), JobId>,
    /// By partition, time and number.
    by_due: BTreeMap<(u16, SystemTime, u64), (JobId, Stage)>,
    /// The tasks that wait for a worker, and are not routed: by name, priority, due time and number.
    ready: BTreeMap<(Text, i16, i64, u64), JobId>,
    /// Those that are routed. One that names a queue is also in the lane of all named queues.
    routed: BTreeMap<RoutedKey, JobId>,
    with_undos: BTreeSet<JobId>,
    expiring: BTreeSet<ExpiringJob>,
    /// Numbers the jobs and the entries.
    counter: u64,
}

/// The name, queue, priority, due time, fairness key and number of a routed task that waits for a worker.
type RoutedKey = (Text, Option<Text>, i16, i64, Text, u64);

struct Job {
    whole: WholeJob,
    entries: BTreeMap<u64, StoredEntry>,
    positions: HashMap<EntryKey, u64>,
    expires: Option<SystemTime>,
}

fn expiry_key(Job { whole: WholeJob { row, .. }, expires, .. }: &Job) -> Option<ExpiringJob> {
    expires.filter(|_| row.may_expire()).map(|time| ExpiringJob { time, id: row.id.clone() })
}

fn number_key(row: &JobRow) -> (ActorKey, Stage, u64) {
    (row.id.actor().clone(), row.state.stage(), row.number)
}

fn delay_key(row: &JobRow) -> Option<(ActorKey, SystemTime, u64)> {
    let due = row.due().filter(|_| row.state.stage() == Stage::Delayed)?;
    Some((row.id.actor().clone(), due, row.number))
}

fn due_key(row: &JobRow) -> Option<(u16, SystemTime, u64)> {
    Some((row.id.actor().partition(), row.due_for_scanner()?, row.number))
}

fn ready_key(row: &JobRow) -> Option<(Text, i16, i64, u64)> {
    let due = row.due().filter(|_| row.waits_for_worker() && !row.start.is_routed())?;
    Some((row.id.actor().actor_type.clone(), row.start.priority, to_millis(due), row.number))
}

fn routed_keys(row: &JobRow) -> Vec<RoutedKey> {
    let (start, name) = (&row.start, &row.id.actor().actor_type);
    let Some(due) = row.due().filter(|_| row.waits_for_worker() && start.is_routed()) else {
        return Vec::new();
    };
    let queues = [Some(start.queue.as_str())].into_iter().chain((!start.queue.is_empty()).then_some(None));
    let lanes = queues.map(|queue| Lane { name, queue, priority: start.priority });
    lanes.map(|lane| in_lane(lane, to_millis(due), start.fairness_key.clone(), row.number)).collect()
}

fn in_lane(lane: Lane<'_>, due: i64, key: Text, number: u64) -> RoutedKey {
    (lane.name.clone(), lane.queue.map(Text::from), lane.priority, due, key, number)
}

impl Jobs {
    pub(super) fn load(&self, actor: ActorKey, id: Option<MessageId>) -> Option<WholeJob> {
        let id = match id {
            Some(id) => JobId::new(actor, id),
            None => self.of_actor(&actor, Stage::Ordered, 0).next()?.id.clone(),
        };
        self.jobs.get(&id).map(|job| job.whole.clone())
    }

    pub(super) fn find(&self, query: &JobQuery, after: Option<&JobCursor>, most: usize) -> Vec<JobRow> {
        match query {
            JobQuery::OfActor(actor, stage) => {
                let first = after.map_or(0, |after| after.number + 1);
                self.of_actor(actor, *stage, first).take(most).cloned().collect()
            }
            JobQuery::LastOfActor(actor, stage) => {
                let place = |number| (actor.clone(), *stage, number);
                let ids = self.by_number.range(place(0)..place(after.map_or(u64::MAX, |after| after.number)));
                ids.rev().take(most).map(|(_, id)| self.jobs[id].whole.row.clone()).collect()
            }
            JobQuery::Delays(actor) => {
                let due = after.and_then(|after| after.due).unwrap_or(SystemTime::UNIX_EPOCH);
                let later =
                    self.by_delay.range((actor.clone(), due, after.map_or(0, |after| after.number + 1))..);
                let own = later.take_while(|((of, ..), _)| of == actor);
                own.take(most).map(|(_, id)| self.jobs[id].whole.row.clone()).collect()
            }
            JobQuery::OfActors { actor_type, id_prefix } => {
                let first = match after {
                    Some(after) => (after.id.actor().clone(), after.stage, after.number + 1),
                    None => (ActorKey::new(actor_type.clone(), id_prefix.clone()), Stage::Delayed, 0),
                };
                let is_wanted = |id: &&JobId| {
                    let actor = id.actor();
                    actor_type.is_empty()
                        || actor.actor_type == *actor_type && actor.actor_id.starts_with(&**id_prefix)
                };
                let ids = self.by_number.range(first..).map(|(_, id)| id).take_while(is_wanted);
                ids.take(most).map(|id| self.jobs[id].whole.row.clone()).collect()
            }
            JobQuery::Due { partitions, until, ended_until } => {
                let of_partition = |partition: &u16| {
                    self.by_due
                        .range((*partition, SystemTime::UNIX_EPOCH, 0)..=(*partition, *until, u64::MAX))
                };
                let after =
                    after.and_then(|after| Some((after.id.actor().partition(), after.due?, after.number)));
                let due = partitions.iter().flat_map(of_partition).filter(|(key, _)| Some(**key) > after);
                let due = due.filter(|((_, time, _), (_, stage))| {
                    *stage != Stage::Ended || ended_until.is_none_or(|latest| *time <= latest)
                });
                due.take(most).map(|(_, (id, _))| self.jobs[id].whole.row.clone()).collect()
            }
            JobQuery::Ready(query) => {
                let tasks = |demand| {
                    let Ok(routed) = self.routed_tasks(query, demand, most);
                    self.ready(demand, query.now, most).into_iter().chain(routed)
                };
                query.demands.iter().flat_map(tasks).collect()
            }
            // Only people ask this, and the stores of tests are small.
            JobQuery::Newest { class, actor_type } => {
                let age = |row: &JobRow| Reverse((row.since(), row.number));
                let is_wanted = |row: &&JobRow| {
                    JobClass::all_of(row).any(|own| own == *class)
                        && actor_type.as_ref().is_none_or(|wanted| *wanted == row.id.actor().actor_type)
                        && Some(age(row)) > after.map(|after| Reverse((after.since, after.number)))
                };
                let mut found: Vec<_> = self.rows().filter(is_wanted).collect();
                found.sort_by_key(|row| age(row));
                found.into_iter().take(most).cloned().collect()
            }
        }
    }

    pub(super) fn entries(&self, id: &JobId, after: u64, most: usize) -> Vec<(u64, StoredEntry)> {
        let later =
            self.jobs.get(id).into_iter().flat_map(|job| job.entries.range(after.saturating_add(1)..));
        later.take(most).map(|(position, entry)| (*position, entry.clone())).collect()
    }

    pub(super) fn count(&self) -> Vec<JobCount> {
        let mut counts = BTreeMap::new();
        for row in self.rows() {
            for class in JobClass::all_of(row) {
                *counts.entry((row.id.actor().actor_type.clone(), class)).or_default() += 1;
            }
        }
        counts.into_iter().map(|((actor_type, class), count)| JobCount { actor_type, class, count }).collect()
    }

    pub(super) fn count_ready(&self, now: SystemTime) -> Vec<ReadyCount> {
        let routed = self.routed.iter().filter(|((_, queue, ..), _)| queue.is_some()).map(|(_, id)| id);
        let waiting = self.ready.values().chain(routed).map(|id| &self.jobs[id].whole.row);
        let due = waiting.filter(|row| row.due().is_some_and(|due| to_millis(due) <= to_millis(now)));
        let count = |row: &JobRow| ReadyCount {
            name: row.id.actor().actor_type.clone(),
            queue: row.start.queue.clone(),
            count: 1,
            since: row.ready_since(),
        };
        due.map(count).collect()
    }

    pub(super) fn expiring(&self, partitions: &[u16], until: SystemTime, most: usize) -> Vec<ExpiringJob> {
        let due = self.expiring.iter().take_while(|job| job.time <= until);
        due.filter(|job| partitions.contains(&job.id.actor().partition())).take(most).cloned().collect()
    }

    pub(super) fn count_keys(&self, now: SystemTime, most: usize) -> Vec<KeyCount> {
        let routed = self.routed.iter().filter(|((_, queue, ..), _)| queue.is_some());
        let waiting = routed.map(|(_, id)| &self.jobs[id].whole.row);
        let due = waiting.filter(|row| row.due().is_some_and(|due| to_millis(due) <= to_millis(now)));
        let count = |row: &JobRow| KeyCount {
            name: row.id.actor().actor_type.clone(),
            fairness_key: row.start.fairness_key.clone(),
            count: 1,
            since: row.ready_since(),
        };
        KeyCount::highest(due.map(count), most)
    }

    fn ready(&self, demand: &Demand, now: SystemTime, most: usize) -> Vec<JobRow> {
        let name = &demand.name;
        let between = |(low, from), (high, to)| {
            self.ready.range((name.clone(), low, from, 0)..=(name.clone(), high, to, u64::MAX))
        };
        let highest = |limit| Ok(between((i16::MIN, 0), (limit, i64::MAX)).next_back().map(|(key, _)| key.1));
        let read = |priority, (from, to), most| {
            let ids = between((priority, from), (priority, to)).take(most);
            Ok::<_, Infallible>(ids.map(|(_, id)| self.jobs[id].whole.row.clone()).collect())
        };
        let Ok(found) = ready_tasks(now, demand, most, highest, read);
        found
    }

    /// Iterates over the routed tasks from one place in the index to before another.
    fn routed_between(&self, from: RoutedKey, to: RoutedKey) -> impl Iterator<Item = &JobRow> {
        let ids = self.routed.range(from..).take_while(move |(key, _)| **key < to);
        ids.map(|(_, id)| &self.jobs[id].whole.row)
    }

    /// Iterates over the due tasks of a lane from a key on, in the order of the index.
    fn due_from(&self, lane: Lane<'_>, due: Due, key: &str) -> impl Iterator<Item = &JobRow> {
        let (key, times) = (Text::from(key), if let Due::Until(now) = due { (1, now) } else { (0, 0) });
        let (from, to) =
            (in_lane(lane, times.0, key.clone(), 0), in_lane(lane, times.1 + 1, Text::default(), 0));
        self.routed_between(from, to).filter(move |task| task.start.fairness_key >= key)
    }

    fn rows(&self) -> impl Iterator<Item = &JobRow> {
        self.jobs.values().map(|job| &job.whole.row)
    }

    fn of_actor(&self, actor: &ActorKey, stage: Stage, first: u64) -> impl Iterator<Item = &JobRow> {
        let numbers = (actor.clone(), stage, first)..=(actor.clone(), stage, u64::MAX);
        self.by_number.range(numbers).map(|(_, id)| &self.jobs[id].whole.row)
    }

    fn put(&mut self, job: Job) {
        let row = &job.whole.row;
        self.by_number.insert(number_key(row), row.id.clone());
        self.by_delay.extend(delay_key(row).map(|key| (key, row.id.clone())));
        self.by_due.extend(due_key(row).map(|key| (key, (row.id.clone(), row.state.stage()))));
        self.ready.extend(ready_key(row).map(|key| (key, row.id.clone())));
        self.routed.extend(routed_keys(row).into_iter().map(|key| (key, row.id.clone())));
        self.expiring.extend(expiry_key(&job));
        if row.state.has_undos && !row.state.status.has_ended() {
            self.with_undos.insert(row.id.clone());
        }
        self.jobs.insert(row.id.clone(), job);
    }

    fn take(&mut self, id: &JobId) -> Option<Job> {
        let job = self.jobs.remove(id)?;
        self.by_number.remove(&number_key(&job.whole.row));
        if let Some(key) = delay_key(&job.whole.row) {
            self.by_delay.remove(&key);
        }
        if let Some(key) = due_key(&job.whole.row) {
            self.by_due.remove(&key);
        }
        if let Some(key) = ready_key(&job.whole.row) {
            self.ready.remove(&key);
        }
        for key in routed_keys(&job.whole.row) {
            self.routed.remove(&key);
        }
        if let Some(key) = expiry_key(&job) {
            self.expiring.remove(&key);
        }
        self.with_undos.remove(id);
        Some(job)
    }
}

impl RoutedIndex for Jobs {
    type Error = Infallible;

    fn highest(&self, lane: Lane<'_>) -> Result<Option<i16>, Infallible> {
        let from = in_lane(Lane { priority: i16::MIN, ..lane }, 0, Text::default(), 0);
        Ok(self
            .routed
            .range(from..in_lane(lane, i64::MAX, Text::default(), 0))
            .next_back()
            .map(|(key, _)| key.2))
    }

    fn timed(&self, lane: Lane<'_>, (from, to): (i64, i64), most: usize) -> Result<Vec<JobRow>, Infallible> {
        let [from, to] = [from, to.saturating_add(1)].map(|due| in_lane(lane, due, Text::default(), 0));
        Ok(self.routed_between(from, to).take(most).cloned().collect())
    }

    fn first_from(&self, lane: Lane<'_>, due: Due, key: &str) -> Result<Option<JobRow>, Infallible> {
        let mut tasks = self.due_from(lane, due, key);
        Ok(match due {
            Due::AtOnce => tasks.next().cloned(),
            Due::Until(_) => tasks.min_by_key(|task| &task.start.fairness_key).cloned(),
        })
    }

    fn of_key(
        &self,
        lane: Lane<'_>,
        due: Due,
        key: &Text,
        skipped: usize,
        most: usize,
    ) -> Result<Vec<JobRow>, Infallible> {
        let has_key = |task: &&JobRow| task.start.fairness_key == *key;
        let tasks =
            self.due_from(lane, due, key).take_while(|task| matches!(due, Due::Until(_)) || has_key(task));
        Ok(tasks.filter(has_key).skip(skipped).take(most).cloned().collect())
    }
}

impl JobTables for Jobs {
    type Error = Infallible;

    fn row(&self, id: &JobId) -> Result<Option<JobRow>, Infallible> {
        Ok(self.jobs.get(id).map(|job| job.whole.row.clone()))
    }

    fn front(&self, actor: &ActorKey) -> Result<Option<JobRow>, Infallible> {
        Ok(self.of_actor(actor, Stage::Ordered, 0).next().cloned())
    }

    fn has_undos(&self, actor: &ActorKey) -> Result<bool, Infallible> {
        let next = self.with_undos.range(JobId::new(actor.clone(), MessageId(0))..).next();
        Ok(next.is_some_and(|id| id.actor() == actor))
    }

    fn has_any_after(&self, actor: &ActorKey, number: u64) -> Result<bool, Infallible> {
        Ok(Stage::OPEN.into_iter().any(|stage| self.of_actor(actor, stage, number + 1).next().is_some()))
    }

    fn next_number(&mut self, _: &ActorKey) -> Result<u64, Infallible> {
        self.counter += 1;
        Ok(self.counter)
    }

    fn insert(&mut self, row: JobRow, job: &NewJob) -> Result<(), Infallible> {
        let (arguments, body) = (job.arguments.clone(), job.body.clone());
        let whole = WholeJob { row, arguments, body, result: Bytes::new() };
        self.put(Job { whole, entries: BTreeMap::new(), positions: HashMap::new(), expires: job.expires() });
        Ok(())
    }

    fn update(&mut self, row: JobRow, result: Option<&Bytes>) -> Result<(), Infallible> {
        if let Some(mut job) = self.take(&row.id) {
            job.whole.row = row;
            job.whole.result = result.unwrap_or(&job.whole.result).clone();
            self.put(job);
        }
        Ok(())
    }

    fn set_arguments(&mut self, id: &JobId, arguments: &Bytes) -> Result<(), Infallible> {
        if let Some(job) = self.jobs.get_mut(id) {
            job.whole.arguments = arguments.clone();
        }
        Ok(())
    }

    fn set_expiry(&mut self, id: &JobId, time: Option<SystemTime>) -> Result<(), Infallible> {
        if let Some(job) = self.take(id) {
            self.put(Job { expires: time, ..job });
        }
        Ok(())
    }

    fn delete(&mut self, id: &JobId) -> Result<(), Infallible> {
        self.take(id);
        Ok(())
    }

    fn entry_number(&self, id: &JobId, key: &EntryKey) -> Result<Option<u32>, Infallible> {
        Ok(self.jobs.get(id).and_then(|job| Some(job.entries[job.positions.get(key)?].number)))
    }

    fn put_entry(&mut self, id: &JobId, entry: &StoredEntry) -> Result<(), Infallible> {
        self.delete_entry(id, &entry.key)?;
        self.counter += 1;
        if let Some(job) = self.jobs.get_mut(id) {
            job.positions.insert(entry.key.clone(), self.counter);
            job.entries.insert(self.counter, entry.clone());
        }
        Ok(())
    }

    fn delete_entry(&mut self, id: &JobId, key: &EntryKey) -> Result<(), Infallible> {
        if let Some(job) = self.jobs.get_mut(id)
            && let Some(position) = job.positions.remove(key)
        {
            job.entries.remove(&position);
        }
        Ok(())
    }
}
