//! The [`Handler`] trait.

use std::collections::BTreeMap;
use std::pin::Pin;

use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::metrics::{Backlog, JobTrouble, MetricSet, QueueBacklog, WorkerLoad};
use crate::requests::request::Request;
use crate::types::envelope::Text;

/// Receives requests. Meant for language bindings; Rust programs usually provide an async function instead.
pub trait Handler: Send + Sync + 'static {
    /// Handles a request, which may be answered later. Called in order of arrival, on the runtime's thread or on the
    /// thread of a local caller. Must not block.
    fn handle(&self, request: Request);

    /// Called with the silo's runtime when the silo starts.
    fn start(&self, _runtime: &Handle) {}

    /// Called first in a stop. The silo serves as before until all handlers have let their running code finish. `limit` is the end of
    /// the drain, if that has one. Not a stable interface.
    #[doc(hidden)]
    fn finish_code(&self, _limit: Option<Instant>) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Called when the silo is about to leave, and still serves as before. Not a stable interface.
    #[doc(hidden)]
    fn before_leaving(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Called when the silo begins to leave and is still reachable. The handler has until `deadline` to hand its work
    /// over to other silos.
    fn hand_over(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns true if the handler decides itself by how much it outlasts the deadlines of a stop. Not a stable interface.
    #[doc(hidden)]
    fn limits_its_stop(&self) -> bool {
        false
    }

    /// Adds the handler's actor metrics to a snapshot of the silo's metrics.
    fn collect_metrics(&self, _metrics: &mut MetricSet) {}

    /// Returns the stored messages that the handler counts, by actor type. Not a stable interface.
    #[doc(hidden)]
    fn backlogs(&self) -> BTreeMap<String, Backlog> {
        BTreeMap::new()
    }

    /// Returns the most urgent of the queues that [`backlogs`](Self::backlogs) counts. Not a stable interface.
    #[doc(hidden)]
    fn queue_backlogs(&self) -> Vec<QueueBacklog> {
        Vec::new()
    }

    /// Returns the jobs that need an operator. Not a stable interface.
    #[doc(hidden)]
    fn job_troubles(&self) -> Vec<JobTrouble> {
        Vec::new()
    }

    /// For a task: returns the slots that it shares with the others, and its own running jobs. Not a stable interface.
    #[doc(hidden)]
    fn worker_load(&self) -> Option<WorkerLoad> {
        None
    }

    /// Returns false for a method that the handler is known not to have. Not a stable interface.
    #[doc(hidden)]
    fn may_have_method(&self, _method: &str) -> bool {
        true
    }

    /// Returns true if it decodes values by their types. Any other handler gets its requests without their
    /// [shapes](crate::shaped). Not a stable interface.
    #[doc(hidden)]
    fn reads_shapes(&self) -> bool {
        false
    }

    /// Finds out all that concerns an actor, live or not, as a JSON object. Its members `state`, `stacks` and `error`, at any
    /// depth, may hold the program's values. Not a stable interface.
    #[doc(hidden)]
    fn actor_details(&self, _actor_id: &str) -> Option<BoxFuture<'static, String>> {
        None
    }

    /// Describes an actor and its requests for inspection, as a JSON object; `None` if it is not live.
    fn describe_actor(&self, _actor_id: &str) -> Option<String> {
        None
    }

    /// Returns the number of live actors; `None` if the handler has no actors.
    fn live_actors(&self) -> Option<usize> {
        None
    }

    /// Returns the actor with the most waiting requests, and their number.
    fn longest_queue(&self) -> Option<(Text, usize)> {
        None
    }

    /// Called when the silo leaves and gets no more requests. The silo stops when this future completes, or shortly after
    /// `deadline`.
    fn stop(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// A boxed future that can be sent between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
