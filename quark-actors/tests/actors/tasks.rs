//! What only the tasks of Rust have. The table of behaviour in `python-tests/interop` has the rest.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{self, Letter, Retry};
use quark_actors::storage::{MemoryStore, Store};
use quark_actors::tasks::{Task, WithTasks as _};
use quark_actors::{Beside, Blob, Clock, Result, Silo, SiloBuilder, jobs, steps};

async fn count(_: Beside<()>, data: Blob, extra: Option<usize>) -> Result<usize> {
    Ok(data.len() + extra.unwrap_or(0))
}

fn builder(name: &str) -> SiloBuilder {
    let url = format!("memory://{name}");
    Silo::builder("a").membership(url.parse().unwrap()).storage(&url)
}

#[tokio::test]
async fn a_task_may_lack_optional_arguments_and_is_forgotten_after_keep_jobs() {
    let clock = Clock::for_tests();
    let options =
        Options { clock: clock.clone(), store: Some(Arc::new(MemoryStore::new())), ..Options::default() };
    let task = Task::new("count", count).keep_jobs(Duration::from_secs(60));
    let silo = Silo::builder("a").membership("memory://kept-tasks".parse().unwrap());
    let silo = silo.tasks_with(options, 1, [task]).start().await.unwrap();
    let job = jobs::start(&silo, Letter::task("count", (Blob::from(vec![0, 255]),))).await.unwrap();
    assert_eq!(job.result::<usize>(None).await.unwrap(), 2);
    clock.advance(Duration::from_secs(3600)).await;
    assert!(job.status().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_task_that_has_just_begun_to_wait_looks_for_its_signal_in_a_store_without_hints() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
    let options = Options { store: Some(store.clone()), ..Options::default() };
    let wait = async |job: Beside<()>| steps::signal::<bool, _>(&job, "go", None).await;
    let silo = Silo::builder("a").membership("memory://signalled-tasks".parse().unwrap());
    let silo = silo.tasks_with(options, 1, [Task::new("wait", wait)]).start().await.unwrap();
    let job = jobs::start(&silo, Letter::task("wait", ())).await.unwrap();
    // Time passes here only while nothing works.
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(job.steps().await.unwrap().len(), 1);
    jobs::Jobs::in_store(&store).job(job.id().clone()).signal("go", true).await.unwrap();
    assert_eq!(job.result(Some(Duration::from_millis(200))).await, Ok(Some(true)));
}

#[tokio::test]
async fn a_wait_that_a_rollback_has_brought_back_gets_a_signal_that_no_worker_has_seen_in_time() {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let (clock, store) = (Clock::for_tests(), MemoryStore::new());
    let shared: Arc<dyn Store> = Arc::new(store.clone());
    let deploy = async |waits: bool, time: Duration| {
        let review = move |job: Beside<()>| async move {
            let answer = if waits { steps::signal(&job, "review", Some(5 * DAY)).await? } else { None };
            steps::sleep(&job, "night", DAY / 2).await?;
            steps::step(&job, "mail", || async { Ok(()) }).await?;
            steps::sleep(&job, "cooling off", 3 * DAY).await?;
            Ok::<Option<bool>, quark_actors::Error>(answer)
        };
        let options = Options { clock: clock.clone(), store: Some(shared.clone()), ..Options::default() };
        let silo = Silo::builder("a").membership("memory://rolled-back-tasks".parse().unwrap());
        let silo = silo
            .tasks_with(options, 1, [Task::new("review", review).lenient().keep_jobs(30 * DAY)])
            .start()
            .await
            .unwrap();
        for time in [Duration::ZERO, time / 2, time / 2] {
            clock.advance(time).await;
            messages::settle(&silo, &store, &clock, Duration::from_secs(30)).await.unwrap();
        }
        silo.stop(Duration::from_secs(5)).await.unwrap();
    };
    let job = jobs::Jobs::in_store(&shared).start(Letter::task("review", ())).await.unwrap();
    // The rollback stops before it has suspended the job, so the later steps still count as its past.
    for (waits, time) in [(true, DAY), (false, DAY), (true, Duration::ZERO)] {
        deploy(waits, time).await;
        job.signal("wake", ()).await.unwrap();
    }
    job.signal("review", true).await.unwrap();
    clock.advance(5 * DAY).await;
    deploy(true, 4 * DAY).await;
    assert_eq!(job.result(Some(Duration::from_secs(30))).await, Ok(Some(true)));
}

#[tokio::test]
async fn a_silo_with_an_invalid_task_does_not_start() {
    let (task, silo) = (|| Task::new("count", count), || builder("invalid-tasks"));
    for (silo, problem) in [
        (silo().tasks([Task::new("", count)]), r#"name="""#),
        (silo().tasks([Task::new("quark.count", count)]), "is reserved"),
        (silo().tasks([task().timeout(Duration::ZERO).strict()]), "timeout=0"),
        (silo().tasks([task().keep_jobs(Duration::ZERO)]), "keep_jobs=0"),
        (silo().tasks([task().retry_policy(Retry::new().attempts(0))]), "attempts=0"),
        (silo().tasks([task().on_failure("count")]), "is the task itself"),
        (silo().tasks([task(), task()]), r#""count""#),
        (silo().tasks([task()]).tasks([Task::new("other", count)]), "give them at once"),
        (silo().tasks_with(Options::default(), 0, [task()]), "max_tasks=0"),
        (
            Silo::builder("a").membership("memory://no-store".parse().unwrap()).tasks([task()]),
            "count is a task",
        ),
    ] {
        let error = silo.start().await.err().expect(problem);
        assert!(error.message().contains(problem), "{error}");
    }
}

#[test]
fn a_blob_is_read_only_from_base64() {
    assert_eq!(*serde_json::from_str::<Blob>(r#""+\/8=""#).unwrap(), [0xfb, 0xff]);
    for wrong in [r#""AP8""#, r#""-_8=""#, "[0,255]"] {
        assert!(serde_json::from_str::<Blob>(wrong).unwrap_err().to_string().contains("bytes in Base64"));
    }
}
