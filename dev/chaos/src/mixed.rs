//! `mixed`: upgrades silos from an earlier version to the current one, one after another, then rolls them back, while
//! all processes make calls. Silos only leave as planned, so no call may fail. With actors, both versions share
//! a store and hand actors to each other; no answered change of a state may be lost or made twice.
//! With messages, the silos of both versions also enqueue messages and make keyed calls. With jobs, they are the
//! Python silos of `orders.py`, whose jobs go on in the other version. If the store needs that, all silos stop for the update.

use std::collections::HashMap;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quark_testbed::{Postgres, Redis};

use crate::Result;
use crate::actors::{Settings, Storage};
use crate::detect::{QueryChannel, until};
use crate::faults::read_ledgers;
use crate::ledger::{Begin, CallId, End, Ledger};
use crate::node::ACTOR_TYPE;
use crate::post;
use crate::process::{Description, Process, fresh_folder};
use crate::record::now;
use crate::report::{self, Outcome};
use crate::rolling::{Quieted, RollingCluster};
use crate::rules::post::CurrentLives;
use crate::rules::{self, Broken, Interference};
use crate::security::Security;
use crate::site::MembershipKind;

/// All silos. The last one joins and leaves repeatedly.
const SILOS: [&str; 5] = ["rust-1", "rust-2", "rust-3", "rust-4", "rust-guest"];
/// The number of silos that stay in the cluster, apart from restarts.
const STEADY: usize = 4;
/// Calls per second of each process.
const RATE: u32 = 80;
/// With messages. A silo sends as many of them beside its calls, and most take two turns.
const MESSAGE_RATE: u32 = 20;
/// With jobs, of the one client that makes orders.
const ORDER_RATE: u32 = 2;
/// The time limit for both versions to see all silos.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(60);
/// Calls with a shorter timeout, in milliseconds, may time out on a loaded machine.
const MIN_RELIABLE_TIMEOUT_MS: u64 = 4_000;
/// The number of actors whose owners are compared, and that are called.
const ACTORS: u32 = 200;
/// The longest turn of an actor.
const LONG_TURN: Duration = Duration::from_millis(500);
/// The timeout of calls to actors; reached only if something is wrong.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of a run.
pub(crate) struct MixedConfig {
    /// The path of the earlier version of this program.
    pub(crate) earlier: String,
    /// Its silos cannot share a store with current ones.
    pub(crate) needs_stop: bool,
    /// The program of jobs on the wheel of each version. Empty if no load has jobs.
    pub(crate) in_python: Vec<Vec<String>>,
    pub(crate) folder: PathBuf,
    /// The minimum running time of each cluster. Each completes at least one upgrade and rollback.
    pub(crate) lasting: Duration,
    pub(crate) memberships: Vec<MembershipKind>,
    /// Each is run with each membership.
    pub(crate) loads: Vec<Load>,
    /// The network protocols to use, with TLS. `None` for HTTP/2 without TLS.
    pub(crate) transport: Option<String>,
}

/// What the silos serve.
#[derive(Clone, Copy)]
pub(crate) enum Load {
    Handlers,
    Actors(Storage),
    /// Actors, which get messages and keyed calls too.
    Messages(Storage),
    /// Jobs with steps and waits.
    Jobs(Storage),
}

impl Load {
    pub(crate) fn named(name: &str) -> Result<Self> {
        if let Some(storage) = name.strip_prefix("messages-") {
            return Storage::named(storage).map(Self::Messages);
        }
        if let Some(storage) = name.strip_prefix("jobs-") {
            return Storage::named(storage).map(Self::Jobs);
        }
        if name == "handlers" { Ok(Self::Handlers) } else { Storage::named(name).map(Self::Actors) }
    }

    fn name(self) -> String {
        match self {
            Self::Handlers => "handlers".to_owned(),
            Self::Actors(storage) => format!("actors-{}", storage.name()),
            Self::Messages(storage) => format!("messages-{}", storage.name()),
            Self::Jobs(storage) => format!("jobs-{}", storage.name()),
        }
    }

    fn storage(self) -> Option<Storage> {
        match self {
            Self::Handlers => None,
            Self::Actors(storage) | Self::Messages(storage) | Self::Jobs(storage) => Some(storage),
        }
    }

    fn rate(self) -> u32 {
        match self {
            Self::Handlers | Self::Actors(_) => RATE,
            Self::Messages(_) => MESSAGE_RATE,
            Self::Jobs(_) => ORDER_RATE,
        }
    }

    /// The versions of the clients. A client of jobs expects no effects but those of its own orders, so it is alone.
    fn clients(self) -> &'static [Version] {
        if let Self::Jobs(_) = self { &[Version::Today] } else { &VERSIONS }
    }

    /// The first arguments of a program that serves it.
    fn arguments(self, folder: &Path, servers: &Servers) -> Vec<String> {
        let Some(storage) = self.storage() else { return Vec::new() };
        let server = if storage == Storage::Postgres { servers.postgres_url() } else { servers.redis.url() };
        let storage = storage.url(folder, &server);
        if let Self::Jobs(_) = self {
            return vec![storage];
        }
        let settings = Settings { storage, actors: ACTORS, long_turn: LONG_TURN, timeout: TIMEOUT };
        let flag = matches!(self, Self::Messages(_)).then_some(post::MESSAGES);
        ["actors"].into_iter().chain(flag).map(str::to_owned).chain(settings.arguments()).collect()
    }
}

/// The empty servers of one cluster. Its first silos are earlier ones, so these create the schema.
struct Servers {
    redis: Redis,
    postgres: Option<Postgres>,
}

impl Servers {
    fn start(membership: MembershipKind, load: Load) -> Result<Self> {
        let needs_postgres =
            membership == MembershipKind::Postgres || load.storage() == Some(Storage::Postgres);
        Ok(Self {
            redis: Redis::start(&[])?,
            postgres: needs_postgres.then(|| Postgres::start("")).transpose()?,
        })
    }

    fn postgres_url(&self) -> String {
        self.postgres.as_ref().expect("started for the clusters that use it").url()
    }
}

#[derive(Clone, Copy)]
enum Version {
    Earlier,
    Today,
}

const VERSIONS: [Version; 2] = [Version::Earlier, Version::Today];

impl Version {
    fn name(self) -> &'static str {
        match self {
            Self::Earlier => "earlier",
            Self::Today => "today",
        }
    }
}

pub(crate) async fn run(config: &MixedConfig) -> Result<()> {
    let mut outcomes = Vec::new();
    let pairs = config.memberships.iter().flat_map(|one| config.loads.iter().map(move |load| (*one, *load)));
    for (membership, load) in pairs {
        let title = format!("membership by {}, {}", membership.name(), load.name());
        println!("== {title}");
        let folder = config.folder.join(format!("{}-{}", membership.name(), load.name()));
        fresh_folder(&folder)?;
        let servers = Servers::start(membership, load)?;
        let mut cluster = MixedCluster::start(config, membership, load, &servers, folder).await?;
        let began = Instant::now();
        let stops = config.needs_stop && matches!(load, Load::Jobs(_));
        if stops && let Err(error) = cluster.upgrade_with_a_stop().await {
            cluster.problems.push(error.to_string());
        }
        while !stops && (cluster.steps.is_empty() || began.elapsed() < config.lasting) {
            if let Err(error) = cluster.upgrade_and_roll_back().await {
                cluster.problems.push(error.to_string());
                break;
            }
        }
        outcomes.push(cluster.end(title).await?);
    }
    match report::print(&outcomes) {
        0 => Ok(()),
        broken => {
            Err(format!("{broken} problems; ledgers and logs are in {}", config.folder.display()).into())
        }
    }
}

struct MixedCluster<'a> {
    config: &'a MixedConfig,
    load: Load,
    /// The first arguments of silos and clients.
    arguments: Vec<String>,
    current: CurrentLives,
    /// The silos, and the clients.
    processes: RollingCluster,
    /// One observer of each version, queried for its view.
    observers: Vec<(Process, QueryChannel)>,
    began: u64,
    /// The timestamp and description of each step.
    steps: Vec<(u64, String)>,
    problems: Vec<String>,
    folder: PathBuf,
}

impl<'a> MixedCluster<'a> {
    async fn start(
        config: &'a MixedConfig,
        membership: MembershipKind,
        load: Load,
        servers: &Servers,
        folder: PathBuf,
    ) -> Result<Self> {
        let arguments = load.arguments(&folder, servers);
        let security = Security::new(&folder, config.transport.as_deref())?;
        let gossip = free_endpoints(SILOS.len())?;
        let describe = |id: String, version: Version, role: Option<&str>| {
            let place = SILOS.iter().position(|silo| *silo == id);
            let url = match membership {
                MembershipKind::Redis => servers.redis.url(),
                MembershipKind::Postgres => servers.postgres_url(),
                MembershipKind::Gossip => {
                    let own = place.map_or("127.0.0.1:0", |place| gossip[place].as_str());
                    let seeds = gossip[..STEADY].iter().filter(|seed| *seed != own);
                    let seeds: Vec<String> = seeds.map(|seed| format!("seed={seed}")).collect();
                    format!("gossip://{own}?{}", seeds.join("&"))
                }
            };
            let program = match role {
                Some(role) => vec![config.rust_program(version), role.to_owned()],
                None => config.program(version, load, &arguments),
            };
            Process::new(Description {
                is_client: place.is_none(),
                program,
                place: None,
                url,
                cluster: "chaos".to_owned(),
                folder: Some(folder.clone()),
                security: security.of(&id, place.is_none()),
                rate: role.is_none().then_some(load.rate()),
                id,
            })
        };
        let silos = SILOS.iter().map(|id| describe((*id).to_owned(), Version::Earlier, None)).collect();
        let clients =
            load.clients().iter().map(|one| describe(format!("rust-{}", one.name()), *one, None)).collect();
        let mut cluster = Self {
            config,
            load,
            arguments: arguments.clone(),
            current: CurrentLives::new(),
            processes: RollingCluster::start(silos, STEADY, clients).await?,
            observers: Vec::new(),
            began: now(),
            steps: Vec::new(),
            problems: Vec::new(),
            folder: folder.clone(),
        };
        for version in VERSIONS {
            let mut observer = describe(format!("observer-{}", version.name()), version, Some("observed"));
            observer.start().await?;
            let channel = QueryChannel::new(observer.take_pipes()?);
            cluster.observers.push((observer, channel));
        }
        cluster.agree().await?;
        Ok(cluster)
    }

    /// A rolling update to the current version and back.
    async fn upgrade_and_roll_back(&mut self) -> Result<()> {
        self.roll_out(Version::Today).await?;
        self.roll_out(Version::Earlier).await
    }

    /// An update for which all silos stop. A current silo that comes too early must fail, and so must an earlier one that comes late.
    async fn upgrade_with_a_stop(&mut self) -> Result<()> {
        tokio::time::sleep(self.config.lasting).await;
        self.check_is_refused(Version::Today).await;
        for (silo, name) in SILOS[..STEADY].iter().enumerate() {
            self.step(format!("{name} leaves"));
            self.processes.leave(silo).await?;
        }
        for silo in 0..STEADY {
            self.join(silo, Version::Today).await?;
        }
        self.check_is_refused(Version::Earlier).await;
        tokio::time::sleep(self.config.lasting).await;
        Ok(())
    }

    async fn check_is_refused(&mut self, version: Version) {
        self.step(format!("{} tries to join, {}", SILOS[STEADY], version.name()));
        match self.processes.join(STEADY, self.config.program(version, self.load, &self.arguments)).await {
            Err(error) if error.to_string().contains(" release") => println!("            {error}"),
            other => self.problems.push(format!("a silo that must be refused for its release: {other:?}")),
        }
    }

    /// Replaces the silos one after another. Halfway through, a silo of each version joins and leaves.
    async fn roll_out(&mut self, version: Version) -> Result<()> {
        for silo in 0..STEADY {
            self.leave(silo).await?;
            self.join(silo, version).await?;
            if silo + 1 == STEADY / 2 {
                for guest in VERSIONS {
                    self.join(STEADY, guest).await?;
                    self.leave(STEADY).await?;
                }
            }
        }
        Ok(())
    }

    async fn join(&mut self, silo: usize, version: Version) -> Result<()> {
        self.step(format!("{} joins, {}", SILOS[silo], version.name()));
        let life =
            self.processes.join(silo, self.config.program(version, self.load, &self.arguments)).await?;
        if let Version::Today = version {
            self.current.insert(life);
        }
        self.agree().await
    }

    async fn leave(&mut self, silo: usize) -> Result<()> {
        self.step(format!("{} leaves", SILOS[silo]));
        self.processes.leave(silo).await?;
        self.agree().await
    }

    fn step(&mut self, what: String) {
        println!("  {:6.1} s  {what}", self.since_start(now()));
        self.steps.push((now(), what));
    }

    fn since_start(&self, at: u64) -> f64 {
        at.saturating_sub(self.began) as f64 / 1000.0
    }

    /// Waits until both versions see exactly the running silos. Both must then name the same owners.
    async fn agree(&mut self) -> Result<()> {
        let expected = self.processes.running();
        let ids = |found: &str| -> Vec<String> {
            found.split(' ').map(|one| one.split('/').next().unwrap_or_default().to_owned()).collect()
        };
        let mut seen = Vec::new();
        let agreed = until(AGREEMENT_LIMIT, async || {
            seen = self.ask("silos").await?;
            Ok((seen[0] == seen[1] && ids(&seen[0]) == expected).then_some(()))
        });
        if agreed.await?.is_none() {
            return Err(format!(
                "{expected:?} are in; the earlier version sees {:?}, today's {:?}",
                seen[0], seen[1]
            )
            .into());
        }
        let mut problems = Vec::new();
        for actor in 0..ACTORS {
            let owners = self.ask(&format!("owner {ACTOR_TYPE} a{actor}")).await?;
            if owners[0] != owners[1] {
                problems.push(format!(
                    "the owner of a{actor} is {} to the earlier version and {} to today's",
                    owners[0], owners[1]
                ));
            }
        }
        self.problems.append(&mut problems);
        Ok(())
    }

    /// Asks the observers of both versions.
    async fn ask(&self, question: &str) -> Result<Vec<String>> {
        let mut answers = Vec::new();
        for (_, channel) in &self.observers {
            answers.push(channel.ask(question.to_owned()).answer().await?.found);
        }
        Ok(answers)
    }

    /// Drains all calls, shuts down all processes, and checks the ledgers.
    async fn end(mut self, title: String) -> Result<Outcome> {
        // The client of today's version reads the states.
        let reader = self.load.storage().map(|_| self.load.clients().len() - 1);
        self.problems.extend(self.processes.end(reader).await);
        let mut ledger = read_ledgers(&self.folder)?;
        let (broken, summary) = self.check(&mut ledger);
        self.problems.extend(self.failed(&ledger));
        Ok(Outcome {
            title,
            ledger,
            events: self.steps.iter().map(|step| kind(&step.1)).collect(),
            summary,
            broken,
            problems: self.problems,
        })
    }

    /// Returns the broken rules, and lines for the report.
    fn check(&self, ledger: &mut Ledger) -> (Vec<Broken>, Vec<String>) {
        let calm = Interference::default();
        let (mut broken, summary) = match self.load {
            Load::Jobs(_) => return rules::orders::check(ledger, &calm),
            Load::Messages(_) => rules::post::take_and_check(ledger, &self.current),
            Load::Handlers | Load::Actors(_) => Default::default(),
        };
        broken.extend(rules::check(ledger, &calm));
        if self.load.storage().is_some() {
            broken.extend(rules::actors::check(ledger, &calm));
            broken.extend(rules::actors::failures(ledger));
        }
        (broken, summary)
    }

    /// Describes the calls that should not have failed, each with the last step before it.
    fn failed(&self, ledger: &Ledger) -> Vec<String> {
        let shown = |end: &End| {
            let last = self.steps.iter().rfind(|step| step.0 <= end.at);
            format!(
                "{} ended with {}, delivered {:?}, at {:.1} s; last step: {}",
                ledger.shown(end.call),
                ledger.names.text(end.outcome),
                end.delivered,
                self.since_start(end.at),
                last.map_or("none", |step| &step.1),
            )
        };
        unexpected(ledger, self.processes.quieted()).into_iter().map(shown).collect()
    }
}

/// The unexpected failures: calls that were not cancelled, not meant to fail, had enough time, and were made
/// before their caller was told to stop. After that, a caller of an earlier version may still make a last burst
/// without waiting for its results.
fn unexpected<'a>(ledger: &'a Ledger, quieted: &Quieted) -> Vec<&'a End> {
    let begins: HashMap<CallId, &Begin> = ledger.begins.iter().map(|begin| (begin.call, begin)).collect();
    let is_expected = |end: &End| {
        let begin = begins.get(&end.call);
        let quieted = quieted.get(ledger.names.text(end.call.caller));
        match ledger.names.text(end.outcome) {
            "ok" | "CANCELLED" | "HANDLER_FAILED" => true,
            "TIMEOUT" if begin.is_some_and(|begin| begin.timeout < MIN_RELIABLE_TIMEOUT_MS) => true,
            _ => begin.zip(quieted).is_some_and(|(begin, quieted)| begin.at >= *quieted),
        }
    };
    ledger.ends.iter().filter(|end| !is_expected(end)).collect()
}

/// Finds free endpoints. All are held until the last is found, so that they differ.
fn free_endpoints(count: usize) -> Result<Vec<String>> {
    let sockets: Vec<UdpSocket> =
        (0..count).map(|_| UdpSocket::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
    sockets.iter().map(|socket| Ok(socket.local_addr()?.to_string())).collect()
}

/// The kind of a step, for the statistics.
fn kind(step: &str) -> &'static str {
    if step.ends_with("leaves") { "leave" } else { "join" }
}

/// Returns the program of jobs for each version, from the two interpreters and the script.
pub(crate) fn python_programs(words: &[&str]) -> Vec<Vec<String>> {
    let Some((script, pythons)) = words.split_last() else { return Vec::new() };
    pythons.iter().map(|python| vec![(*python).to_owned(), (*script).to_owned()]).collect()
}

impl MixedConfig {
    fn rust_program(&self, version: Version) -> String {
        match version {
            Version::Earlier => self.earlier.clone(),
            Version::Today => std::env::current_exe().expect("the program's path").display().to_string(),
        }
    }

    fn program(&self, version: Version, load: Load, arguments: &[String]) -> Vec<String> {
        match load {
            Load::Jobs(_) => [&self.in_python[version as usize], arguments].concat(),
            _ => [&[self.rust_program(version)], arguments].concat(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Quieted, unexpected};
    use crate::ledger::Ledger;

    #[test]
    fn only_unexpected_failures_are_reported() {
        let mut ledger = Ledger::default();
        let endings = [
            ("1000", "ok -"),
            ("1000", "CANCELLED unknown"),
            ("1000", "HANDLER_FAILED yes"),
            ("1000", "TIMEOUT unknown"),
            ("5000", "TIMEOUT unknown"),
            ("1000", "CONNECTION_LOST unknown"),
            ("1000", "NOT_OWNER no"),
            ("1000", "NOT_RUNNING no"),
        ];
        for (number, (timeout, ending)) in endings.iter().enumerate() {
            let lines = format!(
                "begin c:0:a:{number} call {timeout} 9 {number} 1\nend c:0:a:{number} {ending} 10 1 -"
            );
            ledger.read(lines.as_bytes()).expect("the lines are a valid ledger");
        }
        let quieted = Quieted::from([("c:0".to_owned(), 7)]);
        let found: Vec<u32> = unexpected(&ledger, &quieted).iter().map(|end| end.call.number).collect();
        assert_eq!(found, [4, 5, 6]);
    }
}
