//! The open sockets and probes of a relay: turns what they write into pieces, and hands them the pieces that come. No I/O.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use tokio::io::ReadBuf;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::pace::Pace;
use super::piece::{Piece, PieceKind, Waiting};
use crate::telemetry::LINK;
use crate::types::error::{Error, ErrorKind};

/// No more is added to a piece or a statement of this size, so that a statement ends within its time limit on a slow network.
const FULL_BYTES: usize = 256 * 1024;

pub(super) struct Switchboard {
    sockets: HashMap<i64, Socket>,
    probes: HashMap<i64, oneshot::Sender<()>>,
    /// Gets the ids of the sockets that others open.
    listener: Option<mpsc::UnboundedSender<i64>>,
    unsent: VecDeque<Piece>,
    is_sending: bool,
    pace: Pace,
}

struct Socket {
    peer: String,
    /// The kind and the number of the next piece to send.
    next_out: (PieceKind, i64),
    next_in: i64,
    unread: VecDeque<u8>,
    reader: Option<Waker>,
    /// Nothing more is sent or received.
    has_ended: bool,
    /// Why it has ended, unless it was closed.
    failure: Arc<OnceLock<Error>>,
}

impl Socket {
    fn new(peer: &str, first: PieceKind) -> Self {
        let (unread, failure) = Default::default();
        Self {
            peer: peer.to_owned(),
            next_out: (first, 0),
            next_in: 0,
            unread,
            reader: None,
            has_ended: false,
            failure,
        }
    }

    /// Returns the piece that tells the peer, unless the socket has ended before.
    fn end(&mut self, id: i64, failure: Option<&Error>) -> Option<Piece> {
        if std::mem::replace(&mut self.has_ended, true) {
            return None;
        }
        self.wake();
        let Some(failure) = failure else {
            return Some(Piece::empty(PieceKind::Close, &self.peer, id, self.next_out.1));
        };
        let _ = self.failure.set(failure.clone());
        Some(Piece::reset(&self.peer, id))
    }

    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn error(&self) -> Option<io::Error> {
        self.failure
            .get()
            .map(|error| io::Error::new(io::ErrorKind::ConnectionReset, error.message().to_owned()))
    }
}

fn broken(why: &str) -> Error {
    Error::new(ErrorKind::Unreachable, format!("the link through the database broke: {why}"))
}

impl Switchboard {
    pub(super) fn new() -> Self {
        let (sockets, probes, unsent) = Default::default();
        Self { sockets, probes, listener: None, unsent, is_sending: false, pace: Pace::new() }
    }

    pub(super) fn pace(&mut self) -> &mut Pace {
        &mut self.pace
    }

    pub(super) fn listen(&mut self, listener: mpsc::UnboundedSender<i64>) {
        self.listener = Some(listener);
    }

    pub(super) fn is_listening(&self) -> bool {
        self.listener.as_ref().is_some_and(|listener| !listener.is_closed())
    }

    pub(super) fn dial(&mut self, id: i64, peer: &str) {
        self.sockets.insert(id, Socket::new(peer, PieceKind::Open));
    }

    pub(super) fn probe(&mut self, id: i64, peer: &str) -> oneshot::Receiver<()> {
        let (sender, echo) = oneshot::channel();
        self.probes.insert(id, sender);
        self.unsent.push_back(Piece::empty(PieceKind::Probe, peer, id, 0));
        echo
    }

    pub(super) fn failure(&self, id: i64) -> Arc<OnceLock<Error>> {
        self.sockets[&id].failure.clone()
    }

    pub(super) fn read(
        &mut self,
        id: i64,
        cx: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = self.sockets.get_mut(&id).expect("only its handle removes a socket");
        let (front, _) = socket.unread.as_slices();
        let length = front.len().min(buffer.remaining());
        if !front.is_empty() {
            buffer.put_slice(&front[..length]);
            socket.unread.drain(..length);
            return Poll::Ready(Ok(()));
        }
        if socket.has_ended {
            return Poll::Ready(socket.error().map_or(Ok(()), Err));
        }
        socket.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn write(&mut self, id: i64, bytes: &[u8]) -> io::Result<()> {
        let socket = self.sockets.get_mut(&id).expect("only its handle removes a socket");
        if socket.has_ended {
            // After a close, an error would keep HTTP/2 from reading the last answers.
            return socket.error().map_or(Ok(()), Err);
        }
        match self.unsent.iter_mut().rfind(|piece| piece.socket == id) {
            Some(last) if last.bytes.len() < FULL_BYTES => last.bytes.extend_from_slice(bytes),
            _ => {
                let (kind, number) = socket.next_out;
                socket.next_out = (PieceKind::Data, number + 1);
                self.unsent.push_back(Piece {
                    bytes: bytes.to_vec(),
                    ..Piece::empty(kind, &socket.peer, id, number)
                });
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.unsent.extend(self.sockets.remove(&id).and_then(|mut socket| socket.end(id, None)));
    }

    pub(super) fn close_all(&mut self) {
        self.listener = None;
        self.end_all(None);
    }

    pub(super) fn break_after_pause(&mut self) {
        if self.pace.take_pause() && !self.sockets.is_empty() {
            tracing::warn!(target: LINK, "this process has paused for seconds, so its links through the database begin anew");
            self.break_all(&broken("this process has not read its pieces for seconds"));
        }
    }

    fn break_all(&mut self, failure: &Error) {
        self.unsent.clear();
        self.end_all(Some(failure));
    }

    fn end_all(&mut self, failure: Option<&Error>) {
        self.unsent.extend(self.sockets.iter_mut().filter_map(|(id, socket)| socket.end(*id, failure)));
    }

    pub(super) fn has_unstored(&self) -> bool {
        self.is_sending || !self.unsent.is_empty()
    }

    pub(super) fn next_exchange(&mut self) -> Option<Instant> {
        self.probes.retain(|_, echo| !echo.is_closed());
        self.pace.next_exchange(Waiting::of(&self.unsent), self.expects_pieces())
    }

    pub(super) fn expects_pieces(&self) -> bool {
        !self.sockets.is_empty() || !self.probes.is_empty()
    }

    /// Returns the pieces to send.
    pub(super) fn begin_exchange(&mut self) -> Vec<Piece> {
        let (mut sent, mut bytes) = (Vec::new(), 0);
        while bytes < FULL_BYTES
            && let Some(piece) = self.unsent.pop_front()
        {
            bytes += piece.bytes.len();
            sent.push(piece);
        }
        self.is_sending = !sent.is_empty();
        self.pace.begin_exchange();
        sent
    }

    pub(super) fn end_exchange(&mut self, sent: Waiting, mut taken: Vec<Piece>) {
        self.is_sending = false;
        self.pace.exchanged(sent.max(Waiting::of(&taken)));
        taken.sort_by_key(|piece| piece.number);
        taken.into_iter().for_each(|piece| self.receive(piece));
    }

    pub(super) fn fail_exchange(&mut self, error: &Error) {
        self.is_sending = false;
        self.pace.failed();
        self.break_all(error);
    }

    fn receive(&mut self, piece: Piece) {
        let id = piece.socket;
        match piece.kind {
            PieceKind::Probe if self.is_listening() => {
                self.unsent.push_back(Piece { kind: PieceKind::Echo, ..piece });
            }
            PieceKind::Probe => {}
            PieceKind::Echo => drop(self.probes.remove(&id).map(|echo| echo.send(()))),
            PieceKind::Open if !self.sockets.contains_key(&id) && self.announce(id) => {
                self.sockets.insert(id, Socket::new(&piece.peer, PieceKind::Data));
                self.deliver(piece);
            }
            PieceKind::Open | PieceKind::Data | PieceKind::Close => self.deliver(piece),
        }
    }

    /// Returns false if nobody accepts sockets.
    fn announce(&self, id: i64) -> bool {
        self.listener.as_ref().is_some_and(|listener| listener.send(id).is_ok())
    }

    fn deliver(&mut self, piece: Piece) {
        let (id, is_close) = (piece.socket, piece.kind == PieceKind::Close);
        let answer = match self.sockets.get_mut(&id) {
            None => Some(Piece::reset(&piece.peer, id)),
            Some(socket) if socket.has_ended => None,
            Some(socket) if piece.number != socket.next_in => socket.end(
                id,
                Some(&broken(if is_close { "the peer has reset it" } else { "a piece is missing" })),
            ),
            Some(socket) if is_close => socket.end(id, None),
            Some(socket) => {
                socket.next_in += 1;
                socket.unread.extend(&piece.bytes);
                socket.wake();
                None
            }
        };
        self.unsent.extend(answer.filter(|_| !is_close));
    }
}
