//! The demo's client: makes transfers with keys, and keeps books of its own to compare the accounts with.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use quark_actors::{Caller, Error, Refusal as _};
use tokio::task::JoinSet;

use crate::Result;
use crate::silo::{Account, Books, InsufficientFunds};

pub(crate) const ACCOUNTS: usize = 50;
/// The pause between two transfers from one account.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn name(account: usize) -> String {
    format!("account-{account}")
}

/// What the client was told.
#[derive(Default)]
pub(crate) struct Receipts {
    /// What each account must hold once all deposits have arrived.
    pub(crate) books: Vec<Books>,
    pub(crate) refused: usize,
    pub(crate) failed: Vec<Error>,
    /// For each account, when the latest transfer that has ended began.
    latest: Vec<Option<Instant>>,
}

/// Makes transfers from all accounts at once.
pub(crate) struct Teller {
    receipts: Rc<RefCell<Receipts>>,
    is_closing: Rc<Cell<bool>>,
    sessions: JoinSet<()>,
}

impl Teller {
    pub(crate) fn open(caller: &Caller) -> Self {
        let (books, latest) = (vec![Books::default(); ACCOUNTS], vec![None; ACCOUNTS]);
        let receipts = Rc::new(RefCell::new(Receipts { books, latest, ..Receipts::default() }));
        let mut this = Self { receipts, is_closing: Rc::default(), sessions: JoinSet::new() };
        for from in 0..ACCOUNTS {
            let (caller, receipts, is_closing) =
                (caller.clone(), this.receipts.clone(), this.is_closing.clone());
            this.sessions.spawn_local(async move {
                for number in (0..).take_while(|_| !is_closing.get()) {
                    transfer(&caller, from, number, &receipts).await;
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
        this
    }

    /// Returns how many of these accounts have ended a transfer that began after `since`.
    pub(crate) fn ended_since(&self, since: Instant, among: &[usize]) -> usize {
        let receipts = self.receipts.borrow();
        among.iter().filter(|account| receipts.latest[**account].is_some_and(|began| began >= since)).count()
    }

    /// Waits for the transfers that are under way.
    pub(crate) async fn close(self) -> Receipts {
        self.is_closing.set(true);
        self.sessions.join_all().await;
        self.receipts.take()
    }
}

/// Makes one call. It needs no retry loop: the key lets Quark repeat it.
async fn transfer(caller: &Caller, from: usize, number: usize, receipts: &RefCell<Receipts>) {
    let to = (from + 1 + (from * 7 + number * 13) % (ACCOUNTS - 1)) % ACCOUNTS;
    let (amount, began) = (1 + ((from * 31 + number * 97) % 400) as i64, Instant::now());
    let account = Account::at(caller, name(from)).idempotency_key(format!("transfer-{number}"));
    let ended = account.transfer(name(to), amount).await;
    let mut receipts = receipts.borrow_mut();
    receipts.latest[from] = Some(began);
    match ended {
        Ok(()) => {
            receipts.books[from].balance -= amount;
            receipts.books[from].sent += 1;
            receipts.books[to].balance += amount;
            receipts.books[to].received += 1;
        }
        Err(error) if InsufficientFunds::of(&error).is_some() => receipts.refused += 1,
        Err(error) => receipts.failed.push(error),
    }
}

/// Asks all accounts for their books.
pub(crate) async fn audit(caller: &Caller) -> Result<Vec<Books>> {
    let mut all = Vec::new();
    for account in 0..ACCOUNTS {
        all.push(Account::at(caller, name(account)).books().await?);
    }
    Ok(all)
}
