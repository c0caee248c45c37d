//! The last errors of the actors of a type. They outlast the actors, of which a failed start leaves nothing.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use quark_core::{Error, Text};
use serde::Serialize;
use tokio::time::Instant;

/// The errors of at least this many actors are kept, and of at most twice as many.
const MIN_KEPT: usize = 500;
/// The maximum length of an error, in characters.
const MAX_TEXT: usize = 1_000;

/// By actor id, the newer generation first.
#[derive(Default)]
pub(super) struct LastErrors(Mutex<[HashMap<Text, Kept>; 2]>);

struct Kept {
    method: Text,
    error: String,
    at: Instant,
}

#[derive(Serialize)]
pub(super) struct LastError {
    /// Empty for a start.
    method: String,
    error: String,
    /// In seconds.
    ago: f64,
}

impl LastErrors {
    fn lock(&self) -> MutexGuard<'_, [HashMap<Text, Kept>; 2]> {
        self.0.lock().expect("no panic while locked")
    }

    pub(super) fn add(&self, id: &Text, method: Text, error: &Error) {
        let error = quark_core::host::cut(&error.to_string(), MAX_TEXT);
        let [newer, older] = &mut *self.lock();
        if newer.len() == MIN_KEPT {
            *older = std::mem::take(newer);
        }
        newer.insert(id.clone(), Kept { method, error, at: Instant::now() });
    }

    pub(super) fn of(&self, id: &str) -> Option<LastError> {
        let generations = self.lock();
        let Kept { method, error, at } = generations.iter().find_map(|generation| generation.get(id))?;
        Some(LastError { method: method.to_string(), error: error.clone(), ago: at.elapsed().as_secs_f64() })
    }
}
