//! Reads one queue from its front, or the jobs of a query, page by page.

use quark_core::Result;

use super::link::StoreLink;
use crate::storage::ActorKey;
use crate::storage::jobs::{JobCursor, JobQuery, JobRow};
use crate::storage::queues::{Queue, StoredMessage};

pub(crate) struct Pages<'a> {
    link: &'a StoreLink,
    actor: &'a ActorKey,
    queue: Queue,
    after: Option<u64>,
}

impl<'a> Pages<'a> {
    pub(crate) fn of(link: &'a StoreLink, actor: &'a ActorKey, queue: Queue) -> Self {
        Self { link, actor, queue, after: None }
    }

    /// Returns `None` at the end. A short page is not the end, because stores also limit its bytes.
    pub(crate) async fn next(&mut self, most: usize) -> Result<Option<Vec<StoredMessage>>> {
        let page = self.link.read_queue(self.actor.clone(), self.queue.clone(), self.after, most).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.after = Some(*last);
        Ok(Some(page.into_iter().map(|(_, message)| message).collect()))
    }
}

pub(crate) struct JobPages<'a> {
    link: &'a StoreLink,
    /// `None` after the last page.
    query: Option<JobQuery>,
    after: Option<JobCursor>,
}

impl<'a> JobPages<'a> {
    pub(crate) fn of(link: &'a StoreLink, query: JobQuery) -> Self {
        Self { link, query: Some(query), after: None }
    }

    /// Begins after a job.
    pub(crate) fn after(self, after: Option<JobCursor>) -> Self {
        Self { after, ..self }
    }

    /// Returns `None` at the end.
    pub(crate) async fn next(&mut self, most: usize) -> Result<Option<Vec<JobRow>>> {
        let Some(query) = self.query.clone() else { return Ok(None) };
        let page = self.link.find_jobs(query, self.after.clone(), most).await?;
        self.query.take_if(|_| page.len() < most);
        self.after = page.last().map(JobCursor::from);
        Ok(self.after.is_some().then_some(page))
    }

    pub(crate) async fn all(mut self) -> Result<Vec<JobRow>> {
        let mut all = Vec::new();
        while let Some(page) = self.next(1_000).await? {
            all.extend(page);
        }
        Ok(all)
    }
}
