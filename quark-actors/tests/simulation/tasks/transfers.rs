//! Tasks that call actors in their steps.

use quark_actors::messages::Letter;
use quark_actors::steps::{self, call_step};
use quark_actors::tasks::Task;
use quark_actors::{ActorRef, Beside, Refusal, Result, Turn, actor};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{PATIENCE, Starter, policy};
use crate::invoices::insist;
use crate::model::Model;
use crate::plan::{Situation, millis, pick, up_to};

/// A transfer to this purse is refused after its first step.
const CLOSED: &str = "closed";

/// Its state has each amount that was booked.
pub(super) struct Purse;

#[actor(state = Vec<i64>)]
impl Purse {
    async fn book(&self, amounts: &mut Turn<Vec<i64>>, amount: i64) {
        amounts.push(amount);
    }

    async fn amounts(&self, amounts: &mut Turn<Vec<i64>>) -> Vec<i64> {
        amounts.iter().copied().filter(|amount| *amount != 0).collect()
    }
}

#[derive(Refusal, Serialize, Deserialize)]
struct Declined;

fn booking(purse: &str, amount: i64) -> Letter {
    Letter::new(("Purse", purse), "book", (amount,))
}

async fn transfer(job: Beside<()>, from: String, to: String) -> Result<()> {
    call_step::<(), _>(&job, "take", booking(&from, -1)).undo(move |_| booking(&from, 1)).await?;
    steps::sleep(&job, "pause", pick(&[0, 1_500].map(millis))).await?;
    if to == CLOSED {
        return Err(Declined.into());
    }
    call_step(&job, "give", booking(&to, 1)).await
}

pub(super) fn task() -> Task {
    Task::new("Transfer", transfer).retry_policy(policy())
}

impl Starter<'_> {
    pub(super) async fn transfers(&self) -> Result<(), String> {
        tokio::try_join!(self.transfer("ann", "bob"), self.transfer("eve", CLOSED)).map(drop)
    }

    async fn transfer(&self, from: &'static str, to: &'static str) -> Result<(), String> {
        sleep(up_to(millis(3_000))).await;
        let job = self.start(Letter::task("Transfer", (from, to))).await?;
        let expected: [&[i64]; 2] = match job.result::<()>(None).await {
            Ok(()) if to != CLOSED => [&[-1], &[1]],
            Err(error) if to == CLOSED && Declined::of(&error).is_some() => {
                self.book.run.count(Situation::UndoneTransfer);
                [&[-1, 1], &[]]
            }
            other => return Err(format!("the transfer {} has ended with {other:?}", job.id())),
        };
        for (purse, expected) in [from, to].into_iter().zip(expected) {
            let booked = self.amounts(purse, expected.len()).await?;
            if booked != expected {
                let problem = format!("{purse} has {booked:?}, not {expected:?}");
                self.book.run.fail("the calls and compensations of a task take effect once", problem);
            }
        }
        Ok(())
    }

    /// Waits until a purse has at least so many, because a compensation follows the end of its job.
    async fn amounts(&self, purse: &'static str, least: usize) -> Result<Vec<i64>, String> {
        let purse = ActorRef::new(self.book.run.client(), "Purse", purse);
        let stale_from = Instant::now() + PATIENCE;
        loop {
            let booked = insist(|| purse.call::<Vec<i64>>("amounts", ())).await;
            let booked = booked.map_err(|error| format!("amounts: {error}"))?;
            if booked.len() >= least {
                return Ok(booked);
            }
            // docs/reference/guarantees.md, of two silos that run one actor: "Reads may return stale state". A change reloads it.
            if Instant::now() > stale_from && self.book.run.ask(Model::is_split) {
                drop(purse.call::<()>("book", (0,)).await);
            }
            sleep(millis(500)).await;
        }
    }
}
