//! The collections of an account, which repeat what its state says, and the followers of its log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::collections::{KeyRange, Log, Map, Start};
use quark_actors::{Caller, Result, Turn};
use tokio::time::{Instant, sleep};

use super::{ACCOUNTS, Account, Statement, TIMEOUT};

/// `debit …` and `credit …`, with the texts of the state.
const JOURNAL: Log<String> = Log::new("journal");
/// The sum of the credits from each payer.
const RECEIVED: Map<String, i64> = Map::new("received");
/// One in this many accounts is followed.
const FOLLOWED: usize = 5;

fn payer(call: &str) -> &str {
    call.rsplit(':').nth(1).unwrap_or_default()
}

pub(super) async fn debit(own: &mut Turn<Statement>, debit: String) -> Result<()> {
    // Only so that calls with a key read, too.
    JOURNAL.last(own, 1).await?;
    JOURNAL.append(own, &format!("debit {debit}"))?;
    own.debits.push(debit);
    Ok(())
}

pub(super) async fn credit(own: &mut Turn<Statement>, call: &str, number: usize, amount: i64) -> Result<()> {
    let (credit, received) = (format!("{call} {number} {amount}"), RECEIVED.get(own, payer(call)).await?);
    RECEIVED.insert(own, payer(call), &(received.unwrap_or(0) + amount))?;
    JOURNAL.append(own, &format!("credit {credit}"))?;
    own.credits.push(credit);
    Ok(())
}

/// The log and the map of an account.
pub(super) type Collections = (Vec<String>, Vec<(String, i64)>);

pub(super) async fn read(own: &Turn<Statement>) -> Result<Collections> {
    Ok((JOURNAL.read(own, 0, 10_000).await?, RECEIVED.items(own, KeyRange::default()).await?))
}

/// Returns how the collections differ from the state.
pub(super) fn difference(statement: &Statement, (journal, received): &Collections) -> Option<String> {
    let entries = |kind| journal.iter().filter_map(move |entry| entry.strip_prefix(kind));
    let mut sums = BTreeMap::<String, i64>::new();
    for credit in &statement.credits {
        let words: Vec<_> = credit.split(' ').collect();
        *sums.entry(payer(words[0]).to_owned()).or_default() += words[2].parse::<i64>().unwrap_or_default();
    }
    if !entries("debit ").eq(&statement.debits) || !entries("credit ").eq(&statement.credits) {
        return Some(format!("the log has {journal:?}"));
    }
    (!sums.into_iter().eq(received.iter().cloned())).then(|| format!("the map has {received:?}"))
}

/// What the followers of some accounts have got. An error is their last entry.
pub(super) struct Followers(BTreeMap<String, Arc<Mutex<Vec<String>>>>);

impl Followers {
    pub(super) fn begin(caller: &Caller) -> Self {
        let follow = |id: String| {
            let mut entries = JOURNAL.follow(&Account::at(caller, &id), Start::At(0));
            let seen = Arc::new(Mutex::new(Vec::new()));
            let own = seen.clone();
            tokio::spawn(async move {
                loop {
                    let next = entries.next().await;
                    let mut own = own.lock().expect("no panic while locked");
                    match next {
                        Ok(Some((position, entry))) if position == own.len() as u64 => own.push(entry),
                        other => return own.push(format!("{other:?}")),
                    }
                }
            });
            (id, seen)
        };
        Self((0..ACCOUNTS).step_by(FOLLOWED).map(|index| follow(format!("a{index}"))).collect())
    }

    /// Waits for the follower of an account, if it has one. Returns the number of its entries, or these if they are not the log's.
    pub(super) async fn compare(&self, id: &str, journal: &[String]) -> Result<usize, Vec<String>> {
        let Some(seen) = self.0.get(id) else { return Ok(0) };
        let (seen, limit) =
            (|| seen.lock().expect("no panic while locked").clone(), Instant::now() + TIMEOUT / 2);
        while seen().len() < journal.len() && journal.starts_with(&seen()) && Instant::now() < limit {
            sleep(Duration::from_millis(100)).await;
        }
        if seen() == journal { Ok(journal.len()) } else { Err(seen()) }
    }
}
