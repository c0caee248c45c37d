//! Simulated networks, for tests of programs.

use std::ffi::c_char;
use std::time::{Duration, UNIX_EPOCH};

use quark_actors::Clock;
use quark_actors::host::SimulatedNetwork;
use quark_core::{Error, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};

/// A network between silos and clients of this process, for tests. Silos and clients use it if they start after it was
/// created and have the membership `memory://NAME`, where NAME is the network's name. Tests can partition it, delay
/// messages and advance its clock. `quark_silo_free` without a stop kills a silo. Thread-safe until
/// `quark_test_network_free`.
pub struct quark_test_network_t {
    name: String,
    simulated: SimulatedNetwork,
}

/// Creates a network. `patience_ms` is how long a silo waits for an unresponsive peer before giving up (0:
/// 1,000).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_new(
    name: *const c_char,
    patience_ms: u64,
    network: *mut *mut quark_test_network_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a string, and NULL or writable pointers.
    unsafe { create(name, patience_ms, Clock::for_tests, network, error) }
}

/// The same as `quark_test_network_new`, and each job with steps begins again after each entry of its journal.
/// `quark_silo_settle` fails if a later run leaves out a stored step, or gives one other arguments.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_new_restarting_jobs(
    name: *const c_char,
    patience_ms: u64,
    network: *mut *mut quark_test_network_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a string, and NULL or writable pointers.
    unsafe { create(name, patience_ms, Clock::restarting_jobs, network, error) }
}

/// # Safety
/// `name` is NULL or a string, the other pointers are NULL or valid for writing.
unsafe fn create(
    name: *const c_char,
    patience_ms: u64,
    clock: fn() -> Clock,
    network: *mut *mut quark_test_network_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        boundary::status_and_error(error, || {
            let (name, network) = (pointer::text(name, "name")?, Out::new(network, "network")?);
            let patience = crate::settings::config::duration(patience_ms, Duration::from_secs(1));
            let simulated = SimulatedNetwork::with_clock(name, patience, clock());
            network.give(quark_test_network_t { name: name.to_owned(), simulated });
            Ok(())
        })
    }
}

/// Frees a network. Silos that use it keep running. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_free(network: *mut quark_test_network_t) {
    boundary::value_or((), || {
        // SAFETY: quark.h requires NULL or a network that is not used again.
        if let Some(network) = unsafe { pointer::take(network) } {
            SimulatedNetwork::remove(&network.name);
        }
    });
}

/// Runs `work` with a network and two ids of silos or clients.
///
/// # Safety
/// `network` is NULL or alive, the others are NULL or strings.
unsafe fn between(
    network: *const quark_test_network_t,
    silo_id: *const c_char,
    target: *const c_char,
    work: impl FnOnce(&SimulatedNetwork, &str, &str),
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: required of the caller.
        let (network, origin, target) = unsafe {
            (
                pointer::borrow(network, "network")?,
                pointer::text(silo_id, "silo_id")?,
                pointer::text(target, "target")?,
            )
        };
        work(&network.simulated, origin, target);
        Ok(())
    })
}

/// Drops all messages from one silo or client to another. Both stay in the cluster. Cut both ways to separate
/// them. Get a client's id with `quark_client_id`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_cut(
    network: *const quark_test_network_t,
    silo_id: *const c_char,
    target: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live network, and NULL or strings.
    unsafe { between(network, silo_id, target, |simulated, from, to| simulated.network.cut(from, to)) }
}

/// Removes all cuts.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_heal(network: *const quark_test_network_t) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live network.
        unsafe { pointer::borrow(network, "network") }?.simulated.network.heal_all();
        Ok(())
    })
}

/// Breaks the links between two silos or clients. Calls in progress between them fail with `QUARK_CONNECTION_LOST`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_reset(
    network: *const quark_test_network_t,
    silo_id: *const c_char,
    target: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live network, and NULL or strings.
    unsafe { between(network, silo_id, target, |simulated, one, other| simulated.network.reset(one, other)) }
}

/// Delays each message by `delay_ms` plus a random duration of up to `jitter_ms`. Messages of one link keep
/// their order.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_delay(
    network: *const quark_test_network_t,
    delay_ms: u64,
    jitter_ms: u64,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live network.
        let network = unsafe { pointer::borrow(network, "network") }?;
        let longest = |ms| Duration::from_millis(ms).min(quark_core::MAX_TIMEOUT);
        let least = longest(delay_ms);
        network.simulated.network.delay(least, least + longest(jitter_ms));
        Ok(())
    })
}

/// Advances the clock of the network's actors by `time_ms`: timers, reminders, idle timeouts and deferred
/// saves that become due run at their scheduled times, one after the other. Returns when the last has ended.
/// Timeouts of calls are not affected. Call it on a thread that does not run `quark_loop_run`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_advance(
    network: *const quark_test_network_t,
    time_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live network, and NULL or a writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            let clock = pointer::borrow(network, "network")?.simulated.clock.clone();
            let time = Duration::from_millis(time_ms);
            if time > Clock::MAX_ADVANCE {
                return Err(Error::invalid("time_ms", time_ms, "must be at most 100 years"));
            }
            host::run(async move {
                clock.advance(time).await;
                Ok(())
            })
        })
    }
}

/// Returns the current time on the network's clock, in Unix milliseconds; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_test_network_now_ms(network: *const quark_test_network_t) -> i64 {
    boundary::value_or(0, || {
        // SAFETY: quark.h requires NULL or a live network.
        let network = unsafe { network.as_ref() };
        let now = network.map(|network| network.simulated.clock.now().duration_since(UNIX_EPOCH));
        now.map_or(0, |now| i64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(i64::MAX))
    })
}
