//! The rules of jobs with steps, checked after all have ended.
//!
//! Each order has exactly the effects of its plan. A step has one outcome, whatever happens, and each other run of its function needs
//! an [`Excuse`]. A leave or a move is none.

use std::collections::BTreeMap;

use super::actors::RECOVERY;
use super::{Broken, Interference, Rule};
use crate::ledger::Ledger;
use crate::orders::{FunctionRun, Orders, Step};
use crate::plan::Fault;

/// The time that a silo gives its steps when it leaves, in milliseconds.
const DRAIN: u64 = 10_000;

/// Why the outcome of a run is not that of its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Excuse {
    /// It has failed, and the next run counts that.
    Failed,
    /// Its silo was killed before the next run began.
    Killed,
    /// Its silo was stopped or cut off, and has lost its place in the cluster.
    Evicted,
    /// Its silo had to leave while a server was away.
    LeftWithoutStore,
}

/// Returns the broken rules, and lines for the report.
pub(crate) fn check(ledger: &Ledger, interference: &Interference) -> (Vec<Broken>, Vec<String>) {
    let (orders, mut broken, mut excuses) = (&ledger.orders, super::messages_left(ledger), BTreeMap::new());
    let mut broke = |rule, what: &str, detail| broken.push(Broken { rule, call: what.to_owned(), detail });
    for end in ledger.ends.iter().filter(|end| ledger.names.text(end.outcome) != "ok") {
        let detail = format!("{} at {}", ledger.names.text(end.outcome), end.at);
        broke(Rule::KeyedCallFailed, &ledger.shown(end.call), detail);
    }
    for (order, effects) in &orders.effects {
        let [mut expected, mut found] = [effects.expected.clone(), effects.found.clone()];
        expected.sort();
        found.sort();
        if expected != found {
            broke(Rule::WrongEffects, order, format!("{found:?}, not {expected:?}"));
        }
    }
    for (what, Step { runs, got }) in &orders.steps {
        if got.len() > 1 {
            broke(Rule::OutcomeChanged, what, format!("the job has got {got:?}"));
        }
        for run in runs.iter().filter(|run| !got.contains(&run.name)) {
            match excuse(run, runs, orders, interference) {
                Some(excuse) => *excuses.entry(excuse).or_insert(0) += 1,
                None => {
                    let FunctionRun { life, began, ended, .. } = run;
                    broke(Rule::RunNotKept, what, format!("on {life}, from {began} to {ended:?}"));
                }
            }
        }
    }
    let mut limited = orders.limited.clone();
    limited.sort_unstable();
    for (place, (at, rate, per)) in limited.iter().enumerate() {
        if let Some((last, ..)) = limited.get(place + rate).filter(|(last, ..)| last - at < *per) {
            broke(Rule::RateExceeded, "the limit", format!("{} from {at} to {last}", rate + 1));
        }
    }
    if orders.effects.is_empty() || orders.steps.is_empty() {
        broke(Rule::ShowsNothing, "the run", "no order was made".to_owned());
    }
    let runs = || orders.steps.values().flat_map(|step| &step.runs);
    let is_at_leave = |run: &&FunctionRun| {
        let left = interference.leaving.get(&run.life);
        left.zip(run.ended).is_some_and(|(left, ended)| (run.began..ended).contains(left))
    };
    let effects: usize = orders.effects.values().map(|effects| effects.found.len()).sum();
    let summary = vec![
        format!(
            "{} orders with {effects} effects, in {} runs of jobs",
            orders.effects.len(),
            orders.job_runs
        ),
        format!(
            "{} steps in {} runs of functions; repeated: {excuses:?}",
            orders.steps.len(),
            runs().count()
        ),
        format!(
            "{} functions were running when their silo began to leave",
            runs().filter(is_at_leave).count()
        ),
        format!(
            "{} purchases were cancelled, and {} attempts had a limit",
            orders
                .effects
                .values()
                .filter(|effects| effects.found.iter().any(|one| one == "outcome cancelled"))
                .count(),
            limited.len()
        ),
        format!(
            "{} orders were tasks",
            orders
                .effects
                .values()
                .filter(|effects| effects.found.iter().any(|one| one == "task done"))
                .count()
        ),
        format!("{} queues left", ledger.queues.len()),
    ];
    (broken, summary)
}

fn excuse(
    run: &FunctionRun,
    all: &[FunctionRun],
    orders: &Orders,
    interference: &Interference,
) -> Option<Excuse> {
    let next = all.iter().filter(|other| other.began > run.began).min_by_key(|other| other.began);
    if run.has_failed && next.is_some_and(|next| next.attempt > run.attempt) {
        return Some(Excuse::Failed);
    }
    let replaced = next.map_or(run.began, |next| next.began);
    let own = || interference.faults.iter().filter(|fault| fault.lives.contains(&run.life));
    let killed = own().find(|one| matches!(one.fault, Fault::Kill { .. })).map(|kill| kill.from);
    if killed.is_some_and(|killed| killed <= replaced) {
        return Some(Excuse::Killed);
    }
    let left = interference.leaving.get(&run.life).copied();
    let has_rejoined = orders.incarnations.get(&run.life).is_some_and(|last| *last > run.incarnation);
    let isolations = || own().filter(|one| !matches!(one.fault, Fault::Kill { .. } | Fault::Leave { .. }));
    // A silo whose life ends soon after its last isolation may not have learned of its eviction.
    let is_evicted =
        has_rejoined || isolations().any(|one| killed.or(left).is_some_and(|end| end < one.until + RECOVERY));
    if is_evicted && isolations().any(|one| one.from <= replaced && run.began <= one.until + RECOVERY) {
        return Some(Excuse::Evicted);
    }
    let left = left.filter(|left| *left <= replaced)?;
    let mut outages = interference.faults.iter().filter(|fault| fault.lives.is_empty());
    outages.any(|one| one.from <= left + DRAIN && left <= one.until).then_some(Excuse::LeftWithoutStore)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rules::Injected;

    const SOUND: &str = "orders expects o closed\norders effect o closed\n\
        orders began o pay y 1 b:1 7 60000\norders ended o pay y done 60100\norders got o pay y\n";
    const EARLIER: &str = "orders began o pay x 1 a:1 7 50000\norders ended o pay x done 50100\n";

    fn broken(more: &str, faults: &[(Fault, &str, u64)]) -> Vec<Rule> {
        let mut ledger = Ledger::default();
        ledger.read(format!("{SOUND}{more}").as_bytes()).expect("the lines are a valid ledger");
        let injected = |&(fault, life, from): &(Fault, &str, u64)| Injected {
            fault,
            lives: vec![life.to_owned()],
            from,
            until: from + 100,
        };
        let interference =
            Interference { faults: faults.iter().map(injected).collect(), ..Interference::default() };
        check(&ledger, &interference).0.iter().map(|broken| broken.rule).collect()
    }

    #[test]
    fn an_effect_that_is_doubled_or_missing_is_found() {
        assert_eq!(broken("", &[]), []);
        assert_eq!(broken("orders effect o closed", &[]), [Rule::WrongEffects]);
        assert_eq!(broken("orders expects o paid", &[]), [Rule::WrongEffects]);
    }

    #[test]
    fn a_rate_that_is_exceeded_is_found() {
        let begun = "orders limited 2 100 0\norders limited 2 100 50\norders limited 2 100";
        assert_eq!(broken(&format!("{begun} 100"), &[]), []);
        assert_eq!(broken(&format!("{begun} 99"), &[]), [Rule::RateExceeded]);
    }

    #[test]
    fn a_function_runs_again_only_if_its_own_silo_was_lost_before_its_outcome_was_stored() {
        let (silo, away) = (0, Duration::ZERO);
        let (kill, stop) = (Fault::Kill { silo, away }, Fault::Stop { silo, lasting: away });
        assert_eq!(broken(EARLIER, &[(kill, "a:1", 50_200)]), []);
        assert_eq!(broken(&format!("{EARLIER}orders incarnation a:1 8"), &[(stop, "a:1", 50_200)]), []);
        let leave = (Fault::Leave { silo, away }, "a:1", 50_050);
        for fault in [leave, (kill, "c:1", 50_200), (kill, "a:1", 60_200), (stop, "a:1", 50_200)] {
            assert_eq!(broken(EARLIER, &[fault]), [Rule::RunNotKept]);
        }
        let stored = format!("{EARLIER}orders got o pay x");
        assert_eq!(broken(&stored, &[(kill, "a:1", 50_200)]), [Rule::OutcomeChanged]);
    }
}
