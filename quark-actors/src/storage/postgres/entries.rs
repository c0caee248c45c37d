//! Picks the commits of a batch that only add an entry to a journal, for the shorter way of `quark.append_entries_8`. No I/O.

use std::collections::HashMap;

use quark_core::postgres::Records;

use crate::storage::commit::{Commit, Condition, RowChange};
use crate::storage::to_millis;

#[derive(Default)]
pub(super) struct Entries {
    records: Records,
    /// For each entry, the place of its commit, in ascending order.
    commits: Vec<usize>,
}

impl Entries {
    /// Entries are stored after all else. So an actor that has several commits in the batch has none, to keep their order.
    pub(super) fn among(commits: &[&Commit]) -> Self {
        let (mut entries, mut counts) = (Self::default(), HashMap::<_, usize>::new());
        if !commits.iter().any(|commit| commit.record.is_none()) {
            return entries;
        }
        commits.iter().for_each(|commit| *counts.entry(&commit.actor).or_default() += 1);
        for (at, commit) in commits.iter().enumerate().filter(|(_, commit)| counts[&commit.actor] == 1) {
            entries.add_if_entry(at, commit);
        }
        entries
    }

    fn add_if_entry(&mut self, at: usize, Commit { actor, record, conditions, rows }: &Commit) {
        if let [Condition::Message { queue: jobs, id, version, is_first: true }] = &conditions[..]
            && let [RowChange::Append { to, queue: journal, message }] = &rows[..]
            && record.is_none()
            && to == actor
            && journal.job() == Some(*id)
        {
            self.commits.push(at);
            self.records.push(&[
                &actor.actor_type.as_str(),
                &actor.actor_id.as_str(),
                &i32::from(actor.partition()),
                &&id.0.to_be_bytes()[..],
                &version.cast_signed(),
                &jobs.name().as_bytes(),
                &journal.name().as_bytes(),
                &&message.id.0.to_be_bytes()[..],
                &message.sender.name().as_bytes(),
                &to_millis(message.sent),
                &message.progress.version.cast_signed(),
                &to_millis(message.progress.due),
                &&message.progress.note[..],
                &&message.body[..],
            ]);
        }
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Returns true if the commit at this place is one of them.
    pub(super) fn has(&self, commit: usize) -> bool {
        self.commits.binary_search(&commit).is_ok()
    }

    /// Returns the place of an entry's commit.
    pub(super) fn commit_of(&self, entry: usize) -> Option<usize> {
        self.commits.get(entry).copied()
    }
}
