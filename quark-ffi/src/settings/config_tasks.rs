//! Settings for tasks written in C.

use std::ffi::{c_char, c_void};
use std::time::Duration;

use quark_actors::host::{TaskSettings, TaskSlots};
use quark_actors::tasks::IfInterrupted;
use quark_core::{Error, Result};

use crate::actors::actor_callback_types::quark_turn_fn;
use crate::actors::step_plans::retry_policy;
use crate::actors::tasks::TaskFunction;
use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::callbacks::callback_types::quark_finalizer_fn;
use crate::callbacks::callbacks_and_finalizers::UserData;
use crate::settings::config::{apply_setting, apply_setting_for, quark_config_t};

/// A job whose code was cut off runs again. This is the default.
pub const QUARK_IF_INTERRUPTED_REPEAT: i32 = 1;

/// A job whose code was cut off fails, and runs again only if somebody retries it.
pub const QUARK_IF_INTERRUPTED_FAIL: i32 = 2;

/// Adds a task: a function that runs the jobs which any program starts under this name, as with `quark_jobs_start` and
/// `QUARK_TASK`. The silo claims them while it has a free slot, and does not start without a store.
///
/// `function` gets `user_data` and the job's turn, possibly on several threads at once. It reads a JSON array with
/// `quark_turn_arguments`, or an object such as `{"": ["Ann"], "width": 4}` if the start had keywords. It may take steps,
/// and ends the turn as a job does: its reply is the result, and fails the job unless it is JSON or empty. Bytes are
/// Base64 strings there. It ends with `quark_turn_reject` if the arguments do not fit. `finalizer` is called with
/// `user_data` after the last run has returned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task(
    config: *mut quark_config_t,
    name: *const c_char,
    function: quark_turn_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a function that may be called with this data.
    unsafe {
        apply_setting_for(config, "task", name, |config| {
            let name = pointer::text(name, "name")?;
            let settings = TaskSettings::new(name)?;
            function.ok_or_else(|| pointer::null_error("function"))?;
            if config.tasks.contains_key(name) {
                return Err(Error::invalid("name", name, "the task was given twice"));
            }
            config.tasks.insert(name.to_owned(), TaskFunction::new(settings, function, data));
            Ok(())
        })
    }
}

/// Sets how many jobs of all its tasks the silo runs at once: 1 to 4,096, default 8. Each has a thread, unless the config
/// has a loop.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_tasks(
    config: *mut quark_config_t,
    count: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_tasks", |config| {
            TaskSlots::check(count)?;
            config.max_tasks = count;
            Ok(())
        })
    }
}

/// Has the silo take only the jobs of these queues, whose names are separated by commas: `"gpu,default"`. By default it takes those of
/// all queues. A job is in the queue that its start names, or else in that of its task.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_queues(
    config: *mut quark_config_t,
    queues: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "queues", |config| {
            config.queues = TaskSettings::queues_in("queues", pointer::text(queues, "queues")?)?;
            Ok(())
        })
    }
}

/// Changes a setting of a task.
///
/// # Safety
/// `config` is NULL or a live config that is not used by anything else meanwhile, `name` NULL or a string.
unsafe fn set(
    config: *mut quark_config_t,
    setting: &str,
    name: *const c_char,
    change: impl FnOnce(&mut TaskSettings) -> Result<()>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        apply_setting_for(config, setting, name, |config| {
            let name = pointer::text(name, "name")?;
            let unknown = || Error::invalid("name", name, "call quark_config_set_task for this task first");
            change(config.tasks.get_mut(name).ok_or_else(unknown)?.settings_mut())
        })
    }
}

fn time(time_ms: u64) -> Result<Duration> {
    TaskSettings::check_time("time_ms", Duration::from_millis(time_ms))
}

/// Calls a setter that checks its time itself, and names the argument in its error.
fn with_time(time_ms: u64, set: impl FnOnce(Duration) -> Result<()>) -> Result<()> {
    set(Duration::from_millis(time_ms)).map_err(|error| Error::invalid("time_ms", time_ms, error.message()))
}

/// Sets the queue of the task's jobs whose start names none. Default `default`. See `quark_config_set_queues`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_queue(
    config: *mut quark_config_t,
    name: *const c_char,
    queue: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe { set(config, "task_queue", name, |task| task.set_queue(pointer::text(queue, "queue")?)) }
}

/// Sets the policy of a task. The numbers are those of `quark_config_set_actor_retry_policy`, but each 0 stands for the
/// default of tasks: five attempts, with pauses from 10 s to 10 min. `give_up_after_ms` without `attempts` lifts the limit
/// of attempts, and so does `UINT32_MAX`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_retry_policy(
    config: *mut quark_config_t,
    name: *const c_char,
    attempts: u32,
    give_up_after_ms: u64,
    first_pause_ms: u64,
    longest_pause_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        set(config, "task_retry_policy", name, |task| {
            task.set_retry_policy(retry_policy(attempts, give_up_after_ms, first_pause_ms, longest_pause_ms)?)
        })
    }
}

/// Has a job of the task cancelled if it has not ended this many milliseconds after its first run has begun. The function
/// is not interrupted; see `quark_turn_is_cancelled`. A time of 0 is refused.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_timeout_ms(
    config: *mut quark_config_t,
    name: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set(config, "task_timeout", name, |task| task.set_timeout(time(time_ms)?)) }
}

/// Limits each run of the task, without its durable waits, in milliseconds above 0. `quark_turn_is_cancelled` is then true, and
/// the retry policy applies once the function has ended or is given up.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_attempt_timeout_ms(
    config: *mut quark_config_t,
    name: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    let change = |task: &mut TaskSettings| with_time(time_ms, |time| task.attempt_policy().set_timeout(time));
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set(config, "task_attempt_timeout", name, change) }
}

/// Sets the milliseconds from telling the task or one of its steps to stop until its thread is given up, which frees its slot.
/// Default five minutes. A grace that is set also prolongs `quark_silo_stop` while the task runs.
/// A time of 0 is not the default: it gives the thread up at once.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_grace_ms(
    config: *mut quark_config_t,
    name: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    let change = |task: &mut TaskSettings| with_time(time_ms, |time| task.attempt_policy().set_grace(time));
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set(config, "task_grace", name, change) }
}

/// Says whether a job runs again after a crash, a stop or the timeout of its attempt has cut its code off: a
/// `QUARK_IF_INTERRUPTED_...` constant.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_if_interrupted(
    config: *mut quark_config_t,
    name: *const c_char,
    choice: i32,
) -> quark_status_t {
    let change = |task: &mut TaskSettings| {
        task.attempt_policy().set_if_interrupted(match choice {
            QUARK_IF_INTERRUPTED_REPEAT => IfInterrupted::Repeat,
            QUARK_IF_INTERRUPTED_FAIL => IfInterrupted::Fail,
            _ => {
                return Err(Error::invalid("choice", choice, "must be a QUARK_IF_INTERRUPTED_... constant"));
            }
        });
        Ok(())
    };
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set(config, "task_if_interrupted", name, change) }
}

/// Sets how long a job of the task is remembered after its end, in milliseconds above 0. Default 72 hours. One that has
/// failed or timed out stays until it is retried or dismissed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_keep_jobs_ms(
    config: *mut quark_config_t,
    name: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set(config, "task_keep_jobs", name, |task| task.set_keep_jobs(time(time_ms)?)) }
}

/// Has a job of the task held if a replay leaves its stored steps, which is the default; see `quark_step_set_if_past`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_strict(
    config: *mut quark_config_t,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        set(config, "task_strict", name, |task| {
            task.set_strict(true);
            Ok(())
        })
    }
}

/// Lets a replay of the task run new steps wherever it meets them. That is for a task that names its steps by data that change.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_lenient(
    config: *mut quark_config_t,
    name: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        set(config, "task_lenient", name, |task| {
            task.set_strict(false);
            Ok(())
        })
    }
}

/// Names the task, in any language, that is started with the arguments `["job id", "error"]` when a job of this one fails, is
/// refused or times out.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_task_on_failure(
    config: *mut quark_config_t,
    name: *const c_char,
    on_failure: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "task_on_failure", name, |task| {
            task.set_on_failure(pointer::text(on_failure, "on_failure")?)
        })
    }
}
