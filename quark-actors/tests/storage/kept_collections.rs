//! The stored forms of logs and maps, and their sweep. The files `format-1-collections` in `testdata` have what a silo left: a
//! trimmed log, a map, and one that was cleared. They never change.

use quark_actors::collections::{KeyRange, Log, Map, Start, states};
use quark_actors::host::Options;
use quark_actors::{LoopbackNetwork, Result, Silo, Turn, WithActors as _, actor};
use rusqlite::Connection;

use crate::formats::testdata;
use crate::kept_messages::load_commands;
use crate::messages::poll;
use crate::servers::{Folder, Server};
use crate::support::{eventually, unique};
use crate::{sqlite_url, store};

const SQL: &str = "format-1-collections.sql";
const REDIS: &str = "format-1-collections.redis";

const LINES: Log<String> = Log::new("lines");
const SEATS: Map<(String, i64), u32> = Map::new("seats: ü");
const GUESTS: Map<u32, bool> = Map::new("guests");

type Contents = (Vec<String>, Vec<((String, i64), u32)>, usize);

struct Room;

#[actor]
impl Room {
    async fn fill(&self, turn: &mut Turn<()>, count: u32) -> Result<()> {
        for number in 0..count {
            LINES.append(turn, &format!("line {number}"))?;
            GUESTS.insert(turn, &number, &true)?;
        }
        SEATS.insert(turn, &("a\0".to_owned(), -1), &1)?;
        SEATS.insert(turn, &("a".to_owned(), i64::MAX), &count)
    }

    async fn tidy(&self, turn: &mut Turn<()>) -> Result<()> {
        LINES.trim(turn, LINES.positions(turn)?.end - 2)?;
        GUESTS.clear(turn)
    }

    async fn contents(&self, turn: &mut Turn<()>) -> Result<Contents> {
        let guests = GUESTS.items(turn, KeyRange::default()).await?.len();
        Ok((LINES.last(turn, 100).await?, SEATS.items(turn, KeyRange::default()).await?, guests))
    }

    async fn close(&self, turn: &mut Turn<()>) {
        turn.delete();
    }
}

async fn start(url: &str) -> Silo {
    let options = Options { store: Some(store(url)), ..Options::default() };
    let silo = Silo::builder("a").membership(format!("memory://{}", unique("kept")).parse().unwrap());
    silo.network(&LoopbackNetwork::new()).actor_with(options, |_| Room).start().await.unwrap()
}

/// A SQLite file and a Redis.
struct Stores(Folder, Server);

impl Stores {
    async fn new() -> Self {
        Self(Folder::new(), Server::start(&[]).await)
    }

    fn urls(&self) -> [String; 2] {
        [sqlite_url(&self.0), self.1.url()]
    }

    fn file(&self) -> Connection {
        Connection::open(self.0.path().join("states.db")).unwrap()
    }

    /// Waits until both have this many items, and nothing more to sweep.
    async fn are_swept_to(&self, items: i64) {
        let partition = quark_actors::storage::ActorKey::new("Room", "7:a").partition();
        for store in self.urls().map(|url| store(&url)) {
            store.id().await.unwrap();
            eventually("the items are swept", || async {
                poll(&*store, vec![partition]).await.unwrap();
                let count = "SELECT (SELECT count(*) FROM item) + (SELECT count(*) FROM discard)";
                let left = match store.system() {
                    "sqlite" => self.file().query_row(count, (), |row| row.get(0)).unwrap(),
                    _ => self.1.ask::<i64>(&format!("ZCARD quark:{{{partition:03x}}}:item-index")).await,
                };
                (left == items).then_some(())
            })
            .await;
        }
    }
}

/// Runs a silo on a store that has the kept rows.
pub(crate) async fn go_on(url: &str) {
    let silo = start(url).await;
    let room = Room::at(&silo, "7:a");
    let seats = vec![(("a".to_owned(), i64::MAX), 20), (("a\0".to_owned(), -1), 1)];
    assert_eq!(room.contents().await.unwrap(), (vec!["line 18".into(), "line 19".into()], seats, 0), "{url}");
    let mut lines = LINES.follow(&room, Start::At(19));
    assert_eq!(lines.next().await.unwrap(), Some((19, "line 19".into())));
    room.fill(1).await.unwrap();
    assert_eq!(lines.next().await.unwrap(), Some((20, "line 0".into())));
    let mut rooms = states::<Room>(&silo);
    assert_eq!([rooms.next().await.unwrap(), rooms.next().await.unwrap()], [Some(("7:a".into(), ())), None]);
}

#[tokio::test]
async fn kept_collections_are_read_and_go_on() {
    let stores = Stores::new().await;
    std::fs::copy(testdata("format-1.db"), stores.0.path().join("states.db")).unwrap();
    stores.file().execute_batch(&std::fs::read_to_string(testdata(SQL)).unwrap()).unwrap();
    load_commands(&stores.1, &std::fs::read_to_string(testdata(REDIS)).unwrap()).await;
    load_commands(&stores.1, r#"SET "quark:store" "1 id""#).await;
    for url in stores.urls() {
        go_on(&url).await;
    }
    stores.are_swept_to(3 + 2 + 1).await;
}

#[tokio::test]
async fn a_deletion_retires_all_items() {
    let stores = Stores::new().await;
    let [first, second] = stores.urls();
    let silos = [start(&first).await, start(&second).await];
    for room in silos.iter().map(|silo| Room::at(silo, "7:a")) {
        room.fill(600).await.unwrap();
        room.close().await.unwrap();
    }
    for room in silos.iter().map(|silo| Room::at(silo, "7:a")) {
        assert_eq!(room.contents().await.unwrap(), Contents::default());
        room.fill(300).await.unwrap();
    }
    stores.are_swept_to(2 * 300 + 2).await;
    for silo in &silos {
        Room::at(silo, "7:a").close().await.unwrap();
    }
    stores.are_swept_to(0).await;
}
