//! Handles calls into Quark from `atexit` handlers and destructors, after thread-local storage was destroyed.

use std::cell::Cell;

thread_local! {
    /// Nesting depth of callbacks on this thread. Has no destructor and can therefore be read during thread
    /// exit.
    static CALLBACK_DEPTH: Cell<usize> = const { Cell::new(0) };
    static TLS_PROBE: TlsProbe = const { TlsProbe };
}

/// Detects that the thread-local storage of this thread has been destroyed. `exit` destroys the calling
/// thread's storage before it runs `atexit` handlers and destructors of global objects.
struct TlsProbe;

impl Drop for TlsProbe {
    fn drop(&mut self) {}
}

/// Returns whether the thread-local storage of this thread has been destroyed.
pub(crate) fn is_exiting() -> bool {
    TLS_PROBE.try_with(|_| ()).is_err()
}

/// Runs a callback of the program and counts it in `CALLBACK_DEPTH`, because the callback may call `exit`.
pub(crate) fn track_callback(work: impl FnOnce()) {
    CALLBACK_DEPTH.set(CALLBACK_DEPTH.get() + 1);
    work();
    CALLBACK_DEPTH.set(CALLBACK_DEPTH.get() - 1);
}

/// Runs `work` on a new thread, because the current thread has lost its thread-local storage. Leaves it undone
/// if that is not possible.
///
/// Not generic, or the code that starts a thread would be compiled for each exported function.
#[cold]
pub(crate) fn run_on_exit_thread(work: &mut dyn FnMut()) {
    struct SendToExitThread<'a>(&'a mut dyn FnMut());
    // SAFETY: the sending thread blocks until the other one has ended.
    unsafe impl Send for SendToExitThread<'_> {}

    if CALLBACK_DEPTH.get() > 0 {
        // A callback on this thread called `exit` and never returns. Freeing its silo would wait for it
        // forever.
        return;
    }
    let work = SendToExitThread(work);
    std::thread::scope(|scope| {
        let run = move || {
            let SendToExitThread(work) = { work };
            work();
        };
        if let Ok(thread) = std::thread::Builder::new().name("quark-exit".to_owned()).spawn_scoped(scope, run)
        {
            let _ = thread.join();
        }
    });
}
