//! `bench --released`: makes the selected measurements, alternating between the current and the released version.
//! Ratios to other software change with the machine, so only this comparison shows whether Quark has become
//! slower.

use super::measure::{Timing, measure};
use super::programs::Drivers;
use super::results::{Figures, median};
use super::selection::Selection;
use super::subjects_and_loads::{GROUPS, Load, Subject};
use super::{background_load, machine, write_output};
use crate::earlier_commit::{Earlier, release};
use crate::process::Result;

/// Versions are tied if neither is this many times as fast as the other.
const TIE: f64 = 1.15;

const RATE: &str = "msgs_per_s";
const P50: &str = "p50_us";
const CPU: &str = "cpu_s_per_100k";

/// The figures, with their names in the table.
const FIGURES: [(&str, &str); 3] = [(RATE, "rate"), (P50, "p50"), (CPU, "CPU")];

/// Two measurements, made one right after the other.
struct Round {
    current: Figures,
    released: Figures,
}

pub(super) fn run(selection: &Selection) -> Result<()> {
    let chosen = selection.measurements(GROUPS)?;
    let subjects: Vec<_> = chosen.iter().map(|(subject, _)| *subject).collect();
    let released = Drivers::of_earlier(&Earlier::of(&release()?)?, &subjects)?;
    let current = Drivers::ready(&subjects, None)?;
    // Rounds are short, so that the speed of the machine hardly changes within one.
    let times = Timing { warm_up: 0.1, measured: 0.25, rounds: if selection.quick { 7 } else { 21 } };
    let mut text = format!(
        "{}; {}; medians of {} times {} s.\n\n",
        machine(),
        background_load(),
        times.rounds,
        times.measured
    );
    text += "| | load | figure | speed × released | |\n|---|---|---|---|---|\n";
    print!("\n{text}");
    for (subject, load) in chosen {
        let round = |_| {
            Ok(Round {
                current: measure(&current, subject, load, &times)?,
                released: measure(&released, subject, load, &times)?,
            })
        };
        let rows = rows(subject, load, &(0..times.rounds).map(round).collect::<Result<Vec<_>>>()?);
        print!("{rows}");
        text += &rows;
    }
    write_output("released.md", &text)
}

/// Returns a row for each figure.
fn rows(subject: &Subject, load: &Load, rounds: &[Round]) -> String {
    let row = |(figure, name)| {
        let speed = speed(figure, rounds)?;
        Some(format!("| {} | {} | {name} | {speed:.2} | {} |\n", subject.name, load.name, verdict(speed)))
    };
    FIGURES.into_iter().filter_map(row).collect()
}

/// Returns the median ratio of a figure. Above 1, the current version is the faster one.
fn speed(figure: &str, rounds: &[Round]) -> Option<f64> {
    let ratios =
        rounds.iter().filter_map(|round| Some(round.current.get(figure)? / round.released.get(figure)?));
    median(ratios.collect()).map(|ratio| if figure == RATE { ratio } else { ratio.recip() })
}

fn verdict(speed: f64) -> &'static str {
    match speed {
        TIE.. => "faster",
        _ if speed.recip() >= TIE => "**slower**",
        _ => "tie",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_rate_and_a_higher_latency_are_both_slower() {
        let figures = |rate, latency| Figures::from([(RATE.to_owned(), rate), (P50.to_owned(), latency)]);
        let rounds = [Round { current: figures(50.0, 4.0), released: figures(100.0, 1.0) }];
        assert_eq!([RATE, P50, CPU].map(|figure| speed(figure, &rounds)), [Some(0.5), Some(0.25), None]);
        assert_eq!([0.86, 0.88, 1.14, 1.16].map(verdict), ["**slower**", "tie", "tie", "faster"]);
    }
}
