//! Graceful stops: under load, in sequence, and with handlers or peers that do not cooperate.

use std::future::IntoFuture;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quark_core::{Caller, Client, Delivered, ErrorKind, Request, Silo, SiloStatus};
use quark_testbed::InTime as _;

use crate::links::{LIMIT, until};

async fn client(cluster: &str) -> Client {
    client_of(&format!("memory://{cluster}?lag_ms=20")).await
}

async fn client_of(url: &str) -> Client {
    Client::builder().membership(url.parse().unwrap()).start().await.unwrap()
}

/// Starts a silo whose handler takes up to `most` per request.
async fn silo(id: &str, cluster: &str, most: Duration) -> Silo {
    let url = format!("memory://{cluster}?lag_ms=20");
    let handler = move |request: Request| async move {
        tokio::time::sleep(most.mul_f64(fastrand::f64())).await;
        Ok(request.payload().clone())
    };
    Silo::builder(id).membership(url.parse().unwrap()).handler(handler).start().await.unwrap()
}

/// Row 10: a stop whose deadline passes under load.
#[tokio::test]
async fn row_10_each_of_10_000_calls_ends_once_when_the_silo_stops_by_its_drain_deadline() {
    let silo = silo("a", "ten-thousand", Duration::from_secs(2)).await;
    let client = client("ten-thousand").await;
    until("the client sees the silo", || client.silos().len() == 1).await;
    let ends = Arc::new(AtomicUsize::new(0));
    let calls: Vec<_> = (0..10_000)
        .map(|i| {
            let (call, ends) = (client.call(("T", i.to_string()), "", "x").timeout(LIMIT), ends.clone());
            tokio::spawn(async move {
                let ended = call.into_future().await;
                ends.fetch_add(1, Ordering::SeqCst);
                ended
            })
        })
        .collect();
    until("some calls are answered", || ends.load(Ordering::SeqCst) > 1000).await;
    silo.stop(Duration::from_secs(1)).await.unwrap();
    // Ends the wait for a next silo.
    client.stop(LIMIT).await.unwrap();
    let mut replies = 0;
    for call in calls {
        match call.await.unwrap() {
            Ok(_) => replies += 1,
            Err(error) => {
                let honest = match error.kind() {
                    ErrorKind::ConnectionLost => Delivered::Unknown,
                    ErrorKind::NoSilo | ErrorKind::Unreachable | ErrorKind::NotRunning => Delivered::No,
                    _ => panic!("{error:?}"),
                };
                assert_eq!(error.delivered(), honest, "{error:?}");
            }
        }
    }
    assert!((1000..10_000).contains(&replies), "{replies} replies: the deadline did not pass between them");
    assert_eq!(ends.load(Ordering::SeqCst), 10_000);
}

/// Row 31: a rolling restart.
#[tokio::test]
async fn row_31_a_rolling_restart_under_load_fails_no_call() {
    let mut silos = Vec::new();
    for id in ["a", "b", "c"] {
        silos.push(silo(id, "rolling", Duration::from_millis(20)).await);
    }
    let client = Arc::new(client("rolling").await);
    until("the client sees all silos", || client.silos().len() == 3).await;
    let (over, made) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let sessions: Vec<_> = (0..100)
        .map(|session| {
            let (client, over, made) = (client.clone(), over.clone(), made.clone());
            tokio::spawn(async move {
                while !over.load(Ordering::SeqCst) {
                    let reply = client.call(("T", session.to_string()), "", "x").timeout(LIMIT).await;
                    made.fetch_add(1, Ordering::SeqCst);
                    assert_eq!(reply.expect("no call fails"), "x");
                }
            })
        })
        .collect();
    for (place, id) in ["a", "b", "c"].into_iter().enumerate() {
        let before = made.load(Ordering::SeqCst);
        until("calls are made", || made.load(Ordering::SeqCst) > before + 500).await;
        silos[place].stop(Duration::from_secs(10)).await.unwrap();
        silos[place] = silo(id, "rolling", Duration::from_millis(20)).await;
        until("the restarted silo is back", || client.silos().len() == 3).await;
    }
    over.store(true, Ordering::SeqCst);
    for session in sessions {
        session.await.unwrap();
    }
}

#[tokio::test]
async fn a_stop_holds_its_deadline_against_handlers_that_never_return_and_strangers_that_stay() {
    let url = "memory://strangers";
    let began = Arc::new(AtomicBool::new(false));
    let theirs = began.clone();
    let silo = Silo::builder("a")
        .membership(url.parse().unwrap())
        .configure(|config| config.transport.handshake_timeout = 10 * LIMIT)
        .handler(move |_: Request| {
            theirs.store(true, Ordering::SeqCst);
            std::future::pending::<quark_core::Result<&'static str>>()
        })
        .start()
        .await
        .unwrap();
    let endpoint = silo.endpoint().clone();
    // One peer opens a connection and sends nothing; another makes a call whose handler never returns.
    let stranger = tokio::net::TcpStream::connect((endpoint.host(), endpoint.port())).await.unwrap();
    let client = Client::builder().membership(url.parse().unwrap()).start().await.unwrap();
    until("the client sees the silo", || client.silos().len() == 1).await;
    let call = tokio::spawn(client.call(("T", "1"), "", "").timeout(3 * LIMIT).into_future());
    until("the request has arrived", || began.load(Ordering::SeqCst)).await;
    tokio::time::timeout(LIMIT, silo.stop(Duration::from_millis(200)))
        .await
        .in_time("the stop ends soon after its deadline")
        .unwrap();
    assert_eq!(call.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionLost);
    drop(stranger);
    std::net::TcpListener::bind((endpoint.host(), endpoint.port())).expect("the port is free");
}

#[tokio::test]
async fn a_stop_does_not_wait_for_links_opened_while_it_drains() {
    let url = "memory://dialled-late";
    let (go_on, myself) = (Arc::new(tokio::sync::Notify::new()), Arc::new(OnceLock::<Caller>::new()));
    let began = Arc::new(AtomicBool::new(false));
    let handler = {
        let (go_on, myself, began) = (go_on.clone(), myself.clone(), began.clone());
        move |request: Request| {
            let (go_on, myself) = (go_on.clone(), myself.clone());
            began.store(true, Ordering::SeqCst);
            async move {
                go_on.notified().await;
                // There is no link to the other silo before this call.
                myself.get().unwrap().call(("Other", request.actor_id()), "", "").await
            }
        }
    };
    let other = |_: Request| async move { Ok("done") };
    let silo =
        Silo::builder("a").membership(url.parse().unwrap()).handler_for("T", handler).start().await.unwrap();
    let _b = Silo::builder("b")
        .membership(url.parse().unwrap())
        .handler_for("Other", other)
        .start()
        .await
        .unwrap();
    myself.set(silo.caller().clone()).ok().unwrap();
    let client = client_of(url).await;
    until("both silos are seen", || client.silos().len() == 2 && silo.silos().len() == 2).await;
    let slow = tokio::spawn(client.call(("T", "1"), "", "").timeout(LIMIT).into_future());
    until("the request has arrived", || began.load(Ordering::SeqCst)).await;
    let stopping = tokio::spawn(async move { silo.stop(3 * LIMIT).await.unwrap() });
    let leaves = || client.silos().iter().any(|silo| silo.status == SiloStatus::ShuttingDown);
    until("the client sees the silo leave", leaves).await;
    go_on.notify_one();
    assert_eq!(slow.await.unwrap().unwrap(), "done");
    tokio::time::timeout(LIMIT, stopping).await.in_time("the stop ends with its handler").unwrap();
}

#[tokio::test]
async fn what_waits_for_a_silo_that_leaves_goes_to_the_others_before_it_is_gone() {
    let url = "memory://leaving?lag_ms=300";
    // The slow handler meets the test there twice: when it has begun, and when it may end.
    let meeting = Arc::new(tokio::sync::Barrier::new(2));
    let handler = |id: &'static str| {
        let meeting = meeting.clone();
        move |request: Request| {
            let meeting = meeting.clone();
            async move {
                if request.method_name() == "slow" {
                    meeting.wait().await;
                    meeting.wait().await;
                }
                Ok(id)
            }
        }
    };
    let silo = |id| Silo::builder(id).membership(url.parse().unwrap()).handler(handler(id)).start();
    let (_a, b) = (silo("a").await.unwrap(), silo("b").await.unwrap());
    let client = Client::builder().membership(url.parse().unwrap()).start().await.unwrap();
    until("the client sees both silos", || client.silos().len() == 2).await;
    let owned = |actor: &String| client.owner("T", actor).unwrap().is_some_and(|silo| silo.as_str() == "b");
    let actor = (0..).map(|i| i.to_string()).find(owned).unwrap();
    let call =
        |method| tokio::spawn(client.call(("T", actor.clone()), method, "").timeout(LIMIT).into_future());
    let slow = call("slow");
    meeting.wait().await;
    // `b` leaves once its slow request is answered. New calls wait at the client until its view changes.
    let leaving = tokio::spawn(async move { b.stop(LIMIT).await.unwrap() });
    tokio::time::sleep(Duration::from_millis(20)).await;
    for _ in 0..10 {
        assert_eq!(call("").await.unwrap().unwrap(), "a");
    }
    assert!(!slow.is_finished(), "the silo is still draining");
    meeting.wait().await;
    assert_eq!(slow.await.unwrap().unwrap(), "b", "received requests are answered");
    leaving.await.unwrap();
}
