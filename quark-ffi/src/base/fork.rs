//! Detects forked children, in which no thread of Quark exists.

use std::ffi::c_int;
use std::sync::Once;

use quark_core::host;

unsafe extern "C" {
    /// Declared here instead of depending on a crate for one function. Every libc with threads has it.
    fn pthread_atfork(
        prepare: Option<unsafe extern "C" fn()>,
        parent: Option<unsafe extern "C" fn()>,
        child: Option<unsafe extern "C" fn()>,
    ) -> c_int;
}

unsafe extern "C" fn in_child() {
    host::after_fork_in_child();
}

/// Installs a handler that marks forked children, once per process. If that fails for lack of memory, the fork
/// checks compare process ids, which costs a system call each time.
pub(crate) fn install_fork_handler() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // SAFETY: the function is safe to call in a child and stays mapped, because the library is never
        // unloaded.
        if unsafe { pthread_atfork(None, None, Some(in_child)) } == 0 {
            host::fork_hook_installed();
        }
    });
}

/// Returns whether this is a forked child. Objects must not be used there: a thread of the parent may hold
/// their locks.
pub(crate) fn is_forked_child() -> bool {
    host::check_fork().is_err()
}
