//! Steps and waits that are yet to be taken, and their options.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use quark_actors::host::{IfPast, StepKind, StepPlan};
use quark_actors::messages::{Letter, Retry};
use quark_actors::steps::Limit;
use quark_core::{Error, Result};

use crate::actors::actor_callback_types::quark_turn_fn;
use crate::actors::messages::{quark_letter_t, read};
use crate::actors::start_options::quark_start_options_t;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::status::quark_status_t;
use crate::base::{boundary, pointer};
use crate::callbacks::callback_types::UserDataPointer;

/// Any work. The function runs again only after a failure, a crash, or a suspension within it. Its turn is like that of
/// the job: it reads, asks for turns, and takes inner steps.
pub const QUARK_STEP_FUNCTION: i32 = 1;

/// A turn as from `quark_turn_ask`, whose commit also stores its reply. So it takes effect once.
pub const QUARK_STEP_TURN: i32 = 2;

/// Like `QUARK_STEP_FUNCTION`, for a function that makes one call, with `quark_turn_operation_id` as its key. The step
/// fails once that key may be forgotten. `quark_step_new_call` needs no function.
pub const QUARK_STEP_CALL: i32 = 3;

/// A wait for a condition. The function looks at `quark_turn_state`, at first and after changes. An empty reply means
/// "not yet"; any other is stored as the result. If it ends its turn with an error, the job gets that, and nothing is
/// stored, except after `quark_turn_give_up_on_failure`.
pub const QUARK_STEP_UNTIL: i32 = 4;

/// A new step or wait in the past stores an empty result. In a group, with a callback or on another thread, that is an error.
pub const QUARK_IF_PAST_SKIP: i32 = 1;

/// It runs.
pub const QUARK_IF_PAST_RUN: i32 = 2;

/// A step or a wait of a job, for `quark_turn_step`, which frees it. That also reports the invalid arguments of the
/// functions that have made and changed it. Only one thread may use it at a time.
pub struct quark_step_t(pub(crate) Result<(StepPlan, Action)>, pub(crate) Option<Undo>);

/// Writes the letter that undoes a step with this result. It may run on any thread, and must not block. What the letter
/// points to is copied right after its return. Returns false if there is none, which fails the step. If it has set
/// nothing but `method_name`, that string is the reason.
pub type quark_undo_fn = Option<
    unsafe extern "C" fn(
        user_data: *mut c_void,
        result: quark_bytes_view_t,
        undo: *mut quark_letter_t,
    ) -> bool,
>;

/// Returns true if the program can read the value of a signal. It may run on any thread, and must not block.
pub type quark_fits_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, value: quark_bytes_view_t) -> bool>;

/// Returns the undo for a result.
/// cbindgen:ignore
pub(crate) type Undo = Arc<dyn Fn(&[u8]) -> Result<Letter> + Send + Sync>;

/// What an attempt does.
pub(crate) enum Action {
    None,
    Function(unsafe extern "C" fn(*mut c_void, *mut crate::actors::turn::quark_turn_t), UserDataPointer),
    /// The type, the id, the method and the arguments.
    Call(String, String, String, Bytes),
    /// A wait checks the value of its signal.
    Check(unsafe extern "C" fn(*mut c_void, quark_bytes_view_t) -> bool, UserDataPointer),
}

/// # Safety
/// `name` is NULL or a string.
unsafe fn new(name: *const c_char, what: impl FnOnce() -> Result<(StepKind, Action)>) -> *mut quark_step_t {
    boundary::value_or(ptr::null_mut(), || {
        // SAFETY: required of the caller.
        let planned = unsafe { pointer::text(name, "name") }.and_then(|name| {
            let (kind, action) = what()?;
            let mut plan = StepPlan::new(name, kind);
            if let Action::Call(actor_type, actor_id, method, arguments) = &action {
                plan.arguments =
                    [format!("{actor_type}\n{actor_id}\n{method}\n").as_bytes(), arguments].concat().into();
            }
            Ok((plan, action))
        });
        Box::into_raw(Box::new(quark_step_t(planned, None)))
    })
}

/// Changes a step, which keeps its first error.
///
/// # Safety
/// `step` is NULL or a live step.
unsafe fn set(step: *mut quark_step_t, change: impl FnOnce(&mut StepPlan) -> Result<()>) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: required of the caller.
        let quark_step_t(planned, _) = unsafe { pointer::borrow_mut(step, "step") }?;
        let (plan, _) = planned.as_mut().map_err(|error| error.clone())?;
        change(plan).inspect_err(|error| *planned = Err(error.clone()))
    })
}

/// Describes a step or a wait of a `QUARK_STEP_...` kind. Its `name` is unique in the job, or in its outer step: 1 to
/// 1,024 bytes without control characters. For each attempt, `function` gets `user_data` and a turn, which it ends like
/// any other, now or later. A reply is stored as the result, and a refusal as the error; a failure is repeated.
/// Other languages read a result in the encoding of the actor's type, and as JSON if that is `raw`. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new(
    name: *const c_char,
    kind: i32,
    function: quark_turn_fn,
    user_data: *mut c_void,
) -> *mut quark_step_t {
    let what = || {
        let kind = match kind {
            QUARK_STEP_FUNCTION => StepKind::Function,
            QUARK_STEP_TURN => StepKind::Turn,
            QUARK_STEP_CALL => StepKind::Call,
            QUARK_STEP_UNTIL => StepKind::Until(None),
            _ => return Err(Error::invalid("kind", kind, "must be a QUARK_STEP_... constant")),
        };
        let function = function.ok_or_else(|| pointer::null_error("function"))?;
        Ok((kind, Action::Function(function, UserDataPointer(user_data))))
    };
    // SAFETY: quark.h requires NULL or a string.
    unsafe { new(name, what) }
}

/// Describes a step that calls the method of a letter, with the id of the step as the key. So it takes effect once. The
/// reply is its result. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_call(
    name: *const c_char,
    letter: *const quark_letter_t,
) -> *mut quark_step_t {
    // SAFETY: quark.h requires NULL or a string, and NULL or a valid letter.
    unsafe {
        new(name, || {
            let letter = pointer::borrow(letter, "letter")?;
            let call = Action::Call(
                pointer::text(letter.actor_type, "actor_type")?.into(),
                pointer::text(letter.actor_id, "actor_id")?.into(),
                pointer::text(letter.method_name, "method_name")?.into(),
                letter.arguments.copy("arguments")?,
            );
            Ok((StepKind::Call, call))
        })
    }
}

/// Describes a step that starts the job of a letter as a child, once, and waits for it. Its reply is the result. A child
/// that fails or is cancelled is a step that was given up. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_child(
    name: *const c_char,
    letter: *const quark_letter_t,
) -> *mut quark_step_t {
    // SAFETY: quark.h requires NULL or a string, and NULL or a valid letter. The step is new.
    unsafe {
        let step = new(name, || Ok((StepKind::Child, Action::None)));
        set(step, |plan| read(letter, ptr::null(), None).map(|letter| plan.child = Some(letter)));
        step
    }
}

/// Describes a wait for this many milliseconds, which count from the first run that comes to it. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_sleep(name: *const c_char, time_ms: u64) -> *mut quark_step_t {
    // SAFETY: quark.h requires NULL or a string.
    unsafe { new(name, || Ok((StepKind::Sleep(Duration::from_millis(time_ms)), Action::None))) }
}

/// Describes a wait until a time on the store's clock, in Unix milliseconds. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_sleep_until(name: *const c_char, due_ms: i64) -> *mut quark_step_t {
    let due = || UNIX_EPOCH + Duration::from_millis(due_ms.try_into().unwrap_or(0));
    // SAFETY: quark.h requires NULL or a string.
    unsafe { new(name, || Ok((StepKind::SleepUntil(due()), Action::None))) }
}

/// Describes a wait that takes the oldest signal with this name that no other wait has taken; see `quark_jobs_signal`. Its
/// result is the value in JSON. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_signal(name: *const c_char) -> *mut quark_step_t {
    // SAFETY: quark.h requires NULL or a string.
    unsafe { new(name, || Ok((StepKind::Signal(None), Action::None))) }
}

/// The same with a check of the value. A signal that `fits` rejects stays unread, and holds the job until one comes
/// that fits. Never NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_new_checked_signal(
    name: *const c_char,
    fits: quark_fits_fn,
    user_data: *mut c_void,
) -> *mut quark_step_t {
    let what = || {
        let fits = fits.ok_or_else(|| pointer::null_error("fits"))?;
        Ok((StepKind::Signal(None), Action::Check(fits, UserDataPointer(user_data))))
    };
    // SAFETY: quark.h requires NULL or a string.
    unsafe { new(name, what) }
}

/// Has a wait take a signal with the name `signal` in place of its own, as in a loop.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for any other step.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_signal(
    step: *mut quark_step_t,
    signal: *const c_char,
) -> quark_status_t {
    let change = |plan: &mut StepPlan| {
        // SAFETY: quark.h requires NULL or a string.
        let signal = unsafe { pointer::text(signal, "signal") }?;
        if !matches!(plan.kind, StepKind::Signal(_)) {
            return Err(Error::invalid("step", &plan.name, "is no wait for a signal"));
        }
        plan.signal = Some(signal.to_owned());
        Ok(())
    };
    // SAFETY: quark.h requires NULL or a live step.
    unsafe { set(step, change) }
}

/// Sets the policy of this step, or of its child. `quark_config_set_actor_retry_policy` describes the arguments. Each 0 is
/// inherited from the policy of the task or the actor's type, which for a child is its own.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_retry_policy(
    step: *mut quark_step_t,
    attempts: u32,
    give_up_after_ms: u64,
    first_pause_ms: u64,
    longest_pause_ms: u64,
) -> quark_status_t {
    let change = |plan: &mut StepPlan| {
        check_is_no_wait(plan, "retry policy")?;
        plan.retry = Some(retry_policy(attempts, give_up_after_ms, first_pause_ms, longest_pause_ms)?);
        Ok(())
    };
    // SAFETY: quark.h requires NULL or a live step.
    unsafe { set(step, change) }
}

/// Limits each attempt of a function or a call; such a step contains no other. A function cannot be interrupted: it
/// sees `quark_turn_is_cancelled`, and its attempt has failed when it ends. For `QUARK_STEP_UNTIL` and a signal, this limits
/// the whole wait, whose result is then empty; there 0 means that it looks once. A child has it as its own timeout.
/// Other steps with a time of 0 are refused when they are run.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a sleep, and for a turn, which has the `turn_timeout` of its type.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_timeout_ms(
    step: *mut quark_step_t,
    timeout_ms: u64,
) -> quark_status_t {
    let change = |plan: &mut StepPlan| {
        let limit = Some(Duration::from_millis(timeout_ms));
        match &mut plan.kind {
            StepKind::Function | StepKind::Call | StepKind::Child => plan.timeout = limit,
            StepKind::Until(timeout) | StepKind::Signal(timeout) => *timeout = limit,
            _ => {
                return Err(Error::invalid("step", &plan.name, "is a turn or a sleep, which has no timeout"));
            }
        }
        Ok(())
    };
    // SAFETY: quark.h requires NULL or a live step.
    unsafe { set(step, change) }
}

/// Says what a step or a wait does if it is new, and the job has not yet come to the newest one that it has stored: a
/// `QUARK_IF_PAST_...` constant. Without it, such a step holds its job; see docs/workflows/changing.md.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_if_past(step: *mut quark_step_t, choice: i32) -> quark_status_t {
    let change = |plan: &mut StepPlan| {
        plan.if_past = Some(read_if_past("choice", choice)?);
        Ok(())
    };
    // SAFETY: quark.h requires NULL or a live step.
    unsafe { set(step, change) }
}

pub(super) fn read_if_past(argument: &str, choice: i32) -> Result<IfPast> {
    match choice {
        QUARK_IF_PAST_SKIP => Ok(IfPast::Skip),
        QUARK_IF_PAST_RUN => Ok(IfPast::Run),
        _ => Err(Error::invalid(argument, choice, "must be a QUARK_IF_PAST_... constant")),
    }
}

fn check_is_no_wait(plan: &StepPlan, option: &str) -> Result<()> {
    match plan.kind {
        StepKind::Function | StepKind::Turn | StepKind::Call | StepKind::Child => Ok(()),
        _ => Err(Error::invalid("step", &plan.name, &format!("is a wait, which has no {option}"))),
    }
}

/// # Safety
/// `step` is NULL or a live step.
unsafe fn set_undo(step: *mut quark_step_t, undo: impl FnOnce() -> Result<Undo>) -> quark_status_t {
    let mut given = None;
    // SAFETY: required of the caller.
    unsafe {
        let status = set(step, |plan| {
            check_is_no_wait(plan, "undo")?;
            (given, plan.has_undo) = (Some(undo()?), true);
            Ok(())
        });
        step.as_mut().into_iter().for_each(|step| step.1 = given.take());
        status
    }
}

/// Stores a message with the step's result, which the job sends if it ends without success. Such a step contains no other.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_undo(
    step: *mut quark_step_t,
    letter: *const quark_letter_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or a valid letter.
    unsafe {
        set_undo(step, || {
            read(letter, ptr::null(), None).map(|letter| Arc::new(move |_: &[u8]| Ok(letter.clone())) as Undo)
        })
    }
}

/// The same for a letter that depends on the result.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_undo_function(
    step: *mut quark_step_t,
    function: quark_undo_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    let undo = || -> Result<Undo> {
        let (function, user_data) =
            (function.ok_or_else(|| pointer::null_error("function"))?, user_data.expose_provenance());
        Ok(Arc::new(move |result| {
            let (actor_type, actor_id, method_name) = (ptr::null(), ptr::null(), ptr::null());
            let mut letter =
                quark_letter_t { actor_type, actor_id, method_name, arguments: quark_bytes_view_t::of(&[]) };
            // SAFETY: quark.h requires a function that may be called with this data, and that leaves a valid letter.
            match unsafe {
                function(
                    ptr::with_exposed_provenance_mut(user_data),
                    quark_bytes_view_t::of(result),
                    &raw mut letter,
                )
            } {
                // SAFETY: as above.
                true => unsafe { read(&raw const letter, ptr::null(), None) },
                false => {
                    let reason = if letter.actor_type.is_null() { letter.method_name } else { ptr::null() };
                    // SAFETY: as above.
                    let reason = unsafe { pointer::optional_text(reason, "method_name") }?;
                    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
                    Err(format!("the undo of the step could not be written{reason}").into())
                }
            }
        }))
    };
    // SAFETY: quark.h requires NULL or a live step.
    unsafe { set_undo(step, undo) }
}

/// Has each attempt wait for a place of the limit with this name, across the cluster: `at_once` attempts run, and `rate`
/// begin within any `per_ms`. A number of 0 stands for no such bound; with a rate, a `per_ms` of 0 is refused.
/// `key` may be NULL; each key has the whole numbers for itself.
/// Such a step contains no other.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_limit(
    step: *mut quark_step_t,
    name: *const c_char,
    key: *const c_char,
    at_once: u32,
    rate: u32,
    per_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or strings.
    unsafe {
        set(step, |plan| {
            plan.limit = None;
            Ok(())
        });
        quark_step_add_limit(step, name, key, at_once, rate, per_ms, 1)
    }
}

/// The same beside the limits that the step has. An attempt counts `cost` times towards the rate, such as once for each
/// token. The keys of a name may have different numbers; the newest that a step has brought count.
/// With a rate, a `per_ms` of 0 is refused.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a wait, and for a cost above the rate.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_add_limit(
    step: *mut quark_step_t,
    name: *const c_char,
    key: *const c_char,
    at_once: u32,
    rate: u32,
    per_ms: u64,
    cost: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or strings.
    unsafe {
        set(step, |plan| {
            check_is_no_wait(plan, "limit")?;
            let mut limit = Limit::new(pointer::text(name, "name")?)
                .key(pointer::optional_text(key, "key")?.unwrap_or_default())
                .cost(cost);
            if at_once > 0 || rate == 0 {
                limit = limit.at_once(at_once);
            }
            if rate > 0 {
                limit = limit.rate(rate, Duration::from_millis(per_ms));
            }
            let limit = plan.limit.take().into_iter().fold(limit, Limit::also);
            limit.check().map(|()| plan.limit = Some(limit))
        })
    }
}

/// Gives a step `__FILE__` and `__LINE__`, for the warning about a job that waits after a turn outside of steps.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_place(
    step: *mut quark_step_t,
    file: *const c_char,
    line: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or a string.
    unsafe { set(step, |plan| pointer::text(file, "file").map(|file| plan.place = format!("{file}:{line}"))) }
}

/// Says what the step works on, in any form. Only `quark_test_network_new_restarting_jobs` compares that between runs.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_arguments(
    step: *mut quark_step_t,
    arguments: quark_bytes_view_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and a valid view.
    unsafe { set(step, |plan| arguments.copy("arguments").map(|arguments| plan.arguments = arguments)) }
}

/// Frees a step that was not passed to `quark_turn_step`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_free(step: *mut quark_step_t) {
    // SAFETY: quark.h requires NULL or a step that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(step) }));
}

/// Converts and checks a policy, which inherits each value that is 0.
pub(crate) fn retry_policy(
    attempts: u32,
    give_up_after_ms: u64,
    first_pause_ms: u64,
    longest_pause_ms: u64,
) -> Result<Retry> {
    let given = |ms| (ms > 0).then(|| Duration::from_millis(ms));
    let named = |error: Error| {
        Error::new(error.kind(), format!("first_pause_ms={first_pause_ms}: {}", error.message()))
    };
    let mut policy = Retry::new().some_pauses(given(first_pause_ms), given(longest_pause_ms));
    if attempts > 0 {
        policy = policy.attempts(attempts);
    }
    if give_up_after_ms > 0 {
        policy = policy.give_up_after(Duration::from_millis(give_up_after_ms));
    }
    policy.check().map_err(named)?;
    Ok(policy)
}

/// Has a step from `quark_step_new_child` start its child with these options.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for any other step.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_child_options(
    step: *mut quark_step_t,
    options: *const quark_start_options_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or live options.
    unsafe {
        set(step, |plan| {
            let no_child =
                || Error::invalid("step", &plan.name, "is no child, so it takes no options of a start");
            let child = plan.child.clone().ok_or_else(no_child)?;
            plan.child = Some(child.options(&quark_start_options_t::read(options)?));
            Ok(())
        })
    }
}

/// Has the undo that was set for a step start with these options. It must be a job or a task, and cannot expire.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, also for a step without an undo.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_step_set_undo_options(
    step: *mut quark_step_t,
    options: *const quark_start_options_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live step, and NULL or live options.
    unsafe {
        let undo = step.as_ref().and_then(|step| step.1.clone());
        set_undo(step, || {
            let no_undo =
                || Error::invalid("step", "without an undo", "set its undo before the options of that");
            let (undo, options) = (undo.ok_or_else(no_undo)?, quark_start_options_t::read(options)?);
            Ok(Arc::new(move |result| Ok(undo(result)?.options(&options))))
        })
    }
}
