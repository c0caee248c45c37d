//! The owner's side of following: the newest entries of each log that has followers, and the polls that wait for more.
//!
//! Commits push their entries here, so followers that keep up cause no reads. Another silo may have written too, so only the store
//! can say that a log does not go on, and what was learned from it is checked at growing intervals.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use prost::Message as _;
use quark_core::{Error, ErrorKind, Request, Result, Text};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::window::{Batch, Head, MAX_ENTRIES, Poll, Window};
use crate::base::long_poll::hold_time;
use crate::storage::commit::Found;
use crate::storage::{ActorKey, Committer};
use crate::values::collection_rows::{Index, ItemChanges, Kind, Query, Wanted, check_name};
use crate::values::refusal::respond;

/// The longest time for which a poll waits.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Entries stay for once to twice this time, and so does a feed without polls.
const LINGER: Duration = Duration::from_secs(2);
/// The size of a feed's entries, and of an answer.
const MAX_BYTES: usize = 1 << 20;
/// The shortest and the longest time for which a feed is trusted.
const FIRST_CHECK: Duration = Duration::from_millis(500);
const LAST_CHECK: Duration = Duration::from_secs(30);

/// The feeds of one actor type, by actor id.
#[derive(Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<Text, Vec<Arc<Feed>>>>);

struct Feed {
    log: Text,
    tail: watch::Sender<Tail>,
    /// Held while the store is read, so that the polls behind it find the result. Has the last index that was read.
    reading: tokio::sync::Mutex<Index>,
}

struct Tail {
    /// Reaches the end of the log.
    window: Window,
    trusted_until: Instant,
    next_check: Duration,
    /// The window is that of a generation which has ended.
    is_deleted: bool,
    /// The actor belongs to another silo now.
    is_closed: bool,
    is_polled: bool,
    /// It was polled during the hand-over to this silo, when the last owner could still write.
    was_early: bool,
}

impl Feeds {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Text, Vec<Arc<Feed>>>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Takes a poll. The future answers it. `logs` are those of the type, if it lists them. `has_arrived` once the hand-over of the actor
    /// has ended.
    pub(crate) fn take(
        self: &Arc<Self>,
        request: Request,
        store: Committer,
        (encoding, logs): (Text, Option<&[Text]>),
        max_payload: usize,
        has_arrived: bool,
    ) -> impl Future<Output = ()> + use<> {
        let poll = super::decode::<Poll>(request.payload().clone());
        let found = poll.and_then(|poll| {
            check_followed(&poll.log, request.actor_type(), logs)?;
            let feed = self.feed(&request.envelope().actor_id, &poll.log);
            feed.note_poll(&poll, has_arrived);
            Ok((feed, poll))
        });
        async move {
            let actor = ActorKey::new(request.actor_type(), request.actor_id());
            let deadline = Instant::now() + hold_time(&request, MAX_WAIT);
            let answer = async {
                let (feed, poll) = found?;
                feed.answer(&poll, (&store, &actor), MAX_BYTES.min(max_payload / 2), deadline).await
            };
            let answer = tokio::select! {
                biased;
                answer = answer => answer,
                error = super::store_is_late(&request) => Err(error),
                () = request.abandoned() => return,
            };
            let encoded = |batch| Batch { encoding: encoding.into(), ..batch }.encode_to_vec().into();
            respond(request, answer.map(encoded));
        }
    }

    fn feed(self: &Arc<Self>, id: &Text, log: &str) -> Arc<Feed> {
        let mut all = self.lock();
        let feeds = all.entry(id.clone()).or_default();
        if let Some(feed) = feeds.iter().find(|feed| feed.log == log) {
            feed.change_quietly(|tail| tail.is_polled = true);
            return feed.clone();
        }
        let tail = Tail {
            window: Window::default(),
            trusted_until: Instant::now(),
            next_check: FIRST_CHECK,
            is_deleted: false,
            is_closed: false,
            is_polled: true,
            was_early: false,
        };
        let feed = Arc::new(Feed {
            log: log.into(),
            tail: watch::Sender::new(tail),
            reading: tokio::sync::Mutex::default(),
        });
        feeds.push(feed.clone());
        tokio::spawn(Self::expire(Arc::downgrade(self), id.clone(), Arc::downgrade(&feed)));
        feed
    }

    /// Drops the old entries of a feed, and the feed when nobody polls it.
    async fn expire(this: Weak<Self>, id: Text, feed: Weak<Feed>) {
        let mut old = 0;
        loop {
            sleep(LINGER).await;
            let Some((this, feed)) = this.upgrade().zip(feed.upgrade()) else { return };
            let (mut all, mut is_used) = (this.lock(), false);
            feed.change_quietly(|tail| {
                tail.window.shrink(old, MAX_BYTES);
                // One reference is the list's, and one is this.
                let has_polls = Arc::strong_count(&feed) > 2;
                (old, is_used) =
                    (tail.window.end(), std::mem::replace(&mut tail.is_polled, has_polls) || has_polls);
            });
            if !is_used && let Some(feeds) = all.get_mut(&id) {
                feeds.retain(|other| !Arc::ptr_eq(other, &feed));
                if feeds.is_empty() {
                    all.remove(&id);
                }
            }
        }
    }

    fn of(&self, id: &str) -> Vec<Arc<Feed>> {
        self.lock().get(id).cloned().unwrap_or_default()
    }

    /// Passes on the entries of a commit that is stored.
    pub(crate) fn push(&self, id: &str, changes: &ItemChanges) {
        for feed in self.of(id) {
            let Ok((head, collection)) = Head::of(changes.index(), &feed.log)
                .and_then(|head| Ok((head, changes.index().find(&feed.log, Kind::Log)?)))
            else {
                feed.outdate();
                continue;
            };
            feed.tail.send_if_modified(|tail| {
                let is_new = *tail.window.head() != head;
                if is_new {
                    tail.window.shrink(0, MAX_BYTES);
                    tail.window.extend(
                        head,
                        collection.into_iter().flat_map(|collection| changes.appended(collection)).collect(),
                    );
                }
                (tail.trusted_until, tail.is_deleted) = (Instant::now() + LAST_CHECK, false);
                is_new
            });
        }
    }

    /// Records that a state of the actor is stored, which may be its first.
    pub(crate) fn note_state(&self, id: &str) {
        for feed in self.of(id) {
            let is_news = !feed.tail.borrow().window.has_actor();
            if is_news {
                feed.outdate();
            }
        }
    }

    /// Records that the deletion of an actor is stored.
    pub(crate) fn end(&self, id: &str) {
        self.of(id).iter().for_each(|feed| feed.tail.send_modify(|tail| tail.is_deleted = true));
    }

    /// Records that the store may have entries which were not pushed.
    pub(crate) fn outdate(&self, id: &str) {
        self.of(id).iter().for_each(|feed| feed.outdate());
    }

    /// Sends the followers of these actors away, so that they look for the owner again.
    pub(crate) fn close(&self, matches: impl Fn(&str) -> bool) {
        let closed: Vec<_> =
            self.lock().extract_if(.., |id, _| matches(id)).flat_map(|(_, feeds)| feeds).collect();
        closed.iter().for_each(|feed| feed.tail.send_modify(|tail| tail.is_closed = true));
    }
}

impl Feed {
    fn change_quietly(&self, change: impl FnOnce(&mut Tail)) {
        self.tail.send_if_modified(|tail| {
            change(tail);
            false
        });
    }

    /// A new follower must not begin with what was read during a hand-over, because the last owner may have deleted the actor since.
    fn note_poll(&self, poll: &Poll, has_arrived: bool) {
        let was_early = self.tail.borrow().was_early || !has_arrived;
        self.change_quietly(|tail| tail.was_early = !has_arrived || was_early && poll.waits);
        if was_early && !poll.waits {
            self.outdate();
        }
    }

    fn outdate(&self) {
        self.tail.send_modify(|tail| (tail.trusted_until, tail.next_check) = (Instant::now(), FIRST_CHECK));
    }

    async fn answer(
        &self,
        poll: &Poll,
        store: (&Committer, &ActorKey),
        bytes: usize,
        deadline: Instant,
    ) -> Result<Batch> {
        let (mut changes, mut has_waited) = (self.tail.subscribe(), false);
        loop {
            let known = changes.borrow_and_update().answer(poll, bytes, has_waited);
            let batch = match known {
                Some(batch) => batch,
                None => self.read(poll, store, bytes).await?,
            };
            let (until, is_closed) = {
                let tail = changes.borrow();
                (tail.trusted_until.max(Instant::now() + FIRST_CHECK / 4), tail.is_closed)
            };
            if !poll.waits
                || is_closed
                || batch.is_over
                || !batch.entries.is_empty()
                || Instant::now() >= deadline
            {
                return Ok(batch);
            }
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep_until(until.min(deadline)) => {}
            }
            has_waited = true;
        }
    }

    /// Answers from the store, unless another poll has just read what is needed.
    async fn read(
        &self,
        poll: &Poll,
        (store, actor): (&Committer, &ActorKey),
        bytes: usize,
    ) -> Result<Batch> {
        let mut index = self.reading.lock().await;
        let mut changes = self.tail.subscribe();
        if let Some(batch) = changes.borrow_and_update().answer(poll, bytes, false) {
            return Ok(batch);
        }
        let start = poll.position.unwrap_or(0).saturating_sub(1);
        let limit = if poll.position.is_some() { MAX_ENTRIES } else { 0 };
        let query = Query::page(&self.log, Wanted::Entries { start: Some(start), limit }, bytes);
        let entries;
        (*index, entries) = query.stored(store, actor, index.clone()).await?;
        let head = match index.generation() {
            0 => Head::without_generation(matches!(store.read(actor.clone()).await?, Found::Record(..))),
            _ => Head::of(&index, &self.log)?,
        };
        let window = Window::of_page(head, start, entries.into_iter().map(|(_, entry)| entry));
        let answer = window.answer(poll, bytes);
        self.tail.send_if_modified(|tail| !changes.has_changed().unwrap_or(true) && tail.learn(window));
        answer?.ok_or_else(|| {
            let message = format!("the store lacks entries of the log {} from {start} on", self.log);
            Error::new(ErrorKind::Protocol, message)
        })
    }
}

impl Tail {
    /// Returns the answer to a poll, unless the store must give it.
    fn answer(&self, poll: &Poll, bytes: usize, has_waited: bool) -> Option<Batch> {
        if self.is_closed {
            // A new follower must learn whether the actor exists.
            let first = poll.position.filter(|_| poll.waits)?;
            return Some(Batch { generation: poll.generation, first, stamp: poll.stamp, ..Batch::default() });
        }
        // A follower that has not seen this generation may have come after its end.
        let is_of_this_generation = has_waited || poll.generation != 0;
        if poll.position.is_none() || self.is_deleted && !is_of_this_generation {
            return None;
        }
        let batch = self.window.answer(poll, bytes).ok()?.filter(|batch| !batch.is_over)?;
        let is_trusted = Instant::now() < self.trusted_until;
        let is_over = self.is_deleted && batch.entries.is_empty();
        (is_trusted || is_over && self.window.generation() == 0).then_some(Batch { is_over, ..batch })
    }

    /// Takes what the store has shown. Returns true if that is news.
    fn learn(&mut self, read: Window) -> bool {
        let is_new = read.head() != self.window.head() || self.is_deleted;
        if read.reaches_end() && (is_new || read.len() > self.window.len()) {
            self.window = read;
        } else if is_new {
            self.window = Window::at_end(read.head().clone());
        }
        self.is_deleted = false;
        if Instant::now() >= self.trusted_until {
            self.trusted_until = Instant::now() + self.next_check;
            self.next_check = LAST_CHECK.min(2 * self.next_check);
        }
        is_new
    }
}

fn check_followed(log: &str, actor_type: &str, logs: Option<&[Text]>) -> Result<()> {
    check_name(log)?;
    let problem = match logs {
        _ if log.starts_with('_') => "begins with _, so only its actor can read it".to_owned(),
        Some([]) => format!("{actor_type} has no log to follow"),
        Some(logs) if !logs.iter().any(|name| name == log) => {
            format!("{actor_type} has no such log; it has {}", logs.join(", "))
        }
        _ => return Ok(()),
    };
    Err(Error::invalid("log", log, &problem))
}
