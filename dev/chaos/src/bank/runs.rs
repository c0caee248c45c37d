//! The runs of the accounts' methods, which each leave a line in the ledger, whatever Quark stores of them.

use crate::record::{Record, now};

/// Writes its line when dropped, so also if its method fails or is cancelled.
pub(super) struct Running<'a> {
    record: &'a Record,
    what: String,
    began: u64,
    is_done: bool,
}

impl<'a> Running<'a> {
    pub(super) fn begin(record: &'a Record, method: &str, call: &str) -> Self {
        Self { record, what: format!("{method} {call}"), began: now(), is_done: false }
    }

    /// The method returns or refuses.
    pub(super) fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let ending = if self.is_done { "done" } else { "cut" };
        self.record.write(&format!("bank ran {} {} {} {ending}", self.what, self.began, now()));
    }
}
