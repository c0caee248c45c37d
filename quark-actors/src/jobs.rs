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
#[doc(hidden)]
pub mod stored;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{CallKey, RequestScope};
use quark_core::{Actor, BoxFuture, Caller, Error, ErrorKind, Result, Text};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

pub use self::info::{JobInfo, StepInfo};
use crate::host::Command;
use crate::letter::Letter;
pub use crate::operation::job::{JobId, JobStatus};
use crate::persist::StoreLink;
use crate::rust_actors::turn::Turn;
use crate::schedule::job_book::{Cursor, Question, Topic};
use crate::schedule::{JobClient, intake};
pub use crate::step_failed::JobError;
use crate::storage::{ActorKey, Store};

/// For this long after its start, a job cannot have expired, so a wait for its result need not look for it.
const JUST_STARTED: Duration = Duration::from_secs(1);

/// Deletes the actor after this turn, with all its jobs and their children, its keys, and the messages that were set aside.
pub fn forget<S>(turn: &mut Turn<S>) {
    turn.door.tell(Command::Forget);
}

/// Starts a job from outside of turns, when awaited, and returns its handle once it is stored.
pub fn start(caller: &Caller, letter: Letter) -> Starting {
    // Asked now, because the turn may have ended when the future runs.
    let is_in_turn = RequestScope::current().is_some_and(|scope| scope.is_in_turn());
    Starting { caller: caller.clone(), letter, key: None, timeout: None, is_in_turn }
}

/// See [`start`].
#[must_use = "a job is started when this is awaited"]
pub struct Starting {
    caller: Caller,
    letter: Letter,
    key: Option<CallKey>,
    timeout: Option<Duration>,
    is_in_turn: bool,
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
        let Self { caller, letter, key, timeout, is_in_turn } = self;
        Box::pin(async move {
            if is_in_turn {
                let message = "within a turn, use the actor's own enqueue: start would start the job even if the turn is not stored";
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            // The job of a key may be so old that it is no longer known.
            let (letter, is_new) = (letter.seal(None, &caller)?, key.is_none());
            let id = intake::start(&caller, letter, key.unwrap_or_else(CallKey::made), timeout).await?;
            Ok(JobHandle { started: is_new.then(Instant::now), ..Jobs::of(&caller).job(id) })
        })
    }
}

/// The jobs of a cluster.
#[derive(Clone)]
pub struct Jobs {
    client: JobClient,
    timeout: Option<Duration>,
}

impl Jobs {
    /// Asks the silos of each job's type, through a silo or a client.
    #[must_use]
    pub fn of(caller: &Caller) -> Self {
        Self { client: JobClient::Silos(caller.clone()), timeout: None }
    }

    /// Uses the store itself, also while no silo runs. Silos notice a change within 10 s.
    #[must_use]
    pub fn in_store(store: &Arc<dyn Store>) -> Self {
        Self::through(StoreLink::for_tool(store))
    }

    pub(crate) fn through(link: StoreLink) -> Self {
        Self { client: JobClient::Store(link, Arc::default()), timeout: None }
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

    /// Returns the newest job of a method that an actor has, or remembers.
    ///
    /// # Errors
    /// Those of a call that reaches no silo or store in time.
    pub async fn last(&self, actor: impl Into<Actor>, method: &str) -> Result<Option<JobHandle>> {
        let Actor { actor_type, actor_id } = actor.into();
        let question =
            Question { topic: Topic::Last as i32, subject: method.to_owned(), ..Question::default() };
        let found =
            self.client.ask(&ActorKey { actor_type, actor_id }, &question, self.timeout).await?.jobs.pop();
        found.map(|job| Ok(self.job(job.id.parse()?))).transpose()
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
    /// after which the job goes on. Without a timeout, it waits through any time without silos.
    pub async fn result<T: DeserializeOwned>(&self, timeout: Option<Duration>) -> Result<T> {
        let (_, result) = self.encoded_result(timeout).await?;
        serde_json::from_slice(if result.is_empty() { b"null" } else { &result }).map_err(|error| {
            Error::new(
                ErrorKind::Protocol,
                format!("the result of the job {} is not what is expected: {error}", self.id),
            )
        })
    }

    /// Same as [`result`](Self::result), with the name of its encoding.
    pub async fn encoded_result(&self, timeout: Option<Duration>) -> Result<(String, Bytes)> {
        let is_known = self.started.is_some_and(|started| started.elapsed() < JUST_STARTED);
        let job = self.jobs.client.outcome(&self.id, is_known, timeout).await?;
        job.outcome().map(|result| (job.body.encoding, result))
    }

    /// Returns how far the job is.
    pub async fn status(&self) -> Result<JobStatus> {
        Ok(self.info().await?.status)
    }

    /// Returns that, with its times, attempts and error.
    pub async fn info(&self) -> Result<JobInfo> {
        Ok(JobInfo::of(&self.jobs.client.about(&self.id, Topic::Status, self.jobs.timeout).await?))
    }

    /// Returns the steps and waits that the job has stored, in the order of their first entries.
    pub async fn steps(&self) -> Result<Vec<StepInfo>> {
        let (mut job, mut rows, mut after) = (None, Vec::new(), None);
        loop {
            let question = Question { after, ..self.question(Topic::Steps) };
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

    /// Cancels the job, unless it has ended. From the return on, no step with an undo and no child begins. The job ends when those
    /// that have begun have.
    pub async fn cancel(&self) -> Result<()> {
        self.jobs.client.about(&self.id, Topic::Cancel, self.jobs.timeout).await.map(drop)
    }

    /// Lets a job that has failed resume, at the steps that have failed. It cannot if it is a child or has sent undos. It needs `force` if
    /// it would repeat a call whose key has ended, or has a child that cannot be retried. A job that waits looks again at once.
    pub async fn retry(&self, force: bool) -> Result<()> {
        let question = Question { is_forced: force, ..self.question(Topic::Retry) };
        self.jobs.client.ask(self.id.actor(), &question, self.jobs.timeout).await.map(drop)
    }

    fn question(&self, topic: Topic) -> Question {
        Question { topic: topic as i32, subject: self.id.message().to_string(), ..Question::default() }
    }
}
