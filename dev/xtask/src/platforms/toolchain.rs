//! Provides a Rust compiler with the standard library of another target.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::conda;
use crate::process::{self, Result, target};

/// The version that Quark requires.
const VERSION: &str = env!("CARGO_PKG_RUST_VERSION");

pub(super) struct Toolchain {
    /// The folder of the libraries of the machine's own compiler, if that is used.
    libraries: Option<PathBuf>,
    /// The folder of a downloaded compiler; `None` for the machine's own.
    downloaded: Option<PathBuf>,
}

impl Toolchain {
    /// Takes the machine's compiler if it has the target or rustup can add it, and otherwise one from conda-forge.
    pub(super) fn for_target(triple: &str) -> Result<Self> {
        let mut rustc = process::command("rustc");
        let library =
            process::run_quietly(rustc.args(["--print", "target-libdir", "--target", triple]))?.stdout;
        let has_target = || Path::new(String::from_utf8_lossy(&library).trim()).is_dir();
        let add = || process::run_quietly(process::command("rustup").args(["target", "add", triple]));
        if has_target() || (add().is_ok() && has_target()) {
            let root = process::run_quietly(process::command("rustc").args(["--print", "sysroot"]))?.stdout;
            let libraries = Path::new(String::from_utf8_lossy(&root).trim()).join("lib");
            return Ok(Self { libraries: Some(libraries), downloaded: None });
        }
        let folder = target().join(format!("rust-for-{triple}"));
        conda::install(&folder, &[&format!("rust={VERSION}"), &format!("rust-std-{triple}={VERSION}")])
            .map_err(|failure| {
                failure.hint(format!("install micromamba, or run `rustup target add {triple}`"))
            })?;
        Ok(Self { libraries: None, downloaded: Some(folder) })
    }

    /// Makes a command of cargo or maturin use this compiler.
    pub(super) fn command(&self, mut build: Command) -> Command {
        build.envs(self.downloaded.iter().map(|folder| ("RUSTC", folder.join("bin/rustc"))));
        // rustc strips libraries for macOS with its `rust-objcopy`, which does not find LLVM in a minimal toolchain.
        build.envs(self.libraries.iter().map(|folder| ("LD_LIBRARY_PATH", folder)));
        build
    }
}
