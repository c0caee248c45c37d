//! The jobs that were done, and those that have failed, in each minute of the last day, as far as the store retains them.
//!
//! 1. **A time is counted once, and remembered**, unless it is so recent that commits may still arrive. So a look costs as much as has
//!    ended since the last one, however many jobs the store has.
//! 2. **The past is counted in slices, the newest first.** One look takes only some, and says how far back it has come.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quark_core::Result;
use serde::Serialize;
use tokio::time::Instant;

use crate::api::jobs::{JobId, JobStatus};
use crate::persist::{JobPages, StoreLink};
use crate::storage::jobs::{JobClass, JobCursor, JobQuery, MINUTE, Stage};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, from_millis, to_millis};

/// Times are Unix milliseconds.
const DAY: i64 = 24 * 60 * MINUTE;
/// A job's end is stored within this time.
const SETTLING: i64 = 10_000;
/// A slice of time doubles while it has fewer jobs than this, and is halved otherwise.
const JOBS_IN_SLICE: u64 = 10_000;
/// After this time, a look begins no further slice.
const LONGEST_LOOK: Duration = Duration::from_millis(500);
/// In a store that cannot count them: the rows of the first read, and of each further one.
const FIRST_PAGE: usize = 16;
const PAGE: usize = 1_000;

/// The jobs that have ended in one minute.
#[derive(Clone, Copy, Default, Serialize)]
struct Endings {
    done: u64,
    failed: u64,
}

/// What a chart shows. Times are Unix milliseconds.
#[derive(Serialize)]
pub struct Chart {
    now: i64,
    /// Earlier times are yet to be counted.
    counted_since: i64,
    /// By their beginnings. Those in which nothing has ended are left out.
    minutes: BTreeMap<i64, Endings>,
}

#[derive(Default)]
pub(super) struct Throughput {
    minutes: BTreeMap<i64, Endings>,
    counted: Range<i64>,
    slice: i64,
}

impl Throughput {
    /// Returns the chart of this span before now, at most a day.
    pub(super) async fn chart(&mut self, link: &StoreLink, span: Duration) -> Result<Chart> {
        let (now, began) = (to_millis(link.now().await?.shown), Instant::now());
        let span = i64::try_from(span.as_millis()).unwrap_or(DAY).min(DAY);
        let (first, settled) = ((now - span) / MINUTE * MINUTE, now - SETTLING);
        // After a long time without a look, the gap is as much work as a new beginning.
        if (settled - self.counted.end).abs() > 5 * MINUTE {
            *self = Self { minutes: BTreeMap::new(), counted: settled..settled, slice: SETTLING };
        }
        if self.counted.end < settled {
            add(&mut self.minutes, count(link, self.counted.end..settled).await?);
            self.counted.end = settled;
        }
        while self.counted.start > first && began.elapsed() < LONGEST_LOOK {
            let start = first.max(self.counted.start - self.slice);
            let jobs = add(&mut self.minutes, count(link, start..self.counted.start).await?);
            self.slice =
                if jobs < JOBS_IN_SLICE { DAY.min(2 * self.slice) } else { SETTLING.max(self.slice / 2) };
            self.counted.start = start;
        }
        self.minutes = self.minutes.split_off(&(now - DAY - MINUTE));
        let mut minutes = self.minutes.range(first..).map(|(minute, endings)| (*minute, *endings)).collect();
        add(&mut minutes, count(link, self.counted.end..now + SETTLING).await?);
        Ok(Chart { now, counted_since: self.counted.start.max(first), minutes })
    }
}

/// Returns the number of the jobs that it has added.
fn add(minutes: &mut BTreeMap<i64, Endings>, more: Vec<(i64, Endings)>) -> u64 {
    let mut jobs = 0;
    for (minute, Endings { done, failed }) in more {
        let sum = minutes.entry(minute).or_default();
        (sum.done, sum.failed, jobs) = (sum.done + done, sum.failed + failed, jobs + done + failed);
    }
    jobs
}

async fn count(link: &StoreLink, times: Range<i64>) -> Result<Vec<(i64, Endings)>> {
    let done = by_minute(link, JobStatus::Done, times.clone()).await?.into_iter();
    let failed = by_minute(link, JobStatus::Failed, times).await?.into_iter();
    let done = done.map(|(minute, done)| (minute, Endings { done, failed: 0 }));
    Ok(done.chain(failed.map(|(minute, failed)| (minute, Endings { done: 0, failed }))).collect())
}

async fn by_minute(link: &StoreLink, status: JobStatus, times: Range<i64>) -> Result<Vec<(i64, u64)>> {
    if let Some(counts) = link.count_by_minute(status, times.clone()).await? {
        return Ok(counts);
    }
    let id = JobId::new(ActorKey::new("", ""), MessageId(0));
    let start = JobCursor { id, stage: Stage::Ended, number: 0, since: from_millis(times.end), due: None };
    let query = JobQuery::Newest { class: JobClass::Status(status), actor_type: None };
    let (mut pages, mut size) = (JobPages::of(link, query).after(Some(start)), FIRST_PAGE);
    let mut counts = BTreeMap::new();
    while let Some(page) = pages.next(size).await? {
        let ends: Vec<_> = page.iter().map(|row| to_millis(row.since())).collect();
        for end in ends.iter().filter(|end| times.contains(end)) {
            *counts.entry(end / MINUTE * MINUTE).or_default() += 1;
        }
        if ends.last().is_some_and(|oldest| *oldest < times.start) {
            break;
        }
        size = PAGE.min(4 * size);
    }
    Ok(counts.into_iter().collect())
}
