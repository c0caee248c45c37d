//! Notifies supervisors of failed turns. The failure policy (resume, restart, stop) is applied in `lifecycle`.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use quark_core::Error;

use crate::actor_type::Type;
use crate::host::Host;

impl<H: Host> Type<H> {
    /// Tells the supervising actor, if there is one, that a turn of this actor failed.
    pub(crate) fn notify_supervisor(self: &Arc<Self>, id: &str, error: &Error) {
        let Some(find) = &self.options.supervisor else { return };
        let found = std::panic::catch_unwind(AssertUnwindSafe(|| find(id)));
        let supervisor = found.unwrap_or_else(|_| {
            tracing::error!(target: quark_core::HANDLER, actor_type = %self.name, "the supervisor function panicked");
            None
        });
        let (Some(supervisor), Some(caller), Some(runtime)) =
            (supervisor, self.caller.get(), self.runtime.get())
        else {
            return;
        };
        let arguments = serde_json::json!([format!("{}/{id}", self.name), error.message()]);
        let notification = caller.notify(supervisor, "on_child_failure", arguments.to_string());
        runtime.spawn(async move {
            if let Err(error) = notification.await {
                tracing::warn!(target: quark_core::HANDLER, %error, "a supervisor was not told of a failure");
            }
        });
    }
}
