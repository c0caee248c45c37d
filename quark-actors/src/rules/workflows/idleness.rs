//! Whether a run is *idle*, which means that only its journal can wake it. The journal cannot know that, because it sees no branch
//! that is between two steps. So the host is asked.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread::ThreadId;

use quark_core::BoxFuture;

/// Answers with `None` if the run is idle, and otherwise with the line of the program that may still run, which is empty if unknown.
pub type Witness = Box<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

thread_local! {
    /// Is dropped when its thread ends.
    static LIFE: Arc<()> = Arc::new(());
}

/// A run without a witness has only threads that block in their steps.
#[derive(Default)]
pub(crate) struct Idleness(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    witness: Option<Witness>,
    /// The further threads that have taken steps, each with the line of its first.
    threads: Vec<(Weak<()>, String)>,
    /// The threads whose last step has returned an error.
    failed_threads: Vec<ThreadId>,
    /// The run has ended. A witness may refer to the journal, which must then not keep it.
    is_released: bool,
}

impl Idleness {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.0.lock().expect("no panic while locked");
        inner.threads.retain(|(life, _)| life.strong_count() > 0);
        inner
    }

    pub(crate) fn set_witness(&self, witness: Witness) {
        let mut inner = self.lock();
        inner.witness = (!inner.is_released).then_some(witness);
    }

    /// Records that this thread is a branch for as long as it lives.
    pub(crate) fn add_thread(&self, line: &str) {
        let (life, mut inner) = (LIFE.with(Arc::downgrade), self.lock());
        if !inner.threads.iter().any(|(other, _)| other.ptr_eq(&life)) {
            inner.threads.push((life, line.to_owned()));
        }
    }

    pub(crate) fn set_thread_failed(&self, has_failed: bool) {
        let (own, mut inner) = (std::thread::current().id(), self.lock());
        inner.failed_threads.retain(|other| *other != own);
        inner.failed_threads.extend(has_failed.then_some(own));
    }

    /// Returns true if an error may be on its way out of the job's code, and only waits for another thread to end.
    pub(crate) fn may_be_unwinding(&self) -> bool {
        let inner = self.lock();
        !inner.failed_threads.is_empty() && !inner.threads.is_empty()
    }

    pub(crate) fn has_threads(&self) -> bool {
        !self.lock().threads.is_empty()
    }

    /// Answers as a [`Witness`] does.
    pub(crate) async fn live_code(&self) -> Option<String> {
        let answer = {
            let inner = self.lock();
            if let Some((_, line)) = inner.threads.first() {
                return Some(line.clone());
            }
            inner.witness.as_ref()?()
        };
        answer.await
    }

    pub(super) fn release(&self) {
        *self.lock() = Inner { is_released: true, ..Inner::default() };
    }
}
