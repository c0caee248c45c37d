//! What follows the end of a job: its hook, a retry, and the removal of its record. The model lets each job end once, so this
//! one has a type of its own, and its caller checks it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::jobs::{self, JobError, JobHandle};
use quark_actors::messages::{Letter, Retry};
use quark_actors::steps::{step, turn_step};
use quark_actors::{ActorRef, Beside, Error, ErrorKind, Result, SiloBuilder, Turn, WithActors as _, actor};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::plan::{Feature, Situation, millis, one_in, up_to};
use crate::run::Run;

pub(crate) const TYPE: &str = "Invoice";
const ID: &str = "only";
const KEEP_JOBS: Duration = Duration::from_secs(90);
/// The time after that within which a record must be gone.
const SWEEP: Duration = Duration::from_secs(90);
const RECEIPT: u32 = 7;

/// Each seed has its own process.
static IS_MENDED: AtomicBool = AtomicBool::new(false);
static HAS_LATE_START: AtomicBool = AtomicBool::new(false);

/// Records that the store has applied a start after its silo had given up on it.
pub(crate) fn note_late_start() {
    HAS_LATE_START.store(true, Ordering::Relaxed);
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Facts {
    bookings: u32,
    endings: Vec<String>,
    looks: u32,
}

struct Invoice;

#[actor(state = Facts, keep_jobs = KEEP_JOBS)]
impl Invoice {
    #[job]
    async fn settle(&self, job: Beside<Facts>) -> Result<u32> {
        turn_step(&job, "book", |facts| {
            facts.bookings += 1;
            Ok(())
        })
        .await?;
        let pay = || async {
            sleep(up_to(millis(200))).await;
            let receipt = IS_MENDED.load(Ordering::Relaxed).then_some(RECEIPT);
            receipt.ok_or_else(|| Error::new(ErrorKind::HandlerFailed, "the bank is closed"))
        };
        step(&job, "pay", pay).retry(Retry::new().attempts(1)).await
    }

    async fn on_job_end(&self, facts: &mut Turn<Facts>, status: String) {
        facts.endings.push(status);
    }

    async fn facts(&self, facts: &mut Turn<Facts>) -> Facts {
        // Only a write finds out that a stranger has changed the state.
        facts.looks += 1;
        Facts::clone(facts)
    }

    async fn forget(&self, facts: &mut Turn<Facts>) {
        jobs::forget(facts);
    }
}

pub(crate) fn join(options: &Options, builder: SiloBuilder) -> SiloBuilder {
    let options =
        Options { store: options.store.clone(), turn_timeout: options.turn_timeout, ..Options::default() };
    builder.actor_with(options, |_: &str| Invoice)
}

/// Follows one job from its start until its record is gone.
pub(crate) async fn follow(run: Arc<Run>) {
    run.count(Feature::RetriedJob);
    let problem = match timeout(crate::LIMIT + KEEP_JOBS + SWEEP, check(&run)).await {
        Ok(Ok(())) => return,
        Ok(Err(problem)) => problem,
        Err(_) => "its caller still waits".to_owned(),
    };
    run.fail("a failed job goes on after a retry, tells its hook of each end, and is forgotten", problem);
}

async fn check(run: &Run) -> Result<(), String> {
    sleep(up_to(millis(2_000))).await;
    let start = || jobs::start(run.client(), Letter::new((TYPE, ID), "settle", ())).idempotency_key("once");
    let job = insist(start).await.map_err(|error| format!("start: {error}"))?;
    let first = job.result::<u32>(None).await;
    if !matches!(first.as_ref().map_err(JobError::of), Err(Some(JobError::Failed(_)))) {
        return Err(format!("its first outcome is {first:?}"));
    }
    IS_MENDED.store(true, Ordering::Relaxed);
    let retried = Instant::now();
    // After a lost answer, the repetition is refused.
    let retry = insist(|| job.retry(false)).await;
    let second = job.result::<u32>(None).await;
    if second != Ok(RECEIPT) {
        return Err(format!("after the retry, {retry:?}, its outcome is {second:?}"));
    }
    let invoice = ActorRef::new(run.client(), TYPE, ID);
    check_facts(&invoice).await?;
    if one_in(4) {
        run.count(Situation::ExpiredJob);
        return check_expiry(&job, retried).await;
    }
    run.count(Situation::ForgottenJob);
    HAS_LATE_START.store(false, Ordering::Relaxed);
    let (): () = insist(|| invoice.call("forget", ())).await.map_err(|error| format!("forget: {error}"))?;
    // "It also erases the keys, so a start with an unknown outcome that reaches the store afterwards runs again."
    let status = insist(|| job.status()).await.ok().filter(|_| !HAS_LATE_START.load(Ordering::Relaxed));
    status.map_or(Ok(()), |status| Err(format!("it is forgotten, and {status:?}")))
}

async fn check_facts(invoice: &ActorRef) -> Result<(), String> {
    loop {
        let facts: Facts = insist(|| invoice.call("facts", ())).await.map_err(|error| error.to_string())?;
        if facts.endings.len() >= 2 {
            let is_right = facts.bookings == 1 && facts.endings == ["failed", "done"];
            return if is_right { Ok(()) } else { Err(format!("it has left {facts:?}")) };
        }
        sleep(millis(300)).await;
    }
}

/// The job has ended between `retried` and now.
async fn check_expiry(job: &JobHandle, retried: Instant) -> Result<(), String> {
    let latest = Instant::now() + KEEP_JOBS + SWEEP;
    while insist(|| job.status()).await.is_ok() {
        if Instant::now() > latest {
            return Err("it does not expire".to_owned());
        }
        sleep(millis(5_000)).await;
    }
    let kept = retried.elapsed();
    if kept < KEEP_JOBS { Err(format!("it has expired after {kept:?}")) } else { Ok(()) }
}

/// Repeats a request through the faults, until it is answered or found invalid.
pub(crate) async fn insist<T, F: IntoFuture<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    loop {
        match request().await {
            Err(error) if error.kind() != ErrorKind::InvalidArgument => {}
            answer => return answer,
        }
        sleep(millis(300)).await;
    }
}
