//! Notices a silo that uses this silo's store with another membership. Each takes the other for dead, and repeats its jobs.
//!
//! Only the silo that loses a claim can tell. To the one that takes it, an unknown holder looks like one that has crashed long ago.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::{Caller, host};
use tokio::time::Instant;

use super::holders;
use crate::rules::jobs::StoredJob;
use crate::rules::runs::Holder;

/// Nothing shows that a stranger is gone, so it is reported for as long as a silo that has crashed.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// The id of the last stranger that has taken a claim from this silo, and when it did.
#[derive(Default)]
pub(crate) struct Strangers(Mutex<Option<(String, Instant)>>);

impl Strangers {
    pub(crate) fn of(caller: &Caller) -> Arc<Self> {
        host::silo_data(caller)
    }

    /// Looks at who has taken a job. `claimed` is the job with this silo's claim, and `now` what the store has in its place.
    pub(crate) async fn check(caller: &Caller, claimed: &StoredJob, now: &StoredJob) {
        let (Some(own), Some(other)) = (&claimed.history().claim, &now.history().claim) else { return };
        // Whoever takes a silo for dead counts an attempt. Without one, the claim may be an old one from a backup.
        let is_takeover = other.start != own.start && now.history().attempts > claimed.history().attempts;
        let is_unknown = || !is_peer(caller, other);
        // A member that has just joined may be missing from the view. One that has evicted this silo was right to take the job.
        if is_takeover
            && is_unknown()
            && host::try_refresh_view(caller).await
            && is_unknown()
            && !was_evicted(caller, own)
        {
            let this = Self::of(caller);
            let was_known = this.last().is_some_and(|last| last == other.silo);
            *this.0.lock().expect("no panic while locked") = Some((other.silo.clone(), Instant::now()));
            if !was_known {
                tracing::warn!(target: quark_core::HANDLER, id = %now.id(), "{}", problem_with(&other.silo));
            }
        }
    }

    /// Returns true if this silo's own cluster has taken a job from it. The arguments are those of [`check`](Self::check).
    pub(crate) fn are_ruled_out(caller: &Caller, claimed: &StoredJob, now: &StoredJob) -> bool {
        claimed.history().claim.as_ref().is_some_and(|own| was_evicted(caller, own))
            || now.history().claim.as_ref().is_some_and(|other| is_peer(caller, other))
    }

    /// Returns the problem for the silo's health.
    pub(crate) fn problem(&self) -> Option<String> {
        self.last().as_deref().map(problem_with)
    }

    fn last(&self) -> Option<String> {
        let last = self.0.lock().expect("no panic while locked").clone();
        last.filter(|(_, time)| time.elapsed() < REPORTED_FOR).map(|(silo, _)| silo)
    }
}

fn is_peer(caller: &Caller, holder: &Holder) -> bool {
    holder.silo != caller.id().as_str() && caller.view().silo(&holder.silo).is_some()
}

fn was_evicted(caller: &Caller, own_claim: &Holder) -> bool {
    host::is_absent(caller) || holders::own(caller) != *own_claim
}

fn problem_with(silo: &str) -> String {
    format!(
        "silo {silo} uses this store with another membership, and has taken over a job that was running here, so jobs run twice; \
         give all silos of a store the same membership, or each application its own cluster name"
    )
}
