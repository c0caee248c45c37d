//! A queue whose entries keep their numbers. No I/O or clocks.
//!
//! Requests are numbered consecutively, so a request can be found by its number without a search. A withdrawn request
//! leaves a gap to preserve the numbers of the others.

use std::collections::VecDeque;
use std::ops::Range;

use super::outbox::QueuedRequest;

/// Gaps are closed only when there are more than this many.
const FEW_GAPS: usize = 64;

/// One of the two queues of an outbox.
#[derive(Default)]
pub(crate) struct NumberedQueue {
    requests: VecDeque<Option<QueuedRequest>>,
    next_number: u64,
    gaps: usize,
}

impl NumberedQueue {
    /// The number of the next request to be pushed.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// The number of the first request in the queue.
    pub(crate) fn first_number(&self) -> u64 {
        self.next_number - self.requests.len() as u64
    }

    pub(crate) fn is_empty(&self) -> bool {
        // Gaps at the front are always removed.
        self.requests.is_empty()
    }

    pub(crate) fn push(&mut self, request: QueuedRequest) {
        self.requests.push_back(Some(request));
        self.next_number += 1;
    }

    /// The first request and its number.
    pub(crate) fn front(&self) -> Option<(u64, &QueuedRequest)> {
        self.requests.front().and_then(Option::as_ref).map(|request| (self.first_number(), request))
    }

    pub(crate) fn pop(&mut self) -> Option<QueuedRequest> {
        let request = self.requests.pop_front().flatten();
        self.drop_gaps_at_the_front();
        request
    }

    /// Removes a request from any position; `None` if it was taken or withdrawn before.
    pub(crate) fn withdraw(&mut self, number: u64) -> Option<QueuedRequest> {
        let index = usize::try_from(number.checked_sub(self.first_number())?).ok()?;
        let request = self.requests.get_mut(index)?.take();
        self.gaps += usize::from(request.is_some());
        self.drop_gaps_at_the_front();
        request
    }

    fn drop_gaps_at_the_front(&mut self) {
        while let Some(None) = self.requests.front() {
            self.requests.pop_front();
            self.gaps -= 1;
        }
    }

    /// Closes the gaps once they outnumber the requests. This bounds the queue when its front does not move
    /// while requests behind it come and go. The remaining requests get new numbers above all old ones,
    /// reported to `renumbered`. Returns the range of old numbers, which are not reused.
    pub(crate) fn close_gaps(
        &mut self,
        mut renumbered: impl FnMut(&QueuedRequest, u64),
    ) -> Option<Range<u64>> {
        if self.gaps <= FEW_GAPS.max(self.requests.len() / 2) {
            return None;
        }
        let old = self.first_number()..self.next_number;
        self.requests.retain(Option::is_some);
        self.gaps = 0;
        self.next_number = old.end + self.requests.len() as u64;
        for (number, request) in (old.end..).zip(self.requests.iter().flatten()) {
            renumbered(request, number);
        }
        Some(old)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedRequest> {
        self.requests.iter_mut().flatten()
    }

    /// Removes all requests, in order.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = QueuedRequest> {
        self.gaps = 0;
        self.requests.drain(..).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::outbox::SizeClass;
    use crate::transport::outbox_capacity::Cost;
    use crate::types::envelope::Envelope;
    use tokio::time::Instant;

    fn request(name: usize) -> QueuedRequest {
        let envelope = Envelope::request("T", name.to_string(), "", "").into();
        let cost = Cost { size: SizeClass::Small, units: 1 };
        QueuedRequest {
            envelope,
            deadline: Instant::now(),
            ticket: None,
            handoff: None,
            credit: None,
            cost,
            after_small: 0,
        }
    }

    fn drain_names(queue: &mut NumberedQueue) -> Vec<usize> {
        queue.drain().map(|request| request.envelope.actor_id.parse().unwrap()).collect()
    }

    #[test]
    fn withdrawing_a_request_keeps_the_numbers_of_the_others() {
        let mut queue = NumberedQueue::default();
        (0..4).for_each(|name| queue.push(request(name)));
        assert_eq!(queue.withdraw(1).unwrap().envelope.actor_id, "1");
        assert!(queue.withdraw(1).is_none(), "withdrawn twice");
        assert_eq!(queue.first_number(), 0);
        assert!(queue.withdraw(0).is_some());
        assert_eq!(queue.first_number(), 2, "gaps at the front are removed");
        assert_eq!(queue.pop().unwrap().envelope.actor_id, "2");
        assert!(queue.withdraw(2).is_none(), "withdrawn after it was taken");
        assert_eq!(drain_names(&mut queue), [3]);
    }

    #[test]
    fn gaps_behind_a_waiting_request_do_not_accumulate() {
        let mut queue = NumberedQueue::default();
        queue.push(request(0));
        let mut number_of_first = 0;
        for name in 1..10_000 {
            let number = queue.next_number();
            queue.push(request(name));
            assert!(queue.withdraw(number).is_some());
            queue.close_gaps(|_, number| number_of_first = number);
            assert!(queue.requests.len() <= 2 * FEW_GAPS);
        }
        assert_eq!(queue.front().unwrap().0, number_of_first);
        assert_eq!(drain_names(&mut queue), [0]);
    }

    #[test]
    fn closing_gaps_keeps_the_order() {
        let mut queue = NumberedQueue::default();
        (0..300).for_each(|name| queue.push(request(name)));
        (1..200).filter(|n| n % 10 != 0).for_each(|number| drop(queue.withdraw(number)));
        let mut numbers = Vec::new();
        let old = queue.close_gaps(|_, number| numbers.push(number)).unwrap();
        assert_eq!((old, queue.first_number()), (0..300, 300));
        let expected: Vec<_> = (0..200).step_by(10).chain(200..300).collect();
        assert_eq!(numbers, (300..300 + expected.len() as u64).collect::<Vec<_>>());
        assert_eq!(drain_names(&mut queue), expected);
    }
}
