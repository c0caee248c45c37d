//! Manages the project's Python environment in the build folder, and the wheel in it.
//!
//! Nothing is installed twice: the environment stores the text of each installed requirements file and the
//! fingerprint of the installed wheel.

use std::ffi::OsString;
use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, step};
use crate::{builder_paths, files};

/// The packages that an environment must contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Only pip.
    Nothing,
    /// The tools that build the wheel.
    Build,
    /// Only pytest and its plugins.
    Pytest,
    /// The test dependencies.
    Tests,
    /// The test dependencies, and the libraries that Quark is compared with.
    Bench,
    /// The test dependencies, and the type checkers.
    Types,
    /// The linter and formatter of Python files.
    Ruff,
    /// The tools that build and audit a portable wheel.
    Dist,
    /// The tool that builds the reference of the Python package.
    Reference,
    /// That tool, with what it needs for the site of the manual.
    Site,
}

/// The build profile of the wheel.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    Debug,
    Release,
    /// For other machines: linked with an old glibc.
    Portable(Lto),
}

impl Profile {
    /// The folder of its wheel, unless that is built for `dist`.
    pub(crate) fn wheel_folder(self) -> PathBuf {
        process::target().join("wheels").join(self.name())
    }

    /// The name of cargo's profile.
    fn name(self) -> &'static str {
        match self {
            Self::Debug => "dev",
            Self::Release => "release",
            Self::Portable(lto) => lto.profile(),
        }
    }
}

/// Whether the files of `dist` get link-time optimization. Published ones do, which takes most of the time to build them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lto {
    Fat,
    Off,
}

impl Lto {
    /// The name of cargo's profile, and of its folder.
    pub(crate) fn profile(self) -> &'static str {
        match self {
            Self::Fat => "dist",
            Self::Off => "from-source",
        }
    }
}

/// Features with which the Python module reuses the dependencies compiled for the tests.
pub(crate) fn features_of_the_tests() -> String {
    format!("extension-module,{}", process::tokio_of_the_tests())
}

/// A virtual environment.
pub(crate) struct Venv {
    folder: PathBuf,
}

impl Venv {
    /// Returns the project's environment, creating it and installing packages if necessary. Only one process does this
    /// at a time.
    pub(crate) fn ready(needs: Needs) -> Result<Self> {
        let _locked = locked("xtask-venv")?;
        let venv = Self::at(process::target().join("xtask-venv"), &Interpreter::find()?)?;
        venv.fill(needs)?;
        Ok(venv)
    }

    /// Returns the environment that builds the published artifacts. It is a separate one, so that they can be built
    /// beside other work.
    pub(crate) fn of_publication() -> Result<Self> {
        let venv = Self::at(process::target().join("dist-venv"), &Interpreter::find()?)?;
        venv.fill(Needs::Dist)?;
        Ok(venv)
    }

    /// Returns the environment in `folder` for this interpreter. Creates it if necessary.
    pub(crate) fn at(folder: PathBuf, base: &Interpreter) -> Result<Self> {
        let venv = Self { folder };
        venv.create(base)?;
        Ok(venv)
    }

    /// Creates an empty environment.
    pub(crate) fn fresh(folder: PathBuf) -> Result<Self> {
        let _ = fs::remove_dir_all(&folder);
        Self::at(folder, &Interpreter::find()?)
    }

    /// Installs the required packages unless they are installed already.
    pub(crate) fn fill(&self, needs: Needs) -> Result<()> {
        const BUILD: &str = "requirements-build.txt";
        const PYTEST: &str = "requirements-pytest.txt";
        const TESTS: &str = "requirements.txt";
        match needs {
            Needs::Nothing => Ok(()),
            Needs::Build => self.install(&[BUILD]),
            Needs::Pytest => self.install(&[PYTEST]),
            Needs::Tests => self.install(&[TESTS, PYTEST, BUILD]),
            Needs::Bench => self.install(&["requirements-bench.txt", TESTS, PYTEST, BUILD]),
            Needs::Types => self.install(&["requirements-types.txt", TESTS, PYTEST, BUILD]),
            Needs::Ruff => self.install(&["requirements-ruff.txt"]),
            Needs::Dist => self.install(&["requirements-dist.txt", BUILD]),
            Needs::Reference => self.install(&["requirements-reference.txt"]),
            Needs::Site => self.install(&["requirements-site.txt", "requirements-reference.txt"]),
        }
    }

    /// The environment's interpreter.
    pub(crate) fn python(&self) -> PathBuf {
        self.program("python")
    }

    /// The path of a program installed in the environment.
    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.folder.join("bin").join(name)
    }

    /// Builds the wheel and installs it if it has changed.
    pub(crate) fn install_wheel(&self, profile: Profile) -> Result<()> {
        self.install_built(&self.wheel(profile)?)
    }

    /// Builds the wheel for this machine and returns its path.
    pub(crate) fn wheel(&self, profile: Profile) -> Result<PathBuf> {
        step("Python wheel", || self.build_wheel(profile, &profile.wheel_folder()))
    }

    /// Installs a wheel with its dependencies, if it differs from the installed one.
    pub(crate) fn install_built(&self, wheel: &Path) -> Result<()> {
        let content = fs::read(wheel).map_err(|e| Failure::new(format!("{}: {e}", wheel.display())))?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&content);
        let fingerprint = format!("{:016x}", hasher.finish());
        self.once("wheel", &fingerprint, || {
            let pip = ["install", "--quiet", "--force-reinstall", "--no-deps"];
            process::run(self.pip().args(pip).arg(wheel))?;
            // A forced installation would replace the versions of the dependencies that the tests have chosen.
            process::run(self.pip().args(["install", "--quiet"]).arg(wheel).stdout(Stdio::null()))
        })
    }

    /// Builds the wheel into `folder`, replaces all wheels there, and returns its path.
    pub(crate) fn build_wheel(&self, profile: Profile, folder: &Path) -> Result<PathBuf> {
        // maturin temporarily moves the library within the folder of its build profile.
        let _locked = locked(&format!("wheel-{}", profile.name()))?;
        // Otherwise a wheel of another version could be mistaken for the new one.
        for old in wheels(folder) {
            fs::remove_file(&old).map_err(|e| Failure::new(format!("{}: {e}", old.display())))?;
        }
        let mut maturin = process::command(self.program("maturin"));
        maturin.args([
            "build",
            "--manifest-path",
            "quark-py/Cargo.toml",
            "--locked",
            "--profile",
            profile.name(),
        ]);
        maturin.arg("--interpreter").arg(self.python()).arg("--out").arg(folder);
        match profile {
            // A wheel for this machine needs no audit.
            Profile::Debug => {
                maturin.args(["--compression-method", "stored"]);
                maturin.args(["--compatibility", "linux", "--features", &features_of_the_tests()])
            }
            Profile::Release => &mut maturin,
            Profile::Portable(_) => self.portable(&mut maturin)?,
        };
        // maturin uses the activated environment, which may not be this one.
        maturin.env("VIRTUAL_ENV", &self.folder).env_remove("CONDA_PREFIX");
        process::run(&mut maturin)?;
        wheels(folder)
            .pop()
            .ok_or_else(|| Failure::new(format!("maturin left no wheel in {}", folder.display())))
    }

    /// Configures maturin for a wheel that also runs on older machines and other distributions.
    fn portable<'a>(&self, maturin: &'a mut Command) -> Result<&'a mut Command> {
        maturin.args(["--compression-level", "9", "--compatibility", "manylinux2014"]);
        // Flags after `--` apply only to the library, not to its dependencies.
        maturin.arg("--").arg(format!("-Clinker={}", self.zig()?.display()));
        maturin.arg(format!("-Clink-arg={}", unwinder()?));
        self.for_publication(maturin)
    }

    /// Sets the variables of a build for other machines. The wheel and the library for C have the same ones, and so share
    /// their compiled dependencies.
    pub(crate) fn for_publication<'a>(&self, build: &'a mut Command) -> Result<&'a mut Command> {
        build.env("CC", self.zig()?).env("PATH", self.path()?);
        Ok(build.env_remove("RUSTFLAGS").env("CARGO_ENCODED_RUSTFLAGS", portable_flags()?))
    }

    /// Writes a C compiler and linker for glibc 2.17, and returns its path. maturin finds zig through the PATH.
    fn zig(&self) -> Result<PathBuf> {
        let script = process::target().join("zig-cc");
        let target = format!("{}-linux-gnu.2.17", std::env::consts::ARCH);
        let flags = builder_paths::c_flags()?;
        // Unlike other compilers, zig adds debug information and sanitizers by default.
        let text = format!("maturin zig cc -- -g0 -fno-sanitize=all -target {target} {flags} \"$@\"");
        self.once("zig-cc", &text, || files::write_script(&script, &text))?;
        Ok(script)
    }

    /// The PATH, with the environment's programs first.
    pub(crate) fn path(&self) -> Result<OsString> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::join_paths(std::iter::once(self.folder.join("bin")).chain(std::env::split_paths(&path)))
            .map_err(|e| Failure::new(e.to_string()))
    }

    fn create(&self, base: &Interpreter) -> Result<()> {
        let stamp = format!("{} {}", base.version, base.program);
        if self.read_stamp("python") == stamp && self.python().exists() {
            return Ok(());
        }
        step(&format!("Python environment with {} ({})", base.version, base.program), || {
            let _ = fs::remove_dir_all(&self.folder);
            match uv(&["venv", "--seed", "--no-project", "--python", &base.program]) {
                Some(mut uv) => process::run_quietly(uv.arg(&self.folder))?,
                None => process::run_quietly(
                    process::command(&base.program).args(["-m", "venv"]).arg(&self.folder),
                )?,
            };
            self.write_stamp("python", &stamp)
        })
    }

    /// Installs the packages of the first file, which includes the others. All are listed so that a change to any file
    /// is noticed.
    fn install(&self, files: &[&str]) -> Result<()> {
        let folder = process::root().join("python-tests");
        let mut content = String::new();
        for file in files {
            let path = folder.join(file);
            content +=
                &fs::read_to_string(&path).map_err(|e| Failure::new(format!("{}: {e}", path.display())))?;
        }
        self.once(files[0], &content, || {
            step(&format!("Python packages of {}", files[0]), || {
                let mut pip = uv(&["pip"]).unwrap_or_else(|| self.pip());
                // Most modules of the packages are never imported.
                pip.args(["install", "--quiet", "--no-compile", "--requirement"]).arg(folder.join(files[0]));
                process::run_quietly(pip.env("VIRTUAL_ENV", &self.folder))
                    .map(drop)
                    .map_err(|failure| failure.hint("the first installation needs access to a package index"))
            })
        })
    }

    /// Creates a pip command for this environment.
    pub(crate) fn pip(&self) -> Command {
        let mut pip = process::command(self.python());
        pip.args(["-m", "pip", "--disable-pip-version-check"]);
        pip
    }

    /// Runs `work` unless it has succeeded with the same `text` before.
    fn once(&self, name: &str, text: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        if self.read_stamp(name) == text {
            return Ok(());
        }
        work()?;
        self.write_stamp(name, text)
    }

    fn stamp(&self, name: &str) -> PathBuf {
        self.folder.join(format!(".xtask-{name}"))
    }

    fn read_stamp(&self, name: &str) -> String {
        fs::read_to_string(self.stamp(name)).unwrap_or_default()
    }

    fn write_stamp(&self, name: &str, text: &str) -> Result<()> {
        fs::write(self.stamp(name), text)
            .map_err(|e| Failure::new(format!("{}: {e}", self.stamp(name).display())))
    }
}

/// Creates a command of uv, if that is installed. It sets up an environment several times as fast as pip.
fn uv(arguments: &[&str]) -> Option<Command> {
    process::run_quietly(process::command("uv").arg("--version")).ok()?;
    let mut uv = process::command("uv");
    // These variables would make it install into another Python.
    uv.args(arguments).env_remove("UV_PYTHON").env_remove("UV_SYSTEM_PYTHON");
    Some(uv)
}

/// Locks a resource that several commands use, until the returned file is dropped.
fn locked(what: &str) -> Result<fs::File> {
    let path = process::target().join(format!("{what}.lock"));
    let file = fs::create_dir_all(process::target()).and_then(|()| fs::File::create(&path));
    let locked = file.and_then(|file| file.lock().map(|()| file));
    locked.map_err(|e| Failure::new(format!("{}: {e}", path.display())))
}

/// Compiler flags for published artifacts, in the format of `CARGO_ENCODED_RUSTFLAGS`.
fn portable_flags() -> Result<String> {
    // `dist` compares the libraries that rustc names with those in the files for pkg-config and CMake.
    Ok(builder_paths::rust_flags()?.join("\u{1f}") + "\u{1f}--print=native-static-libs")
}

/// The path of the system's unwinder. CPython before 3.14 ends threads with `pthread_exit`, which unwinds
/// their stacks with this library. zig would link its own unwinder into the wheel's library, and Rust frames can
/// only be unwound by the unwinder that they are linked with.
fn unwinder() -> Result<String> {
    let output = process::run_quietly(process::command("cc").arg("-print-file-name=libgcc_s.so.1"))?;
    let path = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if Path::new(&path).is_absolute() {
        return Ok(path);
    }
    Err(Failure::new("cc has no libgcc_s.so.1"))
}

/// The wheels in a folder.
pub(crate) fn wheels(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.filter(|path| path.extension().is_some_and(|extension| extension == "whl")).collect()
}
