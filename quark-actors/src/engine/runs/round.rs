//! A round reads the fronts of one actor's queues, and runs their messages: those of a queue one after another, the queues side by
//! side. So the mailbox holds at most one message of each, and calls get their share. A message follows as soon as the turn before it
//! has succeeded, so that they can share a commit. Jobs have rounds of their own, one for each run.
//!
//! Nothing is read until the actor's hand-over to this silo has ended, and the hand-over from this silo waits for its messages.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_core::{ErrorKind, Result};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use super::courier::{Arrival, Begun, Courier};
use super::rounds::{Kind, Next, Source};
use super::suspects::Suspects;
use super::{cancelled_jobs, holders};
use crate::base::clock::WorkGuard;
use crate::base::haste;
use crate::engine::controls::KnownOrders;
use crate::engine::job_census;
use crate::engine::jobs::expiries::{self, ExpiredEnd};
use crate::engine::jobs::{erasures, gatherings, lines, order, pauses, reads, retries};
use crate::engine::tasks::task_clash::ClashWatch;
use crate::engine::wakeup::{NewestRead, Wakeup};
use crate::rules::jobs::StoredJob;
use crate::rules::runs::{Ending, QueuedMessage};
use crate::rules::workflows::{JobSlots, Journal};
use crate::storage::jobs::{FoundTask, JobRow};
use crate::storage::queues::{DueMessages, PageSize, Queue, StoredMessage};

/// The most that a round reads. It leaves half of the mailbox to calls.
const PAGE: PageSize = PageSize { queues: 64, each: 32, bytes: 256 << 10 };
/// A round takes as many retries as new messages, but at least this many.
const MIN_RETRIES: usize = 16;
/// The pause after a round that has met a move, a conflict or an outage.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long a round waits for its actor's hand-over before it lets others go first, and how often it looks.
const HANDOVER_WAIT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(10));
/// The most by which two silos may differ about the store's time.
const CLOCK_SLACK: Duration = Duration::from_millis(250);

/// How a queue has fared. Of several, the last in this order counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    /// The messages have left it.
    Gone,
    /// It must be read again.
    Changed,
    Interrupted,
}

pub(crate) struct Round<'a> {
    pub(crate) courier: Courier<'a>,
    pub(crate) newest_read: &'a NewestRead,
    pub(crate) places: &'a JobSlots,
    pub(in crate::engine) clash: &'a ClashWatch,
    /// Lets another round begin while this one goes on.
    pub(crate) make_room: &'a (dyn Fn() + Sync),
    /// Takes the priority of the round's job. Returns true if a round with a higher one waits for room.
    pub(crate) gives_way: &'a (dyn Fn(i16) -> bool + Sync),
}

impl Round<'_> {
    /// `woken` is the time of the wake-up. `work` is dropped while a job runs, because its journal decides whether test clocks wait.
    pub(crate) async fn run(
        self,
        kind: Kind,
        source: Source,
        woken: Option<Instant>,
        work: &mut WorkGuard,
    ) -> Next {
        let Courier { context, caller, actor, alarm, .. } = &self.courier;
        let slots = context.task_slots().filter(|_| matches!(source, Source::Task(..)));
        let next = match kind {
            _ if !self.has_arrived().await => Ok(Next::Awaited(woken)),
            Kind::Jobs if self.courier.active.are_jobs_closed() => Ok(Next::Nothing),
            Kind::Messages => Box::pin(self.run_messages(source, woken)).await,
            Kind::Jobs => Box::pin(self.run_job(source, work)).await,
            Kind::Verdicts => Box::pin(self.carry_out_verdicts()).await,
            Kind::Delays => Box::pin(self.end_delays()).await,
        };
        if next.as_ref().is_err_and(|error| error.kind() == ErrorKind::StorageUnavailable) {
            slots.inspect(|slots| slots.note_failure());
        }
        if self.courier.is_here() {
            return next.unwrap_or_else(|_| self.after(Progress::Interrupted));
        }
        let owner = caller.owner(&actor.actor_type, &actor.actor_id).ok().flatten();
        if owner.is_some_and(|owner| owner != *caller.id()) {
            let wakeup = match kind {
                Kind::Messages => Wakeup::Messages,
                Kind::Jobs => Wakeup::Jobs,
                Kind::Verdicts => Wakeup::Verdicts,
                Kind::Delays => Wakeup::Delays,
            };
            wakeup.send(caller, actor.clone(), alarm.work());
            return Next::Nothing;
        }
        // The silo may only be cut off for a moment.
        if context.is_serving() { self.after(Progress::Interrupted) } else { Next::Nothing }
    }

    /// Waits for a while until this silo may start the actor.
    async fn has_arrived(&self) -> bool {
        let (Courier { mailboxes, actor, .. }, began) = (&self.courier, Instant::now());
        while self.courier.is_here() && began.elapsed() < HANDOVER_WAIT.0 {
            if mailboxes.has_right(&actor.actor_id) {
                return true;
            }
            sleep(HANDOVER_WAIT.1).await;
        }
        false
    }

    fn at(&self, due: SystemTime, now: SystemTime) -> Next {
        Next::At(self.courier.alarm.now() + due.duration_since(now).unwrap_or_default())
    }

    fn after(&self, progress: Progress) -> Next {
        match progress {
            Progress::Gone => Next::Nothing,
            Progress::Changed => Next::Again,
            Progress::Interrupted => Next::At(self.courier.alarm.now() + haste::pause(RETRY_DELAY)),
        }
    }

    /// Waits for the ending of a run, and stores it.
    async fn finish(&self, begun: Begun, queue: &Queue) -> Progress {
        self.progress(&self.courier.finish(begun).await, *queue == Queue::OUTSIDE)
    }

    /// `moves_on` if a message that is repeated leaves its queue.
    fn progress(&self, ending: &Result<Ending>, moves_on: bool) -> Progress {
        match ending {
            Ok(Ending::Done | Ending::GivenUp(_)) => Progress::Gone,
            Ok(Ending::Repeat(_)) if moves_on => Progress::Gone,
            Ok(Ending::Repeat(_) | Ending::Held | Ending::Suspended(_) | Ending::Superseded) => {
                Progress::Changed
            }
            Ok(Ending::Released) if self.courier.context.options().clock.rehearsal().is_some() => {
                Progress::Changed
            }
            Ok(Ending::Released) | Err(_) => Progress::Interrupted,
        }
    }

    // ---- Messages ------------------------------------------------------------------------------------------------

    async fn run_messages(&self, source: Source, woken: Option<Instant>) -> Result<Next> {
        let Courier { link, active, actor, alarm, .. } = &self.courier;
        let now = link.now().await?.shown;
        let woken = woken.map(|woken| now - alarm.now().saturating_duration_since(woken));
        let page = match self.carried(source, now) {
            Some(page) => page,
            None => Box::pin(self.read(now)).await?,
        };
        if !active.engage(Kind::Messages, &actor.actor_id) {
            return Ok(Next::Again);
        }
        let later = page.next.map_or(Next::Nothing, |due| self.at(due, now));
        let queues = page.queues.into_iter().map(|(queue, messages)| self.run_queue(queue, messages, woken));
        Ok(match join_all(queues).await.into_iter().max().unwrap_or(Progress::Gone) {
            Progress::Gone if page.has_more => Next::Again,
            Progress::Gone => later,
            // What was withdrawn for that reason need not wait.
            _ if self.courier.reading.is_outdated() => Next::Again,
            progress => self.after(progress),
        })
    }

    fn max_queues(&self) -> usize {
        (self.courier.context.options().mailbox / 2).clamp(1, PAGE.queues)
    }

    /// Returns the messages that have come with wake-ups, if nobody can have read them: they are younger than the actor's object.
    fn carried(&self, source: Source, now: SystemTime) -> Option<DueMessages> {
        let (Source::Wakeups(messages), actor) = (source, &self.courier.actor) else { return None };
        let since = now.checked_sub(self.courier.mailboxes.age_of(&actor.actor_id)?)? + CLOCK_SLACK;
        let is_new =
            |message: &StoredMessage| message.sent > since && !self.newest_read.may_include(actor, message);
        (messages.len() <= self.max_queues() && messages.iter().all(is_new)).then(|| DueMessages {
            queues: messages.into_iter().map(|message| (message.sender.clone(), vec![message])).collect(),
            ..DueMessages::default()
        })
    }

    /// Reads the due queues, and shares the round between retries and new messages.
    async fn read(&self, now: SystemTime) -> Result<DueMessages> {
        let (Courier { link, actor, .. }, size) =
            (&self.courier, PageSize { queues: self.max_queues(), ..PAGE });
        let mut page = link.due_messages(actor.clone(), now, size).await?;
        let is_retry =
            |(_, messages): &(Queue, Vec<StoredMessage>)| messages[0].progress.due > SystemTime::UNIX_EPOCH;
        let (mut retries, mut new): (Vec<_>, Vec<_>) = page.queues.into_iter().partition(is_retry);
        if page.has_more && new.is_empty() {
            // Retries come first, and have filled the page.
            new = link.due_messages(actor.clone(), SystemTime::UNIX_EPOCH, size).await?.queues;
            new.retain(|(queue, _)| retries.iter().all(|(other, _)| other != queue));
        }
        let share = MIN_RETRIES.max(new.iter().map(|(_, messages)| messages.len()).sum());
        page.has_more |= retries.len() > share;
        retries.truncate(share);
        retries.append(&mut new);
        if let Some(sent) =
            retries.iter().flat_map(|(_, messages)| messages).map(|message| message.sent).max()
        {
            self.newest_read.add(actor, sent);
        }
        Ok(DueMessages { queues: retries, ..page })
    }

    async fn run_queue(
        &self,
        queue: Queue,
        messages: Vec<StoredMessage>,
        mut woken: Option<SystemTime>,
    ) -> Progress {
        let (courier, mut under_way, mut may_overlap) = (&self.courier, Vec::new(), true);
        for message in messages {
            let message = QueuedMessage::new(courier.actor.clone(), queue.clone(), message);
            let arrival = Arrival::of(&message, woken.take());
            // After a crash, each message is stored before the next runs, so that one which ends its silo soon is the first.
            may_overlap &=
                !arrival.is_late() && message.history().claim.is_none() && message.history().crashes == 0;
            let is_job = courier.context.operations().is_job(message.method());
            let overlaps = may_overlap && message.is_fresh() && !is_job;
            let mut progress =
                if overlaps { Progress::Gone } else { self.finish_all(&mut under_way, &queue).await };
            if progress == Progress::Gone {
                progress = match courier.reading.is_outdated() || !courier.is_here() {
                    true => Progress::Changed,
                    false if is_job => self.move_to_jobs(&message).await,
                    false => match courier.begin(message.into(), &arrival, None).await {
                        Ok(Some(begun)) => {
                            let goes_on = overlaps && begun.has_succeeded().await;
                            under_way.push(begun);
                            if goes_on {
                                Progress::Gone
                            } else {
                                self.finish_all(&mut under_way, &queue).await
                            }
                        }
                        Ok(None) | Err(_) => Progress::Interrupted,
                    },
                };
            }
            if progress != Progress::Gone {
                return progress.max(self.finish_all(&mut under_way, &queue).await);
            }
        }
        self.finish_all(&mut under_way, &queue).await
    }

    /// Finishes runs in their order. Those behind one that stays in its queue have nothing to store.
    async fn finish_all(&self, under_way: &mut Vec<Begun>, queue: &Queue) -> Progress {
        let mut progress = Progress::Gone;
        for begun in under_way.drain(..) {
            if progress == Progress::Gone {
                progress = self.finish(begun, queue).await;
            } else {
                begun.end().await;
            }
        }
        progress
    }

    async fn move_to_jobs(&self, job: &QueuedMessage) -> Progress {
        let (courier, wake) = (&self.courier, |to, wakeup| self.courier.wake(to, wakeup));
        match async { courier.commit(order::moved(courier.link, job, &wake).await?).await }.await {
            Ok(true) => Progress::Gone,
            Ok(false) => Progress::Changed,
            Err(_) => Progress::Interrupted,
        }
    }

    // ---- Jobs ----------------------------------------------------------------------------------------------------

    async fn carry_out_verdicts(&self) -> Result<Next> {
        let Courier { caller, link, actor, alarm, .. } = &self.courier;
        if cancelled_jobs::carry_out(&self.courier).await? {
            Wakeup::Jobs.send(caller, actor.clone(), alarm.work());
        }
        erasures::carry_out(link, actor, &|to, wakeup| self.courier.wake(to, wakeup)).await?;
        Ok(Next::Nothing)
    }

    async fn end_delays(&self) -> Result<Next> {
        let Courier { actor, context, .. } = &self.courier;
        let next = lines::take_in_for(context, actor, &|to, wakeup| self.courier.wake(to, wakeup)).await?;
        // The workers keep the times of tasks.
        Ok(next
            .filter(|_| !context.job_policy().runs_anywhere())
            .map_or(Next::Nothing, |due| self.at(due, context.now())))
    }

    /// A last turn ends a job with its claim, so only the actor's last owner knows whether its method still runs there.
    async fn outwait_last_owner(&self, work: &mut WorkGuard) {
        let Courier { caller, mailboxes, actor, alarm, .. } = &self.courier;
        let Some(silo) = mailboxes.take_last_owner(&actor.actor_id) else { return };
        while self.courier.is_here() && Box::pin(holders::runs_job(caller, silo.clone(), actor)).await {
            *work = WorkGuard::default();
            sleep(RETRY_DELAY).await;
            *work = alarm.work();
        }
    }

    async fn run_job(&self, source: Source, work: &mut WorkGuard) -> Result<Next> {
        let Courier { caller, link, actor, .. } = &self.courier;
        let (job, slot) = match source {
            Source::New(new) => {
                return self.run_due_job(new.job().clone(), &Arrival::New(new), None, work).await;
            }
            Source::Task(found, slot) => {
                let task = match *found {
                    FoundTask::Whole(task) => Some(StoredJob::of(task)),
                    FoundTask::Listed(row) => reads::load(link, &row.id).await?,
                };
                // Another worker may have been faster, or a start may have put it off.
                let is_ready =
                    |row: &JobRow| row.waits_for_worker() && (row.is_first || StoredJob::ends_at_once(row));
                (task.filter(|task| is_ready(task.row())), Some(slot))
            }
            Source::Store | Source::Wakeups(_) => (reads::first(link, actor).await?, None),
        };
        let Some(job) = job else { return Ok(Next::Nothing) };
        if (job.is_paused() || self.is_type_paused())
            && let Some(rows) = Box::pin(pauses::slots_freed(link, &job)).await?
        {
            return self.courier.commit(rows).await.map(|_| Next::Again);
        }
        let now = link.now().await?.shown;
        let is_new_here = job.awaits_try_by(holders::own_start(caller), now);
        let Some(due) = is_new_here.then_some(now).or(job.row().due()) else { return Ok(Next::Nothing) };
        let is_for_workers =
            job.policy().runs_anywhere() && self.courier.context.job_policy().runs_anywhere();
        let gives_way = (self.gives_way)(job.row().start.priority) && !is_for_workers;
        if due > now {
            return Ok(if is_for_workers { Next::Nothing } else { self.at(due, now) });
        }
        if StoredJob::ends_at_once(job.row()) {
            Box::pin(cancelled_jobs::end(&self.courier, &job)).await?;
        } else if job.may_expire() && Box::pin(self.expire(&job)).await? {
            // The next job of its id may be ready.
        } else if let Some(cause) = job.retried_after() {
            self.courier.commit(Box::pin(retries::carried_out(link, &job, &cause, now)).await?).await?;
            job_census::announce(caller);
        } else if is_for_workers && slot.is_none() {
            return Box::pin(self.courier.release_task(job)).await.map(|()| Next::Nothing);
        } else if job.stands_still()
            && !is_new_here
            && !(job.may_be_tried(now) && Box::pin(reads::has_new_signal(link, &job)).await?)
        {
            self.courier.commit(job.with_news_passed_over()).await?;
        } else if job.gathering(now).is_some()
            && let Some(rows) = Box::pin(gatherings::counted(link, &job, now)).await?
        {
            self.courier.commit(rows).await?;
        } else if !KnownOrders::of(caller).let_run(self.courier.context).await {
            // The scanner finds it when its type is resumed.
            return Ok(Next::Nothing);
        } else if is_for_workers && self.clash.leaves(caller, &job) {
            return Ok(Next::Nothing);
        } else if is_for_workers && Suspects::hold_up(caller, job.history().crashes) {
            // That may take long, so other tasks get the slot.
            drop(slot);
            (self.make_room)();
            if Box::pin(Suspects::outwait(caller)).await {
                return Ok(Next::Nothing);
            }
            self.courier.active.note_waiting_suspect();
            return Ok(self.after(Progress::Interrupted));
        } else if !gives_way {
            if !job.row().state.was_claimed && job.may_meet_arrivals() {
                // If an arrival replaces it, the claim fails.
                let wake = |to, wakeup| self.courier.wake(to, wakeup);
                Box::pin(lines::take_in_for(self.courier.context, actor, &wake)).await?;
            }
            return self.run_due_job(job, &Arrival::InTime, slot, work).await;
        }
        Ok(Next::Again)
    }

    /// Ends a task that has expired. Returns false if it has not.
    async fn expire(&self, job: &StoredJob) -> Result<bool> {
        let Some(ExpiredEnd { rows, record }) = ExpiredEnd::of(self.courier.context, job).await? else {
            return Ok(false);
        };
        if self.courier.commit_ending(rows, job.id().message(), record.clone()).await? {
            record.inspect(expiries::report);
        }
        Ok(true)
    }

    fn is_type_paused(&self) -> bool {
        KnownOrders::of(self.courier.caller).is_paused(self.courier.context.name()) == Some(true)
    }

    async fn run_due_job(
        &self,
        job: StoredJob,
        arrival: &Arrival,
        slot: Option<OwnedSemaphorePermit>,
        work: &mut WorkGuard,
    ) -> Result<Next> {
        let Courier { actor, waiters, .. } = &self.courier;
        if job.history().claim.is_none() {
            self.outwait_last_owner(work).await;
        }
        let journal = Journal::new(self.places.clone(), slot, job.history().has_steps).await;
        // After those waits, because the job may have been cancelled, and only its claim shows that.
        let _witness =
            arrival.is_fresh().then(|| waiters.add_witness((actor.actor_id.clone(), job.id().message())));
        let next = self.run_with_place(job, arrival, journal.clone(), work).await;
        if journal.is_used() && (journal.is_paused() || self.is_type_paused()) {
            // Its owner gives up the slots that it has left.
            self.courier.wake(actor.clone(), Wakeup::Jobs);
        }
        journal.release();
        next
    }

    async fn run_with_place(
        &self,
        job: StoredJob,
        arrival: &Arrival,
        journal: Arc<Journal>,
        work: &mut WorkGuard,
    ) -> Result<Next> {
        let Courier { active, actor, alarm, .. } = &self.courier;
        if !active.engage(Kind::Jobs, &actor.actor_id) {
            return Ok(Next::Again);
        }
        // Its holder sends a wake-up when it lets go, or its sender when it is stored. The scanner repeats that.
        let Some(mut begun) = self.courier.begin(job.into(), arrival, Some(journal)).await? else {
            return Ok(Next::Nothing);
        };
        *work = WorkGuard::default();
        self.courier.attend_job(&mut begun, self.make_room).await;
        *work = alarm.work();
        let ending = self.courier.finish(begun).await;
        // The worker finds what follows a task. Only its owner sees to a claim that is left over.
        if !self.courier.needs_ownership && ending.is_ok() {
            return Ok(Next::Nothing);
        }
        let progress = self.progress(&ending, false);
        // All jobs behind one that was alone have come with wake-ups.
        Ok(self.after(if arrival.is_fresh() { progress } else { progress.max(Progress::Changed) }))
    }
}
