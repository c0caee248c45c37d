//! A store wrapper that records latencies and reports failures to [`StoreHealth`].

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use quark_core::metrics::Durations;
use quark_core::{BoxFuture, ErrorKind, Result, Text};

use super::commit::CommitStore;
use super::health::StoreHealth;
use super::{ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, Tag, forward};

/// A store whose operations are measured.
pub(crate) struct MeasuredStore {
    store: Arc<dyn Store>,
    durations: Arc<Durations>,
    health: Arc<StoreHealth>,
}

impl MeasuredStore {
    pub(crate) fn new(store: Arc<dyn Store>, durations: Arc<Durations>, health: Arc<StoreHealth>) -> Self {
        Self { store, durations, health }
    }

    fn measured<T: Send + 'static>(
        &self,
        operation: &'static str,
        work: BoxFuture<'static, Result<T>>,
    ) -> BoxFuture<'static, Result<T>> {
        let (durations, system, began) = (self.durations.clone(), self.store.system(), Instant::now());
        let health = self.health.clone();
        Box::pin(async move {
            let result = work.await;
            let error = result.as_ref().err().map(quark_core::Error::kind);
            durations.record(system, operation, error, began.elapsed());
            if let Err(error) = &result
                && error.kind() == ErrorKind::StorageUnavailable
            {
                health.report(error.message());
            }
            result
        })
    }

    fn of_reminders(&self) -> &dyn ReminderStore {
        self.store.reminders().expect("`reminders` returns this store only if the other one has them")
    }
}

impl Store for MeasuredStore {
    forward!(|this| this.store => id, list);
    forward!(|this| this.store => load, save, delete; around measured);

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        self.store.reminders().map(|_| self as &dyn ReminderStore)
    }

    fn system(&self) -> &'static str {
        self.store.system()
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        self.store.commits()
    }
}

impl ReminderStore for MeasuredStore {
    forward!(|this| this.of_reminders() => list_reminders);
    forward!(|this| this.of_reminders() => now, load_reminder, update_reminder, next_reminders; around measured);

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        self.measured("save", self.of_reminders().save_with_reminders(actor, over, record, changes))
    }
}
