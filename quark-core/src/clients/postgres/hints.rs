//! Hints through `NOTIFY` and `LISTEN`, on a connection that also does other work.
//!
//! A process behind a pooler sends, but does not listen: the server's process would go on listening for the pooler's other clients.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use super::PostgresLink;
use crate::hints::HintChannel;
use crate::ring::hash;

/// All transactions with `NOTIFY` commit one after another, and one of an application may wait for a standby.
const NOTIFY: &str = "SELECT set_config('lock_timeout', '100ms', true), pg_notify($1, $2)";

/// The channel of one part of a cluster.
pub struct PostgresHints {
    link: Arc<PostgresLink>,
    channel: String,
}

impl PostgresHints {
    /// `part` is the name of a [part](super::PostgresPart).
    #[must_use]
    pub fn new(link: Arc<PostgresLink>, part: &str, cluster: &str) -> Self {
        Self { link, channel: Self::channel(part, cluster) }
    }

    /// Returns the name of the channel, which has no room for that of the cluster.
    #[must_use]
    pub fn channel(part: &str, cluster: &str) -> String {
        format!("quark_{part}_{:x}", hash(cluster))
    }
}

impl HintChannel for PostgresHints {
    fn send(&self, text: String) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.link.ask(NOTIFY, &[&self.channel.as_str(), &text.as_str()], false).await.is_ok()
        })
    }

    fn listen(&self) -> BoxFuture<'_, Option<BoxStream<'static, String>>> {
        Box::pin(self.link.listen(&self.channel))
    }

    fn unlisten(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.link.unlisten())
    }
}
