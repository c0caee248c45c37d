//! The log and the map of the simulated actor: what its changes make of them, and the checks of readers and followers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use quark_actors::collections::stored::StoredCollections;
use quark_actors::collections::{KeyRange, Log, Map, Start, log_begins};
use quark_actors::host::Item;
use quark_actors::storage::commit::{CommitStore as _, Found};
use quark_actors::storage::{ActorKey, MemoryStore, Store};
use quark_actors::{Beside, Caller, Result, Turn};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::actor::Journal;
use crate::database::at_once;
use crate::event::{Effect, Moment};
use crate::model::Model;
use crate::plan::{Feature, Situation, pick};
use crate::run::Run;
use crate::state::{ChangeId, State};

pub(crate) const LOG: Log<ChangeId> = Log::new("log");
pub(crate) const MAP: Map<u8, ChangeId> = Map::new("map");

const FOLLOWS: &str = "a follower gets each stored entry once, in order";
/// Longer than an owner trusts what it knows of a log, and than a poll waits.
const CATCHING_UP: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shelves {
    start: u64,
    log: Vec<ChangeId>,
    map: BTreeMap<u8, ChangeId>,
}

impl Shelves {
    /// Returns the collections after these changes.
    pub(crate) fn after(model: &Model, changes: &[ChangeId]) -> Self {
        let mut this = Self::default();
        for &change in changes {
            match model.change(change).effect {
                Effect::Appends { entries } => this.log.extend(vec![change; entries]),
                Effect::Trims { before } if before > this.start => {
                    this.log.drain(..this.log.len().min((before - this.start) as usize));
                    this.start = before;
                }
                Effect::Puts { key } => drop(this.map.insert(key, change)),
                Effect::Removes { key } => drop(this.map.remove(&key)),
                Effect::Clears => this.map.clear(),
                _ => {}
            }
        }
        this
    }

    pub(crate) fn stored(memory: &MemoryStore, actor: &ActorKey) -> Self {
        if !matches!(at_once(memory.read(actor.clone())), Found::Record(_, Some(_))) {
            return Self::default();
        }
        let store = StoredCollections::of(&(Arc::new(memory.clone()) as Arc<dyn Store>));
        let change = |item: &Item| serde_json::from_slice::<ChangeId>(&item.data).expect("a change");
        let read = async {
            let positions = store.list(actor.clone()).await?.into_iter().find_map(|listed| listed.positions);
            let mut this = Self { start: positions.unwrap_or_default().start, ..Self::default() };
            while let entries = store.entries(actor, "log", this.end()).await?
                && !entries.is_empty()
            {
                this.log.extend(entries.iter().map(|(_, item)| change(item)));
            }
            let pairs = store.pairs(actor, "map", None).await?;
            this.map.extend(
                pairs.iter().map(|(key, item)| (key.to_json().parse::<u8>().expect("a key"), change(item))),
            );
            Result::<_>::Ok(this)
        };
        tokio::task::unconstrained(read)
            .now_or_never()
            .expect("memory does not wait")
            .expect("it can be read")
    }

    fn end(&self) -> u64 {
        self.start + self.log.len() as u64
    }

    fn entry(&self, position: u64) -> Option<ChangeId> {
        self.log.get(position.checked_sub(self.start)? as usize).copied()
    }

    fn last(&self, count: usize) -> &[ChangeId] {
        &self.log[self.log.len().saturating_sub(count)..]
    }
}

/// Returns what the store has had since a moment, each with the number of its life.
fn since(model: &Model, actor: usize, moment: Moment) -> Vec<(usize, Shelves)> {
    let all = &model.actor(actor).shelves;
    let later = all.partition_point(|(written, ..)| *written < moment);
    let before = (later == 0).then(|| (0, Shelves::default()));
    before
        .into_iter()
        .chain(all[later.saturating_sub(1)..].iter().map(|(_, life, it)| (*life, it.clone())))
        .collect()
}

/// Reads in a turn, which must see the changes of its state.
pub(crate) async fn check_turn(run: &Run, turn: &Turn<State>) -> Result<()> {
    let expected = run.ask(|model| Shelves::after(model, &turn.entries));
    let (count, key) = (pick(&[0, 1, 3, 100]), fastrand::u8(..6));
    let from = fastrand::usize(..=expected.log.len());
    let pairs = || expected.map.iter().map(|(key, value)| (*key, *value));
    let is_right = match fastrand::u8(..5) {
        0 => LOG.last(turn, count).await? == expected.last(count),
        1 => {
            let read = LOG.read(turn, expected.start + from as u64, count).await?;
            read.iter().eq(expected.log[from..].iter().take(count))
        }
        2 => MAP.get(turn, &key).await?.as_ref() == expected.map.get(&key),
        3 => {
            let read = MAP.items(turn, KeyRange::default().start(&key).limit(count)).await?;
            read.into_iter().eq(pairs().filter(|(at, _)| *at >= key).take(count))
        }
        _ => {
            let read = MAP.items(turn, KeyRange::default().stop(&key).limit(count).reversed()).await?;
            read.into_iter().eq(pairs().rev().filter(|(at, _)| *at < key).take(count))
        }
    };
    run.count(Situation::ReadInTurn);
    if !is_right || LOG.positions(turn)? != (expected.start..expected.end()) {
        run.fail("a turn reads the collections of its state", format!("at {}: {expected:?}", run.now()));
    }
    Ok(())
}

/// Reads in an interleaved method, which must see what the store has at some time during the read.
pub(crate) async fn check_beside(run: &Run, actor: usize, beside: &Beside<State>) {
    if !run.plan().has(Feature::Log) {
        return;
    }
    let began = run.now();
    // One page, since several are no snapshot.
    let Ok(read) = LOG.last(beside, 2).await else { return };
    run.count(Situation::ReadBeside);
    if !run.ask(|model| since(model, actor, began)).iter().any(|(_, stored)| stored.last(2) == read) {
        run.fail("an interleaved method reads what is stored", format!("{began} to {}: {read:?}", run.now()));
    }
}

pub(crate) struct Follower {
    run: Arc<Run>,
    actor: usize,
    /// The next position, once it has begun, and the life of its entries, once it has had one.
    place: Arc<Mutex<(Option<u64>, Option<usize>)>>,
    task: JoinHandle<()>,
}

impl Follower {
    pub(crate) fn begin(run: &Arc<Run>, client: &Caller) -> Self {
        run.count(Feature::Follower);
        let (actor, place) = (fastrand::usize(..run.plan().actors), Arc::new(Mutex::new((None, None))));
        let start = pick(&[Start::At(0), Start::Last(0), Start::Last(3)]);
        let mut entries = LOG.follow(&Journal::at(client, actor.to_string()).timeout(CATCHING_UP), start);
        let (own_run, shared, began, pause) = (run.clone(), place.clone(), run.now(), pick(&[0, 0, 40]));
        let task = tokio::spawn(async move {
            let run = own_run;
            let history = || run.ask(|model| since(model, actor, began));
            let follow = async {
                let first = entries.begin().await?;
                let is_start = |(_, it): &(_, Shelves)| match start {
                    Start::At(position) => first == position,
                    Start::Last(count) => first == it.end().saturating_sub(count).max(it.start),
                };
                if !history().iter().any(is_start) {
                    run.fail(FOLLOWS, format!("actor {actor}: {start:?} has begun at {first}"));
                }
                shared.lock().unwrap().0 = Some(first);
                while let Some((position, change)) = entries.next().await? {
                    run.count(Situation::FollowedEntry);
                    let (next, life) = *shared.lock().unwrap();
                    // An entry that was pushed may be trimmed or deleted just before its follower begins.
                    let all = run.ask(|model| since(model, actor, 0));
                    let found = all
                        .into_iter()
                        .find(|(_, it)| it.entry(position) == Some(change))
                        .map(|(life, _)| life);
                    // docs/actors/collections.md: with `last`, it begins "with up to 50 entries that exist". So its first ones may be gone.
                    let is_gone = |(_, it): &(_, Shelves)| Some(it.start) > next || Some(it.end()) <= next;
                    let may_skip = life.is_none()
                        && start == Start::Last(3)
                        && Some(position) > next
                        && history().iter().any(is_gone);
                    if found.is_none()
                        || life.is_some() && life != found
                        || next != Some(position) && !may_skip
                    {
                        run.fail(
                            FOLLOWS,
                            format!(
                                "actor {actor}: got {change} at {position} instead of {next:?}, at {}",
                                run.now()
                            ),
                        );
                    }
                    *shared.lock().unwrap() = (Some(position + 1), found);
                    sleep(Duration::from_millis(pause)).await;
                }
                Result::<()>::Ok(())
            };
            let ended = follow.await;
            let ((next, life), history) = (*shared.lock().unwrap(), history());
            let (next, life) = (next.unwrap_or(0), life.unwrap_or(history[0].0));
            // docs/reference/guarantees.md: where two silos run an actor, "Calls that only read may get an old state". So may a follower's first.
            let shown = run.ask(|model| since(model, actor, if model.is_split() { 0 } else { began }));
            let was_deleted = shown.iter().any(|(other, _)| *other != life);
            run.count(if ended.is_ok() { Situation::FollowedDeletion } else { Situation::FollowedGap });
            let has_reason = match &ended {
                // The store shows no deletion of an actor without a state.
                Ok(()) => {
                    was_deleted || next == 0 && run.ask(|model| model.deletions(actor).next().is_some())
                }
                Err(error) => {
                    log_begins(error).is_some()
                        && (was_deleted || history.iter().any(|(_, it)| it.start > next))
                }
            };
            if !has_reason {
                run.fail(
                    FOLLOWS,
                    format!("actor {actor}: ended at position {next} with {ended:?}, at {}", run.now()),
                );
            }
        });
        Self { run: run.clone(), actor, place, task }
    }

    /// After the faults, a follower that has not ended reaches the end of the log.
    pub(crate) async fn check_that_it_has_all(self) {
        let limit = Instant::now() + CATCHING_UP;
        let is_behind = || {
            let (_, stored) =
                self.run.ask(|model| since(model, self.actor, Moment::MAX)).pop().expect("there is one");
            let next = self.place.lock().unwrap().0;
            !self.task.is_finished() && next.is_none_or(|next| next.max(stored.start) < stored.end())
        };
        while is_behind() && Instant::now() < limit {
            sleep(Duration::from_secs(1)).await;
        }
        if is_behind() {
            self.run
                .fail(FOLLOWS, format!("actor {}: it stays at {:?}", self.actor, self.place.lock().unwrap()));
        }
        self.task.abort();
    }
}
