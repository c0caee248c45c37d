//! The rules for messages and keyed calls in a cluster of two versions.

use std::collections::{HashMap, HashSet};

use super::{Broken, Rule};
use crate::ledger::{CallId, Ledger};
use crate::post::{SUFFIX, Way};

/// The lives in which silos ran the current version, as `id:life`.
pub(crate) type CurrentLives = HashSet<String>;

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
    let ran_on_current: HashSet<CallId> =
        runs.iter().filter(|run| current.contains(ledger.names.text(run.on))).map(|run| run.call).collect();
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
    let [mut messages, mut keyed] = [Tally::default(); 2];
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
                let sender = ledger.names.text(call.caller).replace(SUFFIX, "");
                tally.add(current.contains(&sender), ran_on_current.contains(&call));
                continue;
            }
            _ => Rule::Failed,
        };
        broke(rule, call, format!("{outcome} after {} ms, stored {count} times", end.at - begin.at));
    }
    if [messages, keyed].iter().any(|tally| tally.to_current == 0 || tally.to_earlier == 0) {
        let detail =
            "messages and keyed calls did not pass between the versions in both directions".to_owned();
        broken.push(Broken { rule: Rule::ShowsNothing, call: "the run".to_owned(), detail });
    }
    (broken, vec![format!("messages: {messages}"), format!("keyed calls: {keyed}")])
}

/// The operations that took effect once, and those of them that the other version ran.
#[derive(Clone, Copy, Default)]
struct Tally {
    all: usize,
    to_current: usize,
    to_earlier: usize,
}

impl Tally {
    fn add(&mut self, is_from_current: bool, ran_on_current: bool) {
        self.all += 1;
        self.to_current += usize::from(!is_from_current && ran_on_current);
        self.to_earlier += usize::from(is_from_current && !ran_on_current);
    }
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { all, to_current, to_earlier } = self;
        write!(
            f,
            "{all} took effect once; {to_current} went from earlier silos to today's, {to_earlier} the other way"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two messages and a keyed call from the earlier life of `s` to the current one, a message and a keyed call back, and a plain call.
    const SOUND: &str = "\
        begin s-post:1:a0:2 call 9 0 10 1\nend s-post:1:a0:2 ok - 20 1 1\nran s-post:1:a0:2 a0 s 2 60 0\n\
        begin s-post:1:a0:3 call 9 0 10 1\nend s-post:1:a0:3 ok - 20 1 2\nran s-post:1:a0:3 a0 s 2 61 0\n\
        begin s-post:1:a0:4 call 9 0 10 1\nend s-post:1:a0:4 ok - 21 1 -\nran s-post:1:a0:4 a0 s 2 62 0\n\
        begin s-post:2:a0:1 call 9 0 10 1\nend s-post:2:a0:1 ok - 20 1 -\nran s-post:2:a0:1 a0 s 3 63 0\n\
        begin s-post:2:a0:4 call 9 0 10 1\nend s-post:2:a0:4 ok - 20 1 -\nran s-post:2:a0:4 a0 s 3 64 0\n\
        state a0 s:1:a0:1 s-post:1:a0:4 s-post:2:a0:1 s-post:2:a0:4 s-post:1:a0:2 s-post:1:a0:3";

    fn broken(lines: &str) -> Vec<Rule> {
        let mut ledger = Ledger::default();
        ledger.read(lines.as_bytes()).expect("the lines are a valid ledger");
        let (broken, _) = take_and_check(&mut ledger, &["s:2".to_owned()].into());
        assert_eq!(ledger.states[0].calls.len(), 1);
        broken.iter().map(|broken| broken.rule).collect()
    }

    #[test]
    fn messages_must_take_effect_once_and_in_order() {
        assert_eq!(broken(SOUND), []);
        assert_eq!(broken(&SOUND.replace("a0:2 s-post:1:a0:3", "a0:2")), [Rule::Lost]);
        assert_eq!(broken(&format!("{SOUND} s-post:1:a0:3")), [Rule::StoredTwice]);
        assert_eq!(broken(&SOUND.replace("20 1 1", "20 1 3")), [Rule::StoredOutOfOrder]);
        assert_eq!(broken(&format!("{SOUND}\nqueue a0 aside 1")), [Rule::MessagesLeft]);
    }

    #[test]
    fn no_keyed_call_may_fail() {
        let refused = SOUND.replace("ok - 21", "INCOMPATIBLE no 21");
        assert_eq!(broken(&refused), [Rule::Failed, Rule::ShowsNothing]);
    }

    #[test]
    fn a_run_shows_nothing_unless_each_version_has_served_the_other() {
        assert_eq!(broken(&SOUND.replace("s 3 63", "s 2 63")), [Rule::ShowsNothing]);
        assert_eq!(broken(&SOUND.replace("s 2 62", "s 1 62")), [Rule::ShowsNothing]);
    }
}
