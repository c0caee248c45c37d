//! Saving states at the end of a turn, within it, or later; and reading the states of other program versions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::storage::{ActorKey, MemoryStore, Record, Store, Tag, forward};
use quark_actors::{
    Beside, BoxFuture, Clock, Delivered, Error, ErrorKind, LoopbackNetwork, Result, Silo, Text, Turn,
    WithActors as _, actor,
};

const LIMIT: Duration = Duration::from_secs(20);

struct Log;

#[actor(state = Vec<String>)]
impl Log {
    async fn add(&self, lines: &mut Turn<Vec<String>>, line: String) -> usize {
        lines.push(line);
        lines.len()
    }

    /// The parameter has the name of a variable in the generated code.
    async fn contains(&self, lines: &mut Turn<Vec<String>>, access: String) -> bool {
        lines.contains(&access)
    }

    async fn all(&self, lines: &mut Turn<Vec<String>>) -> Vec<String> {
        lines.clone()
    }

    async fn save(&self, lines: &mut Turn<Vec<String>>, line: String, then: String) -> Result<()> {
        lines.push(line);
        lines.save().await?;
        lines.push("lost".to_owned());
        Err(then.into())
    }

    #[interleaved]
    async fn add_beside(&self, lines: Beside<Vec<String>>, line: String) -> Result<()> {
        lines.in_turn(|lines| lines.push(line)).await
    }
}

/// A store that counts writes, and fails them while `is_away` is set.
#[derive(Default)]
struct Watched {
    store: Arc<MemoryStore>,
    writes: AtomicUsize,
    is_away: AtomicBool,
    fails_once: AtomicBool,
    /// The next write takes five seconds.
    is_slow_once: AtomicBool,
}

impl Watched {
    async fn lines(&self) -> Vec<String> {
        let record = self.store.load(ActorKey::new("Log", "1")).await.unwrap();
        record.map_or_else(Vec::new, |record| serde_json::from_slice(&record.data).unwrap())
    }
}

impl Store for Watched {
    forward!(|this| this.store => id, load, delete, list);

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let fails = self.is_away.load(Ordering::Relaxed) || self.fails_once.swap(false, Ordering::Relaxed);
        let (is_slow, store) = (self.is_slow_once.swap(false, Ordering::Relaxed), self.store.clone());
        Box::pin(async move {
            if is_slow {
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
            if fails {
                return Err(Error::new(ErrorKind::StorageUnavailable, "away").with_delivered(Delivered::No));
            }
            store.save(actor, over, record).await
        })
    }
}

async fn start(id: &str, cluster: &str, options: Options) -> Silo {
    let silo = Silo::builder(id).membership(format!("memory://saves-{cluster}").parse().unwrap());
    silo.network(&LoopbackNetwork::new()).actor_with(options, |_| Log).start().await.unwrap()
}

fn late(store: &Arc<Watched>, clock: &Clock) -> Options {
    let save_every = Some(Duration::from_secs(10));
    Options { store: Some(store.clone()), save_every, clock: clock.clone(), ..Options::default() }
}

#[tokio::test]
async fn a_type_that_saves_later_merges_its_changes_into_one_write() {
    let (store, clock) = (Arc::<Watched>::default(), Clock::for_tests());
    let silo = start("a", "later", late(&store, &clock)).await;
    let log = Log::at(&silo, "1");
    for line in ["a", "b", "c"] {
        log.add(line.to_owned()).await.unwrap();
    }
    assert!(log.contains("b".to_owned()).await.unwrap());
    assert_eq!(store.writes.load(Ordering::Relaxed), 0);
    clock.advance(Duration::from_secs(10)).await;
    assert_eq!((store.writes.load(Ordering::Relaxed), store.lines().await.len()), (1, 3));
    log.add("d".to_owned()).await.unwrap();
    assert_eq!(store.lines().await.len(), 3);
    silo.stop(LIMIT).await.unwrap();
    assert_eq!(store.lines().await, ["a", "b", "c", "d"], "the end of an actor stores its state");
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_running_late_save_and_repeats_it_if_it_fails() {
    for fails in [false, true] {
        let store =
            Arc::new(Watched { fails_once: fails.into(), is_slow_once: true.into(), ..Watched::default() });
        let silo = start("a", "running", late(&store, &Clock::default())).await;
        Log::at(&silo, "1").add("a".to_owned()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(11)).await;
        assert_eq!((store.writes.load(Ordering::Relaxed), store.lines().await.len()), (1, 0));
        silo.stop(LIMIT).await.unwrap();
        assert_eq!(store.lines().await, ["a"], "fails: {fails}");
    }
}

#[tokio::test]
async fn a_late_save_is_repeated_until_the_store_is_back() {
    let (store, clock) = (Arc::<Watched>::default(), Clock::for_tests());
    let silo = start("a", "away", late(&store, &clock)).await;
    let log = Log::at(&silo, "1");
    store.is_away.store(true, Ordering::Relaxed);
    log.add("a".to_owned()).await.unwrap();
    clock.advance(Duration::from_secs(25)).await;
    assert_eq!((store.writes.load(Ordering::Relaxed), store.lines().await.len()), (2, 0));
    log.add("b".to_owned()).await.unwrap();
    store.is_away.store(false, Ordering::Relaxed);
    clock.advance(Duration::from_secs(10)).await;
    assert_eq!(store.lines().await, ["a", "b"]);
}

#[tokio::test]
async fn a_late_save_over_the_state_of_another_silo_is_refused() {
    let (store, clock) = (Arc::<Watched>::default(), Clock::for_tests());
    // The silos do not see each other, as in a network partition.
    let a = start("a", "one", late(&store, &clock)).await;
    let b = start("b", "other", Options { store: Some(store.clone()), ..Options::default() }).await;
    Log::at(&a, "1").add("lost".to_owned()).await.unwrap();
    Log::at(&b, "1").add("b".to_owned()).await.unwrap();
    clock.advance(Duration::from_secs(10)).await;
    assert_eq!(Log::at(&a, "1").all().await.unwrap(), ["b"]);
}

#[tokio::test]
async fn a_turn_that_fails_returns_to_its_last_save() {
    let (store, clock) = (Arc::<Watched>::default(), Clock::for_tests());
    for (cluster, options) in [
        ("memory", Options::default()),
        ("store", Options { store: Some(store.clone()), ..Options::default() }),
    ] {
        let silo = start("a", cluster, options).await;
        let log = Log::at(&silo, "1");
        for count in 1..3 {
            let error = log.save("saved".to_owned(), "after the save".to_owned()).await.unwrap_err();
            assert_eq!(error.message(), "after the save");
            assert_eq!(log.all().await.unwrap(), vec!["saved"; count]);
        }
    }
    let silo = start("a", "at-once", late(&store, &clock)).await;
    assert!(Log::at(&silo, "1").save("now".to_owned(), String::new()).await.is_err());
    assert_eq!(store.lines().await, ["saved", "saved", "now"], "types that save later can save at once");
}

#[tokio::test]
async fn a_change_that_could_not_be_stored_is_not_stored_when_its_actor_ends() {
    let store = Arc::<Watched>::default();
    let options = Options { store: Some(store.clone()), ..Options::default() };
    let silo = start("a", "once", options).await;
    let log = Log::at(&silo, "1");
    log.add("a".to_owned()).await.unwrap();
    store.fails_once.store(true, Ordering::Relaxed);
    let error = log.add("lost".to_owned()).await.unwrap_err();
    assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::StorageUnavailable, false), "{error}");
    assert_eq!(log.all().await.unwrap(), ["a"]);
    assert_eq!(store.lines().await, ["a"]);
}

struct Booth;

#[actor(name = "Log", state = Vec<String>)]
impl Booth {
    async fn on_activate(&self, lines: &mut Turn<Vec<String>>) -> Result<()> {
        lines.push("open".to_owned());
        lines.save().await
    }

    async fn close(&self, lines: &mut Turn<Vec<String>>) {
        lines.pop();
    }
}

#[tokio::test]
async fn a_turn_that_takes_back_what_the_start_has_saved_is_stored() {
    let store = Arc::<Watched>::default();
    let options = || Options { store: Some(store.clone()), ..Options::default() };
    let silo = start("a", "log", options()).await;
    Log::at(&silo, "1").add("a".to_owned()).await.unwrap();
    let silo = Silo::builder("a").membership("memory://saves-booth".parse().unwrap());
    let silo = silo.actor_with(options(), |_| Booth).start().await.unwrap();
    Booth::at(&silo, "1").close().await.unwrap();
    assert_eq!(store.lines().await, ["a"]);
}

#[tokio::test]
async fn a_conflict_of_a_save_within_a_method_reaches_its_caller() {
    let store = Arc::<Watched>::default();
    let options = || Options { store: Some(store.clone()), ..Options::default() };
    let (a, b) = (start("a", "here", options()).await, start("b", "there", options()).await);
    let (at_a, at_b) = (Log::at(&a, "1"), Log::at(&b, "1"));
    at_a.add("a".to_owned()).await.unwrap();
    at_b.add("b".to_owned()).await.unwrap();
    let refused = at_a.save("lost".to_owned(), String::new()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict, "{refused}");
    at_a.add("c".to_owned()).await.unwrap();
    let refused = at_b.add_beside("lost".to_owned()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict, "{refused}");
    assert_eq!(at_b.all().await.unwrap(), ["a", "b", "c"]);
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Titled {
    title: String,
    lines: Vec<String>,
}

struct TitledLog;

#[actor(name = "Log", state = Titled)]
impl TitledLog {
    fn upgrade(&self, schema: u32, lines: Vec<String>) -> Option<Titled> {
        (schema == 1).then(|| Titled { title: "old".to_owned(), lines })
    }

    async fn add(&self, log: &mut Turn<Titled>, line: String) -> String {
        log.lines.push(line);
        format!("{}: {}", log.title, log.lines.join(" "))
    }

    async fn length(&self, log: &mut Turn<Titled>) -> usize {
        log.lines.len()
    }

    #[interleaved]
    async fn title(&self, log: Beside<Titled>) -> String {
        log.title.clone()
    }
}

#[tokio::test]
async fn a_state_of_another_schema_is_upgraded_or_left_alone() {
    let store = Arc::<Watched>::default();
    let options = |schema| Options { store: Some(store.clone()), schema, ..Options::default() };
    let silo = start("a", "upgrade", options(1)).await;
    Log::at(&silo, "1").add("a".to_owned()).await.unwrap();
    silo.stop(LIMIT).await.unwrap();
    let silo = Silo::builder("a").membership("memory://saves-upgraded".parse().unwrap());
    let silo = silo.actor_with(options(3), |_| TitledLog).start().await.unwrap();
    let log = TitledLog::at(&silo, "1");
    assert_eq!(log.title().await.unwrap(), "old");
    assert_eq!(log.add("b".to_owned()).await.unwrap(), "old: a b");
    assert_eq!(log.title().await.unwrap(), "old");
    silo.stop(LIMIT).await.unwrap();
    let silo = start("a", "upgrade", options(1)).await;
    let refused = Log::at(&silo, "1").all().await.unwrap_err();
    assert!(refused.message().contains("has the schema 3, the type has 1, and `upgrade`"), "{refused}");
}

/// The same state after a later release of the program.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Dated {
    title: String,
    lines: Vec<String>,
    date: u64,
}

struct DatedLog;

#[actor(name = "Log", state = Dated)]
impl DatedLog {
    async fn set(&self, log: &mut Turn<Dated>, date: u64) {
        log.date = date;
    }

    async fn date(&self, log: &mut Turn<Dated>) -> u64 {
        log.date
    }
}

#[tokio::test]
async fn an_earlier_release_of_a_program_keeps_the_fields_of_a_later_one() {
    let store = Arc::<Watched>::default();
    let options = || Options { store: Some(store.clone()), ..Options::default() };
    let builder = || Silo::builder("a").membership("memory://saves-releases".parse().unwrap());
    let later = builder().actor_with(options(), |_| DatedLog).start().await.unwrap();
    DatedLog::at(&later, "1").set(2026).await.unwrap();
    later.stop(LIMIT).await.unwrap();

    let earlier = builder().actor_with(options(), |_| TitledLog).start().await.unwrap();
    let writes = store.writes.load(Ordering::Relaxed);
    assert_eq!(TitledLog::at(&earlier, "1").title().await.unwrap(), "");
    assert_eq!(TitledLog::at(&earlier, "1").length().await.unwrap(), 0);
    assert_eq!(store.writes.load(Ordering::Relaxed), writes, "a turn that only reads writes nothing");
    TitledLog::at(&earlier, "1").add("a".to_owned()).await.unwrap();
    earlier.stop(LIMIT).await.unwrap();

    let later = builder().actor_with(options(), |_| DatedLog).start().await.unwrap();
    assert_eq!(DatedLog::at(&later, "1").date().await.unwrap(), 2026);
}

#[tokio::test]
async fn a_failed_save_within_a_method_does_not_lose_the_deferred_changes_of_earlier_turns() {
    let (store, clock) = (Arc::<Watched>::default(), Clock::for_tests());
    let silo = start("a", "earlier", late(&store, &clock)).await;
    let log = Log::at(&silo, "1");
    log.add("answered".to_owned()).await.unwrap();
    store.fails_once.store(true, Ordering::Relaxed);
    let error = log.save("lost".to_owned(), String::new()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageUnavailable, "{error}");
    assert_eq!(log.all().await.unwrap(), ["answered"]);
}
