//! Silos whose process has stood still for longer than their lease, as it can on a busy machine.
//!
//! Each test has a runtime of one thread, and blocks that. So its next request arrives before the silo has checked anything.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use quark_core::{Client, Delivered, ErrorKind, Request, Silo, SiloBuilder};
use quark_testbed::Redis;
use redis::AsyncCommands as _;
use tokio::sync::oneshot;

use crate::support::{Cluster, Kind, LIMIT, eventually, raw, redis_url};

fn stand_still() {
    std::thread::sleep(Duration::from_millis(3_100));
}

/// The methods that a silo's handler has got, in order.
#[derive(Clone, Default)]
struct Handled(Arc<Mutex<Vec<String>>>);

impl Handled {
    /// Describes a silo whose handler replies with its id.
    fn by(&self, id: &'static str, cluster: &Cluster) -> SiloBuilder {
        let handled = self.clone();
        let handler = move |request: Request| {
            handled.0.lock().unwrap().push(request.method_name().to_owned());
            async move { Ok(id) }
        };
        Silo::builder(id).cluster(&cluster.config.cluster).membership(cluster.url()).handler(handler)
    }

    fn methods(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

/// Starts a silo that goes on while the test's thread stands still, until the returned value is dropped.
fn start_on_another_thread(silo: SiloBuilder) -> oneshot::Sender<()> {
    let ((joined, has_joined), (alive, ended)) = (std::sync::mpsc::channel(), oneshot::channel());
    std::thread::spawn(move || {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let _silo = silo.start().await.unwrap();
            joined.send(()).unwrap();
            let _ = ended.await;
        });
    });
    has_joined.recv().unwrap();
    alive
}

/// Checks that a call and a one-way request both tell their sender that they were not delivered.
async fn both_are_refused(silo: &Silo, id: &str) {
    let (call, notification) = (silo.call(("T", id), "late", ""), silo.notify(("T", id), "late", ""));
    let (called, notified) = tokio::join!(call.into_future(), notification.into_future());
    for error in [called.unwrap_err(), notified.unwrap_err()] {
        assert_eq!((error.kind(), error.delivered()), (ErrorKind::Isolated, Delivered::No));
    }
}

async fn requests_wait_for_the_check(kind: Kind) {
    let handled = Handled::default();
    let silo = handled.by("a", &Cluster::new(kind)).start().await.unwrap();
    stand_still();
    assert!(!silo.owns("T", "ann").unwrap());
    let [first, third] = ["first", "third"].map(|method| silo.call(("T", "ann"), method, "").into_future());
    let second = silo.notify(("T", "ann"), "second", "").into_future();
    tokio::try_join!(biased; first, second, third).unwrap();
    assert_eq!(handled.methods(), ["first", "second", "third"]);
}

#[tokio::test]
async fn requests_wait_in_order_until_the_silo_has_checked_its_membership_in_redis() {
    requests_wait_for_the_check(Kind::Redis).await;
}

#[tokio::test]
async fn requests_wait_in_order_until_the_silo_has_checked_its_membership_in_postgres() {
    requests_wait_for_the_check(Kind::Postgres).await;
}

#[tokio::test]
async fn requests_wait_in_order_until_the_silo_has_checked_its_membership_by_gossip() {
    requests_wait_for_the_check(Kind::Gossip).await;
}

#[tokio::test]
async fn the_call_of_a_client_waits_for_the_check() {
    let cluster = Cluster::new(Kind::Redis);
    let _silo = Handled::default().by("a", &cluster).start().await.unwrap();
    let client = Client::builder().cluster(&cluster.config.cluster).membership(cluster.url());
    let client = client.start().await.unwrap();
    client.call(("T", "ann"), "before", "").await.unwrap();
    stand_still();
    assert_eq!(client.call(("T", "ann"), "after", "").await.unwrap(), "a");
}

#[tokio::test]
async fn a_silo_that_was_evicted_meanwhile_handles_none_of_the_requests_that_have_waited() {
    let (handled, cluster) = (Handled::default(), Cluster::new(Kind::Redis));
    let silo = handled.by("a", &cluster).start().await.unwrap();
    let incarnation = format!("{}:incarnation:a", cluster.config.cluster);
    raw(&redis_url()).await.incr::<_, _, ()>(incarnation, 1).await.unwrap();
    stand_still();
    both_are_refused(&silo, "ann").await;
    assert!(handled.methods().is_empty());
}

#[tokio::test]
async fn a_silo_with_peers_that_cannot_reach_redis_refuses_the_requests_that_have_waited_and_then_serves() {
    let mut redis = Redis::start(&[]).unwrap();
    let (handled, cluster) = (Handled::default(), Cluster::in_redis(&redis.url()));
    let _peer = start_on_another_thread(handled.by("b", &cluster));
    let silo = handled.by("a", &cluster).start().await.unwrap();
    let own = (0..).map(|number| format!("{number}")).find(|id| silo.owns("T", id).unwrap()).unwrap();
    redis.kill();
    stand_still();
    both_are_refused(&silo, &own).await;
    eventually("the silo serves again", || async { silo.call(("T", own.as_str()), "new", "").await.ok() })
        .await;
    assert_eq!(handled.methods(), ["new"]);
}

#[tokio::test]
async fn requests_that_have_waited_go_to_a_silo_that_has_joined_meanwhile() {
    let (handled, cluster) = (Handled::default(), Cluster::new(Kind::Redis));
    let silo = handled.by("a", &cluster).start().await.unwrap();
    let _newcomer = start_on_another_thread(handled.by("b", &cluster));
    stand_still();
    let actors: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    let replies = join_all(actors.iter().map(|id| silo.call(("T", id.as_str()), "", "").into_future())).await;
    let replies: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    let owners: Vec<_> = actors.iter().map(|id| silo.owner("T", id).unwrap().unwrap().to_string()).collect();
    assert_eq!(replies, owners);
    assert!(owners.iter().any(|owner| owner == "b"));
}

#[tokio::test]
async fn no_more_calls_wait_than_a_handler_may_have_and_no_one_way_request_is_lost() {
    let handled = Handled::default();
    let silo = handled.by("a", &Cluster::new(Kind::Redis)).configure(|config| config.inbox_capacity = 2);
    let silo = silo.start().await.unwrap();
    stand_still();
    let notify = |method| silo.notify(("T", "ann"), method, "").into_future();
    let call = silo.call(("T", "ann"), "third", "").into_future();
    let (first, second, third, fourth, stopped) =
        tokio::join!(biased; notify("first"), notify("second"), call, notify("fourth"), silo.stop(LIMIT));
    assert_eq!([first, second, fourth, stopped], [Ok(()), Ok(()), Ok(()), Ok(())]);
    assert_eq!(third.unwrap_err().kind(), ErrorKind::Isolated);
    assert_eq!(handled.methods(), ["first", "second", "fourth"]);
}
