//! The config object: its defaults, environment variables, and the errors that it reports at the start.

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use quark_actors::host::{SimulatedNetwork, TaskSlots};
use quark_actors::storage::{StorageUrl, StoreOptions};
use quark_core::{Endpoint, Error, Result, SiloConfig, SiloId, TransportConfig};

use crate::actors::actor_host::ActorSettings;
use crate::actors::tasks::TaskFunction;
use crate::base::status::quark_status_t;
use crate::base::{boundary, pointer};
use crate::callbacks::callback_types::{Callback, EndingBatchFn, MembershipFn, RequestFn};
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::callbacks::event_loop::CallbackLoop;
use crate::callbacks::ownership_change::OwnershipFn;
use crate::settings::placement::PlacementCallbacks;

/// Settings for starting a silo, client, membership or transport. Owned by the program until
/// `quark_config_free`; not thread-safe. Several objects may be started from one config: they share its
/// callbacks and their `user_data`, whose finalizer runs when the config and all of them have been freed.
///
/// An error returned by a setter may be ignored: the start then fails with the same error, which names the setting
/// and its value. Some values are checked only at the start.
pub struct quark_config_t {
    silo_id: Option<String>,
    pub(crate) settings: SiloConfig,
    pub(crate) listens: bool,
    pub(crate) callback_threads: usize,
    pub(crate) event_loop: Option<Arc<CallbackLoop>>,
    pub(crate) handler: Option<Callback<RequestFn>>,
    pub(crate) handlers: BTreeMap<String, Callback<RequestFn>>,
    /// The actor types, by name.
    pub(crate) actors: BTreeMap<String, ActorSettings>,
    pub(crate) tasks: BTreeMap<String, TaskFunction>,
    pub(crate) max_tasks: usize,
    /// The queues whose jobs the silo takes; empty for all.
    pub(crate) queues: Vec<String>,
    /// The URL of the store.
    pub(crate) storage: Option<String>,
    pub(crate) max_state: usize,
    pub(crate) placements: PlacementCallbacks,
    pub(crate) on_membership: Option<Callback<MembershipFn>>,
    /// Ownership callbacks by actor type; the key is `None` if no type was given.
    pub(crate) on_ownership: BTreeMap<Option<String>, Callback<OwnershipFn>>,
    pub(crate) on_endings: Option<Callback<EndingBatchFn>>,
    /// Errors of rejected settings, by the name of the setting.
    errors: BTreeMap<String, Error>,
}

impl quark_config_t {
    pub(crate) fn check(&self) -> Result<()> {
        self.errors.values().next().map_or(Ok(()), |problem| Err(problem.clone()))
    }

    /// Changes the settings whose environment variables are set.
    pub(crate) fn read_env(&mut self) -> Result<()> {
        let id = self.settings.read_env_beside(&mut self.storage)?;
        self.silo_id = self.silo_id.take().or_else(|| id.map(|id| id.to_string()));
        self.storage.as_deref().map(str::parse::<StorageUrl>).transpose().map(drop)
    }

    /// Returns the settings and the store, with the defaults of the process. The silos and clients of a test take none of those.
    fn chosen(&self) -> Result<(SiloConfig, Option<StorageUrl>)> {
        self.check()?;
        let mut settings = self.settings.clone();
        let storage = match SimulatedNetwork::of(&mut settings) {
            Some(_) => self.storage.clone(),
            None => settings.take_defaults(self.storage.as_deref())?,
        };
        Ok((settings, storage.map(|url| url.parse()).transpose()?))
    }

    /// Fails if there are ownership callbacks, which only silos support.
    fn check_owns_nothing(&self) -> Result<()> {
        match self.on_ownership.is_empty() {
            true => Ok(()),
            false => Err(Error::invalid("ownership_callback", "", "only a silo owns something")),
        }
    }

    /// Creates the host for the callbacks of one silo, client, membership or transport.
    pub(crate) fn callback_host(&self) -> Result<Arc<CallbackHost>> {
        crate::callbacks::log::use_default();
        CallbackHost::new(self.callback_threads, self.event_loop.as_ref(), self.on_endings.as_ref())
    }

    /// Settings and store of a silo.
    pub(crate) fn for_silo(&self) -> Result<(SiloConfig, Option<StorageUrl>)> {
        let (mut settings, storage) = self.chosen()?;
        settings.silo_id = self.silo_id.as_ref().map_or_else(|| Ok(SiloId::generate()), SiloId::new)?;
        if !self.listens {
            return Err(Error::invalid("listen", "NULL", "only a transport can do without"));
        }
        Ok((settings, storage))
    }

    /// Settings and store of a client, which gets a generated id.
    pub(crate) fn for_client(&self) -> Result<(SiloConfig, Option<StorageUrl>)> {
        self.check()?;
        if self.handler.is_some()
            || !self.handlers.is_empty()
            || !self.actors.is_empty()
            || !self.tasks.is_empty()
        {
            return Err(Error::invalid("handler", "", "a client hosts nothing"));
        }
        self.check_owns_nothing()?;
        self.chosen()
    }

    /// Settings of a membership, with the silo id if it has one.
    pub(crate) fn for_membership(&self) -> Result<(Option<SiloId>, SiloConfig)> {
        self.check()?;
        self.check_owns_nothing()?;
        let id = self.silo_id.as_ref().map(SiloId::new).transpose()?;
        Ok((id, self.chosen()?.0))
    }

    /// Settings of a transport: its id, the endpoint to listen on, if any, and the rest.
    pub(crate) fn for_transport(&self) -> Result<(SiloId, Option<Endpoint>, TransportConfig)> {
        self.check()?;
        let id = SiloId::new(self.silo_id.as_deref().unwrap_or_default())?;
        let listen = self.listens.then(|| self.settings.listen.clone());
        Ok((id, listen, self.chosen()?.0.transport))
    }
}

/// Changes a setting. A failure is recorded for the start to report; a success clears the setting's earlier
/// error.
///
/// # Safety
/// `config` is NULL or points to a live config that is not used by anything else meanwhile.
pub(crate) unsafe fn apply_setting(
    config: *mut quark_config_t,
    setting: &str,
    change: impl FnOnce(&mut quark_config_t) -> Result<()>,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: required of the caller.
        let config = unsafe { pointer::borrow_mut(config, "config") }?;
        let changed = change(config);
        match &changed {
            Ok(()) => config.errors.remove(setting),
            Err(problem) => config.errors.insert(setting.to_owned(), problem.clone()),
        };
        changed
    })
}

/// Changes a setting that exists once for each `key`, such as the placement of an actor type. Errors are
/// recorded per key.
///
/// # Safety
/// As [`apply_setting`]; `key` is NULL or a string.
pub(crate) unsafe fn apply_setting_for(
    config: *mut quark_config_t,
    setting: &str,
    key: *const c_char,
    change: impl FnOnce(&mut quark_config_t) -> Result<()>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        let key = pointer::optional_text(key, "key").ok().flatten().unwrap_or_default();
        apply_setting(config, &format!("{setting} {key}"), change)
    }
}

/// Converts milliseconds; 0 stands for `default`.
pub(crate) fn duration(ms: u64, default: Duration) -> Duration {
    if ms == 0 { default } else { Duration::from_millis(ms) }
}

/// Creates a config with default settings. `silo_id` is 1 to 255 bytes of UTF-8 without control characters,
/// checked at the start. With NULL, a silo generates its id, as clients do, and a membership only observes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_new(silo_id: *const c_char) -> *mut quark_config_t {
    boundary::value_or(ptr::null_mut(), || {
        let mut errors = BTreeMap::new();
        // SAFETY: quark.h requires NULL or a string.
        let silo_id = unsafe { pointer::optional_text(silo_id, "silo_id") }.unwrap_or_else(|problem| {
            errors.insert("silo_id".to_owned(), problem);
            None
        });
        Box::into_raw(Box::new(quark_config_t {
            silo_id: silo_id.map(str::to_owned),
            settings: SiloConfig::new(SiloId::new_client()),
            listens: true,
            callback_threads: 1,
            event_loop: None,
            handler: None,
            handlers: BTreeMap::new(),
            actors: BTreeMap::new(),
            tasks: BTreeMap::new(),
            max_tasks: TaskSlots::DEFAULT,
            queues: Vec::new(),
            storage: None,
            max_state: StoreOptions::default().max_state,
            placements: PlacementCallbacks::new(),
            on_membership: None,
            on_ownership: BTreeMap::new(),
            on_endings: None,
            errors,
        }))
    })
}

/// Frees a config. Objects started from it keep running. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_free(config: *mut quark_config_t) {
    // SAFETY: quark.h requires NULL or a config that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(config) }));
}

/// Changes the settings whose environment variables are set, such as `QUARK_MEMBERSHIP`;
/// docs/reference/settings.md lists them. `QUARK_SILO_ID` applies only if the config has no id. Setters that are
/// called later take precedence.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also if a variable names another store or cluster than the config has.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_from_env(config: *mut quark_config_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe { apply_setting(config, "environment", quark_config_t::read_env) }
}
