//! Finds out whether a job's steps with an undo are undone, and its children too. Only then can a new job repeat it safely.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quark_core::Result;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::api::jobs::JobStatus;
use crate::engine::jobs::reads;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::rules::workflows::{Entry, EntryKind};
use crate::storage::ActorKey;
use crate::storage::jobs::Stage;
use crate::storage::queues::Queue;

/// The number of messages that are read at a time.
const PAGE: usize = 1_000;

/// When the read has begun, and the queues of the undos that it has found.
type Unhandled = Option<(Instant, HashSet<Queue>)>;

pub(super) struct UndoChecks<'a> {
    link: &'a StoreLink,
    /// Thousands of jobs may have the same receiver, so they share its reads.
    receivers: Mutex<HashMap<ActorKey, Arc<Mutex<Unhandled>>>>,
}

impl<'a> UndoChecks<'a> {
    pub(super) fn new(link: &'a StoreLink) -> Self {
        Self { link, receivers: Mutex::default() }
    }

    /// Returns why the job must not run again. With `is_forced`, the operator has seen to all that Quark will not undo.
    pub(super) async fn obstacle(&self, job: &StoredJob, is_forced: bool) -> Result<Option<&'static str>> {
        let mut family = vec![job.clone()];
        while let Some(job) = family.pop() {
            let record = job.record();
            if !job.status().has_ended() {
                return Ok(Some("has a child that is still ending"));
            }
            if !record.doubts.is_empty() && !is_forced {
                return Ok(Some("has a step with an unknown outcome; check it, and then use --force"));
            }
            if job.status() == JobStatus::Done && !is_forced {
                return Ok(Some(
                    "has a child that has succeeded, and was not undone; reverse its steps, and then use --force",
                ));
            }
            let entries = reads::entries(self.link, job.id()).await?;
            let mut undos = if record.has_sent_undos { entries.undos() } else { Vec::new() };
            undos.extend(
                entries
                    .of_kind(EntryKind::Undone)
                    .filter_map(|loser| entries.get(&loser.path(), EntryKind::Outcome)),
            );
            let receivers: HashSet<_> = undos.iter().filter_map(|entry| Some(entry.undo()?.to())).collect();
            for receiver in receivers {
                if !self.has_handled(&receiver, &Queue::undos(job.id().message())).await? {
                    return Ok(Some("has a compensation that has not arrived, or has not succeeded"));
                }
            }
            for begun in entries.of_kind(EntryKind::Begun) {
                let (Some(child), step) = (begun.child(), begun.path()) else { continue };
                // The undo of its step stands for all that a child has done.
                if entries.get(&step, EntryKind::Outcome).and_then(Entry::undo).is_some() {
                    continue;
                }
                let has_succeeded = entries.delivered(&step).is_some_and(|end| end.outcome().is_ok());
                match reads::load(self.link, &child).await? {
                    None if has_succeeded && !is_forced => {
                        return Ok(Some(
                            "has a child that has succeeded, and is forgotten; check what it did, and then use --force",
                        ));
                    }
                    child => family.extend(child),
                }
            }
        }
        Ok(None)
    }

    /// An undo leaves its queue for a job's row or for the dead letters, so those are read later.
    async fn has_handled(&self, receiver: &ActorKey, queue: &Queue) -> Result<bool> {
        if self.link.first_message(receiver.clone(), queue.clone()).await?.is_some() {
            return Ok(false);
        }
        let asked = Instant::now();
        let shared = self.receivers.lock().await.entry(receiver.clone()).or_default().clone();
        let mut last = shared.lock().await;
        if last.as_ref().is_none_or(|(began, _)| *began <= asked) {
            *last = Some((Instant::now(), self.unhandled(receiver).await?));
        }
        Ok(last.as_ref().is_some_and(|(_, unhandled)| !unhandled.contains(queue)))
    }

    async fn unhandled(&self, receiver: &ActorKey) -> Result<HashSet<Queue>> {
        let mut jobs = reads::open_rows(self.link, receiver).await?;
        jobs.extend(reads::rows_of(self.link, receiver, Stage::Ended).await?);
        // The successor of an undo that was run again may have come between the two reads.
        let read: HashSet<_> = jobs.iter().map(|row| row.id.to_string()).collect();
        jobs.retain(|row| {
            row.state.status != JobStatus::Done
                && !read.contains(&StoredJob::listed(row.clone()).record().run_again_as)
        });
        let mut senders: HashSet<_> = jobs.into_iter().map(|row| row.start.sender).collect();
        let mut pages = Pages::of(self.link, receiver, Queue::ASIDE);
        while let Some(page) = pages.next(PAGE).await? {
            senders.extend(page.into_iter().map(|message| message.sender));
        }
        Ok(senders)
    }
}
