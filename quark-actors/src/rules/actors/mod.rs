//! One actor as a state machine: an event goes in, [actions](Action) come out. No I/O, clocks or locks.
//!
//! These rules hold for every host language.
//!
//! 1. **Assignments.** One assignment runs at a time: a start, a turn or an end. Its host reports a success or a failure; the actor decides
//!    what is stored, who is answered, and whether the object ends. Reports of an assignment that was given up change nothing.
//! 2. **Time.** An assignment that outlasts its timeout has failed. It is cancelled if its host can do that; otherwise, or if it does not
//!    end then, it is given up together with its object.
//! 3. **Failures** concern their own caller alone, unless `on_failure` says otherwise. An object whose state differs from the
//!    stored one ends. Its timers stay, and start the next one.
//! 4. **Turns belong to the actor.** An interleaved method whose object has ended gets its turns as *loans*: it is given the stored
//!    state, and the present object ends if that comes back changed. After a deletion it gets none.
//! 5. **Chains.** A request that would wait for an assignment which waits for it is refused. An assignment waits for nothing once its host has
//!    reported.
//! 6. **Operations.** The turn of a message or of a call with a key has one commit, also for a refusal. The failure of a message or
//!    a job refuses no call.
//! 7. **Overlap.** The turn of a message, and with `overlap_saves` that of a call, may begin while earlier ones are in the
//!    [`Pipeline`], and ends by joining them, unless it changes timers or ends its object. Any other assignment waits until they are
//!    stored. If they are not, the object ends.
//! 8. **Retries** of messages come many at once, and often take long to fail again. So calls, ticks and other turns alternate with
//!    them: each passes the messages behind one retry. Messages keep their order, and so do the others.

mod assignment;
mod events;
mod lifecycle;
mod restart_backoff;
mod survivors;
mod timers;
mod view;

use std::sync::Arc;
use std::time::Duration;

use quark_core::host::{self, Reason, RequestScope, Turn};
use quark_core::{Delivered, Error, ErrorKind, Request, Result, SiloId, Text};

use self::assignment::{RunningAssignment, TimeCheck};
pub use self::events::Failure;
pub(crate) use self::events::{
    Action, Actions, Answer, Assignment, Cancel, Claim, Context, Duty, Entry, Luggage, RareAction, Report,
    Right, Success, Ticket,
};
pub use self::lifecycle::EndReason;
use self::lifecycle::{ActorLifecycle, Next, Phase, TurnEnd};
pub(crate) use self::survivors::Origin;
use self::survivors::Survivors;
use self::timers::Timers;
pub(crate) use self::view::{Agenda, Description};
use crate::persist::options::OnFailure;
use crate::persist::rows::Rows;
use crate::persist::turn_changes::{Then, Timer, TurnChanges};
use crate::persist::{self, Change, Finding, NewState, Pipeline, RecordWriter, StoredState, WriterCommand};
use crate::rules::runs::{OperationKind, Purpose};
use crate::storage::Reminder;
use crate::storage::commit::{Found, Outcome};
use crate::values::collection_rows::{Index, ItemChanges};
use crate::values::reminder::RunningReminder;

/// The shortest time between two idle checks of a busy actor. Without it, an idle timeout of zero would loop for ever.
const MIN_RECHECK: Duration = Duration::from_millis(1);

/// The origin of a task, which runs without an actor. It has no state, so any object can give it a turn.
pub(crate) const WITHOUT_ACTOR: u64 = 0;

/// `O` is the host's object, `T` an interleaved method that waits for a turn.
pub(crate) struct Actor<O, T> {
    lifecycle: ActorLifecycle<Entry<T>>,
    /// The payload bytes of the queued requests.
    waiting_bytes: usize,
    pipeline: Pipeline<Waiting<O>>,
    writer: RecordWriter<Waiting<O>>,
    object: Option<O>,
    /// The number of the assignment that has started the object.
    origin: u64,
    /// The running assignment, or the last one.
    assignment: RunningAssignment,
    kind: TurnKind,
    /// What the running turn belongs to, unless that is a reminder.
    operation: Option<OperationKind>,
    activated_at: Duration,
    /// The time at which the last call ended.
    last_used: Duration,
    idle_check: Duration,
    /// The deactivation or deletion that the start has asked for. It follows the first successful turn.
    after_first_turn: Option<Then>,
    /// A loan has changed the state behind the object's back.
    is_outdated: bool,
    /// The commit that deletes the actor is in doubt. Its interleaved methods must not write into the next generation.
    may_be_deleted: bool,
    awaits_right: bool,
    /// The clock has caused work that is not done yet.
    is_woken: bool,
    extras: Option<Box<Extras>>,
}

/// What most actors lack.
#[derive(Default)]
struct Extras {
    timers: Timers,
    survivors: Survivors,
    /// The silo that has handed the actor over with survivors.
    last_owner: Option<SiloId>,
    writer_due: Option<Duration>,
}

/// What the running turn is for.
#[derive(Default)]
enum TurnKind {
    #[default]
    Call,
    /// A call or a message that may end ahead of its commit.
    Overlapping,
    Tick,
    Loan,
    Reminder(Box<RunningReminder>),
}

/// What goes on when the writer has done a command. All but the last three belong to the assignment with this number.
enum Waiting<O> {
    Opened(u64, Box<RequestScope>),
    Started(u64, O, Box<TurnChanges>),
    Saved(u64, Answer),
    TurnEnded(u64, Answer, Option<Then>, Vec<(Text, Option<Timer>)>),
    Refused { number: u64, answer: Answer, changed: bool },
    Settled(u64, EndReason),
    Closed { number: u64, has_changes: bool, deletes: bool },
    Answer(Answer),
    Pipeline,
    Nothing,
}

/// The state of a running assignment, for the watchdog.
pub(crate) struct Inspection {
    pub(crate) number: u64,
    pub(crate) took: Duration,
    /// A request or a move waits for the assignment.
    pub(crate) is_awaited: bool,
    /// The time until the actor must be inspected again.
    pub(crate) slack: Duration,
}

impl<O, T> Default for Actor<O, T> {
    fn default() -> Self {
        Self {
            lifecycle: ActorLifecycle::default(),
            waiting_bytes: 0,
            pipeline: Pipeline::default(),
            writer: RecordWriter::default(),
            object: None,
            origin: 0,
            assignment: RunningAssignment::default(),
            kind: TurnKind::Call,
            operation: None,
            activated_at: Duration::ZERO,
            last_used: Duration::ZERO,
            idle_check: Duration::ZERO,
            after_first_turn: None,
            is_outdated: false,
            may_be_deleted: false,
            awaits_right: false,
            is_woken: false,
            extras: None,
        }
    }
}

impl<O: Clone, T> Actor<O, T> {
    // ---- The mailbox ---------------------------------------------------------------------------------------------

    /// Adds a request to the mailbox, or refuses it. Loans, messages and one-way calls always find room, and take none from
    /// calls: their senders are limited instead.
    pub(crate) fn accept(
        &mut self,
        cx: &mut Context<'_, O, T>,
        request: Request,
        purpose: Purpose,
        is_interleaved: bool,
    ) {
        let (bytes, mut waiting) = (request.payload().len(), self.lifecycle.waiting());
        let is_over = |waiting, taken| {
            waiting >= cx.options.mailbox || (waiting > 0 && taken + bytes > cx.options.mailbox_bytes)
        };
        let is_guest = |request: &Request, purpose: &Purpose| purpose.is_guest() || request.is_one_way();
        let is_full = is_over(waiting, self.waiting_bytes) && !is_guest(&request, &purpose) && {
            let requests = self.lifecycle.queue().filter_map(|entry| entry.request().zip(entry.purpose()));
            let guests =
                requests.filter_map(|(request, purpose)| is_guest(request, purpose).then_some(request));
            let (count, size) =
                guests.fold((0, 0), |(count, size), guest| (count + 1, size + guest.payload().len()));
            waiting -= count;
            is_over(waiting, self.waiting_bytes - size)
        };
        let runs_at_once = is_interleaved && self.is_serving();
        let chain = if runs_at_once { "" } else { &request.envelope().chain };
        let problem = self.admit(cx, chain).err().or_else(|| {
            let message = || format!("{waiting} requests wait for {} already", cx.record.name());
            is_full.then(|| Error::new(ErrorKind::Overloaded, message()))
        });
        if let Some(error) = problem {
            return cx.refuse(vec![Entry::Request(request, purpose)], |_| error);
        }
        self.waiting_bytes += bytes;
        if is_interleaved {
            self.lifecycle.push_interleaved(Entry::Request(request, purpose));
        } else {
            self.queue_for_turn(Entry::Request(request, purpose));
        }
    }

    /// Queues an entry under rule 8.
    fn queue_for_turn(&mut self, entry: Entry<T>) {
        let last_messages =
            self.lifecycle.queue().enumerate().rev().take_while(|(_, other)| other.is_stored());
        let first_retry = last_messages.filter(|(_, message)| message.is_retry()).last();
        match first_retry.map(|(position, _)| position) {
            Some(position) if !entry.is_stored() => self.lifecycle.insert(position + 1, entry),
            _ => self.lifecycle.push(entry),
        }
    }

    /// Adds an interleaved method's request for a turn to the mailbox, or refuses it.
    pub(crate) fn ask_turn(&mut self, cx: &mut Context<'_, O, T>, ticket: Box<Ticket<T>>) {
        match self.check_generation(cx, ticket.claim.origin).and_then(|()| self.admit(cx, &ticket.chain)) {
            Err(error) => cx.refuse(vec![Entry::Ticket(ticket)], |_| error),
            Ok(()) if self.lifecycle.leaves() => cx.give_back(vec![Entry::Ticket(ticket)]),
            Ok(()) => self.queue_for_turn(Entry::Ticket(ticket)),
        }
    }

    /// # Errors
    /// `ACTIVATION_FAILED` during a pause; `REENTRANT` if an assignment of this actor is in the chain.
    fn admit(&self, cx: &Context<'_, O, T>, chain: &str) -> Result<()> {
        if self.lifecycle.is_paused(cx.now) {
            return Err(pause_error(cx));
        }
        if chain.is_empty() {
            return Ok(());
        }
        let own = self.turn(cx);
        let is_this = |turn: &Turn| turn.actor_type == own.actor_type && turn.actor_id == own.actor_id;
        if self.assignment.is_with_host() {
            let turns: Vec<_> = Turn::parse_chain(chain).skip_while(|turn| *turn != own).collect();
            if !turns.is_empty() {
                return Err(cycle(turns.iter().chain([&own])));
            }
        }
        let is_held_elsewhere = || Turn::parse_chain(chain).any(|turn| is_this(&turn) && turn.number != 0);
        if self.lifecycle.phase() == Phase::Absent && is_held_elsewhere() && (cx.right)() == Right::Missing {
            return Err(
                cx.error(ErrorKind::Reentrant, "moves here when its turn ends, which waits for this call")
            );
        }
        Ok(())
    }

    /// # Errors
    /// `ACTIVATION_FAILED` if the actor is known to have deleted itself since the object with this number began.
    pub(crate) fn check_generation(&self, cx: &Context<'_, O, T>, origin: u64) -> Result<()> {
        let is_deleted = self.survivors().is_some_and(|survivors| survivors.is_deleted(origin))
            || origin == self.origin && (self.lifecycle.is_deleted() || self.may_be_deleted);
        if is_deleted { Err(deleted_error(cx)) } else { Ok(()) }
    }

    /// Removes the entries that match, including interleaved requests that have not begun.
    pub(crate) fn withdraw(&mut self, matches: impl Fn(&Entry<T>) -> bool) -> Vec<Entry<T>> {
        let removed = self.lifecycle.remove_any(matches);
        self.unqueued(removed)
    }

    /// Accounts for entries that have left the mailbox without running.
    fn unqueued(&mut self, entries: Vec<Entry<T>>) -> Vec<Entry<T>> {
        for entry in &entries {
            match entry {
                Entry::Request(request, _) => self.waiting_bytes -= request.payload().len(),
                Entry::Tick(method) => drop(self.extras().timers.unqueue(method)),
                Entry::Ticket(_) => {}
            }
        }
        entries
    }

    // ---- Beginning assignments -----------------------------------------------------------------------------------

    /// Does all that the last event has made possible. Must follow each event.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_, O, T>) {
        loop {
            self.drive_writer(cx);
            let has_timers = self.timers().is_some_and(|timers| !timers.is_empty());
            let restarts = has_timers && !self.lifecycle.is_paused(cx.now);
            let mut right = Right::Missing;
            let may_start = || {
                right = (cx.right)();
                right != Right::Missing
            };
            let may_go_on = |entry: Option<&Entry<T>>| {
                self.pipeline.is_drained()
                    || self.pipeline.has_room()
                        && entry
                            .and_then(Entry::purpose)
                            .is_some_and(|purpose| purpose.overlaps(cx.overlap_saves))
            };
            match self.lifecycle.next(restarts, may_start, may_go_on) {
                None => break,
                Some(Next::Start) => self.begin_start(cx, right),
                Some(Next::Turn(entry)) => self.begin_turn(cx, entry),
                Some(Next::End(reason)) => self.begin_end(cx, reason),
                Some(Next::Interleaved(Entry::Request(mut request, purpose))) => {
                    host::set_turn(&mut request, 0);
                    self.waiting_bytes -= request.payload().len();
                    self.run(cx, self.origin, Duty::Interleaved(request, purpose));
                }
                Some(Next::Interleaved(_)) => {}
            }
        }
        let is_held_back = self.lifecycle.phase() == Phase::Absent && self.lifecycle.waiting() > 0;
        if is_held_back {
            cx.ask(RareAction::AwaitRight);
        }
        self.awaits_right &= is_held_back;
        self.is_woken = self.is_woken && self.has_clock_work();
        let is_unused = |extras: &mut Box<Extras>| {
            extras.timers.is_empty() && extras.survivors.is_empty() && extras.writer_due.is_none()
        };
        self.extras.take_if(is_unused);
    }

    /// Returns true for the first call while entries wait for the right to start the actor.
    pub(crate) fn begins_to_await_right(&mut self) -> bool {
        !std::mem::replace(&mut self.awaits_right, true)
    }

    fn new_assignment(&mut self, cx: &Context<'_, O, T>) -> u64 {
        (self.assignment, self.kind, self.operation) =
            (RunningAssignment::begin(cx.elapsed), TurnKind::Call, None);
        self.assignment.number()
    }

    fn run(&mut self, cx: &mut Context<'_, O, T>, number: u64, mut duty: Duty<T>) {
        match &mut duty {
            Duty::Interleaved(..) => {}
            // The hand-over waits for a message, so that must end even if its method blocks a thread.
            Duty::Turn(request, purpose) if cx.answers_early || purpose.is_stored() => {
                self.assignment.hand_to_host(cx.elapsed, host::share_answer(request));
            }
            _ => self.assignment.hand_to_host(cx.elapsed, None),
        }
        let state = if matches!(duty, Duty::Turn(..)) { self.newest_state() } else { self.state() };
        cx.actions.push(Action::Run(Assignment { number, duty, object: self.object.clone(), state }));
    }

    fn begin_start(&mut self, cx: &mut Context<'_, O, T>, right: Right) {
        (self.origin, self.is_outdated) = (self.new_assignment(cx), false);
        let first = self.lifecycle.queue().find_map(Entry::request);
        let scope = Box::new(RequestScope::of_hook(first, self.turn(cx)));
        let is_for_turn_of_task =
            matches!(self.first_waiting(), Some(Entry::Ticket(it)) if it.claim.origin == WITHOUT_ACTOR);
        let assignment = match is_for_turn_of_task {
            true => WriterCommand::OpenUnread,
            false => WriterCommand::Open { is_contested: right == Right::Contested },
        };
        self.write(cx, assignment, Waiting::Opened(self.origin, scope));
    }

    fn begin_turn(&mut self, cx: &mut Context<'_, O, T>, entry: Entry<T>) {
        let number = self.new_assignment(cx);
        match entry {
            Entry::Request(mut request, purpose) => {
                self.waiting_bytes -= request.payload().len();
                host::set_turn(&mut request, number);
                self.assignment.set_method(&request.envelope().method_name);
                self.operation = purpose.kind();
                if purpose.overlaps(cx.overlap_saves) {
                    self.kind = TurnKind::Overlapping;
                }
                self.run(cx, number, Duty::Turn(request, purpose));
            }
            Entry::Ticket(ticket) => {
                self.assignment.set_method(&Text::const_new(view::INTERLEAVED_TURN));
                self.operation = ticket.is_of_job.then_some(OperationKind::Job);
                let is_loan = ![self.origin, WITHOUT_ACTOR].contains(&ticket.claim.origin);
                match if is_loan { self.lend(cx, number, ticket.claim) } else { Ok(()) } {
                    Ok(()) => self.run(cx, number, Duty::Granted { ticket, is_loan }),
                    Err(error) => {
                        cx.refuse(vec![Entry::Ticket(ticket)], |_| error);
                        self.turn_over(cx, TurnEnd::Refused { changed: false }, None);
                    }
                }
            }
            Entry::Tick(method) => {
                self.kind = TurnKind::Tick;
                self.assignment.set_method(&method);
                if self.extras().timers.unqueue(&method) {
                    self.run(cx, number, Duty::Tick(method));
                } else {
                    self.turn_over(cx, TurnEnd::Refused { changed: false }, None);
                }
            }
        }
    }

    /// Makes the running turn a loan.
    ///
    /// # Errors
    /// `ACTIVATION_FAILED` if the borrower belongs to an earlier life of the actor.
    pub(crate) fn lend(&mut self, cx: &Context<'_, O, T>, number: u64, claim: Claim) -> Result<()> {
        self.check_generation(cx, claim.origin)?;
        // An owner that has taken over after a crash knows nothing of earlier objects.
        if claim.has_state && self.writer.state().is_none() {
            return Err(deleted_error(cx));
        }
        if self.assignment.number() == number {
            self.kind = TurnKind::Loan;
        }
        self.extras().survivors.remember(Origin { number: claim.origin, is_deleted: false }, cx.now);
        Ok(())
    }

    /// Makes the running turn the call of a reminder, which is then rescheduled or deleted with its commit.
    pub(crate) fn call_reminder(&mut self, number: u64, reminder: RunningReminder) {
        if self.is_with_host(number) {
            self.assignment.set_method(&reminder.call().0);
            self.kind = TurnKind::Reminder(Box::new(reminder));
        }
    }

    /// Keeps the crash that was counted in advance for the running reminder, whose method ends its process.
    pub(crate) fn count_crash(&mut self, number: u64) {
        if let (true, TurnKind::Reminder(reminder)) = (self.is_with_host(number), &mut self.kind) {
            reminder.count_crash();
        }
    }

    fn begin_end(&mut self, cx: &mut Context<'_, O, T>, reason: EndReason) {
        let number = self.new_assignment(cx);
        cx.report(Report::Ended(reason));
        if reason != EndReason::Failed || self.lifecycle.leaves() {
            self.cancel_timers();
        }
        let is_deleted = std::mem::take(&mut self.may_be_deleted) || reason == EndReason::Deleted;
        self.orphan_methods(cx, is_deleted);
        self.write(cx, WriterCommand::Settle, Waiting::Settled(number, reason));
    }

    /// Lets the running interleaved methods go on without their object.
    fn orphan_methods(&mut self, cx: &mut Context<'_, O, T>, is_deleted: bool) {
        let (methods, state) = (self.lifecycle.take_interleaved(), self.writer.state().cloned());
        if let Some(extras) = &mut self.extras {
            extras.survivors.show_all(state.as_ref());
        }
        if methods > 0 {
            let origin = Origin { number: self.origin, is_deleted };
            self.extras().survivors.add(origin, methods, state);
            cx.ask(RareAction::Orphaned(origin.number));
        }
    }

    // ---- Reports of hosts ----------------------------------------------------------------------------------------

    /// Sets the function that cancels an assignment. It is called at once if the assignment has failed already.
    pub(crate) fn set_cancel(&mut self, cx: &mut Context<'_, O, T>, number: u64, cancel: Cancel) {
        let due = if self.assignment.number() == number {
            self.assignment.set_cancel(cancel)
        } else {
            Some(cancel)
        };
        due.into_iter().for_each(|cancel| cx.ask(RareAction::Cancel(cancel)));
    }

    /// Stores the changes of an assignment that goes on.
    pub(crate) fn save(
        &mut self,
        cx: &mut Context<'_, O, T>,
        number: u64,
        mut saved: Success,
        answer: Answer,
    ) {
        if let Err(error) = self.check_in_time(cx, number).and_then(|()| self.check_up_to_date(cx)) {
            return cx.actions.push(Action::Answer(answer, Err(error)));
        }
        let mut change = self.change(saved.state, saved.changes.take_stored());
        if let TurnKind::Reminder(reminder) = &mut self.kind {
            reminder.see(&mut change.reminders);
        }
        self.write(cx, WriterCommand::Save(change), Waiting::Saved(number, answer));
    }

    /// Replaces a reminder before its call. Answers false if its time has changed meanwhile.
    pub(crate) fn amend(
        &mut self,
        cx: &mut Context<'_, O, T>,
        number: u64,
        reminder: Reminder,
        answer: Answer,
    ) {
        if self.is_with_host(number) {
            self.write(cx, WriterCommand::Amend(Box::new(reminder)), Waiting::Answer(answer));
        } else {
            cx.actions.push(Action::Answer(answer, Ok(false)));
        }
    }

    /// See [`WriterCommand::Watch`].
    pub(crate) fn watch(
        &mut self,
        cx: &mut Context<'_, O, T>,
        seen: Option<StoredState>,
        rows: Rows,
        answer: Answer,
    ) {
        self.write(
            cx,
            WriterCommand::Watch(seen, Change { rows, ..Change::default() }),
            Waiting::Answer(answer),
        );
    }

    pub(crate) fn started(
        &mut self,
        cx: &mut Context<'_, O, T>,
        number: u64,
        object: O,
        mut success: Success,
    ) {
        if let Err(error) = self.check_in_time(cx, number) {
            cx.ask(RareAction::Drop(object));
            return drop(self.failed(cx, number, Failure::new(error, true)));
        }
        self.assignment.take_back();
        let mut change = self.change(success.state, success.changes.take_stored());
        for op in &mut change.reminders {
            op.note_activation();
        }
        self.write(
            cx,
            WriterCommand::Save(change),
            Waiting::Started(number, object, Box::new(success.changes)),
        );
    }

    /// Ends a turn or an end that has succeeded. `answer` gets the result of the commit.
    pub(crate) fn done(&mut self, cx: &mut Context<'_, O, T>, number: u64, success: Success, answer: Answer) {
        let Success { state, mut changes } = success;
        if let Err(error) = self.check_in_time(cx, number) {
            return self.done_too_late(cx, number, Failure::new(error, state.is_some()), answer);
        }
        self.assignment.take_back();
        if self.lifecycle.phase() == Phase::Ending {
            let state = state.filter(|state| !self.is_outdated || Some(state) != self.writer.state());
            let mut change = self.change(state, changes);
            if let (false, Err(error)) = (change.is_empty(), self.check_up_to_date(cx)) {
                cx.report(Report::LastChangeNotStored(error));
                change = Change::default();
            }
            return self.close(cx, change);
        }
        if let Some(then) = self.after_first_turn.take() {
            changes.end(then);
        }
        let (then, timers) = (changes.then(), changes.take_timers());
        let mut change = self.change(state, changes);
        if let TurnKind::Reminder(reminder) = &mut self.kind {
            reminder.finish(&mut change.reminders);
        }
        if then.is_none() && timers.is_empty() && self.may_end_ahead(cx, &change) {
            self.pipeline.add(&self.writer, change, Waiting::Answer(answer));
            return self.turn_over(cx, TurnEnd::Done, None);
        }
        self.write(cx, WriterCommand::EndTurn(change), Waiting::TurnEnded(number, answer, then, timers));
    }

    /// Ends a turn that stores only `rows`: a refusal, or an answer that was remembered. `changed` as in a [`Failure`].
    pub(crate) fn done_without_state(
        &mut self,
        cx: &mut Context<'_, O, T>,
        number: u64,
        changed: bool,
        rows: Rows,
        answer: Answer,
    ) {
        if let Err(error) = self.check_in_time(cx, number) {
            return self.done_too_late(cx, number, Failure::new(error, changed), answer);
        }
        self.assignment.take_back();
        let change = Change { rows, ..Change::default() };
        if !changed && self.may_end_ahead(cx, &change) {
            self.pipeline.add(&self.writer, change, Waiting::Answer(answer));
            return self.turn_over(cx, TurnEnd::Refused { changed }, None);
        }
        self.write(cx, WriterCommand::EndTurn(change), Waiting::Refused { number, answer, changed });
    }

    fn may_end_ahead(&self, cx: &Context<'_, O, T>, change: &Change) -> bool {
        matches!(self.kind, TurnKind::Overlapping)
            && !self.lifecycle.will_end()
            && self.pipeline.takes(&cx.record, &self.writer, change)
    }

    /// Answers when all turns that have ended are stored.
    pub(crate) fn after_saves(&mut self, cx: &mut Context<'_, O, T>, answer: Answer) {
        if let Some((waiting, result)) = self.pipeline.watch(Waiting::Answer(answer)) {
            self.written(cx, waiting, result);
        }
    }

    fn done_too_late(&mut self, cx: &mut Context<'_, O, T>, number: u64, failure: Failure, answer: Answer) {
        let at = cx.actions.len();
        let error = self.failed(cx, number, failure);
        cx.actions.insert(at, Action::Answer(answer, Err(error)));
    }

    /// Ends an assignment that has not succeeded. Returns the error for its caller.
    pub(crate) fn failed(&mut self, cx: &mut Context<'_, O, T>, number: u64, mut failure: Failure) -> Error {
        if let Err(error) = self.check_in_time(cx, number) {
            if !self.is_with_host(number) {
                cx.ask(RareAction::Stuck(-1));
                return error;
            }
            if !self.assignment.was_interrupted() {
                cx.report(Report::TimedOut(error.clone()));
            }
            (failure.error, failure.is_refusal) = (error, false);
        }
        self.assignment.take_back();
        // A loan runs on another object.
        let changed = failure.changed && !matches!(self.kind, TurnKind::Loan);
        match self.lifecycle.phase() {
            Phase::Starting => self.start_failed(cx, &failure.error),
            Phase::Ending => self.close(cx, Change::default()),
            _ if failure.is_refusal => self.turn_over(cx, TurnEnd::Refused { changed }, None),
            _ => {
                cx.ask(RareAction::Failed(failure.error.clone()));
                self.turn_over(cx, TurnEnd::Failed { changed }, Some(&failure.error));
            }
        }
        failure.error
    }

    /// Ends a turn in which nothing has run.
    pub(crate) fn skip(&mut self, cx: &mut Context<'_, O, T>, number: u64) {
        if self.is_with_host(number) {
            self.assignment.take_back();
            self.turn_over(cx, TurnEnd::Refused { changed: false }, None);
        } else {
            cx.ask(RareAction::Stuck(-1));
        }
    }

    /// Ends a start for which nothing waits any more, before its host has had it.
    pub(crate) fn skip_start(&mut self, cx: &mut Context<'_, O, T>, number: u64) {
        if self.is_with_host(number) {
            self.assignment.take_back();
            self.drop_object(cx);
            self.write(cx, WriterCommand::Close(Change::default()), Waiting::Nothing);
        } else {
            cx.ask(RareAction::Stuck(-1));
        }
    }

    pub(crate) fn interleaved_ended(&mut self, cx: &Context<'_, O, T>, origin: u64) {
        if origin == self.origin && self.is_serving() {
            self.lifecycle.interleaved_ended();
            self.last_used = cx.now;
        } else {
            self.extras().survivors.method_ended(origin);
        }
    }

    /// # Errors
    /// `HANDLER_FAILED` if the assignment was given up, or has outlasted its timeout.
    fn check_in_time(&self, cx: &Context<'_, O, T>, number: u64) -> Result<()> {
        if !self.is_with_host(number) {
            return Err(
                cx.error(ErrorKind::HandlerFailed, "took too long and was given up; nothing is stored")
            );
        }
        let is_late = self.assignment.is_late(cx.elapsed, self.assignment_limit(cx).1);
        if is_late { Err(self.timeout_error(cx)) } else { Ok(()) }
    }

    /// # Errors
    /// `CONFLICT` in the end of an object whose fields could undo a loan.
    fn check_up_to_date(&self, cx: &Context<'_, O, T>) -> Result<()> {
        if self.is_outdated && self.lifecycle.phase() == Phase::Ending {
            let problem = "has a newer state than its object, so the changes of on_deactivate are not stored";
            return Err(cx.error(ErrorKind::Conflict, problem));
        }
        Ok(())
    }

    /// # Errors
    /// `INVALID_ARGUMENT` in a turn that has only one commit.
    pub(crate) fn check_may_save(&self) -> Result<()> {
        let what = match self.operation {
            Some(OperationKind::KeyedCall) => "a call with a key",
            Some(OperationKind::Message) => "a message",
            _ => return Ok(()),
        };
        let message = format!("save() is not possible in {what}, which is stored once, at its end");
        Err(Error::new(ErrorKind::InvalidArgument, message).with_delivered(Delivered::Yes))
    }

    fn change(&mut self, state: Option<StoredState>, changes: TurnChanges) -> Change {
        let (then, _, reminders, rows) = changes.into_parts();
        if matches!(self.kind, TurnKind::Loan) && state.is_some() {
            // The object's fields were made from the state before the loan.
            self.is_outdated = true;
            self.lifecycle.end(EndReason::Failed);
        }
        Change {
            state: if then == Some(Then::Delete) { NewState::Deleted } else { state.into() },
            reminders,
            rows,
            is_forced: false,
        }
    }

    // ---- Ending assignments --------------------------------------------------------------------------------------

    fn write(&mut self, cx: &mut Context<'_, O, T>, command: WriterCommand, waiting: Waiting<O>) {
        if let Some((waiting, result)) = self.pipeline.write(&cx.record, &mut self.writer, command, waiting) {
            self.written(cx, waiting, result);
        }
    }

    fn close(&mut self, cx: &mut Context<'_, O, T>, change: Change) {
        let (has_changes, deletes) = (!change.is_empty(), matches!(change.state, NewState::Deleted));
        self.write(
            cx,
            WriterCommand::Close(change),
            Waiting::Closed { number: self.assignment.number(), has_changes, deletes },
        );
    }

    fn drive_writer(&mut self, cx: &mut Context<'_, O, T>) {
        loop {
            if let Some(assignment) = self.pipeline.next_commit() {
                self.writer.push(assignment, Waiting::Pipeline);
            }
            let Some(action) = self.writer.next(&cx.record) else { return };
            match action {
                persist::Action::Read => cx.ask(RareAction::Read),
                persist::Action::Commit(draft) => cx.ask(RareAction::Commit(draft)),
                persist::Action::Answer(waiting, result) => self.written(cx, waiting, result),
                persist::Action::WakeAfter(delay) => self.extras().writer_due = Some(cx.now + delay),
                persist::Action::ReportLoss(error) => cx.report(Report::ChangesLost(error)),
            }
        }
    }

    pub(crate) fn read_ended(&mut self, cx: &Context<'_, O, T>, found: Result<Found>) {
        self.writer.read_ended(&cx.record, found);
    }

    pub(crate) fn commit_ended(&mut self, cx: &mut Context<'_, O, T>, outcome: Result<Outcome>) {
        match self.writer.commit_ended(&cx.record, outcome) {
            Some(Finding::SetBack) => cx.report(Report::SetBack),
            Some(Finding::Lost { ends_object }) => {
                cx.report(Report::SetBack);
                if ends_object {
                    self.lifecycle.end(EndReason::Failed);
                }
            }
            Some(Finding::Conflict { winner, ends_object }) => {
                if ends_object {
                    self.lifecycle.end(EndReason::Failed);
                }
                winner.into_iter().for_each(|winner| cx.ask(RareAction::Concede(winner)));
            }
            None => {}
        }
        // Hooks store states too, while no object serves.
        if let (Some(extras), Some(state)) = (&mut self.extras, self.writer.state()) {
            extras.survivors.show_all(Some(state));
        }
    }

    /// Goes on after a command of the writer.
    fn written(&mut self, cx: &mut Context<'_, O, T>, waiting: Waiting<O>, result: Result<bool>) {
        let current = self.assignment.number();
        match waiting {
            Waiting::Opened(number, scope) if number == current => match result {
                Ok(_) => self.run(cx, number, Duty::Start(scope)),
                Err(error) => self.start_failed(cx, &error),
            },
            Waiting::Started(number, object, changes) if number == current => {
                self.go_live(cx, object, *changes, result.err());
            }
            Waiting::Started(_, object, _) => cx.ask(RareAction::Drop(object)),
            Waiting::Saved(number, answer) => {
                // Another silo may have stored a newer state.
                if result.is_err() && cx.record.policy.has_store && number == current {
                    self.lifecycle.end(EndReason::Failed);
                }
                cx.actions.push(Action::Answer(answer, result));
            }
            Waiting::TurnEnded(number, answer, then, timers) => {
                let error = result.as_ref().err().cloned();
                cx.actions.push(Action::Answer(answer, result));
                match error {
                    _ if number != current => {}
                    // The object has changes that were not stored.
                    Some(error) => {
                        if then == Some(Then::Delete) && error.delivered() == Delivered::Unknown {
                            self.may_be_deleted = true;
                            self.end_earlier_methods(cx);
                        }
                        self.turn_over(cx, TurnEnd::Failed { changed: true }, Some(&error));
                    }
                    None => self.turn_stored(cx, then, timers),
                }
            }
            Waiting::Refused { number, answer, changed } => {
                let error = result.as_ref().err().cloned();
                cx.actions.push(Action::Answer(answer, result));
                let how = if error.is_some() {
                    TurnEnd::Failed { changed: true }
                } else {
                    TurnEnd::Refused { changed }
                };
                if number == current {
                    self.turn_over(cx, how, error.as_ref());
                }
            }
            Waiting::Settled(number, reason) if number == current => self.run(cx, number, Duty::End(reason)),
            Waiting::Closed { number, has_changes, deletes } => {
                if deletes
                    && result.as_ref().err().is_none_or(|error| error.delivered() == Delivered::Unknown)
                {
                    self.extras().survivors.delete();
                }
                if let (Err(error), true) = (result, has_changes) {
                    cx.report(Report::LastChangeNotStored(error));
                }
                if number == current {
                    self.drop_object(cx);
                }
            }
            Waiting::Answer(answer) => cx.actions.push(Action::Answer(answer, result)),
            Waiting::Pipeline => self.group_ended(cx, &result),
            Waiting::Opened(..) | Waiting::Settled(..) | Waiting::Nothing => {}
        }
    }

    /// Goes on after a commit of the pipeline. Its failure counts once, as that of the last turn, which has built on it.
    fn group_ended(&mut self, cx: &mut Context<'_, O, T>, result: &Result<bool>) {
        match (result, self.lifecycle.phase()) {
            (Err(error), Phase::Idle) => self.turn_over(cx, TurnEnd::Failed { changed: true }, Some(error)),
            (Err(_), Phase::Turn) => self.lifecycle.end(EndReason::Failed),
            _ => {}
        }
        for (waiting, result) in self.pipeline.commit_ended(&cx.record, &mut self.writer, result) {
            self.written(cx, waiting, result);
        }
    }

    /// Lets a new object take calls, unless its changes could not be stored.
    fn go_live(&mut self, cx: &mut Context<'_, O, T>, object: O, changes: TurnChanges, error: Option<Error>) {
        let (then, timers, ..) = changes.into_parts();
        (self.object, self.after_first_turn, self.activated_at) = (Some(object), then, cx.elapsed);
        self.lifecycle.started();
        if !timers.is_empty() {
            self.extras().timers.change_at_start(timers, cx.now);
        }
        // A restart for the timers does not count as use.
        if self.lifecycle.has_waiting(|entry| !entry.is_tick()) {
            self.last_used = cx.now;
        }
        self.idle_check = self.last_used + cx.options.idle;
        if error.is_some() {
            // The object has begun its life, so it gets its end.
            self.lifecycle.end(EndReason::Failed);
        }
        // After a conflict, the requests wait for the next object, or go to the silo that has won.
        let error = error.filter(|error| error.kind() != ErrorKind::Conflict);
        if let Some(error) = &error {
            self.lifecycle.pause_after_failed_start(cx.now, error.kind() == ErrorKind::StorageUnavailable);
            let waiting = self.withdraw(|_| true);
            cx.refuse(waiting, |cx| start_error(cx, error));
        }
        cx.report(Report::Started(self.assignment.took(cx.elapsed), error));
    }

    fn start_failed(&mut self, cx: &mut Context<'_, O, T>, error: &Error) {
        cx.report(Report::Started(self.assignment.took(cx.elapsed), Some(error.clone())));
        let waiting = self.lifecycle.start_failed(cx.now, error.kind() == ErrorKind::StorageUnavailable);
        let waiting = self.unqueued(waiting);
        cx.refuse(waiting, |cx| start_error(cx, error));
        self.write(cx, WriterCommand::Close(Change::default()), Waiting::Nothing);
    }

    fn turn_stored(
        &mut self,
        cx: &mut Context<'_, O, T>,
        then: Option<Then>,
        timers: Vec<(Text, Option<Timer>)>,
    ) {
        if !timers.is_empty() {
            self.extras().timers.change(timers, cx.now);
        }
        match then {
            Some(Then::Deactivate) => self.end(EndReason::Idle),
            Some(Then::Delete) => {
                self.end(EndReason::Deleted);
                self.end_earlier_methods(cx);
            }
            None => {}
        }
        self.turn_over(cx, TurnEnd::Done, None);
    }

    /// Denies all further turns to the interleaved methods that have begun before a deletion.
    fn end_earlier_methods(&mut self, cx: &mut Context<'_, O, T>) {
        self.extras().survivors.delete();
        let tickets = self.withdraw(|entry| matches!(entry, Entry::Ticket(_)));
        cx.refuse(tickets, deleted_error);
        cx.ask(RareAction::MayBeDeleted);
    }

    fn turn_over(&mut self, cx: &mut Context<'_, O, T>, how: TurnEnd, error: Option<&Error>) {
        if let Some(error) = error {
            cx.report(Report::TurnFailed(self.assignment.method().clone(), error.clone()));
        }
        if !matches!(self.kind, TurnKind::Tick) {
            self.last_used = cx.now;
        }
        if let TurnKind::Reminder(reminder) = std::mem::take(&mut self.kind)
            && let Some(cleared) = reminder.acquitted().filter(|_| how != TurnEnd::Done)
        {
            self.write(cx, WriterCommand::Amend(Box::new(cleared)), Waiting::Nothing);
        }
        let mut policy = cx.options.on_failure;
        if matches!(self.operation, Some(OperationKind::Message | OperationKind::Job)) {
            if matches!(how, TurnEnd::Failed { .. }) && policy != OnFailure::Resume {
                self.lifecycle.end(EndReason::Failed);
            }
            policy = OnFailure::Resume;
        }
        let refused = self.lifecycle.turn_ended(how, policy, cx.now);
        if let Some(error) = error {
            let refused = self.unqueued(refused);
            let problem = format!("failed before: {}", error.message());
            cx.refuse(refused, |cx| cx.error(ErrorKind::ActivationFailed, &problem));
            if policy == OnFailure::Stop {
                self.cancel_timers();
            }
        }
    }

    /// Ends the object after its turn, for a reason that also ends the timers.
    fn end(&mut self, reason: EndReason) {
        self.lifecycle.end(reason);
        self.cancel_timers();
    }

    fn cancel_timers(&mut self) {
        if self.timers().is_some_and(|timers| !timers.is_empty()) {
            self.withdraw(Entry::is_tick);
            self.extras().timers = Timers::default();
        }
    }

    fn drop_object(&mut self, cx: &mut Context<'_, O, T>) {
        self.object.take().into_iter().for_each(|object| cx.ask(RareAction::Drop(object)));
        if self.lifecycle.ended() {
            self.cancel_timers();
            let waiting = self.withdraw(|_| true);
            cx.give_back(waiting);
        } else if self.lifecycle.is_paused(cx.now) {
            let waiting = self.withdraw(|_| true);
            cx.refuse(waiting, pause_error);
        }
    }

    // ---- Time ----------------------------------------------------------------------------------------------------

    /// Returns the time on the type's clock at which [`wake`](Self::wake) is due.
    pub(crate) fn next_wake(&self, now: Duration) -> Option<Duration> {
        let has_timers = self.timers().is_some_and(|timers| !timers.is_empty());
        let idle = (self.is_serving() || has_timers).then_some(self.idle_check);
        let failures = self.lifecycle.failures_expire_at().filter(|at| *at > now);
        let extras = self.extras.as_deref().map(|extras| {
            [extras.timers.next_due(), extras.survivors.next_expiry(), extras.writer_due]
                .into_iter()
                .flatten()
                .min()
        });
        [idle, failures, extras.flatten()].into_iter().flatten().min()
    }

    /// Does what is due: ticks, writes that were put off, and the end of an idle actor.
    pub(crate) fn wake(&mut self, cx: &Context<'_, O, T>) {
        let now = cx.now;
        let takes_ticks = match self.lifecycle.phase() {
            Phase::Absent => !self.lifecycle.is_paused(now) && (cx.right)() != Right::Missing,
            _ => true,
        };
        if let Some(extras) = &mut self.extras {
            extras.survivors.expire(now);
            if extras.writer_due.take_if(|due| *due <= now).is_some() {
                self.writer.wake();
            }
            for method in extras.timers.tick(now, takes_ticks) {
                self.queue_for_turn(Entry::Tick(method));
            }
        }
        if self.idle_check <= now {
            let due = self.last_used + cx.options.idle;
            let is_unused = !self.timers().is_some_and(Timers::keep_alive) && !self.has_callers_here();
            if due <= now && is_unused {
                self.end(EndReason::Idle);
            }
            self.idle_check = due.max(now + (cx.options.idle / 16).max(MIN_RECHECK));
        }
        self.is_woken = true;
    }

    /// Returns true if a call waits or runs.
    fn has_callers_here(&self) -> bool {
        let has_turn = self.lifecycle.phase() == Phase::Turn && !matches!(self.kind, TurnKind::Tick);
        has_turn || self.lifecycle.has_interleaved() || self.lifecycle.has_waiting(|entry| !entry.is_tick())
    }

    fn has_clock_work(&self) -> bool {
        let is_in_assignment = match self.lifecycle.phase() {
            Phase::Starting | Phase::Ending => true,
            Phase::Turn => matches!(self.kind, TurnKind::Tick),
            Phase::Absent | Phase::Idle => false,
        };
        is_in_assignment
            || self.timers().is_some_and(Timers::has_queued_tick)
            || self.writer.is_writing_by_itself()
    }

    fn assignment_limit(&self, cx: &Context<'_, O, T>) -> (&'static str, Duration) {
        match self.lifecycle.phase() {
            Phase::Turn => ("turn_timeout", cx.options.turn_timeout),
            _ => ("start_timeout", cx.options.start_timeout),
        }
    }

    fn timeout_error(&self, cx: &Context<'_, O, T>) -> Error {
        let (name, limit) = self.assignment_limit(cx);
        cx.error(ErrorKind::HandlerFailed, &format!("took longer than {name}={}", limit.as_secs_f64()))
            .with_reason(matches!(self.lifecycle.phase(), Phase::Turn).then_some(Reason::TurnTimeout))
    }

    /// Enforces the timeout of the running assignment, if there is one. `begun` is the last assignment that a host has begun to run.
    pub(crate) fn inspect(&mut self, cx: &mut Context<'_, O, T>, begun: u64) -> Option<Inspection> {
        if !self.is_in_assignment() {
            return None;
        }
        let (number, took, mut slack) =
            (self.assignment.number(), self.assignment.took(cx.elapsed), Duration::ZERO);
        match self.assignment.check(cx.elapsed, self.assignment_limit(cx).1, begun == number) {
            TimeCheck::Wait(time) => slack = time,
            TimeCheck::Interrupt => {
                let error = self.timeout_error(cx);
                cx.report(Report::TimedOut(error.clone()));
                self.interrupt(cx, error);
            }
            TimeCheck::GiveUp => self.give_up(cx, self.timeout_error(cx)),
        }
        Some(Inspection { number, took, is_awaited: self.is_awaited(), slack })
    }

    /// Ends the running assignment, because the silo's time for its stop is over.
    pub(crate) fn cut_off(&mut self, cx: &mut Context<'_, O, T>) {
        if self.assignment.is_with_host() {
            let problem = "took too long for the stop of its silo, and was given up; nothing is stored";
            self.interrupt(cx, cx.error(ErrorKind::HandlerFailed, problem));
        }
    }

    fn interrupt(&mut self, cx: &mut Context<'_, O, T>, error: Error) {
        match self.assignment.take_cancel() {
            Some(cancel) => cx.ask(RareAction::Cancel(cancel)),
            None => self.give_up(cx, error),
        }
    }

    /// Goes on without an assignment that still runs, and without its object, which it may still change.
    fn give_up(&mut self, cx: &mut Context<'_, O, T>, error: Error) {
        if let Some(answer) = self.assignment.give_up() {
            cx.ask(RareAction::AnswerEarly(answer, error.clone()));
        }
        cx.ask(RareAction::Stuck(1));
        match self.lifecycle.phase() {
            Phase::Starting => return self.start_failed(cx, &error),
            Phase::Turn if matches!(self.kind, TurnKind::Loan) => {
                return self.turn_over(cx, TurnEnd::Failed { changed: false }, Some(&error));
            }
            Phase::Turn => {
                cx.ask(RareAction::Failed(error.clone()));
                self.turn_over(cx, TurnEnd::Failed { changed: true }, Some(&error));
                cx.report(Report::Ended(EndReason::Failed));
                self.orphan_methods(cx, false);
            }
            _ => {}
        }
        self.drop_object(cx);
        self.write(cx, WriterCommand::Close(Change::default()), Waiting::Nothing);
    }

    // ---- Moves ---------------------------------------------------------------------------------------------------

    /// Ends the object after its turn, because the actor's owner has changed or its silo stops. What waits goes back at once.
    /// Returns true if there is something to hand over.
    pub(crate) fn leave(&mut self, cx: &mut Context<'_, O, T>, reason: EndReason) -> bool {
        let has_object = self.lifecycle.phase() != Phase::Absent;
        let has_something = has_object || !self.has_no_luggage();
        self.end(reason);
        let waiting = self.withdraw(|_| true);
        cx.give_back(waiting);
        if self.writer.leave() && !has_object {
            self.write(cx, WriterCommand::Close(Change::default()), Waiting::Nothing);
        }
        has_something
    }

    /// Ends the object after its turn, unless an interleaved method runs. That of a task must not stay: its next job may run anywhere.
    pub(crate) fn retire(&mut self) {
        if !self.lifecycle.has_interleaved() {
            self.end(EndReason::Idle);
        }
    }

    /// Ends the object after its turn, because the store may have a newer state. The actor stays on this silo.
    pub(crate) fn distrust_object(&mut self) {
        self.lifecycle.end(EndReason::Failed);
    }

    /// Ends the wait for the right to start the actor. Without the right, it belongs elsewhere.
    pub(crate) fn resume(&mut self, cx: &mut Context<'_, O, T>, has_right: bool) {
        self.awaits_right = false;
        if !has_right && self.lifecycle.phase() == Phase::Absent {
            let waiting = self.withdraw(|_| true);
            cx.give_back(waiting);
        }
    }

    /// Returns what the next owner gets; `None` while the actor has an object, or something to write.
    pub(crate) fn luggage(&self) -> Option<Luggage> {
        let state = self.writer.luggage().filter(|_| self.lifecycle.phase() == Phase::Absent)?;
        let survivors = self.survivors().into_iter().flat_map(Survivors::owned).collect();
        Some(Luggage { state, survivors })
    }

    /// Takes the luggage from the last owner. A state that is here already stays, unless the luggage `replaces` it.
    pub(crate) fn adopt(&mut self, cx: &Context<'_, O, T>, from: &SiloId, luggage: Luggage, replaces: bool) {
        if self.lifecycle.phase() == Phase::Absent && (replaces || self.writer.is_empty()) {
            self.writer.adopt(&cx.record, luggage.state);
        }
        for origin in luggage.survivors {
            self.extras().survivors.remember(origin, cx.now);
            self.extras().last_owner = Some(from.clone());
        }
    }

    pub(crate) fn take_last_owner(&mut self) -> Option<SiloId> {
        self.extras.as_mut()?.last_owner.take()
    }

    /// Forgets the luggage, which the next owner has confirmed.
    pub(crate) fn forget(&mut self, cx: &Context<'_, O, T>) {
        if self.lifecycle.phase() == Phase::Absent {
            self.writer.adopt(&cx.record, None);
            self.extras().survivors.disown();
        }
    }

    fn has_no_luggage(&self) -> bool {
        self.writer.is_empty() && self.survivors().is_none_or(|survivors| survivors.owned().next().is_none())
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    /// Returns the state as last stored.
    pub(crate) fn state(&self) -> Option<StoredState> {
        self.writer.state().cloned()
    }

    /// Returns the index of the collections as last stored.
    pub(crate) fn index(&self) -> Option<Arc<Index>> {
        self.writer.index().cloned()
    }

    /// Returns the state with the changes of turns that are not stored yet.
    pub(crate) fn newest_state(&self) -> Option<StoredState> {
        self.pipeline.state(&self.writer).cloned()
    }

    /// Returns the index of the collections, likewise.
    pub(crate) fn newest_index(&self) -> Option<Arc<Index>> {
        self.pipeline.index(&self.writer).cloned()
    }

    pub(crate) fn unstored_items(&self) -> Vec<Arc<ItemChanges>> {
        self.pipeline.items()
    }

    pub(crate) fn may_write_key(&self, name: &Text) -> bool {
        self.pipeline.may_write_key(name)
    }

    /// Returns the newest state that this silo knows for the interleaved methods of an object.
    pub(crate) fn state_for(&self, origin: u64) -> Option<StoredState> {
        let survivors =
            self.survivors().filter(|survivors| !self.is_serving() || survivors.is_deleted(origin));
        survivors.and_then(|survivors| survivors.state(origin)).unwrap_or_else(|| self.state())
    }

    /// Shows the state after a loan to the methods of an object that has ended.
    pub(crate) fn show(&mut self, origin: u64, state: Option<StoredState>) {
        self.extras().survivors.show(origin, state);
    }

    /// Returns the index that the interleaved methods of an object see; `None` if this silo does not know it.
    pub(crate) fn index_for(&self, origin: u64) -> Option<Option<Arc<Index>>> {
        let is_deleted = self.survivors().is_some_and(|survivors| survivors.is_deleted(origin));
        (self.is_serving() && !is_deleted).then(|| self.index())
    }

    /// Returns for how long the actor has had its object, on the system's clock.
    pub(crate) fn age(&self, elapsed: Duration) -> Option<Duration> {
        self.is_serving().then(|| elapsed.saturating_sub(self.activated_at))
    }

    /// Returns true if the object with this number takes calls.
    pub(crate) fn serves(&self, origin: u64) -> bool {
        self.origin == origin && self.is_serving()
    }

    /// Returns true until the object with this number has had its last assignment.
    pub(crate) fn has_object(&self, origin: u64) -> bool {
        self.origin == origin && self.object.is_some()
    }

    /// Returns true if the actor has an object, or still writes for one.
    pub(crate) fn is_live(&self) -> bool {
        self.lifecycle.phase() != Phase::Absent || self.writer.has_commands()
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.lifecycle.phase() == Phase::Starting
    }

    pub(crate) fn is_in_assignment(&self) -> bool {
        !matches!(self.lifecycle.phase(), Phase::Absent | Phase::Idle)
    }

    /// Returns true if a request or a move waits for the running assignment.
    pub(crate) fn is_awaited(&self) -> bool {
        self.lifecycle.waiting() > 0 || self.lifecycle.leaves()
    }

    /// Returns true if a call waits or runs, also one whose object has ended.
    pub(crate) fn has_callers(&self) -> bool {
        self.has_callers_here() || self.survivors().is_some_and(Survivors::have_methods)
    }

    /// Returns true while work that the clock has caused is under way.
    pub(crate) fn is_woken(&self) -> bool {
        self.is_woken
    }

    /// Returns true if the actor can be dropped without losing anything.
    pub(crate) fn is_removable(&self, now: Duration) -> bool {
        let has_timers = self.timers().is_some_and(|timers| !timers.is_empty());
        self.lifecycle.is_over()
            && self.has_no_luggage()
            && !has_timers
            && !self.lifecycle.failed_recently(now)
    }

    /// Iterates over the entries that wait for a turn.
    pub(crate) fn queue(&self) -> impl Iterator<Item = &Entry<T>> {
        self.lifecycle.queue()
    }

    /// Returns the entry that would run first.
    pub(crate) fn first_waiting(&self) -> Option<&Entry<T>> {
        self.lifecycle.first()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.lifecycle.waiting()
    }

    pub(crate) fn is_with_host(&self, number: u64) -> bool {
        self.assignment.number() == number && self.assignment.is_with_host()
    }

    fn is_serving(&self) -> bool {
        matches!(self.lifecycle.phase(), Phase::Idle | Phase::Turn)
    }

    /// Returns the running assignment as an entry of a call chain.
    fn turn(&self, cx: &Context<'_, O, T>) -> Turn {
        let (actor_type, actor_id) = (cx.record.policy.actor_type.clone(), cx.record.actor_id.into());
        Turn { actor_type, actor_id, number: self.assignment.number() }
    }

    fn timers(&self) -> Option<&Timers> {
        self.extras.as_ref().map(|extras| &extras.timers)
    }

    fn survivors(&self) -> Option<&Survivors> {
        self.extras.as_ref().map(|extras| &extras.survivors)
    }

    fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }
}

/// The error for a request that would wait for itself.
pub(crate) fn cycle<'a>(turns: impl IntoIterator<Item = &'a Turn>) -> Error {
    let names: Vec<_> =
        turns.into_iter().map(|turn| format!("{}/{}", turn.actor_type, turn.actor_id)).collect();
    Error::new(ErrorKind::Reentrant, format!("the actors wait for each other: {}", names.join(" -> ")))
}

fn pause_error<O, T>(cx: &Context<'_, O, T>) -> Error {
    cx.error(ErrorKind::ActivationFailed, "failed and pauses before it starts again")
}

fn start_error<O, T>(cx: &Context<'_, O, T>, reason: &Error) -> Error {
    cx.error(ErrorKind::ActivationFailed, &format!("could not start: {}", reason.message()))
}

fn deleted_error<O, T>(cx: &Context<'_, O, T>) -> Error {
    cx.error(ErrorKind::ActivationFailed, "has ended since this method began, and its state is gone")
}
