//! The entries of a job: what its steps and waits have stored, and what others have told it.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::Text;

/// Names an entry within its job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EntryKey {
    /// A word in small letters. A store knows only those that this type names.
    pub kind: Text,
    /// The step behind its outer steps, a line for each; empty for the job itself.
    pub name: Text,
}

impl EntryKey {
    /// The entry that says that the job is to end without success.
    pub const VERDICT: Self = Self { kind: Text::const_new("verdict"), name: Text::const_new("") };
    /// The kind of the outcome of a child.
    pub const CHILD: &str = "child";
    /// The kind of a signal.
    pub const SIGNAL: &str = "signal";

    /// Returns the kind, a space and the name.
    pub(in crate::storage) fn joined(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }
}

/// An entry of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// Its name.
    pub key: EntryKey,
    /// An entry replaces one with its key and a lower number, and is then the newest of its job.
    pub number: u32,
    /// When it was sent, in whole milliseconds.
    pub sent: SystemTime,
    /// The end of a wait, or the time of the next attempt.
    pub due: Option<SystemTime>,
    /// An encoded result, or empty.
    pub value: Bytes,
    /// For people: an error, or empty. A store may replace the character NUL.
    pub error: Text,
    /// All else. Opaque to the store.
    pub note: Bytes,
}

impl StoredEntry {
    pub(in crate::storage) fn bytes(&self) -> usize {
        self.value.len() + self.error.len() + self.note.len()
    }
}
