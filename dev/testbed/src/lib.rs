//! What tests and tools need around them: Redis and PostgreSQL servers, network namespaces and temporary folders.

mod folder;
#[cfg_attr(not(target_os = "linux"), path = "not_linux.rs")]
mod linux;
mod network;
mod postgres;
mod redis;
mod time_limits;

use std::process::Command;

pub use folder::Folder;
pub use network::{HUB_ADDRESS, Network, Place, Undo};
pub use postgres::{PgBouncer, Postgres};
pub use redis::{Redis, RedisProxy, SharedRedis, free_port};
pub use time_limits::{InTime, OUT_OF_TIME, keep_waiting, out_of_time};

/// Reports that a test is skipped. `cargo xtask test` reads the line and decides whether it may be.
pub fn skip(what: &str) {
    eprintln!("NOT RUN: {what}");
}

/// Returns true with `cargo xtask test --deep`.
pub fn is_deep() -> bool {
    std::env::var_os("QUARK_TEST_DEEP").is_some()
}

/// Returns true if the calling test has its process to itself, as with `cargo xtask test`. Otherwise runs the test in a
/// new process, and returns false if it has passed there.
pub fn is_alone() -> bool {
    if std::env::args().any(|word| word == "--exact") {
        return true;
    }
    let mut again = Command::new(std::env::current_exe().expect("this program has a path"));
    again.args(["--exact", std::thread::current().name().expect("a test's thread has its name")]);
    let ended = again.output().expect("this program can be started");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
    false
}

/// Makes a child die with the thread that starts it, so that even a killed run leaves no orphans.
pub fn die_with_parent(command: &mut Command) {
    linux::signal_at_end_of_parent(command, libc::SIGKILL);
}

/// Sends a signal to a process.
pub fn send_signal(pid: u32, signal: i32) -> std::io::Result<()> {
    let pid = i32::try_from(pid).map_err(std::io::Error::other)?;
    // SAFETY: no memory is involved.
    if unsafe { libc::kill(pid, signal) } == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}
