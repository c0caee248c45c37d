//! An in-memory store, for tests.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::{BoxFuture, Result, Text};

use super::{
    ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, StoreOptions, Tag,
    check_size, new_store_id,
};

/// Keeps records in memory. Clones share them.
#[derive(Clone)]
pub struct MemoryStore {
    contents: Arc<Contents>,
    max_state: usize,
}

struct Contents {
    id: String,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    records: BTreeMap<ActorKey, Record>,
    reminders: BTreeMap<(ActorKey, Text), Reminder>,
    /// The reminders that were not set aside, by partition and time.
    due: BTreeSet<(u16, SystemTime, ActorKey, Text)>,
}

impl Tables {
    /// Replaces or removes a record. Returns false if the stored tag differs from `over`.
    fn write(&mut self, actor: ActorKey, over: Option<Tag>, record: Option<Record>) -> bool {
        if self.records.get(&actor).map(|stored| stored.tag) != over {
            return false;
        }
        match record {
            Some(record) => drop(self.records.insert(actor, record)),
            None => {
                let reminders = self.reminders.range((actor.clone(), Text::default())..);
                let names = reminders.map(|((of, name), _)| (of, name)).take_while(|(of, _)| **of == actor);
                for name in names.map(|(_, name)| name.clone()).collect::<Vec<_>>() {
                    self.change(&actor, ReminderChange::Cancel(name));
                }
                self.records.remove(&actor);
            }
        }
        true
    }

    fn change(&mut self, actor: &ActorKey, change: ReminderChange) {
        let (name, new) = match change {
            ReminderChange::Set(reminder) => (reminder.name.clone(), Some(reminder)),
            ReminderChange::Cancel(name) => (name, None),
        };
        let due = |reminder: &Reminder| (actor.partition(), reminder.due, actor.clone(), name.clone());
        let key = (actor.clone(), name.clone());
        if let Some(old) = self.reminders.remove(&key) {
            self.due.remove(&due(&old));
        }
        if let Some(new) = new {
            if new.problem.is_empty() {
                self.due.insert(due(&new));
            }
            self.reminders.insert(key, new);
        }
    }
}

/// Keyed by store name and cluster.
type NamedStores = HashMap<(String, String), Arc<Contents>>;

/// The named stores. They are never removed, so that the states outlive the silos of a test.
static NAMED: LazyLock<Mutex<NamedStores>> = LazyLock::new(Mutex::default);

impl Default for Contents {
    fn default() -> Self {
        Self { id: new_store_id(), tables: Mutex::default() }
    }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self { contents: Arc::default(), max_state: StoreOptions::default().max_state }
    }
}

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the store of this name, which exists until the process ends.
    pub(super) fn named(name: &str, cluster: &str, options: &StoreOptions) -> Self {
        let mut named = NAMED.lock().expect("no panic while locked");
        let contents = named.entry((name.to_owned(), cluster.to_owned())).or_default().clone();
        Self { contents, max_state: options.max_state }
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.contents.tables.lock().expect("no panic while locked")
    }

    /// Runs an operation when its future is polled, as other stores do.
    fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Tables) -> T + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let store = self.clone();
        Box::pin(async move { Ok(operation(&mut store.tables())) })
    }
}

impl Store for MemoryStore {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        let id = self.contents.id.clone();
        Box::pin(async { Ok(id) })
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        self.run(move |tables| tables.records.get(&actor).cloned())
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.save_with_reminders(actor, over, record, Vec::new())
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.run(move |tables| tables.write(actor, Some(over), None))
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.run(move |tables| {
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let records = tables.records.range((start, Bound::Unbounded));
            let matching = records.filter(|(actor, _)| is_of(actor, actor_type.as_ref()));
            matching.take(most).map(|(actor, record)| (actor.clone(), record.clone())).collect()
        })
    }

    fn system(&self) -> &'static str {
        "memory"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }
}

fn is_of(actor: &ActorKey, actor_type: Option<&Text>) -> bool {
    actor_type.is_none_or(|actor_type| actor.actor_type == *actor_type)
}

impl ReminderStore for MemoryStore {
    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        self.run(|_| SystemTime::now())
    }

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        let store = self.clone();
        Box::pin(async move {
            check_size(&actor, &record, store.max_state)?;
            let mut tables = store.tables();
            let is_saved = tables.write(actor.clone(), over, Some(record));
            if is_saved {
                changes.into_iter().for_each(|change| tables.change(&actor, change));
            }
            Ok(is_saved)
        })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.run(move |tables| tables.reminders.get(&(actor, name)).cloned())
    }

    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> BoxFuture<'static, Result<bool>> {
        self.run(move |tables| {
            let old = tables.reminders.get(&(actor.clone(), reminder.name.clone()));
            let is_there = old.is_some_and(|old| old.due == reminder.due);
            if is_there {
                tables.change(&actor, ReminderChange::Set(reminder));
            }
            is_there
        })
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.run(move |tables| {
            let start =
                |partition| (partition, SystemTime::UNIX_EPOCH, ActorKey::new("", ""), Text::default());
            let of_partition =
                |partition| tables.due.range(start(partition)..start(partition + 1)).take(most);
            let next = partitions.into_iter().flat_map(of_partition).cloned();
            next.map(|(_, due, actor, name)| DueReminder { actor, name, due }).collect()
        })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.run(move |tables| {
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let reminders = tables.reminders.range((start, Bound::Unbounded));
            let matching = reminders.filter(|((actor, _), _)| is_of(actor, actor_type.as_ref()));
            matching.take(most).map(|((actor, _), reminder)| (actor.clone(), reminder.clone())).collect()
        })
    }
}
