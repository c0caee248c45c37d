//! Counts tests from the output of their programs, and compares skipped tests with the list of expected skips.

use std::{fmt, fs};

use crate::process::{Failure, Result, root};

/// Every password in the tests contains this text. No test may print it.
const CANARY: &str = "canary-";

/// The results of one program or of several.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
    /// Tests that have run out of time, and passed at their second try.
    unstable: usize,
    /// Descriptions of the skips. pytest reports skips at the same source line as one.
    skips: Vec<String>,
}

impl Counts {
    /// Reads the output of a program of Rust tests or of pytest. A program that has failed counts at least one failure,
    /// and so does one that has printed a password.
    pub(super) fn of(output: &str, has_succeeded: bool) -> Self {
        let mut counts = Self::default();
        // The examples in comments have a result for each crate. Other programs end with their own, after those of
        // the programs that they have started.
        let results = if output.contains("Doc-tests") { usize::MAX } else { 1 };
        let summaries = output.lines().rev().filter_map(summary).take(results);
        for (count, what) in summaries.flat_map(|line| line.split([';', ','])).filter_map(counted) {
            match what {
                "passed" | "xfailed" => counts.passed += count,
                "failed" | "xpassed" | "error" | "errors" => counts.failed += count,
                "skipped" | "ignored" => counts.skipped += count,
                _ => {}
            }
        }
        counts.skips = output.lines().filter_map(skip).collect();
        // The runner counts a Rust test that skips itself as passed.
        if output.contains(NOT_RUN) && counts.passed == 1 {
            (counts.passed, counts.skipped) = (0, 1);
        }
        if !has_succeeded || Self::has_password(output) {
            counts.failed = counts.failed.max(1);
        }
        counts
    }

    pub(super) fn has_password(output: &str) -> bool {
        output.contains(CANARY)
    }

    pub(super) fn passed(&self) -> usize {
        self.passed
    }

    pub(super) fn failed(&self) -> usize {
        self.failed
    }

    pub(super) fn unstable(&self) -> usize {
        self.unstable
    }

    /// Counts so many of the passed tests as unstable instead.
    pub(super) fn mark_unstable(&mut self, tests: usize) {
        let tests = tests.min(self.passed);
        self.passed -= tests;
        self.unstable += tests;
    }

    pub(super) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.unstable += other.unstable;
        self.skips.extend(other.skips);
    }

    /// Prints the skips, and counts those as failures that `dev/xtask/expected-skips.txt` does not allow.
    pub(super) fn check_skips(&mut self) -> Result<()> {
        self.skips.iter().for_each(|skip| println!("skipped: {skip}"));
        for skip in self.count_unexpected_skips(&expected_skips()?) {
            let hint = "if it may be skipped, add it to dev/xtask/expected-skips.txt";
            eprintln!("{}", Failure::new(format!("a test was skipped: {skip}")).hint(hint));
        }
        Ok(())
    }

    fn count_unexpected_skips(&mut self, expected: &[String]) -> Vec<String> {
        let surprise = |skip: &&String| !expected.iter().any(|text| skip.contains(text.as_str()));
        let surprises: Vec<String> = self.skips.iter().filter(surprise).cloned().collect();
        self.failed += surprises.len();
        self.skipped = self.skipped.saturating_sub(surprises.len());
        surprises
    }
}

/// The last line of the output, for people and for CI.
impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)?;
        if self.unstable > 0 {
            write!(f, ", {} unstable", self.unstable)?;
        }
        Ok(())
    }
}

/// Begins the line of a Rust test that skips itself.
const NOT_RUN: &str = "NOT RUN: ";

/// Returns the counts in the last line of a Rust program or of pytest.
fn summary(line: &str) -> Option<&str> {
    if let Some(result) = line.strip_prefix("test result: ") {
        return Some(result.split_once(". ")?.1);
    }
    let (counts, seconds) = line.trim_matches(['=', ' ']).rsplit_once(" in ")?;
    seconds.split(' ').next()?.strip_suffix('s')?.parse::<f64>().ok()?;
    counted(counts).map(|_| counts)
}

/// Describes the skip that a line reports.
fn skip(line: &str) -> Option<String> {
    if let Some((_, what)) = line.split_once(NOT_RUN) {
        return Some(format!("rust {what}"));
    }
    if let Some(rest) = line.strip_prefix("SKIPPED [") {
        return Some(format!("python {}", rest.split_once("] ")?.1));
    }
    let (name, reason) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some(format!("rust {name}{reason}"))
}

/// The texts in `dev/xtask/expected-skips.txt`. If `QUARK_TEST_NO_SKIPS` is set, only those marked `always`.
fn expected_skips() -> Result<Vec<String>> {
    let path = root().join("dev/xtask/expected-skips.txt");
    let text = fs::read_to_string(&path).map_err(|e| Failure::new(format!("{}: {e}", path.display())))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let nothing_is_missing = std::env::var_os("QUARK_TEST_NO_SKIPS").is_some();
    let allowed = lines.filter_map(|line| match line.strip_prefix("always ") {
        Some(text) => Some(text),
        None => (!nothing_is_missing).then_some(line),
    });
    Ok(allowed.map(str::to_owned).collect())
}

/// Splits a number from the text after it.
fn counted(text: &str) -> Option<(usize, &str)> {
    let (number, what) = text.trim().split_once(' ')?;
    Some((number.parse().ok()?, what.trim()))
}

#[cfg(test)]
mod tests {
    use super::{CANARY, Counts};

    const ONE_PASSED: &str =
        "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 9 filtered out; finished in 0.00s";

    fn read(output: &str, has_succeeded: bool) -> [usize; 3] {
        let Counts { passed, failed, skipped, .. } = Counts::of(output, has_succeeded);
        [passed, failed, skipped]
    }

    #[test]
    fn the_last_lines_of_rust_and_of_pytest_are_read_in_all_their_forms() {
        for (output, expected) in [
            (ONE_PASSED, [1, 0, 0]),
            ("test result: FAILED. 2 passed; 3 failed; 1 ignored; 0 measured; finished in 1.20s", [2, 3, 1]),
            ("============== 18 passed in 1.96s ==============", [18, 0, 0]),
            ("= 1 failed, 2 passed, 3 skipped, 1 warning, 2 errors in 62.10s (0:01:02) =", [2, 3, 3]),
            ("4 passed, 1 xfailed, 2 deselected in 0.10s", [5, 0, 0]),
            ("no tests ran in 0.01s", [0, 0, 0]),
            ("3 passed in the first round", [0, 0, 0]),
        ] {
            assert_eq!(read(output, true), expected, "{output}");
        }
    }

    #[test]
    fn a_crash_is_a_failure_also_after_the_last_test() {
        assert_eq!(read("running 1 test", false), [0, 1, 0]);
        assert_eq!(read("3 passed in 0.10s", false), [3, 1, 0]);
    }

    #[test]
    fn a_password_in_the_output_is_a_failure() {
        assert_eq!(read(&format!("cannot reach redis://u:***@h\n{ONE_PASSED}"), true), [1, 0, 0]);
        assert_eq!(read(&format!("cannot reach redis://u:{CANARY}x@h\n{ONE_PASSED}"), true), [1, 1, 0]);
    }

    #[test]
    fn a_skip_is_a_failure_unless_it_is_expected() {
        let ignored = "test result: ok. 0 passed; 0 failed; 1 ignored; 0 measured; finished in 0.00s";
        let mut all = Counts::default();
        for output in [
            format!("test slow::all_seeds ... ignored, takes an hour\n{ignored}"),
            format!("test other ... ignored\n{ignored}"),
            format!("NOT RUN: valgrind: not installed\n{ONE_PASSED}"),
            "SKIPPED [2] python-tests/test_fork.py:12: needs Linux\n1 passed, 2 skipped in 0.10s".to_owned(),
        ] {
            all.add(Counts::of(&output, true));
        }
        let expected = ["takes an hour", "valgrind: not installed", "test_fork.py"].map(str::to_owned);
        assert_eq!(all.count_unexpected_skips(&expected), ["rust other"]);
        assert_eq!(all.to_string(), "1 passed, 1 failed, 4 skipped");
    }
}
