//! `faults`: runs a cluster for each kind of membership, injects faults, and checks its ledgers.
//!
//! With actors, the first faults are planned leaves, during which no two silos may run the same actor. If the
//! actors have no store, all faults are leaves, because other faults lose state.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::Result;
use crate::actors::{ALL_TYPES, Settings, Storage};
use crate::cluster::{Cluster, Layout, Programs};
use crate::ledger::Ledger;
use crate::plan::{self, PlannedFault};
use crate::process::fresh_folder;
use crate::report::{self, Outcome};
use crate::rules;
use crate::site::{MembershipKind, Site};

/// The maximum number of silos affected at the same time.
const MOST_AT_ONCE: u32 = 2;
/// The fault-free period at the beginning and at the end of a run.
const CALM: Duration = Duration::from_secs(4);

/// The settings of runs with actors. Few actors, so that many calls wait for the same one.
const ACTORS: u32 = 40;
const LONG_TURN: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The parameters of a run.
pub(crate) struct FaultsConfig {
    pub(crate) programs: Programs,
    /// The storage for actor state. `None` in runs with handlers.
    pub(crate) storage: Option<Storage>,
    pub(crate) folder: PathBuf,
    pub(crate) faults: usize,
    pub(crate) seed: u64,
    pub(crate) memberships: Vec<MembershipKind>,
    /// The network protocols to use, with TLS. `None` for HTTP/2 without TLS.
    pub(crate) transport: Option<String>,
}

pub(crate) async fn run(config: &FaultsConfig) -> Result<()> {
    let folder = config.folder.join(config.seed.to_string());
    println!("seed {} (the same faults again: --seed {})", config.seed, config.seed);
    let mut outcomes = Vec::new();
    for (number, membership) in config.memberships.iter().enumerate() {
        // If the faults cannot be divided evenly, the first cluster gets one more.
        let count = (config.faults + config.memberships.len() - 1 - number) / config.memberships.len();
        let folder = folder.join(membership.name());
        fresh_folder(&folder)?;
        let layout = config.layout(&folder);
        let has_redis = *membership == MembershipKind::Redis || layout.redis_data.is_some();
        // The two clusters of a run get different plans.
        let seed = config.seed.wrapping_mul(2) + u64::from(*membership == MembershipKind::Redis);
        let planned = plan::plan(seed, count, config.leaves(count), layout.silos.len(), has_redis);
        println!("== {count} faults, membership by {}", membership.name());
        outcomes.push(one_cluster(config, *membership, &layout, &planned, &folder).await?);
    }
    let broken = report::print(&outcomes);
    if broken == 0 {
        let _ = fs::remove_dir_all(&folder);
        return Ok(());
    }
    Err(format!("{broken} rules broken; ledgers and logs are in {}", folder.display()).into())
}

impl FaultsConfig {
    /// Returns the processes of a cluster. C programs have no actors.
    fn layout(&self, folder: &Path) -> Layout {
        let Some(storage) = self.storage else {
            return Layout {
                silos: &["rust-1", "c-1", "python-1", "rust-2", "c-2", "python-2"],
                clients: &["rust-client", "c-client", "python-client"],
                programs: self.programs.clone(),
                redis_data: None,
            };
        };
        let settings = Settings {
            storage: storage.url(folder, &Site::redis_url()),
            actors: ACTORS,
            long_turn: LONG_TURN,
            timeout: TIMEOUT,
        };
        let types = (storage != Storage::None).then(|| ALL_TYPES.to_owned());
        Layout {
            silos: &["rust-1", "python-1", "rust-2", "python-2"],
            clients: &["rust-client", "python-client"],
            programs: self.programs.with(types.as_slice()).with(&settings.arguments()),
            redis_data: (storage == Storage::Redis).then(|| folder.to_owned()),
        }
    }

    /// Returns the number of planned leaves that precede the other faults.
    fn leaves(&self, faults: usize) -> usize {
        match self.storage {
            None => 0,
            Some(Storage::None) => faults,
            Some(_) => faults / 4,
        }
    }
}

async fn one_cluster(
    config: &FaultsConfig,
    membership: MembershipKind,
    layout: &Layout,
    planned: &[PlannedFault],
    folder: &Path,
) -> Result<Outcome> {
    let transport = config.transport.as_deref();
    let cluster = Rc::new(Cluster::start(membership, layout, folder, transport).await?);
    tokio::time::sleep(CALM).await;
    inject_all(&cluster, planned).await;
    tokio::time::sleep(CALM).await;
    cluster.quiet().await;
    if config.storage.is_some() {
        cluster.read_states().await;
    }
    let (interference, problems) = cluster.end().await;
    let ledger = read_ledgers(cluster.folder())?;
    let mut broken = rules::check(&ledger, &interference);
    if config.storage.is_some() {
        broken.extend(rules::actors::check(&ledger, &interference));
    }
    let events = planned.iter().map(|planned| planned.fault.kind()).collect();
    Ok(Outcome { title: format!("membership by {}", membership.name()), ledger, events, broken, problems })
}

/// Starts the faults in the order of the plan. Each fault waits until its silos have recovered from earlier faults
/// and it can start without exceeding [`MOST_AT_ONCE`].
async fn inject_all(cluster: &Rc<Cluster>, planned: &[PlannedFault]) {
    let places = Arc::new(Semaphore::new(MOST_AT_ONCE as usize));
    let mut running = JoinSet::new();
    for PlannedFault { after, fault } in planned {
        tokio::time::sleep(*after).await;
        let silos = fault.silos();
        let count = u32::try_from(silos.len()).expect("a fault has few silos");
        let permit = places.clone().acquire_many_owned(count).await.expect("the semaphore is never closed");
        let mut held = Vec::new();
        for silo in silos {
            held.push(cluster.silos[*silo].clone().lock_owned().await);
        }
        let injection = cluster.clone().inject(*fault, held);
        running.spawn_local(async move {
            injection.await;
            drop(permit);
        });
    }
    while let Some(ended) = running.join_next().await {
        if let Err(error) = ended {
            cluster.problem(format!("a fault could not be made: {error}"));
        }
    }
}

pub(crate) fn read_ledgers(folder: &Path) -> Result<Ledger> {
    let mut ledger = Ledger::default();
    let mut files: Vec<PathBuf> = fs::read_dir(folder)?.flatten().map(|entry| entry.path()).collect();
    files.sort();
    for file in files.iter().filter(|file| file.extension().is_some_and(|kind| kind == "ledger")) {
        ledger
            .read(BufReader::new(File::open(file)?))
            .map_err(|error| format!("{}: {error}", file.display()))?;
    }
    Ok(ledger)
}
