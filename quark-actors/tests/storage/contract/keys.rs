//! The contract tests for keys. They leave keys that end within minutes.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_actors::storage::ActorKey;
use quark_actors::storage::commit::{Commit, Condition, Found, Outcome, RowChange, StateChange};
use quark_actors::storage::queues::{QueueStore, StoredKey};

use super::commits::{CheckCommits, MINUTES, commit, rows, set};
use super::{Checked, done};

fn key(name: &str, until: SystemTime, body: impl Into<Bytes>) -> StoredKey {
    StoredKey { name: name.into(), until, body: body.into() }
}

/// Returns a commit that sets a key if it is free at `now`.
fn claim(actor: &ActorKey, key: &StoredKey, now: SystemTime) -> Commit {
    rows(actor, vec![Condition::KeyIsFree { name: key.name.clone(), now }], vec![RowChange::Key(key.clone())])
}

async fn has(store: &dyn QueueStore, actor: &ActorKey, key: &StoredKey, when: &str) -> Checked {
    let found = done("load_key", store.load_key(actor.clone(), key.name.clone()).await)?;
    ensure!(found.as_ref() == Some(key), "{when}, load_key returned {found:?} instead of {key:?}");
    Ok(())
}

impl CheckCommits<'_> {
    pub(super) async fn keys(&self, store: &dyn QueueStore) -> Checked {
        self.a_key_is_taken_until_its_end(store).await?;
        self.a_late_attempt_changes_nothing(store).await?;
        self.the_first_unmet_condition_is_named().await?;
        self.keys_outlive_a_deletion(store).await?;
        self.the_names_of_keys_are_kept_apart(store).await
    }

    async fn a_key_is_taken_until_its_end(&self, store: &dyn QueueStore) -> Checked {
        let (actor, end) = (self.check.key("-key", "taken"), self.now + MINUTES);
        let first = key("pay\n1", end, (0..=255).collect::<Vec<u8>>());
        let second = key("pay\n1", end + MINUTES, "");
        let batch = [
            (&claim(&actor, &first, self.now), Outcome::Stored),
            (&claim(&actor, &second, self.now), Outcome::Unmet(0)),
            (&claim(&actor, &second, end), Outcome::Unmet(0)),
        ];
        self.decides(&batch, "commits with one key").await?;
        has(store, &actor, &first, "after refused commits").await?;
        let later = claim(&actor, &second, end + Duration::from_millis(1));
        self.decides(&[(&later, Outcome::Stored)], "a commit with a key that has ended").await?;
        has(store, &actor, &second, "after a key was replaced").await
    }

    async fn a_late_attempt_changes_nothing(&self, store: &dyn QueueStore) -> Checked {
        let (actor, key) = (self.check.key("-key", "late"), key("pay\n1", self.now + MINUTES, "paid"));
        let attempt = |end| {
            let mut attempt = claim(&actor, &key, self.now);
            attempt.conditions.push(Condition::Before(end));
            Commit { record: commit(&actor, None, StateChange::Keep).record, ..attempt }
        };
        let late = attempt(self.now - Duration::from_secs(60));
        self.decides(&[(&late, Outcome::Unmet(1))], "an attempt after its end").await?;
        let found = done("load_key", store.load_key(actor.clone(), key.name.clone()).await)?;
        ensure!(found.is_none(), "a refused commit left the key {found:?}");
        ensure!(self.read(&actor).await? == Found::Nothing, "a refused commit left a tag");
        let timely = attempt(self.now + MINUTES);
        self.decides(&[(&timely, Outcome::Stored), (&timely, Outcome::Stored)], "an attempt in time").await?;
        has(store, &actor, &key, "after an attempt in time").await
    }

    async fn the_first_unmet_condition_is_named(&self) -> Checked {
        let actor = self.check.key("-key", "first");
        let [one, two, new] = ["pay\n1", "pay\n2", "pay\n3"]
            .map(|name| claim(&actor, &key(name, self.now + MINUTES, ""), self.now));
        self.decides(&[(&one, Outcome::Stored), (&two, Outcome::Stored)], "commits with two keys").await?;
        for (mut refused, place) in [(one, 0), (new, 1)] {
            refused.conditions.extend(two.conditions.clone());
            self.decides(&[(&refused, Outcome::Unmet(place))], "a commit that also requires another key")
                .await?;
        }
        Ok(())
    }

    async fn keys_outlive_a_deletion(&self, store: &dyn QueueStore) -> Checked {
        let actor = self.check.key("-key", "deleted");
        let [paid, closed] = ["pay\n1", "close\n1"].map(|name| key(name, self.now + MINUTES, name));
        let with = |key, commit: Commit| Commit { record: commit.record, ..claim(&actor, key, self.now) };
        let first = with(&paid, commit(&actor, None, set("1")));
        self.stores(&first).await?;
        self.stores(&with(&closed, commit(&actor, Some(&first), StateChange::Delete))).await?;
        has(store, &actor, &paid, "after a deletion").await?;
        has(store, &actor, &closed, "after a deletion with a key").await?;
        let names = |most| async move {
            done("key_names", store.key_names(self.check.key("-key", "deleted"), most).await)
        };
        if let Some((mut all, one)) = names(3).await?.zip(names(1).await?) {
            all.sort();
            ensure!(
                all == [closed.name, paid.name] && one.len() == 1,
                "key_names returned {all:?} and {one:?}"
            );
        }
        for most in [1, 3] {
            let (found, names) =
                done("read_with_keys", self.store.read_with_keys(actor.clone(), most).await)?;
            ensure!(
                found == self.read(&actor).await?
                    && names.as_ref().is_none_or(|all| all.len() == most.min(2)),
                "read_with_keys returned {found:?} and {names:?} for up to {most} keys"
            );
        }
        Ok(())
    }

    async fn the_names_of_keys_are_kept_apart(&self, store: &dyn QueueStore) -> Checked {
        let long = "ü".repeat(1_000);
        let similar =
            [("a", "b:c"), ("a:b", "c"), ("a%3Ab", "c"), ("a", "b:c "), ("a", "b\nc"), ("a", "b\0c")];
        let names = similar.into_iter().chain([("{x}", "{y}\n*"), (&long[..1_000], &long)]);
        let keys: Vec<_> = names
            .map(|(id, name)| {
                (self.check.key("-key", id), key(name, self.now + MINUTES, format!("{id} {name}")))
            })
            .collect();
        for (actor, key) in &keys {
            self.decides(&[(&claim(actor, key, self.now), Outcome::Stored)], "a key with a similar name")
                .await?;
        }
        for (actor, key) in &keys {
            has(store, actor, key, "with similar names").await?;
        }
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let page = done("list_keys", store.list_keys(after, 2).await)?;
            ensure!(page.len() <= 2, "list_keys returned {} keys instead of 2", page.len());
            after = page.last().cloned();
            listed.extend(page);
            if after.is_none() {
                break;
            }
        }
        for key in &keys {
            let times = listed.iter().filter(|listed| *listed == key).count();
            ensure!(times == 1, "list_keys returned {key:?} {times} times");
        }
        Ok(())
    }
}
