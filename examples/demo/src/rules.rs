//! Checks the delivery rules against the callers' observations: each call ends once and by its deadline, with a reply
//! or an allowed error. No call is counted twice, no counted call is lost, and no two turns of a counter overlap.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use quark_actors::{Delivered, Error, ErrorKind};

use crate::silo::Counted;

/// The tolerated delay after a deadline on a loaded machine.
const SLACK: Duration = Duration::from_secs(2);

/// A caller whose calls to one counter never overlap.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    Client,
    SiloInC,
}

/// The observations of one counter. Its state may be lost with its silo, and the count then restarts at 1.
#[derive(Default)]
struct Observed {
    /// The counts seen for each state, keyed by the state's creation time.
    states: HashMap<u64, HashSet<u64>>,
    /// The state's creation time and the count in each caller's last reply.
    last: HashMap<Caller, (u64, u64)>,
    /// The number of failed calls that may have run.
    unknown: u64,
}

/// All results so far.
#[derive(Default)]
pub(crate) struct Rules {
    replies: HashMap<Caller, u64>,
    pub(crate) errors: BTreeMap<&'static str, u64>,
    /// The messages of the calls that failed with `CONNECTION_LOST`.
    lost: Vec<String>,
    pub(crate) broken: Vec<String>,
    counters: HashMap<usize, Observed>,
}

impl Rules {
    /// Records a reply, and checks that its count is new and does not go back for this caller.
    pub(crate) fn replied(&mut self, caller: Caller, counter: usize, counted: &Counted) {
        *self.replies.entry(caller).or_default() += 1;
        let Counted { silo, since, count } = counted;
        let observed = self.counters.entry(counter).or_default();
        if !observed.states.entry(*since).or_default().insert(*count) {
            self.broken.push(format!("counter {counter} on {silo} counted two calls as {count}"));
        }
        if let Some((state, last)) = observed.last.insert(caller, (*since, *count))
            && state == *since
            && last > *count
        {
            self.broken.push(format!("counter {counter} on {silo} went back from {last} to {count}"));
        }
    }

    /// Records a call that ended with an error after `took`.
    pub(crate) fn failed(&mut self, counter: usize, error: &Error, took: Duration, timeout: Duration) {
        *self.errors.entry(error.kind().code()).or_default() += 1;
        if error.kind() == ErrorKind::ConnectionLost {
            self.lost.push(error.message().to_owned());
        }
        if error.delivered() != Delivered::No {
            self.counters.entry(counter).or_default().unknown += 1;
        }
        let allowed = matches!(
            (error.kind(), error.delivered()),
            (ErrorKind::ConnectionLost, Delivered::Unknown)
                | (ErrorKind::Timeout, Delivered::No | Delivered::Unknown)
                | (
                    ErrorKind::Unreachable | ErrorKind::NotOwner | ErrorKind::Overloaded | ErrorKind::NoSilo,
                    Delivered::No
                )
        );
        if !allowed {
            self.broken.push(format!("counter {counter}: {error:?}"));
        }
        if took > timeout + SLACK {
            self.broken.push(format!(
                "counter {counter}: ended {took:?} after it was made, its timeout was {timeout:?}"
            ));
        }
    }

    /// Returns the number of calls that were lost with the link to a silo.
    pub(crate) fn lost_with(&self, silo: &str) -> u64 {
        self.lost.iter().filter(|message| message.contains(silo)).count() as u64
    }

    /// Compares the counts with the calls, after all of them have ended.
    pub(crate) fn finish(&mut self) {
        for (counter, observed) in &self.counters {
            let missing = |counts: &HashSet<u64>| {
                counts.iter().max().copied().unwrap_or_default() - counts.len() as u64
            };
            let without_reply: u64 = observed.states.values().map(missing).sum();
            if without_reply > observed.unknown {
                let unknown = observed.unknown;
                self.broken.push(format!(
                    "counter {counter} counted {without_reply} calls without a reply, but only {unknown} may have run"
                ));
            }
        }
    }

    /// Returns how many times a counter restarted at 1 because its state was lost.
    pub(crate) fn lost_states(&self) -> usize {
        self.counters.values().map(|observed| observed.states.len().saturating_sub(1)).sum()
    }

    pub(crate) fn replies(&self, caller: Caller) -> u64 {
        self.replies.get(&caller).copied().unwrap_or_default()
    }

    pub(crate) fn failures(&self) -> u64 {
        self.errors.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(counts: &[(Caller, u64, u64)], unknown: usize) -> Vec<String> {
        let mut rules = Rules::default();
        for (caller, since, count) in counts {
            rules.replied(*caller, 7, &Counted { silo: "a".to_owned(), since: *since, count: *count });
        }
        let error = Error::new(ErrorKind::ConnectionLost, "killed");
        (0..unknown).for_each(|_| rules.failed(7, &error, Duration::ZERO, SLACK));
        rules.finish();
        rules.broken
    }

    #[test]
    fn every_call_is_counted_once_also_if_a_state_is_lost() {
        use Caller::{Client, SiloInC};
        assert!(checked(&[(Client, 5, 1), (SiloInC, 5, 3), (Client, 5, 2), (Client, 6, 1)], 0).is_empty());
        assert!(checked(&[(Client, 5, 1), (Client, 5, 3)], 1).is_empty());
        for (counts, expected) in [
            (&[(Client, 5, 1), (SiloInC, 5, 1)][..], "two calls as 1"),
            (&[(Client, 5, 2), (Client, 5, 1)], "went back from 2 to 1"),
            (&[(Client, 5, 1), (Client, 5, 3)], "counted 1 calls without a reply, but only 0"),
        ] {
            let broken = checked(counts, 0);
            assert!(broken.len() == 1 && broken[0].contains(expected), "{broken:?}");
        }
    }
}
