//! Turns what an actor asks for into assignments for its host, reads and commits.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use quark_core::host::{self, CallKey};
use quark_core::{Error, Request, Text};
use tokio::sync::oneshot;

use super::assignment::{Host, HostAssignment};
use super::late_claims::LateClaims;
use super::task_threads::TaskThreads;
use super::{lending, preludes};
use crate::engine::actors::directory::{Begun, Mailboxes, Object, Runner, Slot};
use crate::engine::actors::following::Feeds;
use crate::engine::actors::interleave::{InterleavedRuns, Interleaves, RemoteTurns, TurnRequest, gone_error};
use crate::engine::actors::key_reader::KeyReader;
use crate::engine::dispatcher::Dispatcher;
use crate::engine::executor::task_log::TaskLog;
use crate::engine::inspect::Reports;
use crate::persist::Draft;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::TypeContext;
use crate::rules::actors::{Assignment, Duty, Entry, RareAction, Report, WITHOUT_ACTOR};
use crate::rules::runs::{Event, Purpose};
use crate::storage::commit::Outcome;

/// A host, with the parts of Quark that work for its type.
pub(crate) struct Hosted<H: Host> {
    host: H,
    interleaved: InterleavedRuns<Self>,
    remote_turns: Arc<RemoteTurns<Self>>,
    dispatcher: Arc<Dispatcher>,
    key_reader: KeyReader,
    feeds: Arc<Feeds>,
    reports: Reports,
}

pub(super) type HostSlot<H> = Arc<Slot<Hosted<H>>>;
pub(super) type AssignmentOf<H> = Assignment<Object<Hosted<H>>, TurnRequest<Hosted<H>>>;

impl<H: Host> Hosted<H> {
    pub(crate) fn new(
        host: H,
        context: &Arc<TypeContext>,
        mailboxes: Weak<dyn Mailboxes>,
        reports: Reports,
    ) -> Self {
        Self {
            host,
            interleaved: InterleavedRuns::new(),
            remote_turns: RemoteTurns::new(),
            dispatcher: Dispatcher::new(context.clone(), mailboxes),
            key_reader: KeyReader::default(),
            feeds: Arc::default(),
            reports,
        }
    }

    pub(crate) fn host(&self) -> &H {
        &self.host
    }

    pub(crate) fn interleaved(&self) -> &InterleavedRuns<Self> {
        &self.interleaved
    }

    pub(crate) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.dispatcher
    }

    pub(crate) fn key_reader(&self) -> &KeyReader {
        &self.key_reader
    }

    pub(crate) fn feeds(&self) -> &Arc<Feeds> {
        &self.feeds
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.reports
    }

    /// Runs the turn that another silo gives to an interleaved method of this one.
    pub(crate) fn run_remote_turn(&self, request: Request) {
        if let Some((asked, turn)) = self.remote_turns.begin(request) {
            HostAssignment::of_remote_turn(asked, turn).run();
        }
    }
}

impl<H: Host> Runner for Hosted<H> {
    type Object = H::Object;
    type Ticket = TurnRequest<Self>;
    type Assignment = HostAssignment<H>;

    const CANCELS_TURNS: bool = H::CANCELS_TURNS;

    fn begin(slot: &HostSlot<H>, mut assignment: AssignmentOf<H>) -> Begun<HostAssignment<H>> {
        let context = slot.context();
        if let Duty::Turn(request, purpose) | Duty::Interleaved(request, purpose) = &mut assignment.duty
            && !take_up(request, purpose)
        {
            return Begun::Skipped;
        }
        match &assignment.duty {
            Duty::Start(_) if preludes::may_be_needless(slot, &assignment) => {
                context.spawn(preludes::start(slot.clone(), assignment));
            }
            Duty::Turn(_, Purpose::Keyed(_)) => return preludes::keyed_call(slot, assignment),
            Duty::Turn(_, Purpose::Reminder) => context.spawn(preludes::reminder(slot.clone(), assignment)),
            Duty::Turn(_, Purpose::Declaration) => {
                context.spawn(preludes::declaration(slot.clone(), assignment));
            }
            Duty::Turn(_, Purpose::RemoteTurn) => {
                context.spawn(lending::lend(HostAssignment::new(slot.clone(), assignment)));
            }
            Duty::Interleaved(..) => HostAssignment::new(slot.clone(), assignment).run(),
            Duty::Granted { ticket, is_loan } => {
                let allowed = match ticket.method.run().job() {
                    _ if *is_loan && !H::TAKES_LOANS => Err(gone_error(slot)),
                    // It may have been cancelled while it waited.
                    Some(job) => job.check_may_take_turn(),
                    None => Ok(()),
                };
                let Err(error) = allowed else {
                    return Begun::Assignment(HostAssignment::new(slot.clone(), assignment));
                };
                if let Duty::Granted { ticket, .. } = assignment.duty {
                    ticket.method.refuse(error);
                }
                return Begun::Skipped;
            }
            Duty::Start(_) | Duty::End(_) => {
                let (is_start, assignment) = (
                    matches!(assignment.duty, Duty::Start(_)),
                    HostAssignment::new(slot.clone(), assignment),
                );
                let next = match assignment.host().blank_object() {
                    Some(object) if is_start => assignment.started(object, TurnChanges::default()),
                    Some(_) => assignment.ended(None, TurnChanges::default()),
                    None => Some(assignment),
                };
                return next.map_or(Begun::Elsewhere, Begun::Assignment);
            }
            _ => return Begun::Assignment(HostAssignment::new(slot.clone(), assignment)),
        }
        Begun::Elsewhere
    }

    fn run(assignment: HostAssignment<H>) {
        assignment.run();
    }

    fn object_of_task(&self) -> Option<Object<Self>> {
        self.host.blank_object().map(Arc::new)
    }

    fn run_task(slot: HostSlot<H>, object: Object<Self>, mut request: Request, purpose: Purpose) {
        host::set_turn(&mut request, 0);
        if take_up(&mut request, &purpose) {
            if slot.runner().host.late_claims().is_some() {
                purpose.job().inspect(|job| job.report(Event::HostWaits));
            }
            let (duty, object) = (Duty::Interleaved(request, purpose), Some(object));
            HostAssignment::new(slot, Assignment { number: WITHOUT_ACTOR, duty, object, state: None }).run();
        }
    }

    fn perform(slot: &HostSlot<H>, action: RareAction<Object<Self>, TurnRequest<Self>>) {
        let (this, context) = (slot.runner(), slot.context());
        match action {
            RareAction::Read => {
                this.key_reader.forget(slot.id());
                context.spawn(read_record(slot.clone()));
            }
            RareAction::Commit(draft) => context.spawn(commit(slot.clone(), draft)),
            RareAction::Refuse(entries, error) => entries.into_iter().for_each(|entry| match entry {
                Entry::Request(request, _) => request.refuse(error.clone()),
                Entry::Ticket(ticket) => ticket.method.refuse(error.clone()),
                Entry::Tick(_) => {}
            }),
            RareAction::GiveBack(entries) => entries.into_iter().for_each(|entry| match entry {
                Entry::Request(request, purpose) => {
                    purpose.give_back();
                    request.give_back();
                }
                Entry::Ticket(ticket) => this.remote_turns.ask(*ticket),
                Entry::Tick(_) => {}
            }),
            RareAction::AwaitRight => slot.await_right(),
            RareAction::Cancel(cancel) => cancel(),
            RareAction::AnswerEarly(answer, error) => answer.fail(error),
            RareAction::Drop(object) => {
                this.key_reader.forget(slot.id());
                drop(object);
            }
            RareAction::Concede(winner) => slot.directory().concede(slot.id().clone(), winner),
            RareAction::Orphaned(origin) => this.interleaved.orphaned(origin),
            RareAction::MayBeDeleted => this.dispatcher.begin_job_again(slot.id()),
            RareAction::Stuck(change) => this.host.add_stuck(change),
            RareAction::Failed(error) => this.reports.notify_supervisor(slot.id(), &error),
            RareAction::Report(report) => {
                if let Report::Started(_, Some(_)) = report {
                    this.key_reader.forget(slot.id());
                }
                this.reports.add(slot.id(), report);
            }
        }
    }

    fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        let busy = self.dispatcher.interrupt(matches);
        self.feeds.close(matches);
        busy
    }

    fn distrust(&self) {
        self.dispatcher.distrust();
    }

    fn runs_messages(&self, id: &Text) -> bool {
        self.dispatcher.runs_messages(id)
    }

    fn has_stored_work(&self) -> bool {
        !self.dispatcher.is_idle()
    }

    fn can_begin_tasks(&self) -> bool {
        !self.host.has_lost_its_loop()
            && !self.host.late_claims().is_some_and(LateClaims::has_any)
            && !self.host.task_threads().is_some_and(TaskThreads::are_used_up)
    }

    fn late_claim(&self) -> Option<Box<dyn Send>> {
        Some(Box::new(self.host.late_claims()?.add()))
    }

    fn ping(&self, ping: oneshot::Sender<()>) {
        if let Some(insight) = self.host.insight() {
            insight.ping(ping);
        }
    }

    fn has_interleaved(&self) -> bool {
        !self.interleaved.is_empty()
    }

    fn end_drain(&self) {
        self.dispatcher.claimed_jobs().iter().for_each(|job| job.end_drain());
    }

    fn has_last_word(&self) -> bool {
        self.dispatcher.claimed_jobs().iter().any(|job| job.is_unwound_at_end() && !job.is_given_up())
    }

    fn is_committing(&self) -> bool {
        self.dispatcher.claimed_jobs().iter().any(|job| job.code().is_committing())
    }

    fn cut_off(&self) {
        self.dispatcher
            .claimed_jobs()
            .iter()
            .filter_map(|job| TaskLog::of(job))
            .for_each(|log| log.cut_off());
        self.dispatcher.executor().running().abandon();
    }
}

impl<H: Host> Interleaves for Hosted<H> {
    type HostTicket = H::Ticket;

    const TAKES_LOANS: bool = H::TAKES_LOANS;

    fn refuse(&self, ticket: H::Ticket, error: Error) {
        self.host.refuse(ticket, error);
    }

    fn silence_timeout(&self) -> std::time::Duration {
        self.host.silence_timeout()
    }
}

/// Starts a request, and takes its key from behind its encoding. Returns false if it is no longer wanted.
fn take_up(request: &mut Request, purpose: &Purpose) -> bool {
    if !purpose.begin(request) {
        host::withdraw(request);
        return false;
    }
    if !host::start_in_place(request, tokio::time::Instant::now().into_std()) {
        return false;
    }
    if let Purpose::Keyed(_) = purpose
        && let Some((encoding, _)) = CallKey::split(&request.envelope().encoding)
    {
        let (method, arguments, encoding): (_, Bytes, _) =
            (request.method_name().into(), request.payload().clone(), encoding.into());
        host::redirect(request, method, arguments, encoding);
    }
    true
}

async fn read_record<H: Host>(slot: HostSlot<H>) {
    let read = async {
        let link = slot.context().link()?;
        // The actor goes by the store's clock. Without that, the read fails too.
        let clock = async {
            if link.estimated_time().is_none() {
                drop(link.now().await);
            }
        };
        tokio::join!(slot.runner().key_reader().read_record(&slot, link), clock).0
    };
    let found = read.await;
    slot.tell(|actor, cx| actor.read_ended(cx, found));
}

async fn commit<H: Host>(slot: HostSlot<H>, draft: Draft) {
    let (items, deletes, settles) = (draft.rows().items().cloned(), draft.deletes(), draft.settles());
    let changes_state = draft.changes_state();
    let Hosted { dispatcher, feeds, .. } = slot.runner();
    let tell = |outcome: quark_core::Result<Outcome>| {
        let is_stored = outcome.as_ref().is_ok_and(Outcome::is_stored);
        match items {
            _ if is_stored && deletes => feeds.end(slot.id()),
            Some(items) if is_stored => feeds.push(slot.id(), &items),
            _ if settles || !is_stored => feeds.outdate(slot.id()),
            _ if changes_state => feeds.note_state(slot.id()),
            _ => {}
        }
        slot.tell(|actor, cx| actor.commit_ended(cx, outcome));
    };
    dispatcher.commit(slot.id(), draft, tell).await;
}
