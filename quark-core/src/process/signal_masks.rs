//! Signal masks. Quark's threads block signals, which belong to the program's own threads. Callbacks run with the
//! program's mask, because the threads and processes that they start inherit it.
//!
//! The program's mask is what its main thread blocks for good. That thread also blocks signals for moments, as libc, Python and libuv do
//! while they start a process. A child must not inherit these, and a callback must not unblock a signal that the program waits for. So a
//! signal that is seen blocked for the first time holds the callback up until it is unblocked again, or has stayed blocked for a while.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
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
        if is_main_thread() {
            // SAFETY: the set is initialized.
            let is_blocked = |number: &i32| unsafe { nix::libc::sigismember(signals.as_ref(), *number) } == 1;
            let bits = (1..=64).filter(is_blocked).map(|number| 1_u64 << (number - 1)).sum();
            LASTING.fetch_or(bits, Ordering::Relaxed);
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

/// The signals that the main thread has ever blocked for longer than a moment, a bit for each.
static LASTING: AtomicU64 = AtomicU64::new(0);
/// The signals for which the main thread has been seen in `sigwait`. The system reports them as unblocked meanwhile.
static AWAITED: AtomicU64 = AtomicU64::new(0);

/// The number of looks that a new signal must stay blocked for. Looks are counted instead of the time, which also passes while the
/// process gets no processor.
const LOOKS_TO_LAST: u32 = 100;
/// The most looks, including those while the main thread starts a thread or a process.
const MAX_LOOKS: u32 = 10 * LOOKS_TO_LAST;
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

/// Returns the signals of the first look that are blocked for good, and adds them to `lasting`. Takes further looks only while some are
/// not among those yet.
fn blocked_for_good(first: u64, lasting: &AtomicU64, mut look_again: impl FnMut() -> Option<Look>) -> u64 {
    let (mut blocked, mut counted) = (first, 0);
    for _ in 0..MAX_LOOKS {
        if blocked & !lasting.load(Ordering::Relaxed) == 0 {
            break;
        }
        let Some(look) = look_again() else { break };
        blocked &= look.blocked;
        counted += u32::from(!look.is_spawning);
        if counted == LOOKS_TO_LAST {
            lasting.fetch_or(blocked, Ordering::Relaxed);
        }
    }
    blocked & lasting.load(Ordering::Relaxed)
}

/// Returns `None` if the system does not expose the mask.
fn main_thread_mask(fallback: SigSet) -> Option<SigSet> {
    let first = look_at_main_thread()?;
    LASTING.fetch_or(AWAITED.load(Ordering::Relaxed), Ordering::Relaxed);
    let bits = blocked_for_good(first.blocked, &LASTING, || {
        std::thread::sleep(LOOK_INTERVAL);
        look_at_main_thread()
    });
    // What the program had blocked at the start may be what it waits for.
    let is_complete = first.is_call_known || fallback.iter().eq(&blockable());
    let mut signals = *if is_complete { SigSet::empty() } else { fallback }.as_ref();
    // By number, because `Signal` has no real-time signals.
    for number in (1..=64).filter(|number| bits & (1 << (number - 1)) != 0) {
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

    /// Returns the mask, and the number of looks after the first.
    fn judge(lasting: &AtomicU64, mut looks: impl Iterator<Item = Look>) -> (u64, u32) {
        let (first, mut further) = (looks.next().unwrap().blocked, 0);
        let mask = blocked_for_good(first, lasting, || looks.next().inspect(|_| further += 1));
        (mask, further)
    }

    #[test]
    fn signals_that_are_blocked_for_a_moment_are_left_out() {
        for (momentary, real) in [(ALL, 0), (TERM, 0), (ALL, TERM)] {
            let looks = repeat_n(blocking(momentary), 5).chain(repeat(blocking(real)));
            assert_eq!(judge(&AtomicU64::new(real), looks), (real, 5));
        }
    }

    #[test]
    fn a_slow_start_of_a_process_does_not_make_its_mask_last() {
        let spawning = Look { is_spawning: true, ..blocking(ALL) };
        assert_eq!(judge(&AtomicU64::new(TERM), repeat(spawning)), (TERM, MAX_LOOKS));
    }

    #[test]
    fn signals_that_stay_blocked_count_and_hold_up_only_the_first_callback() {
        for real in [TERM, ALL] {
            let lasting = AtomicU64::new(0);
            assert_eq!(judge(&lasting, repeat(blocking(real))), (real, LOOKS_TO_LAST));
            assert_eq!(judge(&lasting, repeat(blocking(0))), (0, 0));
            assert_eq!(judge(&lasting, repeat(blocking(real))), (real, 0));
        }
    }
}
