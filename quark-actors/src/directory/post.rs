//! Brings the stored messages and jobs of one type to its actors on this silo.
//!
//! A *round* reads the fronts of one actor's queues, and tries their messages: those of a queue one after another, the queues side
//! by side. So the mailbox holds at most one message of each, and calls get their share. A message follows as soon as the turn before
//! it has succeeded, so that they can share a commit. Jobs have rounds of their own, one for
//! each run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quark_core::host::{Activity, ActorWork};
use quark_core::{Caller, Error, ErrorKind, MAX_TIMEOUT, Result, Text, host};
use tokio::time::{Instant, timeout};

use super::Directory;
use super::errand::{Errand, Errands};
use super::job::Host;
use super::slot::{ActorOf, silo_ended};
use crate::clock::{Alarm, Clock, WorkGuard};
use crate::delivery::Suspects;
use crate::delivery::messages::{Attempt, NewestRead, Next, Receivers, Rounds, Runner, Source, Wakeup};
use crate::persist::StoreLink;
use crate::rows::Rows;
use crate::storage::ActorKey;
use crate::storage::queues::{DueMessages, PageSize, Queue, StoredMessage};

/// The number of actors of a type that handle messages at once.
const MAX_ROUNDS: usize = 1_024;
/// The most that a round reads. It leaves half of the mailbox to calls.
const PAGE: PageSize = PageSize { queues: 64, each: 32, bytes: 256 << 10 };
/// The pause after a round that has met a move, a conflict or an outage.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long the next job of an actor waits for one that was cancelled.
const CANCEL_GRACE: Duration = Duration::from_secs(5);
/// How long a job that was running in crashes keeps other suspects from running.
const PROBATION: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Messages,
    Jobs,
}

pub(super) struct Post {
    /// By [`Kind`].
    rounds: [Mutex<Rounds>; 2],
    newest_read: Mutex<NewestRead>,
    running: AtomicUsize,
    alarm: Arc<Alarm>,
    errands: Errands,
    /// The running job of each actor.
    jobs: Mutex<BTreeMap<Text, Arc<Errand>>>,
}

impl Post {
    pub(super) fn new(clock: &Clock, max_jobs: usize) -> Self {
        Self {
            rounds: [MAX_ROUNDS, max_jobs].map(|at_once| Mutex::new(Rounds::new(at_once))),
            newest_read: Mutex::default(),
            running: AtomicUsize::new(0),
            alarm: Alarm::new(clock.clone()),
            errands: Errands::default(),
            jobs: Mutex::default(),
        }
    }

    pub(super) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    pub(super) fn errands(&self) -> &Errands {
        &self.errands
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.load(Ordering::Acquire) == 0
    }

    fn rounds(&self, kind: Kind) -> MutexGuard<'_, Rounds> {
        self.rounds[kind as usize].lock().expect("no panic while locked")
    }

    fn newest_read(&self) -> MutexGuard<'_, NewestRead> {
        self.newest_read.lock().expect("no panic while locked")
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<Text, Arc<Errand>>> {
        self.jobs.lock().expect("no panic while locked")
    }

    pub(super) fn job_of(&self, id: &str) -> Option<Arc<Errand>> {
        self.jobs().get(id).cloned()
    }

    /// Ends the runs of the jobs of the actors that match. The jobs stay stored.
    pub(super) fn cancel_jobs(&self, matches: impl Fn(&str) -> bool) {
        let jobs: Vec<_> =
            self.jobs().iter().filter(|(id, _)| matches(id)).map(|(_, job)| job.clone()).collect();
        jobs.iter().for_each(|job| job.cancel());
    }

    /// Has the actor's queues read again before its next message.
    pub(super) fn outdate(&self, id: &str) {
        self.rounds(Kind::Messages).outdate(id);
    }

    fn is_outdated(&self, id: &str) -> bool {
        self.rounds(Kind::Messages).is_outdated(id)
    }

    pub(super) fn wake<H: Host>(&self, directory: &Arc<Directory<H>>, id: Text, wakeup: Wakeup) {
        let (kind, source) = match wakeup {
            Wakeup::Messages => (Kind::Messages, Source::Store),
            Wakeup::Jobs => (Kind::Jobs, Source::Store),
            Wakeup::Carried(message) => (Kind::Messages, Source::Wakeups(vec![message])),
        };
        self.rounds(kind).wake(id, source, self.alarm.now());
        self.begin_rounds(directory, kind);
    }

    /// Begins the rounds that are due, as far as there is room.
    pub(super) fn begin_rounds<H: Host>(&self, directory: &Arc<Directory<H>>, kind: Kind) {
        loop {
            let mut rounds = self.rounds(kind);
            let Some((id, source, woken)) = rounds.begin(self.alarm.now()) else {
                return rounds.next_due().into_iter().for_each(|due| self.alarm.set(due));
            };
            drop(rounds);
            self.running.fetch_add(1, Ordering::AcqRel);
            let (owner, work) = (directory.clone(), self.alarm.work());
            directory.spawn(async move {
                let (post, mut work) = (&owner.post, work);
                let next = Round::run(&owner, kind, id.clone(), source, woken, &mut work).await;
                post.rounds(kind).ended(id, next);
                post.begin_rounds(&owner, kind);
                post.running.fetch_sub(1, Ordering::AcqRel);
            });
        }
    }
}

/// How an attempt has ended for its queue. Of several, the last in this order counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    /// The message has left the queue.
    Gone,
    /// The queue must be read again.
    Changed,
    Interrupted,
}

struct Round<'a, H: Host> {
    directory: &'a Directory<H>,
    caller: &'a Caller,
    link: &'a StoreLink,
    actor: ActorKey,
}

impl<H: Host> Round<'_, H> {
    async fn run(
        directory: &Directory<H>,
        kind: Kind,
        id: Text,
        source: Source,
        woken: Option<Instant>,
        work: &mut WorkGuard,
    ) -> Next {
        let (Some(caller), Some(link)) = (directory.caller(), directory.link()) else { return Next::Nothing };
        let round = Round { directory, caller, link, actor: ActorKey::new(directory.name().clone(), id) };
        let next = match kind {
            _ if !round.is_here() => Ok(Next::Nothing),
            Kind::Messages => round.handle_messages(source, woken).await,
            Kind::Jobs => Box::pin(round.run_job(work)).await,
        };
        if round.is_here() {
            return next.unwrap_or_else(|_| round.soon());
        }
        let owner = caller.owner(&round.actor.actor_type, &round.actor.actor_id).ok().flatten();
        if owner.is_some_and(|owner| owner != *caller.id()) {
            let wakeup = if kind == Kind::Jobs { Wakeup::Jobs } else { Wakeup::Messages };
            wakeup.send(caller, round.actor, directory.post.alarm.work());
            return Next::Nothing;
        }
        // The silo may only be cut off for a moment.
        if directory.is_serving() { round.soon() } else { Next::Nothing }
    }

    fn is_here(&self) -> bool {
        self.directory.is_serving()
            && self.caller.owns(&self.actor.actor_type, &self.actor.actor_id).unwrap_or(false)
    }

    fn soon(&self) -> Next {
        Next::At(self.directory.post.alarm.now() + RETRY_DELAY)
    }

    fn at(&self, due: SystemTime, now: SystemTime) -> Next {
        Next::At(self.directory.post.alarm.now() + due.duration_since(now).unwrap_or_default())
    }

    fn after(&self, ending: Ending) -> Next {
        match ending {
            Ending::Gone => Next::Nothing,
            Ending::Changed => Next::Again,
            Ending::Interrupted => self.soon(),
        }
    }

    async fn handle_messages(&self, source: Source, woken: Option<Instant>) -> Result<Next> {
        let now = self.link.now().await?.shown;
        let woken = woken.map(|woken| now - self.directory.post.alarm.now().saturating_duration_since(woken));
        let page = self.due_messages(source, now).await?;
        let retry = page.next.map_or(Next::Nothing, |due| self.at(due, now));
        let queues =
            page.queues.into_iter().map(|(queue, messages)| self.handle_queue(queue, messages, woken));
        let endings = join_all(queues).await;
        if self.directory.post.is_outdated(&self.actor.actor_id) {
            return Ok(Next::Again);
        }
        if endings.contains(&Ending::Interrupted) {
            return Ok(self.soon());
        }
        Ok(if page.has_more {
            Next::Again
        } else {
            endings.into_iter().map(|end| self.after(end)).fold(retry, Next::min)
        })
    }

    async fn due_messages(&self, source: Source, now: SystemTime) -> Result<DueMessages> {
        let (post, queues) =
            (&self.directory.post, (self.directory.options.mailbox / 2).clamp(1, PAGE.queues));
        // An actor is not started for a message that may be gone.
        let is_live =
            || self.directory.find(&self.actor.actor_id).is_some_and(|slot| slot.read(ActorOf::<H>::is_live));
        if let Source::Wakeups(messages) = source
            && messages.len() <= queues
            && !messages.iter().any(|message| post.newest_read().may_include(&self.actor, message))
            && is_live()
        {
            let queues =
                messages.into_iter().map(|message| (message.sender.clone(), vec![message])).collect();
            return Ok(DueMessages { queues, ..DueMessages::default() });
        }
        let page =
            Box::pin(self.link.due_messages(self.actor.clone(), now, PageSize { queues, ..PAGE })).await?;
        if let Some(sent) =
            page.queues.iter().flat_map(|(_, messages)| messages).map(|message| message.sent).max()
        {
            post.newest_read().add(&self.actor, sent);
        }
        Ok(page)
    }

    async fn handle_queue(
        &self,
        queue: Queue,
        messages: Vec<StoredMessage>,
        mut woken: Option<SystemTime>,
    ) -> Ending {
        let attempts =
            messages.into_iter().map(|message| Attempt::new(self.actor.clone(), queue.clone(), message));
        let mut attempts = attempts.peekable();
        // After a crash, each message is stored before the next runs, so that one which ends its silo soon is the first.
        let may_overlap = attempts.peek().is_some_and(|first| !first.needs_claim(woken));
        let overlaps = |attempt: &Attempt| {
            may_overlap && attempt.is_fresh() && !self.directory.operations.is_job(attempt.method())
        };
        while let Some(attempt) = attempts.next() {
            let ending = match () {
                () if self.directory.post.is_outdated(&self.actor.actor_id) => Ok(Ending::Changed),
                () if overlaps(&attempt) => {
                    woken = None;
                    Ok(self.overlap(attempt, || attempts.next_if(overlaps)).await)
                }
                () if self.directory.operations.is_job(attempt.method()) => {
                    self.store(attempt.moved(Queue::JOBS), Ending::Gone).await
                }
                () => Box::pin(self.attempt(attempt, woken.take(), &mut WorkGuard::default())).await,
            };
            match ending.unwrap_or(Ending::Interrupted) {
                Ending::Gone => {}
                ending => return ending,
            }
        }
        Ending::Gone
    }

    /// Tries messages that follow each other in a queue, each as soon as the turn before it has succeeded.
    async fn overlap(&self, first: Attempt, mut next: impl FnMut() -> Option<Attempt>) -> Ending {
        let (mut errand, mut under_way, mut ending) =
            (Errand::new(first, None), FuturesUnordered::new(), Ending::Gone);
        loop {
            if !self.is_here() {
                ending = Ending::Interrupted;
                break;
            }
            under_way.push(self.run_turn(errand.clone()));
            while ending == Ending::Gone && !under_way.is_empty() {
                tokio::select! {
                    biased;
                    Some(ended) = under_way.next() => ending = ended,
                    () = errand.succeeded() => break,
                }
            }
            let goes_on = ending == Ending::Gone && !self.directory.post.is_outdated(&self.actor.actor_id);
            let Some(attempt) = goes_on.then(&mut next).flatten() else { break };
            errand = Errand::new(attempt, Some(errand));
        }
        under_way.fold(ending, |worst, ended| std::future::ready(worst.max(ended))).await
    }

    async fn run_turn(&self, errand: Arc<Errand>) -> Ending {
        let result = self.call(&errand).await;
        if errand.is_over() {
            return Ending::Gone;
        }
        Box::pin(self.conclude(&errand, result)).await.unwrap_or(Ending::Interrupted)
    }

    async fn run_job(&self, work: &mut WorkGuard) -> Result<Next> {
        let Some(job) = self.link.first_message(self.actor.clone(), Queue::JOBS).await? else {
            return Ok(Next::Nothing);
        };
        let (attempt, now) =
            (Attempt::new(self.actor.clone(), Queue::JOBS, job), self.link.now().await?.shown);
        if attempt.due() > now {
            return Ok(self.at(attempt.due(), now));
        }
        Ok(match self.attempt(attempt, None, work).await? {
            Ending::Interrupted => self.soon(),
            Ending::Gone | Ending::Changed => Next::Again,
        })
    }

    /// `work` is dropped while a job runs, because test clocks do not wait for jobs.
    async fn attempt(
        &self,
        mut attempt: Attempt,
        woken: Option<SystemTime>,
        work: &mut WorkGuard,
    ) -> Result<Ending> {
        let now = self.link.now().await?.shown;
        attempt.count_crash(self.caller);
        if let Some(obstacle) = attempt.obstacle(now) {
            return self.give_up(&attempt, &obstacle).await;
        }
        let suspects = host::silo_data::<Suspects>(self.caller);
        let permit = match attempt.is_job() {
            true => suspects.admit_job(attempt.crashes()).await?,
            false => suspects.admit(attempt.crashes()).await?,
        };
        if !self.is_here() {
            return Ok(Ending::Interrupted);
        }
        if attempt.needs_claim(woken) {
            let claim = attempt.claim(Runner::of(self.caller), now + self.directory.operations.keep_keys);
            if !self.commit(claim).await? {
                return Ok(Ending::Changed);
            }
        }
        let errand = Errand::new(attempt, None);
        if !errand.attempt().is_job() {
            let result = self.call(&errand).await;
            drop(permit);
            return self.conclude(&errand, result).await;
        }
        let post = &self.directory.post;
        post.jobs().insert(self.actor.actor_id.clone(), errand.clone());
        // A move, a stop or `cancel_jobs` may have come just before the job was listed.
        let first = self.link.first_message(self.actor.clone(), Queue::JOBS).await;
        if !self.is_here()
            || !first.is_ok_and(|first| first.is_some_and(|first| first.id == errand.attempt().id()))
        {
            errand.cancel();
        }
        if let Some(permit) = permit {
            let errand = errand.clone();
            tokio::spawn(async move { drop((timeout(PROBATION, errand.cancelled()).await, permit)) });
        }
        drop(std::mem::take(work));
        let mut call = std::pin::pin!(self.call(&errand));
        let result = tokio::select! {
            biased;
            () = errand.cancelled() => None,
            result = &mut call => Some(result),
        };
        *work = post.alarm.work();
        let is_running = result.is_none() && errand.has_begun();
        let ending = self.conclude(&errand, result.unwrap_or_else(|| Err(errand.cancelled_error()))).await;
        if is_running && self.is_here() {
            let _ = timeout(CANCEL_GRACE, call).await;
        }
        errand.cancel();
        post.jobs().remove(&self.actor.actor_id);
        ending
    }

    /// Calls the method.
    async fn call(&self, errand: &Arc<Errand>) -> Result<()> {
        let Some(body) = errand.attempt().body() else { return Ok(()) };
        if errand.attempt().is_job() != self.directory.operations.is_job(&body.method) {
            let problem = "was enqueued as a job, but this program has no job of that name";
            return Err(Error::invalid("method", &body.method, problem));
        }
        self.directory.queue_for(body)?;
        let listed = self.directory.post.errands.list(errand.clone());
        let actor = (self.actor.actor_type.clone(), self.actor.actor_id.clone());
        let call = self
            .caller
            .call(actor, &*body.method, body.arguments.clone())
            .encoding(listed.behind(&body.encoding));
        let call = call
            .correlation_id(&*body.correlation_id)
            .traceparent(&*body.traceparent)
            .tracestate(&*body.tracestate);
        match call.timeout(MAX_TIMEOUT).await {
            // Nobody gets the result.
            Err(error) if error.kind() == ErrorKind::PayloadTooLarge && errand.has_returned() => Ok(()),
            result => result.map(drop),
        }
    }

    /// Stores what the errand's own commits have not.
    async fn conclude(&self, errand: &Errand, result: Result<()>) -> Result<Ending> {
        let attempt = errand.attempt();
        if errand.is_over() {
            if let (Err(error), true, false) = (&result, attempt.is_job(), errand.is_cancelled()) {
                self.directory.report_unawaited(&self.actor.actor_id, attempt.method(), error);
            }
            self.report_gone(attempt);
            return Ok(Ending::Gone);
        }
        let error = match result {
            _ if errand.is_cancelled() => errand.cancelled_error(),
            Ok(()) if errand.has_returned() => {
                self.report_gone(attempt);
                return self.store(attempt.done(), Ending::Gone).await;
            }
            Ok(()) => Error::new(ErrorKind::HandlerFailed, "the method returned an error as its value"),
            Err(error) => error,
        };
        if errand.is_refused() && !errand.is_cancelled() {
            return self.give_up(attempt, &error).await;
        }
        if is_circumstance(&error) || !self.is_here() {
            if let Some(rows) = attempt.interrupted() {
                self.commit(rows).await?;
            }
            return Ok(if errand.is_cancelled() { Ending::Changed } else { Ending::Interrupted });
        }
        let retry = attempt.failed(&error, self.link.now().await?.shown, &self.directory.operations);
        let (number, pause) =
            (attempt.attempts().saturating_add(1), retry.as_ref().map(|_| attempt.next_pause()));
        host::report_failure(self.caller, &work_of(attempt), &error, Some(number), pause);
        match retry {
            Some(rows) => self.store(rows, Ending::Changed).await,
            None => self.give_up(attempt, &error).await,
        }
    }

    async fn give_up(&self, attempt: &Attempt, error: &Error) -> Result<Ending> {
        let ending = self.store(attempt.given_up(error), Ending::Gone).await?;
        if ending == Ending::Gone {
            attempt.report_given_up(error);
            host::report_recovery(self.caller, &work_of(attempt));
        }
        Ok(ending)
    }

    /// Ends the report of a message's failures. The success of another message with the same method does not.
    fn report_gone(&self, attempt: &Attempt) {
        if attempt.attempts() > 0 {
            host::report_recovery(self.caller, &work_of(attempt));
        }
    }

    /// Commits rows by themselves. Returns false if their message has changed meanwhile.
    async fn commit(&self, rows: Rows) -> Result<bool> {
        if self.directory.is_dropped() || !self.caller.is_running() {
            return Err(silo_ended());
        }
        Box::pin(self.link.commit_rows(self.actor.clone(), rows)).await
    }

    /// Commits rows, and wakes the receivers of their messages. Returns `ending` if their message was still there.
    async fn store(&self, rows: Rows, ending: Ending) -> Result<Ending> {
        let receivers = Receivers::of(&rows);
        if !self.commit(rows).await? {
            return Ok(Ending::Changed);
        }
        receivers.wake(self.caller, None, || self.directory.post.alarm.work());
        Ok(ending)
    }
}

fn work_of(attempt: &Attempt) -> ActorWork<'_> {
    let activity = if attempt.is_job() { Activity::Job } else { Activity::Message };
    let ActorKey { actor_type, actor_id } = attempt.actor();
    ActorWork { activity, actor_type, actor_id, method: attempt.method() }
}

/// Returns true for the errors that are no failure of the message. Those of its nested calls come as `HANDLER_FAILED`.
fn is_circumstance(error: &Error) -> bool {
    use ErrorKind::*;
    matches!(
        error.kind(),
        Cancelled
            | Conflict
            | ConnectionLost
            | Isolated
            | NoHandler
            | NoSilo
            | NotOwner
            | NotRunning
            | Overloaded
            | StorageUnavailable
            | Timeout
            | Unreachable
    )
}
