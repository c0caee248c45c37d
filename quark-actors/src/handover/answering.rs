//! Answers the handovers and claims of other silos, and refuses those that are meant for another incarnation.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Request, SiloId};

use super::encoding::{self, Incarnations};
use super::{CLAIM, ProcessedView, locked};
use crate::actor_type::Type;
use crate::host::Host;

impl ProcessedView {
    /// Returns false if the sender of a message and this silo have different views of each other's incarnation. One of the two
    /// has restarted, and the other does not know it yet.
    fn is_same_incarnation(&self, sender: &SiloId, message: Incarnations) -> bool {
        let known = self.incarnations(sender);
        let is_same = |one, other| one == other || one == 0 || other == 0;
        is_same(known.receiver, message.sender) && is_same(known.sender, message.receiver)
    }
}

impl<H: Host> Type<H> {
    /// Answers [`TAKE`](super::TAKE) and [`CLAIM`].
    pub(crate) fn answer_handover(self: &Arc<Self>, request: &Request) -> Option<Bytes> {
        let from = request.caller().clone();
        let seen = locked(&self.handover.seen);
        if !seen.is_same_incarnation(&from, Incarnations::of(request.payload())?) {
            return None;
        }
        if request.method_name() == CLAIM {
            let claimed = encoding::decode_ranges(request.payload())?;
            // Refuses the positions that the sender does not own in this silo's view. One of the two views is stale.
            let owned =
                self.caller.get()?.view().ring(&self.name).ranges(from.as_str()).intersection(&claimed);
            let now = self.elapsed();
            let refused = self.handover.with(|rights| rights.answer_claim(now, &from, &owned));
            return Some(encoding::encode_ranges(&refused.union(&claimed.difference(&owned))));
        }
        let message = encoding::decode_hand_over(request.payload())?;
        let (reply, expected) = self.handover.with(|rights| rights.take(&from, &message));
        for (index, is_listed) in expected {
            let arrival = &message.arrivals[index];
            self.adopt(&arrival.ring_key, arrival.state.clone(), is_listed);
            self.handover.with(|rights| rights.arrived(&arrival.ring_key));
        }
        self.handover.wake.notify_one();
        Some(encoding::encode_reply(&reply))
    }
}
