//! What others have told the job of a run, and how far the run has read that.

use std::sync::atomic::{AtomicU64, Ordering};

use quark_core::Result;

use super::{Journal, Stage};
use crate::rules::workflows::entries::Entry;

/// How far a run has read what others have told its job.
#[derive(Clone, Copy, Default)]
pub(crate) struct News {
    /// See [`JobRow::news`](crate::storage::jobs::JobRow::news).
    pub(crate) count: u64,
    /// That of the last entry; `None` until the run knows the entries of earlier ones.
    pub(crate) position: Option<u64>,
}

#[derive(Default)]
pub(super) struct Inbox {
    taken: News,
    /// The count of the last read, of which a run that has left takes only the signals and what concerns the whole job.
    seen: u64,
}

impl Inbox {
    pub(super) fn start_at(&mut self, news: News) {
        self.taken = news;
    }
}

/// Lets those who ask for news at the same time share one read.
#[derive(Default)]
pub(super) struct NewsReads {
    begun: AtomicU64,
    /// Locked during a read. It has the number of the last one that has succeeded.
    last: tokio::sync::Mutex<u64>,
}

impl Journal {
    /// Stands for [`load`](Self::load) if no earlier run has stored an entry.
    pub(crate) fn load_nothing(&self) {
        self.lock().inbox.taken.position = Some(0);
    }

    pub(crate) fn news(&self) -> News {
        self.lock().inbox.taken
    }

    /// Returns the count of the news of which the entries have all that the end of the job needs.
    pub(crate) fn news_seen(&self) -> u64 {
        let inbox = &self.lock().inbox;
        inbox.seen.max(inbox.taken.count)
    }

    /// Has `read` look for news, unless another look has begun since this call. Returns what it returns; true without it.
    pub(crate) async fn read_news(&self, read: impl Future<Output = Result<bool>>) -> Result<bool> {
        let begun = self.news_reads.begun.load(Ordering::Acquire);
        let mut last = self.news_reads.last.lock().await;
        if *last > begun {
            return Ok(true);
        }
        let number = self.news_reads.begun.fetch_add(1, Ordering::AcqRel) + 1;
        let is_held = read.await?;
        if is_held {
            *last = number;
        }
        Ok(is_held)
    }

    /// Takes what others have told the job. With `read`, that is all up to there.
    pub(crate) fn take_news(&self, entries: Vec<Entry>, read: Option<News>) {
        self.change(|inner| {
            let is_running = self.stage.get() < Stage::Left;
            for entry in entries {
                let path = entry.path();
                if let Some(name) = entry.signal_name() {
                    if is_running {
                        inner.open.wake_for_signal(name);
                    }
                    inner.add(entry);
                } else if is_running || path.depth() == 0 {
                    inner.add(entry);
                    inner.open.wake(&path).inspect(|signal| signal.notify_one());
                }
            }
            inner.inbox.seen = read.map_or(inner.inbox.seen, |read| read.count);
            inner.verdict.give(inner.entries.verdict());
            inner.inbox.taken = read.filter(|_| is_running).unwrap_or(inner.inbox.taken);
        });
    }
}
