//! Prints the results of a run: calls by result, faults, and broken rules.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::cluster::language;
use crate::ledger::{Delivered, Ledger};
use crate::rules::Broken;

/// The maximum number of broken rules to print.
const SHOWN: usize = 20;

/// The results of one cluster.
pub(crate) struct Outcome {
    pub(crate) title: String,
    pub(crate) ledger: Ledger,
    pub(crate) events: Vec<&'static str>,
    /// What the workload adds to the table of calls.
    pub(crate) summary: Vec<String>,
    pub(crate) broken: Vec<Broken>,
    pub(crate) problems: Vec<String>,
}

/// Prints all results. Returns the number of broken rules and other problems.
pub(crate) fn print(outcomes: &[Outcome]) -> usize {
    for outcome in outcomes {
        println!("\n== {}", outcome.title);
        println!("  events: {}", counted(&outcome.events));
        print_endings(&outcome.ledger);
        outcome.summary.iter().for_each(|line| println!("  {line}"));
        for problem in &outcome.problems {
            println!("  problem: {problem}");
        }
        for broken in outcome.broken.iter().take(SHOWN) {
            println!("  broken: {broken}");
        }
        if outcome.broken.len() > SHOWN {
            let rules: Vec<_> = outcome.broken.iter().map(|broken| broken.rule).collect();
            println!("  … and {} more; in all: {}", outcome.broken.len() - SHOWN, counted(&rules));
        }
    }
    let broken = outcomes.iter().map(|outcome| outcome.broken.len() + outcome.problems.len()).sum();
    println!("\nrules broken: {broken}");
    broken
}

/// Counts equal items.
fn counted<T: Ord + Display>(items: &[T]) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts.iter().map(|(item, count)| format!("{item} {count}")).collect::<Vec<_>>().join(", ")
}

/// Prints a row for each result, with a column for each caller language.
fn print_endings(ledger: &Ledger) {
    const LANGUAGES: [&str; 3] = ["rust", "python", "c"];
    let mut table = BTreeMap::<String, [usize; 3]>::new();
    let mut count = |caller, ending: String| {
        let column = LANGUAGES.iter().position(|one| *one == language(ledger.names.text(caller)));
        table.entry(ending).or_default()[column.expect("ids begin with a language")] += 1;
    };
    for end in &ledger.ends {
        let delivered = match end.delivered {
            Delivered::Unsaid => "",
            Delivered::No => " (not delivered)",
            Delivered::Yes => " (delivered)",
            Delivered::Unknown => " (unknown)",
        };
        count(end.call.caller, format!("{}{delivered}", ledger.names.text(end.outcome)));
    }
    for begin in &ledger.begins {
        count(begin.call.caller, "all calls".to_owned());
    }
    for run in &ledger.runs {
        count(run.on, "handlers run there".to_owned());
    }
    println!("  {:<32}{:>10}{:>10}{:>10}", "calls by ending and caller", "Rust", "Python", "C");
    for (ending, [rust, python, c]) in &table {
        println!("  {ending:<32}{rust:>10}{python:>10}{c:>10}");
    }
    if !ledger.states.is_empty() {
        let stored: usize = ledger.states.iter().map(|state| state.calls.len()).sum();
        println!("  calls in the states of {} actors: {stored}", ledger.states.len());
    }
    if !ledger.rung.is_empty() {
        let rung: usize = ledger.rung.iter().map(|state| state.calls.len()).sum();
        println!("  reminders that took effect: {rung}");
        let lost =
            crate::rules::actors::lost(ledger).filter(|end| ledger.deferring.contains(&end.call.actor));
        println!("  answered calls that actors with save_every lost: {}", lost.count());
    }
}
