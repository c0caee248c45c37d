//! Settings for joining a cluster: the membership URL, its timing, and the silo's weight, zone and labels.

use std::ffi::c_char;

use quark_core::MembershipConfig;

use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::settings::config::{apply_setting, apply_setting_for, duration, quark_config_t};

/// Sets how silos find each other. Required for everything but a transport. One of:
///
/// - `redis://[user:password@]host[:port][/db]`, also `rediss`, `redis+sentinel` and `redis+cluster`; see docs/operating/redis.md
/// - `gossip://bind-host:port?seed=host:port&seed=...`
/// - `postgresql://user:password@host:port/database`: see docs/operating/postgres.md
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

/// Sets the cluster's name: 1 to 64 of the characters `A-Z a-z 0-9 ._-`. Default `QUARK_CLUSTER`, or `quark`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_cluster(
    config: *mut quark_config_t,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "cluster", |config| {
            config.settings.set_cluster(pointer::text(name, "cluster")?);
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
/// 100,000, default 1. The start does not wait for them; until it has seen enough, the silo is `QUARK_HEALTH_DEGRADED`
/// and reports how many it has seen.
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

/// Sets how long the silo's row in Redis lasts without a heartbeat, in milliseconds. Default 30,000.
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
