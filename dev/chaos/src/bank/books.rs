//! The accounts at the end of a run, from the lines of a ledger that begin with `bank`.
//!
//! ```text
//! bank account ACTOR BALANCE          its debits and credits follow, each in the order in which they took effect
//! bank debit CALL PAYEE AMOUNT
//! bank credit CALL NUMBER AMOUNT      NUMBER is that of the debit in the payer's account, from 1
//! bank differs ACTOR TEXT…            its log, its map or its follower does not have what its state has, or the state is damaged
//! bank followed COUNT                 a follower has got all entries of its log
//! bank ran METHOD CALL FROM TO END    a run of a method for this call; END is `done`, or `cut` by an error or a cancellation
//! ```

use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Books {
    pub(crate) accounts: Vec<Account>,
    /// Actors and texts.
    pub(crate) differences: Vec<(String, String)>,
    pub(crate) followed: usize,
    /// By `METHOD CALL`.
    pub(crate) runs: BTreeMap<String, Vec<MethodRun>>,
}

#[derive(Clone, Copy)]
pub(crate) struct MethodRun {
    pub(crate) began: u64,
    pub(crate) ended: u64,
    pub(crate) is_done: bool,
}

pub(crate) struct Account {
    pub(crate) id: String,
    pub(crate) balance: i64,
    pub(crate) debits: Vec<Debit>,
    pub(crate) credits: Vec<Credit>,
}

pub(crate) struct Debit {
    pub(crate) call: String,
    pub(crate) payee: String,
    pub(crate) amount: i64,
}

pub(crate) struct Credit {
    pub(crate) call: String,
    pub(crate) number: usize,
    pub(crate) amount: i64,
}

impl Books {
    /// Adds a line, without its first word. Returns `None` if it is not valid.
    pub(crate) fn add(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["account", id, balance] => {
                let (id, balance) = (id.to_owned(), balance.parse().ok()?);
                self.accounts.push(Account { id, balance, debits: Vec::new(), credits: Vec::new() });
            }
            ["debit", call, payee, amount] => {
                let debit = Debit { call: call.into(), payee: payee.into(), amount: amount.parse().ok()? };
                self.accounts.last_mut()?.debits.push(debit);
            }
            ["credit", call, number, amount] => {
                let (number, amount) = (number.parse().ok()?, amount.parse().ok()?);
                self.accounts.last_mut()?.credits.push(Credit { call: call.into(), number, amount });
            }
            ["differs", id, ref text @ ..] => self.differences.push((id.to_owned(), text.join(" "))),
            ["followed", count] => self.followed += count.parse::<usize>().ok()?,
            ["ran", method, call, began, ended, ending @ ("done" | "cut")] => {
                let run = MethodRun {
                    began: began.parse().ok()?,
                    ended: ended.parse().ok()?,
                    is_done: ending == "done",
                };
                self.runs.entry(format!("{method} {call}")).or_default().push(run);
            }
            _ => return None,
        }
        Some(())
    }
}
