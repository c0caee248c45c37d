//! The recent events of a silo or client, for inspection tools.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use crate::types::endpoint::Endpoint;
use crate::types::error::Error;

/// The maximum number of events that are kept.
const MAX_EVENTS: usize = 256;
/// Equal events less than this far apart are merged.
const MERGE_WINDOW: Duration = Duration::from_secs(10);
/// The maximum length of a text, in characters.
const MAX_TEXT: usize = 300;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    /// The time of the last occurrence.
    pub(crate) time: SystemTime,
    /// `membership`, `health`, `error`, `lost` for a silo that disappeared, or `unreachable`.
    pub(crate) kind: &'static str,
    /// The deduplication key; for `lost` and `unreachable`, the id of the silo.
    pub(crate) subject: String,
    pub(crate) text: String,
    pub(crate) count: u64,
}

impl Event {
    /// Returns true if a repeat of this event is still merged into it.
    fn is_recent(&self, now: SystemTime) -> bool {
        now.duration_since(self.time).unwrap_or_default() < MERGE_WINDOW
    }
}

#[derive(Default)]
pub(crate) struct EventLog(Mutex<VecDeque<Event>>);

impl EventLog {
    pub(crate) fn add(&self, kind: &'static str, text: String) {
        self.merge(kind, text.clone(), text);
    }

    /// Records that a silo disappeared without announcing its leave.
    pub(crate) fn lost(&self, silo: &str) {
        self.merge("lost", silo.to_owned(), format!("silo {silo} disappeared without a stop"));
    }

    /// Records that a silo runs, but cannot be reached at its endpoint.
    pub(crate) fn unreachable(&self, silo: &str, endpoint: &Endpoint) {
        let text = format!(
            "runs, but cannot be reached at {endpoint}: its advertise is wrong, or the port is blocked"
        );
        self.merge("unreachable", silo.to_owned(), text);
    }

    /// Adds the failure of a request.
    pub(crate) fn failed(&self, actor_type: &str, method: &str, error: &Error) {
        // An overloaded silo refuses many requests, so counting a repeated failure must be cheap.
        let (now, code) = (SystemTime::now(), error.kind().code());
        let names = [actor_type, "/", method, " ", code];
        let is_known = |event: &&mut Event| {
            let rest = names.iter().try_fold(event.subject.as_str(), |rest, part| rest.strip_prefix(part));
            event.is_recent(now) && rest == Some("")
        };
        let mut events = self.0.lock().expect("no panic while locked");
        if let Some(event) = events.iter_mut().rev().find(is_known) {
            (event.time, event.count) = (now, event.count + 1);
            return;
        }
        drop(events);
        let subject = format!("{actor_type}/{method} {code}");
        self.merge("error", subject, format!("{actor_type}/{method}: {error}"));
    }

    fn merge(&self, kind: &'static str, subject: String, text: String) {
        let (now, subject, text) = (SystemTime::now(), shortened(&subject), shortened(&text));
        let mut events = self.0.lock().expect("no panic while locked");
        let is_known = |event: &&mut Event| event.is_recent(now) && event.subject == subject;
        if let Some(event) = events.iter_mut().rev().find(is_known) {
            (event.time, event.text, event.count) = (now, text, event.count + 1);
            return;
        }
        if events.len() == MAX_EVENTS {
            events.pop_front();
        }
        events.push_back(Event { time: now, kind, subject, text, count: 1 });
    }

    /// Returns up to `most` events, newest first, plus all about silos that are lost or unreachable.
    pub(crate) fn last(&self, most: usize) -> Vec<Event> {
        let mut events: Vec<_> = self.0.lock().expect("no panic while locked").iter().cloned().collect();
        events.sort_by_key(|event| std::cmp::Reverse(event.time));
        let mut others = 0;
        events.retain(|event| {
            let is_kept = matches!(event.kind, "lost" | "unreachable");
            others += usize::from(!is_kept);
            is_kept || others <= most
        });
        events
    }
}

/// Truncates a text to [`MAX_TEXT`] characters, because it may contain names chosen by callers.
fn shortened(text: &str) -> String {
    crate::types::error::cut(text, MAX_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::error::ErrorKind;

    #[test]
    fn equal_events_are_counted_and_old_ones_forgotten() {
        let log = EventLog::default();
        for number in 0..3 {
            log.failed("Cart", "add", &Error::new(ErrorKind::Timeout, format!("number {number}")));
        }
        let last = log.last(10);
        assert_eq!((last.len(), last[0].count, last[0].text.as_str()), (1, 3, "Cart/add: TIMEOUT: number 0"));
        log.lost("a");
        (0..200).for_each(|number| log.add("membership", format!("silo {number} joined")));
        assert!(log.last(5).iter().any(|event| event.kind == "lost" && event.subject == "a"));
        (0..1000).for_each(|number| log.add("membership", format!("silo {number} joined")));
        assert_eq!((log.last(1000).len(), log.last(1)[0].text.as_str()), (MAX_EVENTS, "silo 999 joined"));
    }
}
