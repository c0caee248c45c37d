//! Crashes and lost replies during moves, which `model` does not explore.

use super::*;

const NOW: Duration = Duration::ZERO;
/// By this time, a silo has forgotten what it has handed over.
const LATER: Duration = Duration::from_secs(5);

fn id(name: &str) -> SiloId {
    name.parse().unwrap()
}

fn silo(name: &str) -> Rights {
    Rights::new(id(name), 0, 1 << 20)
}

fn ann() -> RingKey {
    (7, "ann".into())
}

/// Returns the silo `a`, which has handed all positions to `b` but still runs `ann`, and its message.
fn after_handover() -> (Rights, HandoverMessage) {
    let mut a = silo("a");
    a.hand_over(&id("b"), HashRanges::all(), vec![ann()]);
    let message = a.unanswered().next().unwrap().1.clone();
    a.answered(NOW, &id("b"), message.number, &HandoverReply::default());
    (a, message)
}

/// Lets a silo claim all positions from its only peer.
fn claim_all(by: &mut Rights, peer: &mut Rights) {
    let (number, ranges) = by.claim(LATER, &HashRanges::all(), [peer.local.clone()].into()).unwrap();
    let refused = peer.answer_claim(LATER, &by.local, &ranges);
    by.claim_answered(number, &peer.local, &refused);
}

#[test]
fn an_actor_whose_new_owner_has_crashed_starts_nowhere_until_it_has_ended() {
    let (mut a, _) = after_handover();
    a.gone(&id("b"), 0);
    let mut c = silo("c");
    claim_all(&mut c, &mut a);
    assert!(!c.may_start(&ann()) && c.may_start(&(8, "bob".into())));
    a.send_actors(&id("c"), [(ann(), Luggage::default())]);
    claim_all(&mut c, &mut a);
    assert!(c.may_start(&ann()));
}

#[test]
fn an_actor_whose_silo_is_gone_before_it_has_sent_it_is_contested() {
    for when in ["before the message", "after it", "unseen"] {
        let (mut b, (_, message)) = (silo("b"), after_handover());
        if when == "before the message" {
            b.gone(&id("a"), 0);
        }
        b.take(&id("a"), &message);
        match when {
            "after it" => drop(b.gone(&id("a"), 0)),
            "unseen" => {
                b.release_absent(NOW, |_, _| false);
                b.release_absent(LONGEST_ABSENCE, |_, _| false);
            }
            _ => {}
        }
        assert!(b.may_start(&ann()) && b.was_claimed(&ann()), "{when}");
        assert!(!b.was_claimed(&(8, "bob".into())), "{when}");
    }
}

#[test]
fn an_unanswered_claim_does_not_keep_positions_from_their_next_owner() {
    let (mut b, mut c) = (silo("b"), silo("c"));
    c.claim(NOW, &HashRanges::all(), [id("a")].into()).unwrap();
    assert_eq!(c.wanted(NOW, &HashRanges::new()), None);
    claim_all(&mut b, &mut c);
    assert!(b.may_start(&ann()));
}
