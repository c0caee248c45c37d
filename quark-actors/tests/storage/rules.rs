//! Runs the contract tests on all stores, and checks that they detect broken stores.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use quark_actors::storage::{
    ActorKey, DueReminder, MemoryStore, Record, Reminder, ReminderChange, ReminderStore, Store, Tag,
    check_store, forward,
};
use quark_actors::{BoxFuture, ErrorKind, Result, Text};

use crate::contract::check_all_rules;
use crate::servers::Folder;
use crate::support::{postgres_url, redis_url, unique};
use crate::{ann, sqlite_url, store};

#[tokio::test]
async fn memory_keeps_all_rules() {
    check_all_rules(&MemoryStore::new()).await.unwrap();
    check_all_rules(&*store("memory://rules")).await.unwrap();
}

#[tokio::test]
async fn sqlite_keeps_all_rules() {
    let folder = Folder::new();
    check_all_rules(&*store(&sqlite_url(&folder))).await.unwrap();
}

#[tokio::test]
async fn redis_keeps_all_rules() {
    check_all_rules(&*store(&redis_url())).await.unwrap();
}

#[tokio::test]
async fn postgres_keeps_all_rules() {
    let store = quark_actors::storage::open(&postgres_url().parse().unwrap(), &unique("rules"));
    check_all_rules(&*store.unwrap()).await.unwrap();
}

#[tokio::test]
async fn every_store_separates_clusters_and_limits_states() {
    let folder = Folder::new();
    for url in [sqlite_url(&folder), redis_url(), postgres_url(), "memory://separate".to_owned()] {
        let (url, clusters) = (url.parse().unwrap(), [unique("a"), unique("b")]);
        let [one, other] =
            clusters.each_ref().map(|cluster| quark_actors::storage::open(&url, cluster).unwrap());
        assert!(one.save(ann(), None, Record::new("json", 1, "silo", "{}")).await.unwrap());
        assert_eq!(other.load(ann()).await.unwrap(), None, "{url}");
        assert_eq!(other.list(None, None, 10).await.unwrap(), [], "{url}");
        let again = quark_actors::storage::open(&url, &clusters[0]).unwrap();
        assert_eq!(again.id().await.unwrap(), one.id().await.unwrap(), "{url}");
        assert!(again.load(ann()).await.unwrap().is_some(), "{url}");

        let mut options = quark_actors::storage::StoreOptions::default();
        options.max_state = 3;
        let limited = quark_actors::storage::open_with(&url, &clusters[1], options).unwrap();
        let error = limited.save(ann(), None, Record::new("json", 1, "silo", "1234")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PayloadTooLarge);
        assert!(error.message().contains("Cart/ann has 4 bytes, and max_state allows 3"), "{error}");
        assert!(limited.save(ann(), None, Record::new("json", 1, "silo", "123")).await.unwrap());
    }
}

/// A store that breaks a rule.
struct Broken {
    store: MemoryStore,
    defect: Defect,
    /// The reminders of deleted actors.
    kept: Arc<Mutex<Vec<(ActorKey, Reminder)>>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    ForgetsTags,
    JoinsNames,
    CutsStates,
    EndsLists,
    ChangesId,
    KeepsReminders,
    ForgetsTagsOfReminders,
}

impl Broken {
    fn key(&self, actor: ActorKey) -> ActorKey {
        match self.defect {
            Defect::JoinsNames => ActorKey::new("", format!("{}:{}", actor.actor_type, actor.actor_id)),
            _ => actor,
        }
    }
}

impl Store for Broken {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        match self.defect {
            Defect::ChangesId => Box::pin(async { Ok(unique("id")) }),
            _ => self.store.id(),
        }
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        self.store.load(self.key(actor))
    }

    fn save(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        mut record: Record,
    ) -> BoxFuture<'static, Result<bool>> {
        let (store, defect, actor) = (self.store.clone(), self.defect, self.key(actor));
        Box::pin(async move {
            let stored = store.load(actor.clone()).await?.map(|stored| stored.tag);
            match defect {
                Defect::ForgetsTags => return store.save(actor, stored, record).await,
                Defect::CutsStates => record.data.truncate(1 << 16),
                _ => {}
            }
            store.save(actor, over, record).await
        })
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        let (store, kept, actor) = (self.store.clone(), self.kept.clone(), self.key(actor));
        Box::pin(async move {
            let all = store.list_reminders(Some(actor.actor_type.clone()), None, 100).await?;
            kept.lock().unwrap().extend(all.into_iter().filter(|(of, _)| *of == actor));
            store.delete(actor, over).await
        })
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        let has_any = matches!(self.defect, Defect::KeepsReminders | Defect::ForgetsTagsOfReminders);
        has_any.then_some(self)
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        match after {
            Some(_) if self.defect == Defect::EndsLists => Box::pin(async { Ok(Vec::new()) }),
            _ => self.store.list(actor_type, after, most),
        }
    }
}

impl ReminderStore for Broken {
    forward!(|this| this.store => now, update_reminder, next_reminders, list_reminders);

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        let (store, defect) = (self.store.clone(), self.defect);
        Box::pin(async move {
            let stored = store.load(actor.clone()).await?.map(|stored| stored.tag);
            let over = if defect == Defect::ForgetsTagsOfReminders { stored } else { over };
            store.save_with_reminders(actor, over, record, changes).await
        })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        let (loaded, kept) = (self.store.load_reminder(actor.clone(), name.clone()), self.kept.clone());
        let keeps = self.defect == Defect::KeepsReminders;
        Box::pin(async move {
            let kept =
                kept.lock().unwrap().iter().find(|(of, kept)| *of == actor && kept.name == name).cloned();
            Ok(loaded.await?.or(kept.filter(|_| keeps).map(|(_, reminder)| reminder)))
        })
    }
}

#[tokio::test]
async fn a_store_that_breaks_a_rule_fails_the_check() {
    for (defect, rule) in [
        (Defect::ChangesId, "the id of the store"),
        (Defect::ForgetsTags, "there is no record"),
        (Defect::JoinsNames, "a write over the right tag (None) was refused"),
        (Defect::CutsStates, "a state of 65537 bytes was neither stored whole nor refused"),
        (Defect::EndsLists, "the order of a list depends on the size of its parts"),
        (Defect::KeepsReminders, "after its actor was deleted, a reminder was Some"),
        (Defect::ForgetsTagsOfReminders, "a write over an old tag was accepted"),
    ] {
        let broken = Broken { store: MemoryStore::new(), defect, kept: Arc::default() };
        let found = check_store(&broken).await.unwrap_err();
        assert!(found.contains(rule), "{found}");
    }
}
