//! The assignment of keys to the nodes of a Redis Cluster. No I/O or clocks.

use std::collections::HashMap;

use ::redis::Value;

use crate::types::endpoint::Endpoint;

/// Number of slots, defined by Redis.
const SLOT_COUNT: u16 = 16_384;

pub(super) struct SlotMap {
    /// First slot, last slot, and primary.
    ranges: Vec<(u16, u16, Endpoint)>,
    /// Slots that have moved since the map was fetched, as reported by redirects.
    moved: HashMap<u16, Endpoint>,
    replicas: Vec<Endpoint>,
}

impl SlotMap {
    /// Parses the response to `CLUSTER SLOTS`. Each range consists of its bounds, its primary and the replicas.
    pub(super) fn parse(ranges: Vec<Vec<Value>>, queried: &Endpoint) -> Self {
        let node = |value: Value| {
            let parts: Vec<Value> = ::redis::from_redis_value(value).ok()?;
            let mut parts = parts.into_iter();
            let host: Option<String> = ::redis::from_redis_value(parts.next()?).ok()?;
            let port = ::redis::from_redis_value(parts.next()?).ok()?;
            // A node that does not know its own host name reports none. The host of the queried node is used instead.
            let host = host.filter(|host| !host.is_empty()).unwrap_or_else(|| queried.host().to_owned());
            Endpoint::new(&host, port).ok()
        };
        let mut replicas = Vec::new();
        let read = |range: Vec<Value>| {
            let mut parts = range.into_iter();
            let first = ::redis::from_redis_value(parts.next()?).ok()?;
            let last = ::redis::from_redis_value(parts.next()?).ok()?;
            let primary = node(parts.next()?)?;
            replicas.extend(parts.filter_map(node));
            Some((first, last, primary))
        };
        let ranges = ranges.into_iter().filter_map(read).collect();
        Self { ranges, moved: HashMap::new(), replicas }
    }

    pub(super) fn owner(&self, slot: u16) -> Option<&Endpoint> {
        let range = || self.ranges.iter().find(|(first, last, _)| (*first..=*last).contains(&slot));
        self.moved.get(&slot).or_else(|| range().map(|(.., node)| node))
    }

    pub(super) fn moved(&mut self, slot: u16, node: Endpoint) {
        self.moved.insert(slot, node);
    }

    /// All nodes including replicas, without duplicates.
    pub(super) fn nodes(&self) -> Vec<Endpoint> {
        let mut nodes = self.primaries();
        nodes.extend(self.replicas.iter().cloned());
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// All primaries, without duplicates.
    pub(super) fn primaries(&self) -> Vec<Endpoint> {
        let mut primaries: Vec<_> = self.ranges.iter().map(|(.., node)| node.clone()).collect();
        primaries.sort();
        primaries.dedup();
        primaries
    }
}

/// The slot of a key. If the first braces in the key are not empty, only their content (the hash tag) is hashed.
pub(super) fn slot_of(key: &[u8]) -> u16 {
    let position = |bytes: &[u8], wanted| bytes.iter().position(|byte| *byte == wanted);
    let tag = position(key, b'{').and_then(|open| {
        let rest = &key[open + 1..];
        position(rest, b'}').filter(|length| *length > 0).map(|length| &rest[..length])
    });
    crc16(tag.unwrap_or(key)) % SLOT_COUNT
}

/// CRC-16 in the XMODEM variant, as Redis uses it.
fn crc16(bytes: &[u8]) -> u16 {
    let shift = |crc: u16| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
    bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), |crc, _| shift(crc)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_of_keys_follow_the_cluster_specification() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        for (key, slot) in [("foo", 12_182), ("baz", 4_813), ("", 0)] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
        for (key, like) in [("x{foo}y", "foo"), ("{foo}{baz}", "foo"), ("foo{{baz}}y", "{baz")] {
            assert_eq!(slot_of(key.as_bytes()), slot_of(like.as_bytes()), "{key}");
        }
        assert_ne!(slot_of(b"foo{}{bar}"), slot_of(b"bar"), "empty braces are no hash tag");
        assert_ne!(slot_of(b"foo{bar"), slot_of(b"bar"));
    }

    #[test]
    fn slots_are_parsed_and_updated_by_redirects() {
        let node = |host: &str, port| {
            Value::Array(vec![Value::BulkString(host.as_bytes().to_vec()), Value::Int(port), Value::Nil])
        };
        let range = |first, last, node| vec![Value::Int(first), Value::Int(last), node];
        let mut with_replica = range(0, 99, node("a", 1));
        with_replica.push(node("replica", 7));
        let ranges = vec![with_replica, range(100, 199, node("", 2)), range(300, 300, node("a", 1)), vec![]];
        let mut slots = SlotMap::parse(ranges, &"asked:9".parse().unwrap());
        let owner = |slots: &SlotMap, slot| slots.owner(slot).map(ToString::to_string);
        assert_eq!(owner(&slots, 99).as_deref(), Some("a:1"));
        assert_eq!(owner(&slots, 100).as_deref(), Some("asked:2"));
        assert_eq!(owner(&slots, 200), None);
        assert_eq!((slots.primaries().len(), slots.nodes().len()), (2, 3));
        slots.moved(99, "b:3".parse().unwrap());
        assert_eq!(owner(&slots, 99).as_deref(), Some("b:3"));
        assert_eq!(owner(&slots, 98).as_deref(), Some("a:1"));
    }
}
