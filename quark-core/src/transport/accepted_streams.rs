//! Decides which streams opened by peers are accepted, and attaches them to their [`Peer`](super::Peer).

use std::sync::Arc;

use tokio::sync::watch;

use super::carrier::{Accept, AcceptedStream, Hello, Incoming};
use super::engine::Engine;
use super::link::{Link, Outgoing, PeerKind};
use super::receiving::read_link;
use super::sender_check::Origins;
use crate::tls::Proof;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;

impl Accept for Engine {
    fn accept(&self, hello: Option<Hello>, proof: &Proof) -> Result<Box<dyn AcceptedStream>> {
        if self.is_leaving() {
            return Err(Error::new(ErrorKind::Unreachable, format!("silo {} is leaving", self.local())));
        }
        let origins = Origins::from_proof(proof, hello.as_ref())?;
        let takes_returns = hello.as_ref().is_some_and(|hello| hello.takes_returns);
        let (peer, kind) = match hello {
            None => (SiloId::plain(), PeerKind::Plain),
            Some(hello) => {
                self.check_cluster(&hello)?;
                if hello.silo_id == *self.local() {
                    return Err(Error::new(
                        ErrorKind::IdInUse,
                        format!("this silo has the id {} itself", self.local()),
                    ));
                }
                check_link_limit(self, &hello.silo_id)?;
                (hello.silo_id, PeerKind::Announced)
            }
        };
        let link = self.new_link(peer, Some((kind, origins)));
        link.set_takes_returns(takes_returns);
        link.set_anonymous(matches!(proof, Proof::Anonymous));
        Ok(Box::new(AcceptedLink { engine: self.this().ok_or_else(not_running)?, link }))
    }

    fn hello(&self) -> Hello {
        self.hello()
    }

    fn serving(&self) -> watch::Receiver<bool> {
        self.watch_serving()
    }
}

/// # Errors
/// `UNREACHABLE` if the peer has `max_links_per_peer` links already.
fn check_link_limit(engine: &Engine, peer: &SiloId) -> Result<()> {
    let limit = engine.config().max_links_per_peer;
    if engine.links_of(peer) < limit {
        return Ok(());
    }
    let message = format!("silo {peer} has {limit} links to silo {} already", engine.local());
    Err(Error::new(ErrorKind::Unreachable, message))
}

/// An accepted stream that has not been started yet.
struct AcceptedLink {
    engine: Arc<Engine>,
    link: Arc<Link>,
}

impl AcceptedStream for AcceptedLink {
    fn run(self: Box<Self>, incoming: Incoming) -> Outgoing {
        let Self { engine, link } = *self;
        let outgoing = Outgoing::new(link.clone());
        // The link is added before the peer is looked up, so that the peer is not removed as unused in
        // between.
        let reading = read_link(engine.clone(), link.clone(), incoming);
        if link.is_announced() && !link.peer().is_client() {
            engine.get_or_create_peer(link.peer()).adopt(&link, engine.local() < link.peer());
        }
        engine.spawn(reading);
        outgoing
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Weak;

    use futures_util::StreamExt as _;

    use super::*;
    use crate::transport::TransportConfig;
    use crate::transport::http2_and_http3::Networks;

    async fn engine() -> (Arc<Engine>, Weak<dyn crate::transport::RequestReceiver>) {
        struct IgnoreRequests;
        impl crate::transport::RequestReceiver for IgnoreRequests {
            fn receive(&self, requests: &mut Vec<crate::requests::request::Request>) {
                requests.clear();
            }
            fn link_lost(&self, _peer: &SiloId) {}
            fn resend(&self, _requests: Vec<crate::transport::QueuedRequest>) {}
        }
        let config = TransportConfig::default();
        let me: SiloId = "me".parse().unwrap();
        let carrier = Arc::new(Networks::new(&me, &config, None).unwrap());
        let engine = Engine::new(me, config, carrier);
        let receiver: Weak<dyn crate::transport::RequestReceiver> = Weak::<IgnoreRequests>::new();
        engine.start(receiver.clone(), None).await.unwrap();
        (engine, receiver)
    }

    fn hello(engine: &Engine, id: &str) -> Option<Hello> {
        Some(Hello { silo_id: id.parse().unwrap(), ..engine.hello() })
    }

    fn open(engine: &Engine, id: &str) -> (tokio::sync::oneshot::Sender<()>, Outgoing) {
        let (hang_up, hung_up) = tokio::sync::oneshot::channel();
        let incoming = futures_util::stream::once(hung_up).filter_map(|_| async { None }).boxed();
        (hang_up, engine.accept(hello(engine, id), &Proof::Plaintext).unwrap().run(incoming))
    }

    #[tokio::test]
    async fn links_of_one_silo_are_limited() {
        let (engine, _receiver) = engine().await;
        let held: Vec<_> = (0..8).map(|_| open(&engine, "peer")).collect();
        let error = engine.accept(hello(&engine, "peer"), &Proof::Plaintext).err().expect("over the limit");
        assert_eq!(error.kind(), ErrorKind::Unreachable);
        assert_eq!(error.message(), "silo peer has 8 links to silo me already");
        let _other = open(&engine, "other");
        drop(held);
        until(|| engine.links_of(&"peer".parse().unwrap()) == 0).await;
        open(&engine, "peer");
    }

    #[tokio::test]
    async fn peers_without_an_endpoint_are_removed_with_their_last_link() {
        let (engine, _receiver) = engine().await;
        for i in 0..100 {
            drop(open(&engine, &format!("stranger-{i}")));
        }
        until(|| engine.known_peers() == 0).await;
        // A peer with a known endpoint stays.
        let info = crate::silo_info::SiloInfo::new("a".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        engine.peer_of(&info);
        drop(open(&engine, "a"));
        until(|| engine.links_of(&info.silo_id) == 0).await;
        assert_eq!(engine.known_peers(), 1);
    }

    async fn until(condition: impl Fn() -> bool) {
        let waiting = async {
            while !condition() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(20), waiting).await.expect("timed out");
    }
}
