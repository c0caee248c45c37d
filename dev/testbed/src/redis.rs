//! Redis servers as child processes.

mod container;
mod proxy;
mod shared;

use std::fs::{self, File};
use std::io::{Error, Read as _, Result, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub use self::proxy::RedisProxy;
pub use self::shared::SharedRedis;
use crate::{Folder, Place, die_with_parent, linux, send_signal};

/// The time limit for the first answer of a server.
const START_LIMIT: Duration = Duration::from_secs(30);
const LOOPBACK: &str = "127.0.0.1";
/// Quark refuses a store without an append-only file. One that is never synced costs no time.
const CHEAP_FILE: &str = "appendonly yes\nappendfsync no\n";

/// A Redis server that comes back empty after a kill, unless its arguments have `--appendonly`. It is killed on drop, and when the thread that
/// started it ends.
#[derive(Debug)]
pub struct Redis {
    /// The namespace; `None` for loopback.
    place: Option<Place>,
    port: u16,
    config: PathBuf,
    arguments: Vec<String>,
    folder: Folder,
    process: Option<Child>,
}

impl Redis {
    /// The program: `QUARK_TEST_REDIS_SERVER`, else the one in the PATH, else the one that `cargo xtask` has downloaded.
    pub fn program() -> PathBuf {
        let given = std::env::var_os("QUARK_TEST_REDIS_SERVER").map(PathBuf::from);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut installed = std::env::split_paths(&path).map(|folder| folder.join("redis-server"));
        let found = given.or_else(|| installed.find(|program| program.is_file()));
        found.unwrap_or_else(|| Self::downloads().join("bin/redis-server"))
    }

    /// The folder into which `cargo xtask` installs Redis on a machine without it.
    pub fn downloads() -> PathBuf {
        let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(target).join("redis")
    }

    /// Starts a server on loopback, with these arguments of `redis-server`, and waits until it answers.
    pub fn start(arguments: &[&str]) -> Result<Self> {
        Self::launch(None, free_port(), CHEAP_FILE, arguments)
    }

    /// Starts a server at the usual port of a namespace.
    pub fn start_in(place: &Place, arguments: &[&str]) -> Result<Self> {
        Self::start_at(place, 6379, arguments)
    }

    /// Starts a server at this port of a namespace.
    pub fn start_at(place: &Place, port: u16, arguments: &[&str]) -> Result<Self> {
        Self::launch(Some(place.clone()), port, CHEAP_FILE, arguments)
    }

    /// Starts a sentinel on loopback with this configuration file.
    pub fn sentinel(config: &str) -> Result<Self> {
        Self::launch(None, free_port(), config, &["--sentinel"])
    }

    fn launch(place: Option<Place>, port: u16, config: &str, arguments: &[&str]) -> Result<Self> {
        let folder = Folder::new();
        let host = place.as_ref().map_or(LOOPBACK, Place::address);
        let usual = format!("port {port}\nbind {host}\nprotected-mode no\nsave \"\"\n");
        let config = folder.file("redis.conf", &(usual + config));
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        let mut redis = Self { place, port, config, arguments, folder, process: None };
        redis.start_again()?;
        Ok(redis)
    }

    /// Starts the server after a kill, at the same port and with the same files.
    pub fn start_again(&mut self) -> Result<()> {
        let (program, log) = (Self::program(), self.folder.path().join("log"));
        if !self.arguments.iter().any(|word| word == "--appendonly") {
            // Redis 7 has a folder where Redis 6 has a file.
            let _ = fs::remove_dir_all(self.folder.path().join("appendonlydir"));
            let _ = fs::remove_file(self.folder.path().join("appendonly.aof"));
        }
        let mut command =
            self.place.as_ref().map_or_else(|| Command::new(&program), |place| place.command(&program));
        command.arg(&self.config).args(&self.arguments).current_dir(self.folder.path());
        let written = File::create(&log)?;
        command.stdin(Stdio::null()).stdout(written.try_clone()?).stderr(written);
        // Ctrl-C must end the clients first, and Redis after them.
        die_with_parent(command.process_group(0));
        let failed = |why: Error| Error::other(format!("{} does not start: {why}", program.display()));
        let mut process = command.spawn().map_err(failed)?;
        let answered = wait_for_answer(&mut process, &log, || self.connect());
        self.process = Some(process);
        answered.map_err(failed).inspect_err(|_| self.kill())
    }

    /// Opens a connection, also into a namespace.
    pub fn connect(&self) -> Result<TcpStream> {
        match &self.place {
            Some(place) => place.connect(&self.address()),
            None => TcpStream::connect(self.address()),
        }
    }

    /// The port of the server.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `HOST:PORT`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.place.as_ref().map_or(LOOPBACK, Place::address), self.port)
    }

    /// `redis://HOST:PORT`.
    pub fn url(&self) -> String {
        format!("redis://{}", self.address())
    }

    /// Kills the server and waits for its end.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Suspends the server. Its kernel still accepts connections.
    pub fn suspend(&self) -> Result<()> {
        self.signal(libc::SIGSTOP)
    }

    /// Resumes a suspended server.
    pub fn resume(&self) -> Result<()> {
        self.signal(libc::SIGCONT)
    }

    fn signal(&self, signal: i32) -> Result<()> {
        send_signal(self.process.as_ref().ok_or_else(|| Error::other("Redis was killed"))?.id(), signal)
    }
}

/// Waits for any answer of a server that starts, also for the demand for a password. The error has the server's log.
fn wait_for_answer(process: &mut Child, log: &Path, connect: impl Fn() -> Result<TcpStream>) -> Result<()> {
    let ping = || {
        let mut connection = connect()?;
        connection.set_read_timeout(Some(START_LIMIT))?;
        connection.write_all(b"PING\r\n")?;
        connection.read_exact(&mut [0])
    };
    let began = Instant::now();
    while ping().is_err() {
        if process.try_wait()?.is_some() || began.elapsed() > START_LIMIT {
            return Err(Error::other(fs::read_to_string(log)?.trim()));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Reserves a port of loopback until this process ends, with the port 10,000 above it for the bus of a Redis cluster.
///
/// Redis cannot choose a port itself, and must find it free again after a kill. So both are below the ports that the
/// kernel hands out, and a claim of the number keeps other tests away.
pub fn free_port() -> u16 {
    let first = std::process::id() * 7;
    let mut ports = (0..10_000).map(|step| 12_000 + ((first + step) % 10_000) as u16);
    let reserved = ports.find(|port| {
        linux::claim(&format!("quark-test-port-{port}"))
            && [*port, port + 10_000].iter().all(|port| TcpListener::bind((LOOPBACK, *port)).is_ok())
    });
    reserved.expect("loopback has a free port")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_answers_until_it_is_killed_and_comes_back_at_its_port() {
        let mut redis = Redis::start(&["--requirepass", "word"]).unwrap();
        let address = redis.address();
        redis.kill();
        assert!(TcpStream::connect(&address).is_err());
        redis.start_again().unwrap();
        assert!(TcpStream::connect(&address).is_ok());
        drop(redis);
        assert!(TcpStream::connect(&address).is_err());
    }

    #[test]
    fn a_server_that_does_not_start_is_quoted() {
        let error = Redis::start(&["--no-such-setting", "1"]).unwrap_err().to_string();
        assert!(error.contains("no-such-setting"), "{error}");
    }
}
