//! The Rust program of the bank, like `bank.py`: accounts that move money with keyed calls and messages.
//!
//! It is started as `quark-chaos bank STORAGE PADDING silo|client …`, with the remaining arguments described in `program.rs`.
//! PADDING is the number of bytes that an account adds to its state. With any, the calls come in waves. The id of a call
//! decides everything about its transfer. The reply is the number of the debit among those of its account, or `refused`.

pub(crate) mod books;
mod journal;
mod runs;

use std::sync::Arc;
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{Enqueue as _, Letter};
use quark_actors::storage::open;
use quark_actors::{ActorRef, Beside, Refusal, Turn, WithActors as _, actor};
use quark_core::Caller;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use self::journal::{Collections, Followers};
use self::runs::Running;
use crate::Result;
use crate::load::{CallMode, Targets, actor_and_number, by_id};
use crate::node::Node;
use crate::program::Arguments;
use crate::queues;
use crate::record::Record;

const ACCOUNTS: u32 = 400;
/// The types that the accounts `a0`, `a1`, … have in turn. Each type commits by itself, so their statements meet on a connection.
const TYPES: [&str; 4] = ["Checking", "Savings", "Business", "Trust"];
pub(crate) const OPENING_BALANCE: i64 = 100;
pub(crate) const REFUSED: &str = "refused";
/// Longer than faults keep a silo from the store or from another one.
const TIMEOUT: Duration = Duration::from_secs(120);
/// One in this many deposits starts a job, which takes this long.
const CONFIRMED: usize = 4;
const CONFIRMATION: Duration = Duration::from_millis(500);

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
    /// Empty until the first debit or credit.
    padding: String,
}

impl Default for Statement {
    fn default() -> Self {
        Self { balance: OPENING_BALANCE, debits: Vec::new(), credits: Vec::new(), padding: String::new() }
    }
}

/// The behaviour that the [`TYPES`] share.
#[derive(Clone, Copy)]
struct Account {
    padding: usize,
    record: &'static Record,
}

impl Account {
    fn type_of(id: &str) -> &'static str {
        TYPES[id[1..].parse::<usize>().expect("a letter and a number") % TYPES.len()]
    }

    fn at(caller: &Caller, id: &str) -> ActorRef {
        ActorRef::new(caller, Self::type_of(id), id).timeout(TIMEOUT)
    }

    /// It repeats the id, so that bytes from another account's commit stand out.
    fn padding_of(self, id: &str) -> String {
        id.repeat(self.padding / id.len())
    }

    async fn transfer(
        &self,
        own: &mut Turn<Statement>,
        call: String,
        payee: String,
        amount: i64,
    ) -> quark_core::Result<usize> {
        let running = Running::begin(self.record, "transfer", &call);
        if amount > own.balance {
            running.done();
            return Err(InsufficientFunds { balance: own.balance }.into());
        }
        own.balance -= amount;
        self.pad(own);
        journal::debit(own, format!("{call} {payee} {amount}")).await?;
        let number = own.debits.len();
        own.enqueue(Letter::new((Self::type_of(&payee), payee), "deposit", (call, number, amount)))?;
        running.done();
        Ok(number)
    }

    async fn deposit(
        &self,
        own: &mut Turn<Statement>,
        call: String,
        number: usize,
        amount: i64,
    ) -> quark_core::Result<()> {
        let running = Running::begin(self.record, "deposit", &call);
        own.balance += amount;
        self.pad(own);
        journal::credit(own, &call, number, amount).await?;
        if number.is_multiple_of(CONFIRMED) {
            let id = own.id().to_owned();
            own.enqueue(Letter::new((Self::type_of(&id), id), "confirm", (call,)))?;
        }
        running.done();
        Ok(())
    }

    async fn confirm(&self, call: &str) {
        let running = Running::begin(self.record, "confirm", call);
        tokio::time::sleep(CONFIRMATION).await;
        running.done();
    }

    fn pad(self, own: &mut Turn<Statement>) {
        if own.padding.is_empty() {
            own.padding = self.padding_of(own.id());
        }
    }
}

/// Defines an actor type that behaves as an [`Account`].
macro_rules! account_type {
    ($name:ident) => {
        struct $name(Account);

        #[actor(state = Statement)]
        impl $name {
            async fn transfer(
                &self,
                own: &mut Turn<Statement>,
                call: String,
                payee: String,
                amount: i64,
            ) -> quark_core::Result<usize> {
                self.0.transfer(own, call, payee, amount).await
            }

            async fn deposit(
                &self,
                own: &mut Turn<Statement>,
                call: String,
                number: usize,
                amount: i64,
            ) -> quark_core::Result<()> {
                self.0.deposit(own, call, number, amount).await
            }

            #[job]
            async fn confirm(&self, _: Beside<Statement>, call: String) {
                self.0.confirm(&call).await;
            }

            async fn statement(
                &self,
                own: &mut Turn<Statement>,
            ) -> quark_core::Result<(Statement, Collections)> {
                Ok((own.clone(), journal::read(own).await?))
            }
        }
    };
}

account_type!(Checking);
account_type!(Savings);
account_type!(Business);
account_type!(Trust);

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
    let account = Account::at(caller, &format!("a{payer}"));
    let account = if number.is_multiple_of(2) { account.idempotency_key(call) } else { account.retry() };
    match account.call::<usize>("transfer", (call, payee, amount)).await {
        Err(error) if InsufficientFunds::of(&error).is_some() => Ok(REFUSED.to_owned()),
        answer => answer.map(|number| number.to_string()),
    }
}

pub(crate) async fn run(words: &[&str]) -> Result<()> {
    let [storage, padding, words @ ..] = words else {
        return Err("usage: quark-chaos bank STORAGE PADDING silo|client …".into());
    };
    let given = Arguments::new(words)?;
    let record: &'static Arc<Record> = Box::leak(Box::new(given.record.clone()));
    let account = Account { padding: padding.parse()?, record };
    let (storage, cluster) = (storage.parse()?, given.node_config.cluster);
    let node = if given.is_silo {
        let options = Options { store: Some(open(&storage, cluster)?), ..Options::default() };
        let builder = Node::silo_builder(given.id, &given.node_config)?
            .actor_with(options.clone(), move |_| Checking(account))
            .actor_with(options.clone(), move |_| Savings(account))
            .actor_with(options.clone(), move |_| Business(account))
            .actor_with(options, move |_| Trust(account));
        Node::Silo(builder.start().await?)
    } else {
        Node::client(&given.node_config).await?
    };
    let followers = (!given.is_silo).then(|| Followers::begin(node.caller()));
    let read = async |caller: &Caller| {
        queues::drain(&open(&storage, cluster)?, record).await?;
        read_accounts(caller, account, record, followers.as_ref().ok_or("only a client reads")?).await
    };
    let targets = if account.padding > 0 { Targets::Waves(ACCOUNTS) } else { Targets::Sliding(ACCOUNTS) };
    given.serve(node, targets, by_id(CallMode::Transfer, TIMEOUT), read).await
}

async fn read_accounts(
    caller: &Caller,
    account: Account,
    record: &Record,
    followers: &Followers,
) -> Result<()> {
    let mut reads = JoinSet::new();
    for id in (0..ACCOUNTS).map(|index| format!("a{index}")) {
        let actor = Account::at(caller, &id);
        reads.spawn(async move { (id, actor.call::<(Statement, Collections)>("statement", ()).await) });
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
        let Statement { balance, debits, credits, padding } = statement;
        if debits.len() + credits.len() > 0 && padding != account.padding_of(&id) {
            record.write(&format!("bank differs {id} its padding of {} bytes is damaged", padding.len()));
        }
        record.write(&format!("bank account {id} {balance}"));
        debits.iter().for_each(|debit| record.write(&format!("bank debit {debit}")));
        credits.iter().for_each(|credit| record.write(&format!("bank credit {credit}")));
    }
    Ok(())
}
