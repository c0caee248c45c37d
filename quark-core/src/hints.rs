//! Hints tell other processes to look at the database now, and not at their next poll. Not a stable interface.
//!
//! 1. **A hint only saves time.** Whoever listens also polls, so any hint may be lost, late or false.
//! 2. **It is sent after the commit**, in a statement of its own. A process sends the first at once, and merges further ones.
//! 3. **A listener is *calm* while hints reach it**, and may poll less often then. That takes an echo, and it ends for a while when a poll
//!    finds what no hint tells of.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, interval_at, sleep};

use crate::process::fork::{PerProcess, is_forked};
use crate::ring::hash;
use crate::types::backoff::Backoff;

/// The least time between two statements of a process.
pub const MERGED_FOR: Duration = Duration::from_millis(50);
/// The most hints in one statement, for which PostgreSQL allows 8,000 bytes. Further ones are dropped.
const MAX_MERGED: usize = 500;
/// The pauses after the database has refused to send, or to let the process listen.
const REFUSED: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// A process goes on listening for up to this long after its last listener.
const LINGERS_FOR: Duration = Duration::from_secs(10);
/// The time for which a listener is not calm after it has missed something.
const WARY_FOR: Duration = Duration::from_secs(600);
/// A hint that has not arrived within this time counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(1);

/// Each batch of hints holds a clone of this until it is sent.
static UNSENT: PerProcess<Mutex<Arc<()>>> = PerProcess::new();

/// Blocks until the hints that wait now are sent or lost, for a process that is about to end.
pub fn flush() {
    if is_forked() {
        return;
    }
    let (unsent, began) = (std::mem::take(&mut *locked(UNSENT.get())), std::time::Instant::now());
    while Arc::strong_count(&unsent) > 1 && began.elapsed() < LOST_AFTER {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Says that something has changed. Processes exchange it as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hint {
    topic: u32,
    partition: Option<u16>,
}

impl Hint {
    const ECHO: Self = Self { topic: 0, partition: None };

    /// Only a hash of the topic is sent.
    #[must_use]
    pub fn new(topic: &str) -> Self {
        Self { topic: hash(topic), partition: None }
    }

    /// Says where to look.
    #[must_use]
    pub fn in_partition(self, partition: u16) -> Self {
        Self { partition: Some(partition), ..self }
    }

    fn parse(word: &str) -> Option<Self> {
        let (topic, partition) = word.split_once(':').unwrap_or((word, ""));
        Some(Self {
            topic: u32::from_str_radix(topic, 16).ok()?,
            partition: u16::from_str_radix(partition, 16).ok(),
        })
    }
}

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.topic)?;
        self.partition.map_or(Ok(()), |partition| write!(f, ":{partition:x}"))
    }
}

/// The way of hints through one database.
pub trait HintChannel: Send + Sync + 'static {
    /// Returns false if that has failed.
    fn send(&self, text: String) -> BoxFuture<'_, bool>;

    /// Returns the texts that are sent from now on, until the connection ends; `None` if the process cannot listen.
    fn listen(&self) -> BoxFuture<'_, Option<BoxStream<'static, String>>>;

    /// Follows the end of listening, if it takes more than to drop the texts.
    fn unlisten(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns true if listeners need to know the partitions.
    fn has_partitions(&self) -> bool {
        false
    }
}

/// Sends and hears the hints of one channel. Clones share that.
#[derive(Clone)]
pub struct Hints(Arc<Owner>);

/// Ends the listening with the last clone, so that no connection outlives its store.
struct Owner(Arc<Shared>);

struct Shared {
    channel: Box<dyn HintChannel>,
    outbox: Mutex<Outbox>,
    audience: Mutex<Audience>,
    has_echo: AtomicBool,
}

#[derive(Default)]
struct Outbox {
    hints: BTreeSet<Hint>,
    /// See [`UNSENT`].
    unsent: Option<Arc<()>>,
    /// The last statement has failed, so no exit waits for the next.
    is_refused: bool,
    task: Option<AbortHandle>,
}

#[derive(Default)]
struct Audience {
    by_topic: BTreeMap<u32, Vec<Arc<Inbox>>>,
    task: Option<AbortHandle>,
}

#[derive(Default)]
struct Inbox {
    news: Mutex<News>,
    arrived: Notify,
}

/// What has arrived since a listener has last asked, and what has not.
#[derive(Default)]
struct News {
    topics: BTreeSet<u32>,
    partitions: BTreeSet<u16>,
    /// The topic of a hint that a poll may have overtaken, and the time of that poll.
    expected: Option<(u32, Instant)>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

/// Starts a task unless it runs. It may also have ended with its runtime.
fn keep_running(task: &mut Option<AbortHandle>, work: impl Future<Output = ()> + Send + 'static) {
    if task.as_ref().is_none_or(AbortHandle::is_finished) {
        *task = Some(tokio::spawn(work).abort_handle());
    }
}

impl Hints {
    /// It does nothing before its first use.
    pub fn new(channel: impl HintChannel) -> Self {
        let (outbox, audience, has_echo) = Default::default();
        Self(Arc::new(Owner(Arc::new(Shared { channel: Box::new(channel), outbox, audience, has_echo }))))
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.0.0
    }

    /// Sends hints in the background.
    pub fn send(&self, hints: impl IntoIterator<Item = Hint>) {
        self.shared().send(hints);
    }

    /// Sends a rare hint by itself, for a process that may be about to end.
    pub async fn send_now(&self, hint: Hint) {
        self.shared().channel.send(hint.to_string()).await;
    }

    /// Returns a listener, which has no topics yet.
    #[must_use]
    pub fn listener(&self) -> Listener {
        let (topics, inbox, last_miss) = Default::default();
        Listener { hints: Some(self.clone()), topics, inbox, last_miss }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        locked(&self.0.audience).task.iter().for_each(AbortHandle::abort);
    }
}

impl Shared {
    fn send(self: &Arc<Self>, hints: impl IntoIterator<Item = Hint>) {
        let (mut outbox, has_partitions) = (locked(&self.outbox), self.channel.has_partitions());
        for Hint { topic, partition } in hints {
            if outbox.hints.len() < MAX_MERGED {
                outbox.hints.insert(Hint { topic, partition: partition.filter(|_| has_partitions) });
            }
        }
        if !outbox.hints.is_empty() {
            if !outbox.is_refused {
                outbox.unsent.get_or_insert_with(|| locked(UNSENT.get()).clone());
            }
            keep_running(&mut outbox.task, self.clone().empty_outbox());
        }
    }

    async fn empty_outbox(self: Arc<Self>) {
        let (this, mut pauses) = (Arc::downgrade(&self), REFUSED);
        drop(self);
        while let Some(this) = this.upgrade()
            && let Some((text, unsent)) = this.take_text()
        {
            let is_sent = this.channel.send(text).await;
            this.set_refused(!is_sent);
            drop((this, unsent));
            sleep(if is_sent { MERGED_FOR } else { pauses.next_wait() }).await;
        }
    }

    fn set_refused(&self, is_refused: bool) {
        let mut outbox = locked(&self.outbox);
        outbox.is_refused = is_refused;
        outbox.unsent.take_if(|_| is_refused);
    }

    /// If there is none, the task must end.
    fn take_text(&self) -> Option<(String, Option<Arc<()>>)> {
        let mut outbox = locked(&self.outbox);
        let words: Vec<_> = std::mem::take(&mut outbox.hints).iter().map(Hint::to_string).collect();
        outbox.task.take_if(|_| words.is_empty());
        (!words.is_empty()).then(|| (words.join(" "), outbox.unsent.take()))
    }

    async fn listen(self: Arc<Self>) {
        let mut checks = interval_at(Instant::now() + LINGERS_FOR, LINGERS_FOR);
        loop {
            let is_deserted = async {
                loop {
                    checks.tick().await;
                    if locked(&self.audience).by_topic.is_empty() {
                        return;
                    }
                }
            };
            tokio::select! {
                biased;
                () = self.hear_all() => {}
                () = is_deserted => {}
            }
            self.set_echo(false);
            self.channel.unlisten().await;
            let mut audience = locked(&self.audience);
            if audience.by_topic.is_empty() {
                audience.task = None;
                return;
            }
        }
    }

    /// Listens again whenever the connection has ended.
    async fn hear_all(self: &Arc<Self>) {
        let mut pauses = REFUSED;
        loop {
            if let Some(mut texts) = self.channel.listen().await {
                self.send([Hint::ECHO]);
                while let Some(text) = texts.next().await {
                    self.set_echo(true);
                    self.hear(&text);
                    pauses.reset();
                }
                self.set_echo(false);
            }
            sleep(pauses.next_wait()).await;
        }
    }

    fn hear(&self, text: &str) {
        let audience = locked(&self.audience);
        for Hint { topic, partition } in text.split(' ').filter_map(Hint::parse) {
            for inbox in audience.by_topic.get(&topic).into_iter().flatten() {
                let mut news = locked(&inbox.news);
                news.topics.insert(topic);
                news.partitions.extend(partition);
                news.expected.take_if(|(expected, since)| *expected == topic && since.elapsed() < LOST_AFTER);
                inbox.arrived.notify_one();
            }
        }
    }

    /// Around such a change, hints may have been lost, so all listeners look.
    fn set_echo(&self, has_echo: bool) {
        if self.has_echo.swap(has_echo, Ordering::Relaxed) != has_echo {
            locked(&self.audience).by_topic.values().flatten().for_each(|inbox| inbox.arrived.notify_one());
        }
    }
}

/// Hears the hints with some topics. The default is for a store without hints, and hears none.
#[derive(Default)]
pub struct Listener {
    hints: Option<Hints>,
    topics: BTreeSet<u32>,
    inbox: Arc<Inbox>,
    last_miss: Option<Instant>,
}

impl Listener {
    /// Adds the topic of a hint.
    pub fn follow(&mut self, Hint { topic, .. }: Hint) {
        if let Some(hints) = &self.hints
            && self.topics.insert(topic)
        {
            let mut audience = locked(&hints.shared().audience);
            audience.by_topic.entry(topic).or_default().push(self.inbox.clone());
            keep_running(&mut audience.task, hints.shared().clone().listen());
        }
    }

    /// Waits for a hint, unless one has come since the last time. Returns the partitions that were named.
    pub async fn next(&self) -> BTreeSet<u16> {
        self.next_with_topics().await.1
    }

    /// The same, but it also returns the hints that have come, without their partitions.
    pub async fn next_with_topics(&self) -> (Vec<Hint>, BTreeSet<u16>) {
        self.inbox.arrived.notified().await;
        let mut news = locked(&self.inbox.news);
        let topics =
            std::mem::take(&mut news.topics).into_iter().map(|topic| Hint { topic, partition: None });
        (topics.collect(), std::mem::take(&mut news.partitions))
    }

    /// Records that a poll has found what this hint should tell of. That is a miss, unless the poll has only overtaken it.
    pub fn expect(&mut self, Hint { topic, .. }: Hint) {
        let mut news = locked(&self.inbox.news);
        if !news.topics.contains(&topic) {
            let missed = news.expected.replace((topic, Instant::now()));
            self.last_miss = self.last_miss.max(missed.map(|(_, since)| since));
        }
    }

    /// Records that a poll has found what no hint has told of.
    pub fn note_miss(&mut self) {
        self.last_miss = Some(Instant::now());
    }

    /// Returns true while its owner may poll less often.
    #[must_use]
    pub fn is_calm(&self) -> bool {
        let expected = locked(&self.inbox.news).expected.map(|(_, since)| since);
        self.hints.as_ref().is_some_and(|hints| hints.shared().has_echo.load(Ordering::Relaxed))
            && self.last_miss.max(expected).is_none_or(|miss| miss.elapsed() >= WARY_FOR)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let Some(hints) = &self.hints else { return };
        let by_topic = &mut locked(&hints.shared().audience).by_topic;
        for topic in &self.topics {
            let inboxes = by_topic.entry(*topic).or_default();
            inboxes.retain(|inbox| !Arc::ptr_eq(inbox, &self.inbox));
            if inboxes.is_empty() {
                by_topic.remove(topic);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::broadcast;

    use super::*;

    #[derive(Clone)]
    struct Air {
        texts: broadcast::Sender<String>,
        sent: Arc<Mutex<Vec<String>>>,
        loses_all: bool,
    }

    impl Air {
        fn new(loses_all: bool) -> Self {
            Self { texts: broadcast::Sender::new(16), sent: Arc::default(), loses_all }
        }
    }

    impl HintChannel for Air {
        fn send(&self, text: String) -> BoxFuture<'_, bool> {
            locked(&self.sent).push(text.clone());
            let _ = (!self.loses_all).then(|| self.texts.send(text));
            async { true }.boxed()
        }

        fn listen(&self) -> BoxFuture<'_, Option<BoxStream<'static, String>>> {
            let next = async |mut texts: broadcast::Receiver<_>| Some((texts.recv().await.ok()?, texts));
            async move { Some(futures_util::stream::unfold(self.texts.subscribe(), next).boxed()) }.boxed()
        }

        fn has_partitions(&self) -> bool {
            true
        }
    }

    async fn listening(hints: &Hints, topic: &str) -> Listener {
        let mut listener = hints.listener();
        listener.follow(Hint::new(topic));
        sleep(2 * MERGED_FOR).await;
        listener.next().now_or_never();
        listener
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_hint_goes_at_once_and_further_ones_are_merged() {
        let air = Air::new(false);
        let hints = Hints::new(air.clone());
        let (mail, other) = (listening(&hints, "mail").await, listening(&hints, "other").await);
        let began = Instant::now();
        hints.send([Hint::new("mail").in_partition(1_023)]);
        assert_eq!((mail.next().await, began.elapsed()), ([1_023].into(), Duration::ZERO));
        (0..2_000).for_each(|partition| hints.send([Hint::new("mail").in_partition(partition)]));
        assert_eq!((mail.next().await.len(), began.elapsed()), (MAX_MERGED, MERGED_FOR));
        assert!(matches!(&locked(&air.sent)[..], [_echo, _first, merged] if merged.len() < 8_000));
        assert_eq!(other.next().now_or_never(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_is_calm_only_with_an_echo_and_long_after_a_miss() {
        assert!(!listening(&Hints::new(Air::new(true)), "mail").await.is_calm());
        let mut listener = listening(&Hints::new(Air::new(false)), "mail").await;
        assert!(listener.is_calm());
        listener.note_miss();
        assert!(!listener.is_calm());
        sleep(WARY_FOR).await;
        assert!(listener.is_calm());
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_listens_only_while_it_has_listeners() {
        let air = Air::new(false);
        let hints = Hints::new(air.clone());
        for _ in 0..2 {
            let listener = listening(&hints, "mail").await;
            sleep(3 * LINGERS_FOR).await;
            assert!(listener.is_calm() && air.texts.receiver_count() == 1);
            drop(listener);
            sleep(LINGERS_FOR).await;
            assert_eq!(air.texts.receiver_count(), 0);
        }
    }
}
