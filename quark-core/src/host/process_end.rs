//! Ends a process whose threads may hang, and the programs that those have started.

use std::io::Write as _;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::log_queue::flush_log;
use crate::process::threads;

/// The longest wait for the program's buffered output. A thread that hangs may hold the lock of a stream.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// The most looks for descendants. One that this process may not stop could go on forking.
const MOST_LOOKS: usize = 20;

static SPARED: OnceLock<Vec<Pid>> = OnceLock::new();

/// Precedes the start of a worker. What runs below it by then belongs to no task, such as a program that a shell has started to
/// take the log. Not a stable interface.
pub fn spare_present_descendants() {
    SPARED.get_or_init(|| descendants(&[]));
}

/// Kills the processes below this one, so that none works beside the next run of its job. Not a stable interface.
pub fn kill_descendants() {
    let (spared, mut stopped) = (SPARED.get().map_or(&[][..], Vec::as_slice), Vec::new());
    // They are stopped first, because a child that is forked meanwhile could not be found once its parent is dead.
    for _ in 0..MOST_LOOKS {
        let mut new = descendants(spared);
        new.retain(|pid| !stopped.contains(pid) && kill(*pid, Signal::SIGSTOP).is_ok());
        if new.is_empty() {
            break;
        }
        stopped.append(&mut new);
    }
    for pid in stopped {
        let _ = kill(pid, Signal::SIGKILL);
    }
}

fn descendants(spared: &[Pid]) -> Vec<Pid> {
    let (mut others, mut found, mut next) = (processes().unwrap_or_default(), vec![Pid::this()], 0);
    while let Some(&ancestor) = found.get(next) {
        let children = others.extract_if(.., |(_, parent)| *parent == ancestor).map(|(pid, _)| pid);
        found.extend(children.filter(|pid| !spared.contains(pid)));
        next += 1;
    }
    found.split_off(1)
}

/// Returns each process with its parent.
#[cfg(target_os = "linux")]
fn processes() -> Option<Vec<(Pid, Pid)>> {
    // The numbers in the `/proc` of another namespace mean other processes.
    std::fs::read_link("/proc/self").ok().filter(|own| own.as_os_str() == &*Pid::this().to_string())?;
    let read = |entry: std::fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read(entry.path().join("stat")).ok()?;
        // The state and the parent follow the name, which may have any characters.
        let parent = String::from_utf8_lossy(&status).rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()?;
        Some((Pid::from_raw(pid), Pid::from_raw(parent)))
    };
    Some(std::fs::read_dir("/proc").ok()?.flatten().filter_map(read).collect())
}

#[cfg(not(target_os = "linux"))]
fn processes() -> Option<Vec<(Pid, Pid)>> {
    let table =
        std::process::Command::new("/bin/ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output().ok()?;
    let read = |line: &str| {
        let mut numbers = line.split_whitespace().map(|word| word.parse().ok().map(Pid::from_raw));
        numbers.next()?.zip(numbers.next()?)
    };
    Some(String::from_utf8_lossy(&table.stdout).lines().filter_map(read).collect())
}

/// Flushes the log and the open streams, and ends the process with its descendants. It runs no `atexit` functions or destructors,
/// because other threads still use what those would destroy. Not a stable interface.
pub fn end_process(code: i32) -> ! {
    flush_log();
    let (done, flushed) = mpsc::channel();
    let _ = threads::start("quark-exit", move || {
        let _ = std::io::stdout().flush();
        // SAFETY: NULL stands for all streams.
        unsafe { libc::fflush(std::ptr::null_mut()) };
        let _ = done.send(());
    });
    let _ = flushed.recv_timeout(FLUSH_LIMIT);
    kill_descendants();
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(code) }
}
