//! Checks the guarantees of actors beyond the delivery rules. No I/O or clocks.
//!
//! Each call appends its id to the state of its actor. So a state shows which calls were stored, and in which order.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{Broken, Interference, Rule};
use crate::ledger::{Begin, CallId, Delivered, End, Ledger, Name, State};

/// How long after an unplanned fault two silos may still run the same actor, in milliseconds.
pub(super) const RECOVERY: u64 = 20_000;
/// How long an actor with `save_every` may take to store a change without a fault, on a loaded machine, in milliseconds.
const SAVED_WITHIN: u64 = 3_000;

/// Returns the broken rules about states and turns.
pub(crate) fn check(ledger: &Ledger, interference: &Interference) -> Vec<Broken> {
    let begins = ledger.begins.iter().map(|begin| (begin.call, begin)).collect();
    let ends = ledger.ends.iter().map(|end| (end.call, end)).collect();
    let mut checker = ActorChecker { ledger, begins, ends, broken: Vec::new() };
    for state in &ledger.states {
        checker.check_state(state);
    }
    for rung in &ledger.rung {
        checker.check_reminders(rung);
    }
    checker.check_losses(interference);
    checker.check_turns(interference);
    checker.broken
}

/// Returns the answered calls that the state of their actor lacks, if that was read.
pub(crate) fn lost(ledger: &Ledger) -> impl Iterator<Item = &End> {
    let states = ledger.states.iter().map(|state| (state.actor, state.calls.iter().collect()));
    let states: HashMap<Name, HashSet<&CallId>> = states.collect();
    let answered = ledger.ends.iter().filter(|end| ledger.names.text(end.outcome) == "ok");
    answered.filter(move |end| states.get(&end.call.actor).is_some_and(|calls| !calls.contains(&end.call)))
}

/// Returns true if an actor with `save_every` may have lost a call: around the time of an unplanned fault, its silo was killed,
/// or another silo ran the actor. `turns` are those of the actor.
fn may_be_lost(ledger: &Ledger, interference: &Interference, turns: &[Turn], call: CallId) -> bool {
    let Some(turn) = turns.iter().find(|turn| turn.call == call) else { return false };
    let is_near = |other: &&Turn| other.began.abs_diff(turn.began) <= RECOVERY;
    let has_moved = turns.iter().filter(is_near).any(|other| other.on != turn.on);
    let is_last_there = turns.iter().all(|other| other.on != turn.on || other.began <= turn.began + RECOVERY);
    // Its next call may come long after the move.
    let has_moved =
        has_moved || is_last_there && turns.iter().any(|other| other.began > turn.began + RECOVERY);
    let was_killed = is_last_there && interference.killed.contains(ledger.names.text(turn.on));
    (has_moved || was_killed) && interference.is_disturbed(turn.began + SAVED_WITHIN, SAVED_WITHIN + RECOVERY)
}

/// Reports each failed call as a broken rule. Only for runs without unplanned faults.
pub(crate) fn failures(ledger: &Ledger) -> Vec<Broken> {
    let failed = ledger.ends.iter().filter(|end| ledger.names.text(end.outcome) != "ok");
    failed.map(|end| Broken::new(Rule::Failed, ledger, end.call, described(ledger, end))).collect()
}

/// Returns the calls whose turn began more than `longest` ms after both the call and the end of the actor's previous
/// turn. Also returns the longest pause of any call.
pub(crate) fn pauses(ledger: &Ledger, longest: u64) -> (Vec<Broken>, u64) {
    let begins: HashMap<_, _> = ledger.begins.iter().map(|begin| (begin.call, begin.at)).collect();
    let (mut broken, mut most) = (Vec::new(), 0);
    for turns in turns_by_actor(ledger).values() {
        let mut last_end = 0;
        for turn in turns {
            let made = begins.get(&turn.call).copied().unwrap_or(turn.began);
            let pause = turn.began.saturating_sub(last_end.max(made));
            most = pause.max(most);
            if pause > longest {
                let on = ledger.names.text(turn.on);
                let detail = format!("{pause} ms without a turn of the actor, until {on} at {}", turn.began);
                broken.push(Broken::new(Rule::LongPause, ledger, turn.call, detail));
            }
            last_end = last_end.max(turn.ended);
        }
    }
    (broken, most)
}

/// A turn's start and end. A turn whose process was killed has zero duration.
struct Turn {
    call: CallId,
    on: Name,
    began: u64,
    ended: u64,
}

/// Returns the turns of each actor, sorted by start time.
fn turns_by_actor(ledger: &Ledger) -> HashMap<Name, Vec<Turn>> {
    let ends: HashMap<_, _> = ledger.dones.iter().map(|done| ((done.call, done.on), done.at)).collect();
    let mut turns = HashMap::<_, Vec<Turn>>::new();
    for run in &ledger.runs {
        let ended = ends.get(&(run.call, run.on)).copied().unwrap_or(run.at);
        turns.entry(run.actor).or_default().push(Turn { call: run.call, on: run.on, began: run.at, ended });
    }
    turns.values_mut().for_each(|turns| turns.sort_by_key(|turn| (turn.began, turn.ended)));
    turns
}

fn described(ledger: &Ledger, end: &End) -> String {
    format!("{}, delivered {:?}, at {}", ledger.names.text(end.outcome), end.delivered, end.at)
}

struct ActorChecker<'a> {
    ledger: &'a Ledger,
    begins: HashMap<CallId, &'a Begin>,
    ends: HashMap<CallId, &'a End>,
    broken: Vec<Broken>,
}

impl ActorChecker<'_> {
    fn report(&mut self, rule: Rule, call: CallId, detail: String) {
        self.broken.push(Broken::new(rule, self.ledger, call, detail));
    }

    fn is_answered(&self, end: &End) -> bool {
        self.ledger.names.text(end.outcome) == "ok"
    }

    /// Checks that each call is stored at most once, with its own actor, never if it definitely failed, and after all calls
    /// that had been answered when it was made.
    fn check_state(&mut self, state: &State) {
        let mut seen = HashSet::new();
        // The most recently made of the calls checked so far.
        let mut latest: Option<&Begin> = None;
        for call in &state.calls {
            if !seen.insert(call) {
                self.report(Rule::StoredTwice, *call, format!("{} calls are stored", state.calls.len()));
            }
            if call.actor != state.actor {
                self.report(
                    Rule::StoredForAnotherActor,
                    *call,
                    self.ledger.names.text(state.actor).to_owned(),
                );
            }
            let Some(begin) = self.begins.get(call).copied() else {
                self.report(Rule::NobodyMadeIt, *call, "is stored".to_owned());
                continue;
            };
            if let Some(end) = self.ends.get(call).copied() {
                let changed_nothing = matches!(end.delivered, Delivered::No | Delivered::Yes);
                if changed_nothing {
                    self.report(Rule::StoredThoughFailed, *call, described(self.ledger, end));
                }
                if let Some(latest) = latest.filter(|latest| self.is_answered(end) && end.at < latest.at) {
                    let detail = format!("answered at {}, after one made at {}", end.at, latest.at);
                    self.report(Rule::StoredOutOfOrder, *call, detail);
                }
            }
            latest = latest.filter(|latest| latest.at >= begin.at).or(Some(begin));
        }
    }

    /// Checks that all answered calls are stored, for each actor whose state was read.
    fn check_losses(&mut self, interference: &Interference) {
        let (ledger, turns) = (self.ledger, turns_by_actor(self.ledger));
        for end in lost(ledger) {
            let turns = turns.get(&end.call.actor).filter(|_| ledger.deferring.contains(&end.call.actor));
            if !turns.is_some_and(|turns| may_be_lost(ledger, interference, turns, end.call)) {
                self.report(Rule::Lost, end.call, described(ledger, end));
            }
        }
    }

    /// Checks that the reminder of each stored call has taken effect once, and that of no other call.
    fn check_reminders(&mut self, rung: &State) {
        let mut counts = BTreeMap::<CallId, (usize, usize)>::new();
        let states = self.ledger.states.iter().filter(|state| state.actor == rung.actor);
        states.flat_map(|state| &state.calls).for_each(|call| counts.entry(*call).or_default().0 += 1);
        rung.calls.iter().for_each(|call| counts.entry(*call).or_default().1 += 1);
        for (call, (stored, rung)) in counts.into_iter().filter(|(_, (stored, rung))| stored != rung) {
            self.report(Rule::RemindedNotOnce, call, format!("stored {stored} times, reminded {rung} times"));
        }
    }

    /// Checks that an actor has one turn at a time, except after unplanned faults.
    fn check_turns(&mut self, interference: &Interference) {
        for turns in turns_by_actor(self.ledger).into_values() {
            let mut last: Option<Turn> = None;
            for turn in turns {
                if let Some(last) = last.as_ref().filter(|last| turn.began < last.ended)
                    && !interference.is_disturbed(turn.began, RECOVERY)
                {
                    let [on, other] = [turn.on, last.on].map(|on| self.ledger.names.text(on));
                    let detail = format!(
                        "on {on} from {} to {}, while {other} ran {} until {}",
                        turn.began,
                        turn.ended,
                        self.ledger.shown(last.call),
                        last.ended
                    );
                    self.report(Rule::TwoTurnsAtOnce, turn.call, detail);
                }
                last = last.filter(|last| last.ended >= turn.ended).or(Some(turn));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &str) -> Ledger {
        let mut ledger = Ledger::default();
        let lines: Vec<&str> = lines.lines().map(str::trim).collect();
        ledger.read(lines.join("\n").as_bytes()).expect("the lines are a valid ledger");
        ledger
    }

    fn broken(lines: &str) -> Vec<Rule> {
        check(&read(lines), &Interference::default()).iter().map(|broken| broken.rule).collect()
    }

    const TWO_ANSWERED: &str = "begin c:0:a:1 call 1000 7 0 1
                                end c:0:a:1 ok - 10 1 c:0:a:1/7
                                begin c:0:a:2 call 1000 7 11 1
                                end c:0:a:2 ok - 20 1 c:0:a:2/7\n";

    #[test]
    fn answered_calls_are_stored_once_and_in_order() {
        for (state, expected) in [
            ("state a c:0:a:1 c:0:a:2", vec![]),
            ("state a c:0:a:1", vec![Rule::Lost]),
            ("state a", vec![Rule::Lost, Rule::Lost]),
            ("state a c:0:a:2 c:0:a:1", vec![Rule::StoredOutOfOrder]),
            ("state a c:0:a:1 c:0:a:2 c:0:a:2", vec![Rule::StoredTwice]),
            ("state a c:0:a:1 c:0:a:2 c:0:a:3", vec![Rule::NobodyMadeIt]),
            ("state b", vec![]),
            ("state a c:0:a:1\nstate b c:0:a:2", vec![Rule::StoredForAnotherActor, Rule::Lost]),
        ] {
            assert_eq!(broken(&format!("{TWO_ANSWERED}{state}")), expected, "{state}");
        }
    }

    #[test]
    fn failed_calls_are_not_stored_but_those_in_doubt_may_be_at_any_later_place() {
        for (ending, expected) in [
            ("TIMEOUT unknown", vec![]),
            ("TIMEOUT no", vec![Rule::StoredThoughFailed]),
            ("CONFLICT yes", vec![Rule::StoredThoughFailed]),
        ] {
            let lines = format!(
                "begin c:0:a:0 call 1000 7 0 1
                 end c:0:a:0 {ending} 5 1 -
                 {TWO_ANSWERED}state a c:0:a:1 c:0:a:2 c:0:a:0"
            );
            assert_eq!(broken(&lines), expected, "{ending}");
        }
    }

    #[test]
    fn the_reminder_of_each_stored_call_takes_effect_once() {
        for (rung, is_right) in [
            ("c:0:a:2 c:0:a:1", true),
            ("c:0:a:1", false),
            ("c:0:a:1 c:0:a:2 c:0:a:2", false),
            ("c:0:a:1 c:0:a:2 c:0:a:3", false),
        ] {
            let expected = if is_right { vec![] } else { vec![Rule::RemindedNotOnce] };
            assert_eq!(
                broken(&format!("{TWO_ANSWERED}state a c:0:a:1 c:0:a:2\nrung a {rung}")),
                expected,
                "{rung}"
            );
        }
    }

    #[test]
    fn only_a_fault_that_takes_the_actor_from_its_silo_may_lose_a_deferred_change() {
        let lost = |defers: &str, next_silo: &str, unplanned: &[(u64, u64)], killed: &[&str]| {
            let lines = format!(
                "{TWO_ANSWERED}{defers}state a c:0:a:2\nran c:0:a:1 a s 0 5 0\nran c:0:a:2 a {next_silo} 0 15 0"
            );
            let killed = killed.iter().map(|&silo| silo.to_owned()).collect();
            let interference =
                Interference { unplanned: unplanned.to_vec(), killed, ..Interference::default() };
            check(&read(&lines), &interference).iter().any(|broken| broken.rule == Rule::Lost)
        };
        let (defers, fault) = ("defers a\n", [(12, 13)]);
        assert!(!lost(defers, "t", &fault, &[]) && !lost(defers, "s", &fault, &["s:0"]));
        assert!(lost(defers, "t", &[], &[]), "a planned move");
        assert!(lost(defers, "t", &[(60_000, 61_000)], &[]), "a fault long after it");
        assert!(lost(defers, "s", &fault, &[]), "a fault of another silo");
        assert!(lost("", "t", &fault, &["s:0"]), "an actor without save_every");
    }

    const OVERLAPPING: &str = "ran c:0:a:1 a s 0 10 0
                               ran c:0:a:2 a t 0 15 0
                               done c:0:a:1 s 0 20
                               done c:0:a:2 t 0 30";

    #[test]
    fn two_turns_at_once_are_reported_unless_a_silo_was_killed_or_cut_off_shortly_before() {
        assert_eq!(broken(OVERLAPPING), [Rule::TwoTurnsAtOnce]);
        assert_eq!(broken(&OVERLAPPING.replace(" 15 0", " 20 0")), []);
        let at = |unplanned| Interference { unplanned: vec![unplanned], ..Interference::default() };
        assert!(check(&read(OVERLAPPING), &at((1, 2))).is_empty());
        assert_eq!(check(&read(OVERLAPPING), &at((16, 18))).len(), 1);
    }

    #[test]
    fn a_pause_is_the_time_in_which_a_call_waits_without_a_turn() {
        let lines = "begin c:0:a:1 call 9 7 0 1
                     ran c:0:a:1 a s 0 10 0
                     done c:0:a:1 s 0 500
                     begin c:0:a:2 call 9 7 20 1
                     ran c:0:a:2 a t 0 530 0
                     done c:0:a:2 t 0 530";
        let (broken, longest) = pauses(&read(lines), 20);
        assert_eq!((broken.len(), longest), (1, 30));
        assert!(broken[0].to_string().contains("c:0:a:2"), "{}", broken[0]);
        assert_eq!(pauses(&read(lines), 30).0.len(), 0);
    }

    #[test]
    fn every_failed_call_is_reported() {
        let lines = format!("{TWO_ANSWERED}begin c:0:a:3 call 9 7 0 1\nend c:0:a:3 NO_SILO no 10 1 -");
        let failed = failures(&read(&lines));
        assert!(failed.len() == 1 && failed[0].to_string().contains("NO_SILO"));
    }
}
