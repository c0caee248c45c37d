//! Measures an actor with a large log and map beside one with fewer rows, each in a store of its own, in turns.

use std::time::{Duration, Instant};

use quark_actors::collections::{Log, Map};
use quark_actors::{Turn, WithActors as _, actor};
use quark_core::Silo;

use crate::Result;
use crate::meter::{Figures, median};

const LINES: Log<String> = Log::new("lines");
const VALUES: Map<u64, u64> = Map::new("values");

/// The rows of each collection in one turn.
const BATCH: u64 = 1_000;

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
}

impl Subject {
    async fn start(url: &str, name: &'static str, rows: u64) -> Result<Self> {
        let mut this = Self { name, rows, url: url.to_owned(), silos: Vec::new() };
        for id in ["a", "b"] {
            this.add_silo(id).await?;
        }
        for filled in (0..rows).step_by(BATCH as usize) {
            this.room().fill(BATCH.min(rows - filled)).await?;
        }
        Ok(this)
    }

    async fn add_silo(&mut self, id: &str) -> Result<()> {
        let silo = Silo::builder(id)
            .membership(format!("memory://{}", self.name).parse()?)
            .listen("127.0.0.1:0".parse()?);
        self.silos.push(silo.storage(&self.url).actor(|_| Room).start().await?);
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
                owner.stop(Duration::from_secs(10)).await?;
                self.room().fill(0).await?;
                let took = began.elapsed();
                self.add_silo(owner.id().as_str()).await?;
                return Ok(took.as_secs_f64());
            }
        }
        Ok(began.elapsed().as_secs_f64())
    }
}

/// The log and the map have half of the rows each.
pub(crate) async fn measure([first, second]: [&str; 2], few: u64, many: u64) -> Result<Figures> {
    use Operation::{Activation, Append, Delete, Get, Move};
    let mut few = Subject::start(first, "few", few.div_ceil(2)).await?;
    let mut many = Subject::start(second, "many", many.div_ceil(2)).await?;
    let mut figures = Figures::new();
    for (operation, rounds) in [(Get, 301), (Activation, 301), (Append, 301), (Move, 21), (Delete, 1)] {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            times[0].push(few.time(operation).await?);
            times[1].push(many.time(operation).await?);
        }
        for (name, times) in [few.name, many.name].into_iter().zip(times) {
            figures.push((format!("{operation:?}_{name}_ms").to_lowercase(), median(times) * 1e3));
        }
    }
    Ok(figures)
}
