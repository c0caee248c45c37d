//! Counts the unread signals of a job with much news, so that a sender reads only the entries since the last signal. No I/O or clocks.
//!
//! 1. **A tally only saves time.** If it is missing, or leaves no room, the whole journal decides and gives a new one.
//! 2. **Names share a fixed number of counts**, so its size does not grow.
//! 3. **It counts only if the signal that was stored with it follows its position.** An import gives entries other positions.

use std::time::SystemTime;

use prost::Message;
use quark_core::Text;

use super::entries::{Entries, Entry, EntryKind};
use super::signals::{MAX_UNREAD, SIGNAL_KEY, Signal, name_in};
use crate::rules::runs::digest;
use crate::storage::jobs::JobId;
use crate::storage::queues::StoredKey;

const COUNTS: usize = 256;

/// It follows the id of its job in the body of a key, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SignalTally {
    /// The position of the last entry that is counted.
    #[prost(uint64, tag = "1")]
    position: u64,
    #[prost(uint32, repeated, tag = "2")]
    counts: Vec<u32>,
    /// The hash of the id of the signal that was stored with it, until that is counted.
    #[prost(fixed64, optional, tag = "3")]
    expected: Option<u64>,
}

impl SignalTally {
    /// Takes a whole journal, and the position of its last entry.
    pub(crate) fn of(entries: &Entries, position: u64) -> Self {
        let mut counts = vec![0; COUNTS];
        entries.signals().backlogs().for_each(|(name, count)| counts[index(name)] += count as u32);
        Self { position, counts, expected: None }
    }

    pub(crate) fn key_name(job: &JobId) -> Text {
        format!("{SIGNAL_KEY}{}", job.message()).into()
    }

    pub(crate) fn of_key(key: &StoredKey) -> Option<Self> {
        Self::decode(key.body.get(size_of::<u128>()..)?).ok().filter(|tally| tally.counts.len() == COUNTS)
    }

    /// Returns the key that stores it together with a further signal.
    pub(crate) fn key(&self, job: &JobId, signal: &Signal, until: SystemTime) -> StoredKey {
        let tally = Self { expected: Some(hash(&signal.id())), ..self.clone() }.encode_to_vec();
        let body = [&job.message().0.to_be_bytes()[..], &tally].concat().into();
        StoredKey { name: Self::key_name(job), until, body }
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    pub(crate) fn add(&mut self, position: u64, entry: &Entry) {
        let id = entry.path();
        self.position = position;
        match entry.kind() {
            // The id of a signal has two lines, and a remark about it has three.
            EntryKind::Signal if id.depth() == 2 => {
                self.expected.take_if(|expected| *expected == hash(id.as_str()));
                self.counts[index(name_in(id.as_str()))] += 1;
            }
            EntryKind::Outcome if entry.is_of_signal() && !entry.other().is_empty() => {
                let count = &mut self.counts[index(name_in(entry.other()))];
                *count = count.saturating_sub(1);
            }
            _ => {}
        }
    }

    pub(crate) fn has_room_for(&self, name: &str) -> bool {
        self.expected.is_none() && (self.counts[index(name)] as usize) < MAX_UNREAD
    }
}

fn hash(text: &str) -> u64 {
    digest(text.as_bytes()) as u64
}

fn index(name: &str) -> usize {
    hash(name) as usize % COUNTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::ActorKey;
    use crate::storage::queues::MessageId;

    #[test]
    fn a_stored_tally_follows_the_signals_and_waits_behind_it() {
        let (job, mut entries) = (JobId::new(ActorKey::new("task", "7"), MessageId(1)), Entries::default());
        let signal = || Signal::new("event", "1".into(), None);
        (1..MAX_UNREAD).map(|_| Entry::of_signal(&signal())).for_each(|entry| entries.add(entry));
        let (last, rooms) =
            (signal(), |tally: &SignalTally| ["event", "stop"].map(|name| tally.has_room_for(name)));
        let mut tally =
            SignalTally::of_key(&SignalTally::of(&entries, 1).key(&job, &last, SystemTime::UNIX_EPOCH))
                .unwrap();
        assert_eq!(rooms(&tally), [false, false], "its position may be that of another store");
        tally.add(2, &Entry::of_signal(&last));
        assert_eq!(rooms(&tally), [false, true]);
        tally.add(
            3,
            &Entry::new(&"wait".into(), EntryKind::Outcome, None)
                .for_signal(true)
                .with_signal(Some(last.id())),
        );
        assert_eq!(rooms(&tally), [true, true]);
    }
}
