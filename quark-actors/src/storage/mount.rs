//! Lets `memory://name` stand for a store that this process has made.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use super::Store;

type Stores = BTreeMap<String, Arc<dyn Store>>;

fn mounted() -> MutexGuard<'static, Stores> {
    static MOUNTED: Mutex<Stores> = Mutex::new(BTreeMap::new());
    MOUNTED.lock().expect("no panic while locked")
}

/// The store has its name until this is dropped.
pub(crate) struct Mount(String);

impl Mount {
    pub(crate) fn new(name: &str, store: Arc<dyn Store>) -> Self {
        mounted().insert(name.to_owned(), store);
        Self(name.to_owned())
    }

    pub(super) fn find(name: &str) -> Option<Arc<dyn Store>> {
        mounted().get(name).cloned()
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _closed_outside_of_lock = mounted().remove(&self.0);
    }
}
