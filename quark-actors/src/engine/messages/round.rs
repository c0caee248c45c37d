//! A round reads the fronts of one actor's queues, and runs their messages: those of a queue one after another, the queues side by
//! side. So the mailbox holds at most one message of each, and calls get their share. A message follows as soon as the turn before it
//! has succeeded, so that they can share a commit.
//!
//! Nothing is read until the actor's hand-over to this silo has ended, and the hand-over from this silo waits for its messages.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_core::Result;
use quark_core::host::{self, Activity, ActorWork};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::base::haste;
use crate::engine::job_census;
use crate::engine::jobs::order;
use crate::engine::runs::active_rounds::ActiveRounds;
use crate::engine::runs::holders::{self, Fate};
use crate::engine::runs::rounds::{Next, Source};
use crate::engine::runs::scope::{RunScope, STORE_PAUSES};
use crate::engine::runs::suspects::{LATE, Suspects};
use crate::engine::wakeup::NewestRead;
use crate::rules::runs::{
    Delivery, Ending, Event, OperationKind, Purpose, QueuedMessage, Reading, Run, State, run_context,
};
use crate::storage::ActorKey;
use crate::storage::queues::{DueMessages, PageSize, Queue, StoredMessage};

/// The most that a round reads. It leaves half of the mailbox to calls.
const PAGE: PageSize = PageSize { queues: 64, each: 32, bytes: 256 << 10 };
/// A round takes as many retries as new messages, but at least this many.
const MIN_RETRIES: usize = 16;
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

/// A run that has begun, with its right to do so if it is a suspect.
struct Begun(Arc<Delivery>, Option<OwnedSemaphorePermit>);

impl Begun {
    /// Waits until the turn has ended. Returns true if the next one may follow before that is stored.
    async fn has_succeeded(&self) -> bool {
        self.0.until(|run| !matches!(run.state(), State::Queued | State::Running)).await;
        self.0.read(|run| {
            matches!(run.state(), State::Committing { has_succeeded: true } | State::Over(Ending::Done))
        })
    }

    /// Waits until the run is decided, and stores nothing.
    async fn end(&self) {
        self.0.until(|run| run.ending().is_some()).await;
    }
}

pub(crate) struct MessageRound<'a> {
    pub(crate) scope: &'a RunScope<'a>,
    pub(crate) active: &'a ActiveRounds,
    pub(crate) reading: &'a Reading,
    pub(crate) newest_read: &'a NewestRead,
}

impl MessageRound<'_> {
    /// `woken` is the time of the wake-up.
    pub(crate) async fn run(self, source: Source, woken: Option<Instant>) -> Result<Next> {
        let RunScope { link, actor, alarm, .. } = self.scope;
        let now = link.now().await?.shown;
        let woken = woken.map(|woken| now - alarm.now().saturating_duration_since(woken));
        let page = match self.carried(source, now) {
            Some(page) => page,
            None => Box::pin(self.read(now)).await?,
        };
        if !self.active.engage(&actor.actor_id) {
            return Ok(Next::Again);
        }
        let later = page.next.map_or(Next::Nothing, |due| Next::at(due, now, alarm.now()));
        let queues = page.queues.into_iter().map(|(queue, messages)| self.run_queue(queue, messages, woken));
        Ok(match join_all(queues).await.into_iter().max().unwrap_or(Progress::Gone) {
            Progress::Gone if page.has_more => Next::Again,
            Progress::Gone => later,
            // What was withdrawn because it was outdated need not wait.
            Progress::Interrupted if !self.reading.is_outdated() => self.scope.retry(),
            Progress::Changed | Progress::Interrupted => Next::Again,
        })
    }

    fn max_queues(&self) -> usize {
        (self.scope.context.options().mailbox / 2).clamp(1, PAGE.queues)
    }

    /// Returns the messages that have come with wake-ups, if nobody can have read them: they are younger than the actor's object.
    fn carried(&self, source: Source, now: SystemTime) -> Option<DueMessages> {
        let (Source::Wakeups(messages), actor) = (source, &self.scope.actor) else { return None };
        let since = now.checked_sub(self.scope.mailboxes.age_of(&actor.actor_id)?)? + CLOCK_SLACK;
        let is_new =
            |message: &StoredMessage| message.sent > since && !self.newest_read.may_include(actor, message);
        (messages.len() <= self.max_queues() && messages.iter().all(is_new)).then(|| DueMessages {
            queues: messages.into_iter().map(|message| (message.sender.clone(), vec![message])).collect(),
            ..DueMessages::default()
        })
    }

    /// Reads the due queues, and shares the round between retries and new messages.
    async fn read(&self, now: SystemTime) -> Result<DueMessages> {
        let (RunScope { link, actor, .. }, size) =
            (self.scope, PageSize { queues: self.max_queues(), ..PAGE });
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
        let (scope, mut under_way, mut may_overlap) = (self.scope, Vec::new(), true);
        for message in messages {
            let message = QueuedMessage::new(scope.actor.clone(), queue.clone(), message);
            let is_late = woken.take().is_some_and(|woken| message.sent().max(message.due()) + LATE <= woken);
            // After a crash, each message is stored before the next runs, so that one which ends its silo soon is the first.
            may_overlap &= !is_late && message.history().claim.is_none() && message.history().crashes == 0;
            let is_job = scope.context.operations().is_job(message.method());
            let overlaps = may_overlap && message.is_fresh() && !is_job;
            let mut progress =
                if overlaps { Progress::Gone } else { self.finish_all(&mut under_way, &queue).await };
            if progress == Progress::Gone {
                progress = match self.reading.is_outdated() || !scope.is_here() {
                    true => Progress::Changed,
                    false if is_job => self.move_to_jobs(&message).await,
                    false => match self.begin(message, is_late).await {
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
        let (scope, wake) = (self.scope, |to, wakeup| self.scope.wake(to, wakeup));
        match async { scope.commit(order::moved(scope.link, job, &wake).await?).await }.await {
            Ok(true) => Progress::Gone,
            Ok(false) => Progress::Changed,
            Err(_) => Progress::Interrupted,
        }
    }

    /// Begins the run of the first message of a queue. Returns `None` while another silo holds it. `is_late` if it may have been running
    /// in a crash.
    async fn begin(&self, mut message: QueuedMessage, is_late: bool) -> Result<Option<Begun>> {
        let (scope, mut permit) = (self.scope, None);
        let fate = scope.fate_of_holder(message.history(), false).await;
        if fate == Fate::Holds {
            return Ok(None);
        }
        let (mut run, cx) =
            (Run::new(OperationKind::Message, message.history().clone()), run_context(scope.context, false));
        run.on(
            Event::Found { holder: holders::own(scope.caller), has_crashed: fate == Fate::Died, is_late },
            &cx,
        );
        if *run.state() == State::Claiming {
            permit = host::silo_data::<Suspects>(scope.caller).admit(run.history().crashes, false).await?;
            let rows;
            (rows, message) = message.claimed(run.history());
            let is_claimed = !self.reading.is_outdated() && Box::pin(scope.commit(rows)).await?;
            run.on(if is_claimed { Event::Recorded } else { Event::Superseded }, &cx);
        }
        let delivery = Delivery::new(scope.context.clone(), message, run, self.reading.clone());
        if delivery.read(|run| *run.state() == State::Queued) {
            let rejected = delivery.clone();
            match scope.request_for(delivery.message().body(), move |error| rejected.clone().reject(error)) {
                Ok(Some(request)) => scope.mailboxes.deliver(request, Purpose::Message(delivery.clone())),
                Ok(None) => delivery.report(Event::Cancelled),
                Err(error) => delivery.report(Event::Rejected(error)),
            }
        }
        Ok(Some(Begun(delivery, permit)))
    }

    /// Waits for the ending of a run, and stores it unless its turn has.
    async fn finish(&self, begun: Begun, queue: &Queue) -> Progress {
        begun.end().await;
        let (Begun(delivery, _permit), RunScope { caller, actor, .. }) = (begun, self.scope);
        let (state, failure) = delivery.read(|run| (run.state().clone(), run.failure().cloned()));
        let (ActorKey { actor_type, actor_id }, attempt) = (actor, delivery.operation().attempt);
        let work = ActorWork::new(Activity::Message, actor_type, actor_id, delivery.message().method());
        if let State::Recording(ending) = &state {
            if let Some(error) = &failure {
                host::report_failure(caller, &work, error, Some(attempt), delivery.read(Run::pause));
            }
            let Ok(is_stored) = Box::pin(self.record(&delivery, ending)).await else {
                return Progress::Interrupted;
            };
            delivery.report(if is_stored { Event::Recorded } else { Event::Superseded });
        }
        let ending = delivery.read(|run| run.ending().cloned()).unwrap_or(Ending::Superseded);
        if delivery.report_ending(&ending) {
            job_census::announce(caller);
        }
        // The success of another message with the same method does not end the report of this one's failures.
        if matches!(ending, Ending::Done | Ending::GivenUp(_)) && (attempt > 1 || failure.is_some()) {
            host::report_recovery(caller, &work);
        }
        match ending {
            Ending::Done | Ending::GivenUp(_) => Progress::Gone,
            // A message from outside leaves its queue to be repeated.
            Ending::Repeat(_) if *queue == Queue::OUTSIDE => Progress::Gone,
            Ending::Released if self.scope.context.options().clock.rehearsal().is_none() => {
                Progress::Interrupted
            }
            _ => Progress::Changed,
        }
    }

    /// Sends an ending until the store decides about it. Calls wait for that, so it is left to the next owner after a move.
    async fn record(&self, delivery: &Delivery, ending: &Ending) -> Result<bool> {
        let mut pause = STORE_PAUSES.0;
        loop {
            match self.scope.commit(delivery.rows_for(ending)).await {
                Err(_) if !self.scope.context.is_cut_off() && self.scope.is_here() => {
                    sleep(haste::pause(pause)).await;
                }
                result => return result,
            }
            pause = STORE_PAUSES.1.min(2 * pause);
        }
    }
}
