//! The types that a caller has seen served, and that have lost their last silo, as in a restart.
//!
//! Each has a *vacancy*: a peer that never gets a link. Its outbox keeps the requests as that of a crashed silo would, in order,
//! within its capacity and until their deadlines. Each new view routes them again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::membership::View;
use crate::requests::fallback;
use crate::silo_info::SiloStatus;
use crate::transport::{Engine, Peer};
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind};

/// Stands for the types of a fallback handler. No type has this name.
const ANY_TYPE: &str = "";

/// Those of one view.
#[derive(Default)]
pub(super) struct Vacancies {
    served: BTreeSet<String>,
    vacant: BTreeMap<String, Arc<Peer>>,
}

impl Vacancies {
    /// Returns those of the next view.
    pub(super) fn next(&self, view: &View, engine: &Engine) -> Self {
        let mut served = BTreeSet::new();
        for silo in view.silos().filter(|silo| silo.status == SiloStatus::Active) {
            served.extend(silo.actor_types.as_ref().unwrap_or(&silo.actors).iter().map(String::as_str));
            served.extend(silo.actor_types.is_none().then_some(ANY_TYPE));
        }
        let lost =
            self.served.iter().chain(self.vacant.keys()).filter(|name| !served.contains(name.as_str()));
        let vacancy = |name: &String| {
            let which =
                if name == ANY_TYPE { "this actor type".to_owned() } else { format!("actor type {name:?}") };
            let message = format!("no silo serves {which} any more, and none came before the deadline");
            (name.clone(), engine.vacancy(Error::new(ErrorKind::NoSilo, message)))
        };
        Self { vacant: lost.map(vacancy).collect(), served: served.into_iter().map(str::to_owned).collect() }
    }

    /// Returns where a request waits that no silo can get now. Quark repeats its own requests and calls with a key by other rules.
    pub(super) fn of(&self, request: &Envelope) -> Option<&Arc<Peer>> {
        let actor_type = request.actor_type.as_str();
        let of_fallback =
            || self.vacant.get(ANY_TYPE).filter(|_| !request.to_actor && !self.served.contains(actor_type));
        self.vacant.get(actor_type).or_else(of_fallback).filter(|_| fallback::is_plain(request))
    }

    /// Routes their requests again, and all that come later.
    pub(super) fn close(&self, engine: &Engine) {
        self.vacant.values().for_each(|peer| engine.retire_peer(peer));
    }
}
