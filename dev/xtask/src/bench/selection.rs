//! Chooses the cases of a run.

use super::case::Case;
use super::table::{Cell, Table};
use crate::process::{Failure, Result};

/// The figures of goals and of tasks are the medians of so many rounds. Other cases are measured once.
const ROUNDS_OF_GOALS: usize = 3;
/// Transfers and jobs are compared with other software, and use both cores, so they vary most.
const ROUNDS_OF_COMPARISONS: usize = 7;
/// Calls vary as much, and all their rounds fit into three minutes.
const ROUNDS_OF_CALLS: usize = 5;

/// The value of `--only`: alternatives between commas, each of words between `+` that must all occur.
pub(super) struct Selection(Option<String>);

fn normal(text: &str) -> String {
    text.to_lowercase().replace("c++", "cpp")
}

impl Selection {
    pub(super) fn new(only: Option<String>) -> Self {
        Self(only.as_deref().map(normal))
    }

    pub(super) fn is_all(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn has(&self, text: &str) -> bool {
        let text = normal(text);
        let fits = |words: &str| words.split('+').all(|word| text.contains(word.trim()));
        self.0.as_deref().is_none_or(|only| only.split(',').any(fits))
    }

    pub(super) fn nothing_found(&self) -> Failure {
        Failure::new(format!("--only {:?} selects nothing", self.0.as_deref().unwrap_or_default()))
    }

    /// Returns the cases of the chosen cells, each once, with their numbers of rounds. The words may be in the title of the
    /// table, the label of the row and the name of a case.
    pub(super) fn plan(&self, tables: &[Table]) -> Result<Vec<(Case, usize)>> {
        let mut plan: Vec<(Case, usize)> = Vec::new();
        for table in tables {
            for (label, cell) in table.cells() {
                let cases = cell.cases();
                if !cases.iter().any(|case| self.has(&format!("{} {label} {case}", table.title()))) {
                    continue;
                }
                for case in cases {
                    let is_repeated = (matches!(cell, Cell::Goal(..)) && !case.fills_a_store())
                        || case.work.starts_with("task");
                    let is_comparison = case.work.starts_with("transfer") || case.work == "job";
                    let rounds = match is_repeated {
                        _ if case.work == "call" => ROUNDS_OF_CALLS,
                        // These count, and do not depend on the machine.
                        true if matches!(case.work, "task-idle" | "task-rest" | "task-rows") => 1,
                        // This is a median already.
                        true if case.work == "task-wait" => 1,
                        true if is_comparison => ROUNDS_OF_COMPARISONS,
                        true => ROUNDS_OF_GOALS,
                        false => 1,
                    };
                    match plan.iter_mut().find(|(planned, _)| *planned == case) {
                        Some((_, planned)) => *planned = rounds.max(*planned),
                        None => plan.push((case, rounds)),
                    }
                }
            }
        }
        if plan.is_empty() { Err(self.nothing_found().hint("--list prints all cases")) } else { Ok(plan) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::contents::work;
    use super::*;

    #[test]
    fn a_chosen_goal_brings_the_case_that_it_is_compared_with() {
        let plan = |only: &str| Selection::new(Some(only.to_owned())).plan(&work(100));
        let chosen: Vec<_> = plan("goals+rust+REDIS+keyed")
            .unwrap()
            .iter()
            .map(|(case, rounds)| (case.work, *rounds))
            .collect();
        assert_eq!(chosen, [("keyed", 3), ("write", 3)]);
        assert!(plan("cobol").is_err());
    }
}
