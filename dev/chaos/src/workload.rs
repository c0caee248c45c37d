//! What the processes of a run with faults do, and the rules that their ledgers must keep. The faults know nothing else of it.

use std::path::Path;
use std::time::Duration;

use crate::actors::{ALL_TYPES, Settings, Storage};
use crate::cluster::{Layout, Programs};
use crate::ledger::Ledger;
use crate::rules::{self, Broken, Interference};
use crate::site::Site;

/// Calls per second of each silo. A turn with its write costs several times as much as the call of a handler.
const HANDLER_RATE: u32 = 80;
const ACTOR_RATE: u32 = 16;
/// The number of actors that the calls pass through in a run with a store.
const STORED_ACTORS: u32 = 400;
/// Few actors, so that many calls wait for the same one.
const ACTORS: u32 = 40;
const LONG_TURN: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    /// Calls to handlers in Rust, C and Python.
    Handlers,
    /// Calls that append their ids to the states of actors in Rust and Python.
    Actors(Storage),
}

impl Workload {
    /// Tells the files of runs apart that have the same seed.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Handlers => "handlers",
            Self::Actors(storage) => storage.name(),
        }
    }

    /// Returns the processes of a cluster whose files are in `folder`.
    pub(crate) fn layout(self, programs: &Programs, folder: &Path) -> Layout {
        let Self::Actors(storage) = self else {
            return Layout {
                silos: &["rust-1", "c-1", "python-1", "rust-2", "c-2", "python-2"],
                clients: &["rust-client", "c-client", "python-client"],
                programs: programs.clone(),
                rate: HANDLER_RATE,
                redis_data: None,
            };
        };
        let has_store = storage != Storage::None;
        let settings = Settings {
            storage: storage.url(folder, &Site::redis_url()),
            actors: if has_store { STORED_ACTORS } else { ACTORS },
            long_turn: LONG_TURN,
            timeout: TIMEOUT,
        };
        let types = has_store.then(|| ALL_TYPES.to_owned());
        Layout {
            silos: &["rust-1", "python-1", "rust-2", "python-2"],
            clients: &["rust-client", "python-client"],
            programs: programs.with(types.as_slice()).with(&settings.arguments()),
            rate: ACTOR_RATE,
            redis_data: (storage == Storage::Redis).then(|| folder.to_owned()),
        }
    }

    /// Returns the number of planned leaves that precede the other faults. During them, no two silos may run the same actor.
    /// Without a store, other faults would lose states.
    pub(crate) fn leaves(self, faults: usize) -> usize {
        match self {
            Self::Handlers => 0,
            Self::Actors(Storage::None) => faults,
            Self::Actors(_) => faults / 4,
        }
    }

    /// Returns true if a client records the states of the actors at the end.
    pub(crate) fn has_states(self) -> bool {
        self != Self::Handlers
    }

    /// Returns the broken rules.
    pub(crate) fn check(self, ledger: &Ledger, interference: &Interference) -> Vec<Broken> {
        let mut broken = rules::check(ledger, interference);
        if let Self::Actors(_) = self {
            broken.extend(rules::actors::check(ledger, interference));
        }
        broken
    }
}
