//! Draws rates as SVG charts that are readable in light and dark mode.

use super::contents::{BANKS, transfer};
use super::queues::{self, SLOTS};
use super::results::Results;
use super::table::thousands;

/// CSS classes: `h` heading, `q` Quark, `o` other software.
const STYLE: &str = "<style>text{font:13px system-ui,sans-serif;fill:#24292f}.h{font-weight:600}.o{fill:#8c959f}.q{fill:#0969da}\
@media(prefers-color-scheme:dark){text{fill:#e6edf3}.o{fill:#6e7681}.q{fill:#4493f8}}</style>";
const WIDTH: f64 = 810.0;
/// The room for the labels of the rows, and for the figure behind a bar.
const LABELS: f64 = 220.0;
const FIGURE: f64 = 60.0;

/// A label, and a rate for each column.
type Row<const N: usize> = (&'static str, [Option<f64>; N]);

pub(super) fn transfers(results: &Results) -> String {
    let rate = |program, is_hot, waits| results.median(&transfer(program, is_hot, waits), "rate");
    let rows = BANKS.map(|(name, program, waits)| (name, [false, true].map(|hot| rate(program, hot, waits))));
    bars(["transfers a second", "the same, to one account"], &rows)
}

pub(super) fn tasks(results: &Results) -> String {
    let row = |(name, program)| {
        let [few, many] = SLOTS.map(|slots| queues::backlog(program, slots));
        (name, [few, many, queues::in_bulk(program)].map(|case| results.median(&case, "rate")))
    };
    let rows = Vec::from_iter(queues::all().map(row));
    bars(["tasks a second, 8 slots", "tasks a second, 400 slots", "starts a second, in bulk"], &rows)
}

/// Each column has a scale of its own.
fn bars<const N: usize>(headings: [&str; N], rows: &[Row<N>]) -> String {
    let (mut body, y_of) = (String::new(), |row: usize| 48 + 24 * row);
    for (row, (name, _)) in rows.iter().enumerate() {
        let (x, y, name) = (LABELS - 8.0, y_of(row), name.replace('`', ""));
        body += &format!("<text x=\"{x}\" y=\"{y}\" text-anchor=\"end\">{name}</text>\n");
    }
    let room = (WIDTH - LABELS) / N as f64;
    for (column, heading) in headings.into_iter().enumerate() {
        let x = LABELS + room * column as f64;
        let most = rows.iter().filter_map(|(_, rates)| rates[column]).fold(1.0, f64::max);
        body += &format!("<text class=\"h\" x=\"{x:.1}\" y=\"20\">{heading}</text>\n");
        for (row, (name, rates)) in rows.iter().enumerate() {
            let Some(rate) = rates[column] else { continue };
            let class = if name.starts_with("Quark") { "q" } else { "o" };
            let (y, width) = (y_of(row), rate / most * (room - FIGURE));
            body += &format!(
                "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{}\" width=\"{width:.1}\" height=\"16\"/>\
                 <text x=\"{:.1}\" y=\"{y}\">{}</text>\n",
                y - 13,
                x + width + 6.0,
                thousands(rate)
            );
        }
    }
    let height = y_of(rows.len()) - 10;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\" \
         role=\"img\">\n{STYLE}\n{body}</svg>\n"
    )
}
