//! `faults`: runs a cluster for each kind of membership, injects faults, and checks its ledgers.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::Result;
use crate::cluster::{Cluster, Layout, Programs, THROUGH_DATABASE};
use crate::ledger::Ledger;
use crate::plan::{self, PlannedFault};
use crate::process::fresh_folder;
use crate::report::{self, Outcome};
use crate::site::MembershipKind;
use crate::workload::Workload;

/// The maximum number of silos affected at the same time.
const MOST_AT_ONCE: u32 = 2;
/// The fault-free period at the beginning and at the end of a run.
const CALM: Duration = Duration::from_secs(4);

/// The parameters of a run.
pub(crate) struct FaultsConfig {
    pub(crate) programs: Programs,
    pub(crate) workload: Workload,
    pub(crate) folder: PathBuf,
    pub(crate) faults: usize,
    pub(crate) seed: u64,
    pub(crate) memberships: Vec<MembershipKind>,
    /// The network protocols to use, with TLS, or [`THROUGH_DATABASE`]. `None` for HTTP/2 without TLS.
    pub(crate) transport: Option<String>,
}

pub(crate) async fn run(config: &FaultsConfig) -> Result<()> {
    // Runs that differ in seed, workload or membership can go on side by side.
    let folder_of = |membership: &MembershipKind| {
        config.folder.join(format!("{}-{}-{}", config.seed, config.workload.name(), membership.name()))
    };
    println!("seed {} (the same faults again: --seed {})", config.seed, config.seed);
    let mut outcomes = Vec::new();
    for (number, membership) in config.memberships.iter().enumerate() {
        // If the faults cannot be divided evenly, the first cluster gets one more.
        let count = (config.faults + config.memberships.len() - 1 - number) / config.memberships.len();
        let folder = folder_of(membership);
        fresh_folder(&folder)?;
        let layout = config.workload.layout(&config.programs, &folder);
        let has_redis = *membership == MembershipKind::Redis || layout.redis_data.is_some();
        // The two clusters of a run get different plans.
        let seed = config.seed.wrapping_mul(2) + u64::from(*membership == MembershipKind::Redis);
        let mut planned = config.workload.plan(seed, count, &layout, has_redis);
        if *membership == MembershipKind::Postgres || layout.postgres.is_some() {
            plan::mix_in_postgres(seed, &mut planned);
        }
        if config.transport.as_deref() == Some(THROUGH_DATABASE) {
            plan::aim_at_link_table(&mut planned);
        }
        println!("== {count} faults, membership by {}", membership.name());
        outcomes.push(one_cluster(config, *membership, &layout, &planned, &folder).await?);
    }
    let broken = report::print(&outcomes);
    let folders = config.memberships.iter().map(folder_of);
    if broken == 0 {
        folders.for_each(|folder| drop(fs::remove_dir_all(folder)));
        return Ok(());
    }
    let folders: Vec<_> = folders.map(|folder| folder.display().to_string()).collect();
    Err(format!("{broken} rules broken; ledgers and logs are in {}", folders.join(" and ")).into())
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
    if config.workload.has_states() {
        cluster.read_states().await;
    }
    let (interference, problems) = cluster.end().await;
    let ledger = read_ledgers(cluster.folder())?;
    let (broken, summary) = config.workload.check(&ledger, &interference);
    let events = planned.iter().map(|planned| planned.fault.kind()).collect();
    Ok(Outcome {
        title: format!("membership by {}", membership.name()),
        ledger,
        events,
        summary,
        broken,
        problems,
    })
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
