//! A job from outside that its round stores, so that one commit both adds and claims it.
//!
//! Only a round that need not wait for anything does so. Otherwise the job would count as running before it does, and its sender would
//! wait too. A job with a timeout is left out, because the time in which it is not stored yet must not count.

use std::sync::{Arc, Mutex};

use quark_core::{Delivered, Result};
use tokio::sync::oneshot;

use crate::persist::rows::Rows;
use crate::persist::{Decision, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::storage::commit::Outcome;

/// Clones share the task of storing it.
#[derive(Clone)]
pub(crate) struct NewJob(Arc<Shared>);

struct Shared {
    job: StoredJob,
    unsent: Mutex<Option<Unsent>>,
}

struct Unsent {
    key: Rows,
    decided: oneshot::Sender<Result<Decision>>,
}

impl NewJob {
    /// Lets `offer` begin to store a job with the rows of its key. Returns `None` if it has not, and the caller must store them.
    pub(crate) async fn through(
        offer: impl FnOnce(&Self),
        job: StoredJob,
        key: Rows,
    ) -> Option<Result<Decision>> {
        let (decided, decision) = oneshot::channel();
        let new = Self(Arc::new(Shared { job, unsent: Mutex::new(Some(Unsent { key, decided })) }));
        offer(&new);
        drop(new.take());
        decision.await.ok()
    }

    pub(crate) fn job(&self) -> &StoredJob {
        &self.0.job
    }

    /// Stores it with its claim. Returns false if it has none. What follows then is left to its sender.
    ///
    /// # Errors
    /// Those of the store, if it may have the claim.
    pub(crate) async fn store(&self, link: &StoreLink, claimed: &StoredJob) -> Result<bool> {
        let Some(Unsent { key: mut rows, decided }) = self.take() else { return Ok(false) };
        rows.extend(claimed.started_with_claim());
        let decision = link.decide_rows(claimed.actor().clone(), rows).await;
        let is_claimed = match &decision {
            Ok(decision) => Ok(decision.outcome == Outcome::StoredAtFront),
            Err(error) if error.delivered() == Delivered::No => Ok(false),
            Err(error) => Err(error.clone()),
        };
        drop(decided.send(decision));
        is_claimed
    }

    fn take(&self) -> Option<Unsent> {
        self.0.unsent.lock().expect("no panic while locked").take()
    }
}
