//! Placement callbacks, with which the program chooses the silo for each call to actors of a type.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_void};
use std::sync::{Arc, Mutex, Weak};

use quark_core::{Error, ErrorKind, Placement, PlacementPolicy, Result, SiloConfig, SiloId, View, host};

use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::base::strings::{LazyCString, c_string};
use crate::callbacks::callback_types::{Callback, CallbackRef, quark_finalizer_fn};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, UserData, run_callback};
use crate::settings::config::{apply_setting_for, quark_config_t};
use crate::values::silo_info::quark_silo_list_t;

/// Size of the buffer filled by a `quark_placement_fn`, in bytes.
pub const QUARK_PLACEMENT_BYTES: usize = 1024;

/// Chooses the silo for a call to an actor. `silos` has the silos that serve the type, at least one;
/// `local_id` is the id of the calling silo or client.
///
/// On success, writes the id of the chosen silo to `chosen`, NUL-terminated and within
/// `QUARK_PLACEMENT_BYTES` bytes, and returns true. `chosen` is empty initially, which means that no silo was
/// chosen. On failure, writes an error message to `chosen` and returns false. All pointers are valid until
/// the callback returns.
pub type quark_placement_fn = Option<
    unsafe extern "C" fn(
        user_data: *mut c_void,
        actor_type: *const c_char,
        actor_id: *const c_char,
        silos: *const quark_silo_list_t,
        local_id: *const c_char,
        chosen: *mut c_char,
    ) -> bool,
>;

pub(crate) type PlacementFn = unsafe extern "C" fn(
    *mut c_void,
    *const c_char,
    *const c_char,
    *const quark_silo_list_t,
    *const c_char,
    *mut c_char,
) -> bool;

/// Placement callbacks by actor type.
pub(crate) type PlacementCallbacks = BTreeMap<String, Callback<PlacementFn>>;

/// Sets the placement policy of an actor type: `consistent-hash` (the default), `random`, `prefer-local` or
/// `stateless-worker` (round-robin, over silos in the same zone if there are any).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_placement(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    placement: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        apply_setting_for(config, "placement", actor_type, |config| {
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let placement = pointer::text(placement, "placement")?.parse()?;
            config.placements.remove(actor_type);
            config.settings.placement.insert(actor_type.to_owned(), placement);
            Ok(())
        })
    }
}

/// Sets a callback that chooses the silo for each call to actors of a type. If `quark_config_set_placement`
/// is also called for the type, the later call wins.
///
/// The callback runs inside the call, on the calling thread, so several threads may run it at once. If the
/// chosen silo leaves before the request was sent, the callback runs once more, on a callback thread. It
/// should be fast. It may query owners and silos; calls to actors fail with `QUARK_REENTRANT`. It must not
/// free the silo or client.
///
/// The call fails with `QUARK_NO_SILO` if the callback chooses no silo, or one that is not in the view or
/// does not serve the type, and with `QUARK_INVALID_ARGUMENT` if the callback fails.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_placement_callback(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    callback: quark_placement_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a function that may be called with this
    // data.
    unsafe {
        apply_setting_for(config, "placement", actor_type, |config| {
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let callback = Callback::new(callback, data, "callback")?;
            config.settings.placement.remove(actor_type);
            config.placements.insert(actor_type.to_owned(), callback);
            Ok(())
        })
    }
}

/// Installs the placement callbacks of a config in the settings of a silo or client.
pub(crate) fn install(host: &Arc<CallbackHost>, placements: &PlacementCallbacks, settings: &mut SiloConfig) {
    for (actor_type, callback) in placements {
        host.keep_user_data(callback);
        let policy =
            CallbackPolicy { host: host.clone(), callback: callback.to_ref(), cache: Mutex::default() };
        settings.placement.insert(actor_type.clone(), Placement::Custom(Arc::new(policy)));
    }
}

/// A placement policy that calls a C callback.
struct CallbackPolicy {
    host: Arc<CallbackHost>,
    callback: CallbackRef<PlacementFn>,
    cache: Mutex<CachedArguments>,
}

/// Arguments for the callback, created once per view.
#[derive(Default)]
struct CachedArguments {
    view: Weak<View>,
    arguments: Arc<CallbackArguments>,
}

#[derive(Default)]
struct CallbackArguments {
    silos: quark_silo_list_t,
    local: LazyCString,
}

impl CallbackPolicy {
    fn arguments(&self, actor_type: &str, view: &Arc<View>) -> Arc<CallbackArguments> {
        let mut cache = self.cache.lock().expect("no panic while locked");
        if !std::ptr::eq(cache.view.as_ptr(), Arc::as_ptr(view)) {
            let arguments = CallbackArguments {
                silos: quark_silo_list_t::serving(view, actor_type),
                local: LazyCString::default(),
            };
            *cache = CachedArguments { view: Arc::downgrade(view), arguments: Arc::new(arguments) };
        }
        cache.arguments.clone()
    }
}

impl PlacementPolicy for CallbackPolicy {
    fn place(
        &self,
        actor_type: &str,
        actor_id: &str,
        view: &Arc<View>,
        local: &SiloId,
    ) -> Result<Option<SiloId>> {
        let token =
            self.host.token().ok_or_else(|| Error::new(ErrorKind::NotRunning, "the silo is not running"))?;
        let arguments = self.arguments(actor_type, view);
        let (kind, id) = (c_string(actor_type), c_string(actor_id));
        let mut chosen = [0u8; QUARK_PLACEMENT_BYTES];
        let (mut chose, callback) = (false, self.callback);
        // SAFETY: quark.h requires a function that may be called with this data, which the token keeps alive.
        // The arguments live until it returns, and `chosen` has the documented size.
        run_callback(token, || unsafe {
            let silos = &raw const arguments.silos;
            let local = arguments.local.get_or_init(local.as_str());
            let chosen = chosen.as_mut_ptr().cast();
            chose = (callback.function)(callback.data.0, kind.as_ptr(), id.as_ptr(), silos, local, chosen);
        });
        // The callback may have forked; the rest of the call belongs to the parent.
        host::check_fork()?;
        let output = CStr::from_bytes_until_nul(&chosen).ok().and_then(|text| text.to_str().ok());
        let failed = |what: &str| {
            let message = format!("placement: the callback of {actor_type:?} {what}");
            Err(Error::new(ErrorKind::InvalidArgument, message))
        };
        match output {
            None => failed("wrote a text that is too long or not UTF-8"),
            Some(why) if !chose => failed(&format!("failed: {why}")),
            Some("") => Ok(None),
            Some(id) => match SiloId::new(id) {
                Ok(id) => Ok(Some(id)),
                Err(problem) => failed(&format!("chose {}", problem.message())),
            },
        }
    }

    fn ask_again(&self, ask: Box<dyn FnOnce() + Send>) {
        self.host.schedule(ask);
    }
}
