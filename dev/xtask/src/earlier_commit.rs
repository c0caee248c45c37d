//! The source tree of an earlier commit, with its own build folder. Both are kept below `target/`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, cargo, root, step, target};
use crate::python::{Needs, Venv, features_of_the_tests, wheels};

pub(crate) struct Earlier {
    /// The full hash.
    pub(crate) commit: String,
    pub(crate) tree: PathBuf,
    pub(crate) build: PathBuf,
}

impl Earlier {
    pub(crate) fn of(commit: &str) -> Result<Self> {
        let name = format!("{commit}^{{commit}}");
        let found = process::run_quietly(process::command("git").args(["rev-parse", "--verify", &name]));
        let found = found.map_err(|_| {
            Failure::new(format!("{commit} is not a commit of this clone"))
                .hint("in a shallow clone, `git fetch --unshallow` brings the history")
        })?;
        let commit = String::from_utf8_lossy(&found.stdout).trim().to_owned();
        let folder = target().join("earlier").join(&commit);
        let earlier = Self { commit, tree: folder.join("tree"), build: folder.join("build") };
        if !earlier.tree.exists() {
            earlier.unpack()?;
        }
        Ok(earlier)
    }

    /// Unpacks the commit without a git worktree, which would stay registered after `target/` is deleted.
    fn unpack(&self) -> Result<()> {
        let unfinished = self.tree.with_extension("unfinished");
        let archive = self.tree.with_extension("tar");
        let _ = fs::remove_dir_all(&unfinished);
        let failed = |error: std::io::Error| Failure::new(format!("{}: {error}", self.tree.display()));
        fs::create_dir_all(&unfinished).map_err(failed)?;
        process::run(process::command("git").args(["archive", "--output"]).arg(&archive).arg(&self.commit))?;
        process::run(process::command("tar").arg("-xf").arg(&archive).arg("-C").arg(&unfinished))?;
        let _ = fs::remove_file(&archive);
        fs::rename(&unfinished, &self.tree).map_err(failed)
    }

    /// Runs cargo in the commit's tree, with its own build folder.
    pub(crate) fn cargo(&self, arguments: &[&str]) -> Result<()> {
        let short = &self.commit[..7];
        step(&format!("cargo {} at {short}", arguments.join(" ")), || {
            process::run(&mut self.command(arguments))
        })
    }

    /// Builds the commit's wheel in the published profile, once, and returns an environment with it installed.
    pub(crate) fn install_wheel(&self) -> Result<Venv> {
        self.install("", Needs::Bench, &["--profile", "dist"])
    }

    /// The same with a debug build, which takes a fraction of the time.
    pub(crate) fn install_debug_wheel(&self) -> Result<Venv> {
        let features = features_of_the_tests();
        let options = ["--profile", "dev", "--compression-method", "stored", "--features", &features];
        self.install("debug-", Needs::Tests, &options)
    }

    fn install(&self, prefix: &str, needs: Needs, options: &[&str]) -> Result<Venv> {
        let venv = Venv::at(self.build.join(format!("{prefix}venv")), &Interpreter::find()?)?;
        venv.fill(needs)?;
        let folder = self.build.join(format!("{prefix}wheel"));
        if wheels(&folder).is_empty() {
            let mut maturin = process::command(venv.program("maturin"));
            maturin.current_dir(self.tree.join("quark-py")).env("CARGO_TARGET_DIR", &self.build);
            maturin.args(["build", "--locked", "--compatibility", "linux"]).args(options);
            maturin.arg("--interpreter").arg(venv.python()).arg("--out").arg(&folder);
            step(&format!("Python wheel at {}", &self.commit[..7]), || process::run(&mut maturin))?;
        }
        wheels(&folder).iter().try_for_each(|wheel| venv.install_built(wheel))?;
        Ok(venv)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = cargo(arguments);
        command.current_dir(&self.tree).env("CARGO_TARGET_DIR", &self.build);
        command
    }
}

/// Returns the released commit, whose interfaces are kept in `dev/released/`.
pub(crate) fn release() -> Result<String> {
    let path = root().join("dev/released/commit.txt");
    let text = fs::read_to_string(&path).map_err(|e| Failure::new(format!("{}: {e}", path.display())))?;
    Ok(text.trim().to_owned())
}
