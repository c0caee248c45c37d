//! Paged listing of records, ordered by partition and then by index entry.

use quark_core::{RedisCommand, RedisValue, Result};

use super::{Inner, keys_and_records};
use crate::storage::{ActorKey, MAX_LIST_BYTES, Record, names};

/// The maximum number of partitions that one pipeline searches.
const MAX_PARTITIONS: u16 = 64;
/// The maximum number of records that one pipeline reads.
const MAX_RECORDS: usize = 64;

impl Inner {
    pub(super) async fn list(
        &self,
        actor_type: Option<&str>,
        after: Option<&ActorKey>,
        most: usize,
    ) -> Result<Vec<(ActorKey, Record)>> {
        let mut after = after.map(|actor| (actor.partition(), keys_and_records::index_entry(actor)));
        loop {
            let names = self.find("actors", actor_type, after, most).await?;
            let Some(last) = names.last().cloned() else { return Ok(Vec::new()) };
            let actors = names.iter().filter_map(|(partition, name)| {
                // An entry in the wrong partition would restart the listing.
                let actor = keys_and_records::parse_index_entry(name.as_bytes());
                actor.filter(|actor| actor.partition() == *partition)
            });
            let records = self.read_records(&actors.collect::<Vec<_>>()).await?;
            if !records.is_empty() {
                return Ok(records);
            }
            // These records were deleted manually, leaving stale index entries.
            after = Some(last);
        }
    }

    /// Scans the sorted set `index` of each partition, starting after `after`. Returns up to `most` entries with their
    /// partitions, filtered by `actor_type` if given.
    pub(super) async fn find(
        &self,
        index: &str,
        actor_type: Option<&str>,
        after: Option<(u16, String)>,
        most: usize,
    ) -> Result<Vec<(u16, String)>> {
        // The entries of a type begin with its name and a colon. In ASCII, `;` follows `:`.
        let name = actor_type.map(|actor_type| names::escape(actor_type, ':'));
        let (start, end) = match &name {
            Some(name) => (format!("[{name}:"), format!("({name};")),
            None => ("-".to_owned(), "+".to_owned()),
        };
        let mut first = after.as_ref().map_or(0, |(partition, _)| *partition);
        let mut after = after.map(|(_, name)| name).filter(|after| start[1..] <= **after);
        let mut found = Vec::new();
        // Start with few partitions, since one may fill the page; then grow the batch, since many may be empty.
        let mut count = 1;
        while found.len() < most && first < names::PARTITIONS {
            let partitions = first..(first + count).min(names::PARTITIONS);
            let search = |partition| {
                let after = after.as_ref().filter(|_| partition == first);
                let start = after.map_or(start.clone(), |after| format!("({after}"));
                let key = keys_and_records::partition_key(&self.cluster, partition, index);
                let command = RedisCommand::new("ZRANGEBYLEX").arg(key).arg(start).arg(&end);
                command.arg("LIMIT").arg("0").arg((most - found.len()).to_string())
            };
            let lists = self.read(|| partitions.clone().map(search).collect()).await?;
            for (partition, list) in partitions.clone().zip(&lists) {
                let names = entries(list).map(|name| String::from_utf8_lossy(name).into_owned());
                found.extend(names.map(|name| (partition, name)));
            }
            (first, after, count) = (partitions.end, None, (count * 2).min(MAX_PARTITIONS));
        }
        found.truncate(most);
        Ok(found)
    }

    /// Reads the records of these actors, in order, until their size reaches [`MAX_LIST_BYTES`].
    async fn read_records(&self, actors: &[ActorKey]) -> Result<Vec<(ActorKey, Record)>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for actors in actors.chunks(MAX_RECORDS) {
            if bytes >= MAX_LIST_BYTES {
                break;
            }
            let values = self.read(|| actors.iter().map(|actor| self.load_command(actor)).collect()).await?;
            for (actor, value) in actors.iter().zip(&values) {
                if let Some(record) = self.record(actor, value)? {
                    bytes += record.data.len();
                    records.push((actor.clone(), record));
                }
            }
        }
        Ok(records)
    }
}

/// Iterates over the strings in a list.
pub(super) fn entries(list: &RedisValue) -> impl Iterator<Item = &[u8]> {
    let entries = if let RedisValue::List(entries) = list { &entries[..] } else { &[] };
    entries.iter().filter_map(|entry| match entry {
        RedisValue::Bytes(entry) => Some(&entry[..]),
        _ => None,
    })
}
