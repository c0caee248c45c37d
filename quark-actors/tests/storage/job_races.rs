//! Jobs under commits that compete, and under random ones, in every store. The contract has the single rules.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, Condition, Outcome};
use quark_actors::storage::jobs::{
    EntryKey, JobChange, JobCondition, JobCount, JobId, JobQuery, JobRow, JobState, JobStatus, NewJob, Stage,
    StoredEntry, WholeJob,
};
use quark_actors::storage::{ActorKey, MemoryStore, PARTITIONS, Store, open};

use crate::jobs::{
    add, at, changes, claiming, ended, entry, job_of, key, new_job, row, running, start, tell, update,
    waiting,
};
use crate::servers::{Folder, Nodes};
use crate::support::{eventually, postgres_url, redis_url, unique};
use crate::{commit, sqlite_url};

/// Opens a new cluster several times, as so many silos would.
fn silos<const N: usize>(url: &str) -> [Arc<dyn Store>; N] {
    let cluster = unique("jobs");
    [(); N].map(|()| open(&url.parse().unwrap(), &cluster).unwrap())
}

async fn decide(store: &dyn Store, one: Commit) -> Outcome {
    commit(store, vec![one]).await.remove(0).unwrap()
}

async fn load(store: &dyn Store, job: &JobId) -> Option<WholeJob> {
    store.commits().unwrap().jobs().unwrap().load_job(job.actor().clone(), Some(job.message())).await.unwrap()
}

async fn find(store: &dyn Store, query: JobQuery) -> Vec<JobRow> {
    store.commits().unwrap().jobs().unwrap().find_jobs(query, None, 10_000).await.unwrap()
}

async fn entries(store: &dyn Store, job: &JobId, after: u64) -> Vec<(u64, StoredEntry)> {
    store.commits().unwrap().jobs().unwrap().read_entries(job.clone(), after, 1_000).await.unwrap()
}

/// Defines a test of a function for each store but that in memory.
macro_rules! in_each_store {
    ($test:ident $(, $cluster:ident)?) => {
        mod $test {
            use super::*;

            #[tokio::test]
            async fn in_sqlite() {
                let folder = Folder::new();
                $test(&sqlite_url(&folder)).await;
            }

            #[tokio::test]
            async fn in_postgres() {
                $test(&postgres_url()).await;
            }

            #[tokio::test]
            async fn in_redis() {
                $test(&redis_url()).await;
            }

            $(
                #[tokio::test]
                async fn $cluster() {
                    let nodes = Nodes::start().await;
                    $test(&nodes.url()).await;
                }
            )?
        }
    };
}

in_each_store!(jobs_that_start_while_others_end_are_each_first_once, in_a_redis_cluster);

/// Two senders start jobs of two actors in opposite orders, while two rivals for each actor claim and end its first job.
async fn jobs_that_start_while_others_end_are_each_first_once(url: &str) {
    const EACH: usize = 40;
    let (stores, actors) = (silos::<4>(url), ["ann", "bob"].map(|id| ActorKey::new("Order", id)));
    let send = async |from: usize| {
        for _ in 0..EACH {
            let rows = [from, 1 - from].map(|to| row(&job_of(&actors[to]), start())).into();
            let actor = actors[from].clone();
            decide(&*stores[from], Commit { actor, record: None, conditions: Vec::new(), rows }).await;
        }
    };
    let work = async |rival: usize| {
        let (store, actor, mut done) = (&*stores[rival], &actors[rival % 2], Vec::new());
        let commits = store.commits().unwrap();
        while find(store, JobQuery::OfActor(actor.clone(), Stage::Ended)).await.len() < 2 * EACH {
            commits.maintain(vec![actor.partition()]).await;
            let Some(WholeJob { row, .. }) =
                commits.jobs().unwrap().load_job(actor.clone(), None).await.unwrap()
            else {
                continue;
            };
            assert_eq!(row.due(), Some(at(0)), "{row:?}");
            let version = 1 + rival as u64;
            if decide(store, claiming(0, &row.id, update(running(version)))).await.is_stored() {
                let end = JobState { version, ..ended(JobStatus::Done, 1) };
                assert!(decide(store, claiming(version, &row.id, update(end))).await.is_stored());
                done.push(row.id);
            }
        }
        done
    };
    let (_, done) = tokio::join!(join_all([0, 1].map(send)), join_all([0, 1, 2, 3].map(work)));
    let done = done.concat();
    assert_eq!((done.len(), BTreeSet::from_iter(&done).len()), (4 * EACH, 4 * EACH));
}

in_each_store!(a_run_that_reads_on_from_its_position_misses_no_entry, in_a_redis_cluster);

/// Children report to a job whose run adds entries and is suspended again and again.
async fn a_run_that_reads_on_from_its_position_misses_no_entry(url: &str) {
    const EACH: usize = 40;
    let (stores, job) = (silos::<3>(url), &job_of(&ActorKey::new("Order", "7")));
    decide(&*stores[0], changes(job, [start()])).await;
    let child = |number: usize| ActorKey::new("Part", number.to_string());
    let report = async |number: usize| {
        for step in 0..EACH {
            let told = changes(job, [tell(key(EntryKey::CHILD, &format!("{number} {step}")))]);
            decide(&*stores[number], Commit { actor: child(number), ..told }).await;
        }
    };
    let run = async {
        let (store, mut position, mut outcomes) = (&*stores[0], 0, 0);
        for step in 0.. {
            let is_due = || async {
                for number in [1, 2] {
                    store.commits().unwrap().maintain(vec![child(number).partition()]).await;
                }
                load(store, job).await.filter(|job| job.row.due().is_some())
            };
            let news = eventually("the job is due", is_due).await.row.news;
            decide(store, claiming(0, job, add(key("outcome", &step.to_string())))).await;
            for (at, entry) in entries(store, job, position).await {
                position = at;
                outcomes += usize::from(entry.key.kind == EntryKey::CHILD);
            }
            assert!(outcomes as u64 >= news);
            if outcomes == 2 * EACH {
                break;
            }
            decide(store, claiming(0, job, update(waiting(news)))).await;
        }
    };
    tokio::join!(run, report(1), report(2));
}

in_each_store!(random_batches_leave_what_they_leave_in_memory);

/// PostgreSQL and Redis have the rules in their own languages.
async fn random_batches_leave_what_they_leave_in_memory(url: &str) {
    let ([store], model) = (silos::<1>(url), MemoryStore::new());
    let mut dice = fastrand::Rng::with_seed(1);
    let jobs: Vec<_> =
        (0..7).map(|number| job_of(&ActorKey::new("Order", (number % 2).to_string()))).collect();
    let mut seen = BTreeSet::new();
    for round in 0..if quark_testbed::is_deep() { 5_000 } else { 500 } {
        let batch: Vec<_> = (0..dice.usize(1..6)).map(|_| random_commit(&mut dice, &jobs)).collect();
        let expected = commit(&model, batch.clone()).await;
        seen.extend(expected.iter().map(|outcome| format!("{outcome:?}")));
        assert_eq!(commit(&*store, batch.clone()).await, expected, "round {round}: {batch:#?}");
        assert_eq!(
            contents(&*store, &jobs).await,
            contents(&model, &jobs).await,
            "round {round}: {batch:#?}"
        );
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
    assert_eq!(counts(&*store).await, counts(&model).await);
}

async fn counts(store: &dyn Store) -> BTreeSet<JobCount> {
    store.commits().unwrap().jobs().unwrap().count_jobs(true).await.unwrap().into_iter().collect()
}

type Contents = (Vec<(WholeJob, Vec<StoredEntry>)>, [BTreeSet<JobId>; 2]);

/// Returns the jobs in the order of their stages and numbers, and those that are due at two times.
async fn contents(store: &dyn Store, jobs: &[JobId]) -> Contents {
    let (mut all, actors) = (Vec::new(), [jobs[0].actor(), jobs[1].actor()]);
    for actor in actors {
        for stage in [Stage::Delayed, Stage::Ordered, Stage::Ended] {
            for row in find(store, JobQuery::OfActor(actor.clone(), stage)).await {
                let mut whole = load(store, &row.id).await.unwrap();
                // Stores count in their own ways.
                whole.row.number = 0;
                all.push((
                    whole,
                    entries(store, &row.id, 0).await.into_iter().map(|(_, entry)| entry).collect(),
                ));
            }
        }
    }
    let partitions: Vec<_> =
        (0..PARTITIONS).filter(|one| actors.iter().any(|actor| actor.partition() == *one)).collect();
    let due = async |until| {
        let rows = find(
            store,
            JobQuery::Due { partitions: partitions.clone(), until: at(until), ended_until: None },
        )
        .await;
        rows.into_iter().map(|row| row.id).collect()
    };
    (all, [due(0).await, due(1).await])
}

fn random_commit(dice: &mut fastrand::Rng, jobs: &[JobId]) -> Commit {
    let job = dice.choice(jobs).unwrap();
    let condition = |dice: &mut fastrand::Rng| match dice.u8(..4) {
        0 => JobCondition::Version(job.message(), dice.u64(..2)),
        1 => JobCondition::News(job.message(), dice.u64(..3)),
        2 => JobCondition::NoEntry(job.message(), random_entry(dice).key, dice.u32(..3)),
        _ => JobCondition::NoUndos,
    };
    // Half of them have the forms of a run's commits, which PostgreSQL stores in shorter ways.
    match dice.u8(..16) {
        0..3 => {
            let change = JobChange::Add { entry: random_entry(dice), news_read: dice.u64(..3) };
            return claiming(dice.u64(..2), job, change);
        }
        3..6 => {
            let mut commit = claiming(dice.u64(..2), job, update(random_state(dice)));
            commit.conditions.extend(dice.bool().then(|| Condition::Job(condition(dice))));
            return commit;
        }
        6 => return claiming(dice.u64(..2), job, JobChange::Forget),
        7 => return changes(job, [start(), JobChange::UpdateIfFirst(random_state(dice))]),
        _ => {}
    }
    let conditions =
        (0..dice.usize(..5).saturating_sub(2)).map(|_| Condition::Job(condition(dice))).collect();
    let mut commit =
        Commit { conditions, ..changes(job, (0..dice.usize(1..4)).map(|_| random_change(dice))) };
    if dice.u8(..4) == 0 {
        let told = JobChange::Tell { entry: random_entry(dice), retries: None };
        commit.rows.push(row(dice.choice(jobs).unwrap(), told));
    }
    commit
}

fn random_change(dice: &mut fastrand::Rng) -> JobChange {
    match dice.u8(..16) {
        0..3 => JobChange::Start(NewJob {
            delayed_until: (dice.u8(..4) == 0).then(|| at(1)),
            ..new_job(dice.u64(..9))
        }),
        3..5 => JobChange::Tell { entry: random_entry(dice), retries: dice.bool().then(|| dice.u32(..2)) },
        5..7 => JobChange::Retry { retries: dice.u32(..2), version: dice.u64(..2) },
        7..10 => JobChange::Update {
            state: random_state(dice),
            result: dice.bool().then(|| "7".repeat(dice.usize(..3)).into()),
        },
        10 => JobChange::UpdateIfFirst(random_state(dice)),
        11 => JobChange::Wake,
        12 => JobChange::Add { entry: random_entry(dice), news_read: dice.u64(..3) },
        13 => JobChange::Remove(random_entry(dice).key),
        _ => JobChange::Forget,
    }
}

fn random_entry(dice: &mut fastrand::Rng) -> StoredEntry {
    let key = dice.choice([EntryKey::VERDICT, key(EntryKey::CHILD, "a"), key("outcome", "a")]).unwrap();
    StoredEntry { sent: at(dice.u64(..1_000)), ..entry(key, dice.u32(..3)) }
}

fn random_state(dice: &mut fastrand::Rng) -> JobState {
    let mut time = || dice.bool().then(|| at(dice.u64(..3)));
    let (wakes, retry_at, ended) = (time(), time(), time());
    let statuses =
        [JobStatus::Queued, JobStatus::Running, JobStatus::Waiting, JobStatus::Done, JobStatus::Failed];
    JobState {
        version: dice.u64(..2),
        status: dice.choice(statuses).unwrap(),
        was_claimed: dice.bool(),
        is_delayed: dice.u8(..5) == 0,
        has_undos: dice.u8(..4) == 0,
        is_problem: dice.bool(),
        news_read: dice.u64(..3),
        retries: dice.u32(..2),
        wakes,
        retry_at,
        ended,
        ..JobState::default()
    }
}
