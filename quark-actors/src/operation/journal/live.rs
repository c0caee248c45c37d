//! The journal of one run: what its steps, its turns and its dispatcher share, and what they wait for.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use quark_core::{Error, Result};
use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit};
use tokio::time::Instant;

use super::departure::{Departure, Departures};
use super::entries::{Entries, Entry, EntryKind, Mark};
use super::idleness::Idleness;
use super::open_steps::{Activity, Arrival, Level, OpenSteps, Rest, Wait};
use super::pace::{Slow, Stopwatches};
use super::path::StepPath;
use super::pending_entries::PendingEntries;
use super::places::Places;
use super::races::Finish;
use super::signals::{Signal, name_in};
use super::wait_order::Precedent;
use super::way::{CATCHING_UP, Cancellation, LOOK, Way};
use crate::clock::WorkGuard;
use crate::operation::watched::Watched;
use crate::storage::to_millis;

/// The most steps that one run marks as skipped.
const MAX_SKIPPED: usize = 1_000;

/// Returns how many calls a method has made, and how many of them with a key.
type CallCounter = Box<dyn Fn() -> (u32, u32) + Send + Sync>;

pub(crate) struct Journal {
    inner: Mutex<Inner>,
    places: Places,
    idleness: Idleness,
    calls: OnceLock<CallCounter>,
    /// Set once this run has begun its first step.
    opened: OnceCell<()>,
    /// While the run only waits: a number that is new each time it begins to.
    rest: Watched<Option<u64>>,
    stage: Watched<Stage>,
    state_changed: Notify,
    decided: Notify,
    changed: Notify,
    /// Apart from `changed`, so that no step wakes the task that waits for it.
    got_verdict: Notify,
    step_cancelled: Notify,
    step_put_off: Notify,
    /// Has the run look whether its job is still its own, and has news.
    doubt: Notify,
    taking_place: tokio::sync::Mutex<()>,
    /// The number of reads of news that have begun.
    reads: AtomicU64,
    /// Locked during such a read. It has the number of the last one that has succeeded.
    reading: tokio::sync::Mutex<u64>,
}

/// How far a run has read what others have told its job.
#[derive(Clone, Copy, Default)]
pub(crate) struct News {
    /// See [`JobRow::news`](crate::storage::jobs::JobRow::news).
    pub(crate) count: u64,
    /// That of the last entry; `None` until the run knows the entries of earlier ones.
    pub(crate) position: Option<u64>,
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
    /// The steps whose error has had to wait for steps with an undo.
    held_errors: Vec<u64>,
    undecided: PendingEntries,
    /// See [`Journal::name_cause`].
    causes: Vec<String>,
    news: News,
    /// The count of the last read, of which a run that has left takes only the signals and what concerns the whole job.
    news_seen: u64,
    /// The ids of the signals that open steps are about to take.
    offered_signals: Vec<(u64, String)>,
    /// The open waits that have found their signals, with the places of those in their order.
    signalled: Vec<(u64, usize)>,
    /// The store may have entries that are not here.
    is_unsure: bool,
    verdict: Option<Error>,
    began_with_verdict: bool,
    /// A test clock also stands still until the run has looked for news.
    look: Option<WorkGuard>,
    is_used: bool,
    departures: Departures,
    counted_calls: (u32, u32),
    rests: u64,
    place: Option<OwnedSemaphorePermit>,
    /// A test clock stands still while a job with a journal works.
    work: Option<WorkGuard>,
    is_over: bool,
}

impl Inner {
    fn is_working(&self) -> bool {
        self.open.is_working() || !self.undecided.is_empty()
    }

    fn is_wound_down(&self) -> bool {
        self.verdict.is_some() && self.entries.is_settled() && self.undecided.is_empty()
    }

    fn may_run(&self, path: &StepPath) -> bool {
        self.verdict.is_none() || self.entries.leads_to_unsettled(path)
    }

    /// Returns false while the error of this step could make the job's code drop a step with an undo.
    ///
    /// With a verdict, other branches may yet come to such a step, also by catching errors of their own. So they get those one at a
    /// time: in the order of the journal, and last the one that has ended the job.
    fn may_give_error(&self, step: &StepPath) -> bool {
        let Some(verdict) = &self.verdict else {
            return !self.open.paths().any(|(path, works)| works && self.entries.is_unsettled(path));
        };
        let rank = |path| {
            let (position, error) = self.entries.error_of(path)?;
            Some(((error.message(), error.data()) == (verdict.message(), verdict.data()), position))
        };
        !self.open.paths().any(|(path, works)| works || self.entries.is_unsettled(path))
            && self.open.paths().filter_map(|(path, _)| rank(path)).all(|other| rank(step) <= Some(other))
    }

    /// Returns true if a step is about to give the error that it has held back. A rest would free the slots of the steps behind it.
    fn has_error_to_give(&self) -> bool {
        let mut held =
            self.held_errors.iter().filter_map(|step| self.open.path_of(self.open.level_of(*step)));
        held.any(|path| self.may_give_error(path))
    }

    fn holds_error(&self) -> bool {
        self.verdict.is_none() && self.held_errors.iter().any(|step| self.open.is_open(*step))
    }

    fn rest(&self) -> Option<Rest> {
        self.open.rest(|path| self.may_run(path))
    }

    fn cancellations(&self) -> Vec<Entry> {
        let cancelled = self.way.cancelled().iter().filter(|Cancellation { level, path, mark, .. }| {
            self.verdict.is_none() && self.open.goes_on(*level) && self.entries.mark(path) != Some(*mark)
        });
        cancelled.map(|one| self.entries.cancelled(&one.path, one.mark, one.open_for)).collect()
    }

    fn stamped(&self, entry: Entry) -> Entry {
        let path = entry.path();
        let finish = self.open.racer(&path).and_then(|step| self.open.races().finish_of(step));
        entry.set_aside(self.open.aside(&path)).with_finish(finish)
    }

    /// Returns true if the order of a race puts another step behind this one, whatever their order in the store.
    fn beats(&self, step: u64, other: &StepPath) -> bool {
        let both = self.open.races().finish_of(step).zip(self.entries.finish_of(other));
        both.is_some_and(|(own, other)| own.time() <= other.time())
    }
}

impl Journal {
    /// Waits for a place, unless it is given one. `is_used` if the job is known to have steps.
    pub(crate) async fn new(places: Places, place: Option<OwnedSemaphorePermit>, is_used: bool) -> Arc<Self> {
        let place = if place.is_some() { place } else { places.take().await };
        let work = Some(places.alarm().work());
        Arc::new(Self {
            inner: Mutex::new(Inner { is_used, is_unsure: is_used, place, work, ..Inner::default() }),
            places,
            idleness: Idleness::default(),
            calls: OnceLock::new(),
            opened: OnceCell::new(),
            rest: Watched::new(None),
            stage: Watched::new(Stage::Running),
            state_changed: Notify::new(),
            decided: Notify::new(),
            changed: Notify::new(),
            got_verdict: Notify::new(),
            step_cancelled: Notify::new(),
            step_put_off: Notify::new(),
            doubt: Notify::new(),
            taking_place: tokio::sync::Mutex::default(),
            reads: AtomicU64::new(0),
            reading: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn count_calls(&self, counter: CallCounter) {
        let _ = self.calls.set(counter);
    }

    /// Gives the calls since the last look to the step that has worked meanwhile.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.inner.lock().expect("no panic while locked");
        let calls = self.calls.get().map_or((0, 0), |count| count());
        let before = std::mem::replace(&mut inner.counted_calls, calls);
        if calls != before {
            inner.open.add_effect(calls.1 != before.1);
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
        let rests = stage == Stage::Running && only_waits && !inner.has_error_to_give();
        if rests != self.rest.get().is_some() {
            inner.rests += 1;
            let new = rests.then_some(inner.rests);
            self.rest.change(|rest| std::mem::replace(rest, new) != new);
        }
        if rests {
            if inner.place.is_some() && !inner.open.blocks_thread() {
                inner.place = None;
            }
        } else if inner.is_used && !inner.is_over && inner.work.is_none() {
            inner.work = Some(self.places.alarm().work());
        }
        self.changed.notify_waiters();
        if inner.verdict.is_some() {
            self.got_verdict.notify_waiters();
        }
        result
    }

    fn reach(&self, stage: Stage) {
        self.stage.change(|own| std::mem::replace(own, stage.max(*own)) < stage);
    }

    // ---- Entries -------------------------------------------------------------------------------------------------

    /// Takes the entries of earlier runs.
    pub(crate) fn load(&self, mut entries: Entries, news: News) {
        self.change(|inner| {
            inner.began_with_verdict = entries.verdict().is_some();
            // What it was told meanwhile.
            let told = [EntryKind::Verdict, EntryKind::Dismissed]
                .map(|kind| inner.entries.get(&StepPath::default(), kind));
            told.into_iter().flatten().for_each(|entry| entries.add(entry.clone()));
            (inner.news, inner.is_used) = (news, inner.is_used || entries.len() > 0);
            inner.verdict = entries.verdict().or(inner.verdict.take());
            inner.way.expect(&entries);
            inner.open.paths().for_each(|(path, _)| inner.way.reach(path, false));
            (inner.entries, inner.is_unsure) = (entries, false);
        });
    }

    /// Stands for that if there are none.
    pub(crate) fn load_nothing(&self) {
        self.lock().news.position = Some(0);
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
            inner.is_unsure |= is_stored.is_none();
            if is_stored == Some(false) {
                inner.open.set_finish(&path, None);
            }
            if is_stored == Some(true) {
                let given_back = (entry.kind() == EntryKind::Wait)
                    .then(|| inner.entries.taken_signal(&path).cloned())
                    .flatten();
                given_back.inspect(|signal| inner.open.wake_for_signal(signal.name()));
                inner.entries.add(inner.stamped(entry));
                inner.open.wake(&path).inspect(|signal| signal.notify_one());
            } else if is_stored.is_none() {
                inner.undecided.add_unknown(entry);
            }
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

    // ---- News ----------------------------------------------------------------------------------------------------

    pub(crate) fn news(&self) -> News {
        self.lock().news
    }

    /// Returns the count of the news of which the entries have all that the end of the job needs.
    pub(crate) fn news_seen(&self) -> u64 {
        let inner = self.lock();
        inner.news_seen.max(inner.news.count)
    }

    /// Has `read` look for news, unless another look has begun since this call. Returns what it returns; true without it.
    pub(crate) async fn read_news(&self, read: impl Future<Output = Result<bool>>) -> Result<bool> {
        let begun = self.reads.load(Ordering::Acquire);
        let mut last = self.reading.lock().await;
        if *last > begun {
            return Ok(true);
        }
        let number = self.reads.fetch_add(1, Ordering::AcqRel) + 1;
        let is_held = read.await?;
        if is_held {
            *last = number;
        }
        Ok(is_held)
    }

    /// Takes what others have told the job. With `read`, that is all up to there.
    pub(crate) fn take_news(&self, entries: Vec<Entry>, read: Option<News>) {
        self.change(|inner| {
            let is_running = self.stage.get() < Stage::Left;
            for entry in entries {
                let path = entry.path();
                if let Some(name) = entry.signal_name() {
                    if is_running {
                        inner.open.wake_for_signal(name);
                    }
                    inner.entries.add(entry);
                } else if is_running || path.depth() == 0 {
                    inner.entries.add(entry);
                    inner.open.wake(&path).inspect(|signal| signal.notify_one());
                }
            }
            inner.news_seen = read.map_or(inner.news_seen, |read| read.count);
            inner.verdict = inner.verdict.take().or(inner.entries.verdict());
            inner.news = read.filter(|_| is_running).unwrap_or(inner.news);
        });
    }

    // ---- The verdict ---------------------------------------------------------------------------------------------

    /// Decides that the job ends with this error, unless it has a verdict.
    pub(crate) fn set_verdict(&self, error: Error) {
        self.change(|inner| _ = inner.verdict.get_or_insert(error));
    }

    pub(crate) fn verdict(&self) -> Option<Error> {
        self.lock().verdict.clone()
    }

    /// Returns true if an operator has paused the job. A verdict ends that.
    pub(crate) fn is_paused(&self) -> bool {
        let inner = self.lock();
        inner.entries.is_paused() && inner.verdict.is_none()
    }

    pub(crate) async fn gets_verdict(&self) {
        self.until(&self.got_verdict, |inner| inner.verdict.is_some()).await;
    }

    /// Returns true if the job has a verdict, and nothing is left for it to wait for.
    pub(crate) fn is_wound_down(&self) -> bool {
        self.lock().is_wound_down()
    }

    pub(crate) async fn wound_down(&self) {
        self.until(&self.changed, Inner::is_wound_down).await;
    }

    /// Returns true if the job has a verdict for which it must run again at once, whatever it waits for.
    pub(crate) fn has_fresh_verdict(&self) -> bool {
        let inner = self.lock();
        inner.verdict.is_some() && !inner.began_with_verdict || inner.is_wound_down()
    }

    /// Returns false for a step that the job's verdict lets begin no more.
    pub(crate) fn may_run(&self, path: &StepPath) -> bool {
        self.lock().may_run(path)
    }

    /// Returns true if this run cannot end the job without success: another one may still settle a step, or knows more.
    pub(crate) fn needs_another_run(&self) -> bool {
        let inner = self.lock();
        inner.is_unsure || !inner.entries.is_settled() && !inner.began_with_verdict
    }

    /// See [`Inner::may_give_error`].
    pub(crate) fn may_give_error(&self, path: &StepPath) -> bool {
        self.lock().may_give_error(path)
    }

    /// Waits until a step may give its error to the job's code.
    pub(crate) async fn outwait_undos(&self, step: u64, path: &StepPath) {
        if !self.may_give_error(path) {
            let Inner { held_errors, open, .. } = &mut *self.lock();
            held_errors.retain(|step| open.is_open(*step));
            held_errors.push(step);
        }
        self.until(&self.changed, |inner| inner.may_give_error(path)).await;
    }

    /// Returns true while the job's code has yet to get such an error, which may make it drop this step.
    pub(crate) fn is_behind_error(&self, path: &StepPath) -> bool {
        let inner = self.lock();
        inner.holds_error() && !inner.entries.leads_to_unsettled(path) && !self.is_leaving()
    }

    /// Waits until those errors are given. After `patience`, nothing is behind them any more.
    pub(crate) async fn errors_given(&self, patience: Duration) {
        let given = self.until(&self.changed, |inner| !inner.holds_error() || self.is_leaving());
        if tokio::time::timeout(patience, given).await.is_err() {
            self.change(|inner| inner.held_errors.clear());
        }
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
            inner.is_used = true;
            if inner.departures.has_any() {
                self.reach(Stage::Leaving);
            }
            inner.way.reach(&path, inner.entries.has(&path));
            inner.stopwatches.open(number, level.step(), Instant::now());
            Ok((number, path))
        })
    }

    pub(crate) fn level_of(&self, step: u64) -> Level {
        self.lock().open.level_of(step)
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

    /// The same for the signal of a wait, which counts only if it was sent by the wait's end. Unless `may_wait`, it only looks.
    /// With `takes_it`, no other such wait gets that signal.
    pub(crate) fn signal_or_wait(
        &self,
        step: u64,
        wait: Wait,
        takes_it: bool,
        may_wait: bool,
    ) -> Option<Signal> {
        self.change(|inner| {
            let (name, all) = (wait.signal.as_deref().unwrap_or_default(), inner.entries.signals());
            let is_free = |signal: &&Signal| {
                let id = signal.id();
                !inner.offered_signals.iter().any(|(other, offered)| *other != step && *offered == id)
                    && !inner.undecided.takes_signal(&id)
            };
            let is_in_time = |signal: &&Signal| wait.until.is_none_or(|end| signal.sent() <= end);
            let found = if takes_it { all.untaken(name).find(is_free) } else { all.first(name) };
            let found = found.filter(is_in_time).cloned();
            match &found {
                Some(signal) if takes_it => {
                    inner.offered_signals.retain(|(other, _)| *other != step);
                    inner.offered_signals.push((step, signal.id()));
                }
                None if may_wait => inner.open.set_activity(step, Activity::Waits(wait)),
                _ => {}
            }
            found
        })
    }

    /// Returns the entries that free the signals of the waits to which an attempt has not come. In an earlier run, such a wait has lost
    /// its race in the last moment.
    pub(crate) fn unseen_signals(&self, step: u64, path: &StepPath) -> Vec<Entry> {
        let Inner { open, entries, .. } = &*self.lock();
        let is_unseen = |wait: &&StepPath| {
            wait.depth() == path.depth() + 1
                && entries.taken_signal(wait).is_some()
                && !open.has_come_to(step, wait)
        };
        entries.within(path).filter(is_unseen).map(|wait| entries.renewed_wait(wait)).collect()
    }

    /// Waits until the signals of lost races are free again, also in the store.
    pub(crate) async fn signals_given_back(&self) {
        self.until(&self.decided, |inner| !inner.undecided.gives_signal_back(|path| inner.open.has(path)))
            .await;
    }

    /// Records that a wait has found its signal.
    pub(crate) fn find_signal(&self, step: u64, signal: &Signal) {
        let Inner { signalled, entries, .. } = &mut *self.lock();
        signalled.push((step, entries.signals().place_of(signal)));
    }

    /// Waits until the other waits have ended whose signals were sent before this one's. Otherwise a stop could come too late for
    /// what a later signal has set off.
    pub(crate) async fn outwait_earlier_signals(&self, step: u64) {
        let own = self.lock().signalled.iter().find(|(other, _)| *other == step).copied();
        let Some((_, place)) = own else { return };
        let is_first =
            self.until(&self.decided, |inner| inner.signalled.iter().all(|(_, other)| *other >= place));
        // In Rust, the job may have stopped polling the other wait.
        let _ = tokio::time::timeout(CATCHING_UP, is_first).await;
    }

    /// Waits until the run has come to its stored steps, or has stopped doing so. A wait that ends before could win a race against a
    /// branch that had come further than it has now.
    pub(crate) async fn outwait_replay(&self) {
        while !self.is_leaving()
            && self.ahead(|_| true).is_some()
            && self.lock().way.is_replaying(Instant::now())
        {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Keeps the [order of stored waits](super::wait_order) for a step that has just begun.
    pub(crate) async fn keep_order_of_waits(
        &self,
        step: u64,
        precedents: Vec<Precedent>,
        may_have_branches: bool,
    ) {
        for Precedent { milestone, is_expected } in precedents {
            if milestone.has_ended && self.lock().beats(step, &milestone.step) {
                continue;
            }
            while self.lock().open.put_off(step, &milestone, may_have_branches && is_expected) {
                self.step_put_off.notify_one();
                tokio::select! {
                    biased;
                    () = self.leaving() => return,
                    () = self.new_entry(step) => {}
                }
            }
        }
    }

    pub(crate) async fn step_put_off(&self) {
        self.step_put_off.notified().await;
    }

    /// While that order holds up a step, returns a number that grows with the replay, but not with new steps.
    pub(crate) fn held_up_at(&self) -> Option<usize> {
        let inner = self.lock();
        Some(inner.open.held_up_at()? + inner.way.passed())
    }

    /// See [`OpenSteps::give_up_order`].
    pub(crate) fn give_up_order(&self) -> Option<StepPath> {
        self.lock().open.give_up_order()
    }

    /// Has a step keep the [order of races](super::races).
    pub(crate) fn enter_race(&self, step: u64) {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.enter_race(step, entries);
    }

    pub(crate) fn finish_of(&self, path: &StepPath) -> Option<i64> {
        self.lock().entries.finish_of(path).map(Finish::time)
    }

    pub(crate) fn follower_in_race(&self, step: u64) -> Option<u64> {
        self.lock().open.races().follower_of(step)
    }

    /// A job with a verdict gets its errors in an order of their own.
    pub(crate) fn is_first_in_race(&self, step: u64, now: SystemTime) -> bool {
        let inner = self.lock();
        inner.verdict.is_some() || inner.open.races().is_first(step, to_millis(now) * 1_000)
    }

    /// Returns the id of the signal that a step is about to take.
    pub(crate) fn offered_signal(&self, step: u64) -> Option<String> {
        self.lock().offered_signals.iter().find(|(other, _)| *other == step).map(|(_, id)| id.clone())
    }

    pub(crate) fn end_attempt(&self, step: u64, path: &StepPath, has_succeeded: bool) {
        self.change(|inner| {
            inner.open.end_attempt(step);
            if !has_succeeded {
                inner.way.excuse(path);
            }
        });
    }

    /// Records that the code of a level has ended while other tasks are in its steps.
    pub(crate) fn finish(&self, level: Level) {
        self.change(|inner| inner.open.finish(level).inspect(|path| inner.way.excuse(path)));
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
        self.change(|inner| {
            inner.open.end(step);
            for (_, id) in inner.offered_signals.extract_if(.., |(other, _)| *other == step) {
                inner.open.wake_for_signal(name_in(&id));
            }
            inner.stopwatches.close(step, Instant::now());
        });
        if self.lock().signalled.extract_if(.., |(other, _)| *other == step).count() > 0 {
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

    /// Waits until the run has a place, which it has given up while it only waited.
    pub(crate) async fn take_place(&self) {
        let _one_at_a_time = self.taking_place.lock().await;
        if self.lock().place.is_none() {
            let place = self.places.take().await;
            self.change(|inner| inner.place = place.filter(|_| !inner.is_over));
        }
    }

    /// Waits until another run finds no place.
    pub(crate) async fn place_is_wanted(&self) {
        self.places.wanted().await;
    }

    /// Lets another job have the place, because this one's code has ended.
    pub(crate) fn give_up_place(&self) {
        self.lock().place = None;
    }

    /// Says that the code around a step no longer wants its result.
    pub(crate) fn abandon(&self, step: u64) {
        self.change(|inner| inner.open.abandon(step));
    }

    /// See [`OpenSteps::tell_if_unwanted`].
    pub(crate) fn tell_if_unwanted(&self, step: u64) -> bool {
        self.lock().open.tell_if_unwanted(step)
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

    // ---- The past ------------------------------------------------------------------------------------------------

    /// See [`OpenSteps::arrive`].
    pub(crate) fn arrive(&self, step: u64, is_in_branch: bool) -> Arrival {
        let is_in_branch = is_in_branch || self.idleness.has_threads();
        let Inner { open, entries, .. } = &mut *self.lock();
        open.arrive(step, is_in_branch, entries)
    }

    /// Returns true if a step would be in the past, unless it is in a branch.
    pub(crate) fn may_be_past(&self, step: u64, path: &StepPath) -> bool {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_around(step, entries).is_some_and(|past| past.ahead_of(path).is_some())
    }

    /// See [`Way::add_in_past`].
    pub(crate) fn add_in_past(&self) -> bool {
        self.lock().way.add_in_past()
    }

    /// Records whether a step runs in the past on purpose.
    pub(crate) fn set_catching_up(&self, catches_up: bool) {
        self.lock().way.set_catching_up(catches_up);
    }

    /// Records that the job's code gets the stored error of a step in the past.
    pub(crate) fn give_past_error(&self, step: u64, path: &StepPath) {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_around(step, entries).into_iter().for_each(|past| past.give_error(path.clone()));
    }

    /// Gives access to the skips within a step, or within the job, that are not stored yet.
    pub(crate) fn skips<T: Default>(&self, level: u64, access: impl FnOnce(&mut Vec<Entry>) -> T) -> T {
        self.lock().open.skips_within(level).map(access).unwrap_or_default()
    }

    /// Returns why the code of a step, or of the job, must not end with this error: an earlier run has got it too, and has gone on.
    pub(crate) fn misfit_of_error(&self, step: u64, error: &Error) -> Option<String> {
        let Inner { open, entries, .. } = &mut *self.lock();
        let past = open.past_within(step, entries).filter(|past| past.newest().is_some())?;
        let (source, newest) =
            past.source_of(!entries.has_error(error), |path| entries.has_ended_with(path, error))?;
        Some(format!(
            "it would end at the stored error of \"{source}\", although it has gone on from that to \"{newest}\" before; catch it again: {}",
            error.message()
        ))
    }

    /// Returns why that code must not end at all, with this error or without one: it is still in the past.
    pub(crate) fn misfit_of_ending(
        &self,
        step: u64,
        error: Option<&Error>,
        is_strict: bool,
    ) -> Option<String> {
        let Inner { open, entries, verdict, .. } = &mut *self.lock();
        if verdict.is_some() || !is_strict && open.skips_within(step)?.is_empty() {
            return None;
        }
        let newest = open.past_within(step, entries)?.newest()?;
        let ending = error.map_or("return".to_owned(), |error| format!("end with {}", error.message()));
        Some(format!(
            "it has gone on to \"{newest}\" before; restore that name or, if it is meant to end earlier, use `quark jobs retry --force`. It would {ending}"
        ))
    }

    /// Returns an entry of this run as it is to be stored.
    pub(crate) fn stamped(&self, entry: &Entry, now: SystemTime) -> Entry {
        let inner = &mut *self.lock();
        if matches!(entry.kind(), EntryKind::Outcome | EntryKind::Wait | EntryKind::Attempt) {
            let (path, now) = (entry.path(), to_millis(now) * 1_000);
            let is_outcome = entry.kind() == EntryKind::Outcome;
            let is_over = is_outcome || entry.finish().is_some_and(|end| end.time() <= now);
            let finish = match inner.open.racer(&path) {
                Some(_) if is_over => Some(inner.entries.next_finish(now)),
                None if is_outcome => Some(Finish::EARLIEST),
                _ => entry.finish(),
            };
            inner.open.set_finish(&path, finish);
        }
        inner.stamped(entry.clone())
    }

    // ---- The way -------------------------------------------------------------------------------------------------

    /// Records that the job's code has cancelled a step. A run that leaves holds outcomes back, so a timeout of its code says
    /// nothing then.
    pub(crate) fn cancel_step(&self, cancellation: Cancellation) {
        if !self.is_leaving() {
            self.change(|inner| inner.way.cancel(cancellation));
            self.step_cancelled.notify_one();
        }
    }

    /// Records that the job's code gets the failure of a step.
    pub(crate) fn give_failure(&self, path: &StepPath) {
        let mut inner = self.lock();
        if !inner.entries.is_handled(path) {
            inner.way.give_failure(path.clone());
        }
    }

    /// Returns the steps whose failures the job's code has gone on from by beginning this one.
    pub(crate) fn take_handled(&self, step: &StepPath) -> Vec<StepPath> {
        self.lock().way.take_handled(step)
    }

    /// Records that the job's code ends with an error whose cause is the failure of the step with this name.
    pub(crate) fn name_cause(&self, step: String) {
        self.lock().causes.push(step);
    }

    /// Returns the entries that say so, for the failures that count as handled.
    pub(crate) fn causes(&self) -> Vec<Entry> {
        let Inner { entries, causes, .. } = &*self.lock();
        let handled =
            entries.of_kind(EntryKind::Handled).map(Entry::path).filter(|path| entries.is_handled(path));
        let named = handled.filter(|path| causes.contains(&path.to_string()));
        named.map(|path| entries.with_other_handling(&path)).collect()
    }

    /// Expects none of the stored steps any more, because a branch has been cut short.
    pub(crate) fn excuse_all(&self) {
        self.lock().way.excuse(&StepPath::default());
    }

    /// See [`Way::excuse_before`].
    pub(crate) fn excuse_before(&self, step: &StepPath) {
        let Inner { way, entries, .. } = &mut *self.lock();
        way.excuse_before(entries, step);
    }

    /// Returns the entries that give the job's next attempt its chance. A run that has come to no step, as when its actor did not
    /// start, says nothing about them.
    pub(crate) fn after_failure(&self) -> Vec<Entry> {
        let Inner { way, entries, .. } = &*self.lock();
        if way.has_begun() { entries.after_failure(&StepPath::default()) } else { Vec::new() }
    }

    pub(crate) async fn step_cancelled(&self) {
        self.step_cancelled.notified().await;
    }

    /// Returns the marks of the cancellations that are not stored yet.
    pub(crate) fn cancellations(&self) -> Vec<Entry> {
        self.lock().cancellations()
    }

    /// The same for a caller that stores them.
    pub(crate) fn take_cancellations(&self) -> Vec<Entry> {
        self.change(|inner| {
            let marks = inner.cancellations();
            inner.way.forget_cancelled();
            marks
        })
    }

    /// Records that this thread blocks in a step.
    pub(crate) fn block_thread(&self) {
        self.lock().way.block(std::thread::current().id());
    }

    /// Returns true if several threads have.
    pub(crate) fn has_branches(&self) -> bool {
        self.lock().way.has_branches()
    }

    /// See [`Way::is_repeated`].
    pub(crate) fn is_replaying(&self, level: Level) -> bool {
        let inner = self.lock();
        inner.open.path_of(level).is_some_and(|path| inner.way.is_repeated(path))
    }

    /// Returns the number of stored steps that the run has come to.
    pub(crate) fn passed(&self) -> usize {
        self.lock().way.passed()
    }

    /// Returns a stored step that the run is expected to come to, and for which `matches` is true.
    pub(crate) fn ahead(&self, matches: impl Fn(&StepPath) -> bool) -> Option<StepPath> {
        let inner = self.lock();
        inner.way.ahead().find(|path| inner.may_run(path) && matches(path)).cloned()
    }

    /// Returns true if the run has come to a step.
    pub(crate) fn has_begun(&self) -> bool {
        self.lock().way.has_begun()
    }

    /// Records that the run comes to no further step. With a verdict, it need not.
    pub(crate) fn end_way(&self) {
        let mut inner = self.lock();
        if inner.verdict.is_none() {
            inner.way.end();
        }
    }

    /// Returns the marks of the stored steps that it has left out.
    pub(crate) fn skipped(&self) -> Vec<Entry> {
        let inner = self.lock();
        inner.way.skipped().take(MAX_SKIPPED).map(|path| inner.entries.marked(path, Mark::Skipped)).collect()
    }

    // ---- The run -------------------------------------------------------------------------------------------------

    pub(crate) fn is_used(&self) -> bool {
        self.lock().is_used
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

    /// Lets a test clock go on, unless a step has begun, or the run has come out of its rest.
    pub(crate) fn free_clock(&self) {
        let mut inner = self.lock();
        if !inner.is_used || self.rest.get().is_some() {
            self.let_clock_go(&mut inner);
        }
    }

    fn let_clock_go(&self, inner: &mut Inner) {
        if inner.is_used && inner.work.is_some() {
            self.places.alarm().note_job();
        }
        inner.work = None;
    }

    /// Halts the run if it is still in this rest, and returns what it waits for. With a verdict, that may be nothing.
    pub(crate) fn suspend(&self, number: u64) -> Option<Option<Rest>> {
        self.change(|inner| {
            (self.rest.get() == Some(number)).then(|| {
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
        !inner.is_used || may_have_passed && !inner.open.is_working()
    }

    /// Takes such a reason back.
    pub(crate) fn lift(&self, reason: Departure) {
        self.lock().departures.remove(reason);
    }

    /// Returns true if a pause is among the reasons.
    pub(crate) fn is_pausing(&self) -> bool {
        self.lock().departures.has_pause()
    }

    pub(crate) async fn asked_to_leave(&self) {
        self.until(&self.changed, |inner| inner.departures.has_any()).await;
    }

    pub(crate) fn leaves_at_next_step(&self) -> bool {
        self.lock().departures.has_any()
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

    /// Makes a test clock wait until the guard is dropped.
    pub(crate) fn work(&self) -> WorkGuard {
        self.places.alarm().work()
    }

    /// Has the run look at its row. A test clock waits for that if it `may_have_news`.
    pub(crate) fn doubt(&self, may_have_news: bool) {
        if may_have_news && self.stage.get() < Stage::Closed {
            self.lock().look = Some(self.work());
        }
        self.doubt.notify_one();
    }

    /// Waits for a [doubt](Self::doubt). Returns the guard for the look that follows.
    pub(crate) async fn doubted(&self) -> Option<WorkGuard> {
        self.doubt.notified().await;
        self.lock().look.take()
    }

    pub(crate) fn close(&self) {
        self.change(|inner| {
            inner.look = None;
            self.reach(Stage::Closed);
        });
    }

    pub(crate) async fn closed(&self) {
        self.stage.until(|stage| *stage == Stage::Closed).await;
    }

    /// Gives back what the run has held. Its host may keep the journal for longer.
    pub(crate) fn release(&self) {
        self.idleness.release();
        let mut inner = self.lock();
        (inner.is_over, inner.place, inner.look) = (true, None, None);
        self.let_clock_go(&mut inner);
        (inner.entries, inner.way) = Default::default();
        self.reach(Stage::Closed);
    }
}
