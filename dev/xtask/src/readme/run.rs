//! Runs one example with a time limit and compares its output.

use std::env::consts::DLL_SUFFIX;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::extract::{Example, Language};
use crate::process::{self, Failure, Result, cargo, target};
use crate::python::Venv;

/// The Redis URL in the examples, which is replaced by the URL of the test Redis.
const LOCAL_REDIS: &str = "redis://localhost";
/// The same for PostgreSQL.
const LOCAL_POSTGRES: &str = "postgresql:///shop";
/// The build of the library in the examples. It gets the features of the tests, or cargo would compile most crates again.
const BUILD: &str = "cargo build -p quark-ffi";

/// Runs the worker `$1` for as long as the Python program `$2` takes, and fails if either does.
const SERVING: &str = r#"rm -f "$1".db*; export QUARK_STORAGE="sqlite:$1.db"
"$1" >&2 & python -c "$2"; started=$?
kill $! && wait $! && exit $started"#;

/// The crates that Rust examples may use.
const CRATES: [&str; 4] = ["quark_actors", "quark_core", "serde", "tokio"];

/// Builds the library for C, and returns the arguments with which rustc finds the [`CRATES`] of that build. A package
/// of examples would compile Quark again.
fn build_libraries() -> Result<Vec<String>> {
    let mut build = cargo(&["build", "--locked", "--package", "quark-ffi"]);
    build.args(["--message-format=json-render-diagnostics", "--features", &process::tokio_of_the_tests()]);
    let output = process::step("the libraries of the examples", || process::run_quietly(&mut build))?;
    let messages = String::from_utf8_lossy(&output.stdout);
    // Each crate has a folder of its own.
    let libraries = messages.split('"').filter(|text| text.ends_with(".rlib") || text.ends_with(DLL_SUFFIX));
    let folders = libraries.filter_map(|file| Path::new(file).parent());
    let mut arguments: Vec<_> = folders.map(|folder| format!("-Ldependency={}", folder.display())).collect();
    for name in CRATES {
        let stem = format!("/lib{name}-");
        let file = messages.split('"').find(|text| text.contains(&stem) && text.ends_with(".rlib"));
        let file = file.ok_or_else(|| Failure::new(format!("cargo has not built {name}")))?;
        arguments.push(format!("--extern={name}={file}"));
    }
    Ok(arguments)
}

pub(crate) struct Runner<'a> {
    venv: &'a Venv,
    folder: PathBuf,
    redis: String,
    postgres: String,
    path: OsString,
    /// The result of [`build_libraries`].
    crates: Vec<String>,
}

impl<'a> Runner<'a> {
    /// Creates a runner. Examples find the Python of `venv` as `python` on the PATH.
    pub(crate) fn new(venv: &'a Venv, redis: String, postgres: String) -> Result<Self> {
        let folder = target().join("readme");
        // Console examples must not see files from an earlier run.
        let _ = fs::remove_dir_all(folder.join("console"));
        fs::create_dir_all(folder.join("console")).map_err(|e| at(&folder, &e))?;
        Ok(Self { venv, folder, redis, postgres, path: venv.path()?, crates: build_libraries()? })
    }

    /// Builds and runs an example.
    pub(crate) fn run(&self, page: &str, example: &Example) -> Result<()> {
        let code = example.code.replace(LOCAL_REDIS, &self.redis).replace(LOCAL_POSTGRES, &self.postgres);
        let code = code.replace(BUILD, &format!("{BUILD} --features {}", process::tokio_of_the_tests()));
        let mut program = match example.language {
            Language::Python => {
                let mut python = process::command(self.venv.python());
                python
                    .env("PATH", &self.path)
                    .arg("-W")
                    .arg("error")
                    .arg(self.write(&format!("{}.py", example.name), &code)?);
                python
            }
            Language::Pytest => {
                let mut pytest = process::command(self.venv.python());
                // The settings of the tests also turn warnings into errors.
                pytest.args(["-m", "pytest", "-q", "-c", "python-tests/pyproject.toml"]);
                pytest.arg(self.write(&format!("test_{}.py", example.name), &code)?);
                pytest
            }
            Language::Shell => self.shell(&self.write(&format!("{}.sh", example.name), &code)?),
            Language::File => {
                return self.write(&format!("console/{}.py", example.name), &code).map(drop);
            }
            Language::Console => {
                let mut shell = process::command("sh");
                // A program may be killed on purpose, so the exit codes do not matter.
                shell.arg("-c").arg(format!("{code}true")).current_dir(self.folder.join("console"));
                shell.env("PATH", &self.path);
                shell
            }
            Language::C => {
                self.compiled("CC", "cc", "-std=c11", &self.write(&format!("{}.c", example.name), &code)?)?
            }
            Language::Cpp => self.compiled(
                "CXX",
                "c++",
                "-std=c++17",
                &self.write(&format!("{}.cpp", example.name), &code)?,
            )?,
            Language::Rust => self.rust(&example.name, &code)?,
        };
        if let Some(task) = &example.serves {
            program = self.serving(&program, task, example.timeout);
        }
        let where_from = format!("{page}, line {} ({})", example.line, example.name);
        let printed = output_within(&mut program, Duration::from_secs(example.timeout), &where_from)?;
        match &example.output {
            Some(expected) if !matches(expected, &printed) => {
                Err(Failure::new(format!("{where_from} printed\n{printed}instead of\n{expected}")))
            }
            _ => Ok(()),
        }
    }

    fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(&self.folder)).map_err(|e| at(&path, &e))?;
        fs::write(&path, text).map_err(|e| at(&path, &e))?;
        Ok(path)
    }

    /// Creates a command that runs a script in the root of the repository, as a reader would.
    fn shell(&self, script: &Path) -> Command {
        let mut shell = process::command("sh");
        shell.arg("-eu").arg(script).env("PATH", &self.path);
        shell
    }

    /// Creates a command that starts a task beside its worker, and prints the result.
    fn serving(&self, worker: &Command, task: &str, timeout: u64) -> Command {
        // The client gives up first, so that the worker is still stopped.
        let client = format!(
            "import quark\n@quark.external_task\ndef {task}(name: str) -> str: ...\nprint({task}.start('Ann').result({}))",
            timeout.div_ceil(2)
        );
        let mut shell = process::command("sh");
        shell.args(["-c", SERVING, "sh"]).arg(worker.get_program()).arg(client).env("PATH", &self.path);
        shell
    }

    fn compiled(&self, variable: &str, compiler: &str, standard: &str, source: &Path) -> Result<Command> {
        let program = source.with_extension("program");
        let library = target().join("debug");
        let mut command = process::command(std::env::var_os(variable).unwrap_or_else(|| compiler.into()));
        command
            .args([standard, "-Wall", "-Wextra", "-Werror", "-Iinclude"])
            .arg(source)
            .arg("-o")
            .arg(&program);
        command.arg("-L").arg(&library).args(["-lquark", "-pthread"]);
        command.arg(format!("-Wl,-rpath,{}", library.display()));
        process::run(&mut command)?;
        Ok(process::command(program))
    }

    fn rust(&self, name: &str, code: &str) -> Result<Command> {
        let source = self.write(&format!("{name}.rs"), code)?;
        let program = source.with_extension("program");
        let mut rustc = process::command("rustc");
        process::run(rustc.arg("--edition=2024").args(&self.crates).arg(&source).arg("-o").arg(&program))?;
        Ok(process::command(program))
    }
}

/// Runs a program and returns its output. Fails if it exceeds the limit or does not succeed.
fn output_within(program: &mut Command, limit: Duration, name: &str) -> Result<String> {
    // The output goes to files, because it is read only after the program has ended. A pipe could fill up.
    let mut printed = temporary()?;
    let mut complained = temporary()?;
    program.stdin(Stdio::null()).stdout(copy(&printed)?).stderr(copy(&complained)?);
    let mut child = program.spawn().map_err(|e| Failure::new(format!("{name}: {e}")))?;
    let end = Instant::now() + limit;
    let outcome = loop {
        match child.try_wait().map_err(|e| Failure::new(format!("{name}: {e}")))? {
            Some(status) if status.success() => return text(&mut printed),
            Some(status) => break format!("ended with {status}"),
            None if Instant::now() >= end => {
                let _ = child.kill();
                let _ = child.wait();
                break format!("had not ended after {} s", limit.as_secs());
            }
            None => std::thread::sleep(Duration::from_millis(10)),
        }
    };
    Err(Failure::new(format!(
        "{name} {outcome}\n{}{}",
        text(&mut printed)?,
        text(&mut complained)?.trim_end()
    )))
}

fn temporary() -> Result<File> {
    use std::sync::atomic::{AtomicU32, Ordering};
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let name = format!("xtask-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
    let path = std::env::temp_dir().join(name);
    let file =
        File::options().create_new(true).read(true).write(true).open(&path).map_err(|e| at(&path, &e))?;
    // An unlinked file stays usable until it is closed.
    fs::remove_file(&path).map_err(|e| at(&path, &e))?;
    Ok(file)
}

fn copy(file: &File) -> Result<File> {
    file.try_clone().map_err(|e| Failure::new(e.to_string()))
}

fn text(file: &mut File) -> Result<String> {
    let mut bytes = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut bytes)).map_err(|e| Failure::new(e.to_string()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn at(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}

/// Returns `true` if `printed` is the expected text, in which three dots match any text. White space at line
/// ends is ignored.
fn matches(expected: &str, printed: &str) -> bool {
    let trimmed = |text: &str| {
        let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
        lines.join("\n").trim_end().to_owned()
    };
    let (expected, printed) = (trimmed(expected), trimmed(printed));
    let parts: Vec<&str> = expected.split("...").collect();
    let [first, middle @ .., last] = &parts[..] else { return expected == printed };
    let Some(mut rest) = printed.strip_prefix(first) else { return false };
    for part in middle {
        let Some(found) = rest.find(part) else { return false };
        rest = &rest[found + part.len()..];
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_in_the_expected_output_stand_for_anything() {
        assert!(matches("a\nb\n", "a  \nb"));
        assert!(!matches("a\nb\n", "a\nb\nc\n"));
        assert!(matches("at 127.0.0.1:... ready\n", "at 127.0.0.1:4711 ready\n"));
        assert!(matches("first\n...\nlast\n", "first\n1\n2\nlast\n"));
        assert!(!matches("first...last", "first"));
        assert!(!matches("aa...aa", "aaa"));
    }

    #[test]
    fn a_program_must_end_in_time_and_succeed() {
        let run = |script: &str, limit: u64| {
            output_within(Command::new("sh").args(["-c", script]), Duration::from_millis(limit), "it")
        };
        assert_eq!(run("echo hello", 10_000).unwrap(), "hello\n");
        let failure = run("echo out; echo err >&2; exit 3", 10_000).unwrap_err().to_string();
        assert!(failure.contains("exit status: 3\nout\nerr"), "{failure}");
        assert!(run("exec sleep 60", 50).unwrap_err().to_string().contains("had not ended"));
    }
}
