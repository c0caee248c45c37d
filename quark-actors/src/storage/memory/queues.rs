//! The messages and keys of the store in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::time::SystemTime;

use quark_core::Text;

use crate::storage::ActorKey;
use crate::storage::queues::{
    DueMessages, MessageId, PageSize, Progress, Queue, QueueSummary, StoredKey, StoredMessage,
};

#[derive(Default)]
pub(super) struct Queues {
    actors: BTreeMap<(u16, ActorKey), Inbox>,
    /// For each partition, its queues by their due times, except those that were set aside.
    times: BTreeMap<u16, BTreeSet<(SystemTime, ActorKey, Queue)>>,
    /// Numbers the messages, and the moments at which they become first.
    counter: u64,
    keys: BTreeMap<(ActorKey, Text), StoredKey>,
    key_ends: BTreeSet<(SystemTime, ActorKey, Text)>,
}

#[derive(Default)]
struct Inbox {
    queues: BTreeMap<Queue, Messages>,
    /// The queues for turns, by the `rank` of each.
    ranks: BTreeMap<(SystemTime, u64), Queue>,
}

#[derive(Default)]
struct Messages {
    by_position: BTreeMap<u64, StoredMessage>,
    positions: HashMap<MessageId, u64>,
    rank: Option<(SystemTime, u64)>,
}

impl Messages {
    fn first(&self) -> Option<&StoredMessage> {
        self.by_position.values().next()
    }

    fn summary(&self, actor: &ActorKey, queue: &Queue) -> Option<QueueSummary> {
        let (first, length) = (self.first()?, self.by_position.len() as u64);
        let (actor, queue) = (actor.clone(), queue.clone());
        Some(QueueSummary { actor, queue, length, sent: first.sent, due: first.progress.due })
    }
}

impl Queues {
    fn inbox(&self, actor: &ActorKey) -> Option<&Inbox> {
        self.actors.get(&(actor.partition(), actor.clone()))
    }

    fn messages(&self, actor: &ActorKey, queue: &Queue) -> Option<&Messages> {
        self.inbox(actor)?.queues.get(queue)
    }

    /// Returns the version of a message, and whether it is the first of its queue.
    pub(super) fn find(&self, actor: &ActorKey, queue: &Queue, id: MessageId) -> Option<(u64, bool)> {
        let messages = self.messages(actor, queue)?;
        let message = &messages.by_position[messages.positions.get(&id)?];
        Some((message.progress.version, messages.first() == Some(message)))
    }

    /// Changes a queue, and keeps its rank and its time right.
    fn change(&mut self, actor: &ActorKey, queue: &Queue, change: impl FnOnce(&mut Messages, u64)) {
        self.counter += 1;
        let place = (actor.partition(), actor.clone());
        let inbox = self.actors.entry(place.clone()).or_default();
        let messages = inbox.queues.entry(queue.clone()).or_default();
        let front = |messages: &Messages| messages.first().map(|first| (first.id, first.progress.due));
        let before = front(messages);
        change(messages, self.counter);
        let after = front(messages);
        if after != before && queue.is_for_turns() {
            messages.rank.and_then(|rank| inbox.ranks.remove(&rank));
            messages.rank = after.map(|(_, due)| (due, self.counter));
            inbox.ranks.extend(messages.rank.map(|rank| (rank, queue.clone())));
        }
        if after != before && *queue != Queue::ASIDE {
            let (times, entry) =
                (self.times.entry(place.0).or_default(), |(_, due)| (due, actor.clone(), queue.clone()));
            if let Some(before) = before {
                times.remove(&entry(before));
            }
            times.extend(after.map(entry));
        }
        if after.is_none() {
            inbox.queues.remove(queue);
        }
        if inbox.queues.is_empty() {
            self.actors.remove(&place);
        }
    }

    /// Returns true if the queue is new.
    pub(super) fn append(&mut self, actor: &ActorKey, queue: &Queue, message: StoredMessage) -> bool {
        let is_new = self.messages(actor, queue).is_none();
        self.change(actor, queue, |messages, position| {
            if *messages.positions.entry(message.id).or_insert(position) == position {
                messages.by_position.insert(position, message);
            }
        });
        is_new
    }

    pub(super) fn remove(&mut self, actor: &ActorKey, queue: &Queue, id: MessageId) {
        self.change(actor, queue, |messages, _| {
            messages.positions.remove(&id).and_then(|position| messages.by_position.remove(&position));
        });
    }

    pub(super) fn update(&mut self, actor: &ActorKey, queue: &Queue, id: MessageId, progress: Progress) {
        self.change(actor, queue, |messages, _| {
            if let Some(message) = messages.positions.get(&id).and_then(|at| messages.by_position.get_mut(at))
            {
                message.progress = progress;
            }
        });
    }

    pub(super) fn clear(&mut self, actor: &ActorKey, queue: &Queue, sender: Option<&Queue>) {
        self.change(actor, queue, |Messages { by_position, positions, .. }, _| {
            by_position.retain(|_, message| sender.is_some_and(|sender| message.sender != *sender));
            positions.retain(|_, position| by_position.contains_key(position));
        });
    }

    pub(super) fn due(&self, actor: &ActorKey, now: SystemTime, size: PageSize) -> DueMessages {
        let (mut page, mut bytes) = (DueMessages::default(), 0);
        let Some(inbox) = self.inbox(actor) else { return page };
        let later = (Bound::Excluded((now, u64::MAX)), Bound::Unbounded);
        page.next = inbox.ranks.range(later).next().map(|((due, _), _)| *due);
        // Retries come first, because queues that are due at once could keep them waiting for ever.
        let at_once = (SystemTime::UNIX_EPOCH, u64::MAX);
        let retries = inbox.ranks.range((Bound::Excluded(at_once), Bound::Included((now, u64::MAX))));
        for (_, queue) in retries.chain(inbox.ranks.range(..=at_once)) {
            if page.queues.len() == size.queues || bytes >= size.bytes {
                page.has_more = true;
                break;
            }
            let all = &inbox.queues[queue].by_position;
            let fits = |message: &&StoredMessage| {
                let fits = bytes < size.bytes;
                bytes += message.body.len();
                fits
            };
            let front: Vec<_> = all.values().take(size.each).take_while(fits).cloned().collect();
            page.has_more |= front.len() < all.len();
            page.queues.push((queue.clone(), front));
        }
        page
    }

    pub(super) fn read(
        &self,
        actor: &ActorKey,
        queue: &Queue,
        after: Option<u64>,
        most: usize,
    ) -> Vec<(u64, StoredMessage)> {
        let start = after.map_or(0, |after| after.saturating_add(1));
        let all = self.messages(actor, queue).into_iter().flat_map(|all| all.by_position.range(start..));
        all.take(most).map(|(position, message)| (*position, message.clone())).collect()
    }

    pub(super) fn list(
        &self,
        partitions: &[u16],
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> Vec<QueueSummary> {
        let start = after
            .as_ref()
            .map_or(Bound::Unbounded, |(actor, _)| Bound::Included((actor.partition(), actor.clone())));
        let actors = self.actors.range((start, Bound::Unbounded));
        let actors = actors.filter(|((partition, _), _)| partitions.binary_search(partition).is_ok());
        let queues = actors.flat_map(|((_, actor), inbox)| {
            let start = match &after {
                Some((last, queue)) if last == actor => Bound::Excluded(queue),
                _ => Bound::Unbounded,
            };
            inbox
                .queues
                .range((start, Bound::Unbounded))
                .filter_map(|(queue, messages)| messages.summary(actor, queue))
        });
        queues.take(most).collect()
    }

    pub(super) fn list_due(
        &self,
        partitions: &[u16],
        until: SystemTime,
        after: Option<&QueueSummary>,
        most: usize,
    ) -> Vec<QueueSummary> {
        let first = after.map_or(0, |after| after.actor.partition());
        let wanted =
            self.times.range(first..).filter(|(partition, _)| partitions.binary_search(partition).is_ok());
        let due = wanted.flat_map(|(partition, times)| {
            let start = after.filter(|_| *partition == first).map_or(Bound::Unbounded, |after| {
                Bound::Excluded((after.due, after.actor.clone(), after.queue.clone()))
            });
            times.range((start, Bound::Unbounded)).take_while(|(due, ..)| *due <= until)
        });
        due.filter_map(|(_, actor, queue)| self.messages(actor, queue)?.summary(actor, queue))
            .take(most)
            .collect()
    }

    pub(super) fn key(&self, actor: &ActorKey, name: &Text) -> Option<&StoredKey> {
        self.keys.get(&(actor.clone(), name.clone()))
    }

    pub(super) fn key_names(&self, actor: &ActorKey, most: usize) -> Vec<Text> {
        let own = self.keys.range((actor.clone(), Text::default())..).take_while(|((of, _), _)| of == actor);
        own.take(most).map(|((_, name), _)| name.clone()).collect()
    }

    pub(super) fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> Vec<(ActorKey, StoredKey)> {
        let start =
            after.map_or(Bound::Unbounded, |(actor, key)| Bound::Excluded((key.until, actor, key.name)));
        let ends = self.key_ends.range((start, Bound::Unbounded)).take(most);
        ends.filter_map(|(_, actor, name)| Some((actor.clone(), self.key(actor, name)?.clone()))).collect()
    }

    pub(super) fn set_key(&mut self, actor: &ActorKey, key: StoredKey) {
        let (name, until) = (key.name.clone(), key.until);
        if let Some(old) = self.keys.insert((actor.clone(), name.clone()), key) {
            self.key_ends.remove(&(old.until, actor.clone(), old.name));
        }
        self.key_ends.insert((until, actor.clone(), name));
    }

    pub(super) fn sweep_keys(&mut self, now: SystemTime) {
        while self.key_ends.first().is_some_and(|(until, ..)| *until < now)
            && let Some((_, actor, name)) = self.key_ends.pop_first()
        {
            self.keys.remove(&(actor, name));
        }
    }
}
