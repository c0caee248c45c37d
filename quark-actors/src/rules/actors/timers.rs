//! The timers of one actor.

use std::time::Duration;

use quark_core::{MAX_TIMEOUT, Text};

use crate::persist::turn_changes::Timer;

#[derive(Default)]
pub(super) struct Timers(Vec<Running>);

struct Running {
    method: Text,
    timer: Timer,
    due: Duration,
    /// A tick is in the mailbox. Further ticks are skipped meanwhile.
    waits: bool,
}

impl Timers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn keep_alive(&self) -> bool {
        self.0.iter().any(|running| running.timer.keeps_alive())
    }

    pub(super) fn has_queued_tick(&self) -> bool {
        self.0.iter().any(|running| running.waits)
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.0.iter().map(|running| running.due).min()
    }

    /// Iterates over the timers: method, interval, and time of the next tick.
    pub(super) fn list(&self) -> impl Iterator<Item = (&Text, Duration, Duration)> {
        self.0.iter().map(|running| (&running.method, running.timer.interval(), running.due))
    }

    /// Sets or, with `None`, cancels timers.
    pub(super) fn change(&mut self, changes: Vec<(Text, Option<Timer>)>, now: Duration) {
        for (method, timer) in changes {
            self.0.retain(|running| running.method != method);
            if let Some(timer) = timer {
                self.0.push(Running { method, timer, due: now + timer.interval(), waits: false });
            }
        }
    }

    /// Same as [`change`](Self::change), but a timer that is set as it was keeps its time. Otherwise frequent restarts would put
    /// it off for ever.
    pub(super) fn change_at_start(&mut self, mut changes: Vec<(Text, Option<Timer>)>, now: Duration) {
        let is_only = |method: &Text| changes.iter().filter(|(other, _)| other == method).count() == 1;
        let kept = self.0.iter().filter(|running| is_only(&running.method));
        let kept: Vec<_> = kept.map(|running| (running.method.clone(), Some(running.timer))).collect();
        changes.retain(|change| !kept.contains(change));
        self.change(changes, now);
    }

    /// Schedules the next ticks of the timers that are due. Returns the methods for which the caller must queue a tick: none
    /// unless the actor `takes_ticks`.
    pub(super) fn tick(&mut self, now: Duration, takes_ticks: bool) -> Vec<Text> {
        self.0.sort_by_key(|running| running.due);
        let due = self.0.iter_mut().filter(|running| running.due <= now);
        due.filter_map(|running| {
            running.due = next_time(running.due, running.timer.interval(), now);
            (takes_ticks && !std::mem::replace(&mut running.waits, true)).then(|| running.method.clone())
        })
        .collect()
    }

    /// Records that a tick has left the mailbox. Returns false if its timer was cancelled or reset since.
    pub(super) fn unqueue(&mut self, method: &str) -> bool {
        let running = self.0.iter_mut().find(|running| running.method == method);
        running.is_some_and(|running| std::mem::take(&mut running.waits))
    }
}

/// Returns the first time after `now` that is a whole number of intervals after `due`.
fn next_time(due: Duration, every: Duration, now: Duration) -> Duration {
    let passed = now.saturating_sub(due).as_nanos() / every.as_nanos().max(1);
    let passed = u32::try_from(passed + 1).unwrap_or(u32::MAX);
    due + every.checked_mul(passed).unwrap_or(MAX_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_times_are_left_out() {
        let at = Duration::from_millis;
        for (now, next) in [(100, 110), (109, 110), (110, 120), (1_234, 1_240)] {
            assert_eq!(next_time(at(100), at(10), at(now)), at(next));
        }
    }

    #[test]
    fn a_restart_that_sets_a_timer_again_does_not_put_it_off() {
        let (at, mut timers) = (Duration::from_secs, Timers::default());
        let every = |seconds| vec![("tick".into(), Some(Timer::every(at(seconds))))];
        timers.change(every(10), at(0));
        timers.change_at_start(every(10), at(9));
        assert_eq!(timers.next_due(), Some(at(10)));
        timers.change_at_start(every(20), at(9));
        assert_eq!(timers.next_due(), Some(at(29)));
    }
}
