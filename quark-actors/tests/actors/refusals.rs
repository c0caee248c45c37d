//! Refusals of Rust actors store nothing, however they are spelt, and a store is set by its URL.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{self, Addressee as _, InOperation as _, Letter};
use quark_actors::storage::{ActorKey, MemoryStore, open};
use quark_actors::{Beside, Clock, Refusal, Schedule, Silo, SiloBuilder, Turn, WithActors as _, actor};

type Outcome = Result<i64, String>;

fn change(balance: &mut Turn<i64>, amount: i64) -> Outcome {
    **balance += amount;
    if **balance < 0 { Err("overdrawn".to_owned()) } else { Ok(**balance) }
}

struct Account;

#[actor(state = i64)]
impl Account {
    async fn change(&self, balance: &mut Turn<i64>, amount: i64) -> Outcome {
        change(balance, amount)
    }

    #[interleaved]
    async fn change_beside(&self, balance: Beside<i64>, amount: i64) -> quark_actors::Result<i64> {
        Ok(balance.in_turn(move |balance| change(balance, amount)).await??)
    }
}

fn builder(name: &str) -> SiloBuilder {
    Silo::builder("a").membership(format!("memory://{name}").parse().unwrap())
}

#[tokio::test]
async fn an_err_under_another_name_or_from_a_closure_stores_nothing() {
    let silo =
        builder("spelt").storage("memory://spelt").cluster("bank").actor(|_| Account).start().await.unwrap();
    let ann = Account::at(&silo, "ann");
    assert_eq!(ann.change(3).await, Ok(Ok(3)));
    assert_eq!(ann.change(-5).await, Ok(Err("overdrawn".to_owned())));
    assert_eq!(ann.change_beside(-5).await.unwrap_err().message(), "overdrawn");
    assert_eq!(ann.change_beside(1).await, Ok(4));
    let store = open(&"memory://spelt".parse().unwrap(), "bank").unwrap();
    assert_eq!(store.load(ActorKey::new("Account", "ann")).await.unwrap().unwrap().data, "4");
}

#[tokio::test]
async fn a_store_that_would_not_be_used_as_meant_is_refused() {
    let (url, new) = ("memory://order", |_: &str| Account);
    for (silo, said) in [
        (builder("order").actor(new).storage(url), "storage: must be set before"),
        (builder("order").storage(url).actor(new).cluster("bank"), "cluster: must be set before"),
        (builder("order").storage(url), "no actor type uses it"),
        (builder("order").storage("carts.db").actor(new), "sqlite:PATH"),
    ] {
        let error = silo.start().await.err().unwrap();
        assert!(error.message().contains(said), "{error}");
    }
}

#[derive(Debug, Refusal, serde::Serialize, serde::Deserialize)]
struct Closed;

type Refusable = Result<(), Closed>;

struct Shop;

#[actor(state = Vec<String>)]
impl Shop {
    async fn buy(&self, _: &mut Turn<Vec<String>>) -> Refusable {
        Err(Closed)
    }

    #[job]
    async fn ship(&self, _: Beside<Vec<String>>) -> Refusable {
        Err(Closed)
    }

    #[job]
    async fn count(&self, _: Beside<Vec<String>>) -> Outcome {
        Err("no answer".to_owned())
    }

    async fn note_cause(&self, causes: &mut Turn<Vec<String>>) -> Vec<String> {
        let cause = causes.operation().and_then(|operation| operation.cause.clone());
        causes.extend(cause.map(|cause| cause.message().to_owned()));
        causes.to_vec()
    }

    async fn remind_without_tuple(&self, turn: &mut Turn<Vec<String>>) -> quark_actors::Result<()> {
        turn.remind("buy", Schedule::after(Duration::ZERO).arguments(5))
    }
}

#[tokio::test]
async fn an_err_under_another_name_ends_a_message_or_a_job_at_once_only_if_it_is_a_refusal() {
    let (clock, store) = (Clock::for_tests(), MemoryStore::new());
    let options =
        Options { clock: clock.clone(), store: Some(Arc::new(store.clone())), ..Options::default() };
    let silo = builder("aliases").actor_with(options, |_| Shop).start().await.unwrap();
    for letter in [Shop::to("1").buy(), Shop::to("2").ship(), Shop::to("3").count()] {
        messages::enqueue(&silo, letter.on_error(Shop::to("notes").note_cause())).await.unwrap();
    }
    let causes_after = async |hours: u64| {
        clock.advance(Duration::from_secs(hours * 3600)).await;
        messages::settle(&silo, &store, &clock, Duration::from_secs(20)).await.unwrap();
        Shop::at(&silo, "notes").note_cause().await.unwrap()
    };
    assert_eq!(causes_after(0).await, ["Closed", "Closed"]);
    assert!(causes_after(25).await[2].contains("no answer"));
}

#[tokio::test]
async fn arguments_that_are_no_tuple_are_refused_before_they_are_stored() {
    let silo = builder("tuples").storage("memory://tuples").actor(|_| Shop).start().await.unwrap();
    let letter = messages::enqueue(&silo, Letter::new(("Shop", "1"), "buy", 5)).await;
    for refused in [letter, Shop::at(&silo, "1").remind_without_tuple().await] {
        assert!(refused.unwrap_err().message().contains("a tuple, such as `(5,)`"));
    }
}

struct Prices;

#[actor]
impl Prices {
    async fn look_up(&self, _: &mut Turn<()>, is_down: bool) -> Result<(), quark_actors::MethodError> {
        let error = quark_actors::Error::from(if is_down { "the service is down" } else { "no such item" });
        Err(if is_down { quark_actors::MethodError::Failed(error) } else { error.into() })
    }

    #[interleaved]
    async fn follow(&self, _: Beside<()>) {
        tokio::time::sleep(Duration::from_millis(1_200)).await;
    }
}

#[tokio::test]
async fn a_failure_is_a_problem_but_no_refusal_and_no_long_interleaved_method() {
    let silo = builder("problems").actor(|_| Prices).start().await.unwrap();
    let (watch, prices) = (quark_core::ClusterWatch::new(&silo), Prices::at(&silo, "all"));
    // Begins the count of busy actors.
    watch.look().await.unwrap();
    for is_down in [false, false, true, false, true, true] {
        prices.look_up(is_down).await.unwrap_err();
    }
    prices.follow().await.unwrap();
    let report: serde_json::Value = serde_json::from_str(&watch.look().await.unwrap()).unwrap();
    let texts: Vec<_> = report["problems"].as_array().unwrap().iter().map(|it| &it["text"]).collect();
    assert_eq!(texts, ["Prices/look_up fails in 75 % of its last 4 requests: the service is down"]);
}
