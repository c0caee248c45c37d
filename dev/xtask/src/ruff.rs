//! Lints Python files with ruff and checks their format. `ruff.toml` has the rules, and `dev/ruff-exempt.toml` lists the older files that are exempt.

use crate::files;
use crate::process::{self, Failure, Result, root, step};
use crate::python::{Needs, Venv};

/// The last commit before this check. Only its files may be exempt.
const BEFORE_RUFF: &str = "87e925f3";

const EXEMPT: &str = "dev/ruff-exempt.toml";

pub(crate) fn check() -> Result<()> {
    let program = Venv::ready(Needs::Ruff)?.program("ruff");
    let ruff =
        |arguments: &[&str]| process::run(process::command(&program).args(arguments).arg("--no-cache"));
    step("ruff", || {
        check_exemptions()?;
        let (linted, formatted) = (ruff(&["check"]), ruff(&["format", "--diff"]));
        let hint = format!("`{0} check --fix` and `{0} format` mend most of it", process::relative(&program));
        linted.and(formatted).map_err(|failure| failure.hint(hint))
    })
}

fn check_exemptions() -> Result<()> {
    let settings = files::text(&root().join(EXEMPT))?;
    // A shallow clone lacks the commit. There, only the files that are gone are noticed.
    let listed =
        process::run_quietly(process::command("git").args(["ls-tree", "-r", "--name-only", BEFORE_RUFF]));
    let older = listed.ok().map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    let is_older = |file: &str| older.as_ref().is_none_or(|older| older.lines().any(|one| one == file));
    let wrong: Vec<&str> =
        exempt(&settings).filter(|file| !root().join(file).is_file() || !is_older(file)).collect();
    if wrong.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!("{EXEMPT} exempts files that are gone or new: {}", wrong.join(", ")))
        .hint("remove them from its list"))
}

/// The entries of `extend-exclude`, as paths from the root of the repository.
fn exempt(settings: &str) -> impl Iterator<Item = &str> {
    let list = settings.lines().skip_while(|line| !line.starts_with("extend-exclude"));
    list.filter_map(|line| line.split('"').nth(1)).map(|entry| entry.trim_start_matches("../"))
}

#[cfg(test)]
mod tests {
    use super::exempt;

    #[test]
    fn each_exclusion_is_an_exemption() {
        let settings =
            "include = [\"*.py\"]\nextend-exclude = [\n  # Old.\n  \"../a/b.py\",\n  \"../c/*\",\n]\n";
        assert_eq!(exempt(settings).collect::<Vec<_>>(), ["a/b.py", "c/*"]);
    }
}
