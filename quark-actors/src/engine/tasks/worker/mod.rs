//! Claims tasks from the store while its silo has a free slot. A silo has one worker for all its tasks.
//!
//! 1. **Nothing is claimed ahead**, so no task waits for one worker while another is idle.
//! 2. **The highest priority goes first, and the names take turns.** But no slot waits for the read of the name whose turn it is.
//!    Among equals, a worker prefers the ids that its silo owns, so that workers seldom reach for the same task.
//! 3. **A worker only takes what has no holder.** The owner of a task's id frees the claim of a silo that has ended.
//! 4. **It needs no wake-up.** A [hint](hints) only ends its pause, and lets it poll less often.
//! 5. **It keeps only what it can begin.** A task whose code does not begin is released, and none is claimed until the host answers.
//! 6. **A worker with queues reads only those.** A job is in the queue that its start names, or else in that of its task.
//! 7. **Within a name and priority, the fairness keys take turns** ([`fair_round`]).
//! 8. **A task costs no more among many names.** A read then asks only about the names that have news or their turn. It asks about each of
//!    the others after a [pause](TaskSlots::pause_of_idle_task) that grows with their number.

mod fair_round;
mod feed;
mod feeds;
mod shares;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use foldhash::HashMap;
use futures_util::future::OptionFuture;
use quark_core::hints::{Listener, MERGED_FOR};
use quark_core::{Caller, Result, TaskDefinitions, Text, View, host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

use self::fair_round::Read;
use self::feed::TaskFeed;
use self::feeds::{Next, TaskFeeds};
use self::shares::Share;
use crate::base::haste;
use crate::engine::controls::KnownOrders;
use crate::engine::dispatcher::Dispatcher;
use crate::engine::tasks::task_queues::takes_queue_of;
use crate::persist::StoreLink;
use crate::persist::type_context::TypeContext;
use crate::rules::runs::JobRun;
use crate::storage::hints;
use crate::storage::jobs::{Demand, JobRow, Occasion, ReadyQuery, order_of_tasks};
use crate::values::task_slots::TaskSlots;

/// The pause after a look that has begun a task. It doubles up to the second, or while the worker is [calm](Listener::is_calm), the third.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(2), Duration::from_millis(100), Duration::from_millis(250)];
/// For this long, tasks are taken from the last read. An urgent one may wait as long.
const FRESH: Duration = Duration::from_millis(50);
/// The time between two reads without a free slot, which let delayed tasks join their order; and after a read that has failed.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// The least and the most that a worker reads, beyond its free slots.
const WINDOW: (usize, usize) = (32, 512);
/// The most workers for which that is multiplied, because the others take some.
const RIVALS: usize = 4;

/// The dispatchers of a silo's tasks.
#[derive(Default)]
struct Tasks(Mutex<Vec<Weak<Dispatcher>>>);

/// Has the silo's worker claim the jobs of this type, if it is that of a task.
pub(crate) fn add(dispatcher: &Arc<Dispatcher>, caller: &Caller) {
    let (context, tasks) = (dispatcher.context(), host::silo_data::<Tasks>(caller));
    let Some(slots) = context.task_slots().cloned() else { return };
    let mut all = tasks.0.lock().expect("no panic while locked");
    all.push(Arc::downgrade(dispatcher));
    slots.add_name();
    // At once, so that a test clock waits for the first look.
    slots.alarm().set(slots.alarm().now());
    if all.len() == 1 {
        slots.follow_clock();
        let (caller, tasks) = (caller.clone(), tasks.clone());
        let (listener, feeds) =
            (context.link().map(StoreLink::listener).unwrap_or_default(), TaskFeeds::default());
        let worker = Worker {
            context: context.clone(),
            caller,
            slots,
            tasks,
            feeds,
            queues: Vec::new(),
            read_at: None,
            is_idle: false,
            listener,
        };
        context.spawn(worker.run());
    }
}

/// Returns the names of the tasks that a silo runs at the moment, each with their number. Not a stable interface.
#[must_use]
pub fn running_tasks(caller: &Caller) -> Vec<(String, usize)> {
    let count = |one: &Dispatcher| {
        one.claimed_jobs().iter().filter(|job| job.has_begun() && !job.is_cancelled()).count()
    };
    let counts = dispatchers(caller).map(|one| (one.context().name().to_string(), count(&one)));
    counts.filter(|(_, count)| *count > 0).collect()
}

/// Returns the runs of all tasks of a silo.
pub(super) fn claimed_tasks(caller: &Caller) -> Vec<Arc<JobRun>> {
    dispatchers(caller).flat_map(|one| one.claimed_jobs()).collect()
}

/// Returns true for one of a silo's tasks, which acts for all.
pub(crate) fn is_first(dispatcher: &Arc<Dispatcher>, caller: &Caller) -> bool {
    let tasks = host::silo_data::<Tasks>(caller);
    let all = tasks.0.lock().expect("no panic while locked");
    all.first().is_some_and(|first| first.as_ptr() == Arc::as_ptr(dispatcher))
}

fn dispatchers(caller: &Caller) -> impl Iterator<Item = Arc<Dispatcher>> + use<> {
    let all = host::silo_data::<Tasks>(caller).0.lock().expect("no panic while locked").clone();
    all.into_iter().filter_map(|one| one.upgrade())
}

/// A queue that no task has may be a typing error.
fn warn_of_unnamed_queues(own: &TaskDefinitions) {
    let named: BTreeSet<_> = own.queues_of_tasks().collect();
    for queue in own.queues().iter().filter(|queue| !named.contains(queue.as_str())) {
        tracing::warn!(target: quark_core::HANDLER,
            "no task has the queue {queue:?}, so only the jobs whose starts name it are in it; the tasks have {}",
            Vec::from_iter(named.iter().copied()).join(", "));
    }
}

/// Returns true if another silo owns the id of a task, and takes its queue.
fn is_taken_by_its_owner(caller: &Caller, view: &View, task: &JobRow) -> bool {
    let (name, id) = (&task.id.actor().actor_type, &task.id.actor().actor_id);
    let owner = || view.silo(caller.owner(name, id).ok()??.as_str());
    !caller.owns(name, id).unwrap_or(false) && owner().is_none_or(|owner| takes_queue_of(&owner.tasks, task))
}

struct Worker {
    /// That of any task: they share the store, the clock and the stop.
    context: Arc<TypeContext>,
    caller: Caller,
    slots: TaskSlots,
    tasks: Arc<Tasks>,
    /// One for each name.
    feeds: TaskFeeds,
    /// The queues that it takes; empty for all.
    queues: Vec<Text>,
    read_at: Option<Instant>,
    /// The last look has read, and has found nothing that is due.
    is_idle: bool,
    listener: Listener,
}

/// Why a worker looks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// A slot is free, a task is due, or its own silo has told it.
    Alarm,
    Hint,
    Poll,
}

impl Worker {
    async fn run(mut self) {
        let (context, alarm) = (self.context.clone(), self.slots.alarm().clone());
        tokio::select! {
            biased;
            () = context.stop_begins() => {}
            () = self.work() => {}
        }
        alarm.end();
    }

    async fn work(&mut self) {
        let (alarm, mut pause, mut deaf_until) = (self.slots.alarm().clone(), PAUSES[0], None);
        let mut is_steady = false;
        loop {
            let poll_at =
                if is_steady { host::next_beat(&self.caller, pause) } else { Instant::now() + pause };
            let hint = async {
                OptionFuture::from(deaf_until.map(sleep_until)).await;
                self.listener.next_with_topics().await
            };
            let cause = tokio::select! {
                biased;
                _ = alarm.wait() => Cause::Alarm,
                (hints, partitions) = hint => {
                    self.slots.add_changed(partitions);
                    self.feeds.in_any_order().for_each(|feed| feed.hear(&hints));
                    Cause::Hint
                }
                () = sleep_until(poll_at) => Cause::Poll,
            };
            let (work, is_calm) = (alarm.work(), self.listener.is_calm());
            let occasion = match cause {
                Cause::Poll if self.is_idle && is_calm => Occasion::CalmPoll,
                Cause::Poll if self.is_idle => Occasion::Poll,
                _ => Occasion::News,
            };
            let looked = if self.slots.take_failure() { None } else { self.look(occasion).await.ok() };
            let Some(has_begun) = looked else {
                // The silo's health names the trouble.
                drop(work);
                sleep(haste::pause(LONG_PAUSE)).await;
                (pause, is_steady, self.is_idle) = (PAUSES[0], false, false);
                self.slots.take_failure();
                continue;
            };
            let longest = PAUSES[if is_calm { 2 } else { 1 }];
            if has_begun
                && occasion != Occasion::News
                && pause >= longest
                && let Some(feed) = self.feeds.last()
            {
                self.listener.expect(hints::task(feed.name()));
            }
            // Otherwise all idle workers would read for each task that one of them takes.
            let is_in_vain = cause == Cause::Hint && !has_begun;
            deaf_until = deaf_until.filter(|time| *time > Instant::now());
            deaf_until = is_in_vain.then(|| Instant::now() + MERGED_FOR).or(deaf_until);
            pause = if has_begun { PAUSES[0] } else { longest.min(2 * pause) };
            // Only polls that follow each other keep to the beat, which could bring one right after a look for a hint.
            is_steady = cause == Cause::Poll && pause == longest;
        }
    }

    /// Fills the free slots. Returns true if it has begun a task.
    async fn look(&mut self, occasion: Occasion) -> Result<bool> {
        let view = self.caller.view();
        self.is_idle = false;
        if self.slots.is_closed()
            || host::is_absent(&self.caller)
            || view.silo(self.caller.id().as_str()).is_none_or(|own| own.is_draining())
        {
            return Ok(false);
        }
        let is_exact = self.is_exact();
        let has_begun = !is_exact && self.age() < FRESH && self.begin_tasks();
        if is_exact || self.slots.free() > 0 || self.age() >= LONG_PAUSE || has_begun && self.runs_low() {
            self.read(occasion).await?;
            return Ok(self.begin_tasks() || has_begun);
        }
        Ok(has_begun)
    }

    /// Returns the time since the last read.
    fn age(&self) -> Duration {
        self.read_at.map_or(Duration::MAX, |read_at| read_at.elapsed())
    }

    /// Returns true if a backlog must be read again, so that no slot has to wait for that.
    fn runs_low(&self) -> bool {
        let Some((ready, begun)) = self.feeds.of_urgent_backlogs() else { return false };
        4 * ready < begun || self.age() > FRESH * 4 / 5
    }

    /// Gives a feed to each task that has been added.
    fn add_lines(&mut self) {
        let added = self.tasks.0.lock().expect("no panic while locked")[self.feeds.len()..].to_vec();
        if added.is_empty() {
            return;
        }
        let own = host::own_tasks(&self.caller);
        if self.queues.is_empty() {
            self.queues = own.queues().iter().map(Into::into).collect();
            warn_of_unnamed_queues(&own);
        }
        for dispatcher in added.iter().map_while(Weak::upgrade) {
            let name = dispatcher.context().name();
            self.listener.follow(hints::task(name));
            let takes_own_queue = own.queue_of(name).is_none_or(|queue| own.takes(queue));
            self.feeds.add(TaskFeed::new(&dispatcher, takes_own_queue));
        }
    }

    async fn read(&mut self, occasion: Occasion) -> Result<()> {
        self.add_lines();
        let (link, workers) = (self.context.link()?.clone(), self.workers());
        let now = link.now().await?.shown;
        KnownOrders::of(&self.caller).let_run(&self.context).await;
        let slots = self.slots.count() * workers.clamp(1, RIVALS);
        let read = Read { now, slots, is_dear: link.has_dear_reads() };
        let (demands, queues) = (self.demands(workers, read), self.queues.clone());
        let query = ReadyQuery { demands, queues, now, changed: self.slots.take_changed(), occasion };
        self.rest_lines();
        let (mut due, mut next) = (HashMap::<_, Vec<_>>::default(), None);
        for task in self.keep_slots_filled(link.find_tasks(query)).await? {
            match task.row().due() {
                Some(time) if time > now => {
                    next = next.into_iter().chain([(time, task.row().id.actor().actor_type.clone())]).min();
                }
                _ => due.entry(task.row().id.actor().actor_type.clone()).or_default().push(task),
            }
        }
        self.read_at = Some(Instant::now());
        if let Some((next, name)) = next {
            self.feeds.in_any_order().filter(|feed| *feed.name() == name).for_each(TaskFeed::ask_again);
            let alarm = self.slots.alarm();
            alarm.set(alarm.now() + next.duration_since(self.context.now()).unwrap_or_default());
        }
        let (caller, view) = (&self.caller, self.caller.view());
        let is_foreign = |row: &JobRow| workers > 1 && is_taken_by_its_owner(caller, &view, row);
        let order = |row: &JobRow| {
            let priority = row.start.priority;
            (Reverse(priority), is_foreign(row), order_of_tasks(priority, row.due().unwrap_or(now)))
        };
        let has_found = !due.is_empty();
        let (mut has_work, mut has_unread) = (has_found, false);
        for feed in self.feeds.in_turn() {
            let found = if due.is_empty() { None } else { due.remove(feed.name()) };
            feed.fill(found.unwrap_or_default(), order, is_foreign);
            feed.tell_of_waiting(now);
            has_work |= feed.len() > 0 || feed.backlog().is_some();
            has_unread |= feed.len() == 0 && feed.backlog().is_some();
        }
        self.is_idle = !has_work;
        if !has_found && has_unread {
            // Others have taken the backlogs whose turn it was, and those that were skipped may still be there.
            self.slots.alarm().set(self.slots.alarm().now());
        }
        self.feeds.pass_blocked();
        self.rest_lines();
        Ok(())
    }

    /// Returns for how long a read may leave out a name without news; `None` if it must ask about all.
    fn pause_of_idle_name(&self) -> Option<Duration> {
        self.slots.pause_of_idle_task().filter(|_| !self.is_exact())
    }

    fn rest_lines(&mut self) {
        if self.pause_of_idle_name().is_some() {
            self.feeds.rest();
        }
    }

    /// Returns the number of the workers that reach for the same tasks, including this one.
    fn workers(&self) -> usize {
        let (view, name) = (self.caller.view(), self.context.name());
        let has_other_queues = |tasks: &TaskDefinitions| {
            !self.queues.is_empty() && !self.queues.iter().any(|queue| tasks.takes(queue))
        };
        let others =
            view.silos().filter(|silo| has_other_queues(&silo.tasks) && silo.tasks.queue_of(name).is_some());
        view.ring_of_actors(name).len().saturating_sub(others.count()).max(1)
    }

    /// Returns what the next read is to bring.
    fn demands(&mut self, workers: usize, read: Read) -> Vec<Demand> {
        let (rivals, orders) = (workers.clamp(1, RIVALS), KnownOrders::of(&self.caller));
        let (now, pause, news) = (Instant::now(), self.pause_of_idle_name(), self.slots.take_news());
        // Among many names, even one task for each is more than a window.
        let backlog = if pause.is_some() { TaskFeed::rest } else { TaskFeed::backlog };
        let backlogs: Vec<_> = self.feeds.in_turn().map(|feed| backlog(feed)).collect();
        let window = self.window() * rivals;
        let shares = match self.is_exact() {
            true => vec![Share::whole(window); backlogs.len()],
            false => Share::all(&backlogs, window, rivals),
        };
        // Rivals would take some of what is kept, and a claim that fails costs more than a read.
        let may_keep = workers == 1 && !self.is_exact() && self.feeds.begun() > 0 && self.age() < 2 * FRESH;
        let demand = |(feed, share): (&mut TaskFeed, Share)| {
            feed.hear(&news);
            if pause.is_some_and(|pause| !feed.needs_read(share, now, pause)) {
                return None;
            }
            let may_run = feed.can_run() && orders.is_paused(feed.name()) == Some(false);
            feed.demand(may_run.then_some(share), may_keep, read)
        };
        self.feeds.in_turn().zip(shares).filter_map(demand).collect()
    }

    /// A test must see each task in its order, and at its time.
    fn is_exact(&self) -> bool {
        self.context.options().clock.is_test_clock()
    }

    /// Waits for a read, and meanwhile begins what is left of the last one.
    async fn keep_slots_filled<T>(&mut self, read: impl Future<Output = T>) -> T {
        let (mut read, alarm, mut was_woken) = (std::pin::pin!(read), self.slots.alarm().clone(), false);
        loop {
            tokio::select! {
                biased;
                found = &mut read => {
                    // The read may have missed what has caused that.
                    if was_woken {
                        alarm.set(alarm.now());
                    }
                    return found;
                }
                true = alarm.wait(), if !self.is_exact() && self.feeds.next().is_some() => {
                    was_woken = true;
                    if self.age() < FRESH {
                        self.begin_tasks();
                    }
                }
            }
        }
    }

    /// Returns how many tasks this worker is likely to begin while a read is fresh.
    fn window(&self) -> usize {
        let age = self.age().max(FRESH / 4);
        let expected = (self.feeds.begun() as f64 * FRESH.div_duration_f64(age)) as usize;
        self.slots.free() + expected.clamp(WINDOW.0, WINDOW.1)
    }

    /// Returns true if it has begun any.
    fn begin_tasks(&mut self) -> bool {
        let (mut has_begun, mut spare) = (false, None);
        while let Some(next) = self.feeds.next()
            && let Some(slot) = spare.take().or_else(|| self.slot_for(next))
        {
            spare = self.feeds.begin(next, slot);
            has_begun |= spare.is_none();
        }
        has_begun
    }

    /// Takes a slot, but leaves one for each more urgent task whose delay has just ended.
    fn slot_for(&self, next: Next) -> Option<OwnedSemaphorePermit> {
        if self.slots.free() > self.feeds.joining_before(next) { self.slots.take() } else { None }
    }
}
