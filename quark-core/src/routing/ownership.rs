//! Tracks the ranges that a silo gains and loses, and reports them to its host.
//!
//! A watch keeps the ranges last reported and those lost since, instead of a queue. A slow host therefore gets several
//! changes merged into one, in which a range that was lost and regained is reported as lost.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::Notify;

use crate::membership::View;
use crate::ring::{HashRanges, HashRing};
use crate::types::error::{Error, Result};
use crate::types::names::{MAX_ACTOR_NAME_BYTES, SiloId, check_name};

/// A change of the ranges that a silo owns. Release `lost` first, then take over `gained`: a range that was lost and
/// regained, perhaps after another silo had owned it, is in both.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnershipChange {
    /// The version of the view on which the change is based.
    pub view_version: u64,
    /// Ranges that were owned at the last report and have been lost since, even if only briefly.
    pub lost: HashRanges,
    /// Ranges that are owned now and have been gained or regained since the last report.
    pub gained: HashRanges,
    /// All ranges owned now.
    pub owned: HashRanges,
}

/// The input for updating watches: the view, and the silo's ability to serve.
pub(crate) struct ServingState {
    pub(crate) view: Arc<View>,
    /// True if the silo serves the ranges that the view assigns to it.
    pub(crate) serves: bool,
    /// Number of times that the silo had to stop serving.
    pub(crate) losses: u64,
    /// True if the silo has stopped for good.
    pub(crate) is_over: bool,
}

/// Determines the actor type whose ring to watch, given the types that the silo declares. `None` stands for the ring of
/// all types that no silo declares.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `actor_type`.
pub(crate) fn resolve_ring_type(
    actor_type: Option<&str>,
    declared: Option<&[String]>,
) -> Result<Option<String>> {
    if let Some(actor_type) = actor_type {
        check_name("actor_type", actor_type, MAX_ACTOR_NAME_BYTES)?;
    }
    match (actor_type, declared) {
        (actor_type, None) => Ok(actor_type.map(str::to_owned)),
        (None, Some([])) => Ok(None),
        (None, Some([only])) => Ok(Some(only.clone())),
        (None, Some(several)) => {
            let problem = format!("is required, for this silo serves {}", several.join(", "));
            Err(Error::invalid("actor_type", "", &problem))
        }
        (Some(named), Some(types)) if types.iter().any(|known| known == named) => Ok(Some(named.to_owned())),
        (Some(named), Some(_)) => {
            Err(Error::invalid("actor_type", named, "this silo does not serve that type"))
        }
    }
}

/// Reports the ranges that a silo gains and loses; see [`Caller::watch_ownership`](crate::Caller::watch_ownership).
pub struct OwnershipWatch(Arc<WatchInner>);

/// All watches of one silo.
#[derive(Default)]
pub(crate) struct OwnershipWatches(Mutex<Vec<Weak<WatchInner>>>);

struct WatchInner {
    /// The type whose ring is watched; `None` for the ring of all types that no silo declares.
    actor_type: Option<String>,
    state: Mutex<WatchState>,
    changes: Notify,
}

#[derive(Default)]
struct WatchState {
    view_version: u64,
    ring: HashRing,
    owned: HashRanges,
    /// The owned ranges as last reported to the host.
    reported: HashRanges,
    /// The part of `reported` that was lost since.
    lost: HashRanges,
    losses: u64,
    is_over: bool,
    /// True from a report until the host asks for the next one.
    is_being_handled: bool,
}

impl OwnershipWatch {
    /// Waits for the next change. Returns `None` once the silo has stopped and the loss of everything has been
    /// reported. Calling this confirms that the previous change was handled. Cancel-safe.
    pub async fn changed(&mut self) -> Option<OwnershipChange> {
        self.ready().await;
        self.take()
    }

    /// Waits until [`take`](Self::take) has a result or the watch is over, and confirms that the previous change was
    /// handled. Only one task may wait at a time.
    pub async fn ready(&self) {
        self.0.state().is_being_handled = false;
        while !self.0.state().has_changes() {
            self.0.changes.notified().await;
        }
    }

    /// Returns the changes since the last call, merged; `None` if there are none.
    pub fn take(&self) -> Option<OwnershipChange> {
        self.0.state().take()
    }

    /// Returns true if the silo has stopped: [`take`](Self::take) may return one last change.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.state().is_over
    }
}

impl fmt::Debug for OwnershipWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnershipWatch").field("actor_type", &self.0.actor_type).finish_non_exhaustive()
    }
}

impl OwnershipWatches {
    /// Starts a watch, whose first change reports everything the silo owns.
    pub(crate) fn begin(
        &self,
        actor_type: Option<String>,
        local: &SiloId,
        serving_state: impl FnOnce() -> ServingState,
    ) -> OwnershipWatch {
        let watch = Arc::new(WatchInner { actor_type, state: Mutex::default(), changes: Notify::new() });
        let mut watches = self.lock();
        watch.update(local, &serving_state());
        watches.push(Arc::downgrade(&watch));
        OwnershipWatch(watch)
    }

    /// Updates all watches. `serving_state` is called under the lock, so that concurrent updates cannot apply an older
    /// state last.
    pub(crate) fn update(&self, local: &SiloId, serving_state: impl FnOnce() -> ServingState) {
        let mut watches = self.lock();
        if watches.is_empty() {
            return;
        }
        let serving_state = serving_state();
        watches.retain(|watch| {
            let watch = watch.upgrade();
            watch.inspect(|watch| watch.update(local, &serving_state)).is_some() && !serving_state.is_over
        });
    }

    /// Returns true if every watch has reported the loss of everything and the host has handled it.
    pub(crate) fn are_released(&self) -> bool {
        self.lock().iter().filter_map(Weak::upgrade).all(|watch| watch.state().is_released())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<WatchInner>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WatchInner {
    fn state(&self) -> MutexGuard<'_, WatchState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, local: &SiloId, serving_state: &ServingState) {
        let ring = match &self.actor_type {
            Some(actor_type) => serving_state.view.ring(actor_type),
            None => serving_state.view.general_ring(),
        };
        let mut state = self.state();
        state.update(ring, local, serving_state);
        let has_changes = state.has_changes();
        drop(state);
        if has_changes {
            self.changes.notify_one();
        }
    }
}

impl WatchState {
    fn update(&mut self, ring: &HashRing, local: &SiloId, serving_state: &ServingState) {
        self.view_version = serving_state.view.version();
        self.is_over |= serving_state.is_over;
        if self.losses != serving_state.losses {
            // Other silos may have owned the ranges in the meantime, whatever the current view says.
            self.losses = serving_state.losses;
            self.set_owned(HashRanges::new());
        }
        if !serving_state.serves {
            self.set_owned(HashRanges::new());
        } else if self.owned.is_empty() || self.ring != *ring {
            self.ring = ring.clone();
            self.set_owned(ring.ranges(local.as_str()));
        }
    }

    fn set_owned(&mut self, owned: HashRanges) {
        let kept = self.reported.difference(&self.lost).difference(&self.owned.difference(&owned));
        self.lost = self.reported.difference(&kept);
        self.owned = owned;
    }

    fn has_changes(&self) -> bool {
        self.is_over || !self.lost.is_empty() || self.owned != self.reported
    }

    fn is_released(&self) -> bool {
        self.reported.is_empty() && !self.is_being_handled
    }

    fn take(&mut self) -> Option<OwnershipChange> {
        let lost = std::mem::take(&mut self.lost);
        let gained = self.owned.difference(&self.reported.difference(&lost));
        self.reported = self.owned.clone();
        let is_change = !lost.is_empty() || !gained.is_empty();
        // Asking again confirms the previous change.
        self.is_being_handled = is_change;
        let (view_version, owned) = (self.view_version, self.owned.clone());
        is_change.then_some(OwnershipChange { view_version, lost, gained, owned })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::silo_info::SiloInfo;

    fn view(version: u64, ids: &[&str]) -> Arc<View> {
        let info = |id: &&str| Arc::new(SiloInfo::new(id.parse().unwrap(), "127.0.0.1:1".parse().unwrap()));
        Arc::new(View::new(version, ids.iter().map(info)))
    }

    fn serving(view: &Arc<View>, losses: u64) -> ServingState {
        ServingState { view: view.clone(), serves: true, losses, is_over: false }
    }

    fn me() -> SiloId {
        "me".parse().unwrap()
    }

    #[test]
    fn a_joining_silo_takes_ranges_and_its_leave_returns_them() {
        let (alone, both) = (view(1, &["me"]), view(2, &["me", "other"]));
        let watches = OwnershipWatches::default();
        let watch = watches.begin(None, &me(), || serving(&alone, 0));
        let first = watch.take().unwrap();
        assert_eq!((&first.gained, &first.owned), (&HashRanges::all(), &HashRanges::all()));
        assert!(first.lost.is_empty() && watch.take().is_none());
        watches.update(&me(), || serving(&both, 0));
        let second = watch.take().unwrap();
        assert_eq!(second.lost, both.general_ring().ranges("other"));
        assert_eq!(second.owned, both.general_ring().ranges("me"));
        assert!(second.gained.is_empty() && second.view_version == 2);
        watches.update(&me(), || serving(&alone, 0));
        let third = watch.take().unwrap();
        assert_eq!((third.gained, third.lost), (second.lost, HashRanges::new()));
    }

    #[test]
    fn a_range_lost_and_regained_between_reports_is_in_both_lists() {
        let (alone, both) = (view(1, &["me"]), view(2, &["me", "other"]));
        let watches = OwnershipWatches::default();
        let watch = watches.begin(None, &me(), || serving(&alone, 0));
        watch.take().unwrap();
        watches.update(&me(), || serving(&both, 0));
        watches.update(&me(), || serving(&alone, 0));
        let change = watch.take().unwrap();
        let others = both.general_ring().ranges("other");
        assert_eq!((&change.lost, &change.gained, change.owned), (&others, &others, HashRanges::all()));
        // The silo stopped serving and resumed: another silo may have owned the ranges, although no view shows it.
        watches.update(&me(), || serving(&alone, 1));
        let change = watch.take().unwrap();
        assert_eq!((change.lost, change.gained), (HashRanges::all(), HashRanges::all()));
    }

    #[test]
    fn a_range_gained_and_lost_between_reports_is_not_reported() {
        let (alone, both) = (view(1, &["me"]), view(2, &["me", "other"]));
        let watches = OwnershipWatches::default();
        let watch = watches.begin(None, &me(), || serving(&both, 0));
        watch.take().unwrap();
        watches.update(&me(), || serving(&alone, 0));
        watches.update(&me(), || serving(&both, 0));
        assert_eq!(watch.take(), None);
    }

    #[tokio::test]
    async fn a_silo_that_cannot_serve_owns_nothing_and_the_end_follows_the_last_loss() {
        let alone = view(1, &["me"]);
        let watches = OwnershipWatches::default();
        let mut watch = watches.begin(None, &me(), || serving(&alone, 0));
        assert!(watch.changed().await.is_some());
        watches.update(&me(), || ServingState { serves: false, ..serving(&alone, 1) });
        assert_eq!(watch.changed().await.unwrap().lost, HashRanges::all());
        watches.update(&me(), || serving(&alone, 1));
        assert_eq!(watch.changed().await.unwrap().gained, HashRanges::all());
        watches.update(&me(), || ServingState { serves: false, is_over: true, ..serving(&alone, 1) });
        assert_eq!(watch.changed().await.unwrap().lost, HashRanges::all());
        assert_eq!((watch.changed().await, watch.is_over()), (None, true));
    }

    proptest! {
        /// A host that reads rarely ends in the same state as one that reads every change, and learns of every loss.
        #[test]
        fn a_slow_host_learns_of_every_loss(steps in prop::collection::vec((0usize..4, any::<bool>(), any::<bool>(), any::<bool>()), 1..20)) {
            let views = [view(1, &["me"]), view(2, &["me", "a"]), view(3, &["me", "a", "b"]), view(4, &["b"])];
            let start = || serving(&views[0], 0);
            let watches = OwnershipWatches::default();
            let (quick, slow) = (watches.begin(None, &me(), start), watches.begin(None, &me(), start));
            let (mut held_by_quick, mut held_by_slow) = (HashRanges::new(), HashRanges::new());
            let apply = |held: &mut HashRanges, change: &OwnershipChange| {
                // Only owned ranges are lost, and only ranges that were not owned are gained.
                assert!(change.lost.difference(held).is_empty());
                *held = held.difference(&change.lost);
                assert_eq!(change.gained.difference(held), change.gained);
                *held = held.union(&change.gained);
                assert_eq!(*held, change.owned);
            };
            let mut lost_meanwhile = HashRanges::new();
            let mut losses = 0;
            for (which, serves, loses, slow_looks) in steps {
                losses += u64::from(loses);
                watches.update(&me(), || ServingState { serves, ..serving(&views[which], losses) });
                if let Some(change) = quick.take() {
                    apply(&mut held_by_quick, &change);
                    lost_meanwhile = lost_meanwhile.union(&change.lost);
                }
                if slow_looks {
                    let before = held_by_slow.clone();
                    let change = slow.take();
                    let lost = change.as_ref().map_or(HashRanges::new(), |change| change.lost.clone());
                    // The slow host learns of exactly those losses that concern the ranges it held.
                    let of_its_own = before.difference(&before.difference(&lost_meanwhile));
                    prop_assert_eq!(lost, of_its_own);
                    if let Some(change) = change {
                        apply(&mut held_by_slow, &change);
                    }
                    lost_meanwhile = HashRanges::new();
                    prop_assert_eq!(&held_by_slow, &held_by_quick);
                }
            }
        }
    }
}
