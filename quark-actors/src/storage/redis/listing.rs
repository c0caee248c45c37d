//! Paged listing of an index, ordered by partition and then by entry.

use quark_core::{RedisCommand, RedisValue, Result};

use super::connection::LazyConnection;
use super::format;
use crate::storage::names;

/// The maximum number of partitions that one pipeline searches.
const MAX_PARTITIONS: usize = 64;

/// Returns the bounds of the entries that have this word, such as a type, before their first colon; of all without one.
pub(super) fn bounds(word: Option<&str>) -> [String; 2] {
    // In ASCII, `;` follows `:`.
    match word.map(|word| names::escape(word, ':')) {
        Some(word) => [format!("[{word}:"), format!("({word};")],
        None => ["-".to_owned(), "+".to_owned()],
    }
}

/// Scans the sorted set `index` of each of these ascending partitions within two bounds, starting after `after`. Returns up to `most`
/// entries with their partitions.
pub(super) async fn find(
    connection: &LazyConnection,
    cluster: &str,
    index: &str,
    partitions: &[u16],
    [start, end]: [String; 2],
    after: Option<(u16, String)>,
    most: usize,
) -> Result<Vec<(u16, String)>> {
    let first = after.as_ref().map_or(0, |(partition, _)| *partition);
    let mut left = &partitions[partitions.partition_point(|partition| *partition < first)..];
    let after = after.map(|(_, name)| name).filter(|after| start[1..] <= **after);
    let mut found = Vec::new();
    // Start with few partitions, since one may fill the page; then grow the batch, since many may be empty.
    let mut count = 1;
    while found.len() < most && !left.is_empty() {
        let partitions;
        (partitions, left) = left.split_at(count.min(left.len()));
        let search = |partition: &u16| {
            let after = after.as_ref().filter(|_| *partition == first);
            let start = after.map_or(start.clone(), |after| format!("({after}"));
            let key = format::partition_key(cluster, *partition, index);
            between(&key, &start, &end, most - found.len())
        };
        let lists = connection.read(partitions.iter().map(search).collect()).await?;
        for (partition, list) in partitions.iter().zip(&lists) {
            let names = connection
                .answers()
                .strings(list)?
                .into_iter()
                .map(|name| String::from_utf8_lossy(name).into_owned());
            found.extend(names.map(|name| (*partition, name)));
        }
        count = (count * 2).min(MAX_PARTITIONS);
    }
    found.truncate(most);
    Ok(found)
}

/// Returns the command that reads the first entry of an index which begins with this letter and a colon. It costs much less than
/// a script.
pub(super) fn first_of(index: &str, letter: char) -> RedisCommand {
    between(index, &format!("({letter}:"), &format!("({letter};"), 1)
}

/// Returns the command that reads the first entries of an index within these bounds.
pub(super) fn between(index: &str, start: &str, end: &str, most: usize) -> RedisCommand {
    let command = RedisCommand::new("ZRANGEBYLEX").arg(index).arg(start).arg(end);
    command.arg("LIMIT").arg("0").arg(limit(most).to_string())
}

/// Returns the command that reads an index backwards, from before `end` down to `start`.
pub(super) fn last_between(index: &str, start: &str, end: &str, most: usize) -> RedisCommand {
    let command = RedisCommand::new("ZRANGE").arg(index).arg(format!("({end}")).arg(format!("[{start}"));
    command.arg("BYLEX").arg("REV").arg("LIMIT").arg("0").arg(limit(most).to_string())
}

/// Returns a count that Redis and Lua take for what it is.
pub(super) fn limit(count: usize) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}

/// Returns the values in a list.
pub(super) fn items(list: &RedisValue) -> Option<&[RedisValue]> {
    if let RedisValue::List(items) = list { Some(items) } else { None }
}
