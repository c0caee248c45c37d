//! `scale`: measures the cost and speed of membership by cluster size, as tables for dev/MEASUREMENTS.md.
//!
//! quark-bench (`src/bin/scale`) does the measuring. This module builds and starts it, prints the tables and
//! checks the goals.

use std::time::Duration;

use crate::args::Args;
use crate::bench::{Figures, background_load, call, machine, publish, thousands};
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::redis;

/// The time limit of one measurement.
const LIMIT: Duration = Duration::from_secs(1_800);
/// All agents (the cluster's members) must see a join or a leave within this many seconds.
const GOAL: f64 = 1.0;
/// The maximum factor by which the Redis commands per agent may grow when the cluster grows tenfold.
const MOST_GROWTH: f64 = 1.25;

/// A row of a table: label, figure, unit and upper limit.
type Line = (&'static str, &'static str, &'static str, Option<f64>);

const REST: [Line; 9] = [
    ("at rest, commands a second for each agent", "each_commands", "", None),
    ("at rest, bytes a second in and out for each agent", "each_bytes", "B", None),
    ("at rest, CPU of Redis", "rest_cpu", "% of a core", None),
    ("at rest, views published", "rest_views", "", Some(0.0)),
    ("at rest, commands of 5 ms or more", "rest_slow", "", None),
    ("CPU of an agent at rest", "agent_cpu", "% of a core", None),
    ("memory of an agent without its ring", "agent_kib", "KiB", None),
    ("connections to Redis for each agent", "each_connections", "", None),
    ("start of all: the last sees all", "start_seen_s", "s", None),
];

const START: [Line; 2] = [
    ("start of all: views of each agent", "start_views", "", None),
    ("start of all: commands for each agent", "each_start", "", None),
];

const CHANGES: [Line; 12] = [
    ("join: the last sees it", "join_s", "s", Some(GOAL)),
    ("join: commands for each agent", "join_each", "", None),
    ("join: views of each agent", "join_views", "", Some(1.5)),
    ("leave: the last sees it", "leave_s", "s", Some(GOAL)),
    ("leave: commands for each agent", "leave_each", "", None),
    ("kill: the last sees it", "kill_s", "s", Some(5.0)),
    ("kill: commands for each agent", "kill_each", "", None),
    ("original silo, its word heard: the last sees it", "original_heard_s", "s", Some(GOAL)),
    ("original silo, its word lost: the last sees it", "original_unheard_s", "s", None),
    ("the ring of all: made", "ring_made_ms", "ms", None),
    ("the ring of all: one silo comes", "ring_changed_ms", "ms", None),
    ("the ring of all: memory", "ring_kib", "KiB", None),
];

const GOSSIP: [Line; 10] = [
    ("at rest, datagrams a second sent by each agent", "rest_datagrams", "", None),
    ("at rest, their bytes, with IP's", "rest_datagram_bytes", "B", None),
    ("at rest, views published", "rest_views", "", Some(0.0)),
    ("CPU of an agent at rest", "agent_cpu", "% of a core", None),
    ("memory of an agent without its ring", "agent_kib", "KiB", None),
    ("start of all: the last sees all", "start_seen_s", "s", None),
    ("start of all: views of each agent", "start_views", "", None),
    ("join: the last sees it", "join_s", "s", None),
    ("leave: the last sees it", "leave_s", "s", None),
    ("kill: the last sees it", "kill_s", "s", None),
];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let agents = args.number("--agents")?.unwrap_or(1_000);
    let foreign = args.number("--foreign-keys")?.unwrap_or(5_000_000);
    let seconds = args.number("--seconds")?.unwrap_or(65);
    let simulated = args.number("--simulated")?;
    let [gossip, publishing] = ["--gossip", "--publish"].map(|name| args.flag(name));
    args.finish()?;
    if let Some(count) = simulated {
        return simulate(count, publishing);
    }
    step("Rust: the program that measures", || {
        process::run(&mut cargo(&[
            "build",
            "--locked",
            "--release",
            "--package",
            "quark-bench",
            "--bin",
            "scale",
        ]))
    })?;
    let others = background_load();
    let (part, (table, missed)) = if gossip {
        ("gossip", by_gossip(seconds)?)
    } else {
        redis::install()?;
        ("scale", in_redis(agents, foreign, seconds)?)
    };
    let text = format!("{}; {others}.\n\n{table}", machine());
    println!("\n{text}");
    if publishing {
        publish::tables_of("dev/MEASUREMENTS.md", part, &text)?;
    }
    if missed.is_empty() { Ok(()) } else { Err(Failure::new(format!("missed: {}", missed.join(", ")))) }
}

/// Runs the simulation of quark-core with this many silos. Its results do not depend on the machine.
fn simulate(count: u64, publishing: bool) -> Result<()> {
    let mut test = cargo(&["test", "--locked", "--release", "--package", "quark-core", "--lib"]);
    test.env("QUARK_SCALE_AGENTS", count.to_string());
    let mut lines = Vec::new();
    let see = |line: &str| lines.extend(line.starts_with('|').then(|| line.to_owned()));
    process::run_test(&mut test, "a_change_costs_each_silo_of_a_large_cluster", see)?;
    if publishing {
        publish::tables_of("dev/MEASUREMENTS.md", "simulated", &lines.join("\n"))?;
    }
    Ok(())
}

fn measure(words: &[String]) -> Result<Figures> {
    let mut command = process::command(target().join("release/scale"));
    command.args(words);
    step(&words.join(" "), || call(command, LIMIT))
}

fn in_redis(agents: u64, foreign: u64, seconds: u64) -> Result<(String, Vec<String>)> {
    let few = (agents / 10).max(2);
    let mut columns = Vec::new();
    let beside_others = (foreign > 0).then_some((agents, foreign));
    for (count, keys) in [(few, 0), (agents, 0)].into_iter().chain(beside_others) {
        let words = ["redis", &count.to_string(), &keys.to_string(), &seconds.to_string()];
        let mut figures = measure(&words.map(str::to_owned))?;
        derive(&mut figures, count as f64);
        let beside =
            if keys > 0 { format!(" beside {} other keys", thousands(keys as f64)) } else { String::new() };
        columns.push((format!("{} agents{beside}", thousands(count as f64)), figures));
    }
    let lines: Vec<Line> = [&REST[..], &START, &CHANGES].concat();
    let (table, mut missed) = table(&lines, &columns);
    let each = |column: usize| columns[column].1.get("each_commands").copied().unwrap_or(f64::NAN);
    if each(1) > each(0) * MOST_GROWTH {
        missed.push(format!("commands of each agent: {:.2} at {few}, {:.2} at {agents}", each(0), each(1)));
    }
    Ok((table, missed))
}

fn by_gossip(seconds: u64) -> Result<(String, Vec<String>)> {
    const AGENTS: u64 = 100;
    let network = crate::chaos::network()?;
    let mut command = network.hub().command(target().join("release/scale"));
    command.args(["gossip", &AGENTS.to_string(), &seconds.to_string()]);
    let mut figures = step("gossip, in a network namespace", || call(command, LIMIT))?;
    derive(&mut figures, AGENTS as f64);
    Ok(table(&GOSSIP, &[(format!("{AGENTS} agents"), figures)]))
}

/// Adds figures per agent, and percentages.
fn derive(figures: &mut Figures, count: f64) {
    let mut put = |name: &str, of: &[&str], by: f64| {
        let values: Vec<f64> = of.iter().filter_map(|name| figures.get(*name).copied()).collect();
        if values.len() == of.len() {
            figures.insert(name.to_owned(), values.iter().sum::<f64>() * by);
        }
    };
    put("each_commands", &["rest_commands"], 1.0 / count);
    put("each_bytes", &["rest_bytes_in", "rest_bytes_out"], 1.0 / count);
    put("each_connections", &["connections"], 1.0 / count);
    put("each_start", &["start_commands"], 1.0 / count);
    for name in ["join", "leave", "kill"] {
        put(&format!("{name}_each"), &[&format!("{name}_commands")], 1.0 / count);
    }
    put("rest_cpu", &["rest_cpu"], 100.0);
    put("agent_cpu", &["agent_cpu"], 100.0);
}

/// Returns the table in Markdown, and the figures that missed their goal.
fn table(lines: &[Line], columns: &[(String, Figures)]) -> (String, Vec<String>) {
    let names: String = columns.iter().map(|(name, _)| format!(" {name} |")).collect();
    let mut text = format!("| | goal |{names}\n|---|---|{}\n", "---|".repeat(columns.len()));
    let mut missed = Vec::new();
    for (what, figure, unit, goal) in lines {
        let goal_text = goal.map_or_else(String::new, |goal| format!("≤ {goal} {unit}"));
        text += &format!("| {what} | {} |", goal_text.trim());
        for (name, figures) in columns {
            let value = figures.get(*figure);
            // A change that was never seen counts as a miss, even without a goal.
            let is_missed =
                value.map_or(figure.ends_with("_s"), |value| goal.is_some_and(|goal| *value > goal));
            let shown = value.map_or_else(|| "never".to_owned(), |value| format!("{} {unit}", short(*value)));
            let shown = shown.trim();
            if is_missed {
                missed.push(format!("{what}, {name}: {shown}"));
                text += &format!(" **{shown}** |");
            } else {
                text += &format!(" {shown} |");
            }
        }
        text.push('\n');
    }
    (text, missed)
}

fn short(value: f64) -> String {
    match value {
        value if value >= 100.0 => thousands(value),
        value if value >= 10.0 || value == value.trunc() => format!("{value:.0}"),
        value => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(pairs: &[(&str, f64)]) -> Figures {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
    }

    #[test]
    fn a_larger_figure_misses_the_goal_and_so_does_a_change_that_was_never_seen() {
        let lines = [("join", "join_s", "s", Some(1.0)), ("views", "views", "", None)];
        let columns = [
            ("few".to_owned(), figures(&[("join_s", 0.5), ("views", 1_234.0)])),
            ("many".to_owned(), figures(&[("join_s", 1.5)])),
        ];
        let (text, missed) = table(&lines, &columns);
        assert!(
            text.contains("| join | ≤ 1 s | 0.50 s | **1.50 s** |\n| views |  | 1,234 | never |"),
            "{text}"
        );
        assert_eq!(missed, ["join, many: 1.50 s"]);
        let (_, missed) = table(&lines, &[("none".to_owned(), Figures::new())]);
        assert_eq!(missed, ["join, none: never"]);
    }

    #[test]
    fn figures_per_agent_are_the_total_divided_by_their_number() {
        let mut all = figures(&[
            ("rest_commands", 50.0),
            ("rest_bytes_in", 1.0),
            ("rest_bytes_out", 9.0),
            ("rest_cpu", 0.5),
        ]);
        derive(&mut all, 10.0);
        assert_eq!((all["each_commands"], all["each_bytes"], all["rest_cpu"]), (5.0, 1.0, 50.0));
        assert!(!all.contains_key("join_each"));
    }
}
