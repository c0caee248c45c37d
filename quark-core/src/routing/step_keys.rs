//! The keys of the steps that are calling actors through a silo.
//!
//! Each language makes the call of a step as an ordinary call with a key. The silo recognises that key here, and marks the request
//! as [that of a step](crate::Envelope::of_step).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::types::envelope::Text;

/// For each key, the number of its open steps. The step of a run that was given up may outlast the beginning of the next run.
#[derive(Default)]
pub(crate) struct StepKeys(Mutex<HashMap<Text, usize>>);

impl StepKeys {
    fn lock(&self) -> MutexGuard<'_, HashMap<Text, usize>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn add(self: &Arc<Self>, key: Text) -> StepKey {
        *self.lock().entry(key.clone()).or_default() += 1;
        StepKey { all: self.clone(), key }
    }

    pub(crate) fn contains(&self, key: &str) -> bool {
        self.lock().contains_key(key)
    }
}

/// Until it is dropped, calls with its key are those of a step. Not a stable interface.
pub struct StepKey {
    all: Arc<StepKeys>,
    key: Text,
}

impl Drop for StepKey {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        match all.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(all.remove(&self.key)),
        }
    }
}
