//! Splits large bursts of messages: the first ones are written before the rest are encoded, so that the peer
//! can start working. Otherwise, if all messages in flight fit into one write, one silo would always wait while
//! the other works.
//!
//! Bursts are not split on the runtime of C and Python programs (`host::runtime`). Their callbacks handle messages in
//! batches, and more batches cost more than the wait.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;

use crate::types::envelope::Envelope;
use crate::wakeups;

/// The number of messages in the first part of a burst. Fewer would cause more writes.
const BURST: usize = 32;
/// The number of times the stream reports `Pending` after the first part of a burst. The first `Pending` makes tonic
/// pass on the encoded messages and poll again; the second lets the connection write them.
const MAX_PAUSES: usize = 2;

/// A stream that pauses after the first [`BURST`] messages.
pub(super) struct Paced<S> {
    outgoing: S,
    /// Messages since the last `Pending` of the inner stream.
    count: usize,
    pauses: usize,
}

impl<S> Paced<S> {
    pub(super) fn new(outgoing: S) -> Self {
        Self { outgoing, count: 0, pauses: 0 }
    }
}

impl<S: Stream<Item = Box<Envelope>> + Unpin> Stream for Paced<S> {
    type Item = Box<Envelope>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Box<Envelope>>> {
        if self.count == BURST && self.pauses < MAX_PAUSES && !wakeups::is_driving() {
            self.pauses += 1;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let next = Pin::new(&mut self.outgoing).poll_next(cx);
        match next {
            Poll::Ready(_) => self.count += 1,
            Poll::Pending => (self.count, self.pauses) = (0, 0),
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use futures_util::task::noop_waker_ref;

    use super::*;

    /// The number of messages before each of the next `times` pauses.
    fn runs(paced: &mut Paced<impl Stream<Item = Box<Envelope>> + Unpin>, times: usize) -> Vec<usize> {
        let mut cx = Context::from_waker(noop_waker_ref());
        let mut run = || (0..).take_while(|_| Pin::new(&mut *paced).poll_next(&mut cx).is_ready()).count();
        (0..times).map(|_| run()).collect()
    }

    #[test]
    fn only_large_bursts_are_split() {
        let mut left = [BURST, 3 * BURST, 1];
        let mut bursts = left.iter_mut();
        let mut burst = bursts.next();
        let messages = stream::poll_fn(move |_| match &mut burst {
            Some(left) if **left > 0 => {
                **left -= 1;
                Poll::Ready(Some(Box::default()))
            }
            _ => {
                burst = bursts.next();
                Poll::Pending
            }
        });
        let mut paced = Paced::new(messages);
        // A burst of exactly this size also causes a pause, because the end is not known in advance.
        assert_eq!(runs(&mut paced, 3), [BURST, 0, 0]);
        assert_eq!(runs(&mut paced, 3), [BURST, 0, 2 * BURST]);
        assert_eq!(runs(&mut paced, 2), [1, 0]);
    }
}
