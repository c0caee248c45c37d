//! What counts as an answer of PostgreSQL, and how many statements are sent, as a pooler on the way sees it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use quark_actors::Delivered;
use quark_actors::storage::commit::Outcome;
use quark_actors::storage::items::Span;
use quark_actors::storage::queues::{PageSize, Queue};
use quark_actors::storage::{ActorKey, Record};
use quark_testbed::{PgBouncer, Postgres};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};

use crate::postgres::{LIMIT, letter, silo, someone, with_ann};
use crate::{ann, commit, left_out, store, unavailable};

/// The messages of an answer, up to the one that says that the server is ready.
type Answer = Vec<Vec<u8>>;

/// What a broken pooler makes of an answer.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// It hands over the answer that the same statement had before.
    Foreign,
    LosesAllRows,
    LosesTheLastRow,
    /// Nothing follows the description of the rows.
    EndsEarly,
}

#[derive(Default)]
struct Seen {
    statements: usize,
    /// A statement was sent while another on its connection had no answer.
    has_overlap: bool,
    /// Applies to the statements with this text.
    damage: Option<(&'static str, Damage)>,
    last_answer: Option<Answer>,
    /// The text of the statements whose last answer is kept.
    watched: &'static str,
}

/// Stands between Quark and a server.
struct Relay {
    url: String,
    seen: Arc<Mutex<Seen>>,
}

impl Relay {
    async fn before(server: &Postgres) -> Self {
        let (listener, seen) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::default());
        let url =
            format!("postgresql://postgres@{}/postgres?sslmode=disable", listener.local_addr().unwrap());
        let (address, shared) = (server.address(), Arc::clone(&seen));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, TcpStream::connect(&address).await.unwrap(), Arc::clone(&shared)));
            }
        });
        Self { url, seen }
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, Seen> {
        self.seen.lock().unwrap()
    }
}

/// `head` is the number of bytes before the length.
async fn message(from: &mut BufReader<OwnedReadHalf>, head: usize) -> std::io::Result<Vec<u8>> {
    let mut message = vec![0; head + 4];
    from.read_exact(&mut message).await?;
    message.resize(head + u32::from_be_bytes(message[head..].try_into().unwrap()) as usize, 0);
    from.read_exact(&mut message[head + 4..]).await.map(|_| message)
}

async fn relay(client: TcpStream, server: TcpStream, seen: Arc<Mutex<Seen>>) -> std::io::Result<()> {
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let ((from_client, mut to_client), (from_server, mut to_server)) =
        (client.into_split(), server.into_split());
    let (mut from_client, mut from_server) = (BufReader::new(from_client), BufReader::new(from_server));
    let mut request = message(&mut from_client, 0).await?;
    loop {
        to_server.write_all(&request).await?;
        let mut answer = Answer::new();
        while answer.last().is_none_or(|message| message[0] != b'Z') {
            answer.push(message(&mut from_server, 1).await?);
        }
        let has_more =
            !from_client.buffer().is_empty() || from_client.get_ref().try_read(&mut [0]).is_ok_and(|n| n > 0);
        let answer = seen.lock().unwrap().pass(&String::from_utf8_lossy(&request), answer, has_more);
        to_client.write_all(&answer.concat()).await?;
        request.clear();
        loop {
            let next = message(&mut from_client, 1).await?;
            request.extend(&next);
            if matches!(next[0], b'S' | b'Q' | b'X') {
                break;
            }
        }
    }
}

impl Seen {
    fn pass(&mut self, request: &str, mut answer: Answer, has_more: bool) -> Answer {
        self.statements += 1;
        self.has_overlap |= has_more;
        let is_row = |message: &Vec<u8>| message[0] == b'D';
        match self.damage.filter(|(text, _)| request.contains(text)) {
            None if request.contains(self.watched) => self.last_answer = Some(answer.clone()),
            None => {}
            Some((_, Damage::Foreign)) => answer = self.last_answer.clone().unwrap(),
            Some((_, Damage::LosesAllRows)) => answer.retain(|message| !is_row(message)),
            Some((_, Damage::LosesTheLastRow)) => {
                drop(answer.remove(answer.iter().rposition(is_row).unwrap()));
            }
            Some((_, Damage::EndsEarly)) => answer.retain(|message| !matches!(message[0], b'D' | b'C')),
        }
        answer
    }
}

#[tokio::test]
async fn no_missing_or_foreign_answer_passes_for_a_commit_a_missing_state_or_an_empty_queue() {
    let server = Postgres::start("").unwrap();
    let relay = Relay::before(&server).await;
    let (store, _) = with_ann(&relay.url).await;
    let mut sends = someone();
    sends.rows.extend([letter(&ann(), &Queue::OUTSIDE), letter(&ann(), &Queue::OUTSIDE)]);
    assert!(commit(&*store, vec![sends]).await[0].is_ok());
    let (commits, size) = (store.commits().unwrap(), PageSize { queues: 9, each: 9, bytes: 999 });

    for statement in ["quark.commit_", "quark.read_actor(", "quark.read_due("] {
        let run = async |actor| match statement {
            "quark.commit_" => commit(&*store, vec![someone()]).await.remove(0).map(drop),
            "quark.read_actor(" => store.load(actor).await.map(drop),
            _ => commits.queues().unwrap().due_messages(actor, SystemTime::now(), size).await.map(drop),
        };
        for damage in [Damage::Foreign, Damage::LosesAllRows, Damage::LosesTheLastRow, Damage::EndsEarly] {
            *relay.seen() = Seen { watched: statement, ..Seen::default() };
            run(ActorKey::new("Cart", "nobody")).await.unwrap();
            relay.seen().damage = Some((statement, damage));
            let error = run(ann()).await.expect_err(&format!("{statement} {damage:?}"));
            assert!(unavailable(&error).contains("belonged to another statement"), "{error}");
            assert_eq!(error.delivered() == Delivered::Unknown, statement == "quark.commit_");
        }
    }
}

#[tokio::test]
async fn no_missing_answer_passes_for_a_claimed_id() {
    let server = Postgres::start("").unwrap();
    let relay = Relay::before(&server).await;
    relay.seen().damage = Some(("quark.write_silo_", Damage::LosesAllRows));
    let starting = quark_actors::Silo::builder("a").membership(relay.url.parse().unwrap());
    let starting = starting.configure(|config| config.timing.start_timeout = Duration::from_secs(3));
    let error = starting.start().await.err().unwrap();
    assert!(error.message().contains("belonged to another statement"), "{error}");
}

#[tokio::test]
async fn a_connection_has_one_statement_under_way_and_work_that_waits_shares_statements() {
    // With this default, a write is three statements.
    let server = Postgres::start("default_transaction_isolation = 'serializable'").unwrap();
    let relay = Relay::before(&server).await;
    silo("a", &relay.url).await.unwrap().stop(LIMIT).await.unwrap();
    let (store, record) = with_ann(&relay.url).await;
    let commits = store.commits().unwrap();
    let (items, queues) = (commits.items().unwrap(), commits.queues().unwrap());

    // A caller that goes away does not free the connection.
    for _ in 0..20 {
        assert!(store.list(None, None, 1).now_or_never().is_none());
        assert_eq!(store.load(ann()).await.unwrap().as_ref(), Some(&record));
    }

    let before = relay.seen().statements;
    let work = async |number: usize| {
        let actor = || ActorKey::new("Cart", number.to_string());
        let span = Span { keys: "".into().."z".into(), most: 9, is_reversed: false };
        assert_eq!(commit(&*store, vec![someone()]).await, [Ok(Outcome::Stored)]);
        assert_eq!(store.load(actor()).await, Ok(None));
        assert_eq!(items.read_items(actor(), span).await.unwrap().generation, None);
        assert_eq!(queues.read_queue(actor(), Queue::JOBS, None, 9).await, Ok(Vec::new()));
        assert_eq!(store.reminders().unwrap().load_reminder(actor(), "daily".into()).await, Ok(None));
    };
    join_all((0..500).map(work)).await;
    let seen = relay.seen();
    assert!(!seen.has_overlap && seen.statements - before < 250, "{}", seen.statements - before);
}

#[tokio::test]
async fn large_states_of_many_writers_are_stored_as_written_behind_pgbouncer() {
    if PgBouncer::program().is_none() {
        return left_out("pgbouncer is not installed");
    }
    let server = Postgres::start("").unwrap();
    let pooler = PgBouncer::start(&server.address(), 20).unwrap();
    let store = store(&pooler.url());
    let write = async |writer: usize| {
        for id in (0..25).map(|number| format!("{writer}-{number}")) {
            let record = Record::new("json", 1, "a", format!("\"{id} {}\"", "x".repeat(50_000)));
            assert_eq!(store.save(ActorKey::new("Document", id), None, record).await, Ok(true));
        }
    };
    join_all((0..16).map(write)).await;
    let whole = "SELECT count(*) FROM quark.states WHERE state = to_jsonb(id || ' ' || repeat('x', 50000))";
    assert_eq!(server.sql(whole).unwrap(), "400");
}
