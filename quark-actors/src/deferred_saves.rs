//! Deferred (write-behind) saves for types with `save_every`: a state is stored after that delay, or on deactivation.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Delivered, Result};

use crate::activation::{Activation, ActivationState};
use crate::actor_type::Type;
use crate::host::{Host, StoredState};
use crate::lifecycle::EndReason;
use crate::storage::{Record, Store, Tag};

/// The maximum number of loads for determining the outcome of an unanswered save.
const MAX_LOAD_ATTEMPTS: u32 = 60;
const LOAD_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The outcome of a deferred save.
enum SaveOutcome {
    Stored(Tag),
    /// Another silo has written the record.
    Refused,
    /// The store did not answer, or did not apply the write.
    Retry,
}

impl<H: Host> Type<H> {
    /// Begins the saves that are due. Returns the time at which the next save is due.
    pub(crate) fn begin_deferred_saves(&self, now: Duration) -> Option<Duration> {
        while let Some(activation) = self.unsaved.take_due(now) {
            if let Some(activation) = activation.upgrade() {
                activation.begin_deferred_save(&mut activation.lock());
            }
        }
        self.unsaved.next()
    }
}

impl<H: Host> Activation<H> {
    /// Keeps a state in memory, and stores it after `delay`.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`.
    pub(crate) fn defer_save(
        self: &Arc<Self>,
        generation: u32,
        state: StoredState,
        delay: Duration,
    ) -> Result<()> {
        self.commit_to_memory(generation, Some(state))?;
        if let Some(mut state) = self.current(generation)
            && !std::mem::replace(&mut state.stored.is_dirty, true)
        {
            self.queue_deferred_save(delay);
        }
        Ok(())
    }

    fn queue_deferred_save(self: &Arc<Self>, delay: Duration) {
        let due = self.actor_type().now() + delay;
        if self.actor_type().unsaved.push(self, due) {
            self.actor_type().wake_at(due);
        }
    }

    /// Begins to store a state that is newer than its record. Turns continue meanwhile; the next read or write of the record
    /// waits.
    pub(crate) fn begin_deferred_save(self: &Arc<Self>, state: &mut ActivationState<H>) {
        let (Some(store), true) = (self.actor_type().options.store.clone(), state.stored.is_dirty) else {
            return;
        };
        let Some(newest) = state.stored.state.clone() else { return };
        let (end, earlier) = state.stored.begin_save();
        (state.stored.is_save_deferred, state.stored.is_dirty) = (true, false);
        let over = state.stored.tag;
        let (this, generation, work) = (self.clone(), state.generation, self.actor_type().alarm.work());
        self.actor_type().spawn(async move {
            if let Some(earlier) = earlier {
                // Completes when the sender is dropped.
                let _ = earlier.await;
            }
            let over = this.current(generation).map_or(over, |state| state.stored.tag);
            let saved =
                this.write_deferred(&*store, generation, over, this.next_record(generation, newest)).await;
            this.deferred_save_ended(generation, &saved);
            drop((end, work));
        });
    }

    async fn write_deferred(
        &self,
        store: &dyn Store,
        generation: u32,
        over: Option<Tag>,
        record: Record,
    ) -> SaveOutcome {
        let tag = record.tag;
        match store.save(self.key(), over, record.clone()).await {
            Ok(true) => return SaveOutcome::Stored(tag),
            Ok(false) => {}
            Err(error) if error.delivered() == Delivered::No => return SaveOutcome::Retry,
            // Only the record shows whether the write was applied.
            Err(_) => match self.load_when_possible(store).await {
                Some(found) if found == Some(tag) => return SaveOutcome::Stored(tag),
                Some(found) if found != over => {}
                _ => return SaveOutcome::Retry,
            },
        }
        match self.explain_refusal(store, generation, over).await {
            Ok(earlier) => Box::pin(self.write_deferred(store, generation, Some(earlier), record)).await,
            Err(_) => SaveOutcome::Refused,
        }
    }

    /// Returns the tag of the record as soon as the store answers; `None` if all attempts fail.
    async fn load_when_possible(&self, store: &dyn Store) -> Option<Option<Tag>> {
        for _ in 0..MAX_LOAD_ATTEMPTS {
            match store.load(self.key()).await {
                Ok(found) => return Some(found.map(|found| found.tag)),
                Err(_) => tokio::time::sleep(LOAD_RETRY_DELAY).await,
            }
        }
        None
    }

    fn deferred_save_ended(self: &Arc<Self>, generation: u32, saved: &SaveOutcome) {
        let Some(mut state) = self.current(generation) else { return };
        match saved {
            SaveOutcome::Stored(tag) => state.stored.tag = Some(*tag),
            SaveOutcome::Retry => {
                let is_queued = std::mem::replace(&mut state.stored.is_dirty, true);
                drop(state);
                if !is_queued {
                    self.queue_deferred_save(self.actor_type().options.save_delay().unwrap_or_default());
                }
            }
            SaveOutcome::Refused => {
                state.stored.is_dirty = false;
                state.lifecycle.end(EndReason::Failed);
                drop(state);
                tracing::error!(target: quark_core::HANDLER, actor_type = %self.actor_type().name, actor_id = %self.id(), "the last changes of an actor are lost, because another silo has stored its state");
                self.run_next();
            }
        }
    }
}
