//! Stores [starts](Start) from outside of turns, in any store. Within a transaction of an application, `store_starts` in the schema of
//! PostgreSQL does the same.
//!
//! 1. **A single start reads its line** if it must, and so learns which job runs for it.
//! 2. **Several starts without keys share a commit, and read nothing.** They get the rows that the starts of a turn get.
//! 3. **A start with a key has a commit of its own.** It waits for an open transaction that has the same key.
//! 4. **It reads its key only if that commit is refused**, or if the key is known to be in use.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::join_all;
use quark_core::host::CallKey;
use quark_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep};

use super::new_job::NewJob;
use super::{lines, migration, reads};
use crate::engine::wakeup::{Wake, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::{Decision, StoreLink};
use crate::rules::jobs::migration::derived_id;
use crate::rules::jobs::{JobId, KeyedStart, Start, StoredJob, Way};
use crate::storage::ActorKey;
use crate::storage::commit::Outcome;
use crate::storage::new_starts::NewStarts;
use crate::storage::queues::{MessageId, Queue};
use crate::values::letter::Body;
use crate::values::start_options::IfExists;

/// The first and the longest pause between two attempts while a transaction has their key.
const KEY_PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(250));
const LINES_AT_ONCE: usize = 64;

/// What a silo that runs the receiver's type adds to a start.
#[derive(Clone, Copy)]
pub(crate) struct OwnType<'a> {
    pub(crate) options: &'a OperationOptions,
    /// May begin to store a job, together with its claim.
    pub(crate) offer: &'a (dyn Fn(&ActorKey, &NewJob) + Sync),
    /// Gets the name of a key once that may be stored.
    pub(crate) uses_key: &'a (dyn Fn(&str) + Sync),
}

/// What a look at the store has just found for the key of a start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyWas {
    Used,
    Unknown,
}

/// What has become of one attempt at a start with a key.
enum Attempt {
    /// By this attempt or by an earlier start. With the job, if that has a handle.
    Stored(Option<JobId>),
    /// The commit is refused, although no start is known to have the key.
    Refused,
}

pub(crate) struct StartWriter<'a> {
    link: &'a StoreLink,
    wake: Wake<'a>,
    own_type: Option<OwnType<'a>>,
}

impl<'a> StartWriter<'a> {
    pub(crate) fn new(link: &'a StoreLink, wake: Wake<'a>, own_type: Option<OwnType<'a>>) -> Self {
        Self { link, wake, own_type }
    }

    /// Stores one start. Returns the job that runs for it; `None` if the first start with its key has got no handle.
    pub(crate) async fn store(
        &self,
        start: &Start,
        time_left: Duration,
        was: KeyWas,
    ) -> Result<Option<JobId>> {
        let Some(key) = start.key() else {
            let (link, now) = (self.link, self.link.now().await?.shown);
            let job = StoredJob::new(start.id().clone(), Queue::OUTSIDE, now, start.body().clone());
            let (rows, runs) = lines::plan_start(link, &job, false, self.wake).await?;
            return lines::commit(link, job.actor(), rows, None, self.wake).await.map(|_| Some(runs));
        };
        let (end, mut pause) = (Instant::now() + time_left, KEY_PAUSES.0);
        let may_meet = start.body().if_exists() != IfExists::Queue;
        loop {
            let turn = if may_meet { Some(self.link.take_turn(start.actor()).await) } else { None };
            let keyed = self.keyed(start, key, end.saturating_duration_since(Instant::now())).await?;
            if let Attempt::Stored(job) = Box::pin(self.store_with_key(start, &keyed, was)).await? {
                return Ok(job);
            }
            drop(turn);
            // The jobs that it has met have changed, the store's clock is further than it seemed, or a transaction has the key.
            let may_be_locked = self.link.transactions().is_some() && !key.is_made();
            let may_repeat =
                may_meet || may_be_locked || keyed.attempt().needs_renewal(self.link.now().await?);
            if may_be_locked && Instant::now() + pause >= end {
                return Err(keyed.locked());
            } else if !may_repeat || Instant::now() >= end {
                let message = "the message reached the store too late, and is not stored";
                return Err(Error::new(ErrorKind::Conflict, message));
            } else if may_be_locked {
                sleep(pause).await;
                pause = KEY_PAUSES.1.min(2 * pause);
            }
        }
    }

    /// Stores starts without keys in one commit.
    pub(crate) async fn store_together(&self, starts: &[&Start]) -> Result<()> {
        let (link, Some(first)) = (self.link, starts.first()) else { return Ok(()) };
        let (now, are_tasks) = (link.now().await?.shown, starts.iter().all(|start| start.body().is_task()));
        let fits_function = are_tasks
            && self.link.transactions().is_some()
            && starts.iter().all(|start| start.trace() == first.trace() && !start.body().is_withdrawn());
        if fits_function {
            link.start_tasks(for_function(starts, Way::Together), now).await?;
        } else {
            let added = starts.iter().map(|&start| start.clone().added(Way::Together, now));
            let rows = Rows::from(Vec::from_iter(added));
            if are_tasks {
                link.commit_rows(first.actor().clone(), rows).await?;
            } else {
                lines::commit(link, first.actor(), rows, None, self.wake).await?;
            }
        }
        if are_tasks {
            // A worker looks at all tasks of a name in a partition.
            let (lines, mut woken) = (starts.iter().map(|start| start.actor()), BTreeSet::new());
            let firsts = lines.filter(|line| woken.insert((line.partition(), &line.actor_type)));
            firsts.for_each(|line| (self.wake)(line.clone(), Wakeup::Ready));
        }
        // No silo may be there to take in the arrivals of a transaction, and operators should see what they have come to.
        let is_arrival =
            |start: &&&Start| start.is_committed() && start.is_job().is_some() && start.has_chosen_id();
        let arrived: BTreeSet<_> = starts.iter().filter(is_arrival).map(|start| start.actor()).collect();
        for some in Vec::from_iter(arrived).chunks(LINES_AT_ONCE) {
            // Silos make up for what fails here.
            join_all(Vec::from_iter(some.iter().map(|line| lines::take_in(link, line, self.wake)))).await;
        }
        Ok(())
    }

    /// Returns an attempt at a start as of now.
    pub(crate) async fn keyed<'b>(
        &self,
        start: &'b Start,
        key: &CallKey,
        time_left: Duration,
    ) -> Result<KeyedStart<'b>> {
        Ok(KeyedStart::new(start, key, self.options(), time_left, self.link.now().await?))
    }

    /// Reads the key of a start, and returns what [`KeyedStart::first`] does.
    pub(crate) async fn first(
        &self,
        start: &Start,
        keyed: &KeyedStart<'_>,
    ) -> Result<Option<(Option<JobId>, Rows)>> {
        let stored = self.link.load_key(start.actor().clone(), keyed.attempt().name().clone()).await?;
        match keyed.first(stored)? {
            None => Box::pin(migration::first_without_row(self.link, start, keyed, self.options())).await,
            first => Ok(first),
        }
    }

    async fn store_with_key(&self, start: &Start, keyed: &KeyedStart<'_>, was: KeyWas) -> Result<Attempt> {
        let mut may_add = was == KeyWas::Unknown && !migration::has_jobs_as_keys(self.link).await?;
        let job = loop {
            if may_add {
                let stored = self.add(start, keyed).await;
                self.note_use(keyed);
                if let Some(job) = stored? {
                    break Some(job);
                }
            }
            match self.first(start, keyed).await? {
                Some((job, rows)) => {
                    let stored = self.link.commit_rows(start.actor().clone(), rows).await;
                    self.note_use(keyed);
                    stored?;
                    let actor = job.as_ref().map_or(start.actor(), JobId::actor).clone();
                    (self.wake)(
                        actor,
                        if start.is_job() == Some(true) { Wakeup::Jobs } else { Wakeup::Messages },
                    );
                    break job;
                }
                None if may_add => return Ok(Attempt::Refused),
                None => may_add = true,
            }
        };
        if let Some(alias) = job.as_ref().and_then(|job| keyed.alias_for(job)) {
            self.link.commit_rows(start.actor().clone(), alias).await?;
        }
        Ok(Attempt::Stored(job))
    }

    fn note_use(&self, keyed: &KeyedStart<'_>) {
        if let Some(own) = self.own_type.filter(|_| !keyed.attempt().key().is_made()) {
            (own.uses_key)(keyed.attempt().name());
        }
    }

    /// Commits a start with its key, and returns the job that runs for it; `None` if the commit is refused.
    async fn add(&self, start: &Start, keyed: &KeyedStart<'_>) -> Result<Option<JobId>> {
        let (link, to, wake) = (self.link, start.actor(), self.wake);
        // A job with the id that a transaction has given out may have outlived its key.
        let keeps_id =
            start.is_committed() && start.body().is_tracked && reads::load(link, start.id()).await?.is_none();
        let id = if keeps_id { start.id().clone() } else { JobId::new(to.clone(), MessageId::random()) };
        let (own, body) = (id.message(), Body { key: keyed.held_by(&id), ..start.body().clone() });
        let (work, runs): (Rows, _) = if start.is_job() != Some(true) {
            (vec![Start::posted(&body, to.clone(), own, Queue::OUTSIDE)].into(), id)
        } else {
            let job = StoredJob::new(id, Queue::OUTSIDE, link.now().await?.shown, body);
            if let Some(OwnType { options, offer, .. }) = self.own_type
                && job.body().terms.is_none()
                && !options.job_timeouts.contains_key(job.method())
                && let Some(decision) =
                    NewJob::through(|job| offer(to, job), job.clone(), keyed.taken_by(job.id())).await
            {
                let Decision { outcome, .. } = decision?;
                if outcome.is_stored() && outcome != Outcome::StoredAtFront {
                    wake(to.clone(), Wakeup::Jobs);
                }
                return Ok(outcome.is_stored().then(|| job.id().clone()));
            }
            lines::plan_start(link, &job, false, wake).await?
        };
        let mut rows = if runs.message() == own {
            keyed.taken_by(&runs)
        } else {
            let now = link.now().await?.shown;
            let due = Box::pin(reads::load(link, &runs)).await?.map_or(now, |other| other.next_time(now));
            keyed.taken_for(&runs, due.max(now + start.body().delay_from(now)))
        };
        rows.append(work);
        Ok(lines::commit(link, to, rows, None, wake).await?.then_some(runs))
    }

    fn options(&self) -> &OperationOptions {
        static DEFAULTS: LazyLock<OperationOptions> = LazyLock::new(OperationOptions::default);
        self.own_type.map_or(&DEFAULTS, |own| own.options)
    }
}

/// Returns starts for one call of the function of PostgreSQL. They have the trace of the first.
pub(crate) fn for_function(starts: &[&Start], way: Way) -> NewStarts {
    let job_of_key = |start: &Start| derived_id(start.actor(), start.body(), start.key());
    NewStarts {
        trace: starts.first().map(|first| first.trace().map(String::from)).unwrap_or_default(),
        starts: starts.iter().map(|start| start.for_function(way, job_of_key(start))).collect(),
    }
}
