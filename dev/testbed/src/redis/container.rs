//! Redis in a container of Docker. The image is made of this machine's own programs, so nothing is pulled.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Error, Result};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::{LOOPBACK, Redis, free_port, wait_for_answer};
use crate::Folder;

/// The name of the images, and the beginning of the names of the containers.
const NAME: &str = "quark-test-redis";
/// Starts a program of the image with the libraries of the image.
const LOADER: [&str; 3] = ["/loader", "--library-path", "/"];
/// The first process of the container. It ends with the command in its arguments, or with its standard input.
const KEEPER: &str = r#"trap exit TERM; { "$@"; kill $$; } & read -r _"#;

/// A running container. It lives as long as this process holds its standard input open, so Docker also removes it after a kill.
#[derive(Debug)]
pub(super) struct Container {
    port: u16,
    /// `docker run`.
    client: Child,
}

impl Container {
    /// Starts a container, and waits until Redis answers.
    pub(super) fn start() -> Result<Self> {
        output(Command::new("timeout").args(["20", "docker", "version"]))
            .map_err(|error| Error::other(format!("Docker does not answer: {error}")))?;
        let (image, port, folder) = (image()?, free_port(), Folder::new());
        let mut run = Command::new("docker");
        run.args(["run", "--rm", "--interactive", "--pull=never", "--cap-drop=ALL", "--name", &name(port)]);
        // With a published port, Redis would also listen at the container's own address.
        run.args(["--network=host", &image]).args(LOADER).args(["/sh", "-c", KEEPER, "sh"]);
        run.args(LOADER).args([
            "/redis-server",
            "--bind",
            LOOPBACK,
            "--appendonly",
            "yes",
            "--appendfsync",
            "no",
            "--save",
            "",
            "--port",
            &port.to_string(),
        ]);
        let log = folder.path().join("log");
        let written = File::create(&log)?;
        run.stdin(Stdio::piped()).stdout(written.try_clone()?).stderr(written);
        // Ctrl-C must not interrupt the client between the creation and the start, which would leave the container behind.
        let mut container = Self { port, client: run.process_group(0).spawn()? };
        wait_for_answer(&mut container.client, &log, || TcpStream::connect((LOOPBACK, port)))
            .map_err(|error| Error::other(format!("the container does not start: {error}")))?;
        Ok(container)
    }

    pub(super) fn name(&self) -> String {
        name(self.port)
    }

    pub(super) fn url(&self) -> String {
        format!("redis://{LOOPBACK}:{}", self.port)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        drop(self.client.stdin.take());
        let _ = self.client.wait();
    }
}

fn name(port: u16) -> String {
    format!("{NAME}-{}-{port}", std::process::id())
}

/// Returns the name of the image. It is made once for each version of its files.
fn image() -> Result<String> {
    let (files, mut version) = (files()?, DefaultHasher::new());
    for (name, path) in &files {
        let file = fs::metadata(path)?;
        (name, path, file.len(), file.modified()?).hash(&mut version);
    }
    let image = format!("{NAME}:{:016x}", version.finish());
    if output(Command::new("docker").args(["image", "inspect", &image])).is_err() {
        let folder = Folder::new();
        for (name, path) in &files {
            fs::copy(path, folder.path().join(name))?;
        }
        output(Command::new("tar").args(["-cf", "image.tar"]).args(files.keys()).current_dir(folder.path()))?;
        output(Command::new("docker").args(["import", "image.tar", &image]).current_dir(folder.path()))?;
    }
    Ok(image)
}

/// Returns Redis, a shell, their libraries and the loader, by their names in the image.
fn files() -> Result<BTreeMap<String, PathBuf>> {
    let mut files = BTreeMap::new();
    for (name, program) in [("sh", PathBuf::from("/bin/sh")), ("redis-server", Redis::program())] {
        for line in output(Command::new("ldd").arg(&program))?.lines() {
            // A library is listed as `NAME => PATH (ADDRESS)`, and the loader as `PATH (ADDRESS)`.
            let Some((file, _)) = line.trim().rsplit_once(" (") else { continue };
            let (name, path) = file.split_once(" => ").unwrap_or((file, file));
            if Path::new(path).is_absolute() {
                files.insert(if name.starts_with('/') { "loader" } else { name }.to_owned(), path.into());
            }
        }
        files.insert(name.to_owned(), program);
    }
    Ok(files)
}

/// Runs a command, and returns what it prints. The error has the last line of its complaint.
fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let ended = command.output().map_err(|error| Error::other(format!("{program}: {error}")))?;
    if !ended.status.success() {
        let complaint = String::from_utf8_lossy(&ended.stderr);
        let silent = || format!("{program} ended with {}", ended.status);
        return Err(Error::other(complaint.trim().lines().last().map_or_else(silent, str::to_owned)));
    }
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}
