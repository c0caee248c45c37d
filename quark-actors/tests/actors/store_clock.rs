//! Reminders by the clock of the store, which may differ from that of the silos. Time is simulated.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::storage::{
    ActorKey, DueReminder, MemoryStore, Record, Reminder, ReminderChange, ReminderStore, Store, Tag,
};
use quark_actors::{BoxFuture, LoopbackNetwork, Result, Silo, Text, Turn, WithActors as _, actor};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// A store whose clock shows a simulated time.
#[derive(Clone)]
struct Elsewhere {
    store: MemoryStore,
    began: Instant,
    time: SystemTime,
}

type Found<T> = BoxFuture<'static, Result<T>>;

impl Store for Elsewhere {
    fn id(&self) -> Found<String> {
        self.store.id()
    }
    fn load(&self, actor: ActorKey) -> Found<Option<Record>> {
        self.store.load(actor)
    }
    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> Found<bool> {
        self.store.save(actor, over, record)
    }
    fn delete(&self, actor: ActorKey, over: Tag) -> Found<bool> {
        self.store.delete(actor, over)
    }
    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> Found<Vec<(ActorKey, Record)>> {
        self.store.list(actor_type, after, most)
    }
    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }
}

impl ReminderStore for Elsewhere {
    fn now(&self) -> Found<SystemTime> {
        let now = self.time + self.began.elapsed();
        Box::pin(async move { Ok(now) })
    }
    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> Found<bool> {
        self.store.save_with_reminders(actor, over, record, changes)
    }
    fn load_reminder(&self, actor: ActorKey, name: Text) -> Found<Option<Reminder>> {
        self.store.load_reminder(actor, name)
    }
    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> Found<bool> {
        self.store.update_reminder(actor, reminder)
    }
    fn next_reminders(&self, partitions: Vec<u16>, most: usize) -> Found<Vec<DueReminder>> {
        self.store.next_reminders(partitions, most)
    }
    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> Found<Vec<(ActorKey, Reminder)>> {
        self.store.list_reminders(actor_type, after, most)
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
