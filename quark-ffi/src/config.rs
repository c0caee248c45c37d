//! The config object and its general settings: membership, endpoints, timeouts and queue limits.

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use quark_actors::storage::{StorageUrl, StoreOptions};
use quark_core::{Endpoint, Error, MembershipConfig, Result, SiloConfig, SiloId, TransportConfig};

use crate::callback_types::{Callback, EndingBatchFn, MembershipFn, RequestFn};
use crate::config_actors::ActorSettings;
use crate::event_loop::CallbackLoop;
use crate::ownership::OwnershipFn;
use crate::placement::PlacementCallbacks;
use crate::status::quark_status_t;
use crate::{boundary, pointer};

/// Settings of a silo, client, membership or transport, made before its start. Owned by the program until
/// `quark_config_free`; not thread-safe. Several objects may be started from one config: they share its
/// callbacks and their `user_data`, whose finalizer runs when the config and all of them have been freed.
///
/// Setters return an error for unusable values. It may be ignored: the start then fails with the same error,
/// which names the setting and its value.
pub struct quark_config_t {
    silo_id: Option<String>,
    pub(crate) settings: SiloConfig,
    listens: bool,
    pub(crate) callback_threads: usize,
    pub(crate) event_loop: Option<Arc<CallbackLoop>>,
    pub(crate) handler: Option<Callback<RequestFn>>,
    pub(crate) handlers: BTreeMap<String, Callback<RequestFn>>,
    /// The actor types, by name.
    pub(crate) actors: BTreeMap<String, ActorSettings>,
    /// The store for the states of actors.
    pub(crate) storage: Option<StorageUrl>,
    pub(crate) max_state: usize,
    pub(crate) placements: PlacementCallbacks,
    pub(crate) on_membership: Option<Callback<MembershipFn>>,
    /// By actor type; `None` if the callback was set without one.
    pub(crate) on_ownership: BTreeMap<Option<String>, Callback<OwnershipFn>>,
    pub(crate) on_endings: Option<Callback<EndingBatchFn>>,
    /// Errors of rejected settings, by the name of the setting.
    errors: BTreeMap<String, Error>,
}

impl quark_config_t {
    fn check(&self) -> Result<()> {
        self.errors.values().next().map_or(Ok(()), |problem| Err(problem.clone()))
    }

    /// Fails if there are ownership callbacks, which only silos support.
    fn check_owns_nothing(&self) -> Result<()> {
        match self.on_ownership.is_empty() {
            true => Ok(()),
            false => Err(Error::invalid("ownership_callback", "", "only a silo owns something")),
        }
    }

    /// Settings of a silo.
    pub(crate) fn for_silo(&self) -> Result<SiloConfig> {
        self.check()?;
        let mut settings = self.settings.clone();
        settings.silo_id = SiloId::new(self.silo_id.as_deref().unwrap_or_default())?;
        if !self.listens {
            return Err(Error::invalid("listen", "NULL", "only a transport can do without"));
        }
        Ok(settings)
    }

    /// Settings of a client, which gets a generated id.
    pub(crate) fn for_client(&self) -> Result<SiloConfig> {
        self.check()?;
        if self.handler.is_some() || !self.handlers.is_empty() || !self.actors.is_empty() {
            return Err(Error::invalid("handler", "", "a client hosts nothing"));
        }
        self.check_owns_nothing()?;
        Ok(self.settings.clone())
    }

    /// Settings of a membership, with the silo id if it has one.
    pub(crate) fn for_membership(&self) -> Result<(Option<SiloId>, SiloConfig)> {
        self.check()?;
        self.check_owns_nothing()?;
        let id = self.silo_id.as_ref().map(SiloId::new).transpose()?;
        Ok((id, self.settings.clone()))
    }

    /// Settings of a transport: its id, the endpoint to listen on, if any, and the rest.
    pub(crate) fn for_transport(&self) -> Result<(SiloId, Option<Endpoint>, TransportConfig)> {
        self.check()?;
        let id = SiloId::new(self.silo_id.as_deref().unwrap_or_default())?;
        let listen = self.listens.then(|| self.settings.listen.clone());
        Ok((id, listen, self.settings.transport.clone()))
    }
}

/// Changes a setting. Records an error for it, or clears the recorded one.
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
/// checked at the start. It may be NULL for clients and for memberships that only observe.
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

/// Sets how silos find each other. Required for everything but a transport. One of:
///
/// - `redis://[user:password@]host[:port][/db]`, also `rediss`, `redis+sentinel` and `redis+cluster`; see docs/REDIS.md
/// - `gossip://bind-host:port?seed=host:port&seed=...`
/// - `static://id@host:port,id@host:port`: the other silos, possibly none
/// - `memory://name`: silos in this process, for tests
///
/// With gossip, a silo's label `quark.gossip` is the address to use as a seed, with the real port; it differs
/// from the silo's endpoint. A silo whose seeds do not answer within 1.5 s starts alone, keeps trying, and is
/// `QUARK_HEALTH_DEGRADED` until it has reached one; a client fails to start.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_membership(
    config: *mut quark_config_t,
    url: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "membership", |config| {
            config.settings.membership = Some(pointer::text(url, "membership")?.parse()?);
            Ok(())
        })
    }
}

/// Sets the endpoint to listen on, `host:port`, with IPv6 hosts in brackets. Port 0 lets the system choose.
/// Default `127.0.0.1:0`. NULL, for transports only, disables listening.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_listen(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "listen", |config| {
            let endpoint = pointer::optional_text(endpoint, "listen")?;
            config.listens = endpoint.is_some();
            if let Some(endpoint) = endpoint {
                config.settings.listen = Endpoint::parse("listen", endpoint)?;
            }
            Ok(())
        })
    }
}

/// Sets the endpoint that others dial, `host:port`, if it differs from the one listened on. Port 0 stands for
/// the port listened on.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_advertise(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "advertise", |config| {
            let endpoint = pointer::text(endpoint, "advertise")?;
            config.settings.advertise = Some(Endpoint::parse("advertise", endpoint)?);
            Ok(())
        })
    }
}

/// Sets the endpoint of an HTTP server for probes, metrics and the cluster's status page, for example
/// `127.0.0.1:9464`. It has no TLS. Default none. See docs/MONITORING.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_http(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "http", |config| {
            config.settings.http = Some(Endpoint::parse("http", pointer::text(endpoint, "http")?)?);
            Ok(())
        })
    }
}

/// Changes the settings whose environment variables are set, such as `QUARK_MEMBERSHIP`;
/// docs/CONFIGURATION.md lists them. `QUARK_SILO_ID` applies only if the config has no id. Setters that are
/// called later take precedence.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_from_env(config: *mut quark_config_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "environment", |config| {
            let id = config.settings.read_env()?;
            config.silo_id = config.silo_id.take().or_else(|| id.map(|id| id.to_string()));
            config.storage = StorageUrl::from_env()?.or(config.storage.take());
            Ok(())
        })
    }
}

/// Sets the cluster's name: 1 to 64 of the characters `A-Z a-z 0-9 ._-`. Default `quark`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_cluster(
    config: *mut quark_config_t,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "cluster", |config| {
            let name = pointer::text(name, "cluster")?;
            name.clone_into(&mut config.settings.transport.cluster);
            name.clone_into(&mut config.settings.timing.cluster);
            Ok(())
        })
    }
}

/// Sets the silo's weight: its number of points on the ring, 1 to 100,000. Default 150.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_virtual_nodes(
    config: *mut quark_config_t,
    virtual_nodes: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "virtual_nodes", |config| {
            config.settings.virtual_nodes = virtual_nodes;
            Ok(())
        })
    }
}

/// Sets how many silos, including itself, the silo must have seen before it owns and serves anything: 1 to
/// 100,000, default 1. The start does not wait for them; until then the silo is `QUARK_HEALTH_DEGRADED` and
/// reports their number.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_min_silos(
    config: *mut quark_config_t,
    min_silos: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "min_silos", |config| {
            config.settings.timing.min_silos = min_silos as usize;
            Ok(())
        })
    }
}

/// Sets the timeout of calls that specify none, in milliseconds. Default 30,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_default_timeout_ms(
    config: *mut quark_config_t,
    timeout_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "default_timeout", |config| {
            let default = TransportConfig::default().default_timeout;
            config.settings.transport.default_timeout = duration(timeout_ms, default);
            Ok(())
        })
    }
}

/// Sets the maximum payload of requests and replies, in bytes, up to 1 GiB. Default 4 MiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_payload(
    config: *mut quark_config_t,
    bytes: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_payload", |config| {
            config.settings.transport.max_payload = bytes;
            Ok(())
        })
    }
}

/// Sets the time without a heartbeat after which the silo's row in Redis expires, in milliseconds. Default
/// 30,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_ttl_ms(config: *mut quark_config_t, ttl_ms: u64) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "ttl", |config| {
            config.settings.timing.ttl = duration(ttl_ms, MembershipConfig::default().ttl);
            Ok(())
        })
    }
}

/// Sets the interval at which the silo's row in Redis is rewritten, in milliseconds. Must be less than the
/// TTL. Default 10,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_heartbeat_ms(
    config: *mut quark_config_t,
    heartbeat_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "heartbeat", |config| {
            config.settings.timing.heartbeat = duration(heartbeat_ms, MembershipConfig::default().heartbeat);
            Ok(())
        })
    }
}

/// Sets the maximum duration of a start, in milliseconds, after which it fails with
/// `QUARK_MEMBERSHIP_UNAVAILABLE`. Default 10,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_start_timeout_ms(
    config: *mut quark_config_t,
    timeout_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "start_timeout", |config| {
            let default = MembershipConfig::default().start_timeout;
            config.settings.timing.start_timeout = duration(timeout_ms, default);
            Ok(())
        })
    }
}

/// Sets the zone of the silo or client. NULL, the default, means no zone.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_zone(
    config: *mut quark_config_t,
    zone: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "zone", |config| {
            config.settings.zone = pointer::optional_text(zone, "zone")?.map(str::to_owned);
            Ok(())
        })
    }
}

/// Sets a label that is visible to other silos and clients. A NULL `value` removes it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_label(
    config: *mut quark_config_t,
    key: *const c_char,
    value: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        apply_setting_for(config, "label", key, |config| {
            let (key, value) = (pointer::text(key, "key")?, pointer::optional_text(value, "value")?);
            match value {
                Some(value) => config.settings.labels.insert(key.to_owned(), value.to_owned()),
                None => config.settings.labels.remove(key),
            };
            Ok(())
        })
    }
}

/// Sets the maximum number of requests per handler, queued and running. Further requests get
/// `QUARK_OVERLOADED`. Default 65,536.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_inbox_capacity(
    config: *mut quark_config_t,
    requests: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "inbox_capacity", |config| {
            config.settings.inbox_capacity = requests;
            Ok(())
        })
    }
}

/// Sets the maximum total payload size of the requests of one handler, in bytes. Further requests get
/// `QUARK_OVERLOADED`; a single request is always accepted. Default 256 MiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_inbox_bytes(
    config: *mut quark_config_t,
    bytes: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "inbox_bytes", |config| {
            config.settings.inbox_bytes = bytes;
            Ok(())
        })
    }
}

/// Sets how many requests may be queued for one silo; each KiB of payload counts as another request. Beyond
/// that, callers wait until their deadline. Default 16,384; large requests have a separate queue of the same
/// size.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_outbox_capacity(
    config: *mut quark_config_t,
    requests: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "outbox_capacity", |config| {
            config.settings.transport.outbox_capacity = requests;
            Ok(())
        })
    }
}

/// Sets how many calls of this silo or client may be in progress. Beyond that, callers wait until their
/// deadline. Default 262,144.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_pending(
    config: *mut quark_config_t,
    calls: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_pending", |config| {
            config.settings.transport.max_pending = calls;
            Ok(())
        })
    }
}

/// Sets how many bytes of answers may be queued for one peer. While there are more, its requests get
/// `QUARK_OVERLOADED`. Default 64 MiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_answer_capacity(
    config: *mut quark_config_t,
    bytes: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "answer_capacity", |config| {
            config.settings.transport.answer_capacity = bytes;
            Ok(())
        })
    }
}
