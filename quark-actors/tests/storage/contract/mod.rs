//! The rules of Quark's own stores: those of `check_store`, and those of commits, messages, keys, items and jobs.

/// Returns an error with the broken rule unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($rule:tt)+) => {
        if !$condition {
            return Err(format!($($rule)+));
        }
    };
}

mod commits;
mod items;
mod jobs;
mod keys;
mod queues;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_actors::storage::{ActorKey, Adapter, MemoryStore, Record, Store, check_store};

/// The error is the broken rule.
type Checked<T = ()> = Result<T, String>;

pub(crate) async fn check_all_rules(store: &dyn Store) -> Checked {
    check_store(store).await?;
    Check::new(store).commits(&*store.commits().unwrap(), true).await
}

#[tokio::test]
async fn the_adapter_keeps_the_rules_of_commits() {
    let store = MemoryStore::new();
    Check::new(&store).commits(&Adapter::new(Arc::new(store.clone())), false).await.unwrap();
}

struct Check<'a> {
    store: &'a dyn Store,
    /// The prefix of all type names in this run.
    run: String,
}

impl<'a> Check<'a> {
    fn new(store: &'a dyn Store) -> Self {
        Self { store, run: format!("check-{:016x}", fastrand::u64(..)) }
    }

    fn key(&self, actor_type: &str, actor_id: &str) -> ActorKey {
        ActorKey::new(format!("{}{actor_type}", self.run), actor_id)
    }

    async fn holds(&self, actor: &ActorKey, expected: Option<&Record>, when: &str) -> Checked {
        let found = done("load", self.store.load(actor.clone()).await)?;
        ensure!(found.as_ref() == expected, "{when}, load returned {found:?} instead of {expected:?}");
        Ok(())
    }
}

fn done<T>(operation: &str, result: quark_actors::Result<T>) -> Checked<T> {
    result.map_err(|error| format!("{operation} failed: {error}"))
}

fn from_millis(millis: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis)
}
