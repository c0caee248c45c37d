//! The task that runs the statements of a relay, one at a time.

use std::time::Duration;

use tokio::time::Instant;

use super::Relay;
use super::piece::{Piece, Waiting};

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Sweeps go on for this long after the last piece was sent, so that one of them finds it too old.
const SWEEP_FOR: Duration = Duration::from_secs(65);
/// A sweep also frees the space of deleted pieces, so it is due early after this many bytes.
const SWEEP_BYTES: usize = 32 << 20;

pub(super) async fn run(relay: Relay) {
    let (mut sweeps, mut has_trouble) = (Sweeps::default(), false);
    loop {
        let due = relay.switchboard().next_exchange();
        tokio::select! {
            biased;
            () = until(sweeps.next) => {
                relay.0.store.sweep().await;
                sweeps.swept();
                continue;
            }
            () = until(due) => {}
            () = relay.0.changed.notified() => continue,
        }
        // Lets the other tasks of this moment add their pieces.
        tokio::task::yield_now().await;
        let sent = relay.switchboard().begin_exchange();
        match relay.0.store.exchange(&relay.0.address, &sent).await {
            Ok(taken) => {
                sweeps.count(&sent);
                relay.switchboard().end_exchange(Waiting::of(&sent), taken);
                if std::mem::take(&mut has_trouble) {
                    (relay.0.on_trouble)(None);
                }
            }
            Err(error) => {
                relay.switchboard().fail_exchange(&error);
                has_trouble = true;
                (relay.0.on_trouble)(Some(error.message().to_owned()));
            }
        }
        relay.0.exchanged.notify_waiters();
    }
}

async fn until(time: Option<Instant>) {
    match time {
        // A timer takes a millisecond, even if its time has passed.
        Some(time) if time <= Instant::now() => {}
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Each process sweeps as long as the table may have pieces that it has sent.
#[derive(Default)]
struct Sweeps {
    next: Option<Instant>,
    last_sent: Option<Instant>,
    bytes: usize,
}

impl Sweeps {
    fn count(&mut self, sent: &[Piece]) {
        if sent.is_empty() {
            return;
        }
        let now = Instant::now();
        self.bytes += sent.iter().map(|piece| piece.bytes.len()).sum::<usize>();
        self.last_sent = Some(now);
        self.next =
            if self.bytes > SWEEP_BYTES { Some(now) } else { self.next.or(Some(now + SWEEP_INTERVAL)) };
    }

    fn swept(&mut self) {
        let is_needed = self.last_sent.is_some_and(|sent| sent.elapsed() < SWEEP_FOR);
        (self.next, self.bytes) = (is_needed.then(|| Instant::now() + SWEEP_INTERVAL), 0);
    }
}
