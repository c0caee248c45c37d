//! The index of queues by due time: what idle reads cost.

use std::time::{Duration, Instant, SystemTime};

use quark_actors::storage::jobs::{JobChange, JobQuery, JobStatus, NewJob};
use quark_actors::storage::queues::{Queue, QueueSummary};
use quark_actors::storage::{PARTITIONS, Store};

use crate::jobs::{at, changes, ended, job_of, new_job, start, update};
use crate::postgres::LIMIT;
use crate::postgres_beside_others::{blocks, counting_server};
use crate::servers::Server;
use crate::support::raw;
use crate::{ann, store};

const HOUR: Duration = Duration::from_secs(3_600);

/// Adds the paused queues and the future reminders with the numbers from ARGV[1] to ARGV[2].
const FILL_REDIS: &str = "for n = ARGV[1] + 0, ARGV[2] + 0 do
  local key, actor, due, number = ('quark:{%03x}:'):format(n % 1024), 'Cart:' .. n .. ':', ('9%012d'):format(n), ('%016d'):format(n)
  local row = table.concat({number, 1, ('f'):rep(32), 0, due, number}, ' ')
  redis.call('HSET', key .. 'mail-rows', 'q:' .. actor .. 'outside', row, 'last', number)
  redis.call('ZADD', key .. 'mail-index', 0, 'q:' .. actor .. 'outside', 0, 't:000000' .. due .. ':' .. actor .. 'outside')
  redis.call('ZADD', key .. 'due', due, actor .. 'r')
end";

fn all() -> Vec<u16> {
    (0..PARTITIONS).collect()
}

pub(crate) async fn due(store: &dyn Store, until: SystemTime) -> Vec<QueueSummary> {
    store.commits().unwrap().queues().unwrap().due_queues(all(), until, None, 10_000).await.unwrap()
}

/// Returns the numbers of paused queues, and of future reminders, whose costs are compared.
fn sizes() -> [usize; 2] {
    [1_000, if quark_testbed::is_deep() { 1_000_000 } else { 20_000 }]
}

/// Makes the two reads of an idle silo, and returns what each adds to `cost`, which begins anew with each call.
async fn idle_costs(store: &dyn Store, count: usize, unit: &str, cost: impl AsyncFn() -> u64) -> [u64; 2] {
    let next = || store.reminders().unwrap().next_reminders(all(), 1);
    // The first reads connect and make plans.
    assert_eq!(due(store, SystemTime::now()).await, []);
    assert_eq!(next().await.unwrap().len(), count.min(PARTITIONS.into()));
    cost().await;
    let began = Instant::now();
    due(store, SystemTime::now()).await;
    let queues = (began.elapsed(), cost().await);
    let began = Instant::now();
    next().await.unwrap();
    let reminders = (began.elapsed(), cost().await);
    println!(
        "{} with {count} of each: time and {unit} of due_queues {queues:?} and next_reminders {reminders:?}",
        store.system()
    );
    [queues.1, reminders.1]
}

#[tokio::test]
async fn idle_reads_cost_postgres_no_more_with_many_paused_queues_and_future_reminders() {
    let server = counting_server();
    server.sql("VACUUM ANALYZE").unwrap();
    let (store, mut costs, mut first) = (store(&server.url()), Vec::new(), 1);
    // Its plan is made for the empty table.
    assert_eq!(due(&*store, SystemTime::now()).await, []);
    for count in sizes() {
        let fill = format!(
            "INSERT INTO quark.queue SELECT n, 1, n, 0, 9000000000000 + n, n, n % 1024, 'quark', 'Cart', n, 'outside', 'outside'
            FROM generate_series({first}, {count}) n;
            INSERT INTO quark.reminder SELECT due, part, false, cluster, type, id, 'r', 'r', '' FROM quark.queue WHERE number >= {first}"
        );
        server.sql(&fill).unwrap();
        costs.push(idle_costs(&*store, count, "blocks", async || blocks(&server, "")).await);
        first = count + 1;
    }
    // A larger index has up to two levels more.
    assert!((0..2).all(|read| costs[1][read] < costs[0][read] * 5 / 2), "{costs:?}");
}

#[tokio::test]
async fn a_page_of_due_queues_costs_postgres_the_same_wherever_it_begins() {
    let server = counting_server();
    let fill = format!(
        "INSERT INTO quark.queue SELECT n, 1, n, 0, 0, n, {}, 'quark', 'Cart', 'ann', name, name
        FROM generate_series(10000, 49999) n, convert_to(n::text, 'UTF8') name",
        ann().partition()
    );
    server.sql(&fill).unwrap();
    let (commits, mut costs, due) =
        (store(&server.url()).commits().unwrap(), Vec::new(), SystemTime::UNIX_EPOCH);
    for name in [10_000, 10_000, 49_000] {
        let after =
            QueueSummary { actor: ann(), queue: Queue::named(name.to_string()), length: 1, sent: due, due };
        let page = commits
            .queues()
            .unwrap()
            .due_queues(vec![ann().partition()], due, Some(after), 10)
            .await
            .unwrap();
        assert_eq!((page.len(), page[0].queue.name()), (10, &*(name + 1).to_string()));
        costs.push(blocks(&server, ""));
    }
    assert!(costs[1] < 30 && costs[2] < 30, "{costs:?}");
}

#[tokio::test]
async fn idle_reads_cost_redis_no_more_with_many_paused_queues_and_future_reminders() {
    let server = Server::start(&[]).await;
    let (store, mut redis) = (store(&server.url()), raw(&server.url()).await);
    redis.set_response_timeout(LIMIT);
    store.id().await.unwrap();
    let stat = async |name: &str| -> u64 {
        let stats: String = server.ask("INFO stats").await;
        stats.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap()
    };
    let (mut costs, mut filled) = (Vec::new(), 0);
    for count in sizes() {
        for first in (filled + 1..=count).step_by(1_000) {
            redis::cmd("EVAL").arg((FILL_REDIS, 0, first, first + 999)).exec_async(&mut redis).await.unwrap();
        }
        filled = count;
        for (unit, name) in [("commands", "total_commands_processed:"), ("bytes", "total_net_output_bytes:")]
        {
            let cost = async || (stat(name).await, server.tell("CONFIG RESETSTAT").await).0;
            costs.extend(idle_costs(&*store, count, unit, cost).await);
        }
    }
    assert!((0..4).all(|at| costs[at + 4] < costs[at] * 11 / 10), "{costs:?}");
}

#[tokio::test]
async fn a_look_far_ahead_in_memory_reads_no_job_that_is_only_kept() {
    let store = store("memory://kept-jobs").commits().unwrap();
    let (kept, delayed) = (job_of(&ann()), job_of(&ann()));
    let starts_later = JobChange::Start(NewJob { delayed_until: Some(at(900_000)), ..new_job(1_000) });
    let commits = [
        changes(&kept, [start()]),
        changes(&kept, [update(ended(JobStatus::Done, 2_000))]),
        changes(&delayed, [starts_later]),
    ];
    for commit in commits {
        assert!(store.commit(vec![commit], SystemTime::now() + HOUR).await.remove(0).unwrap().is_stored());
    }
    let found = async |ended_until| {
        let query =
            JobQuery::Due { partitions: all(), until: at(1_000_000), ended_until: Some(at(ended_until)) };
        let rows = store.jobs().unwrap().find_jobs(query, None, 9).await.unwrap();
        rows.into_iter().map(|row| row.id).collect::<Vec<_>>()
    };
    assert_eq!(found(3_000).await, std::slice::from_ref(&delayed));
    assert_eq!(found(502_000).await, [kept, delayed]);
}
