//! Runs the silos as separate processes.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quark_actors::Client;

use crate::Result;

/// The time limit for a silo to start.
const START_LIMIT: Duration = Duration::from_secs(30);

/// The settings that all silos share. The database is deleted when this is dropped.
pub(crate) struct Cluster {
    pub(crate) name: String,
    /// One URL for all silos. Without it they use gossip.
    url: Option<String>,
    seeds: Vec<String>,
    folder: PathBuf,
}

impl Cluster {
    pub(crate) fn new(url: Option<&str>) -> Result<Self> {
        // A separate name keeps two demos on one Redis apart.
        let name = format!("quark-demo-{}", std::process::id());
        let folder = std::env::temp_dir().join(&name);
        std::fs::create_dir(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        Ok(Self { name, url: url.map(str::to_owned), seeds: Vec::new(), folder })
    }

    /// The membership URL for the next process.
    pub(crate) fn url(&self) -> String {
        match &self.url {
            Some(url) => url.clone(),
            None if self.seeds.is_empty() => "gossip://127.0.0.1:0".to_owned(),
            None => format!("gossip://127.0.0.1:0?seed={}", self.seeds.join("&seed=")),
        }
    }

    pub(crate) fn storage(&self) -> String {
        format!("sqlite:{}", self.folder.join("bank.db").display())
    }

    /// Makes the silos that the client sees the seeds, because the first ones die.
    pub(crate) fn follow(&mut self, client: &Client) {
        self.seeds =
            client.view().silos().filter_map(|silo| silo.labels.get("quark.gossip").cloned()).collect();
    }

    /// Starts `program` as the silo `id` and waits until it is ready.
    pub(crate) async fn start(&mut self, id: &str, program: &[&str]) -> Result<SiloProcess> {
        let child = Command::new(program[0])
            .args(&program[1..])
            .args([id, &self.url(), &self.name, &self.storage()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut silo = SiloProcess(child.map_err(|error| format!("{}: {error}", program[0]))?);
        let stdout = silo.0.stdout.take().ok_or("no standard output")?;
        let line = tokio::task::spawn_blocking(|| BufReader::new(stdout).lines().next());
        let Ok(Ok(Some(Ok(line)))) = tokio::time::timeout(START_LIMIT, line).await else {
            return Err(format!("silo {id} did not start").into());
        };
        let gossip = line.strip_prefix("ready").ok_or_else(|| format!("silo {id} said {line:?}"))?;
        self.seeds.extend(gossip.split_whitespace().map(str::to_owned));
        Ok(silo)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// The process of a silo. When dropped, it is told to leave and waited for.
pub(crate) struct SiloProcess(Child);

impl SiloProcess {
    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Tells the silo to leave, without waiting.
    pub(crate) fn dismiss(&mut self) {
        drop(self.0.stdin.take());
    }

    /// Sends SIGKILL. The process ends at once, without telling the other silos.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }
}

impl Drop for SiloProcess {
    fn drop(&mut self) {
        self.dismiss();
        for _ in 0..200 {
            if !matches!(self.0.try_wait(), Ok(None)) {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        let _ = self.kill();
    }
}
