//! Tasks with signals, limits, undos and `on_failure`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use quark_actors::jobs::{IfExists, JobHandle, JobStatus, Jobs, Signal};
use quark_actors::messages::{InOperation as _, Letter};
use quark_actors::steps::{self, Limit, child_step, next_signal, signal, step};
use quark_actors::{Beside, Refusal, Result, actor};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::lines::{Order, Term};
use super::loops::Round;
use super::races::{Payment, merge};
use super::routes::on_any_route;
use super::{Book, Starter, policy};
use crate::database::LIMIT;
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{Situation, millis, one_in, pick, up_to};

/// The keys of the limit for tasks. Each has one slot.
pub(crate) const LIMIT_KEYS: [&str; 2] = [FAMILIES, OFFERS];
pub(super) const FAMILIES: &str = "families";
const OFFERS: &str = "offers";
/// The id of the jobs that pass signals on.
const RELAY: &str = "relay";
/// The signals of a race.
const PARITIES: [&str; 2] = ["even", "odd"];

pub(super) fn one_slot(key: &'static str) -> Limit {
    Limit::new(LIMIT).key(key).at_once(1)
}

#[derive(Refusal, Serialize, Deserialize)]
struct Declined;

/// What a [`Saga`] does. It returns the pieces that it has come to.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Script {
    /// Runs the piece that each signal names, up to the last.
    Signals {
        last: usize,
        timeout: Option<Duration>,
    },
    /// Takes one signal, and starts its own id again until that is the last. It returns the values of all these jobs.
    Relay {
        taken: Vec<usize>,
        last: usize,
    },
    Round(Round),
    /// Returns its number.
    Guest(usize),
    /// Has waits for two signals race, until it has got so many. It returns their values.
    Races(usize),
    /// The same with [`steps::race`].
    Merge(usize),
    /// Returns the winner.
    Pay(Payment),
    /// Runs a piece within its limit.
    Limited(usize),
    /// Holds the slot for a child.
    Lends(Box<Self>),
    Children(Vec<Self>),
    Parent(Order),
    Undos {
        steps: Vec<(usize, Order)>,
        refuses: bool,
    },
}

impl Script {
    pub(super) fn letter(&self) -> Letter {
        Letter::task("Saga", (self,))
    }
}

pub(super) struct Saga(pub(super) Arc<Book>, pub(super) SiloId);

#[actor(retry_policy = policy())]
impl Saga {
    #[job(strict)]
    async fn run(&self, job: Beside<()>, script: Script) -> Result<Vec<usize>> {
        let (Self(book, silo), mut done) = (self, Vec::new());
        match script {
            Script::Signals { last, timeout } => {
                for round in 0.. {
                    let wait = match round {
                        0 => signal(&job, "piece", timeout),
                        _ => next_signal(&job, format!("wait {round}"), "piece", timeout),
                    };
                    if let Some(piece) = wait.await? {
                        done.push(step(&job, format!("work {round}"), || book.work(piece, *silo)).await?);
                    }
                    if done.last() == Some(&last) {
                        break;
                    }
                }
            }
            Script::Relay { taken, last } => {
                done = taken;
                done.extend(next_signal::<usize, _>(&job, "wait", "number", None).await?);
                if done.last() != Some(&last) {
                    let next = Script::Relay { taken: done.clone(), last }.letter().id(RELAY);
                    let next = next
                        .if_exists(pick(&[IfExists::Queue, IfExists::Replace]))
                        .delay(pick(&[0, 300].map(millis)));
                    let start =
                        || Jobs::of(job.silo()).start(next.clone()).idempotency_key(done.len().to_string());
                    step(&job, "restart", || async { Ok(start().await?.id().to_string()) }).await?;
                    steps::sleep(&job, "rest", pick(&[0, 1_500].map(millis))).await?;
                }
            }
            Script::Round(round) => book.go_round(&job, round).await?,
            Script::Guest(number) => {
                sleep(up_to(millis(300))).await;
                done.push(number);
            }
            Script::Races(count) => {
                let either = || async {
                    let [even, odd] = PARITIES.map(|name| next_signal(&job, name, name, None));
                    tokio::select! {
                        biased;
                        number = even => number,
                        number = odd => number,
                    }
                };
                for round in 0..count {
                    done.extend(step::<Option<usize>, _, _>(&job, round.to_string(), either).await?);
                }
            }
            Script::Merge(count) => done = merge(&job, count).await?,
            Script::Pay(payment) => done.push(book.pay(&job, &payment, *silo).await?),
            Script::Limited(piece) => done.push(book.limited(&job, piece, *silo).await?),
            Script::Lends(child) => {
                done = child_step(&job, "child", child.letter()).limit(one_slot(FAMILIES)).await?;
            }
            Script::Children(all) => {
                let start = |(place, child): (usize, &Script)| {
                    child_step::<Vec<usize>, _>(&job, place.to_string(), child.letter()).into_future()
                };
                let children: Vec<_> = all.iter().enumerate().map(start).collect();
                done = try_join_all(children).await?.concat();
            }
            Script::Parent(order) => done.push(child_step(&job, "child", order.letter()).await?),
            Script::Undos { steps, refuses } => {
                for (piece, undo) in steps {
                    let work = step(&job, piece.to_string(), || book.work(piece, *silo));
                    done.push(work.undo(move |_| undo.letter()).await?);
                }
                if refuses {
                    return Err(Declined.into());
                }
            }
        }
        Ok(done)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Fate {
    Succeeds,
    Fails,
    Refuses,
    Hangs,
    Sleeps,
}

pub(super) struct Gamble;

#[actor(retry_policy = policy().attempts(2), on_failure = Some("Alarm".into()))]
impl Gamble {
    #[job(timeout = millis(1_500))]
    async fn run(&self, job: Beside<()>, fate: Fate) -> Result<()> {
        sleep(up_to(millis(300))).await;
        match fate {
            Fate::Succeeds => Ok(()),
            Fate::Fails => Err("never".into()),
            Fate::Refuses => Err(Declined.into()),
            Fate::Hangs => std::future::pending().await,
            Fate::Sleeps => steps::sleep(&job, "sleep", Duration::from_secs(3_600)).await,
        }
    }
}

pub(super) struct Alarm(pub(super) Arc<Book>, pub(super) SiloId);

#[actor(retry_policy = policy())]
impl Alarm {
    #[job]
    async fn run(&self, job: Beside<()>, failed: String, _error: String) -> Result<usize> {
        let key = (failed, job.operation().expect("it is a job").id.to_string());
        let piece = *self.0.alarms.lock().unwrap().entry(key).or_insert_with(|| self.0.add(|_| ()));
        self.0.work(piece, self.1).await
    }
}

/// Each worker has one slot for this type alone. Without a piece, a job only keeps that busy.
pub(super) struct Clerk(pub(super) Arc<Book>, pub(super) SiloId);

#[actor(retry_policy = policy())]
impl Clerk {
    #[job]
    async fn run(&self, job: Beside<()>, piece: Option<usize>) -> Result<()> {
        let Self(book, silo) = self;
        if let Some(piece) = piece {
            return book.limited(&job, piece, *silo).await.map(drop);
        }
        while !book.may_clerks_rest.load(Ordering::Relaxed)
            && !book.run.ask(|model| model.silo(*silo).is_leaving)
        {
            sleep(millis(500)).await;
        }
        Ok(())
    }
}

impl Book {
    pub(super) async fn limited(&self, job: &Beside<()>, piece: usize, silo: SiloId) -> Result<usize> {
        let key = self.pieces.lock().unwrap()[piece].limit.expect("it has a limit");
        step(job, "work", || self.work(piece, silo)).limit(one_slot(key)).await
    }

    fn add_limited(&self, key: &'static str, spread: Duration) -> usize {
        self.add(|piece| {
            (piece.is_task, piece.limit) = (false, Some(key));
            (piece.spread, piece.fails_once) = (spread, one_in(5));
        })
    }
}

async fn expect_pieces(job: &JobHandle, pieces: &[usize]) -> Result<(), String> {
    match job.result::<Vec<usize>>(None).await {
        Ok(done) if done == pieces => Ok(()),
        other => Err(format!("{} has ended with {other:?}, not {pieces:?}", job.id())),
    }
}

impl Starter<'_> {
    pub(super) async fn signal_in_turn(&self) -> Result<(), String> {
        let mut pieces = Vec::new();
        for _ in 0..fastrand::usize(2..5) {
            let follows = pieces.clone();
            pieces.push(self.book.add(|piece| (piece.is_task, piece.follows) = (false, follows)));
        }
        let (last, timeout) = (pieces[pieces.len() - 1], pick(&[None, Some(millis(700))]));
        let job = self.start(Script::Signals { last, timeout }.letter().id("inbox")).await?;
        for (place, piece) in pieces.iter().enumerate() {
            sleep(up_to(pick(&[20, 1_500].map(millis)))).await;
            if one_in(4) {
                let unfit = Signal::new("piece", "no number").idempotency_key(format!("unfit {piece}"));
                insist(|| job.send(unfit.clone())).await.map_err(|error| format!("signal: {error}"))?;
                sleep(up_to(pick(&[20, 1_500].map(millis)))).await;
            }
            let repeated = (place > 0 && one_in(2)).then(|| pick(&pieces[..place]));
            repeated.inspect(|_| self.book.run.count(Situation::RepeatedSignal));
            for piece in repeated.into_iter().chain([*piece]) {
                let signal = Signal::new("piece", piece).idempotency_key(piece.to_string());
                let sent = match fastrand::bool() {
                    true => {
                        insist(|| self.any().send_to_task("Saga", "inbox", signal.clone())).await.map(drop)
                    }
                    false => insist(|| job.send(signal.clone())).await,
                };
                sent.map_err(|error| format!("signal: {error}"))?;
            }
        }
        if let Err(problem) = expect_pieces(&job, &pieces).await {
            self.book.run.fail("waits take each signal once, and in order", problem);
        }
        Ok(())
    }

    pub(super) async fn relay_signals(&self) -> Result<(), String> {
        let (last, told) = (fastrand::usize(1..5), |error| format!("relay: {error}"));
        let first = Script::Relay { taken: Vec::new(), last }.letter().id(RELAY);
        let first = self.start(first.queue("big").context("relay", "first")).await?;
        let mut job = self.jobs[1].job(first.id().clone());
        for number in 0..=last {
            sleep(up_to(pick(&[20, 2_000].map(millis)))).await;
            for number in [number, fastrand::usize(..=number)] {
                let signal = Signal::new("number", number).idempotency_key(number.to_string());
                if !insist(|| self.any().send_to_task("Saga", RELAY, signal.clone())).await.map_err(told)? {
                    return Err(format!("the signal {number} has found no job of the relay"));
                }
            }
            // The loop has this key already, whichever of its jobs has got it.
            if let Some(id) = self.jobs[1].oldest("Saga", RELAY).await.map_err(told)? {
                let signal = Signal::new("number", number).idempotency_key(number.to_string());
                let current = self.any().job(id);
                insist(|| current.send(signal.clone())).await.map_err(told)?;
            }
            if number == 1 && !job.status().await.map_err(told)?.has_ended() {
                self.book.run.count(Situation::PassedOnSignal);
            }
        }
        for number in 0..=last {
            if let Err(problem) = expect_pieces(&job, &Vec::from_iter(0..=number)).await {
                self.book.run.fail("a successor gets each unread signal once, and in order", problem);
                break;
            }
            let info = job.info().await.map_err(told)?;
            if info.queue.as_deref() != Some("big") || !info.context.contains_key("relay") {
                self.book.run.fail("a successor inherits the queue and the context", format!("{info:?}"));
            }
            let restart = job.steps().await.map_err(told)?.into_iter().find(|step| step.name == "restart");
            if let Some(id) = restart.and_then(|step| serde_json::from_slice::<String>(&step.result?).ok()) {
                job = self.jobs[1].job(id.parse().map_err(told)?);
            }
        }
        Ok(())
    }

    pub(super) async fn race_signals(&self) -> Result<(), String> {
        const COUNT: usize = 6;
        let job = self.start(Script::Races(COUNT).letter().delay(up_to(millis(1_000)))).await?;
        for number in 0..COUNT {
            let signal = Signal::new(PARITIES[number % 2], number).idempotency_key(number.to_string());
            insist(|| job.send(signal.clone())).await.map_err(|error| format!("signal: {error}"))?;
        }
        let mut got = job.result::<Vec<usize>>(None).await.map_err(|error| error.to_string())?;
        got.sort_by_key(|number| number % 2);
        if got != [0, 2, 4, 1, 3, 5] {
            self.book.run.fail("the loser of a race leaves its signal to the next wait", format!("{got:?}"));
        }
        Ok(())
    }

    /// A parent holds the only slot for descendants that need it too, while a stranger waits for it.
    pub(super) async fn share_a_slot(&self) -> Result<(), String> {
        let [one, two, stranger] = [(); 3].map(|()| self.book.add_limited(FAMILIES, millis(800)));
        let lends = |child| Script::Lends(Box::new(child));
        let second = if one_in(2) { lends(Script::Limited(two)) } else { Script::Limited(two) };
        let family = lends(Script::Children(vec![Script::Limited(one), second]));
        let follow = async |script: Script, pieces: &[usize]| {
            sleep(up_to(millis(2_000))).await;
            expect_pieces(&self.start(on_any_route(script.letter())).await?, pieces).await
        };
        let (of_family, of_stranger) = ([one, two], [stranger]);
        tokio::try_join!(follow(family, &of_family), follow(Script::Limited(stranger), &of_stranger))?;
        self.book.run.count(Situation::LentSlot);
        Ok(())
    }

    /// The slot is offered to a task for which no worker is free. The job of an actor that waits behind it must get it.
    pub(super) async fn pass_an_offer(&self) -> Result<(), String> {
        let [first, absent, last] = [(); 3].map(|()| self.book.add_limited(OFFERS, millis(400)));
        self.book.pieces.lock().unwrap()[first].shortest = millis(3_000);
        let visit = |piece: usize| Letter::new(("Visit", piece.to_string()), "limited", (piece,));
        self.start(visit(first)).await?;
        sleep(up_to(millis(1_000))).await;
        let task = self.start(on_any_route(Letter::task("Clerk", (Some(absent),)))).await?;
        sleep(up_to(millis(1_000))).await;
        let has_begun = self.jobs[1].job(task.id().clone()).info().await.is_ok_and(|it| it.began.is_some());
        for _ in 0..3 {
            self.start(Letter::task("Clerk", (None::<usize>,)).priority(5)).await?;
        }
        self.start(visit(last)).await?.result::<usize>(None).await.map_err(|error| error.to_string())?;
        if has_begun && self.book.pieces.lock().unwrap()[absent].began().is_none() {
            self.book.run.count(Situation::OfferTakenBack);
        }
        self.book.may_clerks_rest.store(true, Ordering::Relaxed);
        task.result::<()>(None).await.map_err(|error| error.to_string())
    }

    pub(super) async fn undo(&self) -> Result<(), String> {
        const ID: &str = "undos";
        sleep(up_to(millis(2_000))).await;
        let steps = [(); 2].map(|()| {
            let piece = self.book.add(|piece| piece.line = Some(("Errand", ID)));
            let undo = Order { id: ID.to_owned(), piece, term: Term::Queue };
            (self.book.add(|piece| (piece.is_task, piece.fails_once) = (false, one_in(5))), undo)
        });
        let job = self.start(Script::Undos { steps: steps.to_vec(), refuses: one_in(3) }.letter()).await?;
        if !one_in(3) {
            sleep(up_to(millis(1_000))).await;
            insist(|| job.cancel()).await.map_err(|error| format!("cancel: {error}"))?;
        }
        let result = job.result::<Vec<usize>>(None).await;
        let doubts = insist(|| job.info()).await.map_err(|error| format!("info: {error}"))?.doubts;
        self.outwait(ID).await;
        let (pieces, run) = (self.book.pieces.lock().unwrap(), &self.book.run);
        for (piece, undo) in &steps {
            let is_due = result.is_err() && pieces[*piece].returned().is_some();
            let is_undone = pieces[undo.piece].returned().is_some();
            if is_due != is_undone && !(is_due && doubts.contains(&piece.to_string())) {
                let problem = format!("{piece} of {}, which has ended with {result:?}", job.id());
                run.fail("a task undoes exactly what has taken effect without success", problem);
            }
        }
        if let (Some(first), Some(last)) =
            (pieces[steps[0].1.piece].began(), pieces[steps[1].1.piece].began())
        {
            run.count(Situation::UndoneTask);
            if first < last {
                run.fail("the undos of a task run the last first", job.id().to_string());
            }
        }
        Ok(())
    }

    pub(super) async fn gamble(&self) -> Result<(), String> {
        sleep(up_to(millis(3_000))).await;
        let fate = pick(&[Fate::Succeeds, Fate::Fails, Fate::Refuses, Fate::Hangs, Fate::Sleeps]);
        let job = self.jobs[1].job(self.start(Letter::task("Gamble", (fate,))).await?.id().clone());
        let (told, mut failures) = (|error| format!("a task that {fate:?}: {error}"), 0);
        if one_in(4) {
            sleep(up_to(millis(2_000))).await;
            job.cancel().await.map_err(told)?;
        }
        loop {
            drop(job.result::<()>(None).await);
            let info = job.info().await.map_err(told)?;
            self.book.run.count(match info.status {
                JobStatus::Failed => Situation::FailedTask,
                JobStatus::Refused => Situation::RefusedTask,
                _ if info.has_timed_out => Situation::TimedOutTask,
                _ => break,
            });
            failures += 1;
            if failures > 1 || info.status == JobStatus::Refused || one_in(2) {
                break;
            }
            job.retry(false).await.map_err(told)?;
        }
        while self.open().await.iter().any(|job| job.contains("Alarm")) {
            sleep(millis(1_000)).await;
        }
        let (alarms, id) = (self.book.alarms.lock().unwrap(), job.id().to_string());
        if alarms.len() != failures || alarms.keys().any(|(failed, _)| *failed != id) {
            let problem = format!("{id} {fate:?}, and {failures} such endings have started {alarms:?}");
            self.book.run.fail("each failure, refusal and timeout starts `on_failure` once", problem);
        }
        Ok(())
    }
}
