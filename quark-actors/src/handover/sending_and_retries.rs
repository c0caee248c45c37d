//! Sends the messages that move actors, with their size limit, timeout and retries.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quark_core::{Caller, ErrorKind, HashRing, SiloId};

use super::{TAKE, encoding, locked};
use crate::actor_type::Type;
use crate::host::Host;

/// The actor id in these messages, which concern the whole type.
const NO_ACTOR: &str = "-";

/// The delay before a retry.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The timeout of [`TAKE`] and [`CLAIM`](super::CLAIM) requests.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The size at which the states or the actor list of a message are cut off. The last entry may go over it.
pub(super) const MAX_BYTES: usize = 512 << 10;
/// The approximate size of an encoded actor without its id and state.
const ACTOR_OVERHEAD_BYTES: usize = 16;
/// The retry delay if a message is too large for its receiver.
const LONG_RETRY_DELAY: Duration = Duration::from_secs(1);

impl<H: Host> Type<H> {
    /// Sends deactivated actors to their new owners, one message at a time for each receiver.
    pub(super) fn send_actors(&self, ring: &HashRing, local: &SiloId) {
        let max_bytes = MAX_BYTES.min(self.caller.get().map_or(0, Caller::max_payload) / 2);
        let mut queue = locked(&self.handover.queue);
        for to in queue.receivers(ring, local) {
            if self.handover.with(|rights| rights.is_sending_to(&to)) {
                continue;
            }
            let (mut actors, mut bytes) = (Vec::new(), 0);
            while let Some(ring_key) = queue.next(&to) {
                // A live actor is queued again when it is deactivated.
                let state =
                    self.find(&ring_key.1).map_or(Some(None), |activation| activation.state_if_ended());
                if let Some(state) = state.filter(|_| self.handover.with(|rights| rights.is_owed(&ring_key)))
                {
                    bytes += ACTOR_OVERHEAD_BYTES
                        + ring_key.1.len()
                        + state.as_ref().map_or(0, |state| state.data.len());
                    if bytes > max_bytes && !actors.is_empty() {
                        queue.add([ring_key]);
                        break;
                    }
                    actors.push((ring_key, state));
                }
            }
            self.handover.with(|rights| rights.send_actors(&to, actors));
        }
    }

    /// Sends the queued messages, with one task for each receiver.
    pub(super) fn send(self: &Arc<Self>) {
        let to =
            self.handover.with(|rights| rights.unanswered().map(|(to, _)| to.clone()).collect::<Vec<_>>());
        for to in to {
            if locked(&self.handover.receivers).insert(to.clone()) {
                self.spawn(send_to(Arc::downgrade(self), to));
            }
        }
    }
}

/// Sends the messages for one silo, one after the other, until there are no more.
async fn send_to<H: Host>(of: Weak<Type<H>>, to: SiloId) {
    loop {
        let Some(this) = of.upgrade() else { return };
        let next = {
            // Read before the message, so that a message for an earlier incarnation is never addressed to a later one.
            let incarnations = locked(&this.handover.seen).incarnations(&to);
            this.handover.with(|rights| {
                let message = rights.unanswered().find(|(silo, _)| **silo == to);
                message.map(|(_, message)| {
                    (message.number, incarnations.before(&encoding::encode_hand_over(message)))
                })
            })
        };
        let Some((number, message)) = next else {
            locked(&this.handover.receivers).remove(&to);
            // A message may have been queued meanwhile.
            return this.handover.wake.notify_one();
        };
        drop(this);
        let answer = call_peer(&of, &to, TAKE, message).await;
        let Some(this) = of.upgrade() else { return };
        let now = this.elapsed();
        let reply = match &answer {
            Some(Ok(answer)) => encoding::decode_reply(answer),
            _ => None,
        };
        let Some(reply) = reply else {
            let mut pause = RETRY_DELAY;
            if let Some(Err(ErrorKind::PayloadTooLarge)) = answer {
                pause = LONG_RETRY_DELAY;
                tracing::error!(target: quark_core::HANDLER, actor_type = %this.name, silo = %to, "a state is too large for that silo, so its actor cannot move");
            }
            drop(this);
            tokio::time::sleep(pause).await;
            continue;
        };
        let (gone, again) = this.handover.with(|rights| rights.answered(now, &to, number, &reply));
        gone.iter().for_each(|ring_key| this.forget(ring_key));
        if !again.is_empty() {
            // The position is on its way to yet another silo.
            tokio::time::sleep(RETRY_DELAY).await;
            locked(&this.handover.queue).add(again);
        }
        this.handover.wake.notify_one();
    }
}

/// Sends a request to another silo. Returns `None` if the type was dropped.
pub(super) async fn call_peer<H: Host>(
    of: &Weak<Type<H>>,
    silo: &SiloId,
    method: &'static str,
    payload: Bytes,
) -> Option<Result<Bytes, ErrorKind>> {
    let call = {
        let this = of.upgrade()?;
        this.caller.get()?.call((this.name.clone(), NO_ACTOR), method, payload)
    };
    Some(call.to_silo(silo.clone()).timeout(REQUEST_TIMEOUT).await.map_err(|error| error.kind()))
}
