//! The ways in which the code of a job learns that it is to stop: a flag, the end of its calls, and an interruption by its host.
//!
//! The flag and the end of the code's calls are one change. Code that has seen the flag can make no further call, and code whose call
//! was refused sees the flag.

use std::sync::{Mutex, MutexGuard};

type Hook = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(crate) struct Interrupter(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    is_set: bool,
    stop_calls: Option<Hook>,
    interrupt: Option<Hook>,
    /// The host can make the code end. A thread can only be told.
    can_interrupt: bool,
    prefers_errors: bool,
}

impl Interrupter {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no panic while locked")
    }

    /// Takes the function that makes the code's further calls fail. That function runs under the lock, so it must not read the flag.
    pub(in crate::rules) fn set_call_stopper(&self, stop_calls: impl FnOnce() + Send + 'static) {
        self.lock().stop_calls = Some(Box::new(stop_calls));
    }

    pub(in crate::rules) fn set(&self, stops_calls: bool) {
        let mut inner = self.lock();
        inner.is_set = true;
        if let Some(stop_calls) = inner.stop_calls.take_if(|_| stops_calls) {
            stop_calls();
        }
    }

    pub(in crate::rules) fn is_set(&self) -> bool {
        self.lock().is_set
    }

    /// Takes the function with which the host ends the code.
    pub(in crate::rules) fn set_interrupt(&self, interrupt: Hook) {
        let inner = &mut *self.lock();
        (inner.can_interrupt, inner.interrupt) = (true, Some(interrupt));
    }

    pub(in crate::rules) fn can_interrupt(&self) -> bool {
        self.lock().can_interrupt
    }

    pub(in crate::rules) fn interrupt(&self) {
        let interrupt = self.lock().interrupt.take();
        interrupt.into_iter().for_each(|interrupt| interrupt());
    }

    /// Records that an interruption would drop the code. If that only waits, its waits fail instead, so that it can clean up.
    pub(crate) fn prefer_errors(&self) {
        self.lock().prefers_errors = true;
    }

    pub(in crate::rules) fn prefers_errors(&self) -> bool {
        self.lock().prefers_errors
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use super::*;

    #[test]
    fn code_that_sees_the_flag_can_make_no_further_call() {
        let (flag, has_calls) = (Interrupter::default(), Arc::new(AtomicBool::new(true)));
        let ((begins, has_begun), (looks, has_looked)) = (mpsc::channel(), mpsc::channel());
        let calls = has_calls.clone();
        flag.set_call_stopper(move || {
            begins.send(()).unwrap();
            // The thread that stops the calls loses its processor here.
            let _ = has_looked.recv_timeout(Duration::from_millis(50));
            calls.store(false, Ordering::SeqCst);
        });
        std::thread::scope(|scope| {
            scope.spawn(|| flag.set(true));
            has_begun.recv().unwrap();
            let seen = (flag.is_set(), has_calls.load(Ordering::SeqCst));
            let _ = looks.send(());
            assert_eq!(seen, (true, false));
        });
    }
}
