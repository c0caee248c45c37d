//! Placement policies: choose the silo for a call from a view.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::membership::View;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// The placement policy of an actor type.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Placement {
    /// The owner on the ring: the same silo for all calls to an actor.
    #[default]
    ConsistentHash,
    /// A random silo among those that serve the type, chosen for each call.
    Random,
    /// The caller's own silo if it serves the type, otherwise the owner on the ring.
    PreferLocal,
    /// Round-robin over the silos that serve the type, limited to the caller's zone if any of them are in it. For types
    /// whose silos are interchangeable.
    StatelessWorker,
    /// A custom policy.
    Custom(Arc<dyn PlacementPolicy>),
}

/// A custom placement policy.
pub trait PlacementPolicy: Send + Sync {
    /// Chooses the silo for a call among those in `view.ring(actor_type)`, which is never empty here. `None` ends the
    /// call with `NO_SILO`. Called for each call, on the caller's thread. Must neither block nor make calls, which fail
    /// with `REENTRANT`.
    ///
    /// # Errors
    /// Any error ends the call; use `INVALID_ARGUMENT` for faults of the policy itself.
    fn place(
        &self,
        actor_type: &str,
        actor_id: &str,
        view: &Arc<View>,
        local: &SiloId,
    ) -> Result<Option<SiloId>>;

    /// Runs `ask`, which calls [`place`](Self::place) again for a request that must be rerouted, for example because
    /// its silo has left. Called on the runtime's thread; override it if the policy must run elsewhere.
    fn ask_again(&self, ask: Box<dyn FnOnce() + Send>) {
        ask();
    }
}

impl FromStr for Placement {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name {
            "consistent-hash" => Ok(Self::ConsistentHash),
            "random" => Ok(Self::Random),
            "prefer-local" => Ok(Self::PreferLocal),
            "stateless-worker" => Ok(Self::StatelessWorker),
            _ => Err(Error::invalid(
                "placement",
                name,
                "must be consistent-hash, random, prefer-local or stateless-worker",
            )),
        }
    }
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ConsistentHash => "consistent-hash",
            Self::Random => "random",
            Self::PreferLocal => "prefer-local",
            Self::StatelessWorker => "stateless-worker",
            Self::Custom(_) => "custom",
        })
    }
}

/// The policies of a silo by actor type, with their round-robin counters.
pub(crate) struct Placements {
    by_type: foldhash::HashMap<String, (Placement, AtomicUsize)>,
    /// The caller's zone.
    zone: Option<String>,
}

impl Placements {
    pub(crate) fn new(by_type: HashMap<String, Placement>, zone: Option<String>) -> Self {
        let by_type = by_type.into_iter();
        let by_type = by_type.map(|(name, placement)| (name, (placement, AtomicUsize::new(0)))).collect();
        Self { by_type, zone }
    }

    /// Returns true if this type is placed by consistent hash.
    pub(crate) fn is_by_ring(&self, actor_type: &str) -> bool {
        matches!(self.by_type.get(actor_type), None | Some((Placement::ConsistentHash, _)))
    }

    /// Returns the custom policy for this type, if any.
    pub(crate) fn policy(&self, actor_type: &str) -> Option<&Arc<dyn PlacementPolicy>> {
        match self.by_type.get(actor_type) {
            Some((Placement::Custom(policy), _)) => Some(policy),
            _ => None,
        }
    }

    /// Chooses the silo for one call.
    ///
    /// # Errors
    /// `NO_SILO` if no silo serves the type, and errors of a custom policy.
    pub(crate) fn place<'a>(
        &self,
        actor_type: &str,
        actor_id: &str,
        view: &'a Arc<View>,
        local: &'a SiloId,
    ) -> Result<Cow<'a, SiloId>> {
        let owner = || view.owner(actor_type, actor_id);
        let candidates = || view.candidates(actor_type);
        let chosen = match self.by_type.get(actor_type) {
            None => owner(),
            Some((placement, counter)) => match placement {
                Placement::ConsistentHash => owner(),
                Placement::Random => pick(candidates().all(), || fastrand::usize(..)),
                Placement::PreferLocal if candidates().contains(local) => Some(local),
                Placement::PreferLocal => owner(),
                Placement::StatelessWorker => {
                    pick(candidates().near(self.zone.as_deref()), || counter.fetch_add(1, Ordering::Relaxed))
                }
                Placement::Custom(_) if view.ring(actor_type).is_empty() => None,
                Placement::Custom(policy) => {
                    return run_policy(&**policy, actor_type, actor_id, view, local).map(Cow::Owned);
                }
            },
        };
        chosen.map(Cow::Borrowed).ok_or_else(|| none_serves(actor_type))
    }
}

fn pick(silos: &[SiloId], number: impl FnOnce() -> usize) -> Option<&SiloId> {
    (!silos.is_empty()).then(|| &silos[number() % silos.len()])
}

pub(crate) fn none_serves(actor_type: &str) -> Error {
    no_silo(format!("no silo serves actor type {actor_type:?}"))
}

fn no_silo(message: String) -> Error {
    Error::new(ErrorKind::NoSilo, message)
}

thread_local! {
    /// True while a custom policy runs on this thread.
    static IN_POLICY: Cell<bool> = const { Cell::new(false) };
}

/// Runs a custom policy and checks its choice.
fn run_policy(
    policy: &dyn PlacementPolicy,
    actor_type: &str,
    actor_id: &str,
    view: &Arc<View>,
    local: &SiloId,
) -> Result<SiloId> {
    /// Restores the flag even if the policy panics.
    struct RestoreFlag(bool);
    impl Drop for RestoreFlag {
        fn drop(&mut self) {
            IN_POLICY.set(self.0);
        }
    }
    let restore = RestoreFlag(IN_POLICY.replace(true));
    let chosen = policy.place(actor_type, actor_id, view, local);
    drop(restore);
    match chosen? {
        Some(chosen) if view.ring(actor_type).contains(chosen.as_str()) => Ok(chosen),
        Some(chosen) => {
            let problem = match view.silo(chosen.as_str()) {
                None => "is not in the view",
                Some(info) if info.serves(actor_type) => "is not active",
                Some(_) => "does not serve that type",
            };
            let version = view.version();
            Err(no_silo(format!(
                "the placement of {actor_type:?} chose {:?}, which {problem} (view {version})",
                chosen.as_str()
            )))
        }
        None => Err(no_silo(format!("the placement of {actor_type:?} chose no silo for {actor_id:?}"))),
    }
}

/// Checks that no placement policy runs on this thread. Policies must not make calls: they run in the middle of a call,
/// possibly on the thread that would have to deliver the reply.
///
/// # Errors
/// `REENTRANT` inside a policy.
pub(crate) fn check_not_in_policy() -> Result<()> {
    if IN_POLICY.get() {
        return Err(Error::new(ErrorKind::Reentrant, "a placement policy cannot make calls"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::silo_info::SiloInfo;

    /// Creates a view of silos given as `id` or `id@zone`.
    fn view(silos: &[&str]) -> Arc<View> {
        let info = |text: &&str| {
            let (id, zone) = text.split_once('@').map_or((*text, None), |(id, zone)| (id, Some(zone)));
            let mut info = SiloInfo::new(id.parse().unwrap(), "127.0.0.1:1".parse().unwrap());
            info.zone = zone.map(str::to_owned);
            Arc::new(info)
        };
        Arc::new(View::new(1, silos.iter().map(info)))
    }

    fn placements(placement: Placement, zone: Option<&str>) -> Placements {
        Placements::new(HashMap::from([("T".to_owned(), placement)]), zone.map(str::to_owned))
    }

    fn places(placement: Placement, silos: &[&str], local: &str, calls: usize) -> Vec<String> {
        let (view, local) = (view(silos), local.parse().unwrap());
        let placements = placements(placement, None);
        (0..calls).map(|_| placements.place("T", "1", &view, &local).unwrap().to_string()).collect()
    }

    #[test]
    fn stateless_workers_take_turns() {
        assert_eq!(places(Placement::StatelessWorker, &["a", "b", "c"], "a", 5), ["a", "b", "c", "a", "b"]);
    }

    #[test]
    fn stateless_workers_of_the_callers_zone_come_first() {
        let silos = ["a@x", "b@y", "c@x", "d"];
        let local = "client:1".parse().unwrap();
        let turns = |zone| {
            let (placements, view) = (placements(Placement::StatelessWorker, zone), view(&silos));
            let place = |_| placements.place("T", "1", &view, &local).unwrap().to_string();
            (0..4).map(place).collect::<Vec<_>>()
        };
        assert_eq!(turns(Some("x")), ["a", "c", "a", "c"]);
        assert_eq!(turns(Some("y")), ["b", "b", "b", "b"]);
        assert_eq!(turns(Some("z")), ["a", "b", "c", "d"], "no silo in that zone");
        assert_eq!(turns(None), ["a", "b", "c", "d"]);
    }

    #[test]
    fn prefer_local_chooses_the_callers_silo_if_that_serves_the_type() {
        assert_eq!(places(Placement::PreferLocal, &["a", "b"], "b", 2), ["b", "b"]);
        let elsewhere = places(Placement::PreferLocal, &["a", "b"], "client", 2);
        assert_eq!(elsewhere, places(Placement::ConsistentHash, &["a", "b"], "client", 2));
    }

    #[test]
    fn random_reaches_every_silo() {
        let placed = places(Placement::Random, &["a", "b", "c"], "a", 200);
        assert!(["a", "b", "c"].iter().all(|id| placed.iter().any(|p| p == id)));
    }

    struct Fixed(Result<Option<SiloId>>);

    impl PlacementPolicy for Fixed {
        fn place(&self, _: &str, _: &str, _: &Arc<View>, _: &SiloId) -> Result<Option<SiloId>> {
            assert_eq!(check_not_in_policy().unwrap_err().kind(), ErrorKind::Reentrant);
            self.0.clone()
        }
    }

    fn fixed(answer: Result<Option<SiloId>>) -> Placement {
        Placement::Custom(Arc::new(Fixed(answer)))
    }

    #[test]
    fn a_type_that_no_silo_serves_cannot_be_placed() {
        let own = fixed(Ok(Some("a".parse().unwrap())));
        for placement in [Placement::Random, Placement::StatelessWorker, Placement::PreferLocal, own] {
            let (placements, view, local) = (placements(placement, None), view(&[]), "a".parse().unwrap());
            let placed = placements.place("T", "1", &view, &local);
            assert_eq!(placed.unwrap_err().to_string(), "NO_SILO: no silo serves actor type \"T\"");
        }
    }

    #[test]
    fn the_choice_of_a_custom_policy_is_checked() {
        let mut leaving = SiloInfo::new("c".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        leaving.status = crate::SiloStatus::ShuttingDown;
        let mut other = SiloInfo::clone(&leaving);
        other.silo_id = "d".parse().unwrap();
        other.actor_types = Some(vec!["Other".to_owned()]);
        let silos = view(&["a", "b"])
            .silos()
            .cloned()
            .chain([Arc::new(leaving), Arc::new(other)])
            .collect::<Vec<_>>();
        let view = Arc::new(View::new(7, silos));
        let local = "a".parse().unwrap();
        let place = |answer| placements(fixed(answer), None).place("T", "1", &view, &local);
        let silo = |id: &str| Ok(Some(id.parse().unwrap()));
        assert_eq!(place(silo("b")).unwrap().as_str(), "b");
        let refused = |answer| place(answer).unwrap_err().to_string();
        let chose = |what: &str| format!("NO_SILO: the placement of \"T\" chose {what}");
        assert_eq!(refused(silo("x")), chose("\"x\", which is not in the view (view 7)"));
        assert_eq!(refused(silo("c")), chose("\"c\", which is not active (view 7)"));
        assert_eq!(refused(silo("d")), chose("\"d\", which does not serve that type (view 7)"));
        assert_eq!(refused(Ok(None)), chose("no silo for \"1\""));
        let own = Error::invalid("placement", "T", "is wrong");
        assert_eq!(place(Err(own.clone())).unwrap_err(), own);
        assert!(check_not_in_policy().is_ok());
    }
}
