//! The figures of a run, in memory and as a file: the conditions, then a line for each measurement.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::case::Case;
use crate::process::{Failure, Result};

/// The figures of one measurement, by name.
pub(crate) type Figures = BTreeMap<String, f64>;

pub(super) struct Results {
    conditions: String,
    /// By the names of their cases.
    measurements: Vec<(String, Figures)>,
}

impl Results {
    pub(super) fn new(conditions: String) -> Self {
        Self { conditions, measurements: Vec::new() }
    }

    pub(super) fn load(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path).map_err(|error| {
            Failure::new(format!("{}: {error}", path.display())).hint("a whole run writes this file")
        })?;
        let conditions = text.lines().next().unwrap_or_default().to_owned();
        let lines = text.lines().filter_map(|line| line.split_once('\t'));
        let measurements = lines.map(|(case, figures)| (case.to_owned(), parse_figures(figures))).collect();
        Ok(Self { conditions, measurements })
    }

    pub(super) fn save(&self, path: &Path) -> Result<()> {
        let lines: String =
            self.measurements.iter().map(|(case, figures)| format!("{case}\t{figures:?}\n")).collect();
        let written = fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| fs::write(path, format!("{}\n{lines}", self.conditions)));
        written.map_err(|error| Failure::new(format!("{}: {error}", path.display())))
    }

    /// Adds the last of the conditions, which is known only after the run.
    pub(super) fn end_conditions(&mut self, last: &str) {
        self.conditions = format!("{}; {last}.", self.conditions);
    }

    pub(super) fn conditions(&self) -> &str {
        &self.conditions
    }

    pub(super) fn add(&mut self, case: &Case, figures: Figures) {
        self.measurements.push((case.to_string(), figures));
    }

    /// The median of one figure over the rounds.
    pub(super) fn median(&self, case: &Case, figure: &str) -> Option<f64> {
        median(self.rounds(case, figure))
    }

    /// One figure from each round that has it, in ascending order.
    pub(super) fn rounds(&self, case: &Case, figure: &str) -> Vec<f64> {
        let name = case.to_string();
        let rounds = self.measurements.iter().filter(|(case, _)| *case == name);
        let mut values: Vec<_> = rounds.filter_map(|(_, figures)| figures.get(figure).copied()).collect();
        values.sort_by(f64::total_cmp);
        values
    }
}

pub(super) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// Parses the output of a program: `{"name": number, …}`.
pub(super) fn parse_figures(line: &str) -> Figures {
    let pairs = line.trim().trim_matches(['{', '}']).split(',').filter_map(|pair| pair.split_once(':'));
    pairs
        .filter_map(|(name, value)| {
            Some((name.trim().trim_matches('"').to_owned(), value.trim().parse().ok()?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::case::{Program, Store};
    use super::*;

    #[test]
    fn saved_results_have_a_median_for_each_figure() {
        let case = Case::new(Program::Rust, "write", Store::None);
        let mut results = Results::new("a machine".to_owned());
        for (rate, time) in [(1, 9), (3, 8), (2, 1)] {
            results.add(&case, parse_figures(&format!("{{\"rate\": {rate}.0, \"ms\": {time}}}")));
        }
        let folder = quark_testbed::Folder::new();
        let path = folder.path().join("bench/costs.txt");
        results.save(&path).unwrap();
        let loaded = Results::load(&path).unwrap();
        assert_eq!(loaded.conditions(), "a machine");
        assert_eq!(["rate", "ms"].map(|name| loaded.median(&case, name)), [Some(2.0), Some(8.0)]);
        assert_eq!(loaded.median(&case.callers(1), "ms"), None);
    }
}
