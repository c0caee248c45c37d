//! Claims tasks from the store while its silo has a free slot. A silo has one worker for all its tasks.
//!
//! 1. **Nothing is claimed ahead**, so no task waits for one worker while another is idle.
//! 2. **The highest priority goes first, and the names take turns.** Among equals, a worker prefers the ids that its silo owns, so that
//!    workers seldom reach for the same task.
//! 3. **A worker only takes what has no holder.** The owner of a task's id frees the claim of a silo that has ended.
//! 4. **It needs no wake-up**, because a program that has only the store sends none.
//! 5. **It keeps only what it can begin.** A task whose code does not begin is released, and none is claimed until the host answers.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime};

use foldhash::HashSet;
use quark_core::{Caller, Result, Text, host};
use tokio::time::{Instant, sleep};

use super::controls::KnownOrders;
use super::dispatcher::Dispatcher;
use super::growth::PATIENCE;
use super::wakeup::Wakeup;
use crate::storage::jobs::{FoundTask, JobQuery, JobRow, order_of_tasks};
use crate::task_slots::TaskSlots;
use crate::type_context::TypeContext;

/// The pause after a look that has begun a task. It doubles up to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));
/// For this long, tasks are taken from the last read. An urgent one may wait as long.
const FRESH: Duration = Duration::from_millis(50);
/// The time between two reads without a free slot, which let delayed tasks join their order; and after a read that has failed.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// The least and the most that a worker reads of each name, beyond its free slots.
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
    // At once, so that a test clock waits for the first look.
    slots.alarm().set(slots.alarm().now());
    if all.len() == 1 {
        slots.follow_clock();
        let (caller, tasks) = (caller.clone(), tasks.clone());
        let worker =
            Worker { context: context.clone(), caller, slots, tasks, lines: VecDeque::new(), read_at: None };
        context.spawn(worker.run());
    }
}

/// Returns the names of the tasks that a silo runs at the moment, each with their number. Not a stable interface.
#[must_use]
pub fn running_tasks(caller: &Caller) -> Vec<(String, usize)> {
    let all = host::silo_data::<Tasks>(caller).0.lock().expect("no panic while locked").clone();
    let counts = all
        .iter()
        .filter_map(Weak::upgrade)
        .map(|one| (one.context().name().to_string(), one.running_jobs()));
    counts.filter(|(_, count)| *count > 0).collect()
}

struct Worker {
    /// That of any task: they share the store, the clock and the stop.
    context: Arc<TypeContext>,
    caller: Caller,
    slots: TaskSlots,
    tasks: Arc<Tasks>,
    /// One for each name, the one that has had a task last at the end.
    lines: VecDeque<Line>,
    read_at: Option<Instant>,
}

/// What the last read has found of one name.
#[derive(Default)]
struct Line {
    dispatcher: Weak<Dispatcher>,
    ready: VecDeque<FoundTask>,
    /// If the read has left out further tasks, the highest priority that they may have.
    more: Option<i16>,
    /// The number of its tasks that have begun since.
    begun: usize,
    /// The ids that have had a round since the last read was sent. That may show them as they were before their claims.
    busy: HashSet<Text>,
    /// The ids and the numbers of the tasks that have begun, and may not have ended.
    taken: Vec<(Text, u64)>,
}

impl Line {
    /// Precedes a read.
    fn note_rounds(&mut self, dispatcher: &Dispatcher) {
        self.busy = dispatcher.ids_with_job_rounds();
        self.taken.retain(|(id, _)| self.busy.contains(id));
    }

    /// Younger tasks may be on their way to an idle worker.
    fn tell_of_waiting(&self, now: SystemTime) {
        let is_old =
            |task: &&FoundTask| task.row().start.sent.max(task.row().due().unwrap_or(now)) + PATIENCE <= now;
        self.dispatcher
            .upgrade()
            .inspect(|it| it.set_waiting_tasks(self.ready.iter().filter(is_old).count()));
    }

    /// Takes its tasks out of `due`, in their order. Apart from the kept ones, a read has brought at `most` so many of each name.
    fn fill(
        &mut self,
        due: &mut Vec<FoundTask>,
        most: usize,
        is_kept: impl Fn(&FoundTask) -> bool,
        is_foreign: impl Fn(&JobRow) -> bool,
    ) {
        let Some(dispatcher) = self.dispatcher.upgrade() else { return };
        let is_own = |task: &mut FoundTask| task.row().id.actor().actor_type == dispatcher.context().name();
        let mut tasks: Vec<_> = due.extract_if(.., is_own).collect();
        let has_more = tasks.iter().filter(|task| !is_kept(task)).count() >= most;
        // What the read has left out may be more urgent than those that were kept.
        while has_more && tasks.pop_if(|task| is_kept(task)).is_some() {}
        self.more = tasks.last().filter(|_| has_more).map(|task| task.row().start.priority);
        self.begun = 0;
        for task in tasks {
            let (row, id) = (task.row(), &task.row().id.actor().actor_id);
            if row.state.is_delayed && row.verdict.is_none() {
                dispatcher.wake(id.clone(), Wakeup::Delays);
            } else if !self.busy.contains(id) {
                // Its owner is likely to be faster, and a read finds that out at less cost than a claim.
                self.ready.push_back(if is_foreign(row) { FoundTask::Listed(row.clone()) } else { task });
            }
        }
    }
}

impl Worker {
    async fn run(mut self) {
        let (context, alarm) = (self.context.clone(), self.slots.alarm().clone());
        let work = async {
            let mut pause = PAUSES.0;
            loop {
                tokio::select! {
                    _ = alarm.wait() => {}
                    () = sleep(pause) => {}
                }
                let work = alarm.work();
                pause = match self.look().await {
                    Ok(true) => PAUSES.0,
                    Ok(false) => PAUSES.1.min(2 * pause),
                    // The silo's health names the trouble.
                    Err(_) => {
                        drop(work);
                        sleep(LONG_PAUSE).await;
                        PAUSES.0
                    }
                };
            }
        };
        tokio::select! {
            biased;
            () = context.stop_begins() => {}
            () = work => {}
        }
        alarm.end();
    }

    /// Fills the free slots. Returns true if it has begun a task.
    async fn look(&mut self) -> Result<bool> {
        let view = self.caller.view();
        if self.slots.is_closed()
            || host::is_absent(&self.caller)
            || view.silo(self.caller.id().as_str()).is_none_or(|own| own.is_draining())
        {
            return Ok(false);
        }
        let is_exact = self.is_exact();
        let has_begun = !is_exact && self.age() < FRESH && self.begin_tasks();
        if is_exact || self.slots.free() > 0 || self.age() >= LONG_PAUSE || has_begun && self.runs_low() {
            self.read().await?;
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
        let is_low = |line: &Line| 4 * line.ready.len() < line.begun || self.age() > FRESH * 4 / 5;
        self.lines.iter().any(|line| line.more.is_some() && is_low(line))
    }

    async fn read(&mut self) -> Result<()> {
        let added = self.tasks.0.lock().expect("no panic while locked")[self.lines.len()..].to_vec();
        self.lines.extend(added.into_iter().map(|dispatcher| Line { dispatcher, ..Line::default() }));
        let dispatchers: Option<Vec<_>> = self.lines.iter().map(|line| line.dispatcher.upgrade()).collect();
        let dispatchers = dispatchers.unwrap_or_default();
        let (link, workers) =
            (self.context.link()?.clone(), self.caller.view().ring(self.context.name()).len());
        let (now, window) = (link.now().await?.shown, self.window() * workers.clamp(1, RIVALS));
        let orders = KnownOrders::of(&self.caller);
        orders.let_run(&self.context).await;
        let names = dispatchers.iter().filter(|it| it.can_run()).map(|it| it.context().name());
        let names: Vec<_> = names.filter(|name| orders.is_paused(name) == Some(false)).cloned().collect();
        // Rivals would take some of what is kept, and a claim that fails costs more than a read.
        let may_keep = workers == 1 && names.len() == self.lines.len() && !self.is_exact();
        let (mut kept, most) =
            if may_keep { self.tasks_to_keep(window) } else { (HashSet::default(), window) };
        let query = JobQuery::Ready { names, now, changed: self.slots.take_changed() };
        for (line, dispatcher) in self.lines.iter_mut().zip(&dispatchers) {
            line.note_rounds(dispatcher);
        }
        let taken = self.lines.iter().flat_map(|line| &line.taken).map(|(_, number)| number);
        let taken = taken.chain(&kept).copied().collect();
        let found = self.keep_slots_filled(link.find_tasks(query, most, taken)).await?;
        for task in &found {
            kept.remove(&task.row().number);
        }
        let is_kept = |task: &FoundTask| kept.contains(&task.row().number);
        let left = self.lines.iter_mut().flat_map(|line| line.ready.drain(..)).filter(is_kept);
        let (mut due, later): (Vec<_>, Vec<_>) =
            left.chain(found).partition(|task| task.row().due() <= Some(now));
        if !kept.is_empty() {
            // An old task that has just been woken goes before those that were kept.
            due.sort_by_key(|task| task.row().number);
        }
        self.read_at = Some(Instant::now());
        if let Some(next) = later.iter().filter_map(|task| task.row().due()).min() {
            let alarm = self.slots.alarm();
            alarm.set(alarm.now() + next.duration_since(self.context.now()).unwrap_or_default());
        }
        let is_foreign = |row: &JobRow| {
            let actor = row.id.actor();
            workers > 1 && !self.caller.owns(&actor.actor_type, &actor.actor_id).unwrap_or(false)
        };
        due.sort_by_cached_key(|task| {
            let (row, priority) = (task.row(), task.row().start.priority);
            (Reverse(priority), is_foreign(row), order_of_tasks(priority, row.due().unwrap_or(now)))
        });
        // The lines have taken turns meanwhile.
        for line in &mut self.lines {
            line.fill(&mut due, most, is_kept, is_foreign);
            line.tell_of_waiting(now);
        }
        Ok(())
    }

    /// Returns the numbers of the tasks that the next read need not bring again, and what that leaves of its window. If such a task
    /// changes meanwhile, its claim fails.
    fn tasks_to_keep(&self, window: usize) -> (HashSet<u64>, usize) {
        let (mut kept, mut most) = (HashSet::default(), window);
        let is_draining = |line: &&Line| line.more.is_some() && line.begun > 0 && self.age() < 2 * FRESH;
        for line in self.lines.iter().filter(is_draining) {
            let whole = line.ready.iter().take_while(|task| matches!(task, FoundTask::Whole(_)));
            let numbers: Vec<_> = whole.take(2 * window).map(|task| task.row().number).collect();
            most = most.min(window.saturating_sub(numbers.len()));
            kept.extend(numbers);
        }
        (kept, most.max(window / 4))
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
                true = alarm.wait(), if !self.is_exact() && self.next_line().is_some() => {
                    was_woken = true;
                    if self.age() < FRESH {
                        self.begin_tasks();
                    }
                }
            }
        }
    }

    /// Returns how many tasks of a name this worker is likely to begin while a read is fresh.
    fn window(&self) -> usize {
        let begun = self.lines.iter().map(|line| line.begun).max().unwrap_or(0);
        let age = self.age().max(FRESH / 4);
        let expected = (begun as f64 * FRESH.div_duration_f64(age)) as usize;
        self.slots.free() + expected.clamp(WINDOW.0, WINDOW.1)
    }

    /// Returns true if it has begun any.
    fn begin_tasks(&mut self) -> bool {
        let (mut has_begun, mut spare) = (false, None);
        while let Some(place) = self.next_line()
            && let Some(slot) = spare.take().or_else(|| self.slots.take())
        {
            let line = &mut self.lines[place];
            let (Some(task), Some(dispatcher)) = (line.ready.pop_front(), line.dispatcher.upgrade()) else {
                break;
            };
            let (id, number) = (task.row().id.actor().actor_id.clone(), task.row().number);
            spare = dispatcher.take_task(task, slot);
            if spare.is_none() {
                has_begun = true;
                line.begun += 1;
                line.busy.insert(id.clone());
                line.taken.push((id, number));
                let line = self.lines.remove(place);
                self.lines.extend(line);
            }
        }
        has_begun
    }

    /// Returns `None` if the next task needs a read, because a line has run out of more urgent ones.
    fn next_line(&self) -> Option<usize> {
        let used_up = self.lines.iter().filter(|line| line.ready.is_empty() && line.begun > 0);
        let unread = used_up.filter_map(|line| line.more).max();
        let fronts = self
            .lines
            .iter()
            .enumerate()
            .filter_map(|(place, line)| Some((Reverse(line.ready.front()?.row().start.priority), place)));
        fronts.min().filter(|(Reverse(priority), _)| Some(*priority) >= unread).map(|(_, place)| place)
    }
}
