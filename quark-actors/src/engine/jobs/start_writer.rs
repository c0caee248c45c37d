//! Stores [starts](Start) from outside of turns, in any store. Within a transaction of an application, `store_starts_13` in the schema of
//! PostgreSQL does the same.
//!
//! 1. **A single start reads its line** if it must, and so learns which job runs for it.
//! 2. **Several starts without keys share a commit, and read nothing.** They get the rows that the starts of a turn get.
//! 3. **A start with a key has a commit of its own.** It waits for an open transaction that has the same key.
//! 4. **It reads its key only if that commit is refused**, unless the store cannot check all forms of the key in a commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use prost::Message as _;
use quark_core::host::CallKey;
use quark_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep};

use super::new_job::NewJob;
use super::{lines, reads};
use crate::engine::wakeup::{Wake, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::{Decision, StoreLink};
use crate::rules::jobs::{Among, JobId, Start, StartKeyForms, StoreKind, StoredForms, StoredJob};
use crate::storage::ActorKey;
use crate::storage::commit::{Condition, Outcome, RowChange};
use crate::storage::jobs::JobCondition;
use crate::storage::new_starts::NewStarts;
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::storage::start_keys::StartKeyRows;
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
    Free,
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
            let forms = self.forms(start, key, end.saturating_duration_since(Instant::now())).await?;
            if let Attempt::Stored(job) = Box::pin(self.store_with_key(start, &forms, was)).await? {
                return Ok(job);
            }
            drop(turn);
            // The jobs that it has met have changed, the store's clock is further than it seemed, or a transaction has the key.
            let may_be_locked = self.store_kind() == StoreKind::WithTransactions && !key.is_made();
            let may_repeat =
                may_meet || may_be_locked || forms.direct().needs_renewal(self.link.now().await?);
            if may_be_locked && Instant::now() + pause >= end {
                return Err(forms.locked());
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
            && self.store_kind() == StoreKind::WithTransactions
            && starts.iter().all(|start| start.trace() == first.trace());
        if !fits_function || !link.start_tasks(for_function(starts, Among::Others), now).await? {
            let rows = Rows::from(Vec::from_iter(starts.iter().flat_map(|start| unseen(start, now))));
            if are_tasks {
                link.commit_rows(first.actor().clone(), rows).await?;
            } else {
                lines::commit(link, first.actor(), rows, None, self.wake).await?;
            }
        }
        if are_tasks {
            // A worker looks at all tasks of a name in a partition.
            let lines = starts.iter().map(|start| start.actor());
            let by_partition: BTreeMap<_, _> =
                lines.map(|line| ((&line.actor_type, line.partition()), line)).collect();
            by_partition.into_values().for_each(|line| (self.wake)(line.clone(), Wakeup::Ready));
        }
        // No silo may be there to take in the arrivals of a transaction, and operators should see what they have come to.
        let is_arrival = |start: &&&Start| {
            start.committed().is_some() && start.is_job().is_some() && start.has_chosen_id()
        };
        let arrived: BTreeSet<_> = starts.iter().filter(is_arrival).map(|start| start.actor()).collect();
        for some in Vec::from_iter(arrived).chunks(LINES_AT_ONCE) {
            // Silos make up for what fails here.
            join_all(Vec::from_iter(some.iter().map(|line| lines::take_in(link, line, self.wake)))).await;
        }
        Ok(())
    }

    /// Returns the key of a start as of now.
    pub(crate) async fn forms<'b>(
        &self,
        start: &'b Start,
        key: &CallKey,
        time_left: Duration,
    ) -> Result<StartKeyForms<'b>> {
        Ok(StartKeyForms::new(
            start,
            key,
            self.options(),
            time_left,
            self.store_kind(),
            self.link.now().await?,
        ))
    }

    /// Reads all forms of a key.
    pub(crate) async fn read(&self, start: &Start, forms: &StartKeyForms<'_>) -> Result<StoredForms> {
        let Some(name) = forms.name() else {
            let direct = self.link.load_key(start.actor().clone(), forms.direct().name().clone()).await?;
            return Ok(StoredForms {
                rows: StartKeyRows { direct, ..StartKeyRows::default() },
                derived_job: None,
            });
        };
        let rows = self.link.read_start_key(name).await?;
        let derived_job = match forms.job_to_read(&rows) {
            Some(id) => Box::pin(reads::load(self.link, id)).await?,
            None => None,
        };
        Ok(StoredForms { rows, derived_job })
    }

    async fn store_with_key(
        &self,
        start: &Start,
        forms: &StartKeyForms<'_>,
        mut was: KeyWas,
    ) -> Result<Attempt> {
        if was == KeyWas::Unknown && forms.derived().is_none() {
            // The commit finds all forms that such a key has.
            was = KeyWas::Free;
        }
        let mut may_add = was == KeyWas::Free || was == KeyWas::Unknown && self.link.checks_derived_forms();
        let (job, until) = loop {
            if may_add {
                let stored = self.add(start, forms, was).await;
                self.note_use(forms);
                if let Some(job) = stored? {
                    break (Some(job), forms.direct().until());
                }
            }
            match forms.first(&self.read(start, forms).await?)? {
                Some(first) => {
                    let stored = self.link.commit_rows(start.actor().clone(), first.rows).await;
                    self.note_use(forms);
                    stored?;
                    let actor = first.job.as_ref().map_or(start.actor(), JobId::actor).clone();
                    (self.wake)(
                        actor,
                        if start.is_job() == Some(true) { Wakeup::Jobs } else { Wakeup::Messages },
                    );
                    break (first.job, first.until);
                }
                None if was == KeyWas::Free => return Ok(Attempt::Refused),
                // A derived form that is there has ended.
                None => (was, may_add) = (KeyWas::Free, true),
            }
        };
        for (actor, rows) in job.as_ref().map(|job| forms.after_transaction(job, until)).unwrap_or_default() {
            self.link.commit_rows(actor, rows).await?;
        }
        Ok(Attempt::Stored(job))
    }

    fn note_use(&self, forms: &StartKeyForms<'_>) {
        if let Some(own) = self.own_type.filter(|_| !forms.direct().key().is_made()) {
            (own.uses_key)(forms.direct().name());
        }
    }

    /// Commits a start with its key, and returns the job that runs for it; `None` if the commit is refused.
    async fn add(&self, start: &Start, forms: &StartKeyForms<'_>, was: KeyWas) -> Result<Option<JobId>> {
        let (link, to, wake) = (self.link, start.actor(), self.wake);
        let mut id = JobId::new(to.clone(), MessageId::random());
        if let Some(given) = start.committed().filter(|_| start.body().is_tracked).map(|it| &it.id) {
            // A job with that id may have outlived its key, or a process of an earlier release may just have stored it.
            let stored =
                StoredForms { derived_job: reads::load(link, given).await?, ..StoredForms::default() };
            if stored.derived_job.is_none() {
                id = given.clone();
            } else if forms.derived() == Some(given) && forms.first(&stored)?.is_some() {
                return Ok(None);
            }
        }
        let taken_by = |job: &JobId| {
            let mut rows = forms.taken_by(job);
            if was != KeyWas::Free
                && let Some(condition) = forms.no_derived_form()
            {
                rows.require(condition);
            }
            rows
        };
        let body = Body { key: forms.held_by(id.message()), ..start.body().clone() };
        let (work, runs): (Rows, _) = if start.is_job() != Some(true) {
            let message = StoredMessage::with_id(id.message(), Queue::OUTSIDE, body.encode_to_vec().into());
            (vec![RowChange::Append { to: to.clone(), queue: Queue::OUTSIDE, message }].into(), id)
        } else if id.actor() != to {
            (vec![body.requested(&id, Queue::OUTSIDE)].into(), id)
        } else {
            let job = StoredJob::new(id, Queue::OUTSIDE, link.now().await?.shown, body);
            if let Some(OwnType { options, offer, .. }) = self.own_type
                && job.body().terms.is_none()
                && !options.job_timeouts.contains_key(job.method())
                && let Some(decision) =
                    NewJob::through(|job| offer(to, job), job.clone(), taken_by(job.id())).await
            {
                let Decision { outcome, .. } = decision?;
                if outcome.is_stored() && outcome != Outcome::StoredAtFront {
                    wake(to.clone(), Wakeup::Jobs);
                }
                return Ok(outcome.is_stored().then(|| job.id().clone()));
            }
            let (mut work, runs) = lines::plan_start(link, &job, false, wake).await?;
            if start.committed().is_some() {
                // A process of an earlier release may store the same id, and no key.
                work.require(Condition::Job(JobCondition::IsAbsent(job.id().message())));
            }
            (work, runs)
        };
        let mut rows = taken_by(&runs);
        rows.append(work);
        Ok(lines::commit(link, to, rows, None, wake).await?.then_some(runs))
    }

    fn options(&self) -> &OperationOptions {
        static DEFAULTS: LazyLock<OperationOptions> = LazyLock::new(OperationOptions::default);
        self.own_type.map_or(&DEFAULTS, |own| own.options)
    }

    fn store_kind(&self) -> StoreKind {
        if self.link.transactions().is_some() { StoreKind::WithTransactions } else { StoreKind::Plain }
    }
}

/// Returns starts for one call of the function of PostgreSQL. They have the trace of the first.
pub(crate) fn for_function(starts: &[&Start], among: Among) -> NewStarts {
    NewStarts {
        trace: starts.first().map(|first| first.trace().map(String::from)).unwrap_or_default(),
        starts: starts.iter().map(|start| start.for_function(among)).collect(),
    }
}

/// Returns the rows of a start that does not look at its line.
fn unseen(start: &Start, now: SystemTime) -> Vec<RowChange> {
    let (id, body) = (start.id(), start.body());
    match start.is_job() {
        Some(true) if !start.has_chosen_id() && body.has_delay() => {
            StoredJob::new(id.clone(), Queue::OUTSIDE, now, body.clone()).started()
        }
        Some(true) => vec![body.requested(id, Queue::OUTSIDE)],
        _ => vec![body.posted(id.actor().clone(), id.message(), Queue::OUTSIDE)],
    }
}
