//! The pieces that processes leave for each other, and the table that holds them.

use futures_util::future::BoxFuture;

use crate::types::error::Result;

/// The header of an HTTP/2 ping up to its flags, and the length of the whole frame.
const PING: ([u8; 4], usize) = ([0, 0, 8, 6], 17);

/// The numbers are those in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PieceKind {
    /// The first bytes of the side that has dialled.
    Open = 1,
    Data = 2,
    Close = 3,
    Probe = 4,
    /// The answer to a probe.
    Echo = 5,
}

impl PieceKind {
    pub(crate) fn from_number(number: i32) -> Option<Self> {
        [Self::Open, Self::Data, Self::Close, Self::Probe, Self::Echo]
            .into_iter()
            .find(|kind| *kind as i32 == number)
    }
}

/// A row of the table.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    /// The address of the other side: the receiver of a piece that is sent, the sender of one that has come.
    pub(crate) peer: String,
    /// The id of the socket or the probe.
    pub(crate) socket: i64,
    pub(crate) number: i64,
    pub(crate) kind: PieceKind,
    pub(crate) bytes: Vec<u8>,
}

impl Piece {
    pub(super) fn empty(kind: PieceKind, peer: &str, socket: i64, number: i64) -> Self {
        Self { peer: peer.to_owned(), socket, number, kind, bytes: Vec::new() }
    }

    /// Breaks the peer's end of a socket. Its number is never the next one, and comes after all others.
    pub(super) fn reset(peer: &str, socket: i64) -> Self {
        Self::empty(PieceKind::Close, peer, socket, i64::MAX)
    }

    /// Returns false for probes and pings, for which no caller waits.
    pub(crate) fn is_urgent(&self) -> bool {
        let (header, length) = PING;
        match self.kind {
            PieceKind::Open | PieceKind::Close => true,
            PieceKind::Data => {
                !self.bytes.chunks(length).all(|frame| frame.len() == length && frame.starts_with(&header))
            }
            PieceKind::Probe | PieceKind::Echo => false,
        }
    }
}

/// The most pressing of some pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiting {
    Nothing,
    /// Only probes and pings.
    Routine,
    Urgent,
}

impl Waiting {
    pub(super) fn of<'a>(pieces: impl IntoIterator<Item = &'a Piece>) -> Self {
        let one = |piece: &Piece| if piece.is_urgent() { Self::Urgent } else { Self::Routine };
        pieces.into_iter().map(one).max().unwrap_or(Self::Nothing)
    }
}

/// The table.
pub(crate) trait PieceStore: Send + Sync {
    /// Stores `sent`, and removes and returns the first pieces for the address `own`, in any order. An error may come after both.
    fn exchange<'a>(&'a self, own: &'a str, sent: &'a [Piece]) -> BoxFuture<'a, Result<Vec<Piece>>>;

    /// Deletes the pieces that nobody has taken within a minute.
    fn sweep(&self) -> BoxFuture<'_, ()>;
}
