//! Decides whether a dialled peer must send a hello before it gets requests, and checks that hello.

use std::sync::Arc;

use futures_util::StreamExt as _;

use super::{Peer, PeerState};
use crate::transport::carrier::{Hello, Inbound, Incoming};
use crate::transport::engine::Engine;
use crate::transport::link::{Link, PeerKind};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};

impl PeerState {
    /// Returns `true` if the peer is known to be a Quark silo, which sends a hello. Plain gRPC servers send none.
    pub(super) fn expects_hello(&self) -> bool {
        self.has_protocol_version || self.has_sent_hello
    }
}

impl Peer {
    /// Waits for the hello, for at most `connect_timeout`, and checks it.
    pub(super) async fn wait_for_hello(
        &self,
        engine: &Engine,
        link: &Arc<Link>,
        incoming: &mut Incoming,
        endpoint: &Endpoint,
    ) -> Result<()> {
        let timeout = engine.config().connect_timeout;
        // No request is sent before the peer's hello. The process at this address might be another silo, or a
        // suspended one that would later read this link alongside a newer one.
        match tokio::time::timeout(timeout, incoming.next()).await {
            Ok(Some(Ok(Inbound::Hello(hello)))) => engine.check_hello(link, hello.as_ref())?,
            Ok(Some(Ok(Inbound::Envelope(_)))) => {
                return Err(Error::new(
                    ErrorKind::Protocol,
                    format!("{endpoint} sent a message before its headers"),
                ));
            }
            Ok(Some(Err(error))) => return Err(error),
            Ok(None) => {
                return Err(Error::new(ErrorKind::Unreachable, format!("{endpoint} closed the stream")));
            }
            Err(_) => {
                // A plain peer, which sends no hello, may have replaced the silo.
                self.lock().has_sent_hello = false;
                let message = format!("{endpoint} accepted, and did not announce itself within {timeout:?}");
                return Err(Error::new(ErrorKind::Unreachable, message));
            }
        }
        Ok(())
    }
}

impl Engine {
    /// Treats a dialled peer as plain if it sends no hello within `connect_timeout`.
    pub(super) fn assume_plain_after_timeout(&self, link: &Arc<Link>) {
        let timeout = self.config().connect_timeout;
        let link = Arc::downgrade(link);
        self.spawn(async move {
            tokio::time::sleep(timeout).await;
            if let Some(link) = link.upgrade() {
                link.set_seems_plain();
            }
        });
    }

    /// Verifies the identity of a dialled peer. Without a hello the peer is plain.
    pub(crate) fn check_hello(&self, link: &Arc<Link>, hello: Option<&Hello>) -> Result<()> {
        let Some(hello) = hello else {
            link.set_kind(PeerKind::Plain);
            return Ok(());
        };
        self.check_cluster(hello)?;
        if hello.silo_id != *link.peer() {
            let message = format!("the silo at that endpoint is {}, not {}", hello.silo_id, link.peer());
            return Err(Error::new(ErrorKind::Unreachable, message));
        }
        link.set_takes_returns(hello.takes_returns);
        link.set_kind(PeerKind::Announced);
        if let Some(peer) = self.peer(link.peer().as_str()) {
            peer.lock().has_sent_hello = true;
        }
        Ok(())
    }
}
