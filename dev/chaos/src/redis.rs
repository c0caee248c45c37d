//! The Redis server of a run, listening on the network bridge. It can be killed, restarted, suspended and resumed.

use std::path::PathBuf;
use std::process::Stdio;

use tokio::process::{Child, Command};

use crate::Result;
use crate::network::{HUB_ADDRESS, Place};
use crate::process::{die_with_parent, send_signal};
use crate::resp::Connection;

const PORT: &str = "6379";

/// A running Redis.
pub(crate) struct Redis {
    place: Place,
    program: String,
    /// The data folder. Without it, a restart loses all data.
    data: Option<PathBuf>,
    child: Child,
}

impl Redis {
    /// Starts the server. With a data folder, each write is synced to disk before it is acknowledged.
    pub(crate) fn start(program: &str, place: Place, data: Option<PathBuf>) -> Result<Self> {
        let child = spawn(program, &place, data.as_ref())?;
        Ok(Self { place, program: program.to_owned(), data, child })
    }

    /// The URL for silos.
    pub(crate) fn url() -> String {
        format!("redis://{HUB_ADDRESS}:{PORT}")
    }

    /// Opens a connection for the harness itself.
    pub(crate) fn connect(&self) -> Result<Connection> {
        Connection::new(self.place.connect(&format!("{HUB_ADDRESS}:{PORT}"))?)
    }

    pub(crate) async fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }

    /// Restarts the server after a kill.
    pub(crate) fn start_again(&mut self) -> Result<()> {
        self.child = spawn(&self.program, &self.place, self.data.as_ref())?;
        Ok(())
    }

    pub(crate) fn signal(&self, signal: i32) -> Result<()> {
        send_signal(self.child.id().ok_or("Redis ended by itself")?, signal)
    }
}

fn spawn(program: &str, place: &Place, data: Option<&PathBuf>) -> Result<Child> {
    let mut command = place.command(program);
    command.args(["--port", PORT, "--bind", HUB_ADDRESS, "--save", ""]);
    command.args(["--protected-mode", "no", "--loglevel", "warning"]).current_dir("/");
    match data {
        Some(folder) => command.args(["--appendonly", "yes", "--appendfsync", "always", "--dir"]).arg(folder),
        None => command.args(["--appendonly", "no"]),
    };
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut command = Command::from(command);
    command.process_group(0).kill_on_drop(true);
    die_with_parent(&mut command);
    Ok(command.spawn()?)
}
