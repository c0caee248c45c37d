//! The actors and tasks of one type at whose jobs the silo works, for what must reach them from outside: a move, a stop, or a commit
//! that drops them.
//!
//! An id has one [place](Place) at a time, from the read of its job until the ending is stored.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use foldhash::HashSet;
use quark_core::Text;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::rules::runs::code::{SLOW_END, StopReason};
use crate::rules::runs::{Event, JobRun, Reading};

#[derive(Default)]
pub(crate) struct RunningJobs {
    places: Mutex<BTreeMap<Text, Arc<Place>>>,
    /// The actors whose commit under way drops jobs.
    cancelling: watch::Sender<BTreeSet<Text>>,
    is_closed: AtomicBool,
    have_steps_no_limit: AtomicBool,
}

#[derive(Default)]
pub(crate) struct Place {
    reading: Reading,
    facts: Mutex<Facts>,
}

#[derive(Default)]
struct Facts {
    /// The executor has begun to claim what it has read.
    is_engaged: bool,
    /// The silo has heard of news for the jobs of the id since.
    has_news: bool,
    /// The owner of a task's id has wanted the place, and must look when it is free.
    is_wanted: bool,
    job: Option<Arc<JobRun>>,
}

impl Place {
    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().expect("no panic while locked")
    }

    pub(super) fn reading(&self) -> &Reading {
        &self.reading
    }

    /// Lets the executor act on what it has read. Returns false if that is outdated.
    pub(super) fn engage(&self) -> bool {
        let is_engaged = !self.reading.is_outdated();
        self.facts().is_engaged = is_engaged;
        is_engaged
    }

    pub(super) fn set_job(&self, job: Arc<JobRun>) {
        self.facts().job = Some(job);
    }

    pub(super) fn has_news(&self) -> bool {
        self.facts().has_news
    }

    fn job(&self) -> Option<Arc<JobRun>> {
        self.facts().job.clone()
    }

    /// Outdates what was read. Returns the job, if it is claimed.
    fn outdate(&self) -> Option<Arc<JobRun>> {
        self.reading.outdate();
        self.job()
    }
}

impl RunningJobs {
    fn places(&self) -> MutexGuard<'_, BTreeMap<Text, Arc<Place>>> {
        self.places.lock().expect("no panic while locked")
    }

    /// Returns `None` if the place of the id is taken. With `waits`, the one who has it then learns that it is wanted.
    pub(super) fn enter(&self, id: &Text, waits: bool) -> Option<Arc<Place>> {
        match self.places().entry(id.clone()) {
            btree_map::Entry::Vacant(free) => Some(free.insert(Arc::default()).clone()),
            btree_map::Entry::Occupied(taken) => {
                taken.get().facts().is_wanted |= waits;
                None
            }
        }
    }

    /// Returns true if the place is wanted.
    pub(super) fn leave(&self, id: &Text) -> bool {
        let place = self.places().remove(id);
        place.is_some_and(|place| place.facts().is_wanted)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.places().is_empty()
    }

    pub(crate) fn ids(&self) -> HashSet<Text> {
        self.places().keys().cloned().collect()
    }

    pub(crate) fn is_engaged(&self, id: &Text) -> bool {
        self.places().get(id).is_some_and(|place| place.facts().is_engaged)
    }

    /// Has the job of an id look for news.
    pub(crate) fn note_news(&self, id: &Text) {
        let job = self.places().get(id).and_then(|place| {
            place.facts().has_news = true;
            place.job()
        });
        job.inspect(|job| job.journal().doubt(true));
    }

    /// Returns the running job of an id.
    pub(crate) fn job(&self, id: &Text) -> Option<Arc<JobRun>> {
        self.places().get(id)?.job()
    }

    pub(crate) fn jobs(&self) -> Vec<Arc<JobRun>> {
        self.places().values().filter_map(|place| place.job()).collect()
    }

    /// Outdates what was read for an id. Returns its job.
    pub(crate) fn outdate(&self, id: &Text) -> Option<Arc<JobRun>> {
        self.places().get(id)?.outdate()
    }

    /// The same for the ids that match.
    pub(crate) fn outdate_all(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Arc<JobRun>> {
        self.places().iter().filter(|(id, _)| matches(id)).filter_map(|(_, place)| place.outdate()).collect()
    }

    /// Has the jobs of the ids that match leave.
    pub(crate) fn hand_over(&self, matches: &dyn Fn(&str) -> bool) {
        self.outdate_all(matches).iter().for_each(|job| job.hand_over());
    }

    /// Begins no further job, and waits until those that run have stored their running steps.
    pub(crate) async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.hand_over(&|_| true);
        while self.jobs().iter().any(|job| !job.is_cancelled()) {
            sleep(Duration::from_millis(2)).await;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Says that the stop of the silo has no drain.
    pub(crate) fn lift_limit_of_steps(&self) {
        self.have_steps_no_limit.store(true, Ordering::Release);
    }

    /// If steps have no limit, waits for the jobs that leave once theirs are stored.
    pub(crate) async fn outwait_steps(&self) {
        let is_in_step =
            |job: &Arc<JobRun>| !job.is_stopped() && job.journal().is_used() && job.journal().is_leaving();
        let mut warn_at = Instant::now() + SLOW_END;
        while self.have_steps_no_limit.load(Ordering::Acquire)
            && let Some(job) = self.jobs().into_iter().find(is_in_step)
        {
            if warn_at <= Instant::now() {
                warn_at += Duration::from_secs(60);
                let id = job.stored_job().id();
                tracing::warn!(target: quark_core::HANDLER, "stopping; still waiting for a step of the job {id}");
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Cancels the jobs and releases them, although they still run.
    pub(crate) fn abandon(&self) {
        for job in self.jobs() {
            job.cancel(StopReason::EndOfDrain);
            job.report(Event::Abandoned);
        }
    }

    pub(crate) fn set_cancelling(&self, id: &Text, is_cancelling: bool) {
        self.cancelling
            .send_if_modified(|ids| if is_cancelling { ids.insert(id.clone()) } else { ids.remove(id) });
    }

    /// Waits for the end of a commit that drops the actor's jobs. A job that was claimed meanwhile may be one of them, or a new one.
    pub(super) async fn after_cancellation(&self, id: &Text) {
        if self.cancelling.borrow().contains(id) {
            let _ = Box::pin(self.cancelling.subscribe().wait_for(|ids| !ids.contains(id))).await;
        }
    }
}
