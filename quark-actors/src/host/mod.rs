//! The interface for host languages that run actors: the [`Host`] trait, its [tasks](HostTask), the [`Door`] through which a
//! running method asks anything of Quark, the [`Settings`] of a type, and helpers to set up a silo.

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
mod starter;
mod step;
mod step_plan;
mod steps;
mod task;
mod task_handle;
mod task_threads;
mod worker_life;
mod worker_settings;

use std::sync::Arc;

pub use quark_core::host::inheriting;
use quark_core::{MembershipUrl, Result, SiloConfig};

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
pub use self::starter::Starter;
pub use self::step::{Next, Report, Step};
pub use self::step_plan::{IfPast, StepKind, StepPlan};
pub use self::steps::Steps;
pub use self::task::{Host, HostTask, Job, Turns, Work};
#[doc(hidden)]
pub use self::task_threads::{Occupant, TaskThreads};
#[doc(hidden)]
pub use self::worker_life::{WorkerLife, WorkerTasks};
#[doc(hidden)]
pub use self::worker_settings::WorkerSettings;
pub use crate::actor::Failure;
#[doc(hidden)]
pub use crate::attempt_policy::AttemptPolicy;
pub use crate::collection_rows::{Item, KeyPart, MapKey, MapRange, check_name as check_collection_name};
pub use crate::cron::Cron;
pub use crate::following::{Follower, Start, StateListing};
#[doc(hidden)]
pub use crate::inspect::{Blocker, Insight, Stack};
pub use crate::operation::journal::Witness;
pub use crate::options::{Options, Supervisor};
pub use crate::persist::StoredState;
pub use crate::refusal::is_refusal;
pub use crate::reminder::DueCall;
#[doc(hidden)]
pub use crate::schedule::runs::task_log::log_tasks;
#[doc(hidden)]
pub use crate::schedule::worker::running_tasks;
pub use crate::sets::Sets;
pub use crate::settings::{SILENCE_TIMEOUT, SettingKind, SettingValue, Settings};
pub use crate::simulated_network::SimulatedNetwork;
use crate::storage::{self, StorageUrl, Store, StoreOptions};
#[doc(hidden)]
pub use crate::task_settings::TaskSettings;
pub use crate::task_slots::TaskSlots;
pub use crate::terms::TASK_METHOD;
#[doc(hidden)]
pub use crate::turn_changes::Savepoint;
pub use crate::turn_changes::{Then, TurnChanges};

/// Opens the store of a starting silo. The store uses the credentials of `config` for its kind of server, and removes them from
/// `config` unless the membership uses that kind too.
///
/// # Errors
/// Those of [`storage::open_with`].
pub fn open_store(url: &StorageUrl, max_state: usize, config: &mut SiloConfig) -> Result<Arc<dyn Store>> {
    let is_alone = matches!(config.membership, None | Some(MembershipUrl::Memory { .. }));
    let mut options = StoreOptions { max_state, is_alone, ..StoreOptions::default() };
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
