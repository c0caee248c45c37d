//! The runtime of programs in other languages: driven by waiting workers, or by the `quark-io` thread if there are
//! none.

use std::sync::{Mutex, MutexGuard, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use quark_core::host::{self, Workers};
use quark_testbed::InTime as _;

/// Limit for every wait, reached only if a test fails.
const LIMIT: Duration = Duration::from_secs(20);

/// Serializes the tests, because all pools of a process share its runtime.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Returns the name of the thread that drives the runtime.
fn driving_thread() -> String {
    let (told, name) = mpsc::channel();
    let tell = async move { told.send(thread::current().name().unwrap_or_default().to_owned()).unwrap() };
    host::handle().unwrap().spawn(tell);
    name.recv_timeout(LIMIT).expect("the runtime is driven")
}

/// Waits until the named thread drives, calling `between` after each check.
fn until_driven_by(name: &str, between: impl Fn()) {
    let end = Instant::now() + LIMIT;
    while driving_thread() != name {
        assert!(Instant::now() < end, "no thread of {name} drives");
        between();
    }
}

type Item = Box<dyn FnOnce() + Send>;

/// Keeps a pool busy until its thread drives.
fn push_until_driving(name: &str, workers: &Workers<Item>) {
    until_driven_by(name, || workers.push(Box::new(|| {})));
}

fn pool(name: &str) -> Workers<Item> {
    host::handle().unwrap();
    let workers = Workers::new(name, 1, |item: Item| item());
    push_until_driving(name, &workers);
    workers
}

#[test]
fn an_idle_worker_drives_until_its_pool_is_dropped() {
    let _alone = alone();
    let first = pool("first");
    let (done, thread) = mpsc::channel();
    first.push(Box::new(move || done.send(thread::current().name().map(str::to_owned)).unwrap()));
    assert_eq!(
        thread.recv_timeout(LIMIT).unwrap().as_deref(),
        Some("first"),
        "a driving worker still takes items"
    );
    drop(first);
    until_driven_by("quark-io", || {});
    let second = pool("second");
    drop(second);
    until_driven_by("quark-io", || {});
}

#[test]
fn items_pushed_inside_the_runtime_reach_the_driving_worker() {
    let _alone = alone();
    let (done, heard) = mpsc::channel();
    let workers = std::sync::Arc::new(pool("inside"));
    let pushing = workers.clone();
    host::handle().unwrap().spawn(async move {
        for number in 0..1000 {
            let done = done.clone();
            pushing.push(Box::new(move || done.send(number).unwrap()));
            tokio::task::yield_now().await;
        }
    });
    let numbers: Vec<i32> = (0..1000).map(|_| heard.recv_timeout(LIMIT).unwrap()).collect();
    assert_eq!(numbers, (0..1000).collect::<Vec<_>>());
}

#[test]
fn a_callback_may_wait_for_the_runtime_without_a_call_of_quark() {
    let _alone = alone();
    let workers = pool("waits");
    let (done, heard) = mpsc::channel();
    workers.push(Box::new(move || {
        let (told, slept) = mpsc::channel();
        host::handle().unwrap().spawn(async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            told.send(()).unwrap();
        });
        done.send(slept.recv_timeout(LIMIT)).unwrap();
    }));
    assert_eq!(heard.recv_timeout(2 * LIMIT).unwrap(), Ok(()));
}

#[test]
fn a_callback_may_block_in_a_call_of_the_runtime() {
    let _alone = alone();
    let workers = pool("blocks");
    let (done, heard) = mpsc::channel();
    workers.push(Box::new(move || {
        let slept = host::run(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Ok(thread::current().name().unwrap_or_default().to_owned())
        });
        done.send(slept).unwrap();
    }));
    assert_eq!(heard.recv_timeout(LIMIT).unwrap().unwrap(), "quark-io");
}

#[test]
fn a_pool_with_long_callbacks_pauses_driving() {
    let _alone = alone();
    let workers = pool("long");
    let (done, heard) = mpsc::channel();
    for _ in 0..10 {
        let done = done.clone();
        workers.push(Box::new(move || {
            thread::sleep(Duration::from_millis(3));
            done.send(()).unwrap();
        }));
        heard.recv_timeout(LIMIT).unwrap();
    }
    // The pool pauses driving for up to a second; this check takes much less.
    assert_eq!(driving_thread(), "quark-io");
    push_until_driving("long", &workers);
}

#[test]
fn a_blocking_call_on_the_thread_that_drives_is_an_error() {
    let _alone = alone();
    let _workers = pool("reentrant");
    let (told, heard) = mpsc::channel();
    host::handle().unwrap().spawn(async move { told.send(host::check_may_block()).unwrap() });
    let error = heard.recv_timeout(LIMIT).unwrap().unwrap_err();
    assert!(error.message().contains("would wait for itself"), "{error}");
    host::check_may_block().unwrap();
}

#[test]
fn a_driving_thread_gets_items_while_another_of_its_pool_blocks() {
    let _alone = alone();
    host::handle().unwrap();
    let workers: Workers<Item> = Workers::new("two", 2, |item: Item| item());
    for _ in 0..4 {
        // One thread runs a callback while the other starts to drive. Then the callback blocks in a call that only ends
        // when the other thread handles an item.
        let (go, gone) = mpsc::channel();
        let (done, heard) = mpsc::channel();
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        workers.push(Box::new(move || {
            gone.recv_timeout(LIMIT).unwrap();
            let waits = async {
                tokio::time::timeout(LIMIT, ended)
                    .await
                    .in_time("the other thread handled its item")
                    .unwrap();
                Ok(())
            };
            done.send(host::run(waits)).unwrap();
        }));
        push_until_driving("two", &workers);
        go.send(()).unwrap();
        thread::sleep(Duration::from_millis(2));
        workers.push(Box::new(move || end.send(()).unwrap()));
        heard.recv_timeout(2 * LIMIT).unwrap().unwrap();
    }
}
