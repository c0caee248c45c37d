//! Looks into the running methods of a Python class, with the functions of `quark._host.stacks`.

use std::sync::Arc;

use pyo3::prelude::*;
use quark_actors::host::{Blocker, Insight, Stack};
use quark_core::BoxFuture;
use quark_core::host::Mailbox;
use tokio::sync::oneshot;

use crate::base::helper_thread::HelperThread;
use crate::base::interpreter_state::call_python;
use crate::bridge::asyncio_bridge::{Bridge, LoopEvent};

pub(crate) struct PythonInsight {
    actor_type: String,
    /// With Python's id of its thread.
    event_loop: Option<(Arc<Mailbox<LoopEvent>>, u64)>,
    thread: HelperThread,
}

impl PythonInsight {
    /// Must be called on the thread of the bridge's loop.
    pub(crate) fn new(actor_type: &str, bridge: Option<&Bound<'_, Bridge>>) -> PyResult<Self> {
        let event_loop = bridge.map(|bridge| {
            let thread = bridge.py().import("threading")?.call_method0("get_ident")?.extract()?;
            PyResult::Ok((bridge.get().mailbox(), thread))
        });
        Ok(Self {
            actor_type: actor_type.to_owned(),
            event_loop: event_loop.transpose()?,
            thread: HelperThread::new(),
        })
    }

    /// Passes a function of `quark._host.stacks` to `ask`, on the helper thread. The result is the default if that fails.
    fn ask<T: Default + Send + 'static>(
        &self,
        function: &'static str,
        ask: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<T> + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let (sender, answer) = oneshot::channel();
        self.thread.run(move |py| {
            if sender.is_closed() {
                return;
            }
            match py.import("quark._host.stacks").and_then(|stacks| ask(&stacks.getattr(function)?)) {
                Ok(found) => drop(sender.send(found)),
                Err(error) => error.write_unraisable(py, None),
            }
        });
        Box::pin(async { answer.await.unwrap_or_default() })
    }
}

impl Insight for PythonInsight {
    fn stacks(&self, actor_id: &str) -> BoxFuture<'static, Vec<Stack>> {
        let actor = (self.actor_type.clone(), actor_id.to_owned());
        self.ask("of_actor", move |function| {
            let found: Vec<(String, Vec<String>)> = call_python(function, actor)?.extract()?;
            Ok(found.into_iter().map(|(method, frames)| Stack { method, frames }).collect())
        })
    }

    fn has_loop(&self) -> bool {
        self.event_loop.is_some()
    }

    fn ping(&self, ping: oneshot::Sender<()>) {
        if let Some((mailbox, _)) = &self.event_loop {
            mailbox.push(LoopEvent::Ping(ping));
        }
    }

    fn blocker(&self) -> BoxFuture<'static, Option<Blocker>> {
        let thread = self.event_loop.as_ref().map(|(_, thread)| *thread);
        self.ask("blocker", move |function| {
            let found: Option<(_, String, String)> = call_python(function, (thread,))?.extract()?;
            Ok(found.map(|(actor, place, line)| Blocker { actor, place, line }))
        })
    }
}
