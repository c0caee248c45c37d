//! Hand-over and stop of all handlers, and their grace period after the deadline.

use tokio::time::{Duration, Instant};

use super::Inbox;
use crate::requests::handler::{BoxFuture, Handler};

impl Inbox {
    /// Lets all handlers finish their running code.
    pub(crate) async fn finish_code(&self, limit: Option<Instant>) {
        self.end_handlers(Instant::now(), |handler| handler.finish_code(limit)).await;
    }

    /// Lets all handlers end the work that needs the silo to serve.
    pub(crate) async fn before_leaving(&self, deadline: Instant) {
        self.end_handlers(deadline, |handler| handler.before_leaving(deadline)).await;
    }

    /// Lets all handlers hand over to other silos.
    pub(crate) async fn hand_over(&self, deadline: Instant) {
        self.end_handlers(deadline, |handler| handler.hand_over(deadline)).await;
    }

    /// Stops all handlers.
    pub(crate) async fn stop_handlers(&self, deadline: Instant) {
        self.end_handlers(deadline, |handler| handler.stop(deadline)).await;
    }

    /// Handlers observe the deadline themselves and may take a little longer to cancel running work.
    async fn end_handlers(&self, deadline: Instant, end: impl Fn(&dyn Handler) -> BoxFuture<'static, ()>) {
        const GRACE: Duration = Duration::from_secs(2);
        let limited = |handler: &dyn Handler| {
            let (end, limits_itself) = (end(handler), handler.limits_its_stop());
            async move {
                if limits_itself {
                    end.await;
                } else {
                    let _ = tokio::time::timeout_at(deadline + GRACE, end).await;
                }
            }
        };
        let ends = match &*self.handlers.load() {
            Some(handlers) => handlers.all().map(|entry| limited(&*entry.handler)).collect(),
            None => Vec::new(),
        };
        futures_util::future::join_all(ends).await;
    }
}
