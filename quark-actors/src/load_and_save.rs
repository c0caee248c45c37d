//! Loads and saves actor states. With a store, a state is read before the actor starts and written before the reply is
//! sent; without a store, it stays in memory.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::host::RequestScope;
use quark_core::{Caller, Delivered, Error, ErrorKind, Result};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::activation::{Activation, ActivationState};
use crate::fencing_and_write_conflicts::OwnTags;
use crate::host::{Host, Job, StoredState, Work};
use crate::lifecycle::EndReason;
use crate::reminders::{ReminderOp, ReminderOps};
use crate::storage::{ActorKey, Record, Store, Tag};

/// A change of an actor's stored state.
pub(crate) enum RecordChange {
    Write(StoredState, ReminderOps),
    Delete,
}

impl RecordChange {
    fn into_state(self) -> Option<StoredState> {
        match self {
            Self::Write(state, _) => Some(state),
            Self::Delete => None,
        }
    }
}

/// The actor's record in the store, as last read or written.
#[derive(Default)]
pub(crate) struct CachedRecord {
    /// The state as last stored, or a newer one that awaits a deferred save; `None` if there is none.
    pub(crate) state: Option<StoredState>,
    /// The tag of the stored record; `None` if there is none. The next write succeeds only if the record still has it.
    pub(crate) tag: Option<Tag>,
    /// The tags that this activation has used; `None` before its first write.
    pub(crate) own_tags: Option<Box<OwnTags>>,
    /// The state was read from the store.
    pub(crate) is_loaded: bool,
    /// The state is newer than the record, and a deferred save is scheduled.
    pub(crate) is_dirty: bool,
    /// The completion signal of the running write. The next read or write waits for it.
    pub(crate) saving: Option<oneshot::Receiver<()>>,
    /// The running write is a deferred save, which does not change `state`.
    pub(crate) is_save_deferred: bool,
}

impl CachedRecord {
    /// Returns true if `encoded` is the stored state and no write is running that could replace it.
    pub(crate) fn is(&mut self, encoded: &Bytes) -> bool {
        self.saving = self.take_saving();
        let is_settled = self.saving.is_none() || self.is_save_deferred;
        is_settled && self.state.as_ref().is_some_and(|state| state.data == *encoded)
    }

    /// Takes the completion signal of the running write, if there is one.
    pub(crate) fn take_saving(&mut self) -> Option<oneshot::Receiver<()>> {
        self.saving.take_if(|saving| saving.try_recv() == Err(TryRecvError::Empty)).or_else(|| {
            self.saving = None;
            None
        })
    }

    /// Registers a write. Returns the sender to drop when it completes, and the completion signal of the previous write, if
    /// any.
    pub(crate) fn begin_save(&mut self) -> (oneshot::Sender<()>, Option<oneshot::Receiver<()>>) {
        let (end, saving) = oneshot::channel();
        self.is_save_deferred = false;
        (end, self.saving.replace(saving))
    }

    /// Forgets the record, which has to be read again.
    pub(crate) fn forget(&mut self) {
        *self = Self { saving: self.saving.take(), ..Self::default() };
    }

    /// Returns the write to make on deactivation: the last state, if it is not stored yet.
    pub(crate) fn final_write(&self) -> Option<RecordChange> {
        self.state
            .clone()
            .filter(|_| self.is_dirty)
            .map(|state| RecordChange::Write(state, ReminderOps::default()))
    }

    /// Caches a record that was just read or written.
    fn set(&mut self, record: Option<Record>) {
        self.tag = record.as_ref().map(|record| record.tag);
        // A turn may have ended since the write began.
        if !self.is_dirty {
            self.state = record.map(|record| StoredState { data: record.data, schema: record.schema });
        }
        self.is_loaded = true;
    }
}

impl<H: Host> Activation<H> {
    pub(crate) fn key(&self) -> ActorKey {
        ActorKey::new(self.actor_type().name.clone(), self.id().clone())
    }

    /// Reads the state from the store, then starts the actor.
    pub(crate) fn load(self: &Arc<Self>, store: Arc<dyn Store>, generation: u32, scope: RequestScope) {
        let this = self.clone();
        let saving = self.lock().stored.saving.take();
        self.actor_type().spawn(async move {
            ended(saving).await;
            let next = match this.read(&*store).await {
                Ok(record) => {
                    let Some(mut state) = this.current(generation) else { return };
                    state.stored.set(record);
                    drop(state);
                    Some(Job::new(this.clone(), None, generation, Work::Start, Some(scope)))
                }
                Err(error) => this.start_failed(generation, &error),
            };
            if let Some(job) = next {
                this.host().run(job);
            }
        });
    }

    /// # Errors
    /// `ACTIVATION_FAILED` if the record's encoding differs from the type's.
    pub(crate) fn check_encoding(&self, record: &Record) -> Result<()> {
        let encoding = &self.actor_type().options.encoding;
        if record.encoding != *encoding {
            let message =
                format!("the stored state has the encoding {}, but the type has {encoding}", record.encoding);
            return Err(Error::new(ErrorKind::ActivationFailed, message));
        }
        Ok(())
    }

    pub(crate) fn record(&self, state: StoredState) -> Record {
        let silo = self.actor_type().caller.get().map(|caller| caller.id().as_str()).unwrap_or_default();
        Record::new(self.actor_type().options.encoding.clone(), state.schema, silo, state.data)
    }

    /// Returns the write for a turn, if any. Reminders are stored with a record, even if the state has not changed.
    pub(crate) fn change(
        &self,
        state: &ActivationState<H>,
        changed: Option<Bytes>,
        ops: ReminderOps,
    ) -> Option<RecordChange> {
        let unchanged = || {
            let stored = state.stored.state.clone();
            stored.unwrap_or_else(|| self.new_state(self.actor_type().options.default_state.clone()))
        };
        let new = changed.map(|data| self.new_state(data));
        let new = new.or_else(|| (!ops.is_empty()).then(unchanged))?;
        Some(RecordChange::Write(new, ops))
    }

    /// Returns a state with the type's schema.
    pub(crate) fn new_state(&self, data: Bytes) -> StoredState {
        StoredState { data, schema: self.actor_type().options.schema }
    }

    /// Applies a change, if any, then calls `then`, which returns the actor's next job. If the change goes
    /// to a store, this returns `None`, and the job runs when the store has answered. Otherwise this returns the job.
    pub(crate) fn commit(
        self: &Arc<Self>,
        generation: u32,
        change: Option<RecordChange>,
        then: impl FnOnce(Result<()>) -> Option<Job<H>> + Send + 'static,
    ) -> Option<Job<H>> {
        let Some(change) = change else { return then(Ok(())) };
        let Some(store) = self.actor_type().options.store.clone() else {
            let committed = self.commit_to_memory(generation, change.into_state());
            return then(committed);
        };
        let (end, earlier) = self.lock().stored.begin_save();
        self.commit_to_store(generation, store, earlier, change, move |committed| {
            drop(end);
            then(committed)
        });
        None
    }

    /// Stores the actor's state in the middle of a turn.
    pub(crate) fn save(
        self: &Arc<Self>,
        generation: u32,
        state: Bytes,
        ops: Vec<ReminderOp>,
        answer: impl FnOnce(Result<()>) + Send + 'static,
    ) {
        let state = self.new_state(state);
        let Some(store) = self.actor_type().options.store.clone() else {
            return answer(self.commit_to_memory(generation, Some(state)));
        };
        let mut current = self.lock();
        let (ops, (end, earlier)) = (current.take_reminder_ops(ops, false), current.stored.begin_save());
        drop(current);
        let this = self.clone();
        self.commit_to_store(generation, store, earlier, RecordChange::Write(state, ops), move |committed| {
            drop(end);
            if let (Err(_), Some(mut state)) = (&committed, this.current(generation)) {
                // Another silo may have stored a newer state.
                state.lifecycle.end(EndReason::Failed);
            }
            answer(committed);
            None
        });
    }

    /// Writes a change to the store after the previous write has completed.
    fn commit_to_store(
        self: &Arc<Self>,
        generation: u32,
        store: Arc<dyn Store>,
        earlier: Option<oneshot::Receiver<()>>,
        change: RecordChange,
        then: impl FnOnce(Result<()>) -> Option<Job<H>> + Send + 'static,
    ) {
        let this = self.clone();
        self.actor_type().spawn(async move {
            ended(earlier).await;
            let mut was_dirty = false;
            let over = this.current(generation).map(|mut state| {
                was_dirty = std::mem::take(&mut state.stored.is_dirty);
                state.stored.tag
            });
            let committed = match over {
                Some(over) => this.write(&*store, generation, over, change).await,
                None => Err(this.abandoned_error()),
            };
            if let Some(mut state) = this.current(generation) {
                match &committed {
                    Ok(record) => state.stored.set(record.clone()),
                    // The failure deactivates the actor, which must still store the changes of earlier, answered turns.
                    Err(_) => state.stored.is_dirty |= was_dirty,
                }
            }
            if let Some(job) = then(committed.map(drop)) {
                job.run();
            }
        });
    }

    /// # Errors
    /// `PAYLOAD_TOO_LARGE`.
    pub(crate) fn commit_to_memory(&self, generation: u32, state: Option<StoredState>) -> Result<()> {
        let (size, limit) = (state.as_ref().map_or(0, |state| state.data.len()), self.max_state());
        if size > limit {
            let message = format!(
                "the state of {}/{} has {size} bytes, the limit is {limit}",
                self.actor_type().name,
                self.id()
            );
            return Err(Error::new(ErrorKind::PayloadTooLarge, message).with_delivered(Delivered::Yes));
        }
        if let Some(mut current) = self.current(generation) {
            current.stored.state = state;
        }
        Ok(())
    }

    /// Returns the size limit of the state. Without a store, it must also fit into a handover message.
    fn max_state(&self) -> usize {
        const MESSAGE_OVERHEAD_BYTES: usize = 256;
        let options = &self.actor_type().options;
        let caller = self.actor_type().caller.get().filter(|_| options.store.is_none());
        let max_payload = caller.map_or(usize::MAX, Caller::max_payload);
        options.max_state.min(max_payload.saturating_sub(MESSAGE_OVERHEAD_BYTES + self.id().len()))
    }

    /// Writes a change to the store. Returns the new record; `None` after a deletion.
    async fn write(
        &self,
        store: &dyn Store,
        generation: u32,
        mut over: Option<Tag>,
        change: RecordChange,
    ) -> Result<Option<Record>> {
        let (record, ops) = match change {
            RecordChange::Write(state, ops) => (Some(self.next_record(generation, state)), ops),
            RecordChange::Delete => (None, ReminderOps::default()),
        };
        // The method has run, so the request must not be sent again.
        let seen_by_the_caller = |error: Error| {
            let is_in_doubt = error.kind() == ErrorKind::StorageUnavailable;
            let delivered = if is_in_doubt { Delivered::Unknown } else { Delivered::Yes };
            error.with_delivered(delivered).with_retryable(false)
        };
        loop {
            let is_committed = match (&record, over) {
                (Some(record), over) => {
                    self.save_with_reminder_ops(store, over, record.clone(), ops.clone()).await
                }
                (None, Some(over)) => store.delete(self.key(), over).await,
                (None, None) => Ok(true),
            };
            if is_committed.map_err(seen_by_the_caller)? {
                return Ok(record);
            }
            over = Some(self.explain_refusal(store, generation, over).await?);
        }
    }
}

/// Waits for the end of a save.
async fn ended(saving: Option<oneshot::Receiver<()>>) {
    if let Some(saving) = saving {
        // Completes when the sender is dropped.
        let _ = saving.await;
    }
}
