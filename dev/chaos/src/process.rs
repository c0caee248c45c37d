//! The processes of a run. They can be started, suspended, killed, restarted, and told to stop calling or to leave.
//! Each start begins a new life: a numbered incarnation with its own ledger and log.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use quark_testbed::{Place, die_with_parent, send_signal};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use crate::Result;

/// The time limit for a program to start.
const START_LIMIT: Duration = Duration::from_secs(40);
/// The time limit for a silo to rejoin. The store may be unavailable, or still consider the previous life
/// alive.
const RETURN_LIMIT: Duration = Duration::from_secs(90);
/// The time limit for leaving. Programs drain for up to ten seconds.
const LEAVE_LIMIT: Duration = Duration::from_secs(30);
/// The time limit for the answer to `quiet`. Exceeds the longest call timeout.
const QUIET_LIMIT: Duration = Duration::from_secs(90);
/// The time limit for the answer to `read`, which waits for a backlog of reminders.
const READ_LIMIT: Duration = Duration::from_secs(600);

/// The settings of a process.
pub(crate) struct Description {
    /// Unique in the cluster. If the process writes a ledger, the id begins with its language and a dash.
    pub(crate) id: String,
    pub(crate) is_client: bool,
    /// The program and its first arguments.
    pub(crate) program: Vec<String>,
    /// The network namespace; `None` for loopback.
    pub(crate) place: Option<Place>,
    pub(crate) url: String,
    pub(crate) cluster: String,
    /// The folder for ledgers and logs. Without one, neither is kept.
    pub(crate) folder: Option<PathBuf>,
    /// The environment variables for certificates and network protocols.
    pub(crate) security: Vec<(&'static str, String)>,
    /// The calls per second that the process makes and records. `None` for a program that calls only when told to.
    pub(crate) rate: Option<u32>,
}

/// A silo or a client in its current life.
pub(crate) struct Process {
    description: Description,
    /// It listens on the loopback address also in a namespace.
    is_on_loopback: bool,
    life: u32,
    running: Option<Running>,
}

struct Running {
    child: Child,
    /// `None` after [`Process::take_pipes`].
    pipes: Option<Pipes>,
}

/// The standard input and output of a process. The process leaves when its input is closed.
pub(crate) struct Pipes {
    pub(crate) input: ChildStdin,
    pub(crate) output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(crate) fn new(description: Description) -> Self {
        Self { description, is_on_loopback: false, life: 0, running: None }
    }

    pub(crate) fn listen_on_loopback(&mut self) {
        self.is_on_loopback = true;
    }

    pub(crate) fn id(&self) -> &str {
        &self.description.id
    }

    /// `id:life`, as in the ledgers.
    pub(crate) fn name(&self) -> String {
        format!("{}:{}", self.description.id, self.life)
    }

    pub(crate) fn place(&self) -> &Place {
        self.description.place.as_ref().expect("faults of the network are made in namespaces only")
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.running.as_ref()?.child.id()
    }

    /// Starts the next life and waits until it is ready.
    pub(crate) async fn start(&mut self) -> Result<()> {
        self.life += 1;
        let mut child = self.command()?.spawn()?;
        let input = child.stdin.take().expect("piped");
        let mut output = BufReader::new(child.stdout.take().expect("piped")).lines();
        let first = timeout(START_LIMIT, output.next_line()).await;
        match first {
            Ok(Ok(Some(line))) if line.starts_with("ready ") => {
                self.running = Some(Running { child, pipes: Some(Pipes { input, output }) });
                Ok(())
            }
            other => {
                let _ = child.start_kill();
                let status = child.wait().await?;
                let said = other.map_or_else(|_| "nothing".to_owned(), |line| format!("{line:?}"));
                Err(format!(
                    "{} did not start: it said {said}, {status}: {}",
                    self.name(),
                    self.last_log_line()
                )
                .into())
            }
        }
    }

    /// Starts the next life, with retries until [`RETURN_LIMIT`]. Reports each failure to `failed`.
    pub(crate) async fn bring_back(&mut self, mut failed: impl FnMut(&str)) -> Result<()> {
        let began = Instant::now();
        loop {
            let Err(error) = self.start().await else { return Ok(()) };
            failed(&error.to_string());
            if began.elapsed() > RETURN_LIMIT {
                return Err(format!("{} did not come back: {error}", self.id()).into());
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    fn command(&self) -> Result<Command> {
        let Description { id, is_client, program, place, url, cluster, security, rate, .. } =
            &self.description;
        let mut command = match place {
            Some(place) => place.command(&program[0]),
            None => std::process::Command::new(&program[0]),
        };
        let host = place.as_ref().filter(|_| !self.is_on_loopback).map_or("127.0.0.1", Place::address);
        command.args(&program[1..]).arg(if *is_client { "client" } else { "silo" });
        command.args([id, &self.life.to_string(), url, cluster, host]);
        command.envs(security.iter().map(|(name, value)| (name, value)));
        if let Some(rate) = rate {
            command.arg(self.file("ledger").unwrap_or_else(|| "/dev/null".into())).arg(rate.to_string());
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(match self.file("log") {
            Some(log) => Stdio::from(File::create(log)?),
            None => Stdio::null(),
        });
        die_with_parent(&mut command);
        let mut command = Command::from(command);
        // Ctrl-C must reach only the harness, which stops its children itself.
        command.process_group(0).kill_on_drop(true);
        Ok(command)
    }

    /// The path of a file of the current life.
    fn file(&self, kind: &str) -> Option<PathBuf> {
        let Description { id, folder, .. } = &self.description;
        Some(folder.as_ref()?.join(format!("{id}.{}.{kind}", self.life)))
    }

    /// The last line of the current life's log.
    fn last_log_line(&self) -> String {
        let log = self.file("log").and_then(|log| fs::read_to_string(log).ok()).unwrap_or_default();
        log.lines().next_back().unwrap_or("(no log)").to_owned()
    }

    /// Returns the exit status, once, if the process exited on its own.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.running.as_mut()?.child.try_wait().ok()??;
        self.running = None;
        Some(status)
    }

    /// Takes the standard input and output of the process.
    pub(crate) fn take_pipes(&mut self) -> Result<Pipes> {
        let pipes = self.running.as_mut().and_then(|running| running.pipes.take());
        pipes.ok_or_else(|| format!("the pipes of {} are in use or closed", self.name()).into())
    }

    /// Sends SIGKILL. The process ends at once, without telling the others.
    pub(crate) async fn kill(&mut self) -> Result<()> {
        if let Some(mut running) = self.running.take() {
            running.child.kill().await?;
        }
        Ok(())
    }

    pub(crate) fn signal(&self, signal: i32) -> Result<()> {
        let pid = self.pid().ok_or_else(|| format!("{} does not run", self.name()))?;
        Ok(send_signal(pid, signal)?)
    }

    /// Tells the process to make no more calls, and waits until its outstanding calls have ended.
    pub(crate) async fn quiet(&mut self) -> Result<()> {
        let line = self.tell("quiet", QUIET_LIMIT).await?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["quiet", _succeeded, _failed] => Ok(()),
            _ => Err(format!("{} said {line:?}, not how its calls ended", self.name()).into()),
        }
    }

    /// Makes the process record the states of all actors.
    pub(crate) async fn read_states(&mut self) -> Result<()> {
        self.tell("read", READ_LIMIT).await.map(drop)
    }

    /// Sends a command and waits for the answer.
    async fn tell(&mut self, command: &str, limit: Duration) -> Result<String> {
        let name = self.name();
        let pipes = self.running.as_mut().and_then(|running| running.pipes.as_mut());
        let Some(pipes) = pipes else { return Err(format!("{name} does not run").into()) };
        pipes.input.write_all(format!("{command}\n").as_bytes()).await?;
        match timeout(limit, pipes.output.next_line()).await {
            Ok(Ok(Some(line))) => Ok(line),
            Ok(_) => Err(format!("{name} ended after {command:?}: {}", self.last_log_line()).into()),
            Err(_) => Err(format!("{name} did not answer {command:?} within {limit:?}").into()),
        }
    }

    /// Tells the process to leave and waits for it to exit. Any exit status other than success is an error.
    pub(crate) async fn leave(&mut self) -> Result<()> {
        let name = self.name();
        let Some(Running { mut child, pipes }) = self.running.take() else { return Ok(()) };
        // Closing the input tells the process to leave. The output stays open, because it may still be written to.
        let _output = pipes.map(|pipes| pipes.output);
        let status = timeout(LEAVE_LIMIT, child.wait()).await;
        match status {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(status) => {
                Err(format!("{name} failed while leaving, {}: {}", status?, self.last_log_line()).into())
            }
            Err(_) => {
                child.kill().await?;
                Err(format!("{name} did not leave within {LEAVE_LIMIT:?}").into())
            }
        }
    }
}

/// Creates an empty folder, replacing any left by an earlier run.
pub(crate) fn fresh_folder(folder: &PathBuf) -> Result<()> {
    let _ = fs::remove_dir_all(folder);
    fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    Ok(())
}
