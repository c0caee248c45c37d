//! Ends the tasks whose code has not begun by the time of their `expires`.
//!
//! 1. **Whoever finds such a task ends it**, with one commit: a worker that would claim it, a handle, a signal, or the scanner of its
//!    partition. The scanner needs neither the task's code nor its queue.
//! 2. **The job decides, and the store's index only says when to look.** An entry that is
//!    wrong is corrected. A task without an entry is left to the others who may find it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_core::{Caller, Result, Text};

use super::completer::Completer;
use super::{reads, retention};
use crate::base::clock::{Alarm, Poller};
use crate::engine::wakeup::{Wake, Wakeup};
use crate::persist::StoreLink;
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::StoredJob;
use crate::storage::jobs::ExpiringJob;

/// The number of tasks that the scanner reads, and ends, at a time.
const PAGE: usize = 256;
/// The least time between two reads of the index, so that tasks which expire one after another share a read.
const PAUSE: Duration = Duration::from_secs(1);

/// Ends a task that has expired. Returns false if it has not; otherwise the task must be read again.
pub(crate) async fn expire(link: &StoreLink, job: &StoredJob, wake: Wake<'_>) -> Result<bool> {
    if job.expiry_verdict(link.now().await?.shown).is_none() {
        return Ok(false);
    }
    let context = retention::stand_in(link, &job.actor().actor_type).await?;
    Completer::new(&context, wake, None).end_if_expired(job).await.map(|_| true)
}

/// Ends the tasks in the partitions of a scanner, each when it expires.
pub(crate) struct ExpiryWatch {
    link: StoreLink,
    /// How far ahead it keeps the time of the next expiry.
    horizon: Duration,
    alarm: Arc<Alarm>,
    /// The partitions of each lane.
    lanes: Mutex<Vec<Vec<u16>>>,
}

impl ExpiryWatch {
    pub(crate) fn new(link: StoreLink, horizon: Duration) -> Self {
        Self { alarm: Alarm::new(link.clock().clone()), link, horizon, lanes: Mutex::default() }
    }

    /// Has these partitions read now, and again at their next expiry within the horizon.
    pub(crate) fn look_at(&self, lanes: Vec<Vec<u16>>) {
        *self.lanes.lock().expect("no panic while locked") = lanes;
        self.alarm.set(self.alarm.now());
    }

    /// Ends [`run`](Self::run).
    pub(crate) fn stop(&self) {
        self.alarm.end();
    }

    pub(crate) async fn run(self: Arc<Self>, caller: Caller) {
        let pause = if self.link.clock().is_test_clock() { Duration::ZERO } else { PAUSE };
        while self.alarm.wait().await {
            let lanes = self.lanes.lock().expect("no panic while locked").clone();
            let served = join_all(lanes.into_iter().map(|partitions| self.serve(&caller, partitions))).await;
            // What fails is left to the scanner's next look. The silo's health names the trouble.
            if let Some(next) = served.into_iter().flatten().flatten().min() {
                self.alarm.set(self.alarm.now() + next.max(pause));
            }
        }
    }

    /// Ends the tasks of one lane that have expired. Returns the time until the next one does.
    async fn serve(&self, caller: &Caller, partitions: Vec<u16>) -> Result<Option<Duration>> {
        let wake = &|to, wakeup: Wakeup| wakeup.send(caller, to, self.alarm.work());
        let (mut contexts, mut last) = (BTreeMap::<Text, _>::new(), Vec::new());
        while caller.is_running() {
            let until = self.link.now().await?.shown + self.horizon;
            let mut due = self.link.expiring_jobs(partitions.clone(), until, PAGE).await?;
            let now = self.link.now().await?.shown;
            let later = due.split_off(due.partition_point(|job| job.time <= now));
            if due.is_empty() || due == last {
                return Ok(later.first().and_then(|next| next.time.duration_since(now).ok()));
            }
            let mut by_line = BTreeMap::<_, Vec<_>>::new();
            for job in &due {
                let task = &job.id.actor().actor_type;
                if !contexts.contains_key(task) {
                    contexts.insert(task.clone(), retention::stand_in(&self.link, task).await?);
                }
                by_line.entry(job.id.actor()).or_default().push(job);
            }
            let mut lines = Vec::new();
            for (line, jobs) in &by_line {
                lines.push(serve_line(&contexts[&line.actor_type], jobs, now, wake));
            }
            // A task that cannot be read must not hold up the others.
            join_all(lines).await;
            last = due;
        }
        Ok(None)
    }
}

/// A test clock polls when a task with an expiry is started, so that it can stop at that time.
impl Poller for ExpiryWatch {
    fn request_poll(&self, _: Option<u16>) {
        self.alarm.set(self.alarm.now());
    }
}

/// Takes the due entries of one task and id, whose commits would be in each other's way.
async fn serve_line(
    context: &TypeContext,
    entries: &[&ExpiringJob],
    now: SystemTime,
    wake: Wake<'_>,
) -> Result<()> {
    let link = context.link()?;
    for entry in entries {
        while let Some(job) = reads::load(link, &entry.id).await?.filter(StoredJob::may_be_indexed) {
            if job.expiry_verdict(now).is_none() {
                link.commit_rows(job.actor().clone(), job.rows(vec![job.expiry_indexed()])).await?;
                break;
            }
            if Completer::new(context, wake, None).end_if_expired(&job).await? != Some(false) {
                break;
            }
        }
    }
    Ok(())
}
