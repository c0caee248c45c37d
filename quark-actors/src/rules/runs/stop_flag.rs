//! Whether the code of a job was told to stop.
//!
//! The flag and the end of the code's calls are one change. Code that has seen the flag can make no further call, and code whose call
//! was refused sees the flag.

use std::sync::{Mutex, MutexGuard};

#[derive(Default)]
pub(super) struct StopFlag(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    is_set: bool,
    stop_calls: Option<Box<dyn FnOnce() + Send>>,
}

impl StopFlag {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no panic while locked")
    }

    /// Takes the function that makes the code's further calls fail. That function runs under the lock, so it must not read the flag.
    pub(super) fn set_call_stopper(&self, stop_calls: impl FnOnce() + Send + 'static) {
        self.lock().stop_calls = Some(Box::new(stop_calls));
    }

    pub(super) fn set(&self, stops_calls: bool) {
        let mut inner = self.lock();
        inner.is_set = true;
        if let Some(stop_calls) = inner.stop_calls.take_if(|_| stops_calls) {
            stop_calls();
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.lock().is_set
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
        let (flag, has_calls) = (StopFlag::default(), Arc::new(AtomicBool::new(true)));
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
