//! Silos whose process has stood still for longer than their lease, as it can on a busy machine.
//!
//! Each test has a runtime of one thread, and blocks that. So its next request arrives before the silo has checked anything.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use quark_core::{Client, Delivered, ErrorKind, Request, Silo, SiloBuilder};
use redis::AsyncCommands as _;

use crate::support::{Cluster, Kind, LIMIT, raw, redis_url};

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

async fn requests_wait_for_the_check(kind: Kind) {
    let handled = Handled::default();
    let silo = handled.by("a", &Cluster::new(kind)).start().await.unwrap();
    stand_still();
    assert!(!silo.owns("T", "ann").unwrap());
    silo.notify(("T", "ann"), "first", "").await.unwrap();
    assert!(handled.methods().is_empty());
    let calls = ["second", "third"].map(|method| silo.call(("T", "ann"), method, "").into_future());
    assert!(join_all(calls).await.into_iter().all(|reply| reply.unwrap() == "a"));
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
    let error = silo.call(("T", "ann"), "late", "").await.unwrap_err();
    assert_eq!((error.kind(), error.delivered()), (ErrorKind::Isolated, Delivered::No));
    assert!(handled.methods().is_empty());
}

#[tokio::test]
async fn requests_that_have_waited_go_to_a_silo_that_has_joined_meanwhile() {
    let (handled, cluster) = (Handled::default(), Cluster::new(Kind::Redis));
    let silo = handled.by("a", &cluster).start().await.unwrap();
    let (joined, has_joined) = std::sync::mpsc::channel();
    let (_alive, ended) = tokio::sync::oneshot::channel::<()>();
    let newcomer = handled.by("b", &cluster);
    std::thread::spawn(move || {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let silo = newcomer.start().await.unwrap();
            joined.send(()).unwrap();
            let _ = (ended.await, silo);
        });
    });
    has_joined.recv().unwrap();
    stand_still();
    let actors: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    let replies = join_all(actors.iter().map(|id| silo.call(("T", id.as_str()), "", "").into_future())).await;
    let replies: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    let owners: Vec<_> = actors.iter().map(|id| silo.owner("T", id).unwrap().unwrap().to_string()).collect();
    assert_eq!(replies, owners);
    assert!(owners.iter().any(|owner| owner == "b"));
}

#[tokio::test]
async fn no_more_requests_wait_than_a_handler_may_have_and_a_stop_loses_none_of_them() {
    let handled = Handled::default();
    let silo = handled.by("a", &Cluster::new(Kind::Redis)).configure(|config| config.inbox_capacity = 2);
    let silo = silo.start().await.unwrap();
    stand_still();
    for method in ["first", "second"] {
        silo.notify(("T", "ann"), method, "").await.unwrap();
    }
    assert_eq!(silo.notify(("T", "ann"), "third", "").await.unwrap_err().kind(), ErrorKind::Isolated);
    silo.stop(LIMIT).await;
    assert_eq!(handled.methods(), ["first", "second"]);
}
