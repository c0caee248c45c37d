//! The journal of one run: what its steps, its turns and its executor share, and what they wait for.
//!
//! One lock guards all of its parts, because whether the run rests follows from several of them.

mod cleaning;
mod holdings;
mod news;
mod ordering;
mod racing;
mod recalling;
mod replay;
mod signal_claims;
mod time_without_code;
mod verdict;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use quark_core::Result;
use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit};
use tokio::time::Instant;

use self::holdings::Holdings;
pub(crate) use self::news::News;
use self::news::{Inbox, NewsReads};
pub(crate) use self::racing::InRace;
use self::racing::Racing;
pub(crate) use self::recalling::Recalled;
use self::signal_claims::SignalClaims;
use self::time_without_code::TimeWithoutCode;
use self::verdict::Verdict;
use super::clean_up::{CleanUp, Phase};
use super::departure::{Departure, Departures};
use super::entries::{Entries, Entry, EntryKind};
use super::idleness::Idleness;
use super::job_slots::JobSlots;
use super::open_steps::{Activity, Level, OpenSteps, Rest, Wait};
use super::order::Order;
use super::pace::{Slow, Stopwatches};
use super::path::StepPath;
use super::pending_entries::PendingEntries;
use super::requests::Requests;
use super::succession::Succession;
use super::way::Way;
use crate::rules::runs::watched::Watched;
use crate::storage::to_millis;

/// Returns how many calls with a key a method has made.
type CallCounter = Box<dyn Fn() -> u32 + Send + Sync>;

pub(crate) struct Journal {
    inner: Mutex<Inner>,
    places: JobSlots,
    idleness: Idleness,
    succession: Succession,
    calls: OnceLock<CallCounter>,
    /// Set once this run has begun its first step.
    opened: OnceCell<()>,
    /// While the run only waits: a number that is new each time it begins to.
    rest: Watched<Option<u64>>,
    stage: Watched<Stage>,
    state_changed: Notify,
    decided: Notify,
    changed: Notify,
    /// Something has happened that the run's supervisor must see to.
    stirred: Notify,
    /// Apart from `changed`, so that no step wakes the task that waits for it.
    got_verdict: Notify,
    step_cancelled: Notify,
    step_put_off: Notify,
    /// Has the run look whether its job is still its own, and has news.
    doubt: Notify,
    taking_place: tokio::sync::Mutex<()>,
    /// Held by the one new step that watches the replay. The others wait in their order.
    watching_replay: tokio::sync::Mutex<()>,
    news_reads: NewsReads,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Running,
    /// No step begins.
    Leaving,
    /// And none works any more, so the run is to be cancelled.
    Left,
    /// The run was cancelled or suspended.
    Closed,
}

#[derive(Default)]
struct Inner {
    entries: Entries,
    open: OpenSteps,
    way: Way,
    stopwatches: Stopwatches,
    order: Order,
    racing: Racing,
    undecided: PendingEntries,
    requests: Requests,
    inbox: Inbox,
    signal_claims: SignalClaims,
    verdict: Verdict,
    clean_up: CleanUp,
    departures: Departures,
    holdings: Holdings,
    time_without_code: TimeWithoutCode,
    /// The store may have entries that are not here.
    is_unsure: bool,
    is_used: bool,
    counted_calls: u32,
    rests: u64,
}

impl Inner {
    fn add(&mut self, entry: Entry) {
        self.order.note(&entry, &self.entries);
        self.entries.add(entry);
    }

    fn note_ended(&mut self, steps: Vec<(u64, StepPath)>) {
        self.end_in_races(&steps);
        self.order.end(steps, &self.open);
    }

    /// A clean-up is short, so neither a pause nor a move ends it, or the replay before it.
    fn departs(&self) -> bool {
        self.departures.has_any() && self.clean_up.phase == Phase::None
    }

    fn is_working(&self) -> bool {
        self.open.is_working() || !self.undecided.is_empty()
    }

    fn rest(&self) -> Option<Rest> {
        self.open.rest(|path| self.may_run(path))
    }

    fn stamped(&self, entry: Entry) -> Entry {
        let path = entry.path();
        let reached = self.racing.reached(&path).filter(|_| entry.kind() == EntryKind::Outcome);
        let finish = self.open.number_of(&path).and_then(|step| self.order.finish_of(step));
        entry
            .set_aside(self.open.aside(&path), self.open.added(&path))
            .with_finish(finish)
            .with_reached(reached)
            .behind_records()
    }
}

impl Journal {
    /// `is_used` if the job is known to have steps.
    pub(crate) fn new(places: JobSlots, place: Option<OwnedSemaphorePermit>, is_used: bool) -> Arc<Self> {
        let holdings = Holdings::new(place, &places);
        Arc::new(Self {
            inner: Mutex::new(Inner { is_used, is_unsure: is_used, holdings, ..Inner::default() }),
            places,
            idleness: Idleness::default(),
            succession: Succession::default(),
            calls: OnceLock::new(),
            opened: OnceCell::new(),
            rest: Watched::new(None),
            stage: Watched::new(Stage::Running),
            state_changed: Notify::new(),
            decided: Notify::new(),
            changed: Notify::new(),
            stirred: Notify::new(),
            got_verdict: Notify::new(),
            step_cancelled: Notify::new(),
            step_put_off: Notify::new(),
            doubt: Notify::new(),
            taking_place: tokio::sync::Mutex::default(),
            watching_replay: tokio::sync::Mutex::default(),
            news_reads: NewsReads::default(),
        })
    }

    pub(crate) fn count_calls(&self, counter: CallCounter) {
        let _ = self.calls.set(counter);
    }

    /// Gives the calls since the last look to the step that has worked meanwhile.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.inner.lock().expect("no panic while locked");
        let calls = self.calls.get().map_or(0, |count| count());
        if std::mem::replace(&mut inner.counted_calls, calls) != calls {
            inner.open.add_effect(true);
        }
        inner
    }

    /// Makes a change, with all that follows from it.
    fn change<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock();
        let result = change(&mut inner);
        let stage = self.stage.get();
        if stage == Stage::Leaving && !inner.is_working() {
            self.reach(Stage::Left);
        }
        let only_waits = inner.open.len() > 0 && !inner.is_working() && inner.way.cancelled().is_empty();
        let rests =
            stage == Stage::Running && only_waits && !inner.has_error_to_give() && !inner.racing.is_closing();
        if rests != self.rest.get().is_some() {
            inner.rests += 1;
            let new = rests.then_some(inner.rests);
            self.rest.change(|rest| std::mem::replace(rest, new) != new);
        }
        let is_without_code = !rests && !inner.open.may_run_code();
        inner.time_without_code.set_passing(is_without_code);
        if rests {
            let Inner { holdings, open, .. } = &mut *inner;
            holdings.rest(open);
        } else if inner.is_used {
            inner.holdings.stop_clock(&self.places);
        }
        self.changed.notify_waiters();
        self.stir();
        if inner.verdict.is_given() {
            self.got_verdict.notify_waiters();
        }
        result
    }

    fn reach(&self, stage: Stage) {
        self.stage.change(|own| std::mem::replace(own, stage.max(*own)) < stage);
    }

    // ---- Entries -------------------------------------------------------------------------------------------------

    /// Takes the entries of earlier runs, each with the time at which it was stored. That precedes the first step.
    pub(crate) fn load(&self, mut stored: Vec<(Entry, SystemTime)>, news: News, now: SystemTime) {
        // Force is for what the operator could know of, and not for what is stored later.
        let forced = stored.iter().rposition(|(entry, _)| entry.is_force()).unwrap_or(0);
        stored[..forced].iter_mut().for_each(|(entry, _)| entry.force());
        let (mut entries, mut order, mut requests) =
            (Entries::default(), Order::default(), Requests::default());
        for (entry, time) in stored {
            if entry.kind() == EntryKind::Requests {
                requests.load(&entry);
                continue;
            }
            order.note_stored(&entry, time, &entries);
            entries.add(entry);
        }
        order.end_sleeps(now, &entries);
        self.change(|inner| {
            let had_verdict = entries.verdict().is_some();
            // What it was told meanwhile.
            let told = [EntryKind::Verdict, EntryKind::Dismissed]
                .map(|kind| inner.entries.get(&StepPath::default(), kind));
            told.into_iter().flatten().for_each(|entry| entries.add(entry.clone()));
            inner.requests = requests;
            inner.inbox.start_at(news);
            inner.is_used |= entries.len() > 0;
            inner.verdict.load(entries.verdict(), had_verdict);
            inner.way.expect(&entries);
            inner.open.paths().for_each(|(path, _)| inner.way.reach(path, false));
            (inner.entries, inner.order, inner.is_unsure) = (entries, order, false);
        });
    }

    /// Precedes [`load`](Self::load). `began` is the time at which an earlier run has begun to clean up.
    pub(crate) fn load_for_clean_up(&self, stored: &[(Entry, SystemTime)], began: Option<SystemTime>) {
        self.lock().clean_up.load(stored, began);
    }

    /// Has the first caller do what precedes the first step, and the others wait for that.
    pub(crate) async fn open(&self, create: impl Future<Output = Result<()>>) -> Result<()> {
        self.opened.get_or_try_init(|| create).await.copied()
    }

    pub(crate) fn was_opened(&self) -> bool {
        self.opened.initialized()
    }

    pub(crate) fn entries<T>(&self, query: impl FnOnce(&Entries) -> T) -> T {
        query(&self.lock().entries)
    }

    /// See [`Entries::next_undo`].
    pub(crate) fn next_undo(&self) -> u32 {
        self.lock().entries.next_undo()
    }

    /// Returns the number of steps that are stored, or on their way.
    pub(crate) fn len(&self) -> usize {
        let inner = self.lock();
        inner.entries.len() + inner.undecided.len()
    }

    /// Returns an entry of this run as it is to be stored.
    pub(crate) fn stamped(&self, entry: &Entry, now: SystemTime) -> Entry {
        let inner = &mut *self.lock();
        if entry.kind() == EntryKind::Outcome {
            inner.racing.note_outcome(&entry.path(), now);
        }
        inner.order.send(entry, to_millis(now) * 1_000, &inner.open);
        let front =
            (entry.kind() == EntryKind::Wait).then(|| inner.open.front(&entry.path(), to_millis(now)));
        inner.stamped(entry.clone()).with_front(front.flatten()).with_successors(self.succession.starts())
    }

    /// Records that an entry is on its way to the store.
    pub(crate) fn offer(&self, entry: &Entry) {
        self.change(|inner| inner.undecided.add(entry));
    }

    /// The same for entries that no step of this run has made. Returns false, and takes none, once the run is suspended or has left.
    pub(crate) fn offer_while_running(&self, entries: &[Entry]) -> bool {
        self.change(|inner| {
            let is_running = self.stage.get() < Stage::Left;
            entries.iter().filter(|_| is_running).for_each(|entry| inner.undecided.add(entry));
            is_running
        })
    }

    /// Returns the entries that are on their way, or in doubt.
    pub(crate) fn undecided(&self) -> Vec<Entry> {
        self.lock().undecided.all()
    }

    /// `is_stored` is `None` if only the next run can find that out.
    pub(crate) fn decide(&self, entry: Entry, is_stored: Option<bool>) {
        self.change(|inner| {
            let path = entry.path();
            inner.undecided.remove(&entry);
            inner.requests.decide(&entry, is_stored == Some(true));
            inner.is_unsure |= is_stored.is_none();
            if is_stored == Some(false) {
                inner.order.set_finish(&path, None, &inner.open);
            }
            if is_stored == Some(true) {
                let given_back = (entry.kind() == EntryKind::Wait)
                    .then(|| inner.entries.taken_signal(&path).cloned())
                    .flatten();
                given_back.inspect(|signal| inner.open.wake_for_signal(signal.name()));
                inner.add(inner.stamped(entry));
                inner.open.wake(&path).inspect(|signal| signal.notify_one());
            } else if is_stored.is_none() {
                inner.undecided.add_unknown(entry);
            }
            inner.close_losers(&path);
        });
        self.decided.notify_waiters();
    }

    /// Returns true if the step has an outcome, or if that may be on its way.
    pub(crate) fn has_ended(&self, path: &StepPath) -> bool {
        let inner = self.lock();
        inner.entries.has_ended(path) || inner.undecided.has(path)
    }

    /// Waits until no entry of this step is on its way.
    pub(crate) async fn decided(&self, path: &StepPath) {
        self.until(&self.decided, |inner| !inner.undecided.has(path)).await;
    }

    pub(crate) async fn all_decided(&self) {
        self.until(&self.decided, |inner| inner.undecided.is_empty()).await;
    }

    async fn until(&self, told: &Notify, condition: impl Fn(&Inner) -> bool) {
        loop {
            let told = told.notified();
            if condition(&self.lock()) {
                return;
            }
            told.await;
        }
    }

    /// Completes when a step has got an entry since the last time, or the code around it has ended.
    pub(crate) async fn new_entry(&self, step: u64) {
        let signal = self.lock().open.signal(step);
        signal.unwrap_or_default().notified().await;
    }

    /// Waits until a step has begun, in this run or in an earlier one.
    pub(crate) async fn first_step(&self) {
        self.until(&self.changed, |inner| inner.is_used).await;
    }

    /// Returns the steps that have a place, or ask for one, and do not wait for it.
    pub(crate) fn unused_places(&self) -> Vec<StepPath> {
        let inner = self.lock();
        inner
            .entries
            .places()
            .map(|(asked, _)| asked.path())
            .filter(|path| !inner.open.is_waiting(path) && !inner.entries.has_open_child(path))
            .collect()
    }

    // ---- Steps ---------------------------------------------------------------------------------------------------

    /// See [`OpenSteps::begin`].
    pub(crate) fn begin(
        &self,
        level: Level,
        name: &str,
        takes_none: Option<&'static str>,
    ) -> Result<(u64, StepPath)> {
        self.change(|inner| {
            let (number, path) = inner.open.begin(level, name, takes_none)?;
            inner.order.begin(&path, &inner.open);
            inner.is_used = true;
            if inner.departs() {
                self.reach(Stage::Leaving);
            }
            // A loser that has stored nothing is no new step.
            inner.way.reach(&path, inner.entries.has(&path) || inner.entries.has_lost(&path));
            if inner.entries.has_ended(&path) {
                inner.way.replay_outcome(number);
            }
            inner.stopwatches.open(number, level.step(), Instant::now());
            Ok((number, path))
        })
    }

    pub(crate) fn level_of(&self, step: u64) -> Level {
        self.lock().open.level_of(step)
    }

    pub(crate) fn is_duplicate(&self, step: u64) -> bool {
        self.lock().open.is_duplicate(step)
    }

    pub(crate) fn is_open(&self, step: u64) -> bool {
        self.lock().open.is_open(step)
    }

    /// Returns true if more than this many steps are open, or an entry is on its way.
    pub(crate) fn has_more_open_than(&self, steps: usize) -> bool {
        let inner = self.lock();
        inner.open.len() > steps || !inner.undecided.is_empty() || inner.is_unsure
    }

    pub(crate) fn set_activity(&self, step: u64, activity: Activity) {
        self.change(|inner| inner.open.set_activity(step, activity));
    }

    pub(crate) fn set_group(&self, step: u64, group: Option<u64>) {
        self.lock().open.set_group(step, group);
    }

    /// Returns what the entries have for a step. If that is nothing, the step waits, with no moment between for an entry to come.
    pub(crate) fn find_or_wait<T>(
        &self,
        step: u64,
        wait: Wait,
        find: impl Fn(&Entries) -> Option<T>,
    ) -> Option<T> {
        self.change(|inner| {
            let found = find(&inner.entries);
            if found.is_none() {
                inner.open.set_activity(step, Activity::Waits(wait));
            }
            found
        })
    }

    pub(crate) fn end_attempt(&self, step: u64, path: &StepPath, has_succeeded: bool) {
        self.change(|inner| {
            let ended = inner.open.end_attempt(step);
            self.end_requests(inner, ended.iter().map(|(_, path)| path).chain([path]));
            inner.note_ended(ended);
            if !has_succeeded {
                inner.way.excuse(path);
            }
        });
    }

    /// Records that the code of a level has ended while other tasks are in its steps.
    /// Returns its path.
    pub(crate) fn finish(&self, level: Level) -> Option<StepPath> {
        self.change(|inner| inner.open.finish(level).inspect(|path| inner.way.excuse(path)))
    }

    /// Returns true if that is so for the job's own code.
    pub(crate) fn has_returned(&self) -> bool {
        !self.lock().open.goes_on(Level::default())
    }

    /// See [`OpenSteps::is_outlived`].
    pub(crate) fn is_outlived(&self, step: u64, or_job: bool) -> bool {
        self.lock().open.is_outlived(step, or_job)
    }

    pub(crate) fn end(&self, step: u64) {
        let had_signal = self.change(|inner| {
            let ended = inner.open.end(step);
            self.end_requests(inner, ended.iter().map(|(_, path)| path));
            inner.note_ended(ended);
            inner.way.end_step(step);
            inner.stopwatches.close(step, Instant::now());
            inner.signal_claims.end(step, &mut inner.open)
        });
        if had_signal {
            self.decided.notify_waiters();
        }
    }

    /// Times an attempt of a step, or the job's own code, which has no name.
    pub(crate) fn start_stopwatch(&self, step: u64, name: String, limit: Option<Duration>) {
        let mut inner = self.lock();
        if inner.open.is_open(step) {
            inner.stopwatches.start(step, name, limit, Instant::now());
        }
    }

    /// Only a success tells how long such work of this method takes.
    pub(crate) fn stop_stopwatch(&self, step: u64, method: &str, has_succeeded: bool) {
        let stopped = self.lock().stopwatches.stop(step, Instant::now());
        if let Some((name, took)) = stopped.filter(|_| has_succeeded) {
            self.places.pace().add(method, &name, took);
        }
    }

    /// Returns the slowest of what runs far longer than its kind.
    pub(crate) fn slow(&self, method: &str) -> Option<Slow> {
        let (long, overdue): (_, Vec<_>) = {
            let (inner, now) = (self.inner.lock().expect("no panic while locked"), Instant::now());
            (inner.stopwatches.long(now), inner.stopwatches.overdue(now).collect())
        };
        let slow = long.into_iter().filter_map(|(step, time)| self.places.pace().judge(method, step, time));
        slow.chain(overdue).max_by_key(|slow| slow.time)
    }

    /// Says that the code around a step no longer wants its result.
    pub(crate) fn abandon(&self, step: u64) {
        self.change(|inner| inner.open.abandon(step));
    }

    /// See [`OpenSteps::tell_if_unwanted`].
    pub(crate) fn tell_if_unwanted(&self, step: u64) -> bool {
        self.lock().open.tell_if_unwanted(step)
    }

    /// Answers as [`tell_if_unwanted`](Self::tell_if_unwanted) does, but spoils no result.
    pub(crate) fn is_unwanted(&self, step: u64) -> bool {
        self.lock().open.unwanted_chain(step).is_some()
    }

    pub(crate) fn was_told(&self, step: u64) -> bool {
        self.lock().open.was_told(step)
    }

    pub(crate) fn add_turn(&self) {
        self.lock().open.add_effect(false);
    }

    /// See [`OpenSteps::has_used_key`].
    pub(crate) fn has_used_key(&self, step: Option<u64>) -> bool {
        self.lock().open.has_used_key(step)
    }

    pub(crate) fn has_effects_around(&self, step: u64) -> bool {
        self.lock().open.has_effects_around(step)
    }

    /// Has the conditions looked at again.
    pub(crate) fn notice_state(&self) {
        self.change(|inner| inner.open.end_watches());
        self.state_changed.notify_waiters();
    }

    /// Completes at the first [change](Self::notice_state) after this call.
    pub(crate) fn state_changed(&self) -> impl Future<Output = ()> {
        self.state_changed.notified()
    }

    // ---- The run -------------------------------------------------------------------------------------------------

    /// Has the run's supervisor begin its work, if it has not.
    pub(crate) fn stir(&self) {
        self.stirred.notify_one();
    }

    /// Waits for the first change of the journal, or for [`stir`](Self::stir).
    pub(crate) async fn stirred(&self) {
        self.stirred.notified().await;
    }

    pub(crate) fn is_used(&self) -> bool {
        self.lock().is_used
    }

    pub(crate) fn succession(&self) -> &Succession {
        &self.succession
    }

    pub(crate) fn idleness(&self) -> &Idleness {
        &self.idleness
    }

    pub(crate) fn awaits_child(&self) -> bool {
        let inner = self.lock();
        inner.open.paths().any(|(path, _)| inner.entries.has_open_child(path))
    }

    pub(crate) fn is_resting(&self) -> bool {
        self.rest.get().is_some()
    }

    /// Waits until the run only waits. Returns the number of that rest.
    pub(crate) async fn rest_begins(&self) -> u64 {
        self.rest.first(|rest| *rest).await
    }

    pub(crate) async fn rest_ends(&self, number: u64) {
        self.rest.until(|rest| *rest != Some(number)).await;
    }

    pub(crate) fn rest(&self) -> Rest {
        self.lock().rest().unwrap_or_default()
    }

    /// Halts the run if it is still in this rest, and returns what it waits for. With a verdict, that may be nothing.
    pub(crate) fn suspend(&self, number: u64) -> Option<Option<Rest>> {
        self.change(|inner| {
            (self.rest.get() == Some(number) && !inner.close_stranded()).then(|| {
                self.reach(Stage::Left);
                inner.rest()
            })
        })
    }

    /// Lets no further step begin. Returns true if none works.
    pub(crate) fn leave(&self) -> bool {
        self.change(|inner| {
            self.reach(Stage::Leaving);
            !inner.is_working()
        })
    }

    /// Has the run leave when it comes to a step. Returns false if one works or, unless it `may_have_passed` some, it has come to one.
    pub(crate) fn leave_at_next_step(&self, reason: Departure, may_have_passed: bool) -> bool {
        let mut inner = self.lock();
        inner.departures.add(reason);
        self.changed.notify_waiters();
        self.stir();
        !inner.is_used || may_have_passed && !inner.open.is_working()
    }

    /// Takes such a reason back.
    pub(crate) fn lift(&self, reason: Departure) {
        self.lock().departures.remove(reason);
    }

    /// Returns true if a pause is among the reasons.
    pub(crate) fn is_pausing(&self) -> bool {
        let inner = self.lock();
        inner.departs() && inner.departures.has_pause()
    }

    pub(crate) async fn asked_to_leave(&self) {
        self.until(&self.changed, Inner::departs).await;
    }

    pub(crate) fn leaves_at_next_step(&self) -> bool {
        self.lock().departs()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.stage.get() >= Stage::Leaving
    }

    pub(crate) async fn leaving(&self) {
        self.stage.until(|stage| *stage >= Stage::Leaving).await;
    }

    /// Waits until a run that leaves has no step that works.
    pub(crate) async fn left(&self) {
        self.stage.until(|stage| *stage >= Stage::Left).await;
    }

    pub(crate) async fn closed(&self) {
        self.stage.until(|stage| *stage == Stage::Closed).await;
    }
}
