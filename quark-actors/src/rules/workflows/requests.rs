//! The calls, starts, messages and signals that a job's replayed code has made, with their answers. No I/O, clocks or locks.
//!
//! 1. **A request belongs to its level**: the job, or the step whose function makes it. It is stored with the next entry of a step within
//!    that level, or when the run ends at a wait. So nothing is stored for a plain step, or for a job without steps.
//! 2. **Each run of a level takes each record once**, the oldest of equal ones first. A record that differs only in the order within its
//!    collections is taken if none is equal, because each process has its own order for a set.
//! 3. **A record without an answer lets the request be made again.** It was in flight, or its transaction had not committed.
//! 4. **An error counts as the answer once the code has gone on from it.** Otherwise no retry would get past it.
//! 5. **A record ends at the sequential step that has followed it.** If a replay leaves the request out, a later one is still made.
//! 6. **A reading of the clock is recorded too, and a new one holds no job.** On its way to a stored step, a replay that finds no
//!    record for a place in the code gets the time of the nearest other reading.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use super::entries::{Entry, EntryKind};
use super::open_steps::Level;
use super::path::StepPath;
use crate::rules::runs::digest;
use crate::storage::jobs::EntryKey;
use crate::values::letter::StoredError;

/// The most bytes of records that a level keeps until its next step. Beyond that it keeps none, and can begin no step.
pub(crate) const MAX_UNSTORED: usize = 32 << 20;
/// What a record counts besides its answer.
const RECORD_BYTES: usize = 64;
/// The size after which an entry takes no further record.
const ENTRY_BYTES: usize = 256 << 10;

/// The bytes of unstored records beyond which a level keeps no further reading, so that a tight loop cannot fail its job.
const CLOCK_BYTES: usize = 1 << 20;

/// The code of a level asks for the time.
pub(super) struct ClockReading {
    /// Those of its branch, and of its place in the code of that.
    pub(super) digests: [u64; 2],
    pub(super) now: Bytes,
    pub(super) is_replaying: bool,
    pub(super) is_beside_step: bool,
}

/// One request. It is stored, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    /// The path of its level.
    #[prost(string, tag = "1")]
    level: String,
    /// Unique in its journal, and ascending.
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(fixed64, tag = "3")]
    digest: u64,
    /// The same without the order within collections.
    #[prost(fixed64, tag = "4")]
    unordered_digest: u64,
    #[prost(bytes = "bytes", optional, tag = "5")]
    value: Option<Bytes>,
    #[prost(message, optional, boxed, tag = "6")]
    error: Option<Box<StoredError>>,
    #[prost(bool, tag = "7")]
    is_refusal: bool,
    /// A step of its level was open when it was made.
    #[prost(bool, tag = "8")]
    is_beside_step: bool,
    /// The path of the step at which it ends, if any.
    #[prost(string, tag = "9")]
    before: String,
    /// A replay must read the same code as the run that made the call.
    #[prost(int32, tag = "10")]
    handler_code: i32,
}

impl Record {
    pub(super) fn answer(&self) -> Option<Result<Bytes>> {
        let error =
            self.error.clone().map(|error| Error::from(*error).with_explicit_refusal(self.is_refusal));
        error
            .map(|error| Err(error.with_received_code(self.handler_code)))
            .or_else(|| self.value.clone().map(Ok))
    }

    fn is_valid(&self, has_come_to: impl Fn(&StepPath) -> bool) -> bool {
        self.before.is_empty() || !has_come_to(&self.before.as_str().into())
    }

    fn has_answer(&self) -> bool {
        self.value.is_some() || self.error.is_some()
    }
}

/// The value of an entry.
#[derive(Message)]
struct Records {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Record>,
}

/// The requests of one run of a level.
#[derive(Default)]
struct OfLevel {
    level: Level,
    /// The records of earlier runs that it has not taken, by their unordered digests.
    left: HashMap<u64, VecDeque<Record>>,
    unstored: BTreeMap<u64, Record>,
    /// Those whose errors its code has not gone on from.
    failed: Vec<Record>,
    bytes: usize,
    /// The last number that was given out when it came to its last step.
    followed: u64,
    /// The number of the record from which its replay has last got a time.
    last_reading: u64,
    /// For each place in the code, the number of the first record whose time it may yet borrow.
    borrows_from: HashMap<u64, u64>,
}

impl OfLevel {
    fn has_room_for(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_UNSTORED {
            (self.unstored, self.failed) = Default::default();
        }
        self.bytes <= MAX_UNSTORED
    }
}

#[derive(Default)]
pub(super) struct Requests {
    /// By level and number. It includes those that are sent or owed.
    stored: HashMap<StepPath, BTreeMap<u64, Record>>,
    levels: HashMap<StepPath, OfLevel>,
    last_number: u64,
    /// Those on their way to the store, with the entry of the step whose commit has them.
    sent: Vec<(EntryKey, Vec<Record>)>,
    /// Those whose commit has failed. The next one has them again.
    owed: Vec<Record>,
}

impl Requests {
    /// Takes an entry of an earlier run.
    pub(super) fn load(&mut self, entry: &Entry) {
        let records = Records::decode(entry.outcome().unwrap_or_default()).unwrap_or_default();
        records.all.into_iter().for_each(|record| self.keep(record));
    }

    fn keep(&mut self, record: Record) {
        self.last_number = self.last_number.max(record.number);
        let of_level = self.stored.entry(record.level.as_str().into()).or_default();
        if record.has_answer() || !of_level.contains_key(&record.number) {
            of_level.insert(record.number, record);
        }
    }

    fn of_level(&mut self, path: &StepPath, level: Level) -> &mut OfLevel {
        if self.levels.get(path).is_none_or(|own| own.level != level) {
            let mut own = OfLevel { level, ..OfLevel::default() };
            for record in self.stored.get(path).into_iter().flat_map(BTreeMap::values) {
                own.left.entry(record.unordered_digest).or_default().push_back(record.clone());
            }
            self.levels.insert(path.clone(), own);
        }
        self.levels.get_mut(path).expect("just added")
    }

    /// Returns false once a level has nothing to take, and keeps nothing more.
    pub(super) fn follows(&mut self, path: &StepPath, level: Level) -> bool {
        let own = self.of_level(path, level);
        own.bytes <= MAX_UNSTORED || !own.left.is_empty()
    }

    /// Takes the record of a request. `has_come_to` tells the steps that this run of the level has begun.
    pub(super) fn take(
        &mut self,
        (path, level): (&StepPath, Level),
        [digest, unordered_digest]: [u64; 2],
        has_come_to: impl Fn(&StepPath) -> bool,
    ) -> Option<Record> {
        let similar = self.of_level(path, level).left.get_mut(&unordered_digest)?;
        let is_valid = |record: &Record| record.is_valid(&has_come_to);
        let equal = similar.iter().position(|record| record.digest == digest && is_valid(record));
        similar.remove(equal.or_else(|| similar.iter().position(is_valid))?)
    }

    /// Adds the record of a new request, unless its level has too many.
    pub(super) fn add(
        &mut self,
        (path, level): (&StepPath, Level),
        [digest, unordered_digest]: [u64; 2],
        is_beside_step: bool,
    ) -> Option<Record> {
        self.last_number += 1;
        let (number, own) = (self.last_number, self.of_level(path, level));
        let level = path.as_str().to_owned();
        let record = Record { level, number, digest, unordered_digest, is_beside_step, ..Record::default() };
        own.has_room_for(RECORD_BYTES).then(|| {
            own.unstored.insert(number, record.clone());
            record
        })
    }

    pub(super) fn answer(&mut self, level: Level, mut record: Record, answer: &Result<Bytes>) {
        let own = self.levels.get_mut(&record.level.as_str().into()).filter(|own| own.level == level);
        let Some(own) = own else { return };
        match answer {
            Ok(value) if own.has_room_for(value.len()) => {
                // The answer may be a small part of a large buffer.
                record.value = Some(Bytes::copy_from_slice(value));
                own.unstored.insert(record.number, record);
            }
            // That is the end of the run, or of the code's wait, and no answer.
            Err(error) if matches!(error.kind(), ErrorKind::Cancelled | ErrorKind::NotRunning) => {}
            Err(error) if own.has_room_for(error.message().len() + error.data().len()) => {
                record.error = Some(Box::new(error.into()));
                record.handler_code = quark_core::HandlerCode::number_of(error.handler_code());
                own.failed.push(Record { is_refusal: error.is_explicit_refusal(), ..record });
            }
            _ => {}
        }
    }

    /// Returns the time for a reading.
    pub(super) fn read_clock(
        &mut self,
        at: (&StepPath, Level),
        ClockReading { digests, now, is_replaying, is_beside_step }: ClockReading,
        has_come_to: impl Fn(&StepPath) -> bool,
    ) -> Bytes {
        let taken = self.take(at, digests, &has_come_to);
        // If the step that has followed it is no longer ahead, a retry has forgotten that step.
        let kept = taken.as_ref().filter(|record| is_replaying || record.before.is_empty());
        if let Some(Record { number, value: Some(time), .. }) = kept {
            self.of_level(at.0, at.1).last_reading = *number;
            return time.clone();
        }
        let time = is_replaying.then(|| self.borrow_time(at, digests, has_come_to)).flatten().unwrap_or(now);
        if self.of_level(at.0, at.1).bytes < CLOCK_BYTES
            && let Some(record) = taken.or_else(|| self.add(at, digests, is_beside_step))
        {
            self.answer(at.1, record, &Ok(time.clone()));
        }
        time
    }

    /// Returns that of the nearest reading of the same branch. One place gets each only once, so that a loop comes to the present.
    fn borrow_time(
        &mut self,
        (path, level): (&StepPath, Level),
        [branch, place]: [u64; 2],
        has_come_to: impl Fn(&StepPath) -> bool,
    ) -> Option<Bytes> {
        let own = self.of_level(path, level);
        let from = own.last_reading.max(own.borrows_from.get(&place).copied().unwrap_or(0));
        let is_near = |record: &&Record| record.digest == branch && record.is_valid(&has_come_to);
        let found = self.stored.get(path)?.range(from..).map(|(_, record)| record).find(is_near);
        let (number, time) = found.map_or((self.last_number, None), |it| (it.number, it.value.clone()));
        self.of_level(path, level).borrows_from.insert(place, number + 1);
        time
    }

    /// Records that a level has come to a step. Returns false if it has made more requests than it could keep.
    pub(super) fn come_to(&mut self, step: &StepPath, is_in_branch: bool) -> bool {
        let Some(own) = self.levels.get_mut(&step.outer()) else { return true };
        own.unstored.extend(own.failed.drain(..).map(|record| (record.number, record)));
        for (_, record) in own.unstored.range_mut(own.followed + 1..) {
            if !is_in_branch && !record.is_beside_step && record.has_answer() {
                step.as_str().clone_into(&mut record.before);
            }
        }
        own.followed = self.last_number;
        own.bytes <= MAX_UNSTORED
    }

    /// Forgets what the function of a step has asked after its last inner step.
    pub(super) fn end_level(&mut self, path: &StepPath) {
        self.levels.remove(path);
    }

    /// Returns the entries to store in the commit of a step's entry.
    pub(super) fn send_with(&mut self, entry: &Entry) -> Vec<Entry> {
        let (step, mut records) = (entry.path(), std::mem::take(&mut self.owed));
        for path in step.outer_paths().chain([StepPath::default()]) {
            if let Some(own) = self.levels.get_mut(&path).filter(|own| own.bytes <= MAX_UNSTORED) {
                records.extend(std::mem::take(&mut own.unstored).into_values());
                own.bytes = 0;
            }
        }
        if records.is_empty() {
            return Vec::new();
        }
        records.iter().for_each(|record| self.keep(record.clone()));
        self.sent.push((entry.key(), records.clone()));
        entries_of(records)
    }

    /// Takes the outcome of that commit.
    pub(super) fn decide(&mut self, entry: &Entry, is_stored: bool) {
        if let Some(position) = self.sent.iter().position(|(key, _)| *key == entry.key()) {
            let (_, records) = self.sent.remove(position);
            self.owed.extend(records.into_iter().filter(|_| !is_stored));
        }
    }

    /// Returns the entries for the end of a run whose job resumes later. If its code was cut off, and `has_waited` nowhere, the requests
    /// behind its last step are left out, because the code there runs again as after a crash.
    pub(super) fn at_end(&self, has_waited: bool, has_steps: impl Fn(&StepPath) -> bool) -> Vec<Entry> {
        let mut records = Vec::from_iter(self.sent.iter().flat_map(|(_, records)| records).chain(&self.owed));
        for (_, own) in self.levels.iter().filter(|(path, own)| own.followed > 0 || has_steps(path)) {
            let counts =
                |record: &&Record| has_waited || record.is_beside_step || record.number <= own.followed;
            records.extend(own.unstored.values().filter(counts));
            records.extend(own.failed.iter().filter(|_| has_waited));
        }
        entries_of(records.into_iter().cloned())
    }
}

/// Each entry is named by its content, so a commit that is sent twice adds nothing.
fn entries_of(records: impl IntoIterator<Item = Record>) -> Vec<Entry> {
    let (mut pages, mut bytes) = (Vec::<Records>::new(), 0);
    for record in records {
        let size = record.encoded_len();
        bytes += size;
        match pages.last_mut().filter(|_| bytes <= ENTRY_BYTES) {
            Some(page) => page.all.push(record),
            None => {
                pages.push(Records { all: vec![record] });
                bytes = size;
            }
        }
    }
    let entry = |page: Records| {
        let value = page.encode_to_vec();
        let name = StepPath::stored(format!("{:032x}", digest(&value)));
        Entry::with_outcome(&name, EntryKind::Requests, Ok(value.into()))
    };
    pages.into_iter().map(entry).collect()
}
