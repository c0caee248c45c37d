//! The change log in the store: the silos that changed with each version. A silo that knows the rows of some version reads
//! only those that changed since then. No I/O or clocks.
//!
//! Each record contains the versions before and after the change. Versions grow by random steps, so records form an
//! unbroken chain only if none was lost. If the chain has a gap, because the store was reset or a record was not
//! written, all rows are read.

use std::collections::BTreeSet;

use crate::types::names::SiloId;

/// Approximate number of records that are retained.
pub(in crate::membership) const RETAINED_RECORDS: i64 = 1_024;

/// The random step to the next version. With a fixed step, a replica that missed a change and became the primary could
/// reach the same version with another change.
pub(in crate::membership) fn version_step() -> u32 {
    fastrand::u32(1..)
}

/// The oldest version that is retained.
pub(in crate::membership) fn oldest_retained(version: i64) -> i64 {
    version.saturating_sub(RETAINED_RECORDS * i64::from(u32::MAX / 2))
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::membership) struct ChangeRecord {
    after: i64,
    before: i64,
    id: SiloId,
}

impl ChangeRecord {
    pub(in crate::membership) fn new(before: i64, after: i64, id: &SiloId) -> Self {
        Self { after, before, id: id.clone() }
    }

    /// `before:after:id`. The id may contain colons.
    pub(in crate::membership) fn to_text(&self) -> String {
        format!("{}:{}:{}", self.before, self.after, self.id)
    }

    pub(in crate::membership) fn from_text(text: &str) -> Option<Self> {
        let (before, rest) = text.split_once(':')?;
        let (after, id) = rest.split_once(':')?;
        Some(Self { before: before.parse().ok()?, after: after.parse().ok()?, id: SiloId::new(id).ok()? })
    }
}

/// The silos that changed between two versions.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::membership) struct ChangeSet {
    /// The version after the last record, which is at least the version in the store when it was read.
    pub(in crate::membership) version: i64,
    pub(in crate::membership) ids: BTreeSet<SiloId>,
}

impl ChangeSet {
    /// Collects the changes from `since` to `version`. Returns `None` if the records are incomplete.
    pub(in crate::membership) fn from_records(
        records: impl IntoIterator<Item = ChangeRecord>,
        since: i64,
        version: i64,
    ) -> Option<Self> {
        let records: BTreeSet<ChangeRecord> = records.into_iter().collect();
        let (mut before, mut after, mut ids) = (since, since, BTreeSet::new());
        for record in records {
            if record.before == after && record.after > after {
                (before, after) = (record.before, record.after);
            } else if (record.before, record.after) != (before, after) {
                // Older than `since`, or from another history.
                continue;
            }
            ids.insert(record.id);
        }
        // A version below `since` means that the store was replaced or emptied.
        let is_complete = after == version || (after > since && after > version);
        is_complete.then_some(Self { version: after, ids })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(texts: &[&str]) -> Vec<ChangeRecord> {
        texts.iter().map(|text| ChangeRecord::from_text(text).unwrap()).collect()
    }

    /// Returns the changes as text: the version, then the ids.
    fn changes(texts: &[&str], since: i64, version: i64) -> Option<String> {
        let changes = ChangeSet::from_records(records(texts), since, version)?;
        Some(changes.ids.iter().fold(changes.version.to_string(), |text, id| format!("{text} {id}")))
    }

    #[test]
    fn records_are_texts_and_ids_may_contain_colons() {
        let record = ChangeRecord::new(-1, 7, &"a:b:c".parse().unwrap());
        assert_eq!(ChangeRecord::from_text(&record.to_text()), Some(record));
        for nonsense in ["", "1:2", "1:2:", "x:2:a", "1:y:a", "1"] {
            assert_eq!(ChangeRecord::from_text(nonsense), None, "{nonsense:?}");
        }
    }

    #[test]
    fn a_chain_contains_all_changes_even_those_after_the_version_read() {
        let chain = ["1:5:a", "5:9:b", "5:9:c", "9:12:a"];
        assert_eq!(changes(&chain, 1, 12).unwrap(), "12 a b c");
        assert_eq!(changes(&chain, 5, 9).unwrap(), "12 a b c");
        assert_eq!(changes(&chain, 9, 12).unwrap(), "12 a");
        assert_eq!(changes(&chain, 12, 12).unwrap(), "12");
    }

    #[test]
    fn a_chain_with_a_gap_is_rejected() {
        assert_eq!(changes(&["1:5:a", "6:9:b"], 1, 9), None, "a record is missing");
        assert_eq!(changes(&["1:5:a"], 1, 9), None, "the last one is missing");
        assert_eq!(changes(&["5:9:b"], 1, 9), None, "the first one was removed");
        assert_eq!(changes(&["3:4:b", "4:9:c"], 5, 9), None, "the version has another history");
        assert_eq!(changes(&["5:5:b"], 5, 9), None, "no change");
        assert_eq!(changes(&[], 5, 3), None, "the store was emptied");
        assert_eq!(changes(&["1:3:a"], 5, 3), None, "the store was reset");
    }
}
