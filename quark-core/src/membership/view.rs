//! An immutable snapshot of the cluster and the hash rings derived from it. No I/O or clocks.
//!
//! Events are computed as the difference of two views, so they never contradict the view.

use std::fmt;
use std::sync::Arc;

use super::placement_candidates::Candidates;
use super::rings_by_type::{Rings, ServingSilos};
use crate::ring::HashRing;
use crate::silo_info::drain_announcement::Drain;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::error::Error;
use crate::types::names::SiloId;

/// The members of the cluster, as known to one observer.
#[derive(Debug, Default)]
pub struct View {
    version: u64,
    /// Sorted by id.
    silos: Vec<Arc<SiloInfo>>,
    rings: Rings,
}

/// A difference between two views.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipEvent {
    /// A silo joined.
    Joined(Arc<SiloInfo>),
    /// A silo left. Contains its last known state, with the status `ShuttingDown` if it had announced its leave, and otherwise `Dead`.
    Left(Arc<SiloInfo>),
    /// A silo changed its incarnation, endpoint, status, weight, actor types or other details.
    Updated(Arc<SiloInfo>),
}

impl MembershipEvent {
    fn left(last: &Arc<SiloInfo>) -> Self {
        match last.status {
            SiloStatus::ShuttingDown => Self::Left(last.clone()),
            _ => Self::Left(Arc::new(SiloInfo { status: SiloStatus::Dead, ..SiloInfo::clone(last) })),
        }
    }

    /// The silo concerned.
    #[must_use]
    pub fn silo(&self) -> &Arc<SiloInfo> {
        match self {
            Self::Joined(info) | Self::Left(info) | Self::Updated(info) => info,
        }
    }

    pub(super) fn log(&self) {
        let info = self.silo();
        let (silo, endpoint, incarnation) = (&info.silo_id, &info.endpoint, info.incarnation);
        match self {
            Self::Joined(_) if info.needed_relay().is_some() => {
                tracing::info!(target: MEMBERSHIP, %silo, incarnation,
                    "silo joined; its links go through the database, and would be faster with listen");
            }
            Self::Joined(_) => {
                tracing::info!(target: MEMBERSHIP, %silo, %endpoint, incarnation, "silo joined");
            }
            Self::Left(_) => {
                tracing::info!(target: MEMBERSHIP, %silo, %endpoint, incarnation, "silo left");
            }
            Self::Updated(_) if info.status == SiloStatus::ShuttingDown => {
                tracing::info!(target: MEMBERSHIP, %silo, %endpoint, incarnation, "silo is leaving");
            }
            Self::Updated(_) => {
                tracing::info!(target: MEMBERSHIP, %silo, %endpoint, incarnation, status = ?info.status, "silo changed");
            }
        }
    }
}

impl fmt::Display for MembershipEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let silo = &self.silo().silo_id;
        match self {
            Self::Joined(_) => write!(f, "silo {silo} joined"),
            Self::Left(_) => write!(f, "silo {silo} left"),
            Self::Updated(info) if info.status == SiloStatus::ShuttingDown => write!(f, "silo {silo} leaves"),
            Self::Updated(info) if info.is_draining() => write!(f, "silo {silo} drains"),
            Self::Updated(_) => write!(f, "silo {silo} changed"),
        }
    }
}

impl View {
    /// Creates a view. Each observer numbers its own views, so versions of different silos are not comparable.
    #[must_use]
    pub fn new(version: u64, silos: impl IntoIterator<Item = Arc<SiloInfo>>) -> Self {
        Self { version, ..Self::default().next(silos) }
    }

    /// Creates the next view. Equal to a new view of the same silos, but derives the rings from the current ones, which
    /// is cheap for small changes.
    #[must_use]
    pub(crate) fn next(&self, silos: impl IntoIterator<Item = Arc<SiloInfo>>) -> Self {
        let mut silos: Vec<_> = silos.into_iter().collect();
        silos.sort_by(|one, other| one.silo_id.cmp(&other.silo_id));
        // Of several entries with one id, the last is kept.
        silos.dedup_by(|later, kept| {
            let is_same = later.silo_id == kept.silo_id;
            if is_same {
                std::mem::swap(later, kept);
            }
            is_same
        });
        let active = silos.iter().filter(|info| info.status == SiloStatus::Active).map(|info| &**info);
        let rings = self.rings.next(active);
        Self { version: self.version + 1, silos, rings }
    }

    /// The version. 0 is the empty view before the first one.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// All silos, sorted by id, including those that are joining or shutting down.
    pub fn silos(&self) -> impl ExactSizeIterator<Item = &Arc<SiloInfo>> {
        self.silos.iter()
    }

    /// Looks up a silo.
    #[must_use]
    pub fn silo(&self, id: &str) -> Option<&Arc<SiloInfo>> {
        self.find(id).map(|(_, info)| info)
    }

    /// Looks up a silo and its index in [`silos`](Self::silos).
    pub(crate) fn find(&self, id: &str) -> Option<(usize, &Arc<SiloInfo>)> {
        let index = self.silos.binary_search_by(|info| info.silo_id.as_str().cmp(id)).ok()?;
        Some((index, &self.silos[index]))
    }

    /// The ring of an actor type, made of the active silos that serve it.
    #[must_use]
    pub fn ring(&self, actor_type: &str) -> &HashRing {
        &self.rings.of_type(actor_type).ring
    }

    /// Returns true if the silos on the ring of a type run it as actors, not with handlers.
    #[must_use]
    pub fn has_actors(&self, actor_type: &str) -> bool {
        let first = self.ring(actor_type).silos().next().and_then(|silo| self.silo(silo.as_str()));
        first.is_some_and(|silo| silo.actors.iter().any(|name| name == actor_type))
    }

    /// The ring of the silos that run a type as actors. Unlike [`ring`](Self::ring), it is empty if only handlers are left. Not a stable
    /// interface.
    #[doc(hidden)]
    #[must_use]
    pub fn ring_of_actors(&self, actor_type: &str) -> &HashRing {
        if self.has_actors(actor_type) { self.ring(actor_type) } else { &self.rings.none }
    }

    /// Returns true if waiting for a silo that runs a type as actors is futile: a handler has the type by name, or the silos on its ring do
    /// not tell what they run. A fallback handler does not count, because it is there for any type. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn has_handler(&self, actor_type: &str) -> bool {
        let mut serving = self.ring(actor_type).silos().filter_map(|id| self.silo(id.as_str()));
        !self.has_actors(actor_type) && serving.any(|silo| silo.actor_types.is_some() || silo.is_original())
    }

    /// The error for a type that [has a handler](Self::has_handler). `only_actors` says what that cannot do. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn no_actors(&self, actor_type: &str, only_actors: &str) -> Error {
        let is_untold = self.silos().any(|silo| silo.is_original());
        let remark = if is_untold { "; a static list names no actors to a client" } else { "" };
        Error::invalid(
            "actor_type",
            actor_type,
            &format!("has a handler, and only actors {only_actors}{remark}"),
        )
    }

    /// The ranges that a silo owns, as the [`Drain`] that would keep them.
    pub(crate) fn owned_by(&self, silo: &SiloId) -> Drain {
        let declared = self.rings.declared.iter();
        let serves = |serving: &ServingSilos| serving.ring.contains(silo.as_str());
        // In a `Drain`, a type without an entry falls back to the ranges of undeclared types. So a silo on the general
        // ring needs an entry for every declared type, even for those that it does not serve.
        let others = &self.rings.general;
        let by_type = declared.filter(|(_, serving)| serves(serving) || serves(others));
        let by_type =
            by_type.map(|(name, serving)| (name.clone(), serving.ring.ranges(silo.as_str()))).collect();
        Drain::keeping(by_type, others.ring.ranges(silo.as_str()))
    }

    /// Candidates for placement policies that ignore the ring.
    pub(crate) fn candidates(&self, actor_type: &str) -> &Candidates {
        &self.rings.of_type(actor_type).candidates
    }

    /// The ring of all types that no silo declares, made of the active silos that serve every type.
    #[must_use]
    pub fn general_ring(&self) -> &HashRing {
        &self.rings.general.ring
    }

    /// The silo that owns an actor, or `None` if no silo serves its type.
    #[must_use]
    pub fn owner(&self, actor_type: &str, actor_id: &str) -> Option<&SiloId> {
        self.ring(actor_type).owner_of_actor(actor_type, actor_id)
    }

    /// The changes from `before` to this view. A silo that differs only in its heartbeat is unchanged.
    #[must_use]
    pub fn events_since(&self, before: &View) -> Vec<MembershipEvent> {
        let (mut left, mut others) = (Vec::new(), Vec::new());
        let mut earlier = before.silos.iter().peekable();
        for new in &self.silos {
            while let Some(gone) = earlier.next_if(|old| old.silo_id < new.silo_id) {
                left.push(MembershipEvent::left(gone));
            }
            match earlier.next_if(|old| old.silo_id == new.silo_id) {
                None => others.push(MembershipEvent::Joined(new.clone())),
                Some(old) if !Arc::ptr_eq(old, new) && !old.same_but_heartbeat(new) => {
                    others.push(MembershipEvent::Updated(new.clone()));
                }
                Some(_) => {}
            }
        }
        left.extend(earlier.map(MembershipEvent::left));
        left.extend(others);
        left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silo(id: &str, types: Option<&[&str]>) -> Arc<SiloInfo> {
        let mut info = SiloInfo::new(id.parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        info.actor_types = types.map(|types| types.iter().map(|t| (*t).to_owned()).collect());
        Arc::new(info)
    }

    #[test]
    fn the_last_of_several_entries_with_one_id_is_kept() {
        let view = View::new(1, [silo("a", None), silo("b", None), silo("a", Some(&["Counter"]))]);
        assert_eq!(view.silos().len(), 2);
        assert!(view.silo("a").unwrap().actor_types.is_some());
    }

    #[test]
    fn the_ring_of_a_type_holds_the_silos_that_serve_it() {
        let view =
            View::new(1, [silo("all", None), silo("c", Some(&["Counter"])), silo("g", Some(&["Greeter"]))]);
        let ids = |actor_type| view.ring(actor_type).silos().map(SiloId::as_str).collect::<Vec<_>>();
        assert_eq!(ids("Counter"), ["all", "c"]);
        assert_eq!(ids("Greeter"), ["all", "g"]);
        assert_eq!(ids("Other"), ["all"]);
    }

    #[test]
    fn the_ring_of_actors_holds_only_silos_that_run_them() {
        let mut runs = SiloInfo::clone(&silo("runs", None));
        runs.actors = vec!["Cart".to_owned()];
        let view = View::new(1, [silo("all", None), silo("raw", Some(&["Cart"])), Arc::new(runs)]);
        let ids = |actor_type| view.ring(actor_type).silos().map(SiloId::as_str).collect::<Vec<_>>();
        assert_eq!((ids("Cart"), ids("Other")), (vec!["runs"], vec!["all", "runs"]));
    }

    #[test]
    fn the_next_view_equals_a_new_one_and_shares_unchanged_rings() {
        let first = View::new(1, [silo("all", None), silo("c", Some(&["Counter"]))]);
        let silos = [silo("all", None), silo("c", Some(&["Counter"])), silo("g", Some(&["Greeter"]))];
        let (second, new) = (first.next(silos.clone()), View::new(2, silos));
        assert_eq!(second.version(), 2);
        for actor_type in ["Counter", "Greeter", "Other"] {
            assert_eq!(second.ring(actor_type), new.ring(actor_type), "{actor_type}");
        }
        assert!(second.ring("Other").shares_points_with(first.ring("Other")));
        assert!(second.ring("Counter").shares_points_with(first.ring("Counter")));
    }

    #[test]
    fn a_silo_that_shuts_down_is_in_the_view_but_owns_nothing() {
        let mut leaving = SiloInfo::clone(&silo("b", None));
        leaving.status = SiloStatus::ShuttingDown;
        let view = View::new(1, [silo("a", None), Arc::new(leaving)]);
        assert_eq!(view.silos().len(), 2);
        assert!((0..100).all(|i| view.owner("T", &i.to_string()).unwrap().as_str() == "a"));
    }

    #[test]
    fn events_are_the_difference_of_two_views() {
        let before = View::new(1, [silo("a", None), silo("b", None), silo("c", None)]);
        let mut heartbeat = SiloInfo::clone(&silo("a", None));
        heartbeat.last_heartbeat += time::Duration::seconds(1);
        let after = View::new(2, [Arc::new(heartbeat), silo("b", Some(&["T"])), silo("d", None)]);
        let events: Vec<_> = after.events_since(&before);
        assert!(
            matches!(&events[..], [
            MembershipEvent::Left(c), MembershipEvent::Updated(b), MembershipEvent::Joined(d)
        ] if c.silo_id.as_str() == "c" && c.status == SiloStatus::Dead && b.silo_id.as_str() == "b" && d.silo_id.as_str() == "d"),
            "{events:?}"
        );
    }
}
