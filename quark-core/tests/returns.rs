//! Handlers that refuse requests, or return them to their callers, which send them again.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_core::{Error, ErrorKind, Handler, Request, Silo};

const LIMIT: Duration = Duration::from_secs(20);

/// Gives back the next `left` requests, and answers later ones with their caller, encoding, method name and payload.
struct Returns {
    left: AtomicUsize,
    seen: AtomicUsize,
}

impl Handler for Returns {
    fn handle(&self, mut request: Request) {
        self.seen.fetch_add(1, Ordering::AcqRel);
        if request.method_name() == "refuse" {
            let error = Error::new(ErrorKind::ActivationFailed, "no database").with_data("more");
            return request.refuse(error);
        }
        let count = |left: usize| left.checked_sub(1);
        if self.left.fetch_update(Ordering::AcqRel, Ordering::Acquire, count).is_ok() {
            return request.give_back();
        }
        let envelope = request.envelope();
        let said = format!(
            "{} {} {} {}",
            request.caller(),
            envelope.encoding,
            request.method_name(),
            String::from_utf8_lossy(request.payload())
        );
        request.reply(said).unwrap();
    }
}

async fn returning(id: &str, cluster: &str, left: usize) -> (Silo, Arc<Returns>) {
    let handler = Arc::new(Returns { left: AtomicUsize::new(left), seen: AtomicUsize::new(0) });
    let silo = Silo::builder(id).membership(format!("memory://returns-{cluster}").parse().unwrap());
    (silo.raw_handler(None, handler.clone()).start().await.unwrap(), handler)
}

#[tokio::test]
async fn a_returned_request_is_sent_again_until_it_is_handled() {
    let (a, _) = returning("a", "again", 0).await;
    let (b, handler) = returning("b", "again", 6).await;
    a.watch().wait_for(|view| view.silos().len() == 2).await.unwrap();
    let theirs = (0..).map(|i: u32| i.to_string()).find(|id| a.owner("T", id).unwrap().unwrap() == *b.id());
    let theirs = theirs.unwrap();
    let large = "x".repeat(300_000);
    for caller in [&a, &b] {
        for payload in ["x", &large] {
            let call = caller.call(("T", theirs.as_str()), "say", payload.to_owned()).encoding("json");
            let reply = call.timeout(LIMIT).await.unwrap();
            assert_eq!(reply, format!("{} json say {payload}", caller.id()));
        }
    }
    assert_eq!(handler.seen.load(Ordering::Acquire), 6 + 4);
    handler.left.store(usize::MAX, Ordering::Release);
    let never = a.call(("T", theirs.as_str()), "say", "x").timeout(Duration::from_millis(300)).await;
    let error = never.unwrap_err();
    assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::NotOwner, true), "{error}");
}

#[tokio::test]
async fn a_handler_refuses_with_any_error() {
    let (a, _) = returning("a", "refuses", 0).await;
    let (b, _) = returning("b", "refuses", 0).await;
    a.watch().wait_for(|view| view.silos().len() == 2).await.unwrap();
    for id in ["a", "b"] {
        // The chosen silo gets the request, even if it does not own the actor.
        let refused = a.call(("T", "1"), "refuse", "x").to_silo(id.parse().unwrap()).await.unwrap_err();
        assert_eq!((refused.kind(), refused.message()), (ErrorKind::ActivationFailed, "no database"));
        assert_eq!(refused.data(), "more");
        let reply = a.call(("T", "1"), "say", "x").to_silo(id.parse().unwrap()).await.unwrap();
        assert_eq!(reply, "a  say x");
    }
    let unknown = a.call(("T", "1"), "say", "x").to_silo("c".parse().unwrap()).await.unwrap_err();
    assert_eq!(unknown.kind(), ErrorKind::NoSilo);
    b.stop(LIMIT).await;
}
