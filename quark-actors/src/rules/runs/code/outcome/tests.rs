use super::super::{CodeKind, StopReason};
use super::Fate::{Kept, Stopped, TimedOut, Unwanted};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Carrier {
    Thread,
    EventLoop,
    Pool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Reaction {
    /// It learns of the stop, and raises an error.
    Raises,
    /// It learns of the stop, and returns with half of its work.
    ReturnsEarly,
    /// It never asks, and returns with all of its work.
    Ignores,
}

const REACTIONS: [Reaction; 3] = [Reaction::Raises, Reaction::ReturnsEarly, Reaction::Ignores];
const KINDS: [CodeKind; 3] = [CodeKind::Job, CodeKind::Step, CodeKind::StepWithUndo];
/// A kill takes the claim from the code. The columns are those of [`KINDS`], each with [`REACTIONS`]. `None` if it cannot happen.
const TABLE: [(StopReason, [Option<[Fate; 3]>; 3]); 7] = [
    (StopReason::JobTimeout, [Some([Stopped; 3]), Some([Stopped; 3]), Some([Kept; 3])]),
    (StopReason::Cancelled, [Some([Stopped; 3]), Some([Stopped; 3]), Some([Kept; 3])]),
    (StopReason::AttemptTimeout, [Some([Stopped; 3]), Some([Stopped; 3]), Some([TimedOut, TimedOut, Kept])]),
    (StopReason::StepTimeout, [None, Some([TimedOut; 3]), Some([TimedOut, TimedOut, Kept])]),
    (StopReason::LostRace, [None, Some([Unwanted, Unwanted, Kept]), Some([Kept; 3])]),
    (StopReason::EndOfDrain, [Some([Stopped, Stopped, Kept]); 3]),
    (StopReason::LostClaim, [Some([Stopped; 3]); 3]),
];

/// Returns what a run knows of code that has ended within its grace.
fn ended(reason: StopReason, kind: CodeKind, carrier: Carrier, reaction: Reaction) -> EndedCode {
    let (has_undo, has_asked) = (kind == CodeKind::StepWithUndo, reaction != Reaction::Ignores);
    let mut code = EndedCode { may_be_late: has_undo && reaction != Reaction::Raises, ..Default::default() };
    match reason {
        StopReason::JobTimeout | StopReason::Cancelled => code.is_stopped = !has_undo,
        StopReason::AttemptTimeout if !has_undo => code.is_stopped = true,
        StopReason::AttemptTimeout | StopReason::StepTimeout if has_asked => code.lateness = Lateness::Told,
        StopReason::AttemptTimeout => {}
        StopReason::StepTimeout => code.lateness = Lateness::Late,
        StopReason::LostRace => code.knows_of_loss = has_asked && !has_undo,
        StopReason::EndOfDrain => code.is_stopped = has_asked || carrier != Carrier::Thread,
        StopReason::LostClaim | StopReason::Left => code.is_stopped = true,
    }
    code
}

#[test]
fn every_reason_to_stop_meets_every_kind_of_code() {
    for (reason, row) in TABLE {
        for (kind, fates) in KINDS.into_iter().zip(row).filter_map(|(kind, fates)| Some((kind, fates?))) {
            for (reaction, on_thread) in REACTIONS.into_iter().zip(fates) {
                for carrier in [Carrier::Thread, Carrier::EventLoop, Carrier::Pool] {
                    // Only a thread can miss the end of the drain time.
                    let is_interrupted = reason == StopReason::EndOfDrain && carrier != Carrier::Thread;
                    let expected = if is_interrupted { Stopped } else { on_thread };
                    let fate = ended(reason, kind, carrier, reaction).fate();
                    assert_eq!(fate, expected, "{reason:?} {kind:?} {carrier:?} {reaction:?}");
                }
            }
        }
    }
}

#[test]
fn code_that_has_learned_of_a_stop_keeps_nothing_whatever_else_is_true() {
    for lateness in [Lateness::InTime, Lateness::Late, Lateness::Told] {
        for bits in 0..8 {
            let [is_stopped, knows_of_loss, may_be_late] = [1, 2, 4].map(|bit| bits & bit != 0);
            let code = EndedCode { is_stopped, knows_of_loss, lateness, may_be_late };
            let was_told = is_stopped || knows_of_loss || lateness == Lateness::Told;
            let is_too_late = lateness == Lateness::Late && !may_be_late;
            assert_eq!(code.fate() == Kept, !was_told && !is_too_late, "{code:?}");
        }
    }
}
