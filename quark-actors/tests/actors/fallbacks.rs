//! Actors and tasks whose only silo stops, beside a silo with a fallback handler.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::jobs::{self, JobStatus};
use quark_actors::messages::Letter;
use quark_actors::tasks::{Task, WithTasks as _};
use quark_actors::{
    Beside, ErrorKind, LoopbackNetwork, Result, Silo, SiloBuilder, Turn, WithActors as _, actor,
};
use quark_core::Request;
use tokio::time::{Instant, sleep};

/// Far longer than anything takes on the paused clock, unless it waits in vain.
const LONG: Duration = Duration::from_secs(600);

struct Account;

#[actor(state = u64)]
impl Account {
    async fn deposit(&self, turn: &mut Turn<u64>, amount: u64) -> Result<u64> {
        **turn += amount;
        Ok(**turn)
    }
}

async fn double(_: Beside<()>, number: u64) -> Result<u64> {
    Ok(2 * number)
}

struct Shop {
    url: String,
    network: LoopbackNetwork,
    /// The methods that the fallback handler has got.
    received: Arc<Mutex<Vec<String>>>,
}

impl Shop {
    fn new(name: &str) -> Self {
        Self { url: format!("memory://{name}"), network: LoopbackNetwork::new(), received: Arc::default() }
    }

    fn silo(&self, id: &str) -> SiloBuilder {
        Silo::builder(id).membership(self.url.parse().unwrap()).network(&self.network)
    }

    async fn gateway(&self) -> Silo {
        let received = self.received.clone();
        let echo = move |request: Request| {
            received.lock().unwrap().push(request.method_name().to_owned());
            std::future::ready(Ok(request.payload().clone()))
        };
        self.silo("gateway").handler(echo).start().await.unwrap()
    }

    async fn bank(&self) -> Silo {
        let silo =
            self.silo("bank").storage(&self.url).actor(|_| Account).tasks([Task::new("double", double)]);
        let silo = silo.start().await.unwrap();
        sleep(Duration::from_secs(1)).await;
        silo
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_silo_of_a_type_stops_at_once_and_a_call_with_a_key_waits_for_the_next() {
    let shop = Shop::new("fallback-keys");
    let (gateway, bank) = (shop.gateway().await, shop.bank().await);
    let deposit = |key| gateway.call(("Account", "ann"), "deposit", "[5]").idempotency_key(key).timeout(LONG);
    assert_eq!(deposit("first").await.unwrap(), "5");
    let began = Instant::now();
    bank.stop(LONG).await.unwrap();
    assert!(began.elapsed() < LONG / 2, "the stop has waited for a hand-over");
    sleep(Duration::from_secs(1)).await;

    let error = deposit("lost").timeout(Duration::from_secs(5)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NoSilo, "{error}");
    assert!(error.message().contains("a fallback handler does not take a call with a key"), "{error}");
    let (second, _bank) = tokio::join!(deposit("second").into_future(), async {
        sleep(Duration::from_secs(5)).await;
        shop.bank().await
    });
    assert_eq!(second.unwrap(), "10");
    assert_eq!(*shop.received.lock().unwrap(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_question_about_a_job_waits_for_the_next_worker() {
    let shop = Shop::new("fallback-jobs");
    let (gateway, bank) = (shop.gateway().await, shop.bank().await);
    let job = jobs::start(&gateway, Letter::task("double", (21,))).await.unwrap();
    assert_eq!(job.result::<u64>(None).await.unwrap(), 42);
    bank.stop(LONG).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let (status, _bank) = tokio::join!(job.status(), async {
        sleep(Duration::from_secs(5)).await;
        shop.bank().await
    });
    assert_eq!(status.unwrap(), JobStatus::Done);
    assert_eq!(*shop.received.lock().unwrap(), [""; 0]);
}
