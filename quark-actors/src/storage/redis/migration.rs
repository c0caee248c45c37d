//! Brings the keys of format 1 or 2 to format 3. Each step may be repeated, also beside workers that have completed all of them.
//!
//! A client of 0.6.0 or earlier checks the format only when it connects. So the keys that its scripts use first get other names, and a
//! text takes the place of each. Redis then ends those scripts with `WRONGTYPE`, before their first write.

use std::time::{Duration, Instant};

use quark_core::{RedisCommand, Result};

use super::checks::is_outage;
use super::format::{self, FORMAT, RECORD_INDEX, REMINDERS, conversion_key, partition_key, store_key};
use super::items::ITEMS;
use super::job_format::{JOB_INDEX, JOBS, own_keys};
use super::mail_format::{ANSWERS, MAIL, MAIL_INDEX, queue_entry};
use super::{Inner, listing};
use crate::storage::PARTITIONS;
use crate::storage::commit::TOMBSTONE_LIFETIME;
use crate::storage::jobs::{Conversion, JobId, NewBody};

/// The number of entries in one script, during which Redis serves nobody else.
const PAGE: usize = 1_000;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The former and the new name of the first key of each table.
const TABLES: [(&str, &str); 6] = [
    ("actors", RECORD_INDEX),
    ("rem", REMINDERS),
    ("mail", MAIL),
    ("answers", ANSWERS),
    ("items", ITEMS),
    ("jobs", JOBS),
];

/// KEYS are the store's key and the mark of its conversion.
const RAISE: &str = "
local id = redis.call('GET', KEYS[1]):match('^[12]( .*)')
if id then redis.call('SET', KEYS[2], '') redis.call('SET', KEYS[1], ARGV[1] .. id) end";

/// KEYS are pairs of a former and a new name. `GET` fails for a key that is no text yet.
const MOVE_TABLES: &str = "
for at = 1, #KEYS, 2 do
  if type(redis.pcall('GET', KEYS[at])) == 'table' then redis.call('RENAME', KEYS[at], KEYS[at + 1]) end
  redis.call('SET', KEYS[at], 'moved in format 3')
end";

/// The same for records. Their texts expire after ARGV[1] ms: by then every earlier worker has read the format, or its commits are late.
const MOVE_RECORDS: &str = "
for at = 1, #KEYS, 2 do
  if type(redis.pcall('GET', KEYS[at])) == 'table' and not redis.call('HGET', KEYS[at + 1], 'meta') then
    redis.call('RENAME', KEYS[at], KEYS[at + 1])
    redis.call('SET', KEYS[at], 'moved in format 3', 'PX', ARGV[1])
  end
end";

/// Takes entries `q:` and `t:`, and leaves each of their queues with the right entry `t:` alone. Releases before 0.2.0 wrote none, and
/// left stale ones beside later releases, which kept track of that in two fields.
const INDEX_QUEUES: &str = "
for _, entry in ipairs(ARGV) do
  local queue = entry:match('^q:(.*)') or entry:match('^t:%d+:(.*)')
  local due = (redis.call('HGET', KEYS[1], 'q:' .. queue) or ''):match('^%d+ %d+ %x+ %d+ (%d+) ')
  local timed = due and not queue:match('^[^:]*:[^:]*:aside$') and 't:' .. ('0'):rep(19 - #due) .. due .. ':' .. queue
  if timed then redis.call('ZADD', KEYS[2], '0', timed) end
  if entry:sub(1, 1) == 't' and entry ~= timed then redis.call('ZREM', KEYS[2], entry) end
end";
const DROP_FIELDS: &str = "redis.call('HDEL', KEYS[1], 'indexed', 'indexing')";

/// Takes entries `a:` and `r:`, and turns the rank in the head of a task, or in the entry, into a lane. After the five digits of its
/// priority, a rank may have three for each byte of the queue, of a line feed, and of the fairness key.
const UNPACK_RANKS: &str = "
local function lane(rank, job)
  local is_read, route = pcall(string.gsub, rank:sub(6), '...', string.char)
  if not is_read or #rank % 3 ~= 2 or route ~= '' and not route:match('^[^\\n]*\\n[^\\n]*$') then
    error('has a damaged rank for the job ' .. job .. ' in the key ' .. KEYS[1] .. '; correct it, or restore a backup', 0)
  end
  route = route:gsub('[%%: ]', function(sign) return ('%%%02X'):format(sign:byte()) end)
  return rank:sub(1, 5) .. ':' .. (route == '' and ':' or route:gsub('\\n', ':'))
end
local with_rank = '^(' .. ('%S+ '):rep(16) .. ')(%d+)$'
for _, entry in ipairs(ARGV) do
  local job = entry:match('^a:[^:]*:[^:]*:%a+:%d+:(.*)')
  if job then
    local head, rank = (redis.call('HGET', KEYS[1], 'h:' .. job) or ''):match(with_rank)
    if rank then redis.call('HSET', KEYS[1], 'h:' .. job, head .. lane(rank, job)) end
  else
    local name, rank, times, job = entry:match('^(r:[^:]*:)(%d+)(:%d+:%d+:)([^:]*:[^:]*:%x+)$')
    local unpacked = rank and name .. lane(rank, job) .. times .. job
    if rank and redis.call('ZREM', KEYS[2], entry) == 1 then redis.call('ZADD', KEYS[2], '0', unpacked) end
  end
end";

/// Takes entries `a:`, and gives each delayed job that has a time its entry `d:`.
const INDEX_DELAYS: &str = "
for _, entry in ipairs(ARGV) do
  local actor, number, job = entry:match('^a:([^:]*:[^:]*:)delayed:(%d+):(.*)')
  if job and redis.call('ZRANGEBYLEX', KEYS[2], '[' .. entry, '[' .. entry)[1] then
    local head = redis.call('HGET', KEYS[1], 'h:' .. job) or ''
    local verdict, was_claimed, wakes = head:match('^%S+ %S+ %S+ (%S+) %S+ %S+ %S+ %S+ (%S+) %S+ %S+ %S+ (%S+)')
    local due = verdict and (verdict ~= '-' and was_claimed == '0' and '0' or wakes:match('^%d+$'))
    if due then redis.call('ZADD', KEYS[2], '0', 'd:' .. actor .. ('0'):rep(19 - #due) .. due .. ':' .. number .. ':' .. job) end
  end
end";

/// ARGV are the entry of a queue in the hash, the id of a message, and its body.
const REPLACE_MESSAGE: &str = "
local field = 'b:' .. ((redis.call('HGET', KEYS[1], ARGV[1]) or ''):match('^%d+') or '') .. ARGV[2]
if redis.call('HEXISTS', KEYS[1], field) == 1 then redis.call('HSET', KEYS[1], field, ARGV[3]) end";

pub(super) async fn replace_bodies(store: &Inner, bodies: Vec<NewBody>) -> Result<()> {
    let command = |NewBody { actor, queue, id, body }| match queue {
        Some(queue) => {
            let mail = partition_key(&store.cluster, actor.partition(), MAIL);
            script(REPLACE_MESSAGE, &[mail], [queue_entry(&actor, &queue), id.to_string()]).arg(body)
        }
        None => RedisCommand::new("HSET")
            .arg(&own_keys(&store.cluster, &JobId::new(actor, id))[0])
            .arg("body")
            .arg(body),
    };
    if bodies.is_empty() { Ok(()) } else { store.write(bodies.into_iter().map(command).collect()).await }
}

/// Leaves a store alone whose update has ended.
pub(super) async fn run(store: &Inner) -> Result<()> {
    if store.conversion().await? == Conversion::Done {
        return Ok(());
    }
    let mut migration = Migration { store, reported: Instant::now() };
    migration.raise_format().await?;
    // Before the tables, because a commit writes its record first, and must not fail after that.
    match migration.move_records(TABLES[0].0).await {
        // The tables have been moved, and so this step has ended before.
        Err(error) if error.message().contains("WRONGTYPE") => {}
        moved => moved?,
    }
    migration.move_tables().await?;
    // Those that were created during the first pass.
    migration.move_records(RECORD_INDEX).await?;
    // Before the ranks, because a start that waits in an outbox has one.
    if let Some(relay) = &store.relay {
        relay.empty_all().await.map_err(|problem| store.checks.problem(&problem))?;
    }
    migration.index_queues().await?;
    migration.index_jobs().await
}

struct Migration<'a> {
    store: &'a Inner,
    reported: Instant,
}

impl Migration<'_> {
    async fn raise_format(&self) -> Result<()> {
        let (store, key) = (self.store, store_key(&self.store.cluster));
        // It changes nothing, and is the one command that the store needs at no other time.
        store.write(vec![RedisCommand::new("RENAME").arg(&key).arg(&key)]).await.map_err(|error| {
            let problem = format!(
                "cannot be updated to format {FORMAT} without the command RENAME; allow it with +rename, and start this worker again"
            );
            if !is_outage(&error) && error.message().to_lowercase().contains("rename") { store.checks.problem(&problem) } else { error }
        })?;
        store.write(vec![script(RAISE, &[key, conversion_key(&store.cluster)], [FORMAT.to_string()])]).await
    }

    async fn move_tables(&self) -> Result<()> {
        let names = TABLES.into_iter().flat_map(<[&str; 2]>::from);
        let keys =
            |partition| names.clone().map(move |name| partition_key(&self.store.cluster, partition, name));
        let keys: Vec<_> = (0..PARTITIONS).flat_map(keys).collect();
        // Only in a Redis Cluster does no commit span partitions. Elsewhere it must find all of them moved, or none.
        let at_once = if self.store.relay.is_some() { 2 * TABLES.len() } else { keys.len() };
        self.store.write(keys.chunks(at_once).map(|keys| script(MOVE_TABLES, keys, [])).collect()).await
    }

    async fn move_records(&mut self, index: &str) -> Result<()> {
        let cluster = &self.store.cluster;
        self.walk("states", index, None, |partition, names| {
            let keys = |name: String| {
                let (former, new) = (format!("state:{name}"), format!("{}:{name}", format::RECORD));
                [former, new].map(|key| partition_key(cluster, partition, &key))
            };
            let keys: Vec<_> = names.into_iter().flat_map(keys).collect();
            script(MOVE_RECORDS, &keys, [TOMBSTONE_LIFETIME.as_millis().to_string()])
        })
        .await
    }

    async fn index_queues(&mut self) -> Result<()> {
        let store = self.store;
        let keys = |partition| [MAIL, MAIL_INDEX].map(|name| partition_key(&store.cluster, partition, name));
        for word in ["t", "q"] {
            let index = |partition, entries| script(INDEX_QUEUES, &keys(partition), entries);
            self.walk("queues", MAIL_INDEX, Some(word), index).await?;
        }
        store
            .write((0..PARTITIONS).map(|partition| script(DROP_FIELDS, &keys(partition), [])).collect())
            .await
    }

    async fn index_jobs(&mut self) -> Result<()> {
        let cluster = &self.store.cluster;
        let keys = |partition| [JOBS, JOB_INDEX].map(|name| partition_key(cluster, partition, name));
        let of_jobs = [UNPACK_RANKS, INDEX_DELAYS].concat();
        for (rows, word, code) in [("jobs", "a", &*of_jobs), ("tasks that wait", "r", UNPACK_RANKS)] {
            let index = |partition, entries| script(code, &keys(partition), entries);
            self.walk(rows, JOB_INDEX, Some(word), index).await?;
        }
        Ok(())
    }

    /// Runs a command for each page of the entries that [begin with a word](listing::bounds), in the sorted set `index` of each partition.
    async fn walk(
        &mut self,
        rows: &str,
        index: &str,
        word: Option<&str>,
        command: impl Fn(u16, Vec<String>) -> RedisCommand,
    ) -> Result<()> {
        let (store, all, mut after) = (self.store, Vec::from_iter(0..PARTITIONS), None);
        loop {
            let mut page =
                listing::find(&store.reads, &store.cluster, index, &all, listing::bounds(word), after, PAGE)
                    .await?;
            let commands = page.chunk_by(|one, other| one.0 == other.0).map(|entries| {
                command(entries[0].0, entries.iter().map(|(_, entry)| entry.clone()).collect())
            });
            store.write(commands.collect()).await?;
            if page.len() < PAGE {
                return Ok(());
            }
            if self.reported.elapsed() >= REPORT_INTERVAL {
                let percent = 100 * u32::from(page[0].0) / u32::from(PARTITIONS);
                tracing::warn!(target: quark_core::HANDLER, rows, percent, "the store is being updated to format {FORMAT}; the worker starts after that");
                self.reported = Instant::now();
            }
            after = page.pop();
        }
    }
}

fn script(code: &str, keys: &[String], arguments: impl IntoIterator<Item = String>) -> RedisCommand {
    let command = RedisCommand::new("EVAL").arg(code).arg(keys.len().to_string());
    arguments.into_iter().fold(keys.iter().fold(command, RedisCommand::arg), RedisCommand::arg)
}
