//! Tasks with queues and fairness keys, and workers that take only some queues.

use quark_actors::jobs::JobError;
use quark_actors::messages::Letter;
use quark_actors::{ErrorKind, SiloBuilder};
use tokio::time::sleep;

use super::{Book, PATIENCE, Starter};
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{millis, pick, up_to};

/// Those that every worker takes, so that any survivor can end all jobs.
const COMMON: [&str; 2] = ["default", "big"];
/// Only workers without queues take it.
const RARE: &str = "rare";

/// Lets some silos take only the common queues.
pub(super) fn with_any_queues(book: &Book, silo: SiloId, builder: SiloBuilder) -> SiloBuilder {
    if fastrand::bool() {
        return builder;
    }
    book.with_queues.lock().unwrap().push(silo);
    builder.queues(COMMON)
}

/// May give a task a queue and a fairness key, which must change nothing of what the book checks.
pub(super) fn on_any_route(mut letter: Letter) -> Letter {
    if let Some(queue) = pick(&[None, None, Some(COMMON[0]), Some(COMMON[1])]) {
        letter = letter.queue(queue);
    }
    match pick(&[None, Some("ann"), Some("bob")]) {
        Some(key) => letter.fairness_key(key),
        None => letter,
    }
}

impl Starter<'_> {
    /// A job of the rare queue runs on no worker with queues, also after a crash.
    pub(super) async fn use_a_rare_queue(&self) -> Result<(), String> {
        sleep(up_to(millis(2_000))).await;
        // A cancelled run is no task that the book could count among the slots.
        let piece = self.book.add(|piece| piece.is_task = false);
        let job = self.start(on_any_route(Letter::task("Errand", (piece,))).queue(RARE)).await?;
        sleep(up_to(millis(4_000))).await;
        insist(|| job.cancel()).await.map_err(|error| format!("cancel: {error}"))?;
        let result = loop {
            match job.result::<usize>(Some(PATIENCE)).await {
                Err(error) if error.kind() == ErrorKind::Timeout => {}
                result => break result,
            }
            // docs/reference/jobs.md: "A job that has begun once ends only on a worker that takes its queue".
            if !self.has_rare_worker() && job.info().await.is_ok_and(|info| info.began.is_some()) {
                break Ok(piece);
            }
        };
        if !matches!(result.as_ref().map_err(JobError::of), Ok(_) | Err(Some(JobError::Cancelled))) {
            return Err(format!("a job of the rare queue has ended with {result:?}"));
        }
        let (pieces, with_queues) = (self.book.pieces.lock().unwrap(), self.book.with_queues.lock().unwrap());
        match pieces[piece].runs.iter().find(|run| with_queues.contains(&run.silo)) {
            Some(run) => Err(format!("a worker has taken a job of another queue: {run:?}")),
            None => Ok(()),
        }
    }

    fn has_rare_worker(&self) -> bool {
        let (slots, with_queues) = (self.book.slots.lock().unwrap(), self.book.with_queues.lock().unwrap());
        let lives = |silo| !self.book.run.ask(|model| model.silo(silo).is_gone);
        slots.keys().any(|silo| !with_queues.contains(silo) && lives(*silo))
    }
}
