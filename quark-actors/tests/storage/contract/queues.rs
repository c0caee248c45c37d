//! The contract tests for messages.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use quark_actors::storage::commit::{Commit, Condition, Found, Outcome, RowChange, StateChange};
use quark_actors::storage::queues::{
    DueMessages, MessageId, PageSize, Progress, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use quark_actors::storage::{ActorKey, PARTITIONS};

use super::commits::{CheckCommits, MINUTES, commit, head, rows, set};
use super::{Checked, done, from_millis};

const ARRIVAL_LIMIT: Duration = Duration::from_secs(30);
const CENTURIES: Duration = Duration::from_secs(500 * 365 * 86_400);
const ALL: PageSize = PageSize { queues: 100, each: 100, bytes: 1 << 20 };

impl CheckCommits<'_> {
    pub(super) async fn messages(&self, store: &dyn QueueStore) -> Checked {
        let check = CheckQueues { commits: self, store };
        check.messages_arrive_with_their_commit_once_and_in_order().await?;
        check.a_message_behind_another_is_not_at_the_front().await?;
        check.a_condition_sees_place_and_version().await?;
        check.one_refused_turn_leaves_the_others_of_its_batch_alone().await?;
        check.messages_move_and_are_cleared().await?;
        check.a_queue_is_due_with_its_first_message().await?;
        check.pages_are_bounded_and_pass_over_no_queue().await?;
        check.the_names_of_queues_are_kept_apart().await?;
        check.a_commit_may_have_many_rows().await?;
        check.due_queues_come_once_and_in_the_order_of_their_times().await?;
        check.lists_have_each_queue_once().await
    }
}

struct CheckQueues<'a> {
    commits: &'a CheckCommits<'a>,
    store: &'a dyn QueueStore,
}

fn message(sender: &Queue, body: impl Into<Bytes>) -> StoredMessage {
    let sent = from_millis(fastrand::u64(0..1 << 41));
    let (id, sender, body) = (MessageId::random(), sender.clone(), body.into());
    StoredMessage { id, sender, sent, body, progress: Progress::default() }
}

fn append(to: &ActorKey, queue: &Queue, message: &StoredMessage) -> RowChange {
    RowChange::Append { to: to.clone(), queue: queue.clone(), message: message.clone() }
}

fn remove(queue: &Queue, message: &StoredMessage) -> RowChange {
    RowChange::Remove { queue: queue.clone(), id: message.id }
}

fn clear(queue: &Queue, sender: Option<&Queue>) -> RowChange {
    RowChange::Clear { queue: queue.clone(), sender: sender.cloned() }
}

/// Gives a message a new progress, and returns the row that stores it.
fn postpone(queue: &Queue, message: &mut StoredMessage, due: SystemTime) -> RowChange {
    message.progress = Progress { version: fastrand::u64(1 << 62..1 << 63), due, note: "a \n\0 note".into() };
    RowChange::Update { queue: queue.clone(), id: message.id, progress: message.progress.clone() }
}

fn is_there(queue: &Queue, message: &StoredMessage, is_first: bool) -> Condition {
    Condition::Message { queue: queue.clone(), id: message.id, version: message.progress.version, is_first }
}

fn from(sender: &str) -> Queue {
    Queue::of(&ActorKey::new("Sender", sender))
}

impl CheckQueues<'_> {
    fn actor(&self, id: &str) -> ActorKey {
        self.commits.check.key("-queue", id)
    }

    async fn change(&self, actor: &ActorKey, changes: Vec<RowChange>) -> Checked {
        let commit = rows(actor, Vec::new(), changes);
        self.commits.decides(&[(&commit, Outcome::StoredAtFront)], "a commit without conditions").await
    }

    /// Reads a queue page by page.
    async fn read(&self, actor: &ActorKey, queue: &Queue, most: usize) -> Checked<Vec<StoredMessage>> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = self.store.read_queue(actor.clone(), queue.clone(), after, most).await;
            let page = done("read_queue", page)?;
            ensure!(page.len() <= most, "a page has {} messages instead of up to {most}", page.len());
            let Some((last, _)) = page.last() else { return Ok(all) };
            after = Some(*last);
            all.extend(page.into_iter().map(|(_, message)| message));
        }
    }

    /// Lists the queues of this run page by page.
    async fn list(&self, partitions: &[u16], most: usize) -> Checked<Vec<QueueSummary>> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = done("list_queues", self.store.list_queues(partitions.to_vec(), after, most).await)?;
            let length = page.len();
            ensure!(length <= most, "a list has {length} queues instead of up to {most}");
            after = page.last().map(|last| (last.actor.clone(), last.queue.clone()));
            let run = &self.commits.check.run;
            all.extend(page.into_iter().filter(|summary| summary.actor.actor_type.starts_with(run)));
            if length < most {
                return Ok(all);
            }
        }
    }

    /// Lists the due queues of this run page by page.
    async fn list_due(
        &self,
        partitions: &[u16],
        until: SystemTime,
        mut after: Option<QueueSummary>,
        most: usize,
    ) -> Checked<Vec<QueueSummary>> {
        let mut all = Vec::new();
        loop {
            let page = done(
                "due_queues",
                self.store.due_queues(partitions.to_vec(), until, after.clone(), most).await,
            )?;
            let length = page.len();
            ensure!(length <= most, "a page has {length} due queues instead of up to {most}");
            ensure!(
                after.is_none_or(|after| !page.contains(&after)),
                "a page of due queues repeats the one before"
            );
            after = page.last().cloned();
            let run = &self.commits.check.run;
            all.extend(page.into_iter().filter(|summary| summary.actor.actor_type.starts_with(run)));
            if length < most {
                return Ok(all);
            }
        }
    }

    /// Waits until this run has so many messages, because they may arrive after their commit.
    async fn arrive(&self, count: usize) -> Checked {
        let (partitions, began): (Vec<_>, _) = ((0..PARTITIONS).collect(), Instant::now());
        loop {
            self.commits.store.maintain(partitions.clone()).await;
            let found: u64 = self.list(&partitions, 100).await?.iter().map(|queue| queue.length).sum();
            if found >= count as u64 {
                return Ok(());
            }
            ensure!(began.elapsed() < ARRIVAL_LIMIT, "only {found} of {count} messages have arrived");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks the messages of a queue, and its entries in the lists.
    async fn holds(
        &self,
        actor: &ActorKey,
        queue: &Queue,
        expected: &[&StoredMessage],
        when: &str,
    ) -> Checked {
        let found = self.read(actor, queue, 2).await?;
        ensure!(found.iter().eq(expected.iter().copied()), "{when}, a queue has {found:?}, not {expected:?}");
        let listed = self.list(&[actor.partition()], 100).await?;
        let listed = listed.iter().find(|listed| listed.actor == *actor && listed.queue == *queue);
        let now = self.commits.now;
        let summary =
            expected.first().map(|first| (expected.len() as u64, first.sent, first.progress.due.max(now)));
        ensure!(
            listed.map(|listed| (listed.length, listed.sent, listed.due.max(now))) == summary,
            "{when}, a list has {listed:?} instead of {summary:?}"
        );
        let mut due = self.list_due(&[actor.partition()], now + CENTURIES, None, 100).await?;
        due.retain(|due| due.actor == *actor && due.queue == *queue);
        let listed = listed.filter(|_| *queue != Queue::ASIDE);
        ensure!(due.iter().eq(listed), "{when}, the due queues have {due:?} instead of {listed:?}");
        Ok(())
    }

    async fn due(&self, actor: &ActorKey, now: SystemTime, size: PageSize) -> Checked<DueMessages> {
        done("due_messages", self.store.due_messages(actor.clone(), now, size).await)
    }

    async fn messages_arrive_with_their_commit_once_and_in_order(&self) -> Checked {
        let [ann, bob] = ["ann", "bob"].map(|id| self.actor(id));
        let queue = Queue::of(&ann);
        let bodies = [(0..=255).collect(), Vec::new(), b"3".to_vec(), b"own".to_vec(), b"refused".to_vec()];
        let [one, two, three, own, refused] = bodies.map(|body| message(&queue, body));
        let sends = vec![append(&bob, &queue, &one), append(&ann, &queue, &own), append(&bob, &queue, &two)];
        let first = Commit { rows: sends, ..commit(&ann, None, set("1")) };
        let rival = Commit { rows: vec![append(&bob, &queue, &refused)], ..commit(&ann, None, set("2")) };
        let unmet = rows(&ann, vec![is_there(&queue, &one, false)], rival.rows.clone());
        let last = Commit {
            rows: vec![append(&bob, &queue, &three)],
            ..commit(&ann, Some(&first), StateChange::Delete)
        };
        let batch = [
            (&first, Outcome::Stored),
            (&first, Outcome::Stored),
            (&rival, Outcome::OtherTag(head(&first))),
            (&unmet, Outcome::Unmet(0)),
            (&last, Outcome::Stored),
        ];
        self.commits.decides(&batch, "commits with messages").await?;
        self.arrive(4).await?;
        self.holds(&bob, &queue, &[&one, &two, &three], "after commits with messages").await?;
        self.holds(&ann, &queue, &[&own], "after its actor was deleted").await?;
        ensure!(self.commits.read(&bob).await? == Found::Nothing, "a message gave its receiver a tag");
        self.change(&bob, vec![append(&bob, &queue, &two), remove(&queue, &one)]).await?;
        self.commits.stores(&last).await?;
        self.holds(&bob, &queue, &[&two, &three], "after a message was appended again").await?;
        self.change(&bob, vec![clear(&queue, None)]).await?;
        self.commits.stores(&last).await?;
        self.holds(&bob, &queue, &[], "after a commit was repeated whose message was handled").await?;
        self.change(&ann, vec![remove(&queue, &own)]).await
    }

    async fn a_message_behind_another_is_not_at_the_front(&self) -> Checked {
        let [ann, bob] = ["front", "behind"].map(|id| self.actor(id));
        let [one, two, three] = ["1", "2", "3"].map(from);
        let sends = |over, queues: &[&Queue]| {
            let rows = queues.iter().map(|queue| append(&bob, queue, &message(queue, ""))).collect();
            Commit { rows, ..commit(&ann, over, StateChange::Keep) }
        };
        let first = sends(None, &[&one]);
        self.commits.decides(&[(&first, Outcome::StoredAtFront)], "a message for a new queue").await?;
        let second = sends(Some(&first), &[&one, &two]);
        let twice = sends(Some(&second), &[&three, &three]);
        for commit in [&first, &second, &twice] {
            self.commits.decides(&[(commit, Outcome::Stored)], "a message behind another").await?;
        }
        self.arrive(5).await?;
        self.change(&bob, [one, two, three].iter().map(|queue| clear(queue, None)).collect()).await
    }

    async fn a_condition_sees_place_and_version(&self) -> Checked {
        let (actor, queue) = (self.actor("conditions"), from("a"));
        let [one, mut two, three] = ["1", "2", "3"].map(|body| message(&queue, body));
        self.change(&actor, [&one, &two, &three].map(|message| append(&actor, &queue, message)).into())
            .await?;
        let take = |message: &StoredMessage, is_first| {
            rows(&actor, vec![is_there(&queue, message, is_first)], vec![remove(&queue, message)])
        };
        let (outdated, elsewhere) = (take(&two, false), vec![is_there(&Queue::JOBS, &one, false)]);
        let (early, mut update) = (take(&two, true), take(&two, false));
        update.rows = vec![postpone(&queue, &mut two, self.commits.now + MINUTES)];
        let mut next_version = two.clone();
        next_version.progress.version ^= 1;
        let batch = [
            (&early, Outcome::Unmet(0)),
            (&rows(&actor, elsewhere, Vec::new()), Outcome::Unmet(0)),
            (&update, Outcome::Stored),
            (&outdated, Outcome::Unmet(0)),
            (&take(&next_version, false), Outcome::Unmet(0)),
        ];
        self.commits.decides(&batch, "conditions on messages").await?;
        self.holds(&actor, &queue, &[&one, &two, &three], "after an update").await?;
        let batch = [(&take(&one, true), Outcome::Stored), (&take(&one, true), Outcome::Unmet(0))];
        self.commits.decides(&batch, "two commits for one message").await?;
        let absent = vec![postpone(&queue, &mut one.clone(), self.commits.now), remove(&queue, &one)];
        self.change(&actor, absent).await?;
        self.holds(&actor, &queue, &[&two, &three], "after changes of a message that is gone").await?;
        let batch = [(&take(&three, false), Outcome::Stored), (&take(&two, true), Outcome::Stored)];
        self.commits.decides(&batch, "commits for the last messages").await?;
        self.holds(&actor, &queue, &[], "after its last message").await
    }

    /// The commits of ordinary turns, for which a store may have a shorter way.
    async fn one_refused_turn_leaves_the_others_of_its_batch_alone(&self) -> Checked {
        let ([ann, bob], [long, short], now) =
            (["fine", "refused"].map(|id| self.actor(id)), ["a", "b"].map(from), self.commits.now);
        let [one, two, alone] = [&long, &long, &short].map(|queue| message(queue, ""));
        let key = |name: &str| {
            let row =
                RowChange::Key(StoredKey { name: name.into(), until: now + MINUTES, body: Bytes::new() });
            (Condition::KeyIsFree { name: name.into(), now }, row)
        };
        let take = |message: &StoredMessage| {
            (is_there(&message.sender, message, true), remove(&message.sender, message))
        };
        let changed = |message: &StoredMessage| {
            take(&StoredMessage {
                progress: Progress { version: 1, ..Progress::default() },
                ..message.clone()
            })
        };
        let turn = |actor, over, (condition, row): (Condition, RowChange)| Commit {
            conditions: vec![condition],
            rows: vec![row],
            ..commit(actor, Some(over), set("2"))
        };

        let sends = [&one, &two, &alone].map(|message| append(&bob, &message.sender, message));
        let begun = Commit { rows: [&sends[..], &[key("taken").1]].concat(), ..commit(&bob, None, set("1")) };
        let mut last = commit(&ann, None, set("1"));
        self.commits.decides(&[(&begun, Outcome::Stored), (&last, Outcome::Stored)], "first commits").await?;
        let late = (Condition::Before(now - MINUTES), append(&bob, &short, &message(&short, "")));
        let unmet =
            [key("taken"), late, take(&two), changed(&one), changed(&alone), take(&message(&short, ""))];
        let unmet = unmet.map(|part| (turn(&bob, &begun, part), Outcome::Unmet(0)));
        let stranger = commit(&bob, None, set("1"));
        let outdated = (turn(&bob, &stranger, take(&alone)), Outcome::OtherTag(head(&begun)));
        for (number, (refused, outcome)) in unmet.into_iter().chain([outdated]).enumerate() {
            let (condition, row) = key(&number.to_string());
            last = Commit {
                conditions: vec![condition],
                rows: vec![row],
                ..commit(&ann, Some(&last), set("2"))
            };
            self.commits.decides(&[(&last, Outcome::Stored), (&refused, outcome)], "two turns").await?;
            let heads = (self.commits.read(&ann).await?.head(), self.commits.read(&bob).await?.head());
            ensure!(heads == (head(&last), head(&begun)), "after {refused:?}, two actors have {heads:?}");
        }
        self.holds(&bob, &long, &[&one, &two], "after refused turns").await?;
        self.holds(&bob, &short, &[&alone], "after refused turns").await?;
        let mut all = turn(&bob, &begun, take(&alone));
        all.conditions.extend([is_there(&long, &one, true), is_there(&long, &two, false)]);
        all.rows.extend([remove(&long, &one), remove(&long, &two)]);
        self.commits.stores(&all).await?;
        self.holds(&bob, &long, &[], "after the turns of all messages").await?;
        self.holds(&bob, &short, &[], "after the turns of all messages").await
    }

    async fn messages_move_and_are_cleared(&self) -> Checked {
        let (actor, aside) = (self.actor("moves"), Queue::ASIDE);
        let (a, ab) = (from("a"), from("a:b"));
        let [one, two, three, four] = [&a, &ab, &a, &aside].map(|sender| message(sender, "x"));
        self.change(&actor, [&one, &three].map(|message| append(&actor, &a, message)).into()).await?;
        self.change(&actor, vec![remove(&a, &one), append(&actor, &a, &one)]).await?;
        self.holds(&actor, &a, &[&three, &one], "after a move to the end").await?;
        let mut changes = vec![remove(&a, &one), remove(&a, &three)];
        changes.extend([&one, &two, &three, &four].map(|message| append(&actor, &aside, message)));
        self.change(&actor, changes).await?;
        self.holds(&actor, &a, &[], "after its messages were moved").await?;
        self.change(&actor, vec![clear(&a, None), clear(&aside, Some(&from("c")))]).await?;
        self.holds(&actor, &aside, &[&one, &two, &three, &four], "after a move").await?;
        self.change(&actor, vec![clear(&aside, Some(&a))]).await?;
        self.holds(&actor, &aside, &[&two, &four], "after the messages of a sender were cleared").await?;
        self.change(&actor, vec![clear(&aside, Some(&aside))]).await?;
        self.holds(&actor, &aside, &[&two], "after the queue's own messages were cleared").await?;
        self.change(&actor, vec![clear(&aside, None), append(&actor, &aside, &one)]).await?;
        self.change(&actor, vec![clear(&aside, Some(&ab))]).await?;
        self.holds(&actor, &aside, &[&one], "after an append to a cleared queue").await?;
        self.change(&actor, vec![clear(&aside, Some(&a))]).await?;
        self.holds(&actor, &aside, &[], "after its only sender was cleared").await
    }

    async fn a_queue_is_due_with_its_first_message(&self) -> Checked {
        let (actor, now) = (self.actor("due"), self.commits.now);
        let (a, b, soon, later) = (from("a"), from("b"), now + MINUTES, now + 2 * MINUTES);
        let [mut a1, a2, b1, mut b2] = [&a, &a, &b, &b].map(|sender| message(sender, "x"));
        let mut changes: Vec<_> =
            [&a1, &a2, &b1, &b2].map(|message| append(&actor, &message.sender, message)).into();
        changes
            .extend([Queue::JOBS, Queue::ASIDE].map(|queue| append(&actor, &queue, &message(&a, "no turn"))));
        changes.extend([postpone(&a, &mut a1, soon), postpone(&b, &mut b2, later)]);
        self.change(&actor, changes).await?;
        let is_due = async |at, queues: &[&[&StoredMessage]], next| {
            let queue =
                |all: &&[&StoredMessage]| (all[0].sender.clone(), all.iter().copied().cloned().collect());
            let expected = DueMessages { queues: queues.iter().map(queue).collect(), has_more: false, next };
            let mut found = self.due(&actor, at, ALL).await?;
            found.queues.sort_by(|(one, _), (other, _)| one.cmp(other));
            ensure!(found == expected, "due_messages returned {found:?} instead of {expected:?}");
            Ok(())
        };
        is_due(SystemTime::UNIX_EPOCH, &[&[&b1, &b2]], Some(soon)).await?;
        is_due(soon - Duration::from_millis(1), &[&[&b1, &b2]], Some(soon)).await?;
        is_due(soon, &[&[&a1, &a2], &[&b1, &b2]], None).await?;
        self.change(&actor, vec![remove(&b, &b1)]).await?;
        is_due(now, &[], Some(soon)).await?;
        self.change(&actor, vec![remove(&a, &a1)]).await?;
        is_due(now, &[&[&a2]], Some(later)).await?;
        self.change(&actor, [a, b, Queue::JOBS, Queue::ASIDE].map(|queue| clear(&queue, None)).into())
            .await?;
        is_due(later, &[], None).await
    }

    async fn pages_are_bounded_and_pass_over_no_queue(&self) -> Checked {
        let (actor, now) = (self.actor("pages"), self.commits.now);
        let queues: Vec<_> = (0..6).map(|i| from(&i.to_string())).collect();
        let mut messages: Vec<_> = (0..60).map(|i| message(&queues[i % 6], "ten bytes!")).collect();
        let mut changes: Vec<_> =
            messages.iter().map(|message| append(&actor, &message.sender, message)).collect();
        changes.push(postpone(&queues[5], &mut messages[5], now));
        self.change(&actor, changes).await?;
        for (size, lengths, has_more) in [
            (PageSize { queues: 6, each: 10, bytes: 600 }, &[10; 6][..], false),
            (PageSize { queues: 5, ..ALL }, &[10; 5], true),
            (PageSize { each: 9, ..ALL }, &[9; 6], true),
            (PageSize { bytes: 1, ..ALL }, &[1], true),
            (PageSize { bytes: 100, ..ALL }, &[10], true),
            (PageSize { bytes: 121, ..ALL }, &[10, 3], true),
        ] {
            let page = self.due(&actor, now, size).await?;
            let found: Vec<_> = page.queues.iter().map(|(_, front)| front.len()).collect();
            let found = (&found[..], page.has_more);
            ensure!(found == (lengths, has_more), "with {size:?}, the lengths and has_more were {found:?}");
        }
        let mut served = Vec::new();
        for _ in 0..6 {
            let page = self.due(&actor, now, PageSize { queues: 2, each: 1, ..ALL }).await?;
            self.change(&actor, page.queues.iter().map(|(queue, front)| remove(queue, &front[0])).collect())
                .await?;
            served.extend(page.queues.into_iter().map(|(queue, _)| queue));
        }
        for round in served.chunks(6) {
            ensure!(
                queues.iter().all(|queue| round.contains(queue)),
                "a queue was passed over in {served:?}"
            );
        }
        self.change(&actor, queues.iter().map(|queue| clear(queue, None)).collect()).await
    }

    async fn the_names_of_queues_are_kept_apart(&self) -> Checked {
        let (sender, long) = (self.actor("sender"), "ü".repeat(1_000));
        let similar = [
            ("a", "b:c"),
            ("a:b", "c"),
            ("a%3Ab", "c"),
            ("a", "b%3Ac"),
            ("a", "b:c "),
            ("a", "b"),
            ("a", "b;"),
        ];
        let names = similar.into_iter().chain([("{x} 1", "{y} %1 *"), (&long[..1_000], &long)]);
        let all: Vec<_> =
            names.map(|(id, name)| (self.actor(id), message(&from(name), name.to_owned()))).collect();
        self.change(&sender, all.iter().map(|(to, message)| append(to, &message.sender, message)).collect())
            .await?;
        self.arrive(all.len()).await?;
        for (actor, message) in &all {
            self.holds(actor, &message.sender, &[message], "with similar names").await?;
            let due = self.due(actor, self.commits.now, ALL).await?.queues;
            ensure!(
                due.contains(&(message.sender.clone(), vec![message.clone()])),
                "{message:?} is not in {due:?}"
            );
            let is_own =
                |(_, front): &(_, Vec<StoredMessage>)| all.contains(&(actor.clone(), front[0].clone()));
            ensure!(due.iter().all(is_own), "{actor:?} has the messages of another actor: {due:?}");
            self.change(actor, vec![clear(&message.sender, None)]).await?;
        }
        Ok(())
    }

    async fn a_commit_may_have_many_rows(&self) -> Checked {
        let [ann, bob] = ["many", "more"].map(|id| self.actor(id));
        let queue = Queue::of(&ann);
        let messages: Vec<_> = (0..10_000).map(|i| message(&queue, i.to_string())).collect();
        self.change(&ann, messages.iter().map(|message| append(&bob, &queue, message)).collect()).await?;
        self.arrive(messages.len()).await?;
        ensure!(
            self.read(&bob, &queue, 10_000).await? == messages,
            "10,000 messages of one commit were changed"
        );
        self.change(&bob, vec![clear(&queue, None)]).await?;
        self.holds(&bob, &queue, &[], "after a long queue was cleared").await?;
        let due = self.due(&bob, self.commits.now, ALL).await?;
        ensure!(due == DueMessages::default(), "after a long queue was cleared, {due:?} was due");
        self.change(&bob, vec![append(&bob, &queue, &messages[9_999])]).await?;
        self.holds(&bob, &queue, &[&messages[9_999]], "after a long queue has begun again").await?;
        self.change(&bob, vec![clear(&queue, None)]).await
    }

    async fn due_queues_come_once_and_in_the_order_of_their_times(&self) -> Checked {
        let (now, partitions) = (self.commits.now, (0..PARTITIONS).collect::<Vec<_>>());
        let (soon, never) = (now + MINUTES, now + CENTURIES);
        let queues = [
            (from("a"), never),
            (from("b"), soon),
            (Queue::JOBS, soon),
            (from(&"c".repeat(40)), soon),
            (from("d"), from_millis(999)),
            (Queue::OUTSIDE, SystemTime::UNIX_EPOCH),
            (Queue::ASIDE, SystemTime::UNIX_EPOCH),
        ];
        let actors = ["1", "2:", "3"].map(|id| self.actor(id));
        for actor in &actors {
            let changes = queues.iter().flat_map(|(queue, due)| {
                let mut message = message(queue, "x");
                [append(actor, queue, &message), postpone(queue, &mut message, *due)]
            });
            self.change(actor, changes.collect()).await?;
        }
        let all = self.list_due(&partitions, never, None, 100).await?;
        let is_sorted = all.is_sorted_by_key(|one| (one.actor.partition(), one.due));
        ensure!(all.len() == 18 && is_sorted, "18 queues are due in this order: {all:?}");
        let before_soon = soon - Duration::from_millis(1);
        for (until, count, most) in
            [(never, 18, 1), (soon, 15, 4), (before_soon, 6, 3), (SystemTime::UNIX_EPOCH, 3, 2)]
        {
            let found = self.list_due(&partitions, until, None, most).await?;
            let is_right = found.len() == count && found.iter().eq(all.iter().filter(|one| one.due <= until));
            ensure!(is_right, "in pages of {most}, these queues are due by {until:?}: {found:?}");
        }
        let (gone, partition) = (&all[8], all[8].actor.partition());
        let found = self.list_due(&[partition], never, None, 2).await?;
        let of_one = all.iter().filter(|one| one.actor.partition() == partition);
        ensure!(found.iter().eq(of_one), "the due queues of one partition are {found:?}");
        self.change(&gone.actor, vec![clear(&gone.queue, None)]).await?;
        let rest = self.list_due(&partitions, never, Some(gone.clone()), 100).await?;
        ensure!(rest == all[9..], "after a queue that is gone, the due queues are {rest:?}");
        for actor in &actors {
            self.change(actor, queues.iter().map(|(queue, _)| clear(queue, None)).collect()).await?;
        }
        let left = self.list_due(&partitions, never, None, 100).await?;
        ensure!(left.is_empty(), "queues without messages are due: {left:?}");
        Ok(())
    }

    async fn lists_have_each_queue_once(&self) -> Checked {
        let (sender, queues) = (self.actor("sender"), [from("a"), Queue::JOBS, Queue::ASIDE]);
        let actors: Vec<_> = (0..20).map(|i| self.actor(&i.to_string())).collect();
        let pairs = || actors.iter().flat_map(|actor| queues.iter().map(move |queue| (actor, queue)));
        self.change(&sender, pairs().map(|(to, queue)| append(to, queue, &message(queue, "x"))).collect())
            .await?;
        self.arrive(60).await?;
        let partitions: Vec<_> = (0..PARTITIONS).collect();
        let all = self.list(&partitions, 100).await?;
        let has = |(actor, queue): (&_, &_)| all.iter().any(|one| (&one.actor, &one.queue) == (actor, queue));
        ensure!(all.len() == 60 && pairs().all(has), "a list of 60 queues has {all:?}");
        ensure!(all.is_sorted_by_key(|one| one.actor.partition()), "a list is not ordered by partition");
        ensure!(all == self.list(&partitions, 7).await?, "a list depends on the size of its pages");
        let mut some: Vec<_> = all.iter().step_by(7).map(|one| one.actor.partition()).collect();
        some.dedup();
        let of_some = all.iter().filter(|one| some.contains(&one.actor.partition()));
        ensure!(self.list(&some, 2).await?.iter().eq(of_some), "the list of some partitions differs");
        let gone = &all[30];
        self.change(&gone.actor, vec![clear(&gone.queue, None)]).await?;
        let after = Some((gone.actor.clone(), gone.queue.clone()));
        let rest = done("list_queues", self.store.list_queues(partitions.clone(), after, 10_000).await)?;
        let rest = rest.iter().filter(|one| actors.contains(&one.actor));
        ensure!(rest.eq(&all[31..]), "a list did not go on after a queue that is gone");
        for actor in &actors {
            self.change(actor, queues.iter().map(|queue| clear(queue, None)).collect()).await?;
        }
        let left = self.list(&partitions, 100).await?;
        ensure!(left.is_empty(), "a list has queues without messages: {left:?}");
        Ok(())
    }
}
