//! Decides when the next statement is due.
//!
//! 1. Urgent pieces are sent and taken at once. After one, more are likely to follow, so the process looks often for a while.
//! 2. Probes and pings share four statements a second, however many peers there are.
//! 3. A process that expects pieces looks by itself if the membership's poll does not.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::piece::Waiting;
use crate::types::backoff::Backoff;

const LIVELY_INTERVAL: Duration = Duration::from_millis(5);
const LIVELY_FOR: Duration = Duration::from_millis(300);
const ROUTINE_INTERVAL: Duration = Duration::from_millis(250);
/// How often a process with nothing to send finds out whether a trouble is over.
const TROUBLE_INTERVAL: Duration = Duration::from_secs(10);
/// Less than the time after which a peer closes a connection whose ping has no answer.
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

pub(super) struct Pace {
    last_exchange: Instant,
    /// Also by the wall clock, which runs on while a machine sleeps.
    last_look: (Instant, SystemTime),
    lively_until: Instant,
    /// What the table has, as far as the poll has told.
    reported: Waiting,
    /// Set after a failed statement.
    retry_at: Option<Instant>,
    backoff: Backoff,
}

impl Pace {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            last_exchange: now,
            last_look: (now, SystemTime::now()),
            lively_until: now,
            reported: Waiting::Nothing,
            retry_at: None,
            backoff: Backoff::new(LIVELY_INTERVAL * 4, Duration::from_secs(1)),
        }
    }

    /// `unsent` is what waits to be sent. `expects` is true while there are sockets or probes.
    pub(super) fn next_exchange(&self, unsent: Waiting, expects: bool) -> Option<Instant> {
        let due = match unsent.max(self.reported) {
            Waiting::Urgent => self.last_exchange,
            _ if self.last_exchange < self.lively_until => self.last_exchange + LIVELY_INTERVAL,
            Waiting::Routine => self.last_exchange + ROUTINE_INTERVAL,
            Waiting::Nothing if expects => self.last_look.0 + ROUTINE_INTERVAL,
            Waiting::Nothing => self.retry_at? + TROUBLE_INTERVAL,
        };
        Some(self.retry_at.map_or(due, |retry_at| retry_at.max(due)))
    }

    pub(super) fn reported(&mut self, waiting: Waiting) {
        self.reported = self.reported.max(waiting);
        self.looked();
    }

    /// The statement that begins now takes all that was reported.
    pub(super) fn begin_exchange(&mut self) {
        self.reported = Waiting::Nothing;
    }

    /// `moved` is what the statement has sent and taken.
    pub(super) fn exchanged(&mut self, moved: Waiting) {
        (self.last_exchange, self.retry_at) = (Instant::now(), None);
        if moved == Waiting::Urgent {
            self.lively_until = self.last_exchange + LIVELY_FOR;
        }
        self.backoff.reset();
        self.looked();
    }

    pub(super) fn failed(&mut self) {
        self.last_exchange = Instant::now();
        self.retry_at = Some(self.last_exchange + self.backoff.next_wait());
        self.looked();
    }

    /// Returns true, once, if the process has not looked at the table for so long that its peers may have given up.
    pub(super) fn take_pause(&mut self) -> bool {
        let (instant, time) = self.last_look;
        let has_paused = instant.elapsed().max(time.elapsed().unwrap_or_default()) > LONGEST_PAUSE;
        if has_paused {
            self.looked();
        }
        has_paused
    }

    fn looked(&mut self) {
        self.last_look = (Instant::now(), SystemTime::now());
    }
}
