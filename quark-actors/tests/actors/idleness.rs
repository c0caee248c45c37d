//! What a worker costs while it has nothing to do.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_actors::tasks::{Task, WithTasks as _};
use quark_actors::{Beside, Result, Silo};

async fn nothing(_: Beside<()>) -> Result<()> {
    Ok(())
}

#[test]
fn an_idle_worker_wakes_only_for_its_polls() {
    const SECONDS: usize = 60;
    const POLLS_PER_SECOND: usize = 10;
    let wakeups = Arc::new(AtomicUsize::new(0));
    let (counter, last) = (wakeups.clone(), std::sync::Mutex::new(None));
    // The paused clock only moves when the runtime sleeps.
    let count = move || {
        let now = Some(tokio::time::Instant::now());
        counter
            .fetch_add((std::mem::replace(&mut *last.lock().unwrap(), now) != now).into(), Ordering::Relaxed);
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).on_thread_unpark(count).build().unwrap().block_on(async {
        let url = "memory://idle-worker";
        let silo = Silo::builder("a").membership(url.parse().unwrap()).storage(url);
        let _silo =
            silo.tasks([Task::new("one", nothing), Task::new("other", nothing)]).start().await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        wakeups.store(0, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_secs(SECONDS as u64)).await;
    });
    // The runtime's timer wheel takes two wake-ups for a sleep of this length. One more each second is for rare work.
    let (wakeups, polls) = (wakeups.load(Ordering::Relaxed), SECONDS * POLLS_PER_SECOND);
    assert!((polls..=2 * polls + SECONDS).contains(&wakeups), "{wakeups} wake-ups in {SECONDS} s");
}
