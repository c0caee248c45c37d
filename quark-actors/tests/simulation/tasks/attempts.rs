//! Tasks with an `attempt_timeout` of their own or of their start, which are repeated or fail when they are interrupted, and which report their progress.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::jobs::JobError;
use quark_actors::messages::{InOperation as _, Letter};
use quark_actors::tasks::{IfInterrupted, Task};
use quark_actors::{Beside, Result, steps};
use tokio::time::sleep;

use super::{Book, Starter, policy};
use crate::event::SiloId;
use crate::plan::{Situation, millis, one_in, up_to};

/// Longer than any piece, and shorter than the wait of a task.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The progress of a task that has done its work.
const LAST_STAGE: u8 = 4;

/// Runs a piece, at once or as a step behind a wait. If it `hangs`, only a run that follows an interruption returns.
async fn run(
    book: Arc<Book>,
    silo: SiloId,
    job: Beside<()>,
    piece: usize,
    waits: bool,
    hangs: bool,
) -> Result<usize> {
    let hangs = hangs && !job.operation().is_some_and(|operation| operation.was_interrupted);
    let report = |stage: u8| -> Result<()> {
        let before = job.progress::<u8>()?;
        job.report(&stage)?;
        let after = job.progress::<u8>()?;
        // A task without steps starts over, and may say so.
        if after < before && waits {
            let problem = format!("{piece} has gone from {before:?} to {after:?}");
            book.run.fail("a replay does not turn progress back", problem);
        }
        Ok(())
    };
    let work = || async {
        report(3)?;
        book.work(piece, silo).await?;
        if hangs { std::future::pending().await } else { Ok(piece) }
    };
    let result = if waits {
        report(1)?;
        steps::sleep(&job, "wait", ATTEMPT_TIMEOUT + millis(500)).await?;
        report(2)?;
        steps::step(&job, "work", work).await?
    } else {
        work().await?
    };
    report(LAST_STAGE).map(|()| result)
}

pub(super) fn tasks(book: &Arc<Book>, silo: SiloId) -> [Task; 2] {
    [("Limited", IfInterrupted::Repeat), ("Fragile", IfInterrupted::Fail)].map(|(name, choice)| {
        let book = book.clone();
        Task::new(name, move |job, piece, waits, hangs| run(book.clone(), silo, job, piece, waits, hangs))
            .retry_policy(policy())
            .attempt_timeout(if name == "Fragile" { ATTEMPT_TIMEOUT } else { Duration::from_secs(86_400) })
            .grace(millis(300))
            .if_interrupted(choice)
    })
}

impl Starter<'_> {
    /// A fragile task begins at most once for its start and for each retry, and fails only as interrupted.
    pub(super) async fn interrupt(&self, name: &'static str) -> Result<(), String> {
        sleep(up_to(millis(3_000))).await;
        let (piece, hangs) = (self.book.add(|piece| piece.is_task = false), one_in(2));
        let (task, is_fragile) = (Letter::task(name, (piece, one_in(3), hangs)), name == "Fragile");
        let job = self.start(if is_fragile { task } else { task.attempt_timeout(ATTEMPT_TIMEOUT) }).await?;
        let job = self.jobs[1].job(job.id().clone());
        for tries in 1.. {
            let result = job.result::<usize>(None).await;
            let runs = self.book.pieces.lock().unwrap()[piece].runs.len();
            match result.as_ref().map_err(JobError::of) {
                _ if is_fragile && runs > tries => {
                    return Err(format!("{piece} has begun {runs} times in {tries} tries"));
                }
                Ok(_) if runs > 0 && !(is_fragile && hangs && tries == 1) => break,
                Err(Some(JobError::Failed(cause))) if is_fragile && cause.exception_type == "Interrupted" => {
                }
                _ => return Err(format!("try {tries} of {name} {piece} has ended with {result:?}")),
            }
            self.book.run.count(Situation::InterruptedTask);
            job.retry(false).await.map_err(|error| format!("retry: {error}"))?;
        }
        let progress = job.info().await.map(|info| info.progress);
        match progress {
            Ok(progress) if progress != Some(LAST_STAGE.to_string()) => {
                Err(format!("{name} {piece} has ended with the progress {progress:?}"))
            }
            // The store may be away.
            _ => Ok(()),
        }
    }
}
