//! Handles of jobs: start one, wait for its result in any process, look at its steps, or cancel it.
//!
//! ```
//! use quark_actors::jobs::{Jobs, start};
//! use quark_actors::messages::Addressee as _;
//! use quark_actors::{Beside, Caller, Result, actor};
//!
//! struct Report;
//!
//! #[actor]
//! impl Report {
//!     #[job]
//!     async fn make(&self, _: Beside<()>, year: u32) -> Result<String> {
//!         Ok(format!("all was well in {year}"))
//!     }
//! }
//!
//! async fn example(silo: &Caller) -> Result<String> {
//!     let id = start(silo, Report::to("sales").make(2026)).idempotency_key("request-17").await?.id().to_string();
//!     Jobs::of(silo).job(id.parse()?).result(None).await
//! }
//! ```

mod info;
mod signal;
#[doc(hidden)]
pub mod stored;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{self, Asked, CallKey, Recall, RequestScope};
use quark_core::{Actor, BoxFuture, Caller, Error, ErrorKind, Result, Text, shaped};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

pub use self::info::{JobInfo, StepInfo};
pub use self::signal::Signal;
use crate::api::messages::Enqueuing;
use crate::api::rust_actors::turn::Turn;
use crate::base::clock::Clock;
use crate::base::codec::{encode_shaped, read};
use crate::engine::handles::book::{Answer, Cursor, Question, Topic};
use crate::engine::handles::client::JobClient;
#[doc(hidden)]
pub use crate::engine::handles::starts::Starts;
use crate::engine::handles::store_client::StoreClient;
#[doc(hidden)]
pub use crate::engine::reminders::task_schedules::TaskSchedule;
use crate::host::{Command, Starter};
use crate::persist::StoreLink;
use crate::rules::jobs::JobRecord;
pub use crate::rules::jobs::{JobId, JobStatus};
use crate::rules::runs::{History, UNFIT_CALL};
use crate::rules::workflows;
use crate::storage::{ActorKey, Store};
use crate::values::letter::Letter;
#[doc(hidden)]
pub use crate::values::letter::in_start_of;
pub use crate::values::start_options::IfExists;
#[doc(hidden)]
pub use crate::values::start_options::{OptionKind, OptionValue, StartOptions};
pub use crate::values::step_failed::JobError;

/// For this long after its start, a job cannot have expired, so a wait for its result need not look for it.
const JUST_STARTED: Duration = Duration::from_secs(1);

/// Deletes the actor after this turn, with all its jobs and their children, its keys, and the messages that were set aside.
pub fn forget<S>(turn: &mut Turn<S>) {
    turn.door.tell(Command::Forget);
}

/// Starts a job from outside of turns, when awaited, and returns its handle once it is stored.
pub fn start(caller: &Caller, letter: Letter) -> Starting {
    Jobs::of(caller).start(letter)
}

/// See [`start`].
#[must_use = "a job is started when this is awaited"]
pub struct Starting {
    jobs: Jobs,
    letter: Letter,
    key: Option<CallKey>,
    timeout: Option<Duration>,
    is_in_turn: bool,
    scope: Option<RequestScope>,
    starter: Option<Starter>,
}

impl Starting {
    /// Returns the first job again if one for this actor and method has had this key.
    pub fn idempotency_key(mut self, key: impl Into<Text>) -> Self {
        self.key = Some(CallKey::given(key));
        self
    }

    /// Sets the time limit for storing the job. Default 30 s, configurable.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for Starting {
    type Output = Result<JobHandle>;
    type IntoFuture = BoxFuture<'static, Result<JobHandle>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { jobs, letter, key, timeout, is_in_turn, scope, starter } = self;
        let recall = scope.filter(|_| !is_in_turn).map_or_default(|scope| scope.recall(&letter.asked(true)));
        Box::pin(async move {
            if is_in_turn {
                let message = "within a turn, use the actor's own enqueue: start would start the job even if the turn is not stored";
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            let letter = match &starter {
                Some(starter) => starter.passing_on_options(letter),
                None => letter,
            };
            // The job of a key may be so old that it is no longer known.
            let (is_new, timeout) = (key.is_none(), timeout.or(jobs.timeout));
            let mut new = None;
            let start = async {
                let (id, client) = jobs.client.clone().start(letter, key, timeout).await?;
                let answer = id.to_string().into();
                new = Some(JobHandle {
                    jobs: Jobs { client, timeout: jobs.timeout },
                    id,
                    started: is_new.then(Instant::now),
                });
                Ok(answer)
            };
            let id = recall.or_make(start).await?;
            let job = new.map_or_else(|| String::from_utf8_lossy(&id).parse().map(|id| jobs.job(id)), Ok)?;
            starter.inspect(|starter| starter.note(&job.id));
            Ok(job)
        })
    }
}

/// Returns what becomes of a request without arguments that the running code is about to make.
fn recall(kind: &'static str, actor_type: &str, id: &str, name: &str) -> Recall {
    let asked = Asked { kind, actor_type, id, name, encoding: "json", arguments: b"null" };
    RequestScope::current().map_or_default(|scope| scope.recall(&asked))
}

/// The jobs of a cluster.
#[derive(Clone)]
pub struct Jobs {
    client: JobClient,
    timeout: Option<Duration>,
}

impl Jobs {
    /// Asks the silos of each job's type, through a silo or a client. While none runs, a silo with actors or tasks uses its store.
    #[must_use]
    pub fn of(caller: &Caller) -> Self {
        Self::with(JobClient::of(caller))
    }

    fn with(client: JobClient) -> Self {
        Self { client, timeout: None }
    }

    /// Has starts, messages and handles use the jobs [in a store](Self::in_store) while no silo runs that can take them.
    #[must_use]
    pub fn or_in_store(self, jobs: &Self) -> Self {
        Self { client: self.client.or_in_store(&jobs.client), timeout: self.timeout }
    }

    /// Uses the store itself, also while no silo runs. Workers notice a change of a task at once or within seconds, and silos
    /// that of another job within 10 s.
    #[must_use]
    pub fn in_store(store: &Arc<dyn Store>) -> Self {
        Self::through(StoreLink::for_tool(store))
    }

    pub(crate) fn through(link: StoreLink) -> Self {
        Self::with(JobClient::in_store(StoreClient::new(link, None)))
    }

    /// Same as [`in_store`](Self::in_store) with the clock of a test. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn in_store_with(store: &Arc<dyn Store>, clock: Clock) -> Self {
        Self::through(StoreLink::for_tool(store).on_clock(clock))
    }

    /// The same for the store of a silo, which tells the cluster of changes at once. `None` if the silo has none, or has ended its
    /// drain. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn in_store_of(silo: &Caller) -> Option<Self> {
        JobClient::in_store_of(silo).map(Self::with)
    }

    /// Same as [`messages::enqueue`](crate::messages::enqueue), in the ways that these jobs have to the store.
    pub fn enqueue(&self, letter: Letter) -> Enqueuing {
        self.timeout.into_iter().fold(Enqueuing::new(self.client.clone(), letter), Enqueuing::timeout)
    }

    /// Starts a job or a [task](Letter::task) from outside of turns, when awaited, and returns its handle once it is stored.
    pub fn start(&self, letter: Letter) -> Starting {
        // Asked now, because the turn may have ended when the future runs.
        let scope = RequestScope::current();
        let is_in_turn = scope.as_ref().is_some_and(RequestScope::is_in_turn);
        Starting {
            jobs: self.clone(),
            letter,
            key: None,
            timeout: None,
            is_in_turn,
            scope,
            starter: Starter::running(),
        }
    }

    /// Returns the ids that a transaction on another database gives out for its starts. Not a stable interface.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a key that was used with other arguments; those of the store.
    #[doc(hidden)]
    pub async fn look_up(&self, starts: &Starts) -> Result<Vec<JobId>> {
        starts.look_up(self.in_store_only()?).await
    }

    /// Stores the signals that committed transactions have sent to a task and an id, as silos do soon after. Not a stable interface.
    ///
    /// # Errors
    /// Those of the store.
    #[doc(hidden)]
    pub async fn take_in_signals(&self, task: &str, id: &str) -> Result<()> {
        self.in_store_only()?.take_in_signals(&ActorKey::new(task, id)).await
    }

    /// Stores any number of starts, and returns the ids of their jobs. Not a stable interface.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a key that was used with other arguments; those of the store, after which some may be stored.
    #[doc(hidden)]
    pub async fn start_many(&self, starts: &Starts) -> Result<Vec<JobId>> {
        starts.store(self.in_store_only()?).await
    }

    /// Replaces or removes the schedule of a task and an id. Not a stable interface.
    ///
    /// # Errors
    /// Those of the store.
    #[doc(hidden)]
    pub async fn schedule(&self, schedule: &TaskSchedule) -> Result<()> {
        self.in_store_only()?.schedule(schedule).await
    }

    /// The same after the commit of a transaction that has handed it in. Not a stable interface.
    ///
    /// # Errors
    /// Those of the store.
    #[doc(hidden)]
    pub async fn take_in_schedule(&self, schedule: &TaskSchedule) -> Result<()> {
        self.in_store_only()?.take_in_schedule(schedule).await
    }

    fn in_store_only(&self) -> Result<&StoreClient> {
        let store = self.client.store_only();
        store.ok_or_else(|| Error::new(ErrorKind::InvalidArgument, "this needs the store itself"))
    }

    /// Sends a [signal](JobHandle::signal) to the oldest job of a task and an id that has not ended. Returns false if there is none.
    ///
    /// A job that has started its own id and succeeds passes on those that its [`next_signal`](crate::steps::next_signal) has left.
    ///
    /// # Errors
    /// Those of a handle.
    pub async fn signal_task(&self, task: &str, id: &str, name: &str, value: impl Serialize) -> Result<bool> {
        self.signal_task_encoded(task, id, name, encode_shaped("value", &value)?).await
    }

    /// The same with a value in JSON.
    ///
    /// # Errors
    /// Those of a handle.
    pub async fn signal_task_encoded(&self, task: &str, id: &str, name: &str, value: Bytes) -> Result<bool> {
        self.send_to_task(task, id, Signal::encoded(name, value)).await
    }

    /// The same for a signal that may have a key.
    ///
    /// # Errors
    /// Those of a handle.
    pub async fn send_to_task(&self, task: &str, id: &str, signal: Signal) -> Result<bool> {
        let recall = signal.recall(task, id);
        let send = async { self.signal_line(task, id, signal).await.map(Signal::answer) };
        Ok(!recall.or_make(send).await?.is_empty())
    }

    async fn signal_line(&self, task: &str, id: &str, signal: Signal) -> Result<bool> {
        let signal = signal.sealed()?.for_line();
        // In two requests, so that the repetition of one cannot reach the next job.
        loop {
            let mut line = self.ask_line(task, id, Some(signal.clone())).await?;
            let Some(job) = line.jobs.pop() else { return Ok(line.has_signal) };
            if self.client.signal(&job.id.parse()?, signal.clone(), self.timeout).await?.is_none() {
                return Ok(true);
            }
        }
    }

    async fn ask_line(&self, task: &str, id: &str, signal: Option<workflows::Signal>) -> Result<Answer> {
        host::check_call(task, id, "")?;
        let question = Question { topic: Topic::Oldest as i32, signal, ..Question::default() };
        self.client.ask(&ActorKey::new(task, id), &question, self.timeout).await
    }

    /// Returns the job that a signal for a task and an id reaches. Not a stable interface.
    ///
    /// # Errors
    /// Those of a handle.
    #[doc(hidden)]
    pub async fn oldest(&self, task: &str, id: &str) -> Result<Option<JobId>> {
        self.ask_line(task, id, None).await?.jobs.pop().map(|job| job.id.parse()).transpose()
    }

    /// Sets the time limit of each question, except for that about a result. Default 30 s, configurable.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Returns the handle of a job. Its methods find out whether there is one.
    #[must_use]
    pub fn job(&self, id: JobId) -> JobHandle {
        JobHandle { jobs: self.clone(), id, started: None }
    }

    /// Returns the newest job of a method that an actor has, or else the newest that it remembers. The method of a task is `run`.
    ///
    /// # Errors
    /// Those of a call that reaches no silo or store in time.
    pub async fn last(&self, actor: impl Into<Actor>, method: &str) -> Result<Option<JobHandle>> {
        let Actor { actor_type, actor_id } = actor.into();
        let recall = recall("search", &actor_type, &actor_id, method);
        let question =
            Question { topic: Topic::Last as i32, subject: method.to_owned(), ..Question::default() };
        let search = async {
            let mut found =
                self.client.ask(&ActorKey { actor_type, actor_id }, &question, self.timeout).await?;
            Ok(found.jobs.pop().map_or_default(|job| job.id.into()))
        };
        let id = recall.or_make(search).await?;
        (!id.is_empty()).then(|| Ok(self.job(String::from_utf8_lossy(&id).parse()?))).transpose()
    }

    /// Lists the jobs of a type, in no order. In the store, an empty name stands for all types.
    #[must_use]
    pub fn list(&self, actor_type: impl Into<Text>, status: Option<JobStatus>) -> JobListing {
        JobListing { jobs: self.clone(), actor_type: actor_type.into(), status, after: None, is_over: false }
    }
}

/// Reads jobs in pages. It is no snapshot: a job that ends meanwhile may come twice, or not at all.
pub struct JobListing {
    jobs: Jobs,
    actor_type: Text,
    status: Option<JobStatus>,
    after: Option<Cursor>,
    is_over: bool,
}

impl JobListing {
    /// Returns the next jobs. An empty list marks the end.
    ///
    /// # Errors
    /// Those of a call that reaches no silo or store in time.
    pub async fn next(&mut self) -> Result<Vec<JobInfo>> {
        let any = ActorKey::new(self.actor_type.clone(), "quark.jobs");
        while !self.is_over {
            let (after, status) = (self.after.clone(), self.status.map(|status| status as i32));
            let question = Question { topic: Topic::List as i32, after, status, ..Question::default() };
            let page = self.jobs.client.ask(&any, &question, self.jobs.timeout).await?;
            (self.is_over, self.after) = (page.next.is_none(), page.next);
            if !page.jobs.is_empty() {
                return Ok(page.jobs.iter().map(JobInfo::of).collect());
            }
        }
        Ok(Vec::new())
    }
}

/// Refers to a job, wherever it runs.
///
/// Its methods fail with `INVALID_ARGUMENT` if the job is not known, and as a call does that reaches no silo or store in time.
#[derive(Clone)]
pub struct JobHandle {
    jobs: Jobs,
    id: JobId,
    /// When this handle's own call has stored the job.
    started: Option<Instant>,
}

#[expect(clippy::missing_errors_doc, reason = "the type names them for all")]
impl JobHandle {
    /// Returns the id, with which any process gets a handle.
    #[must_use]
    pub fn id(&self) -> &JobId {
        &self.id
    }

    /// Waits until the job has ended, and returns its result. Its error is the job's refusal, a [`JobError`], or `TIMEOUT`,
    /// after which the job goes on. Without a timeout, it waits through any time without silos. Within a task, and in a method that a
    /// task has called, it fails with `INVALID_ARGUMENT` unless the job has ended.
    pub async fn result<T: DeserializeOwned>(&self, timeout: Option<Duration>) -> Result<T> {
        let (_, result) = self.shaped_result(timeout).await?;
        read(&result).map_err(|error| {
            Error::new(
                ErrorKind::Protocol,
                format!("the result of the job {} is not what is expected: {error}", self.id),
            )
        })
    }

    /// Same as [`result`](Self::result), with the name of its encoding.
    pub async fn encoded_result(&self, timeout: Option<Duration>) -> Result<(String, Bytes)> {
        let (encoding, result) = self.shaped_result(timeout).await?;
        let result = shaped::into_data_in(&encoding, result);
        Ok((encoding, result))
    }

    /// The same with the result's [shape](shaped), for a reader that decodes it by its type. Not a stable interface.
    #[doc(hidden)]
    pub async fn shaped_result(&self, timeout: Option<Duration>) -> Result<(String, Bytes)> {
        if RequestScope::current().is_some_and(|scope| scope.holds_slot()) {
            return self.result_in_slot().await;
        }
        let is_known = self.started.is_some_and(|started| started.elapsed() < JUST_STARTED);
        let job = self.jobs.client.outcome(&self.id, is_known, timeout).await?;
        job.outcome().map(|result| (job.body.encoding, result))
    }

    /// The same for code that keeps the slot of a task, which the job or its children may need. Not a stable interface.
    #[doc(hidden)]
    pub async fn result_in_slot(&self) -> Result<(String, Bytes)> {
        if !self.record().await?.status().has_ended() {
            let message = format!(
                "result() would wait for the job {} while a task keeps its slot, which that job may need; make that job a child step of the task",
                self.id
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message).with_reason(host::Reason::WaitInSlot));
        }
        let job = self.jobs.client.outcome(&self.id, false, self.jobs.timeout).await?;
        job.outcome().map(|result| (job.body.encoding, result))
    }

    async fn record(&self) -> Result<JobRecord> {
        self.jobs.client.about(&self.id, Topic::Status, self.jobs.timeout).await
    }

    /// Returns how far the job is.
    pub async fn status(&self) -> Result<JobStatus> {
        Ok(self.info().await?.status)
    }

    /// Returns that, with its times, attempts and error.
    pub async fn info(&self) -> Result<JobInfo> {
        Ok(JobInfo::of(&self.record().await?))
    }

    /// Returns its [info](Self::info), and the encoding and the bytes of its arguments. Those are missing if they do not fit into an
    /// answer, or if the store has not kept them. Not a stable interface.
    #[doc(hidden)]
    pub async fn info_with_arguments(&self) -> Result<(JobInfo, Option<(String, Bytes)>)> {
        let question = Question { wants_arguments: true, ..Question::about(&self.id, Topic::Status) };
        let job = match self.jobs.client.ask(self.id.actor(), &question, self.jobs.timeout).await {
            Err(error) if error.kind() == ErrorKind::PayloadTooLarge => self.record().await?,
            answer => answer?.jobs.pop().unwrap_or_default(),
        };
        let info = JobInfo::of(&job);
        let arguments = shaped::into_data_in(&job.body.encoding, job.body.arguments);
        Ok((info, job.has_arguments.then_some((job.body.encoding, arguments))))
    }

    /// Returns the steps and waits that the job has stored, in the order of their first entries.
    pub async fn steps(&self) -> Result<Vec<StepInfo>> {
        let (mut job, mut rows, mut after) = (None, Vec::new(), None);
        loop {
            let question = Question { after, ..Question::about(&self.id, Topic::Steps) };
            let mut page = self.jobs.client.ask(self.id.actor(), &question, self.jobs.timeout).await?;
            job = job.or(page.jobs.pop());
            rows.append(&mut page.rows);
            after = page.next;
            if after.is_none() {
                return StepInfo::all_of(&job.unwrap_or_default(), rows);
            }
        }
    }

    /// Returns its [info](Self::info) as a JSON object, with its `steps`.
    pub async fn described(&self) -> Result<String> {
        #[derive(serde::Serialize)]
        struct Described {
            #[serde(flatten)]
            job: JobInfo,
            steps: Vec<StepInfo>,
        }
        Ok(serde_json::to_string(&Described { job: self.info().await?, steps: self.steps().await? })
            .unwrap_or_default())
    }

    /// Cancels the job, unless it has ended, and the other open jobs of its loop. From the return on, no step with an undo and no child
    /// begins. The job ends when those that have begun have.
    pub async fn cancel(&self) -> Result<()> {
        let recall = recall("cancellation", &self.id.actor().actor_type, &self.id.to_string(), "");
        let cancellation = self.jobs.client.about(&self.id, Topic::Cancel, self.jobs.timeout);
        recall.or_make(async { cancellation.await.map(|_| Bytes::new()) }).await.map(drop)
    }

    /// Stores a value with the job, which one wait for the [signal](crate::steps::signal) of this name takes, now or later.
    /// It fails with `INVALID_ARGUMENT` if the job has ended.
    pub async fn signal(&self, name: &str, value: impl Serialize) -> Result<()> {
        self.signal_encoded(name, encode_shaped("value", &value)?).await
    }

    /// The same with a value in JSON.
    pub async fn signal_encoded(&self, name: &str, value: Bytes) -> Result<()> {
        self.send(Signal::encoded(name, value)).await
    }

    /// The same for a signal that may have a key.
    pub async fn send(&self, signal: Signal) -> Result<()> {
        let recall = signal.recall(&self.id.actor().actor_type, &self.id.to_string());
        recall.or_make(async { self.send_now(signal).await.map(|()| Signal::answer(true)) }).await.map(drop)
    }

    async fn send_now(&self, signal: Signal) -> Result<()> {
        let signal = signal.sealed()?;
        let name = signal.name().to_owned();
        let Some(ended) = self.jobs.client.signal(&self.id, signal, self.jobs.timeout).await? else {
            return Ok(());
        };
        let status = if ended.status().has_ended() { ended.status().as_str() } else { "forgotten" };
        Err(Error::invalid(
            "id",
            self.id.to_string(),
            &format!("has ended as {status}, so the signal {name:?} reaches nobody"),
        ))
    }

    /// Lets a job that has failed or timed out resume, at the steps that have failed. It cannot if it is a child or has sent undos. It needs `force` if
    /// it would repeat a call whose key has ended, or has a child that cannot be retried. A job that waits looks again at once.
    /// One that is held does so too. With `force`, it skips the stored steps that it does not come to, and drops the stored arguments and
    /// fields that it does not know.
    pub async fn retry(&self, force: bool) -> Result<()> {
        let question = Question { is_forced: force, ..Question::about(&self.id, Topic::Retry) };
        self.jobs.client.ask(self.id.actor(), &question, self.jobs.timeout).await.map(drop)
    }

    /// Returns the reason if it is held because its arguments do not fit, and it has no steps. Not a stable interface.
    #[doc(hidden)]
    pub async fn rejection(&self) -> Result<Option<String>> {
        let job = self.record().await?;
        let History { is_held, has_steps, problem, .. } = &job.history;
        Ok(problem.strip_prefix(UNFIT_CALL).filter(|_| *is_held && !has_steps).map(str::to_owned))
    }

    /// Returns its arguments and its priority, from the store itself. Not a stable interface.
    #[doc(hidden)]
    pub async fn start_values(&self) -> Result<(Bytes, i16)> {
        self.jobs.in_store_only()?.start_values(&self.id).await
    }
}
