//! Runs other programs: commands in the root of the repository, steps with a heading and their duration, and
//! failures that name the command.

use std::ffi::OsStr;
use std::fmt;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Instant;

use crate::json_headers;

pub(crate) type Result<T> = std::result::Result<T, Failure>;

/// Selects the packages of the tests. The wheel is tested from Python, the generators by `gen`.
pub(crate) const WORKSPACE: [&str; 6] =
    ["--locked", "--workspace", "--exclude", "quark-py", "--exclude", "xtask-gen"];

/// The features of tokio that the tests enable in addition to the library's. With them, a debug build of a few packages
/// shares its compiled dependencies with the tests.
pub(crate) fn tokio_of_the_tests() -> String {
    "tokio/process,tokio/signal,tokio/test-util".to_owned()
}

/// An error message, with an optional hint on how to fix the problem.
#[derive(Debug)]
pub(crate) struct Failure {
    message: String,
    hint: Option<String>,
}

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), hint: None }
    }

    /// Puts the location of the problem before the message.
    pub(crate) fn within(mut self, place: &str) -> Self {
        self.message = format!("{place}, {}", self.message);
        self
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", self.message)?;
        self.hint.as_ref().map_or(Ok(()), |hint| write!(f, "\n  hint: {hint}"))
    }
}

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&here).ancestors().nth(2).expect("xtask is in dev/").to_path_buf()
}

/// Returns a path relative to the root of the repository, for messages.
pub(crate) fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

/// The build folder of cargo.
pub(crate) fn target() -> PathBuf {
    // Cargo resolves a relative path from its working directory, which is the root in all calls made here.
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |folder| root().join(folder))
}

/// Runs a step under a heading and prints its duration, and the processor time of its programs.
pub(crate) fn step<T>(heading: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("== {heading}");
    let (start, before) = (Instant::now(), processor_time());
    let result = work();
    let outcome = if result.is_ok() { "done" } else { "FAILED" };
    let (took, busy) = (start.elapsed().as_secs_f64(), processor_time() - before);
    println!("   {outcome} in {took:.1} s, {busy:.1} s of processor time");
    result
}

/// The seconds of processor time of all children that have ended.
fn processor_time() -> f64 {
    // SAFETY: zeros are a valid `rusage`, and the pointer is valid during the call.
    seconds(&unsafe {
        let mut usage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &mut usage);
        usage
    })
}

/// The sum of user time and system time.
pub(crate) fn seconds(usage: &libc::rusage) -> f64 {
    [usage.ru_utime, usage.ru_stime].iter().map(|time| time.tv_sec as f64 + time.tv_usec as f64 / 1e6).sum()
}

/// Creates a command that runs in the root of the repository.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    // `cargo run` sets variables that describe xtask. Nested calls of cargo would rebuild packages that read
    // them, and programs would load different libraries than when they are started by hand.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") || text == "CARGO_BIN_NAME" {
            command.env_remove(name);
        }
    }
    // Hundreds of interpreters start, and each would compile the same modules again.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    command.envs(json_headers::search_path().map(|path| (json_headers::VARIABLE, path)));
    if let Some(paths) = std::env::var_os("LD_LIBRARY_PATH") {
        let target = target();
        let of_cargo = |path: &PathBuf| {
            path.starts_with(&target) || path.iter().any(|part| part == "rustlib" || part == "toolchains")
        };
        let kept: Vec<PathBuf> = std::env::split_paths(&paths).filter(|path| !of_cargo(path)).collect();
        match std::env::join_paths(kept) {
            Ok(kept) if !kept.is_empty() => command.env("LD_LIBRARY_PATH", kept),
            _ => command.env_remove("LD_LIBRARY_PATH"),
        };
    }
    command
}

/// Creates a command for the cargo that started this program.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut cargo = command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(arguments);
    cargo
}

/// Compiles a C program and links it with the C library in `binaries`.
pub(crate) fn compile_c(source: &str, program: &Path, binaries: &Path) -> Result<()> {
    let mut cc = command(std::env::var_os("CC").unwrap_or_else(|| "cc".into()));
    cc.args(["-std=c11", "-O1", "-Wall", "-Wextra", "-Iinclude", source, "-o"]).arg(program);
    cc.arg("-L").arg(binaries).args(["-lquark", "-pthread"]);
    cc.arg(format!("-Wl,-rpath,{}", binaries.display()));
    run(&mut cc)
}

/// Runs a command. Any exit status other than success is a failure that names the command.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|e| not_started(command, &e))?;
    if status.success() {
        Ok(())
    } else {
        Err(Failure::new(format!("`{}` ended with {status}", shown(command))))
    }
}

/// Runs a command and captures its output. A failure includes that output.
pub(crate) fn run_quietly(command: &mut Command) -> Result<Output> {
    let output = command.stdin(Stdio::null()).output().map_err(|e| not_started(command, &e))?;
    if output.status.success() {
        return Ok(output);
    }
    let said = [output.stdout.as_slice(), output.stderr.as_slice()].concat();
    let said = String::from_utf8_lossy(&said).trim_end().to_owned();
    Err(Failure::new(format!("`{}` ended with {}\n{said}", shown(command), output.status)))
}

/// Runs the tests whose names contain `name` and shows what they print. Fails if a test fails or none matches.
pub(crate) fn run_test(tests: &mut Command, name: &str, mut see: impl FnMut(&str)) -> Result<()> {
    let mut ran = false;
    let ended = run_and_see(
        tests.args([name, "--", "--nocapture"]),
        |line| {
            ran |= line.starts_with("test ") && line.contains(name);
            see(line);
        },
        |_| {},
    )?;
    match (ended.success(), ran) {
        (true, true) => Ok(()),
        (true, false) => Err(Failure::new(format!("no test is named {name}"))),
        (false, _) => Err(Failure::new(format!("the test {name} ended with {ended}"))),
    }
}

/// Runs a command, prints its output, and passes each line of standard output to `see` and of standard error
/// to `see_error`, which runs on another thread. Returns the exit status.
fn run_and_see(
    command: &mut Command,
    see: impl FnMut(&str),
    see_error: impl FnMut(&str) + Send,
) -> Result<ExitStatus> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|e| not_started(command, &e))?;
    let (output, errors) = (child.stdout.take().expect("piped"), child.stderr.take().expect("piped"));
    std::thread::scope(|scope| {
        scope.spawn(|| each_line(errors, see_error, |text| eprint!("{text}")));
        each_line(output, see, |text| print!("{text}"));
    });
    child.wait().map_err(|e| not_started(command, &e))
}

fn each_line(from: impl std::io::Read, mut see: impl FnMut(&str), print: impl Fn(&str)) {
    let (mut lines, mut line) = (BufReader::new(from), Vec::new());
    while lines.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
        let text = String::from_utf8_lossy(&line);
        print(&text);
        see(text.trim_end());
        line.clear();
    }
}

pub(crate) fn not_started(command: &Command, error: &std::io::Error) -> Failure {
    let program = command.get_program().display();
    Failure::new(format!("`{program}` cannot be run: {error}"))
        .hint(format!("is {program} installed and in the PATH?"))
}

/// The command line as typed by hand: the program's name instead of its path.
pub(crate) fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let words = std::iter::once(program.file_name().unwrap_or_default()).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_command() {
        let failure = run(&mut command("false")).unwrap_err().to_string();
        assert!(failure.starts_with("error: `false` ended with exit status: 1"), "{failure}");
        let failure = run(&mut command("no-such-program")).unwrap_err().to_string();
        assert!(failure.contains("hint: is no-such-program installed"), "{failure}");
    }

    #[test]
    fn each_line_of_both_outputs_is_seen() {
        let (mut seen, mut errors) = (Vec::new(), Vec::new());
        let ended = run_and_see(
            command("sh").args(["-c", "printf 'a\nb'; echo c >&2"]),
            |line| seen.push(line.to_owned()),
            |line| errors.push(line.to_owned()),
        );
        assert!(ended.unwrap().success());
        assert_eq!((seen, errors), (vec!["a".to_owned(), "b".to_owned()], vec!["c".to_owned()]));
    }
}
