//! Counts tests from the output of their runners, and compares skipped tests with the list of expected skips.

use std::{fmt, fs};

use crate::process::{Failure, Result, root, target};

/// Every password in the tests contains this text. No test may print it.
const CANARY: &str = "canary-";

/// The counts of all runners.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TestCounts {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skipped: usize,
    /// Descriptions of the skips. pytest reports skips at the same source line as one.
    skips: Vec<String>,
    /// The beginnings of lines that contained a password.
    leaks: Vec<String>,
    /// The names of failed tests, as their runner accepts them.
    failures: Vec<String>,
    /// The number of `cargo test` targets that crashed before printing a result.
    crashed: isize,
}

impl TestCounts {
    /// Processes a line of `cargo test` output.
    pub(crate) fn see_cargo(&mut self, line: &str) {
        if let Some(result) = line.strip_prefix("test result: ") {
            self.crashed -= isize::from(result.starts_with("FAILED"));
            let counts = result.split_once(". ").map_or("", |(_, counts)| counts);
            for (count, what) in counts.split("; ").filter_map(counted) {
                match what {
                    "passed" => self.passed += count,
                    "failed" => self.failed += count,
                    "ignored" => self.skipped += count,
                    _ => {}
                }
            }
        } else if let Some((name, outcome)) =
            line.strip_prefix("test ").and_then(|test| test.rsplit_once(" ... "))
        {
            if let Some(reason) = outcome.strip_prefix("ignored") {
                self.skips.push(format!("rust {name}{reason}"));
            } else if outcome == "FAILED" {
                self.failures.push(name.to_owned());
            }
        }
    }

    /// Processes a line of standard error.
    pub(crate) fn see_error(&mut self, line: &str) {
        self.crashed += isize::from(line.starts_with("error: test failed, to rerun pass"));
        self.see_output(line);
    }

    /// Takes the names of the failed tests. Returns `None` if something other than a test failed.
    pub(crate) fn take_failures(&mut self) -> Option<Vec<String>> {
        let failures = std::mem::take(&mut self.failures);
        (self.crashed == 0 && failures.len() == self.failed).then_some(failures)
    }

    /// Counts failed tests as passed, because they passed in a second run.
    pub(crate) fn passed_again(&mut self, tests: usize) {
        self.failed -= tests;
        self.passed += tests;
    }

    /// Searches a line that a test printed for passwords.
    pub(crate) fn see_output(&mut self, line: &str) {
        if let Some((before, _)) = line.split_once(CANARY) {
            self.failed += 1;
            self.leaks.push(before.to_owned());
        }
    }

    /// The beginnings of lines that contained a password.
    pub(crate) fn leaks(&self) -> &[String] {
        &self.leaks
    }

    /// Processes a line of pytest output.
    pub(crate) fn see_pytest(&mut self, line: &str) {
        if let Some(skip) = line.strip_prefix("SKIPPED [").and_then(|skip| skip.split_once("] ")) {
            self.skips.push(format!("python {}", skip.1));
            return;
        }
        let failure = line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR "));
        // Captured log messages also begin with ERROR.
        if let Some(failure) = failure.filter(|failure| failure.starts_with("python-tests/")) {
            let test = failure.split_once(" - ").map_or(failure, |(test, _)| test);
            self.failures.push(test.to_owned());
            return;
        }
        let Some((counts, seconds)) = line.trim_matches(['=', ' ']).rsplit_once(" in ") else { return };
        let seconds = seconds.split(' ').next().unwrap_or_default();
        if seconds.strip_suffix('s').is_none_or(|seconds| seconds.parse::<f64>().is_err()) {
            return;
        }
        for (count, what) in counts.split(", ").filter_map(counted) {
            match what {
                "passed" | "xfailed" => self.passed += count,
                "failed" | "xpassed" | "error" | "errors" => self.failed += count,
                "skipped" => self.skipped += count,
                _ => {}
            }
        }
    }

    /// Counts a Rust test that skipped itself. Its runner has counted it as passed.
    pub(crate) fn see_own_skip(&mut self, line: &str) {
        if !line.trim().is_empty() {
            self.passed = self.passed.saturating_sub(1);
            self.skipped += 1;
            self.skips.push(format!("rust {}", line.trim()));
        }
    }

    /// Prints the skips and compares them with the list of expected ones. Returns `problems` plus the unexpected
    /// skips. If no test failed, each problem counts as a failure.
    pub(crate) fn check_skips(&mut self, mut problems: Vec<Failure>) -> Result<Vec<Failure>> {
        self.skips.iter().for_each(|skip| println!("skipped: {skip}"));
        for skip in self.count_unexpected_skips(&expected_skips()?) {
            problems.push(
                Failure::new(format!("a test was skipped: {skip}"))
                    .hint("if it may be skipped, add it to dev/xtask/expected-skips.txt"),
            );
        }
        if !problems.is_empty() && self.failed == 0 {
            // No test failed: something did not build or start.
            self.failed = problems.len();
        }
        Ok(problems)
    }

    /// Adds the counts of another run.
    pub(crate) fn add(&mut self, other: &Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.skips.extend_from_slice(&other.skips);
    }

    /// The counts of a run that ended before its first test.
    pub(crate) fn of_a_failure() -> Self {
        Self { failed: 1, ..Self::default() }
    }

    /// Parses the counts printed by another run. Returns `None` for other lines.
    pub(crate) fn read(line: &str) -> Option<Self> {
        let mut counts = Self::default();
        for part in line.split(", ") {
            match counted(part)? {
                (count, "passed") => counts.passed = count,
                (count, "failed") => counts.failed = count,
                (count, "skipped") => counts.skipped = count,
                _ => return None,
            }
        }
        (counts.to_string() == line).then_some(counts)
    }

    /// Writes the counts to a file in the build folder.
    pub(crate) fn write(&self, name: &str) -> Result<()> {
        let written = fs::write(target().join(name), format!("{self}\n"));
        written.map_err(|e| Failure::new(format!("{name}: {e}")))
    }

    /// Counts unexpected skips as failures and returns them.
    fn count_unexpected_skips(&mut self, expected: &[String]) -> Vec<String> {
        let surprise = |skip: &&String| !expected.iter().any(|text| skip.contains(text.as_str()));
        let surprises: Vec<String> = self.skips.iter().filter(surprise).cloned().collect();
        self.failed += surprises.len();
        self.skipped = self.skipped.saturating_sub(surprises.len());
        surprises
    }
}

/// The last line of the output, for people and for CI.
impl fmt::Display for TestCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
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
    use super::{CANARY, TestCounts};

    fn counts(passed: usize, failed: usize, skipped: usize) -> String {
        TestCounts { passed, failed, skipped, ..TestCounts::default() }.to_string()
    }

    #[test]
    fn printed_counts_can_be_parsed() {
        let printed = counts(12, 3, 4);
        assert_eq!(TestCounts::read(&printed).map(|read| read.to_string()), Some(printed));
        for line in ["12 passed", "3 passed, 2 skipped in 0.10s", "", "12 passed, 3 failed, x skipped"] {
            assert_eq!(TestCounts::read(line), None, "{line}");
        }
    }

    #[test]
    fn results_of_cargo_are_summed() {
        let mut seen = TestCounts::default();
        for line in [
            "running 2 tests",
            "test result: ok. 5 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s",
            "test result: FAILED. 2 passed; 3 failed; 0 ignored; 0 measured; 7 filtered out; finished in 1.20s",
        ] {
            seen.see_cargo(line);
        }
        assert_eq!(seen.to_string(), counts(7, 3, 1));
    }

    #[test]
    fn the_last_line_of_pytest_is_read_in_all_its_forms() {
        for (line, expected) in [
            ("============== 18 passed in 1.96s ==============", counts(18, 0, 0)),
            ("= 1 failed, 2 passed, 3 skipped, 1 warning, 2 errors in 62.10s (0:01:02) =", counts(2, 3, 3)),
            ("4 passed, 1 xfailed, 2 deselected in 0.10s", counts(5, 0, 0)),
            ("no tests ran in 0.01s", counts(0, 0, 0)),
            ("3 passed in the first round", counts(0, 0, 0)),
        ] {
            let mut seen = TestCounts::default();
            seen.see_pytest(line);
            assert_eq!(seen.to_string(), expected, "{line}");
        }
    }

    #[test]
    fn failed_tests_are_named_unless_a_process_crashed() {
        let target = "error: test failed, to rerun pass `-p quark-core --test silo`";
        let result = "test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out";
        let mut seen = TestCounts::default();
        seen.see_cargo("test moves::a_silo_leaves ... FAILED");
        seen.see_cargo(result);
        seen.see_error(target);
        assert_eq!(seen.take_failures(), Some(vec!["moves::a_silo_leaves".to_owned()]));
        seen.passed_again(1);
        assert_eq!(seen.to_string(), counts(3, 0, 0));
        seen.see_error(target);
        assert_eq!(seen.take_failures(), None);

        let mut seen = TestCounts::default();
        seen.see_pytest("ERROR    quark.handler:_logging.py:132 <quark.Request Cart/ann.add> failed");
        seen.see_pytest("FAILED python-tests/test_calls.py::test_a[1 x] - AssertionError: 1 - 2");
        seen.see_pytest("=== 1 failed, 2 passed in 1.00s ===");
        assert_eq!(seen.take_failures(), Some(vec!["python-tests/test_calls.py::test_a[1 x]".to_owned()]));
    }

    #[test]
    fn a_password_in_any_output_is_a_failure() {
        let mut seen = TestCounts::default();
        seen.see_output("cannot reach redis://u:***@h");
        assert_eq!(seen.to_string(), counts(0, 0, 0));
        seen.see_output(&format!("cannot reach redis://u:{CANARY}x@h"));
        assert_eq!(seen.to_string(), counts(0, 1, 0));
        assert_eq!(seen.leaks(), ["cannot reach redis://u:"]);
    }

    #[test]
    fn a_skip_is_a_failure_unless_it_is_expected() {
        let mut seen = TestCounts::default();
        for line in [
            "test slow::all_seeds ... ignored, takes an hour",
            "test other ... ignored",
            "test result: ok. 1 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.00s",
        ] {
            seen.see_cargo(line);
        }
        seen.see_own_skip("valgrind: not installed");
        seen.see_pytest("SKIPPED [2] python-tests/test_fork.py:12: needs Linux");
        seen.see_pytest("1 passed, 2 skipped in 0.10s");
        let expected = ["takes an hour", "valgrind: not installed", "test_fork.py"].map(str::to_owned);
        assert_eq!(seen.count_unexpected_skips(&expected), ["rust other"]);
        assert_eq!(seen.to_string(), counts(1, 1, 4));
    }
}
