//! The common base of the language bindings: the process-wide runtime, fork checks, blocking waits, and batched
//! hand-over between the runtime and the host's threads.
//!
//! Rust programs do not need it: they start silos on their own tokio runtime.

mod blocked_callbacks;
mod callback_batches;
mod callback_workers;
mod drive_backoff;
mod event_loop_queue;
mod event_loop_wait;
mod lead_worker;
mod log_queue;
mod process_end;
mod request_operations;
mod request_scope;
mod runtime;
mod runtime_driver;
mod spawner;

pub use crate::clients::progress::extended_requests;
pub use crate::process::signal_masks::SignalMask;
#[doc(hidden)]
pub use crate::process::stop_signals::{SignalWait, StopSignals};
pub use crate::process::threads::{set_stack_size, start as start_thread};
pub use crate::requests::call_chain::Turn;
pub use crate::requests::early_answer::EarlyAnswer;
pub use crate::requests::per_actor_order::Starters;
#[doc(hidden)]
pub use crate::requests::recorder::{Asked, Asker, Recall, Recorder, Recording, Recordings};
pub use blocked_callbacks::{Fate, callback_is_ending, is_worker_thread};
pub use callback_batches::Grouping;
pub use callback_workers::{WorkerHooks, Workers};
pub use event_loop_queue::Mailbox;
pub use event_loop_wait::{LoopWait, RegisterFd, WaitOutcome};
pub use log_queue::{
    LogReceiver, LogRecord, LogSink, LogValue, set_log_level, set_log_receiver, set_log_sink,
};
#[doc(hidden)]
pub use log_queue::{flush_log, log_to_stderr};
#[doc(hidden)]
pub use process_end::{end_process, kill_descendants, spare_present_descendants};
pub use request_operations::{
    begin_step_span, call_counter, call_stopper, can_forward, count_failure, drop_shape, end_turn, forward,
    interrupt_parts, key_watch, local_request, mark_after_failure, mark_as_task, note_stored_key, parts_of,
    parts_progress, queued, redirect, refuse, refuse_in_place, report_failure, report_job_end,
    report_recovery, report_unawaited, set_call_gate, set_recorder, set_turn, share_answer, stand_in,
    start_in_place, unless_abandoned, waited, withdraw,
};
pub use request_scope::{RequestScope, inheriting};
pub use runtime::{
    Polled, ResultSender, Waiter, check_fork, check_may_block, fork_hook_installed, handle, poll_once,
    result_channel, run,
};
#[doc(hidden)]
pub use spawner::Spawner;

pub use crate::process::fork::{ProcessGeneration, after_fork_in_child, is_forked};
#[doc(hidden)]
pub use crate::telemetry::LogThrottle;
#[doc(hidden)]
pub use crate::telemetry::failures::{Activity, ActorWork};
#[doc(hidden)]
pub use crate::types::argument_checks::USUAL_DRAIN;
#[doc(hidden)]
pub use crate::types::call_key::CallKey;
#[doc(hidden)]
pub use crate::types::error::{Reason, RetryAdvice, cut, one_line};
pub use crate::types::names::{check_cluster, name_from_utf8};
#[doc(hidden)]
pub use crate::types::secrets::holds_secret;
pub use crate::types::trace_context::new_traceparent;
pub use crate::wakeups::{DeferredWakeups, run as batch, run_foreign as batch_of_foreign};

/// Refreshes the membership, so that the view includes silos that have just joined. A failure leaves the view unchanged.
pub async fn refresh_view(caller: &crate::Caller) {
    try_refresh_view(caller).await;
}

/// Same as [`refresh_view`]. Returns false on a failure.
pub async fn try_refresh_view(caller: &crate::Caller) -> bool {
    // Failures are reported through the health.
    let is_refreshed = caller.0.membership().refresh().await.is_ok();
    caller.0.catch_up().await;
    is_refreshed
}

/// Sets or clears an actor type's problem. The problem is reported in the silo's health.
pub fn set_actor_problem(caller: &crate::Caller, actor_type: &str, reason: Option<String>) {
    caller.0.membership().set_actor_problem(actor_type, reason);
}

/// Returns the silo's one value of a type, which all its handlers share. The first use creates it.
#[must_use]
pub fn silo_data<T: Default + Send + Sync + 'static>(caller: &crate::Caller) -> std::sync::Arc<T> {
    caller.0.host_data()
}

/// Dials a silo unless there is a link, and waits until that has failed. For the caller's own silo, it never ends.
pub async fn until_unreachable(caller: &crate::Caller, silo: &crate::SiloInfo) {
    if silo.silo_id == *caller.id() {
        return std::future::pending().await;
    }
    let peer = caller.0.engine().peer_of(silo);
    if !peer.outbox.has_link() {
        peer.want_link();
    }
    peer.outbox.until_dial_fails().await;
}

/// Returns the tasks and the queues of this silo. Its row in a view may lack them, because gossip has little room.
#[must_use]
pub fn own_tasks(caller: &crate::Caller) -> crate::TaskDefinitions {
    silo_data::<std::sync::OnceLock<crate::TaskDefinitions>>(caller).get().cloned().unwrap_or_default()
}

/// Returns true from the moment at which a silo was suspended, cut off or evicted, until it knows that it is a member.
#[must_use]
pub fn is_absent(caller: &crate::Caller) -> bool {
    !caller.0.membership().may_serve()
}

/// Calls `then` each time that the silo stops serving because it was suspended, cut off or evicted. Ends with the silo.
pub fn on_each_absence<F: FnMut()>(caller: &crate::Caller, mut then: F) -> impl Future<Output = ()> + use<F> {
    let mut lease = caller.0.membership().watch_lease();
    let mut seen = lease.borrow().losses();
    async move {
        while lease.changed().await.is_ok() {
            let losses = lease.borrow_and_update().losses();
            if std::mem::replace(&mut seen, losses) != losses {
                then();
            }
        }
    }
}

/// Returns the moment at which periodic work of a silo should next run, at most `period` from now. Work that asks for it wakes an idle
/// process together, instead of each at its own time. Not a stable interface.
#[doc(hidden)]
#[must_use]
pub fn next_beat(caller: &crate::Caller, period: std::time::Duration) -> tokio::time::Instant {
    caller.0.membership().beat().next(period)
}

/// Waits until the silo has stopped. Not a stable interface.
#[doc(hidden)]
pub async fn until_stopped(caller: &crate::Caller) {
    let (running, stopped) = tokio::sync::oneshot::channel::<()>();
    // The stop drops the tasks of the engine.
    caller.0.engine().spawn(async move {
        let _running = running;
        std::future::pending::<()>().await;
    });
    let _ = stopped.await;
}

/// Checks a name of up to `max` bytes, which was given as this argument.
///
/// # Errors
/// `INVALID_ARGUMENT` if it is empty or longer, or has control characters.
pub fn check_name(argument: &str, name: &str, max: usize) -> crate::Result<()> {
    crate::types::names::check_name(argument, name, max)
}

/// Checks the names of a call.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the type, the id or the method.
pub fn check_call(actor_type: &str, actor_id: &str, method: &str) -> crate::Result<()> {
    crate::types::names::check_actor(actor_type, actor_id)?;
    crate::types::names::check_method(method)
}
