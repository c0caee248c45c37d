//! Signal masks. Quark's threads block signals, which belong to the program's own threads. Callbacks run with the
//! program's mask, because the threads and processes that they start inherit it.
//!
//! The program's mask is that of its main thread. But libc, Python and libuv block all signals there for a moment while they start a
//! process. A child must not inherit that, and a callback must not unblock the signals of a program that blocks all for good. So the first
//! mask with nearly all signals holds the callback up until it is gone, or has stayed for a while.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

thread_local! {
    /// True if signals are permanently blocked on this thread.
    static SIGNALS_BLOCKED: Cell<bool> = const { Cell::new(false) };
}

/// Blocks signals on this thread permanently, except within [`SignalMask::run`].
pub(crate) fn block_signals() {
    SIGNALS_BLOCKED.set(blockable().thread_block().is_ok());
}

/// Returns true if signals are permanently blocked on this thread.
pub(crate) fn are_signals_blocked() -> bool {
    SIGNALS_BLOCKED.get()
}

/// All signals except the synchronous ones. These report an error of the thread itself, so the program's handlers for
/// them must run on Quark's threads too.
pub(super) fn blockable() -> SigSet {
    let mut signals = SigSet::all();
    let synchronous = [
        Signal::SIGABRT,
        Signal::SIGBUS,
        Signal::SIGFPE,
        Signal::SIGILL,
        Signal::SIGSEGV,
        Signal::SIGSYS,
        Signal::SIGTRAP,
    ];
    synchronous.into_iter().for_each(|signal| signals.remove(signal));
    // The system never blocks these, and leaves them out of the masks that it reports.
    [Signal::SIGKILL, Signal::SIGSTOP].into_iter().for_each(|signal| signals.remove(signal));
    signals
}

/// Maximum age of a cached mask of the main thread. Reading the mask from `/proc` costs as much as handling a message.
const MASK_CACHE_TIME: Duration = Duration::from_millis(100);

/// The signal mask for running the program's code on Quark's threads: the current mask of the main thread or, if the
/// system does not expose it, that of the thread that created this value.
#[derive(Clone, Copy)]
pub struct SignalMask(SigSet);

impl SignalMask {
    /// Captures the mask of the current thread as the fallback.
    #[must_use]
    pub fn of_current_thread() -> Self {
        let signals = SigSet::thread_get_mask().unwrap_or_else(|_| SigSet::empty());
        // SAFETY: the set is initialized.
        let is_blocked = |number: &i32| unsafe { nix::libc::sigismember(signals.as_ref(), *number) } == 1;
        if is_main_thread() && (1..=64).filter(is_blocked).count() >= NEARLY_ALL {
            BLOCKS_ALL_FOR_GOOD.store(true, Ordering::Relaxed);
        }
        Self(signals)
    }

    fn now(self) -> SigSet {
        thread_local! {
            static CACHED: Cell<Option<(Instant, SigSet)>> = const { Cell::new(None) };
        }
        let cached = CACHED.get();
        if let Some((then, signals)) = cached
            && then.elapsed() < MASK_CACHE_TIME
        {
            return signals;
        }
        let Some(signals) = main_thread_mask(self.0) else {
            return cached.map_or(self.0, |(_, signals)| signals);
        };
        CACHED.set(Some((Instant::now(), signals)));
        signals
    }

    /// Runs `work`, which is the program's code, with this mask.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        struct RestoreMask(Option<SigSet>, bool);
        impl Drop for RestoreMask {
            fn drop(&mut self) {
                if let Some(before) = self.0 {
                    let _ = before.thread_set_mask();
                }
                SIGNALS_BLOCKED.set(self.1);
            }
        }
        let before = self.now().thread_swap_mask(SigmaskHow::SIG_SETMASK).ok();
        let _restore = RestoreMask(before, SIGNALS_BLOCKED.replace(false));
        work()
    }
}

/// True once the main thread has blocked nearly all signals for longer than a moment.
static BLOCKS_ALL_FOR_GOOD: AtomicBool = AtomicBool::new(false);
/// The signals for which the main thread has been seen in `sigwait`. The system reports them as unblocked meanwhile.
static AWAITED: AtomicU64 = AtomicU64::new(0);

/// A mask with so many signals may be one that is set for a moment. libuv leaves out eight.
const NEARLY_ALL: usize = 48;
/// The number of looks for which such a mask must stay. Looks are counted instead of the time, which also passes while the process gets
/// no processor.
const LOOKS_TO_LAST: u32 = 100;
const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// The main thread at one moment.
#[derive(Clone, Copy)]
struct Look {
    blocked: u64,
    /// It is starting a thread or a process, which can take long and says nothing about the program's mask.
    is_spawning: bool,
    /// The system has told which call it is in.
    is_call_known: bool,
}

/// What the main thread does.
#[cfg_attr(not(target_os = "linux"), expect(dead_code))]
#[derive(PartialEq, Eq)]
enum SystemCall {
    Spawn,
    Other,
}

#[cfg(target_os = "linux")]
fn is_main_thread() -> bool {
    // SAFETY: the call has no arguments. Old versions of glibc have no function for it.
    unsafe { nix::libc::syscall(nix::libc::SYS_gettid) == nix::libc::c_long::from(nix::libc::getpid()) }
}

#[cfg(not(target_os = "linux"))]
fn is_main_thread() -> bool {
    false
}

/// Returns `None` if the system does not tell. Adds to [`AWAITED`] if the call is `sigwait`.
#[cfg(target_os = "linux")]
fn main_thread_call() -> Option<SystemCall> {
    use std::os::unix::fs::FileExt as _;

    use nix::libc::{self, c_long};

    const SPAWNS: &[c_long] = &[
        libc::SYS_clone,
        libc::SYS_clone3,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_vfork,
    ];
    let call = std::fs::read_to_string("/proc/self/syscall").ok()?;
    let mut words = call.split(' ');
    let number = words.next()?.parse::<c_long>();
    if number == Ok(libc::SYS_rt_sigtimedwait) {
        let (address, mut set) = (u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?, [0; 8]);
        std::fs::File::open("/proc/self/mem").ok()?.read_exact_at(&mut set, address).ok()?;
        // If the call has returned meanwhile, that memory may hold anything.
        if std::fs::read_to_string("/proc/self/syscall").ok()? == call {
            AWAITED.fetch_or(u64::from_ne_bytes(set), Ordering::Relaxed);
        }
    }
    Some(if number.is_ok_and(|number| SPAWNS.contains(&number)) {
        SystemCall::Spawn
    } else {
        SystemCall::Other
    })
}

#[cfg(not(target_os = "linux"))]
fn main_thread_call() -> Option<SystemCall> {
    None
}

/// Reads `/proc`. Returns `None` if that is not available.
fn look_at_main_thread() -> Option<Look> {
    /// Signals 32 and 33, which only libc can block.
    const LIBC_SIGNALS: u64 = 0b11 << 31;
    let before = main_thread_call();
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let after = main_thread_call();
    let bits = status.lines().find_map(|line| line.strip_prefix("SigBlk:"))?;
    let bits = u64::from_str_radix(bits.trim(), 16).ok()?;
    Some(Look {
        blocked: bits & !LIBC_SIGNALS | AWAITED.load(Ordering::Relaxed),
        is_call_known: before.is_some(),
        is_spawning: bits & LIBC_SIGNALS != 0 || [before, after].contains(&Some(SystemCall::Spawn)),
    })
}

/// Returns the first look that shows the program's own mask; `None` if the main thread starts a thread or a process before that.
fn lasting_look(
    blocks_all: &AtomicBool,
    mut look: impl FnMut() -> Option<Look>,
    pause: impl Fn(),
) -> Option<Look> {
    for _ in 0..LOOKS_TO_LAST {
        let seen = look().filter(|seen| !seen.is_spawning)?;
        if (seen.blocked.count_ones() as usize) < NEARLY_ALL || blocks_all.load(Ordering::Relaxed) {
            return Some(seen);
        }
        pause();
    }
    blocks_all.store(true, Ordering::Relaxed);
    look().filter(|seen| !seen.is_spawning)
}

/// Returns `None` if the system does not expose the mask now.
fn main_thread_mask(fallback: SigSet) -> Option<SigSet> {
    let look = lasting_look(&BLOCKS_ALL_FOR_GOOD, look_at_main_thread, || std::thread::sleep(LOOK_INTERVAL))?;
    // What the program had blocked at the start may be what it waits for.
    let is_complete = look.is_call_known || fallback.iter().eq(&blockable());
    let mut signals = *if is_complete { SigSet::empty() } else { fallback }.as_ref();
    // By number, because `Signal` has no real-time signals.
    for number in (1..=64).filter(|number| look.blocked & (1 << (number - 1)) != 0) {
        // SAFETY: the set is initialized.
        unsafe { nix::libc::sigaddset(&raw mut signals, number) };
    }
    // SAFETY: as above.
    Some(unsafe { SigSet::from_sigset_t_unchecked(signals) })
}

#[cfg(test)]
mod tests {
    use std::iter::{repeat, repeat_n};

    use super::*;

    const TERM: u64 = 1 << 14;
    const ALL: u64 = u64::MAX;

    fn blocking(blocked: u64) -> Look {
        Look { blocked, is_spawning: false, is_call_known: true }
    }

    /// Returns the mask, and the number of pauses before it.
    fn judge(blocks_all: &AtomicBool, mut looks: impl Iterator<Item = Look>) -> (Option<u64>, u32) {
        let pauses = Cell::new(0);
        let look = lasting_look(blocks_all, || looks.next(), || pauses.set(pauses.get() + 1));
        (look.map(|look| look.blocked), pauses.get())
    }

    #[test]
    fn a_mask_with_all_signals_that_is_set_for_a_moment_does_not_count() {
        for real in [0, TERM] {
            let looks = repeat_n(blocking(ALL), 5).chain(repeat(blocking(real)));
            assert_eq!(judge(&AtomicBool::new(false), looks), (Some(real), 5));
        }
    }

    #[test]
    fn neither_a_few_signals_nor_the_start_of_a_process_holds_a_callback_up() {
        let (spawning, blocks_all) = (Look { is_spawning: true, ..blocking(ALL) }, AtomicBool::new(false));
        assert_eq!(judge(&blocks_all, repeat(spawning)), (None, 0));
        assert_eq!(judge(&blocks_all, repeat(blocking(TERM))), (Some(TERM), 0));
    }

    #[test]
    fn a_mask_with_all_signals_that_stays_counts_and_holds_up_only_the_first_callback() {
        let blocks_all = AtomicBool::new(false);
        assert_eq!(judge(&blocks_all, repeat(blocking(ALL))), (Some(ALL), LOOKS_TO_LAST));
        assert_eq!(judge(&blocks_all, repeat(blocking(0))), (Some(0), 0));
        assert_eq!(judge(&blocks_all, repeat(blocking(ALL))), (Some(ALL), 0));
    }
}
