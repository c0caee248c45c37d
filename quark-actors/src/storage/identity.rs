//! Detects a store that was replaced, or that has the format of a later release.

use std::sync::Mutex;
use std::time::SystemTime;

use super::{from_millis, to_millis};

/// Remembers the id of a store, to detect that it was replaced.
#[derive(Default)]
pub(super) struct KnownId(Mutex<Option<String>>);

impl KnownId {
    pub(super) fn get(&self) -> Option<String> {
        self.0.lock().expect("no panic while locked").clone()
    }

    /// # Errors
    /// A message if the store's id has changed.
    pub(super) fn check(&self, found: &str) -> Result<(), String> {
        let mut known = self.0.lock().expect("no panic while locked");
        match known.as_deref() {
            Some(known) if known != found => Err(format!(
                "is another store than before, with the id {found} instead of {known}; bring the former one back, or restart \
                 all silos to begin with this one"
            )),
            _ => {
                known.get_or_insert_with(|| found.to_owned());
                Ok(())
            }
        }
    }
}

/// # Errors
/// A message if the store's format is newer than this release can read.
pub(super) fn check_format(found: u32, newest: u32) -> Result<(), String> {
    if found <= newest {
        return Ok(());
    }
    Err(format!(
        "has the format {found} of a later release of Quark, and this one reads up to {newest}; update this program"
    ))
}

/// Creates the id of a new store: 48 bits of the time in milliseconds, and 80 random bits.
pub(super) fn new_store_id() -> String {
    format!("{:012x}{:020x}", to_millis(SystemTime::now()), fastrand::u128(..1 << 80))
}

/// Returns the time at which an id was created. Ids of Quark 0.1.0 are all random, and give a meaningless time.
pub(super) fn created(id: &str) -> Option<SystemTime> {
    i64::from_str_radix(id.get(..12)?, 16).ok().map(from_millis)
}
