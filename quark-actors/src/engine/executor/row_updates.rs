//! Keeps the row of a running job up to date for those who look at it: its progress, its traceback, and a long wait in memory.
//!
//! 1. **A write follows a second after the change that asks for it.** So a job causes at most one a second, and a short job none.
//!    Only the note that its silo stops is written at once, because a kill may follow.
//! 2. **The job never waits for a write, and no failure of one ends it.** The end of its run stores the same.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::journal_store::JournalStore;
use crate::base::haste;
use crate::persist::StoreLink;
use crate::rules::runs::{Run, State};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct RowUpdates<'a> {
    store: &'a JournalStore,
    link: &'a StoreLink,
    is_in_long_rest: AtomicBool,
    has_noted_stop: AtomicBool,
}

impl<'a> RowUpdates<'a> {
    pub(super) fn new(store: &'a JournalStore, link: &'a StoreLink) -> Self {
        Self { store, link, is_in_long_rest: AtomicBool::new(false), has_noted_stop: AtomicBool::new(false) }
    }

    /// Never returns.
    pub(super) async fn attend(&self) {
        let writes = async {
            loop {
                self.store.job().reports().row_outdated().await;
                Box::pin(self.write_soon()).await;
            }
        };
        let rests = async {
            loop {
                let rest = self.store.journal().rest_begins().await;
                Box::pin(self.show_if_long(rest)).await;
            }
        };
        tokio::join!(writes, rests);
    }

    /// A run that is not suspended after its usual rest would seem to work for as long as it waits.
    async fn show_if_long(&self, rest: u64) {
        let (job, journal) = (self.store.job(), self.store.journal());
        if timeout(job.context().job_policy().rest, journal.rest_ends(rest)).await.is_err() {
            self.set_long_rest(true);
            journal.rest_ends(rest).await;
            self.set_long_rest(false);
        }
    }

    fn set_long_rest(&self, is_in_long_rest: bool) {
        self.is_in_long_rest.store(is_in_long_rest, Ordering::Relaxed);
        self.store.job().reports().outdate_row();
    }

    async fn write_soon(&self) {
        let (job, journal) = (self.store.job(), self.store.journal());
        let is_stopping = |run: &Run| run.history().claim.as_ref().is_some_and(|holder| holder.is_stopping);
        if !job.read(is_stopping) || self.has_noted_stop.swap(true, Ordering::Relaxed) {
            sleep(haste::pause(INTERVAL)).await;
        }
        let history = |run: &Run| {
            (*run.state() == State::Running && !run.is_finishing()).then(|| run.history().clone())
        };
        job.reports().begin_write();
        let Some(written) = job.read(history) else { return };
        let rest = self.is_in_long_rest.load(Ordering::Relaxed).then(|| journal.rest());
        let rows = job.job_with_reports().shown_running(&written, rest.as_ref());
        let stored = self.link.commit_rows(job.stored_job().actor().clone(), rows).await;
        // A step may have stored a newer history meanwhile, and have been overtaken.
        let is_outdated = job.read(history).is_some_and(|now| now != written);
        if stored.is_err() || is_outdated {
            job.reports().outdate_row();
        }
    }
}
