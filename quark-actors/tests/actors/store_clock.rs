//! Reminders by the clock of the store, which may differ from that of the silos. Time is simulated.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::storage::{
    ActorKey, DueReminder, MemoryStore, Record, Reminder, ReminderChange, ReminderStore, Store, Tag, forward,
};
use quark_actors::{
    BoxFuture, Clock, LoopbackNetwork, Result, Schedule, Silo, Text, Turn, WithActors as _, actor,
};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// A store whose clock shows a simulated time.
#[derive(Clone)]
struct Elsewhere {
    store: MemoryStore,
    began: Instant,
    time: SystemTime,
}

impl Store for Elsewhere {
    forward!(|this| this.store => id, load, save, delete, list);

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }
}

impl ReminderStore for Elsewhere {
    forward!(|this| this.store => save_with_reminders, load_reminder, update_reminder, next_reminders, list_reminders);

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        let now = self.time + self.began.elapsed();
        Box::pin(async move { Ok(now) })
    }
}

/// The seconds between the setting of each reminder and its call. `_work` adds its duration instead.
type Waits = Arc<Mutex<Vec<u64>>>;

struct Patient(Waits, Instant);

#[actor(state = u64)]
impl Patient {
    async fn order(&self, began: &mut Turn<u64>, seconds: u64) -> Result<()> {
        **began = self.1.elapsed().as_secs();
        began.remind("_call", Duration::from_secs(seconds))
    }

    async fn order_long_turn(&self, began: &mut Turn<u64>) -> Result<()> {
        began.remind("_work", SECOND)
    }

    async fn _call(&self, began: &mut Turn<u64>) {
        self.0.lock().unwrap().push(self.1.elapsed().as_secs() - **began);
    }

    async fn _work(&self, _began: &mut Turn<u64>) {
        sleep(600 * SECOND).await;
        self.0.lock().unwrap().push(600);
    }
}

/// Starts two silos with a store whose clock shows this time.
async fn start(name: &str, time: SystemTime) -> ([Silo; 2], Waits) {
    let (began, waits, network) = (Instant::now(), Waits::default(), LoopbackNetwork::new());
    let store: Arc<dyn Store> = Arc::new(Elsewhere { store: MemoryStore::new(), began, time });
    let silo = async |id: &str| {
        let turn_timeout = 3600 * SECOND;
        let options = Options { store: Some(store.clone()), turn_timeout, ..Options::default() };
        let silo = Silo::builder(id).membership(format!("memory://store-clock-{name}").parse().unwrap());
        let waits = waits.clone();
        let new = move |_: &str| Patient(waits.clone(), began);
        silo.network(&network).actor_with(options, new).start().await.unwrap()
    };
    ([silo("a").await, silo("b").await], waits)
}

#[tokio::test(start_paused = true)]
async fn silos_whose_clocks_differ_from_that_of_the_store_call_at_its_time() {
    let hour = 3600 * SECOND;
    for (name, time) in [("ahead", SystemTime::now() + hour), ("behind", SystemTime::now() - hour)] {
        let (silos, waits) = start(name, time).await;
        for (index, seconds) in [1, 5, 30, 300].into_iter().enumerate() {
            Patient::at(&silos[index % 2], index.to_string()).order(seconds).await.unwrap();
        }
        sleep(600 * SECOND).await;
        assert_eq!(*waits.lock().unwrap(), [1, 5, 30, 300], "the store is {name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_turn_is_not_repeated_beside_or_after_itself() {
    let (silos, waits) = start("long", SystemTime::now()).await;
    Patient::at(&silos[0], "1").order_long_turn().await.unwrap();
    sleep(3600 * SECOND).await;
    assert_eq!(*waits.lock().unwrap(), [600]);
}

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// Returns the time at which the store's clock stands at first, New Year 2031 in UTC, plus some seconds.
fn in_2031(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_924_992_000 + seconds)
}

/// Keeps the due time of each call, and the time that the store's clock has shown in it, both as seconds of 2031.
struct Nightly(Elsewhere, Clock);

#[actor(state = Vec<(u64, u64)>)]
impl Nightly {
    async fn follow(&self, calls: &mut Turn<Vec<(u64, u64)>>, text: String) -> Result<()> {
        calls.remind("_call", Schedule::cron(&text, "Europe/Berlin"))
    }

    async fn once(&self, calls: &mut Turn<Vec<(u64, u64)>>, seconds: u64) -> Result<()> {
        calls.remind("_call", in_2031(seconds))
    }

    async fn calls(&self, calls: &mut Turn<Vec<(u64, u64)>>) -> Vec<(u64, u64)> {
        calls.clone()
    }

    async fn _call(&self, calls: &mut Turn<Vec<(u64, u64)>>) {
        let ahead = self.1.now().duration_since(SystemTime::now()).unwrap_or_default();
        // The two readings of the system's clock are a moment apart.
        let shown = self.0.now().await.unwrap() + ahead + SECOND;
        let seconds = |time: SystemTime| time.duration_since(in_2031(0)).unwrap().as_secs();
        let due = calls.reminder().unwrap().due;
        calls.push((seconds(due), seconds(shown)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_year_of_nightly_runs_in_berlin_comes_once_each_night_by_the_clock_of_the_store() {
    let (clock, network) = (Clock::for_tests(), LoopbackNetwork::new());
    let store = Elsewhere { store: MemoryStore::new(), began: Instant::now(), time: in_2031(0) };
    let silo = async |id: &str| {
        let (store, clock) = (store.clone(), clock.clone());
        let options =
            Options { store: Some(Arc::new(store.clone())), clock: clock.clone(), ..Options::default() };
        let silo = Silo::builder(id).membership("memory://store-clock-year".parse().unwrap());
        let new = move |_: &str| Nightly(store.clone(), clock.clone());
        silo.network(&network).actor_with(options, new).start().await.unwrap()
    };
    let silos = [silo("a").await, silo("b").await];
    let actor = |id: &str| Nightly::at(&silos[0], id.to_owned());
    actor("03:00").follow("0 3 * * *".into()).await.unwrap();
    actor("02:30").follow("30 2 * * *".into()).await.unwrap();
    actor("once").once(100 * DAY + 7).await.unwrap();
    clock.advance(Duration::from_secs(365 * DAY)).await;

    // The clocks change on 30 March and on 26 October, at 01:00 UTC.
    let (spring, autumn) = (88, 298);
    let three = |day| day * DAY + if (spring..autumn).contains(&day) { HOUR } else { 2 * HOUR };
    let half_past_two = |day| match day {
        _ if day == spring => day * DAY + HOUR,
        _ if (spring..=autumn).contains(&day) => day * DAY + HOUR / 2,
        _ => day * DAY + HOUR + HOUR / 2,
    };
    let expected: [(_, Vec<u64>); 3] = [
        ("03:00", (0..365).map(three).collect()),
        ("02:30", (0..365).map(half_past_two).collect()),
        ("once", vec![100 * DAY + 7]),
    ];
    for (id, times) in expected {
        let calls = actor(id).calls().await.unwrap();
        assert_eq!(calls.iter().map(|(due, _)| *due).collect::<Vec<_>>(), times, "{id}");
        assert_eq!(calls.iter().find(|(due, shown)| !(*due..due + 60).contains(shown)), None, "{id}");
    }
}
