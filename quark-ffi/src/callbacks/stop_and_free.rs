//! Stopping and freeing silos, clients, memberships and transports, even from inside their own callbacks.

use std::ffi::c_void;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::{Client, Error, ErrorKind, Membership, Result, Silo, Transport, host};

use crate::callbacks::callbacks_and_finalizers::{CallbackHost, UserData};
use crate::callbacks::log;

pub(crate) trait Stoppable: Send + Sync + 'static {
    fn stop(&self, drain: Duration) -> impl Future<Output = Result<()>> + Send;
}

impl Stoppable for Silo {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await
    }
}

impl Stoppable for Client {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await
    }
}

impl Stoppable for Transport {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await
    }
}

impl Stoppable for Membership {
    async fn stop(&self, _drain: Duration) -> Result<()> {
        self.stop().await
    }
}

/// A silo, client, membership or transport of `quark_core`, with its `CallbackHost`.
pub(crate) struct CoreHandle<T: Stoppable> {
    /// `None` once it is being freed.
    core: Mutex<Option<Arc<T>>>,
    host: Arc<CallbackHost>,
    /// Held during a stop, so that concurrent stops wait for each other.
    stopping: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Stoppable> CoreHandle<T> {
    pub(crate) fn new(core: T, host: Arc<CallbackHost>) -> Self {
        Self { core: Mutex::new(Some(Arc::new(core))), host, stopping: Arc::default() }
    }

    /// # Errors
    /// `NOT_RUNNING` in a forked child, and in a callback that still runs while the object is freed.
    pub(crate) fn core(&self) -> Result<Arc<T>> {
        host::check_fork()?;
        self.locked_core()
            .clone()
            .ok_or_else(|| Error::new(ErrorKind::NotRunning, "the object is being freed"))
    }

    fn locked_core(&self) -> MutexGuard<'_, Option<Arc<T>>> {
        self.core.lock().expect("no panic while locked")
    }

    /// Stops the object and waits until it has stopped. Inside one of its own callbacks, returns at once and
    /// stops it after the callback has returned.
    pub(crate) fn stop(&self, drain: Duration) -> Result<()> {
        let runtime = host::handle()?;
        let (Ok(core), stopping) = (self.core(), self.stopping.clone()) else { return Ok(()) };
        let work = async move {
            let _one_at_a_time = stopping.lock().await;
            core.stop(drain).await
        };
        if self.host.is_in_callback() {
            self.host.after_callback(move || drop(runtime.spawn(work)));
            return Ok(());
        }
        host::check_may_block()?;
        let (done, waiter) = host::result_channel();
        runtime.spawn(async move { done.send(work.await) });
        self.host.wait(waiter)
    }

    /// Drops the core of an object of the C interface without notifying the cluster, then waits for callbacks and finalizers. Inside
    /// one of its own callbacks, returns at once and does this after the callback has returned. The object itself goes with the
    /// finalizers, because running callbacks may still use it.
    ///
    /// # Safety
    /// `object` is NULL or from `Box::into_raw`, and from now on only its callbacks use it.
    pub(crate) unsafe fn free<O>(object: *mut O, handle: fn(&O) -> Option<&Self>) {
        unsafe extern "C" fn drop_object<O>(object: *mut c_void) {
            // SAFETY: the last callback has returned.
            drop(unsafe { Box::from_raw(object.cast::<O>()) });
        }
        // A forked child has none of the threads to wait for.
        // SAFETY: required of the caller.
        let (Some(borrowed), Ok(runtime)) = (unsafe { object.as_ref() }, host::handle()) else { return };
        let object = UserData::new(object.cast(), Some(drop_object::<O>));
        let Some(this) = handle(borrowed) else { return };
        let (core, host, stopping) = (this.locked_core().take(), this.host.clone(), this.stopping.clone());
        host.keep(object);
        let end = {
            let host = host.clone();
            move || {
                drop(core);
                host.close();
            }
        };
        if host.is_in_callback() {
            let work = async move {
                // Wait for a stop started by the same callback.
                let _one_at_a_time = stopping.lock().await;
                end();
            };
            host.after_callback(move || drop(runtime.spawn(work)));
            return;
        }
        end();
        // A callback that was running during a fork never returns in the child.
        if host.origin.is_current() {
            let _ = host.wait(host.finalized());
            log::flush_default();
        }
    }
}
