//! Decides whether a failed job may run once more: only if it has run out of time, and has given no wrong result.
//!
//! A test says that it has run out of time with [`OUT_OF_TIME`]: in Rust in the message of its panic, and in Python at the
//! start of a line, which `conftest.py` prints. Any other failure is a wrong result.

use std::collections::HashSet;

use quark_testbed::OUT_OF_TIME;

use super::counts::Counts;

/// Begins the line that `conftest.py` prints at once for any other failure. A job that is killed later has no summary.
const WRONG_RESULT: &str = "WRONG RESULT: ";

/// How a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// It has exited by itself.
    Exit,
    /// It was killed at the limit of a job.
    Limit,
    /// Another signal has ended it.
    Crash,
}

/// Returns how many tests of a failed job have run out of time, or `None` if anything else has gone wrong in it.
pub(super) fn tests_out_of_time(output: &str, ending: Ending) -> Option<usize> {
    let mut late = Vec::new();
    let mut lines = output.lines();
    while let Some(line) = lines.next() {
        if line.starts_with(WRONG_RESULT) {
            return None;
        } else if line.starts_with(OUT_OF_TIME) {
            late.push(line);
        } else if line.contains(" panicked at ") {
            late.push(lines.next().filter(|message| message.contains(OUT_OF_TIME))?);
        }
    }
    // The examples in comments name each failure at once, and give its reason only at the end.
    let named = output.lines().filter(|line| line.ends_with(" ... FAILED")).count();
    let failed = Counts::of(output, true).failed().max(named);
    if failed > late.len() || Counts::has_password(output) {
        return None;
    }
    // A test in Python can run out of time again in its teardown.
    let tests = late.into_iter().collect::<HashSet<_>>().len();
    match ending {
        Ending::Exit if failed > 0 => Some(tests),
        Ending::Limit => Some(tests + 1),
        Ending::Exit | Ending::Crash => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Ending::{Crash, Exit, Limit};
    use super::tests_out_of_time;

    const RUST_FAILED: &str =
        "test a ... FAILED\ntest result: FAILED. 0 passed; 1 failed; finished in 20.00s\n";
    const RUST_LATE: &str = "thread 'a' (7) panicked at a.rs:1:2:\nOUT OF TIME: the view has b\n";
    const RUST_WRONG: &str = "thread 'a' (7) panicked at a.rs:3:4:\nassertion failed: a == b\n";
    const PYTHON_LATE: &str = "..\nOUT OF TIME: test_a.py::test_b\nF.\n";
    const PYTHON_WRONG: &str = "\nWRONG RESULT: test_a.py::test_c\nF\n";

    #[test]
    fn a_test_that_has_waited_in_vain_may_run_again() {
        assert_eq!(tests_out_of_time(&[RUST_LATE, RUST_FAILED].concat(), Exit), Some(1));
        let two = [PYTHON_LATE, "OUT OF TIME: test_a.py::test_d\n", "2 failed, 3 passed in 41.00s"];
        assert_eq!(tests_out_of_time(&two.concat(), Exit), Some(2));
        let also_in_teardown = [PYTHON_LATE, PYTHON_LATE, "1 failed, 1 error in 41.00s"];
        assert_eq!(tests_out_of_time(&also_in_teardown.concat(), Exit), Some(1));
    }

    #[test]
    fn a_job_that_was_killed_at_its_limit_may_run_again() {
        assert_eq!(tests_out_of_time("running 1 test\n", Limit), Some(1));
        assert_eq!(tests_out_of_time(PYTHON_LATE, Limit), Some(2));
    }

    #[test]
    fn a_wrong_result_gets_no_second_try() {
        assert_eq!(tests_out_of_time(&[RUST_WRONG, RUST_FAILED].concat(), Exit), None);
        assert_eq!(tests_out_of_time(&["Error: Timeout\n", RUST_FAILED].concat(), Exit), None);
        assert_eq!(tests_out_of_time(&[PYTHON_WRONG, "1 failed in 1.00s"].concat(), Exit), None);
        assert_eq!(tests_out_of_time("error: could not compile", Exit), None);
    }

    #[test]
    fn a_wrong_result_beside_a_timeout_gets_no_second_try() {
        for (parts, ending) in [
            ([RUST_WRONG, RUST_LATE, RUST_FAILED], Exit),
            ([RUST_LATE, RUST_WRONG, RUST_FAILED], Exit),
            ([PYTHON_LATE, PYTHON_WRONG, "2 failed in 21.00s"], Exit),
            ([PYTHON_LATE, "", "1 failed, 1 error in 21.00s"], Exit),
            ([PYTHON_WRONG, "", "..."], Limit),
            ([RUST_WRONG, "", ""], Limit),
            (["Doc-tests quark\n", "test a.rs - b (line 3) ... FAILED\n", ""], Limit),
        ] {
            assert_eq!(tests_out_of_time(&parts.concat(), ending), None, "{parts:?}");
        }
    }

    #[test]
    fn a_crash_or_a_password_gets_no_second_try() {
        let late = [RUST_LATE, RUST_FAILED].concat();
        assert_eq!(tests_out_of_time(&late, Crash), None);
        assert_eq!(tests_out_of_time(PYTHON_LATE, Exit), None, "it has exited before its summary");
        assert_eq!(tests_out_of_time(&format!("redis://u:canary-x@h\n{late}"), Exit), None);
    }

    #[test]
    fn the_mark_in_a_quoted_line_of_source_means_nothing() {
        let output = "    print(\"OUT OF TIME: a\")\n1 failed in 1.00s";
        assert_eq!(tests_out_of_time(output, Exit), None);
    }
}
