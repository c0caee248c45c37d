//! Decides whether the local silo is isolated: Redis or gossip has an outage, and less than half of the last view
//! answers probes. No I/O or clocks.
//!
//! The local silo counts as answering. If exactly half answers, the half with the smallest id keeps serving.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::names::SiloId;

#[derive(Default)]
pub(super) struct Isolation {
    store_unavailable_since: Option<Duration>,
    answers: BTreeMap<SiloId, Duration>,
}

/// Lifetime of an answer: three rounds of probes.
const ANSWER_VALIDITY: Duration = Duration::from_secs(6);
/// Minimum duration of an outage before the local silo can count as isolated. Probing of all silos begins with the
/// outage, and a probe may take two seconds.
const MIN_STORE_OUTAGE: Duration = Duration::from_millis(2_500);

impl Isolation {
    pub(super) fn set_store_available(&mut self, now: Duration, available: bool) {
        if available {
            self.store_unavailable_since = None;
        } else {
            self.store_unavailable_since.get_or_insert(now);
        }
    }

    pub(super) fn record_answer(&mut self, now: Duration, silo: &SiloId) {
        self.answers.retain(|_, answered| now < *answered + ANSWER_VALIDITY);
        self.answers.insert(silo.clone(), now);
    }

    /// Returns true if the silo answered a probe recently.
    pub(super) fn has_answered(&self, now: Duration, silo: &SiloId) -> bool {
        self.answers.get(silo).is_some_and(|answered| now < *answered + ANSWER_VALIDITY)
    }

    /// Returns true if an outage has lasted for [`MIN_STORE_OUTAGE`]. Lets the caller skip building the list of ids for
    /// [`is_isolated`](Self::is_isolated).
    pub(super) fn may_be_isolated(&self, now: Duration) -> bool {
        self.store_unavailable_since.is_some_and(|since| now >= since + MIN_STORE_OUTAGE)
    }

    /// Returns true if the local silo is cut off from Redis or gossip, and from the silos in `view`, the last
    /// view.
    pub(super) fn is_isolated(&self, now: Duration, local_id: &SiloId, view: &[SiloId]) -> bool {
        self.may_be_isolated(now) && !has_quorum(local_id, view, |id| self.has_answered(now, id))
    }
}

/// Returns true if at least half of `view` answers, including the local silo. See the module's documentation for ties.
pub(super) fn has_quorum(local_id: &SiloId, view: &[SiloId], answers: impl Fn(&SiloId) -> bool) -> bool {
    let answers = |id: &SiloId| id == local_id || answers(id);
    let answering_count = view.iter().filter(|id| answers(id)).count();
    let smallest_answers = view.iter().min().is_none_or(answers);
    2 * answering_count > view.len() || (2 * answering_count == view.len() && smallest_answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns true if the local silo is isolated after a long outage.
    fn is_isolated_with(local_id: &str, view: &[&str], answering: &[&str]) -> bool {
        let id = |id: &&str| id.parse::<SiloId>().unwrap();
        let mut isolation = Isolation::default();
        isolation.set_store_available(at(0), false);
        answering.iter().for_each(|answering| isolation.record_answer(at(58), &id(answering)));
        let view: Vec<_> = view.iter().map(id).collect();
        isolation.is_isolated(at(60), &id(&local_id), &view)
    }

    #[test]
    fn less_than_half_is_isolated_and_so_is_half_without_the_smallest_id() {
        let five = &["a", "b", "c", "d", "e"];
        assert!(is_isolated_with("c", five, &["d"]));
        assert!(!is_isolated_with("c", five, &["d", "e"]));
        let four = &["a", "b", "c", "d"];
        assert!(is_isolated_with("c", four, &["d"]));
        assert!(!is_isolated_with("b", four, &["a"]) && !is_isolated_with("a", four, &["b"]));
        assert!(is_isolated_with("b", &["a", "b"], &[]) && !is_isolated_with("a", &["a", "b"], &[]));
        assert!(!is_isolated_with("a", &["a"], &[]), "a single silo is not isolated");
    }

    #[test]
    fn a_silo_is_isolated_only_if_the_store_has_been_unavailable_for_a_while() {
        let view = ["a", "b", "c"].map(|id| id.parse::<SiloId>().unwrap());
        let [a, b, _] = view.clone();
        let mut isolation = Isolation::default();
        assert!(!isolation.is_isolated(at(100), &a, &view));
        isolation.set_store_available(at(100), false);
        assert!(!isolation.is_isolated(at(102), &a, &view));
        assert!(isolation.is_isolated(at(103), &a, &view));
        isolation.record_answer(at(107), &b);
        assert!(!isolation.is_isolated(at(108), &a, &view));
        assert!(isolation.is_isolated(at(113), &a, &view), "the answer is too old");
        isolation.set_store_available(at(114), true);
        assert!(!isolation.is_isolated(at(200), &a, &view));
    }
}
