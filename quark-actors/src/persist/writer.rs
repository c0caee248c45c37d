//! The record of one actor as a state machine. No I/O, clocks or locks.
//!
//! 1. **One queue.** Commands are done in the order in which they came, and one request to the store is under way at a time. A commit
//!    is built when it is sent, from the newest state. So an earlier write never overtakes a later one.
//! 2. **Changes.** A state has changed if its bytes or its schema have. Without a change, nothing is written.
//! 3. **Deferral.** With `save_every`, the end of a turn that changes only the state is answered at once. The state is then
//!    *unsaved* until any later commit has stored it, also beyond the end of its object. It is given up only if another silo has
//!    written, or if the store fails when the actor leaves this silo.
//! 4. **Fencing.** If another process may still write, the record gets a new tag before an object sees it.
//! 5. **Doubt.** A commit without an answer may be stored at any later time. Before anything else is written or read, a commit
//!    of a new tag *settles* it: afterwards it is either stored and confirmed, or can never be. An actor that leaves in doubt
//!    tells its next owner to fence.
//! 6. **Own tags.** A commit that finds another tag of this activation is built again on that tag. If the tag is an older one, the
//!    store was set back, and the commit brings the whole state. Not so once the activation has written messages, keys or
//!    items: it cannot bring those, so that is a conflict.
//! 7. **Conflict.** Any other tag ends the writes of the object. So does its deletion.
//! 8. **Collections.** Their index is stored with the record, and changes of them must build on the one that was stored last.
//! 9. **Watches.** A suspended job may watch any state that was read, or that a [watch](WriterCommand::Watch) was stored on. The first
//!    commit of another state says so.
//! 10. **Tasks** have no state, and few take a turn. So their record is read only before their first write.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Result, Text};

use super::Context;
use super::tags::OwnTags;
use crate::persist::rows::Rows;
use crate::storage::commit::{Found, Head, Outcome, StateChange};
use crate::storage::{Reminder, Tag};
use crate::values::collection_rows::Index;
use crate::values::reminder::ReminderOp;

/// The state of an actor as it was stored.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoredState {
    /// The encoded state.
    pub data: Bytes,
    /// The [version](crate::host::Options::schema) of its structure.
    pub schema: u32,
}

/// What an object has changed.
#[derive(Default)]
pub(crate) struct Change {
    pub(crate) state: NewState,
    pub(crate) reminders: Vec<ReminderOp>,
    pub(crate) rows: Rows,
    /// A state that equals the stored one needs a commit all the same.
    pub(crate) is_forced: bool,
}

#[derive(Default)]
pub(crate) enum NewState {
    #[default]
    Same,
    Set(StoredState),
    Deleted,
}

impl From<Option<StoredState>> for NewState {
    fn from(state: Option<StoredState>) -> Self {
        state.map_or(Self::Same, Self::Set)
    }
}

impl Change {
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.state, NewState::Same) && !self.has_rows()
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.reminders.is_empty() || !self.rows.is_empty()
    }
}

/// A step in the life of an object that concerns its record. Each object begins with `Open` and ends with `Close`.
pub(crate) enum WriterCommand {
    /// Gets the state for a new object. `is_contested` if an earlier owner may still run the actor.
    Open { is_contested: bool },
    /// The same under rule 10.
    OpenUnread,
    /// Stores a change now, with all that is unsaved.
    Save(Change),
    /// Stores the change of a turn, now or later.
    EndTurn(Change),
    /// Replaces a reminder that still has this time. Ends with false if there is none.
    Amend(Box<Reminder>),
    /// Stores the rows that suspend a job, with a new tag. Ends with false unless an object has this state. Without rows, it only
    /// stores what is unsaved.
    Watch(Option<StoredState>, Change),
    /// Finds out what is stored, before the object's last hook looks at the state.
    Settle,
    /// Stores the last change, with all that is unsaved.
    Close(Change),
}

/// What the writer asks its driver to do.
pub(crate) enum Action<W> {
    /// Read the actor, then call [`RecordWriter::read_ended`].
    Read,
    /// Send this commit, then call [`RecordWriter::commit_ended`].
    Commit(Draft),
    /// The command of this waiter has ended.
    Answer(W, Result<bool>),
    /// Call [`RecordWriter::wake`] after this time.
    WakeAfter(Duration),
    /// Answered changes were given up, for this reason.
    ReportLoss(Error),
}

/// A commit that still lacks the times of the store's clock.
#[derive(Default)]
pub(crate) struct Draft {
    /// The expected tag and the new one; `None` if the record is left alone.
    pub(super) tags: Option<(Option<Tag>, Tag)>,
    pub(super) state: StateChange,
    pub(super) reminders: Vec<ReminderOp>,
    /// A reminder that must still have its time.
    pub(super) amends: Option<Box<Reminder>>,
    pub(super) rows: Rows,
    /// It changes a state that a suspended job may watch.
    pub(super) ends_watch: bool,
}

impl Draft {
    pub(crate) fn ends_watch(&self) -> bool {
        self.ends_watch
    }

    pub(crate) fn changes_state(&self) -> bool {
        self.state != StateChange::Keep
    }

    pub(crate) fn rows(&self) -> &Rows {
        &self.rows
    }

    pub(crate) fn reminders(&self) -> &[ReminderOp] {
        &self.reminders
    }

    pub(crate) fn rows_mut(&mut self) -> &mut Rows {
        &mut self.rows
    }

    /// Returns true if it only writes a tag, which may decide about earlier commits.
    pub(crate) fn settles(&self) -> bool {
        self.state == StateChange::Keep && self.rows.is_empty()
    }

    pub(crate) fn deletes(&self) -> bool {
        self.state == StateChange::Delete
    }
}

/// What the answer to a commit has shown.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The store has lost writes.
    SetBack,
    /// The store has lost writes that cannot be made again.
    Lost { ends_object: bool },
    /// Somebody else has written the record.
    Conflict {
        /// The silo that has, unless it left no trace.
        winner: Option<Text>,
        /// An object has the outdated state.
        ends_object: bool,
    },
}

/// The request to the store that a command needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Read,
    Fence,
    Settle,
    /// The unsaved state alone.
    Flush,
    /// The change of the command.
    Write,
    Amend,
}

/// The request that is under way.
struct Sent {
    need: Need,
    is_background: bool,
    tag: Option<Tag>,
    /// The state that the store has if it takes the commit.
    state: Option<StoredState>,
    /// Likewise.
    index: Option<Arc<Index>>,
    deletes: bool,
    has_rows: bool,
    ends_watch: bool,
}

/// A commit that may be stored or not.
struct Doubt {
    tag: Tag,
    state: Option<StoredState>,
    index: Option<Arc<Index>>,
    deletes: bool,
    /// The tags that settle it, on top of itself and on top of anything else. So each tag stands for one content.
    if_stored: Tag,
    if_not: Tag,
    /// Its command has not ended yet.
    is_new: bool,
}

/// The reason why an object may write no more.
enum Barrier {
    Deleted,
    Failed(Error),
}

/// What few actors ever have.
#[derive(Default)]
struct Trouble {
    doubt: Option<Doubt>,
    barrier: Option<Barrier>,
    /// The reminders of a failed save. They are stored if their turn succeeds after all.
    carried: Vec<ReminderOp>,
    /// Its messages, likewise.
    carried_rows: Rows,
    /// Those of the save in doubt. They are carried if it turns out not to be stored.
    rows_in_doubt: Rows,
    loss: Option<Error>,
}

impl Trouble {
    fn drop_carried(&mut self) {
        (self.carried, self.carried_rows, self.rows_in_doubt) = Default::default();
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// No object has the state.
    #[default]
    Closed,
    /// The state is read, but needs a new tag.
    Unfenced,
    /// An object has begun without it.
    Unread,
    Open,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Wake {
    #[default]
    Unset,
    Set,
    Due,
}

/// Owns the state of one actor, and all of its writes. `W` waits for a command.
pub(crate) struct RecordWriter<W> {
    /// The state that the next turn begins with.
    state: Option<StoredState>,
    /// Its collections; `None` if it has had none.
    index: Option<Arc<Index>>,
    stage: Stage,
    /// The tag that the next commit expects.
    tag: Option<Tag>,
    /// `tag` is that of a record, not of a tombstone.
    has_record: bool,
    own_tags: OwnTags,
    is_unsaved: bool,
    /// This activation may have written messages, keys or items.
    has_written_rows: bool,
    may_be_watched: bool,
    /// An earlier owner has left a commit in doubt.
    must_fence: bool,
    is_leaving: bool,
    wake: Wake,
    /// The first command is the one in progress.
    queue: VecDeque<(WriterCommand, W)>,
    /// The result of the first command, if a request to the store has decided it.
    result: Option<Box<Result<bool>>>,
    sent: Option<Box<Sent>>,
    trouble: Option<Box<Trouble>>,
}

impl<W> Default for RecordWriter<W> {
    fn default() -> Self {
        Self {
            state: None,
            index: None,
            stage: Stage::Closed,
            tag: None,
            has_record: false,
            own_tags: OwnTags::default(),
            is_unsaved: false,
            has_written_rows: false,
            may_be_watched: false,
            must_fence: false,
            is_leaving: false,
            wake: Wake::Unset,
            queue: VecDeque::new(),
            result: None,
            sent: None,
            trouble: None,
        }
    }
}

impl<W> RecordWriter<W> {
    /// Returns the state that was last stored or answered.
    pub(crate) fn state(&self) -> Option<&StoredState> {
        self.state.as_ref()
    }

    /// Returns the index of the collections as last stored.
    pub(crate) fn index(&self) -> Option<&Arc<Index>> {
        self.index.as_ref()
    }

    /// Returns true if the writer can be dropped without losing anything.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.is_none() && !self.must_fence && !self.is_busy()
    }

    pub(crate) fn has_commands(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns true while a commit that no command waits for is under way.
    pub(crate) fn is_writing_by_itself(&self) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.is_background)
    }

    // ---- Commands ------------------------------------------------------------------------------------------------

    /// Does a command if that needs no waiting. Otherwise returns `None`, and the command must be [pushed](Self::push).
    pub(crate) fn at_once(&mut self, cx: &Context<'_>, command: &mut WriterCommand) -> Option<Result<bool>> {
        if !self.queue.is_empty() {
            return None;
        }
        let result = self.attempt(cx, command).ok()?;
        Some(self.finish(command, result))
    }

    pub(crate) fn push(&mut self, command: WriterCommand, waiter: W) {
        self.queue.reserve_exact(1);
        self.queue.push_back((command, waiter));
    }

    /// Records that the time of [`Action::WakeAfter`] has passed.
    pub(crate) fn wake(&mut self) {
        self.wake = if self.has_debts() { Wake::Due } else { Wake::Unset };
    }

    /// Returns the next action. After each change, call it until it returns `None`.
    pub(crate) fn next(&mut self, cx: &Context<'_>) -> Option<Action<W>> {
        if let Some(error) = self.trouble.as_mut().and_then(|trouble| trouble.loss.take()) {
            return Some(Action::ReportLoss(error));
        }
        if self.sent.is_some() {
            return None;
        }
        if let Some((mut command, waiter)) = self.queue.pop_front() {
            let decided = self.result.take().map(|result| *result);
            return Some(match decided.map_or_else(|| self.attempt(cx, &mut command), Ok) {
                Ok(result) => {
                    self.queue.shrink_to_fit();
                    Action::Answer(waiter, self.finish(&mut command, result))
                }
                Err(need) => {
                    let action = self.send(cx, need, Some(&command));
                    self.queue.push_front((command, waiter));
                    action
                }
            });
        }
        match (self.debt(), self.wake) {
            (Some(need), Wake::Due) => return Some(self.send(cx, need, None)),
            (Some(_), Wake::Unset) => {
                self.wake = Wake::Set;
                return Some(Action::WakeAfter(cx.policy.delay()));
            }
            (None, Wake::Due) => self.wake = Wake::Unset,
            _ => {}
        }
        None
    }

    /// Takes a command as far as it goes without the store. Returns its result, or what it needs.
    fn attempt(&mut self, cx: &Context<'_>, command: &mut WriterCommand) -> Result<Result<bool>, Need> {
        let is_deferrable = matches!(command, WriterCommand::EndTurn(_)) && cx.policy.save_every.is_some();
        let is_last = matches!(command, WriterCommand::Close(_));
        let (change, flushes) = match command {
            WriterCommand::OpenUnread if self.stage == Stage::Closed && self.is_empty() => {
                self.stage = Stage::Unread;
                return Ok(Ok(true));
            }
            WriterCommand::Open { .. } | WriterCommand::OpenUnread => {
                return match self.stage {
                    _ if !cx.policy.has_store => Ok(Ok(true)),
                    Stage::Closed | Stage::Unread => Err(self.debt().unwrap_or(Need::Read)),
                    Stage::Unfenced => Err(Need::Fence),
                    Stage::Open => Ok(Ok(true)),
                };
            }
            WriterCommand::Amend(_) => return Err(Need::Amend),
            WriterCommand::Watch(seen, change) => {
                return match self.debt() {
                    _ if self.stage != Stage::Open || self.barrier().is_some() => Ok(Ok(false)),
                    Some(need) if change.is_empty() || need == Need::Settle => Err(need),
                    _ if change.is_empty() || self.state != *seen => Ok(Ok(self.state == *seen)),
                    _ => Err(Need::Write),
                };
            }
            WriterCommand::Settle => {
                return if self.doubt().is_some() { Err(Need::Settle) } else { Ok(Ok(true)) };
            }
            WriterCommand::EndTurn(_) | WriterCommand::Save(_) | WriterCommand::Close(_)
                if self.are_carried_rows_in_doubt() =>
            {
                return Err(Need::Settle);
            }
            WriterCommand::EndTurn(change) => {
                self.add_carried(change);
                // A job acts on what its turn has seen.
                let is_of_job = change.rows.has_conditions();
                (change, is_of_job)
            }
            WriterCommand::Save(change) => {
                self.add_carried(change);
                (change, true)
            }
            WriterCommand::Close(change) => {
                if matches!(self.barrier(), Some(Barrier::Deleted)) {
                    // Messages to others leave nothing of the actor behind.
                    let mut rows = std::mem::take(&mut change.rows);
                    rows.keep_messages_to_others(&cx.policy.actor_type, cx.actor_id);
                    *change = Change { rows, ..Change::default() };
                }
                // Without a state, the hook has failed.
                if matches!(change.state, NewState::Set(_)) {
                    self.add_carried(change);
                }
                (change, true)
            }
        };
        self.drop_unchanged(cx, change);
        match self.barrier() {
            Some(Barrier::Failed(error)) if !change.is_empty() => return Ok(Err(error.clone())),
            Some(Barrier::Deleted) if !change.is_empty() && !is_last => {
                let message = format!("{} has deleted itself, and can store nothing more", cx.name());
                return Ok(Err(Error::new(ErrorKind::InvalidArgument, message)));
            }
            _ => {}
        }
        if change.is_empty() {
            return self.debt().filter(|_| flushes).map_or(Ok(Ok(true)), Err);
        }
        if self.stage == Stage::Unread {
            return Err(Need::Read);
        }
        if self.doubt().is_some() {
            return Err(Need::Settle);
        }
        if change.rows.items().is_some_and(|items| !items.builds_on(self.index.as_deref())) {
            let message = format!(
                "the turn of {} is not stored: its collections have changed since it began",
                cx.name()
            );
            return Ok(Err(Error::new(ErrorKind::Conflict, message)));
        }
        let is_state_only =
            matches!(change.state, NewState::Set(_)) && !change.has_rows() && !change.rows.has_conditions();
        if cx.policy.has_store && !(is_deferrable && is_state_only) {
            return Err(Need::Write);
        }
        Ok(self.keep_in_memory(cx, std::mem::take(&mut change.state)).map(|()| true))
    }

    fn add_carried(&mut self, change: &mut Change) {
        if let Some(trouble) = &mut self.trouble {
            change.reminders.splice(..0, trouble.carried.drain(..));
            let later = std::mem::replace(&mut change.rows, std::mem::take(&mut trouble.carried_rows));
            change.rows.append(later);
        }
    }

    fn are_carried_rows_in_doubt(&self) -> bool {
        self.trouble
            .as_ref()
            .is_some_and(|trouble| trouble.doubt.is_some() && !trouble.rows_in_doubt.is_empty())
    }

    /// Removes from a change what would change nothing.
    fn drop_unchanged(&self, cx: &Context<'_>, change: &mut Change) {
        if let (NewState::Set(new), Some(old), None) = (&change.state, &self.state, self.doubt())
            && new == old
            && !change.is_forced
        {
            change.state = NewState::Same;
        }
        if !cx.policy.has_reminders || matches!(change.state, NewState::Deleted) {
            change.reminders.clear();
        }
        if matches!(change.state, NewState::Deleted) {
            change.rows.drop_items();
        }
    }

    fn keep_in_memory(&mut self, cx: &Context<'_>, state: NewState) -> Result<()> {
        match state {
            NewState::Same => {}
            NewState::Set(state) => {
                cx.check_size(&state.data)?;
                (self.state, self.is_unsaved) = (Some(state), cx.policy.has_store);
            }
            NewState::Deleted => {
                self.state = None;
                self.trouble().barrier = Some(Barrier::Deleted);
            }
        }
        Ok(())
    }

    /// Ends a command. Returns its result as the waiter gets it.
    fn finish(&mut self, command: &mut WriterCommand, result: Result<bool>) -> Result<bool> {
        let doubt = self.trouble.as_mut().and_then(|trouble| trouble.doubt.as_mut());
        let is_in_doubt = doubt.is_some_and(|doubt| std::mem::take(&mut doubt.is_new));
        match (&mut *command, &result) {
            (WriterCommand::Save(change), Err(_)) => {
                let trouble = self.trouble();
                trouble.carried.append(&mut change.reminders);
                let kept = if is_in_doubt { &mut trouble.rows_in_doubt } else { &mut trouble.carried_rows };
                kept.append(std::mem::take(&mut change.rows));
            }
            (WriterCommand::Settle, _) if self.trouble.is_some() => {
                let trouble = self.trouble();
                trouble.drop_carried();
                if let Err(error) = &result {
                    // The hook's changes would build on a state that may not be the stored one.
                    trouble.barrier.get_or_insert_with(|| Barrier::Failed(error.clone()));
                }
            }
            (WriterCommand::Close(_), _) => self.close(result.as_ref().err()),
            _ => {}
        }
        match command {
            WriterCommand::Open { .. } | WriterCommand::OpenUnread | WriterCommand::Amend(_) => result,
            _ => result.map_err(after_method),
        }
    }

    /// Lets go of the object's state, except for what the store still lacks.
    fn close(&mut self, error: Option<&Error>) {
        let leaves = self.is_leaving;
        self.is_leaving &= !self.queue.is_empty();
        if let Some(trouble) = &mut self.trouble {
            trouble.barrier = None;
            trouble.drop_carried();
        }
        if let (true, Some(error)) = (leaves, error) {
            // A failed commit of the unsaved state may still arrive, too.
            self.must_fence |= self.has_debts();
            self.give_up_debts(error);
        }
        self.stage = Stage::Closed;
        self.forget_if_stored();
    }

    fn give_up_debts(&mut self, reason: &Error) {
        let was_unsaved = std::mem::take(&mut self.is_unsaved);
        let trouble = self.trouble();
        trouble.doubt = None;
        if was_unsaved {
            trouble.loss = Some(reason.clone());
        }
    }

    /// Forgets the record of an actor without an object, if the store has all of it. The next object reads it again.
    fn forget_if_stored(&mut self) {
        if self.stage == Stage::Closed && !self.has_debts() {
            // Without a store nothing was read, and this is the only copy.
            if self.own_tags.is_used() {
                (self.state, self.index, self.own_tags) = (None, None, OwnTags::default());
            }
            self.trouble.take_if(|trouble| trouble.loss.is_none());
        }
    }

    // ---- Requests to the store -----------------------------------------------------------------------------------

    fn send(&mut self, cx: &Context<'_>, need: Need, command: Option<&WriterCommand>) -> Action<W> {
        let is_background = command.is_none();
        let mut sent = Sent {
            need,
            is_background,
            tag: None,
            state: self.state.clone(),
            index: self.index.clone(),
            deletes: false,
            has_rows: false,
            ends_watch: false,
        };
        let is_watch = need == Need::Write && matches!(command, Some(WriterCommand::Watch(..)));
        let mut draft = Draft::default();
        let mut writes_state = need == Need::Flush;
        match (need, command) {
            (Need::Read, _) => {
                self.sent = Some(Box::new(sent));
                return Action::Read;
            }
            (Need::Amend, Some(WriterCommand::Amend(reminder))) => draft.amends = Some(reminder.clone()),
            (
                Need::Write,
                Some(
                    WriterCommand::Save(change)
                    | WriterCommand::EndTurn(change)
                    | WriterCommand::Close(change)
                    | WriterCommand::Watch(_, change),
                ),
            ) => {
                draft.reminders.clone_from(&change.reminders);
                (draft.rows, sent.has_rows) = (change.rows.clone(), !change.rows.is_empty());
                sent.deletes = matches!(change.state, NewState::Deleted);
                let new_index = change.rows.items().map(|items| items.index().clone());
                // A tombstone would be swept, and with it the tag of a watch, or one that a transaction cannot try again on.
                let needs_tag = is_watch || change.rows.transaction().is_some();
                let needs_record = new_index.is_some() || !change.reminders.is_empty() || needs_tag;
                sent.index = new_index.or(sent.index).filter(|_| !sent.deletes);
                sent.state = match &change.state {
                    NewState::Set(state) => Some(state.clone()),
                    NewState::Deleted => None,
                    NewState::Same if !needs_record => sent.state,
                    // Silos of format 1 delete reminders and collections only together with a record.
                    NewState::Same => {
                        sent.state.or_else(|| Some(cx.policy.state(cx.policy.default_state.clone())))
                    }
                };
                writes_state = self.is_unsaved || sent.deletes || sent.state != self.state;
            }
            _ => {}
        }
        sent.tag = match (need, self.doubt()) {
            (Need::Amend, _) => None,
            (Need::Settle, Some(doubt)) if [Some(doubt.tag), Some(doubt.if_stored)].contains(&self.tag) => {
                Some(doubt.if_stored)
            }
            (Need::Settle, Some(doubt)) if doubt.deletes && self.tag.is_none() => Some(doubt.if_stored),
            (Need::Settle, Some(doubt)) => Some(doubt.if_not),
            _ => Some(self.own_tags.next()),
        };
        draft.tags = sent.tag.map(|tag| (self.tag, tag));
        self.may_be_watched |= is_watch;
        sent.ends_watch = writes_state && self.may_be_watched && !is_watch;
        draft.ends_watch = sent.ends_watch;
        if writes_state {
            draft.state = sent.state.clone().map_or(StateChange::Delete, |StoredState { data, schema }| {
                StateChange::Set { encoding: cx.policy.encoding.clone(), schema, data }
            });
        }
        self.sent = Some(Box::new(sent));
        Action::Commit(draft)
    }

    pub(crate) fn read_ended(&mut self, cx: &Context<'_>, found: Result<Found>) {
        self.sent = None;
        let (tag, state, life) = match found {
            Ok(Found::Nothing) => (None, None, None),
            Ok(Found::Tombstone { tag, .. }) => (Some(tag), None, None),
            Ok(Found::Record(record, life)) if record.encoding == cx.policy.encoding => {
                (Some(record.tag), Some(StoredState { data: record.data, schema: record.schema }), life)
            }
            Ok(Found::Record(record, _)) => {
                let (found, own) = (record.encoding, &cx.policy.encoding);
                let message = format!("the stored state has the encoding {found}, but the type has {own}");
                return self.decide(Err(Error::new(ErrorKind::ActivationFailed, message)));
            }
            Err(error) => return self.decide(Err(error)),
        };
        match life.map(|life| Index::of(Some(life))).transpose() {
            Ok(index) => self.index = index.map(Arc::new),
            Err(error) => return self.decide(Err(error)),
        }
        (self.tag, self.has_record, self.state) = (tag, state.is_some(), state);
        self.may_be_watched = self.has_record;
        (self.own_tags, self.has_written_rows) = (OwnTags::new(&cx.policy.signature, tag), false);
        let is_contested =
            matches!(self.queue.front(), Some((WriterCommand::Open { is_contested: true }, _)));
        let is_fenced = tag.is_some_and(|tag| cx.policy.signature.is_on(tag));
        self.stage =
            if self.must_fence || is_contested && !is_fenced { Stage::Unfenced } else { Stage::Open };
    }

    pub(crate) fn commit_ended(&mut self, cx: &Context<'_>, outcome: Result<Outcome>) -> Option<Finding> {
        let sent = *self.sent.take()?;
        match outcome {
            Ok(Outcome::Stored | Outcome::StoredAtFront | Outcome::StoredWithNews) => self.stored(sent),
            Ok(Outcome::Unmet(_)) if sent.need == Need::Write => {
                let problem = "its message, job or key was dealt with meanwhile, or its time is over";
                let message = format!("the turn of {} is not stored: {problem}", cx.name());
                self.decide(Err(Error::new(ErrorKind::Conflict, message)));
            }
            Ok(Outcome::Unmet(_)) => self.decide(Ok(false)),
            Ok(Outcome::OtherTag(head)) => return self.refused(cx, &sent, head),
            Err(error) => self.failed(sent, error),
        }
        None
    }

    fn stored(&mut self, sent: Sent) {
        let Some(tag) = sent.tag else { return self.decide(Ok(true)) };
        self.tag = Some(tag);
        self.has_written_rows |= sent.has_rows;
        self.may_be_watched &= !sent.ends_watch;
        match sent.need {
            Need::Fence => (self.stage, self.must_fence) = (Stage::Open, false),
            Need::Settle => {
                let trouble = self.trouble();
                let rows = std::mem::take(&mut trouble.rows_in_doubt);
                match trouble.doubt.take() {
                    Some(doubt) if doubt.if_stored == tag => {
                        self.adopt_stored(doubt.state, doubt.index, doubt.deletes);
                    }
                    _ => {
                        let later = std::mem::replace(&mut trouble.carried_rows, rows);
                        trouble.carried_rows.append(later);
                    }
                }
            }
            Need::Flush => {
                // Turns may have gone on meanwhile.
                (self.has_record, self.is_unsaved) = (sent.state.is_some(), sent.state != self.state);
            }
            _ => {
                self.adopt_stored(sent.state, sent.index, sent.deletes);
                self.decide(Ok(true));
            }
        }
        if sent.is_background && sent.need == Need::Flush {
            self.wake = Wake::Unset;
        }
        self.forget_if_stored();
    }

    fn adopt_stored(&mut self, state: Option<StoredState>, index: Option<Arc<Index>>, is_deletion: bool) {
        self.index = index;
        (self.has_record, self.state, self.is_unsaved) = (state.is_some(), state, false);
        if is_deletion {
            self.trouble().barrier = Some(Barrier::Deleted);
        }
    }

    fn failed(&mut self, sent: Sent, error: Error) {
        let is_in_doubt = error.delivered() != Delivered::No;
        match (sent.need, sent.tag) {
            // A commit of the unsaved state needs no decision: the next one replaces it.
            (Need::Write, Some(tag)) if is_in_doubt => {
                let (if_stored, if_not) = (self.own_tags.next(), self.own_tags.next());
                let Sent { state, index, deletes, has_rows, .. } = sent;
                self.trouble().doubt =
                    Some(Doubt { tag, state, index, deletes, if_stored, if_not, is_new: true });
                self.has_written_rows |= has_rows;
            }
            (Need::Fence, _) => self.must_fence |= is_in_doubt,
            _ => {}
        }
        if sent.is_background {
            self.wake = Wake::Unset;
        } else {
            self.decide(Err(error));
        }
    }

    /// Handles a commit that found another tag. Unless that is a conflict, [`next`](Self::next) builds the commit again.
    fn refused(&mut self, cx: &Context<'_>, sent: &Sent, head: Option<Head>) -> Option<Finding> {
        if sent.need == Need::Fence {
            self.stage = Stage::Closed;
            return None;
        }
        let position = |tag: Option<Tag>| self.own_tags.position(tag?);
        let (expected, found) = (position(self.tag), position(head.as_ref().map(|head| head.tag)));
        // A tombstone is swept after a while, and some stores keep none.
        let may_be_absent = !self.has_record || self.doubt().is_some_and(|doubt| doubt.deletes);
        let is_set_back = found.is_some() && found < expected;
        let is_lost = is_set_back && self.has_written_rows;
        if !is_lost && (found.is_some() || head.is_none() && self.tag.is_some() && may_be_absent) {
            (self.tag, self.has_record) = head.map_or((None, false), |head| (Some(head.tag), head.has_state));
            self.is_unsaved |= is_set_back;
            return is_set_back.then_some(Finding::SetBack);
        }
        let reason = match &head {
            _ if is_lost => "the store was set back".to_owned(),
            Some(head) if head.has_state || !self.has_record => format!("silo {} stored first", head.silo),
            _ => "it was deleted".to_owned(),
        };
        let error = Error::new(
            ErrorKind::Conflict,
            format!("the new state of {} is not stored: {reason}", cx.name()),
        );
        self.give_up_debts(&error);
        let ends_object = self.stage == Stage::Open;
        if ends_object {
            self.trouble().barrier = Some(Barrier::Failed(error.clone()));
            if !sent.is_background {
                self.decide(Err(error));
            }
        }
        self.forget_if_stored();
        let winner = head.map(|head| head.silo);
        Some(if is_lost { Finding::Lost { ends_object } } else { Finding::Conflict { winner, ends_object } })
    }

    fn decide(&mut self, result: Result<bool>) {
        self.result = Some(Box::new(result));
    }

    // ---- Moves ---------------------------------------------------------------------------------------------------

    /// Records that the actor leaves this silo. Returns true if it needs a [`WriterCommand::Close`], although it has no object.
    pub(crate) fn leave(&mut self) -> bool {
        let will_close = self.stage != Stage::Closed || !self.queue.is_empty();
        self.is_leaving = will_close || self.has_debts();
        self.is_leaving && !will_close
    }

    /// Returns what the next owner gets: the state or, with a store, an empty one if it must fence. The outer `Option` is
    /// `None` while there is something to write.
    pub(crate) fn luggage(&self) -> Option<Option<StoredState>> {
        let warning = || self.must_fence.then(|| StoredState { data: Bytes::new(), schema: 0 });
        (!self.is_busy()).then(|| self.state.clone().or_else(warning))
    }

    /// Takes the [`luggage`](Self::luggage) of an actor without an object; with `None`, forgets its own.
    pub(crate) fn adopt(&mut self, cx: &Context<'_>, luggage: Option<StoredState>) {
        if cx.policy.has_store {
            self.must_fence = luggage.is_some();
        } else {
            self.state = luggage;
        }
    }

    // ---- Queries -------------------------------------------------------------------------------------------------

    /// Returns what the store must be sent before it is known to have the state.
    fn debt(&self) -> Option<Need> {
        self.doubt().map(|_| Need::Settle).or(self.is_unsaved.then_some(Need::Flush))
    }

    fn has_debts(&self) -> bool {
        self.debt().is_some()
    }

    fn is_busy(&self) -> bool {
        self.has_debts() || self.sent.is_some() || !self.queue.is_empty()
    }

    fn doubt(&self) -> Option<&Doubt> {
        self.trouble.as_ref()?.doubt.as_ref()
    }

    fn barrier(&self) -> Option<&Barrier> {
        self.trouble.as_ref()?.barrier.as_ref()
    }

    fn trouble(&mut self) -> &mut Trouble {
        self.trouble.get_or_insert_default()
    }
}

/// Marks the error of a write whose method has run, so that nobody sends its request again.
fn after_method(error: Error) -> Error {
    let is_in_doubt =
        error.kind() == ErrorKind::StorageUnavailable || error.delivered() == Delivered::Unknown;
    error.with_delivered(if is_in_doubt { Delivered::Unknown } else { Delivered::Yes }).with_retryable(false)
}

#[cfg(test)]
mod tests;
