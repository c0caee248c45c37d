//! The place in a job where steps begin.

use std::sync::Arc;
use std::time::Duration;

use quark_core::host::{Asked, Asker, Recall, RequestScope, RetryAdvice};
use quark_core::{BoxFuture, Error, ErrorKind, Result};
use tokio::sync::oneshot;

use super::child::child_of;
use super::current_job::CurrentJob;
use super::starter::Starter;
use super::step_plan::{StepKind, StepPlan};
use super::task_threads::Occupant;
use crate::engine::actors::interleave::{InterleavedRun, Interleaves};
use crate::engine::executor::journal_store::JournalStore;
use crate::engine::limits::keeper;
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::type_context::silo_ended;
use crate::rules::runs::{Halt, JobRun, digest, recall};
use crate::rules::workflows::{Activity, Journal, Level, StepPath, Witness};
use crate::values::letter::{Letter, OutgoingMessage};

/// The actor of a job, whatever its host.
pub(super) trait JobActor: Send + Sync {
    fn state(&self) -> Option<StoredState>;
    /// Stores what `save_every` has put off.
    fn flush(&self, seen: Option<StoredState>) -> BoxFuture<'static, Result<bool>>;
}

impl<R: Interleaves> JobActor for InterleavedRun<R> {
    fn state(&self) -> Option<StoredState> {
        Self::state(self)
    }

    fn flush(&self, seen: Option<StoredState>) -> BoxFuture<'static, Result<bool>> {
        let (sender, receiver) = oneshot::channel();
        let answer = Box::new(|stored| drop(sender.send(stored)));
        self.slot().tell(|actor, cx| actor.watch(cx, seen, Rows::default(), answer));
        Box::pin(async { receiver.await.unwrap_or_else(|_| Err(silo_ended())) })
    }
}

/// Begins the steps and waits of one run of a job, or those within one attempt of a step.
#[derive(Clone)]
pub struct Steps {
    store: JournalStore,
    actor: Arc<dyn JobActor>,
    level: Level,
}

impl Steps {
    pub(super) fn of(job: &Arc<JobRun>, actor: Arc<dyn JobActor>) -> Self {
        Self { store: JournalStore::of(job), actor, level: Level::default() }
    }

    /// Enters a step in the journal. Returns its number, its path, and the message that starts its child.
    pub(super) fn enter(&self, plan: &mut StepPlan) -> Result<(u64, StepPath, Option<OutgoingMessage>)> {
        self.job().check_is_open()?;
        if RequestScope::current().is_some_and(|scope| scope.is_in_turn()) {
            let message = format!(
                "the step {:?} begins within a turn; steps and waits work only between turns",
                plan.name
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        plan.check()?;
        if matches!(plan.kind, StepKind::Until(_)) && self.job().context().is_task() {
            let problem = "a task has no state whose change would end the wait; wait for a signal";
            return Err(Error::invalid("until", &*plan.name, problem).with_retry_advice(RetryAdvice::Never));
        }
        let caller = self.job().context().caller().ok_or_else(silo_ended)?;
        plan.limit.iter().try_for_each(|limit| keeper::define(caller, limit))?;
        let letter = plan.child.take_if(|_| plan.kind == StepKind::Child);
        let child = letter.map(|letter| child_of(self.job(), letter, plan)).transpose()?;
        let (number, path) = self.journal().begin(self.level, &plan.name, plan.takes_none())?;
        self.journal().sort_step(&path, plan.cleans_up, plan.holds_thread);
        if plan.holds_thread {
            self.journal().block_thread();
        }
        Ok((number, path, child))
    }

    /// Returns true if the job is cancelled or has timed out, and its clean-up is yet to come or under way.
    #[must_use]
    pub fn needs_clean_up(&self) -> bool {
        self.journal().needs_clean_up() && !self.job().is_closed()
    }

    /// Returns true while the code of a job that is cancelled or has timed out may clean up.
    #[must_use]
    pub fn is_cleaning_up(&self) -> bool {
        self.job().is_cleaning_up()
    }

    /// Precedes a start, a signal or a call of a run that is told to stop. `cleans_up` as in a [`StepPlan`].
    ///
    /// # Errors
    /// `CANCELLED` if the run may not make it.
    pub fn admit_request(&self, cleans_up: bool) -> Result<()> {
        self.job().admit_request(cleans_up)
    }

    /// Says that the code of this job or attempt has failed, while other tasks are still in its steps. Their waits end as after
    /// [`finish`](Self::finish). Returns the time that the host gives their running attempts, before it cancels them.
    #[must_use]
    pub fn fail(&self) -> Duration {
        self.journal().finish(self.level);
        self.job().code().grace()
    }

    /// Returns true in a test that restarts jobs, and compares the [arguments](StepPlan::arguments) of their steps.
    #[must_use]
    pub fn compares_arguments(&self) -> bool {
        self.job().rehearsal().is_some()
    }

    /// Adds to the places of the secrets of the job's type.
    #[doc(hidden)]
    pub fn declare_secrets(&self, places: Vec<quark_core::Text>) {
        crate::engine::controls::declare_secrets(self.job().context(), places);
    }

    /// Returns true while the code of this job or attempt only repeats what an earlier run has done, on its way to a stored step.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.journal().is_replaying(self.level)
    }

    /// Returns true if the job has begun a step, in this run or in an earlier one.
    #[must_use]
    pub fn has_any(&self) -> bool {
        self.journal().is_used()
    }

    /// Returns the id of the job.
    #[must_use]
    pub fn job_id(&self) -> String {
        self.job().stored_job().id().to_string()
    }

    /// Says that the code of this job or attempt has ended, while other tasks are still in its steps. Their sleeps and conditions end
    /// with `CANCELLED`. Within a step, so do the waits for children, slots and retries, unless an undo depends on them.
    pub fn finish(&self) {
        // A job that has returned waits for the results of its running steps.
        let outer = self.journal().finish(self.level).filter(|path| path.depth() > 0);
        outer.inspect(|outer| self.job().code().outlive(outer));
    }

    /// Returns true if the job had failed, and somebody has retried it.
    #[must_use]
    pub fn is_retried(&self) -> bool {
        self.job().stored_job().row().state.retries > 0
    }

    /// Says that the job's code ends with an error whose cause is the failure of this step. A retry then runs the step again.
    pub fn name_cause(&self, step: String) {
        self.journal().name_cause(step);
    }

    /// Returns what the [context](RequestScope::with_asker) of this attempt's code needs. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn asker(&self) -> Asker {
        self.level.asker()
    }

    /// Returns what becomes of a request that a host sends by a way of its own. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn recall(&self, request: &Asked<'_>) -> Recall {
        recall(self.job(), self.level, request)
    }

    /// Takes the time in Unix seconds, and returns the one that a replay gets at this place in the code. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn recall_time(&self, now: f64, branch: &str, lines: &str) -> f64 {
        let digests = ["", lines].map(|lines| digest(["time", branch, lines].join("\n").as_bytes()) as u64);
        let bytes = now.to_le_bytes().to_vec().into();
        self.journal().read_clock(self.level, digests, bytes)[..].try_into().map_or(now, f64::from_le_bytes)
    }

    /// Returns what learns of the jobs that this one starts.
    #[must_use]
    pub fn starter(&self) -> Starter {
        Starter::of(self.job())
    }

    /// Precedes the commit of a transaction that ends the job, so that a start with `skip` that has come meanwhile adds no job.
    /// Returns `None` if there can be no such start.
    #[must_use]
    pub fn meet_arrivals(&self) -> Option<BoxFuture<'static, Result<()>>> {
        let store = self.job().stored_job().may_meet_arrivals().then(|| self.store().clone())?;
        Some(Box::pin(async move { store.admit_arrivals().await }))
    }

    /// Says that a task which has taken steps was cancelled, or is left behind. What it does not come to then is not skipped.
    pub fn lose_branch(&self) {
        self.journal().excuse_all();
        self.excuse_branches();
    }

    /// Says that the code of this job or attempt may leave out steps that its branches have stored, and guards against that itself. Not
    /// a stable interface.
    #[doc(hidden)]
    pub fn excuse_branches(&self) {
        self.journal().excuse_branches(self.level);
    }

    /// Holds the job, because its code does not fit what is stored. Steps that run are stored, and no other begins. The future returns
    /// `CANCELLED` once the run has ended, so that the code which awaits it can do nothing more.
    pub fn hold(&self, reason: String) -> BoxFuture<'static, Error> {
        self.halt(Halt::Journal(reason))
    }

    /// The same after a step that has just stored a result which does not fit its type. The job then fails, and sends no undos. Not a
    /// stable interface.
    #[doc(hidden)]
    pub fn fail_for_result(&self, reason: String) -> BoxFuture<'static, Error> {
        self.halt(Halt::Result(reason))
    }

    fn halt(&self, halt: Halt) -> BoxFuture<'static, Error> {
        self.journal().set_activity(self.level.step(), Activity::Halted);
        self.job().halt(halt);
        let this = self.clone();
        Box::pin(async move {
            this.journal().closed().await;
            this.job().cancelled_error()
        })
    }

    /// Sets the function that says whether only the journal can wake the run. A host needs none while its threads block in their steps.
    pub fn set_witness(&self, witness: Witness) {
        self.journal().idleness().set_witness(witness);
    }

    /// Says that this thread takes steps, although the job or the attempt was given another. `line` is where it does so.
    pub fn add_thread(&self, line: &str) {
        self.journal().idleness().add_thread(line);
    }

    /// Says whether the last step of this thread has returned an error. Not a stable interface.
    #[doc(hidden)]
    pub fn set_thread_failed(&self, has_failed: bool) {
        self.journal().idleness().set_thread_failed(has_failed);
    }

    /// Returns the run of the job.
    pub(crate) fn run(&self) -> CurrentJob {
        CurrentJob::of(self.job())
    }

    /// Returns the job's code as something that needs a thread.
    pub(crate) fn occupant(&self) -> Occupant {
        let actor = self.job().stored_job().actor();
        Occupant::new(actor.actor_type.clone(), actor.actor_id.clone(), self.job())
    }

    /// Runs a future on the silo's runtime, from any thread.
    pub fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        self.job().context().spawn(future);
    }

    /// Returns true if both belong to the same run.
    #[must_use]
    pub fn is_of_run(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.job(), other.job())
    }

    /// Checks a letter that is to undo a step, so that a host can do so before the step runs.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if it could never be handled.
    pub fn check_undo(&self, letter: Letter) -> Result<()> {
        self.seal_undo(letter).map(drop)
    }

    pub(super) fn seal_undo(&self, letter: Letter) -> Result<OutgoingMessage> {
        let (context, actor) = (self.job().context(), self.job().stored_job().actor());
        let letter = letter.inheriting(self.job().stored_job().body());
        let undo = letter.seal(Some(actor), context.caller().ok_or_else(silo_ended)?)?;
        if let Some(terms) = undo.body.terms.as_ref().filter(|terms| terms.has_expiry()) {
            return Err(terms.refusal_of_expires("a compensation must run however late, so it cannot expire"));
        }
        if undo.to().actor_type == actor.actor_type {
            context.check_message(&undo.body)?;
        }
        Ok(undo)
    }

    pub(super) fn within(&self, step: u64) -> Self {
        Self { level: self.journal().level_of(step), ..self.clone() }
    }

    pub(super) fn level(&self) -> Level {
        self.level
    }

    pub(crate) fn job(&self) -> &Arc<JobRun> {
        self.store.job()
    }

    pub(super) fn journal(&self) -> &Journal {
        self.store.journal()
    }

    pub(super) fn actor(&self) -> &dyn JobActor {
        &*self.actor
    }

    pub(super) fn store(&self) -> &JournalStore {
        &self.store
    }
}
