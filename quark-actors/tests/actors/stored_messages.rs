//! What operators see of stored messages, and do with them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{self, Enqueue as _, Letter, ListedMessage, Selection, StoredMessages};
use quark_actors::storage::{ActorKey, MemoryStore, Store};
use quark_actors::{
    Beside, Clock, ClusterWatch, Error, Result, Silo, SiloBuilder, Turn, WithActors as _, actor,
};
use quark_testbed::InTime as _;

struct Inbox {
    is_broken: Arc<AtomicBool>,
}

#[actor(state = Vec<usize>, give_up_after = Duration::ZERO, keep_keys = Duration::ZERO)]
impl Inbox {
    /// Sends `each` numbers to each of `receivers` actors.
    async fn send(
        &self,
        turn: &mut Turn<Vec<usize>>,
        to: String,
        receivers: usize,
        each: usize,
    ) -> Result<()> {
        for receiver in 0..receivers {
            for number in 0..each {
                turn.enqueue(Letter::new((to.as_str(), receiver.to_string()), "put", (number,)))?;
            }
        }
        Ok(())
    }

    async fn put(&self, numbers: &mut Turn<Vec<usize>>, number: usize) -> Result<()> {
        self.check()?;
        numbers.push(number);
        Ok(())
    }

    #[job]
    async fn work(&self, numbers: Beside<Vec<usize>>) -> Result<()> {
        numbers.silo().call(("Inbox", "other"), "numbers", "[]").idempotency_key("a key").await?;
        self.check()
    }

    async fn numbers(&self, numbers: &mut Turn<Vec<usize>>) -> Vec<usize> {
        numbers.to_vec()
    }
}

impl Inbox {
    fn check(&self) -> Result<()> {
        if self.is_broken.load(Ordering::Relaxed) {
            Err(Error::invalid("inbox", "", "is broken"))
        } else {
            Ok(())
        }
    }
}

struct Setup {
    silo: Silo,
    stored: StoredMessages,
    clock: Clock,
    is_broken: Arc<AtomicBool>,
}

fn builder(id: &str, cluster: &str) -> SiloBuilder {
    Silo::builder(id).membership(format!("memory://stored-{cluster}").parse().unwrap())
}

impl Setup {
    async fn start(cluster: &str) -> Self {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let (clock, is_broken) = (Clock::for_tests(), Arc::new(AtomicBool::new(true)));
        let options = Options { store: Some(store.clone()), clock: clock.clone(), ..Options::default() };
        let shared = is_broken.clone();
        let silo = builder("a", cluster).actor_with(options, move |_| Inbox { is_broken: shared.clone() });
        Self { silo: silo.start().await.unwrap(), stored: StoredMessages::of(&store), clock, is_broken }
    }

    async fn send(&self, to: &str, receivers: usize, each: usize) {
        Inbox::at(&self.silo, "sender").send(to.to_owned(), receivers, each).await.unwrap();
    }

    async fn list(&self, selection: Selection) -> Vec<ListedMessage> {
        let (mut listing, mut all) = (self.stored.list(selection), Vec::new());
        while let Some(page) = listing.next_page().await.unwrap() {
            assert!(page.len() <= 500);
            all.extend(page);
        }
        all
    }

    async fn until_there_are(&self, count: usize, selection: Selection) -> Vec<ListedMessage> {
        until(async || Some(self.list(selection.clone()).await).filter(|all| all.len() == count)).await
    }
}

async fn until<T>(found: impl AsyncFn() -> Option<T>) -> T {
    let waiting = async {
        loop {
            match found().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.in_time("the condition holds")
}

#[tokio::test]
async fn many_queues_and_long_ones_are_listed_in_pages_and_selected() {
    let setup = Setup::start("pages").await;
    setup.send("Wide", 600, 1).await;
    setup.send("Long", 1, 1100).await;
    assert_eq!(setup.list(Selection::all()).await.len(), 1700);
    assert_eq!(setup.list(Selection::all().of_type("Wide")).await.len(), 600);
    assert_eq!(setup.list(Selection::all().of_actor(ActorKey::new("Wide", "7"))).await.len(), 1);
    assert_eq!(setup.list(Selection::all().set_aside()).await.len(), 0);
    assert_eq!(setup.list(Selection::all().first(2, 2)).await.len(), 602);

    let long = setup.list(Selection::all().of_type("Long")).await;
    let arguments = long.iter().map(|message| message.arguments().unwrap().1.to_vec());
    assert!(arguments.eq((0..1100).map(|number| format!("[{number}]").into_bytes())));
    assert_eq!((long[0].method(), long[0].sender()), ("put", Some(&ActorKey::new("Inbox", "sender"))));
    assert_eq!(setup.stored.retry(&long, true).await.unwrap().retried, 0, "none has failed");

    let one = setup.list(Selection::all().with_id(long[700].id())).await;
    assert_eq!(setup.stored.delete(&one).await, Ok(1));
    assert_eq!(setup.stored.delete(&long[698..703]).await, Ok(4), "one is gone already");
    assert_eq!(setup.list(Selection::all().of_type("Long")).await.len(), 1095);
}

#[tokio::test]
async fn messages_that_were_set_aside_take_effect_once_and_in_order_when_they_are_retried() {
    let setup = Setup::start("retry").await;
    setup.send("Inbox", 1, 3).await;
    let aside = setup.until_there_are(3, Selection::all().set_aside()).await;
    assert!(aside.iter().all(|one| one.attempts() == 1 && one.error().contains("is broken")));
    setup.is_broken.store(false, Ordering::Relaxed);
    assert_eq!(setup.stored.retry(&aside, false).await.unwrap().retried, 3);
    assert_eq!(setup.stored.retry(&aside, false).await.unwrap().retried, 0);
    StoredMessages::wake(setup.silo.caller(), &aside).await;
    setup.until_there_are(0, Selection::all()).await;
    assert_eq!(Inbox::at(&setup.silo, "0").numbers().await.unwrap(), [0, 1, 2]);
}

#[tokio::test]
async fn a_job_that_is_older_than_its_keys_is_retried_only_by_force() {
    let setup = Setup::start("job").await;
    messages::enqueue(setup.silo.caller(), Letter::encoded(("Inbox", "0"), "work", "[]", "json"))
        .await
        .unwrap();
    let aside = setup.until_there_are(1, Selection::all().set_aside()).await;
    setup.is_broken.store(false, Ordering::Relaxed);
    // Times are stored in milliseconds.
    tokio::time::sleep(Duration::from_millis(5)).await;
    let refused = setup.stored.retry(&aside, false).await.unwrap();
    assert_eq!((refused.retried, refused.too_old), (0, 1));
    assert_eq!(setup.stored.retry(&aside, true).await.unwrap().retried, 1);
    StoredMessages::wake(setup.silo.caller(), &aside).await;
    setup.until_there_are(0, Selection::all()).await;
}

#[tokio::test]
async fn messages_that_need_an_operator_are_named_and_leave_the_silos_healthy() {
    let setup = Setup::start("problems").await;
    for (to, count) in [("Inbox", 1), ("Nobody", 2)] {
        setup.send(to, 1, count).await;
    }
    messages::enqueue(setup.silo.caller(), Letter::new(("Nobody", "1"), "put", (1,))).await.unwrap();
    setup.until_there_are(1, Selection::all().set_aside()).await;
    let expected = serde_json::json!([
        "1 message for Inbox is set aside; see `quark messages list Inbox --aside`",
        "3 messages for Nobody wait, because no silo runs this type",
    ]);
    let report = until(async || {
        setup.clock.advance(Duration::from_secs(1)).await;
        let report = ClusterWatch::new(setup.silo.caller()).look().await.unwrap();
        let parsed: serde_json::Value = serde_json::from_str(&report).unwrap();
        let texts = parsed["problems"].as_array().unwrap().iter().map(|problem| problem["text"].clone());
        let texts = texts.filter(|text| text.as_str().unwrap().contains(" message"));
        (texts.collect::<serde_json::Value>() == expected).then_some(report)
    })
    .await;
    assert!(!report.contains(r#""is_unhealthy":true"#), "{report}");
    assert_eq!(setup.silo.caller().health().as_str(), "healthy");
    let metrics = quark_actors::metrics::to_text(&setup.silo.caller().metrics());
    assert!(metrics.contains(r#"quark_messages_waiting{quark_actor_type="Nobody"} 3"#), "{metrics}");
    for internal in ["quark.messages", "quark.wake", "quark.enqueue"] {
        assert!(!report.contains(internal) && !metrics.contains(internal), "{internal}: {report}\n{metrics}");
    }
}
