//! Settings of an actor type for keys, messages, jobs and collections.

use std::ffi::c_char;
use std::time::Duration;

use quark_actors::host::check_collection_name;
use quark_actors::messages::{OperationOptions, Parameter};
use quark_core::Error;

use crate::actors::step_plans::retry_policy;
use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::settings::config::quark_config_t;
use crate::settings::config_actors::{describe, set, set_value, time};

/// Each running job has a thread.
const MAX_JOBS: u32 = 1024;

/// Describes a method like `quark_config_set_actor_method`, and makes it a job: long work that is started with
/// `quark_turn_enqueue` and begins again after a crash, a move or a failure. The request function gets it like an
/// interleaved method, on a thread that turns do not need. It ends with `quark_turn_reply`, or with
/// `quark_turn_finish_job` in its last turn. A silo with jobs does not start without a store.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_job(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    signature: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_job", actor_type, |actors| {
            let name = pointer::text(method_name, "method_name")?;
            describe(actors, name, pointer::text(signature, "signature")?);
            actors.operations.jobs.push(name.into());
            Ok(())
        })
    }
}

/// Sets how many jobs of the type a silo runs at once: 1 to 1,024, default 100.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_max_jobs(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    max_jobs: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_max_jobs", actor_type, |actors| {
            if max_jobs == 0 || max_jobs > MAX_JOBS {
                return Err(Error::invalid("max_jobs", max_jobs, "must be 1 to 1024"));
            }
            actors.operations.max_jobs = max_jobs as usize;
            Ok(())
        })
    }
}

/// Sets how long the answer to a call with a key is remembered, in milliseconds. Default 72 hours.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_keep_keys_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { set_value(config, actor_type, "keep_keys", time(time_ms)) }
}

/// Sets how long a job with a handle, a parent, a timeout or steps is remembered after its end, in milliseconds. Default 72
/// hours.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_keep_jobs_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { set_value(config, actor_type, "keep_jobs", time(time_ms)) }
}

/// Has a job cancelled if it has not ended this many milliseconds after its first run has begun. Call it after
/// `quark_config_set_actor_job`. A time of 0 is refused.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_job_timeout_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_job_timeout", actor_type, |actors| {
            let name = pointer::text(method_name, "method_name")?;
            if !actors.operations.jobs.iter().any(|job| job == name) {
                return Err(Error::invalid("method_name", name, "is no job of this type"));
            }
            if time_ms == 0 {
                return Err(Error::invalid("time_ms", 0, "must be above 0"));
            }
            actors.operations.job_timeouts.insert(name.into(), Duration::from_millis(time_ms));
            Ok(())
        })
    }
}

/// Has a job held if a replay leaves its stored steps, which is the default; see `quark_step_set_if_past`. Call it after
/// `quark_config_set_actor_job`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_job_strict(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_job_strict", actor_type, |actors| {
            set_strict(&mut actors.operations, pointer::text(method_name, "method_name")?, true)
        })
    }
}

/// Lets a replay of a job run new steps wherever it meets them. That is for a job that names its steps by data that change. Call it after
/// `quark_config_set_actor_job`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_job_lenient(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_job_lenient", actor_type, |actors| {
            set_strict(&mut actors.operations, pointer::text(method_name, "method_name")?, false)
        })
    }
}

fn set_strict(operations: &mut OperationOptions, name: &str, is_strict: bool) -> quark_core::Result<()> {
    if !operations.jobs.iter().any(|job| job == name) {
        return Err(Error::invalid("method_name", name, "is no job of this type"));
    }
    operations.lenient_jobs.retain(|job| job != name);
    operations.lenient_jobs.extend((!is_strict).then(|| name.into()));
    Ok(())
}

/// Sets how long after its first failure a message or job that still fails is set aside, in milliseconds. Default 24
/// hours.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_give_up_after_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { set_value(config, actor_type, "give_up_after", time(time_ms)) }
}

/// Sets how the messages, jobs and reminders of the type are repeated after a failure. One is given up when its method
/// has failed `attempts` times, or fails `give_up_after_ms` after its first failure. The pauses double from the first
/// to the longest, and are by chance up to a fifth shorter. Each 0 stands for the default: any number of attempts, the
/// time of `quark_config_set_actor_give_up_after_ms`, 1 s and 1 min. The first pause must not be above the longest.
/// See also `quark_turn_retry_later` and `quark_turn_give_up_on_failure`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_retry_policy(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    attempts: u32,
    give_up_after_ms: u64,
    first_pause_ms: u64,
    longest_pause_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        set(config, "actor_retry_policy", actor_type, |actors| {
            actors.operations.retry_policy =
                retry_policy(attempts, give_up_after_ms, first_pause_ms, longest_pause_ms)?;
            Ok(())
        })
    }
}

/// Describes the next parameter of a method whose arguments are JSON. A repeated call with a key may then spell the
/// same arguments in another way: by `name`, without those that equal their `default_value` (JSON), and with all lists
/// within it in another order if the parameter `has_sets`; see `quark_config_set_actor_unordered` for a parameter that
/// also has other lists. `name` and `default_value` may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_parameter(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    name: *const c_char,
    default_value: *const c_char,
    has_sets: bool,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_parameter", actor_type, |actors| {
            let method = pointer::text(method_name, "method_name")?;
            let name = pointer::optional_text(name, "name")?.unwrap_or_default().into();
            let default = pointer::optional_text(default_value, "default_value")?.map(String::from);
            let (parameter, methods) =
                (Parameter { name, default, has_sets }, &mut actors.operations.parameters);
            match methods.iter_mut().find(|(known, _)| known == method) {
                Some((_, parameters)) => parameters.push(parameter),
                None => methods.push((method.into(), vec![parameter])),
            }
            Ok(())
        })
    }
}

/// Says that a list in the JSON arguments of a method is a set, whose order means nothing to a key. `place` is a JSON
/// Pointer that begins with the position of the parameter, such as `/0/tags`. A step that is only an asterisk stands for
/// all members or items. Within a parameter that has such places, the order of all other lists counts.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_unordered(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    place: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_unordered", actor_type, |actors| {
            let (method, place) =
                (pointer::text(method_name, "method_name")?, pointer::text(place, "place")?);
            let steps = place
                .strip_prefix('/')
                .filter(|steps| steps.split('/').next().is_some_and(|first| first.parse::<usize>().is_ok()));
            let steps = steps
                .ok_or_else(|| Error::invalid("place", place, "must begin with a position, as /0 does"))?;
            let steps = steps.split('/').map(|step| step.replace("~1", "/").replace("~0", "~"));
            actors.operations.sets.entry(method.into()).or_default().add(steps);
            Ok(())
        })
    }
}

/// Says that the actors of a type have this log. This is optional. Then a silo without a store for logs does not
/// start, and followers of other names than those that were given are refused.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_log(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { add_collection(config, "actor_log", actor_type, name, true) }
}

/// The same as `quark_config_set_actor_log`, for a map.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_map(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { add_collection(config, "actor_map", actor_type, name, false) }
}

/// # Safety
/// As quark.h requires.
unsafe fn add_collection(
    config: *mut quark_config_t,
    setting: &str,
    actor_type: *const c_char,
    name: *const c_char,
    is_log: bool,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        // Each name keeps its own error.
        let setting = format!("{setting} {:?}", pointer::optional_text(name, "name").ok().flatten());
        set(config, &setting, actor_type, |actors| {
            let name = pointer::text(name, "name")?;
            check_collection_name(name)?;
            actors.operations.has_collections = true;
            let logs = actors.operations.logs.get_or_insert_default();
            if is_log && !name.starts_with('_') {
                logs.push(name.into());
            }
            Ok(())
        })
    }
}
