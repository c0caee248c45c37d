//! The request being handled by the current task. Calls made by the handler inherit its correlation id, trace and
//! deadline.

use std::fmt::Write as _;
use std::sync::Arc;

use tokio::time::Instant;

use crate::requests::call_chain::{AFTER_FAILURE, MethodRun, TASK, Turn};
use crate::requests::recorder::{Asked, Asker, Recall, Recorder};
use crate::requests::request::Request;
use crate::types::call_key::CallKey;
use crate::types::envelope::{Envelope, Text};
use crate::types::error::{Delivered, Error, ErrorKind, Reason, Result};
use crate::types::metadata::Metadata;

/// The inheritable values of the request being handled.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestContext {
    correlation_id: Text,
    /// The deadline for the handler's own calls; `None` if no caller waits for the request, as for one-way requests.
    deadline: Option<Instant>,
    /// Boxed, because the context is copied twice for each poll of the handler.
    lineage: Option<Box<Lineage>>,
}

/// The trace and the turns of actors that led to a call.
#[derive(Clone, Debug, Default)]
struct Lineage {
    traceparent: Text,
    tracestate: Text,
    /// The turns of actors that wait for the handler.
    chain: Text,
    /// The turn in which the handler runs.
    turn: Option<Turn>,
    /// Once this has ended, nobody waits for a call made in this context.
    method_run: Option<Arc<MethodRun>>,
    /// True if `turn` is not the request's own, and so does not end with `method_run`.
    is_separate_turn: bool,
    asker: Asker,
    is_after_failure: bool,
    /// What the program has added for its calls; never that of the request.
    metadata: Metadata,
}

tokio::task_local! {
    static CURRENT: RequestContext;
}

impl RequestContext {
    #[inline]
    pub(crate) fn of(request: &Request) -> Self {
        let awaited = !request.is_one_way() && !request.is_answered();
        let (envelope, turn) = (request.envelope(), request.turn());
        let has_lineage =
            request.method_run().is_some() || !envelope.chain.is_empty() || !envelope.traceparent.is_empty();
        let lineage = has_lineage.then(|| {
            Box::new(Lineage {
                traceparent: request.traceparent().into(),
                tracestate: request.tracestate().into(),
                chain: if awaited && !request.has_returned() {
                    envelope.chain.clone()
                } else {
                    Text::default()
                },
                turn,
                method_run: request.method_run().cloned(),
                is_separate_turn: false,
                asker: Asker::default(),
                is_after_failure: is_after_failure(envelope),
                metadata: Metadata::default(),
            })
        });
        Self {
            correlation_id: envelope.correlation_id.clone(),
            deadline: awaited.then(|| request.deadline()),
            lineage,
        }
    }

    /// The context of an actor's start or end, of a timer's turn, or of a turn that an interleaved method takes.
    /// `request` is a request that waits for the actor to start.
    pub(crate) fn of_hook(request: Option<&Request>, turn: Turn) -> Self {
        let context = request.map(Self::of).unwrap_or_default();
        // Other callers may wait for the hook too, with later deadlines.
        Self { deadline: None, ..context }.with_turn(Some(turn))
    }

    /// Returns the context of `request`, with the turn of `self`.
    pub(crate) fn within(&self, request: &Request) -> Self {
        self.inside(Self::of(request))
    }

    /// Returns `outer` with the turn of `self`.
    pub(crate) fn inside(&self, outer: Self) -> Self {
        outer.with_turn(self.lineage.as_ref().and_then(|lineage| lineage.turn.clone()))
    }

    fn with_turn(mut self, turn: Option<Turn>) -> Self {
        let lineage = self.lineage.get_or_insert_default();
        (lineage.turn, lineage.is_separate_turn) = (turn, true);
        self
    }

    pub(crate) fn with_trace(mut self, traceparent: Text, tracestate: Text) -> Self {
        let lineage = self.lineage.get_or_insert_default();
        (lineage.traceparent, lineage.tracestate) = (traceparent, tracestate);
        self
    }

    pub(crate) fn with_metadata(mut self, key: &str, value: &str) -> Result<Self> {
        let lineage = self.lineage.get_or_insert_default();
        lineage.metadata = std::mem::take(&mut lineage.metadata).with(key, value)?;
        Ok(self)
    }

    pub(crate) fn with_asker(mut self, asker: Asker) -> Self {
        self.lineage.get_or_insert_default().asker = asker;
        self
    }

    /// A turn is repeated as a whole, so its requests have none.
    fn recorder(&self) -> Option<(&dyn Recorder, Asker)> {
        let lineage = self.lineage.as_ref()?;
        Some((lineage.method_run.as_ref()?.recorder().filter(|_| !self.is_in_turn())?, lineage.asker))
    }

    pub(crate) fn recall(&self, request: &Asked<'_>) -> Recall {
        self.recorder().map(|(recorder, asker)| recorder.recall(asker, request)).unwrap_or_default()
    }

    pub(crate) fn has_trace(&self) -> bool {
        self.lineage.as_ref().is_some_and(|lineage| !lineage.traceparent.is_empty())
    }

    pub(crate) fn trace(&self) -> [&str; 3] {
        let trace = self.lineage.as_ref().map(|lineage| (&*lineage.traceparent, &*lineage.tracestate));
        let (traceparent, tracestate) = trace.unwrap_or_default();
        [&self.correlation_id, traceparent, tracestate]
    }

    pub(crate) fn turn_number(&self) -> Option<u64> {
        Some(self.lineage.as_ref()?.turn.as_ref()?.number)
    }

    pub(crate) fn is_in_turn(&self) -> bool {
        self.lineage.as_ref().is_some_and(|lineage| {
            let has_returned = lineage.method_run.as_ref().is_some_and(|run| run.has_ended());
            lineage.turn.as_ref().is_some_and(|turn| turn.number != 0) && !has_returned
        })
    }

    pub(crate) fn is_in_task(&self) -> bool {
        self.lineage
            .as_ref()
            .and_then(|lineage| lineage.method_run.as_deref())
            .is_some_and(MethodRun::is_running_task)
    }

    pub(crate) fn holds_slot(&self) -> bool {
        self.is_in_task()
            || self.lineage.as_ref().is_some_and(|lineage| {
                lineage.method_run.as_ref().is_some_and(|run| !run.has_ended())
                    && lineage.chain.lines().any(|line| line == TASK)
            })
    }

    pub(crate) fn is_after_failure(&self) -> bool {
        self.lineage.as_ref().is_some_and(|lineage| lineage.is_after_failure)
    }

    pub(crate) fn cancellation(&self) -> Option<Error> {
        self.lineage.as_ref()?.method_run.as_ref()?.cancellation()
    }

    /// Runs a handler's future in the context of the request.
    pub(crate) fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// Runs a host's callback in the context of the request.
    pub(crate) fn sync_scope<T>(self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self, work)
    }
}

/// Gives an outgoing call the chain of the request being handled and, unless set, its correlation id and trace.
/// Returns that request's deadline, for [`earlier_deadline`].
///
/// # Errors
/// That with which the run of the calling method was cancelled.
pub(crate) fn inherit(envelope: &mut Envelope) -> Result<Option<Instant>> {
    CURRENT
        .try_with(|current| {
            if envelope.correlation_id.is_empty() {
                envelope.correlation_id.clone_from(&current.correlation_id);
            }
            let Some(lineage) = &current.lineage else { return Ok(current.deadline) };
            if let Some(error) = lineage.method_run.as_ref().and_then(|run| run.cancellation()) {
                return Err(error);
            }
            if let Some(run) = &lineage.method_run
                && CallKey::split(&envelope.encoding).is_some_and(|(_, key)| !key.is_made())
            {
                run.count_keyed_call();
            }
            if envelope.traceparent.is_empty() {
                envelope.traceparent.clone_from(&lineage.traceparent);
                envelope.tracestate.clone_from(&lineage.tracestate);
            }
            if !lineage.metadata.is_empty() && envelope.metadata.is_empty() {
                envelope.metadata.clone_from(&lineage.metadata);
            }
            if !envelope.one_way {
                let has_returned = lineage.method_run.as_ref().is_some_and(|run| run.has_ended());
                if !has_returned {
                    envelope.chain.clone_from(&lineage.chain);
                }
                if current.is_in_task() {
                    let _ = writeln!(envelope.chain, "{TASK}");
                }
                if let Some(turn) =
                    lineage.turn.as_ref().filter(|_| lineage.is_separate_turn || !has_returned)
                {
                    turn.append_to(&mut envelope.chain);
                }
            }
            if lineage.is_after_failure {
                mark_after_failure(envelope);
            }
            Ok(current.deadline)
        })
        .unwrap_or(Ok(None))
}

/// Returns true in the code of a job, outside of its turns.
#[inline]
pub(crate) fn is_recorded() -> bool {
    CURRENT.try_with(|current| current.recorder().is_some()).unwrap_or(false)
}

/// Returns what becomes of a call that the running code is about to make.
#[inline]
pub(crate) fn recall(kind: &'static str, call: &Envelope) -> Recall {
    // Not within the borrow of the context, because a hold wakes the host.
    let context = is_recorded().then(current).flatten();
    context.and_then(|context| Some(context.recall(&Asked::of(kind, call)?))).unwrap_or_default()
}

fn is_after_failure(envelope: &Envelope) -> bool {
    envelope.chain.lines().any(|line| line == AFTER_FAILURE)
}

pub(crate) fn mark_after_failure(envelope: &mut Envelope) {
    if !is_after_failure(envelope) {
        let _ = writeln!(envelope.chain, "{AFTER_FAILURE}");
    }
}

/// Tells the running method, if there is one, that it has given a key to the store.
pub(crate) fn note_stored_key() {
    let _ = CURRENT
        .try_with(|current| current.lineage.as_ref()?.method_run.as_ref().map(|run| run.note_stored_key()));
}

/// Returns the deadline of a call: never later than the `inherited` one.
///
/// # Errors
/// `TIMEOUT` if the inherited deadline has passed.
pub(crate) fn earlier_deadline(own: Instant, inherited: Option<Instant>, now: Instant) -> Result<Instant> {
    match inherited {
        Some(inherited) if inherited <= now => {
            let message = "the request that is being handled has no time left, its caller has given up";
            Err(Error::new(ErrorKind::Timeout, message)
                .with_delivered(Delivered::No)
                .with_reason(Reason::NoTimeLeft))
        }
        Some(inherited) => Ok(own.min(inherited)),
        None => Ok(own),
    }
}

/// Runs a future in a context captured earlier by [`current`], regardless of the task that polls it.
pub(crate) async fn inheriting<F: Future>(current: Option<RequestContext>, future: F) -> F::Output {
    match current {
        Some(current) => current.scope(future).await,
        None => future.await,
    }
}

/// Returns the context of the request being handled by the current task, if any.
pub(crate) fn current() -> Option<RequestContext> {
    CURRENT.try_with(Clone::clone).ok()
}

/// Returns true if a request is being handled by the current task.
pub(crate) fn is_in_handler() -> bool {
    CURRENT.try_with(|_| ()).is_ok()
}
