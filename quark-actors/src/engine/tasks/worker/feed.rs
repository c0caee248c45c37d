//! What a worker knows of the tasks with one name.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use foldhash::{HashMap, HashSet};
use quark_core::Text;
use quark_core::hints::Hint;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::LONG_PAUSE;
use super::fair_round::{FairRound, Read};
use super::shares::Share;
use crate::engine::dispatcher::Dispatcher;
use crate::engine::growth::PATIENCE;
use crate::engine::wakeup::Wakeup;
use crate::storage::hints;
use crate::storage::jobs::{Demand, FoundTask, JobRow};

#[derive(Default)]
pub(super) struct TaskFeed {
    name: Text,
    dispatcher: Weak<Dispatcher>,
    /// The worker takes the task's own queue.
    takes_own_queue: bool,
    round: FairRound,
    /// The topic of the hints that tell of its tasks.
    hint: Option<Hint>,
    /// When a read has last asked about the name. A hint, and a task that is yet to become due, take that back.
    asked_at: Option<Instant>,
    /// What the last read has found.
    ready: VecDeque<FoundTask>,
    /// The delayed tasks that it has found due, by number. Each needs a commit to join the order of its id.
    joining: HashMap<u64, Joining>,
    /// If it has left out further tasks, the highest priority that they may have.
    more: Option<i16>,
    /// What it has asked for.
    share: Share,
    /// The number of tasks that have begun since.
    begun: usize,
    /// The number of waiting tasks that the dispatcher was last told.
    waiting: usize,
    /// The ids at which the silo has worked since the last read was sent. That may show them as they were before their claims.
    busy: HashSet<Text>,
    /// The ids and the numbers of the tasks that have begun, and may not have ended.
    taken: Vec<(Text, u64)>,
    /// The numbers of the ready tasks that the running read need not bring again. If such a task changes meanwhile, its claim fails.
    kept: HashSet<u64>,
}

struct Joining {
    priority: i16,
    first_found: Instant,
}

impl TaskFeed {
    pub(super) fn new(dispatcher: &Arc<Dispatcher>, takes_own_queue: bool) -> Self {
        let name = dispatcher.context().name().clone();
        Self {
            hint: Some(hints::task(&name)),
            name,
            takes_own_queue,
            dispatcher: Arc::downgrade(dispatcher),
            ..Self::default()
        }
    }

    pub(super) fn name(&self) -> &Text {
        &self.name
    }

    pub(super) fn can_run(&self) -> bool {
        self.dispatcher.upgrade().is_some_and(|dispatcher| dispatcher.can_run())
    }

    /// Returns the priority of what the last read has left out.
    pub(super) fn backlog(&self) -> Option<i16> {
        self.more
    }

    /// Returns the priority of what has not begun, whether the last read has found it or not.
    pub(super) fn rest(&self) -> Option<i16> {
        self.next_priority().or(self.more)
    }

    pub(super) fn len(&self) -> usize {
        self.ready.len()
    }

    /// Returns true if nothing of it can begin before a further read.
    pub(super) fn awaits_read(&self) -> bool {
        self.ready.is_empty() && self.joining.is_empty()
    }

    pub(super) fn begun(&self) -> usize {
        self.begun
    }

    pub(super) fn next_priority(&self) -> Option<i16> {
        self.ready.front().map(|task| task.row().start.priority)
    }

    /// Returns the priority of the tasks that only a further read can bring.
    pub(super) fn unread(&self) -> Option<i16> {
        let expects_more =
            || self.begun > 0 || self.share.skipped().is_some() || self.joining().next().is_some();
        self.more.filter(|_| self.ready.is_empty() && expects_more())
    }

    /// Iterates over the priorities of the tasks that are about to be ready. One whose commit keeps failing must not hold up others.
    pub(super) fn joining(&self) -> impl Iterator<Item = i16> {
        self.joining.values().filter(|task| task.first_found.elapsed() < LONG_PAUSE).map(|task| task.priority)
    }

    /// Returns true if the last read has brought only tasks that cannot begin.
    pub(super) fn is_blocked(&self) -> bool {
        self.more.is_some() && self.ready.is_empty() && self.unread().is_none()
    }

    /// Has the next read ask about the name, if one of these sorted hints tells of it.
    pub(super) fn hear(&mut self, hints: &[Hint]) {
        if self.hint.is_some_and(|own| hints.binary_search(&own).is_ok()) {
            self.ask_again();
        }
    }

    /// Has the next read ask about the name.
    pub(super) fn ask_again(&mut self) {
        self.asked_at = None;
    }

    /// Returns true if a read with this share must ask about the name: it has news or its turn, or nothing has asked for `pause`.
    pub(super) fn needs_read(&mut self, share: Share, now: Instant, pause: Duration) -> bool {
        let has_tasks = self.more.is_some() || !self.awaits_read();
        let is_needed = has_tasks && share.skipped().is_none()
            || self.asked_at.is_none_or(|asked_at| now >= asked_at + pause);
        if is_needed {
            self.asked_at = Some(now);
        } else {
            self.share = share;
        }
        is_needed
    }

    /// Precedes a read. Without a share, that leaves the name out.
    pub(super) fn demand(&mut self, share: Option<Share>, may_keep: bool, read: Read) -> Option<Demand> {
        self.busy = self.dispatcher.upgrade().map(|it| it.executor().running().ids()).unwrap_or_default();
        self.taken.retain(|(id, _)| self.busy.contains(id));
        let may_keep = may_keep && !self.round.has_routed();
        let keeps = share.filter(|share| may_keep && self.more.is_some() && share.skipped().is_none());
        let whole = self.ready.iter().take_while(|task| matches!(task, FoundTask::Whole(_)));
        self.kept = whole.take(keeps.map_or(0, |share| 2 * share.most())).map(|it| it.row().number).collect();
        let cursor = self.round.begin_read(read);
        self.share = self.round.limit(share.unwrap_or_default().beside(self.kept.len()));
        let taken = self.taken.iter().map(|(_, number)| number).chain(&self.kept).copied().collect();
        Some(Demand {
            name: self.name.clone(),
            most: self.share.most() + self.passed(),
            lowest: share?.lowest()?,
            taken,
            takes_own_queue: self.takes_own_queue,
            cursor,
        })
    }

    /// Returns the number of jobs that a read is to pass over, because they are for another task of this name.
    fn passed(&self) -> usize {
        let passed =
            |it: Arc<Dispatcher>| Some(it.executor().clash().passed(it.context().caller()?, &self.name));
        self.dispatcher.upgrade().and_then(passed).unwrap_or(0)
    }

    /// Takes the due tasks that the read has found.
    pub(super) fn fill<K: Ord>(
        &mut self,
        mut found: Vec<FoundTask>,
        order: impl Fn(&JobRow) -> K,
        is_foreign: impl Fn(&JobRow) -> bool,
    ) {
        if found.is_empty() && self.awaits_read() {
            (self.more, self.begun) = (self.share.skipped(), 0);
            return self.kept.clear();
        }
        let Some(dispatcher) = self.dispatcher.upgrade() else { return };
        dispatcher.executor().clash().pass_over(&mut found);
        self.round.note(&found);
        self.share = self.round.limit(self.share);
        let has_more = !found.is_empty() && found.len() >= self.share.most();
        let mut kept = std::mem::take(&mut self.kept);
        found.iter().for_each(|task| _ = kept.remove(&task.row().number));
        let is_kept = |task: &FoundTask| kept.contains(&task.row().number);
        let mut tasks: Vec<_> = self.ready.drain(..).filter(is_kept).chain(found).collect();
        if !kept.is_empty() {
            // An old task that has just been woken goes before those that were kept.
            tasks.sort_by_key(|task| task.row().number);
        }
        if self.round.has_routed() {
            self.round.arrange(&mut tasks, order);
            // Each lane has had the whole share, so only that many are sure to go before all that the read has left out.
            let busy =
                tasks.iter().filter(|task| self.busy.contains(&task.row().id.actor().actor_id)).count();
            tasks.truncate(self.share.most() + busy.min(self.taken.len()));
        } else {
            tasks.sort_by_cached_key(|task| order(task.row()));
        }
        // What the read has left out may be more urgent than those that were kept.
        while has_more && tasks.pop_if(|task| is_kept(task)).is_some() {}
        self.more =
            tasks.last().filter(|_| has_more).map(|it| it.row().start.priority).or(self.share.skipped());
        self.begun = 0;
        let earlier = std::mem::take(&mut self.joining);
        for task in tasks {
            let (row, id) = (task.row(), &task.row().id.actor().actor_id);
            if row.state.is_delayed && row.verdict.is_none() {
                let first_found = earlier.get(&row.number).map_or_else(Instant::now, |it| it.first_found);
                self.joining.insert(row.number, Joining { priority: row.start.priority, first_found });
                dispatcher.wake(id.clone(), Wakeup::Delays);
            } else if !self.busy.contains(id) {
                // Its owner is likely to be faster, and a read finds that out at less cost than a claim.
                self.ready.push_back(if is_foreign(row) { FoundTask::Listed(row.clone()) } else { task });
            }
        }
    }

    /// Younger tasks may be on their way to an idle worker.
    pub(super) fn tell_of_waiting(&mut self, now: SystemTime) {
        let is_old =
            |task: &&FoundTask| task.row().start.sent.max(task.row().due().unwrap_or(now)) + PATIENCE <= now;
        let waiting = self.ready.iter().filter(is_old).count();
        if self.share.skipped().is_none() && std::mem::replace(&mut self.waiting, waiting) != waiting {
            self.dispatcher.upgrade().inspect(|dispatcher| dispatcher.set_waiting_tasks(waiting));
        }
    }

    /// Has the next task claimed and run. Returns the slot if that cannot be.
    pub(super) fn begin(&mut self, slot: OwnedSemaphorePermit) -> Option<OwnedSemaphorePermit> {
        let (Some(task), Some(dispatcher)) = (self.ready.pop_front(), self.dispatcher.upgrade()) else {
            return Some(slot);
        };
        let (id, number) = (task.row().id.actor().actor_id.clone(), task.row().number);
        self.round.pass(task.row());
        let spare = dispatcher.executor().begin_task(task, slot);
        if spare.is_none() {
            self.begun += 1;
            self.busy.insert(id.clone());
            self.taken.push((id, number));
        }
        spare
    }
}
