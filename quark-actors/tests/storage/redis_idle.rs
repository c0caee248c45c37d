//! What a silo reads from all partitions of Redis at intervals. It costs few commands while nothing changes, and misses no change. The
//! writer is another store, which sends no hints.

use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::RowChange;
use quark_actors::storage::jobs::{
    Expiry, JobChange, JobClass, JobId, JobQuery, JobStatus, NewJob, Occasion, ReadyQuery,
};
use quark_actors::storage::{ActorKey, PARTITIONS, Reminder, ReminderChange, Store};

use crate::jobs::{job_of, new_job, start};
use crate::messages::{calls, change, send};
use crate::servers::{Nodes, Server};
use crate::support::eventually;
use crate::{ann, store};

const HOUR: Duration = Duration::from_secs(3_600);

/// The numbers of what one round has found.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Found {
    reminders: usize,
    queues: usize,
    due_queues: usize,
    jobs: u64,
    due_jobs: usize,
    ready: u64,
    expiring: usize,
    newest: usize,
}

/// Reads what the scanner and the census do.
async fn round(store: &dyn Store, now: SystemTime) -> Found {
    let (commits, all) = (store.commits().unwrap(), || Vec::from_iter(0..PARTITIONS));
    let (queues, jobs) = (commits.queues().unwrap(), commits.jobs().unwrap());
    let due = JobQuery::Due { partitions: all(), until: now, ended_until: Some(now) };
    let newest = JobQuery::Newest { class: JobClass::Status(JobStatus::Queued), actor_type: None };
    commits.maintain(all()).await;
    store.list(Some("quark.limit".into()), None, 100).await.unwrap();
    Found {
        reminders: store.reminders().unwrap().next_reminders(all(), 1).await.unwrap().len(),
        queues: queues.list_queues(all(), None, 1_000).await.unwrap().len(),
        due_queues: queues.due_queues(all(), now, None, 1_000).await.unwrap().len(),
        jobs: jobs.count_jobs(false).await.unwrap().iter().map(|it| it.count).sum(),
        due_jobs: jobs.find_jobs(due, None, 1_000).await.unwrap().len(),
        ready: jobs.count_ready(now).await.unwrap().iter().map(|it| it.count).sum(),
        expiring: jobs.expiring_jobs(all(), now, 1_000).await.unwrap().len(),
        newest: jobs.find_jobs(newest, None, 1).await.unwrap().len(),
    }
}

/// Returns the tasks that the poll of an idle worker finds due.
async fn poll(store: &dyn Store) -> Vec<JobId> {
    let now = SystemTime::now();
    let query = ReadyQuery { occasion: Occasion::Poll, ..ReadyQuery::of(["brew".into()], now, Vec::new()) };
    let found = store.commits().unwrap().jobs().unwrap().find_tasks(query).await.unwrap();
    found.iter().filter(|task| task.row().due() <= Some(now)).map(|task| task.row().id.clone()).collect()
}

async fn change_job(store: &dyn Store, job: &JobId, job_change: JobChange) {
    change(store, job.actor(), vec![RowChange::Job(job.clone(), job_change.into())]).await.unwrap();
}

async fn start_task(store: &dyn Store, id: u16, time: Option<SystemTime>) -> JobId {
    let (job, mut task) = (job_of(&ActorKey::new("brew", id.to_string())), new_job(1_000));
    task.start.is_task = true;
    let task = NewJob { delayed_until: time, expiry: time.map(|time| Expiry::At(time + HOUR)), ..task };
    change_job(store, &job, JobChange::Start(task)).await;
    job
}

async fn remind(store: &dyn Store, actor: &ActorKey) {
    let reminder = Reminder {
        name: "close".into(),
        due: SystemTime::now() + HOUR,
        every: None,
        method: "close".into(),
        encoding: "json".into(),
        arguments: "[]".into(),
        crashes: 0,
        problem: "".into(),
    };
    change(store, actor, vec![RowChange::Reminder(ReminderChange::Set(reminder))]).await.unwrap();
}

/// Returns the number of commands that have read an index or a hash, also within scripts.
async fn reads(servers: &[Server]) -> u64 {
    let mut count = 0;
    for server in servers {
        for command in ["zrange", "zrangebylex", "hget", "hmget"] {
            count += calls(server, command).await;
        }
    }
    count
}

/// Waits until a round and its polls read next to nothing, which takes the end of the sweep in the background.
async fn come_to_rest(store: &dyn Store, servers: &[Server]) {
    eventually("a round reads no partition", || async {
        let (before, began) = (reads(servers).await, std::time::Instant::now());
        round(store, SystemTime::now()).await;
        let mut polls = 0;
        // Each partition has its turn within a second.
        while began.elapsed() < Duration::from_secs(1) {
            tokio::time::sleep(Duration::from_millis(100)).await;
            poll(store).await;
            polls += 1;
        }
        // The round loads the newest job, and each poll the next task.
        (reads(servers).await - before <= 1 + polls).then_some(())
    })
    .await;
}

async fn check_rest_and_changes(url: &str, servers: &[Server]) {
    let (reader, writer, now) = (store(url), store(url), SystemTime::now());
    reader.id().await.unwrap();
    for id in 0..200 {
        start_task(&*writer, id, Some(now + HOUR)).await;
    }
    remind(&*writer, &ann()).await;
    come_to_rest(&*reader, servers).await;
    let mut expected = Found { reminders: 1, jobs: 200, newest: 1, ..Found::default() };
    assert_eq!(round(&*reader, now).await, expected);
    let later = Found { ready: 200, expiring: 200, ..expected };
    assert_eq!(round(&*reader, now + 3 * HOUR).await, later, "time passes without a write");

    let task = start_task(&*writer, 200, None).await;
    eventually("a poll finds the task", || async { (poll(&*reader).await == [task.clone()]).then_some(()) })
        .await;
    assert_eq!(round(&*reader, now).await, Found { jobs: 201, ready: 1, ..expected });
    change_job(&*writer, &task, JobChange::Forget).await;
    assert_eq!(round(&*reader, now).await, expected);

    change_job(&*writer, &job_of(&ann()), start()).await;
    (expected.jobs, expected.due_jobs) = (201, 1);
    assert_eq!(round(&*reader, now).await, expected);

    change(&*writer, &ann(), vec![send(&ann(), &ann(), 1)]).await.unwrap();
    (expected.queues, expected.due_queues) = (1, 1);
    assert_eq!(round(&*reader, now).await, expected);

    // Before and after this write, the statistics show none.
    for is_written in [false, true] {
        if is_written {
            remind(&*writer, &ActorKey::new("Cart", "bob")).await;
            expected.reminders += 1;
        }
        for server in servers {
            server.tell("CONFIG RESETSTAT").await;
        }
        assert_eq!(round(&*reader, now).await, expected);
    }
}

#[tokio::test]
async fn rounds_read_no_partition_until_something_is_written() {
    let server = Server::start(&[]).await;
    check_rest_and_changes(&server.url(), &[server]).await;
}

#[tokio::test]
async fn the_same_holds_in_a_cluster() {
    let nodes = Nodes::start().await;
    check_rest_and_changes(&nodes.url(), &nodes.0).await;
}

#[tokio::test]
async fn a_backlog_that_nobody_runs_is_counted_again_only_when_a_further_task_is_due() {
    let servers = [Server::start(&[]).await];
    let (store, now) = (store(&servers[0].url()), SystemTime::now());
    for id in 0..200 {
        start_task(&*store, id, None).await;
        start_task(&*store, id, Some(now + HOUR)).await;
    }
    let ready = async |time| {
        let counts = store.commits().unwrap().jobs().unwrap().count_ready(time).await.unwrap();
        counts.iter().map(|it| it.count).sum::<u64>()
    };
    assert_eq!(ready(now).await, 200);
    let before = reads(&servers).await;
    assert_eq!((ready(now + HOUR / 2).await, reads(&servers).await), (200, before));
    assert_eq!([ready(now + HOUR).await, ready(now).await], [400, 200]);
}

#[tokio::test]
async fn a_write_is_found_in_a_slot_that_has_moved() {
    let nodes = Nodes::start().await;
    let reader = store(&nodes.url());
    reader.id().await.unwrap();
    come_to_rest(&*reader, &nodes.0).await;
    let from = nodes.node_of("{27c}").await;
    let (from, to) = (&nodes.0[from], &nodes.0[(from + 1) % 3]);
    let (slot, target): (u16, String) =
        (from.ask("CLUSTER KEYSLOT {27c}").await, to.ask("CLUSTER MYID").await);
    for node in [to, from] {
        node.tell(&format!("CLUSTER SETSLOT {slot} NODE {target}")).await;
    }
    assert_eq!(round(&*reader, SystemTime::now()).await.reminders, 0);
    remind(&*store(&nodes.url()), &ann()).await;
    assert_eq!(round(&*reader, SystemTime::now()).await.reminders, 1);
}
