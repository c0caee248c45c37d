//! The interface for host languages that run actors: the [`Host`] trait, its [jobs](Job), the [`Door`] through which a
//! running method asks anything of Quark, the [`Settings`] of a type, and helpers to set up a silo.

mod command;
mod door;

use std::sync::Arc;

pub use quark_core::host::inheriting;
use quark_core::{MembershipUrl, Result, SiloConfig};

pub use self::command::{Command, Pending, Reply};
pub use self::door::Door;
pub use crate::actor::Failure;
pub use crate::delivery::DueCall;
#[doc(hidden)]
pub use crate::directory::{Blocker, Insight, Stack};
pub use crate::directory::{Collections, Host, Job, Turns, Work};
pub use crate::following::{Follower, Start, StateListing};
pub use crate::options::{Options, Supervisor};
pub use crate::persist::StoredState;
pub use crate::refusal::is_refusal;
pub use crate::sets::Sets;
pub use crate::settings::{SILENCE_TIMEOUT, SettingKind, SettingValue, Settings};
pub use crate::shelves::{Item, KeyPart, MapKey, MapRange, check_name as check_collection_name};
pub use crate::simulated_network::SimulatedNetwork;
use crate::storage::{self, StorageUrl, Store, StoreOptions};
pub use crate::turn_changes::{Then, TurnChanges};

/// Opens the store of a starting silo. The store uses the credentials of `config` for its kind of server, and removes them from
/// `config` unless the membership uses that kind too.
///
/// # Errors
/// Those of [`storage::open_with`].
pub fn open_store(url: &StorageUrl, max_state: usize, config: &mut SiloConfig) -> Result<Arc<dyn Store>> {
    let mut options = StoreOptions { max_state, ..StoreOptions::default() };
    if let StorageUrl::Redis { .. } = url {
        options.redis_credentials = match config.membership {
            Some(MembershipUrl::Redis(_)) => config.timing.redis_credentials.clone(),
            _ => config.timing.redis_credentials.take(),
        };
    }
    if let StorageUrl::Postgres(_) = url {
        options.postgres_credentials = match config.membership {
            Some(MembershipUrl::Postgres(_)) => config.timing.postgres_credentials.clone(),
            _ => config.timing.postgres_credentials.take(),
        };
    }
    storage::open_with(url, &config.transport.cluster, options)
}
