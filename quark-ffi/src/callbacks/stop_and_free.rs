//! Stopping and freeing silos, clients, memberships and transports, even from inside their own callbacks.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Client, Membership, Result, Silo, Transport, host};

use crate::callbacks::callbacks_and_finalizers::CallbackHost;

pub(crate) trait Stoppable: Send + Sync + 'static {
    fn stop(&self, drain: Duration) -> impl Future<Output = Result<()>> + Send;
}

impl Stoppable for Silo {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await;
        Ok(())
    }
}

impl Stoppable for Client {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await;
        Ok(())
    }
}

impl Stoppable for Transport {
    async fn stop(&self, drain: Duration) -> Result<()> {
        self.stop(drain).await;
        Ok(())
    }
}

impl Stoppable for Membership {
    async fn stop(&self, _drain: Duration) -> Result<()> {
        self.stop().await
    }
}

/// A silo, client, membership or transport of `quark_core`, with its `CallbackHost`.
pub(crate) struct CoreHandle<T: Stoppable> {
    core: Arc<T>,
    host: Arc<CallbackHost>,
    /// Held during a stop, so that concurrent stops wait for each other.
    stopping: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Stoppable> CoreHandle<T> {
    pub(crate) fn new(core: T, host: Arc<CallbackHost>) -> Self {
        Self { core: Arc::new(core), host, stopping: Arc::default() }
    }

    pub(crate) fn core(&self) -> Arc<T> {
        self.core.clone()
    }

    /// Stops the object and waits until it has stopped. Inside one of its own callbacks, returns at once and
    /// stops it after the callback has returned.
    pub(crate) fn stop(&self, drain: Duration) -> Result<()> {
        let runtime = host::handle()?;
        let (core, stopping) = (self.core.clone(), self.stopping.clone());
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

    /// Drops the object without notifying the cluster, then waits for callbacks and finalizers. Inside one of
    /// its own callbacks, returns at once and does this after the callback has returned.
    pub(crate) fn free(self) {
        let Ok(runtime) = host::handle() else {
            // A forked child has none of the threads to wait for.
            std::mem::forget(self);
            return;
        };
        let Self { core, host, stopping } = self;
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
        }
    }
}
