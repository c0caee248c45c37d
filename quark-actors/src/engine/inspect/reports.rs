//! Passes what has happened to the actors of a type on to the log, the metrics, the health and the supervisors.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use quark_core::host::{Activity, LogThrottle, one_line};
use quark_core::{Error, ErrorKind, Text};

use super::last_errors::LastErrors;
use super::metrics::TypeMetrics;
use crate::persist::type_context::TypeContext;
use crate::rules::actors::Report;
use crate::storage::health::StoreHealth;

pub(crate) struct Reports {
    context: Arc<TypeContext>,
    metrics: TypeMetrics,
    store_health: Arc<StoreHealth>,
    last_errors: LastErrors,
    /// For the starts that fail because of the store.
    outage_log: LogThrottle,
}

impl Reports {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        metrics: TypeMetrics,
        store_health: Arc<StoreHealth>,
    ) -> Self {
        Self {
            context,
            metrics,
            store_health,
            last_errors: LastErrors::default(),
            outage_log: LogThrottle::default(),
        }
    }

    pub(crate) fn metrics(&self) -> &TypeMetrics {
        &self.metrics
    }

    pub(super) fn last_errors(&self) -> &LastErrors {
        &self.last_errors
    }

    pub(crate) fn store_problem(&self) -> Option<String> {
        self.store_health.problem()
    }

    pub(crate) fn add(&self, actor_id: &Text, report: Report) {
        let (actor_type, metrics) = (self.context.name(), &self.metrics);
        match report {
            Report::Started(took, error) => {
                metrics.started(took, error.as_ref().map(Error::kind));
                self.context.report_work(Activity::Start, actor_id, "", error.as_ref());
                if let Some(error) = error {
                    self.last_errors.add(actor_id, Text::default(), &error);
                    let is_outage = error.kind() == ErrorKind::StorageUnavailable;
                    if let Some(others) = if is_outage { self.outage_log.allow() } else { Some(0) } {
                        let suppressed = (others > 0).then_some(others);
                        tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), suppressed, "an actor did not start");
                    }
                }
            }
            Report::Ended(reason) => metrics.ended(reason),
            Report::TurnFailed(method, error) => self.last_errors.add(actor_id, method, &error),
            Report::TimedOut(error) => {
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "a turn takes too long and is ended");
            }
            Report::LastChangeNotStored(error) => {
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "an actor's last state is not stored");
            }
            Report::ChangesLost(error) => {
                tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "the last changes of an actor are lost");
            }
            Report::SetBack => self.store_health.report_rollback(),
        }
    }

    /// Tells the supervising actor, if there is one, that a turn of this actor failed.
    pub(crate) fn notify_supervisor(&self, id: &str, error: &Error) {
        let Some(find) = &self.context.options().supervisor else { return };
        let supervisor = std::panic::catch_unwind(AssertUnwindSafe(|| find(id))).unwrap_or_else(|_| {
            tracing::error!(target: quark_core::HANDLER, actor_type = %self.context.name(), "the supervisor function panicked");
            None
        });
        let (Some(supervisor), Some(caller)) = (supervisor, self.context.caller()) else { return };
        let arguments = serde_json::json!([format!("{}/{id}", self.context.name()), error.message()]);
        let notification = caller.notify(supervisor, "on_child_failure", arguments.to_string());
        self.context.spawn(async move {
            if let Err(error) = notification.await {
                tracing::warn!(target: quark_core::HANDLER, %error, "a supervisor was not told of a failure");
            }
        });
    }
}
