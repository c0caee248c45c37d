//! [`check_store`], with which users test a store of their own.

/// Returns an error with the broken rule unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($rule:tt)+) => {
        if !$condition {
            return Err(format!($($rule)+));
        }
    };
}

mod reminders;

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures_util::future::join_all;
use quark_core::Text;

use super::{ActorKey, PARTITIONS, Record, Store, Tag};

/// The number of records in the listing test.
const MANY: usize = 500;

/// The error is the broken rule.
type Checked<T = ()> = Result<T, String>;

/// Checks a store against the contract of [`Store`]. Use it to test a custom store.
///
/// The store may contain other records. Those of the test have types that begin with `check-`. They are deleted again,
/// unless the check fails.
///
/// ```
/// use quark_actors::storage::{MemoryStore, check_store};
///
/// # async fn example() {
/// check_store(&MemoryStore::new()).await.unwrap();
/// # }
/// # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(example());
/// ```
///
/// # Errors
/// The first rule that the store breaks.
pub async fn check_store(store: &dyn Store) -> Result<(), String> {
    let check = Check::new(store);
    check.the_id_stays_the_same().await?;
    check.records_come_back_unchanged().await?;
    check.writes_with_stale_tags_are_refused().await?;
    check.late_writes_are_refused().await?;
    check.deleted_records_can_be_created_again().await?;
    check.one_of_simultaneous_writes_is_accepted().await?;
    check.writes_without_an_answer_are_whole_or_absent().await?;
    check.names_are_kept_apart().await?;
    check.states_are_whole_or_refused().await?;
    check.lists_have_each_record_once().await?;
    if let Some(reminders) = store.reminders() {
        check.reminders(reminders).await?;
    }
    Ok(())
}

struct Check<'a> {
    store: &'a dyn Store,
    /// The prefix of all type names in this run.
    run: String,
}

impl<'a> Check<'a> {
    fn new(store: &'a dyn Store) -> Self {
        Self { store, run: format!("check-{:016x}", fastrand::u64(..)) }
    }

    fn key(&self, actor_type: &str, actor_id: &str) -> ActorKey {
        ActorKey::new(format!("{}{actor_type}", self.run), actor_id)
    }

    async fn holds(&self, actor: &ActorKey, expected: Option<&Record>, when: &str) -> Checked {
        let found = done("load", self.store.load(actor.clone()).await)?;
        ensure!(found.as_ref() == expected, "{when}, load returned {found:?} instead of {expected:?}");
        Ok(())
    }

    async fn save(&self, actor: &ActorKey, over: Option<Tag>, record: &Record) -> Checked<bool> {
        done("save", self.store.save(actor.clone(), over, record.clone()).await)
    }

    /// Writes a record, which the store must accept.
    async fn write(&self, actor: &ActorKey, over: Option<Tag>, data: &str) -> Checked<Record> {
        let record = record(data);
        ensure!(self.save(actor, over, &record).await?, "a write over the right tag ({over:?}) was refused");
        Ok(record)
    }

    /// Tries to write and to delete with a wrong tag, which the store must refuse.
    async fn refuses(&self, actor: &ActorKey, over: Option<Tag>, why: &str) -> Checked {
        ensure!(!self.save(actor, over, &record("late")).await?, "a write was accepted, but {why}");
        if let Some(over) = over {
            let is_deleted = done("delete", self.store.delete(actor.clone(), over).await)?;
            ensure!(!is_deleted, "a deletion was accepted, but {why}");
        }
        Ok(())
    }

    async fn delete(&self, actor: &ActorKey, record: &Record) -> Checked {
        let is_deleted = done("delete", self.store.delete(actor.clone(), record.tag).await)?;
        ensure!(is_deleted, "a deletion with the right tag was refused");
        self.holds(actor, None, "after a deletion").await
    }

    async fn the_id_stays_the_same(&self) -> Checked {
        let (first, second) = (done("id", self.store.id().await)?, done("id", self.store.id().await)?);
        ensure!(!first.is_empty() && first == second, "the id of the store was {first:?}, then {second:?}");
        Ok(())
    }

    async fn records_come_back_unchanged(&self) -> Checked {
        let (actor, all_bytes) = (self.key("", "unchanged"), (0..=255).collect::<Vec<u8>>());
        self.holds(&actor, None, "before the first write").await?;
        let first = Record::new("my encoding%20", u32::MAX, "silo: 1 {x}", all_bytes);
        let second =
            Record { tag: Tag(u64::MAX), encoding: "".into(), schema: 0, data: "".into(), ..first.clone() };
        for (over, record) in [(None, &first), (Some(first.tag), &second)] {
            ensure!(self.save(&actor, over, record).await?, "a write over the right tag was refused");
            self.holds(&actor, Some(record), "after a write").await?;
        }
        self.delete(&actor, &second).await
    }

    async fn writes_with_stale_tags_are_refused(&self) -> Checked {
        let actor = self.key("", "stale");
        self.refuses(&actor, Some(Tag::random()), "there is no record").await?;
        let first = self.write(&actor, None, "first").await?;
        let second = self.write(&actor, Some(first.tag), "second").await?;
        for over in [None, Some(first.tag), Some(Tag(second.tag.0 ^ 1))] {
            self.refuses(&actor, over, "the stored tag was another one").await?;
        }
        self.holds(&actor, Some(&second), "after refused writes").await?;
        self.delete(&actor, &second).await
    }

    /// Fencing relies on this rule: a silo that takes over an actor after a crash writes the same data back under a new
    /// tag, so that the former owner's writes are refused.
    async fn late_writes_are_refused(&self) -> Checked {
        let actor = self.key("", "late");
        let first = self.write(&actor, None, "same").await?;
        let second = self.write(&actor, Some(first.tag), "same").await?;
        self.refuses(&actor, Some(first.tag), "the same data had a new tag").await?;
        self.holds(&actor, Some(&second), "after a late write").await?;
        self.delete(&actor, &second).await
    }

    async fn deleted_records_can_be_created_again(&self) -> Checked {
        let actor = self.key("", "again");
        let first = self.write(&actor, None, "first").await?;
        self.delete(&actor, &first).await?;
        self.refuses(&actor, Some(first.tag), "the record was deleted").await?;
        let again = self.write(&actor, None, "again").await?;
        self.refuses(&actor, Some(first.tag), "the record was deleted and created again").await?;
        self.holds(&actor, Some(&again), "after it was created again").await?;
        self.delete(&actor, &again).await
    }

    async fn one_of_simultaneous_writes_is_accepted(&self) -> Checked {
        let actor = self.key("", "simultaneous");
        let mut stored = None;
        for _ in 0..10 {
            let (over, records) =
                (stored.as_ref().map(|stored: &Record| stored.tag), [0; 8].map(|_| record("")));
            let saves = join_all(records.iter().map(|record| self.save(&actor, over, record))).await;
            let accepted = saves.into_iter().collect::<Checked<Vec<_>>>()?;
            let count = accepted.iter().filter(|accepted| **accepted).count();
            ensure!(count == 1, "{count} of 8 simultaneous writes over one tag were accepted");
            stored =
                records.into_iter().zip(accepted).find(|(_, accepted)| *accepted).map(|(record, _)| record);
            self.holds(&actor, stored.as_ref(), "after simultaneous writes").await?;
        }
        match stored {
            Some(stored) => self.delete(&actor, &stored).await,
            None => Ok(()),
        }
    }

    /// Dropping the future simulates a lost reply.
    async fn writes_without_an_answer_are_whole_or_absent(&self) -> Checked {
        let actor = self.key("", "unanswered");
        let mut stored = self.write(&actor, None, "first").await?;
        for i in 0..20 {
            let unanswered = record(&i.to_string().repeat(1_000));
            {
                let mut write = pin!(self.store.save(actor.clone(), Some(stored.tag), unanswered.clone()));
                if let Poll::Ready(result) = write.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    ensure!(done("save", result)?, "a write over the right tag was refused");
                }
            }
            let next = record("next");
            if !self.save(&actor, Some(stored.tag), &next).await? {
                self.holds(&actor, Some(&unanswered), "after a write without an answer").await?;
                ensure!(
                    self.save(&actor, Some(unanswered.tag), &next).await?,
                    "after a write without an answer, the next one was refused"
                );
            }
            self.holds(&actor, Some(&next), "after a write without an answer and another one").await?;
            stored = next;
        }
        self.delete(&actor, &stored).await
    }

    async fn names_are_kept_apart(&self) -> Checked {
        let long = "x".repeat(1_024 - self.run.len());
        let similar =
            [("A:b", "c"), ("A", "b:c"), ("A%3Ab", "c"), ("A", "b%3Ac"), ("a", "b:c"), ("A", "b:c ")];
        let special =
            ["{x}", "*?[a]", "'; DROP TABLE state; --", "σίλο ∀\u{1F600}", "a/b", "\\n\"", "%", "..", &long];
        let names = similar.into_iter().chain(special.map(|name| (name, name)));
        let mut records = Vec::new();
        for (actor_type, actor_id) in names {
            let actor = self.key(actor_type, actor_id);
            records.push((self.write(&actor, None, actor_id).await?, actor));
        }
        for (record, actor) in &records {
            self.holds(actor, Some(record), "with similar names").await?;
            let (listed, _) =
                self.list(Some(&actor.actor_type), 10).await?.into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
            let of_type = |other: &&ActorKey| other.actor_type == actor.actor_type;
            let expected = records.iter().map(|(_, actor)| actor).filter(of_type).count();
            ensure!(listed.len() == expected, "the list of the type {:?} has {listed:?}", actor.actor_type);
        }
        for (record, actor) in &records {
            self.delete(actor, record).await?;
        }
        Ok(())
    }

    async fn states_are_whole_or_refused(&self) -> Checked {
        let actor = self.key("", "sizes");
        let mut stored = self.write(&actor, None, "first").await?;
        for size in [0, 1, 4_095, 4_096, 65_537, 1 << 20, (1 << 20) + 1, 5 << 20] {
            let data: Vec<u8> = (0..size).map(|i: u32| (i % 251) as u8).collect();
            let large = Record::new("raw", 1, "silo", data);
            match self.store.save(actor.clone(), Some(stored.tag), large.clone()).await {
                Ok(true) => stored = large,
                Ok(false) => {
                    return Err(format!("a state of {size} bytes was refused as if its tag were stale"));
                }
                Err(error) => ensure!(size > 1 << 20, "a state of {size} bytes was refused: {error}"),
            }
            let found = done("load", self.store.load(actor.clone()).await)?;
            ensure!(
                found.as_ref() == Some(&stored),
                "a state of {size} bytes was neither stored whole nor refused"
            );
        }
        self.delete(&actor, &stored).await
    }

    async fn lists_have_each_record_once(&self) -> Checked {
        let types = ["-a", "-b:"].map(|name| self.key(name, "").actor_type);
        let actors: Vec<_> = (0..MANY).map(|i| ActorKey::new(types[i % 2].clone(), i.to_string())).collect();
        let written = join_all(actors.iter().map(|actor| self.write(actor, None, "listed"))).await;
        let written = written.into_iter().collect::<Checked<Vec<_>>>()?;
        let all = self.list(None, 37).await?;
        ensure!(all == self.list(None, 100).await?, "the order of a list depends on the size of its parts");
        let (mut listed, mut expected) = (all.clone(), actors.into_iter().zip(written).collect::<Vec<_>>());
        for records in [&mut listed, &mut expected] {
            records.sort_by(|(one, _), (other, _)| one.cmp(other));
        }
        ensure!(listed == expected, "a list has {} of {} records", listed.len(), expected.len());
        for actor_type in &types {
            let of_type = all.iter().filter(|(actor, _)| actor.actor_type == *actor_type);
            let is_same = self.list(Some(actor_type), 64).await?.iter().eq(of_type);
            ensure!(is_same, "the list of a type differs from that of all types");
        }
        // A listing continues after a record that was deleted meanwhile.
        let (deleted, record) = &all[MANY / 2];
        self.delete(deleted, record).await?;
        let next = self.store.list(Some(deleted.actor_type.clone()), Some(deleted.clone()), 1).await;
        let mut later =
            all[MANY / 2 + 1..].iter().filter(|(actor, _)| actor.actor_type == deleted.actor_type);
        ensure!(done("list", next)?.first() == later.next(), "a list did not go on after a deleted record");
        let others = all.iter().filter(|(actor, _)| actor != deleted);
        let deleted = join_all(others.map(|(actor, record)| self.delete(actor, record))).await;
        deleted.into_iter().collect::<Checked>()?;
        ensure!(self.list(None, 100).await?.is_empty(), "a list has deleted records");
        Ok(())
    }

    /// Lists the records of this run page by page.
    async fn list(&self, actor_type: Option<&Text>, most: usize) -> Checked<Vec<(ActorKey, Record)>> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let part = done("list", self.store.list(actor_type.cloned(), after, most).await)?;
            ensure!(part.len() <= most, "a list has {} records instead of up to {most}", part.len());
            let Some((last, _)) = part.last() else { return Ok(all) };
            after = Some(last.clone());
            all.extend(part.into_iter().filter(|(actor, _)| actor.actor_type.starts_with(&self.run)));
        }
    }
}

fn record(data: &str) -> Record {
    Record::new("json", 1, "silo", data.to_owned())
}

fn done<T>(operation: &str, result: quark_core::Result<T>) -> Checked<T> {
    result.map_err(|error| format!("{operation} failed: {error}"))
}
