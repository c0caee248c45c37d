//! Settings that limit calls: the default timeout, the payload size and the capacities of queues.

use quark_core::TransportConfig;

use crate::base::status::quark_status_t;
use crate::settings::config::{apply_setting, duration, quark_config_t};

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
/// `QUARK_OVERLOADED`; a handler without requests accepts one of any size. Default 256 MiB.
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

/// Sets how many bytes of answers may be queued for one peer. While the limit is exceeded, that peer's
/// requests get `QUARK_OVERLOADED`. Default 64 MiB.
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
