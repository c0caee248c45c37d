//! `restarts`: restarts silos with actors one after another, each while the one before it is still starting.
//!
//! Nothing crashes, so no call may fail, no state may be lost, no two silos may run the same actor, and no call may
//! wait long while its actor is idle.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quark_testbed::Redis;

use crate::Result;
use crate::actors::{Settings, Storage};
use crate::cluster::Programs;
use crate::faults::read_ledgers;
use crate::late_views::delay_messages;
use crate::process::{Description, Process, fresh_folder};
use crate::report::{self, Outcome};
use crate::rolling::RollingCluster;
use crate::rules::{self, Interference};

const ACTORS: u32 = 2_000;
const LONG_TURN: Duration = Duration::from_secs(3);
/// Call timeout; reached only if something is wrong.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Calls per second of each process.
const RATE: u32 = 40;
/// The clients. The last one gets membership changes with a delay.
const CLIENTS: [&str; 3] = ["rust-client", "python-client", "rust-late"];
const LATE_BY: Duration = Duration::from_secs(2);
/// A tmpfs for SQLite, so that disk stalls do not count towards [`RestartsConfig::longest_pause`].
const MEMORY: &str = "/dev/shm";
/// At any time one silo is starting, one is leaving, and one is draining its calls.
const LEAST_SILOS: usize = 3;

/// The parameters of a run.
pub(crate) struct RestartsConfig {
    pub(crate) programs: Programs,
    pub(crate) folder: PathBuf,
    pub(crate) silos: usize,
    /// The number of times that each silo restarts.
    pub(crate) rounds: usize,
    /// The maximum time that a call may wait while its actor is idle.
    pub(crate) longest_pause: Duration,
    /// The storage backends to test, each in its own cluster.
    pub(crate) storages: Vec<Storage>,
}

pub(crate) async fn run(config: &RestartsConfig) -> Result<()> {
    if config.silos < LEAST_SILOS {
        return Err(format!("restarts need at least {LEAST_SILOS} silos").into());
    }
    let mut outcomes = Vec::new();
    for storage in &config.storages {
        let folder = config.folder.join(storage.name());
        fresh_folder(&folder)?;
        println!(
            "== {} rolling restarts of {} silos, storage {}",
            config.rounds,
            config.silos,
            storage.name()
        );
        let redis = Redis::start(&[])?;
        outcomes.push(restart_all(config, &redis.url(), *storage, &folder).await?);
    }
    match report::print(&outcomes) {
        0 => {
            let _ = fs::remove_dir_all(&config.folder);
            Ok(())
        }
        broken => {
            Err(format!("{broken} rules broken; ledgers and logs are in {}", config.folder.display()).into())
        }
    }
}

/// The folder for the store, removed on drop.
struct StatesFolder(PathBuf);

impl StatesFolder {
    fn new(name: &str) -> Result<Self> {
        let folder = Path::new(MEMORY).join(format!("quark-{name}"));
        fresh_folder(&folder)?;
        Ok(Self(folder))
    }
}

impl Drop for StatesFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Starts a cluster, restarts its silos, and checks the ledgers.
async fn restart_all(
    config: &RestartsConfig,
    redis: &str,
    storage: Storage,
    folder: &Path,
) -> Result<Outcome> {
    let name = format!("restarts-{}-{}", std::process::id(), storage.name());
    let states = StatesFolder::new(&name)?;
    let settings = Settings {
        storage: storage.url(&states.0, redis),
        actors: ACTORS,
        long_turn: LONG_TURN,
        timeout: TIMEOUT,
    };
    let programs = config.programs.with(&settings.arguments());
    let late_redis = delay_messages(redis, LATE_BY).await?;
    let describe = |id: &str, is_client: bool| {
        Process::new(Description {
            id: id.to_owned(),
            is_client,
            program: programs.of(id),
            place: None,
            url: if id.ends_with("late") { late_redis.clone() } else { redis.to_owned() },
            cluster: name.clone(),
            folder: Some(folder.to_owned()),
            security: Vec::new(),
            rate: Some(RATE),
        })
    };
    let id = |number: usize| format!("{}-{}", ["rust", "python"][number % 2], number + 1);
    let silos = (0..config.silos).map(|number| describe(&id(number), false)).collect();
    let mut cluster = RollingCluster::start(silos, CLIENTS.map(|id| describe(id, true)).into()).await?;

    let began = Instant::now();
    let show = |round| println!("  {round:>4}  {:.1} s", began.elapsed().as_secs_f64());
    let restarted = cluster.restart_overlapping(config.rounds, show).await;
    let mut problems: Vec<String> = restarted.err().map(|error| error.to_string()).into_iter().collect();
    problems.extend(cluster.end().await);

    let ledger = read_ledgers(folder)?;
    let interference = Interference::default();
    let mut broken = rules::check(&ledger, &interference);
    broken.extend(rules::actors::check(&ledger, &interference));
    broken.extend(rules::actors::failures(&ledger));
    let (late, longest) = rules::actors::pauses(&ledger, config.longest_pause.as_millis() as u64);
    broken.extend(late);
    let title = format!("storage {}; longest pause {longest} ms", storage.name());
    let events = vec!["restart"; config.rounds * config.silos];
    Ok(Outcome { title, ledger, events, summary: Vec::new(), broken, problems })
}
