//! Handlers that refuse requests or give them back. A caller sends its request again; a one-way request is forwarded,
//! or its loss is reported.

use std::fmt::{Debug, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::host::{self, RequestScope};
use quark_core::metrics::Value;
use quark_core::{
    BoxFuture, Caller, Client, Error, ErrorKind, Handler, LoopbackNetwork, Request, Silo, SiloBuilder,
};
use tokio::time::{Instant, sleep};
use tracing::{Dispatch, Event, Metadata, Subscriber, span};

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
        if self.left.try_update(Ordering::AcqRel, Ordering::Acquire, count).is_ok() {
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
    b.stop(LIMIT).await.unwrap();
}

/// Keeps requests waiting, and gives them back when its silo stops.
#[derive(Default)]
struct Mailbox(Mutex<Vec<Request>>);

impl Mailbox {
    fn take(&self) -> Vec<Request> {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    async fn receive(&self, count: usize) -> Vec<Request> {
        let began = Instant::now();
        while self.0.lock().unwrap().len() < count {
            assert!(began.elapsed() < LIMIT, "{} of {count} requests arrived", self.0.lock().unwrap().len());
            sleep(Duration::from_millis(1)).await;
        }
        self.take()
    }
}

impl Handler for Mailbox {
    fn handle(&self, request: Request) {
        self.0.lock().unwrap().push(host::queued(request));
    }

    fn hand_over(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        self.take().into_iter().for_each(Request::give_back);
        Box::pin(async {})
    }
}

/// A cluster on a slow network, with small outboxes.
struct Cluster(&'static str, LoopbackNetwork);

impl Cluster {
    fn new(name: &'static str) -> Self {
        let network = LoopbackNetwork::new();
        network.delay(Duration::from_millis(20), Duration::from_millis(20));
        Self(name, network)
    }

    fn builder(&self, id: &str) -> SiloBuilder {
        let silo = Silo::builder(id).membership(format!("memory://returns-{}", self.0).parse().unwrap());
        silo.network(&self.1).configure(|config| config.transport.outbox_capacity = 16)
    }

    async fn silo(&self, id: &str) -> (Silo, Arc<Mailbox>) {
        let mailbox = Arc::new(Mailbox::default());
        let silo = self.builder(id).raw_handler(Some("T".into()), mailbox.clone()).start().await.unwrap();
        sleep(Duration::from_millis(100)).await;
        (silo, mailbox)
    }

    async fn client(&self) -> Client {
        let client = Client::builder().membership(format!("memory://returns-{}", self.0).parse().unwrap());
        client.network(&self.1).start().await.unwrap()
    }
}

/// Sends the numbers below `count` to one actor.
async fn notify_numbers(caller: &Caller, id: &str, count: usize) {
    for number in 0..count {
        let request = caller.notify(("T", id), "add", number.to_string());
        request.timeout(Duration::from_secs(1)).await.unwrap();
    }
}

fn assert_numbers(requests: &[Request], count: usize, sender: &str) {
    let number = |request: &Request| String::from_utf8_lossy(request.payload()).parse::<usize>().unwrap();
    assert_eq!(requests.iter().map(number).collect::<Vec<_>>(), (0..count).collect::<Vec<_>>());
    assert!(requests.iter().all(|request| request.caller().as_str() == sender && !request.is_abandoned()));
}

/// The counts of `quark.unawaited.failures`, as `TYPE/METHOD ERROR COUNT`.
fn unawaited(caller: &Caller) -> Vec<String> {
    let metrics =
        caller.metrics().into_iter().filter(|metric| metric.instrument.name == "quark.unawaited.failures");
    let lines = metrics.flat_map(|metric| metric.points).map(|point| {
        let Value::Number(count) = point.value else { panic!("not a counter") };
        format!("{} {} {count}", point.attributes[0].1, point.attributes[1].1)
    });
    lines.collect()
}

/// Collects the warnings about handlers.
#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<Vec<String>>>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == tracing::Level::WARN && metadata.target() == quark_core::HANDLER
    }
    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &tracing::field::Field, value: &dyn Debug| {
            write!(line, "{field}={value:?} ").unwrap();
        });
        self.0.lock().unwrap().push(line);
    }
    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}
    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}
    fn enter(&self, _span: &span::Id) {}
    fn exit(&self, _span: &span::Id) {}
}

#[tokio::test(start_paused = true)]
async fn each_failure_without_a_caller_is_counted_and_each_kind_is_logged_once() {
    let warnings = Warnings::default();
    // With a single subscriber, `tracing` lets the first thread that logs decide for all whether a line is enabled.
    let _second = Dispatch::new(Warnings::default());
    let _log = tracing::subscriber::set_default(warnings.clone());
    let (cluster, mailbox) = (Cluster::new("failures"), Arc::new(Mailbox::default()));
    let fails = |_| async { Err::<&str, _>(Error::new(ErrorKind::HandlerFailed, "no luck")) };
    let silo =
        cluster.builder("a").raw_handler(Some("T".into()), mailbox.clone()).handler_for("Async", fails);
    let silo = silo.configure(|config| config.transport.max_payload = 1024).start().await.unwrap();
    let client = cluster.client().await;
    for _ in 0..3 {
        client.notify(("Async", "ann"), "run", "secret").await.unwrap();
        client.notify(("T", "ann"), "large", "secret".repeat(1000)).await.unwrap();
        for method in ["refused", "fails", "dropped", "runs"] {
            client.notify(("T", "ann"), method, "secret").await.unwrap();
        }
        host::report_unawaited(&silo, "T", "ann", "tick", &Error::new(ErrorKind::Timeout, "too slow"));
    }
    for mut request in mailbox.receive(12).await {
        match request.method_name() {
            "refused" => request.refuse(Error::new(ErrorKind::Overloaded, "the mailbox is full")),
            "fails" => request.fail("no luck").unwrap(),
            "runs" => drop(host::unless_abandoned(request).unwrap()),
            _ => drop(request),
        }
    }
    let kinds = [
        ("Async", "run", "HANDLER_FAILED"),
        ("T", "dropped", "NOT_RUNNING"),
        ("T", "fails", "HANDLER_FAILED"),
        ("T", "large", "PAYLOAD_TOO_LARGE"),
        ("T", "refused", "OVERLOADED"),
        ("T", "tick", "TIMEOUT"),
    ];
    assert_eq!(
        unawaited(&silo),
        kinds.map(|(actor_type, method, code)| format!("{actor_type}/{method} {code} 3"))
    );
    let lines = warnings.0.lock().unwrap().clone();
    assert_eq!(lines.len(), kinds.len(), "{lines:#?}");
    for (actor_type, method, code) in kinds {
        let expected = format!("actor_type={actor_type} actor_id=ann method={method} error={code}: ");
        assert!(lines.iter().any(|line| line.contains(&expected) && !line.contains("secret")), "{lines:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn old_one_way_requests_follow_their_actor_through_many_stops_after_their_sender_has_gone() {
    let cluster = Cluster::new("stops");
    let (mut silo, mut mailbox) = cluster.silo("first").await;
    let client = cluster.client().await;
    let sender = client.id().to_string();
    notify_numbers(&client, "1", 100).await;
    client.stop(LIMIT).await.unwrap();
    for number in 0..12 {
        sleep(Duration::from_secs(60)).await;
        let next = cluster.silo(&format!("next-{number}")).await;
        let began = Instant::now();
        silo.stop(LIMIT).await.unwrap();
        assert!(began.elapsed() < LIMIT / 4 && mailbox.take().is_empty());
        assert_eq!((unawaited(&silo), next.1.0.lock().unwrap().len()), (vec![], 100));
        (silo, mailbox) = next;
    }
    assert_numbers(&mailbox.take(), 100, &sender);
}

#[tokio::test(start_paused = true)]
async fn old_one_way_requests_go_to_a_silo_that_has_joined_or_stay_with_their_owner() {
    let cluster = Cluster::new("joins");
    let (a, at_a) = cluster.silo("a").await;
    let client = cluster.client().await;
    let ids: Vec<_> = (0..10).map(|id| id.to_string()).collect();
    for id in &ids {
        notify_numbers(&client, id, 20).await;
    }
    sleep(Duration::from_secs(60)).await;
    let (b, at_b) = cluster.silo("b").await;
    at_a.take().into_iter().for_each(Request::give_back);
    for (silo, mailbox) in [(&a, at_a), (&b, at_b)] {
        let owned: Vec<_> = ids.iter().filter(|id| silo.owns("T", id).unwrap()).collect();
        let requests = mailbox.receive(owned.len() * 20).await;
        assert!(!owned.is_empty() && requests.chunks(20).map(|all| all[0].actor_id()).eq(owned));
        requests.chunks(20).for_each(|all| assert_numbers(all, 20, client.id().as_str()));
    }
}

#[tokio::test(start_paused = true)]
async fn one_way_requests_that_cannot_be_passed_on_are_reported() {
    let cluster = Cluster::new("lost");
    let (last, _) = cluster.silo("last").await;
    notify_numbers(&last, "1", 3).await;
    assert!(last.stop(LIMIT).await.unwrap_err().message().contains(" 3 one-way requests "));
    assert_eq!(unawaited(&last), ["T/add NO_SILO 3"]);

    // Some are in the outbox, the others are held because it is full.
    let (a, _) = cluster.silo("a").await;
    notify_numbers(&a, "1", 40).await;
    let _b = cluster.silo("b").await;
    cluster.1.cut("a", "b");
    assert!(
        a.stop(Duration::from_millis(300)).await.unwrap_err().message().contains(" 40 one-way requests ")
    );
    assert_eq!(unawaited(&a), ["T/add NOT_RUNNING 40"]);

    let (never, _) = returning("never", "never", usize::MAX).await;
    notify_numbers(&never, "1", 1).await;
    sleep(LIMIT).await;
    assert_eq!(unawaited(&never), ["T/add NOT_OWNER 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_call_made_after_the_method_has_returned_is_in_no_chain() {
    let (silo, mailbox) = Cluster::new("chain").silo("a").await;
    let call_in = async |scope: RequestScope| {
        let _pending = scope.run(|| silo.call(("T", "1"), "run", "").with(drop));
        mailbox.receive(1).await.remove(0)
    };
    let turns = |request: Request| {
        host::Turn::parse_chain(&request.envelope().chain).map(|turn| turn.number).collect()
    };
    let turn = |number| host::Turn { actor_type: "T".into(), actor_id: "0".into(), number };
    // 0 is an interleaved method.
    for (number, running) in [(2, vec![1, 2]), (0, vec![1])] {
        let mut request = call_in(RequestScope::of_hook(None, turn(1))).await;
        host::set_turn(&mut request, number);
        let captured = RequestScope::of(&request);
        let own_turn = RequestScope::of_hook(None, turn(3)).within(&request);
        let chain: Vec<u64> = turns(call_in(captured.clone()).await);
        assert_eq!(chain, running);
        host::end_turn(&mut request);
        for (scope, expected) in
            [(captured, vec![]), (RequestScope::of(&request), vec![]), (own_turn, vec![3])]
        {
            assert_eq!(turns(call_in(scope).await), expected);
        }
    }
}
