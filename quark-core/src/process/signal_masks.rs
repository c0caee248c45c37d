//! Signal masks. Quark's threads block signals, which belong to the program's own threads. Callbacks run with the
//! program's mask, because the threads and processes that they start inherit it.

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
        Self(SigSet::thread_get_mask().unwrap_or_else(|_| SigSet::empty()))
    }

    fn now(self) -> SigSet {
        thread_local! {
            static CACHED: Cell<Option<(Instant, SigSet)>> = const { Cell::new(None) };
        }
        let (now, cached) = (Instant::now(), CACHED.get());
        if let Some((then, signals)) = cached
            && now.duration_since(then) < MASK_CACHE_TIME
        {
            return signals;
        }
        let Some(signals) = main_thread_mask(self.0) else {
            return cached.map_or(self.0, |(_, signals)| signals);
        };
        CACHED.set(Some((now, signals)));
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

/// The signals for which the main thread has been seen in `sigwait`, a bit for each. The system reports them as unblocked meanwhile.
static AWAITED: AtomicU64 = AtomicU64::new(0);

/// Adds to those. Returns `None` if the system does not tell what the main thread does.
#[cfg(target_os = "linux")]
fn note_awaited_signals() -> Option<()> {
    use std::os::unix::fs::FileExt as _;

    let call = std::fs::read_to_string("/proc/self/syscall").ok()?;
    let mut words = call.split(' ');
    if words.next()?.parse() == Ok(nix::libc::SYS_rt_sigtimedwait) {
        let (address, mut set) = (u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?, [0; 8]);
        std::fs::File::open("/proc/self/mem").ok()?.read_exact_at(&mut set, address).ok()?;
        // If the call has returned meanwhile, that memory may hold anything.
        if std::fs::read_to_string("/proc/self/syscall").ok()? == call {
            AWAITED.fetch_or(u64::from_ne_bytes(set), Ordering::Relaxed);
        }
    }
    Some(())
}

#[cfg(not(target_os = "linux"))]
fn note_awaited_signals() -> Option<()> {
    None
}

/// Reads the mask from `/proc`. Returns `None` if that is not available, or while libc or Quark block signals for a
/// moment to start a thread or a process.
fn main_thread_mask(fallback: SigSet) -> Option<SigSet> {
    /// Signals 32 and 33, which programs cannot block.
    const LIBC_SIGNALS: u64 = 0b11 << 31;
    let is_known = note_awaited_signals().is_some();
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    note_awaited_signals();
    let bits = status.lines().find_map(|line| line.strip_prefix("SigBlk:"))?;
    let bits = u64::from_str_radix(bits.trim(), 16).ok().filter(|bits| bits & LIBC_SIGNALS == 0)?;
    let bits = bits | AWAITED.load(Ordering::Relaxed);
    // What the program had blocked at the start may be what it waits for.
    let mut signals =
        *if is_known || fallback.iter().eq(&blockable()) { SigSet::empty() } else { fallback }.as_ref();
    // By number, because `Signal` has no real-time signals.
    for number in (1..=64).filter(|number| bits & (1 << (number - 1)) != 0) {
        // SAFETY: the set is initialized.
        unsafe { nix::libc::sigaddset(&raw mut signals, number) };
    }
    // SAFETY: as above.
    let signals = unsafe { SigSet::from_sigset_t_unchecked(signals) };
    signals.iter().ne(&blockable()).then_some(signals)
}
