//! `rows`: measures an actor with a large log and map beside one with ten rows, each in a store of its own, in turns.

use std::time::{Duration, Instant};

use quark_actors::collections::{Log, Map};
use quark_actors::host::Options;
use quark_actors::storage::open;
use quark_actors::{Turn, WithActors as _, actor};
use quark_core::Silo;
use quark_testbed::{Folder, Redis};

use crate::Result;
use crate::actors::Storage;

const LINES: Log<String> = Log::new("lines");
const VALUES: Map<u64, u64> = Map::new("values");

const FEW: u64 = 10;
/// The rows of each collection in one turn.
const BATCH: u64 = 1_000;
const MOST_RATIO: f64 = 1.5;

struct Room;

#[actor]
impl Room {
    async fn fill(&self, turn: &mut Turn<()>, count: u64) -> quark_core::Result<u64> {
        for _ in 0..count {
            let position = LINES.append(turn, &"a line of a chat".to_owned())?;
            VALUES.insert(turn, &position, &position)?;
        }
        Ok(LINES.positions(turn)?.end)
    }

    async fn append(&self, turn: &mut Turn<()>) -> quark_core::Result<u64> {
        LINES.append(turn, &"a line of a chat".to_owned())
    }

    async fn get(&self, turn: &mut Turn<()>, key: u64) -> quark_core::Result<u64> {
        VALUES.get(turn, &key).await?.ok_or_else(|| "a row is missing".into())
    }

    async fn end(&self, turn: &mut Turn<()>, deletes: bool) {
        if deletes { turn.delete() } else { turn.deactivate() }
    }
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Append,
    Get,
    Activation,
    /// From the stop of the owner to the next answer.
    Move,
    Delete,
}

/// Two silos on a store of their own.
struct Subject {
    name: &'static str,
    /// The rows of each collection.
    rows: u64,
    url: String,
    silos: Vec<Silo>,
    _place: (Folder, Option<Redis>),
}

impl Subject {
    async fn start(storage: Storage, name: &'static str, rows: u64) -> Result<Self> {
        let (folder, redis) =
            (Folder::new(), (storage == Storage::Redis).then(|| Redis::start(&[])).transpose()?);
        let url = storage.url(folder.path(), &redis.as_ref().map(Redis::url).unwrap_or_default());
        let mut this = Self { name, rows, url, silos: Vec::new(), _place: (folder, redis) };
        for id in ["a", "b"] {
            this.add_silo(id).await?;
        }
        for filled in (0..rows).step_by(BATCH as usize) {
            this.room().fill(BATCH.min(rows - filled)).await?;
        }
        Ok(this)
    }

    async fn add_silo(&mut self, id: &str) -> Result<()> {
        let options = Options { store: Some(open(&self.url.parse()?, "quark")?), ..Options::default() };
        let silo = Silo::builder(id)
            .membership(format!("memory://{}", self.name).parse()?)
            .listen("127.0.0.1:0".parse()?);
        self.silos.push(silo.actor_with(options, |_| Room).start().await?);
        Ok(())
    }

    fn owner(&self) -> usize {
        self.silos.iter().position(|silo| silo.owns("Room", "7").unwrap_or(false)).unwrap_or(0)
    }

    fn room(&self) -> RoomRef {
        Room::at(&self.silos[self.owner()], "7")
    }

    async fn time(&mut self, operation: Operation) -> Result<f64> {
        match operation {
            Operation::Activation => self.room().end(false).await?,
            _ => drop(self.room().fill(0).await?),
        }
        let began = Instant::now();
        match operation {
            Operation::Append => drop(self.room().append().await?),
            Operation::Get => drop(self.room().get(fastrand::u64(..self.rows)).await?),
            Operation::Activation => drop(self.room().fill(0).await?),
            Operation::Delete => self.room().end(true).await?,
            Operation::Move => {
                let owner = self.silos.remove(self.owner());
                owner.stop(Duration::from_secs(10)).await;
                self.room().fill(0).await?;
                let took = began.elapsed();
                self.add_silo(owner.id().as_str()).await?;
                return Ok(took.as_secs_f64());
            }
        }
        Ok(began.elapsed().as_secs_f64())
    }
}

/// `count` is the number of rows, of which the log and the map have half each.
pub(crate) async fn run(storage: Storage, count: u64) -> Result<()> {
    use Operation::{Activation, Append, Delete, Get, Move};
    println!("== {count} rows beside {FEW}, in {}", storage.name());
    let mut few = Subject::start(storage, "few", FEW / 2).await?;
    let mut many = Subject::start(storage, "many", count.div_ceil(2).max(1)).await?;
    let mut slower = Vec::new();
    for (operation, rounds) in [(Get, 301), (Activation, 301), (Append, 301), (Move, 21), (Delete, 1)] {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            times[0].push(few.time(operation).await?);
            times[1].push(many.time(operation).await?);
        }
        let [with_few, with_many] = times.map(|mut times| {
            times.sort_by(f64::total_cmp);
            times[rounds / 2] * 1e3
        });
        let ratio = with_many / with_few;
        println!(
            "  {operation:?}: {with_many:.2} ms beside {with_few:.2} ms, ratio {ratio:.2} (medians of {rounds})"
        );
        // One measurement can only show a cost that grows with the rows.
        if ratio > if rounds == 1 { 20.0 } else { MOST_RATIO } {
            slower.push(operation);
        }
    }
    for silo in few.silos.iter().chain(&many.silos) {
        silo.stop(Duration::from_secs(10)).await;
    }
    if slower.is_empty() { Ok(()) } else { Err(format!("slower with many rows: {slower:?}").into()) }
}
