//! Reminders: calls that are stored with the turn that orders them, and made at their time, whatever happens to the silos.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::storage::{ActorKey, MemoryStore, Store};
use quark_actors::{
    Clock, EndReason, ErrorKind, LoopbackNetwork, Result, Schedule, Silo, Turn, WithActors as _, actor,
};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

/// The calls of reminders: actor, text, and seconds since the start of the test.
type Calls = Arc<Mutex<Vec<(String, String, u64)>>>;

struct Diary {
    calls: Calls,
    clock: Clock,
    began: SystemTime,
}

#[actor(state = u32)]
impl Diary {
    async fn on_activate(&self, count: &mut Turn<u32>) -> Result<()> {
        if count.id() == "early" && **count == 0 {
            count.remind("_note", Schedule::after(SECOND).arguments(("from the start",)))?;
        }
        Ok(())
    }

    async fn on_deactivate(&self, count: &mut Turn<u32>, _reason: EndReason) {
        if count.id() == "late" && **count == 0 {
            count.remind("_note", Schedule::after(HOUR).arguments(("from the end",))).unwrap();
        }
    }

    async fn order(
        &self,
        _count: &mut Turn<u32>,
        text: String,
        seconds: u64,
        every: Option<u64>,
    ) -> Result<()> {
        let schedule = Schedule::after(Duration::from_secs(seconds)).arguments((&text,)).name(&text);
        let schedule = every.map(Duration::from_secs).into_iter().fold(schedule, Schedule::and_every);
        _count.remind("_note", schedule)
    }

    async fn order_and_fail(&self, count: &mut Turn<u32>) -> Result<()> {
        count.remind("_note", Schedule::after(SECOND).arguments(("never",)))?;
        Err("no".into())
    }

    async fn order_in_vain(&self, count: &mut Turn<u32>, method: String) -> Result<()> {
        let refused = count.remind(&method, Schedule::every(SECOND / 2)).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
        Err(refused.message().into())
    }

    async fn cancel(&self, count: &mut Turn<u32>, text: String) {
        count.cancel_reminder(&text);
    }

    async fn clear(&self, count: &mut Turn<u32>) {
        count.delete();
    }

    async fn count(&self, count: &mut Turn<u32>) -> u32 {
        **count
    }

    async fn _note(&self, count: &mut Turn<u32>, text: String) -> Result<()> {
        let due = count.reminder().expect("a reminder calls this").clone();
        let passed = self.clock.now().duration_since(self.began).unwrap().as_secs();
        let said = if due.missed == 0 { text.clone() } else { format!("{text}, {} missed", due.missed) };
        self.calls.lock().unwrap().push((count.id().to_owned(), said, passed));
        **count += 1;
        match text.as_str() {
            "fails twice" if self.calls.lock().unwrap().len() < 3 => Err("not yet".into()),
            "always fails" => Err("no database".into()),
            "again" => count.remind("_note", Schedule::after(SECOND).arguments(("last",)).name("again")),
            _ => Ok(()),
        }
    }
}

/// Silos with one store, and a clock that the test moves.
struct World {
    store: Arc<dyn Store>,
    network: LoopbackNetwork,
    clock: Clock,
    calls: Calls,
    began: SystemTime,
    name: String,
}

impl World {
    fn new(name: &str) -> Self {
        let clock = Clock::for_tests();
        let (store, network, calls) =
            (Arc::new(MemoryStore::new()), LoopbackNetwork::new(), Calls::default());
        let began = clock.now();
        Self { store, network, clock, calls, began, name: name.to_owned() }
    }

    async fn silo(&self, id: &str) -> Silo {
        let options =
            Options { store: Some(self.store.clone()), clock: self.clock.clone(), ..Options::default() };
        let silo = Silo::builder(id).membership(format!("memory://reminders-{}", self.name).parse().unwrap());
        let (calls, clock, began) = (self.calls.clone(), self.clock.clone(), self.began);
        let new = move |_: &str| Diary { calls: calls.clone(), clock: clock.clone(), began };
        silo.network(&self.network).actor_with(options, new).start().await.unwrap()
    }

    /// Returns the calls so far, and forgets them.
    fn calls(&self) -> Vec<(String, u64)> {
        let calls = std::mem::take(&mut *self.calls.lock().unwrap());
        calls.into_iter().map(|(_, text, at)| (text, at)).collect()
    }
}

fn said(calls: &[(&str, u64)]) -> Vec<(String, u64)> {
    calls.iter().map(|(text, at)| ((*text).to_owned(), *at)).collect()
}

#[tokio::test]
async fn reminders_call_their_actor_at_their_time_even_if_it_has_ended() {
    let world = World::new("times");
    let silo = world.silo("a").await;
    let diary = Diary::at(&silo, "1");
    diary.order("once".into(), 7_200, None).await.unwrap();
    diary.order("often".into(), 60, Some(3_600)).await.unwrap();
    world.clock.advance(3 * HOUR).await;
    let expected = [("often", 60), ("often", 3_660), ("once", 7_200), ("often", 7_260)];
    assert_eq!(world.calls(), said(&expected));
    assert_eq!(diary.count().await.unwrap(), 4);
    diary.cancel("often".into()).await.unwrap();
    world.clock.advance(3 * HOUR).await;
    assert_eq!(world.calls(), []);
}

#[tokio::test]
async fn a_reminder_outlives_a_killed_silo_and_missed_times_come_once() {
    let world = World::new("killed");
    let silos = [world.silo("a").await, world.silo("b").await];
    for id in 0..20 {
        Diary::at(&silos[0], id.to_string()).order("often".into(), 10, Some(10)).await.unwrap();
    }
    let [a, b] = silos;
    drop(a);
    world.clock.advance(15 * SECOND).await;
    let calls = world.calls();
    assert_eq!(calls.len(), 20);
    assert!(
        calls.iter().all(|(_, at)| (10..12).contains(at)),
        "at once, or when the end of the silo was noticed"
    );
    drop(b);
    // No silo is running.
    world.clock.advance(30 * SECOND).await;
    assert_eq!(world.calls(), []);
    let _c = world.silo("c").await;
    world.clock.advance(9 * SECOND).await;
    let mut calls = world.calls();
    assert_eq!(calls.split_off(20), vec![("often".to_owned(), 50); 20], "the next time is on the old grid");
    assert_eq!(calls, vec![("often, 2 missed".to_owned(), 45); 20]);
}

#[tokio::test]
async fn a_failed_turn_orders_nothing_and_a_failed_reminder_comes_again() {
    let world = World::new("failures");
    let silo = world.silo("a").await;
    let diary = Diary::at(&silo, "1");
    assert!(diary.order_and_fail().await.is_err());
    diary.order("fails twice".into(), 10, None).await.unwrap();
    world.clock.advance(60 * SECOND).await;
    assert_eq!(world.calls(), said(&[("fails twice", 10), ("fails twice", 11), ("fails twice", 13)]));
    assert_eq!(diary.count().await.unwrap(), 1, "only the last turn has changed the state");
}

#[tokio::test]
async fn a_reminder_that_fails_for_a_day_is_set_aside_and_others_go_on() {
    let world = World::new("aside");
    let silo = world.silo("a").await;
    let diary = Diary::at(&silo, "1");
    diary.order("always fails".into(), 1, None).await.unwrap();
    diary.order("daily".into(), 1, Some(24 * 3_600)).await.unwrap();
    world.clock.advance(25 * HOUR).await;
    let calls = world.calls();
    assert_eq!(calls.iter().filter(|(text, _)| text == "daily").count(), 2);
    assert!((1_400..1_500).contains(&calls.len()), "once a minute, not {} times", calls.len());
    world.clock.advance(HOUR).await;
    assert_eq!(world.calls(), []);
    let reminders = world.store.reminders().unwrap();
    let left =
        reminders.load_reminder(ActorKey::new("Diary", "1"), "always fails".into()).await.unwrap().unwrap();
    assert!(left.problem.contains("no database"), "{left:?}");
    diary.order("always fails".into(), 1, None).await.unwrap();
    world.clock.advance(SECOND).await;
    assert_eq!(world.calls().len(), 1, "it was set again");
}

#[tokio::test]
async fn a_reminder_may_set_itself_again_or_cancel_itself() {
    let world = World::new("itself");
    let silo = world.silo("a").await;
    let diary = Diary::at(&silo, "1");
    diary.order("again".into(), 5, Some(10)).await.unwrap();
    world.clock.advance(60 * SECOND).await;
    assert_eq!(world.calls(), said(&[("again", 5), ("last", 6)]));
    diary.order("a".into(), 5, None).await.unwrap();
    diary.clear().await.unwrap();
    world.clock.advance(60 * SECOND).await;
    assert_eq!(world.calls(), [], "a deleted actor has no reminders");
}

#[tokio::test]
async fn the_start_of_an_actor_can_order_reminders() {
    let world = World::new("start");
    let silo = world.silo("a").await;
    assert_eq!(Diary::at(&silo, "early").count().await.unwrap(), 0);
    world.clock.advance(60 * SECOND).await;
    assert_eq!(world.calls(), said(&[("from the start", 1)]));
}

#[tokio::test]
async fn the_deactivation_of_an_actor_can_set_reminders() {
    let world = World::new("end");
    let silo = world.silo("a").await;
    assert_eq!(Diary::at(&silo, "late").count().await.unwrap(), 0);
    world.clock.advance(2 * HOUR).await;
    let texts: Vec<_> = world.calls().into_iter().map(|(text, _)| text).collect();
    assert_eq!(texts, ["from the end"]);
}

/// Uses the system's clock, because advancing a test clock makes the silo poll.
#[tokio::test(start_paused = true)]
async fn a_reminder_without_a_delay_does_not_wait_for_the_next_poll() {
    let world = World { clock: Clock::default(), ..World::new("at-once") };
    let silo = world.silo("a").await;
    // Paused time puts the silo's estimate ahead of the store's clock. Up to a second of that would count as drift, and delay the call.
    tokio::time::sleep(2 * SECOND).await;
    Diary::at(&silo, "1").order("at once".into(), 0, None).await.unwrap();
    tokio::time::sleep(SECOND).await;
    assert_eq!(world.calls().len(), 1);
}

#[tokio::test]
async fn reminders_that_cannot_work_are_refused_at_once() {
    let world = World::new("refused");
    let silo = world.silo("a").await;
    let diary = Diary::at(&silo, "1");
    let refused = diary.order_in_vain("_note".into()).await.unwrap_err();
    assert!(refused.message().contains("every=500ms: must be at least 1 s"), "{refused}");
    let refused = diary.order_in_vain("_not".into()).await.unwrap_err();
    assert!(refused.message().contains("the actor has no such method"), "{refused}");
    let world = World::new("no-store");
    let (calls, clock, began) = (world.calls.clone(), world.clock.clone(), world.began);
    let new = move |_: &str| Diary { calls: calls.clone(), clock: clock.clone(), began };
    let silo = Silo::builder("a").membership("memory://reminders-none".parse().unwrap()).actor(new);
    let silo = silo.start().await.unwrap();
    let refused = Diary::at(&silo, "1").order("x".into(), 1, None).await.unwrap_err();
    assert!(refused.message().contains("reminders need a store: give the silo storage="), "{refused}");
}

#[tokio::test]
async fn a_reminder_is_called_neither_after_its_cancellation_nor_before_its_new_time() {
    let world = World::new("races");
    let silos = [world.silo("a").await, world.silo("b").await];
    let mut last = BTreeMap::new();
    for round in 0..200_u64 {
        let id = (round % 10).to_string();
        let diary = Diary::at(&silos[round as usize % 2], id.as_str());
        // The clock advances concurrently with the change, so that the change races with the due reminder.
        let moved = async {
            if round % 3 == 0 {
                world.clock.advance(SECOND).await;
            }
        };
        let text = id.clone();
        let changed = async {
            if round % 7 < 4 {
                diary.order(text.clone(), 1 + round % 2, None).await.unwrap();
                let now = world.clock.now().duration_since(world.began).unwrap().as_secs();
                Some(now + round % 2)
            } else {
                diary.cancel(text.clone()).await.unwrap();
                None
            }
        };
        let (_, changed) = tokio::join!(moved, changed);
        last.insert(text.clone(), changed);
        let before = world.calls.lock().unwrap().iter().filter(|(of, _, _)| *of == id).count();
        if changed.is_none() {
            world.clock.advance(SECOND).await;
            let after = world.calls.lock().unwrap().iter().filter(|(of, _, _)| *of == id).count();
            assert_eq!(after, before, "round {round}: a cancelled reminder was called");
        }
    }
    world.clock.advance(10 * SECOND).await;
    let calls = world.calls.lock().unwrap();
    for (id, earliest) in last {
        let Some(earliest) = earliest else { continue };
        let at = calls.iter().rev().find(|(of, _, _)| *of == id).expect("it was called").2;
        assert!(at >= earliest, "{id} was called at {at} s instead of {earliest} s");
    }
}

#[tokio::test]
async fn ten_thousand_reminders_at_once_reach_their_actors_in_order() {
    const ACTORS: u64 = 500;
    let world = World::new("many");
    let silos = [world.silo("a").await, world.silo("b").await];
    let orders = (0..ACTORS).map(|id| {
        let diary = Diary::at(&silos[id as usize % 2], id.to_string());
        async move {
            for number in 0..20 {
                // The order of their times is not that in which they were set.
                let seconds = 100 + (number * 7) % 20;
                diary.order(format!("{seconds}"), seconds, None).await.unwrap();
            }
        }
    });
    futures_util::future::join_all(orders).await;
    drop(silos);
    let stored = world.store.reminders().unwrap().list_reminders(None, None, usize::MAX).await.unwrap();
    let mut expected = BTreeMap::<String, Vec<_>>::new();
    for (actor, reminder) in stored {
        expected
            .entry(actor.actor_id.to_string())
            .or_default()
            .push((reminder.due, reminder.name.to_string()));
    }
    world.clock.advance(200 * SECOND).await;
    let silos = [world.silo("c").await, world.silo("d").await];
    world.clock.advance(SECOND).await;
    let mut called = BTreeMap::<String, Vec<String>>::new();
    for (id, text, _) in std::mem::take(&mut *world.calls.lock().unwrap()) {
        called.entry(id).or_default().push(text);
    }
    assert_eq!(called.len() as u64, ACTORS);
    for (id, mut reminders) in expected {
        reminders.sort();
        let names = reminders.into_iter().map(|(_, name)| name).collect::<Vec<_>>();
        assert_eq!(called[&id], names, "the reminders of {id}");
    }
    drop(silos);
}
