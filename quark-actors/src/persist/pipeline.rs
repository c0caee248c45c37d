//! The turns of one actor that have ended, but are not stored yet. No I/O, clocks or locks.
//!
//! 1. **Two groups.** One is with the [writer](RecordWriter), as one commit. Turns that end meanwhile form the next, which leaves
//!    as soon as the first is stored. A group is bounded; a turn that does not fit waits like any other command.
//! 2. **Sight.** The next turn begins with the changes of both groups. The writer has what is stored.
//! 3. **Answers.** A turn that has seen a group is answered after its commit, also if it has changed nothing.
//! 4. **Order.** The writer's other commands are held back until both groups are stored.
//! 5. **Failure.** A commit that fails takes the next group with it, and all that the object still wants stored before its end.
//!    Only the turns with changes in that commit can be in doubt; the others are certainly not stored.

use std::sync::Arc;

use quark_core::{Delivered, Error, ErrorKind, Result, Text};

use super::{Change, Context, NewState, RecordWriter, StoredState, WriterCommand};
use crate::values::collection_rows::{Index, ItemChanges};
use crate::values::reminder::ReminderOp;

/// The number of turns after which no further one begins until the commit under way has ended.
const MAX_TURNS: usize = 256;
/// The most rows of several turns in one commit, and their size in bytes. One turn alone may have more.
const MAX_ROWS: usize = 2_000;
const MAX_BYTES: usize = 2 << 20;

/// Boxed, because most actors have no such turns. `W` waits for a turn or a command.
pub(crate) struct Pipeline<W>(Option<Box<Unstored<W>>>);

struct Unstored<W> {
    /// The state and the index after the last turn; `None` while they are the writer's.
    state: Option<StoredState>,
    index: Option<Arc<Index>>,
    sent: Option<Sent<W>>,
    next: Option<Next<W>>,
    /// The turns that have ended since the last group has left.
    turns: usize,
    held: Vec<(WriterCommand, W)>,
    /// The error for all that builds on a commit which has failed.
    failure: Option<Error>,
}

struct Member<W> {
    waiter: W,
    has_changes: bool,
}

/// The group that is with the writer.
struct Sent<W> {
    members: Vec<Member<W>>,
    keys: Vec<Text>,
    items: Option<Arc<ItemChanges>>,
}

/// The group that still takes turns.
struct Next<W> {
    members: Vec<Member<W>>,
    change: Change,
    rows: usize,
    bytes: usize,
}

impl<W> Default for Pipeline<W> {
    fn default() -> Self {
        Self(None)
    }
}

impl<W> Pipeline<W> {
    // ---- Turns ---------------------------------------------------------------------------------------------------

    /// Returns true if a turn with this change may end before it is stored.
    pub(crate) fn takes(&self, cx: &Context<'_>, writer: &RecordWriter<W>, change: &Change) -> bool {
        // A state that is too large must fail its own turn alone.
        let fits = match &change.state {
            NewState::Same => true,
            NewState::Set(state) => state.data.len() <= cx.policy.max_state,
            NewState::Deleted => false,
        };
        let shares = change.rows.transaction().is_none();
        fits && shares
            && match &self.0 {
                None => !writer.has_commands() && self.is_change(writer, change),
                Some(this) => {
                    let has_room = this.next.as_ref().is_none_or(|next| next.takes(change));
                    has_room && this.held.is_empty() && this.failure.is_none()
                }
            }
    }

    /// Adds a turn that it [takes](Self::takes).
    pub(crate) fn add(&mut self, writer: &RecordWriter<W>, change: Change, waiter: W) {
        if !self.is_change(writer, &change) {
            return self.add_witness(waiter);
        }
        let this = self.0.get_or_insert_with(|| Box::new(Unstored::new()));
        if let NewState::Set(state) = &change.state {
            this.state = Some(state.clone());
        }
        if let Some(items) = change.rows.items() {
            this.index = Some(items.index().clone());
        }
        this.turns += 1;
        this.next.get_or_insert_with(Next::new).add(change, waiter);
    }

    /// Has a waiter wait for all turns so far. Returns it with its result if there is nothing to wait for.
    pub(crate) fn watch(&mut self, waiter: W) -> Option<(W, Result<bool>)> {
        if self.is_drained() {
            return Some((waiter, self.failure().cloned().map_or(Ok(true), Err)));
        }
        self.add_witness(waiter);
        None
    }

    /// Adds a waiter without changes to the newest group.
    fn add_witness(&mut self, waiter: W) {
        let this = self.0.as_mut().expect("there is a group");
        let next = this.next.as_mut().map(|next| &mut next.members);
        let members = next.or(this.sent.as_mut().map(|sent| &mut sent.members)).expect("there is a group");
        members.push(Member { waiter, has_changes: false });
        this.turns += 1;
    }

    fn is_change(&self, writer: &RecordWriter<W>, change: &Change) -> bool {
        match &change.state {
            NewState::Set(state) if Some(state) == self.state(writer) => change.has_rows(),
            _ => !change.is_empty(),
        }
    }

    // ---- The writer's side ---------------------------------------------------------------------------------------

    /// Passes any other command on to the writer, now or after the groups. Returns the waiter with its result if it has one already.
    pub(crate) fn write(
        &mut self,
        cx: &Context<'_>,
        writer: &mut RecordWriter<W>,
        mut command: WriterCommand,
        waiter: W,
    ) -> Option<(W, Result<bool>)> {
        if let Some(this) = &mut self.0 {
            match &this.failure {
                Some(error) if is_of_turn(&command) => return Some((waiter, Err(error.clone()))),
                Some(_) => self.0 = None,
                None => {
                    this.held.push((command, waiter));
                    return None;
                }
            }
        }
        let result = writer.at_once(cx, &mut command);
        if result.is_none() {
            writer.push(command, waiter);
            return None;
        }
        Some(waiter).zip(result)
    }

    /// Returns the command that stores the next group, if that may leave. Its result goes to [`commit_ended`](Self::commit_ended).
    pub(crate) fn next_commit(&mut self) -> Option<WriterCommand> {
        let this = self.0.as_mut().filter(|this| this.sent.is_none())?;
        let Next { members, change, .. } = this.next.take()?;
        let (keys, items) = (change.rows.keys().cloned().collect(), change.rows.items().cloned());
        (this.sent, this.turns) = (Some(Sent { members, keys, items }), 0);
        Some(WriterCommand::EndTurn(change))
    }

    /// Returns the waiters about which the commit has decided, with their results.
    pub(crate) fn commit_ended(
        &mut self,
        cx: &Context<'_>,
        writer: &mut RecordWriter<W>,
        result: &Result<bool>,
    ) -> Vec<(W, Result<bool>)> {
        let Some(this) = &mut self.0 else { return Vec::new() };
        this.failure = result.as_ref().err().map(|cause| built_on_failure(cx, cause));
        let of_others = this.failure.clone().map_or(Ok(true), Err);
        let members = this.sent.take().into_iter().flat_map(|sent| sent.members);
        let mut ended: Vec<_> = members
            .map(|member| (member.waiter, if member.has_changes { result } else { &of_others }.clone()))
            .collect();
        if result.is_err() {
            let next = this.next.take().into_iter().flat_map(|next| next.members).map(|member| member.waiter);
            let of_turn = this.held.iter().take_while(|(command, _)| is_of_turn(command)).count();
            let doomed = next.chain(this.held.drain(..of_turn).map(|(_, waiter)| waiter));
            ended.extend(doomed.map(|waiter| (waiter, of_others.clone())));
        }
        // After a failure, a turn may still run. Commands that are left show that its object was given up.
        if this.next.is_none() && (result.is_ok() || !this.held.is_empty()) {
            this.held.drain(..).for_each(|(command, waiter)| writer.push(command, waiter));
            self.0 = None;
        }
        ended
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    /// Returns true if no turn waits for its commit.
    pub(crate) fn is_drained(&self) -> bool {
        self.0.as_ref().is_none_or(|this| this.failure.is_some())
    }

    /// Returns true if a further turn may begin before the others are stored.
    pub(crate) fn has_room(&self) -> bool {
        self.0.as_ref().is_none_or(|this| this.turns < MAX_TURNS && this.held.is_empty())
    }

    /// Returns the state as a turn sees it.
    pub(crate) fn state<'a>(&'a self, writer: &'a RecordWriter<W>) -> Option<&'a StoredState> {
        self.0.as_ref().and_then(|this| this.state.as_ref()).or(writer.state())
    }

    /// Returns the index of the collections as a turn sees it.
    pub(crate) fn index<'a>(&'a self, writer: &'a RecordWriter<W>) -> Option<&'a Arc<Index>> {
        self.0.as_ref().and_then(|this| this.index.as_ref()).or(writer.index())
    }

    /// Returns the changes of collections that the store may lack, the oldest first.
    pub(crate) fn items(&self) -> Vec<Arc<ItemChanges>> {
        let Some(this) = &self.0 else { return Vec::new() };
        let sent = this.sent.iter().filter_map(|sent| sent.items.as_ref());
        sent.chain(this.next.iter().filter_map(|next| next.change.rows.items())).cloned().collect()
    }

    /// Returns true if the store may get the key with this name later than a read that begins now.
    pub(crate) fn may_write_key(&self, name: &Text) -> bool {
        self.0.as_ref().is_some_and(|this| {
            let next = this.next.iter().flat_map(|next| next.change.rows.keys());
            this.failure.is_some()
                || this.sent.iter().flat_map(|sent| &sent.keys).chain(next).any(|key| key == name)
        })
    }

    fn failure(&self) -> Option<&Error> {
        self.0.as_ref()?.failure.as_ref()
    }
}

impl<W> Unstored<W> {
    fn new() -> Self {
        Self { state: None, index: None, sent: None, next: None, turns: 0, held: Vec::new(), failure: None }
    }
}

impl<W> Next<W> {
    fn new() -> Self {
        // Turns that undo each other must still find out whether another silo has written.
        let change = Change { is_forced: true, ..Change::default() };
        Self { members: Vec::new(), change, rows: 0, bytes: 0 }
    }

    fn takes(&self, change: &Change) -> bool {
        let (rows, bytes) = size_of(change);
        let fits = rows == 0 || self.rows + rows <= MAX_ROWS && self.bytes + bytes <= MAX_BYTES;
        fits && !self.change.rows.shares_condition_with(&change.rows)
    }

    fn add(&mut self, mut change: Change, waiter: W) {
        let (rows, bytes) = size_of(&change);
        (self.rows, self.bytes) = (self.rows + rows, self.bytes + bytes);
        if let NewState::Set(_) = change.state {
            self.change.state = change.state;
        }
        self.change.reminders.append(&mut change.reminders);
        self.change.rows.append_turn(change.rows);
        self.members.push(Member { waiter, has_changes: true });
    }
}

/// Returns the number of rows that a change writes, and their size in bytes.
fn size_of(change: &Change) -> (usize, usize) {
    let (rows, bytes) = change.rows.size();
    (rows + change.reminders.len(), bytes + change.reminders.iter().map(ReminderOp::bytes).sum::<usize>())
}

fn is_of_turn(command: &WriterCommand) -> bool {
    matches!(command, WriterCommand::Save(_) | WriterCommand::EndTurn(_) | WriterCommand::Watch(..))
}

fn built_on_failure(cx: &Context<'_>, cause: &Error) -> Error {
    let message = format!(
        "the turn of {} is not stored: it has seen the changes of an earlier turn whose save failed: {}",
        cx.name(),
        cause.message()
    );
    Error::new(ErrorKind::Conflict, message).with_delivered(Delivered::Yes).with_retryable(false)
}
