//! Reads links: completes calls with responses, passes requests to the
//! [`RequestReceiver`](super::RequestReceiver) and handles control messages.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream as _;
use tokio::time::Instant;

use super::carrier::{Inbound, Incoming};
use super::control_messages;
use super::engine::Engine;
use super::link::{Link, PeerKind};
use super::message_ids::check_received_id;
use super::payload_parts::{AssembledPayload, PartAssembler};
use super::peer::check_hello;
use super::pending_calls::FreedPermits;
use super::reconnect_order::{LatestEpoch, LinkEpoch};
use super::send_windows::units_of;
use crate::requests::credit::Credit;
use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, payload_too_large};
use crate::types::envelope::{Envelope, EnvelopeKind};
use crate::types::error::{Delivered, Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;
use crate::wakeups;

/// The maximum number of messages read from one link before other tasks run.
const MAX_BATCH: usize = 256;

/// Upper limit of received timeouts, in milliseconds (366 days), so that the current time plus a timeout cannot
/// overflow.
const MAX_TIMEOUT_MS: u64 = 366 * 24 * 3600 * 1000;

/// Reads one link.
struct LinkReader<'a> {
    engine: &'a Engine,
    link: &'a Arc<Link>,
    /// The sender's latest epoch and that of this link; `None` until the link has announced one.
    epochs: Option<(Arc<LatestEpoch>, LinkEpoch)>,
    /// The arrival time of the current batch, so that the clock is not read for each message.
    now: Instant,
    /// A newer link of the same sender has replaced this one.
    is_outdated: bool,
    /// Requests of the current batch, to be delivered together.
    arrived: Vec<Request>,
    freed_permits: FreedPermits<'a>,
    request_parts: PartAssembler,
    response_parts: PartAssembler,
    /// Payload bytes of the current batch.
    received_bytes: usize,
    /// The number of the next request that needs credit.
    next_credit: u64,
}

/// The reason why a batch ended.
enum BatchEnd {
    /// [`MAX_BATCH`] is reached.
    MoreToRead,
    /// The sender announced an epoch for this link.
    NewEpoch(LinkEpoch),
    StreamEnded,
}

/// Reads a link until it ends, then closes it and fails the calls lost with it.
pub(crate) fn read_link(
    engine: Arc<Engine>,
    link: Arc<Link>,
    mut incoming: Incoming,
) -> impl Future<Output = ()> + Send + 'static {
    /// Closes the link even if the task is aborted or never polled. Otherwise the link and its outbox
    /// would keep each other alive.
    struct CloseOnDrop(Arc<Engine>, Arc<Link>, Option<Error>);
    impl Drop for CloseOnDrop {
        fn drop(&mut self) {
            self.0.close_link(&self.1, self.2.take());
        }
    }
    engine.add_link(&link);
    let close = CloseOnDrop(engine.clone(), link.clone(), None);
    async move {
        let mut close = close;
        let _presence = engine.sender_epochs().register_link(link.peer());
        let mut reader = LinkReader {
            engine: &engine,
            link: &link,
            epochs: None,
            now: Instant::now(),
            is_outdated: false,
            arrived: Vec::new(),
            freed_permits: engine.calls().freed_permits(),
            request_parts: PartAssembler::default(),
            response_parts: PartAssembler::default(),
            received_bytes: 0,
            next_credit: 0,
        };
        let ended = std::future::poll_fn(|cx| wakeups::run(|| reader.poll_read(&mut incoming, cx))).await;
        if ended.is_ok() && !link.is_dialled() {
            link.peer_finished();
            std::future::poll_fn(|cx| link.poll_written(cx)).await;
        }
        close.2 = ended.err();
    }
}

impl LinkReader<'_> {
    fn poll_read(&mut self, incoming: &mut Incoming, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.now = Instant::now();
        let epochs = self.epochs.clone();
        // Locked until the batch is delivered, so that no newer epoch of this sender begins meanwhile.
        let latest = epochs.as_ref().map(|(latest, own)| (latest.lock(), own.number));
        self.is_outdated = latest.as_ref().is_some_and(|(latest, own)| **latest > *own);
        let end = self.read_batch(incoming, cx);
        self.deliver();
        self.freed_permits.release();
        let received = std::mem::take(&mut self.received_bytes) as u64;
        self.engine.metrics().traffic.received.fetch_add(received, Ordering::Relaxed);
        drop(latest);
        match end? {
            Poll::Ready(BatchEnd::StreamEnded) => return Poll::Ready(Ok(())),
            Poll::Ready(BatchEnd::MoreToRead) => cx.waker().wake_by_ref(),
            Poll::Ready(BatchEnd::NewEpoch(epoch)) => {
                let latest = self.engine.sender_epochs().latest_of(self.link.peer(), epoch);
                latest.advance_to(epoch);
                self.epochs = Some((latest, epoch));
                cx.waker().wake_by_ref();
            }
            Poll::Pending => {}
        }
        Poll::Pending
    }

    fn read_batch(&mut self, incoming: &mut Incoming, cx: &mut Context<'_>) -> Result<Poll<BatchEnd>> {
        for _ in 0..MAX_BATCH {
            if self.link.pauses_reading(cx) {
                return Ok(Poll::Pending);
            }
            match Pin::new(&mut *incoming).poll_next(cx) {
                Poll::Ready(Some(Ok(Inbound::Envelope(envelope)))) => {
                    self.received_bytes += envelope.payload_len();
                    if let Some(epoch) = self.receive(envelope)? {
                        return Ok(Poll::Ready(BatchEnd::NewEpoch(epoch)));
                    }
                }
                Poll::Ready(Some(Ok(Inbound::Hello(hello)))) => {
                    check_hello(self.engine, self.link, hello.as_ref())?;
                }
                Poll::Ready(Some(Err(error))) => return Err(error),
                Poll::Ready(None) => return Ok(Poll::Ready(BatchEnd::StreamEnded)),
                Poll::Pending => return Ok(Poll::Pending),
            }
        }
        Ok(Poll::Ready(BatchEnd::MoreToRead))
    }

    /// Handles one message. Returns the epoch if the message announces one.
    fn receive(&mut self, envelope: Box<Envelope>) -> Result<Option<LinkEpoch>> {
        check_received_id(&envelope.message_id)?;
        let kind = match self.link.kind() {
            Some(PeerKind::Announced) => envelope.kind,
            // A plain peer's messages are responses on a stream that we opened, and requests on one that it
            // opened.
            _ if self.link.is_dialled() => EnvelopeKind::Response,
            _ => EnvelopeKind::Request,
        };
        if kind == EnvelopeKind::Request {
            self.receive_request(envelope)?;
            return Ok(None);
        }
        // Requests received earlier are delivered first.
        self.deliver();
        match kind {
            EnvelopeKind::Response => self.receive_response(envelope)?,
            EnvelopeKind::Control => return self.receive_control(&envelope),
            _ => self.count_unknown(),
        }
        Ok(None)
    }

    /// Passes the collected requests to the receiver.
    fn deliver(&mut self) {
        if self.arrived.is_empty() {
            return;
        }
        match self.engine.receiver().and_then(Weak::upgrade) {
            Some(receiver) => receiver.receive(&mut self.arrived),
            None => self.arrived.drain(..).for_each(|request| request.refuse(not_running())),
        }
    }

    fn count_unknown(&self) {
        self.engine.counters().unknown_messages.fetch_add(1, Ordering::Relaxed);
    }

    fn receive_response(&mut self, mut response: Box<Envelope>) -> Result<()> {
        let limit = self.engine.config().max_payload;
        if response.parts_bytes > 0 || response.response_payload.len() > limit {
            match take_payload(
                self.link,
                &mut self.response_parts,
                &response,
                &response.response_payload,
                limit,
            )? {
                Ok(payload) => response.response_payload = payload,
                Err(length) => {
                    let error = payload_too_large("reply", length as usize, limit);
                    response.respond(Err(error.with_delivered(Delivered::Yes)));
                }
            }
        }
        // Only the original caller resends a returned request; a forwarding silo relays it to that caller.
        if response.returned && response.hop_count == 0 {
            let refusal = Error::new(ErrorKind::NotOwner, response.error_message.as_str())
                .with_view_version(response.view_version);
            response.take_back();
            match self.engine.calls().returned(self.link.peer(), &response.message_id) {
                Some(ticket) => self.engine.resend_returned(ticket, response, refusal),
                None => drop(self.engine.counters().late_responses.fetch_add(1, Ordering::Relaxed)),
            }
            return Ok(());
        }
        if !self.engine.calls().respond(self.link.peer(), response, self.now, &mut self.freed_permits) {
            self.engine.counters().late_responses.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Adds a request to the current batch, or refuses it.
    fn receive_request(&mut self, mut envelope: Box<Envelope>) -> Result<()> {
        // A plain peer does not set `kind`, but another silo needs it if the request is forwarded.
        envelope.kind = EnvelopeKind::Request;
        let limit = self.engine.config().max_payload;
        let mut refusal =
            self.link.origins().check(&envelope).and_then(|()| envelope.metadata.check_size()).err();
        if envelope.parts_bytes > 0 || envelope.payload.len() > limit {
            match take_payload(self.link, &mut self.request_parts, &envelope, &envelope.payload, limit)? {
                Ok(payload) => envelope.payload = payload,
                Err(length) => refusal = Some(payload_too_large("payload", length as usize, limit)),
            }
        }
        envelope.put_shape_back();
        if self.is_outdated {
            self.link.check_unread_limit()?;
            refusal =
                Some(Error::new(ErrorKind::Unreachable, "came on a link that a later one has replaced"));
        } else if self.link.is_overloaded() {
            self.link.check_unread_limit()?;
            if !envelope.one_way {
                refusal = Some(Error::new(ErrorKind::Overloaded, "the caller reads its answers too slowly"));
            }
        }
        let mut request = self.request_from(envelope);
        if Credit::is_needed_by(request.envelope()) {
            match self.owe_credit(request.envelope()) {
                Ok(credit) => request = request.with_credit(Some(credit)),
                Err(error) => refusal = Some(error),
            }
        }
        match refusal {
            Some(error) => self.engine.refuse(request, error),
            None => self.arrived.push(request),
        }
        Ok(())
    }

    /// # Errors
    /// `OVERLOADED` if far more one-way requests wait in this process than the windows of its peers allow.
    fn owe_credit(&mut self, request: &Envelope) -> Result<Credit> {
        let (number, units) = (self.next_credit, units_of(request));
        self.next_credit += 1;
        let Some(permit) = self.engine.backlog_permit(units) else {
            self.link.return_credit(number);
            return Err(Error::new(
                ErrorKind::Overloaded,
                "too many one-way requests wait for their handlers",
            ));
        };
        Ok(self.link.owe_credit(number, units, permit))
    }

    /// Creates a request received on this link; its answer goes back on the same link.
    fn request_from(&self, mut envelope: Box<Envelope>) -> Request {
        let (link, now) = (self.link, self.now);
        let timeout = match envelope.timeout_ms {
            0 => self.engine.config().default_timeout,
            ms => Duration::from_millis(ms.min(MAX_TIMEOUT_MS)),
        };
        if envelope.correlation_id.is_empty() {
            envelope.correlation_id = envelope.message_id.clone();
        }
        let origin = match envelope.origin.as_str() {
            origin if origin.is_empty() || origin == link.peer().as_str() => None,
            origin => SiloId::new(origin).ok(),
        };
        let awaited = !envelope.one_way;
        if awaited {
            link.request_received();
        }
        let request = Request::new(envelope, now + timeout, ReplyRoute::new(link.clone()), awaited);
        match origin {
            Some(origin) => request.with_origin(origin),
            None => request,
        }
    }

    /// Handles a control message. Returns the epoch if the message announces one.
    fn receive_control(&mut self, message: &Envelope) -> Result<Option<LinkEpoch>> {
        self.link.check_unread_limit()?;
        let (link, id) = (self.link, message.message_id.as_str());
        let peer = || self.engine.peer(link.peer().as_str());
        match message.method_name.as_str() {
            control_messages::REQUEST_PART | control_messages::RESPONSE_PART => {
                let parts = match message.method_name.as_str() {
                    control_messages::REQUEST_PART => &mut self.request_parts,
                    _ => &mut self.response_parts,
                };
                parts.add(id, &message.payload, message.parts_bytes, self.engine.config().max_payload)?;
                link.send_control(control_messages::message(control_messages::PART_SEEN, ""));
            }
            control_messages::PART_SEEN => link.part_seen(),
            control_messages::CREDIT => match id.parse() {
                Ok(first) => link.free_credits(first, message.parts_bytes),
                Err(_) => self.count_unknown(),
            },
            control_messages::CANCEL => {
                self.request_parts.forget(id);
                link.abandon(id);
            }
            control_messages::EPOCH => match LinkEpoch::parse(id) {
                Some(epoch) => return Ok(Some(epoch)),
                None => self.count_unknown(),
            },
            control_messages::FENCE => {
                link.send_control(control_messages::message(control_messages::FENCE_PASSED, id));
            }
            control_messages::FENCE_PASSED => {
                let end = id.parse().ok();
                link.receipt_confirmed(end);
                if let Some(peer) = peer().filter(|_| end.is_none()) {
                    peer.fence_passed(link);
                }
            }
            control_messages::LEAVING => {
                link.detach();
                // Otherwise the link might close before this process has stopped, and leave its requests in doubt.
                link.confirm_receipt();
                link.send_control(control_messages::message(control_messages::LEAVING_SEEN, id));
                if let Some(peer) = peer() {
                    peer.notify();
                }
                self.engine.peer_leaves(link.peer());
            }
            control_messages::LEAVING_SEEN => link.set_peer_quiesced(),
            _ => self.count_unknown(),
        }
        Ok(None)
    }
}

/// Returns the payload of a message that carries all of it or its last part.
///
/// # Errors
/// `PROTOCOL` if the part does not continue the previous one.
fn take_payload(
    link: &Link,
    parts: &mut PartAssembler,
    message: &Envelope,
    last: &Bytes,
    limit: usize,
) -> Result<AssembledPayload> {
    if message.parts_bytes > 0 && !link.is_announced() {
        // Plain peers send no parts. The carrier truncated an oversized message and put its length in `parts_bytes`.
        return Ok(Err(message.parts_bytes));
    }
    parts.complete(&message.message_id, last, message.parts_bytes, limit)
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;
    use crate::tls::Proof;
    use crate::transport::TransportConfig;
    use crate::transport::carrier::{Accept as _, Hello};
    use crate::transport::http2_and_http3::Networks;

    struct IgnoreRequests;

    impl crate::transport::RequestReceiver for IgnoreRequests {
        fn receive(&self, requests: &mut Vec<Request>) {
            requests.clear();
        }
        fn link_lost(&self, _peer: &SiloId) {}
        fn resend(&self, _requests: Vec<crate::transport::QueuedRequest>) {}
    }

    async fn engine() -> (Arc<Engine>, Arc<dyn crate::transport::RequestReceiver>) {
        engine_for(Arc::new(IgnoreRequests)).await
    }

    async fn engine_for(
        receiver: Arc<dyn crate::transport::RequestReceiver>,
    ) -> (Arc<Engine>, Arc<dyn crate::transport::RequestReceiver>) {
        let config = TransportConfig { answer_capacity: 1 << 16, ..Default::default() };
        let me: SiloId = "me".parse().unwrap();
        let carrier = Arc::new(Networks::new(&me, &config, None).unwrap());
        let engine = Engine::new(me, config, carrier);
        engine.start(Arc::downgrade(&receiver), None).await.unwrap();
        (engine, receiver)
    }

    /// Opens a link from `peer` that sends these messages and then stays open. Returns the outgoing half.
    fn dialled_by(engine: &Engine, peer: &str, says: Vec<Envelope>) -> crate::transport::link::Outgoing {
        let hello = Hello { silo_id: peer.parse().unwrap(), ..engine.hello() };
        let says = says.into_iter().map(|message| Ok(Inbound::Envelope(message.into())));
        let endless = futures_util::stream::iter(says).chain(futures_util::stream::pending());
        engine.accept(Some(hello), &Proof::Plaintext).unwrap().run(Box::pin(endless))
    }

    async fn settle() {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }

    /// Returns `true` if a link that receives these messages breaks while the peer reads nothing.
    async fn breaks(messages: Vec<Envelope>) -> bool {
        let (engine, _receiver) = engine().await;
        let _unread = dialled_by(&engine, "peer", messages);
        settle().await;
        engine.links_of(&"peer".parse().unwrap()) == 0
    }

    #[tokio::test]
    async fn only_the_peer_that_was_asked_may_answer() {
        let (engine, _receiver) = engine().await;
        let mut asked = dialled_by(&engine, "asked", vec![]);
        let (sender, mut ending) = tokio::sync::oneshot::channel();
        let dispatch = crate::transport::Dispatch::new(
            request("7", "").into(),
            Instant::now() + Duration::from_secs(60),
            Some(crate::transport::Recipient::Future(sender).into()),
        );
        engine.try_send(&engine.peer("asked").unwrap(), dispatch).ok().unwrap();
        while asked.next().await.unwrap().message_id != "7" {}
        let mut answer = request("7", "");
        answer.kind = EnvelopeKind::Response;
        let _forger = dialled_by(&engine, "forger", vec![answer.clone()]);
        settle().await;
        assert!(ending.try_recv().is_err(), "a forged answer ended the call");
        let _again = dialled_by(&engine, "asked", vec![answer]);
        settle().await;
        assert!(ending.try_recv().unwrap().is_ok());
    }

    #[tokio::test]
    async fn a_response_does_not_overtake_earlier_requests() {
        type Order = Arc<std::sync::Mutex<Vec<&'static str>>>;
        struct RecordOrder(Order);
        impl crate::transport::RequestReceiver for RecordOrder {
            fn receive(&self, requests: &mut Vec<Request>) {
                self.0.lock().unwrap().extend(requests.drain(..).map(|_| "request"));
            }
            fn link_lost(&self, _peer: &SiloId) {}
            fn resend(&self, _requests: Vec<crate::transport::QueuedRequest>) {}
        }
        let order = Order::default();
        let (engine, _receiver) = engine_for(Arc::new(RecordOrder(order.clone()))).await;
        let mut asked = dialled_by(&engine, "asked", vec![]);
        let noted = order.clone();
        let ending = Box::new(move |_| noted.lock().unwrap().push("answer"));
        let dispatch = crate::transport::Dispatch::new(
            request("7", "").into(),
            Instant::now() + Duration::from_secs(60),
            Some(crate::transport::Recipient::Callback(ending).into()),
        );
        engine.try_send(&engine.peer("asked").unwrap(), dispatch).ok().unwrap();
        while asked.next().await.unwrap().message_id != "7" {}
        let mut answer = request("7", "");
        answer.kind = EnvelopeKind::Response;
        let says = vec![request("1", "").one_way(), request("2", "").one_way(), answer];
        let _again = dialled_by(&engine, "asked", says);
        settle().await;
        assert_eq!(*order.lock().unwrap(), ["request", "request", "answer"]);
    }

    #[derive(Default)]
    struct KeepRequests(std::sync::Mutex<Vec<Request>>);

    impl crate::transport::RequestReceiver for KeepRequests {
        fn receive(&self, requests: &mut Vec<Request>) {
            self.0.lock().unwrap().append(requests);
        }
        fn link_lost(&self, _peer: &SiloId) {}
        fn resend(&self, _requests: Vec<crate::transport::QueuedRequest>) {}
    }

    /// Returns a one-way request that takes a quarter of the window of a type.
    fn heavy() -> Envelope {
        Envelope::request("T", "1", "", vec![0; (4 << 20) - 1]).one_way()
    }

    #[tokio::test]
    async fn a_plain_peer_is_not_read_until_its_one_way_requests_have_ended() {
        let kept = Arc::<KeepRequests>::default();
        let (engine, _receiver) = engine_for(kept.clone()).await;
        let says = futures_util::stream::repeat(heavy()).map(|message| Ok(Inbound::Envelope(message.into())));
        let _link = engine.accept(None, &Proof::Plaintext).unwrap().run(Box::pin(says));
        for _ in 0..3 {
            settle().await;
            assert_eq!(std::mem::take(&mut *kept.0.lock().unwrap()).len(), 4);
        }
        assert_eq!(engine.counters().values().one_way_refused, 0);
    }

    #[tokio::test]
    async fn a_peer_that_ignores_its_windows_cannot_fill_the_memory() {
        let kept = Arc::<KeepRequests>::default();
        let (engine, _receiver) = engine_for(kept.clone()).await;
        let _link = dialled_by(&engine, "peer", vec![heavy(); 100]);
        settle().await;
        assert_eq!((kept.0.lock().unwrap().len(), engine.counters().values().one_way_refused), (80, 20));
    }

    fn request(id: &str, name: &str) -> Envelope {
        Envelope::request("T", "1", name, "").with_message_id(id)
    }

    #[tokio::test]
    async fn a_message_id_over_the_limit_breaks_the_link() {
        assert!(!breaks(vec![request(&"x".repeat(64), "")]).await);
        assert!(breaks(vec![request(&"x".repeat(65), "")]).await);
        assert!(
            breaks(vec![*control_messages::message(control_messages::CANCEL, "x".repeat(1 << 20))]).await
        );
    }

    #[tokio::test]
    async fn a_peer_that_never_reads_the_answers_to_its_control_messages_is_disconnected() {
        assert!(!breaks(vec![*control_messages::message(control_messages::FENCE, ""); 200]).await);
        assert!(breaks(vec![*control_messages::message(control_messages::FENCE, ""); 3_000]).await);
    }

    #[tokio::test]
    async fn texts_repeated_in_answers_count_towards_the_limit() {
        let long = request("1", "").with_correlation_id("x".repeat(100_000));
        assert!(!breaks(vec![long.clone(); 10]).await);
        assert!(breaks(vec![long; 400]).await);
    }
}
