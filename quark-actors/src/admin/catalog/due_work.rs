//! Whether a store has work that a worker could do now, or that is being done. `quark run --until-empty` asks this.

use std::collections::BTreeMap;

use quark_core::Result;

use super::backlog::first_waiters;
use crate::engine::controls::{self, Orders};
use crate::engine::job_census::waiting::Waiting;
use crate::persist::{JobPages, StoreLink};
use crate::storage::PARTITIONS;
use crate::storage::jobs::{JobClass, JobQuery, JobRow, JobStatus};

const PAGE: usize = 250;

/// What a worker runs.
pub struct Share {
    /// Each task with its queue, and each type of actors with none.
    pub types: BTreeMap<String, Option<String>>,
    /// The queues that it takes. Without any, it takes all.
    pub queues: Vec<String>,
}

impl Share {
    /// `named` is the queue that a start has named, or empty.
    fn has(&self, name: &str, named: &str) -> bool {
        let takes = |queue: &str| self.queues.is_empty() || self.queues.iter().any(|own| own == queue);
        let Some(own) = self.types.get(name) else { return false };
        own.as_deref().is_none_or(|own| takes(if named.is_empty() { own } else { named }))
    }

    /// Work that passes from a later read to an earlier one is missed, so a caller asks several times.
    pub(super) async fn has_work(&self, link: &StoreLink) -> Result<bool> {
        if let Some(store) = link.transactions()
            && store.has_intake().await?
        {
            return Ok(true);
        }
        let (now, paused) = (link.now().await?.shown, controls::read::<Orders>(link).await?.paused);
        let may_run = |name: &str, queue: &str| self.has(name, queue) && !paused.contains_key(name);
        let (partitions, mut after) = (Vec::from_iter(0..PARTITIONS), None);
        loop {
            let mut page = link.due_queues(partitions.clone(), now, after, PAGE).await?;
            if page.iter().any(|due| due.queue.has_messages() && self.has(&due.actor.actor_type, "")) {
                return Ok(true);
            } else if page.len() < PAGE {
                break;
            }
            after = page.pop();
        }
        let waiting = Waiting::count(link, |_| false).await?;
        let at_limits = first_waiters(link, &waiting.limits).await?;
        if waiting.ready.iter().any(|ready| may_run(&ready.task, &ready.queue))
            || at_limits.iter().any(|(job, _)| may_run(&job.actor().actor_type, ""))
        {
            return Ok(true);
        }
        let is_own = |row: &JobRow| {
            !row.state.status.has_ended() && may_run(&row.id.actor().actor_type, &row.start.queue)
        };
        let due = JobQuery::Due { partitions, until: now, ended_until: None };
        let running = JobQuery::Newest { class: JobClass::Status(JobStatus::Running), actor_type: None };
        for query in [due, running] {
            let mut pages = JobPages::of(link, query);
            while let Some(page) = pages.next(PAGE).await? {
                if page.iter().any(is_own) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
