//! Ownership: the check that a silo owns an actor, and the callback for ring ranges that the silo gains and loses.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use quark_core::{Error, OwnershipWatch, Result, host};
use tokio::sync::oneshot;

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::{Callback, quark_finalizer_fn};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, UserData};
use crate::callbacks::ownership_change::{OwnershipFn, OwnershipNotification, quark_ownership_fn};
use crate::calls::silo::quark_silo_t;
use crate::settings::config::{apply_setting_for, quark_config_t};

/// Passes ownership changes to a callback, one at a time. Changes that arrive while it runs are merged.
pub(crate) fn forward_changes(
    host: &Arc<CallbackHost>,
    callback: &Callback<OwnershipFn>,
    mut watch: OwnershipWatch,
) -> Result<()> {
    host.keep_user_data(callback);
    let (host, callback) = (host.clone(), callback.to_ref());
    host::handle()?.spawn(async move {
        while let Some(change) = watch.changed().await {
            let (delivered, wait_for_delivery) = oneshot::channel();
            let Some(token) = host.token() else { return };
            host.push(CallbackTask::Ownership {
                notification: Box::new(OwnershipNotification::new(callback, change, delivered)),
                token,
            });
            let _ = wait_for_delivery.await;
        }
    });
    Ok(())
}

/// Sets the callback for the ranges of an actor type's ring that the silo gains and loses. Once per actor
/// type.
///
/// The callback first gets everything the silo owns, then the changes when silos join or leave. If the silo
/// must stop serving (it is cut off, evicted or leaving), it loses everything; it may serve again later. The
/// callback runs on the same threads as replies, one change at a time; changes that arrive while it runs are
/// merged.
///
/// The silo stops accepting requests for lost positions before it reports them, and begins to accept requests
/// for gained positions before it reports them, so such requests may arrive before the callback.
/// `quark_silo_stop` waits, for at most `drain_ms`, for the callback that reports the loss of everything.
///
/// A NULL `actor_type` stands for the only type the silo serves or, if it has a handler for all types, for
/// the types that no silo declares. The start fails if this is ambiguous, or if the silo does not serve the
/// type.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_ownership_callback(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    callback: quark_ownership_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a function that may be called with this
    // data.
    unsafe {
        apply_setting_for(config, "ownership_callback", actor_type, |config| {
            let actor_type = pointer::optional_text(actor_type, "actor_type")?.map(str::to_owned);
            let callback = Callback::new(callback, data, "callback")?;
            if config.on_ownership.contains_key(&actor_type) {
                let named = actor_type.as_deref().unwrap_or("NULL");
                return Err(Error::invalid("actor_type", named, "has an ownership callback already"));
            }
            config.on_ownership.insert(actor_type, callback);
            Ok(())
        })
    }
}

/// Returns whether this silo owns an actor, according to its current view, and serves it. False while the
/// silo is cut off, evicted or unsure of its membership, while it is leaving, and after it has stopped. Never
/// blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_owns(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    owns: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let silo = pointer::borrow(silo, "silo")?;
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let actor_id = pointer::text(actor_id, "actor_id")?;
            let owns = Out::new(owns, "owns")?;
            owns.set(silo.caller().owns(actor_type, actor_id)?);
            Ok(())
        })
    }
}
