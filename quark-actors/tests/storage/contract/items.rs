//! The contract tests for generations and their items.

use std::ops::Range;

use bytes::Bytes;
use quark_actors::storage::ActorKey;
use quark_actors::storage::commit::{Commit, Found, Head, Outcome, RowChange, StateChange};
use quark_actors::storage::items::{Generation, ItemStore, ItemWrite, MAX_ITEM_KEY, PAGE_BYTES, Span};

use super::commits::{CheckCommits, commit, head, set};
use super::{Checked, done};

type Items = Vec<(Bytes, Bytes)>;

fn new_generation() -> Generation {
    Generation { id: fastrand::u64(1..1 << 63), index: (0..=255).collect::<Vec<u8>>().into() }
}

fn keys(start: &'static [u8], stop: &'static [u8]) -> Range<Bytes> {
    start.into()..stop.into()
}

fn all() -> Range<Bytes> {
    keys(b"", b"\xff\xff\xff")
}

fn item(key: &'static str, value: &'static str) -> (Bytes, Bytes) {
    (key.into(), value.into())
}

fn putting(generation: &Generation, items: &[(Bytes, Bytes)]) -> ItemWrite {
    let items = items.iter().cloned().map(|(key, value)| (key, Some(value))).collect();
    ItemWrite { generation: generation.clone(), items, discards: Vec::new() }
}

fn with(commit: Commit, write: ItemWrite) -> Commit {
    Commit { rows: vec![RowChange::Items(write)], ..commit }
}

struct CheckItems<'a> {
    commits: &'a CheckCommits<'a>,
    store: &'a dyn ItemStore,
}

impl CheckCommits<'_> {
    pub(super) async fn items(&self, store: &dyn ItemStore) -> Checked {
        let check = CheckItems { commits: self, store };
        check.items_are_read_in_the_order_of_their_keys().await?;
        check.a_generation_lasts_as_long_as_its_record().await?;
        check.pages_end_at_their_size().await
    }
}

impl CheckItems<'_> {
    /// Reads a span in pages.
    async fn read(&self, actor: &ActorKey, mut span: Span) -> Checked<(Option<Generation>, Items)> {
        let mut items = Vec::new();
        loop {
            let page = done("read_items", self.store.read_items(actor.clone(), span.clone()).await)?;
            ensure!(
                page.items.len() <= span.most,
                "a page has {} items instead of {}",
                page.items.len(),
                span.most
            );
            let last = page.items.last().map(|(key, _)| key.clone());
            items.extend(page.items);
            match last {
                _ if !page.has_more => return Ok((page.generation, items)),
                Some(last) if span.is_reversed => span.keys.end = last,
                Some(last) => span.keys.start = [&last[..], &[0]].concat().into(),
                None => return Err("an empty page has more".to_owned()),
            }
        }
    }

    async fn has(
        &self,
        actor: &ActorKey,
        keys: Range<Bytes>,
        generation: Option<&Generation>,
        items: &[(Bytes, Bytes)],
        when: &str,
    ) -> Checked {
        for (most, is_reversed) in [(100, false), (2, false), (100, true), (1, true)] {
            let (found, mut read) = self.read(actor, Span { keys: keys.clone(), most, is_reversed }).await?;
            if is_reversed {
                read.reverse();
            }
            ensure!(
                found.as_ref() == generation,
                "{when}, read_items returned {found:?} instead of {generation:?}"
            );
            ensure!(read == items, "{when}, read_items returned {read:?} instead of {items:?}");
        }
        let found = if let Found::Record(_, generation) = self.commits.read(actor).await? {
            generation
        } else {
            None
        };
        ensure!(found.as_ref() == generation, "{when}, read returned {found:?} instead of {generation:?}");
        Ok(())
    }

    async fn items_are_read_in_the_order_of_their_keys(&self) -> Checked {
        let (actor, generation) = (self.commits.check.key("-item", &"ü".repeat(512)), new_generation());
        let longest: Vec<_> = std::iter::once(b'b')
            .chain(std::iter::repeat_with(|| fastrand::u8(..)))
            .take(MAX_ITEM_KEY)
            .collect();
        let ordered = [&b"\0"[..], b"\0\0", b"A", b"a", b"a\0", b"a b", &longest, b"\x80", b"\xff\xff"];
        let mut items: Items =
            ordered.map(|key| (Bytes::copy_from_slice(key), [key, b"\0\xff"].concat().into())).into();
        items[2].1.clear();
        let first = with(commit(&actor, None, set("1")), putting(&generation, &items));
        self.commits
            .decides(&[(&first, Outcome::Stored), (&first, Outcome::Stored)], "a commit with items")
            .await?;
        self.has(&actor, all(), Some(&generation), &items, "after a commit").await?;
        self.has(&actor, keys(b"a", b"\x80"), Some(&generation), &items[3..7], "in a range").await?;
        self.has(&actor, keys(b"x", b"a"), Some(&generation), &[], "in an empty range").await?;

        let generation = Generation { index: Bytes::new(), ..generation };
        let mut write = putting(&generation, &[item("a", "new"), item("\0a", "discarded")]);
        write.items.extend([("a\0".into(), None), ("absent".into(), None)]);
        write.discards.push(keys(b"", b"A"));
        let second = with(commit(&actor, Some(&first), StateChange::Keep), write);
        let late =
            with(commit(&actor, Some(&first), set("2")), putting(&new_generation(), &[item("a", "late")]));
        let refused = Outcome::OtherTag(head(&second).map(|head| Head { has_state: true, ..head }));
        self.commits
            .decides(&[(&second, Outcome::Stored), (&late, refused)], "two commits with items")
            .await?;
        items[3].1 = "new".into();
        items.remove(4);
        self.has(&actor, keys(b"A", b"\xff\xff\xff"), Some(&generation), &items[2..], "after changes")
            .await?;
        self.commits.stores(&commit(&actor, Some(&second), StateChange::Delete)).await
    }

    async fn a_generation_lasts_as_long_as_its_record(&self) -> Checked {
        let [ann, bob] = ["ann", "bob"].map(|id| self.commits.check.key("-item", id));
        let [one, two, other] = [(); 3].map(|()| new_generation());
        self.has(&ann, all(), None, &[], "without a record").await?;
        let beside = with(commit(&bob, None, set("1")), putting(&other, &[item("a", "other")]));
        let first = with(commit(&ann, None, set("1")), putting(&one, &[item("a", "1")]));
        let state = commit(&ann, Some(&first), set("2"));
        let fence = commit(&ann, Some(&state), StateChange::Keep);
        let replace = with(commit(&ann, Some(&fence), StateChange::Keep), putting(&two, &[item("b", "2")]));
        let delete = commit(&ann, Some(&replace), StateChange::Delete);
        let again = commit(&ann, Some(&delete), set("3"));
        for step in [&beside, &first, &state, &fence] {
            self.commits.stores(step).await?;
        }
        self.has(&ann, all(), Some(&one), &[item("a", "1")], "after writes of the state").await?;
        self.commits.stores(&replace).await?;
        self.has(&ann, all(), Some(&two), &[item("b", "2")], "in another life").await?;
        for step in [&delete, &again] {
            self.commits.stores(step).await?;
            self.has(&ann, all(), None, &[], "after a deletion").await?;
        }
        self.has(&bob, all(), Some(&other), &[item("a", "other")], "beside another actor").await?;
        self.commits.stores(&commit(&ann, Some(&again), StateChange::Delete)).await?;
        self.commits.stores(&commit(&bob, Some(&beside), StateChange::Delete)).await
    }

    async fn pages_end_at_their_size(&self) -> Checked {
        let actor = self.commits.check.key("-item", "large");
        let items: Items = (0..3).map(|n| (vec![n].into(), vec![n; PAGE_BYTES / 2 + 1].into())).collect();
        let first = with(commit(&actor, None, set("1")), putting(&new_generation(), &items));
        self.commits.stores(&first).await?;
        let span = Span { keys: all(), most: 100, is_reversed: false };
        let page = done("read_items", self.store.read_items(actor.clone(), span.clone()).await)?;
        ensure!(page.items.len() < 3, "a page does not end at its size");
        ensure!(self.read(&actor, span).await?.1 == items, "large values do not come back");
        self.commits.stores(&commit(&actor, Some(&first), StateChange::Delete)).await
    }
}
