//! `released`: compares the public interfaces with those of the release.
//!
//! An interface is a list of facts, one per line, printed by the programs in `dev/released/`. The facts of the
//! release are stored there. New facts are allowed. A missing fact breaks existing programs and fails the check, unless
//! `dev/released/corrected.txt` lists it with a reason.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::args::Args;
use crate::ci_checks;
use crate::earlier_commit::{Earlier, release};
use crate::process::{self, Failure, Result, root, step};
use crate::python::{Needs, Venv};

const CORRECTED: &str = "corrected.txt";

pub(crate) fn run(mut args: Args) -> Result<()> {
    let commit = args.value("--write")?;
    args.finish()?;
    commit.map_or_else(check, |commit| write(&commit))
}

/// Compares the interfaces. Only the documentation is built for this.
pub(crate) fn check() -> Result<()> {
    let documentation = ci_checks::public_documentation(&root())?;
    step("interfaces of the release", || {
        let mut corrections = corrections(&read(CORRECTED)?)?;
        let mut problems = Vec::new();
        for (file, today) in interfaces(&root(), &documentation)? {
            problems.extend(gone(file, &read(file)?, &today, &mut corrections));
        }
        problems.extend(
            corrections
                .iter()
                .map(|fact| format!("  dev/released/{CORRECTED}: still present, or never released: {fact}")),
        );
        if problems.is_empty() {
            return Ok(());
        }
        let hint = format!(
            "programs written against {} use it: restore it, or give the reason in dev/released/{CORRECTED}",
            &release()?[..7]
        );
        Err(Failure::new(format!("differs from the release:\n{}", problems.join("\n"))).hint(hint))
    })
}

/// Writes the facts of a commit, which becomes the release.
fn write(commit: &str) -> Result<()> {
    let earlier = Earlier::of(commit)?;
    let documentation = ci_checks::public_documentation(&earlier.tree)?;
    let mut files = interfaces(&earlier.tree, &documentation)?;
    files.push(("commit.txt", format!("{}\n", earlier.commit)));
    for (file, content) in files {
        let path = root().join("dev/released").join(file);
        fs::write(&path, content).map_err(|e| Failure::new(format!("{}: {e}", path.display())))?;
    }
    Ok(())
}

/// Returns the facts of a source tree and its documentation, as file names with their contents. The exported
/// symbols need no file: a test of quark-ffi compares them with `quark.h`. The views and functions in PostgreSQL need a
/// server, so `test_released.py` compares `views.txt`.
fn interfaces(tree: &Path, documentation: &Path) -> Result<Vec<(&'static str, String)>> {
    // The package is imported, and with it its dependencies.
    let venv = Venv::ready(Needs::Tests)?;
    let printed = |program: &str, of: PathBuf| {
        let mut python = process::command(venv.python());
        python.arg(root().join("dev/released").join(program)).arg(of);
        let output = process::run_quietly(&mut python)?;
        let (text, mut seen) = (String::from_utf8_lossy(&output.stdout), HashSet::new());
        // Overloads and preprocessor branches produce duplicates.
        Ok(text.lines().filter(|fact| seen.insert(*fact)).map(|fact| format!("{fact}\n")).collect())
    };
    Ok(vec![
        ("python.txt", printed("python.py", tree.to_owned())?),
        ("command.txt", printed("command.py", tree.to_owned())?),
        ("c.txt", printed("headers.py", tree.join("include/quark.h"))?),
        ("cpp.txt", printed("headers.py", tree.join("include/quark.hpp"))?),
        ("cpp-actors.txt", printed("headers.py", tree.join("include/quark_actors.hpp"))?),
        ("cpp-json.txt", printed("headers.py", tree.join("include/quark_json.hpp"))?),
        ("cpp-otel.txt", printed("headers.py", tree.join("include/quark_otel.hpp"))?),
        ("rust.txt", printed("rustdoc.py", documentation.join("quark_core"))?),
        ("rust-actors.txt", printed("rustdoc.py", documentation.join("quark_actors"))?),
        ("rust-certs.txt", printed("rustdoc.py", documentation.join("quark_certs"))?),
    ])
}

fn read(file: &str) -> Result<String> {
    let path = root().join("dev/released").join(file);
    fs::read_to_string(&path).map_err(|e| Failure::new(format!("{}: {e}", path.display())))
}

/// Returns the released facts that are missing, each with its location and the most similar new fact. A missing
/// fact that is listed in `corrections` is removed from that set instead.
fn gone(file: &str, released: &str, today: &str, corrections: &mut HashSet<String>) -> Vec<String> {
    let (before, now): (HashSet<_>, HashSet<_>) = (released.lines().collect(), today.lines().collect());
    let mut problems = Vec::new();
    for (number, fact) in released.lines().enumerate() {
        if now.contains(fact) || corrections.remove(&format!("{file}: {fact}")) {
            continue;
        }
        problems.push(format!("  dev/released/{file}:{}: {fact}", number + 1));
        let new = today.lines().filter(|one| !before.contains(one));
        if let Some(alike) =
            new.filter(|one| shared(one, fact) * 3 > fact.len() * 2).max_by_key(|one| shared(one, fact))
        {
            problems.push(format!("    today: {alike}"));
        }
    }
    problems
}

/// The length of the common prefix.
fn shared(one: &str, other: &str) -> usize {
    one.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count()
}

/// Reads the facts in `corrected.txt`. Each is written as `FILE: FACT` and indented below its reason.
fn corrections(text: &str) -> Result<HashSet<String>> {
    let mut corrections = HashSet::new();
    let mut has_reason = false;
    for (number, line) in text.lines().enumerate() {
        if line.trim().is_empty() {
            has_reason = false;
        } else if !line.starts_with(' ') {
            has_reason = true;
        } else if has_reason {
            corrections.insert(line.trim().to_owned());
        } else {
            let problem = format!("dev/released/{CORRECTED}:{}: no reason above {}", number + 1, line.trim());
            return Err(Failure::new(problem));
        }
    }
    Ok(corrections)
}

#[cfg(test)]
mod tests {
    use super::{corrections, gone};

    const RELEASED: &str = "int quark_a(int)\nint quark_b(int)\nint quark_c(int)\n";

    #[test]
    fn additions_and_another_order_are_no_difference() {
        let today = "int quark_new(void)\nint quark_c(int)\nint quark_b(int)\nint quark_a(int)\n";
        assert!(gone("c.txt", RELEASED, today, &mut Default::default()).is_empty());
    }

    #[test]
    fn a_missing_fact_is_reported_with_its_line_and_the_closest_new_one() {
        let today = "int quark_a(int)\nint quark_b(long)\n";
        let problems = gone("c.txt", RELEASED, today, &mut Default::default());
        let expected = [
            "  dev/released/c.txt:2: int quark_b(int)",
            "    today: int quark_b(long)",
            "  dev/released/c.txt:3: int quark_c(int)",
        ];
        assert_eq!(problems, expected);
    }

    #[test]
    fn a_correction_allows_a_missing_fact_and_is_left_over_if_the_fact_exists() {
        let text = "It never worked.\n  c.txt: int quark_b(int)\n  cpp.txt: int quark_a(int)\n";
        let mut corrected = corrections(text).unwrap();
        assert!(gone("c.txt", RELEASED, "int quark_a(int)\nint quark_c(int)", &mut corrected).is_empty());
        assert!(corrected.into_iter().eq(["cpp.txt: int quark_a(int)".to_owned()]));
    }

    #[test]
    fn a_correction_needs_a_reason() {
        let problem = corrections("A reason.\n\n  c.txt: int quark_b(int)\n").unwrap_err().to_string();
        assert!(problem.contains("dev/released/corrected.txt:3: no reason"), "{problem}");
    }
}
