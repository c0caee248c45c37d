//! The reaction to each control message that a peer sends: parts, cancellations, epochs, fences and leaving.

use super::LinkReader;
use crate::transport::control_messages;
use crate::transport::reconnect_order::LinkEpoch;
use crate::types::envelope::Envelope;
use crate::types::error::Result;

impl LinkReader<'_> {
    /// Handles a control message. Returns the epoch if the message announces one.
    pub(super) fn receive_control(&mut self, message: &Envelope) -> Result<Option<LinkEpoch>> {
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
                if let Some(peer) = peer() {
                    peer.fence_passed(link);
                }
            }
            control_messages::LEAVING => {
                link.detach();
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
