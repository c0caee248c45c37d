//! The Rust program of the bank, like `bank.py`: accounts that move money with keyed calls and messages.
//!
//! It is started as `quark-chaos bank STORAGE silo|client …`, with the remaining arguments described in `program.rs`. The id of a
//! call decides everything about its transfer. The reply is the number of the debit among those of its account, or `refused`.

pub(crate) mod books;
mod journal;

use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{Addressee as _, Enqueue as _};
use quark_actors::storage::open;
use quark_actors::{Refusal, Turn, WithActors as _, actor};
use quark_core::Caller;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use self::journal::{Collections, Followers};
use crate::Result;
use crate::load::{CallMode, Targets, actor_and_number, by_id};
use crate::node::Node;
use crate::program::Arguments;
use crate::queues;
use crate::record::Record;

const ACCOUNTS: u32 = 400;
pub(crate) const OPENING_BALANCE: i64 = 100;
pub(crate) const REFUSED: &str = "refused";
/// Longer than faults keep a silo from the store or from another one.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Refusal, Serialize, Deserialize)]
struct InsufficientFunds {
    balance: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Statement {
    balance: i64,
    /// `CALL PAYEE AMOUNT`
    debits: Vec<String>,
    /// `CALL NUMBER AMOUNT`
    credits: Vec<String>,
}

impl Default for Statement {
    fn default() -> Self {
        Self { balance: OPENING_BALANCE, debits: Vec::new(), credits: Vec::new() }
    }
}

struct Account;

#[actor(state = Statement)]
impl Account {
    async fn transfer(
        &self,
        own: &mut Turn<Statement>,
        call: String,
        payee: String,
        amount: i64,
    ) -> quark_core::Result<usize> {
        if amount > own.balance {
            return Err(InsufficientFunds { balance: own.balance }.into());
        }
        own.balance -= amount;
        journal::debit(own, format!("{call} {payee} {amount}")).await?;
        let number = own.debits.len();
        own.enqueue(Account::to(payee).deposit(call, number, amount))?;
        Ok(number)
    }

    async fn deposit(
        &self,
        own: &mut Turn<Statement>,
        call: String,
        number: usize,
        amount: i64,
    ) -> quark_core::Result<()> {
        own.balance += amount;
        journal::credit(own, &call, number, amount).await
    }

    async fn statement(&self, own: &mut Turn<Statement>) -> quark_core::Result<(Statement, Collections)> {
        Ok((own.clone(), journal::read(own).await?))
    }
}

/// Returns true if the caller makes this call again after its end, with the same key.
pub(crate) fn is_repeated(call: &str) -> bool {
    actor_and_number(call).1.is_multiple_of(4)
}

/// Makes the transfer with this id. Every second one has a given key; Quark makes the keys of the others.
pub(crate) async fn transfer(caller: &Caller, call: &str) -> quark_core::Result<String> {
    let (payer, number) = actor_and_number(call);
    // An account has two payees, so that many messages of one pair are under way at once.
    let payee = format!("a{}", (payer + 1 + (payer + number / 3) % 2) % ACCOUNTS);
    let amount = 1 + i64::from(37 * number + 11 * payer) % 40;
    let account = Account::at(caller, format!("a{payer}")).timeout(TIMEOUT);
    let account = if number.is_multiple_of(2) { account.idempotency_key(call) } else { account.retry() };
    match account.transfer(call.to_owned(), payee, amount).await {
        Err(error) if InsufficientFunds::of(&error).is_some() => Ok(REFUSED.to_owned()),
        answer => answer.map(|number| number.to_string()),
    }
}

pub(crate) async fn run(words: &[&str]) -> Result<()> {
    let (storage, words) = words.split_first().ok_or("usage: quark-chaos bank STORAGE silo|client …")?;
    let given = Arguments::new(words)?;
    let (storage, cluster) = (storage.parse()?, given.node_config.cluster);
    let node = if given.is_silo {
        let options = Options { store: Some(open(&storage, cluster)?), ..Options::default() };
        let builder = Node::silo_builder(given.id, &given.node_config)?;
        Node::Silo(builder.actor_with(options, |_| Account).start().await?)
    } else {
        Node::client(&given.node_config).await?
    };
    let (record, followers) =
        (given.record.clone(), (!given.is_silo).then(|| Followers::begin(node.caller())));
    let read = async |caller: &Caller| {
        queues::drain(&open(&storage, cluster)?, &record).await?;
        read_accounts(caller, &record, followers.as_ref().ok_or("only a client reads")?).await
    };
    given.serve(node, Targets::Sliding(ACCOUNTS), by_id(CallMode::Transfer, TIMEOUT), read).await
}

async fn read_accounts(caller: &Caller, record: &Record, followers: &Followers) -> Result<()> {
    let mut reads = JoinSet::new();
    for id in (0..ACCOUNTS).map(|index| format!("a{index}")) {
        let account = Account::at(caller, id.as_str()).timeout(TIMEOUT);
        reads.spawn(async move { (id, account.statement().await) });
    }
    while let Some(read) = reads.join_next().await {
        let (id, statement) = read?;
        let (statement, collections) = statement?;
        if let Some(difference) = journal::difference(&statement, &collections) {
            record.write(&format!("bank differs {id} {difference}"));
        }
        match followers.compare(&id, &collections.0).await {
            Ok(count) => record.write(&format!("bank followed {count}")),
            Err(seen) => record.write(&format!("bank differs {id} its follower has got {seen:?}")),
        }
        let Statement { balance, debits, credits } = statement;
        record.write(&format!("bank account {id} {balance}"));
        debits.iter().for_each(|debit| record.write(&format!("bank debit {debit}")));
        credits.iter().for_each(|credit| record.write(&format!("bank credit {credit}")));
    }
    Ok(())
}
