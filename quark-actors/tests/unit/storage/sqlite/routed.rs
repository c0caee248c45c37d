use std::time::SystemTime;

use bytes::Bytes;
use rusqlite::{Connection, StatementStatus};

use super::*;
use crate::storage::jobs::{JobChange, JobId, JobStart, JobTables as _, NewJob, ReadyQuery};
use crate::storage::queues::{MessageId, Queue};
use crate::storage::sqlite::connection::SCHEMA;
use crate::storage::{ActorKey, from_millis};

fn start(jobs: &mut Jobs<'_>, key: &str, due: i64) {
    let message = MessageId::random();
    let start = JobStart {
        sender: Queue::OUTSIDE,
        sent: SystemTime::UNIX_EPOCH,
        method: "run".into(),
        encoding: "json".into(),
        parent: "".into(),
        priority: 0,
        is_task: true,
        queue: "".into(),
        fairness_key: key.into(),
    };
    let (arguments, body, delayed_until) = (Bytes::new(), Bytes::new(), Some(from_millis(due)));
    let change = JobChange::Start(NewJob { start, arguments, body, delayed_until, expiry: None });
    jobs.apply(&JobId::new(ActorKey::new("mail", message.to_string()), message), &change).unwrap();
}

#[test]
fn a_read_of_a_backlog_that_was_due_at_a_time_costs_no_more_if_tenants_have_many_sleeping_tasks() {
    let [few, many] = [1, 100].map(|sleeping| {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(SCHEMA).unwrap();
        let mut jobs = Jobs::new(&connection, "quark");
        (0..10 * sleeping).for_each(|nth| start(&mut jobs, &(nth % 10).to_string(), 9_000));
        (0..20).for_each(|_| start(&mut jobs, "3", 1_000));
        start(&mut jobs, "7", 2_000);
        let query = ReadyQuery::of(["mail".into()], from_millis(5_000), Vec::new());
        let found = jobs.routed_tasks(&query, &query.demands[0], 4).unwrap();
        let keys = Vec::from_iter(found.iter().map(|task| task.start.fairness_key.as_str()));
        assert_eq!(keys, ["3", "7", "3", "3", "0"]);
        let steps = |statement| jobs.prepare(statement).unwrap().get_status(StatementStatus::VmStep);
        [FIRST_TIMED_KEY, TIMED_FROM_KEY, TIMED_OF_KEY].map(steps).iter().sum::<i32>()
    });
    assert!(many < few * 11 / 10, "{few} steps, and then {many}");
}
