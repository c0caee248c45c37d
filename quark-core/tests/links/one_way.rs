//! One-way requests between healthy silos and clients: none is lost, and their sender waits for a slow handler.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use quark_core::{Caller, Client, ErrorKind, Handler, LoopbackNetwork, Request, Silo, SiloBuilder, host};
use tokio::time::sleep;

use crate::links::{LIMIT, until};

/// Lets every request wait.
#[derive(Default)]
struct Waits(Mutex<Vec<Request>>);

impl Handler for Waits {
    fn handle(&self, request: Request) {
        self.0.lock().unwrap().push(host::queued(request));
    }
}

impl Waits {
    fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }
}

fn builder(id: &str, cluster: &str) -> SiloBuilder {
    let silo = Silo::builder(id).membership(format!("memory://one-way-{cluster}").parse().unwrap());
    silo.handler_for("Fast", |request: Request| async move { Ok(request.payload().clone()) })
}

/// A cluster on a simulated network.
struct Cluster(&'static str, LoopbackNetwork);

impl Cluster {
    async fn silo(&self, id: &str) -> (Silo, Arc<Waits>) {
        let waits = Arc::<Waits>::default();
        let silo = builder(id, self.0).network(&self.1).raw_handler(Some("Slow".into()), waits.clone());
        let silo = silo.start().await.unwrap();
        sleep(Duration::from_millis(100)).await;
        (silo, waits)
    }

    async fn client(&self) -> Client {
        let client = Client::builder().membership(format!("memory://one-way-{}", self.0).parse().unwrap());
        client.network(&self.1).start().await.unwrap()
    }
}

/// Sends one-way requests until one finds no room. Returns the number of those before it.
async fn fill(caller: &Caller, id: impl Fn(usize) -> String, bytes: usize) -> usize {
    let payload = bytes::Bytes::from(vec![0; bytes]);
    for accepted in 0..20_000 {
        if let Err(error) = caller.notify(("Slow", id(accepted)), "", payload.clone()).await {
            assert_eq!(error.kind(), ErrorKind::Overloaded, "{error}");
            return accepted;
        }
    }
    panic!("the sender is never held up");
}

#[tokio::test(start_paused = true)]
async fn a_slow_type_limits_the_bytes_of_all_its_actors_and_holds_up_no_other_type() {
    let cluster = Cluster("types", LoopbackNetwork::new());
    let ((silo, waits), client) = (cluster.silo("a").await, cluster.client().await);
    for caller in [client.caller(), silo.caller()] {
        let accepted = fill(caller, |number| number.to_string(), 100 << 10).await;
        assert_eq!((waits.len(), accepted), (accepted, 16 * 1024 / 101));
        caller.notify(("Fast", "1"), "", vec![0; 100 << 10]).await.unwrap();
        assert_eq!(caller.call(("Fast", "1"), "", "x").await.unwrap(), "x");
        waits.0.lock().unwrap().clear();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_forwarded_holds_up_its_sender_until_it_has_ended() {
    let cluster = Cluster("forwarded", LoopbackNetwork::new());
    let (a, at_a) = cluster.silo("a").await;
    let (_b, at_b) = cluster.silo("b").await;
    let client = cluster.client().await;
    let id = (0..).map(|id| id.to_string()).find(|id| !a.owns("Slow", id).unwrap()).unwrap();
    let through_a = || client.call(("Slow", &id), "", vec![0; 1 << 20]).to_silo(a.id().clone()).one_way();
    through_a().await.unwrap();
    until("the request has arrived", || at_a.len() == 1).await;
    at_a.0.lock().unwrap().drain(..).for_each(Request::give_back);
    until("the request is forwarded", || at_b.len() == 1).await;
    assert_eq!(through_a().await.unwrap_err().kind(), ErrorKind::Overloaded);
    at_b.0.lock().unwrap().clear();
    through_a().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_link_that_breaks_returns_its_credit() {
    let cluster = Cluster("broken", LoopbackNetwork::new());
    let ((silo, _waits), client) = (cluster.silo("a").await, cluster.client().await);
    let accepted = fill(&client, |_| "1".into(), 0).await;
    silo.stop(Duration::ZERO).await.unwrap_err();
    let _again = cluster.silo("a").await;
    assert_eq!(fill(&client, |_| "1".into(), 0).await, accepted);
}

#[tokio::test(start_paused = true)]
async fn a_stop_counts_the_requests_that_wait_for_its_handlers_or_are_not_confirmed() {
    let cluster = Cluster("counts", LoopbackNetwork::new());
    let ((silo, waits), client) = (cluster.silo("a").await, cluster.client().await);
    for sent in 0..5 {
        if sent == 3 {
            until("the first requests have arrived", || waits.len() == 3).await;
            // The answer confirms nothing: only a stop asks for that.
            client.call(("Fast", "1"), "", "").await.unwrap();
            cluster.1.cut(client.id().as_str(), "a");
        }
        client.notify(("Slow", "1"), "", "").await.unwrap();
    }
    for (stopped, count) in [(client.stop(Duration::ZERO).await, 5), (silo.stop(Duration::ZERO).await, 3)] {
        let error = stopped.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Timeout);
        assert!(error.message().contains(&format!(" {count} one-way requests ")), "{error}");
    }
}

#[tokio::test]
async fn concurrent_requests_that_wait_for_room_keep_their_order() {
    let numbers = Arc::new(Mutex::new(Vec::new()));
    let noted = numbers.clone();
    let silo = builder("a", "concurrent").handler_for("Slow", move |request: Request| {
        noted.lock().unwrap().push(request.method_name().parse::<u32>().unwrap());
        async { Ok("") }
    });
    let silo = silo.start().await.unwrap();
    let send = |number: u32| {
        let request = silo.notify(("Slow", "1"), number.to_string(), vec![0; number as usize % 3 * 50_000]);
        tokio::spawn(request.timeout(LIMIT).into_future())
    };
    for sending in (0..300).map(send).collect::<Vec<_>>() {
        sending.await.unwrap().unwrap();
    }
    silo.stop(LIMIT).await.unwrap();
    assert!(numbers.lock().unwrap().iter().copied().eq(0..300));
}

/// Passes requests to a thread.
struct ToThread(mpsc::Sender<Request>);

impl Handler for ToThread {
    fn handle(&self, request: Request) {
        self.0.send(request).unwrap();
    }
}

/// Ten million in a deep run.
#[tokio::test]
async fn a_flood_reaches_a_slow_handler_in_order_and_in_bounded_memory_while_calls_go_on() {
    let count: u64 = if quark_testbed::is_deep() { 10_000_000 } else { 20_000 };
    let ((queue, requests), handled) = (mpsc::channel::<Request>(), Arc::new(AtomicU64::new(0)));
    let progress = handled.clone();
    let handler = std::thread::spawn(move || {
        for (number, request) in (0..count).zip(requests) {
            assert_eq!(request.payload()[..], number.to_le_bytes());
            if number % 2_000 == 0 {
                std::thread::sleep(Duration::from_millis(if number == 0 { 300 } else { 10 }));
            }
            progress.store(number + 1, Ordering::SeqCst);
        }
    });
    let silo = builder("a", "flood").raw_handler(Some("Slow".into()), Arc::new(ToThread(queue)));
    let silo = silo.start().await.unwrap();
    let client =
        Client::builder().membership("memory://one-way-flood".parse().unwrap()).start().await.unwrap();
    for number in 0..count {
        client.notify(("Slow", "1"), "", number.to_le_bytes().to_vec()).await.unwrap();
        // Only these are in the memory of the sender, the network and the receiver.
        let under_way = number.saturating_sub(handled.load(Ordering::SeqCst));
        assert!(under_way <= 512, "{under_way} requests are under way");
        if number % 1_000 == 0 {
            assert_eq!(client.call(("Fast", "1"), "", "x").await.unwrap(), "x");
        }
    }
    client.stop(LIMIT).await.unwrap();
    silo.stop(LIMIT).await.unwrap();
    assert_eq!(handled.load(Ordering::SeqCst), count);
    handler.join().unwrap();
}
