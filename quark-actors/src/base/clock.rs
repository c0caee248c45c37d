//! The clock for idle timeouts, timers, reminders, deferred saves and backoff. Tests can advance it.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::dry_run::DryRun;
use crate::base::rehearsal::Rehearsal;

/// The time source for idle timeouts, timers, reminders, deferred saves and backoff. Call and turn timeouts do not use it.
///
/// The default is the system's clock. Tests create a clock with [`for_tests`](Self::for_tests), share it among all silos, and
/// advance it.
#[derive(Clone, Default)]
pub struct Clock(Option<Arc<TestClock>>);

#[derive(Default)]
struct TestClock {
    /// The offset of this clock from the system clock.
    ahead: Mutex<Duration>,
    alarms: Mutex<Vec<Weak<Alarm>>>,
    /// Those among them that [`Clock::end_rests`] rings.
    rests: Mutex<Vec<Weak<Alarm>>>,
    pollers: Mutex<Vec<Weak<dyn Poller>>>,
    /// Notified when scheduled work completes.
    progress: Notify,
    rehearsal: Option<Rehearsal>,
    dry_run: Option<Arc<DryRun>>,
    /// It has stood still for a job with a journal.
    has_run_job: AtomicBool,
    skips_schedules: AtomicBool,
    /// The jobs for which it has stood still in vain, because they were not known to be idle.
    waited_for: Mutex<HashSet<u128>>,
}

impl Clock {
    /// The limit that bindings apply to [`advance`](Self::advance): 100 years.
    pub const MAX_ADVANCE: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

    /// Creates a clock that can be advanced.
    #[must_use]
    pub fn for_tests() -> Self {
        Self(Some(Arc::default()))
    }

    /// Same as [`for_tests`](Self::for_tests), and has each job with [steps](crate::steps) begin again after each entry of its
    /// journal. [`settle`](crate::messages::settle) fails if a later run takes another way.
    #[must_use]
    pub fn restarting_jobs() -> Self {
        Self(Some(Arc::new(TestClock { rehearsal: Some(Rehearsal::default()), ..TestClock::default() })))
    }

    pub(crate) fn rehearsal(&self) -> Option<&Rehearsal> {
        self.0.as_ref()?.rehearsal.as_ref()
    }

    /// Returns the clock of a silo that replays jobs, and runs no step.
    pub(crate) fn for_dry_run(dry_run: Arc<DryRun>) -> Self {
        Self(Some(Arc::new(TestClock { dry_run: Some(dry_run), ..TestClock::default() })))
    }

    pub(crate) fn dry_run(&self) -> Option<&DryRun> {
        self.0.as_ref()?.dry_run.as_deref()
    }

    pub(crate) fn note_waited_for(&self, job: u128) {
        self.0.iter().for_each(|test_clock| _ = locked(&test_clock.waited_for).insert(job));
    }

    pub(crate) fn has_waited_for(&self, job: u128) -> bool {
        self.0.as_ref().is_some_and(|test_clock| locked(&test_clock.waited_for).contains(&job))
    }

    /// Returns a timer for one moment.
    pub(crate) fn timer(&self, after: Duration) -> OneTime {
        let alarm = Alarm::new(self.clone());
        alarm.set(self.instant() + after.min(Self::MAX_ADVANCE));
        OneTime(alarm)
    }

    /// Lets [`end_rests`](Self::end_rests) ring a timer early.
    pub(crate) fn note_rest(&self, timer: &OneTime) {
        if let Some(test_clock) = &self.0 {
            let mut rests = locked(&test_clock.rests);
            rests.retain(|rest| rest.strong_count() > 0);
            rests.push(Arc::downgrade(&timer.0));
        }
    }

    /// Has the idle runs suspended now that would be after their rest, without moving a test clock. Returns true if there is one.
    /// For the bindings; not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn end_rests(&self) -> bool {
        let Some(test_clock) = &self.0 else { return false };
        let rests: Vec<_> = locked(&test_clock.rests).drain(..).filter_map(|rest| rest.upgrade()).collect();
        rests.iter().for_each(|rest| rest.set(self.instant()));
        !rests.is_empty()
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        SystemTime::now() + self.ahead()
    }

    /// Advances the clock. Work that becomes due runs in order, each item at its scheduled time. Returns when all of it has
    /// completed. The system clock cannot be advanced.
    pub async fn advance(&self, by: Duration) {
        let Some(test_clock) = &self.0 else { return };
        let mut end = self.instant() + by;
        self.wake_pollers(None);
        loop {
            let began = Instant::now();
            test_clock.has_run_job.store(false, Ordering::Relaxed);
            self.settled().await;
            // Otherwise thirty sleeps of a day would not fit into thirty days.
            if test_clock.has_run_job.load(Ordering::Relaxed) {
                end += began.elapsed();
            }
            let next = test_clock.alarms().iter().filter_map(|alarm| alarm.due()).min();
            let is_over = next.is_none_or(|next| next > end);
            self.move_to(next.filter(|_| !is_over).unwrap_or(end));
            if is_over {
                return self.settled().await;
            }
        }
    }

    /// Moves a test clock on at once, and waits for nothing. For the bindings; not a stable interface.
    #[doc(hidden)]
    pub fn jump(&self, by: Duration) {
        self.move_to(self.instant() + by.min(Self::MAX_ADVANCE));
        self.wake_pollers(None);
    }

    /// Sets whether schedules leave out the times that a test clock reaches. For the bindings; not a stable interface.
    #[doc(hidden)]
    pub fn skip_schedules(&self, skips: bool) {
        if let Some(test_clock) = &self.0 {
            test_clock.skips_schedules.store(skips, Ordering::Relaxed);
        }
    }

    pub(crate) fn skips_schedules(&self) -> bool {
        self.0.as_ref().is_some_and(|test_clock| test_clock.skips_schedules.load(Ordering::Relaxed))
    }

    /// Makes all scanners poll one partition or, with `None`, all. Returns false for the system clock, which does
    /// not track pollers; the caller must send them a message.
    pub(crate) fn wake_pollers(&self, partition: Option<u16>) -> bool {
        let Some(test_clock) = &self.0 else { return false };
        let pollers: Vec<_> = locked(&test_clock.pollers).iter().filter_map(Weak::upgrade).collect();
        pollers.iter().for_each(|poller| poller.request_poll(partition));
        true
    }

    pub(crate) fn add_poller(&self, poller: Weak<dyn Poller>) {
        if let Some(test_clock) = &self.0 {
            let mut pollers = locked(&test_clock.pollers);
            pollers.retain(|poller| poller.strong_count() > 0);
            pollers.push(poller);
        }
    }

    /// Returns how far this clock is ahead of the system clock.
    pub(crate) fn ahead(&self) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |test_clock| *locked(&test_clock.ahead))
    }

    pub(crate) fn instant(&self) -> Instant {
        Instant::now() + self.ahead()
    }

    /// Returns true if tests can advance the clock.
    pub(crate) fn is_test_clock(&self) -> bool {
        self.0.is_some()
    }

    fn move_to(&self, time: Instant) {
        let Some(test_clock) = &self.0 else { return };
        let missing = time.saturating_duration_since(self.instant());
        *locked(&test_clock.ahead) += missing;
        test_clock.alarms().iter().for_each(|alarm| alarm.changed.notify_one());
    }

    /// Waits until everything that is due has been done.
    async fn settled(&self) {
        let Some(test_clock) = &self.0 else { return };
        loop {
            let mut progress = std::pin::pin!(test_clock.progress.notified());
            progress.as_mut().enable();
            if test_clock.is_settled(self.instant()) {
                return;
            }
            progress.await;
        }
    }
}

impl TestClock {
    fn alarms(&self) -> Vec<Arc<Alarm>> {
        let mut alarms = locked(&self.alarms);
        alarms.retain(|alarm| alarm.strong_count() > 0);
        alarms.iter().filter_map(Weak::upgrade).collect()
    }

    fn is_settled(&self, now: Instant) -> bool {
        let alarms = self.alarms();
        // All at one instant, because work may pass to an alarm that was looked at before.
        let states: Vec<_> = alarms.iter().map(|alarm| locked(&alarm.state)).collect();
        states.iter().all(|state| state.is_settled(now))
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

/// Polls a store for work that is due.
pub(crate) trait Poller: Send + Sync {
    /// Schedules a poll of one partition or, with `None`, of all.
    fn request_poll(&self, partition: Option<u16>);
}

/// Wakes a task when something is due.
pub(crate) struct Alarm {
    clock: Clock,
    state: Mutex<AlarmState>,
    changed: Notify,
}

#[derive(Default)]
struct AlarmState {
    due: Option<Instant>,
    /// The task is running.
    is_awake: bool,
    /// The number of [`WorkGuard`] objects.
    running: usize,
    is_over: bool,
}

impl AlarmState {
    fn is_settled(&self, now: Instant) -> bool {
        let is_idle = !self.is_awake && self.running == 0 && self.due.is_none_or(|due| due > now);
        is_idle || self.is_over
    }
}

impl Alarm {
    pub(crate) fn new(clock: Clock) -> Arc<Self> {
        let this = Arc::new(Self { clock, state: Mutex::default(), changed: Notify::new() });
        if let Some(test_clock) = &this.clock.0 {
            locked(&test_clock.alarms).push(Arc::downgrade(&this));
        }
        this
    }

    /// Returns the clock's current time.
    pub(crate) fn now(&self) -> Instant {
        self.clock.instant()
    }

    pub(crate) fn date(&self) -> SystemTime {
        self.clock.now()
    }

    /// Sets the alarm, unless it is set to an earlier time.
    pub(crate) fn set(&self, due: Instant) {
        let mut state = locked(&self.state);
        if state.due.is_none_or(|before| due < before) {
            state.due = Some(due);
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Waits until the alarm is due, and clears it. Returns false once it has been shut down.
    pub(crate) async fn wait(&self) -> bool {
        loop {
            let due = {
                let mut state = locked(&self.state);
                if state.is_over {
                    return false;
                }
                state.is_awake = state.due.is_some_and(|due| due <= self.clock.instant());
                if state.is_awake {
                    state.due = None;
                    return true;
                }
                state.due
            };
            self.report();
            match due {
                Some(due) => {
                    let wakes = due.checked_sub(self.clock.ahead()).unwrap_or(due);
                    let _ = tokio::time::timeout_at(wakes, self.changed.notified()).await;
                }
                None => self.changed.notified().await,
            }
        }
    }

    /// Shuts the task down. Its work is no longer awaited.
    pub(crate) fn end(&self) {
        locked(&self.state).is_over = true;
        self.changed.notify_one();
        self.report();
    }

    /// Marks scheduled work as running. An [`advance`](Clock::advance) waits until the guard is dropped.
    pub(crate) fn work(self: &Arc<Self>) -> WorkGuard {
        WorkGuard(self.clock.is_test_clock().then(|| {
            locked(&self.state).running += 1;
            self.clone()
        }))
    }

    /// Records that a job with a journal has worked. An advance does not count the real time of that.
    pub(crate) fn note_job(&self) {
        self.clock.0.iter().for_each(|test_clock| test_clock.has_run_job.store(true, Ordering::Relaxed));
    }

    fn due(&self) -> Option<Instant> {
        let state = locked(&self.state);
        state.due.filter(|_| !state.is_over)
    }

    fn report(&self) {
        if let Some(test_clock) = &self.clock.0 {
            test_clock.progress.notify_waiters();
        }
    }
}

/// An alarm that rings once. From then on, a test clock stands still until it is dropped.
pub(crate) struct OneTime(Arc<Alarm>);

impl OneTime {
    pub(crate) async fn ring(&self) {
        self.0.wait().await;
    }
}

impl Drop for OneTime {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Guard for scheduled work in progress. Empty except with a test clock.
#[derive(Default)]
pub(crate) struct WorkGuard(Option<Arc<Alarm>>);

impl Drop for WorkGuard {
    fn drop(&mut self) {
        if let Some(alarm) = self.0.take() {
            locked(&alarm.state).running -= 1;
            alarm.report();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Sets an alarm for every `period`. Returns a list to which a separate task adds each due time, in seconds.
    fn rings(clock: &Clock, period: Duration) -> Arc<Mutex<Vec<u64>>> {
        let (alarm, began) = (Alarm::new(clock.clone()), clock.instant());
        alarm.set(began + period);
        let noted: Arc<Mutex<Vec<u64>>> = Arc::default();
        let notes = noted.clone();
        tokio::spawn(async move {
            for number in 1..u32::MAX {
                alarm.wait().await;
                alarm.set(began + (number + 1) * period);
                let (work, notes) = (alarm.work(), notes.clone());
                tokio::spawn(async move {
                    tokio::task::yield_now().await;
                    locked(&notes).push((number * period).as_secs());
                    drop(work);
                });
            }
        });
        noted
    }

    #[tokio::test]
    async fn everything_runs_at_its_time_before_an_advance_ends() {
        let (clock, other) = (Clock::for_tests(), Clock::for_tests());
        let [hours, days] = [3600, 86400].map(|seconds| rings(&clock, seconds * SECOND));
        let elsewhere = rings(&other, SECOND);
        let before = clock.now();
        clock.advance(25 * 3600 * SECOND).await;
        assert_eq!(*locked(&hours), (1..=25).map(|hour| hour * 3600).collect::<Vec<_>>());
        assert_eq!(*locked(&days), [86400]);
        assert!(clock.now().duration_since(before).unwrap() >= 25 * 3600 * SECOND);
        assert!(locked(&elsewhere).len() < 3600, "another clock was moved");
    }

    #[test]
    fn an_advance_waits_for_work_that_passes_from_one_alarm_to_another() {
        let (clock, is_done) = (Clock::for_tests(), Arc::new(AtomicBool::new(false)));
        let alarms: Vec<_> = (0..10).map(|_| Alarm::new(clock.clone())).collect();
        let (mut work, has_ended) = (alarms[0].work(), is_done.clone());
        let worker = std::thread::spawn(move || {
            for alarm in alarms.iter().rev().cycle().take(500_000) {
                work = alarm.work();
            }
            has_ended.store(true, Ordering::Release);
            drop(work);
        });
        while clock.advance(Duration::ZERO).now_or_never().is_none() {}
        assert!(is_done.load(Ordering::Acquire));
        worker.join().unwrap();
    }
}
