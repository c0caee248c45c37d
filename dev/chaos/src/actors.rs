//! The Rust program of a run with actors, like `actors.py`.
//!
//! It is started as `quark-chaos actors [--all-types] STORAGE ACTORS LONG_TURN TIMEOUT silo|client …`, with the remaining
//! arguments described in `program.rs`. Each call appends its id to the state of an actor. After the line `read` on standard
//! input, the program records the states of all actors, and prints `read`.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quark_actors::host::Options;
use quark_actors::storage::open;
use quark_actors::{ActorRef, Schedule, Turn, WithActors as _, actor};
use quark_core::Caller;
use tokio::task::JoinSet;

use crate::Result;
use crate::load::{CallMode, PlannedCall, Targets};
use crate::node::Node;
use crate::program::Arguments;
use crate::record::{Record, now};
use crate::shards::Shards;

/// The maximum duration of an ordinary turn, in milliseconds.
const SHORT_TURN: u64 = 3;
/// One in this many turns is long.
const LONG_TURNS: u32 = 100;

/// The argument that adds actors with `save_every` and with reminders, which need a store, and lets the calls slide over the actors.
pub(crate) const ALL_TYPES: &str = "--all-types";
const LEDGER: &str = "Ledger";
const DRAFT: &str = "Draft";
const ALARM: &str = "Alarm";
const SAVE_EVERY: Duration = Duration::from_millis(200);
/// The longest delay of a reminder, in milliseconds.
const REMIND_WITHIN: u64 = 2_000;
/// How long the reading of the states waits for the next reminder of an actor: the longest pause before a failed one is repeated, and a little.
const LAST_REMINDER: Duration = Duration::from_secs(75);

/// The types that the actors `a0`, `a1`, … have in turn.
#[derive(Clone, Copy)]
struct Types(&'static [&'static str]);

impl Types {
    fn of(self, actor: &str) -> &'static str {
        self.0[actor[1..].parse::<usize>().expect("a letter and a number") % self.0.len()]
    }
}

/// The storage backend for actor state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    /// No store: state lives only in the silos' memory.
    None,
    Sqlite,
    Redis,
    RedisCluster,
    Postgres,
    /// PostgreSQL behind PgBouncer.
    PgBouncer,
}

impl Storage {
    pub(crate) fn named(name: &str) -> Result<Self> {
        match name {
            "none" => Ok(Self::None),
            "sqlite" => Ok(Self::Sqlite),
            "redis" => Ok(Self::Redis),
            "redis-cluster" => Ok(Self::RedisCluster),
            "postgres" => Ok(Self::Postgres),
            "pgbouncer" => Ok(Self::PgBouncer),
            other => Err(format!(
                "storage is postgres, pgbouncer, sqlite, redis, redis-cluster or none, not {other:?}"
            )
            .into()),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Sqlite => "sqlite",
            Self::Redis => "redis",
            Self::RedisCluster => "redis-cluster",
            Self::Postgres => "postgres",
            Self::PgBouncer => "pgbouncer",
        }
    }

    /// The URL for the programs; `none` without a store. `folder` holds the SQLite file, and `server` is the URL of a Redis or
    /// a PostgreSQL.
    pub(crate) fn url(self, folder: &Path, server: &str) -> String {
        match self {
            Self::None => self.name().to_owned(),
            Self::Sqlite => format!("sqlite:{}", folder.join("states.db").display()),
            Self::Redis | Self::Postgres | Self::PgBouncer => server.to_owned(),
            Self::RedisCluster => Shards::url(),
        }
    }
}

/// The first arguments of a program with actors.
pub(crate) struct Settings {
    /// The result of [`Storage::url`].
    pub(crate) storage: String,
    pub(crate) actors: u32,
    pub(crate) long_turn: Duration,
    /// The timeout of a call.
    pub(crate) timeout: Duration,
}

impl Settings {
    pub(crate) fn arguments(&self) -> [String; 4] {
        let [long_turn, timeout] = [self.long_turn, self.timeout].map(|time| time.as_millis().to_string());
        [self.storage.clone(), self.actors.to_string(), long_turn, timeout]
    }

    fn parse(words: [&str; 4]) -> Result<Self> {
        let [storage, actors, long_turn, timeout] = words;
        let time = |text: &str| Ok::<_, std::num::ParseIntError>(Duration::from_millis(text.parse()?));
        Ok(Self {
            storage: storage.to_owned(),
            actors: actors.parse()?,
            long_turn: time(long_turn)?,
            timeout: time(timeout)?,
        })
    }

    /// Plans a call that appends its id to the actor's state.
    fn append(&self, types: Types, id: &str) -> PlannedCall {
        let is_long = fastrand::u32(0..LONG_TURNS) == 0;
        let takes = if is_long { self.long_turn.as_millis() as u64 } else { fastrand::u64(0..=SHORT_TURN) };
        let actor = id.rsplit(':').nth(1).expect("the id of a call names its actor");
        PlannedCall {
            payload: format!(r#"["{id}", {takes}]"#).into(),
            size: id.len(),
            timeout: self.timeout,
            mode: CallMode::Append { actor_type: types.of(actor) },
        }
    }
}

/// An actor whose state is a list of calls.
#[derive(Clone)]
struct CallHistory {
    record: Arc<Record>,
    /// The silo's id and life, written as `SILO LIFE` in the ledger.
    silo: String,
}

#[actor(name = "Ledger", state = Vec<String>)]
impl CallHistory {
    async fn append(
        &self,
        calls: &mut Turn<Vec<String>>,
        call: String,
        takes: u64,
    ) -> quark_core::Result<String> {
        let _running = self.begin(&call, calls.id());
        // The state is read before the pause and written after it, so overlapping turns would lose an entry.
        let mut after = calls.clone();
        tokio::time::sleep(Duration::from_millis(takes)).await;
        let reply = format!("{call}/{}", call.len());
        after.push(call);
        **calls = after;
        Ok(reply)
    }

    async fn read(&self, calls: &mut Turn<Vec<String>>) -> quark_core::Result<Vec<String>> {
        Ok(calls.clone())
    }

    fn begin(&self, call: &str, actor: &str) -> RunningTurn<'_> {
        self.record.write(&format!("ran {call} {actor} {} {} 0", self.silo, now()));
        RunningTurn { ledger: self, call: call.to_owned() }
    }
}

/// Answers before it stores.
struct Draft(CallHistory);

#[actor(state = Vec<String>)]
impl Draft {
    async fn append(
        &self,
        calls: &mut Turn<Vec<String>>,
        call: String,
        takes: u64,
    ) -> quark_core::Result<String> {
        self.0.append(calls, call, takes).await
    }

    async fn read(&self, calls: &mut Turn<Vec<String>>) -> Vec<String> {
        calls.clone()
    }
}

/// Sets a reminder for each call, which appends the call's id again, after a `!`.
struct Alarm(CallHistory);

#[actor(state = Vec<String>)]
impl Alarm {
    async fn append(
        &self,
        calls: &mut Turn<Vec<String>>,
        call: String,
        takes: u64,
    ) -> quark_core::Result<String> {
        let delay = Duration::from_millis(fastrand::u64(..REMIND_WITHIN));
        calls.remind("_ring", Schedule::after(delay).arguments((&call,)).name(call.clone()))?;
        self.0.append(calls, call, takes).await
    }

    async fn _ring(&self, calls: &mut Turn<Vec<String>>, call: String) {
        calls.push(format!("!{call}"));
    }

    async fn read(&self, calls: &mut Turn<Vec<String>>) -> Vec<String> {
        calls.clone()
    }
}

/// Records the end of a turn on drop, so that cancelled turns are recorded too.
struct RunningTurn<'a> {
    ledger: &'a CallHistory,
    call: String,
}

impl Drop for RunningTurn<'_> {
    fn drop(&mut self) {
        let CallHistory { record, silo } = self.ledger;
        record.write(&format!("done {} {silo} {}", self.call, now()));
    }
}

pub(crate) async fn run(words: &[&str]) -> Result<()> {
    let (types, words) = match words {
        [ALL_TYPES, words @ ..] => (Types(&[LEDGER, LEDGER, DRAFT, ALARM]), words),
        _ => (Types(&[LEDGER]), words),
    };
    let Some((settings, words)) = words.split_first_chunk() else {
        return Err(
            "usage: quark-chaos actors [--all-types] STORAGE ACTORS LONG_TURN TIMEOUT silo|client …".into()
        );
    };
    let settings = Settings::parse(*settings)?;
    let given = Arguments::new(words)?;
    let node = match given.is_silo {
        true => start_silo(&given, &settings, types).await?,
        false => Node::client(&given.node_config).await?,
    };
    let (actors, record) = (settings.actors, given.record.clone());
    let read = async |caller: &Caller| read_all(caller, actors, types, &record).await;
    let targets = if types.0.contains(&DRAFT) { Targets::Sliding(actors) } else { Targets::All(actors) };
    given.serve(node, targets, Box::new(move |id| settings.append(types, id)), read).await
}

async fn start_silo(given: &Arguments<'_>, settings: &Settings, types: Types) -> Result<Node> {
    let mut options = Options::default();
    if settings.storage != Storage::None.name() {
        options.store = Some(open(&settings.storage.parse()?, given.node_config.cluster)?);
    }
    let history = CallHistory { record: given.record.clone(), silo: format!("{} {}", given.id, given.life) };
    let [ledger, draft, alarm] = [(); 3].map(|()| history.clone());
    let mut builder = Node::silo_builder(given.id, &given.node_config)?;
    if types.0.contains(&DRAFT) {
        let deferring = Options { save_every: Some(SAVE_EVERY), ..options.clone() };
        builder = builder.actor_with(deferring, move |_| Draft(draft.clone()));
        builder = builder.actor_with(options.clone(), move |_| Alarm(alarm.clone()));
    }
    let builder = builder.actor_with(options, move |_| ledger.clone());
    Ok(Node::Silo(builder.start().await?))
}

/// Records the states of all actors.
async fn read_all(caller: &Caller, actors: u32, types: Types, record: &Record) -> Result<()> {
    let mut reads = JoinSet::new();
    for actor in 0..actors {
        let actor = format!("a{actor}");
        reads.spawn(read(caller.clone(), types.of(&actor), actor));
    }
    while let Some(lines) = reads.join_next().await {
        lines??.iter().for_each(|line| record.write(line));
    }
    Ok(())
}

/// Returns the lines of the ledger about an actor, once its reminders have been called.
async fn read(caller: Caller, actor_type: &str, actor: String) -> quark_core::Result<Vec<String>> {
    let reference = ActorRef::new(&caller, actor_type, actor.as_str());
    let (mut rung_before, mut limit) = (0, Instant::now() + LAST_REMINDER);
    loop {
        let entries: Vec<String> = reference.call("read", ()).await?;
        let (rung, calls): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| entry.starts_with('!'));
        if rung.len() > std::mem::replace(&mut rung_before, rung.len()) {
            // A backlog is being worked off.
            limit = Instant::now() + LAST_REMINDER;
        }
        if actor_type == ALARM && rung.len() < calls.len() && Instant::now() < limit {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        }
        let line = |kind: &str, calls: &[&String]| {
            let calls = calls.iter().map(|call| call.trim_start_matches('!'));
            [kind, &actor].into_iter().chain(calls).collect::<Vec<_>>().join(" ")
        };
        return Ok(match actor_type {
            DRAFT => vec![line("state", &calls), line("defers", &[])],
            ALARM => vec![line("state", &calls), line("rung", &rung)],
            _ => vec![line("state", &calls)],
        });
    }
}
