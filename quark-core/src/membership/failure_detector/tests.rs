//! Unit tests of the failure detector.

use super::*;
use crate::silo_info::SiloStatus;
use crate::silo_info::probe_result::Probe;

const GRACE: Duration = Duration::from_secs(15);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn silo(id: &str, incarnation: u64) -> SiloInfo {
    let mut info = SiloInfo::new(id.parse().unwrap(), format!("{id}:1").parse().unwrap());
    info.incarnation = incarnation;
    info.last_heartbeat = time::OffsetDateTime::UNIX_EPOCH;
    info
}

fn id(id: &str) -> SiloId {
    id.parse().unwrap()
}

fn readable_row(info: SiloInfo) -> SiloRow {
    SiloRow::Readable(Arc::new(info))
}

/// The failure detector of silo `a` in a cluster with `others`, all with incarnation 1 and without pending actions.
fn detector_with(others: &[&str]) -> FailureDetector {
    let mut detector = FailureDetector::new(Some(silo("a", 1)), GRACE);
    detector.observe_all_rows(
        at(0),
        others.iter().map(|other| (id(other), readable_row(silo(other, 1)))).collect(),
    );
    detector.take_actions();
    detector
}

fn ids(detector: &FailureDetector) -> Vec<&str> {
    detector.silos().map(|info| info.silo_id.as_str()).collect()
}

fn evicted(actions: &[Action]) -> Vec<&str> {
    let evicted = actions.iter().filter_map(|action| match action {
        Action::Evict(info) => Some(info.silo_id.as_str()),
        _ => None,
    });
    evicted.collect()
}

#[test]
fn an_empty_store_does_not_evict_silos_that_answer() {
    let mut detector = detector_with(&["b", "c"]);
    for second in 0..1_000 {
        detector.observe_all_rows(at(second), BTreeMap::new());
        detector.recheck_suspects(at(second));
        for action in detector.take_actions() {
            match action {
                Action::Probe(silo) => detector.observe_probe(at(second), &silo, Probe::Answered),
                Action::ReadRow(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn a_missing_row_and_a_failed_probe_evict_only_after_the_grace_period() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(10), &id("b"), SiloRow::Missing { counter: 0 });
    assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(silo("b", 1)))]);
    detector.observe_row(at(24), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_probe(at(24), &silo("b", 1), Probe::Silent);
    detector.observe_probe(at(30), &silo("b", 1), Probe::Silent);
    assert_eq!(ids(&detector), ["a", "b", "c"], "the time since the last read does not count as absence");
    detector.observe_row(at(31), &id("b"), SiloRow::Missing { counter: 0 });
    detector.take_actions();
    detector.observe_probe(at(31), &silo("b", 1), Probe::Silent);
    assert_eq!(ids(&detector), ["a", "c"]);
    assert_eq!(evicted(&detector.take_actions()), ["b"]);
}

#[test]
fn two_absences_without_reads_in_between_do_not_add_up() {
    let mut detector = detector_with(&["b", "c"]);
    for second in [0, 30] {
        detector.observe_row(at(second), &id("b"), SiloRow::Missing { counter: 0 });
        detector.observe_probe(at(second), &silo("b", 1), Probe::Refused);
    }
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn a_returned_row_restarts_the_grace_period() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(0), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_row(at(10), &id("b"), readable_row(silo("b", 1)));
    detector.observe_row(at(20), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_row(at(34), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_probe(at(34), &silo("b", 1), Probe::Refused);
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn two_votes_evict_a_silo_regardless_of_its_row() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    assert_eq!(detector.take_actions(), [Action::Vote(Arc::new(silo("b", 1)))]);
    detector.observe_votes(at(1), &silo("b", 1), 1);
    detector.observe_row(at(2), &id("b"), readable_row(silo("b", 1)));
    assert_eq!(ids(&detector), ["a", "b", "c"]);
    detector.observe_votes(at(2), &silo("b", 1), 2);
    assert_eq!(ids(&detector), ["a", "c"]);
    assert_eq!(evicted(&detector.take_actions()), ["b"]);
}

#[test]
fn a_second_consecutive_timeout_is_a_failure() {
    let mut detector = detector_with(&["b", "c"]);
    for second in 0..10 {
        // A single timeout now and then.
        detector.observe_probe(at(second), &silo("b", 1), Probe::Silent);
        assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(silo("b", 1)))]);
        detector.observe_probe(at(second), &silo("b", 1), Probe::Answered);
        assert!(detector.take_actions().is_empty());
    }
    detector.observe_probe(at(20), &silo("b", 1), Probe::Silent);
    detector.take_actions();
    detector.observe_probe(at(22), &silo("b", 1), Probe::Silent);
    assert_eq!(detector.take_actions(), [Action::Vote(Arc::new(silo("b", 1)))]);
}

#[test]
fn votes_of_peers_do_not_evict_a_silo_that_answers_the_local_one() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    detector.take_actions();
    detector.observe_probe(at(2), &silo("b", 1), Probe::Answered);
    assert_eq!(detector.take_actions(), [Action::WithdrawVote(Arc::new(silo("b", 1)))]);
    detector.observe_votes(at(2), &silo("b", 1), 5);
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn votes_against_an_earlier_incarnation_do_not_evict_the_later_one() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    detector.observe_row(at(2), &id("b"), readable_row(silo("b", 2)));
    detector.observe_votes(at(3), &silo("b", 1), 2);
    detector.observe_probe(at(3), &silo("b", 1), Probe::Refused);
    detector.observe_votes(at(3), &silo("b", 1), 2);
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn suspicions_do_not_cause_extra_probes_of_a_suspect() {
    let mut detector = detector_with(&["b", "c"]);
    detector.suspect(&id("b"), 1);
    assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(silo("b", 1)))]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    assert_eq!(detector.take_actions(), [Action::Vote(Arc::new(silo("b", 1)))]);
    detector.suspect(&id("b"), 1);
    assert!(detector.take_actions().is_empty());
    detector.recheck_suspects(at(3));
    assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(silo("b", 1))), Action::ReadRow(id("b"))]);
}

#[test]
fn in_a_cluster_of_two_a_refused_probe_evicts_and_timeouts_do_not() {
    let mut detector = detector_with(&["b"]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Silent);
    detector.take_actions();
    detector.observe_probe(at(1), &silo("b", 1), Probe::Silent);
    assert!(detector.take_actions().is_empty());
    assert_eq!(ids(&detector), ["a", "b"]);
    detector.observe_probe(at(2), &silo("b", 1), Probe::Refused);
    assert_eq!(ids(&detector), ["a"]);
    assert_eq!(evicted(&detector.take_actions()), ["b"]);
}

fn missing_row(counter: u64) -> SiloRow {
    SiloRow::Missing { counter }
}

fn original(id: &str) -> SiloInfo {
    SiloInfo { protocol_version: None, ..silo(id, 0) }
}

#[test]
fn an_incarnation_below_the_counter_is_removed_without_an_eviction() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(1), &id("b"), missing_row(1));
    assert_eq!(ids(&detector), ["a", "b", "c"], "the counter equals its incarnation");
    detector.take_actions();
    detector.observe_row(at(1), &id("b"), missing_row(2));
    assert_eq!(ids(&detector), ["a", "c"]);
    assert!(detector.take_actions().is_empty(), "a peer has already evicted it");
}

#[test]
fn a_leave_with_a_missing_row_removes_only_original_silos() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(0), &id("old"), readable_row(original("old")));
    for gone in ["old", "b"] {
        detector.on_leave(id(gone));
        assert_eq!(detector.take_actions(), [Action::ReadRow(id(gone))]);
        detector.observe_row(at(1), &id(gone), missing_row(0));
    }
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn an_evicted_local_silo_leaves_its_view_cannot_vote_and_rejoins() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(1), &id("a"), missing_row(1));
    assert!(!detector.is_evicted(), "only its row is lost");
    detector.observe_row(at(1), &id("a"), missing_row(2));
    assert!(detector.is_evicted() && detector.take_changed());
    assert_eq!(ids(&detector), ["b", "c"]);
    assert_eq!(detector.take_actions(), [Action::Rejoin]);
    detector.observe_probe(at(2), &silo("b", 1), Probe::Refused);
    detector.observe_votes(at(2), &silo("b", 1), 2);
    assert!(!detector.is_elected());
    assert!(
        detector.take_actions().iter().all(|action| !matches!(action, Action::Vote(_) | Action::Evict(_)))
    );
    detector.rejoined(silo("a", 2));
    assert_eq!(detector.silos().next().unwrap().incarnation, 2);
    detector.observe_row(at(3), &id("a"), missing_row(2));
    assert!(!detector.is_evicted());
}

#[test]
fn the_same_incarnation_at_another_endpoint_replaces_the_local_silo() {
    let mut detector = detector_with(&["b"]);
    let mut elsewhere = silo("a", 1);
    elsewhere.endpoint = "127.0.0.1:2".parse().unwrap();
    detector.observe_row(at(1), &id("a"), readable_row(silo("a", 1)));
    assert!(!detector.is_evicted());
    detector.observe_row(at(1), &id("a"), readable_row(elsewhere.clone()));
    assert!(detector.is_evicted());
    assert_eq!(detector.silos().next().unwrap().endpoint, elsewhere.endpoint);
    detector.observe_row(at(1), &id("a"), missing_row(2));
    assert_eq!(ids(&detector), ["b"], "the replacement has ended too");
}

#[test]
fn a_leave_counts_if_the_row_is_shutting_down() {
    let mut detector = detector_with(&["b", "c"]);
    let mut leaving = silo("b", 1);
    leaving.status = SiloStatus::ShuttingDown;
    detector.observe_row(at(1), &id("b"), readable_row(leaving.clone()));
    assert_eq!(ids(&detector), ["a", "b", "c"], "a silo that is shutting down is still a member");
    detector.on_leave(id("b"));
    detector.observe_row(at(2), &id("b"), readable_row(leaving));
    assert_eq!(ids(&detector), ["a", "c"]);
}

#[test]
fn a_forged_leave_has_no_effect() {
    let mut detector = detector_with(&["b", "c"]);
    detector.on_leave(id("b"));
    detector.on_leave(id("a"));
    detector.observe_row(at(1), &id("b"), readable_row(silo("b", 1)));
    detector.observe_row(at(2), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_row(at(2), &id("a"), SiloRow::Missing { counter: 0 });
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn a_silo_with_a_dead_row_is_removed_at_once() {
    let mut detector = detector_with(&["b"]);
    let mut dead = silo("b", 1);
    dead.status = SiloStatus::Dead;
    detector.observe_row(at(1), &id("b"), readable_row(dead));
    assert_eq!(ids(&detector), ["a"]);
}

#[test]
fn a_removed_silo_returns_if_it_answers_or_has_a_later_incarnation() {
    let mut detector = detector_with(&["b", "c"]);
    for out in ["b", "c"] {
        detector.observe_row(at(1), &id(out), missing_row(2));
    }
    detector.take_actions();
    detector.observe_row(at(2), &id("b"), readable_row(silo("b", 1)));
    assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(silo("b", 1)))]);
    detector.observe_probe(at(3), &silo("b", 1), Probe::Silent);
    assert_eq!(ids(&detector), ["a"], "a row alone is not enough");
    detector.observe_probe(at(4), &silo("b", 1), Probe::Answered);
    detector.observe_row(at(5), &id("c"), readable_row(silo("c", 2)));
    assert_eq!(ids(&detector), ["a", "b", "c"]);
}

#[test]
fn a_late_write_of_an_earlier_incarnation_does_not_replace_the_later_one() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_row(at(1), &id("b"), readable_row(silo("b", 2)));
    detector.observe_row(at(2), &id("b"), readable_row(silo("b", 1)));
    let incarnation = |detector: &FailureDetector| {
        detector.silos().find(|info| info.silo_id == id("b")).unwrap().incarnation
    };
    assert_eq!(incarnation(&detector), 2);
    detector.observe_row(at(2) + GRACE, &id("b"), readable_row(silo("b", 1)));
    assert_eq!(incarnation(&detector), 1, "the row was not overwritten, so the store has lost its counter");
}

#[test]
fn a_client_follows_the_rows_and_evicts_no_silo() {
    let mut detector = FailureDetector::new(None, GRACE);
    detector
        .observe_all_rows(at(0), ["b", "c"].map(|other| (id(other), readable_row(silo(other, 1)))).into());
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    detector.observe_votes(at(1), &silo("b", 1), 1);
    assert!(detector.take_actions().is_empty());
    for second in [1, 10, 20] {
        detector.observe_row(at(second), &id("c"), SiloRow::Missing { counter: 0 });
    }
    detector.take_actions();
    detector.observe_probe(at(20), &silo("c", 1), Probe::Refused);
    assert_eq!(ids(&detector), ["b"]);
    assert!(detector.take_actions().is_empty());
}

#[test]
fn an_unreadable_row_is_neither_an_update_nor_an_absence() {
    let mut detector = detector_with(&["b"]);
    detector.observe_row(at(0), &id("b"), SiloRow::Missing { counter: 0 });
    detector.observe_row(at(5), &id("b"), SiloRow::Unreadable);
    detector.observe_row(at(5), &id("x"), SiloRow::Unreadable);
    detector.observe_probe(at(30), &silo("b", 1), Probe::Silent);
    assert_eq!(ids(&detector), ["a", "b"]);
}

#[test]
fn each_silo_is_probed_by_its_predecessors() {
    let mut detector = detector_with(&["0", "b", "c", "d"]);
    detector.probe_successors(2);
    let probes: Vec<_> = detector.take_actions();
    assert_eq!(probes, [Action::Probe(Arc::new(silo("b", 1))), Action::Probe(Arc::new(silo("c", 1)))]);
    detector.probe_successors(2);
    assert!(detector.take_actions().is_empty(), "only one probe per silo at a time");
    let mut last = FailureDetector::new(Some(silo("z", 1)), GRACE);
    last.observe_all_rows(at(0), [(id("b"), readable_row(silo("b", 1)))].into());
    last.probe_successors(2);
    assert_eq!(last.take_actions(), [Action::Probe(Arc::new(silo("b", 1)))]);
}

#[test]
fn the_active_native_silo_with_the_smallest_id_is_elected() {
    let mut detector = detector_with(&["b"]);
    assert!(detector.is_elected());
    let mut original = silo("0-original", 0);
    original.protocol_version = None;
    detector.observe_row(at(1), &id("0-original"), readable_row(original));
    assert!(detector.is_elected());
    detector.observe_row(at(1), &id("0"), readable_row(silo("0", 1)));
    assert!(!detector.is_elected());
    assert!(!FailureDetector::new(None, GRACE).is_elected());
}

#[test]
fn a_later_incarnation_of_the_local_id_replaces_the_local_silo() {
    let mut detector = detector_with(&["b"]);
    detector.observe_row(at(1), &id("a"), readable_row(silo("a", 2)));
    assert_eq!(detector.silos().next().unwrap().incarnation, 2);
}

#[test]
fn suspicions_of_peers_trigger_probes_only_by_predecessors_and_broken_links_always_do() {
    let names: Vec<String> = (100..160).map(|number| format!("b{number}")).collect();
    let others: Vec<&str> = names.iter().map(String::as_str).collect();
    let reacts = |suspect: fn(&mut FailureDetector, &SiloId, u64), name: &str| {
        let mut detector = detector_with(&others);
        suspect(&mut detector, &id(name), 1);
        !detector.take_actions().is_empty()
    };
    assert!(
        reacts(FailureDetector::on_peer_suspicion, "b100")
            && reacts(FailureDetector::on_peer_suspicion, "b115")
    );
    assert!(
        !reacts(FailureDetector::on_peer_suspicion, "b116")
            && !reacts(FailureDetector::on_peer_suspicion, "b159")
    );
    assert!(reacts(FailureDetector::suspect, "b159"));
}

#[test]
fn original_silos_do_not_count_as_confirming_silos() {
    let mut detector = detector_with(&["c"]);
    for number in 0..30 {
        let name = format!("b-original-{number:02}");
        let original = SiloInfo { protocol_version: None, ..silo(&name, 1) };
        detector.observe_row(at(1), &id(&name), readable_row(original));
    }
    detector.take_actions();
    detector.on_peer_suspicion(&id("c"), 1);
    assert!(!detector.take_actions().is_empty(), "no other silo can vote");
}

fn ages(ages: &[(&str, u64)]) -> BTreeMap<SiloId, Duration> {
    ages.iter().map(|(name, seconds)| (id(name), at(*seconds))).collect()
}

#[test]
fn the_store_confirms_failures_if_no_peer_answers() {
    let max_write_interval = Some(at(11));
    let refused_by = |others: &[&str]| {
        let mut detector = detector_with(others);
        others.iter().for_each(|other| detector.observe_probe(at(20), &silo(other, 1), Probe::Refused));
        detector.take_actions();
        detector
    };
    let mut detector = refused_by(&["b", "c"]);
    detector.confirm_by_store(at(20), &ages(&[("a", 0), ("b", 5), ("c", 9)]), max_write_interval);
    assert_eq!(ids(&detector), ["a", "b", "c"], "the silos need time to write to the store");
    detector.confirm_by_store(at(22), &ages(&[("a", 0), ("b", 7), ("c", 11)]), max_write_interval);
    assert_eq!(ids(&detector), ["a"]);
    assert_eq!(evicted(&detector.take_actions()), ["b", "c"]);

    let mut detector = refused_by(&["b", "c"]);
    for second in [22, 24, 100] {
        detector.confirm_by_store(at(second), &ages(&[("a", 0), ("b", 1), ("c", 90)]), max_write_interval);
        assert_eq!(ids(&detector), ["a", "b", "c"], "b writes to the store, so the local silo is isolated");
    }
}

#[test]
fn timeouts_count_if_the_silo_has_not_written_for_longer_than_a_heartbeat() {
    let mut detector = detector_with(&["b", "c"]);
    for silent in ["b", "b", "c", "c"] {
        detector.observe_probe(at(20), &silo(silent, 1), Probe::Silent);
    }
    detector.take_actions();
    detector.confirm_by_store(at(30), &ages(&[("a", 0), ("b", 10), ("c", 12)]), None);
    assert_eq!(ids(&detector), ["a", "b", "c"], "the store's record may be out of date");
    detector.confirm_by_store(at(30), &ages(&[("a", 0), ("b", 10), ("c", 12)]), Some(at(11)));
    assert_eq!(ids(&detector), ["a", "b"]);
    detector.confirm_by_store(at(99), &ages(&[("a", 0)]), Some(at(11)));
    assert_eq!(ids(&detector), ["a", "b"], "an emptied store is no evidence");
}

#[test]
fn the_store_is_not_used_while_a_peer_could_confirm_a_failure() {
    let mut detector = detector_with(&["b", "c"]);
    detector.observe_probe(at(1), &silo("b", 1), Probe::Refused);
    assert_eq!(detector.alone_since(at(1)), None);
    detector.observe_probe(at(2), &silo("c", 1), Probe::Refused);
    assert_eq!(detector.alone_since(at(3)), Some(at(2)));
    detector.observe_probe(at(4), &silo("c", 1), Probe::Answered);
    assert_eq!(detector.alone_since(at(4)), None);
}

#[test]
fn unresponsive_silos_do_not_count_as_confirming_silos() {
    let names: Vec<String> = (100..130).map(|number| format!("b{number}")).collect();
    let others: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut detector = detector_with(&others);
    others[..20].iter().for_each(|other| detector.observe_probe(at(1), &silo(other, 1), Probe::Refused));
    detector.take_actions();
    detector.on_peer_suspicion(&id("b125"), 1);
    assert!(!detector.take_actions().is_empty(), "b100 to b119 cannot vote");
}

#[test]
fn a_silo_at_the_local_endpoint_is_a_member_only_if_it_answers() {
    for (probe, seen) in [(Probe::Refused, &["a", "b"][..]), (Probe::Answered, &["a", "a-before", "b"])] {
        let mut detector = detector_with(&["b"]);
        let mut before = silo("a-before", 3);
        before.endpoint = silo("a", 1).endpoint;
        detector.observe_row(at(1), &id("a-before"), readable_row(before.clone()));
        assert_eq!(ids(&detector), ["a", "b"], "calls to it would reach the local silo");
        assert_eq!(detector.take_actions(), [Action::Probe(Arc::new(before.clone()))]);
        detector.observe_probe(at(1), &before, probe);
        assert_eq!(ids(&detector), seen);
        assert_eq!(evicted(&detector.take_actions()).len(), 3 - seen.len());
    }
}

#[test]
fn a_silo_behind_the_database_is_evicted_only_when_it_has_also_stopped_writing() {
    let mut detector = detector_with(&["b", "c"]);
    let (b, longest) = (silo("b", 1), Some(at(11)));
    let ages = |of_b| BTreeMap::from([(id("b"), at(of_b)), (id("c"), at(0))]);
    detector.confirm_by_store(at(20), &ages(20), longest);
    for _ in 0..2 {
        detector.observe_probe(at(20), &b, Probe::NoEcho);
    }
    detector.observe_votes(at(20), &b, 2);
    assert!(detector.needs_confirmation_by_store(at(20)));
    detector.confirm_by_store(at(20), &ages(10), longest);
    // The judge itself has only just reached the database.
    detector.confirm_by_store(at(20), &ages(60), None);
    assert_eq!(ids(&detector), ["a", "b", "c"]);
    detector.confirm_by_store(at(21), &ages(11), longest);
    assert_eq!(evicted(&detector.take_actions()), ["b"]);
}
