//! How a run records its [requests](crate::rules::workflows::requests), and finds those of earlier runs.

use bytes::Bytes;
use quark_core::Result;

use super::{Inner, Journal, Stage};
use crate::rules::workflows::clean_up::Phase;
use crate::rules::workflows::entries::Entry;
use crate::rules::workflows::open_steps::Level;
use crate::rules::workflows::path::StepPath;
use crate::rules::workflows::requests::{ClockReading, Record};

/// What the journal says of a request.
pub(crate) enum Recalled {
    Unrecorded,
    /// It is to be made, and its [answer](Journal::answer) recorded.
    New(Record),
    Known(Result<Bytes>),
    /// It is new, but its level has yet to reach this stored step.
    InPast(StepPath),
}

impl Journal {
    /// Takes a function that returns the digest of the request, and its unordered digest. Unless `is_strict`, none is in the past.
    pub(crate) fn recall(
        &self,
        level: Level,
        is_strict: bool,
        digests: impl FnOnce() -> [u64; 2],
    ) -> Recalled {
        let path = {
            let Inner { open, requests, .. } = &mut *self.lock();
            open.path_of(level).filter(|path| open.goes_on(level) && requests.follows(path, level)).cloned()
        };
        let Some(path) = path else { return Recalled::Unrecorded };
        let digests = digests();
        let Inner { open, requests, entries, verdict, clean_up, .. } = &mut *self.lock();
        if let Some(record) =
            requests.take((&path, level), digests, |step| open.has_come_to(level.step(), step))
        {
            return record.answer().map_or(Recalled::New(record), Recalled::Known);
        }
        // With a verdict, a run must still get to its steps with an undo, and to the end of its clean-up.
        let may_stop = !verdict.is_given() || clean_up.phase == Phase::Replaying && entries.is_settled();
        // The loser of a race cleans up wherever it was stopped.
        let has_past = is_strict && may_stop && !entries.has_lost(&path);
        let past = open.past_within(level.step(), entries).filter(|_| has_past);
        // A step that has begun is beside the request, although its level may not have arrived at it yet.
        let newest = past.and_then(|past| past.newest().cloned());
        if let Some(newest) = newest.filter(|step| !open.has(step) && entries.follows_recorded_requests(step))
        {
            return Recalled::InPast(newest);
        }
        // What code asks while its run is unwound is no part of the job's way.
        if self.stage.get() >= Stage::Left {
            return Recalled::Unrecorded;
        }
        requests
            .add((&path, level), digests, open.has_inner(level))
            .map_or(Recalled::Unrecorded, Recalled::New)
    }

    /// Takes the time and the [digests](ClockReading::digests) of the code that reads it. Returns the time that this code gets.
    pub(crate) fn read_clock(&self, level: Level, digests: [u64; 2], now: Bytes) -> Bytes {
        let is_replaying = self.is_replaying(level);
        let Inner { open, requests, .. } = &mut *self.lock();
        let is_recorded = |_: &_| open.goes_on(level) && self.stage.get() < Stage::Left;
        let Some(path) = open.path_of(level).filter(is_recorded) else { return now };
        let reading = ClockReading { digests, now, is_replaying, is_beside_step: open.has_inner(level) };
        requests.read_clock((path, level), reading, |step| open.has_come_to(level.step(), step))
    }

    pub(crate) fn answer(&self, level: Level, record: Record, answer: &Result<Bytes>) {
        self.lock().requests.answer(level, record, answer);
    }

    /// See [`Requests::come_to`](crate::rules::workflows::requests::Requests::come_to).
    pub(crate) fn follow_requests(&self, step: &StepPath, is_in_branch: bool) -> bool {
        self.lock().requests.come_to(step, is_in_branch || self.idleness.has_threads())
    }

    /// Returns the entries of requests that belong into the commit of this one.
    pub(crate) fn requests_before(&self, entry: &Entry) -> Vec<Entry> {
        if entry.is_work() { self.lock().requests.send_with(entry) } else { Vec::new() }
    }

    /// See [`Requests::at_end`](crate::rules::workflows::requests::Requests::at_end).
    pub(crate) fn last_requests(&self, has_waited: bool) -> Vec<Entry> {
        let Inner { requests, entries, .. } = &*self.lock();
        requests.at_end(has_waited, |level| entries.has_inner_steps(level))
    }

    /// Takes the steps whose attempts have ended. The end of a run that leaves still stores their requests.
    pub(super) fn end_requests<'a>(&self, inner: &mut Inner, steps: impl IntoIterator<Item = &'a StepPath>) {
        if !self.is_leaving() {
            steps.into_iter().for_each(|step| inner.requests.end_level(step));
        }
    }
}
