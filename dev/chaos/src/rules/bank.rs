//! The rules of the bank, checked after its queues have drained.
//!
//! Every keyed call must be answered. There are two excuses: its caller was killed, or had been told to leave before the call ended.
//! Such a transfer may have taken effect or not, but only as a whole, and only once.
//!
//! A method runs again only if it has failed or was cancelled, or around a fault other than a leave. Only then may it run beside itself.

use std::collections::{HashMap, HashSet};

use super::actors::RECOVERY;
use super::{Broken, Interference, Rule};
use crate::bank::books::{Books, Debit};
use crate::bank::{OPENING_BALANCE, REFUSED};
use crate::ledger::{Delivered, End, Ledger};

/// The broken rules, and the transfers by their ending.
#[derive(Default)]
pub(crate) struct Audit {
    pub(crate) broken: Vec<Broken>,
    answered: usize,
    refused: usize,
    killed: usize,
    leaving: usize,
    failed: usize,
    runs: usize,
    /// The runs that follow a complete or unfinished one, around a fault.
    excused_runs: usize,
    /// The longest time to an answer, in milliseconds.
    longest: u64,
}

/// The debits by their call, each with its number in its account.
type Debits<'a> = HashMap<&'a str, (usize, &'a Debit)>;

pub(crate) fn check(ledger: &Ledger, interference: &Interference) -> Audit {
    let mut audit = Audit::default();
    audit.check_balances(&ledger.books);
    let debits = audit.check_debits(ledger);
    audit.check_credits(&ledger.books, &debits);
    audit.check_calls(ledger, interference, &debits);
    audit.check_runs(&ledger.books, interference);
    for (actor, difference) in &ledger.books.differences {
        audit.broke(Rule::CollectionsDiffer, actor, difference.clone());
    }
    audit.broken.extend(super::messages_left(ledger));
    audit
}

impl Audit {
    pub(crate) fn summary(&self, ledger: &Ledger) -> Vec<String> {
        let books = &ledger.books;
        let Self { answered, refused, killed, leaving, failed, longest, .. } = self;
        let debits: usize = books.accounts.iter().map(|account| account.debits.len()).sum();
        let credits: usize = books.accounts.iter().map(|account| account.credits.len()).sum();
        let (opening, closing) = sums(books);
        vec![
            format!(
                "transfers: {answered} made, {refused} refused, {failed} failed; the longest took {longest} ms"
            ),
            format!("excused: {killed} of killed callers, {leaving} of leaving callers"),
            format!("{debits} debits, {credits} credits, {} queues left", ledger.queues.len()),
            format!("the sum of {} accounts: {opening} before, {closing} after", books.accounts.len()),
            format!("{} runs of methods, {} of them repeated around a fault", self.runs, self.excused_runs),
            format!("followers have got {} entries of logs", books.followed),
        ]
    }

    fn broke(&mut self, rule: Rule, what: &str, detail: String) {
        self.broken.push(Broken { rule, call: what.to_owned(), detail });
    }

    fn check_balances(&mut self, books: &Books) {
        let (opening, closing) = sums(books);
        if opening != closing {
            self.broke(Rule::WrongBalance, "the bank", format!("{closing}, not {opening}"));
        }
        for account in &books.accounts {
            let paid: i64 = account.debits.iter().map(|debit| debit.amount).sum();
            let received: i64 = account.credits.iter().map(|credit| credit.amount).sum();
            if account.balance != OPENING_BALANCE - paid + received || account.balance < 0 {
                let detail = format!("{} after paying {paid} and receiving {received}", account.balance);
                self.broke(Rule::WrongBalance, &account.id, detail);
            }
        }
    }

    fn check_debits<'a>(&mut self, ledger: &'a Ledger) -> Debits<'a> {
        let made: HashSet<String> = ledger.begins.iter().map(|begin| ledger.shown(begin.call)).collect();
        let mut debits = Debits::new();
        for account in &ledger.books.accounts {
            for (number, debit) in (1..).zip(&account.debits) {
                let detail = || format!("debit {number} of {}", account.id);
                if !made.contains(&debit.call) {
                    self.broke(Rule::NobodyMadeIt, &debit.call, detail());
                }
                if debits.insert(&debit.call, (number, debit)).is_some() {
                    self.broke(Rule::StoredTwice, &debit.call, detail());
                }
            }
        }
        debits
    }

    fn check_credits(&mut self, books: &Books, debits: &Debits<'_>) {
        let mut counts = HashMap::<&str, usize>::new();
        for account in &books.accounts {
            let mut last_of_payer = HashMap::new();
            for credit in &account.credits {
                *counts.entry(&credit.call).or_default() += 1;
                let fits = debits.get(&*credit.call).is_some_and(|(number, debit)| {
                    (*number, debit.amount, &debit.payee) == (credit.number, credit.amount, &account.id)
                });
                if !fits {
                    self.broke(Rule::CreditedWithoutDebit, &credit.call, format!("to {}", account.id));
                }
                let before = last_of_payer.insert(credit.call.rsplit(':').nth(1), credit.number);
                if let Some(before) = before.filter(|before| *before > credit.number) {
                    let detail = format!("{} got debit {} after {before}", account.id, credit.number);
                    self.broke(Rule::StoredOutOfOrder, &credit.call, detail);
                }
            }
        }
        for (call, (_, debit)) in debits {
            let count = counts.get(call).copied().unwrap_or_default();
            if count != 1 {
                self.broke(Rule::CreditedNotOnce, call, format!("{count} times, for {}", debit.payee));
            }
        }
    }

    fn check_calls(&mut self, ledger: &Ledger, interference: &Interference, debits: &Debits<'_>) {
        // A call that its caller repeats has two ends.
        let mut ends = HashMap::<_, Vec<&End>>::new();
        ledger.ends.iter().for_each(|end| ends.entry(end.call).or_default().push(end));
        for begin in &ledger.begins {
            let (call, caller) = (ledger.shown(begin.call), ledger.names.text(begin.call.caller));
            let ends = ends.remove(&begin.call).unwrap_or_default();
            let (answers, errors): (Vec<&End>, Vec<&End>) =
                ends.iter().partition(|end| ledger.names.text(end.outcome) == "ok");
            let debited = debits.get(&*call).map(|(number, _)| *number);
            answers.iter().for_each(|answer| self.check_answer(&call, &answer.reply, debited));
            let is_killed = interference.killed.contains(caller);
            let is_undelivered = ends.iter().all(|end| end.delivered == Delivered::No);
            if debited.is_some() && is_undelivered && !is_killed {
                self.broke(Rule::StoredThoughFailed, &call, "not delivered".to_owned());
            }
            let left = interference.leaving.get(caller);
            if let Some(error) = errors.iter().find(|error| left.is_none_or(|left| error.at < *left)) {
                self.failed += 1;
                let (kind, took) = (ledger.names.text(error.outcome), error.at - begin.at);
                self.broke(Rule::KeyedCallFailed, &call, format!("{kind} at {}, after {took} ms", error.at));
            } else if let Some(answer) = answers.first() {
                self.longest = self.longest.max(answer.at - begin.at);
                *if &*answer.reply == REFUSED { &mut self.refused } else { &mut self.answered } += 1;
            } else if !errors.is_empty() {
                self.leaving += 1;
            } else if is_killed {
                self.killed += 1;
            } else {
                self.broke(Rule::NeverEnded, &call, format!("it began at {}", begin.at));
            }
        }
        if self.answered == 0 {
            self.broke(Rule::ShowsNothing, "the run", "no transfer was made".to_owned());
        }
    }

    fn check_runs(&mut self, books: &Books, interference: &Interference) {
        for (what, runs) in &books.runs {
            let mut runs = runs.clone();
            runs.sort_by_key(|run| (run.began, run.ended));
            self.runs += runs.len();
            for (first, second) in runs.iter().zip(&runs[1..]) {
                let rule = match first.is_done {
                    _ if second.began < first.ended => Rule::RanBesideItself,
                    true => Rule::RanTwice,
                    false => continue,
                };
                if interference.is_disturbed(second.began, second.began - first.began + RECOVERY) {
                    self.excused_runs += 1;
                } else {
                    self.broke(
                        rule,
                        what,
                        format!("from {} to {}, and from {}", first.began, first.ended, second.began),
                    );
                }
            }
        }
    }

    fn check_answer(&mut self, call: &str, reply: &str, debited: Option<usize>) {
        let rule = match (reply, debited) {
            (REFUSED, None) => return,
            (REFUSED, Some(_)) => Rule::StoredThoughFailed,
            (_, None) => Rule::Lost,
            (_, Some(number)) if reply == number.to_string() => return,
            (_, Some(_)) => Rule::WrongReply,
        };
        self.broke(rule, call, format!("the reply is {reply}, the debit {debited:?}"));
    }
}

/// The money in the bank at the beginning and at the end.
fn sums(books: &Books) -> (i64, i64) {
    let balances = books.accounts.iter().map(|account| account.balance);
    (balances.clone().map(|_| OPENING_BALANCE).sum(), balances.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two transfers from `a0` to `a1`, the second repeated by its caller, and a refused one.
    const SOUND: &str = "\
        begin c:1:a0:1 call 9 0 10 1\nend c:1:a0:1 ok - 20 1 1\n\
        begin c:1:a0:2 call 9 0 10 1\nend c:1:a0:2 ok - 20 1 2\nend c:1:a0:2 ok - 30 1 2\n\
        begin c:1:a0:3 call 9 0 10 1\nend c:1:a0:3 ok - 20 1 refused\n\
        bank account a0 88\nbank debit c:1:a0:1 a1 5\nbank debit c:1:a0:2 a1 7\n\
        bank account a1 112\nbank credit c:1:a0:1 1 5\nbank credit c:1:a0:2 2 7\n";
    const FIRST_CREDIT: &str = "bank credit c:1:a0:1 1 5\n";

    fn audit(lines: &str, interference: &Interference) -> (Vec<Rule>, Audit) {
        let mut ledger = Ledger::default();
        ledger.read(lines.as_bytes()).expect("the lines are a valid ledger");
        let audit = check(&ledger, interference);
        let mut rules: Vec<_> = audit.broken.iter().map(|broken| broken.rule).collect();
        rules.sort();
        rules.dedup();
        (rules, audit)
    }

    fn broken(lines: &str) -> Vec<Rule> {
        audit(lines, &Interference::default()).0
    }

    #[test]
    fn sound_books_break_no_rule_but_empty_ones_do() {
        assert_eq!(broken(SOUND), []);
        assert_eq!(broken(""), [Rule::ShowsNothing]);
    }

    #[test]
    fn a_deposit_that_is_lost_doubled_or_overtaken_is_found() {
        let without = SOUND.replace(FIRST_CREDIT, "");
        assert_eq!(broken(&without.replace("112", "107")), [Rule::WrongBalance, Rule::CreditedNotOnce]);
        let doubled = SOUND.replace(FIRST_CREDIT, &FIRST_CREDIT.repeat(2)).replace("112", "117");
        assert_eq!(broken(&doubled), [Rule::WrongBalance, Rule::CreditedNotOnce]);
        assert_eq!(broken(&(without + FIRST_CREDIT)), [Rule::StoredOutOfOrder]);
        assert_eq!(broken(&SOUND.replace("a0:1 a1", "a0:1 a2")), [Rule::CreditedWithoutDebit]);
    }

    #[test]
    fn answers_that_differ_from_the_debits_are_found() {
        assert_eq!(broken(&SOUND.replace("refused", "3")), [Rule::Lost]);
        assert_eq!(broken(&SOUND.replace("30 1 2", "30 1 refused")), [Rule::StoredThoughFailed]);
        assert_eq!(broken(&SOUND.replace("30 1 2", "30 1 3")), [Rule::WrongReply]);
        let twice = SOUND.replace("bank account a1", "bank debit c:1:a0:2 a1 7\nbank account a1");
        assert!(broken(&twice).contains(&Rule::StoredTwice));
    }

    #[test]
    fn messages_that_are_left_in_the_store_are_found() {
        assert_eq!(broken(&format!("{SOUND}queue a1 aside 1")), [Rule::MessagesLeft]);
    }

    #[test]
    fn a_method_runs_again_only_after_it_was_cut_or_around_a_fault() {
        let two = |first| {
            format!(
                "{SOUND}bank ran confirm c:1:a0:1 30000 {first}\nbank ran confirm c:1:a0:1 31000 31500 done"
            )
        };
        assert_eq!(broken(&two("30500 cut")), []);
        assert_eq!(broken(&two("30500 done")), [Rule::RanTwice]);
        assert_eq!(broken(&two("31200 cut")), [Rule::RanBesideItself]);
        let fault = |from, until| Interference { unplanned: vec![(from, until)], ..Interference::default() };
        assert_eq!(audit(&two("30500 done"), &fault(30_600, 30_700)).0, []);
        assert_eq!(audit(&two("30500 done"), &fault(0, 100)).0, [Rule::RanTwice]);
        assert_eq!(audit(&two("30500 done"), &fault(31_100, 32_000)).0, [Rule::RanTwice]);
    }

    #[test]
    fn only_killed_and_leaving_callers_are_excused() {
        let open = format!("{SOUND}begin s:1:a0:1 call 9 0 10 1\n");
        let failed = format!("{open}end s:1:a0:1 TIMEOUT unknown 50 1 -");
        let killed = Interference { killed: ["s:1".to_owned()].into(), ..Interference::default() };
        let left = |at| Interference { leaving: [("s:1".to_owned(), at)].into(), ..Interference::default() };
        assert_eq!(broken(&open), [Rule::NeverEnded]);
        assert_eq!(audit(&failed, &killed).0, [Rule::KeyedCallFailed]);
        assert_eq!(audit(&failed, &left(51)).0, [Rule::KeyedCallFailed]);
        let (of_killed, of_leaving) = (audit(&open, &killed), audit(&failed, &left(50)));
        assert_eq!((of_killed.0, of_killed.1.killed), (vec![], 1));
        assert_eq!((of_leaving.0, of_leaving.1.leaving), (vec![], 1));
    }
}
