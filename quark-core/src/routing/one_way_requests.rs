//! Sends one-way requests, and decides when they count as sent.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::router::{Destination, Router};
use crate::transport::{Dispatch, OneWayHandoff, Peer, begin_call_span};
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::error::Result;

impl Router {
    /// Sends a one-way request. Completes when it is queued on a live link or in the local inbox.
    pub(crate) async fn notify(&self, mut envelope: PooledEnvelope, timeout: Option<Duration>) -> Result<()> {
        envelope.one_way = true;
        let now = Instant::now();
        let (mut envelope, deadline) = self.prepare(envelope, timeout, now)?;
        let span = begin_call_span(self.engine.metrics(), &mut envelope);
        let sent = self.notify_prepared(envelope, deadline, now).await;
        if let Some(span) = span {
            span.end(sent.as_ref().err());
        }
        sent
    }

    async fn notify_prepared(
        &self,
        mut envelope: PooledEnvelope,
        deadline: Instant,
        now: Instant,
    ) -> Result<()> {
        let peer = match self.choose(&self.routes.load(), &mut envelope)? {
            Destination::Local => None,
            Destination::Remote(peer) => Some(peer.clone()),
        };
        match peer {
            None => self.deliver_locally(Dispatch::new(envelope, deadline, None), now).map(drop),
            Some(peer) => self.post(&peer, envelope, deadline).await,
        }
    }

    /// Puts a one-way request into the outbox, in order with the others, and, if there is no live link yet, waits until
    /// a link has taken it.
    async fn post(&self, peer: &Arc<Peer>, envelope: PooledEnvelope, deadline: Instant) -> Result<()> {
        let (handoff, mut sender) = OneWayHandoff::new();
        let dispatch = Dispatch { envelope, deadline, completion: None, handoff: Some(handoff) };
        self.engine.send(peer, dispatch).await.map_err(|(_, error)| error)?;
        if !peer.outbox.has_link() || !self.engine.is_running() {
            let _ = tokio::time::timeout_at(deadline, sender.settled()).await;
            if sender.give_up() {
                return Err(self.engine.not_sent(peer));
            }
        }
        sender.disarm();
        Ok(())
    }
}
