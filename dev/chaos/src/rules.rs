//! Checks the delivery rules against the ledgers of a run. No I/O or clocks.
//!
//! Each call must end once, in time, and with a result that docs/reference/errors.md allows. The delivery status that it reports
//! must agree with the handlers' ledgers. Calls from one sender to one actor must start in the order in which
//! they were made. `rules/actors.rs` checks further rules.

pub(crate) mod actors;
pub(crate) mod bank;
pub(crate) mod orders;

use std::collections::{HashMap, HashSet};
use std::fmt;

use crate::ledger::{Begin, CallId, Delivered, End, Ledger, Name};
use crate::plan::Fault;

/// The time by which a call may exceed its timeout on a loaded machine, in milliseconds.
const SLACK: u64 = 3_000;

/// The faults injected during a run. Processes are named `id:life`.
#[derive(Default)]
pub(crate) struct Interference {
    /// Killed processes, which could not record the results of their calls.
    pub(crate) killed: HashSet<String>,
    /// The time at which each process that left was told to.
    pub(crate) leaving: HashMap<String, u64>,
    /// Processes stopped by a signal, with the start and end of each stop. Their clocks kept running.
    pub(crate) stopped: HashMap<String, Vec<(u64, u64)>>,
    /// The start and end of each fault other than a leave.
    pub(crate) unplanned: Vec<(u64, u64)>,
    pub(crate) faults: Vec<Injected>,
}

/// A fault that has happened.
pub(crate) struct Injected {
    pub(crate) fault: Fault,
    /// The affected silos; none for the fault of a server.
    pub(crate) lives: Vec<String>,
    pub(crate) from: u64,
    pub(crate) until: u64,
}

impl Interference {
    /// The total time for which a process was stopped between `from` and `until`.
    fn stopped_within(&self, process: &str, from: u64, until: u64) -> u64 {
        let stops = self.stopped.get(process).map_or(&[][..], Vec::as_slice);
        stops.iter().map(|(stop, go)| (*go).min(until).saturating_sub((*stop).max(from))).sum()
    }

    /// Returns true if a fault other than a leave was active at the timestamp `at`, or had ended at most `recovery`
    /// ms before.
    fn is_disturbed(&self, at: u64, recovery: u64) -> bool {
        self.unplanned.iter().any(|(from, until)| (*from..=until + recovery).contains(&at))
    }
}

/// A broken rule, and the call that broke it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Broken {
    pub(crate) rule: Rule,
    call: String,
    detail: String,
}

/// The rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    NobodyMadeIt,
    RanTwice,
    RanBesideItself,
    RanThoughNotDelivered,
    DidNotRunThoughDelivered,
    RanForAnotherActor,
    NeverEnded,
    EndedTwice,
    EndedLate,
    EndingNotAllowed,
    WrongReply,
    OutOfOrder,
    Lost,
    StoredTwice,
    StoredThoughFailed,
    StoredOutOfOrder,
    StoredForAnotherActor,
    RemindedNotOnce,
    TwoTurnsAtOnce,
    Failed,
    LongPause,
    WrongBalance,
    CollectionsDiffer,
    CreditedNotOnce,
    CreditedWithoutDebit,
    KeyedCallFailed,
    MessagesLeft,
    WrongEffects,
    OutcomeChanged,
    RunNotKept,
    RateExceeded,
    ShowsNothing,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NobodyMadeIt => "ran but was never made",
            Self::RanTwice => "ran more than once",
            Self::RanBesideItself => "ran beside itself",
            Self::RanThoughNotDelivered => "ran but was reported as not delivered",
            Self::DidNotRunThoughDelivered => "did not run but was reported as delivered",
            Self::RanForAnotherActor => "ran for another actor",
            Self::NeverEnded => "never ended",
            Self::EndedTwice => "ended more than once",
            Self::EndedLate => "ended late",
            Self::EndingNotAllowed => "ended with a result that the contract does not allow",
            Self::WrongReply => "got the reply to another request",
            Self::OutOfOrder => "started after a later one",
            Self::Lost => "was answered but is not stored",
            Self::StoredTwice => "is stored twice",
            Self::StoredThoughFailed => "is stored but was reported as failed",
            Self::StoredOutOfOrder => "is stored after a later one",
            Self::StoredForAnotherActor => "is stored in the state of another actor",
            Self::RemindedNotOnce => "has a reminder that did not take effect as often as the call is stored",
            Self::TwoTurnsAtOnce => "began a turn during another one of its actor",
            Self::Failed => "failed although silos only left and joined",
            Self::LongPause => "waited too long",
            Self::WrongBalance => "has a wrong balance",
            Self::CollectionsDiffer => "has a log, a map or a follower that differs from its state",
            Self::CreditedNotOnce => "is debited but not credited once",
            Self::CreditedWithoutDebit => "is credited without such a debit",
            Self::KeyedCallFailed => "failed although it had a key",
            Self::MessagesLeft => "has messages that wait or were set aside",
            Self::WrongEffects => "has other effects than its plan",
            Self::OutcomeChanged => "ran again after its outcome was stored",
            Self::RunNotKept => "has a run whose outcome was lost without an excuse",
            Self::RateExceeded => "has begun more attempts than its rate allows",
            Self::ShowsNothing => "shows nothing",
        })
    }
}

impl Broken {
    fn new(rule: Rule, ledger: &Ledger, call: CallId, detail: String) -> Self {
        Self { rule, call: ledger.shown(call), detail }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.call, self.rule, self.detail)
    }
}

/// Reports each queue that is left in the store.
fn messages_left(ledger: &Ledger) -> Vec<Broken> {
    let left = |queue| {
        let detail = format!("receiver, queue and length: {queue}");
        Broken { rule: Rule::MessagesLeft, call: "the store".to_owned(), detail }
    };
    ledger.queues.iter().map(left).collect()
}

/// All records of one call.
#[derive(Default)]
struct CallHistory<'a> {
    begin: Option<&'a Begin>,
    end: Option<&'a End>,
    endings: u32,
    runs: u32,
}

/// Returns the broken rules.
pub(crate) fn check(ledger: &Ledger, interference: &Interference) -> Vec<Broken> {
    let mut histories = HashMap::<CallId, CallHistory<'_>>::with_capacity(ledger.begins.len());
    for begin in &ledger.begins {
        histories.entry(begin.call).or_default().begin = Some(begin);
    }
    for end in &ledger.ends {
        let history = histories.entry(end.call).or_default();
        history.endings += 1;
        history.end = history.end.or(Some(end));
    }
    let mut checker = Checker { ledger, interference, broken: Vec::new() };
    for run in &ledger.runs {
        histories.entry(run.call).or_default().runs += 1;
        if run.actor != run.call.actor {
            let actor = ledger.names.text(run.actor);
            checker.report(Rule::RanForAnotherActor, run.call, actor.to_owned());
        }
    }
    let mut calls: Vec<_> = histories.keys().copied().collect();
    calls.sort_unstable();
    for call in calls {
        checker.check_call(call, &histories[&call]);
    }
    checker.check_order(&histories);
    checker.broken
}

struct Checker<'a> {
    ledger: &'a Ledger,
    interference: &'a Interference,
    broken: Vec<Broken>,
}

impl Checker<'_> {
    fn report(&mut self, rule: Rule, call: CallId, detail: String) {
        self.broken.push(Broken::new(rule, self.ledger, call, detail));
    }

    fn check_call(&mut self, call: CallId, history: &CallHistory<'_>) {
        let Some(begin) = history.begin else {
            return self.report(Rule::NobodyMadeIt, call, self.runs_of(call));
        };
        if history.runs > 1 {
            self.report(Rule::RanTwice, call, self.runs_of(call));
        }
        if history.endings > 1 {
            self.report(Rule::EndedTwice, call, format!("{} endings", history.endings));
        }
        let caller = self.ledger.names.text(call.caller);
        match history.end {
            Some(end) => self.check_ending(begin, end, history.runs),
            None if self.interference.killed.contains(caller) => {}
            None => self.report(Rule::NeverEnded, call, format!("made at {}", begin.at)),
        }
    }

    fn check_ending(&mut self, begin: &Begin, end: &End, runs: u32) {
        let call = begin.call;
        let outcome = self.ledger.names.text(end.outcome);
        let said = format!("{outcome}, delivered {:?}, at {}", end.delivered, end.at);
        if !is_allowed(outcome, end.delivered) {
            self.report(Rule::EndingNotAllowed, call, said.clone());
        }
        let took = end.at.saturating_sub(begin.at);
        let caller = self.ledger.names.text(call.caller);
        let stopped = self.interference.stopped_within(caller, begin.at, end.at);
        if took > begin.timeout + SLACK + stopped {
            let detail = format!(
                "after {took} ms, its timeout was {} ms, its caller was stopped {stopped} ms; {said}",
                begin.timeout
            );
            self.report(Rule::EndedLate, call, detail);
        }
        // The success of a one-way request only means that it was queued.
        let surely_ran = end.delivered == Delivered::Yes || (outcome == "ok" && !begin.one_way);
        if surely_ran && runs == 0 {
            self.report(Rule::DidNotRunThoughDelivered, call, said.clone());
        }
        if end.delivered == Delivered::No && runs > 0 {
            self.report(Rule::RanThoughNotDelivered, call, format!("{said}; {}", self.runs_of(call)));
        }
        if outcome == "ok" && !begin.one_way {
            let expected = format!("{}/{}", self.ledger.shown(call), begin.size);
            if *end.reply != *expected {
                self.report(Rule::WrongReply, call, format!("{:?}, expected {expected:?}", end.reply));
            }
        }
    }

    /// Checks that calls from one sender to one actor start in the order in which they were made. Only calls to
    /// the same life of a silo are compared, and only while ownership did not move: the silo must have been
    /// chosen according to the view that the caller had when it made the call. Calls that waited and were then sent
    /// elsewhere, or were forwarded, have a different view version.
    fn check_order(&mut self, histories: &HashMap<CallId, CallHistory<'_>>) {
        let mut latest = HashMap::<(Name, Name, Name, u64), u32>::new();
        for run in &self.ledger.runs {
            let CallId { caller, actor, number } = run.call;
            let Some(CallHistory { begin: Some(begin), end: Some(end), .. }) = histories.get(&run.call)
            else {
                continue;
            };
            if begin.view != run.view {
                continue;
            }
            let latest = latest.entry((run.on, caller, actor, begin.view)).or_insert(number);
            if *latest <= number {
                *latest = number;
                continue;
            }
            let later = CallId { number: *latest, ..run.call };
            // A one-way request only counts as sent once its result is recorded.
            let made_before =
                histories[&later].begin.is_some_and(|later| !begin.one_way || end.at < later.at);
            if made_before {
                let on = self.ledger.names.text(run.on);
                self.report(
                    Rule::OutOfOrder,
                    run.call,
                    format!("on {on} at {}, after {}", run.at, later.number),
                );
            }
        }
    }

    fn runs_of(&self, call: CallId) -> String {
        let runs = self.ledger.runs.iter().filter(|run| run.call == call);
        let shown = runs.map(|run| format!("on {} at {}", self.ledger.names.text(run.on), run.at));
        shown.collect::<Vec<_>>().join(", ")
    }
}

/// Returns `true` if docs/reference/errors.md allows this result, and the calls of these programs can cause it.
fn is_allowed(outcome: &str, delivered: Delivered) -> bool {
    use Delivered::{No, Unknown, Unsaid, Yes};
    matches!(
        (outcome, delivered),
        ("ok", Unsaid)
            | ("NOT_RUNNING" | "NO_SILO" | "UNREACHABLE" | "OVERLOADED" | "NOT_OWNER" | "ISOLATED", No)
            | ("CONNECTION_LOST", Unknown)
            | ("TIMEOUT" | "CANCELLED", No | Unknown)
            | ("HANDLER_FAILED", Yes)
            // Only actors cause the following results.
            | ("ACTIVATION_FAILED", No)
            | ("CONFLICT", Yes)
            | ("STORAGE_UNAVAILABLE", No | Unknown)
    )
}

#[cfg(test)]
mod tests;
