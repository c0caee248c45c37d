//! Partition numbers and the escaping of stored names. Frozen: a change would hide the states that are stored.

use std::borrow::Cow;

use super::ActorKey;

/// The number of partitions into which the actors of a cluster are divided.
pub const PARTITIONS: u16 = 1_024;

/// Returns the partition of an actor: the top ten bits of its position on the hash ring.
pub(super) fn partition(actor: &ActorKey) -> u16 {
    let position = quark_core::hash_actor(&actor.actor_type, &actor.actor_id);
    (position >> 22) as u16
}

/// Escapes `separator` and `%` in a field that `separator` terminates.
pub(crate) fn escape(text: &str, separator: char) -> Cow<'_, str> {
    if !text.contains([separator, '%']) {
        return text.into();
    }
    text.replace('%', "%25").replace(separator, &format!("%{:02X}", u32::from(separator))).into()
}

/// Reverses [`escape`].
pub(crate) fn unescape(text: &str, separator: char) -> String {
    text.replace(&format!("%{:02X}", u32::from(separator)), &separator.to_string()).replace("%25", "%")
}

#[cfg(test)]
#[path = "../../tests/unit/storage/names.rs"]
mod tests;
