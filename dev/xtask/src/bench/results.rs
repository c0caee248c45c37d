//! Stores the figures of all rounds by subject and load, and computes medians.

use std::collections::BTreeMap;

/// The figures of one measurement, by name.
pub(crate) type Figures = BTreeMap<String, f64>;

/// All measurements.
#[derive(Default)]
pub(super) struct Results(BTreeMap<(&'static str, &'static str), Vec<Figures>>);

impl Results {
    pub(super) fn add(&mut self, subject: &'static str, load: &'static str, figures: Figures) {
        self.0.entry((subject, load)).or_default().push(figures);
    }

    /// Returns the value of `figure` in each round; `None` where it was not measured.
    fn rounds(&self, subject: &str, load: &str, figure: &str) -> impl Iterator<Item = Option<f64>> {
        let found = self.0.iter().find(|((s, l), _)| *s == subject && *l == load);
        found.into_iter().flat_map(|(_, rounds)| rounds).map(move |round| round.get(figure).copied())
    }

    /// The median of one figure over the rounds.
    pub(super) fn median(&self, subject: &str, load: &str, figure: &str) -> Option<f64> {
        median(self.rounds(subject, load, figure).flatten().collect())
    }

    /// All rounds of all measurements as JSON.
    pub(super) fn json(&self) -> String {
        let entries = self.0.iter().map(|((subject, load), rounds)| {
            let rounds: Vec<String> = rounds.iter().map(to_json).collect();
            format!(
                "  {{\"subject\": \"{subject}\", \"load\": \"{load}\", \"rounds\": [{}]}}",
                rounds.join(", ")
            )
        });
        format!("[\n{}\n]\n", entries.collect::<Vec<_>>().join(",\n"))
    }
}

pub(super) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

fn to_json(figures: &Figures) -> String {
    let pairs = figures.iter().map(|(name, value)| format!("\"{name}\": {value}"));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
}

/// Parses the output of a driver: `{"name": number, …}`.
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
    use super::*;

    #[test]
    fn each_figure_has_its_own_median() {
        let mut all = Results::default();
        for (rate, time) in [(1, 9), (3, 8), (2, 1)] {
            all.add("a", "b", parse_figures(&format!("{{\"msgs_per_s\": {rate}.0, \"p50_us\": {time}}}")));
        }
        assert_eq!(all.median("a", "b", "msgs_per_s"), Some(2.0));
        assert_eq!(all.median("a", "b", "p50_us"), Some(8.0));
        assert_eq!(all.median("a", "c", "p50_us"), None);
    }
}
