//! Runs commands with a temporary Redis, which `python-tests/redis_for_tests.py` provides.

use std::process::Command;

use crate::process::{self, Failure, Result};
use crate::python::Venv;

/// Creates a command that runs this program again with these arguments and a Redis, whose URL is in
/// `QUARK_TEST_REDIS`.
pub(crate) fn self_beside(venv: &Venv, arguments: &[&str]) -> Result<Command> {
    let this = std::env::current_exe()
        .map_err(|e| Failure::new(format!("cannot find the path of this program: {e}")))?;
    let mut command = process::command(venv.python());
    command.arg("python-tests/redis_for_tests.py").arg("--").arg(this).args(arguments);
    command.env("CARGO_MANIFEST_DIR", process::root().join("dev/xtask"));
    Ok(command)
}

/// Runs the command of [`self_beside`]. The inner process prints its own errors; the failure returned here sets
/// the exit status.
pub(crate) fn run_self_beside(venv: &Venv, arguments: &[&str]) -> Result<()> {
    let status = self_beside(venv, arguments)?.status().map_err(|e| Failure::new(format!("python: {e}")))?;
    if status.success() {
        Ok(())
    } else {
        Err(Failure::new(format!("`cargo xtask {}` failed, see above", arguments.join(" "))))
    }
}

/// Finds a redis-server program, for commands that start it themselves.
pub(crate) fn find_server(venv: &Venv) -> Result<String> {
    let mut python = process::command(venv.python());
    python.args(["-c", "from redis_for_tests import find_server; print(find_server())"]);
    let found = process::run_quietly(python.env("PYTHONPATH", process::root().join("python-tests")))?;
    Ok(String::from_utf8_lossy(&found.stdout).trim().to_owned())
}

/// Creates a command that runs a Redis as a process until its standard input is closed. It prints `ready URL`.
pub(crate) fn server(venv: &Venv) -> Command {
    const SERVE: &str = "import sys\nfrom redis_for_tests import running_redis\n\
                         with running_redis() as redis:\n print('ready', redis.url, flush=True)\n sys.stdin.read()";
    let mut python = process::command(venv.python());
    python.args(["-c", SERVE]).env("PYTHONPATH", process::root().join("python-tests"));
    python.env("QUARK_TEST_REDIS_KIND", "process");
    python
}
