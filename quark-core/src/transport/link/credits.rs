//! The credit of one-way requests on a link, in both directions.
//!
//! Both ends number the requests that need credit in the order of the stream, from 0. The sender keeps the credit of each until the
//! receiver names its number. A plain peer knows nothing of this: it is slowed by not reading, and slows us in the same way.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use super::{Link, PeerKind};
use crate::requests::credit::Credit;
use crate::requests::handler_limits::Permit;
use crate::transport::control_messages::{self, CREDIT, FENCE};
use crate::transport::send_windows::TYPE_WINDOW;
use crate::types::envelope::EnvelopeKind;

/// The credit of the requests that a link has sent.
#[derive(Default)]
pub(super) struct SentCredits {
    kept: BTreeMap<u64, Credit>,
    next: u64,
    /// The numbers below which the peer was asked to confirm the receipt, and below which it has.
    asked: u64,
    confirmed: u64,
    is_closed: bool,
}

/// Returns the credit of a received request when it is dropped.
struct Debt {
    link: Arc<Link>,
    number: u64,
    units: u32,
    _of_all_links: Permit,
}

impl Link {
    /// No other lock is taken while this one is held, so no credit is dropped meanwhile.
    fn sent_credits(&self) -> MutexGuard<'_, SentCredits> {
        self.sent_credits.lock().expect("no panic while locked")
    }

    /// Returns true if the peer is known or assumed to return no credit.
    fn is_plain(&self) -> bool {
        self.kind().map_or_else(|| self.seems_plain.load(Ordering::Acquire), |kind| kind == PeerKind::Plain)
    }

    /// Keeps the credit of the next request that needs some.
    pub(crate) fn keep_credit(&self, credit: Option<Credit>) {
        let mut sent = self.sent_credits();
        let number = sent.next;
        sent.next += 1;
        if !sent.is_closed && !self.is_plain() {
            sent.kept.extend(credit.map(|credit| (number, credit)));
        }
    }

    /// Frees the credit of `count` requests, which have ended at the peer.
    pub(crate) fn free_credits(&self, first: u64, count: u64) {
        let numbers = first..first.saturating_add(count);
        let freed: Vec<_> = self.sent_credits().kept.extract_if(numbers, |_, _| true).collect();
        drop(freed);
    }

    /// Frees all credit, once the peer turns out to be plain.
    pub(super) fn free_credits_if_plain(&self) {
        if self.is_plain() {
            self.free_credits(0, u64::MAX);
        }
    }

    /// Frees all credit of a link that has closed. Returns the number of requests that the peer may not have received.
    pub(crate) fn close_credits(&self) -> usize {
        let closed = SentCredits { is_closed: true, ..SentCredits::default() };
        let sent = std::mem::replace(&mut *self.sent_credits(), closed);
        sent.kept.range(sent.confirmed..).count()
    }

    /// Returns `true` once the peer has received all one-way requests that this link has taken, and asks it to confirm that.
    /// A plain peer confirms by ending the stream, after we have ended our half.
    pub(crate) fn confirm_receipt(self: &Arc<Self>) -> bool {
        let mut sent = self.sent_credits();
        let next = sent.next;
        if next > 0 && self.is_plain() {
            drop(sent);
            self.finish();
            return false;
        }
        if sent.kept.range(sent.confirmed..).next().is_none() {
            return true;
        }
        if self.is_announced() && std::mem::replace(&mut sent.asked, next) < next {
            drop(sent);
            self.send_control(control_messages::message(FENCE, next.to_string()));
        }
        false
    }

    /// Records that the peer has received the requests with numbers below `end`, or else all that were sent.
    pub(crate) fn receipt_confirmed(&self, end: Option<u64>) {
        let mut sent = self.sent_credits();
        sent.confirmed = end.unwrap_or(sent.next);
    }

    /// Makes the credit of a received request.
    pub(crate) fn owe_credit(self: &Arc<Self>, number: u64, units: u32, of_all_links: Permit) -> Credit {
        self.owed_units.fetch_add(units.into(), Ordering::AcqRel);
        Credit::new(Debt { link: self.clone(), number, units, _of_all_links: of_all_links })
    }

    /// Returns true if the received requests that have not ended fill the window of a type.
    pub(super) fn owes_a_window(&self) -> bool {
        self.owed_units.load(Ordering::Acquire) >= TYPE_WINDOW.into()
    }

    /// Tells an announced peer that a request has ended. Consecutive numbers share a message while that waits to be written.
    pub(crate) fn return_credit(self: &Arc<Self>, number: u64) {
        if !self.is_announced() {
            return self.reader_waker.wake();
        }
        let mut state = self.lock();
        if let Some(last) = state.answers.back_mut()
            && last.kind == EnvelopeKind::Control
            && last.method_name == CREDIT
            && last.message_id.parse() == Ok(number.wrapping_sub(last.parts_bytes))
        {
            last.parts_bytes += 1;
            return;
        }
        drop(state);
        self.send_control(control_messages::credit(number));
    }
}

impl Drop for Debt {
    fn drop(&mut self) {
        self.link.owed_units.fetch_sub(self.units.into(), Ordering::AcqRel);
        self.link.return_credit(self.number);
    }
}
