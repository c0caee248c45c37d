//! Takes several steps and waits side by side, for one thread of the program that waits for all of them, or for the first.
//!
//! 1. **No function of the program runs after the return**, so functions may use the caller's stack.
//! 2. **An attempt that has ended is stored**, also if its step is no longer needed, unless its function was told so.
//! 3. **Each run of the job gets the same.** The winner of a race is stored, and of several errors the first in the list counts.

use std::ffi::c_char;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures_util::future::join_all;
use quark_actors::host::{Next, Report, StepKind, StepPlan, is_refusal};
use quark_core::{Error, ErrorKind, Result, host};
use tokio::sync::watch;

use crate::actors::step_plans::{Action, quark_step_t};
use crate::actors::turn::quark_turn_t;
use crate::actors::turn_steps::{Level, OpenStep, Waiting};
use crate::base::byte_buffers::quark_bytes_t;
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};

/// A job has no more steps.
/// cbindgen:ignore
const MAX_GROUP: usize = 100_000;

/// cbindgen:ignore
pub(super) type Plans = Vec<Option<Box<quark_step_t>>>;

/// # Safety
/// `steps` is NULL or points to `count` steps, each NULL or not used again.
pub(super) unsafe fn take_plans(steps: *const *mut quark_step_t, count: usize) -> Result<Plans> {
    if count > MAX_GROUP {
        return Err(Error::invalid("count", count, &format!("must be at most {MAX_GROUP}")));
    }
    if count > 0 && steps.is_null() {
        return Err(pointer::null_error("steps"));
    }
    // SAFETY: required of the caller.
    Ok((0..count).map(|place| unsafe { pointer::take(*steps.add(place)) }).collect())
}

pub(super) fn begin_all(level: &Level, plans: Plans) -> Result<Vec<Arc<OpenStep>>> {
    plans.into_iter().map(|plan| level.begin_beside(plan).map(Arc::new)).collect()
}

/// Takes a step to its outcome. Returns `None` if it is cancelled first.
pub(super) async fn drive(
    step: &Arc<OpenStep>,
    mut is_dropped: watch::Receiver<bool>,
) -> Option<Result<Bytes>> {
    let mut report = Report::Nothing;
    loop {
        let has_outcome = matches!(report, Report::Value(_) | Report::Refused(_));
        let mut next = step.core().next(report);
        let is_wanted = tokio::select! {
            biased;
            early = &mut next => {
                next = Box::pin(std::future::ready(early));
                true
            }
            _ = is_dropped.wait_for(|is_dropped| *is_dropped) => has_outcome || step.core().has_outcome(),
        };
        let next = if is_wanted { Some(next.await) } else { None };
        let dropped = is_dropped.clone();
        report = match next {
            Some(Ok(Next::Done(value))) => return Some(Ok(value)),
            Some(Err(error)) if error.kind() == ErrorKind::Cancelled && *is_dropped.borrow() => return None,
            Some(Err(error)) => return Some(Err(error)),
            Some(Ok(next)) if !*is_dropped.borrow() => {
                match step.attempt_beside(next, move || !*dropped.borrow()).await {
                    Ok(Report::Nothing) if *is_dropped.borrow() => {
                        step.core().cancel();
                        return None;
                    }
                    Ok(report) => report,
                    Err(error) => return Some(Err(error)),
                }
            }
            _ => {
                step.core().cancel();
                return None;
            }
        };
    }
}

async fn all(steps: Vec<Arc<OpenStep>>) -> Result<Vec<Bytes>> {
    let (has_failed, group) = (&watch::Sender::new(false), &Vec::from_iter(steps.iter().map(Arc::downgrade)));
    let outcomes = join_all(steps.into_iter().map(|step| async move {
        let outcome = drive(&step, has_failed.subscribe()).await;
        // This precedes the end of the step, or the job would be suspended for the waits of the others.
        if matches!(outcome, Some(Err(_))) && !has_failed.send_replace(true) {
            group.iter().filter_map(Weak::upgrade).for_each(|other| other.core().abandon());
        }
        outcome
    }));
    outcomes.await.into_iter().flatten().collect()
}

/// Returns the place of the step that ends first, and its outcome. The others stop waiting.
async fn race(level: Level, steps: Vec<Arc<OpenStep>>) -> Option<(usize, Result<Bytes>)> {
    let (first, never) = (OnceLock::new(), watch::Sender::new(false));
    // Several may have ended while no silo ran.
    let earliest =
        steps.iter().enumerate().filter_map(|(place, step)| Some((step.core().ended_at()?, place))).min();
    join_all(steps.into_iter().enumerate().map(|(place, step)| {
        let (first, level, never) = (&first, &level, never.subscribe());
        async move {
            let outcome = drive(&step, never).await.filter(|_| earliest.is_none_or(|(_, own)| own == place));
            if outcome.is_some_and(|outcome| first.set((place, outcome)).is_ok()) {
                level.finish();
            }
        }
    }))
    .await;
    first.into_inner()
}

/// The stored result of a race is a JSON array: the name of the winner, and its result unless that is empty.
fn beginning_of_result(name: &str) -> String {
    format!("[{}", serde_json::Value::from(name))
}

fn first(level: &Level, name: &str, plans: Plans) -> Result<(usize, Bytes)> {
    let name_of = |plan: &Option<Box<quark_step_t>>| match plan.as_deref() {
        Some(quark_step_t(planned, _)) => {
            planned.as_ref().map(|(plan, _)| beginning_of_result(&plan.name)).map_err(Clone::clone)
        }
        None => Err(pointer::null_error("step")),
    };
    let names = plans.iter().map(name_of).collect::<Result<Vec<_>>>()?;
    if names.is_empty() {
        return Err(Error::invalid("count", 0, "must be 1 or more, because a race needs a winner"));
    }
    let plan = quark_step_t(Ok((StepPlan::new(name, StepKind::Function), Action::None)), None);
    let outer = level.begin(Some(Box::new(plan)))?;
    let mut next = level.block_on(outer.core().next(Report::Nothing))?;
    if !matches!(next, Next::Done(_)) {
        let inner = level.within(&outer);
        let race = race(inner.clone(), begin_all(&inner, plans)?);
        let report = match level.block_on(async { Ok(race.await) })? {
            Some((place, Ok(value))) => {
                let value = level.nested(value);
                let comma: &[u8] = if value.is_empty() { b"" } else { b"," };
                Report::Value([names[place].as_bytes(), comma, &value, b"]"].concat().into())
            }
            Some((_, Err(error))) if is_refusal(&error) => Report::Refused(error),
            Some((_, Err(error))) => return Err(error),
            None => Report::Nothing,
        };
        next = level.block_on(outer.core().next(report))?;
    }
    let stored = if let Next::Done(stored) = next { stored } else { Bytes::new() };
    let won = names.iter().enumerate().find_map(|(place, name)| {
        let value = stored.strip_prefix(name.as_bytes())?.strip_suffix(b"]")?;
        Some((place, stored.slice_ref(value.strip_prefix(b",").unwrap_or(value))))
    });
    drop(outer);
    won.map_or_else(|| level.hold(format!("the stored winner of the race {name:?} is none of its steps")), Ok)
}

/// Takes `count` steps and waits side by side, as `quark_turn_step` takes one, and frees them all. Blocks while any of them
/// works; their functions run on other threads, up to `max_jobs` or `max_tasks` + 32 at once. Once all that are left only wait,
/// the job is suspended, so that it holds no thread. `results` may be NULL; otherwise it has room for `count` results, which you own.
///
/// The error of one step ends the others: those that wait are cancelled, and running functions see
/// `quark_turn_is_cancelled` and are waited for. Children run on until the job ends.
///
/// Errors: those of `quark_turn_step`; of several, that of the first step in the list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_all_steps(
    turn: *mut quark_turn_t,
    steps: *const *mut quark_step_t,
    count: usize,
    results: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or so many steps that are not used again, NULL or room for so many
    // results, and NULL or a writable pointer.
    unsafe { boundary::status_and_error(error, || take_all(turn, take_plans(steps, count)?, None, results)) }
}

/// The same as `quark_turn_all_steps`, but at most `width` functions of the kind `QUARK_STEP_FUNCTION` run at once. One that waits in an
/// inner step counts as running. Children, calls and waits do not count; give children a limit.
///
/// Errors: also `QUARK_INVALID_ARGUMENT` for a width of 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_all_steps_with_width(
    turn: *mut quark_turn_t,
    steps: *const *mut quark_step_t,
    count: usize,
    width: usize,
    results: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: as for `quark_turn_all_steps`.
    unsafe {
        boundary::status_and_error(error, || take_all(turn, take_plans(steps, count)?, Some(width), results))
    }
}

/// # Safety
/// `turn` is NULL or a live turn, and `results` NULL or room for a result of each plan.
unsafe fn take_all(
    turn: *mut quark_turn_t,
    plans: Plans,
    width: Option<usize>,
    results: *mut *mut quark_bytes_t,
) -> Result<()> {
    host::check_may_block()?;
    if width == Some(0) {
        return Err(Error::invalid("width", 0, "must be 1 or more"));
    }
    // SAFETY: required of the caller.
    let level = unsafe { Level::of(turn, Waiting::InGroup) }?.for_group(width);
    let values = level.returning(level.block_on(all(begin_all(&level, plans)?)))?;
    for (place, value) in values.into_iter().enumerate().filter(|_| !results.is_null()) {
        // SAFETY: required of the caller.
        unsafe { Out::new(results.add(place), "results") }?.give(level.given(value));
    }
    Ok(())
}

/// Like `quark_turn_all_steps` for a race, which is a step with this `name` around the others. It stores the first that ends, and gives its
/// place in the list to `winner` and its result to `result`. Both may be NULL. The others stop waiting; running functions and
/// steps with an undo are waited for. Prefer `quark_turn_race`, which also clears up after the losers.
///
/// Errors: those of `quark_turn_step`, also the winner's; `QUARK_INVALID_ARGUMENT` without steps.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_first_step(
    turn: *mut quark_turn_t,
    name: *const c_char,
    steps: *const *mut quark_step_t,
    count: usize,
    winner: *mut usize,
    result: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a string, NULL or so many steps that are not used again, and NULL
    // or writable pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let plans = take_plans(steps, count)?;
            host::check_may_block()?;
            let level = Level::of(turn, Waiting::InGroup)?;
            let (place, value) = level.returning(first(&level, pointer::text(name, "name")?, plans))?;
            if let Some(winner) = Out::optional(winner) {
                winner.set(place);
            }
            if let Some(result) = Out::optional(result) {
                result.give(level.given(value));
            }
            Ok(())
        })
    }
}
