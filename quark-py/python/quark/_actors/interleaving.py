"""Interleaved methods and jobs: their copy of the state, and the turns that they take to change it."""

import contextlib
import functools
from typing import TYPE_CHECKING, Any, Callable, Dict, NamedTuple, Optional, Tuple, TypeVar, overload

from .. import _quark
from .._runtime import configuration, requests
from .._runtime.errors import ActivationFailedError, CallCancelledError, InvalidArgumentError, NotRunningError, QuarkError
from .._runtime.owner import running, running_step
from .._runtime.process import has_running_loop
from .._runtime.types import Seconds
from .._values.comparison import has_own_change
from .refusals import own

if TYPE_CHECKING:
    import asyncio

    from .._host.lifecycle import Job
    from .._quark import Bridge
    from .encoding import Values
    from .._workflows.step_levels import Level

Function = TypeVar("Function", bound=Callable[..., Any])

#: The value of `_quark_turn` while the actor has no turn.
NO_TURN: Any = object()
#: The number of values of maps in which an interleaved method's changes are noticed. It may read any number.
_WATCHED = 16


def interleaved(method: Function) -> Function:
    """Lets a method run concurrently with the turns of its actor: it waits for none of them, and none waits for it.

    In it, ``self.state`` is a copy of the state as last stored. ``async with self.turn():``, or ``with`` in a ``def``
    method, takes a turn to change it.
    """
    setattr(method, "_quark_is_interleaved", True)
    return method


@overload
def job(method: Function) -> Function: ...
@overload
def job(method: None = None, *, timeout: Optional[Seconds] = None, strict: bool = True) -> Callable[[Function], Function]: ...


def job(method: Optional[Function] = None, *, timeout: Optional[Seconds] = None, strict: bool = True) -> Any:
    """Makes a method a job: long work that survives crashes. It is started with ``enqueue`` or :func:`start`, or by a call.

    It runs beside the turns of its actor and takes turns, like an :func:`interleaved` method. After a crash, a move or a
    failure it begins again, and passes the :func:`steps <step>` that it has stored. It ends when it returns, or with
    ``self.turn(last=True)``. The jobs of one actor run one at a time, in order.

    With ``@quark.job(timeout=…)``, it is cancelled if it has not ended that long after its first run has begun. With
    ``strict=False``, it runs a new step or wait :meth:`in the past <Step.if_past>`, for which it is otherwise held.
    """
    if not isinstance(strict, bool):
        raise TypeError(f"strict={strict!r}: must be bool, not {type(strict).__name__}")
    if timeout is not None and not _quark.waiting_time("timeout", timeout):
        raise InvalidArgumentError(f"timeout={timeout!r}: must be above 0")
    if method is None:
        return functools.partial(job, timeout=timeout, strict=strict)
    if not callable(method) and not hasattr(method, "__get__"):
        raise TypeError(f"method={method!r}: must be a function; a time is given as @quark.job(timeout=…)")
    setattr(method, "_quark_is_job", True)
    setattr(method, "_quark_job_timeout", timeout)
    setattr(method, "_quark_is_strict", strict)
    return method


def _is_changed(values: "Values", copy: Any, encoded: Optional[bytes]) -> bool:
    with contextlib.suppress(TypeError):
        return values.changed(copy, encoded) is not None
    return True


def _is_lost(values: "Values", copy: Any, encoded: Optional[bytes]) -> bool:
    return _is_changed(values, copy, encoded) and has_own_change(copy, values.read(encoded)[0])


class View:
    """The state as an interleaved method sees it: a copy, as last stored."""

    __slots__ = ("job", "actor", "_seen", "_copy", "_encoded", "_first", "_turns", "_after_turns", "_values", "level", "state_reads", "effect", "task", "thread", "context_before", "has_ended")

    def __init__(self, job: "Job", actor: Any) -> None:
        self.job: "Job" = job
        self.actor: Any = actor
        #: Where the steps of a job begin; None until the first.
        self.level: "Optional[Level]" = None
        #: The identity of the task, or of the thread, in which a job's own code runs.
        self.task: Optional[int] = None
        self.thread: Optional[int] = None
        #: What the setting `context` returned before a job's code began.
        self.context_before: Dict[str, str] = {}
        self.state_reads = 0
        #: The job has handed in its last turn, so nothing can hold it.
        self.has_ended = False
        #: What a job has done outside of steps, and where. It would do so again after a wait.
        self.effect: Optional[Tuple[str, str]] = None
        #: The number of turns that the method holds or waits for. Counted only for `async with`.
        self._turns = 0
        self._after_turns: Optional[Callable[[], object]] = None
        #: The first copy that a newer one has replaced, with its bytes. The method may still have it in a variable.
        self._first: Optional[Tuple[Any, bytes]] = None
        self._seen: Any = NO_TURN  # Differs from any state.
        self._copy: Any = None
        #: The bytes of the copy as it was made.
        self._encoded: Optional[bytes] = None
        #: The latest values of maps that were read, by identity: map, converter, value and its bytes.
        self._values: "Optional[Dict[int, Tuple[str, Values, Any, Optional[bytes]]]]" = None

    def note_context(self) -> None:
        """Precedes the code of a job and its `around`, on their thread."""
        if self.job.start_context and configuration.has_context():
            with contextlib.suppress(Exception):  # The function may need a request.
                self.context_before = configuration.context()

    @property
    def store_time(self) -> Optional[float]:
        return self.job.store_time

    def state(self) -> Any:
        self.state_reads += 1
        stored = self.job.state
        if stored != self._seen:
            if self._has_changed_copy():
                self.check_unchanged()
            if self._first is None and self._encoded is not None:
                self._first = self._copy, self._encoded
            self._copy, self._encoded, _ = self.actor._quark_runner.state.load(stored, self.actor.upgrade)
            self._seen = stored
        return self._copy

    def watch(self, attribute: str, values: "Values", value: Any, encoded: Optional[bytes]) -> None:
        """Remembers a value that was read from a map."""
        watched = self._values = self._values or {}
        watched[id(value)] = (f"a value of self.{attribute}", values, value, encoded)
        if len(watched) > _WATCHED:
            del watched[next(iter(watched))]

    def forget_stored(self) -> None:
        """Forgets the values that the ending turn has put into a map."""
        if self._values and self.actor._quark_collections is not None:
            for value in self.actor._quark_collections.values():
                self._values.pop(id(value), None)

    def forget_copy_if_stored(self) -> None:
        """Follows a turn that has changed the state, which may have stored the changes of the copy."""
        values, stored = self.actor._quark_runner.state, self.actor._quark_state
        if self._encoded is not None and _is_changed(values, self._copy, self._encoded):
            if not has_own_change(self._copy, values.read(self._encoded)[0], stored):
                self._seen, self._encoded = NO_TURN, None
        if self._first is not None and _is_changed(values, *self._first):
            if not has_own_change(self._first[0], values.read(self._first[1])[0], stored):
                self._first = None

    def check_unchanged(self) -> None:
        """Refuses changes of the copies, which are about to be dropped."""
        if (what := self.lost_change()) is not None:
            self.actor._quark_runner.refuse_lost_change(self.job, what, has_ended=self.has_ended)

    def lost_change(self) -> Optional[str]:
        """Names a copy that has a change which no turn has stored."""
        if self._has_changed_copy() or self._first is not None and _is_lost(self.actor._quark_runner.state, *self._first):
            return "self.state"
        for what, values, copy, encoded in list(self._values.values()) if self._values else ():
            if _is_lost(values, copy, encoded):
                return what
        return None

    def _has_changed_copy(self) -> bool:
        return self._encoded is not None and _is_lost(self.actor._quark_runner.state, self._copy, self._encoded)

    def outside_turn(self, then: Callable[[], object]) -> None:
        """Calls a function once the method neither has a turn nor waits for one."""
        if self._turns:
            self._after_turns = then
        else:
            then()

    def count_turn(self, change: int) -> None:
        import asyncio

        self._turns += change
        if not self._turns and self._after_turns is not None:
            asyncio.get_running_loop().call_soon(self._after_turns)


def view_of(actor: Any) -> Optional[View]:
    """Returns the view of the actor's interleaved method to which the running code belongs; None within a turn.

    A task that was begun within a turn of such a method keeps that turn in its context. After its end, the task belongs to the method.
    """
    owner = running.get()
    if owner is not actor._quark_turn and getattr(owner, "ticket", None) is not None:
        owner = owner.ticket._view
    return owner if isinstance(owner, View) and owner.actor is actor else None


class Discarded(CallCancelledError):
    """The outcome of a turn's code is not kept, so its work is rolled back. The native job knows what follows."""


class Purpose(NamedTuple):
    """The task or the step that a turn runs as a whole."""

    function: Callable[..., Any]
    #: None for a task.
    step: Optional[_quark.OpenStep]
    #: Gives the turn the function's result, or raises an error if that cannot be stored.
    store: Callable[[Any], object]


class Turn:
    """A turn that an interleaved method takes. Returned by :meth:`Actor.turn`."""

    __slots__ = ("_actor", "_view", "_wake", "_job", "_proceed", "_is_abandoned", "_is_last", "task", "method", "is_atomic", "is_given_up", "purpose")

    def __init__(self, actor: Any, is_last: bool = False, method: Optional[str] = None, is_atomic: bool = False) -> None:
        view = view_of(actor)
        if view is None:
            raise RuntimeError(f"{actor!r}: turn() is for interleaved methods; the others are turns, and turns do not nest")
        if not isinstance(is_last, bool):
            raise TypeError(f"last={is_last!r}: must be bool, not {type(is_last).__name__}")
        if is_last and not view.job.is_job:
            raise InvalidArgumentError("last=True: only a job has a last turn; give the method @quark.job")
        self._actor, self._view, self._is_abandoned, self._is_last = actor, view, False, is_last
        self._job: Any = None
        #: The name of the method that it runs, if it is a step.
        self.method: Optional[str] = method
        #: It is taken for an atomic function that is no method.
        self.is_atomic: bool = is_atomic
        #: It has ended, although its code still runs.
        self.is_given_up: bool = False
        #: Set from the beginning of its code to its end.
        self.purpose: Optional[Purpose] = None
        #: The task that waits for the turn; None if a thread does.
        self.task: "Optional[asyncio.Task[Any]]" = None

    @property
    def is_of_task(self) -> bool:
        """Whether a task takes it, for an atomic function."""
        return hasattr(self._actor, "_quark_task")

    def give(self, job: "Job", proceed: "Callable[[Optional[Job]], object]") -> "Optional[Job]":
        """Begins the turn. If the method no longer waits for it, ends it at once and returns the actor's next job. If
        the turn fails later, `proceed` gets the next job. A job with a reason means that the turn was denied.
        """
        if self._is_abandoned:
            return job.finish() if job.reason is None else None
        self._job, self._proceed = job, proceed
        self._wake()
        return None

    def set_purpose(self, purpose: Purpose) -> None:
        self.purpose = purpose

    def cancel(self, reason: str) -> None:
        """Cancels the method while it has the turn."""
        if self.task is not None and self._job is not None:
            self.task.cancel(reason)

    def give_up(self, error: BaseException) -> None:
        """Fails the turn while its code hangs, so that the actor can give the next one. That code must end with an error."""
        job, self._job, self.is_given_up = self._job, None, True
        if job is not None:
            self._undo(job, self._actor, error)

    def __enter__(self) -> None:
        if has_running_loop():
            raise RuntimeError("`with self.turn()` would block the event loop; use `async with`")
        self._view.job.await_turn(self, self._set_wake)
        self._begin()

    def _set_wake(self, wake: Callable[[], object]) -> None:
        self._wake = wake

    def __exit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        finish = self._end(error)
        if finish is not None:
            try:
                finish(None)
            except QuarkError as problem:
                raise own(problem)

    async def __aenter__(self) -> None:
        self._view.count_turn(1)
        try:
            await self._wait()
        except BaseException:
            self._view.count_turn(-1)
            raise

    async def _wait(self) -> None:
        import asyncio

        loop = asyncio.get_running_loop()
        self.task = asyncio.current_task()
        given = loop.create_future()
        self._wake = lambda: None if given.done() else given.set_result(None)
        self._view.job.ask_turn(self)
        try:
            await given
        except BaseException:
            self._is_abandoned = True
            if self._job is not None and self._job.reason is None:  # Granted after the cancellation.
                self._proceed(self._job.finish())
            raise
        self._begin()

    async def __aexit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        try:
            await self._store(self._end(error))
        finally:
            self._view.count_turn(-1)

    async def _store(self, finish: "Optional[Callable[[Optional[Bridge]], Any]]") -> None:
        if finish is not None:
            from .._runtime.event_loop import bridge

            stored, _ = finish(bridge())
            try:
                await stored  # If this is cancelled, the state is still stored, and the actor continues.
            except QuarkError as problem:
                raise own(problem)

    def _begin(self) -> None:
        job, actor = self._job, self._actor
        try:
            job.check_granted()
        except (ActivationFailedError, NotRunningError) as error:
            raise NotRunningError(f"{actor!r} gives no turn: {error.message}") from None
        try:
            if self._is_last:
                job.finish_job()
            if job.is_loan:
                actor._quark_runner.load(job, actor)
        except Exception as error:
            self._proceed(job.fail(requests.describe(error), None, False, True))
            raise
        actor._quark_turn = job
        running.set(job)
        requests.current.set(job.scope(self._view.job.request))

    def _end(self, error: Optional[BaseException]) -> "Optional[Callable[[Optional[Bridge]], Any]]":
        """Ends the turn for the method. Returns the function that stores the state and then lets the actor
        continue; None if the turn failed, because there is nothing to store.
        """
        job, actor = self._job, self._actor
        self._job = self.purpose = None
        running.set(self._view)
        level = running_step.get()
        is_in_step = level is not None and level.job is self._view.job
        requests.current.set(level.origin if is_in_step else self._view.job.request)
        self._view.forget_stored()
        if job is None:  # It was given up.
            return None
        if error is not None:
            self._undo(job, actor, error)
            return None
        if self._is_last:  # Once it is stored, nothing can hold the job.
            self._view.forget_copy_if_stored()
            if (what := self._view.lost_change()) is not None:
                self._undo(job, actor, RuntimeError(f"{what} was changed outside of a turn"))
                actor._quark_runner.refuse_lost_change(self._view.job, what)
        try:
            state, end = actor._quark_runner.leave_turn(actor)
        except Exception as problem:  # The state cannot be encoded.
            self._undo(job, actor, problem)
            raise
        if state is not None:
            self._view.forget_copy_if_stored()
        self._view.has_ended = self._is_last
        return lambda bridge: job.finish_turn(bridge, state, end)

    def _undo(self, job: "Job", actor: Any, error: BaseException) -> None:
        """Ends a failed turn as a refusal, because the method may catch the error."""
        has_changed = actor._quark_runner.undo_turn(actor)
        message = requests.describe(error)
        self._proceed(job.fail(message, None, has_changed, True))
