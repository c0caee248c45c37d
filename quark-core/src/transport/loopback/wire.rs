//! One direction of one simulated link: the messages in transit, and the ways in which each end notices that
//! the other is gone.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::NetworkState;
use crate::transport::carrier::{Hello, Inbound, Incoming};
use crate::transport::link::Outgoing;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// The maximum numbers of messages and of payload bytes in transit.
const WINDOW: (usize, usize) = (1024, 4 * 1024 * 1024);

pub(super) struct Wire {
    network: Arc<NetworkState>,
    from: SiloId,
    to: SiloId,
    /// How long the path may be cut before the reader closes the link.
    cut_timeout: Duration,
    state: Mutex<WireState>,
    /// Notified when a message is added or taken and when either end closes.
    changed: Notify,
    /// The other direction of the link.
    reverse: OnceLock<Weak<Wire>>,
}

#[derive(Default)]
struct WireState {
    in_transit: VecDeque<(Instant, Inbound)>,
    bytes: usize,
    /// The additional delay set by [`stall`](Wire::stall).
    stall_delay: Duration,
    /// The writer has finished.
    ended: bool,
    /// The reader was dropped.
    reader_gone: bool,
    /// The writer's host has closed the connection.
    writer_closed: bool,
    reset: bool,
}

/// The result of a read attempt.
enum ReadOutcome {
    Message(Inbound),
    End,
    Broken(&'static str),
    /// No message yet. Try again at this instant, or when the wire or a path changes.
    Nothing(Option<Instant>),
}

impl Wire {
    pub(super) fn new(
        network: &Arc<NetworkState>,
        from: SiloId,
        to: SiloId,
        cut_timeout: Duration,
    ) -> Arc<Self> {
        let wire = Arc::new(Self {
            network: network.clone(),
            from,
            to,
            cut_timeout,
            state: Mutex::default(),
            changed: Notify::new(),
            reverse: OnceLock::new(),
        });
        network.add_wire(&wire);
        wire
    }

    pub(super) fn pair_with(self: &Arc<Self>, other: &Arc<Self>) {
        let _ = self.reverse.set(Arc::downgrade(other));
        let _ = other.reverse.set(Arc::downgrade(self));
    }

    fn lock(&self) -> MutexGuard<'_, WireState> {
        self.state.lock().expect("no panic while a wire is locked")
    }

    pub(super) fn connects(&self, from: &str, to: &str) -> bool {
        self.from.as_str() == from && self.to.as_str() == to
    }

    pub(super) fn is_open(&self) -> bool {
        let state = self.lock();
        !(state.ended || state.reset || state.reader_gone)
    }

    /// Delays the messages in transit and all later ones.
    pub(super) fn stall(&self, by: Duration) {
        let mut state = self.lock();
        state.stall_delay += by;
        state.in_transit.iter_mut().for_each(|(arrival, _)| *arrival += by);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Breaks the link. Messages in transit are lost.
    pub(super) fn reset(&self) {
        let mut state = self.lock();
        state.reset = true;
        state.in_transit.clear();
        drop(state);
        self.changed.notify_waiters();
    }

    pub(super) fn announce(&self, hello: Hello) {
        self.push(Inbound::Hello(Some(hello)), 0);
    }

    fn push(&self, message: Inbound, bytes: usize) {
        let arrival = self.network.paths.arrival(&self.from, &self.to);
        let mut state = self.lock();
        if !state.reader_gone && !state.reset {
            // Messages stay in order, as with TCP.
            let arrival = arrival + state.stall_delay;
            let arrival = state.in_transit.back().map_or(arrival, |(last, _)| arrival.max(*last));
            state.in_transit.push_back((arrival, message));
            state.bytes += bytes;
        }
        drop(state);
        self.changed.notify_waiters();
    }

    // ---- The writing end -----------------------------------------------------------------------------------------

    /// Sends the writer's messages until it has finished or learns that the reader is gone.
    pub(super) async fn transmit(self: Arc<Self>, mut outgoing: Outgoing) {
        loop {
            let next = async {
                self.until_writable().await;
                outgoing.next().await
            };
            let message: Option<Box<Envelope>> = tokio::select! {
                biased;
                () = self.until_write_fails() => None,
                message = next => message,
            };
            match message {
                Some(message) => {
                    let bytes = message.payload_len();
                    self.push(Inbound::Envelope(message), bytes);
                }
                None => break,
            }
        }
        drop(outgoing);
        self.lock().ended = true;
        self.changed.notify_waiters();
    }

    async fn until_writable(&self) {
        self.until(|state| state.in_transit.len() < WINDOW.0 && state.bytes < WINDOW.1).await;
    }

    /// Waits until the writer would notice that the reader is gone.
    async fn until_write_fails(&self) {
        self.until(|state| state.reader_gone || state.reset || state.writer_closed).await;
        let is_known = {
            let state = self.lock();
            state.reset || state.writer_closed
        };
        if !is_known {
            self.network.paths.travel(&self.to, &self.from).await;
        }
    }

    async fn until(&self, condition: impl Fn(&WireState) -> bool) {
        loop {
            let changed = self.changed.notified();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            if condition(&self.lock()) {
                return;
            }
            changed.await;
        }
    }

    // ---- The reading end -----------------------------------------------------------------------------------------

    /// The reader of the dialling side. Dropping it closes the connection.
    pub(super) fn dialled_reader(self: &Arc<Self>) -> Incoming {
        /// Closes the other direction too.
        struct HangUp(Arc<Wire>);
        impl Drop for HangUp {
            fn drop(&mut self) {
                if let Some(reverse) = self.0.reverse.get().and_then(Weak::upgrade) {
                    reverse.lock().writer_closed = true;
                    reverse.changed.notify_waiters();
                }
            }
        }
        let (reader, hang_up) = (self.reader(), HangUp(self.clone()));
        Box::pin(reader.inspect(move |_| {
            let _ = &hang_up;
        }))
    }

    pub(super) fn reader(self: &Arc<Self>) -> Incoming {
        /// Tells the writer when the reader is dropped.
        struct WireReader(Arc<Wire>);
        impl Drop for WireReader {
            fn drop(&mut self) {
                let mut state = self.0.lock();
                state.reader_gone = true;
                state.in_transit.clear();
                drop(state);
                self.0.changed.notify_waiters();
                if let Some(reverse) = self.0.reverse.get().and_then(Weak::upgrade) {
                    reverse.changed.notify_waiters();
                }
            }
        }
        let reader = WireReader(self.clone());
        Box::pin(futures_util::stream::unfold(reader, |reader| async move {
            let next = reader.0.next().await;
            next.map(|next| (next, reader))
        }))
    }

    async fn next(&self) -> Option<Result<Inbound>> {
        loop {
            let (changed, paths_changed) = (self.changed.notified(), self.network.paths.changed());
            let (mut changed, mut paths_changed) = (std::pin::pin!(changed), std::pin::pin!(paths_changed));
            changed.as_mut().enable();
            paths_changed.as_mut().enable();
            let until = match self.try_read() {
                ReadOutcome::Message(message) => {
                    self.changed.notify_waiters();
                    return Some(Ok(message));
                }
                ReadOutcome::End => return None,
                ReadOutcome::Broken(why) => return Some(Err(Error::new(ErrorKind::ConnectionLost, why))),
                ReadOutcome::Nothing(until) => until,
            };
            let time = async {
                match until {
                    Some(until) => tokio::time::sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = paths_changed => {}
                () = time => {}
            }
        }
    }

    fn try_read(&self) -> ReadOutcome {
        let now = Instant::now();
        let cut = self.network.paths.cut_since(&self.from, &self.to);
        let mut state = self.lock();
        if state.reset {
            return ReadOutcome::Broken("the connection was reset");
        }
        if let Some(since) = cut {
            let given_up = since + self.cut_timeout;
            return if now >= given_up {
                ReadOutcome::Broken("no answer to probes")
            } else {
                ReadOutcome::Nothing(Some(given_up))
            };
        }
        match state.in_transit.front() {
            Some((arrival, _)) if *arrival > now => ReadOutcome::Nothing(Some(*arrival)),
            Some(_) => {
                let Some((_, message)) = state.in_transit.pop_front() else { return ReadOutcome::End };
                if let Inbound::Envelope(envelope) = &message {
                    state.bytes -= envelope.payload_len();
                }
                ReadOutcome::Message(message)
            }
            None if !state.ended => ReadOutcome::Nothing(None),
            None => {
                drop(state);
                let peer_reads = |reverse: Arc<Self>| !reverse.lock().reader_gone;
                match self.reverse.get().and_then(Weak::upgrade).is_some_and(peer_reads) {
                    true => ReadOutcome::End,
                    false => ReadOutcome::Broken("the other side is gone"),
                }
            }
        }
    }
}
