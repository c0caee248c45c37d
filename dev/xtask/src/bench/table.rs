//! Tables whose cells name the figures that they show.

use super::case::Case;
use super::results::Results;

/// The title of the table that is for developers, and is not published.
pub(super) const GOALS: &str = "goals";

/// A figure that the program of a case prints. The end of its name tells the unit.
#[derive(Clone)]
pub(super) struct Figure(Case, String);

impl Figure {
    pub(super) fn of(case: Case, name: &str) -> Self {
        Self(case, name.to_owned())
    }

    fn value(&self, results: &Results) -> Option<f64> {
        results.median(&self.0, &self.1)
    }

    fn text(&self, results: &Results) -> Option<String> {
        let median = self.value(results)?;
        let (number, unit) = self.in_unit_of(median, median);
        Some(number + unit)
    }

    /// The median, followed by the lowest and the highest round if there are several. Sizes hardly vary, and stand alone.
    fn text_with_spread(&self, results: &Results) -> Option<String> {
        let (text, median) = (self.text(results)?, self.value(results)?);
        Some(match results.rounds(&self.0, &self.1)[..] {
            [lowest, .., highest] if !self.1.ends_with("bytes") => {
                let [lowest, highest] = [lowest, highest].map(|value| self.in_unit_of(median, value).0);
                format!("{text} ({lowest}–{highest})")
            }
            _ => text,
        })
    }

    /// Formats a value in the unit and with the precision that suit the median. Returns the number and the unit.
    fn in_unit_of(&self, median: f64, value: f64) -> (String, &'static str) {
        match &*self.1 {
            ms if ms.ends_with("ms") => (format!("{value:.*}", if median < 10.0 { 2 } else { 0 }), " ms"),
            us if us.ends_with("us") && median < 20.0 => (format!("{value:.1}"), " µs"),
            us if us.ends_with("us") => (thousands(value), " µs"),
            "rows" | "transactions" => (format!("{value:.1}"), ""),
            count if !count.ends_with("bytes") => (thousands(value), ""),
            _ if median < 1e4 => (thousands(value), " B"),
            _ if median < 1e6 => (format!("{:.0}", value / 1024.0), " KiB"),
            _ => (format!("{:.0}", value / 1024.0 / 1024.0), " MiB"),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

pub(super) enum Cell {
    Empty,
    Value(Figure),
    Pair(Figure, Figure),
    Ratio(Figure, Figure),
    /// Five columns: both figures, their ratio, the bound, and whether it is met.
    Goal(Figure, Figure, Bound),
}

impl Cell {
    pub(super) fn cases(&self) -> Vec<Case> {
        match self {
            Self::Empty => Vec::new(),
            Self::Value(figure) => vec![figure.0],
            Self::Pair(a, b) | Self::Ratio(a, b) | Self::Goal(a, b, _) => vec![a.0, b.0],
        }
    }

    fn text(&self, results: &Results) -> Option<String> {
        let ratio = |a: &Figure, b: &Figure| Some(a.value(results)? / b.value(results)?);
        match self {
            Self::Empty => None,
            Self::Value(figure) => figure.text_with_spread(results),
            Self::Pair(a, b) => Some(format!("{} · {}", a.text(results)?, b.text(results)?)),
            Self::Ratio(a, b) => Some(format!("{:.2}", ratio(a, b)?)),
            Self::Goal(a, b, bound) => {
                let ratio = ratio(a, b)?;
                let (sign, limit, is_met) = match *bound {
                    Bound::AtLeast(limit) => ('≥', limit, ratio >= limit),
                    Bound::AtMost(limit) => ('≤', limit, ratio <= limit),
                };
                let (a, b, verdict) =
                    (a.text(results)?, b.text(results)?, if is_met { "met" } else { "**missed**" });
                Some(format!("{a} | {b} | {ratio:.2} | {sign} {limit} | {verdict}"))
            }
        }
    }
}

pub(super) struct Table {
    title: &'static str,
    columns: Vec<String>,
    rows: Vec<(String, Vec<Cell>)>,
}

impl Table {
    pub(super) fn new(title: &'static str, columns: impl IntoIterator<Item: ToString>) -> Self {
        Self { title, columns: columns.into_iter().map(|name| name.to_string()).collect(), rows: Vec::new() }
    }

    pub(super) fn row(&mut self, label: impl Into<String>, cells: impl IntoIterator<Item = Cell>) {
        self.rows.push((label.into(), cells.into_iter().collect()));
    }

    pub(super) fn goal(&mut self, label: &str, [figure, beside]: [Figure; 2], bound: Bound) {
        self.row(label, [Cell::Goal(figure, beside, bound)]);
    }

    /// Adds a goal, and a second row with the weaker bound that must hold in any case.
    pub(super) fn binding_goal(&mut self, label: &str, figures: [Figure; 2], goal: Bound, binding: Bound) {
        self.goal(label, figures.clone(), goal);
        self.goal(&format!("{label}, binding"), figures, binding);
    }

    pub(super) fn title(&self) -> &'static str {
        self.title
    }

    pub(super) fn is_published(&self) -> bool {
        self.title != GOALS
    }

    /// All cells, with the labels of their rows.
    pub(super) fn cells(&self) -> impl Iterator<Item = (&str, &Cell)> {
        self.rows.iter().flat_map(|(label, cells)| cells.iter().map(move |cell| (label.as_str(), cell)))
    }

    /// Returns the rows in which something was measured; `None` if there are none.
    pub(super) fn markdown(&self, results: &Results) -> Option<String> {
        let row = |(label, cells): &(String, Vec<Cell>)| {
            let texts: Vec<_> = cells.iter().map(|cell| cell.text(results)).collect();
            texts.iter().flatten().next()?;
            let texts: Vec<_> = texts.iter().map(|text| text.as_deref().unwrap_or("–")).collect();
            Some(format!("\n| {label} | {} |", texts.join(" | ")))
        };
        let rows: String = self.rows.iter().filter_map(row).collect();
        let (head, line) = (self.columns.join(" | "), "---:|".repeat(self.columns.len()));
        (!rows.is_empty()).then(|| format!("| | {head} |\n|---|{line}{rows}"))
    }
}

/// Formats a number as `1,234,567`.
pub(crate) fn thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::case::{Program, Store};
    use super::super::results::parse_figures;
    use super::*;

    #[test]
    fn a_figure_of_several_rounds_is_their_median_with_the_lowest_and_the_highest() {
        let [often, once] = ["a", "b"].map(|work| Case::new(Program::Rust, work, Store::None));
        let mut results = Results::new(String::new());
        for (rate, time) in [(1500, 12.0), (900, 9.4), (2100, 11.0)] {
            results.add(&often, parse_figures(&format!(r#"{{"rate": {rate}, "ms": {time}}}"#)));
        }
        results.add(&once, parse_figures(r#"{"rate": 7}"#));
        let text = |case, name| Cell::Value(Figure::of(case, name)).text(&results).unwrap();
        assert_eq!(
            [text(often, "rate"), text(often, "ms"), text(once, "rate")],
            ["1,500 (900–2,100)", "11 ms (9–12)", "7"]
        );
    }

    #[test]
    fn a_goal_is_judged_by_its_ratio_and_left_out_without_one() {
        let [a, b, unmeasured] = ["a", "b", "c"].map(|work| Case::new(Program::Rust, work, Store::None));
        let mut results = Results::new(String::new());
        results.add(&a, parse_figures(r#"{"rate": 3000, "ms": 4}"#));
        results.add(&b, parse_figures(r#"{"rate": 2000, "ms": 1}"#));
        let goal = |other, name, bound| [Cell::Goal(Figure::of(a, name), Figure::of(other, name), bound)];
        let mut table = Table::new("goals", ["x"]);
        table.row("rate", goal(b, "rate", Bound::AtLeast(1.5)));
        table.row("time", goal(b, "ms", Bound::AtMost(3.0)));
        table.row("none", goal(unmeasured, "ms", Bound::AtMost(3.0)));
        let text = table.markdown(&results).unwrap();
        assert_eq!(
            text.lines().skip(2).collect::<Vec<_>>(),
            [
                "| rate | 3,000 | 2,000 | 1.50 | ≥ 1.5 | met |",
                "| time | 4.00 ms | 1.00 ms | 4.00 | ≤ 3 | **missed** |"
            ]
        );
    }
}
