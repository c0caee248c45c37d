//! The rules for messages and keyed calls during an update from a version that knows neither.

use std::collections::HashMap;

use super::{Broken, Rule};
use crate::ledger::{CallId, Delivered, Ledger};
use crate::post::{SUFFIX, Way};

/// The time at which each life of a current silo began, by `id:life`.
pub(crate) type CurrentLives = HashMap<String, u64>;

/// Returns the broken rules, and lines for the report. Removes these calls from the ledger, since other rules hold for them.
pub(crate) fn take_and_check(ledger: &mut Ledger, current: &CurrentLives) -> (Vec<Broken>, Vec<String>) {
    let names = &ledger.names;
    let is_post = |call: CallId| names.text(call.caller).contains(SUFFIX);
    let begins: Vec<_> = ledger.begins.extract_if(.., |begin| is_post(begin.call)).collect();
    let ends: HashMap<_, _> =
        ledger.ends.extract_if(.., |end| is_post(end.call)).map(|end| (end.call, end)).collect();
    let runs: Vec<_> = ledger.runs.extract_if(.., |run| is_post(run.call)).collect();
    ledger.dones.retain(|done| !is_post(done.call));
    let states =
        ledger.states.iter_mut().map(|state| state.calls.extract_if(.., |call| is_post(*call)).collect());
    let states: Vec<Vec<CallId>> = states.collect();

    let mut broken = super::messages_left(ledger);
    let mut broke = |rule, call, detail: String| broken.push(Broken::new(rule, ledger, call, detail));
    let mut started = HashMap::new();
    for run in &runs {
        match current.get(ledger.names.text(run.on)) {
            Some(began) => drop(started.insert(run.call, *began)),
            None => broke(Rule::RanOnEarlierVersion, run.call, ledger.names.text(run.on).to_owned()),
        }
    }
    let mut stored = HashMap::<CallId, usize>::new();
    for state in &states {
        let mut last = 0;
        for call in state {
            *stored.entry(*call).or_default() += 1;
            // Only messages from turns have a number as their reply.
            if let Some(number) = ends.get(call).and_then(|end| end.reply.parse::<u64>().ok())
                && std::mem::replace(&mut last, number) > number
            {
                broke(Rule::StoredOutOfOrder, *call, format!("message {number} of its courier"));
            }
        }
    }
    let ([mut messages, mut keyed], mut incompatible) = ([Tally::default(); 2], 0);
    for begin in &begins {
        let (call, is_keyed) = (begin.call, Way::of(begin.call.number) == Way::Keyed);
        let Some(end) = ends.get(&call) else {
            broke(Rule::NeverEnded, call, format!("it began at {}", begin.at));
            continue;
        };
        let (outcome, count) = (ledger.names.text(end.outcome), stored.get(&call).copied().unwrap_or(0));
        let rule = match (outcome, count) {
            (_, 2..) => Rule::StoredTwice,
            ("ok", 0) => Rule::Lost,
            ("ok", _) => {
                let tally = if is_keyed { &mut keyed } else { &mut messages };
                tally.all += 1;
                tally.waited += usize::from(started.get(&call).is_some_and(|began| *began > begin.at));
                continue;
            }
            (_, 1) if end.delivered == Delivered::No => Rule::StoredThoughFailed,
            ("INCOMPATIBLE", _) if is_keyed => {
                incompatible += 1;
                continue;
            }
            _ => Rule::Failed,
        };
        broke(rule, call, format!("{outcome} after {} ms, stored {count} times", end.at - begin.at));
    }
    if messages.waited == 0 || keyed.waited + incompatible == 0 {
        let (call, detail) =
            ("the run".to_owned(), "no message or no keyed call met an earlier silo".to_owned());
        broken.push(Broken { rule: Rule::ShowsNothing, call, detail });
    }
    let summary = vec![
        format!("messages: {messages}"),
        format!("keyed calls: {keyed}; {incompatible} ended with INCOMPATIBLE"),
    ];
    (broken, summary)
}

#[derive(Clone, Copy, Default)]
struct Tally {
    all: usize,
    waited: usize,
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} took effect once, {} of them on a silo that started later", self.all, self.waited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two messages that wait for the update of `s`, a keyed call that does not, and a plain call.
    const SOUND: &str = "\
        begin n-post:1:a0:2 call 9 0 10 1\nend n-post:1:a0:2 ok - 20 1 1\nran n-post:1:a0:2 a0 s 2 60 0\n\
        begin n-post:1:a0:3 call 9 0 10 1\nend n-post:1:a0:3 ok - 20 1 2\nran n-post:1:a0:3 a0 s 2 61 0\n\
        begin n-post:1:a0:4 call 9 0 10 1\nend n-post:1:a0:4 INCOMPATIBLE no 20 1 -\n\
        state a0 n:1:a0:1 n-post:1:a0:2 n-post:1:a0:3";

    fn broken(lines: &str) -> Vec<Rule> {
        let mut ledger = Ledger::default();
        ledger.read(lines.as_bytes()).expect("the lines are a valid ledger");
        let (broken, _) = take_and_check(&mut ledger, &[("s:2".to_owned(), 50)].into());
        assert_eq!(ledger.states[0].calls.len(), 1);
        broken.iter().map(|broken| broken.rule).collect()
    }

    #[test]
    fn messages_must_take_effect_once_and_in_order() {
        assert_eq!(broken(SOUND), []);
        assert_eq!(broken(&SOUND.replace("a0:2 n-post:1:a0:3", "a0:2")), [Rule::Lost]);
        assert_eq!(broken(&format!("{SOUND} n-post:1:a0:3")), [Rule::StoredTwice]);
        assert_eq!(broken(&SOUND.replace("20 1 1", "20 1 3")), [Rule::StoredOutOfOrder]);
        assert_eq!(broken(&format!("{SOUND}\nqueue a0 aside 1")), [Rule::MessagesLeft]);
    }

    #[test]
    fn a_keyed_call_must_not_run_on_an_earlier_silo_nor_fail_in_another_way() {
        assert_eq!(broken(&format!("{SOUND}\nran n-post:1:a0:4 a0 s 1 15 0")), [Rule::RanOnEarlierVersion]);
        assert_eq!(broken(&format!("{SOUND} n-post:1:a0:4"))[0], Rule::StoredThoughFailed);
        assert_eq!(broken(&SOUND.replace("INCOMPATIBLE", "TIMEOUT")), [Rule::Failed, Rule::ShowsNothing]);
    }
}
