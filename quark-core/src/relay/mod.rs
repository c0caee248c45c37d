//! Sockets through a table of the database, for processes that cannot dial each other. They carry the usual HTTP/2.
//!
//! 1. Each process has a random address, under which others leave *pieces* for it. It deletes what it reads.
//! 2. The pieces of a socket are numbered. A missing number breaks the socket, a failed statement breaks all, and nothing is sent twice.
//! 3. One statement sends what waits and takes what has come (`pace` says when). In between, the membership's poll reports waiting pieces.
//! 4. A process that has not looked for a while, as after a freeze, breaks its sockets before it uses them: their peers may have given up.
//! 5. HTTP/2's flow control bounds what a socket has under way, so writes never wait.

mod pace;
mod piece;
mod pump;
mod socket;
mod switchboard;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use futures_util::Stream;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

pub(crate) use self::piece::{Piece, PieceKind, PieceStore, Waiting};
pub(crate) use self::socket::RelaySocket;
use self::switchboard::Switchboard;

/// Gets the reason why statements fail, and `None` when they work again.
type TroubleListener = Box<dyn Fn(Option<String>) + Send + Sync>;

/// The sockets of one silo or client. It does nothing before its first use.
#[derive(Clone)]
pub(crate) struct Relay(Arc<Shared>);

struct Shared {
    address: String,
    store: Arc<dyn PieceStore>,
    on_trouble: TroubleListener,
    switchboard: Mutex<Switchboard>,
    /// Wakes the pump.
    changed: Notify,
    /// Notified after each statement.
    exchanged: Notify,
    pump: OnceLock<AbortHandle>,
}

impl Relay {
    pub(crate) fn new(store: Arc<dyn PieceStore>, on_trouble: TroubleListener) -> Self {
        Self(Arc::new(Shared {
            address: format!("{:016x}", random_id()),
            store,
            on_trouble,
            switchboard: Mutex::new(Switchboard::new()),
            changed: Notify::new(),
            exchanged: Notify::new(),
            pump: OnceLock::new(),
        }))
    }

    pub(crate) fn address(&self) -> &str {
        &self.0.address
    }

    /// Returns true while it has sockets or probes.
    pub(crate) fn expects_pieces(&self) -> bool {
        self.switchboard().expects_pieces()
    }

    /// Returns the address if pieces may come for it.
    pub(crate) fn address_in_use(&self) -> Option<&str> {
        self.0.pump.get().map(|_| self.0.address.as_str())
    }

    /// Returns the address if others may open sockets to it.
    pub(crate) fn listening_address(&self) -> Option<String> {
        self.switchboard().is_listening().then(|| self.0.address.clone())
    }

    /// Accepts sockets and answers probes, until the result is dropped.
    pub(crate) fn listen(&self) -> impl Stream<Item = RelaySocket> + Send + use<> {
        self.start();
        let (sender, mut opened) = mpsc::unbounded_channel();
        self.switchboard().listen(sender);
        let relay = self.clone();
        futures_util::stream::poll_fn(move |cx| {
            opened.poll_recv(cx).map(|id| id.map(|id| RelaySocket::new(relay.clone(), id)))
        })
    }

    /// Opens a socket. As with TCP to a frozen process, only the lack of an answer shows that nobody is there.
    pub(crate) fn connect(&self, address: &str) -> RelaySocket {
        self.start();
        let id = random_id();
        self.switchboard().dial(id, address);
        RelaySocket::new(self.clone(), id)
    }

    /// Returns when the process with this address has answered, which may be never.
    pub(crate) async fn probe(&self, address: &str) {
        self.start();
        let echo = self.change(|switchboard| switchboard.probe(random_id(), address));
        if echo.await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Takes the result of a look at the table that somebody else has made.
    pub(crate) fn report(&self, waiting: Waiting) {
        self.change(|switchboard| switchboard.pace().reported(waiting));
    }

    /// Closes all sockets, and waits until their last pieces are stored or have failed.
    pub(crate) async fn close(&self) {
        self.change(Switchboard::close_all);
        loop {
            let exchanged = self.0.exchanged.notified();
            if !self.switchboard().has_unstored() {
                return;
            }
            exchanged.await;
        }
    }

    /// Ends all sockets without telling their peers.
    pub(crate) fn abort(&self) {
        if let Some(pump) = self.0.pump.get() {
            pump.abort();
        }
        self.switchboard().close_all();
    }

    fn start(&self) {
        self.0.pump.get_or_init(|| tokio::spawn(pump::run(self.clone())).abort_handle());
    }

    /// Every access checks rule 4 first.
    fn switchboard(&self) -> MutexGuard<'_, Switchboard> {
        let mut switchboard = self.0.switchboard.lock().expect("no panic while locked");
        switchboard.break_after_pause();
        switchboard
    }

    /// For changes after which a statement may be due.
    fn change<T>(&self, change: impl FnOnce(&mut Switchboard) -> T) -> T {
        let result = change(&mut self.switchboard());
        self.0.changed.notify_one();
        result
    }
}

/// From the system, because forked processes share the state of other generators.
fn random_id() -> i64 {
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    ((high ^ low) >> 1).cast_signed()
}
