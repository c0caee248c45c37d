//! The messages between followers and owners, and the answer that a part of a log gives to a poll. No I/O, clocks or locks.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use quark_core::Result;

use crate::values::collection_rows::{Collection, Index, Item, Kind, gap};

/// The maximum number of entries in an answer, and in a window.
pub(super) const MAX_ENTRIES: usize = 1_000;

#[derive(Clone, Message)]
pub(super) struct Poll {
    #[prost(string, tag = "1")]
    pub(super) log: String,
    /// The generation whose entries the follower has seen; 0 for none.
    #[prost(fixed64, tag = "2")]
    pub(super) generation: u64,
    /// The next entry; without it, `last` entries before the end.
    #[prost(uint64, optional, tag = "3")]
    pub(super) position: Option<u64>,
    /// Above 0, the follower has had no entry yet, and may skip old ones that were trimmed.
    #[prost(uint64, tag = "4")]
    pub(super) last: u64,
    /// The stamp of the entry before `position`.
    #[prost(fixed32, optional, tag = "5")]
    pub(super) stamp: Option<u32>,
    /// The answer may wait for entries.
    #[prost(bool, tag = "6")]
    pub(super) waits: bool,
    /// The end of the log when the follower began. No entry from there on may be skipped.
    #[prost(uint64, optional, tag = "7")]
    pub(super) began_at: Option<u64>,
    /// An answer has said that the actor is stored. An actor without logs or maps has no generation that could show its deletion.
    #[prost(bool, tag = "8")]
    pub(super) has_seen_actor: bool,
}

#[derive(Clone, Message)]
pub(super) struct Batch {
    #[prost(fixed64, tag = "1")]
    pub(super) generation: u64,
    /// The position of the first entry, or of the next if there is none.
    #[prost(uint64, tag = "2")]
    pub(super) first: u64,
    /// The stamp of the entry before it.
    #[prost(fixed32, optional, tag = "3")]
    pub(super) stamp: Option<u32>,
    /// In their stored form.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) entries: Vec<Bytes>,
    /// The actor was deleted.
    #[prost(bool, tag = "5")]
    pub(super) is_over: bool,
    #[prost(string, tag = "6")]
    pub(super) encoding: String,
    /// The end of the log, in the answer that tells a follower its place.
    #[prost(uint64, optional, tag = "7")]
    pub(super) end: Option<u64>,
    /// The actor is stored.
    #[prost(bool, tag = "8")]
    pub(super) has_actor: bool,
}

/// What the store says about a log.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Head {
    generation: u64,
    positions: Range<u64>,
    stamp: Option<u32>,
    has_actor: bool,
}

impl Head {
    pub(super) fn of(index: &Index, log: &str) -> Result<Self> {
        let collection = index.find(log, Kind::Log)?;
        let positions = collection.map(Collection::positions).unwrap_or_default();
        let (generation, stamp) = (index.generation(), collection.map(Collection::last_stamp));
        Ok(Self { generation, positions, stamp, has_actor: generation != 0 })
    }

    /// Returns the head of any log of an actor that has no generation.
    pub(super) fn without_generation(has_actor: bool) -> Self {
        Self { has_actor, ..Self::default() }
    }
}

/// Successive entries of a log.
#[derive(Clone, Default)]
pub(super) struct Window {
    head: Head,
    first: u64,
    /// The stamp of the entry before the first.
    stamp: Option<u32>,
    entries: VecDeque<Bytes>,
    bytes: usize,
}

fn stamp_of(entry: &Bytes) -> Option<u32> {
    Item::from_stored(entry.clone()).ok().map(|(_, stamp)| stamp)
}

impl Window {
    /// Creates the window at the end of a log, without entries.
    pub(super) fn at_end(head: Head) -> Self {
        Self { first: head.positions.end, stamp: head.stamp, head, ..Self::default() }
    }

    /// Creates a window from the entries that the store has from `start` on, or from the log's beginning.
    pub(super) fn of_page(head: Head, start: u64, entries: impl Iterator<Item = Bytes>) -> Self {
        let mut this = Self { first: start.max(head.positions.start), head, ..Self::default() };
        entries.for_each(|entry| this.push(entry));
        if this.entries.is_empty() { Self::at_end(this.head) } else { this }
    }

    pub(super) fn head(&self) -> &Head {
        &self.head
    }

    pub(super) fn generation(&self) -> u64 {
        self.head.generation
    }

    pub(super) fn has_actor(&self) -> bool {
        self.head.has_actor
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn reaches_end(&self) -> bool {
        self.end() == self.head.positions.end
    }

    fn push(&mut self, entry: Bytes) {
        self.bytes += entry.len();
        self.entries.push_back(entry);
    }

    /// Adds the entries with which a commit has ended the log.
    pub(super) fn extend(&mut self, head: Head, entries: Vec<Bytes>) {
        let first = head.positions.end - entries.len() as u64;
        if first != self.end() || head.generation != self.head.generation {
            *self = Self { first, ..Self::default() };
        }
        self.head = head;
        entries.into_iter().for_each(|entry| self.push(entry));
    }

    /// Drops the entries before a position, and the oldest of those beyond a size.
    pub(super) fn shrink(&mut self, before: u64, bytes: usize) {
        while (self.first < before || self.bytes > bytes || self.entries.len() > MAX_ENTRIES)
            && let Some(entry) = self.entries.pop_front()
        {
            (self.first, self.stamp, self.bytes) =
                (self.first + 1, stamp_of(&entry), self.bytes - entry.len());
        }
    }

    /// Returns the answer to a poll, of about `bytes`; `None` if the window lacks what is needed.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the log does not go on where the follower is.
    pub(super) fn answer(&self, poll: &Poll, bytes: usize) -> Result<Option<Batch>> {
        let Head { generation, positions, stamp: last_stamp, has_actor } = &self.head;
        let mut batch = Batch { generation: *generation, has_actor: *has_actor, ..Batch::default() };
        let Some(mut position) = poll.position else {
            batch.end = Some(positions.end);
            batch.first = positions.end.saturating_sub(poll.last).max(positions.start);
            return Ok(Some(Batch { stamp: last_stamp.filter(|_| batch.first == positions.end), ..batch }));
        };
        if poll.last > 0 {
            position = position.max(positions.start.min(poll.began_at.unwrap_or(u64::MAX)));
        }
        let stamp = match position.checked_sub(self.first + 1) {
            _ if position == positions.end => *last_stamp,
            Some(at) => usize::try_from(at).ok().and_then(|at| self.entries.get(at)).and_then(stamp_of),
            None => self.stamp.filter(|_| position == self.first),
        };
        let seen = poll.stamp.filter(|_| Some(position) == poll.position);
        let problem = match () {
            () if poll.generation != 0 && *generation == 0 || poll.has_seen_actor && !has_actor => {
                return Ok(Some(Batch { is_over: true, ..batch }));
            }
            () if poll.generation != 0 && poll.generation != *generation => {
                "the actor was deleted, and has begun again"
            }
            () if position < positions.start => "the entry was trimmed",
            () if position > positions.end && poll.generation == 0 => "is beyond the end",
            () if position > positions.end || seen.zip(stamp).is_some_and(|(seen, own)| seen != own) => {
                "the store was set back, and has lost entries before it"
            }
            () => "",
        };
        if !problem.is_empty() {
            return Err(gap(&format!("position {position}: {problem}"), &poll.log, positions));
        }
        let is_unproven = seen.is_some() && stamp.is_none() && position > positions.start;
        if position < positions.end && (is_unproven || !(self.first..self.end()).contains(&position)) {
            return Ok(None);
        }
        let mut size = 0;
        let entries = self
            .entries
            .iter()
            .skip(usize::try_from(position.saturating_sub(self.first)).unwrap_or(usize::MAX));
        let fits = |entry: &&Bytes| {
            size += entry.len();
            size <= bytes || size == entry.len()
        };
        batch.entries = entries.take(MAX_ENTRIES).take_while(fits).cloned().collect();
        Ok(Some(Batch { first: position, stamp, ..batch }))
    }
}
