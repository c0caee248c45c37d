//! Dials a silo whenever a link is needed, and retries with backoff.

use std::sync::Arc;

use super::Peer;
use crate::telemetry::LINK;
use crate::transport::carrier::{Address, Incoming};
use crate::transport::engine::Engine;
use crate::transport::link::{Link, Outgoing};
use crate::transport::permanent_errors::is_permanent;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, ErrorKind, Result};

impl Peer {
    /// The address to dial and whether to wait for a hello; `None` if no new link is needed.
    fn dial_target(&self) -> Option<(Address, bool)> {
        let state = self.lock();
        let wanted = state.wanted || !self.outbox.is_empty();
        if !wanted || state.migration.is_some() || self.outbox.has_link() {
            return None;
        }
        let expects_hello = state.expects_hello();
        state.address.clone().map(|address| (address, expects_hello))
    }

    /// Opens a link whenever one is needed. Returns once the peer is retired.
    pub(crate) async fn keep_linked(self: Arc<Self>, engine: Arc<Engine>) {
        let mut backoff = Backoff::for_links();
        loop {
            let Some((address, expects_hello)) = self.dial_target() else {
                if self.is_retired() {
                    return;
                }
                self.changed.notified().await;
                continue;
            };
            if self.is_retired() {
                return;
            }
            self.lock().is_dialling = true;
            let attempt = tokio::select! {
                biased;
                attempt = self.dial(&engine, address.clone(), expects_hello) => attempt,
                () = self.until_linked() => Ok(None),
            };
            let endpoint = &address.endpoint;
            let fallback = {
                let mut state = self.lock();
                state.is_dialling = false;
                if self.outbox.has_link() { None } else { state.fallback.take() }
            };
            match attempt {
                Ok(Some((link, incoming))) => {
                    backoff.reset();
                    self.outbox.set_link_error(None);
                    tracing::debug!(target: LINK, silo = %self.id, %endpoint, "linked");
                    self.lock().wanted = false;
                    engine.clone().read_link(link, incoming).await;
                    engine.link_lost(&self.id);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(target: LINK, silo = %self.id, %endpoint, %error, attempt = backoff.attempts(), "no link");
                    if let Some(fallback) = fallback {
                        fallback.attach(&self.outbox);
                        continue;
                    }
                    engine.dial_failed(&self, error);
                    let wait = tokio::time::sleep(backoff.next_wait());
                    tokio::select! {
                        biased;
                        () = wait => {}
                        () = self.until_linked_or_moved(&address) => {}
                    }
                }
            }
        }
    }

    /// Waits until a link dialled by the peer is in use.
    async fn until_linked(&self) {
        while !self.outbox.has_link() && !self.is_retired() {
            self.changed.notified().await;
        }
    }

    /// Waits until a link dialled by the peer is in use or the address has changed.
    async fn until_linked_or_moved(&self, address: &Address) {
        while !self.outbox.has_link() && !self.is_retired() && self.lock().address.as_ref() == Some(address) {
            self.changed.notified().await;
        }
    }

    /// Opens a stream and attaches it to the outbox. Returns `None` if another link was attached first.
    async fn dial(
        &self,
        engine: &Arc<Engine>,
        address: Address,
        expects_hello: bool,
    ) -> Result<Option<(Arc<Link>, Incoming)>> {
        let attempt = DialAttempt(Some(engine.new_link(self.id.clone(), None)));
        let link = attempt.link();
        let timeout = engine.config().connect_timeout;
        let endpoint = address.endpoint.clone();
        let dialled = engine.carrier().dial(address, engine.hello(), Outgoing::new(link.clone()));
        let mut incoming = tokio::time::timeout(timeout, dialled).await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Unreachable, format!("{endpoint} did not answer within {timeout:?}")))
        })?;
        if expects_hello {
            self.wait_for_hello(engine, link, &mut incoming, &endpoint).await?;
        }
        let state = self.lock();
        if self.outbox.has_link() {
            return Ok(None);
        }
        link.attach(&self.outbox);
        drop(state);
        if !expects_hello {
            engine.assume_plain_after_timeout(link);
        }
        Ok(Some((attempt.succeeded(), incoming)))
    }
}

/// A link being dialled. Unless the attempt succeeded, the link is closed on drop: when the wrong silo answers, on a
/// timeout, or when another link was attached first. Otherwise its stream would stay open.
struct DialAttempt(Option<Arc<Link>>);

impl DialAttempt {
    fn link(&self) -> &Arc<Link> {
        self.0.as_ref().expect("the link is present until the attempt succeeds")
    }

    fn succeeded(mut self) -> Arc<Link> {
        self.0.take().expect("the link is present until the attempt succeeds")
    }
}

impl Drop for DialAttempt {
    fn drop(&mut self) {
        if let Some(link) = self.0.take() {
            link.close();
        }
    }
}

impl Engine {
    /// Records a failed attempt to reach a peer. If retrying is useless, the requests queued for the peer fail now.
    fn dial_failed(&self, peer: &Arc<Peer>, error: Error) {
        if is_permanent(&error) {
            for request in peer.outbox.drain() {
                self.refuse_queued(request, error.clone());
            }
        }
        peer.outbox.set_link_error(Some(error));
        self.link_lost(&peer.id);
    }
}
