//! Describes the machine of a run.

use std::ops::Range;
use std::time::Duration;

/// Describes the machine and the compiler.
pub(crate) fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpus = read("/proc/cpuinfo");
    let model =
        cpus.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or(": unknown processor");
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let rustc = crate::process::run_quietly(crate::process::command("rustc").arg("--version"));
    let rustc = rustc.map(|output| {
        String::from_utf8_lossy(&output.stdout).split(" (").next().unwrap_or_default().trim().to_owned()
    });
    format!(
        "{}, {cores} cores, Linux {}, {}",
        model.trim_start_matches([':', '\t', ' ']),
        read("/proc/sys/kernel/osrelease").trim(),
        rustc.unwrap_or_else(|_| "rustc unknown".to_owned())
    )
}

/// Describes the load that other processes put on the machine, measured for one second.
pub(crate) fn background_load() -> String {
    let before = ProcessorTimes::now();
    std::thread::sleep(Duration::from_secs(1));
    let busy = 1.0 - ProcessorTimes::now().share_since(&before, IDLE);
    format!("{:.0} % busy in the second before it{}", 100.0 * busy, remark(busy))
}

/// Describes the time for which the host of a virtual machine has run others on its cores. An idle machine does not show that.
pub(super) fn steal_time(before: &ProcessorTimes) -> String {
    let stolen = ProcessorTimes::now().share_since(before, STOLEN);
    format!("{:.0} % steal time during it{}", 100.0 * stolen, remark(stolen))
}

fn remark(share_of_others: f64) -> &'static str {
    if share_of_others > 0.1 { ": **others used this machine**, the figures are rough" } else { "" }
}

/// Times of all cores since boot: user, nice, system, idle, I/O wait, two kinds of interrupts, and steal.
pub(super) struct ProcessorTimes(Vec<u64>);

const IDLE: Range<usize> = 3..5;
const STOLEN: Range<usize> = 7..8;

impl ProcessorTimes {
    pub(super) fn now() -> Self {
        Self::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let fields = text.lines().next().unwrap_or_default().split_whitespace().skip(1).take(8);
        Self(fields.filter_map(|field| field.parse().ok()).collect())
    }

    fn share_since(&self, before: &Self, kinds: Range<usize>) -> f64 {
        let passed: Vec<u64> =
            self.0.iter().zip(&before.0).map(|(now, then)| now.saturating_sub(*then)).collect();
        let part: u64 = passed.get(kinds).unwrap_or_default().iter().sum();
        part as f64 / passed.iter().sum::<u64>().max(1) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_those_of_the_time_between_two_readings() {
        let before = ProcessorTimes::parse("cpu  100 0 100 100 100 0 0 100 7 7\ncpu0 1 2 3");
        let after = ProcessorTimes::parse("cpu  120 0 105 140 110 0 0 125 9 9\ncpu0 4 5 6");
        assert_eq!([IDLE, STOLEN].map(|kinds| after.share_since(&before, kinds)), [0.5, 0.25]);
    }
}
