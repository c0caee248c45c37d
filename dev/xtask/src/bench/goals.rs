//! The goals, as data: a figure, a second one to divide it by if the goal is a ratio, and a bound. Figures
//! are identified by subject and load.

use super::results::Results;
use super::subjects_and_loads::{
    ASYNCIO_CALIBRATION, ASYNCIO_TCP, CAF, GRPC_CPP, MD5, RACTOR, RAW_TONIC, RAY, REDIS_PIPELINES, TOKIO_TCP,
    XOSCAR, ZEROMQ_C,
};

/// A subject and a load.
pub(super) type MeasurementId = (&'static str, &'static str);

enum Bound {
    AtLeast(f64),
    AtMost(f64),
}
use Bound::{AtLeast, AtMost};

struct Goal {
    what: &'static str,
    figure: &'static str,
    of: MeasurementId,
    baseline: Baseline,
    bound: Bound,
}

/// The baseline that a measurement is divided by.
enum Baseline {
    Nothing,
    /// The same figure of another measurement, the peer.
    Peer(MeasurementId),
    /// No baseline: the bound is absolute. Because machines differ, a second row shows the figure scaled to the
    /// machine on which the goal was set. A figure of a peer tells how much faster that machine was.
    Calibration(Calibration),
}

/// A figure of a peer, and its value on the machine where the goals were set.
#[derive(Clone, Copy)]
struct Calibration {
    peer: &'static str,
    /// Defaults to the load of the goal.
    load: Option<&'static str>,
    figure: &'static str,
    reference: f64,
}

const fn ratio(
    what: &'static str,
    figure: &'static str,
    of: MeasurementId,
    baseline: MeasurementId,
    bound: Bound,
) -> Goal {
    Goal { what, figure, of, baseline: Baseline::Peer(baseline), bound }
}
const fn absolute(what: &'static str, figure: &'static str, of: MeasurementId, bound: Bound) -> Goal {
    Goal { what, figure, of, baseline: Baseline::Nothing, bound }
}
const fn calibrated(
    what: &'static str,
    figure: &'static str,
    of: MeasurementId,
    calibration: Calibration,
    bound: Bound,
) -> Goal {
    Goal { what, figure, of, baseline: Baseline::Calibration(calibration), bound }
}

const DEEP: &str = "depth 256";
const ONE_CORE: &str = "depth 1, one core";
const LARGE: &str = "1 MiB, depth 8";
const KEYS: &str = "10,000 keys";
const ACTORS: &str = "actors, depth 256";
const STORED: &str = "actors, depth 256, 300 B";

pub(super) const RATE: &str = "msgs_per_s";
pub(super) const P50: &str = "p50_us";
pub(super) const P99: &str = "p99_us";
pub(super) const CPU: &str = "cpu_s_per_100k";
pub(super) const US_PER_MSG: &str = "us_per_msg";

const RUST: &str = "Quark, Rust";
const C: &str = "Quark, C";
const DEF: &str = "Quark, Python, def";
const ASYNC: &str = "Quark, Python, async def";
const BLOCKING: &str = "Quark, Python, blocking, threads";
const TASKS: &str = "asyncio TCP, a task per request";
const NO_FUTURE: &str = "Quark, Rust, no future per request";
const BATCHES: &str = "Quark, C, batches";
const DEF_ACTOR: &str = "actor, Python, def";
const ASYNC_ACTOR: &str = "actor, Python, async def";
const PYTHON_PARTS: &str = "parts of one answer, Python";
const OWN_RUST: &str = "own silo, Rust";
const OWN_C: &str = "own silo, C";
const OWN_DEF: &str = "own silo, Python, def";
const OWN_ASYNC: &str = "own silo, Python, async def";

const MD5_TIME: Calibration = Calibration { peer: MD5, load: None, figure: US_PER_MSG, reference: 0.106 };
const TONIC_CPU: Calibration = Calibration { peer: RAW_TONIC, load: None, figure: CPU, reference: 0.20 };
const ASYNCIO_CPU: Calibration = Calibration { peer: ASYNCIO_TCP, load: None, figure: CPU, reference: 0.48 };
const ASYNCIO_P99: Calibration =
    Calibration { peer: ASYNCIO_TCP, load: None, figure: P99, reference: 1400.0 };
/// Calibrates local calls in Python. The speed of an interpreter depends on caches and memory, which MD5 does not
/// measure. The load is depth 256, because at depth 1 the peer mostly measures wake-ups, which a local call does
/// not need.
const ASYNCIO_TIME: Calibration =
    Calibration { peer: ASYNCIO_CALIBRATION, load: Some(DEEP), figure: US_PER_MSG, reference: 4.81 };

const GOALS: &[Goal] = &[
    ratio("Rust, depth 256: raw tonic on one thread", RATE, (RUST, DEEP), (RAW_TONIC, DEEP), AtLeast(1.0)),
    ratio("C, depth 256: raw tonic on one thread", RATE, (C, DEEP), (RAW_TONIC, DEEP), AtLeast(1.0)),
    ratio("Rust, depth 256: ZeroMQ in C", RATE, (RUST, DEEP), (ZEROMQ_C, DEEP), AtLeast(1.0)),
    ratio("C, depth 256: ZeroMQ in C", RATE, (C, DEEP), (ZEROMQ_C, DEEP), AtLeast(1.0)),
    // ZeroMQ's caller has no future per request either.
    ratio(
        "Rust, no future per request: ZeroMQ in C",
        RATE,
        (NO_FUTURE, DEEP),
        (ZEROMQ_C, DEEP),
        AtLeast(1.0),
    ),
    ratio("C, batches: ZeroMQ in C", RATE, (BATCHES, DEEP), (ZEROMQ_C, DEEP), AtLeast(1.0)),
    ratio("Rust, depth 256: ractor_cluster", RATE, (RUST, DEEP), (RACTOR, DEEP), AtLeast(3.0)),
    ratio("C, depth 256: ractor_cluster", RATE, (C, DEEP), (RACTOR, DEEP), AtLeast(3.0)),
    ratio("C, depth 256: CAF", RATE, (C, DEEP), (CAF, DEEP), AtLeast(6.0)),
    ratio("C, depth 256: gRPC C++", RATE, (C, DEEP), (GRPC_CPP, DEEP), AtLeast(6.0)),
    ratio("Rust, no future per request: raw tonic", RATE, (NO_FUTURE, DEEP), (RAW_TONIC, DEEP), AtLeast(1.3)),
    ratio("C, batches: raw tonic", RATE, (BATCHES, DEEP), (RAW_TONIC, DEEP), AtLeast(1.3)),
    ratio("Rust over TLS, depth 256: without", RATE, ("Quark, Rust, TLS", DEEP), (RUST, DEEP), AtLeast(0.75)),
    ratio(
        "Rust, depth 1, one core, p50: raw tonic",
        P50,
        (RUST, ONE_CORE),
        (RAW_TONIC, ONE_CORE),
        AtMost(1.25),
    ),
    ratio("C, depth 1, one core, p50: raw tonic", P50, (C, ONE_CORE), (RAW_TONIC, ONE_CORE), AtMost(1.6)),
    ratio("Python def, depth 256: asyncio TCP", RATE, (DEF, DEEP), (ASYNCIO_TCP, DEEP), AtLeast(0.8)),
    ratio(
        "Python async def, depth 256: asyncio TCP with tasks",
        RATE,
        (ASYNC, DEEP),
        (TASKS, DEEP),
        AtLeast(0.7),
    ),
    ratio("Python def, depth 256: pyzmq asyncio", RATE, (DEF, DEEP), ("pyzmq asyncio", DEEP), AtLeast(5.0)),
    ratio("Python def, depth 256: grpc.aio", RATE, (DEF, DEEP), ("grpc.aio", DEEP), AtLeast(10.0)),
    ratio("Python def, depth 256: Ray", RATE, (DEF, DEEP), (RAY, DEEP), AtLeast(40.0)),
    calibrated("Python def, depth 256, p99, µs", P99, (DEF, DEEP), ASYNCIO_P99, AtMost(3000.0)),
    calibrated("Python async def, depth 256, p99, µs", P99, (ASYNC, DEEP), ASYNCIO_P99, AtMost(3000.0)),
    ratio(
        "Python def, depth 1, one core, p50: asyncio TCP",
        P50,
        (DEF, ONE_CORE),
        (ASYNCIO_TCP, ONE_CORE),
        AtMost(1.3),
    ),
    ratio(
        "Python async def, depth 1, one core, p50: asyncio TCP",
        P50,
        (ASYNC, ONE_CORE),
        (ASYNCIO_TCP, ONE_CORE),
        AtMost(1.3),
    ),
    ratio(
        "Python blocking, depth 1, one core, p50: asyncio TCP",
        P50,
        (BLOCKING, ONE_CORE),
        (ASYNCIO_TCP, ONE_CORE),
        AtMost(1.3),
    ),
    ratio(
        "C calls Python: Python def",
        RATE,
        ("Quark, C calls Python (def)", DEEP),
        (DEF, DEEP),
        AtLeast(0.9),
    ),
    ratio("Python calls C: Python def", RATE, ("Quark, Python calls C", DEEP), (DEF, DEEP), AtLeast(0.9)),
    calibrated("own silo, Rust, p50, µs", P50, (OWN_RUST, "depth 1"), MD5_TIME, AtMost(1.0)),
    calibrated("own silo, Rust, depth 256, µs for each", US_PER_MSG, (OWN_RUST, DEEP), MD5_TIME, AtMost(1.0)),
    calibrated(
        "own silo, Python async def, p50, µs",
        P50,
        (OWN_ASYNC, "depth 1"),
        ASYNCIO_TIME,
        AtMost(10.0),
    ),
    calibrated(
        "own silo, Python async def, depth 256, µs for each",
        US_PER_MSG,
        (OWN_ASYNC, DEEP),
        ASYNCIO_TIME,
        AtMost(10.0),
    ),
    calibrated("own silo, Python def, p50, µs", P50, (OWN_DEF, "depth 1"), ASYNCIO_TIME, AtMost(10.0)),
    calibrated(
        "own silo, Python def, depth 256, µs for each",
        US_PER_MSG,
        (OWN_DEF, DEEP),
        ASYNCIO_TIME,
        AtMost(10.0),
    ),
    calibrated("own silo, C, depth 256, µs for each", US_PER_MSG, (OWN_C, DEEP), MD5_TIME, AtMost(1.5)),
    ratio("Rust, 1 MiB: raw tonic", RATE, (RUST, LARGE), (RAW_TONIC, LARGE), AtLeast(0.9)),
    ratio("C, 1 MiB: raw tonic", RATE, (C, LARGE), (RAW_TONIC, LARGE), AtLeast(0.9)),
    ratio("Python def, 1 MiB: raw tonic", RATE, (DEF, LARGE), (RAW_TONIC, LARGE), AtLeast(0.6)),
    ratio(
        "small calls beside 1 MiB, p99: their own",
        P99,
        ("small calls beside 1 MiB", "depth 16"),
        ("small calls alone", "depth 16"),
        AtMost(5.0),
    ),
    ratio("lookup, 3 silos: MD5 alone", US_PER_MSG, ("lookup, 3 silos", KEYS), (MD5, KEYS), AtMost(1.15)),
    ratio(
        "lookup, 1,000 silos: MD5 alone",
        US_PER_MSG,
        ("lookup, 1,000 silos", KEYS),
        (MD5, KEYS),
        AtMost(1.15),
    ),
    ratio(
        "batch of 10,000 lookups: MD5 one by one",
        US_PER_MSG,
        ("lookup, 1,000 silos, batch", KEYS),
        (MD5, KEYS),
        AtMost(0.35),
    ),
    ratio(
        "batch of 10,000 lookups from Python: hashlib.md5 alone",
        US_PER_MSG,
        ("lookup from Python, 1,000 silos, batch", KEYS),
        ("hashlib.md5 alone", KEYS),
        AtMost(0.6),
    ),
    ratio("actor in Rust: handler", RATE, ("actor, Rust", ACTORS), ("handler, Rust", ACTORS), AtLeast(0.9)),
    ratio("actor in C++: handler in C", RATE, ("actor, C++", ACTORS), ("handler, C", ACTORS), AtLeast(0.8)),
    ratio(
        "actor in Python, def: handler",
        RATE,
        (DEF_ACTOR, ACTORS),
        ("handler, Python, def", ACTORS),
        AtLeast(0.6),
    ),
    ratio(
        "actor in Python, async def: handler",
        RATE,
        (ASYNC_ACTOR, ACTORS),
        ("handler, Python, async def", ACTORS),
        AtLeast(0.6),
    ),
    ratio("actor in Python, def: xoscar", RATE, (DEF_ACTOR, ACTORS), (XOSCAR, ACTORS), AtLeast(15.0)),
    ratio("actor in Python, async def: xoscar", RATE, (ASYNC_ACTOR, ACTORS), (XOSCAR, ACTORS), AtLeast(15.0)),
    ratio("actor in Python, def: Ray", RATE, (DEF_ACTOR, ACTORS), (RAY, ACTORS), AtLeast(40.0)),
    ratio("actor in Python, async def: Ray", RATE, (ASYNC_ACTOR, ACTORS), (RAY, ACTORS), AtLeast(40.0)),
    ratio(
        "a million live actors, p50: a thousand",
        P50,
        ("1,000,000 live actors, Rust", ACTORS),
        ("1,000 live actors, Rust", ACTORS),
        AtMost(1.15),
    ),
    absolute("actors started a second, Rust", RATE, ("first calls, Rust", ACTORS), AtLeast(300_000.0)),
    absolute(
        "actors started a second, Python",
        RATE,
        ("first calls, Python, async def", ACTORS),
        AtLeast(50_000.0),
    ),
    ratio(
        "turns that store 300 B, Redis: SETs in pipelines",
        RATE,
        ("1,000 actors, Redis", STORED),
        (REDIS_PIPELINES, STORED),
        AtLeast(0.5),
    ),
    absolute(
        "turns a second that store 300 B, SQLite",
        RATE,
        ("1,000 actors, SQLite", STORED),
        AtLeast(10_000.0),
    ),
    ratio(
        "parts in Python: one-way calls",
        RATE,
        (PYTHON_PARTS, DEEP),
        ("one-way calls, Python", DEEP),
        AtLeast(0.7),
    ),
    absolute("a silo in or out at 1,000, µs", US_PER_MSG, ("a silo in or out", "1,000 silos"), AtMost(300.0)),
    calibrated("CPU, Rust, depth 256, s per 100,000", CPU, (RUST, DEEP), TONIC_CPU, AtMost(0.25)),
    calibrated("CPU, C, depth 256, s per 100,000", CPU, (C, DEEP), TONIC_CPU, AtMost(0.25)),
    calibrated("CPU, Python def, depth 256, s per 100,000", CPU, (DEF, DEEP), ASYNCIO_CPU, AtMost(1.0)),
    calibrated(
        "CPU, Python async def, depth 256, s per 100,000",
        CPU,
        (ASYNC, DEEP),
        ASYNCIO_CPU,
        AtMost(1.0),
    ),
];

/// Names the goals that this run does not measure.
const NOT_MEASURED_NOTE: &str = "Not in this run: memory, which `cargo xtask bench --memory` measures.";

/// The measurements that are needed for the goals and to validate the run.
pub(super) fn measurement_ids() -> Vec<MeasurementId> {
    let of_goals = GOALS.iter().flat_map(|goal| [Some(goal.of), goal.peer()]).flatten();
    of_goals.chain([(TOKIO_TCP, DEEP)]).collect()
}

/// The goals' figures that can also be measured with the released version: those of handlers and the ring. A figure
/// that several goals share is repeated.
pub(super) fn released_figures() -> impl Iterator<Item = (MeasurementId, &'static str)> {
    let is_released = |goal: &&Goal| !matches!(goal.of, (_, ACTORS | STORED) | (PYTHON_PARTS, _));
    GOALS.iter().filter(is_released).map(|goal| (goal.of, goal.figure))
}

/// For a missed goal, the table also counts the runs that reached this fraction of it.
const NEAR_MISS: f64 = 0.8;

/// Returns the table of all goals whose figures were measured, in one or several runs.
pub(super) fn table(runs: &[Results]) -> String {
    let columns = match runs.len() {
        1 => " measured | met? |".to_owned(),
        count => (1..=count).map(|number| format!(" run {number} |")).collect::<String>() + " met in |",
    };
    let mut text = format!("| goal | bound |{columns}\n|---|---|{}\n", "---|".repeat(1 + runs.len()));
    for goal in GOALS {
        text += &goal.row(goal.what, &runs.iter().map(|all| goal.measured(all)).collect::<Vec<_>>());
        if let Baseline::Calibration(calibration) = goal.baseline {
            let what = format!("– where {} has {}", calibration.peer, calibration.reference);
            text +=
                &goal.row(&what, &runs.iter().map(|all| goal.scaled(calibration, all)).collect::<Vec<_>>());
        }
    }
    text + "\n" + NOT_MEASURED_NOTE + "\n"
}

impl Goal {
    /// The fraction of the goal that was reached. 1 or more means met.
    fn reached(&self, measured: f64) -> f64 {
        match self.bound {
            AtLeast(bound) => measured / bound,
            AtMost(bound) => bound / measured,
        }
    }

    /// The other measurement that the goal needs.
    fn peer(&self) -> Option<MeasurementId> {
        match self.baseline {
            Baseline::Nothing => None,
            Baseline::Peer(peer) => Some(peer),
            Baseline::Calibration(calibration) => {
                Some((calibration.peer, calibration.load.unwrap_or(self.of.1)))
            }
        }
    }

    fn measured(&self, all: &Results) -> Option<f64> {
        let (subject, load) = self.of;
        match self.baseline {
            Baseline::Peer(peer) => {
                all.median_ratio((subject, load, self.figure), (peer.0, peer.1, self.figure))
            }
            Baseline::Nothing | Baseline::Calibration(_) => all.median(subject, load, self.figure),
        }
    }

    fn scaled(&self, calibration: Calibration, all: &Results) -> Option<f64> {
        let (subject, load) = self.of;
        let at = (calibration.peer, calibration.load.unwrap_or(load), calibration.figure);
        let ratio = all.median_ratio((subject, load, self.figure), at);
        ratio.map(|ratio| ratio * calibration.reference)
    }

    /// Returns a row of the table, or an empty string if the figure was not measured.
    fn row(&self, what: &str, measured: &[Option<f64>]) -> String {
        let (sign, bound) = match self.bound {
            AtLeast(bound) => ("≥", bound),
            AtMost(bound) => ("≤", bound),
        };
        let times = if matches!(self.baseline, Baseline::Peer(_)) { " ×" } else { "" };
        let runs_with =
            |part: f64| measured.iter().flatten().filter(|value| self.reached(**value) >= part).count();
        let met = runs_with(1.0);
        let verdict = match (measured.len(), met) {
            _ if measured.iter().all(Option::is_none) => return String::new(),
            (1, 1) => " yes |\n".to_owned(),
            (1, _) => " **no** |\n".to_owned(),
            (runs, met) if met == runs => format!(" {met} of {runs} |\n"),
            (runs, met) => format!(" **{met} of {runs}**; {NEAR_MISS} of it: {} |\n", runs_with(NEAR_MISS)),
        };
        let cell = |value: &Option<f64>| {
            value.map_or(" failed |".to_owned(), |value| format!(" {value:.2}{times} |"))
        };
        let values: String = measured.iter().map(cell).collect();
        format!("| {what} | {sign} {bound}{times} |{values}{verdict}")
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::parse_figures;
    use super::super::subjects_and_loads::GROUPS;
    use super::*;

    #[test]
    fn a_goal_is_held_against_each_run() {
        let run = |rate: u32| {
            let mut all = Results::default();
            for (subject, rate) in [(RUST, rate), (RAW_TONIC, 100)] {
                all.add(subject, DEEP, parse_figures(&format!("{{\"msgs_per_s\": {rate}}}")));
            }
            all
        };
        let first_row = |runs: &[Results]| table(runs).lines().nth(2).unwrap().to_owned();
        let name = "Rust, depth 256: raw tonic on one thread";
        assert_eq!(first_row(&[run(100)]), format!("| {name} | ≥ 1 × | 1.00 × | yes |"));
        let three = first_row(&[run(110), run(90), run(100)]);
        assert_eq!(
            three,
            format!("| {name} | ≥ 1 × | 1.10 × | 0.90 × | 1.00 × | **2 of 3**; 0.8 of it: 3 |")
        );
        let incomplete = first_row(&[Results::default(), run(100)]);
        assert_eq!(incomplete, format!("| {name} | ≥ 1 × | failed | 1.00 × | **1 of 2**; 0.8 of it: 1 |"));
    }

    #[test]
    fn a_time_is_also_scaled_to_the_machine_on_which_its_goal_was_set() {
        let mut all = Results::default();
        // This machine is half as fast as the one on which the goals were set.
        for (subject, seconds) in [(RUST, 0.48), (RAW_TONIC, 0.40)] {
            all.add(subject, DEEP, parse_figures(&format!("{{\"cpu_s_per_100k\": {seconds}}}")));
        }
        let table = table(&[all]);
        let rows: Vec<_> = table.lines().filter(|row| row.contains("≤ 0.25")).collect();
        assert_eq!(rows[0], "| CPU, Rust, depth 256, s per 100,000 | ≤ 0.25 | 0.48 | **no** |");
        assert_eq!(rows[1], "| – where raw tonic, one thread has 0.2 | ≤ 0.25 | 0.24 | yes |");
    }

    #[test]
    fn every_goal_uses_existing_measurements() {
        let is_measured = |(subject, load): MeasurementId| {
            GROUPS.iter().any(|group| {
                group.subjects.iter().any(|one| one.name == subject)
                    && group.loads.iter().any(|one| one.name == load)
            })
        };
        for goal in GOALS {
            assert!(is_measured(goal.of) && goal.peer().is_none_or(is_measured), "{}", goal.what);
        }
    }
}
