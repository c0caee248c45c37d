//! Tasks with races, under pauses and retries by hand.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quark_actors::jobs::{JobHandle, JobStatus, Signal};
use quark_actors::messages::Letter;
use quark_actors::steps::{self, child_step, next_signal, race, signal, step};
use quark_actors::{Beside, Result};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::lines::{Order, Term};
use super::workflows::{FAMILIES, Script, one_slot};
use super::{Book, Starter, policy};
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{Situation, millis, one_in, pick, up_to};

const REFUNDS: &str = "refunds";
const CARD: usize = 0;
const TRANSFER: usize = 1;
const DEADLINE: usize = 2;
const COURIER: usize = 3;

/// A card with several steps races against a child, and against an inner race of a signal and a sleep.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Payment {
    /// Each with its undo.
    card: Vec<(usize, Order)>,
    courier: (usize, Option<Order>),
    deadline: Duration,
    /// So many of the card's steps precede one that fails until the job is retried. Without it, a step behind the race does.
    fails_after: Option<usize>,
}

/// What the runs of a [`Payment`] have seen.
#[derive(Default)]
pub(super) struct Verdicts {
    winners: Mutex<Vec<(usize, Instant)>>,
    is_repaired: AtomicBool,
}

impl Book {
    pub(super) async fn pay(&self, job: &Beside<()>, payment: &Payment, silo: SiloId) -> Result<usize> {
        let fragile = || {
            let attempt = || async {
                if self.verdicts.is_repaired.load(Ordering::Relaxed) { Ok(()) } else { Err("broken".into()) }
            };
            step(job, "fragile", attempt).retry(policy().attempts(1))
        };
        let card = || async {
            for (position, (piece, undo)) in payment.card.clone().into_iter().enumerate() {
                if payment.fails_after == Some(position) {
                    fragile().await?;
                }
                let work =
                    step(job, piece.to_string(), || self.work(piece, silo)).undo(move |_| undo.letter());
                if position == 1 { work.limit(one_slot(FAMILIES)) } else { work }.await?;
            }
            Ok(())
        };
        let (piece, undo) = payment.courier.clone();
        let mut courier = child_step::<usize, _>(job, piece.to_string(), Letter::task("Errand", (piece,)));
        if let Some(undo) = undo {
            courier = courier.undo(move |_| undo.letter());
        }
        let waits = race(job, "waits")
            .branch(signal::<u32, _>(job, "transfer", None), |_| TRANSFER)
            .branch(steps::sleep(job, "deadline", payment.deadline), |()| DEADLINE);
        let winner = race(job, "pay")
            .branch(step(job, "card", card), |()| CARD)
            .branch(waits, |winner| winner)
            .branch(courier, |_| COURIER)
            .await?;
        self.verdicts.winners.lock().unwrap().push((winner, Instant::now()));
        fragile().await.map(|()| winner)
    }
}

/// Returns the values of so many signals of two names, which race against each other and against a sleep.
pub(super) async fn merge(job: &Beside<()>, count: usize) -> Result<Vec<usize>> {
    let (mut values, mut round) = (Vec::new(), 0);
    while values.len() < count {
        round += 1;
        let [left, right] = ["left", "right"].map(|name| next_signal::<usize, _>(job, name, name, None));
        let first = race(job, round.to_string()).branch(left, |value| value).branch(right, |value| value);
        values.extend(first.branch(steps::sleep(job, "tick", millis(400 * round)), |()| None).await?);
    }
    Ok(values)
}

impl Starter<'_> {
    async fn pause_for_a_while(&self, job: &JobHandle) {
        for is_paused in if one_in(3) { &[true, false][..] } else { &[] } {
            sleep(up_to(millis(1_500))).await;
            // The job may have ended.
            drop(self.admin.set_job_paused(job.id(), *is_paused).await);
        }
    }

    pub(super) async fn merge_signals(&self) -> Result<(), String> {
        const COUNT: usize = 5;
        let job = self.jobs[1].job(self.start(Script::Merge(COUNT).letter()).await?.id().clone());
        let send = async {
            for number in 0..COUNT {
                sleep(pick(&[0, 10, 400, 1_500].map(millis))).await;
                job.send(Signal::new(pick(&["left", "right"]), number)).await?;
            }
            job.result::<Vec<usize>>(None).await
        };
        let (got, ()) = tokio::join!(send, self.pause_for_a_while(&job));
        if got != Ok((0..COUNT).collect()) {
            self.book.run.fail("races take each signal once, the earliest first", format!("{got:?}"));
        }
        Ok(())
    }

    fn any_payment(&self) -> Payment {
        let refund = || Order {
            id: REFUNDS.to_owned(),
            piece: self.book.add(|piece| piece.line = Some(("Errand", REFUNDS))),
            term: Term::Queue,
        };
        let work = |shortest| {
            self.book.add(|piece| {
                (piece.is_task, piece.fails_once, piece.shortest) =
                    (false, one_in(4), up_to(millis(shortest)));
            })
        };
        Payment {
            card: (0..3).map(|_| (work(400), refund())).collect(),
            courier: (work(4_000), one_in(2).then(refund)),
            deadline: up_to(millis(5_000)),
            fails_after: one_in(3).then(|| fastrand::usize(..2)),
        }
    }

    pub(super) async fn race_payments(&self) -> Result<(), String> {
        sleep(up_to(millis(2_000))).await;
        let (payment, verdicts, run) = (self.any_payment(), &self.book.verdicts, &self.book.run);
        verdicts.is_repaired.store(one_in(3), Ordering::Relaxed);
        let job = self.jobs[1].job(self.start(Script::Pay(payment.clone()).letter()).await?.id().clone());
        let transfer = async {
            sleep(up_to(millis(3_000))).await;
            // The job may have ended.
            drop(job.signal("transfer", 1).await);
            if one_in(6) {
                sleep(up_to(millis(200))).await;
                drop(job.cancel().await);
            }
        };
        let (mut result, (), ()) =
            tokio::join!(job.result::<Vec<usize>>(None), transfer, self.pause_for_a_while(&job));
        let told = |error| format!("a payment: {error}");
        if job.info().await.map_err(told)?.status == JobStatus::Failed {
            verdicts.is_repaired.store(true, Ordering::Relaxed);
            let winner = verdicts.winners.lock().unwrap().first().map(|(winner, _)| *winner);
            match insist(|| job.retry(false)).await {
                Ok(_) => {
                    run.count(if winner.is_some() {
                        Situation::RetryBehindRace
                    } else {
                        Situation::ReopenedRace
                    });
                    result = Ok(job.result(None).await.map_err(told)?);
                }
                Err(error)
                    if error.message().contains("has sent compensations")
                        && !matches!(winner, Some(TRANSFER | DEADLINE)) => {}
                Err(error) => return Err(told(error)),
            }
        }
        let info = job.info().await.map_err(told)?;
        // docs/workflows/compensations.md: an outcome is unknown "if a crash or a stop has cut it off, and its job is cancelled".
        let may_be_cut_off =
            info.status == JobStatus::Cancelled && !run.ask(crate::model::Model::is_undisturbed);
        self.outwait(REFUNDS).await;
        self.check_payment(&payment, result.ok().map(|winners| winners[0]), &info.doubts, may_be_cut_off);
        Ok(())
    }

    /// `kept` is the winner of a job that has succeeded.
    fn check_payment(&self, payment: &Payment, kept: Option<usize>, doubts: &[String], may_be_cut_off: bool) {
        let (winners, run) = (self.book.verdicts.winners.lock().unwrap(), &self.book.run);
        let (pieces, is_split) = (self.book.pieces.lock().unwrap(), run.ask(crate::model::Model::is_split));
        if let Some((winner, decided)) = winners.first() {
            if winners.iter().any(|(other, _)| other != winner) {
                run.fail("each run gets the same winner of a race", format!("{winners:?}"));
            }
            let mut attempts = payment.card.iter().flat_map(|(piece, _)| &pieces[*piece].runs);
            if let Some(late) = attempts.find(|attempt| attempt.began > *decided && !is_split) {
                run.fail("no branch begins an attempt after its race", format!("{late:?}"));
            }
        }
        let card = payment.card.iter().map(|(piece, undo)| (CARD, *piece, undo));
        for (branch, piece, undo) in
            card.chain(payment.courier.1.iter().map(|undo| (COURIER, payment.courier.0, undo)))
        {
            let is_due = kept != Some(branch) && pieces[piece].returned().is_some();
            let is_undone = pieces[undo.piece].returned().is_some();
            let is_in_doubt = doubts.iter().any(|step| step.ends_with(&format!("/{piece}")));
            if is_due != is_undone && !(is_due && is_in_doubt) {
                run.fail(
                    "a race undoes exactly what its losers have done",
                    format!("{piece}, with the winner {kept:?}"),
                );
            }
            if branch == CARD && is_in_doubt && !pieces[piece].fails_once && !may_be_cut_off {
                run.fail("a loser's attempt with an undo finishes", piece.to_string());
            }
            if is_undone && kept.is_some() {
                run.count(Situation::UndoneLoser);
            }
        }
    }
}
