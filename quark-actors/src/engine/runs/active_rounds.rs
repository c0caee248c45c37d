//! The rounds of one type that are under way, for what must reach them from outside: a move, a stop, a commit that drops their work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use foldhash::HashSet;
use quark_core::Text;
use tokio::sync::watch;

use super::crashes::Crashes;
use super::rounds::Kind;
use crate::rules::runs::code::{SLOW_END, StopReason};
use crate::rules::runs::{Delivery, Event, Reading};
use crate::rules::workflows::Journal;
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct ActiveRounds {
    rounds: Mutex<BTreeMap<(Kind, Text), Active>>,
    /// The actors whose commit under way drops jobs.
    cancelling: watch::Sender<BTreeSet<Text>>,
    are_jobs_closed: AtomicBool,
    have_steps_no_limit: AtomicBool,
    /// When work has last had to wait for other suspects of a crash.
    suspect_waited: Mutex<Option<Instant>>,
    crashes: Crashes,
}

#[derive(Default)]
struct Active {
    reading: Reading,
    /// It has begun to claim or run what it has read.
    is_engaged: bool,
    /// The silo has heard of news for the actor's jobs since it began.
    has_news: bool,
    job: Option<Arc<Delivery>>,
}

impl ActiveRounds {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(Kind, Text), Active>> {
        self.rounds.lock().expect("no panic while locked")
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    pub(crate) fn ids(&self, kind: Kind) -> HashSet<Text> {
        self.lock().keys().filter(|(own, _)| *own == kind).map(|(_, id)| id.clone()).collect()
    }

    pub(crate) fn add(&self, kind: Kind, id: &Text) -> Reading {
        self.lock().entry((kind, id.clone())).or_default().reading.clone()
    }

    /// Returns true if the round was engaged.
    pub(crate) fn remove(&self, kind: Kind, id: &Text) -> bool {
        let removed = self.lock().remove(&(kind, id.clone()));
        removed.is_some_and(|round| round.is_engaged)
    }

    /// Lets a round act on what it has read. Returns false if that is outdated.
    pub(crate) fn engage(&self, kind: Kind, id: &Text) -> bool {
        self.lock().get_mut(&(kind, id.clone())).is_some_and(|round| {
            round.is_engaged = !round.reading.is_outdated();
            round.is_engaged
        })
    }

    pub(crate) fn is_engaged(&self, kind: Kind, id: &Text) -> bool {
        self.lock().get(&(kind, id.clone())).is_some_and(|round| round.is_engaged)
    }

    pub(crate) fn set_job(&self, id: &Text, job: Arc<Delivery>) {
        if let Some(round) = self.lock().get_mut(&(Kind::Jobs, id.clone())) {
            round.job = Some(job);
        }
    }

    pub(crate) fn note_news(&self, id: &Text) {
        self.lock().entry((Kind::Jobs, id.clone())).and_modify(|round| round.has_news = true);
    }

    pub(crate) fn has_news(&self, id: &Text) -> bool {
        self.lock().get(&(Kind::Jobs, id.clone())).is_some_and(|round| round.has_news)
    }

    /// Returns the actor's running job.
    pub(crate) fn job(&self, id: &Text) -> Option<Arc<Delivery>> {
        self.lock().get(&(Kind::Jobs, id.clone()))?.job.clone()
    }

    pub(crate) fn journal(&self, id: &Text) -> Option<Arc<Journal>> {
        self.job(id)?.journal().cloned()
    }

    pub(crate) fn jobs(&self) -> Vec<Arc<Delivery>> {
        self.lock().values().filter_map(|round| round.job.clone()).collect()
    }

    /// Has all jobs leave, for good.
    pub(crate) fn close_jobs(&self) {
        self.are_jobs_closed.store(true, Ordering::Release);
        let mut jobs = Vec::new();
        for (_, round) in self.lock().iter().filter(|((kind, _), _)| *kind == Kind::Jobs) {
            round.reading.outdate();
            jobs.extend(round.job.clone());
        }
        jobs.iter().for_each(|job| job.hand_over());
    }

    pub(crate) fn note_waiting_suspect(&self) {
        *self.suspect_waited.lock().expect("no panic while locked") = Some(Instant::now());
    }

    pub(crate) fn suspect_waited(&self) -> Option<Instant> {
        *self.suspect_waited.lock().expect("no panic while locked")
    }

    pub(crate) fn crashes(&self) -> &Crashes {
        &self.crashes
    }

    pub(crate) fn are_jobs_closed(&self) -> bool {
        self.are_jobs_closed.load(Ordering::Acquire)
    }

    /// Returns true while a job that leaves has a step or a thread that runs.
    pub(crate) fn has_steps(&self) -> bool {
        self.lock().values().any(|round| round.job.as_ref().is_some_and(|job| !job.is_cancelled()))
    }

    pub(crate) fn lift_limit_of_steps(&self) {
        self.have_steps_no_limit.store(true, Ordering::Release);
    }

    /// If steps have no limit, waits for the jobs that leave once theirs are stored.
    pub(crate) async fn outwait_steps(&self) {
        let is_in_step = |job: &Arc<Delivery>| {
            !job.is_stopped()
                && job.journal().is_some_and(|journal| journal.is_used() && journal.is_leaving())
        };
        let mut warn_at = Instant::now() + SLOW_END;
        while self.have_steps_no_limit.load(Ordering::Acquire)
            && let Some(job) = self.jobs().into_iter().find(is_in_step)
        {
            if warn_at <= Instant::now() {
                warn_at += Duration::from_secs(60);
                let id = job.stored_job().id();
                tracing::warn!(target: quark_core::HANDLER, "stopping; still waiting for a step of the job {id}");
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Outdates what a round has read. Returns its job.
    pub(crate) fn outdate(&self, kind: Kind, id: &Text) -> Option<Arc<Delivery>> {
        let rounds = self.lock();
        let round = rounds.get(&(kind, id.clone()))?;
        round.reading.outdate();
        round.job.clone()
    }

    /// Outdates the rounds of the actors that match, and has their jobs leave. Returns the actors whose messages still run.
    pub(crate) fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        let (mut jobs, mut busy) = (Vec::new(), Vec::new());
        for ((kind, id), round) in self.lock().iter().filter(|((_, id), _)| matches(id)) {
            round.reading.outdate();
            jobs.extend(round.job.clone());
            busy.extend((*kind == Kind::Messages && round.is_engaged).then(|| id.clone()));
        }
        jobs.iter().for_each(|job| job.hand_over());
        busy
    }

    /// Outdates all that was read. Jobs that run go on.
    pub(crate) fn outdate_all(&self) {
        self.lock().values().for_each(|round| round.reading.outdate());
    }

    /// Cancels the jobs, and stops waiting for them.
    pub(crate) fn abandon_jobs(&self) {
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
    pub(crate) async fn after_cancellation(&self, id: &Text) {
        let _ = self.cancelling.subscribe().wait_for(|ids| !ids.contains(id)).await;
    }
}
