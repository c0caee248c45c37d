use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use super::*;
use crate::types::error::{Error, ErrorKind, Result};

const SECOND: Duration = Duration::from_secs(1);

/// Hands out its pieces in a random order.
#[derive(Default)]
struct Table {
    /// With their receivers.
    rows: Mutex<Vec<(String, Piece)>>,
    statements: AtomicUsize,
    sweeps: AtomicUsize,
    /// The next statement that sends takes effect, and reports an error.
    loses_answer: AtomicBool,
    /// The next statement that sends reports success, and has no effect.
    loses_pieces: AtomicBool,
}

impl PieceStore for Table {
    fn exchange<'a>(&'a self, own: &'a str, sent: &'a [Piece]) -> BoxFuture<'a, Result<Vec<Piece>>> {
        async move {
            sleep(Duration::from_millis(1)).await;
            self.statements.fetch_add(1, Ordering::Relaxed);
            let happens = |fault: &AtomicBool| !sent.is_empty() && fault.swap(false, Ordering::Relaxed);
            let mut rows = self.rows.lock().unwrap();
            if !happens(&self.loses_pieces) {
                rows.extend(
                    sent.iter()
                        .map(|piece| (piece.peer.clone(), Piece { peer: own.to_owned(), ..piece.clone() })),
                );
            }
            let mut taken: Vec<_> =
                rows.extract_if(.., |(to, _)| to == own).map(|(_, piece)| piece).collect();
            fastrand::shuffle(&mut taken);
            if happens(&self.loses_answer) {
                Err(Error::new(ErrorKind::Unreachable, "no answer"))
            } else {
                Ok(taken)
            }
        }
        .boxed()
    }

    fn sweep(&self) -> BoxFuture<'_, ()> {
        self.sweeps.fetch_add(1, Ordering::Relaxed);
        async {}.boxed()
    }
}

/// A relay with a poll such as the membership's.
fn polled(table: &Arc<Table>) -> Relay {
    let relay = Relay::new(table.clone(), Box::new(drop));
    let (table, polling) = (table.clone(), relay.clone());
    tokio::spawn(async move {
        loop {
            sleep(Duration::from_millis(100)).await;
            let rows = table.rows.lock().unwrap();
            polling.report(Waiting::of(
                rows.iter().filter(|(to, _)| *to == polling.0.address).map(|(_, piece)| piece),
            ));
        }
    });
    relay
}

/// Returns the end that has dialled, and the other one.
async fn connected(table: &Arc<Table>) -> (RelaySocket, RelaySocket) {
    let (caller, callee) = (polled(table), polled(table));
    let mut accepted = pin!(callee.listen());
    let mut near = caller.connect(&callee.listening_address().unwrap());
    near.write_u8(7).await.unwrap();
    let mut far = accepted.next().await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);
    (near, far)
}

#[tokio::test(start_paused = true)]
async fn bytes_arrive_in_order_and_before_the_close() {
    let (mut near, mut far) = connected(&Arc::default()).await;
    sleep(SECOND).await;
    let sent: Vec<u8> = (0..3_000_000).map(|_| fastrand::u8(..)).collect();
    for part in sent.chunks(70_001) {
        near.write_all(part).await.unwrap();
    }
    drop(near);
    let mut received = Vec::new();
    far.read_to_end(&mut received).await.unwrap();
    assert!(received == sent);
}

#[tokio::test(start_paused = true)]
async fn a_missing_piece_breaks_both_ends() {
    let table = Arc::<Table>::default();
    let (mut near, mut far) = connected(&table).await;
    table.loses_pieces.store(true, Ordering::Relaxed);
    near.write_u8(1).await.unwrap();
    sleep(SECOND).await;
    near.write_u8(2).await.unwrap();
    assert!(far.read_u8().await.unwrap_err().to_string().ends_with("a piece is missing"));
    assert!(near.read_u8().await.unwrap_err().to_string().ends_with("the peer has reset it"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_statement_breaks_both_ends_and_is_not_repeated() {
    let table = Arc::<Table>::default();
    let (mut near, mut far) = connected(&table).await;
    table.loses_answer.store(true, Ordering::Relaxed);
    near.write_u8(1).await.unwrap();
    assert_eq!(near.read_u8().await.unwrap_err().to_string(), "no answer");
    let mut received = Vec::new();
    assert!(far.read_to_end(&mut received).await.is_err());
    assert_eq!(received, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_frozen_knows_at_once_that_its_sockets_are_broken() {
    let (near, _far) = connected(&Arc::default()).await;
    sleep(60 * SECOND).await;
    assert!(near.watch().failure().is_none());
    tokio::time::advance(5 * SECOND).await;
    assert!(near.watch().failure().is_some());
}

#[tokio::test(start_paused = true)]
async fn only_a_process_that_listens_answers_probes_and_also_to_one_without_a_poll() {
    let table = Arc::<Table>::default();
    let (caller, callee) = (Relay::new(table.clone(), Box::new(drop)), polled(&table));
    let accepted = callee.listen();
    assert!(timeout(2 * SECOND, caller.probe(&callee.0.address)).await.is_ok());
    drop(accepted);
    assert!(timeout(2 * SECOND, caller.probe(&callee.0.address)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn any_number_of_pings_takes_four_statements_a_second_and_silence_takes_none() {
    let table = Arc::<Table>::default();
    let (mut near, mut far) = connected(&table).await;
    sleep(SECOND).await;
    table.statements.store(0, Ordering::Relaxed);
    sleep(10 * SECOND).await;
    assert_eq!(table.statements.load(Ordering::Relaxed), 0);
    for _ in 0..1000 {
        for end in [&mut near, &mut far] {
            end.write_all(b"\0\0\x08\x06\0\0\0\0\0pingping").await.unwrap();
        }
        sleep(Duration::from_millis(10)).await;
    }
    assert!((60..=2 * 41).contains(&table.statements.load(Ordering::Relaxed)));
}

#[tokio::test(start_paused = true)]
async fn a_process_sweeps_until_its_last_piece_is_a_minute_old() {
    let table = Arc::<Table>::default();
    polled(&table).connect("nobody").write_u8(1).await.unwrap();
    sleep(600 * SECOND).await;
    assert_eq!(table.sweeps.load(Ordering::Relaxed), 3);
}
