//! Actors written in Rust, in real silos.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::{
    ActorRef, Beside, Delivered, EndReason, ErrorKind, OnFailure, Result, Silo, SiloBuilder, Turn,
    WithActors as _, actor,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

const LIMIT: Duration = Duration::from_secs(20);

#[derive(Default, Serialize, Deserialize)]
struct Basket {
    items: BTreeMap<String, u32>,
}

#[derive(Default)]
struct Seen {
    activated: AtomicUsize,
    ended: std::sync::Mutex<Vec<EndReason>>,
    holds: Notify,
    may_go_on: Notify,
}

struct Cart(Arc<Seen>);

#[actor(state = Basket)]
impl Cart {
    async fn on_activate(&self, basket: &mut Turn<Basket>) -> Result<()> {
        if basket.id() == "broken" {
            return Err("no database".into());
        }
        if basket.id() == "brief" {
            basket.deactivate();
        }
        self.0.activated.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn on_deactivate(&self, _basket: &mut Turn<Basket>, reason: EndReason) {
        self.0.ended.lock().unwrap().push(reason);
    }

    async fn add(&self, basket: &mut Turn<Basket>, item: String, quantity: u32) -> Result<u32> {
        let before = basket.items.get(&item).copied().unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(1)).await;
        basket.items.insert(item, before + quantity);
        if quantity > 100 {
            return Err("too many".into());
        }
        assert!(quantity < 50, "nobody eats that");
        Ok(basket.items.values().sum())
    }

    #[interleaved]
    async fn total(&self, basket: Beside<Basket>) -> u32 {
        basket.items.values().sum()
    }

    #[interleaved]
    async fn add_later(&self, basket: Beside<Basket>, item: String) -> Result<u32> {
        let added = basket.in_turn(move |basket| {
            *basket.items.entry(item).or_default() += 1;
            basket.items.values().sum()
        });
        added.await
    }

    #[interleaved]
    async fn follow(&self, basket: Beside<Basket>) -> Result<()> {
        let _running = self.0.clone();
        basket.send("ready").await?;
        std::future::pending().await
    }

    async fn wait(&self, _basket: &mut Turn<Basket>, millis: u64) {
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }

    async fn hold(&self, basket: &mut Turn<Basket>) -> u32 {
        self.0.holds.notify_one();
        self.0.may_go_on.notified().await;
        basket.items.values().sum()
    }

    async fn ask(
        &self,
        basket: &mut Turn<Basket>,
        other: String,
        method: String,
        back: String,
    ) -> Result<u32> {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let other = ActorRef::new(basket.silo(), "Cart", other).timeout(Duration::from_secs(3600));
        match method.as_str() {
            "ask" => other.call("ask", (back, "total", "")).await,
            _ => other.call("add", ("pear", 1)).await,
        }
    }

    async fn clear(&self, basket: &mut Turn<Basket>) {
        basket.delete();
    }
}

fn silo(id: &str, cluster: &str) -> SiloBuilder {
    Silo::builder(id).membership(format!("memory://actors-{cluster}").parse().unwrap())
}

async fn one(cluster: &str) -> (Silo, Arc<Seen>) {
    let seen = Arc::<Seen>::default();
    let theirs = seen.clone();
    (silo("a", cluster).actor(move |_| Cart(theirs.clone())).start().await.unwrap(), seen)
}

#[tokio::test]
async fn concurrent_turns_lose_no_update() {
    let (silo, seen) = one("turns").await;
    let cart = Cart::at(&silo, "ann");
    let adds = (0..40).map(|_| {
        let cart = cart.clone();
        tokio::spawn(async move { cart.add("apple".to_owned(), 1).await.unwrap() })
    });
    let mut totals = Vec::new();
    for add in adds.collect::<Vec<_>>() {
        totals.push(add.await.unwrap());
    }
    totals.sort_unstable();
    assert_eq!(totals, (1..=40).collect::<Vec<_>>());
    assert_eq!(seen.activated.load(Ordering::Relaxed), 1);
    silo.stop(LIMIT).await.unwrap();
    assert_eq!(*seen.ended.lock().unwrap(), [EndReason::Stopped]);
}

#[tokio::test]
async fn a_failed_turn_changes_nothing() {
    let (silo, seen) = one("fails").await;
    let cart = Cart::at(&silo, "ann");
    assert_eq!(cart.add("apple".to_owned(), 2).await.unwrap(), 2);
    let refused = cart.add("apple".to_owned(), 101).await.unwrap_err();
    assert_eq!((refused.kind(), refused.message()), (ErrorKind::HandlerFailed, "too many"));
    assert_eq!(seen.activated.load(Ordering::Relaxed), 1, "an error that is returned ends nobody");
    assert_eq!(cart.total().await.unwrap(), 2);
    let panicked = cart.add("apple".to_owned(), 60).await.unwrap_err();
    assert!(panicked.message().contains("nobody eats that"), "{panicked}");
    assert_eq!(cart.add("apple".to_owned(), 1).await.unwrap(), 3);
    assert_eq!(seen.activated.load(Ordering::Relaxed), 2, "a panic after a change begins anew");
}

#[tokio::test]
async fn interleaved_methods_run_beside_a_turn_and_take_turns() {
    let (silo, seen) = one("beside").await;
    let cart = Cart::at(&silo, "ann");
    cart.add("apple".to_owned(), 2).await.unwrap();
    let (long, added) = (cart.clone(), cart.clone());
    let long = tokio::spawn(async move { long.hold().await });
    seen.holds.notified().await;
    let added = tokio::spawn(async move { added.add_later("pear".to_owned()).await });
    assert_eq!(cart.total().await.unwrap(), 2);
    tokio::time::sleep(Duration::from_millis(50)).await; // Time for a second turn, which must not begin.
    assert!(!long.is_finished() && !added.is_finished());
    seen.may_go_on.notify_one();
    assert_eq!((long.await.unwrap().unwrap(), added.await.unwrap().unwrap()), (2, 3));
}

#[tokio::test]
async fn a_failed_start_refuses_with_the_reason_and_pauses() {
    let (silo, _) = one("starts").await;
    let cart = Cart::at(&silo, "broken");
    let refused = cart.add("apple".to_owned(), 1).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ActivationFailed);
    assert!(refused.message().contains("no database") && refused.is_retryable(), "{refused}");
    let again = cart.add("apple".to_owned(), 1).await.unwrap_err();
    assert!(again.message().contains("pauses"), "{again}");
}

#[tokio::test]
async fn cycles_end_at_once_and_name_the_actors() {
    let (silo, _) = one("cycles").await;
    let asks = |from: &str, to: &str, method: &str, back: &str| {
        let cart = Cart::at(&silo, from);
        let words = [to, method, back].map(str::to_owned);
        async move {
            let [to, method, back] = words;
            cart.ask(to, method, back).await
        }
    };
    // ann asks bob, who asks ann.
    let error = asks("ann", "bob", "ask", "ann").await.unwrap_err();
    assert!(error.message().contains("Cart/ann -> Cart/bob -> Cart/ann"), "{error}");
    // cid and dan ask each other, each in a turn of its own.
    let (one, other) = tokio::join!(asks("cid", "dan", "add", ""), asks("dan", "cid", "add", ""));
    assert!(one.is_ok() != other.is_ok(), "one of two goes on: {one:?} {other:?}");
    let error = one.err().or(other.err()).unwrap();
    assert!(error.message().contains("wait for each other"), "{error}");
}

#[tokio::test]
async fn a_full_mailbox_refuses_and_an_idle_actor_ends_with_its_state_kept() {
    let seen = Arc::<Seen>::default();
    let theirs = seen.clone();
    let options = Options { mailbox: 2, idle: Duration::from_millis(100), ..Options::default() };
    let silo = silo("a", "full").actor_with(options, move |_| Cart(theirs.clone())).start().await.unwrap();
    let cart = Cart::at(&silo, "ann");
    let waits = (0..5).map(|_| {
        let cart = cart.clone();
        tokio::spawn(async move { cart.wait(50).await })
    });
    let mut refused = 0;
    for wait in waits.collect::<Vec<_>>() {
        refused += usize::from(wait.await.unwrap().is_err_and(|error| error.kind() == ErrorKind::Overloaded));
    }
    assert!((1..=3).contains(&refused), "{refused}");
    cart.add("apple".to_owned(), 1).await.unwrap();
    while seen.ended.lock().unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(*seen.ended.lock().unwrap(), [EndReason::Idle]);
    assert_eq!(cart.add("apple".to_owned(), 1).await.unwrap(), 2);
    cart.clear().await.unwrap();
    assert_eq!(cart.add("apple".to_owned(), 1).await.unwrap(), 1);
}

#[tokio::test]
async fn bad_arguments_are_named() {
    let (silo, _) = one("arguments").await;
    let cart = ActorRef::new(&silo, "Cart", "ann");
    for (method, arguments, expected) in [
        ("ad", "[]", "has only"),
        ("add", r#"["apple"]"#, "item, quantity"),
        ("add", r#"["apple", 1, 2]"#, "takes 2 arguments (item, quantity), not 3"),
        ("add", r#"{"item": "apple", "number": 1}"#, "number"),
        ("add", r#"["apple", "many"]"#, "many"),
    ] {
        let arguments: serde_json::Value = serde_json::from_str(arguments).unwrap();
        let error = cart.call::<u32>(method, arguments).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
    let packed = silo.call(("Cart", "ann"), "add", "").encoding("msgpack").await.unwrap_err();
    assert_eq!(packed.kind(), ErrorKind::InvalidArgument, "{packed}");
    assert!(packed.message().contains(r#"encoding="msgpack": Cart takes json"#), "{packed}");
    let named: serde_json::Value = serde_json::from_str(r#"{"": ["apple"], "quantity": 3}"#).unwrap();
    assert_eq!(cart.call::<u32>("add", named).await.unwrap(), 3);
}

#[tokio::test]
async fn a_type_can_restart_its_actors_after_each_failure() {
    let seen = Arc::<Seen>::default();
    let theirs = seen.clone();
    let options = Options { on_failure: OnFailure::Restart, ..Options::default() };
    let silo =
        silo("a", "restarts").actor_with(options, move |_| Cart(theirs.clone())).start().await.unwrap();
    let cart = Cart::at(&silo, "ann");
    for _ in 0..4 {
        assert!(cart.add("apple".to_owned(), 60).await.is_err());
    }
    let error = cart.add("apple".to_owned(), 1).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ActivationFailed, "{error}");
    assert_eq!(seen.activated.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn a_panic_outside_of_methods_harms_only_its_actor() {
    let seen = Arc::<Seen>::default();
    let theirs = seen.clone();
    let options = Options {
        supervisor: Some(Arc::new(|_| panic!("no supervisor"))),
        idle: Duration::MAX,
        ..Options::default()
    };
    let new = move |id: &str| {
        assert!(id != "bad", "no such cart");
        Cart(theirs.clone())
    };
    let silo = silo("a", "panics").actor_with(options, new).start().await.unwrap();
    let refused = Cart::at(&silo, "bad").add("apple".to_owned(), 1).await.unwrap_err();
    assert!(refused.message().contains("no such cart"), "{refused}");
    let cart = Cart::at(&silo, "ann");
    assert!(cart.add("apple".to_owned(), 60).await.is_err());
    assert_eq!(cart.add("apple".to_owned(), 1).await.unwrap(), 1);
}

#[tokio::test]
async fn a_call_without_arguments_has_no_payload() {
    let payload = |request: quark_actors::Request| {
        let payload = String::from_utf8_lossy(request.payload()).into_owned();
        std::future::ready(Ok(format!("{payload:?}")))
    };
    let silo = silo("a", "nothing").handler_for("Echo", payload).start().await.unwrap();
    let echo = ActorRef::new(&silo, "Echo", "1");
    assert_eq!(echo.call::<String>("say", ()).await.unwrap(), "");
    assert_eq!(echo.call::<String>("say", (1,)).await.unwrap(), "[1]");
}

struct Greeter;

/// Its state is set by `on_activate`, not by a turn.
#[actor(state = String)]
impl Greeter {
    async fn on_activate(&self, greeting: &mut Turn<String>) -> Result<()> {
        **greeting = "hello".to_owned();
        Ok(())
    }

    async fn greet(&self, greeting: &mut Turn<String>, name: String) -> Result<String> {
        if name.is_empty() {
            greeting.clear();
            return Err("nobody".into());
        }
        Ok(format!("{} {name}", **greeting))
    }
}

#[tokio::test]
async fn a_refused_call_keeps_what_the_start_has_set() {
    let silo = silo("a", "greets").actor(|_| Greeter).start().await.unwrap();
    let greeter = Greeter::at(&silo, "1");
    assert!(greeter.greet(String::new()).await.is_err());
    assert!(ActorRef::new(&silo, "Greeter", "1").call::<String>("gret", ()).await.is_err());
    assert_eq!(greeter.greet("ann".to_owned()).await.unwrap(), "hello ann");
}

#[tokio::test]
async fn silos_of_a_static_list_share_their_actors() {
    let free = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [a, b] = free.map(|listener| listener.local_addr().unwrap());
    let start = async |id: &str, listen: std::net::SocketAddr| {
        let silo = Silo::builder(id).membership(format!("static://a@{a},b@{b}").parse().unwrap());
        let silo = silo.listen(listen.to_string().parse().unwrap());
        silo.actor(|_| Cart(Arc::default())).start().await.unwrap()
    };
    let silos = [start("a", a).await, start("b", b).await];
    for id in 0..10 {
        for (before, silo) in silos.iter().enumerate() {
            let total = Cart::at(silo, id.to_string()).add("apple".to_owned(), 1).await.unwrap();
            assert_eq!(total as usize, before + 1, "cart {id}");
        }
    }
}

#[tokio::test]
async fn a_method_that_waits_ends_when_the_reader_of_its_parts_leaves() {
    let (silo, seen) = one("readers").await;
    let cart = ActorRef::new(silo.caller(), "Cart", "ann");
    let mut parts = cart.parts::<String>("follow", ()).unwrap();
    assert_eq!(parts.next().await.unwrap().as_deref(), Some("ready"));
    let running = Arc::strong_count(&seen);
    drop(parts);
    let ended = async {
        while Arc::strong_count(&seen) == running {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LIMIT, ended).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_actor_does_not_wait_for_the_timeout_of_a_younger_one() {
    let seen = Arc::<Seen>::default();
    let theirs = seen.clone();
    let options = Options { idle: Duration::from_secs(15), ..Options::default() };
    let silo = silo("a", "younger").actor_with(options, move |_| Cart(theirs.clone())).start().await.unwrap();
    for (id, pause) in [("ann", 1), ("ann", 13), ("bob", 4)] {
        Cart::at(&silo, id).add("apple".to_owned(), 1).await.unwrap();
        tokio::time::sleep(Duration::from_secs(pause)).await;
    }
    assert_eq!(*seen.ended.lock().unwrap(), [EndReason::Idle]);
}

#[tokio::test]
async fn an_idle_timeout_of_zero_lets_a_turn_finish() {
    let options = Options { idle: Duration::ZERO, ..Options::default() };
    let silo = silo("a", "zero").actor_with(options, |_| Cart(Arc::default())).start().await.unwrap();
    Cart::at(&silo, "ann").wait(20).await.unwrap();
}

#[tokio::test]
async fn arguments_that_cannot_be_encoded_are_invalid_and_not_delivered() {
    let (silo, _) = one("encoding").await;
    let by_pairs = BTreeMap::from([((1, 2), 3)]);
    let error = ActorRef::new(&silo, "Cart", "ann").call::<u32>("add", (by_pairs,)).await.unwrap_err();
    assert_eq!((error.kind(), error.delivered()), (ErrorKind::InvalidArgument, Delivered::No), "{error}");
}

#[tokio::test]
async fn a_deactivation_that_the_start_asks_for_follows_the_first_turn() {
    let (silo, seen) = one("brief").await;
    let cart = Cart::at(&silo, "brief");
    for total in 1..=2 {
        assert_eq!(cart.add("apple".to_owned(), 1).await.unwrap(), total);
    }
    assert_eq!(seen.activated.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn the_health_names_a_turn_for_which_others_wait_for_long() {
    let silo = silo("a", "long-turns").network(&quark_actors::LoopbackNetwork::new());
    let silo = silo.actor(|_| Cart(Arc::default())).start().await.unwrap();
    let cart = Cart::at(&silo, "slow").timeout(Duration::from_secs(100));
    let calls = [40_000, 0].map(|millis| {
        let cart = cart.clone();
        tokio::spawn(async move { cart.wait(millis).await })
    });
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(silo.health().as_str(), "healthy");
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(silo.health().to_string().contains("Cart/slow keeps others waiting"), "{}", silo.health());
    for call in calls {
        call.await.unwrap().unwrap();
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(silo.health().as_str(), "healthy");
}
