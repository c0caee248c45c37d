//! The graceful stop of a silo or client: the order of its steps and their time limits.
//!
//! 1. **Running code finishes first**, while the silo serves as before. Only a drain limits that.
//! 2. **All else always has a limit**, because a stream or a call may never end: the rest of the drain, or else [`USUAL_DRAIN`].
//! 3. **The stop fails if it leaves one-way requests undelivered**, because nobody else would learn of that.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::membership::Membership;
use crate::requests::handler::BoxFuture;
use crate::requests::inherited_context;
use crate::routing::router::Router;
use crate::silo_info::SiloStatus;
use crate::telemetry::SILO;
use crate::types::argument_checks::{MAX_TIMEOUT, USUAL_DRAIN};
use crate::types::error::Result;

pub(super) async fn stop(router: Arc<Router>, drain: Duration) -> Result<()> {
    if !router.engine().is_running() {
        return Ok(());
    }
    let leaving = leaving(router, drain);
    if inherited_context::is_in_handler() {
        // The stop waits for this handler, so the handler must not wait for the stop.
        tokio::spawn(leaving);
        return Ok(());
    }
    leaving.await
}

/// Boxed, so that it is compiled only in this crate.
#[inline(never)]
fn leaving(router: Arc<Router>, drain: Duration) -> BoxFuture<'static, Result<()>> {
    Box::pin(leave(router, drain))
}

/// Time after which a stop logs that it is still waiting for handlers.
const WARN_AFTER: Duration = Duration::from_secs(1);

/// The time that a stop has to leave the cluster when running code has used up its drain.
const SHORTEST_REST: Duration = Duration::from_secs(3);

/// Once that takes long, the silo says that it drains, so that the others know that it takes nothing new.
async fn finish_code(router: &Router, limit: Option<Instant>) {
    let announce = async {
        tokio::time::sleep(WARN_AFTER).await;
        let _ = router.change(Membership::drain).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = router.inbox().finish_code(limit) => {}
        () = announce => {}
    }
}

async fn leave(router: Arc<Router>, drain: Duration) -> Result<()> {
    let engine = router.engine();
    let (id, check_losses) = (engine.local(), engine.watch_losses());
    let limit = (drain <= MAX_TIMEOUT).then(|| Instant::now() + drain);
    finish_code(&router, limit).await;
    let deadline = match limit {
        Some(limit) => limit.max(Instant::now() + drain.min(SHORTEST_REST)),
        None => Instant::now() + USUAL_DRAIN,
    };
    // A fifth of the time is left for the rest.
    let leave_at = deadline - deadline.saturating_duration_since(Instant::now()) / 5;
    let _ = tokio::time::timeout_at(leave_at, router.until_no_request_is_held()).await;
    router.inbox().before_leaving(leave_at).await;
    // The steps of actors' jobs may have taken that time, here and in the hand-over.
    let renewed = |deadline: Instant| match limit {
        Some(_) => deadline,
        None => deadline.max(Instant::now() + SHORTEST_REST),
    };
    let deadline = renewed(deadline);
    router.set_leaving();
    tracing::info!(target: SILO, silo = %id, "leaving");
    // Announced first, so that other silos send new requests to the new owners.
    let announced =
        tokio::time::timeout_at(deadline, router.membership().announce(SiloStatus::ShuttingDown)).await;
    if let Ok(Err(error)) = announced {
        tracing::warn!(target: SILO, silo = %id, %error, "could not announce the leave");
    }
    // Comes before `engine.drain`, which asks peers to send no new requests: other silos request hand-overs until this
    // silo has no actors left.
    router.inbox().hand_over(deadline).await;
    let deadline = renewed(deadline);
    engine.drain(deadline).await;
    let mut poll = tokio::time::interval(Duration::from_millis(2));
    let mut warn_at = Some(Instant::now() + WARN_AFTER);
    while !(router.inbox().is_idle() && router.is_ownership_released()) && Instant::now() < deadline {
        poll.tick().await;
        if warn_at.is_some_and(|at| Instant::now() >= at) {
            warn_at = None;
            let (requests, left) = (router.inbox().requests(), deadline.duration_since(Instant::now()));
            let handed_over = router.is_ownership_released();
            tracing::warn!(target: SILO, silo = %id, requests, handed_over, ?left, "the stop waits for handlers or ownership watches");
        }
    }
    router.inbox().stop_handlers(deadline).await;
    // Nobody waits for one-way requests, such as those forwarded from mailboxes, so the steps above did not either.
    router.deliver_one_way(deadline).await;
    const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
    match tokio::time::timeout(LEAVE_TIMEOUT, router.membership().stop()).await {
        Ok(Err(error)) => tracing::warn!(target: SILO, silo = %id, %error, "the membership failed to stop"),
        Err(_) => {
            tracing::warn!(target: SILO, silo = %id, "the membership did not stop in time");
        }
        Ok(Ok(())) => {}
    }
    engine.stop().await;
    let waiting = router.inbox().waiting_one_way();
    router.abort();
    tracing::info!(target: SILO, silo = %id, "stopped");
    check_losses(waiting)
}
