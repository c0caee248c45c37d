//! A store wrapper that records latencies and reports failures to [`StoreHealth`].

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use quark_core::metrics::Durations;
use quark_core::{BoxFuture, ErrorKind, Result, Text};

use super::commit::CommitStore;
use super::health::StoreHealth;
use super::{ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, Tag};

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
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.store.id()
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        self.measured("load", self.store.load(actor))
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.measured("save", self.store.save(actor, over, record))
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.measured("delete", self.store.delete(actor, over))
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.store.list(actor_type, after, most)
    }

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
    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        self.measured("now", self.of_reminders().now())
    }

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        self.measured("save", self.of_reminders().save_with_reminders(actor, over, record, changes))
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.measured("load_reminder", self.of_reminders().load_reminder(actor, name))
    }

    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> BoxFuture<'static, Result<bool>> {
        self.measured("update_reminder", self.of_reminders().update_reminder(actor, reminder))
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.measured("next_reminders", self.of_reminders().next_reminders(partitions, most))
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.of_reminders().list_reminders(actor_type, after, most)
    }
}
