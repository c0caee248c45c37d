//! Timers of live actors, by a clock that the tests move.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::{
    ActorRef, Beside, Clock, EndReason, ErrorKind, Result, Silo, Timer, Turn, WithActors as _, actor,
};
use tokio::sync::Notify;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Seen {
    ticks: AtomicUsize,
    ended: Mutex<Vec<EndReason>>,
    waits: AtomicUsize,
    /// Lets the method `wait` end.
    may_end: Notify,
}

impl Seen {
    fn ticks(&self) -> usize {
        self.ticks.load(Ordering::Relaxed)
    }
}

struct Clockwork(Arc<Seen>);

#[actor(state = u32)]
impl Clockwork {
    async fn start(&self, state: &mut Turn<u32>, millis: u64, keep_alive: bool) -> Result<()> {
        let timer = Timer::every(Duration::from_millis(millis));
        state.set_timer("_tick", if keep_alive { timer.keep_alive() } else { timer })
    }

    async fn start_and_fail(&self, state: &mut Turn<u32>) -> Result<()> {
        state.set_timer("_tick", SECOND)?;
        Err("no".into())
    }

    async fn try_to_start(&self, state: &mut Turn<u32>, method: String, seconds: u64) -> Result<String> {
        let refused = state.set_timer(&method, Duration::from_secs(seconds)).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
        Ok(refused.message().to_owned())
    }

    async fn cancel(&self, state: &mut Turn<u32>) -> u32 {
        state.cancel_timer("_tick");
        **state
    }

    async fn end(&self, state: &mut Turn<u32>) {
        state.deactivate();
    }

    async fn wait(&self, state: &mut Turn<u32>) -> u32 {
        let before = **state;
        self.0.waits.fetch_add(1, Ordering::Relaxed);
        self.0.may_end.notified().await;
        before
    }

    #[interleaved]
    async fn peek(&self, state: Beside<u32>) -> u32 {
        *state
    }

    async fn _tick(&self, state: &mut Turn<u32>) {
        let before = **state;
        tokio::task::yield_now().await;
        **state = before + 1;
        self.0.ticks.fetch_add(1, Ordering::Relaxed);
    }

    async fn on_deactivate(&self, _state: &mut Turn<u32>, reason: EndReason) {
        self.0.ended.lock().unwrap().push(reason);
    }
}

async fn start(name: &str) -> (Silo, Clock, Arc<Seen>) {
    let (clock, seen) = (Clock::for_tests(), Arc::<Seen>::default());
    let options = Options { clock: clock.clone(), ..Options::default() };
    let silo = Silo::builder("a").membership(format!("memory://timers-{name}").parse().unwrap());
    let theirs = seen.clone();
    let silo = silo.actor_with(options, move |_| Clockwork(theirs.clone())).start().await.unwrap();
    (silo, clock, seen)
}

#[tokio::test]
async fn a_timer_ticks_at_its_interval_until_it_is_cancelled() {
    let (silo, clock, seen) = start("ticks").await;
    let actor = Clockwork::at(&silo, "1");
    actor.start(1_000, false).await.unwrap();
    clock.advance(60 * SECOND).await;
    assert_eq!((seen.ticks(), actor.peek().await.unwrap()), (60, 60));
    actor.start(10_000, false).await.unwrap();
    clock.advance(60 * SECOND).await;
    assert_eq!(seen.ticks(), 66, "the new interval replaced the old one");
    actor.cancel().await.unwrap();
    clock.advance(60 * SECOND).await;
    assert_eq!(seen.ticks(), 66);
}

#[tokio::test]
async fn of_the_ticks_during_a_long_turn_only_one_waits() {
    const MISSED: u32 = 60;
    let (silo, _, seen) = start("waits").await;
    let [busy, free] = ["busy", "free"].map(|id| Clockwork::at(&silo, id));
    for actor in [&busy, &free] {
        actor.start(10, false).await.unwrap();
    }
    let turn = {
        let busy = busy.clone();
        tokio::spawn(async move { busy.wait().await.unwrap() })
    };
    while seen.waits.load(Ordering::Relaxed) == 0 {
        tokio::task::yield_now().await;
    }
    let before = free.peek().await.unwrap();
    while free.peek().await.unwrap() < before + MISSED {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Queued behind the ticks that wait.
    let cancelled = tokio::spawn(async move { busy.cancel().await.unwrap() });
    tokio::time::sleep(Duration::from_millis(10)).await;
    seen.may_end.notify_one();
    let ticks = cancelled.await.unwrap() - turn.await.unwrap();
    assert!((1..MISSED / 2).contains(&ticks), "{ticks} ticks waited");
}

#[tokio::test]
async fn only_a_timer_that_is_to_keep_its_actor_alive_does() {
    let (silo, clock, seen) = start("idle").await;
    for (id, keep_alive) in [("idle", false), ("alive", true)] {
        Clockwork::at(&silo, id).start(60_000, keep_alive).await.unwrap();
    }
    clock.advance(Duration::from_secs(3600)).await;
    assert_eq!(*seen.ended.lock().unwrap(), [EndReason::Idle]);
    let ticks = seen.ticks();
    assert!((60 + 14..=60 + 16).contains(&ticks), "{ticks} ticks");
    Clockwork::at(&silo, "alive").end().await.unwrap();
    clock.advance(Duration::from_secs(3600)).await;
    assert_eq!(seen.ticks(), ticks, "timers end with their actors");
}

#[tokio::test]
async fn a_failed_turn_sets_no_timer() {
    let (silo, clock, seen) = start("failed").await;
    assert!(Clockwork::at(&silo, "1").start_and_fail().await.is_err());
    clock.advance(10 * SECOND).await;
    assert_eq!(seen.ticks(), 0);
}

#[tokio::test]
async fn timers_that_cannot_work_are_refused_at_once() {
    let (silo, _, _) = start("refused").await;
    let actor = Clockwork::at(&silo, "1");
    for (method, seconds, said) in [
        ("_tock", 1, r#"method="_tock": the actor has no such method"#),
        ("peek", 1, r#"method="peek""#),
        ("on_activate", 1, r#"method="on_activate""#),
        ("_tick", 0, "every=0ns: must be longer than zero"),
    ] {
        let refused = actor.try_to_start(method.to_owned(), seconds).await.unwrap();
        assert!(refused.contains(said), "{refused}");
    }
    let private = ActorRef::new(&silo, "Clockwork", "1").call::<()>("_tick", ()).await.unwrap_err();
    assert_eq!(private.kind(), ErrorKind::InvalidArgument, "{private}");
}
