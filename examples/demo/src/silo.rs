//! The Rust silo of the demo. It runs the same accounts and orders as the silos in C and Python.

use std::time::Duration;

use quark_actors::messages::{Addressee as _, Enqueue as _};
use quark_actors::steps::{call_step, sleep};
use quark_actors::{Beside, Refusal, Silo, Turn, WithActors as _, actor};
use serde::{Deserialize, Serialize};

use crate::Result;

/// The state of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Books {
    pub(crate) balance: i64,
    /// The numbers of transfers from and to the account.
    pub(crate) sent: usize,
    pub(crate) received: usize,
}

impl Default for Books {
    fn default() -> Self {
        Self { balance: 1000, sent: 0, received: 0 }
    }
}

#[derive(Refusal, Serialize, Deserialize)]
pub(crate) struct InsufficientFunds;

pub(crate) struct Account;

#[actor(state = Books)]
impl Account {
    async fn transfer(&self, books: &mut Turn<Books>, to: String, amount: i64) -> quark_actors::Result<()> {
        if amount > books.balance {
            return Err(InsufficientFunds.into());
        }
        books.balance -= amount;
        books.sent += 1;
        // Stored with the debit, or not at all.
        books.enqueue(Account::to(to).deposit(amount))
    }

    async fn deposit(&self, books: &mut Turn<Books>, amount: i64) {
        books.balance += amount;
        books.received += 1;
    }

    async fn books(&self, books: &mut Turn<Books>) -> Books {
        Books::clone(books)
    }
}

/// What an order pays into the account of its name.
pub(crate) const DEPOSIT: i64 = 5;

pub(crate) struct Order;

#[actor]
impl Order {
    #[job]
    async fn fulfil(&self, job: Beside<()>, is_covered: bool) -> quark_actors::Result<()> {
        let id = job.id().to_owned();
        let deposit = move |amount| Account::to(id.as_str()).deposit(amount);
        call_step(&job, "deposit", deposit(DEPOSIT)).undo(move |()| deposit(-DEPOSIT)).await?;
        sleep(&job, "checking", Duration::from_secs(1)).await?;
        if is_covered { Ok(()) } else { Err(InsufficientFunds.into()) }
    }
}

pub(crate) async fn run(id: &str, url: &str, cluster: &str, storage: &str) -> Result<()> {
    let builder = Silo::builder(id).cluster(cluster).membership(url.parse()?).storage(storage);
    let silo = builder.actor(|_id| Account).actor(|_id| Order).start().await?;
    // The parent process reads this line, and closes standard input to make the silo leave.
    let gossip = silo.view().silo(id).and_then(|info| info.labels.get("quark.gossip").cloned());
    println!("ready {}", gossip.unwrap_or_default());
    tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await??;
    silo.stop(Duration::from_secs(5)).await?;
    Ok(())
}
