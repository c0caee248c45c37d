//! Claims ring positions that this silo owns but was not handed: which silos are asked, and what counts as their consent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quark_core::{ErrorKind, HashRanges, SiloId};

use super::claim_backoff::ClaimBackoff;
use super::sending_and_retries::{REQUEST_TIMEOUT, call_peer};
use super::{CLAIM, ProcessedView, encoding, locked};
use crate::actor_type::Type;
use crate::host::Host;

impl<H: Host> Type<H> {
    /// Claims owned positions that were not handed over. Returns true if some are missing.
    pub(super) fn claim(self: &Arc<Self>, seen: &mut ProcessedView, local: &SiloId) -> bool {
        let now = self.elapsed();
        if self.handover.with(|rights| rights.missing(now, &seen.owned).is_empty() || rights.leaves()) {
            seen.claim_backoff = None;
            return false;
        }
        let runs_type =
            |silo: &&Arc<quark_core::SiloInfo>| silo.actors.iter().any(|name| *name == *self.name);
        let others = seen.view.silos().filter(runs_type).map(|silo| silo.silo_id.clone());
        let mut others = others.filter(|silo| silo != local).peekable();
        let backoff = seen.claim_backoff.get_or_insert_with(|| ClaimBackoff::new(now));
        let at_least =
            if self.handover.with(|rights| rights.is_claiming()) { REQUEST_TIMEOUT } else { Duration::ZERO };
        let requests_wait = !locked(&self.handover.blocked).is_empty();
        if now < backoff.next(seen.ring.len() as u32, requests_wait, at_least) && others.peek().is_some() {
            return true;
        }
        backoff.claimed(now);
        let others: BTreeSet<SiloId> = others.collect();
        let claim = self.handover.with(|rights| rights.claim(now, &seen.owned, others.clone()));
        let Some((number, ranges)) = claim.filter(|_| !others.is_empty()) else { return false };
        let payload = encoding::encode_ranges(&ranges);
        for silo in others {
            // A silo of a static list is a member even if it has not started.
            let info = seen.view.silo(silo.as_str());
            let is_listed = info.is_some_and(|info| info.protocol_version.is_none());
            let (this, payload) = (Arc::downgrade(self), seen.incarnations(&silo).before(&payload));
            self.spawn(async move {
                let refused = match call_peer(&this, &silo, CLAIM, payload).await {
                    Some(Ok(answer)) => encoding::decode_ranges(&answer),
                    Some(Err(ErrorKind::NoHandler)) => Some(HashRanges::new()),
                    Some(Err(ErrorKind::Unreachable)) if is_listed => Some(HashRanges::new()),
                    _ => None,
                };
                if let (Some(refused), Some(this)) = (refused, this.upgrade())
                    && this.handover.with(|rights| rights.claim_answered(number, &silo, &refused))
                {
                    this.handover.wake.notify_one();
                }
            });
        }
        true
    }
}
