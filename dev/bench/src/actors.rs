//! The subjects that measure actors in Rust, through the public API of `quark-actors`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::{Caller, Client, Silo, Turn, WithActors as _, actor, storage};
use tokio::sync::Semaphore;

use crate::load::Load;
use crate::meter::Meter;
use crate::stores;
use crate::until_dismissed;
use crate::usage::memory_kib;

/// The JSON overhead of a call with one string argument, in bytes.
const JSON: usize = r#"[""]"#.len();

struct Echo;

#[actor(state = u64)]
impl Echo {
    async fn echo(&self, _calls: &mut Turn<u64>, text: String) -> String {
        text
    }

    /// Like `echo`, but also changes the state.
    async fn count(&self, calls: &mut Turn<u64>, text: String) -> String {
        **calls += 1;
        text
    }
}

struct Note;

/// The state is a call counter and the last call's argument, so every call changes it.
#[actor(state = (u64, String))]
impl Note {
    async fn write(&self, note: &mut Turn<(u64, String)>, text: String) {
        **note = (note.0 + 1, text);
    }
}

/// Serves `Note` actors with the store named by the suffix of `subject`, or `Echo` actors if it names none.
pub(crate) async fn serve(subject: &str, name: &str) {
    let url = stores::url(subject).map(|url| url.parse().expect("a URL"));
    let store = url.map(|url| storage::open(&url, "quark").expect("a store"));
    let mut silo = Silo::builder(name).membership("static://".parse().expect("a URL"));
    silo = match store {
        Some(store) => silo.actor_with(Options { store: Some(store), ..Options::default() }, |_| Note),
        None => silo.actor(|_| Echo),
    };
    let silo = silo.start().await.expect("a silo");
    println!("ready {}", silo.endpoint());
    until_dismissed().await;
    silo.stop(Duration::from_secs(1)).await;
}

/// The actor method to call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Echo,
    Count,
    Write,
    /// `Echo` as the first call to an actor, which activates it.
    First,
}

pub(crate) async fn call(load: Load, method: Method) {
    let url = format!("static://{}", load.targets).parse().expect("a URL");
    let client = Client::builder().membership(url).start().await.expect("a client");
    let caller = client.caller().clone();
    let text = "7".repeat(load.payload - JSON);
    let (ids, next): (Arc<[String]>, _) = (load.ids().into(), Arc::new(AtomicUsize::new(0)));
    if method != Method::First {
        call_each(&caller, method, &ids).await;
    }
    let call = move || {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let (caller, text) = (caller.clone(), text.clone());
        let id = match method {
            Method::First => format!("new-{number:011}"),
            _ => ids[number % ids.len()].clone(),
        };
        async move { call_one(&caller, method, &id, text).await }
    };
    Meter::new(load).run(call).await;
    client.stop(Duration::from_secs(1)).await;
}

async fn call_one(caller: &Caller, method: Method, id: &str, text: String) {
    let size = text.len();
    let echoed = match method {
        Method::Echo | Method::First => Echo::at(caller, id).echo(text).await,
        Method::Count => Echo::at(caller, id).count(text).await,
        Method::Write => return Note::at(caller, id).write(text).await.expect("a reply"),
    };
    assert_eq!(echoed.expect("a reply").len(), size);
}

/// Calls each actor once, so that all are live.
async fn call_each(caller: &Caller, method: Method, ids: &Arc<[String]>) {
    const AT_ONCE: u32 = 256;
    let free = Arc::new(Semaphore::new(AT_ONCE as usize));
    for number in 0..ids.len() {
        let place = free.clone().acquire_owned().await.expect("an open semaphore");
        let (caller, ids) = (caller.clone(), ids.clone());
        tokio::spawn(async move {
            call_one(&caller, method, &ids[number], String::new()).await;
            drop(place);
        });
    }
    let _all_ended = free.acquire_many(AT_ONCE).await.expect("an open semaphore");
}

/// Measures the memory of live actors, each with a number as its state, and prints it as a line of JSON.
pub(crate) async fn measure_memory(count: usize) {
    let url = "static://".parse().expect("a URL");
    let silo = Silo::builder("silo").membership(url).actor(|_| Echo).start().await.expect("a silo");
    let ids = |of: &str, count| (0..count).map(|number| format!("{of}-{number}")).collect();
    let (first, measured): (Arc<[String]>, Arc<[String]>) = (ids("first", 10_000), ids("device", count));
    // Warm up, so that fixed allocations are not counted.
    call_each(silo.caller(), Method::Echo, &first).await;
    let before = memory_kib("self", "VmRSS");
    call_each(silo.caller(), Method::Echo, &measured).await;
    let used = (memory_kib("self", "VmRSS") - before) * 1024.0;
    println!("{{\"actor_bytes\": {:.1}}}", used / count as f64);
    silo.stop(Duration::from_secs(1)).await;
}
