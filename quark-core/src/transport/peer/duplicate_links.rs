//! Chooses between two links to one silo.
//!
//! If two silos dial each other at the same time, the link dialled by the silo with the smaller id is kept.

use std::sync::Arc;

use super::Peer;
use crate::transport::control_messages;
use crate::transport::link::Link;

impl Peer {
    /// Decides what to do with a link that the peer dialled. The link dialled by the silo with the smaller id is kept;
    /// the other one is replaced without losing or reordering requests.
    pub(crate) fn adopt(self: &Arc<Self>, accepted: &Arc<Link>, we_are_smaller: bool) {
        let mut state = self.lock();
        let current = self.outbox.lock().link().cloned();
        match current {
            Some(current) if current.is_dialled() && !we_are_smaller => {
                // The fence confirms that everything sent on our link was delivered before anything is sent
                // on theirs.
                current.detach();
                current.send_control(control_messages::message(control_messages::FENCE, String::new()));
                state.migration = Some((current, accepted.clone()));
            }
            Some(current) if current.is_dialled() => state.fallback = Some(accepted.clone()),
            None if state.is_dialling && we_are_smaller => state.fallback = Some(accepted.clone()),
            // The peer has reconnected, so its older link is dead or about to close.
            Some(current) => {
                current.detach();
                accepted.attach(&self.outbox);
            }
            None => accepted.attach(&self.outbox),
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Switches to the peer's link, now that the peer has delivered everything sent on `link`.
    pub(crate) fn fence_passed(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        if let Some((ours, theirs)) = state.migration.take_if(|(ours, _)| Arc::ptr_eq(ours, link)) {
            theirs.attach(&self.outbox);
            drop(state);
            ours.finish();
        }
    }

    /// Switches to another link of this peer, if there is one.
    pub(crate) fn link_closed(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        state.fallback.take_if(|fallback| Arc::ptr_eq(fallback, link));
        if let Some((ours, theirs)) =
            state.migration.take_if(|(a, b)| Arc::ptr_eq(a, link) || Arc::ptr_eq(b, link))
        {
            let remaining = if Arc::ptr_eq(&ours, link) { theirs } else { ours };
            remaining.attach(&self.outbox);
        } else if !self.outbox.has_link()
            && let Some(fallback) = state.fallback.take()
        {
            fallback.attach(&self.outbox);
        }
        drop(state);
        self.changed.notify_one();
    }
}
