//! Brings the stored messages and jobs of one type to its actors on this silo, in [rounds](super::round).

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Delivered, Request, Result, Text};

use super::active_rounds::ActiveRounds;
use super::courier::Courier;
use super::holders::{Answer, Question};
use super::round::Round;
use super::rounds::{Kind, Next, Rounds, Source};
use super::wakeup::{NewestRead, Receivers, Wakeup};
use super::{due_queues, job_order, scanner};
use crate::clock::{Alarm, WorkGuard};
use crate::directory::Mailboxes;
use crate::persist::Draft;
use crate::storage::commit::Outcome;
use crate::type_context::{TypeContext, silo_ended};

/// The number of actors of a type that handle messages at once.
const MAX_ROUNDS: usize = 1_024;
/// The time for which jobs may wait for a place while none ends, before the health says so.
const STANDSTILL: Duration = Duration::from_secs(300);

pub(crate) struct Dispatcher {
    context: Arc<TypeContext>,
    mailboxes: Weak<dyn Mailboxes>,
    /// By [`Kind`].
    rounds: [Mutex<Rounds>; 2],
    active: ActiveRounds,
    newest_read: NewestRead,
    alarm: Arc<Alarm>,
}

impl Dispatcher {
    pub(crate) fn new(context: Arc<TypeContext>, mailboxes: Weak<dyn Mailboxes>) -> Arc<Self> {
        Arc::new(Self {
            rounds: [MAX_ROUNDS, context.operations().max_jobs]
                .map(|at_once| Mutex::new(Rounds::new(at_once))),
            active: ActiveRounds::default(),
            newest_read: NewestRead::default(),
            alarm: Alarm::new(context.options().clock.clone()),
            context,
            mailboxes,
        })
    }

    /// Begins the rounds that have waited for their time, until the [end](Self::end).
    pub(crate) async fn run(self: Arc<Self>) {
        while self.alarm.wait().await {
            self.begin_rounds(Kind::Messages);
            self.begin_rounds(Kind::Jobs);
        }
    }

    /// Makes a test clock wait until the guard is dropped.
    pub(crate) fn work(&self) -> WorkGuard {
        self.alarm.work()
    }

    fn rounds(&self, kind: Kind) -> MutexGuard<'_, Rounds> {
        self.rounds[kind as usize].lock().expect("no panic while locked")
    }

    pub(crate) fn wake(self: &Arc<Self>, id: Text, wakeup: Wakeup) {
        let (kind, source) = match wakeup {
            Wakeup::Messages => (Kind::Messages, Source::Store),
            Wakeup::Carried(message) => (Kind::Messages, Source::Wakeups(vec![message])),
            Wakeup::Jobs => {
                self.active.doubt_job(&id);
                (Kind::Jobs, Source::Store)
            }
        };
        self.rounds(kind).wake(id, source, self.alarm.now());
        self.begin_rounds(kind);
    }

    /// Begins the rounds that are due, as far as there is room.
    fn begin_rounds(self: &Arc<Self>, kind: Kind) {
        loop {
            let mut rounds = self.rounds(kind);
            let Some((id, source, woken)) = rounds.begin(self.alarm.now()) else {
                return rounds.next_due().into_iter().for_each(|due| self.alarm.set(due));
            };
            drop(rounds);
            let (this, reading, work) = (self.clone(), self.active.add(kind, &id), self.work());
            self.context.spawn(async move {
                let (context, mailboxes, mut work) = (&this.context, this.mailboxes.upgrade(), work);
                let (Some(caller), Ok(link), Some(mailboxes)) =
                    (context.caller(), context.link(), mailboxes.as_deref())
                else {
                    return this.end_round(kind, id, Next::Nothing);
                };
                let (active, alarm, actor) = (&this.active, &this.alarm, context.key(&id));
                let courier = Courier { context, caller, link, mailboxes, active, alarm, actor, reading };
                let next = Round { courier, newest_read: &this.newest_read }
                    .run(kind, source, woken, &mut work)
                    .await;
                this.end_round(kind, id, next);
            });
        }
    }

    fn end_round(self: &Arc<Self>, kind: Kind, id: Text, next: Next) {
        if self.active.remove(kind, &id)
            && let Some(mailboxes) = self.mailboxes.upgrade()
        {
            mailboxes.let_go(&id);
        }
        // Work that waits for long takes no memory, because the scanner finds it again.
        let horizon = due_queues::horizon(&self.context.options().clock);
        let is_far = matches!(next, Next::At(time) if time > self.alarm.now() + horizon);
        self.rounds(kind).ended(id, if is_far { Next::Nothing } else { next });
        self.begin_rounds(kind);
    }

    /// Commits for an actor, with all that this means for its messages and jobs. `tell` gives the result to the actor.
    pub(crate) async fn commit(&self, id: &Text, mut draft: Draft, tell: impl FnOnce(Result<Outcome>)) {
        let (context, deletes) = (&self.context, draft.deletes());
        let (Some(caller), Ok(link)) = (context.caller(), context.link()) else {
            return tell(Err(silo_ended()));
        };
        let actor = context.key(id);
        if !context.operations().jobs.is_empty()
            && !draft.rows().changes().is_empty()
            && let Err(error) = Box::pin(job_order::arrange(context, link, &actor, draft.rows_mut())).await
        {
            return tell(Err(error));
        }
        let (receivers, drops_jobs) = (Receivers::of(draft.rows()), deletes || draft.rows().cancels_jobs());
        let partition = actor.partition();
        if drops_jobs {
            self.active.set_cancelling(id, true);
        }
        let decision = link.commit(actor, caller.id().as_str().into(), draft).await;
        // A test clock must not see a gap between the answer and the messages.
        let _work = self.work();
        let may_be_stored = match &decision {
            Ok(decision) => decision.outcome.is_stored(),
            Err(error) => error.delivered() != Delivered::No,
        };
        if may_be_stored && deletes {
            self.active.outdate(Kind::Messages, id);
        }
        if drops_jobs {
            if let Some(job) = may_be_stored.then(|| self.active.outdate(Kind::Jobs, id)).flatten() {
                job.cancel_dropped();
            }
            self.active.set_cancelling(id, false);
        }
        if let Some(mailboxes) = (may_be_stored && deletes).then(|| self.mailboxes.upgrade()).flatten() {
            // Its messages to itself are gone, and must not start it again.
            mailboxes.withdraw_stored(id);
        }
        if let Some(due) = decision.as_ref().ok().and_then(|decision| decision.first_due) {
            scanner::announce_reminder(caller, &context.options().clock, partition, due);
        }
        let at_front = decision.as_ref().ok().filter(|decision| decision.outcome == Outcome::StoredAtFront);
        let at_front = at_front.map(|decision| decision.sent);
        tell(decision.map(|decision| decision.outcome));
        if may_be_stored {
            receivers.wake(caller, at_front, || self.work());
        }
    }

    // ---- Moves and the stop --------------------------------------------------------------------------------------

    /// Ends the rounds of the actors that match. Returns those whose hand-over must wait for their messages.
    pub(crate) fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        self.active.interrupt(matches)
    }

    /// Has all queues read again, because another silo may have run their messages.
    pub(crate) fn distrust(&self) {
        self.active.outdate_all();
    }

    pub(crate) fn runs_messages(&self, id: &Text) -> bool {
        self.active.is_engaged(Kind::Messages, id)
    }

    /// Answers [`HOLDS`](super::holders::HOLDS).
    pub(crate) fn answer_holds(&self, request: &Request) -> Bytes {
        let is_job = Question::decode(request.payload().clone()).unwrap_or_default().is_about_job;
        let holds = self
            .active
            .is_engaged(if is_job { Kind::Jobs } else { Kind::Messages }, &request.envelope().actor_id);
        self.context
            .caller()
            .map(|caller| Answer::of(caller, holds).encode_to_vec().into())
            .unwrap_or_default()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    /// Releases the jobs that were cancelled, although they still run.
    pub(crate) fn abandon_jobs(&self) {
        self.active.abandon_jobs();
    }

    pub(crate) fn end(&self) {
        self.alarm.end();
        self.interrupt(&|_| true);
        self.abandon_jobs();
    }

    /// Returns the problem for the silo's health.
    pub(crate) fn problem(&self) -> Option<String> {
        let full_since = self.rounds(Kind::Jobs).full_since()?;
        (self.alarm.now() >= full_since + STANDSTILL).then(|| {
            format!(
                "jobs of {} wait, because all max_jobs={} places are taken and none has ended for {} min; those may wait for the others",
                self.context.name(),
                self.context.operations().max_jobs,
                STANDSTILL.as_secs() / 60
            )
        })
    }
}
