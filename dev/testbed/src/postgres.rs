//! PostgreSQL servers and PgBouncer as child processes.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Error, Result, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::{Folder, Place, free_port, linux, send_signal};

const START_LIMIT: Duration = Duration::from_secs(60);
const LOOPBACK: &str = "127.0.0.1";
/// The user and group of the servers if the tests run as root, which PostgreSQL refuses.
const NOBODY: u32 = 65_534;
const SMALL_DISK: &str = "small-disk";
/// Small, and without waits for the disk.
const SETTINGS: &str =
    "fsync = off\nshared_buffers = 32MB\ndynamic_shared_memory_type = mmap\nwal_keep_size = 256MB\n";
/// The role `postgres` needs no password; all others do.
const ACCESS: &str = "local all,replication postgres trust\nhost all,replication postgres all trust\nhost all all all scram-sha-256\n";

/// A PostgreSQL server with a new data folder. It is ended on drop, and when the thread that started it ends.
#[derive(Debug)]
pub struct Postgres {
    /// The namespace; `None` for loopback.
    place: Option<Place>,
    port: u16,
    folder: Folder,
    process: Option<Child>,
}

impl Postgres {
    /// The folder of the programs: `QUARK_TEST_POSTGRES_BIN`, else Debian's newest, else the one in the PATH, else the one that
    /// `cargo xtask` has downloaded.
    pub fn programs() -> PathBuf {
        let given = std::env::var_os("QUARK_TEST_POSTGRES_BIN").map(PathBuf::from);
        let debian =
            (15..30).rev().map(|version| PathBuf::from(format!("/usr/lib/postgresql/{version}/bin")));
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = given.or_else(|| {
            debian.chain(std::env::split_paths(&path)).find(|folder| folder.join("initdb").is_file())
        });
        found.unwrap_or_else(|| Self::downloads().join("bin"))
    }

    /// The folder into which `cargo xtask` installs PostgreSQL on a machine without it. The user `nobody` must be able to read it,
    /// which rules out root's home.
    pub fn downloads() -> PathBuf {
        let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        let target = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(target);
        if is_root() { "/var/cache/quark-test-postgresql".into() } else { target.join("postgresql") }
    }

    /// Starts a server on loopback, with these lines of `postgresql.conf`, and waits until it answers.
    pub fn start(settings: &str) -> Result<Self> {
        Self::create(None, free_port(), settings)
    }

    /// Starts a server at this port of a namespace.
    pub fn start_at(place: &Place, port: u16, settings: &str) -> Result<Self> {
        Self::create(Some(place.clone()), port, settings)
    }

    fn create(place: Option<Place>, port: u16, settings: &str) -> Result<Self> {
        let mut server = Self { place, port, folder: own_folder()?, process: None };
        server.create_data()?;
        fs::write(server.data().join("pg_hba.conf"), ACCESS)?;
        server.configure(&format!("{SETTINGS}{settings}"))?;
        server.start_again()?;
        Ok(server)
    }

    /// Copies the data folder that `initdb` has made for the first server, which takes a fraction of its time.
    fn create_data(&self) -> Result<()> {
        let initdb = Self::programs().join("initdb");
        let mut hasher = DefaultHasher::new();
        (&initdb, fs::metadata(&initdb).and_then(|file| file.modified()).ok()).hash(&mut hasher);
        let mut template = Self::downloads().into_os_string();
        template.push(format!("-data-{:016x}", hasher.finish()));
        let template = PathBuf::from(template);
        let copy = |from: &Path, to: &Path| output(Command::new("cp").arg("-Rp").arg(from).arg(to)).map(drop);
        if template.exists() {
            return copy(&template, &self.data());
        }
        let options = ["--no-sync", "--username=postgres", "--encoding=UTF8", "--locale=C", "data"];
        output(unprivileged(initdb, &self.folder).args(options))?;
        // Another process may be faster, or the place may not be writable. This server has its data either way.
        let unfinished = template.with_extension(format!("{}-{}", std::process::id(), self.port));
        if copy(&self.data(), &unfinished).and_then(|()| fs::rename(&unfinished, &template)).is_err() {
            let _ = fs::remove_dir_all(&unfinished);
        }
        Ok(())
    }

    /// Starts a copy that follows this server, at another port of the same host.
    pub fn standby(&self, port: u16) -> Result<Self> {
        let mut standby = Self { place: self.place.clone(), port, folder: own_folder()?, process: None };
        let mut backup = self.client("pg_basebackup", &standby.folder);
        output(backup.args([
            "--pgdata=data",
            "--write-recovery-conf",
            "--checkpoint=fast",
            "--no-sync",
            "--no-manifest",
        ]))?;
        standby.start_again()?;
        Ok(standby)
    }

    /// Adds lines to `postgresql.conf`, for the next start or reload.
    pub fn configure(&self, settings: &str) -> Result<()> {
        writeln!(File::options().append(true).open(self.data().join("postgresql.conf"))?, "{settings}")
    }

    /// Writes a file that only the server may read, and returns its path.
    pub fn private_file(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.folder.file(name, text);
        fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
        hand_over(&path).map(|()| path)
    }

    /// Starts a server in a mount namespace of the calling thread, and returns a folder for it on a disk of 4 MiB. Needs root.
    pub fn with_small_disk() -> Result<(Self, PathBuf)> {
        linux::make_mounts_private()?;
        let server = Self::start("")?;
        let disk = server.folder.path().join(SMALL_DISK);
        fs::create_dir(&disk)?;
        linux::mount_small_disk(&disk)?;
        hand_over(&disk).map(|()| (server, disk))
    }

    /// Starts the server after its end, at the same port and with the same files.
    pub fn start_again(&mut self) -> Result<()> {
        let mut command = unprivileged(Self::programs().join("postgres"), &self.folder);
        command
            .args(["-D", "data", "-h", self.host(), "-p", &self.port.to_string(), "-k"])
            .arg(self.folder.path());
        let ready = |line: &str| line.trim() == "ready" || line.trim() == "standby";
        let state = self.data().join("postmaster.pid");
        let is_ready =
            || fs::read_to_string(&state).is_ok_and(|state| state.lines().any(ready)) && self.sql("").is_ok();
        self.process = Some(launch(command, self.place.as_ref(), &self.folder, is_ready)?);
        Ok(())
    }

    /// Runs statements as `postgres` in the database `postgres`, and returns the rows as lines with `|` between the columns.
    pub fn sql(&self, statements: &str) -> Result<String> {
        // An argument of a program may have 128 KiB.
        if statements.len() < 100_000 {
            return output(self.psql().args(["--command", statements]));
        }
        let script = self.folder.path().join("script.sql");
        fs::write(&script, statements)?;
        output(self.psql().arg("--file").arg(script))
    }

    /// Creates a command of `psql` that is connected as for [`sql`](Self::sql).
    pub fn psql(&self) -> Command {
        let mut psql = self.client("psql", &self.folder);
        psql.args(["--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1"]);
        psql
    }

    /// Returns the schema `quark` as `pg_dump` writes it, without its comments and its commands for `psql`.
    pub fn dump(&self) -> Result<String> {
        let dump =
            output(self.client("pg_dump", &self.folder).args(["--schema=quark", "--no-owner", "--inserts"]))?;
        let is_kept = |line: &&str| !line.is_empty() && !line.starts_with("--") && !line.starts_with('\\');
        Ok(dump.lines().filter(is_kept).flat_map(|line| [line, "\n"]).collect())
    }

    /// Connects through the socket, which also leads into a namespace.
    fn client(&self, program: &str, folder: &Folder) -> Command {
        let mut command = unprivileged(Self::programs().join(program), folder);
        command
            .args(["--username=postgres", "--port", &self.port.to_string(), "--host"])
            .arg(self.folder.path());
        command
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn host(&self) -> &str {
        self.place.as_ref().map_or(LOOPBACK, Place::address)
    }

    /// Returns what the server has logged since its last start.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.folder.path().join("log"))?).into_owned())
    }

    /// The folder of the server's socket.
    pub fn socket_folder(&self) -> &Path {
        self.folder.path()
    }

    /// The port of the server.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `HOST:PORT`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host(), self.port)
    }

    /// The URL of the database `postgres` for the role `postgres`.
    pub fn url(&self) -> String {
        format!("postgresql://postgres@{}/postgres", self.address())
    }

    /// Kills all processes of the server, and waits for their end.
    pub fn kill(&mut self) {
        let (_, children) = (self.signal(libc::SIGSTOP), self.children());
        self.end(libc::SIGKILL);
        let is_alive =
            |pid| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
        while children.iter().any(is_alive) {
            std::thread::sleep(Duration::from_millis(2));
        }
        let state = fs::read_to_string(self.data().join("postmaster.pid")).unwrap_or_default();
        let memory = state.lines().nth(6).and_then(|line| line.split_whitespace().nth(1)?.parse().ok());
        if let Some(memory) = memory {
            // SAFETY: this removes the server's shared memory, which would outlive it, and needs no buffer.
            unsafe { libc::shmctl(memory, libc::IPC_RMID, std::ptr::null_mut()) };
        }
        let _ = fs::remove_file(self.data().join("postmaster.pid"));
        let _ = fs::remove_file(self.folder.path().join(format!(".s.PGSQL.{}.lock", self.port)));
    }

    /// Shuts the server down as a service manager does.
    pub fn stop(&mut self) {
        self.end(libc::SIGINT);
    }

    /// Suspends all processes of the server. Its kernel still accepts connections.
    pub fn suspend(&self) -> Result<()> {
        self.signal(libc::SIGSTOP)
    }

    /// Resumes a suspended server.
    pub fn resume(&self) -> Result<()> {
        self.signal(libc::SIGCONT)
    }

    fn end(&mut self, signal: i32) {
        if let Some(pid) = self.process.as_ref().map(Child::id) {
            let _ = if signal == libc::SIGKILL {
                self.signal(signal)
            } else {
                self.resume().and_then(|()| send_signal(pid, signal))
            };
            let _ = self.process.take().map(|mut process| process.wait());
        }
    }

    /// Each child of the server has a process group of its own.
    fn signal(&self, signal: i32) -> Result<()> {
        let pid = self.process.as_ref().ok_or_else(|| Error::other("PostgreSQL has ended"))?.id();
        if signal == libc::SIGSTOP {
            send_signal(pid, signal)?;
        }
        self.children().into_iter().for_each(|child| drop(send_signal(child, signal)));
        send_signal(pid, signal)
    }

    fn children(&self) -> Vec<u32> {
        let parent = self.process.as_ref().map(|process| process.id().to_string());
        let child = |entry: fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            (stat.rsplit_once(") ")?.1.split(' ').nth(1)? == parent.as_ref()?).then_some(pid)
        };
        fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.end(libc::SIGQUIT);
        let disk = self.folder.path().join(SMALL_DISK);
        if disk.exists() {
            linux::unmount(&disk);
        }
    }
}

/// A PgBouncer in transaction mode.
#[derive(Debug)]
pub struct PgBouncer {
    /// `HOST:PORT`.
    address: String,
    process: Child,
    folder: Folder,
}

impl PgBouncer {
    /// Returns the program: `QUARK_TEST_PGBOUNCER`, else the installed one, if there is one.
    pub fn program() -> Option<PathBuf> {
        if let Some(given) = std::env::var_os("QUARK_TEST_PGBOUNCER") {
            return Some(given.into());
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
        folders.map(|folder| folder.join("pgbouncer")).find(|program| program.is_file())
    }

    /// Starts a pooler on loopback with so many connections to the server at `HOST:PORT`, and waits until it listens.
    pub fn start(server: &str, connections: usize) -> Result<Self> {
        Self::create(None, free_port(), server, connections)
    }

    /// Starts a pooler at this port of a namespace.
    pub fn start_at(place: &Place, port: u16, server: &str, connections: usize) -> Result<Self> {
        Self::create(Some(place), port, server, connections)
    }

    fn create(place: Option<&Place>, port: u16, server: &str, connections: usize) -> Result<Self> {
        let (folder, host) = (own_folder()?, place.map_or(LOOPBACK, Place::address));
        Self::write_databases(&folder, server)?;
        let config = format!(
            "%include databases.ini\n[pgbouncer]\nlisten_addr = {host}\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = {connections}\nmax_client_conn = 900\n\
             server_round_robin = 1\nserver_login_retry = 1\n"
        );
        let mut command =
            unprivileged(Self::program().ok_or_else(|| Error::other("pgbouncer is not installed"))?, &folder);
        command.arg(folder.file("pgbouncer.ini", &config));
        let address = format!("{host}:{port}");
        let connect = || place.map_or_else(|| TcpStream::connect(&address), |place| place.connect(&address));
        let process = launch(command, place, &folder, || connect().is_ok())?;
        Ok(Self { address, process, folder })
    }

    /// Sends later transactions to the server at `HOST:PORT`, as an operator does after a promotion: by a changed file and a reload.
    pub fn redirect(&self, server: &str) -> Result<()> {
        Self::write_databases(&self.folder, server)?;
        send_signal(self.process.id(), libc::SIGHUP)
    }

    fn write_databases(folder: &Folder, server: &str) -> Result<()> {
        let (host, port) =
            server.split_once(':').ok_or_else(|| Error::other("the server's address has no port"))?;
        let databases = format!("[databases]\n* = host={host} port={port} user=postgres\n");
        fs::write(folder.path().join("databases.ini"), databases)
    }

    /// The URL of the database `postgres`.
    pub fn url(&self) -> String {
        format!("postgresql://postgres@{}/postgres", self.address)
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn is_root() -> bool {
    // SAFETY: no memory is involved.
    unsafe { libc::geteuid() == 0 }
}

fn hand_over(path: &Path) -> Result<()> {
    if is_root() { std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)) } else { Ok(()) }
}

fn own_folder() -> Result<Folder> {
    let folder = Folder::new();
    hand_over(folder.path()).map(|()| folder)
}

/// Creates a command that does not run as root, sees no variables `PG…`, and ends with the thread that starts it.
fn unprivileged(program: PathBuf, folder: &Folder) -> Command {
    let mut command = Command::new(program);
    // Ctrl-C must end the clients first, and the server after them.
    command.current_dir(folder.path()).env_clear().stdin(Stdio::null()).process_group(0);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    linux::signal_at_end_of_parent(&mut command, libc::SIGQUIT);
    command
}

fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let ended =
        command.output().map_err(|error| Error::other(format!("{program} cannot be run: {error}")))?;
    match ended.status.success() {
        true => Ok(String::from_utf8_lossy(&ended.stdout).trim_end().to_owned()),
        false => Err(Error::other(format!(
            "{program} has failed: {}",
            String::from_utf8_lossy(&ended.stderr).trim()
        ))),
    }
}

fn launch(
    mut command: Command,
    place: Option<&Place>,
    folder: &Folder,
    is_ready: impl Fn() -> bool,
) -> Result<Child> {
    let (program, log) = (command.get_program().display().to_string(), folder.path().join("log"));
    let written = File::create(&log)?;
    command.stdout(written.try_clone()?).stderr(written);
    let failed = |why: &str| Error::other(format!("{program} does not start: {why}"));
    let spawned = match place {
        Some(place) => place.spawn(&mut command),
        None => command.spawn(),
    };
    let (mut process, began) = (spawned.map_err(|error| failed(&error.to_string()))?, Instant::now());
    while !is_ready() {
        if process.try_wait()?.is_some() || began.elapsed() > START_LIMIT {
            let _ = process.kill();
            process.wait()?;
            return Err(failed(fs::read_to_string(&log)?.trim()));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(process)
}
