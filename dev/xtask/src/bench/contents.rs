//! The tables of the benchmark. `many` is the number of rows or messages in a full store.

use super::case::Program::{self, Cpp, Peer, Python, Rust};
use super::case::{Case, Store};
use super::queues;
use super::table::Bound::{AtLeast, AtMost};
use super::table::{Cell, Figure, GOALS, Table, thousands};

/// Figures are tied if neither is this many times the other.
pub(super) const TIE: f64 = 1.15;

pub(super) const COLUMNS_OF_GOALS: [&str; 5] = ["measured", "beside", "ratio", "goal", "verdict"];
const LANGUAGES: [Program; 2] = [Python, Rust];
const STORES: [Store; 3] = [Store::Sqlite, Store::Redis, Store::Postgres];
const SQL: Program = Peer("sql");
const DBOS: [(&str, Program); 2] = [("DBOS, `def`", Peer("dbos")), ("DBOS, `async def`", Peer("dbos-async"))];
const QUEUE: Program = Peer("pgqueuer");

/// The ways to make a transfer. Only with two of them can a caller go on before the credit is stored.
pub(super) const BANKS: [(&str, Program, bool); 7] = [
    ("Quark", Python, true),
    ("Quark, callers go on", Python, false),
    ("a transaction in plain SQL", SQL, true),
    ("the same as one SQL function", Peer("sql-function"), true),
    ("pgqueuer", QUEUE, true),
    ("pgqueuer, callers go on", QUEUE, false),
    ("DBOS", Peer("dbos"), true),
];

pub(super) fn work(many: u32) -> Vec<Table> {
    vec![transfers(many), costs(), memory(many / 5), goals(many)]
}

pub(super) fn growth(many: u32) -> Vec<Table> {
    vec![tenfold(many), goals_of_growth(many)]
}

pub(super) fn jobs() -> Vec<Table> {
    vec![queues::backlogs(), queues::starts(), queues::defaults(), five_steps(), goals_of_jobs()]
}

/// Transfers on PostgreSQL. Quark, like its peers, runs in the process of the callers.
pub(super) fn transfer(program: Program, is_hot: bool, waits: bool) -> Case {
    let work = match (is_hot, waits) {
        (false, false) => "transfer",
        (false, true) => "transfer-wait",
        (true, false) => "transfer-hot",
        (true, true) => "transfer-hot-wait",
    };
    Case::new(program, work, Store::Postgres).in_one_process()
}

/// The rates of Quark and of plain SQL among accounts that are stored, and not live.
fn after_restart(accounts: u32) -> [Figure; 2] {
    let case = Case::new(Python, "transfer-restart", Store::Postgres).size(accounts).in_one_process();
    of(case, ["rate", "sql_rate"])
}

fn job(program: Program) -> Case {
    Case::new(program, "job", Store::Postgres).in_one_process()
}

/// The labels of large jobs, with their times and those to compare them with.
fn large_jobs(store: Store, many: u32) -> [(String, [Figure; 2]); 2] {
    [
        ("steps", many / 100, "time of the last ones, to that of the first", ["last_ms", "first_ms"]),
        ("children", many / 1_000, "time for each", ["many_ms", "few_ms"]),
    ]
    .map(|(work, size, what, names)| {
        let case = Case::new(Rust, work, store).callers(1).size(size).in_one_process();
        (format!("a job with {} {work}: {what}", thousands(size.into())), of(case, names))
    })
}

fn backlog(store: Store, messages: u32) -> Case {
    Case::new(Rust, "backlog", store).callers(1).size(messages).in_one_process()
}

/// The times of an operation with many rows and with few.
fn rows(work: &'static str, store: Store, many: u32, operation: &str) -> [Figure; 2] {
    let case = Case::new(Rust, work, store).callers(1).size(many).in_one_process();
    ["many", "few"].map(|rows| Figure::of(case, &format!("{operation}_{rows}_ms")))
}

fn of(case: Case, names: [&str; 2]) -> [Figure; 2] {
    names.map(|name| Figure::of(case, name))
}

fn rate(case: Case) -> Figure {
    Figure::of(case, "rate")
}

fn time_alone(case: Case) -> Figure {
    Figure::of(case.callers(1), "ms")
}

fn five_steps() -> Table {
    let mut table = Table::new("jobs", ["one alone", "a second, 64 callers"]);
    let mut row = |name, case| table.row(name, [time_alone(case), rate(case)].map(Cell::Value));
    for (name, program) in
        [("Quark", Python), ("Quark in Rust", Rust), ("five plain INSERTs", SQL)].into_iter().chain(DBOS)
    {
        row(name, job(program));
    }
    for (name, peer) in
        [("Temporal's development server", "temporal"), ("the same with local activities", "temporal-local")]
    {
        row(name, Case { store: Store::Sqlite, ..job(Peer(peer)) });
    }
    table
}

fn goals_of_jobs() -> Table {
    let mut table = Table::new(GOALS, COLUMNS_OF_GOALS);
    queues::add_goals(&mut table);
    for language in LANGUAGES {
        let inserts = [language, SQL].map(job);
        for (name, dbos) in DBOS {
            let (cases, label) = ([language, dbos].map(job), |what| format!("{language}: {what} / {name}"));
            table.binding_goal(&label("jobs"), cases.map(rate), AtLeast(12.0), AtLeast(9.0));
            table.goal(&label("one job alone"), cases.map(time_alone), AtMost(0.6));
        }
        table.goal(&format!("{language}: jobs / plain INSERTs"), inserts.map(rate), AtLeast(1.0));
        table.goal(
            &format!("{language}: one job alone / plain INSERTs"),
            inserts.map(time_alone),
            AtMost(3.0),
        );
    }
    let long = Case::new(Python, "long-job", Store::Postgres).callers(1).size(5_000).in_one_process();
    let times = of(long, ["many_ms", "few_ms"]);
    table.goal("a job with 5,000 steps, suspended after every 100 / with 1,000", times, AtMost(5.0));
    let sent = Case::new(Python, "transaction", Store::Postgres).callers(1).size(500).in_one_process();
    let added = of(sent, ["message_ms", "insert_ms"]);
    table.goal("time that a message adds to a transaction / an INSERT", added, AtMost(TIE));
    table.row("its longest wait for its turn, of 200 ms allowed", [Cell::Value(Figure::of(sent, "wait_ms"))]);
    table
}

fn goals_of_growth(many: u32) -> Table {
    let mut table = Table::new(GOALS, COLUMNS_OF_GOALS);
    for (label, times) in large_jobs(Store::Postgres, many) {
        table.goal(&label, times, AtMost(TIE));
    }
    table
}

fn transfers(many: u32) -> Table {
    let restarted = format!("{} accounts, after a restart", thousands((many / 10).into()));
    let mut table = Table::new(
        "transfers",
        ["one alone", "a second, 64 callers", "the same, to one account", &restarted],
    );
    for (name, program, waits) in BANKS {
        let [spread, hot] = [false, true].map(|is_hot| transfer(program, is_hot, waits));
        let alone = if waits { Cell::Value(time_alone(spread)) } else { Cell::Empty };
        let restarted = match (program, waits, after_restart(many / 10)) {
            (Python, false, [rate, _]) | (SQL, _, [_, rate]) => Cell::Value(rate),
            _ => Cell::Empty,
        };
        table.row(name, [alone, Cell::Value(rate(spread)), Cell::Value(rate(hot)), restarted]);
    }
    table
}

fn costs() -> Table {
    let mut table = Table::new("costs", ["a turn", "with a key", "an append", "a transfer", "one hot actor"]);
    let cost = |case| Cell::Pair(time_alone(case), rate(case));
    for language in LANGUAGES {
        let turn = cost(Case::new(language, "write", Store::None));
        table
            .row(format!("{language}, no store"), [turn, Cell::Empty, Cell::Empty, Cell::Empty, Cell::Empty]);
        for store in STORES {
            let cells =
                ["write", "keyed", "append", "transfer"].map(|work| cost(Case::new(language, work, store)));
            let hot = Cell::Value(rate(Case::new(language, "hot", store).size(1)));
            table.row(format!("{language}, {store}"), cells.into_iter().chain([hot]));
        }
    }
    table
}

fn goals(many: u32) -> Table {
    let mut table = Table::new(GOALS, COLUMNS_OF_GOALS);
    let mut goal = |label: &str, figures, bound| table.goal(label, figures, bound);
    for (is_hot, to, [going, waiting]) in [(false, "", [1.9, 1.5]), (true, " to one account", [3.0, 3.0])] {
        for (waits, callers, least) in [(false, "go on", going), (true, "wait for the credit", waiting)] {
            let cases = [transfer(Python, is_hot, waits), transfer(SQL, is_hot, true)];
            goal(&format!("transfers{to}, callers {callers} / plain SQL"), cases.map(rate), AtLeast(least));
        }
    }
    let alone = [Python, SQL].map(|program| time_alone(transfer(program, false, true)));
    goal("one transfer alone, until the credit is stored / plain SQL", alone, AtMost(3.0));
    goal("transfers after a restart, callers go on / plain SQL", after_restart(many / 10), AtLeast(1.5));

    for language in LANGUAGES {
        for store in STORES {
            let [stored, keyed, hot] = ["write", "keyed", "hot"].map(|work| Case::new(language, work, store));
            for (what, cases) in [
                ("stored turns / without a store", [stored, Case::new(language, "write", Store::None)]),
                ("keyed calls / stored turns", [keyed, stored]),
                ("one hot actor / many actors", [hot.size(1), stored]),
            ] {
                goal(&format!("{language}, {store}: {what}"), cases.map(rate), AtLeast(0.6));
            }
        }
    }
    for (language, least) in [(Rust, 0.8), (Cpp, 0.8), (Python, 0.7)] {
        let cases = ["echo", "handler"].map(|work| Case::new(language, work, Store::None));
        goal(&format!("{language}: actors / a handler"), cases.map(rate), AtLeast(least));
    }

    let follow = Case::new(Python, "follow", Store::Postgres).callers(1);
    goal("an entry reaches a follower / its call", of(follow.size(1), ["ms", "call_ms"]), AtMost(2.0));
    goal("1,000 followers: reads of the store / entries", of(follow, ["reads", "entries"]), AtMost(0.0));

    let count = thousands(many.into());
    for operation in ["append", "get", "activation"] {
        let times = rows("rows-beside-ten", Store::Postgres, many, operation);
        goal(&format!("{operation} with {count} rows / with ten"), times, AtMost(TIE));
    }
    let [full, tenth] = [many, many / 10].map(|messages| backlog(Store::Postgres, messages));
    let label = |what| format!("a backlog of {count}: {what}");
    goal(
        &label("the last rate in 10 s of draining / the first"),
        of(full, ["last_rate", "first_rate"]),
        AtLeast(0.87),
    );
    goal(
        &label("memory / with a tenth"),
        [full, tenth].map(|case| Figure::of(case, "peak_bytes")),
        AtMost(TIE),
    );
    goal(&label("another sender / without it"), of(full, ["other_beside", "other_without"]), AtLeast(0.8));
    table
}

fn tenfold(many: u32) -> Table {
    let mut table = Table::new("growth", STORES);
    let mut row = |label: String, figures: &dyn Fn(Store) -> [Figure; 2]| {
        table.row(label, STORES.map(figures).map(|[tenfold, single]| Cell::Ratio(tenfold, single)));
    };
    let count = |count: u32| thousands(count.into());
    for language in LANGUAGES {
        let turns =
            |store| [10, 100].map(|share| rate(Case::new(language, "write", store).size(many / share)));
        row(format!("{} actors: turns a second, {language}", count(many / 10)), &turns);
    }
    for language in LANGUAGES {
        let transfers =
            |store| [640, 64].map(|callers| rate(Case::new(language, "transfer", store).callers(callers)));
        row(format!("640 callers: transfers a second, {language}"), &transfers);
    }
    for (name, what) in [
        ("rate", "messages a second as it drains"),
        ("other_beside", "messages a second of another sender"),
        ("peak_bytes", "peak memory"),
    ] {
        let figures = |store| [many, many / 10].map(|messages| Figure::of(backlog(store, messages), name));
        row(format!("a backlog of {}: {what}", count(many)), &figures);
    }
    for (operation, what) in [
        ("append", "an append"),
        ("get", "a `get`"),
        ("activation", "an activation"),
        ("move", "a move"),
        ("delete", "the deletion, measured once"),
    ] {
        let times = |store| rows("rows-beside-a-tenth", store, many, operation);
        row(format!("{} rows: time of {what}", count(many)), &times);
    }
    for (index, (label, _)) in large_jobs(Store::Postgres, many).into_iter().enumerate() {
        row(label, &|store| large_jobs(store, many)[index].1.clone());
    }
    table
}

fn memory(actors: u32) -> Table {
    let mut table = Table::new("memory", LANGUAGES);
    let bytes = |language, name| {
        Cell::Value(Figure::of(
            Case::new(language, "memory", Store::None).size(actors).in_one_process(),
            name,
        ))
    };
    table.row("a process with an idle silo", LANGUAGES.map(|language| bytes(language, "idle_bytes")));
    table.row(
        "a live actor with a number as its state",
        LANGUAGES.map(|language| bytes(language, "actor_bytes")),
    );
    table.row("an idle connection, at both ends together", [Cell::Empty, bytes(Rust, "link_bytes")]);
    table
        .row("a waiting call, at its caller and its silo together", [Cell::Empty, bytes(Rust, "call_bytes")]);
    table
}
