//! Races, for one thread of the program that waits for the winner. The core decides; this takes each branch to its end.

use std::ffi::c_char;

use bytes::Bytes;
use futures_util::future::join_all;
use quark_actors::host::{Next, Report, StepKind, StepPlan};
use quark_core::{ErrorKind, Result, host};
use tokio::sync::watch;

use crate::actors::step_groups::{Plans, begin_all, drive, take_plans};
use crate::actors::step_plans::{Action, quark_step_t, read_if_past};
use crate::actors::turn::quark_turn_t;
use crate::actors::turn_steps::{Level, Waiting};
use crate::base::byte_buffers::quark_bytes_t;
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};

/// Returns the position of the winner, and its result; `None` for a race that was skipped.
fn race(level: &Level, plan: StepPlan, plans: Plans) -> Result<Option<(usize, Bytes)>> {
    let race = level.begin(Some(Box::new(quark_step_t(Ok((plan, Action::None)), None))))?;
    if !matches!(level.block_on(race.core().next(Report::Nothing))?, Next::Run) {
        return Ok(None);
    }
    let branches = begin_all(&level.within(&race), plans)?;
    race.core().start_race()?;
    let mut outcomes = level.block_on(async {
        let never = &watch::Sender::new(false);
        Ok(join_all(branches.into_iter().map(|step| async move { drive(&step, never.subscribe()).await }))
            .await)
    })?;
    let won =
        race.core().winner().and_then(|winner| Some(outcomes[winner].take()?.map(|value| (winner, value))));
    let mut errors = outcomes.into_iter().flatten().filter_map(Result::err);
    if let Some(error) = errors.find(|error| won.is_none() && error.kind() != ErrorKind::Cancelled) {
        return Err(error);
    }
    level.block_on(race.core().next(Report::Nothing))?;
    won.transpose()
}

/// Lets `count` steps, waits and children race, within a step with this `name`, and frees them all. See docs/workflows/races.md. It
/// blocks as `quark_turn_all_steps` does. The earliest event wins, and that decision is stored. `winner` gets its place in
/// the list, and `result` its result, which you own. Both may be NULL.
///
/// The losers begin no further attempt, their children are cancelled, their signals stay unread, and their completed steps
/// are undone. Their running functions see `quark_turn_is_cancelled`, unless they have an undo, and are waited for.
///
/// `if_past` is 0 or a `QUARK_IF_PAST_...` constant. A race that was skipped has `count` as its winner, and an empty result.
///
/// Errors: those of `quark_turn_step`, also that of a step which fails for good before another has ended;
/// `QUARK_INVALID_ARGUMENT` without steps, and for two of one name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_race(
    turn: *mut quark_turn_t,
    name: *const c_char,
    if_past: i32,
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
            let mut plan = StepPlan::new(pointer::text(name, "name")?, StepKind::Race);
            plan.if_past = (if_past != 0).then(|| read_if_past("if_past", if_past)).transpose()?;
            let (position, value) =
                level.returning(race(&level, plan, plans))?.unwrap_or((count, Bytes::new()));
            if let Some(winner) = Out::optional(winner) {
                winner.set(position);
            }
            if let Some(result) = Out::optional(result) {
                result.give(level.given(value));
            }
            Ok(())
        })
    }
}
