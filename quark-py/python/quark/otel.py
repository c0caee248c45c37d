"""OpenTelemetry for programs that use it: spans of calls, requests and steps, and metrics.

    quark.otel.instrument()  # before the silos are created
    producer = quark.otel.MetricProducer(silo)
    reader = PeriodicExportingMetricReader(exporter, metric_producers=[producer])

Spans need the package ``opentelemetry-api``, metrics ``opentelemetry-sdk`` 1.46 or later.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import re
import time
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterator, List, Mapping, Optional, Set, Tuple

from opentelemetry import context, trace
from opentelemetry.trace import Span, SpanKind, Status, StatusCode, Tracer, TracerProvider
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from . import blocking
from ._host import handlers
from ._quark import HelperThread, Request, __version__
from ._runtime import requests
from ._runtime.errors import CallCancelledError, QuarkError
from ._runtime.parts import sending_parts
from ._silo.base import Base, SiloBase
from ._silo.metrics import BOUNDS, Durations, Metric

if TYPE_CHECKING:
    from ._actors.messages import Letter

__all__ = ["MetricProducer", "instrument", "uninstrument"]

_PROPAGATOR = TraceContextTextMapPropagator()
#: The span of the request that the running code handles.
_served: "contextvars.ContextVar[Optional[Span]]" = contextvars.ContextVar("quark_span", default=None)
#: The span of the attempt that the running code makes, with the attempt.
_attempted: "contextvars.ContextVar[Tuple[Optional[Span], Any]]" = contextvars.ContextVar("quark_step_span", default=(None, None))
#: The attributes that `instrument` has patched, with their original values.
_replaced: List[Tuple[Any, str, Any]] = []
#: One for each span that ends after its answer, on a thread of Quark.
_endings: "Set[concurrent.futures.Future[None]]" = set()
#: The seconds for which a stop waits for those, since the program's exporter may hang.
_LAST_SPANS = 2.0


def instrument(tracer_provider: Optional[TracerProvider] = None) -> None:
    """Records a span for each call and each ``enqueue``, for each request that a handler or an actor handles, and for each attempt
    of a step.

    Applies to silos that are created afterwards, and to all calls except :meth:`quark.Silo.call_many`, :meth:`quark.Silo.broadcast` and
    :meth:`quark.Silo.send`. New spans are children of the current span. If there is none, the
    tracer provider decides whether to sample a new trace. Has no effect the second time.
    """
    if _replaced:
        return
    from ._actors import messages
    from ._host import lifecycle
    from ._silo import asyncio_api

    tracer = trace.get_tracer("quark", __version__, tracer_provider)
    for methods in (asyncio_api._AsyncMethods, blocking._BlockingMethods):
        for name in ("call", "notify"):
            _replace(methods, name, _traced_call(tracer, getattr(methods, name)))
        _replace(methods, "stop", _stop_with_spans(methods.stop))
    _replace(Base, "_call_parts", _traced_parts(tracer, Base._call_parts))
    _replace(asyncio_api, "begin_call", _traced_begin(tracer, asyncio_api.begin_call))
    helper = HelperThread()
    wrap, runner = handlers.wrap, lifecycle.Runner
    begin, end, fail, reject = runner.begin, runner.end, runner.fail, runner.reject

    def wrap_traced(handler: Any, *others: Any) -> Any:
        return wrap(_traced_handler(tracer, sending_parts(handler)) if callable(handler) else handler, *others)

    def begin_traced(self: Any, job: Any) -> Any:
        request = job.request
        if request is not None:
            is_known = request.method_name in self._methods or request._is_own or request.reminder is not None
            of_job = {"quark.job.id": facts[0]} if job.is_job and (facts := job.facts()) else {}
            _begin_request(tracer, request, is_known, of_job)
        return begin(self, job)

    def end_traced(self: Any, job: Any, *arguments: Any) -> Any:
        following = end(self, job, *arguments)  # Raises if the reply or the state cannot be encoded.
        span = _served.get()
        if span is not None and job.request is not None:  # The answer follows the save, which may fail.
            _served.set(None)
            job.request._after_answer(helper, _ending(span))
        return following

    def fail_traced(self: Any, job: Any, actor: Any, method: Any, error: BaseException, *others: Any, **named: Any) -> Any:
        _end_request(None if _is_interruption(job, error) else error)
        return fail(self, job, actor, method, error, *others, **named)

    def reject_traced(self: Any, job: Any, error: Any) -> Any:
        _end_request(error)
        return reject(self, job, error)

    _replace(messages, "sending", functools.partial(_traced_letter, tracer))
    _trace_steps(tracer)
    _replace(handlers, "wrap", wrap_traced)
    for name, function in (("begin", begin_traced), ("end", end_traced), ("fail", fail_traced), ("reject", reject_traced)):
        _replace(runner, name, function)


def uninstrument() -> None:
    """Undoes :func:`instrument`, except for the handlers of existing silos."""
    while _replaced:
        owner, name, original = _replaced.pop()
        setattr(owner, name, original)


def _replace(owner: Any, name: str, function: Any) -> None:
    _replaced.append((owner, name, getattr(owner, name)))
    setattr(owner, name, function)


def _attributes(actor_type: str, method: str) -> Dict[str, str]:
    return {"rpc.system.name": "quark", "rpc.method": f"{actor_type}/{method}"}


def _fail(span: Span, error: BaseException) -> None:
    span.set_attribute("error.type", error.name if isinstance(error, QuarkError) else type(error).__qualname__)
    span.set_status(Status(StatusCode.ERROR, requests.describe(error)))


@contextlib.contextmanager
def _sending_span(tracer: Tracer, kind: SpanKind, actor_type: str, method: str, options: Dict[str, Any]) -> Iterator[None]:
    """Records the span of a call or a message, and puts it into `options`."""
    if options.get("traceparent") is not None:  # The program has its own span.
        yield
        return
    attributes = _attributes(actor_type, method)
    with tracer.start_as_current_span(
        f"{actor_type}/{method}", kind=kind, attributes=attributes, record_exception=False, set_status_on_exception=False
    ) as span:
        _PROPAGATOR.inject(options)
        try:
            yield
        except BaseException as error:
            _fail(span, error)
            raise


@contextlib.contextmanager
def _traced_letter(tracer: Tracer, letter: "Letter") -> "Iterator[Letter]":
    options: Dict[str, Any] = {}
    with _sending_span(tracer, SpanKind.PRODUCER, letter.actor_type, letter.method, options):
        yield letter._replace(**options)


def _traced_call(tracer: Tracer, original: Callable[..., Any]) -> Callable[..., Any]:
    client_span = functools.partial(_sending_span, tracer, SpanKind.CLIENT)

    @functools.wraps(original)
    async def call(self: Any, actor_type: str, actor_id: str, method: str, *payload: Any, **options: Any) -> Any:
        with client_span(actor_type, method, options):
            return await original(self, actor_type, actor_id, method, *payload, **options)

    @functools.wraps(original)
    def call_blocking(self: Any, actor_type: str, actor_id: str, method: str, *payload: Any, **options: Any) -> Any:
        with client_span(actor_type, method, options):
            return original(self, actor_type, actor_id, method, *payload, **options)

    return call if inspect.iscoroutinefunction(original) else call_blocking


def _client_span(tracer: Tracer, message: Any) -> Tuple[Span, Any]:
    """Starts the span of a call, and returns it with the message that names it."""
    actor_type, actor_id, method, payload, correlation_id, _, _, encoding = message
    span = tracer.start_span(f"{actor_type}/{method}", kind=SpanKind.CLIENT, attributes=_attributes(actor_type, method))
    headers: Dict[str, str] = {}
    _PROPAGATOR.inject(headers, trace.set_span_in_context(span))
    return span, (actor_type, actor_id, method, payload, correlation_id, headers.get("traceparent"), headers.get("tracestate"), encoding)


def _traced_begin(tracer: Tracer, original: Callable[..., Any]) -> Callable[..., Any]:
    def begin_call(silo: Any, message: Any, *others: Any) -> Any:
        span, traced = _client_span(tracer, message)
        try:
            future, handle = original(silo, traced, *others)
        except BaseException as error:
            _end(span, error)
            raise
        future.add_done_callback(lambda ended: _end(span, None if ended.cancelled() else ended.exception()))
        return future, handle

    return begin_call


def _traced_parts(tracer: Tracer, original: Callable[..., Any]) -> Callable[..., Any]:
    def call_parts(self: Any, message: Any, *others: Any) -> Any:
        if message[5] is not None:  # A traceparent: the program has its own span.
            return original(self, message, *others)
        span, traced = _client_span(tracer, message)
        try:
            return _TracedParts(original(self, traced, *others), span)
        except BaseException as error:
            _end(span, error)
            raise

    return call_parts


class _TracedParts:
    """The parts of an answer. Their span ends after the last one, or when the caller stops reading."""

    def __init__(self, parts: Any, span: Span) -> None:
        self._parts = parts
        self._span: Optional[Span] = span

    def interrupt(self) -> None:
        self._parts.interrupt()

    def next(self, bridge: Any, timeout: Optional[float] = None) -> Any:
        try:
            ready = self._parts.next(bridge, timeout)
        except BaseException as error:
            self._end(error)
            raise
        if bridge is not None:
            ready[0].add_done_callback(self._arrived)
        elif not ready:
            self._end(None)
        return ready

    def _arrived(self, ready: Any) -> None:
        error = None if ready.cancelled() else ready.exception()
        if ready.cancelled() or error is not None or not ready.result():
            self._end(error)

    def _end(self, error: Optional[BaseException]) -> None:
        span, self._span = self._span, None
        if span is not None:
            _end(span, error)

    def __del__(self) -> None:
        self._end(None)


def _is_interruption(job: Any, error: BaseException) -> bool:
    """Returns whether the error only ends a run of a job that is suspended, moves or is cancelled."""
    return bool(job.is_job and job.is_cancelled) and (isinstance(error, CallCancelledError) or not isinstance(error, Exception))


def _trace_steps(tracer: Tracer) -> None:
    from ._workflows.steps import Step

    attempt, attempt_blocking, failed = Step._attempt, Step._do_blocking, Step._failed

    @contextlib.contextmanager
    def span_of(step: Any, of_core: Any) -> Iterator[None]:
        (name, _, number), job = of_core.attempt, step._level.job
        attributes = {"quark.step.name": name, "quark.step.attempt": number, "quark.job.id": step._level.steps.job_id}
        # The steps of a loop share a name.
        title = f"step {re.sub('[0-9]+', '#', name)}"
        with tracer.start_as_current_span(title, attributes=attributes, record_exception=False, set_status_on_exception=False) as span:
            token = _attempted.set((span, step))
            try:
                yield
            except BaseException as error:
                if not _is_interruption(job, error):
                    _fail(span, error)
                raise
            finally:
                with contextlib.suppress(ValueError):  # A coroutine that is dropped ends in another context.
                    _attempted.reset(token)

    async def attempt_traced(self: Any, step: Any, level: Any, loop: Any) -> Any:
        with span_of(self, step):
            return await attempt(self, step, level, loop)

    def attempt_blocking_traced(self: Any, step: Any, given: Any) -> Any:
        # A child has the spans of its own job.
        with contextlib.nullcontext() if self._work.child else span_of(self, step):
            return attempt_blocking(self, step, given)

    def failed_traced(self: Any, level: Any, error: BaseException) -> Any:
        span, step = _attempted.get()
        if span is not None and step is self and not _is_interruption(level.job, error):
            _fail(span, error)
        return failed(self, level, error)

    for name, function in (("_attempt", attempt_traced), ("_do_blocking", attempt_blocking_traced), ("_failed", failed_traced)):
        _replace(Step, name, function)


def _begin_request(tracer: Tracer, request: Request, is_known: bool = True, further: Optional[Mapping[str, str]] = None) -> None:
    """Starts the span of a request and makes it current for the rest of the running context. Callers can invent any number of
    methods that are not known, so those share a name.
    """
    attributes = {**_attributes(request.actor_type, request.method_name), **(further or {})}
    if not is_known:
        attributes.update({"rpc.method": "_OTHER", "rpc.method_original": attributes["rpc.method"]})
    caller = _PROPAGATOR.extract({"traceparent": request.traceparent, "tracestate": request.tracestate})
    # Read before the clock, so that a pause between the two cannot put the span before its parent.
    waited = request._waited_ns()
    span = tracer.start_span(
        attributes["rpc.method"] if is_known else "quark",
        caller,
        SpanKind.CONSUMER if request._is_enqueued else SpanKind.SERVER,
        attributes,
        start_time=time.time_ns() - waited,
    )
    _served.set(span)
    # Never detached, because each request has a context of its own.
    context.attach(trace.set_span_in_context(span, caller))


def _end_request(error: Optional[BaseException]) -> None:
    span = _served.get()
    if span is not None:
        _served.set(None)
        _end(span, error)


def _end(span: Span, error: Optional[BaseException]) -> None:
    if error is not None:
        _fail(span, error)
    span.end()


def _ending(span: Span) -> Callable[[Optional[BaseException]], None]:
    """Returns the function that ends a span, and lets a stop wait for that."""
    ended: "concurrent.futures.Future[None]" = concurrent.futures.Future()
    _endings.add(ended)

    def end(error: Optional[BaseException]) -> None:
        try:
            _end(span, error)
        finally:
            _endings.discard(ended)
            ended.set_result(None)

    return end


def _stop_with_spans(original: Callable[..., Any]) -> Callable[..., Any]:
    """A program may shut down its tracer provider, or exit, as soon as its silo has stopped."""

    def wait() -> None:
        _endings.difference_update(concurrent.futures.wait(_endings.copy(), _LAST_SPANS).not_done)

    def has_to_wait(host: Any) -> bool:
        return bool(_endings) and isinstance(host, SiloBase) and not requests.is_in_handler_of(host._context)

    @functools.wraps(original)
    async def stop(self: Any, *values: Any, **names: Any) -> None:
        await original(self, *values, **names)
        if has_to_wait(self):
            await asyncio.to_thread(wait)

    @functools.wraps(original)
    def stop_blocking(self: Any, *values: Any, **names: Any) -> None:
        original(self, *values, **names)
        if has_to_wait(self):
            wait()

    return stop if inspect.iscoroutinefunction(original) else stop_blocking


def _traced_handler(tracer: Tracer, handler: Callable[[Request], Any]) -> Callable[[Request], Any]:
    @contextlib.contextmanager
    def server_span(request: Request) -> Iterator[None]:
        _begin_request(tracer, request)
        try:
            yield
        except BaseException as error:
            _end_request(error)
            raise
        _end_request(None)

    async def handle(request: Request) -> Any:
        with server_span(request):
            return await handler(request)

    @functools.wraps(handler, assigned=())
    def handle_on_thread(request: Request) -> Any:
        with server_span(request):
            return handler(request)

    is_async = inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(getattr(handler, "__call__", None))
    return handle if is_async else handle_on_thread


if TYPE_CHECKING:
    from opentelemetry.sdk.metrics.export import MetricProducer as _MetricProducer
else:
    try:
        from opentelemetry.sdk.metrics.export import MetricProducer as _MetricProducer
    except ImportError:  # Before opentelemetry-sdk 1.46, or without it.
        _MetricProducer = object


class MetricProducer(_MetricProducer):
    """Passes the metrics of a silo or client to the readers of the program's OpenTelemetry SDK."""

    def __init__(self, source: "Base") -> None:
        if _MetricProducer is object:
            raise ImportError("metrics need opentelemetry-sdk 1.46 or later")
        self._source, self._began = source, time.time_ns()

    def produce(self, timeout_millis: float = 10_000) -> "List[Any]":
        """Returns the metrics; none while the silo or client is not running."""
        from opentelemetry.sdk.metrics.export import ScopeMetrics
        from opentelemetry.sdk.util.instrumentation import InstrumentationScope

        if not self._source.is_running:
            return []
        metrics = [self._converted(metric) for metric in self._source.metrics()]
        return [ScopeMetrics(InstrumentationScope("quark", __version__), metrics, "")]

    def _converted(self, metric: Metric) -> Any:
        from opentelemetry.sdk.metrics import export

        cumulative = export.AggregationTemporality.CUMULATIVE
        points: Any = [self._point(attributes, value) for attributes, value in metric.points]
        data: Any
        if metric.kind == "histogram":
            data = export.Histogram(points, cumulative)
        elif metric.kind == "gauge":
            data = export.Gauge(points)
        else:
            data = export.Sum(points, cumulative, metric.kind == "counter")
        return export.Metric(metric.name, metric.description, metric.unit, data)

    def _point(self, attributes: Mapping[str, str], value: Any) -> Any:
        from opentelemetry.sdk.metrics import export

        now = time.time_ns()
        if isinstance(value, Durations):
            counts = value.counts
            return export.HistogramDataPoint(
                attributes, self._began, now, sum(counts), value.sum, counts, BOUNDS, None, None
            )
        return export.NumberDataPoint(attributes, self._began, now, value)
