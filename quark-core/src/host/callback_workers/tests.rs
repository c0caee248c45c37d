//! Unit tests of the pool of callback threads.

use super::super::blocked_callbacks::{MAX_BLOCKED, run_blocking};
use super::*;
use std::sync::mpsc;

#[test]
fn items_start_in_order_on_one_thread() {
    let (sender, receiver) = mpsc::channel();
    let workers = Workers::new("test", 1, move |i| sender.send(i).unwrap());
    (0..1000).for_each(|i| workers.push(i));
    assert_eq!(
        (0..1000).map(|_| receiver.recv().unwrap()).collect::<Vec<_>>(),
        (0..1000).collect::<Vec<_>>()
    );
}

#[test]
fn a_blocked_worker_is_replaced() {
    let (sender, receiver) = mpsc::channel();
    let (inner, outer) = mpsc::channel::<()>();
    let outer = Mutex::new(outer);
    let workers = Workers::new("test", 1, move |first: bool| {
        if first {
            run_blocking(|| outer.lock().unwrap().recv().unwrap());
            sender.send("first").unwrap();
        } else {
            sender.send("second").unwrap();
            inner.send(()).unwrap();
        }
    });
    workers.push(true);
    workers.push(false);
    assert_eq!([receiver.recv().unwrap(), receiver.recv().unwrap()], ["second", "first"]);
    // Now there is one thread too many, and the pool must still work.
    workers.push(false);
    assert_eq!(receiver.recv().unwrap(), "second");
}

#[test]
fn a_blocked_worker_is_replaced_even_at_the_limit_of_blocked_threads() {
    let (sender, receiver) = mpsc::channel();
    let (inner, outer) = mpsc::channel::<()>();
    let outer = Mutex::new(outer);
    let workers = Workers::new("test", 1, move |first: bool| {
        if first {
            let heard = run_blocking(|| outer.lock().unwrap().recv_timeout(Duration::from_secs(20)));
            sender.send(heard.is_ok()).unwrap();
        } else {
            inner.send(()).unwrap();
        }
    });
    workers.0.lock().blocked = MAX_BLOCKED;
    workers.push(true);
    workers.push(false);
    assert!(receiver.recv().unwrap());
}

#[test]
fn callbacks_that_block_after_short_ones_get_all_threads() {
    const THREADS: usize = 8;
    let (sender, receiver) = mpsc::channel();
    let all_running = std::sync::Barrier::new(THREADS);
    let workers = Workers::new("test", THREADS, move |blocks: bool| {
        if blocks {
            all_running.wait();
            sender.send(()).unwrap();
        }
    });
    for _ in 0..50 {
        (0..1000 + THREADS).for_each(|number| workers.push(number >= 1000));
        (0..THREADS).for_each(|_| receiver.recv_timeout(Duration::from_secs(20)).unwrap());
    }
}

/// Creates a pool whose thread is idle, so that the next item has to wake it, and a channel with the items it
/// handled.
fn waiting_pool() -> (Workers<&'static str>, mpsc::Receiver<&'static str>) {
    let (sender, receiver) = mpsc::channel();
    let pool = Workers::new("other", 1, move |item| sender.send(item).unwrap());
    pool.push("first");
    receiver.recv().unwrap();
    while pool.0.lock().idle == 0 {
        std::thread::yield_now();
    }
    (pool, receiver)
}

#[test]
fn wakeups_of_a_callback_do_not_wait_for_the_next_callback() {
    let (other, heard) = waiting_pool();
    let heard = Mutex::new(heard);
    let (sender, receiver) = mpsc::channel();
    let workers = Workers::new("test", 1, move |waits: bool| {
        if waits {
            let got = heard.lock().unwrap().recv_timeout(Duration::from_secs(20));
            sender.send(got).unwrap();
        } else {
            other.push("second");
        }
    });
    wakeups::run(|| [false, true].map(|waits| workers.push(waits)));
    assert_eq!(receiver.recv().unwrap(), Ok("second"));
}

#[test]
fn wakeups_of_a_callback_are_delivered_while_it_blocks_outside_of_quark() {
    let (other, heard) = waiting_pool();
    let heard = Mutex::new(heard);
    let (sender, receiver) = mpsc::channel();
    let workers = Workers::new("test", 1, move |()| {
        other.push("second");
        sender.send(heard.lock().unwrap().recv_timeout(Duration::from_secs(20))).unwrap();
    });
    workers.push(());
    assert_eq!(receiver.recv().unwrap(), Ok("second"));
}

#[test]
fn dropping_the_pool_finishes_what_is_queued() {
    let (sender, receiver) = mpsc::channel();
    let workers = Workers::new("test", 2, move |i: u32| sender.send(i).unwrap());
    (0..10).for_each(|i| workers.push(i));
    drop(workers);
    assert_eq!(receiver.iter().count(), 10);
}

#[test]
fn a_frugal_pool_starts_no_thread_for_an_item_that_follows_a_callback_which_is_ending() {
    const THREADS: usize = 3;
    let (sender, ended) = mpsc::channel();
    let all_blocked = std::sync::Barrier::new(THREADS);
    let workers = Workers::new("test", THREADS, move |()| {
        run_blocking(|| all_blocked.wait());
        crate::host::callback_is_ending();
        // The last ones come after the end of the test.
        let _ = sender.send(std::thread::current().id());
    })
    .frugal(10);
    (0..THREADS).for_each(|_| workers.push(()));
    let next = |_| {
        let thread = ended.recv().unwrap();
        workers.push(());
        thread
    };
    let threads: std::collections::HashSet<_> = (0..100 * THREADS).map(next).collect();
    assert_eq!(threads.len(), THREADS);
}

#[test]
fn a_frugal_pool_has_threads_for_callbacks_that_wait_for_each_other() {
    // Two spare threads, and three that block.
    let (sender, ended) = mpsc::channel();
    let all_running = std::sync::Barrier::new(6);
    let workers = Workers::new("test", 1, move |blocks: bool| {
        let _ = if blocks { run_blocking(|| all_running.wait()) } else { all_running.wait() };
        sender.send(()).unwrap();
    })
    .frugal(2);
    for _ in 0..50 {
        [true, true, true, false, false, false].into_iter().for_each(|blocks| workers.push(blocks));
        (0..6).for_each(|_| ended.recv_timeout(Duration::from_secs(60)).unwrap());
    }
}

#[test]
fn the_threads_of_a_frugal_pool_do_not_pile_up_in_front_of_the_lock_of_their_batches() {
    static LOCK: Mutex<()> = Mutex::new(());
    static WAITING: AtomicUsize = AtomicUsize::new(0);
    static MOST_WAITING: AtomicUsize = AtomicUsize::new(0);
    let hooks = WorkerHooks {
        batch: |work| {
            MOST_WAITING.fetch_max(WAITING.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            let _locked = LOCK.lock().unwrap();
            WAITING.fetch_sub(1, Ordering::SeqCst);
            work();
        },
        ..WorkerHooks::default()
    };
    let (sender, ended) = mpsc::channel();
    let run = move |()| {
        // Too long for a lead worker.
        std::thread::sleep(LONGEST_BATCH);
        sender.send(()).unwrap();
    };
    let workers = Workers::with_hooks("test", 100, hooks, run).frugal(0);
    (0..200).for_each(|_| workers.push(()));
    assert_eq!(ended.iter().take(200).count(), 200);
    assert_eq!(MOST_WAITING.load(Ordering::SeqCst), 1);
}
