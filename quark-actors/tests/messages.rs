//! Messages, jobs and calls with keys, as their users see them. The simulation puts them under faults.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{self, Addressee as _, Enqueue as _, InOperation as _, Letter};
use quark_actors::storage::{MemoryStore, Store};
use quark_actors::{
    ActorRef, Beside, Clock, Delivered, Error, ErrorKind, LoopbackNetwork, OnFailure, Refusal, Result, Silo,
    SiloBuilder, Turn, WithActors as _, actor,
};
use quark_testbed::InTime as _;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, PartialEq, Refusal, Serialize, Deserialize)]
struct Unwanted {
    text: String,
}

/// What the test and its actors share.
#[derive(Default)]
struct Stage {
    /// Each run of a method: its text, attempt and operation id.
    runs: watch::Sender<Vec<(String, u32, String)>>,
    /// The texts whose methods fail.
    broken: Mutex<HashSet<String>>,
    /// Lets jobs pass their first turn.
    is_open: watch::Sender<bool>,
}

impl Stage {
    fn run(&self, text: &str, operation: Option<&messages::Operation>) -> Result<()> {
        let (attempt, id) = operation.map(|it| (it.attempt, it.id.to_string())).unwrap_or_default();
        self.runs.send_modify(|runs| runs.push((text.to_owned(), attempt, id)));
        if self.broken.lock().unwrap().contains(text) {
            return Err("no database".into());
        }
        if text.starts_with("bad") { Err(Unwanted { text: text.to_owned() }.into()) } else { Ok(()) }
    }

    fn set_broken(&self, texts: &[&str]) {
        *self.broken.lock().unwrap() = texts.iter().map(|text| (*text).to_owned()).collect();
    }

    fn runs_of(&self, text: &str) -> Vec<(u32, String)> {
        self.runs.borrow().iter().filter(|run| run.0 == text).map(|run| (run.1, run.2.clone())).collect()
    }

    async fn wait_for_runs(&self, text: &str, count: usize) {
        let mut runs = self.runs.subscribe();
        let enough = runs.wait_for(|runs| runs.iter().filter(|run| run.0 == text).count() >= count);
        drop(tokio::time::timeout(MINUTE, enough).await.in_time("the method runs"));
    }
}

struct Board(Arc<Stage>);

type Notes = Vec<String>;

#[actor(state = Notes, max_jobs = 2)]
impl Board {
    async fn note(&self, notes: &mut Turn<Notes>, text: String) -> Result<usize> {
        notes.push(text.clone());
        self.0.run(&text, notes.operation())?;
        if text == "delete" {
            notes.delete();
        }
        if text == "save" {
            notes.save().await?;
        }
        Ok(notes.len())
    }

    async fn hang_once(&self, notes: &mut Turn<Notes>) -> Result<usize> {
        notes.push("hang".into());
        self.0.run("hang", notes.operation())?;
        if self.0.runs_of("hang").len() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(notes.len())
    }

    async fn tag(&self, notes: &mut Turn<Notes>, tags: HashSet<u8>, text: Option<String>) -> usize {
        notes.push(format!("{} {text:?}", tags.len()));
        notes.len()
    }

    async fn read(&self, notes: &mut Turn<Notes>) -> Notes {
        notes.clone()
    }

    async fn send(
        &self,
        notes: &mut Turn<Notes>,
        to: String,
        texts: Vec<String>,
        then: String,
    ) -> Result<()> {
        for text in texts {
            let letter =
                if text.contains("job") { Board::to(&*to).work(text) } else { Board::to(&*to).note(text) };
            let undo = Board::to(notes.id())._undo();
            notes.enqueue(if then == "on_error" { letter.on_error(undo) } else { letter })?;
        }
        match &*then {
            "fail" => return Err("no".into()),
            "delete" => notes.delete(),
            "cancel" => notes.cancel_jobs(),
            _ => {}
        }
        Ok(())
    }

    async fn send_any(
        &self,
        notes: &mut Turn<Notes>,
        actor_type: String,
        method: String,
        count: usize,
    ) -> Result<()> {
        (0..count).try_for_each(|_| notes.enqueue(Letter::new((&*actor_type, "other"), &*method, ("early",))))
    }

    async fn send_from_outside(&self, notes: &mut Turn<Notes>) -> Result<()> {
        messages::enqueue(notes.silo(), Board::to("other").note("no".into())).await
    }

    async fn _undo(&self, notes: &mut Turn<Notes>) {
        let cause = notes.operation().and_then(|it| it.cause.clone()).expect("it has a cause");
        notes.push(format!(
            "undo {}",
            Unwanted::of(&cause).map_or_else(|| cause.message().to_owned(), |it| it.text)
        ));
    }

    #[interleaved]
    async fn peek(&self, notes: Beside<Notes>, changes: bool) -> Result<usize> {
        if changes { notes.in_turn(|notes| notes.len()).await } else { Ok(notes.len()) }
    }

    #[job]
    async fn work(&self, notes: Beside<Notes>, text: String) -> Result<()> {
        if text == "deleting job" {
            notes.in_turn(Turn::delete).await?;
            return self.0.run(&text, notes.operation());
        }
        if text == "keyed job" {
            notes.silo().call(("Board", "other"), "read", "[]").idempotency_key("a key").await?;
        }
        let (first, last) = (format!("{text} began"), format!("{text} ended"));
        if !notes.contains(&first) {
            notes.in_turn(move |notes| notes.push(first)).await?;
        }
        self.0.run(&text, notes.operation())?;
        drop(self.0.is_open.subscribe().wait_for(|is_open| *is_open).await);
        let end = |notes: &mut Turn<Notes>| notes.finish_job().map(|()| notes.push(last));
        notes.in_turn(end).await?
    }
}

/// Runs the type `Late`, which the others lack.
struct Late(Arc<Stage>);

#[actor]
impl Late {
    async fn note(&self, turn: &mut Turn<()>, text: String) -> Result<()> {
        self.0.run(&text, turn.operation())
    }

    async fn send(&self, turn: &mut Turn<()>) -> Result<()> {
        turn.enqueue(Late::to("1").note("x".into()))
    }
}

struct World {
    options: Options,
    store: MemoryStore,
    network: LoopbackNetwork,
    stage: Arc<Stage>,
    name: u64,
}

impl World {
    fn new() -> Self {
        let store = MemoryStore::new();
        let options = Options {
            store: Some(Arc::new(store.clone()) as Arc<dyn Store>),
            clock: Clock::for_tests(),
            ..Options::default()
        };
        Self {
            options,
            store,
            network: LoopbackNetwork::new(),
            stage: Arc::default(),
            name: fastrand::u64(..),
        }
    }

    fn builder(&self, id: &str) -> SiloBuilder {
        Silo::builder(id)
            .membership(format!("memory://{}", self.name).parse().unwrap())
            .network(&self.network)
    }

    async fn silo(&self, id: &str) -> Silo {
        let stage = self.stage.clone();
        self.builder(id)
            .actor_with(self.options.clone(), move |_| Board(stage.clone()))
            .start()
            .await
            .unwrap()
    }

    async fn late_silo(&self, options: Options) -> Silo {
        let stage = self.stage.clone();
        self.builder("late").actor_with(options, move |_| Late(stage.clone())).start().await.unwrap()
    }

    async fn settle(&self, silo: &Silo) -> Result<()> {
        messages::settle(silo, &self.store, &self.options.clock, MINUTE).await
    }

    async fn pass(&self, silo: &Silo, time: Duration) -> Result<()> {
        self.options.clock.advance(time).await;
        self.settle(silo).await
    }
}

async fn send(silo: &Silo, from: &str, to: &str, texts: &[&str], then: &str) -> Result<()> {
    Board::at(silo, from)
        .send(to.into(), texts.iter().map(|text| (*text).to_owned()).collect(), then.into())
        .await
}

async fn read(silo: &Silo, id: &str) -> Notes {
    Board::at(silo, id).read().await.unwrap()
}

#[track_caller]
fn assert_error<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, text: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.message().contains(text), "{error:?}");
    error
}

// ---- Messages ----------------------------------------------------------------------------------------------------

#[tokio::test]
async fn messages_are_sent_with_their_turn_and_handled_in_order() {
    let world = World::new();
    let (silo, _other) = (world.silo("a").await, world.silo("b").await);
    let texts: Vec<_> = (0..100).map(|number| number.to_string()).collect();
    send(&silo, "ann", "bob", &["never"], "fail").await.unwrap_err();
    Board::at(&silo, "ann").send("bob".into(), texts.clone(), "delete".into()).await.unwrap();
    world.stage.wait_for_runs("99", 1).await;
    assert_eq!(read(&silo, "bob").await, texts);
}

#[tokio::test]
async fn a_failing_message_holds_up_only_its_sender_whatever_on_failure_says() {
    let mut world = World::new();
    world.options.on_failure = OnFailure::Stop;
    let silo = world.silo("a").await;
    world.stage.set_broken(&["first", "outside"]);
    send(&silo, "ann", "bob", &["first", "second"], "").await.unwrap();
    for text in ["outside", "behind it"] {
        messages::enqueue(&silo, Board::to("bob").note(text.into())).await.unwrap();
    }
    world.settle(&silo).await.unwrap();
    send(&silo, "cat", "bob", &["other"], "").await.unwrap();
    world.pass(&silo, Duration::from_secs(4)).await.unwrap();
    assert_eq!(read(&silo, "bob").await, ["behind it", "other"]);
    world.stage.set_broken(&["outside"]);
    world.pass(&silo, MINUTE).await.unwrap();
    assert_eq!(read(&silo, "bob").await, ["behind it", "other", "first", "second"]);
    let runs = world.stage.runs_of("first");
    assert!(
        runs.len() > 3 && runs.iter().zip(1..).all(|(run, attempt)| *run == (attempt, runs[0].1.clone())),
        "{runs:?}"
    );
}

#[tokio::test]
async fn a_message_is_set_aside_at_once_if_refused_and_after_a_day_of_failures() {
    let world = World::new();
    let silo = world.silo("a").await;
    world.stage.set_broken(&["broken"]);
    send(&silo, "ann", "bob", &["broken", "last"], "").await.unwrap();
    world.pass(&silo, 23 * HOUR).await.unwrap();
    assert!(read(&silo, "bob").await.is_empty());
    assert_error(
        world.pass(&silo, 2 * HOUR).await,
        ErrorKind::HandlerFailed,
        "note to Board/bob was set aside: no database",
    );
    send(&silo, "ann", "bob", &["bad", "next"], "").await.unwrap();
    world.settle(&silo).await.unwrap_err();
    assert_eq!(read(&silo, "bob").await, ["last", "next"]);
    assert_eq!(world.stage.runs_of("bad").len(), 1);
}

#[tokio::test]
async fn on_error_is_sent_in_place_of_setting_a_message_or_job_aside() {
    let world = World::new();
    let silo = world.silo("a").await;
    for text in ["good", "bad", "bad job"] {
        send(&silo, "ann", "bob", &[text], "on_error").await.unwrap();
        world.settle(&silo).await.unwrap();
    }
    assert_eq!(read(&silo, "ann").await, ["undo bad", "undo bad job"]);
}

#[tokio::test]
async fn a_deletion_drops_only_the_messages_of_the_actor_itself() {
    let world = World::new();
    let silo = world.silo("a").await;
    world.stage.set_broken(&["own", "other"]);
    send(&silo, "bob", "bob", &["own"], "").await.unwrap();
    send(&silo, "ann", "bob", &["other"], "").await.unwrap();
    world.settle(&silo).await.unwrap();
    send(&silo, "bob", "bob", &["own job"], "delete").await.unwrap();
    world.stage.set_broken(&[]);
    world.pass(&silo, MINUTE).await.unwrap();
    assert_eq!(read(&silo, "bob").await, ["other"]);
}

#[tokio::test]
async fn nothing_of_its_own_runs_after_a_message_or_a_job_has_deleted_the_actor() {
    let world = World::new();
    let silo = world.silo("a").await;
    send(&silo, "bob", "bob", &["delete", "too late"], "").await.unwrap();
    send(&silo, "ann", "cat", &["deleting job"], "").await.unwrap();
    world.stage.wait_for_runs("deleting job", 1).await;
    world.settle(&silo).await.unwrap();
    assert_eq!(["too late", "deleting job"].map(|text| world.stage.runs_of(text).len()), [0, 1]);
}

#[tokio::test]
async fn messages_wait_for_a_silo_that_runs_their_type() {
    let world = World::new();
    let silo = world.silo("a").await;
    Board::at(&silo, "ann").send_any("Late".into(), "note".into(), 1).await.unwrap();
    for _ in 0..2 {
        messages::enqueue(&silo, Late::to("1").note("once".into())).idempotency_key("k").await.unwrap();
    }
    let other = messages::enqueue(&silo, Late::to("1").note("twice".into())).idempotency_key("k");
    assert_error(other.await, ErrorKind::InvalidArgument, "with other arguments");
    assert_error(world.settle(&silo).await, ErrorKind::NoSilo, "no silo runs its type");
    let late = world.late_silo(world.options.clone()).await;
    world.stage.wait_for_runs("early", 1).await;
    world.settle(&late).await.unwrap();
    assert_eq!(world.stage.runs_of("once").len(), 1);
}

#[tokio::test]
async fn letters_that_could_never_be_handled_are_refused_at_once() {
    let world = World::new();
    let silo = world.silo("a").await;
    let _handler = world.builder("h").handler_for("Raw", |_| async { Ok("") }).start().await.unwrap();
    drop(silo.watch().wait_for(|view| view.silos().len() == 2).await);
    let ann = Board::at(&silo, "ann");
    for (actor_type, method, count, problem) in [
        ("Board", "_undo", 1, "only its own actor"),
        ("Board", "peek", 1, "takes no turn"),
        ("Board", "quark.remind", 1, "reserved"),
        ("Raw", "note", 1, "has a handler"),
        ("Board", "note", 10_001, "10001 messages"),
    ] {
        assert_error(
            ann.send_any(actor_type.into(), method.into(), count).await,
            ErrorKind::HandlerFailed,
            problem,
        );
    }
    assert_error(ann.send_from_outside().await, ErrorKind::HandlerFailed, "within a turn");
    assert_error(
        messages::enqueue(&silo, Letter::new(("Board", "ann"), "peek", ())).await,
        ErrorKind::InvalidArgument,
        "takes no turn",
    );
    assert_error(
        ActorRef::new(&silo, "Raw", "1").retry().call::<()>("note", ()).await,
        ErrorKind::InvalidArgument,
        "has a handler",
    );
    world.settle(&silo).await.unwrap();
    assert!(world.stage.runs.borrow().is_empty());
}

#[tokio::test]
async fn all_of_it_needs_a_store() {
    let world = World::new();
    let (silo, stage) = (world.late_silo(Options::default()).await, world.stage.clone());
    assert_error(Late::at(&silo, "1").send().await, ErrorKind::HandlerFailed, "need a store");
    assert_error(Late::at(&silo, "1").retry().send().await, ErrorKind::InvalidArgument, "need a store");
    assert_error(
        messages::enqueue(&silo, Late::to("1").send()).await,
        ErrorKind::InvalidArgument,
        "need a store",
    );
    let with_jobs = world.builder("b").actor(move |_| Board(stage.clone())).start().await;
    assert_error(with_jobs.map(drop), ErrorKind::InvalidArgument, "Board has jobs");
}

// ---- Jobs --------------------------------------------------------------------------------------------------------

#[tokio::test]
async fn the_jobs_of_an_actor_run_in_order_beside_its_messages_and_within_the_limit() {
    let world = World::new();
    let silo = world.silo("a").await;
    send(&silo, "ann", "bob", &["job 1", "job 2", "message"], "").await.unwrap();
    world.stage.wait_for_runs("job 1", 1).await;
    world.stage.wait_for_runs("message", 1).await;
    send(&silo, "cat", "cat", &["job of cat"], "").await.unwrap();
    world.stage.wait_for_runs("job of cat", 1).await;
    send(&silo, "dan", "dan", &["job of dan"], "").await.unwrap();
    world.options.clock.advance(HOUR).await;
    assert_eq!(world.stage.runs.borrow().len(), 3, "a silo runs two jobs, and they keep their actors");
    world.stage.is_open.send_replace(true);
    world.settle(&silo).await.unwrap();
    let notes: Vec<_> = read(&silo, "bob").await.into_iter().filter(|note| note != "message").collect();
    assert_eq!(notes, ["job 1 began", "job 1 ended", "job 2 began", "job 2 ended"]);
    assert_eq!(read(&silo, "dan").await.len(), 2);
}

#[tokio::test]
async fn a_job_begins_again_after_each_stop_and_is_set_aside_after_five_crashes() {
    let world = World::new();
    let mut silo = world.silo("a").await;
    send(&silo, "ann", "ann", &["job"], "").await.unwrap();
    for run in 1..=12 {
        world.stage.wait_for_runs("job", run).await;
        if run <= 7 {
            silo.stop(MINUTE).await.unwrap();
        }
        drop(silo);
        silo = world.silo(&format!("silo-{run}")).await;
    }
    assert_error(world.settle(&silo).await, ErrorKind::HandlerFailed, "has crashed during 5 runs");
    let attempts: Vec<_> = world.stage.runs_of("job").into_iter().map(|(attempt, _)| attempt).collect();
    assert_eq!(attempts, [1, 1, 1, 1, 1, 1, 1, 1, 2, 3, 4, 5]);
    assert_eq!(read(&silo, "ann").await, ["job began"]);
}

#[tokio::test]
async fn only_a_job_that_has_used_a_key_does_not_begin_again_after_keep_keys() {
    let world = World::new();
    let silo = world.silo("a").await;
    for (actor, text) in [("ann", "keyed job"), ("bob", "job")] {
        send(&silo, actor, actor, &[text], "").await.unwrap();
        world.stage.wait_for_runs(text, 1).await;
    }
    silo.stop(MINUTE).await.unwrap();
    drop(silo);
    world.options.clock.advance(73 * HOUR).await;
    world.stage.is_open.send_replace(true);
    assert_error(
        world.settle(&world.silo("b").await).await,
        ErrorKind::HandlerFailed,
        "more than keep_keys after it began",
    );
    assert_eq!(["keyed job", "job"].map(|text| world.stage.runs_of(text).len()), [1, 2]);
}

#[tokio::test]
async fn cancel_jobs_ends_the_running_job_and_drops_the_others() {
    let world = World::new();
    let silo = world.silo("a").await;
    send(&silo, "ann", "ann", &["job 1"], "").await.unwrap();
    world.stage.wait_for_runs("job 1", 1).await;
    messages::enqueue(&silo, Board::to("ann").work("job 2".into())).await.unwrap();
    send(&silo, "ann", "ann", &["job 3"], "cancel").await.unwrap();
    send(&silo, "ann", "ann", &["job 4"], "").await.unwrap();
    world.stage.wait_for_runs("job 4", 1).await;
    world.stage.is_open.send_replace(true);
    world.settle(&silo).await.unwrap();
    assert_eq!(read(&silo, "ann").await, ["job 1 began", "job 4 began", "job 4 ended"]);
}

// ---- Keys --------------------------------------------------------------------------------------------------------

#[tokio::test]
async fn a_key_remembers_a_reply_or_a_refusal_but_no_failure_until_its_time_is_over() {
    let world = World::new();
    let silo = world.silo("a").await;
    let note = async |text: &str| Board::at(&silo, "ann").idempotency_key(text).note(text.into()).await;
    world.stage.set_broken(&["broken"]);
    let (first, second) = tokio::join!(note("good"), note("good"));
    assert_eq!((first, second), (Ok(1), Ok(1)));
    let refusal = note("bad").await.unwrap_err();
    assert_error(note("broken").await, ErrorKind::HandlerFailed, "no database");
    world.stage.set_broken(&[]);
    send(&silo, "ann", "ann", &[], "delete").await.unwrap();
    world.options.clock.advance(71 * HOUR).await;
    assert_eq!((note("broken").await, note("good").await, note("bad").await), (Ok(1), Ok(1), Err(refusal)));
    assert_eq!(["good", "bad", "broken"].map(|text| world.stage.runs_of(text).len()), [1, 1, 2]);
    world.options.clock.advance(2 * HOUR).await;
    assert_eq!(note("good").await, Ok(2));
}

#[tokio::test]
async fn a_key_belongs_to_one_method_and_its_arguments_in_any_spelling() {
    let world = World::new();
    let silo = world.silo("a").await;
    let call =
        |method, arguments: &'static str| silo.call(("Board", "ann"), method, arguments).idempotency_key("k");
    for arguments in ["[[1,2]]", "[[2, 1], null]", r#"{"tags":[2,1]}"#] {
        assert_eq!(call("tag", arguments).await.unwrap(), "1");
    }
    assert_error(
        call("tag", "[[1,3]]").await,
        ErrorKind::InvalidArgument,
        r#"idempotency_key="k": was used for tag with other"#,
    );
    assert_eq!(call("note", r#"["x"]"#).await.unwrap(), "2");
}

#[tokio::test]
async fn a_call_with_a_key_whose_turn_a_stop_cuts_off_is_repeated_at_the_next_owner() {
    let world = World::new();
    let (first, second) = (world.silo("a").await, world.silo("b").await);
    let (owner, other) = if second.owns("Board", "ann").unwrap() { (second, first) } else { (first, second) };
    let stop = async {
        world.stage.wait_for_runs("hang", 1).await;
        owner.stop(Duration::from_millis(50)).await.unwrap();
    };
    let (answer, ()) = tokio::join!(async { Board::at(&other, "ann").retry().hang_once().await }, stop);
    assert_eq!(answer, Ok(1));
}

#[tokio::test]
async fn a_call_with_a_key_has_one_commit() {
    let world = World::new();
    let silo = world.silo("a").await;
    let (ann, untyped) =
        (Board::at(&silo, "ann").retry(), ActorRef::new(&silo, "Board", "ann").idempotency_key("k"));
    let error =
        assert_error(ann.note("save".into()).await, ErrorKind::InvalidArgument, "save() is not possible");
    assert_eq!(error.delivered(), Delivered::Yes);
    assert_error(ann.peek(true).await, ErrorKind::HandlerFailed, "can take no turn");
    assert_eq!(ann.peek(false).await, Ok(0));
    assert_error(untyped.notify("read", ()).await, ErrorKind::InvalidArgument, "one-way");
    assert_error(untyped.parts::<()>("peek", (false,)).map(drop), ErrorKind::InvalidArgument, "parts");
    assert_error(ann.idempotency_key("").read().await, ErrorKind::InvalidArgument, "idempotency_key");
}

#[tokio::test]
async fn a_call_with_a_key_waits_for_the_next_silo() {
    let world = World::new();
    let silo = world.late_silo(world.options.clone()).await;
    let ann = Board::at(&silo, "ann").retry();
    let (reply, _next) = tokio::join!(biased; ann.note("x".into()), world.silo("a"));
    assert_eq!(reply, Ok(1));
}
