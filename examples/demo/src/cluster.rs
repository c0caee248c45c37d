//! Runs the silos as separate processes.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::Result;

/// The time limit for a silo to start.
const START_LIMIT: Duration = Duration::from_secs(30);

/// The membership settings of all silos.
pub(crate) struct Meeting {
    /// One URL for all silos. Without it they use gossip, with the first silo as the seed.
    pub(crate) url: Option<String>,
    pub(crate) cluster: String,
    seed: Option<String>,
}

impl Meeting {
    pub(crate) fn new(url: Option<&str>) -> Self {
        // A separate cluster name keeps two demos on one Redis apart.
        let cluster = format!("demo-{}", std::process::id());
        Self { url: url.map(str::to_owned), cluster, seed: None }
    }

    /// The membership URL for the next process.
    pub(crate) fn url(&self) -> String {
        match (&self.url, &self.seed) {
            (Some(url), _) => url.clone(),
            (None, None) => "gossip://127.0.0.1:0".to_owned(),
            (None, Some(seed)) => format!("gossip://127.0.0.1:0?seed={seed}"),
        }
    }
}

/// The process of a silo. When dropped, it is told to leave and waited for.
pub(crate) struct SiloProcess {
    pub(crate) endpoint: String,
    /// The lines that the program prints after `ready`. `None` once taken.
    lines: Option<UnboundedReceiver<String>>,
    child: Child,
    stdin: Option<ChildStdin>,
}

impl SiloProcess {
    /// Starts `program` as the silo `id` and waits until it is ready.
    pub(crate) async fn start(id: &str, program: &[&str], meeting: &mut Meeting) -> Result<Self> {
        let mut child = Command::new(program[0])
            .args(&program[1..])
            .args([id, &meeting.url(), &meeting.cluster])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| format!("{}: {error}", program[0]))?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().ok_or("no standard output")?;
        let (sender, mut lines) = unbounded_channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(std::io::Result::ok) {
                let _ = sender.send(line);
            }
        });
        let line = tokio::time::timeout(START_LIMIT, lines.recv()).await;
        let line = line.ok().flatten().ok_or_else(|| format!("silo {id} did not start"))?;
        let ["ready", endpoint, gossip] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("silo {id} said {line:?}").into());
        };
        if gossip != "-" && meeting.seed.is_none() {
            meeting.seed = Some(gossip.to_owned());
        }
        Ok(Self { endpoint: endpoint.to_owned(), lines: Some(lines), child, stdin })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn take_lines(&mut self) -> Option<UnboundedReceiver<String>> {
        self.lines.take()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)) | Err(_))
    }

    /// Tells the silo to leave, without waiting.
    pub(crate) fn dismiss(&mut self) {
        drop(self.stdin.take());
    }

    /// Sends SIGKILL. The process ends at once, without telling the other silos.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for SiloProcess {
    fn drop(&mut self) {
        self.dismiss();
        for _ in 0..200 {
            if self.has_ended() {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
