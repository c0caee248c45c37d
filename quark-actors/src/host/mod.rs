//! The interface for host languages that run actors: the [`Host`] trait, its [assignments](HostAssignment), the [`Door`] through which a
//! running method asks anything of Quark, the [`Settings`] of a type, and helpers to set up a silo.
//!
//! All languages build on this floor of the crate. It may use `engine` and the floors below.

pub(crate) mod actor_type;
mod assignment;
mod assignment_handle;
mod cancellation;
mod child;
mod collections;
mod command;
mod current_job;
mod door;
mod job_result;
mod keyed_turn;
mod late_claims;
mod lending;
mod preludes;
mod runner;
mod save_target;
mod start_store;
mod starter;
mod step;
mod step_plan;
mod steps;
mod task_threads;
mod worker_life;
mod worker_settings;

use std::sync::Arc;

pub use quark_core::host::inheriting;
use quark_core::{MembershipUrl, Result, SiloConfig};

pub use self::assignment::{Host, HostAssignment, Turns, Work};
pub use self::cancellation::Cancellation;
pub use self::collections::Collections;
pub use self::command::{Command, Pending, Reply};
#[doc(hidden)]
pub use self::current_job::CurrentJob;
pub use self::door::Door;
pub use self::job_result::JobResult;
#[doc(hidden)]
pub use self::late_claims::LateClaims;
pub(crate) use self::lending::save_remote_turn;
pub(crate) use self::runner::Hosted;
#[doc(hidden)]
pub use self::start_store::StartStore;
pub use self::starter::Starter;
pub use self::step::{Next, Report, Step};
pub use self::step_plan::{IfPast, StepKind, StepPlan};
pub use self::steps::Steps;
#[doc(hidden)]
pub use self::task_threads::{Occupant, TaskThreads};
#[doc(hidden)]
pub use self::worker_life::{WorkerLife, WorkerTasks};
#[doc(hidden)]
pub use self::worker_settings::WorkerSettings;
#[doc(hidden)]
pub use crate::base::codec::{arguments::arrange as arrange_arguments, unknown::keep_unknown_members};
pub use crate::base::cron::Cron;
pub use crate::engine::actors::following::{Follower, Start, StateListing};
pub use crate::engine::actors::simulated_network::SimulatedNetwork;
#[doc(hidden)]
pub use crate::engine::executor::task_log::follow_tasks;
#[doc(hidden)]
pub use crate::engine::inspect::{Blocker, Insight, Stack};
#[doc(hidden)]
pub use crate::engine::tasks::{last_runs::is_committing, worker::running_tasks};
pub use crate::persist::StoredState;
pub use crate::persist::options::{Options, Supervisor};
pub use crate::persist::settings::{SILENCE_TIMEOUT, SettingKind, SettingValue, Settings};
#[doc(hidden)]
pub use crate::persist::task_settings::TaskSettings;
#[doc(hidden)]
pub use crate::persist::turn_changes::Savepoint;
pub use crate::persist::turn_changes::{Then, TurnChanges};
pub use crate::rules::actors::Failure;
pub use crate::rules::workflows::Witness;
use crate::storage::{self, StorageUrl, Store, StoreOptions};
#[doc(hidden)]
pub use crate::values::attempt_policy::AttemptPolicy;
pub use crate::values::collection_rows::{
    Item, KeyPart, MapKey, MapRange, check_name as check_collection_name,
};
pub use crate::values::refusal::is_refusal;
pub use crate::values::reminder::DueCall;
pub use crate::values::sets::Sets;
pub use crate::values::start_options::TASK_METHOD;
pub use crate::values::task_slots::TaskSlots;

/// Opens the store of a starting silo. The store uses the credentials of `config` for its kind of server, and removes them from
/// `config` unless the membership uses that kind too.
///
/// # Errors
/// Those of [`storage::open_with`].
pub fn open_store(url: &StorageUrl, max_state: usize, config: &mut SiloConfig) -> Result<Arc<dyn Store>> {
    let is_alone = matches!(config.membership, None | Some(MembershipUrl::Memory { .. }));
    open_with_credentials(url, StoreOptions { max_state, is_alone, ..StoreOptions::default() }, config)
}

fn open_with_credentials(
    url: &StorageUrl,
    mut options: StoreOptions,
    config: &mut SiloConfig,
) -> Result<Arc<dyn Store>> {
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
    options.is_of_silo = !config.silo_id.is_client();
    options.is_cluster_named = config.named_cluster().is_some();
    storage::open_with(url, &config.transport.cluster, options)
}
