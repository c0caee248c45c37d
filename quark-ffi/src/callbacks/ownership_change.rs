//! A change of the ranges that a silo owns, as its callback gets it.

use std::ffi::c_void;

use quark_core::OwnershipChange;
use tokio::sync::oneshot;

use crate::callbacks::callback_types::CallbackRef;
use crate::values::ranges::quark_hash_ranges_t;

/// The ranges of the ring that a silo gained and lost since the last callback. Release what was lost before
/// taking what was gained: positions that were lost and regained, perhaps after another silo had owned them,
/// are in both.
#[repr(C)]
pub struct quark_ownership_change_t {
    /// The version of the view after the change.
    pub view_version: u64,
    /// Positions owned at the last callback and lost since, even if regained.
    pub lost: *const quark_hash_ranges_t,
    /// Positions owned now that were gained, or lost and regained, since the last callback.
    pub gained: *const quark_hash_ranges_t,
    /// All positions owned now.
    pub owned: *const quark_hash_ranges_t,
}

/// Called when a silo gains or loses ranges. `change` and its ranges are valid until the callback returns.
pub type quark_ownership_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, change: *const quark_ownership_change_t)>;

pub(crate) type OwnershipFn = unsafe extern "C" fn(*mut c_void, *const quark_ownership_change_t);

/// A change to be passed to the callback. Dropping `_delivered` tells the sender that the callback has
/// returned.
pub(crate) struct OwnershipNotification {
    callback: CallbackRef<OwnershipFn>,
    change: OwnershipChange,
    _delivered: oneshot::Sender<()>,
}

impl OwnershipNotification {
    pub(crate) fn new(
        callback: CallbackRef<OwnershipFn>,
        change: OwnershipChange,
        delivered: oneshot::Sender<()>,
    ) -> Self {
        Self { callback, change, _delivered: delivered }
    }

    /// Calls the callback. The caller must hold a token, which keeps `user_data` alive.
    pub(crate) fn deliver(self) {
        let OwnershipChange { view_version, lost, gained, owned, .. } = self.change;
        let [lost, gained, owned] = [lost, gained, owned].map(quark_hash_ranges_t::new);
        let change = quark_ownership_change_t {
            view_version,
            lost: &raw const lost,
            gained: &raw const gained,
            owned: &raw const owned,
        };
        // SAFETY: the caller holds the token; everything in `change` lives until the callback has returned.
        unsafe { (self.callback.function)(self.callback.data.0, &raw const change) };
    }
}
