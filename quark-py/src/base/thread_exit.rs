//! Keeps the exit of the interpreter from unwinding Quark's own threads.
//!
//! CPython before 3.14 calls `pthread_exit` in a thread that wants the GIL while the interpreter is finalized. glibc then unwinds the
//! stack, which aborts the process at the frames of Rust. That can happen wherever an object is dropped, because its finalizer may
//! release the GIL. So such a thread is parked forever instead, as CPython 3.14 does it.

use pyo3::prelude::*;

/// Like [`Python::try_attach`], for a thread that Quark has started.
pub(crate) fn attach<T>(work: impl FnOnce(Python<'_>) -> T) -> Option<T> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    let _guard = glibc::ParkAtExit::new();
    Python::try_attach(work)
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc {
    use std::ffi::{c_int, c_void};

    /// Has the size of `struct _pthread_cleanup_buffer`.
    type Buffer = [usize; 4];

    // Both belong to the Linux Standard Base.
    unsafe extern "C" {
        fn _pthread_cleanup_push(
            buffer: *mut Buffer,
            routine: extern "C" fn(*mut c_void),
            argument: *mut c_void,
        );
        fn _pthread_cleanup_pop(buffer: *mut Buffer, execute: c_int);
    }

    /// A cleanup handler runs once its buffer is no longer on the stack. This one is on the heap, so it runs before any frame is left.
    pub(super) struct ParkAtExit(*mut Buffer);

    impl ParkAtExit {
        pub(super) fn new() -> Self {
            let buffer = Box::into_raw(Box::default());
            // SAFETY: the buffer lives until it is popped, on this thread.
            unsafe { _pthread_cleanup_push(buffer, park, std::ptr::null_mut()) };
            Self(buffer)
        }
    }

    impl Drop for ParkAtExit {
        fn drop(&mut self) {
            // SAFETY: the buffer is from `Box::into_raw`, and is the last that this thread has pushed.
            unsafe {
                _pthread_cleanup_pop(self.0, 0);
                drop(Box::from_raw(self.0));
            }
        }
    }

    extern "C" fn park(_: *mut c_void) {
        loop {
            std::thread::park();
        }
    }
}
