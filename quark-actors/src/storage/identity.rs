//! Detects a store that was replaced, or that has another format.

use std::fmt::Display;
use std::sync::Mutex;
use std::time::SystemTime;

use quark_core::{Delivered, Error, ErrorKind};

use super::{from_millis, to_millis, unavailable};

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
    Err(format!("the store has format {found}, and this release needs format {newest}; update this program"))
}

/// The error of an operation on a store that no worker has updated yet.
pub(super) fn earlier_format(url: &impl Display, found: u32, needed: u32) -> Error {
    let problem = format!(
        "the store has format {found}, and this release needs format {needed}; stop all processes that run or start jobs, make a \
         backup, and start a worker of this release, which updates the store"
    );
    incompatible(url, &problem)
}

/// The error of an operation on a store whose update [has begun](super::jobs::Conversion::Begun).
pub(super) fn unfinished_update(url: &impl Display, format: u32) -> Error {
    let problem = format!(
        "the update of the store to format {format} has not ended; a worker of this release completes it"
    );
    incompatible(url, &problem)
}

/// Same as [`unavailable`] for a problem with the format.
pub(super) fn incompatible(url: &impl Display, problem: &str) -> Error {
    Error::new(ErrorKind::Incompatible, unavailable(url, problem).message()).with_delivered(Delivered::No)
}

/// Creates the id of a new store: 48 bits of the time in milliseconds, and 80 random bits.
pub(super) fn new_store_id() -> String {
    format!("{:012x}{:020x}", to_millis(SystemTime::now()), fastrand::u128(..1 << 80))
}

/// Returns the time at which an id was created. An id that is all random gives a meaningless time.
pub(super) fn created(id: &str) -> Option<SystemTime> {
    i64::from_str_radix(id.get(..12)?, 16).ok().map(from_millis)
}
