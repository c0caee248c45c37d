//! The probe that README.md in this folder describes, in Rust.

use std::collections::{HashMap, HashSet};
use std::io::Write as _;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::collections::{self, KeyRange, Map, Reader};
use quark_actors::host::Options;
use quark_actors::jobs::{IfExists, Jobs, Signal};
use quark_actors::messages::{
    self, Addressee as _, Enqueue as _, InOperation as _, Letter, Operation, Retry, RetryLater,
};
use quark_actors::steps::{self, StepFailed};
use quark_actors::tasks::{IfInterrupted, Task, WithTasks as _};
use quark_actors::{
    ActorRef, Beside, Blob, Caller, EndReason, MethodError, OnFailure, Refusal, Result, Schedule, Silo, Turn,
    WithActors as _, actor, in_turn,
};
use serde::{Deserialize, Serialize};
use tracing::span;

/// The `silence_timeout` of the silo that was started last.
static SILENCE_MS: AtomicI64 = AtomicI64::new(0);
/// Its `overlap_saves`.
static OVERLAPS: AtomicBool = AtomicBool::new(false);
/// Its `retry_policy`.
static POLICY: Mutex<Option<Retry>> = Mutex::new(None);

const NOTES: collections::Log<i64> = collections::Log::new("notes");
const MARKS: Map<(String, u64), i64> = Map::new("marks");
const TREES: collections::Log<Tree> = collections::Log::new("trees");

/// The notes, the marks, and one mark.
type Kept = (Vec<i64>, Vec<((String, u64), i64)>, Option<i64>);

fn next_number() -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[derive(Serialize, Deserialize)]
struct Tally {
    count: i64,
    token: i64,
}

impl Default for Tally {
    fn default() -> Self {
        Self { count: 0, token: next_number() }
    }
}

#[derive(Refusal, Serialize, Deserialize)]
struct Declined {
    count: i64,
}

#[derive(Refusal, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Reason {
    Declined { count: i64 },
    BadPrice { price: f64 },
}

/// A `Result` under another name.
type Outcome = Result<(), Declined>;

#[derive(Serialize, Deserialize)]
struct Tree {
    branches: Vec<Tree>,
}

struct Probe(i64);

#[actor(
    state = Tally,
    silence_timeout = Duration::from_millis(SILENCE_MS.load(Ordering::Relaxed).unsigned_abs()),
    overlap_saves = OVERLAPS.load(Ordering::Relaxed),
    retry_policy = POLICY.lock().expect("no panic while locked").clone().unwrap_or_default()
)]
impl Probe {
    async fn on_activate(&self, tally: &mut Turn<Tally>) -> Result<()> {
        if tally.id() == "eager" {
            tally.count += 10;
            change(tally, "remind")?;
            change(tally, "note")?;
        }
        Ok(())
    }

    async fn on_deactivate(&self, tally: &mut Turn<Tally>, reason: EndReason) {
        if (tally.id(), reason) == ("noting", EndReason::Failed) {
            tally.count += 100;
        }
    }

    fn upgrade(&self, _schema: u32, old: Tally) -> Option<Tally> {
        Some(Tally { count: old.count * 1000, ..old })
    }

    async fn run(&self, tally: &mut Turn<Tally>, script: String) -> Result<[i64; 3], MethodError> {
        let mut words = script.split_whitespace();
        while let Some(word) = words.next() {
            match word {
                "save" => tally.save().await?,
                "fail" => return Err(MethodError::Failed("broken".into())),
                "first" if is_repeated(tally.operation()) => break,
                "first" => {}
                "soon" => {
                    let rest = words.by_ref().collect::<Vec<_>>().join(" ");
                    tally.remind("run", Schedule::after(Duration::ZERO).arguments((rest,)))?;
                }
                _ if is_about_attempts(word) => attempt(word, tally.operation())?,
                "charge" => charge(tally.silo(), tally.operation()).await?,
                _ if word.starts_with("send:") || word.starts_with("job:") => send(tally, word, &mut words)?,
                _ if word.starts_with("cron=") => change(tally, word)?,
                _ if word.contains(['/', ':']) => wait(tally.silo(), word, &mut words).await?,
                _ => change(tally, word)?,
            }
        }
        Ok([tally.count, tally.token, self.0])
    }

    #[interleaved]
    async fn beside(&self, tally: Beside<Tally>, script: String) -> Result<[i64; 3]> {
        follow(&tally, &script).await.map(|()| [tally.count, tally.token, 0])
    }

    #[interleaved]
    async fn parts(&self, tally: Beside<Tally>, script: String) -> Result<()> {
        follow(&tally, &script).await
    }

    async fn read(&self, tally: &mut Turn<Tally>, script: String) -> Result<Kept, MethodError> {
        self.run(tally, script).await?;
        Ok(kept(tally).await?)
    }

    #[interleaved]
    async fn peek(&self, tally: Beside<Tally>, script: String) -> Result<Kept> {
        follow(&tally, &script).await?;
        kept(&tally).await
    }

    async fn tag(&self, tally: &mut Turn<Tally>, pairs: Option<HashSet<(i64, i64)>>, fee: f64) -> i64 {
        drop((pairs, fee));
        tally.count += 1;
        tally.count
    }

    async fn on_child_failure(&self, tally: &mut Turn<Tally>, _child: String, _error: String) {
        tally.count += 1;
    }

    #[job]
    async fn work(&self, tally: Beside<Tally>, script: String) -> Result<f64> {
        follow(&tally, &script).await.map(|()| if script.contains('@') { 1.0 } else { f64::NAN })
    }

    async fn nan(&self, tally: &mut Turn<Tally>) -> f64 {
        tally.count += 1;
        f64::NAN
    }

    async fn keep(&self, tally: &mut Turn<Tally>, tree: Tree) -> Result<Vec<Tree>> {
        TREES.append(tally, &tree)?;
        TREES.last(tally, 1).await
    }

    async fn shut(&self, _tally: &mut Turn<Tally>) -> Outcome {
        Err(Declined { count: 1 })
    }

    #[job]
    async fn shut_job(&self, _tally: Beside<Tally>) -> Outcome {
        Err(Declined { count: 1 })
    }

    async fn _undo(&self, tally: &mut Turn<Tally>) {
        let cause = tally.operation().and_then(|operation| operation.cause.clone()).expect("a refusal");
        tally.count += 100 * Declined::of(&cause).map_or(10, |declined| declined.count);
    }

    async fn _tick(&self, tally: &mut Turn<Tally>) {
        tally.count += 1;
    }

    async fn _fail(&self, tally: &mut Turn<Tally>) -> Result<()> {
        tally.count += 1;
        change(tally, "fail")
    }
}

/// Takes a step or a wait. Boxed, because steps nest.
fn take_step<'a>(
    tally: &'a Beside<Tally>,
    word: &'a str,
) -> Pin<Box<dyn Future<Output = Result<Option<i64>>> + Send + 'a>> {
    Box::pin(async move {
        let [kind, name, script] = word.splitn(3, '=').collect::<Vec<_>>()[..] else { panic!("{word}") };
        let (script, pause) = (script.replace(',', " "), Duration::from_millis(10));
        let (time, policy) =
            (script.parse().map(Duration::from_millis).ok(), Retry::new().pauses(pause, pause));
        let step = match kind {
            "@sleep" => return steps::sleep(tally, name, time.expect("a time")).await.map(|()| None),
            "@until" => {
                return steps::until(tally, name, |tally| (tally.count > 1).then_some(tally.count), time)
                    .await;
            }
            "@step" => {
                let attempt = || async {
                    follow(tally, &script)
                        .await
                        .map(|()| steps::current_step().expect("a step").attempt.into())
                };
                return steps::step(tally, name, attempt).retry(policy.attempts(2)).await.map(Some);
            }
            "@race" => {
                let work = format!("@step=work={script}");
                let race = steps::race(tally, name).branch(take_step(tally, &work), |attempt| attempt);
                return race.branch(steps::next_signal(tally, "stop", "event", None), |value| value).await;
            }
            "@new" | "@skip" | "@typed" => return take_edited(tally, kind, name, &script).await,
            "@late" => {
                let late = || async {
                    std::thread::sleep(20 * pause);
                    Ok(i64::from(steps::current_step().expect("a step").attempt))
                };
                let step = steps::step(tally, name, late).retry(policy.attempts(2)).timeout(5 * pause);
                return step.undo(move |_| Probe::to("card").run(script.clone())).await.map(Some);
            }
            "@all" | "@first" => {
                let both = || side_by_side(tally, kind, &script);
                return steps::step(tally, name, both).retry(policy.attempts(2)).await.map(Some);
            }
            "@signal" => return steps::signal(tally, name, time).await,
            "@next" => return steps::next_signal(tally, name, "event", time).await,
            "@task" => {
                let task =
                    Letter::encoded_task("second_attempt_plus", format!("[{script}]")).context("more", "2");
                return steps::child_step(tally, name, task).retry(policy.attempts(2)).await.map(Some);
            }
            "@context" => {
                return Ok(tally.operation().and_then(|operation| operation.context.get(name)?.parse().ok()));
            }
            "@start" => {
                let (jobs, task) =
                    (Jobs::of(tally.silo()), Letter::encoded_task("answer_plus", format!("[{script}]")));
                if jobs.last(("answer_plus", name), "run").await?.is_some() {
                    return Ok(None);
                }
                let task = task.id(name).delay(10 * pause).priority(1).if_exists(IfExists::Skip);
                let task = task
                    .queue("probes")
                    .expires(Duration::from_secs(3_600))
                    .fairness_key("acme")
                    .attempt_timeout(Duration::from_secs(3_600))
                    .context("request", "7");
                jobs.start(task.clone()).await?;
                let job = jobs.start(task).await?;
                for _ in 0..2 {
                    jobs.send_to_task("answer_plus", name, Signal::new("answer", 2).idempotency_key("once"))
                        .await?;
                }
                return if jobs.signal_task("answer_plus", name, "answer", 0).await? {
                    job.result(None).await
                } else {
                    Ok(None)
                };
            }
            "@child" => {
                return steps::child_step(tally, name, Probe::to("card").work(script))
                    .await
                    .map(|one: f64| Some(one as i64));
            }
            "@undo" => steps::call_step(tally, name, Probe::to("card").run("add".to_owned()))
                .limit(steps::Limit::new("probes").at_once(1))
                .undo(move |_| Probe::to("card").run(script.clone())),
            "@call" => steps::call_step(tally, name, Probe::to("card").run(script)),
            _ => steps::turn_step(tally, name, move |tally| {
                script.split_whitespace().try_for_each(|word| change(tally, word))?;
                Ok([tally.count, tally.token, 0])
            }),
        };
        let step = if kind == "@hurry" {
            step.retry(policy).timeout(5 * pause)
        } else {
            step.retry(policy.attempts(2))
        };
        step.await.map(|seen| Some(seen[0]))
    })
}

async fn take_edited(tally: &Beside<Tally>, kind: &str, name: &str, switch: &str) -> Result<Option<i64>> {
    let (one, absent) = (steps::step(tally, name, || async { Ok(1) }), format!("no {name}"));
    match (kind, Path::new(switch).exists()) {
        ("@typed", true) => {
            steps::step(tally, name, || async { Ok(Vec::<String>::new()) }).await.map(|_| None)
        }
        ("@typed", false) | ("@new", true) => one.await.map(Some),
        ("@skip", true) => one.if_past(steps::IfPast::Skip).await,
        ("@skip", false) => steps::if_past(steps::IfPast::Skip, steps::sleep(tally, absent, Duration::ZERO))
            .await
            .map(|()| None),
        _ => steps::sleep(tally, absent, Duration::ZERO).await.map(|()| None),
    }
}

async fn side_by_side(tally: &Beside<Tally>, kind: &str, script: &str) -> Result<i64> {
    let (time, word) = script.split_once(' ').expect("a time and a word");
    let nap = steps::sleep(tally, "nap", Duration::from_millis(time.parse().expect("a time")));
    let letter = Probe::to("card").run(word.to_owned());
    if kind == "@first" {
        return tokio::select! {
            slept = nap => slept.map(|()| 0),
            called = steps::call_step::<(), _>(tally, "call", letter).into_future() => called.map(|()| 1),
        };
    }
    let ((), seen) =
        tokio::try_join!(nap, steps::call_step::<[i64; 3], _>(tally, "call", letter).into_future())?;
    if steps::current_step().expect("a step").attempt == 1 { Err("broken".into()) } else { Ok(seen[0]) }
}

fn outcome_of(step: Result<Option<i64>>) -> Result<String> {
    let error = match step {
        Ok(value) => return Ok(value.map_or_else(|| "none".to_owned(), |value| value.to_string())),
        Err(error) => error,
    };
    match (StepFailed::of(&error), Declined::of(&error)) {
        (Some(failed), _) => Ok(format!("StepFailed({},{})", failed.step, failed.exception_text)),
        (_, Some(declined)) => Ok(format!("Declined({})", declined.count)),
        _ => Err(error),
    }
}

async fn follow(tally: &Beside<Tally>, script: &str) -> Result<()> {
    let (mut words, mut outcomes) = (script.split_whitespace(), Vec::new());
    while let Some(word) = words.next() {
        match word {
            _ if word.starts_with('@') => outcomes.push(outcome_of(take_step(tally, word).await)?),
            _ if word.starts_with('>') => {
                std::fs::write(&word[1..], outcomes.join(" ")).expect("the test's folder exists");
            }
            "part" => tally.send(tally.count).await?,
            "turn" => {
                let rest: Vec<_> = words.by_ref().map(str::to_owned).collect();
                tally.in_turn(move |tally| rest.iter().try_for_each(|word| change(tally, word))).await??;
            }
            "nest" => in_turn(tally, async |_| tally.in_turn(|_| ()).await).await??,
            "last" => {
                let rest: Vec<_> = words.by_ref().map(str::to_owned).collect();
                let last = async move |tally: &mut Turn<Tally>| {
                    tally.finish_job()?;
                    for word in rest {
                        if word == "save" { tally.save().await? } else { change(tally, &word)? }
                    }
                    Result::<()>::Ok(())
                };
                in_turn(tally, last).await??;
                return Err("broken".into());
            }
            "first" if is_repeated(tally.operation()) => break,
            "first" => {}
            "charge" => charge(tally.silo(), tally.operation()).await?,
            "poke" => {
                ActorRef::new(tally.silo(), "Probe", "card").call::<[i64; 3]>("run", ("add",)).await?;
            }
            "fail" => return Err("broken".into()),
            _ if is_about_attempts(word) => attempt(word, tally.operation())?,
            _ => wait(tally.silo(), word, &mut words).await?,
        }
    }
    Ok(())
}

fn is_about_attempts(word: &str) -> bool {
    matches!(word, "fatal" | "later") || word.starts_with('+')
}

fn attempt(word: &str, operation: Option<&Operation>) -> Result<()> {
    let attempt = attempt_of(operation);
    match word {
        "fatal" => Err("broken for good".into()),
        "later" if attempt <= 3 => Err(RetryLater::after(Duration::from_millis(10)).into()),
        "later" => Ok(()),
        _ => {
            let file = std::fs::File::options().create(true).append(true).open(&word[1..]);
            file.and_then(|mut file| write!(file, "{attempt}")).map_err(|error| error.to_string().into())
        }
    }
}

fn change(tally: &mut Turn<Tally>, word: &str) -> Result<()> {
    match word {
        "add" => tally.count += 1,
        "refuse" => return Err(Declined { count: tally.count }.into()),
        "decline" => return Err(Declined { count: 10 }.into()),
        "variant" => return Err(Reason::Declined { count: tally.count }.into()),
        "refuse_nan" => return Err(Reason::BadPrice { price: f64::NAN }.into()),
        "remind_nan" => tally.remind("nan", Duration::ZERO)?,
        "shut" => {
            let own = Probe::to(tally.id());
            tally.enqueue(own.shut().on_error(own._undo()))?;
            tally.enqueue(own.shut_job().on_error(own._undo()))?;
        }
        _ if is_about_attempts(word) => attempt(word, tally.operation())?,
        "time_job" => tally.set_timer("work", Duration::from_secs(1))?,
        "remind_job" => tally.remind("work", Schedule::after(Duration::ZERO).arguments(("turn add",)))?,
        _ if word.starts_with("at=") => {
            let since = Duration::from_millis(word[3..].parse().expect("a Unix time"));
            tally.remind("_tick", SystemTime::UNIX_EPOCH + since)?;
        }
        _ if word.starts_with("cron=") => {
            let word = word[5..].replace(',', " ");
            let (text, zone) = word.split_once('=').expect("a zone");
            tally.remind("_tick", Schedule::cron(text, zone).name("dates"))?;
        }
        "outside" => {
            let enqueuing = messages::enqueue(tally.silo(), Probe::to("bob").run("add".to_owned()));
            tokio::spawn(enqueuing.into_future());
        }
        "timer" => tally.set_timer("_tick", Duration::from_millis(20))?,
        "bad_timer" => tally.set_timer("_fail", Duration::from_millis(20))?,
        "remind" => tally.remind("_tick", Duration::ZERO)?,
        "deactivate" => tally.deactivate(),
        "delete" => tally.delete(),
        "post" => send(tally, "send:bob", &mut "add".split_whitespace())?,
        "note" => {
            let count = tally.count;
            let position = NOTES.append(tally, &count)?;
            MARKS.insert(tally, &mark(position), &count)?;
        }
        "forget" => {
            let first = NOTES.positions(tally)?.start;
            NOTES.trim(tally, first + 1)?;
            MARKS.remove(tally, &mark(first))?;
        }
        "wipe" => MARKS.clear(tally)?,
        "cancel" => tally.cancel_jobs(),
        _ => panic!("broken"),
    }
    Ok(())
}

fn mark(position: u64) -> (String, u64) {
    ("ü".to_owned(), position)
}

fn kept<R: Reader>(actor: &R) -> impl Future<Output = Result<Kept>> + Send + use<R> {
    let reads = (NOTES.last(actor, 3), MARKS.items(actor, KeyRange::default().reversed().limit(3)));
    let one = MARKS.get(actor, &mark(1));
    async move { Ok((reads.0.await?, reads.1.await?, one.await?)) }
}

fn is_repeated(operation: Option<&Operation>) -> bool {
    attempt_of(operation) > 1
}

fn attempt_of(operation: Option<&Operation>) -> u32 {
    steps::current_step().map(|step| step.attempt).or(operation.map(|it| it.attempt)).unwrap_or(1)
}

async fn charge(silo: &Caller, operation: Option<&Operation>) -> Result<()> {
    let card =
        ActorRef::new(silo, "Probe", "card").idempotency_key(operation.expect("an operation").id.clone());
    card.call::<[i64; 3]>("run", ("add",)).await.map(drop)
}

fn send(tally: &mut Turn<Tally>, word: &str, rest: &mut std::str::SplitWhitespace<'_>) -> Result<()> {
    let (kind, other) = word.split_once(':').expect("an id");
    let (other, script) = (Probe::to(other), rest.collect::<Vec<_>>().join(" "));
    let letter = if kind == "send" { other.run(script) } else { other.work(script) };
    let undo = Probe::to(tally.id())._undo();
    tally.enqueue(letter.on_error(undo))
}

/// Waits for a file, or for a call.
async fn wait(silo: &Caller, word: &str, rest: &mut std::str::SplitWhitespace<'_>) -> Result<()> {
    if let Some((method, other)) = word.split_once(':') {
        let script = rest.collect::<Vec<_>>().join(" ");
        return ActorRef::new(silo, "Probe", other).call::<[i64; 3]>(method, (script,)).await.map(drop);
    }
    std::fs::write(format!("{word}.reached"), "").expect("the test's folder exists");
    while !Path::new(word).exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

async fn deal(job: &Beside<()>) -> Result<()> {
    let (card, in_step) = (Probe::to("card"), || "@turn=a=add".to_owned());
    charge(job.silo(), job.operation()).await?;
    messages::enqueue(job.silo(), card.run("add".to_owned())).idempotency_key("message").await?;
    Jobs::of(job.silo()).start(card.work(in_step())).idempotency_key("start").await?;
    let pay = steps::call_step::<[i64; 3], _>(job, "pay", card.run("add".to_owned()));
    pay.undo(|_| Probe::to("card").run("add add".to_owned())).await?;
    steps::child_step::<f64, _>(job, "child", card.work(in_step())).await?;
    steps::call_step::<i64, _>(job, "ring", Letter::new(("Bell", "door"), "ring", (1,))).await.map(drop)
}

async fn errand(job: Beside<()>, script: String) -> Result<u32> {
    let mut words = script.split_whitespace();
    while let Some(word) = words.next() {
        match (word, word.strip_prefix("edit=")) {
            ("refuse", _) => return Err(Declined { count: 1 }.into()),
            ("fresh", _) if job.operation().is_some_and(|operation| operation.was_interrupted) => break,
            ("fresh", _) => {}
            ("deal", _) => deal(&job).await?,
            ("count", _) => job.report(&(job.progress::<u32>()?.unwrap_or(0) + 1))?,
            ("last", _) => job.in_turn(Turn::finish_job).await??,
            ("fail", _) => return Err("broken".into()),
            ("start", _) => drop(Jobs::of(job.silo()).start(Letter::encoded_task("elsewhere", "[]")).await?),
            _ if word.starts_with("result=") => {
                return Jobs::of(job.silo()).job(word[7..].parse()?).result(None).await;
            }
            (_, Some(path)) => {
                if Path::new(path).exists() {
                    steps::step(&job, "new", || async { Ok(()) }).await?;
                }
                steps::step(&job, "old", || async { attempt(&format!("+{path}"), None) }).await?;
            }
            _ if is_about_attempts(word) => attempt(word, job.operation())?,
            _ => wait(job.silo(), word, &mut words).await?,
        }
    }
    Ok(attempt_of(job.operation()))
}

async fn swap(job: Beside<()>, runs: String, data: Blob) -> Result<(Option<Blob>, Blob, usize)> {
    let note = steps::step(&job, "note", || async { attempt(&format!("+{runs}"), None) });
    note.limit(steps::Limit::new("notes").at_once(1)).await?;
    Ok((steps::signal(&job, "other", None).await?, data.clone(), data.len()))
}

async fn relay(job: Beside<()>) -> Result<Option<i64>> {
    let number = steps::next_signal(&job, "next", "number", None).await?;
    if number != Some(0) {
        Jobs::of(job.silo()).start(Letter::encoded_task("relay", "[]").id("line")).await?;
    }
    if number == Some(7) {
        steps::sleep(&job, "rest", Duration::from_secs(3600)).await?;
    }
    Ok(number)
}

fn tasks() -> [Task; 6] {
    let pause = Duration::from_millis(10);
    let hurried = |job: Beside<()>| async move { steps::sleep(&job, "nap", Duration::from_secs(3600)).await };
    let limited = |name| {
        Task::new(name, errand)
            .retry_policy(Retry::new().attempts(2).pauses(pause, pause))
            .attempt_timeout(100 * pause)
            .grace(10 * pause)
    };
    [
        limited("limited"),
        limited("fragile").if_interrupted(IfInterrupted::Fail),
        Task::new("errand", errand)
            .retry_policy(Retry::new().attempts(2).pauses(pause, pause))
            .on_failure("mourn"),
        Task::new("swap", swap),
        Task::new("relay", relay).retry_policy(Retry::new().attempts(1)),
        Task::new("hurried", hurried).timeout(10 * pause),
    ]
}

/// Prints warnings and errors.
struct Log;

impl tracing::Subscriber for Log {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::WARN
    }
    fn event(&self, event: &tracing::Event<'_>) {
        eprintln!("{event:?}");
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

pub(crate) async fn serve(membership: &str, storage: &str) -> Result<()> {
    tracing::subscriber::set_global_default(Log).expect("there is no other");
    let number = |text: &str| text.parse::<u32>().expect("a number");
    let ms = |text: &str| Duration::from_millis(number(text).into());
    let mut silos = HashMap::new();
    while let Ok(Some(Ok(line))) = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [
                "start",
                id,
                cluster,
                on_failure,
                timeout,
                save_every,
                schema,
                overlap,
                _threads,
                attempts,
                first,
                longest,
                max_tasks,
            ] => {
                *POLICY.lock().expect("no panic while locked") = attempts.parse().ok().map(|attempts| {
                    let policy = Retry::new().attempts(attempts).pauses(ms(first), ms(longest));
                    policy.never(|error| error.message().contains("for good"))
                });
                OVERLAPS.store(overlap == "1", Ordering::Relaxed);
                SILENCE_MS.store(number(timeout).into(), Ordering::Relaxed);
                let options = Options {
                    on_failure: match on_failure {
                        "restart" => OnFailure::Restart,
                        "stop" => OnFailure::Stop,
                        _ => OnFailure::Resume,
                    },
                    turn_timeout: ms(timeout),
                    save_every: Some(ms(save_every)).filter(|delay| !delay.is_zero()),
                    schema: number(schema),
                    supervisor: Some(Arc::new(|_: &str| Some(("Probe".into(), "boss".into())))),
                    ..Options::default()
                };
                let silo =
                    Silo::builder(id).membership(membership.parse()?).cluster(cluster).storage(storage);
                let silo = match number(max_tasks) {
                    0 => silo,
                    count => silo.tasks_with(Options::default(), count as usize, tasks()),
                };
                match silo.actor_with(options, |_| Probe(next_number())).start().await {
                    Ok(silo) => drop(silos.insert(id.to_owned(), silo)),
                    Err(error) => {
                        println!("refused {}", error.message());
                        continue;
                    }
                }
            }
            ["stop", id] => {
                silos.remove(id).expect("it was started").stop(Duration::from_secs(10)).await.unwrap();
            }
            _ => return Err(line.clone().into()),
        }
        println!("done");
    }
    Ok(())
}
