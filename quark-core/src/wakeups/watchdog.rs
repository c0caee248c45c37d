//! The watchdog thread. Foreign code, such as the program's callbacks, may block or run for a long time while its
//! thread holds back wake-ups; the watchdog then delivers them. It also checks that some thread drives the runtime. One
//! thread per process, asleep while there is nothing to watch.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use super::Wake;
use crate::process::fork::{PerProcess, ProcessGeneration};

/// Interval of the checks, and thus roughly the longest delay of a wake-up.
const TICK: Duration = Duration::from_millis(1);
/// Number of idle checks before the watchdog sleeps. Waking it costs foreign code more than these checks cost.
const MAX_IDLE_TICKS: u32 = 100;

/// Pending wake-ups that the watchdog delivers at its next check, unless their owner takes them first.
#[derive(Default)]
pub(super) struct WakeupBuffer(Mutex<Vec<Arc<dyn Wake>>>);

impl WakeupBuffer {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<dyn Wake>>> {
        self.0.lock().expect("no panic while wake-ups are locked")
    }

    /// Adds a wake-up. Without a watchdog, returns it instead, and the caller must deliver it at once.
    pub(super) fn push(&self, target: Arc<dyn Wake>) -> Option<Arc<dyn Wake>> {
        let Some(watchdog) = watchdog() else { return Some(target) };
        let mut buffer = self.lock();
        buffer.push(target);
        let first = buffer.len() == 1;
        drop(buffer);
        if first {
            watchdog.alert();
        }
        None
    }

    pub(super) fn take(&self) -> Vec<Arc<dyn Wake>> {
        std::mem::take(&mut *self.lock())
    }
}

/// Returns the buffer of this thread, creating it on first use.
pub(super) fn current_thread_buffer() -> Arc<WakeupBuffer> {
    thread_local! {
        static BUFFER: RefCell<Option<(ProcessGeneration, Arc<WakeupBuffer>)>> = const { RefCell::new(None) };
    }
    BUFFER.with_borrow_mut(|own| match own {
        Some((origin, buffer)) if *origin == ProcessGeneration::current() => buffer.clone(),
        _ => own.insert((ProcessGeneration::current(), new_buffer())).1.clone(),
    })
}

/// All buffers that the watchdog checks.
static BUFFERS: PerProcess<Mutex<Vec<Weak<WakeupBuffer>>>> = PerProcess::new();

fn buffers() -> MutexGuard<'static, Vec<Weak<WakeupBuffer>>> {
    BUFFERS.get().lock().expect("no panic while the threads are locked")
}

/// Creates a buffer that the watchdog checks.
pub(super) fn new_buffer() -> Arc<WakeupBuffer> {
    let buffer = Arc::new(WakeupBuffer::default());
    buffers().push(Arc::downgrade(&buffer));
    buffer
}

/// Lets the watchdog deliver a wake-up at its next check. Returns false if there is no watchdog.
pub(crate) fn wake_at_next_check(target: Arc<dyn Wake>) -> bool {
    static BUFFER: PerProcess<OnceLock<Arc<WakeupBuffer>>> = PerProcess::new();
    BUFFER.get().get_or_init(new_buffer).push(target).is_none()
}

/// Delivers all pending wake-ups, then checks the driver. Returns true if there is a reason to check again soon.
fn check() -> bool {
    let mut found = Vec::new();
    buffers().retain(|buffer| {
        let buffer = buffer.upgrade();
        found.extend(buffer.iter().flat_map(|buffer| buffer.take()));
        buffer.is_some()
    });
    let some = !found.is_empty();
    found.into_iter().for_each(|target| target.wake());
    DRIVER_CHECK.get().is_some_and(|check| check()) || some
}

/// The function set by [`set_driver_check`]. Returns true as long as no thread drives the runtime.
static DRIVER_CHECK: OnceLock<fn() -> bool> = OnceLock::new();

/// Sets a function that the watchdog calls at each check. The watchdog stays awake while the function returns true.
pub(crate) fn set_driver_check(check: fn() -> bool) {
    let _ = DRIVER_CHECK.set(check);
}

struct Watchdog {
    thread: Thread,
    /// Cleared before the thread parks; the next alert sets it and unparks the thread.
    awake: AtomicBool,
}

impl Watchdog {
    fn alert(&self) {
        if !self.awake.swap(true, Ordering::SeqCst) {
            self.thread.unpark();
        }
    }
}

/// Wakes the watchdog, which then checks until there is nothing to watch. Returns false if there is no watchdog.
pub(crate) fn alert_watchdog() -> bool {
    watchdog().map(Watchdog::alert).is_some()
}

/// Returns the watchdog, starting it on first use; `None` if the system refused the thread, in which case no wake-ups
/// are held back.
fn watchdog() -> Option<&'static Watchdog> {
    static WATCHDOG: PerProcess<OnceLock<Option<Watchdog>>> = PerProcess::new();
    let watchdog = WATCHDOG.get();
    let start = || {
        let thread = crate::process::threads::start("quark-watchdog", || run(watchdog)).ok()?;
        Some(Watchdog { thread, awake: AtomicBool::new(false) })
    };
    watchdog.get_or_init(start).as_ref()
}

fn run(watchdog: &'static OnceLock<Option<Watchdog>>) {
    let Some(watchdog) = watchdog.wait() else { return };
    loop {
        let mut idle_ticks = 0;
        while idle_ticks < MAX_IDLE_TICKS {
            thread::sleep(TICK);
            idle_ticks = if check() { 0 } else { idle_ticks + 1 };
        }
        // `awake` is cleared before the last check, which finds the wake-ups added earlier. Those added later alert the
        // thread.
        watchdog.awake.store(false, Ordering::SeqCst);
        if check() {
            watchdog.awake.store(true, Ordering::SeqCst);
            continue;
        }
        while !watchdog.awake.load(Ordering::SeqCst) {
            thread::park();
        }
    }
}
