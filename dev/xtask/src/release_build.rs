//! The source tree of the released commit, with its own build folder. Both are kept below `target/`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::files;
use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, cargo, root, step, target};
use crate::python::{Needs, Venv, features_of_the_tests, wheels};

pub(crate) struct Release {
    commit: String,
    pub(crate) tree: PathBuf,
    pub(crate) build: PathBuf,
}

impl Release {
    /// Unpacks the commit that `dev/released/commit.txt` names, once. Returns `None` if this clone lacks it.
    pub(crate) fn find() -> Result<Option<Self>> {
        Self::at(files::text(&root().join("dev/released/commit.txt"))?.trim())
    }

    fn at(commit: &str) -> Result<Option<Self>> {
        if process::run_quietly(process::command("git").args(["cat-file", "-e", commit])).is_err() {
            return Ok(None);
        }
        let folder = target().join("released").join(commit);
        let release =
            Self { commit: commit.to_owned(), tree: folder.join("tree"), build: folder.join("build") };
        if !release.tree.exists() {
            release.unpack()?;
        }
        Ok(Some(release))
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
            process::run(cargo(arguments).current_dir(&self.tree).env("CARGO_TARGET_DIR", &self.build))
        })
    }

    /// Builds the commit's wheel in the published profile, once, and returns an environment with it installed.
    pub(crate) fn install_wheel(&self) -> Result<Venv> {
        self.install("", Needs::Bench, |maturin| {
            maturin.args(["--locked", "--profile", "dist"]);
            Ok(())
        })
    }

    /// The same with a debug build. Where the commit allows it, that takes today's dependencies, which are compiled already.
    pub(crate) fn install_debug_wheel(&self) -> Result<Venv> {
        self.install("debug-", Needs::Tests, |maturin| {
            let versions = self.build.join("Cargo.lock");
            fs::copy(root().join("Cargo.lock"), &versions)
                .map_err(|e| Failure::new(format!("{}: {e}", versions.display())))?;
            maturin.args(["--profile", "dev", "--compression-method", "stored"]);
            maturin.args(["--features", &features_of_the_tests()]);
            maturin.env("CARGO_RESOLVER_LOCKFILE_PATH", versions).env("CARGO_BUILD_BUILD_DIR", target());
            // Cargo keeps apart what a wrapper has built. Otherwise it could take today's crates for those of the commit.
            maturin.env("RUSTC_WORKSPACE_WRAPPER", "env");
            Ok(())
        })
    }

    fn install(
        &self,
        prefix: &str,
        needs: Needs,
        configure: impl FnOnce(&mut Command) -> Result<()>,
    ) -> Result<Venv> {
        let venv = Venv::at(self.build.join(format!("{prefix}venv")), &Interpreter::find()?)?;
        venv.fill(needs)?;
        let folder = self.build.join(format!("{prefix}wheel"));
        if wheels(&folder).is_empty() {
            let mut maturin = process::command(venv.program("maturin"));
            maturin.current_dir(self.tree.join("quark-py")).env("CARGO_TARGET_DIR", &self.build);
            maturin.args(["build", "--compatibility", "linux"]);
            maturin.arg("--interpreter").arg(venv.python()).arg("--out").arg(&folder);
            configure(&mut maturin)?;
            step(&format!("Python wheel at {}", &self.commit[..7]), || process::run(&mut maturin))?;
        }
        wheels(&folder).iter().try_for_each(|wheel| venv.install_built(wheel))?;
        Ok(venv)
    }
}

#[cfg(test)]
mod tests {
    use super::Release;

    #[test]
    fn a_clone_without_the_commit_has_no_release() {
        assert!(Release::at(&"1".repeat(40)).unwrap().is_none());
    }
}
