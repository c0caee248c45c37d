//! Exports and imports the jobs of a store, for tools. Not a stable interface.
#![allow(clippy::missing_errors_doc, reason = "they are those of the store")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::{Error, Result, Text};

use super::{JobId, JobStatus};
use crate::engine::jobs::{migration, reads, restoring};
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::PortableJob;
use crate::rules::jobs::migration::{Move, OldQueues, convert_message};
use crate::storage::jobs::{JobCursor, JobQuery, JobRow};
use crate::storage::queues::{Queue, StoredKey, StoredMessage};
use crate::storage::{ActorKey, Store};

/// The number of jobs that are read at once, and are in memory together.
const PAGE: usize = 64;

/// A job in an export.
pub struct ExportedJob {
    /// Its id.
    pub id: JobId,
    /// For people: its method.
    pub method: String,
    /// For people: its status.
    pub status: JobStatus,
    /// All of it, with its entries.
    pub data: Bytes,
}

/// The jobs of a store.
#[derive(Clone)]
pub struct StoredJobs {
    link: StoreLink,
}

impl StoredJobs {
    /// Uses a store.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>) -> Self {
        Self { link: StoreLink::for_tool(store) }
    }

    /// Returns the keys of an export as they are to be stored. Those of an earlier release have other forms.
    #[must_use]
    pub fn converted_keys(keys: Vec<(ActorKey, StoredKey)>) -> Vec<(ActorKey, StoredKey)> {
        migration::keys_of_export(keys)
    }

    /// The same for a message.
    #[must_use]
    pub fn converted_message(to: &ActorKey, mut message: StoredMessage) -> StoredMessage {
        convert_message(to, &mut message, SystemTime::now());
        message
    }

    /// Returns the next jobs of a type, or of all if that is empty, and where the next page begins. The jobs of an actor come in their
    /// order.
    pub async fn export(
        &self,
        actor_type: Text,
        after: Option<JobCursor>,
    ) -> Result<(Vec<ExportedJob>, Option<JobCursor>)> {
        if !self.link.has_queues() {
            return Ok((Vec::new(), None));
        }
        let query = JobQuery::OfActors { actor_type, id_prefix: Text::default() };
        let page = JobPages::of(&self.link, query).after(after).next(PAGE).await?.unwrap_or_default();
        let jobs = try_join_all(page.iter().map(|row| self.exported(row)).collect::<Vec<_>>()).await?;
        Ok((jobs.into_iter().flatten().collect(), page.get(PAGE - 1).map(JobCursor::from)))
    }

    /// Stores jobs of an export, those of one actor in this order. Returns the number of those that the store had already. They stay
    /// as they are, because their steps have taken effect.
    pub async fn import(&self, jobs: Vec<(JobId, Bytes)>) -> Result<usize> {
        let mut by_actor = BTreeMap::<_, Vec<_>>::new();
        for (id, data) in jobs {
            let job = PortableJob::decode(data).ok().filter(PortableJob::has_method);
            let job =
                job.ok_or_else(|| Error::invalid("job", id.message().to_string(), "its data is damaged"))?;
            by_actor
                .entry(id.actor().clone())
                .or_default()
                .push(Move { job: Some((id, job)), ..Move::default() });
        }
        self.restore(by_actor).await
    }

    /// Returns true for a queue in which an old export has jobs. Its rows are imported by [`import_old`](Self::import_old).
    #[must_use]
    pub fn is_old(actor: &ActorKey, queue: &Queue) -> bool {
        OldQueues::has(actor, queue)
    }

    /// Converts and stores the jobs in such queues. All rows of an actor must come together. Returns the number of jobs that the store
    /// had already.
    pub async fn import_old(&self, rows: Vec<(ActorKey, Queue, StoredMessage)>) -> Result<usize> {
        let mut by_actor = BTreeMap::new();
        for (actor, queue, row) in rows {
            by_actor.entry(actor.clone()).or_insert_with(|| OldQueues::new(actor)).add(queue, row);
        }
        by_actor.values().try_for_each(OldQueues::check_is_whole)?;
        self.restore(by_actor.into_iter().map(|(actor, old)| (actor, old.into_moves())).collect()).await
    }

    async fn restore(&self, by_actor: BTreeMap<ActorKey, Vec<Move>>) -> Result<usize> {
        let in_order = async |(actor, moves): (ActorKey, Vec<Move>)| {
            let mut kept = 0;
            for Move { job, sends, .. } in moves {
                match job {
                    Some((id, job))
                        if restoring::restore(&self.link, &id, job.clone(), sends.clone().into()).await? => {}
                    Some((id, job)) => {
                        self.free_places(&id, &job).await?;
                        kept += 1;
                    }
                    None => drop(self.link.commit_rows(actor.clone(), sends.into()).await?),
                }
            }
            Ok::<_, Error>(kept)
        };
        Ok(try_join_all(by_actor.into_iter().map(in_order).collect::<Vec<_>>()).await?.into_iter().sum())
    }

    /// The export has also brought back the limits, with places that a job which stays has given up since.
    async fn free_places(&self, id: &JobId, exported: &PortableJob) -> Result<()> {
        if exported.has_asked_limit() {
            let lost = exported.places_lost(id, &reads::entries(&self.link, id).await?);
            if !lost.is_empty() {
                self.link.commit_rows(id.actor().clone(), lost.into()).await?;
            }
        }
        Ok(())
    }

    /// Has a job look again that waits for another state of this actor, because a tool has changed that.
    pub async fn wake_watcher(&self, actor: ActorKey) -> Result<()> {
        if self.link.has_queues()
            && let Some(wake) = reads::end_of_watch(&self.link, &actor).await?
        {
            self.link.commit_rows(actor, vec![wake].into()).await?;
        }
        Ok(())
    }

    /// Its entries are read after its row. If it runs meanwhile, the export has more steps than its row says, which is harmless.
    async fn exported(&self, row: &JobRow) -> Result<Option<ExportedJob>> {
        let (job, now) = (reads::load(&self.link, &row.id).await?, self.link.now().await?.shown);
        let Some(job) = job.filter(|job| job.is_known(now) || job.replaced_by().is_some()) else {
            return Ok(None);
        };
        let mut entries = Vec::new();
        reads::each_entry(&self.link, job.id(), 0, |_, sent, entry| entries.push((sent, entry))).await?;
        let data = PortableJob::new(&job, entries).encode_to_vec().into();
        Ok(Some(ExportedJob {
            id: row.id.clone(),
            method: job.method().to_owned(),
            status: job.status(),
            data,
        }))
    }
}
