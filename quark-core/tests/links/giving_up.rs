//! Cancelled calls: the caller's slot is free immediately, and the handler can notice.

use std::future::IntoFuture as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quark_core::{Delivered, Envelope, ErrorKind, Request, Silo, SiloBuilder};
use quark_testbed::InTime as _;
use tokio::time::timeout;

use crate::links::hosts::Host;
use crate::links::{LIMIT, until};

#[tokio::test]
async fn a_handler_notices_a_dropped_call_and_a_passed_deadline() {
    let (a, b) = (Host::new("a").await, Host::new("b").await);
    a.knows(&b).await;
    let call = |limit| a.send("b", Envelope::request("T", "1", "watch", ""), limit);
    tokio::select! {
        ended = call(3 * LIMIT) => panic!("the call has ended: {ended:?}"),
        () = until("the request has arrived", || b.inside.count() == 1) => {}
    }
    until("the handler notices the drop", || b.inside.given_up.load(Ordering::SeqCst) == 1).await;
    // On a slow machine, a request can expire before it reaches the handler.
    let mut limit = Duration::from_millis(50);
    while b.inside.count() == 1 {
        assert_eq!(call(limit).await.unwrap_err().kind(), ErrorKind::Timeout);
        limit *= 2;
    }
    let notices = || b.inside.given_up.load(Ordering::SeqCst) == b.inside.count();
    until("the handler notices the deadline", notices).await;
}

#[tokio::test]
async fn a_handler_notices_the_loss_of_its_callers_link() {
    let (a, b) = (Host::new("a").await, Host::new("b").await);
    a.knows(&b).await;
    let dying = async {
        until("the request has arrived", || b.inside.count() == 1).await;
        a.transport.stop(Duration::ZERO).await.unwrap();
    };
    let (ended, ()) = tokio::join!(a.ask("b", "1", "watch", vec![]), dying);
    assert_eq!(ended.unwrap_err().kind(), ErrorKind::ConnectionLost);
    until("the handler notices the loss", || b.inside.given_up.load(Ordering::SeqCst) == 1).await;
}

#[tokio::test]
async fn a_call_cancelled_before_it_was_sent_is_never_sent_and_frees_its_slot() {
    let a = Host::with("a", |config| {
        config.outbox_capacity = 1;
        config.connect_timeout = Duration::from_millis(50);
    })
    .await;
    let b = Host::new("b").await;
    let mut info = b.info_at(&b.endpoint());
    // The endpoint is not reachable yet.
    info.endpoint = info.endpoint.with_port(1);
    a.transport.connect(&info).await.unwrap_err();
    for _ in 0..3 {
        let call = a.ask("b", "1", "", vec![1]);
        assert!(timeout(Duration::from_millis(30), call).await.is_err());
    }
    // The only slot is free again: this call waits for the link, not for a slot.
    let envelope = Envelope::request("T", "1", "", vec![2]);
    let error = a.send("b", envelope, Duration::from_millis(30)).await.unwrap_err();
    assert_eq!((error.kind(), error.delivered()), (ErrorKind::Unreachable, Delivered::No));
    a.knows(&b).await;
    assert_eq!(a.ask("b", "1", "", vec![3]).await.unwrap(), [3]);
    assert_eq!(b.inside.count(), 1, "the cancelled call was not sent");
}

fn silo(id: &str, cluster: &str) -> SiloBuilder {
    Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap())
}

/// Sends an event when the handler starts and another when its caller has given up.
fn watching(
    events: tokio::sync::mpsc::UnboundedSender<&'static str>,
) -> impl Fn(Request) -> quark_core::BoxFuture<'static, quark_core::Result<&'static str>> + Send + Sync {
    move |request| {
        let events = events.clone();
        Box::pin(async move {
            events.send("began").unwrap();
            request.abandoned().await;
            events.send("given up").unwrap();
            Ok("a reply without a reader")
        })
    }
}

#[tokio::test]
async fn a_cancelled_call_is_noticed_by_local_handlers_and_behind_a_forwarder() {
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let a = silo("a", "cancel").handler_for("Here", watching(sender.clone())).start().await.unwrap();
    let b = silo("b", "cancel").handler_for("There", watching(sender)).start().await.unwrap();
    until("both silos see each other", || a.silos().len() == 2 && b.silos().len() == 2).await;
    for actor_type in ["Here", "There"] {
        let (done, ended) = tokio::sync::oneshot::channel();
        let envelope = Envelope::request(actor_type, "1", "", "");
        let call = a.caller().call_with(envelope, Some(LIMIT), |ended| drop(done.send(ended)));
        assert_eq!(
            timeout(LIMIT, events.recv()).await.in_time("the handler reports"),
            Some("began"),
            "{actor_type}"
        );
        assert!(call.cancel(), "the call was still pending");
        assert!(!call.cancel(), "a call can be cancelled only once");
        let error = ended.await.unwrap().unwrap_err();
        assert_eq!((error.kind(), error.delivered()), (ErrorKind::Cancelled, Delivered::Unknown));
        assert_eq!(
            timeout(LIMIT, events.recv()).await.in_time("the handler reports"),
            Some("given up"),
            "{actor_type}"
        );
    }
    // A peer calls the wrong silo, which forwards the request; then the peer cancels it.
    let stranger = Host::new("stranger").await;
    let mut info = stranger.info_at(a.endpoint());
    info.silo_id = "a".parse().unwrap();
    stranger.transport.connect(&info).await.unwrap();
    let call = stranger.send("a", Envelope::request("There", "1", "", ""), 3 * LIMIT);
    tokio::select! {
        ended = call => panic!("the call has ended: {ended:?}"),
        event = events.recv() => assert_eq!(event, Some("began")),
    }
    assert_eq!(timeout(LIMIT, events.recv()).await.in_time("the handler reports"), Some("given up"));
}

#[tokio::test]
async fn a_queued_request_whose_caller_gave_up_never_reaches_the_handler() {
    // The silo's runtime has a single thread, so the second request is queued while the first blocks that thread.
    let ran = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let count = ran.clone();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let server = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async move {
            let silo = silo("a", "gone").handler(move |_: Request| {
                if count.fetch_add(1, Ordering::SeqCst) == 0 {
                    // Blocks the whole runtime, which handlers should never do.
                    std::thread::sleep(Duration::from_millis(400));
                }
                std::future::ready(quark_core::Result::Ok(""))
            });
            let silo = silo.start().await.unwrap();
            let _ = ended.await;
            silo.stop(LIMIT).await.unwrap();
        });
    });
    let client =
        quark_core::Client::builder().membership("memory://gone".parse().unwrap()).start().await.unwrap();
    until("the client sees the silo", || client.silos().len() == 1).await;
    client.call(("T", "0"), "", "").await.unwrap_or_default();
    ran.store(0, Ordering::SeqCst);
    let first = client.call(("T", "1"), "", "").into_future();
    let second = client.call(("T", "2"), "", "").timeout(Duration::from_millis(100)).into_future();
    let (first, second) = tokio::join!(first, second);
    first.unwrap();
    assert_eq!(second.unwrap_err().kind(), ErrorKind::Timeout);
    client.call(("T", "3"), "", "").await.unwrap();
    assert_eq!(ran.load(Ordering::SeqCst), 2, "the second request did not reach the handler");
    client.stop(LIMIT).await.unwrap();
    drop(end);
    server.join().unwrap();
}
