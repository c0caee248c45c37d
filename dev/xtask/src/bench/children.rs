//! Runs the programs of a measurement: a server, and a caller that is killed if it exceeds a time limit.

use std::io::{BufRead as _, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::results::{Figures, parse_figures};
use crate::process::{Failure, Result, shown};

/// The time allowed for starting and stopping on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A process that is stopped on drop.
pub(super) struct ChildGuard(Child);

impl ChildGuard {
    pub(super) fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // Servers end when their standard input is closed.
        drop(self.0.stdin.take());
        let limit = Instant::now() + Duration::from_secs(10);
        while Instant::now() < limit {
            if !matches!(self.0.try_wait(), Ok(None)) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a server. Returns it with the address that it printed.
pub(super) fn serve(mut command: Command) -> Result<(ChildGuard, String)> {
    let failed = |what: &str, command: &Command| Failure::new(format!("{}: {what}", shown(command)));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = ChildGuard(command.spawn().map_err(|error| failed(&error.to_string(), &command))?);
    let stdout = running.0.stdout.take().expect("piped above");
    let (sender, line) = mpsc::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        let _ = BufReader::new(stdout).read_line(&mut line);
        let _ = sender.send(line);
    });
    let line = line.recv_timeout(START_TIMEOUT).unwrap_or_default();
    match line.trim().strip_prefix("ready ") {
        Some(address) => Ok((running, address.to_owned())),
        None => Err(failed("did not get ready", &command)),
    }
}

/// Runs a client and returns the figures in its line of JSON.
pub(crate) fn call(mut command: Command, limit: Duration) -> Result<Figures> {
    let failed = |what: String, command: &Command| Failure::new(format!("{}: {what}", shown(command)));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failed(error.to_string(), &command))?;
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let mut running = ChildGuard(child);
    let output = collect(stdout.expect("piped above"));
    let errors = collect(stderr.expect("piped above"));
    let end = Instant::now() + limit;
    let status = loop {
        if let Ok(Some(status)) = running.0.try_wait() {
            break status;
        }
        if Instant::now() > end {
            let _ = running.0.kill();
            return Err(failed(format!("no end within {} s", limit.as_secs()), &command));
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    let text = output.recv().unwrap_or_default();
    let figures = parse_figures(&text);
    if status.success() && !figures.is_empty() {
        return Ok(figures);
    }
    Err(failed(format!("{status}\n{text}{}", errors.recv().unwrap_or_default()), &command))
}

/// Reads all output on another thread.
fn collect(mut from: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (sender, text) = mpsc::channel();
    std::thread::spawn(move || {
        let mut all = Vec::new();
        let _ = from.read_to_end(&mut all);
        let _ = sender.send(String::from_utf8_lossy(&all).into_owned());
    });
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sh(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn a_caller_that_hangs_is_killed_and_named() {
        let failure = call(sh("exec sleep 3600"), Duration::from_millis(100)).unwrap_err().to_string();
        assert!(failure.contains("sleep 3600: no end within"), "{failure}");
    }

    #[test]
    fn a_caller_that_fails_says_why() {
        let failure = call(sh("echo broken >&2; exit 3"), START_TIMEOUT).unwrap_err().to_string();
        assert!(failure.contains("exit status: 3") && failure.contains("broken"), "{failure}");
    }

    #[test]
    fn a_server_tells_its_address_and_ends_with_its_input() {
        let folder = quark_testbed::Folder::new();
        let mut command = sh("echo ready here; cat; touch ended");
        command.current_dir(folder.path());
        let (server, address) = serve(command).unwrap();
        assert_eq!(address, "here");
        drop(server);
        assert!(folder.path().join("ended").exists(), "it was not killed");
        assert!(serve(sh("echo no")).is_err());
    }
}
