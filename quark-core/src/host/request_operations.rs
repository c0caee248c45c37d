//! Operations on received requests that only hosts need: queueing, starting, forwarding and refusing them.

/// Sets the number of the actor's turn that handles a request. Calls made by the handler carry the turn in their call
/// chain until the request is answered or [`end_turn`] is called. 0 stands for an interleaved method, which holds no
/// turn.
pub fn set_turn(request: &mut crate::Request, number: u64) {
    request.set_turn(number);
}

/// Records that the method has returned, although its request may be answered only later. From now on, calls made in
/// the request's context carry no call chain. That includes contexts captured since [`set_turn`].
pub fn end_turn(request: &mut crate::Request) {
    request.end_turn();
}

/// Returns the function that has all further calls of a request's method fail with an error, until [`end_turn`].
pub fn call_stopper(request: &crate::Request) -> impl FnOnce(crate::Error) + Send + use<> {
    let run = request.method_run().cloned();
    move |error| run.into_iter().for_each(|run| run.cancel(error.clone()))
}

/// Sets the function that is asked before each call of a request's method, and may return an error for it.
#[doc(hidden)]
pub fn set_call_gate(
    request: &crate::Request,
    gate: impl Fn() -> Option<crate::Error> + Send + Sync + 'static,
) {
    if let Some(run) = request.method_run() {
        run.set_gate(gate);
    }
}

/// Records that the method of a request is a task.
#[doc(hidden)]
pub fn mark_as_task(request: &crate::Request) {
    request.method_run().inspect(|run| run.mark_as_task());
}

/// Returns the function that tells whether a request's method has used a key that the program has given.
#[doc(hidden)]
pub fn key_watch(request: &crate::Request) -> impl Fn() -> bool + Send + Sync + use<> {
    let run = request.method_run().cloned();
    move || run.as_ref().is_some_and(|run| run.has_used_key())
}

/// Tells the [`key_watch`] of the running method of a key that goes to the store without a call.
#[doc(hidden)]
pub fn note_stored_key() {
    crate::requests::inherited_context::note_stored_key();
}

/// Returns the function that tells how many calls with such a key a method has made.
#[doc(hidden)]
pub fn call_counter(request: &crate::Request) -> impl Fn() -> u32 + Send + Sync + use<> {
    let run = request.method_run().cloned();
    move || run.as_ref().map(|run| run.keyed_calls()).unwrap_or_default()
}

/// Has the requests of a job's method recorded.
#[doc(hidden)]
pub fn set_recorder(request: &crate::Request, recorder: Box<dyn super::Recorder>) {
    if let Some(run) = request.method_run() {
        run.set_recorder(recorder);
    }
}

/// Makes a request for work that has no caller, which its handler runs itself. Its reply is dropped; an error goes to `on_error`.
///
/// # Errors
/// `OVERLOADED`, `NOT_RUNNING`, and those of an envelope that cannot be sent.
#[doc(hidden)]
pub fn local_request(
    caller: &crate::Caller,
    envelope: crate::Envelope,
    on_error: impl Fn(crate::Error) + Send + Sync + 'static,
) -> crate::Result<crate::Request> {
    caller.0.local_request(envelope, Box::new(on_error))
}

/// Removes the [shape](crate::shaped) from the arguments of a typed actor, for code that takes them as bytes.
pub fn drop_shape(request: &mut crate::Request) {
    request.drop_shape();
}

/// Ends a [`local_request`] that is no longer wanted, without a trace in the metrics.
#[doc(hidden)]
pub fn withdraw(request: &mut crate::Request) {
    request.withdraw();
}

/// Says of a [`local_request`] that it [descends from a failure handler](super::RequestScope::is_after_failure).
#[doc(hidden)]
pub fn mark_after_failure(envelope: &mut crate::Envelope) {
    crate::requests::inherited_context::mark_after_failure(envelope);
}

/// Logs and counts a failure that has no request, such as a timer's, like that of a one-way request.
pub fn report_unawaited(
    caller: &crate::Caller,
    actor_type: &str,
    actor_id: &str,
    method: &str,
    error: &crate::Error,
) {
    caller.0.engine().metrics().unawaited.report(actor_type, actor_id, method, error);
}

/// Records the failure of work that no caller waits for, so that `quark status` names it if it goes on. The work of methods is
/// also logged and counted, as by [`report_unawaited`]. `attempt` and `pause`, the time until the next one, are those of a
/// message or a job.
#[doc(hidden)]
pub fn report_failure(
    caller: &crate::Caller,
    work: &super::ActorWork<'_>,
    error: &crate::Error,
    attempt: Option<u32>,
    pause: Option<std::time::Duration>,
) {
    let metrics = caller.0.engine().metrics();
    metrics.failures.work_failed(work, error, attempt, pause);
    if !matches!(work.activity, super::Activity::Start | super::Activity::Loop) {
        let of_step = (!work.step.is_empty()).then(|| {
            crate::Error::new(error.kind(), format!("the step \"{}\": {}", work.step, error.message()))
        });
        metrics.unawaited.report_attempt(
            matches!(work.activity, super::Activity::Job),
            (work.actor_type, work.actor_id, work.method),
            of_step.as_ref().unwrap_or(error),
            attempt,
            pause,
        );
    }
}

/// Same as [`report_failure`] for a failure that the caller logs itself.
#[doc(hidden)]
pub fn count_failure(
    caller: &crate::Caller,
    work: &super::ActorWork<'_>,
    error: &crate::Error,
    attempt: Option<u32>,
    pause: Option<std::time::Duration>,
) {
    let metrics = caller.0.engine().metrics();
    metrics.failures.work_failed(work, error, attempt, pause);
    metrics.unawaited.count(work.actor_type, work.method, error);
}

/// Ends what [`report_failure`] has recorded.
#[doc(hidden)]
pub fn report_recovery(caller: &crate::Caller, work: &super::ActorWork<'_>) {
    caller.0.engine().metrics().failures.work_recovered(work);
}

/// Ends what [`report_failure`] has recorded of a job, which has ended.
#[doc(hidden)]
pub fn report_job_end(caller: &crate::Caller, actor_id: &str, job: impl std::fmt::Display) {
    caller.0.engine().metrics().failures.job_ended(actor_id, &job);
}

/// Begins the span of an attempt of a step, below the current one, if the program has set a tracer.
#[doc(hidden)]
#[must_use]
pub fn begin_step_span(
    caller: &crate::Caller,
    (actor_type, method): (&str, &str),
    step: &str,
    attempt: u32,
) -> Option<Box<dyn crate::Span>> {
    let (tracer, scope) = (caller.0.engine().metrics().tracer.get()?, super::RequestScope::current());
    let [_, traceparent, tracestate] = scope.as_ref().map(super::RequestScope::trace).unwrap_or_default();
    let job = crate::SpanStart { kind: crate::SpanKind::Server, actor_type, method, traceparent, tracestate };
    tracer.begin_step(&job, step, attempt)
}

/// Replaces the method, payload and encoding of a request that wraps another call.
pub fn redirect(
    request: &mut crate::Request,
    method: crate::Text,
    payload: bytes::Bytes,
    encoding: crate::Text,
) {
    request.redirect(method, payload, encoding);
}

/// Returns true unless the request was forwarded before or is answered in parts.
#[must_use]
pub fn can_forward(request: &crate::Request) -> bool {
    request.envelope().hop_count == 0 && request.parts().is_err()
}

/// Forwards a request for which [`can_forward`] holds. If `silo` is not in the view, the request is sent back to its
/// sender instead.
pub fn forward(caller: &crate::Caller, request: crate::Request, silo: &str) {
    caller.0.forward_admitted(request, silo);
}

/// Returns the time since the arrival of a request; zero once it is answered.
#[must_use]
pub fn waited(request: &crate::Request) -> std::time::Duration {
    request.since_arrival()
}

/// Marks a request as queued by the host. If it is dropped in this state, as when the silo stops, the caller learns
/// that it was not delivered. [`unless_abandoned`] removes the mark.
#[must_use]
pub fn queued(mut request: crate::Request) -> crate::Request {
    request.set_queued();
    request
}

/// Same as [`Request::refuse`](crate::Request::refuse), for a host that keeps the request object.
pub fn refuse_in_place(request: &mut crate::Request, error: crate::Error) {
    request.refuse_in_place(error);
}

/// Refuses a request that reached no handler.
pub fn refuse(request: crate::Request, error: crate::Error) {
    request.refuse(error);
}

/// Returns the request, or refuses it as not delivered and returns `None` if its caller no longer waits. To be called
/// right before the handler, because the request may have been queued for a long time.
#[must_use]
pub fn unless_abandoned(mut request: crate::Request) -> Option<crate::Request> {
    request.start(tokio::time::Instant::now()).then_some(request)
}

/// Same as [`unless_abandoned`], for a host that keeps the request object and has just read the clock. Returns false if
/// the request was refused.
#[must_use]
pub fn start_in_place(request: &mut crate::Request, now: std::time::Instant) -> bool {
    request.start(now.into())
}

/// Returns a second way to answer a request whose handler may get stuck; `None` if no answer is awaited.
#[must_use]
pub fn share_answer(request: &mut crate::Request) -> Option<super::EarlyAnswer> {
    request.share_answer()
}

/// Same as [`Request::parts`](crate::Request::parts), without the cost of an error.
#[must_use]
pub fn parts_of(request: &crate::Request) -> Option<crate::PartSender> {
    request.part_sender()
}

/// Returns the number of parts sent so far, and whether the sender waits for its caller; `None` once the answer has ended.
#[must_use]
pub fn parts_progress(parts: &crate::PartSender) -> Option<(u64, bool)> {
    parts.answer.progress()
}

/// Ends an answer with an error after the parts that were sent. To its handler, the caller has stopped reading.
pub fn interrupt_parts(parts: &crate::PartSender, error: crate::Error) {
    parts.answer.fail(error);
}

/// Returns a copy of a request to give to the method, for a host that must see the answer before the caller does. The copy's
/// answer goes to `receive`; the request itself is still to be answered.
#[must_use]
pub fn stand_in(
    request: &mut crate::Request,
    receive: impl FnOnce(crate::Result<bytes::Bytes>) + Send + 'static,
) -> crate::Request {
    request.stand_in(Box::new(receive))
}
