use rusqlite::StatementStatus;

use super::*;
use crate::storage::PARTITIONS;
use crate::storage::sqlite::connection::SCHEMA;
use crate::storage::sqlite::reminders;

fn empty_store() -> Connection {
    let connection = Connection::open_in_memory().unwrap();
    connection.execute_batch(SCHEMA).unwrap();
    connection
}

#[test]
fn idle_reads_cost_no_more_with_many_paused_queues_and_future_reminders() {
    let (all, now) = ((0..PARTITIONS).collect::<Vec<_>>(), SystemTime::now());
    let [few, many] = [1_000, if quark_testbed::is_deep() { 1_000_000 } else { 20_000 }].map(|count| {
        let connection = empty_store();
        let fill = format!(
            "CREATE TABLE numbers AS WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT {count}) SELECT n FROM s;
            INSERT INTO queue SELECT n, 'quark', n % 1024, 'Cart', n, 'outside', 1, n, 0, 9000000000000 + n, 1 FROM numbers;
            INSERT INTO reminder SELECT cluster, type, id, 'r', part, due_ms, 0, 'm', 'json', x'', 0, '' FROM queue"
        );
        connection.execute_batch(&fill).unwrap();
        assert_eq!(list_due(&connection, "quark", &all, now, None, 1_000).unwrap(), []);
        assert_eq!(reminders::next(&connection, "quark", &all, 1).unwrap().len(), all.len().min(count));
        let steps = [LIST_DUE, reminders::NEXT]
            .map(|statement| connection.prepare_cached(statement).unwrap().get_status(StatementStatus::VmStep));
        println!("SQLite with {count} of each: steps of due_queues and next_reminders {steps:?}");
        steps
    });
    assert!((0..2).all(|read| many[read] < few[read] * 11 / 10), "{few:?} {many:?}");
}

#[test]
fn no_statement_reads_or_sorts_rows_that_it_does_not_need() {
    let connection = empty_store();
    for (statement, bounds) in [
        (FIND_QUEUE, "(cluster=? AND part=? AND type=? AND id=? AND name=?)"),
        (LAST_RANK, "(cluster=? AND type=? AND id=? AND due_ms=? AND rank>?)"),
        (DUE, "(cluster=? AND type=? AND id=? AND due_ms>? AND due_ms<?)"),
        (LIST, "(cluster=? AND (part,type,id,name)>(?,?,?,?))"),
        (LIST_FROM, "(cluster=? AND part>?)"),
        (LIST_DUE, "(cluster=? AND part=? AND (due_ms,type,id,name)>(?,?,?,?) AND due_ms<?)"),
        (FIND, "(queue=? AND id=?)"),
        (FIRST, "(queue=?)"),
        (READ, "(queue=? AND rowid>?)"),
        (CLEAR_SENDER, "(queue=? AND sender=?)"),
    ] {
        let mut explain = connection.prepare(&format!("EXPLAIN QUERY PLAN {statement}")).unwrap();
        let plan: Vec<String> = explain.raw_query().mapped(|row| row.get(3)).map(Result::unwrap).collect();
        assert!(matches!(&plan[..], [step] if step.ends_with(bounds)), "{statement}: {plan:?}");
    }
}
