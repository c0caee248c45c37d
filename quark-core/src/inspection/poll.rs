//! Asks all silos for their reports.
//!
//! While silos start and stop, one of them may be gone a moment before it is asked, or see a change a moment later than the
//! others. So neither counts until a second poll has found the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::request_handler::{STATUS_METHOD, TYPE};
use super::silo_report::SiloReport;
use crate::caller::Caller;
use crate::membership::View;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// The timeout of a status request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of concurrent status requests.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// The time in which a change of the cluster reaches all silos.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// An incarnation of a silo that has not answered, or with the fingerprint of a view that differs from that of most.
pub(super) type Oddity = (SiloId, u64, Option<u32>);

pub(super) struct Poll {
    pub(super) view: Arc<View>,
    /// In the order of the view. `None` for a silo that cannot be asked, or has failed to answer only once.
    pub(super) answers: Vec<Option<Result<SiloReport>>>,
    /// The silos whose view has differed twice.
    pub(super) differing: BTreeSet<String>,
    pub(super) oddities: BTreeSet<Oddity>,
}

impl Poll {
    /// Polls the silos, twice if it finds something odd that is not `known` from the last poll.
    pub(super) async fn take(caller: &Caller, known: &BTreeSet<Oddity>) -> Self {
        let began = Instant::now();
        let first = Self::ask(caller).await;
        if first.oddities.is_subset(known) {
            return first.confirmed_by(known);
        }
        tokio::time::sleep_until(began + SETTLING_TIME).await;
        Self::ask(caller).await.confirmed_by(&first.oddities)
    }

    async fn ask(caller: &Caller) -> Self {
        let view = caller.view();
        let silos: Vec<_> = view.silos().cloned().collect();
        let requests = stream::iter(silos).map(|silo| request_report(caller.clone(), silo));
        let answers: Vec<_> = requests.buffered(MAX_CONCURRENT_REQUESTS).collect().await;
        let staying = view.silos().zip(&answers).filter(|(silo, _)| silo.status != SiloStatus::ShuttingDown);
        let seen: Vec<_> = staying
            .filter_map(|(silo, answer)| {
                Some((silo, answer.as_ref()?.as_ref().ok().map(|report| report.view)))
            })
            .collect();
        let mut counts = BTreeMap::<u32, usize>::new();
        seen.iter().filter_map(|(_, view)| *view).for_each(|view| *counts.entry(view).or_default() += 1);
        let usual = counts.into_iter().max_by_key(|(_, count)| *count).map(|(view, _)| view);
        let odd = seen.into_iter().filter(|(_, view)| view.is_none() || *view != usual);
        let oddities = odd.map(|(silo, view)| (silo.silo_id.clone(), silo.incarnation, view)).collect();
        Self { view, answers, differing: BTreeSet::new(), oddities }
    }

    fn confirmed_by(mut self, earlier: &BTreeSet<Oddity>) -> Self {
        for (silo, answer) in self.view.silos().zip(&mut self.answers) {
            answer.take_if(|answer| {
                answer.is_err() && !earlier.contains(&(silo.silo_id.clone(), silo.incarnation, None))
            });
        }
        let differing = self.oddities.intersection(earlier).filter(|(.., view)| view.is_some());
        self.differing = differing.map(|(id, ..)| id.to_string()).collect();
        self
    }
}

/// Requests a silo's report. Returns `None` if its version does not support that.
async fn request_report(caller: Caller, silo: Arc<SiloInfo>) -> Option<Result<SiloReport>> {
    silo.version.as_ref()?;
    let request = caller.call((TYPE, silo.silo_id.as_str()), STATUS_METHOD, "").timeout(REQUEST_TIMEOUT);
    let answer = request.to_silo(silo.silo_id.clone()).await;
    Some(answer.and_then(|answer| {
        serde_json::from_slice(&answer).map_err(|error| Error::invalid("report", "", &error.to_string()))
    }))
}
