//! The subjects that measure Quark, through its public API.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quark_core::{Caller, Client, Request, Silo};
use tokio::sync::mpsc;

use crate::load::Load;
use crate::meter::Meter;
use crate::security::Over;
use crate::until_dismissed;

/// The size of the large payloads in [`Way::BesideLarge`], in bytes.
const LARGE: usize = 1024 * 1024;

fn echo(request: Request) -> std::future::Ready<quark_core::Result<Bytes>> {
    std::future::ready(Ok(request.payload().clone()))
}

/// Sends the payload repeatedly, until the caller stops reading.
async fn send_parts(request: Request) -> quark_core::Result<Bytes> {
    let parts = request.parts()?;
    loop {
        parts.send(request.payload().clone()).await?;
    }
}

async fn silo(name: &str, over: Over) -> Silo {
    let mut silo = Silo::builder(name).membership("static://".parse().expect("a URL")).handler(echo);
    silo = silo.handler_for("Source", send_parts);
    if let Some((transports, tls)) = over.security(Some(name)) {
        silo = silo.transport(transports).tls(tls);
    }
    silo.start().await.expect("a silo")
}

async fn client(load: &Load, over: Over) -> Client {
    let url = format!("static://{}", load.targets).parse().expect("a URL");
    let mut client = Client::builder().membership(url);
    if let Some((transports, tls)) = over.security(None) {
        client = client.transport(transports).tls(tls);
    }
    client.start().await.expect("a client")
}

pub(crate) async fn serve(name: &str, over: Over) {
    let silo = silo(name, over).await;
    println!("ready {}", silo.endpoint());
    until_dismissed().await;
    silo.stop(Duration::from_secs(1)).await;
}

/// How the calls are made.
pub(crate) enum Way {
    /// A future for each call.
    Futures,
    /// A callback for each call.
    Functions,
    /// One-way requests in groups. Each group ends with a call, so that the server is never overloaded.
    Notifications,
    /// Futures, while another task keeps making echo calls with 1 MiB payloads.
    BesideLarge,
}

pub(crate) async fn call(load: Load, way: Way, over: Over) {
    let client = client(&load, over).await;
    measure(client.caller().clone(), load, way).await;
    client.stop(Duration::from_secs(1)).await;
}

/// Reads an endless answer in parts.
pub(crate) async fn read_parts(load: Load) {
    let client = client(&load, Over::Plain).await;
    let (size, window) = (load.payload, load.depth);
    let stream = client.call(("Source", "1"), "read", vec![7; size]).parts();
    let stream = Arc::new(tokio::sync::Mutex::new(stream));
    let read = move || {
        let stream = stream.clone();
        async move {
            let mut stream = stream.lock().await;
            for _ in 0..window {
                let part = stream.next().await.expect("a part").expect("no end");
                assert_eq!(part.len(), size);
            }
        }
    };
    Meter::of_many(Load { depth: 1, ..load }, window as u64).run(read).await;
    client.stop(Duration::from_secs(1)).await;
}

/// Measures a silo that calls itself.
pub(crate) async fn call_itself(load: Load) {
    let silo = silo("server", Over::Plain).await;
    measure(silo.caller().clone(), load, Way::Futures).await;
    silo.stop(Duration::from_secs(1)).await;
}

async fn measure(caller: Caller, load: Load, way: Way) {
    let calls =
        Calls { caller, payload: vec![7; load.payload].into(), ids: load.ids().into(), next: Arc::default() };
    match way {
        Way::Futures => futures(calls, load).await,
        Way::Functions => functions(calls, load).await,
        Way::Notifications => one_way(calls, load).await,
        Way::BesideLarge => {
            let mut large = calls.clone();
            large.payload = vec![7; LARGE].into();
            // A different actor, because requests to one actor arrive in order: the small requests would wait for
            // the large ones.
            large.ids = ["large".to_owned()].into();
            large.next = Arc::default();
            let large = tokio::spawn(async move {
                loop {
                    large.call().await;
                }
            });
            futures(calls, load).await;
            large.abort();
        }
    }
}

#[derive(Clone)]
struct Calls {
    caller: Caller,
    payload: Bytes,
    ids: Arc<[String]>,
    next: Arc<AtomicUsize>,
}

impl Calls {
    /// The next actor's id.
    fn id(&self) -> &str {
        &self.ids[self.next.fetch_add(1, Ordering::Relaxed) % self.ids.len()]
    }

    fn call(&self) -> impl Future<Output = ()> + Send + use<> {
        let (call, size) =
            (self.caller.call(("Device", self.id()), "Echo", self.payload.clone()), self.payload.len());
        async move { assert_eq!(call.await.expect("a reply").len(), size) }
    }
}

async fn futures(calls: Calls, load: Load) {
    Meter::new(load).run(move || calls.call()).await;
}

async fn one_way(calls: Calls, load: Load) {
    let (window, lanes) = (load.depth, Load { depth: 1, ..load });
    let call = move || {
        let calls = calls.clone();
        async move {
            for _ in 1..window {
                let payload = calls.payload.clone();
                calls.caller.notify(("Device", calls.id()), "Echo", payload).await.expect("queue space");
            }
            calls.call().await;
        }
    };
    Meter::of_many(lanes, window as u64).run(call).await;
}

/// Each callback makes the next call.
async fn functions(calls: Calls, load: Load) {
    let meter = Meter::new(load);
    run_functions(&calls, &meter, meter.load.warm_up).await;
    let begun = meter.begin();
    run_functions(&calls, &meter, meter.load.measured).await;
    meter.report(&begun);
}

async fn run_functions(calls: &Calls, meter: &Arc<Meter>, time: Duration) {
    let (ended, mut endings) = mpsc::unbounded_channel();
    let end = Instant::now() + time;
    for _ in 0..meter.load.depth {
        call_with(calls.clone(), meter.clone(), end, ended.clone());
    }
    for _ in 0..meter.load.depth {
        endings.recv().await;
    }
}

fn call_with(calls: Calls, meter: Arc<Meter>, end: Instant, ended: mpsc::UnboundedSender<()>) {
    let (began, caller) = (Instant::now(), calls.caller.clone());
    caller.call(("Device", calls.id()), "Echo", calls.payload.clone()).with(move |reply| {
        let now = Instant::now();
        assert_eq!(reply.expect("a reply").len(), calls.payload.len());
        meter.record(now - began);
        if now < end {
            call_with(calls, meter, end, ended);
        } else {
            let _ = ended.send(());
        }
    });
}
