//! Silos and clients in their own network namespaces, and the faults that they are exposed to.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use quark_testbed::Redis;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::Result;
use crate::plan::Fault;
use crate::process::{Description, Process};
use crate::record::{Record, now};
use crate::replicated::Route;
use crate::rules::{Injected, Interference};
use crate::security::Security;
use crate::shards::{Failure, Shards};
use crate::site::{MembershipKind, Site};

/// The transport of silos that listen only on their own loopback addresses.
pub(crate) const THROUGH_DATABASE: &str = "database";

/// The programs of a run, each with its first arguments.
#[derive(Clone)]
pub(crate) struct Programs {
    pub(crate) rust: Vec<String>,
    pub(crate) c: Vec<String>,
    pub(crate) python: Vec<String>,
}

impl Programs {
    /// Returns the programs with these arguments added.
    pub(crate) fn with(&self, arguments: &[String]) -> Self {
        let [rust, c, python] = [&self.rust, &self.c, &self.python].map(|words| [words, arguments].concat());
        Self { rust, c, python }
    }

    /// Returns the program for a process, according to the language prefix of its id.
    pub(crate) fn of(&self, id: &str) -> Vec<String> {
        match language(id) {
            "rust" => self.rust.clone(),
            "c" => self.c.clone(),
            _ => self.python.clone(),
        }
    }
}

/// The processes of a cluster.
pub(crate) struct Layout {
    /// Two silos per language, so that silos of the same language also call each other.
    pub(crate) silos: &'static [&'static str],
    pub(crate) clients: &'static [&'static str],
    pub(crate) programs: Programs,
    /// Calls per second of each silo. A client makes twice as many.
    pub(crate) rate: u32,
    /// Redis's data folder, if Redis stores actor state.
    pub(crate) redis_data: Option<PathBuf>,
    /// A Redis Cluster stores actor state.
    pub(crate) has_shards: bool,
    /// The way to PostgreSQL, if that stores actor state.
    pub(crate) postgres: Option<Route>,
}

/// Returns the language prefix of an id or a name.
pub(crate) fn language(id: &str) -> &str {
    id.split('-').next().unwrap_or_default()
}

/// Processes are locked while a fault affects them.
pub(crate) type Shared = Arc<Mutex<Process>>;
pub(crate) type Held = OwnedMutexGuard<Process>;

/// A running cluster.
pub(crate) struct Cluster {
    pub(crate) silos: Vec<Shared>,
    pub(crate) clients: Vec<Shared>,
    interference: RefCell<Interference>,
    /// Problems other than broken delivery rules: processes that exited unexpectedly, and silos that did not
    /// restart.
    problems: RefCell<Vec<String>>,
    log: Record,
    folder: PathBuf,
    done: Cell<usize>,
    shards: Option<Mutex<Shards>>,
    /// Must be dropped after the processes in it, so it is the last field.
    site: Site,
}

impl Cluster {
    /// Starts all processes.
    pub(crate) async fn start(
        membership: MembershipKind,
        layout: &Layout,
        folder: &Path,
        transport: Option<&str>,
    ) -> Result<Self> {
        let is_relayed = transport == Some(THROUGH_DATABASE);
        let security = Security::new(folder, transport.filter(|_| !is_relayed))?;
        let Layout { silos, clients, programs, rate, redis_data, has_shards, postgres } = layout;
        let site = Site::new(membership, redis_data.clone(), *postgres, silos.len(), clients.len())?;
        let shards = if *has_shards { Some(Shards::start(&site.hub(), folder).await?) } else { None };
        let process = |(number, id): (usize, &&str)| {
            let is_client = number >= silos.len();
            let mut process = Process::new(Description {
                id: (*id).to_owned(),
                is_client,
                program: programs.of(id),
                place: Some(site.place(number).clone()),
                url: site.url(number),
                cluster: "chaos".to_owned(),
                folder: Some(folder.to_owned()),
                security: security.of(id, is_client),
                rate: Some(if is_client { 2 * rate } else { *rate }),
            });
            if is_relayed {
                process.listen_on_loopback();
            }
            Arc::new(Mutex::new(process))
        };
        let mut all: Vec<Shared> = silos.iter().chain(*clients).enumerate().map(process).collect();
        let clients = all.split_off(silos.len());
        let silos = all;
        for process in silos.iter().chain(&clients) {
            process.lock().await.start().await?;
        }
        let log = folder.join("faults.log");
        Ok(Self {
            silos,
            clients,
            interference: RefCell::default(),
            problems: RefCell::default(),
            log: Record::open(log.to_str().ok_or("a path that is no UTF-8")?)?,
            folder: folder.to_owned(),
            done: Cell::new(0),
            shards: shards.map(Mutex::new),
            site,
        })
    }

    /// Injects a fault and undoes it. `held` are the affected silos.
    pub(crate) async fn inject(self: Rc<Self>, fault: Fault, mut held: Vec<Held>) {
        let began = now();
        let names: Vec<String> = held.iter().map(|silo| silo.name()).collect();
        let shown = format!("{fault} {}", names.join(" "));
        self.log.write(&format!("{} begins: {shown}", now()));
        println!("  {:>4}  {shown}", self.done.replace(self.done.get() + 1) + 1);
        if let Err(error) = self.revive(&mut held).await {
            self.problem(error.to_string());
        } else if let Err(error) = self.do_and_undo(fault, &mut held).await {
            self.problem(format!("{shown}: {error}"));
        }
        if !matches!(fault, Fault::Leave { .. }) {
            self.interference.borrow_mut().unplanned.push((began, now()));
        }
        self.interference.borrow_mut().faults.push(Injected {
            fault,
            lives: names,
            from: began,
            until: now(),
        });
        self.log.write(&format!("{} is over: {shown}", now()));
    }

    async fn do_and_undo(&self, fault: Fault, held: &mut [Held]) -> Result<()> {
        let lasting = fault.lasting();
        match fault {
            Fault::Kill { .. } => {
                self.interference.borrow_mut().killed.insert(held[0].name());
                held[0].kill().await?;
                tokio::time::sleep(lasting).await;
                self.bring_back(&mut held[0]).await?;
            }
            Fault::Leave { .. } => {
                self.interference.borrow_mut().leaving.insert(held[0].name(), now());
                let left = held[0].leave().await;
                if left.is_err() {
                    self.interference.borrow_mut().killed.insert(held[0].name());
                }
                tokio::time::sleep(lasting).await;
                self.bring_back(&mut held[0]).await?;
                left?;
            }
            Fault::Stop { .. } => {
                let from = now();
                held[0].signal(libc::SIGSTOP)?;
                tokio::time::sleep(lasting).await;
                held[0].signal(libc::SIGCONT)?;
                let mut interference = self.interference.borrow_mut();
                interference.stopped.entry(held[0].name()).or_default().push((from, now()));
            }
            Fault::CutOff { .. } => {
                let _cut = self.site.cut_off(held[0].place())?;
                tokio::time::sleep(lasting).await;
            }
            Fault::CutPair { .. } => {
                let _cuts = [
                    held[0].place().drop_packets_from(held[1].place())?,
                    held[1].place().drop_packets_from(held[0].place())?,
                ];
                tokio::time::sleep(lasting).await;
            }
            Fault::CutOneWay { .. } => {
                let _cut = held[1].place().drop_packets_from(held[0].place())?;
                tokio::time::sleep(lasting).await;
            }
            Fault::Slow { .. } => {
                let _slow = held[0].place().slow_down()?;
                tokio::time::sleep(lasting).await;
            }
            Fault::RedisRestart { .. } => {
                let mut redis = self.redis().lock().await;
                redis.kill();
                tokio::time::sleep(lasting).await;
                redis.start_again()?;
            }
            Fault::RedisPause { .. } => {
                let redis = self.redis().lock().await;
                redis.suspend()?;
                tokio::time::sleep(lasting).await;
                redis.resume()?;
            }
            Fault::PostgresRestart { is_killed, .. } => {
                self.site.postgres().lock().await.restart(is_killed, lasting).await?;
            }
            Fault::PostgresPause { .. } => self.site.postgres().lock().await.pause(lasting).await?,
            Fault::Promotion { failure, .. } => {
                self.site.postgres().lock().await.fail_over(failure, lasting).await?;
            }
            Fault::LinksLocked { .. } => self.site.postgres().lock().await.lock_links(lasting).await?,
            Fault::PiecesLost { .. } => self.site.postgres().lock().await.lose_pieces(lasting).await?,
            Fault::PrimaryKill { shard, .. } => self.fail_over(shard, Failure::Kill, lasting).await?,
            Fault::PrimaryPause { shard, .. } => self.fail_over(shard, Failure::Pause, lasting).await?,
        }
        Ok(())
    }

    async fn fail_over(&self, shard: usize, failure: Failure, lasting: Duration) -> Result<()> {
        let shards = self.shards.as_ref().expect("only planned for a Redis Cluster");
        shards.lock().await.fail_over(shard, failure, lasting).await
    }

    fn redis(&self) -> &Mutex<Redis> {
        self.site.redis()
    }

    /// Restarts a silo. A start may fail while other silos are down, so it is retried.
    async fn bring_back(&self, silo: &mut Process) -> Result<()> {
        silo.bring_back(|error| self.log.write(&format!("{} {error}", now()))).await
    }

    /// Restarts silos that exited unexpectedly, or that did not restart after an earlier fault.
    async fn revive(&self, held: &mut [Held]) -> Result<()> {
        for silo in held {
            self.expect_alive(silo);
            if silo.pid().is_none() {
                self.bring_back(silo).await?;
            }
        }
        Ok(())
    }

    /// Reports a problem if the process exited unexpectedly.
    fn expect_alive(&self, process: &mut Process) {
        if let Some(status) = process.ended() {
            self.problem(format!("{} ended by itself: {status}", process.name()));
            self.interference.borrow_mut().killed.insert(process.name());
        }
    }

    pub(crate) fn problem(&self, problem: String) {
        self.log.write(&format!("{} {problem}", now()));
        self.problems.borrow_mut().push(problem);
    }

    fn all(&self) -> impl Iterator<Item = &Shared> {
        self.silos.iter().chain(&self.clients)
    }

    /// Stops the load and waits for outstanding calls.
    pub(crate) async fn quiet(&self) {
        for process in self.all() {
            let mut process = process.lock().await;
            self.expect_alive(&mut process);
            if process.pid().is_none() {
                continue;
            }
            if let Err(error) = process.quiet().await {
                self.problem(error.to_string());
            }
        }
    }

    /// Makes a client record the states of all actors.
    pub(crate) async fn read_states(&self) {
        if let Err(error) = self.clients[0].lock().await.read_states().await {
            self.problem(error.to_string());
        }
    }

    /// Ends all processes. Returns the faults that affected the processes, and the problems.
    pub(crate) async fn end(&self) -> (Interference, Vec<String>) {
        for process in self.all() {
            if let Err(error) = process.lock().await.leave().await {
                self.problem(error.to_string());
            }
        }
        if let Err(error) = self.site.check_logs().await {
            self.problem(error.to_string());
        }
        (self.interference.take(), self.problems.take())
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }
}
