//! The rows in which a store may have the idempotency key of a start. `rules/jobs/start_key.rs` explains these forms.

use futures_util::future::{OptionFuture, join4};
use quark_core::{BoxFuture, Result, Text};

use super::ActorKey;
use super::jobs::{JobId, JobStore};
use super::queues::{QueueStore, StoredKey};
use super::transactions::SQL_KEY;

/// The names of those rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartKeyName {
    receiver: ActorKey,
    direct: Text,
    derived: Option<JobId>,
}

/// What a store has in those rows. The time of a key may be over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartKeyRows {
    /// The direct form.
    pub direct: Option<StoredKey>,
    /// The SQL form.
    pub sql: Option<StoredKey>,
    /// The direct form on the actor of the derived job, if that is not the receiver.
    pub derived_key: Option<StoredKey>,
    /// The derived job has a row.
    pub has_derived_job: bool,
}

impl StartKeyName {
    /// `direct` is the name of the direct form, and `derived` a job of the receiver's type.
    #[must_use]
    pub fn new(receiver: ActorKey, direct: Text, derived: Option<JobId>) -> Self {
        Self { receiver, direct, derived }
    }

    pub(crate) fn receiver(&self) -> &ActorKey {
        &self.receiver
    }

    pub(crate) fn direct(&self) -> &Text {
        &self.direct
    }

    pub(crate) fn sql(&self) -> Text {
        [SQL_KEY, &self.direct].concat().into()
    }

    pub(crate) fn derived_job(&self) -> Option<&JobId> {
        self.derived.as_ref()
    }

    /// Returns the actor of the derived job, if that is not the receiver.
    pub(crate) fn derived_actor(&self) -> Option<&ActorKey> {
        self.derived.as_ref().map(JobId::actor).filter(|actor| **actor != self.receiver)
    }

    /// Reads the rows one by one, for a store that has no way to read them together.
    pub(super) fn read_each(
        &self,
        keys: &dyn QueueStore,
        jobs: &dyn JobStore,
    ) -> BoxFuture<'static, Result<StartKeyRows>> {
        let key = |actor: &ActorKey, name| keys.load_key(actor.clone(), name);
        let job = |id: &JobId| jobs.load_job(id.actor().clone(), Some(id.message()));
        let all = join4(
            key(&self.receiver, self.direct.clone()),
            key(&self.receiver, self.sql()),
            OptionFuture::from(self.derived_actor().map(|actor| key(actor, self.direct.clone()))),
            OptionFuture::from(self.derived_job().map(job)),
        );
        Box::pin(async move {
            let (direct, sql, derived_key, derived_job) = all.await;
            Ok(StartKeyRows {
                direct: direct?,
                sql: sql?,
                derived_key: derived_key.transpose()?.flatten(),
                has_derived_job: derived_job.transpose()?.flatten().is_some(),
            })
        })
    }
}
