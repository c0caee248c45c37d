//! Tasks whose code does not fit their arguments, or the result of their child, until it is fixed.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::jobs::{IfExists, JobHandle};
use quark_actors::messages::{InOperation as _, Letter};
use quark_actors::steps::child_step;
use quark_actors::tasks::Task;
use quark_actors::{Beside, Error, MethodError};
use tokio::time::sleep;

use super::{Book, Starter, policy};
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{Situation, millis, one_in, up_to};

/// Far longer than the faults, so that only the time of a hold could use it up.
const TIMEOUT: Duration = Duration::from_secs(40);
/// After the faults, every silo has tried a held job by this time, also with its second look.
const ALL_HAVE_TRIED: Duration = Duration::from_secs(30);
/// What a held job waits for.
pub(super) const HELD: &str = "a rollback or a fix";

/// Rejects its arguments, or misreads its child, while its piece is unfit.
async fn run(
    book: Arc<Book>,
    silo: SiloId,
    job: Beside<()>,
    piece: usize,
    has_child: bool,
) -> Result<usize, MethodError> {
    let this_try = (silo, job.operation().is_some_and(|operation| operation.was_interrupted));
    let is_unfit = book.unfit.lock().unwrap().get_mut(&piece).map(|tries| tries.push(this_try)).is_some();
    let child = || Letter::task("Errand", (piece,));
    match (has_child, is_unfit) {
        (false, true) => Err(MethodError::Rejected(Error::invalid("piece", piece, "does not fit"))),
        (false, false) => Ok(piece),
        (true, true) => Ok(child_step::<String, _>(&job, "child", child()).await?.len()),
        (true, false) => Ok(child_step(&job, "child", child()).await?),
    }
}

pub(super) fn task(book: &Arc<Book>, silo: SiloId) -> Task {
    let book = book.clone();
    Task::new("Picky", move |job, piece, has_child| run(book.clone(), silo, job, piece, has_child))
        .retry_policy(policy().attempts(1))
        .timeout(TIMEOUT)
}

impl Starter<'_> {
    /// A held task stands still beyond its timeout, and goes on after the fix. One whose arguments do not fit has left its line,
    /// unless a claim of it was lost, under which its code may have begun.
    pub(super) async fn hold(&self) -> Result<(), String> {
        sleep(up_to(millis(2_000))).await;
        let (piece, has_child) = (self.book.add(|_| ()), one_in(2));
        let letter = |piece: usize| Letter::task("Picky", (piece, has_child)).id("x");
        let tries = || self.book.unfit.lock().unwrap()[&piece].clone();
        self.book.unfit.lock().unwrap().insert(piece, Vec::new());
        let job = self.jobs[1].job(self.start(letter(piece)).await?.id().clone());
        while !is_held(&job).await? {
            sleep(millis(300)).await;
        }
        self.book.run.count(Situation::HeldTask);
        if one_in(4) {
            sleep(ALL_HAVE_TRIED).await;
            let before = tries();
            if !has_child && !before.iter().any(|(_, was_interrupted)| *was_interrupted) {
                let other = self.book.add(|_| ());
                let result = self.start(letter(other).if_exists(IfExists::Skip)).await?.result(None).await;
                if result != Ok(other) {
                    return Err(format!("a start beside the held {piece} has ended with {result:?}"));
                }
            }
            sleep(TIMEOUT - ALL_HAVE_TRIED + millis(2_000)).await;
            if !is_held(&job).await? || tries() != before {
                return Err(format!("the held {piece} was tried by {before:?}, and then by {:?}", tries()));
            }
        }
        self.book.unfit.lock().unwrap().remove(&piece);
        loop {
            // A try that has begun before the fix holds it again.
            if let Ok(result) = tokio::time::timeout(millis(2_000), job.result::<usize>(None)).await {
                return if result == Ok(piece) {
                    Ok(())
                } else {
                    Err(format!("{piece} has ended with {result:?}"))
                };
            }
            if job.info().await.is_ok_and(|info| info.waits_for.as_deref() == Some(HELD)) {
                // It may have ended meanwhile.
                drop(job.retry(false).await);
            }
        }
    }
}

async fn is_held(job: &JobHandle) -> Result<bool, String> {
    let info = insist(|| job.info()).await.map_err(|error| format!("info: {error}"))?;
    match info.ended {
        Some(_) => Err(format!("a task that does not fit has ended: {}", info.to_json())),
        None => Ok(info.waits_for.as_deref() == Some(HELD)),
    }
}
