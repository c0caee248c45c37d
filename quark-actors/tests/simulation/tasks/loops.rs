//! A task that starts its own id again, beside the starts of other callers, until it is cancelled.

use quark_actors::jobs::{IfExists, JobStatus, Jobs};
use quark_actors::messages::InOperation as _;
use quark_actors::steps::step;
use quark_actors::{Beside, Result};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::workflows::Script;
use super::{Book, Starter};
use crate::invoices::insist;
use crate::plan::{Situation, millis, pick, up_to};

const ID: &str = "loop";

/// One job of the loop.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Round {
    /// The operation id of the job that has started it; empty for the first.
    after: String,
    /// The number of rounds that follow.
    left: usize,
    /// Some rounds start the next one with `skip`, which would lead to the job of another caller.
    skips: bool,
}

impl Book {
    pub(super) async fn go_round(&self, job: &Beside<()>, round: Round) -> Result<()> {
        self.succeeded.lock().unwrap().push(round.after);
        let Some(left) = round.left.checked_sub(1) else { return Ok(()) };
        let own = job.operation().expect("it is a job").id.to_string();
        let next = Script::Round(Round { after: own.clone(), left, ..round })
            .letter()
            .id(ID)
            .delay(pick(&[0, 300].map(millis)));
        let jobs = Jobs::of(job.silo());
        // Its number says how it starts the next one, so that a repetition does the same.
        let start = || match left % 3 {
            0 => jobs.start(next.clone().if_exists(IfExists::Replace)),
            1 if round.skips => jobs.start(next.clone().if_exists(IfExists::Skip).delay(millis(300))),
            _ => jobs.start(next.clone()).idempotency_key(own.clone()),
        };
        sleep(up_to(millis(500))).await;
        step(job, "restart", || async { start().await.map(drop) }).await?;
        sleep(up_to(millis(500))).await;
        Ok(())
    }
}

impl Starter<'_> {
    pub(super) async fn loop_beside_others(&self) -> Result<(), String> {
        let (run, told) = (&self.book.run, |error| format!("loop: {error}"));
        let (mut guests, count) = (Vec::new(), fastrand::usize(..3));
        let first = Round { after: String::new(), left: 12, skips: count == 0 };
        let first = self.start(Script::Round(first).letter().id(ID)).await?;
        for number in 0..count {
            sleep(up_to(millis(1_000))).await;
            guests.push((number, self.start(Script::Guest(number).letter().id(ID)).await?));
        }
        for (number, job) in guests {
            let result = job.result::<Vec<usize>>(None).await;
            if result != Ok(vec![number]) {
                run.fail(
                    "a successor replaces no other caller's start",
                    format!("{} has {result:?}", job.id()),
                );
            }
        }
        let mut cancelled = Vec::new();
        sleep(up_to(millis(2_000))).await;
        if fastrand::bool() {
            // Its first job has usually ended by now.
            let open = self.jobs[1].oldest("Saga", ID).await.map_err(told)?;
            let first = self.any().job(first.id().clone());
            insist(|| first.cancel()).await.map_err(told)?;
            if open.is_some() && open == self.jobs[1].oldest("Saga", ID).await.map_err(told)? {
                run.fail("cancelling any job of a loop ends the loop", format!("{open:?} goes on"));
            }
        }
        while let Some(id) = self.jobs[1].oldest("Saga", ID).await.map_err(told)? {
            let job = self.any().job(id.clone());
            insist(|| job.cancel()).await.map_err(told)?;
            let job = self.jobs[1].job(id);
            drop(job.result::<Vec<usize>>(None).await);
            let info = job.info().await.map_err(told)?;
            if info.status == JobStatus::Cancelled && info.began.is_some() {
                run.count(Situation::CancelledLoop);
                cancelled.push(job.id().message().to_string());
            }
            sleep(millis(2_000)).await;
        }
        if let Some(job) = self.book.succeeded.lock().unwrap().iter().find(|job| cancelled.contains(job)) {
            run.fail("the successor of a cancelled job does not run", format!("that of {job} has"));
        }
        Ok(())
    }
}
