//! The reads of the tasks that wait for a worker.
//!
//! While an old snapshot is open, as during a backup, each such read passes over all tasks that have run since. A poll then only looks
//! whether a task is new, and the [upkeep](super::upkeep) names the snapshot.
//!
//! No index shows that a signal is new, but it takes a number. So a worker without hints also reads when a number has been taken.
//!
//! An idle worker's poll also looks at the intake, which saves its silo a statement for that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use quark_core::postgres::Parameter;
use quark_core::{Result, Text};
use tokio::time::Instant;

use super::fields::Fields;
use super::front_hint::{FrontHint, ReadReport};
use super::{Inner, rows, signed};
use crate::storage::jobs::{FoundTask, Occasion, ReadyQuery};
use crate::storage::to_millis;

const READ: &str = "quark.read_tasks($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)";
const HAS_NEW: &str = "SELECT quark.has_new_tasks($1, $2, $3), pg_sequence_last_value('quark.numbers')";
/// A read is slow if it passes over this many entries of the index for nothing.
const MANY: usize = 5_000;
/// A read is [dear](crate::storage::jobs::JobStore::has_dear_reads) if it passes over this many.
const SOME: usize = 500;
/// For this long after such reads, a poll misses a task that was started earlier than [`SLACK`] before them.
const SPARED_FOR: Duration = Duration::from_secs(5);
const SLACK: Duration = Duration::from_secs(1);
/// A busy cluster takes numbers all the time. So they count only after this pause for each [`MANY`] entries that a read has passed over.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct ReadyTasks {
    last: Mutex<LastRead>,
    was_dear: AtomicBool,
    front_hint: Mutex<FrontHint>,
    intake_seen_empty: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Default)]
enum LastRead {
    #[default]
    Fast,
    /// It may have met rows that nobody sees any more, and that the next one skips.
    Slow,
    /// So was the one before.
    SlowAgain { time: SystemTime, pause: Duration, last_number: Option<i64> },
}

impl ReadyTasks {
    fn last(&self) -> MutexGuard<'_, LastRead> {
        self.last.lock().expect("no panic while locked")
    }

    /// Returns when the last read began that has found the intake empty.
    pub(super) fn intake_seen_empty(&self) -> Option<Instant> {
        *self.intake_seen_empty.lock().expect("no panic while locked")
    }

    pub(super) fn was_dear(&self) -> bool {
        self.was_dear.load(Ordering::Relaxed)
    }

    /// `most` limits that of each demand.
    pub(super) async fn read(
        &self,
        store: &Inner,
        query: &ReadyQuery,
        most: usize,
    ) -> Result<Vec<FoundTask>> {
        let (now, last, mut demands) = (&query.now, *self.last(), Vec::from_iter(&query.demands));
        demands.sort_by_key(|demand| !demand.takes_own_queue);
        let names: Vec<_> = demands.iter().map(|demand| demand.name.as_str()).collect();
        if let LastRead::SlowAgain { time, pause, last_number } = last
            && query.occasion != Occasion::News
            && (time..time + SPARED_FOR).contains(now)
            && let Some(row) = store.read(HAS_NEW, &[&names, &to_millis(time - SLACK)]).await?.first()
        {
            let (has_new, number): (bool, Option<i64>) = (rows::field(row, 0)?, rows::field(row, 1)?);
            let may_be_woken =
                query.occasion == Occasion::Poll && number != last_number && *now >= time + pause;
            if !has_new && !may_be_woken {
                return Ok(Vec::new());
            }
        }
        let mosts: Vec<_> = demands.iter().map(|demand| signed(demand.most.min(most))).collect();
        let lowests: Vec<_> = demands.iter().map(|demand| i32::from(demand.lowest)).collect();
        let taken: Vec<_> =
            demands.iter().flat_map(|demand| &demand.taken).map(|it| it.cast_signed()).collect();
        let (is_idle, began) = (query.occasion != Occasion::News, Instant::now());
        let owned = demands.partition_point(|demand| demand.takes_own_queue) as i32;
        let queues: Vec<_> = query.queues.iter().map(Text::as_str).collect();
        let (mut rounds, mut last_keys, mut closed) = (Vec::new(), Vec::new(), Vec::new());
        for demand in &demands {
            for (priority, round) in demand.cursor.iter() {
                rounds.push(format!("{priority} {}", demand.name));
                last_keys.push(round.last());
                closed.push(round.closed_at().unwrap_or(i64::MAX));
            }
        }
        let (until, rounds) = (to_millis(*now), Vec::from_iter(rounds.iter().map(String::as_str)));
        let hint = *self.front_hint.lock().expect("no panic while locked");
        let front = hint.front();
        let values: [&dyn Parameter; 12] = [
            &names, &mosts, &lowests, &until, &taken, &owned, &queues, &rounds, &last_keys, &closed, &front,
            &is_idle,
        ];
        let answer = store.read(READ, &values).await?;
        let mut first = answer.first().map_or(Ok(&[][..]), |row| rows::field(row, 0))?;
        let (passed, buffers, last_number, has_no_intake): (i64, _, _, _) =
            Fields::read(&mut first, |it| (it.number(), it.number(), it.number_or_null(), it.flag()))?;
        let mut found = Vec::with_capacity(answer.len());
        if !first.is_empty() {
            found.push(Fields::read(&mut first, Fields::task)?);
        }
        for row in &answer[1..] {
            found.push(Fields::read(&mut rows::field(row, 0)?, Fields::task)?);
        }
        if has_no_intake {
            *self.intake_seen_empty.lock().expect("no panic while locked") = Some(began);
        }
        let is_dear = passed >= signed(SOME + 3 * (answer.len() + taken.len()));
        self.was_dear.store(is_dear, Ordering::Relaxed);
        let oldest_routed =
            is_dear.then(|| found.iter().filter_map(number_if_routed_at_once).min()).flatten();
        let report = ReadReport { began, is_dear, buffers, oldest_routed };
        *self.front_hint.lock().expect("no panic while locked") = hint.after(report);
        let next = match last {
            _ if passed < signed(MANY + answer.len() + taken.len()) => LastRead::Fast,
            LastRead::Fast => LastRead::Slow,
            _ => LastRead::SlowAgain {
                time: *now,
                pause: PAUSE.mul_f64(passed as f64 / MANY as f64),
                last_number,
            },
        };
        *self.last() = next;
        store.upkeep.set_slow_reads(matches!(next, LastRead::SlowAgain { .. }));
        Ok(found)
    }
}

/// Returns the number of a task that is routed and was not due at a time.
fn number_if_routed_at_once(task: &FoundTask) -> Option<i64> {
    let row = task.row();
    let is_due_at_once = row.state.wakes == Some(SystemTime::UNIX_EPOCH) || row.news > row.state.news_read;
    (is_due_at_once && row.start.is_routed()).then_some(row.number.cast_signed())
}
