"""Handles of jobs: start one, wait for its result in any process, look at its steps, or cancel it."""

import functools
from collections.abc import AsyncIterator, Awaitable, Iterator
from datetime import datetime, timezone
from typing import (
    TYPE_CHECKING,
    Any,
    Callable,
    Generic,
    Literal,
    NamedTuple,
    Optional,
    TypeVar,
    overload,
)

from .. import _quark
from .._actors import messages
from .._actors.base import Actor
from .._actors.encoding import EMPTY, checked, result_converter
from .._actors.parameters import untyped
from .._actors.proxies import Startable, Target, target_of
from .._runtime.blocked_loop import wait_for_job
from .._runtime.errors import InvalidArgumentError, QuarkTimeoutError
from .._runtime.process import is_async
from .._runtime.requests import current
from .._runtime.types import Seconds
from .._values import shapes
from .._values.codecs import CODECS
from .._values.messages import problem, shortened
from . import progress
from .step_levels import admit_request, holds_slot

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")

_Result = TypeVar("_Result", covariant=True)
_Other = TypeVar("_Other")

JobStatus = Literal["queued", "running", "waiting", "done", "refused", "failed", "cancelled"]

#: The entry of a context by which the core keeps a default ``on_failure`` from what descends from a failure handler.
AFTER_FAILURE = "quark.after_failure"
#: The seconds between two looks of `follow`. A worker stores the progress about as often.
_FOLLOW_INTERVAL = 1.0


def programs_context(stored: Any) -> dict[str, str]:
    """Returns the context of a job without Quark's own entry."""
    return {name: text for name, text in dict(stored).items() if name != AFTER_FAILURE}


class Arguments(NamedTuple):
    """The arguments of a job as its start has written them, as plain data such as dicts and lists."""

    args: tuple[Any, ...]
    kwargs: dict[str, Any]


class _JobFields(NamedTuple):
    """The tuple, which programs unpack and compare. So it gets no further field."""

    id: str
    method: str
    status: JobStatus
    #: When it was stored, has first run, and has ended.
    sent: datetime
    began: Optional[datetime]
    ended: Optional[datetime]
    #: The number of its attempts that have failed or crashed, without one that has ended the job.
    attempts: int
    #: The error with which it has ended, or else that of its last failure, or that of a step which pauses.
    error: Optional[str]
    #: The id of the job that has started it as a step.
    parent: Optional[str]
    #: The steps with an undo that may have taken effect, and were not undone.
    doubts: tuple[str, ...]
    #: While it waits: the name of the step or wait, or ``its next attempt``.
    waits_for: Optional[str] = None
    #: While it or one of its steps pauses after a failure, which is then the ``error``: the time of the next attempt.
    retry_at: Optional[datetime] = None
    #: Whether an operator has paused this job, and none of its steps runs any more.
    is_paused: bool = False
    #: The id of the job that an operator has started with its arguments, and the reverse, which lists leave out.
    run_again_as: Optional[str] = None
    run_again_of: Optional[str] = None
    #: Whether it is ``cancelled`` because it has not ended within its timeout.
    has_timed_out: bool = False
    #: The names of the signals that no wait has read, as of the end of its last run.
    unread_signals: tuple[str, ...] = ()


class JobInfo(_JobFields):
    """A job at one moment. Times are those of the store. Its properties are no part of the tuple, or of a pickle."""

    _progress: Optional[str] = None
    _queue: Optional[str] = None
    _fairness_key: Optional[str] = None
    _attempt: Optional[int] = None
    _context: Optional[dict[str, str]] = None
    #: The encoding, and the bytes.
    _arguments: Optional[tuple[str, bytes]] = None

    @property
    def progress(self) -> Any:
        """What it has last passed to :meth:`CurrentJob.report`, as plain data; None if it has reported nothing."""
        return progress.decoded(self._progress)

    @property
    def attempt(self) -> Optional[int]:
        """The number of the attempt that runs, or has run last, as in :class:`CurrentJob`; None before the first."""
        return self._attempt

    @property
    def queue(self) -> Optional[str]:
        """The queue that its start has named; None if it is in that of its task."""
        return self._queue

    @property
    def fairness_key(self) -> Optional[str]:
        """The fairness key that its start has named, if any."""
        return self._fairness_key

    @property
    def context(self) -> dict[str, str]:
        """The ``context`` of its start, with what it has inherited. Lists leave it out."""
        return programs_context(self._context or {})

    @property
    def arguments(self) -> Optional[Arguments]:
        """Its arguments, as in ``args, kwargs = info.arguments``. Only ``info()`` has them, and lists have None."""
        if self._arguments is None:
            return None
        encoding, data = self._arguments
        if not data or encoding == "raw":
            return Arguments((data,) if data else (), {})
        given = CODECS[encoding or "json"].plain(shapes.data_of(data))
        return Arguments(tuple(given), {}) if isinstance(given, list) else Arguments(tuple(given.pop("", ())), given)

    def __getstate__(self) -> None:
        """Keeps the properties out of a pickle, because the arguments may hold secrets."""


class StepInfo(NamedTuple):
    """A step or a wait that a job has stored. A function without an undo has none while its first attempt runs."""

    #: Its name, behind those of its outer steps: ``agent/ask``.
    name: str
    #: ``running``, ``waiting``, ``done``, ``refused`` or ``failed``; ``undo_sent`` once its undo is sent, which may yet
    #: fail; ``cancelled`` if the job's code has cancelled it, or it was open when its job ended; ``skipped`` if a later
    #: run has left it out.
    status: str
    #: When its last attempt has begun, or when it was first stored if that is earlier.
    began: datetime
    ended: Optional[datetime]
    #: The end of a wait, or the time of the next attempt.
    due: Optional[datetime]
    #: The number of its attempts that have failed, and were followed by another.
    attempts: int
    #: The error with which it has ended, or else that of its last failure.
    error: Optional[str]
    #: The id of the job that it has started.
    child: Optional[str]
    #: Its result as plain data, such as dicts and lists.
    result: Any


def _times(seconds: Any) -> Any:
    return (None if one is None else datetime.fromtimestamp(one, timezone.utc) for one in seconds)


def job_info(row: Any) -> JobInfo:
    waits_for, retry_at, *of_operators = row[10]
    info = JobInfo._make([*row[:3], *_times(row[3:6]), *row[6:10], waits_for, *_times([retry_at]), *of_operators])
    info._progress, info._queue, info._fairness_key, info._context, info._attempt = row[11]
    return info


def _with_arguments(answer: Any) -> JobInfo:
    info = job_info(answer[0])
    info._arguments = answer[1]
    return info


def step_infos(rows: Any) -> list[StepInfo]:
    def shown(result: bytes, encoding: str) -> Any:
        return CODECS[encoding].plain(shapes.data_of(result)) if result else None

    return [StepInfo._make([*row[:2], *_times(row[2:5]), *row[5:8], shown(row[8], row[9])]) for row in rows]


def asked(
    is_awaited: bool, ask: Optional[Callable[[Any], Any]], convert: Callable[[Any], Any] = lambda answer: answer
) -> Any:
    """Returns the converted answer of a native function that takes a bridge, or a coroutine of it. Without one, the
    answer is None.
    """

    async def on_loop() -> Any:
        from .._runtime.event_loop import bridge, wait_for

        return convert(ask and await wait_for(ask(bridge())))

    return on_loop() if is_awaited else convert(ask and ask(None))


def signal_fields(name: str, value: object, key: Optional[str]) -> tuple[str, bytes, Optional[str]]:
    """Returns a signal as the native module takes it, checked."""
    if value is None:
        raise InvalidArgumentError("value=None: a wait would take it for its timeout; leave it out, or send False")
    if key is not None and not isinstance(key, str):
        raise TypeError(f"idempotency_key={shortened(key)}: must be str")
    try:
        fields = name, untyped(CODECS["json"]).write(value), key
    except Exception as error:
        raise TypeError(f"value={shortened(value)}: cannot be stored: {problem(error)}") from error
    _quark.check_signal(fields)
    admit_request()
    return fields


class NamesJob:
    """The base of all handles."""

    @property
    def id(self) -> str:
        raise NotImplementedError


def job_id_of(argument: str, job: object) -> str:
    """Takes an id, any handle, or a :class:`JobInfo`."""
    if not isinstance(job, (str, NamesJob, JobInfo)):
        raise TypeError(f"{argument}={shortened(job)}: must be a handle, a JobInfo or an id")
    return job if isinstance(job, str) else job.id


class JobHandle(NamesJob, Generic[_Result]):
    """Refers to a job, wherever it runs. Returned by :meth:`Task.astart`, :func:`start`, :func:`find_job`,
    :func:`last_job` and :meth:`Silo.job`.

    With a blocking silo or client, its methods are called without ``await``. They raise :class:`InvalidArgumentError`
    if the job is not known: it is remembered for the ``keep_jobs`` of its class after its end.
    """

    def __init__(self, id: str, source: Any, annotation: Any, is_awaited: bool) -> None:
        """`source` is what `_find` needs."""
        self._id, self._source, self._is_awaited = id, source, is_awaited
        self._annotation = Any if annotation is EMPTY else annotation

    def _find(self) -> _quark.JobHandle:
        native: _quark.JobHandle = self._source
        return native

    @property
    def id(self) -> str:
        """The text with which any process gets a handle. It names the actor."""
        return self._id

    def result(self, timeout: Optional[Seconds] = None) -> Awaitable[_Result]:
        """Waits until the job has ended, and returns its result.

        Raises the job's refusal, :class:`JobFailed`, :class:`JobCancelled`, or :class:`QuarkTimeoutError`, after which
        the job goes on. Within a task, and in a method that a task has called, it raises
        :class:`InvalidArgumentError` unless the job has ended.
        """
        return self._result(timeout, holds_slot())

    def _result(self, timeout: Optional[Seconds], is_in_slot: bool = False) -> Awaitable[_Result]:
        """The call of a job uses this directly, because a task may wait for a call."""
        if not is_in_slot:
            self._check_may_wait()

        def ask(bridge: Optional[_quark.Bridge]) -> Any:
            if is_in_slot:
                return self._find().result_in_slot(bridge)
            wait = functools.partial(self._find().result, bridge)
            return wait(timeout) if self._is_awaited else wait_for_job(self._id, wait, timeout)

        answer: Awaitable[_Result] = asked(self._is_awaited, ask, self._decoded)
        return answer

    def _check_may_wait(self) -> None:
        """Raises an error where the wait could keep the job from running."""

    def _decoded(self, answer: tuple[str, bytes]) -> Any:
        encoding, data = answer
        if self._annotation in (None, type(None)) or not (data or encoding == "raw"):
            return None
        return checked(f"the job {self.id}", result_converter(self._annotation, encoding or "json"))(data)

    def status(self) -> Awaitable[JobStatus]:
        """Returns ``queued``, ``running`` or ``waiting``; after its end ``done``, ``refused``, ``failed`` or
        ``cancelled``.
        """
        answer: Awaitable[JobStatus] = asked(self._is_awaited, self._find().info, lambda row: job_info(row).status)
        return answer

    def info(self) -> Awaitable[JobInfo]:
        """Returns the status with the job's times, attempts, error, progress and arguments."""
        answer: Awaitable[JobInfo] = asked(self._is_awaited, self._find().info_with_arguments, _with_arguments)
        return answer

    def follow(self) -> AsyncIterator[JobInfo]:
        """Yields the job's :meth:`info` at once, and again whenever its status or progress has changed, about once a
        second. The last one is that of its end, also after a failure: ``async for info in job.follow()``.

        It is refused wherever :meth:`result` is.
        """
        following: Any = self._follow_on_loop() if self._is_awaited else self._follow()
        answer: AsyncIterator[JobInfo] = following
        return answer

    def _follow(self) -> Iterator[JobInfo]:
        job: Any = self
        yield (info := job.info())
        while info.ended is None:
            problem = None
            try:
                job.result(_FOLLOW_INTERVAL)
            except Exception as error:
                problem = error
            if _has_changed(info, info := job.info(), problem):
                yield info

    async def _follow_on_loop(self) -> AsyncIterator[JobInfo]:
        yield (info := await self.info())
        while info.ended is None:
            problem = None
            try:
                await self.result(_FOLLOW_INTERVAL)
            except Exception as error:
                problem = error
            if _has_changed(info, info := await self.info(), problem):
                yield info

    def steps(self) -> Awaitable[list[StepInfo]]:
        """Returns the steps and waits that the job has stored, in the order of their first entries."""
        answer: Awaitable[list[StepInfo]] = asked(self._is_awaited, self._find().steps, step_infos)
        return answer

    def signal(self, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Awaitable[None]:
        """Stores a value with the job, for its :func:`until`, now or later. The job takes one signal of this name for
        each ``idempotency_key``.

        Raises :class:`InvalidArgumentError` if the job has ended.
        """
        fields = signal_fields(name, value, idempotency_key)
        answer: Awaitable[None] = asked(self._is_awaited, lambda to: self._find().signal(to, fields, current.get()))
        return answer

    def cancel(self) -> Awaitable[None]:
        """Cancels the job, unless it has ended, and the other open jobs of its loop. From the return on, no step with
        an undo and no child begins. The job ends when those that have begun have, and sends its undos.
        """
        admit_request()
        answer: Awaitable[None] = asked(self._is_awaited, lambda to: self._find().cancel(to, current.get()))
        return answer

    def __repr__(self) -> str:
        return f"<quark.JobHandle {self.id!r}>"


def _has_changed(old: JobInfo, new: JobInfo, problem: Optional[Exception]) -> bool:
    """Raises the `problem` of the wait for a job's result, unless that is its timeout or the job's own failure."""
    if problem is not None and type(problem) is not QuarkTimeoutError and new.ended is None:
        raise problem
    return (old.status, old.progress) != (new.status, new.progress)


class Jobs:
    """The jobs of a type, in no order. Returned by :meth:`Silo.jobs`. It is no snapshot: a job that ends meanwhile may
    come twice, or not at all.
    """

    def __init__(self, caller: Any, actor: Any, status: Optional[str], timeout: Optional[Seconds]) -> None:
        if isinstance(actor, Startable):
            actor = actor._quark_target().actor_type
        if not (isinstance(actor, str) or isinstance(actor, type) and issubclass(actor, Actor)):
            raise TypeError(
                f"actor={shortened(actor)}: must be a subclass of quark.Actor or the name of a type, or a task"
            )
        self._caller, self._pages = (
            caller,
            caller._jobs(timeout).list(getattr(actor, "type_name", actor), status),
        )

    def __iter__(self) -> Iterator[JobInfo]:
        if is_async(self._caller):
            raise TypeError("the jobs of an asyncio silo or client are read with `async for`")
        return (job_info(row) for page in iter(lambda: self._pages.next(None), []) for row in page)

    async def __aiter__(self) -> AsyncIterator[JobInfo]:
        if not is_async(self._caller):
            raise TypeError("the jobs of a blocking silo or client are read with `for`")
        while page := await asked(True, self._pages.next):
            for row in page:
                yield job_info(row)


def _job_of(method: Any, example: str) -> Target:
    target = target_of(method)
    if target is None:
        raise messages.not_a_method(method, f"a proxy, as in {example}")
    check_is_job(target)
    return target.connected()


def check_is_job(target: Target) -> None:
    if target.method is not None and not target.method.is_job:
        raise InvalidArgumentError(f"method={target.method.full_name!r}: is no job; give it @quark.job")


def _handle(target: Target, native: Optional[_quark.JobHandle]) -> Optional[JobHandle[Any]]:
    return native and handle_of(
        target.caller, native, EMPTY if target.method is None else target.method.signature.return_annotation
    )


def handle_of(caller: Any, native: _quark.JobHandle, annotation: Any) -> JobHandle[Any]:
    """Returns a handle that asks through a silo or client."""
    return JobHandle(native.id, native, annotation, is_async(caller))


@overload
def start(
    method: "Callable[_Parameters, Awaitable[_Other]]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[JobHandle[_Other]]: ...
@overload
def start(
    method: "Callable[_Parameters, _Other]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[JobHandle[_Other]]: ...


def start(method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Starts a job from outside of turns, and returns its handle once it is stored:
    ``job = await quark.start(order.fulfil, "tea")``, or without ``await`` if the proxy is that of a blocking silo or
    client.

    If the proxy has an ``idempotency_key`` that the job has had before, the handle is that of the first job.
    """
    messages.check_is_outside_of_turns("quark.start")
    target = _job_of(method, 'start(order.fulfil, "tea")')
    if target.is_task:
        return messages.start_task(method, values, names)
    admit_request()
    letter = messages.letter_for(target, values, names)

    def ask(bridge: Any) -> Any:
        with messages.sending(letter) as sent:
            return target.caller._jobs(target.timeout).start(bridge, sent, current.get(), target.key)

    return asked(is_async(target.caller), ask, lambda native: _handle(target, native))


class TaskWithJobs:
    """The base of tasks, for :func:`last_job`."""

    def _quark_last_job(self) -> Any:
        raise NotImplementedError


@overload
def last_job(method: TaskWithJobs, /) -> Any: ...
@overload
def last_job(method: Callable[..., Awaitable[_Other]], /) -> Awaitable[Optional[JobHandle[_Other]]]: ...
@overload
def last_job(method: Callable[..., _Other], /) -> Awaitable[Optional[JobHandle[_Other]]]: ...


def last_job(method: Any, /) -> Any:
    """Returns the handle of the newest job of a task and an id, or of an actor's method, or None:
    ``quark.last_job(buy.using(id=7))``, ``await quark.last_job(order.fulfil)``.

    A job that has not ended comes before those that have. For a task, it is awaited on an event loop, and otherwise
    returns a :class:`BlockingJobHandle`.
    """
    if isinstance(method, TaskWithJobs):
        return method._quark_last_job()
    target = _job_of(method, "last_job(order.fulfil), or a task, as in last_job(buy.using(id=7))")

    def ask(bridge: Any) -> Any:
        jobs = target.caller._jobs(target.timeout)
        return jobs.last(bridge, target.actor_type, target.actor_id, target.name, current.get())

    return asked(is_async(target.caller), ask, lambda native: _handle(target, native))


JobInfo.__module__ = StepInfo.__module__ = "quark"  # Their public names, also in pickles.
