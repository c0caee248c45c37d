//! Tasks that expire, and have a context which their children inherit.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::jobs::{IfExists, JobError};
use quark_actors::messages::{InOperation as _, Letter};
use quark_actors::tasks::Task;
use quark_actors::{Beside, Result, steps};
use tokio::time::sleep;

use super::{Book, Starter, policy};
use crate::event::SiloId;
use crate::plan::{Situation, millis, pick, up_to};

/// Returns the piece that the context names. With `asks_child`, a child reads it after the piece has run.
async fn run(
    book: Arc<Book>,
    silo: SiloId,
    job: Beside<()>,
    piece: usize,
    asks_child: bool,
) -> Result<String> {
    if !asks_child {
        return Ok(job
            .operation()
            .and_then(|operation| operation.context.get("piece").cloned())
            .unwrap_or_default());
    }
    steps::step(&job, "work", || book.work(piece, silo)).await?;
    // No worker takes this queue, and nobody has a handle of this child, so only a scanner can end it.
    let unserved = Letter::task("Perishable", (piece, false)).queue("retired").expires(millis(300));
    if piece.is_multiple_of(2) {
        match steps::child_step::<String, _>(&job, "unserved", unserved).await {
            Err(error) if error.message().contains("has expired") => book.run.count(Situation::ExpiredChild),
            // A worker of all queues may have been in time.
            other => drop(other?),
        }
    }
    steps::child_step(&job, "child", Letter::task("Perishable", (piece, false))).await
}

pub(super) fn task(book: &Arc<Book>, silo: SiloId) -> Task {
    let book = book.clone();
    Task::new("Perishable", move |job, piece, asks_child| run(book.clone(), silo, job, piece, asks_child))
        .retry_policy(policy())
}

impl Starter<'_> {
    /// A task has either expired without a run, or has run with the context of the start whose arguments it has.
    pub(super) async fn expire(&self) -> Result<(), String> {
        let mut started = Vec::new();
        for _ in 0..fastrand::usize(..6) {
            sleep(up_to(millis(800))).await;
            let piece = self.book.add(|piece| piece.is_task = false);
            let letter =
                Letter::task("Perishable", (piece, true)).id("x").context("piece", piece.to_string());
            let letter = letter.if_exists(pick(&[IfExists::Queue, IfExists::Replace]));
            let expires = pick(&[millis(1), millis(300), millis(2_000), Duration::from_secs(86_400)]);
            started.push((piece, expires, self.start(letter.expires(expires)).await?));
        }
        for (_, _, job) in &started {
            let result = job.result::<String>(None).await;
            let (piece, expires, _) =
                started.iter().rfind(|(.., other)| other.id() == job.id()).expect("its own");
            let has_run = !self.book.pieces.lock().unwrap()[*piece].runs.is_empty();
            match result.as_ref().map_err(JobError::of) {
                Ok(context) if has_run && *context == piece.to_string() => {}
                Err(Some(JobError::Cancelled)) if !has_run && *expires <= millis(2_000) => {
                    self.book.run.count(Situation::ExpiredTask);
                }
                _ => {
                    return Err(format!(
                        "{piece}, which expires after {expires:?}, has ended with {result:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}
