//! The tables that compare Quark's tasks with other queues, and their goals.

use super::case::Program::{self, Peer, Python};
use super::case::{Case, Store};
use super::contents::TIE;
use super::table::Bound::{AtLeast, AtMost};
use super::table::{Cell, Figure, Table};

/// The numbers of slots with which each queue is measured: Quark's default, and enough for any batch.
pub(super) const SLOTS: [u32; 2] = [8, 400];
const PGQUEUER: Program = Peer("pgqueuer");
pub(super) const QUARK: [(&str, Program); 3] = [
    ("Quark", Python),
    ("Quark, 100 fairness keys", Peer("quark-tenants")),
    ("Quark, `def` tasks", Peer("quark-def")),
];
/// It starts its tasks in bulk within a transaction of the application.
const THROUGH_SQL: (&str, Program) = ("Quark, through `quark.sql`", Peer("quark-sql"));
const RIVALS: [(&str, Program); 3] = [("pgqueuer", PGQUEUER), ("Awa", Peer("awa")), ("Oban", Peer("oban"))];
const PROCRASTINATE: (&str, Program) = ("Procrastinate", Peer("procrastinate"));
/// Its worker has no slots, and its store is Redis.
const CELERY: Program = Peer("celery");

/// The queues whose workers have slots, with their labels.
pub(super) fn all() -> impl Iterator<Item = (&'static str, Program)> {
    QUARK.into_iter().chain(RIVALS).chain([PROCRASTINATE])
}

fn case(program: Program, work: &'static str) -> Case {
    let store = if program == CELERY { Store::Redis } else { Store::Postgres };
    Case::new(program, work, store).size(SLOTS[1]).in_one_process()
}

pub(super) fn backlog(program: Program, slots: u32) -> Case {
    case(program, "task-backlog").size(slots)
}

pub(super) fn in_bulk(program: Program) -> Case {
    case(program, "task-start-many")
}

fn rate(case: Case) -> Figure {
    Figure::of(case, "rate")
}

fn wait(program: Program) -> Figure {
    Figure::of(case(program, "task-wait").callers(1), "ms")
}

/// A work of `quark run` with its defaults, and with so many names of tasks.
fn worker(work: &'static str, names: u32) -> Case {
    case(Python, work).callers(1).size(names)
}

pub(super) fn backlogs() -> Table {
    let columns = ["a second, 8 slots", "a second, 400 slots", "the worker's time for each", "WAL for each"];
    let mut table = Table::new("tasks", columns);
    for (name, program) in all() {
        let [few, many] = SLOTS.map(|slots| backlog(program, slots));
        let figures = [rate(few), rate(many), Figure::of(many, "worker_us"), Figure::of(many, "wal_bytes")];
        table.row(name, figures.map(Cell::Value));
    }
    table
}

pub(super) fn starts() -> Table {
    let columns =
        ["a second, in bulk", "one by one in a transaction", "by 64 callers", "from a start to its run"];
    let mut table = Table::new("starts", columns);
    for (name, program) in
        [QUARK[0]].into_iter().chain(RIVALS).chain([PROCRASTINATE, ("Celery on Redis", CELERY)])
    {
        let if_it_can = |can, case| if can { Cell::Value(rate(case)) } else { Cell::Empty };
        let in_transaction = case(program, "task-start-transaction");
        table.row(
            name,
            [
                if_it_can(program != CELERY, in_bulk(program)),
                if_it_can(program != CELERY && program != PROCRASTINATE.1, in_transaction),
                Cell::Value(rate(case(program, "task-start"))),
                Cell::Value(wait(program)),
            ],
        );
        if program == Python {
            let bulk = Cell::Value(rate(in_bulk(THROUGH_SQL.1)));
            table.row(THROUGH_SQL.0, [bulk, Cell::Empty, Cell::Empty, Cell::Empty]);
        }
    }
    table
}

pub(super) fn defaults() -> Table {
    let mut table = Table::new(
        "workers",
        ["a backlog: tasks a second", "rows read for a task of 0.2 s", "idle: transactions a second"],
    );
    for (name, names) in [("Quark, `async def`", 1), ("the same with 100 names", 100)] {
        let [rows, idle] = [("task-rows", "rows"), ("task-rest", "transactions")]
            .map(|(work, figure)| Figure::of(worker(work, names), figure));
        table.row(name, [rate(worker("task-bulk", names)), rows, idle].map(Cell::Value));
    }
    let only_rate = |case| [Cell::Value(rate(case)), Cell::Empty, Cell::Empty];
    table.row("Quark, `def`", only_rate(worker("task-bulk-def", 1)));
    table.row("the same with `--pool process`", only_rate(worker("task-bulk-pool", 1)));
    let [backlog, idle] = ["task-backlog", "task-idle"].map(|work| case(Peer("pgqueuer-defaults"), work));
    table.row(
        "pgqueuer",
        [Cell::Value(rate(backlog)), Cell::Empty, Cell::Value(Figure::of(idle, "transactions"))],
    );
    table.row("Celery on Redis, one process", only_rate(case(CELERY, "task-backlog")));
    table
}

pub(super) fn add_goals(table: &mut Table) {
    for (rival_name, rival) in RIVALS {
        for (name, program) in [QUARK[0], THROUGH_SQL] {
            let (label, bulk) =
                (format!("{name}: starts in bulk / {rival_name}"), [program, rival].map(in_bulk));
            table.binding_goal(&label, bulk.map(rate), AtLeast(1.5), AtLeast(0.9));
        }
        for (slots, (goal, binding)) in SLOTS.into_iter().zip([(2.5, 1.6), (2.0, 1.1)]) {
            let rates = [Python, rival].map(|program| rate(backlog(program, slots)));
            let label = format!("a backlog with {slots} slots / {rival_name}");
            table.binding_goal(&label, rates, AtLeast(goal), AtLeast(binding));
        }
    }
    let wal = Figure::of(backlog(Python, SLOTS[1]), "wal_bytes");
    table.row("WAL for a task, with a goal of 1,150 B, and 1,600 allowed", [Cell::Value(wal)]);
    let on_threads = [Peer("quark-def"), Python].map(|program| rate(backlog(program, SLOTS[1])));
    table.goal("`def` tasks with 400 slots / `async def`", on_threads, AtLeast(0.7));
    let pool = ["task-bulk-pool", "task-bulk-def"].map(|work| rate(worker(work, 1)));
    table.goal("`--pool process` / threads", pool, AtLeast(0.6));
    table.binding_goal(
        "from a start to its run / pgqueuer",
        [Python, PGQUEUER].map(wait),
        AtMost(1.3),
        AtMost(2.0),
    );
    for (work, what) in [
        ("task-names", "a task among 2,000 names"),
        ("task-signals", "a keyed signal after 2,000"),
        ("task-delays", "a delayed start of an id after 2,000"),
    ] {
        let times = [2_000, 200].map(|size| Figure::of(worker(work, size), "ms"));
        table.binding_goal(&format!("{what} / 200"), times, AtMost(TIE), AtMost(2.0));
    }
    let rates = [200, 2_000].map(|names| rate(worker("task-bulk", names)));
    table.binding_goal("a backlog of 200 names / of 2,000", rates, AtMost(TIE), AtMost(2.0));
    let rows = [100, 1].map(|names| Figure::of(worker("task-rows", names), "rows"));
    table.binding_goal("rows read for a task with 100 names / with one", rows, AtMost(TIE), AtMost(3.0));
    let idle = Figure::of(worker("task-rest", 100), "transactions");
    table.row("transactions a second of an idle worker, of 10 allowed", [Cell::Value(idle)]);
}
