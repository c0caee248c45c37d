//! The keys in Redis and the record format. Frozen: records of every release stay readable.
//!
//! ```text
//! <cluster>:store                  "<format> <id of the store>"
//! <cluster>:{1a3}:state:Cart:ann   hash: meta "<tag> <encoding> <schema> <written ms> <silo>", data
//! <cluster>:{1a3}:actors           sorted set: "Cart:ann" with the score 0, for lists
//! <cluster>:{1a3}:due              sorted set: "Cart:ann:close" with the time in ms of that reminder, unless it was set aside
//! <cluster>:{1a3}:rem              hash: "Cart:ann:close" to "<time ms> <interval ms> <crashes> <encoding> <method> <problem>",
//!                                  a line feed and the arguments
//! <cluster>:{1a3}:reminders        sorted set: "Cart:ann:close" with the score 0, for lists and deletions
//! ```
//!
//! `1a3` is the partition of the actor. The braces make it the hash tag in a Redis Cluster.

use bytes::Bytes;

use crate::storage::{ActorKey, Record, Tag, from_millis, names, to_millis};

/// The format of the keys and records. A newer format is refused.
pub(super) const FORMAT: u32 = 1;

pub(super) fn store_key(cluster: &str) -> String {
    format!("{cluster}:store")
}

pub(super) fn record_key(cluster: &str, actor: &ActorKey) -> String {
    format!("{cluster}:{{{:03x}}}:state:{}", names::partition(actor), index_entry(actor))
}

/// Returns a key of a partition: `actors`, `due`, `rem` or `reminders`.
pub(super) fn partition_key(cluster: &str, partition: u16, name: &str) -> String {
    format!("{cluster}:{{{partition:03x}}}:{name}")
}

pub(super) fn index_entry(actor: &ActorKey) -> String {
    format!("{}:{}", names::escape(&actor.actor_type, ':'), actor.actor_id)
}

pub(super) fn parse_index_entry(entry: &[u8]) -> Option<ActorKey> {
    let (actor_type, actor_id) = std::str::from_utf8(entry).ok()?.split_once(':')?;
    Some(ActorKey::new(names::unescape(actor_type, ':'), actor_id))
}

pub(super) fn meta(record: &Record) -> String {
    let Record { tag, encoding, schema, written, silo, .. } = record;
    format!("{} {} {schema} {} {silo}", tag.0, names::escape(encoding, ' '), to_millis(*written))
}

pub(super) fn parse_record(meta: &[u8], data: Bytes) -> Option<Record> {
    let mut fields = std::str::from_utf8(meta).ok()?.splitn(5, ' ');
    Some(Record {
        tag: Tag(fields.next()?.parse().ok()?),
        encoding: names::unescape(fields.next()?, ' ').into(),
        schema: fields.next()?.parse().ok()?,
        written: from_millis(fields.next()?.parse().ok()?),
        // Last, because it may contain spaces.
        silo: fields.next()?.into(),
        data,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_records_never_change() {
        let actor = ActorKey::new("A:b", "c:{d} e");
        assert_eq!(record_key("quark", &ActorKey::new("Cart", "ann")), "quark:{27c}:state:Cart:ann");
        assert!(record_key("quark", &actor).ends_with("}:state:A%3Ab:c:{d} e"));
        assert_eq!(partition_key("quark", 7, "actors"), "quark:{007}:actors");
        assert_eq!(index_entry(&actor), "A%3Ab:c:{d} e");
        assert_eq!(parse_index_entry(b"A%3Ab:c:{d} e"), Some(actor));
        let record = Record {
            tag: Tag(u64::MAX),
            encoding: "my json".into(),
            schema: 3,
            written: from_millis(1_700_000_000_123),
            silo: "web 1".into(),
            data: "x".into(),
        };
        let text = "18446744073709551615 my%20json 3 1700000000123 web 1";
        assert_eq!(meta(&record), text);
        assert_eq!(parse_record(text.as_bytes(), "x".into()), Some(record));
        assert_eq!(parse_record(b"1 json", Bytes::new()), None);
    }
}
