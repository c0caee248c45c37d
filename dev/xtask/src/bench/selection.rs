//! Chooses the cases of a run.

use super::case::Case;
use super::table::Table;
use crate::process::{Failure, Result};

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

    /// Returns the cases of the chosen cells, each once. The words may be in the title of the table,
    /// the label of the row and the name of a case.
    pub(super) fn plan<'a>(&self, tables: impl IntoIterator<Item = &'a Table>) -> Result<Vec<Case>> {
        let mut plan = Vec::new();
        for table in tables {
            for (label, cell) in table.cells() {
                let cases = cell.cases();
                if !cases.iter().any(|case| self.has(&format!("{} {label} {case}", table.title()))) {
                    continue;
                }
                for case in cases {
                    if !plan.contains(&case) {
                        plan.push(case);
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
        let chosen: Vec<_> =
            plan("goals+rust+REDIS+keyed").unwrap().iter().map(|case| (case.work, case.rounds())).collect();
        assert_eq!(chosen, [("keyed", 3), ("write", 3)]);
        assert!(plan("cobol").is_err());
    }
}
