//! Row 15: Redis refuses commands. A start fails with the reason; a running silo reports the reason in its health and
//! recovers by itself.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Client, Request, Silo};
use quark_testbed::InTime as _;
use tokio::sync::Notify;

use crate::redis_forms::servers::Server;
use crate::redis_forms::{degraded, healthy, refused, refused_at_once};
use crate::support::{Cluster, LIMIT, Member, sees};

fn at(login: &str, server: &Server) -> Cluster {
    let mut cluster = Cluster::in_redis(&format!("redis://{login}{}", server.address()));
    cluster.config.start_timeout = Duration::from_secs(1);
    cluster
}

#[tokio::test]
async fn row_15_a_start_with_a_wrong_password_or_none_is_refused_at_once() {
    let server = Server::start(&["--requirepass", "right"]).await;
    for (login, reason) in [(":wr0ng@", "WRONGPASS"), ("ann:wr0ng@", "WRONGPASS"), ("", "NOAUTH")] {
        let error = refused_at_once(at(login, &server)).await;
        assert!(error.message().contains(reason) && error.message().contains("URL"), "{error}");
        assert!(!error.message().contains("wr0ng"), "{error}");
    }
    let open = Server::start(&[]).await;
    let error = refused_at_once(at(":wr0ng@", &open)).await;
    assert!(error.message().contains("a password that the server does not want"), "{error}");
}

#[tokio::test]
async fn row_15_a_start_says_that_there_are_too_many_clients() {
    for (arguments, login) in
        [(&["--maxclients", "1"][..], ""), (&["--maxclients", "1", "--requirepass", "x"], ":x@")]
    {
        let server = Server::start(arguments).await;
        let error = refused(at(login, &server)).await;
        assert!(error.message().contains("max number of clients reached"), "{error}");
    }
}

#[tokio::test]
async fn a_silo_that_gets_only_one_connection_starts_without_a_subscription() {
    let server = Server::start(&["--maxclients", "2", "--requirepass", "x"]).await;
    let mut cluster = at(":x@", &server);
    cluster.config.start_timeout = Duration::from_secs(5);
    let a = cluster.member("a").await;
    assert_eq!(a.health().as_str(), "healthy");
}

#[tokio::test]
async fn silos_join_and_leave_a_redis_whose_memory_is_full() {
    let server = Server::start(&["--maxmemory", "1"]).await;
    let mut cluster = at("", &server);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    healthy(&b).await;
    drop(b);
    sees(&a, &["a"]).await;
}

#[tokio::test]
async fn a_start_says_that_there_is_no_such_database() {
    let server = Server::start(&[]).await;
    let error = refused_at_once(Cluster::in_redis(&format!("{}/99", server.url()))).await;
    assert!(error.message().contains("DB index is out of range"), "{error}");
    let mut cluster = Cluster::in_redis(&format!("{}/3", server.url()));
    let a = cluster.member("a").await;
    let keys: String = server.ask("INFO keyspace").await;
    assert!(keys.contains("db3:") && !keys.contains("db0:"), "{keys}");
    drop(a);
}

/// Starts two silos as the user `quark`, which has all rights at first.
async fn two_silos(server: &Server) -> (Cluster, Member, Member) {
    server.tell("ACL SETUSER quark on >right ~* &* +@all").await;
    let mut cluster = Cluster::in_redis(&format!("redis://quark:right@{}", server.address()));
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    (cluster, a, b)
}

/// Runs the `take` commands while two silos run, checks their health, then runs `give_back`.
async fn refused_for_a_while(take: &[&str], reason: &str, give_back: &[&str]) {
    let server = Server::start(&[]).await;
    let (mut cluster, a, b) = two_silos(&server).await;
    let before = a.view().version();
    for command in take {
        server.tell(command).await;
    }
    for silo in [&a, &b] {
        degraded(silo, reason).await;
    }
    let since = a.health().since();
    // The wait is longer than the lifetime of a row and than several attempts.
    let mut attempts = a.watch_health();
    let changed =
        tokio::time::timeout(3 * cluster.config.ttl, attempts.wait_for(|now| now.as_str() != "degraded"));
    assert!(changed.await.is_err(), "the health stays degraded");
    assert_eq!(a.health().since(), since);
    assert!(a.health().to_string().contains(reason), "{}", a.health());
    for command in give_back {
        server.tell(command).await;
    }
    for silo in [&a, &b] {
        healthy(silo).await;
    }
    let c = cluster.member("c").await;
    assert_eq!(sees(&a, &["a", "b", "c"]).await.version(), before + 1, "nothing but c changed");
    drop(c);
}

const HANG_UP: [&str; 2] = ["CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"];

#[tokio::test]
async fn row_15_the_health_reports_a_wrong_password_until_it_is_right_again() {
    let take = ["ACL SETUSER quark resetpass >other", HANG_UP[0], HANG_UP[1]];
    refused_for_a_while(&take, "WRONGPASS", &["ACL SETUSER quark resetpass >right"]).await;
}

#[tokio::test]
async fn row_15_the_health_reports_a_missing_right_until_it_is_given_back() {
    let take = ["ACL SETUSER quark -eval"];
    refused_for_a_while(&take, "no permissions to run the 'eval' command", &["ACL SETUSER quark +eval"])
        .await;
}

#[tokio::test]
async fn row_15_the_health_reports_too_many_clients_until_there_is_room_again() {
    let take = ["CONFIG SET maxclients 1", HANG_UP[0], HANG_UP[1]];
    refused_for_a_while(&take, "max number of clients reached", &["CONFIG SET maxclients 1000"]).await;
}

/// Starts a client that may not subscribe to the membership channel, and whose periodic read is not due during a test.
async fn client_without_messages(server: &Server) -> Client {
    server.tell("ACL SETUSER quark on nopass ~* &* +@all").await;
    let url = format!("redis://quark:any@{}", server.address());
    let client = Client::builder().membership(url.parse().unwrap()).configure(|config| {
        config.timing.ttl = Duration::from_secs(4_000);
        config.timing.heartbeat = Duration::from_secs(3_000);
    });
    let client = client.start().await.unwrap();
    // Revoking the channels also ends the client's subscription.
    server.tell("ACL SETUSER quark resetchannels").await;
    client
}

#[tokio::test]
async fn a_client_without_messages_finds_the_silo_that_replaces_another() {
    let server = Server::start(&[]).await;
    let silo = async |id: &'static str| {
        let silo = Silo::builder(id).membership(server.url().parse().unwrap());
        silo.handler(move |_| std::future::ready(Ok(id))).start().await.unwrap()
    };
    let a = silo("a").await;
    let client = client_without_messages(&server).await;
    assert_eq!(client.call(("T", "1"), "", "").await.unwrap(), "a");
    let _b = silo("b").await;
    a.stop(LIMIT).await.unwrap();
    assert_eq!(client.call(("T", "1"), "", "").timeout(LIMIT).await.unwrap(), "b");
}

#[tokio::test]
async fn a_client_without_messages_does_not_wait_for_a_silo_that_leaves() {
    let server = Server::start(&[]).await;
    let release = Arc::new(Notify::new());
    let silo = async |id: &'static str| {
        let release = release.clone();
        let handler = move |request: Request| {
            let (release, is_slow) = (release.clone(), request.method_name() == "slow");
            async move {
                if is_slow {
                    release.notified().await;
                }
                Ok(id)
            }
        };
        Silo::builder(id).membership(server.url().parse().unwrap()).handler(handler).start().await.unwrap()
    };
    let (a, b) = (silo("a").await, silo("b").await);
    let client = client_without_messages(&server).await;
    let of_b: Vec<String> = (0..)
        .map(|id: u32| id.to_string())
        .filter(|id| client.owner("T", id).unwrap().unwrap() == *b.id())
        .take(2)
        .collect();
    let call = |id: &str, method: &'static str| {
        client.call(("T", id.to_owned()), method, "").timeout(2 * LIMIT).into_future()
    };
    let slow = tokio::spawn(call(&of_b[0], "slow"));
    assert_eq!(call(&of_b[1], "quick").await.unwrap(), "b");
    let stop = tokio::spawn(async move { b.stop(2 * LIMIT).await.unwrap() });
    a.watch().wait_for(|view| view.owner("T", &of_b[1]).unwrap() == a.id()).await.unwrap();
    // Enough calls for the leaving silo to close its links to new requests meanwhile.
    let moved = async {
        for _ in 0..500 {
            assert_eq!(call(&of_b[1], "quick").await.unwrap(), "a");
        }
    };
    tokio::time::timeout(LIMIT, moved).await.in_time("the client learns of the leave from its link");
    assert!(!stop.is_finished());
    release.notify_one();
    assert_eq!(slow.await.unwrap().unwrap(), "b");
    stop.await.unwrap();
}
