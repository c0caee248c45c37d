//! The room that is left on the stack of the current thread.

use std::ops::Range;

/// Returns the number of bytes by which the stack can still grow; 0 if that is unknown, as on the stack of a fiber.
pub(crate) fn bytes_left() -> usize {
    thread_local! {
        static STACK: Range<usize> = addresses().unwrap_or_default();
    }
    let marker = 0u8;
    let here = std::ptr::from_ref(std::hint::black_box(&marker)).addr();
    STACK.with(|stack| if stack.contains(&here) { here - stack.start } else { 0 })
}

/// Returns the addresses of the stack that the system has given to this thread.
#[cfg(target_os = "linux")]
fn addresses() -> Option<Range<usize>> {
    use nix::libc;
    let mut attributes = std::mem::MaybeUninit::uninit();
    let (mut start, mut size) = (std::ptr::null_mut(), 0);
    // SAFETY: the attributes are read and destroyed only after they have been initialized.
    unsafe {
        if libc::pthread_getattr_np(libc::pthread_self(), attributes.as_mut_ptr()) != 0 {
            return None;
        }
        libc::pthread_attr_getstack(attributes.as_ptr(), &raw mut start, &raw mut size);
        libc::pthread_attr_destroy(attributes.as_mut_ptr());
    }
    Some(start.addr()..start.addr() + size)
}

#[cfg(not(target_os = "linux"))]
fn addresses() -> Option<Range<usize>> {
    None
}
