"""Steps and waits of jobs. The native module has their rules, and says what to do next; this does it, and reports
back.
"""

import contextlib
import contextvars
import dataclasses
import functools
import inspect
import sys
import threading
from collections.abc import Awaitable, Coroutine, Generator
from datetime import datetime
from logging import WARNING
from typing import (
    TYPE_CHECKING,
    Any,
    Callable,
    Generic,
    Literal,
    NoReturn,
    Optional,
    TypeVar,
    cast,
    overload,
)

from .. import _quark
from .._actors.encoding import EMPTY, checked, result_converter
from .._actors.interleaving import Discarded, View
from .._actors.refusals import failure, first_verdict, is_own
from .._actors.retries import Retry, RetryLater, final, is_final, sole_member
from .._runtime import around, contexts, logging, requests
from .._runtime.errors import CallCancelledError, ConflictError, HandlerFailedError, InvalidArgumentError, QuarkError
from .._runtime.logging import warn_once
from .._runtime.owner import running, running_step
from .._runtime.process import has_running_loop
from .._runtime.tracebacks import traceback_text
from .._runtime.types import Seconds
from .._values.converter import Role
from .._values.messages import UnfitResult, shortened
from .clean_up import handles_cancellation, is_running_clean_up, line_of_clean_up_ahead
from .dropped_races import refuse_dropped_race
from .step_levels import (
    CurrentStep,
    Level,
    OneStep,
    OpenWait,
    check_unchanged,
    current_level,
    effect_so_far,
    last_in_branch,
    line_of_program,
)
from .step_options import Limit, Undo
from .step_work import (
    CallWork,
    Misfit,
    NewMisfit,
    Unstorable,
    Withdrawn,
    Work,
    end_of,
    results_of,
    returned_by,
    work_of,
)

if TYPE_CHECKING:
    import asyncio

    from typing_extensions import ParamSpec, Self

    from .branch_order import Races

    _Parameters = ParamSpec("_Parameters")

_Result = TypeVar("_Result", covariant=True)
_Other = TypeVar("_Other")

#: A value; an error with its data, whether it is a refusal, and its advice; True after a timeout; or False for nothing.
_Report = Any
_RUN: tuple[str, Any] = ("run", None)
#: The iterations of its loop for which a loser's task waits to be cancelled. Each level of steps takes a few.
_LOOKS_FOR_CANCELLATION = 50


@dataclasses.dataclass
class _Plan:
    name: str
    kind: str
    seconds: Optional[float] = None
    retry: Optional[Retry] = None
    timeout: Optional[float] = None
    place: str = ""
    has_undo: bool = False
    limits: tuple[Limit, ...] = ()
    child: Any = None
    origin: Any = None
    signal: Optional[str] = None
    if_past: Optional[str] = None
    is_in_branch: bool = False
    cleans_up: bool = False


def _import_for_loops() -> "tuple[Any, Callable[[], _quark.Bridge]]":
    """Imports what only programs with an event loop need. An ``import`` in each step would take a twentieth of its
    time.
    """
    import asyncio

    from .._runtime.event_loop import bridge

    return asyncio, bridge


_asynchronous: "Callable[[], tuple[Any, Callable[[], _quark.Bridge]]]" = functools.lru_cache(maxsize=None)(
    _import_for_loops
)


def _cancellation(error: CallCancelledError) -> BaseException:
    import asyncio

    return asyncio.CancelledError(error.message)


def _halt(level: Level, bridge: Optional[_quark.Bridge], reason: str, ends_job: bool) -> Any:
    return (level.steps.fail_for_result if ends_job else level.steps.hold)(bridge, requests.encodable(reason))


async def hold(level: Level, reason: str, ends_job: bool = False) -> NoReturn:
    """Holds the job, whose code does not fit what is stored. Its run ends as at a suspension."""
    try:
        await _halt(level, _asynchronous()[1](), reason, ends_job)[0]
    except CallCancelledError as error:
        raise _cancellation(error) from None
    raise AssertionError("a hold ends with the run")


def _skipped(name: str, branch: str) -> str:
    return f"the step {name!r} cannot clean up after a branch {branch}; give the earlier step a compensation with .undo"


def _new_races(level: Level) -> "Races":
    from .branch_order import Races

    return Races(level)


def _watch(job: Level, loop: "asyncio.AbstractEventLoop") -> None:
    """A loop that the job runs itself would end before the job, and then answer no more."""
    if not job.has_witness and (job.task is not None or loop is getattr(job.actor.silo, "_loop", None)):
        job.has_witness, job.unused_witness = True, iter([(loop, job.steps.witness())])


def _listen(job: Level) -> None:
    """Has the job's loop answer from now on. Most runs never wait, and are spared that; questions keep until then."""
    for loop, witness in job.unused_witness:
        from .idleness import watch

        with contextlib.suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(watch, job, loop, witness, context=contextvars.Context())


class _Entry(Coroutine[Any, Any, _Result], Generic[_Result]):
    """A coroutine that begins when it is first awaited, so that options can be chained to it."""

    _is_wait = False
    #: It is a step in the clean-up of a branch that may lose a race, or that has outlived the code around it.
    _cleans_up_branch = False

    def __init__(self, level: Level, plan: _Plan) -> None:
        self._level, self._plan, self._annotation = level, plan, EMPTY
        self._coroutine: Optional[Coroutine[Any, Any, _Result]] = None
        self._follows_cancellation = handles_cancellation()
        self._handled = sys.exc_info()[0]
        #: The identity of the task that has made it, if that may matter.
        self._maker = id(_asynchronous()[0].current_task()) if level.left_pending and has_running_loop() else None
        #: The line of a timer of asyncio around it in its own task, which cannot be seen while that task runs.
        self._timer: Optional[str] = None
        level.unawaited.add(id(self), plan.name, sys._getframe(3))

    @property
    def _waits(self) -> bool:
        return self._is_wait or self._plan.kind == "child"

    @property
    def _refuses_timers(self) -> bool:
        """A timer would end any race without a decision, and so without compensations."""
        return self._waits or self._plan.kind == "race"

    def __bool__(self) -> bool:
        """`if quark.until(…):` would go on without the wait."""
        problem = f"{self._plan.name!r} is used as a condition, but has not run; await it, or end it with .blocking()"
        raise final(TypeError(problem))

    def if_past(self, choice: Literal["skip", "run"]) -> "Self":
        """Says what it does if it is new, and the job has not yet come to the newest step that it has stored, as in the
        old rounds of a loop. ``"skip"`` stores None as its result, and holds the job in a branch. ``"run"`` runs it.
        Without either, the job is held.
        """
        self._check_is_new()
        if choice not in ("skip", "run"):
            raise InvalidArgumentError(f"if_past={shortened(choice)}: must be 'skip' or 'run'")
        self._plan.if_past = choice
        return self

    def blocking(self) -> _Result:
        """Runs it in a ``def`` job or function, and returns its result."""
        self._take()
        if has_running_loop():
            raise RuntimeError(f"{self._plan.name!r}: blocking() would block the event loop; use await")
        try:
            self._note_clean_up()
            step = self._begin(None)
            try:
                report: _Report = False
                while True:
                    around.between_steps()
                    what, given = step.next_blocking(report)
                    if what == "done":
                        break
                    report = self._do_blocking(step, given)
            finally:
                step.end()
            return self._result(given)
        except Misfit as misfit:
            reason, ends_job = str(misfit), isinstance(misfit, NewMisfit)
        except CallCancelledError as error:
            if (problem := self._note_skip()) is None:
                raise _cancellation(error) from None
            reason, ends_job = problem, True
        try:
            _halt(self._level, None, reason, ends_job)
        except CallCancelledError as error:
            raise _cancellation(error) from None
        raise AssertionError("a hold ends with the run")

    def _note_clean_up(self) -> bool:
        """Returns true for an outermost step of the clean-up of a cancelled job."""
        level = self._level = current_level(f"the step {self._plan.name!r}")
        if level.steps.needs_clean_up:
            self._plan.cleans_up = level.cleans_up or self._follows_cancellation or is_running_clean_up()
        elif not self._is_wait and (level.may_lose or level.is_within_finished):
            self._cleans_up_branch = level.follows_end or self._follows_cancellation or is_running_clean_up()
        return self._plan.cleans_up and not level.cleans_up

    @property
    def _follows_end(self) -> bool:
        """Before a further attempt, a branch does not clean up, because it will go on."""
        return self._cleans_up_branch and self._level.outermost.is_last and not self._level.has_ended_step

    def _note_skip(self) -> Optional[str]:
        """Follows its cancellation. Returns why the job must fail, since no replay enters a decided loser."""
        level = self._level
        level.knows_of_loss = level.has_lost
        if not self._cleans_up_branch or level.job.is_cancelled:
            return None
        level.note_skipped_clean_up(self._plan.name)
        return _skipped(self._plan.name, "that has lost its race") if level.has_lost else None

    async def _run(self) -> _Result:
        if not self._note_clean_up():
            return await self._follow()
        # The cancellation may be on its way yet, or come once more through a `TaskGroup`.
        import asyncio

        task: asyncio.Task[_Result] = asyncio.create_task(self._follow())
        while not task.done():
            try:
                await end_of(task)
            except asyncio.CancelledError:
                if not self._level.steps.needs_clean_up:
                    task.cancel()
        return task.result()

    async def _follow(self) -> _Result:
        asyncio, bridge = _asynchronous()
        to_loop = bridge()
        task: Any = asyncio.current_task(to_loop.loop())
        if self._level.has_cancelled_branch(task):
            await asyncio.sleep(0)  # The losers of a race leave their steps, so that this one is not beside them.
        try:
            if self._level.left_pending and not self._level.steps.needs_clean_up:
                if (problem := self._level.forgotten_wait(id(task), self._maker)) is not None:
                    raise Misfit(problem)
            if self._level.open_races and self._handled is None:
                await refuse_dropped_race(self._level)
            step = self._begin(task)
            try:
                self._level.enter(task, step, self._is_wait, self._follows_end)
                if self._handled is asyncio.CancelledError and id(task) != self._level.task and not self._is_wait:
                    self._level.has_cleaned_up = True
                if self._plan.is_in_branch or step.finish() is not None:
                    self._level.enter_race(task, _new_races)
                if self._waits:
                    self._level.waits[task] = OpenWait(self._plan.name, self._plan.kind)
                if self._refuses_timers:
                    task.get_loop().call_soon(self._look_for_timer, task, step, context=contextvars.Context())
                report: _Report = False
                while True:
                    waiting = step.next(to_loop, report)
                    only_stores = type(report) is bytes and self._plan.kind == "function" and self._plan.timeout is None
                    if waiting is not None and not only_stores:
                        _listen(self._level.outermost)
                    what, given = _RUN if waiting is None else await self._next_in_turn(step, task, waiting)
                    if what == "done":
                        break
                    report = await self._do(step, given, task.get_loop())
                if self._plan.kind == "signal" and self._level.is_within_finished:
                    raise asyncio.CancelledError("the wait has lost its race, and leaves its signal to the next one")
            except asyncio.CancelledError:
                self._refuse_timer(task)
                step.cancel()
                self._level.unawaited.note_cancellation()
                raise
            except CallCancelledError:
                # A loser's tasks are about to be cancelled too, and that would cut off the clean-up for this error.
                for _ in range(_LOOKS_FOR_CANCELLATION if self._level.has_lost else 0):
                    await asyncio.sleep(0.005)
                raise
            finally:
                self._level.leave(task)
                step.end()
            if id(task) != self._level.task:
                last_in_branch.set((id(self._level), self._plan.name))
            elif self._handled is None:
                self._level.has_cleaned_up = False
            return self._result(given)
        except Misfit as misfit:
            reason, ends_job = str(misfit), isinstance(misfit, NewMisfit)
        except (CallCancelledError, asyncio.CancelledError) as error:
            if (problem := self._note_skip()) is None:
                if isinstance(error, CallCancelledError):
                    raise _cancellation(error) from None
                raise
            reason, ends_job = problem, True
        await hold(self._level, reason, ends_job)

    def _look_for_timer(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> None:
        """A replay may be about to pass the wait, and then no timer matters."""
        from .timers import timer_around

        level = self._level
        if level.step_of(task) is step and not level.steps.needs_clean_up:
            self._timer = timer_around(task, level)
            if self._timer is not None and not level.steps.is_replaying:
                task.cancel()

    def _refuse_timer(self, task: "asyncio.Task[Any]") -> None:
        """Follows a cancellation. If that can be the work of a timer, the job must not go on from it."""
        from .timers import problem_of_timer, timer_around

        level = self._level
        if not (level.job.is_cancelled or level.is_within_finished or level.steps.needs_clean_up):
            if self._refuses_timers and (line := self._timer or timer_around(task, level)) is not None:
                raise Misfit(problem_of_timer(self._plan.name, line))

    async def _next_in_turn(self, step: _quark.OpenStep, task: "asyncio.Task[Any]", waiting: Any) -> tuple[str, Any]:
        """Returns what a step does next. In a race, its result or error waits for the earlier ones."""
        try:
            what, given = await waiting
        except Exception as error:
            if not isinstance(error, CallCancelledError) and (races := self._level.race_of(task)):
                await races.take_turn(task, step)
            raise
        if what == "done" and (races := self._level.race_of(task)):
            await races.take_turn(task, step)
            if self._level.steps.is_retried and races.is_overtaken(step):
                text = (
                    "after its retry, a job of %s comes to the step %r in another order than before; "
                    "that is harmless if steps are named by their items, but names from a counter now mean other items"
                )
                warn_once(f"order of {self._level.actor.type_name}", text, self._level.actor.type_name, self._plan.name)
        return what, given

    def _begin(self, task: "Optional[asyncio.Task[Any]]") -> _quark.OpenStep:
        """Without a task, this thread blocks in it."""
        # It belongs to the step that awaits it, which need not be the one that has made it.
        level = self._level = current_level(f"the step {self._plan.name!r}")
        level.check_awaited(is_over=False)
        if level.may_lose and not (level.is_race or level.steps.needs_clean_up):
            # Otherwise the job would fail only on the day on which the branch loses.
            if (line := line_of_clean_up_ahead(task, level.task)) is not None:
                raise Misfit(
                    f"the step in the clean-up at {line} cannot run if its branch loses the race; give the earlier "
                    "step a compensation with .undo, or put the `try` around the race"
                )
        if task is None and self._plan.kind == "function" and (transaction := around.open_transaction()) is not None:
            raise Misfit(
                f"the step {self._plan.name!r} begins within {transaction}, whose rollback would undo its work while "
                "the step stays done; open the transaction within the step, or make its function atomic"
            )
        if self._annotation is EMPTY:
            self._annotation = self._declared()
        self._results = results_of(type(level.actor), self._annotation)
        if level.before_step is not None:
            level.before_step(self._plan.name)
        level.begun.add(self._plan.name)
        waits = self._is_wait or self._plan.kind == "child"
        if waits and (effect := effect_so_far()) is not None:
            text = (
                "%s %s outside of steps at %s, and then waits in %r; "
                "after the wait it does so again, so make that a step"
            )
            warn_once(effect[1], text, level.actor.type_name, *effect, self._plan.name)
        if waits:
            check_unchanged()
        if task is not None:
            self._plan.is_in_branch = level.has_branches(task)
            if not level.has_witness:
                _watch(level.outermost, task.get_loop())
        else:
            _listen(level.outermost)
            if level.thread != threading.get_ident():
                level.steps.add_thread(requests.encodable(line_of_program()))
        return level.steps.begin(self._plan, task is None, self._arguments() if level.steps.compares_arguments else b"")

    def _result(self, data: bytes) -> _Result:
        result: _Result = self._results.read(self._plan.name, data)
        return result

    def _declared(self) -> Any:
        raise NotImplementedError

    def _arguments(self) -> bytes:
        return b""

    def _do_blocking(self, step: _quark.OpenStep, given: Any) -> _Report:
        raise NotImplementedError

    async def _do(self, step: _quark.OpenStep, given: Any, loop: "asyncio.AbstractEventLoop") -> _Report:
        return self._do_blocking(step, given)

    def _take(self) -> None:
        self._check_is_new()
        self._level.unawaited.begin(id(self))

    def _check_is_new(self) -> None:
        if id(self) not in self._level.unawaited:
            raise RuntimeError(f"the step {self._plan.name!r} has begun already")

    def _started(self) -> Coroutine[Any, Any, _Result]:
        if self._coroutine is None:
            self._take()
            self._coroutine = self._run()
        return self._coroutine

    def __await__(self) -> Generator[Any, None, _Result]:
        return self._started().__await__()

    def send(self, value: Any, /) -> Any:
        return self._started().send(value)

    def throw(self, *error: Any) -> Any:
        return self._started().throw(*error)

    def close(self) -> None:
        self._started().close()

    def __del__(self) -> None:
        if id(self) in self._level.unawaited:
            self._level.unawaited.drop(id(self), sys._getframe().f_back)

    def __repr__(self) -> str:
        return f"<quark.{type(self).__name__} {self._plan.name!r}>"


class Step(_Entry[_Result], OneStep):
    """A step that runs when it is awaited, unless its outcome is stored. Returned by :func:`step`."""

    def __init__(self, level: Level, name: str, work: Work) -> None:
        origin = work.child and requests.current.get()
        super().__init__(level, _Plan(name, work.kind, work.seconds, child=work.child, origin=origin))
        self._work = work

    def retry(self, policy: Retry) -> "Self":
        """Sets the policy of this step. It inherits what it leaves out from that of the task or the actor's class,
        which for a child is its own.
        """
        self._check_is_new()
        if not isinstance(policy, Retry):
            raise TypeError(f"policy={shortened(policy)}: must be a quark.Retry")
        self._plan.retry = policy
        return self

    def timeout(self, seconds: Seconds) -> "Self":
        """Limits each attempt. A function on a thread cannot be interrupted, so it delays the next attempt until it
        returns or its ``grace`` is over. A child has it as its own timeout.
        """
        self._check_is_new()
        self._plan.timeout = _quark.waiting_time("timeout", seconds)
        if not self._plan.timeout:
            raise InvalidArgumentError(f"timeout={seconds!r}: must be above 0")
        return self

    def limit(self, limit: Limit, *further: Limit) -> "Self":
        """Has each attempt wait for a slot of each of these limits. A child has them from its start to its end."""
        self._check_is_new()
        for one in (limit, *further):
            if not isinstance(one, Limit):
                raise TypeError(f"limit={shortened(one)}: must be a quark.Limit")
        self._plan.limits += (limit, *further)
        return self

    def undo(
        self, method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
    ) -> "Self":
        """Stores a message with the result, which the job sends if it ends without success. The method is a task, or
        one of a :func:`ref`, a proxy or this actor. :data:`RESULT` stands for the step's result among its arguments.
        """
        self._check_is_new()
        if self._plan.has_undo:
            raise InvalidArgumentError(
                f"method={shortened(method)}: the step {self._plan.name!r} has a compensation already"
            )
        self._work.undo = Undo(self._level.steps, self._level.actor, method, values, names)
        self._plan.has_undo = True
        return self

    @overload
    def returns(self, annotation: type[_Other]) -> "Step[_Other]": ...
    @overload
    def returns(self, annotation: Any) -> "Step[Any]": ...

    def returns(self, annotation: Any) -> "Step[Any]":
        """Names the type of the result, in place of the function's annotation."""
        self._check_is_new()
        self._annotation = type(None) if annotation is None else annotation
        return self

    def _declared(self) -> Any:
        return self._work.annotation()

    def _arguments(self) -> bytes:
        return self._work.arguments()

    def _result(self, data: bytes) -> _Result:
        if self._work.unfit is not None:
            self._level.actor._quark_runner.note_failure(self._level.job, TypeError(self._work.unfit), False)
            raise NewMisfit(self._work.unfit)
        result: _Result = self._work.returned(super()._result(data))
        return result

    def _do_blocking(self, step: _quark.OpenStep, given: Any) -> _Report:
        """`given` is the result of a child, and None for an attempt. No replay would set its context variables."""
        return contexts.separate().run(self._attempt_blocking, step, given)

    def _attempt_blocking(self, step: _quark.OpenStep, given: Any) -> _Report:
        level = self._level_of_attempt(step)
        level.thread = threading.get_ident()
        running_step.set(level)
        requests.current.set(level.origin)
        try:
            if given is not None:
                return cast(CallWork, self._work).encoded_from_child(step, given, self._results)
            result = self._work.run_blocking(step, self._results, self._plan.timeout)
            level.check_awaited(is_over=True)
            return result
        except Discarded:
            return False
        except Exception as error:
            if given is not None and isinstance(error, Misfit):
                raise
            return self._failed(level, error)

    async def _do(self, step: _quark.OpenStep, given: Any, loop: "asyncio.AbstractEventLoop") -> _Report:
        asyncio, bridge = _asynchronous()
        if given is not None:
            return self._do_blocking(step, given)
        # In a task of its own, so that a cancellation from outside is told from one that the function raises.
        level = self._level_of_attempt(step)
        level.waiter = asyncio.current_task(loop)
        attempt = contexts.separate().run(loop.create_task, self._attempt(step, level, loop))
        try:
            if self._plan.timeout is None:
                await end_of(attempt)
            elif not await self._ends_in_time(attempt, level):
                step.interrupt()
                attempt.cancel()
                await asyncio.wait([attempt])
                return attempt.cancelled() or attempt.result()
        except asyncio.CancelledError:
            self._level.unwind(level.waiter)
            is_spared = await self._outlasts_failure(step, attempt, level)
            step.abandon()
            # A step with an undo goes on, because only its outcome tells whether it has taken effect.
            while self._plan.has_undo and not attempt.done() and not level.job.is_cancelled:
                with contextlib.suppress(asyncio.CancelledError):
                    if not await self._ends_in_time(attempt, level):
                        break
            attempt.cancel()
            # What runs to its end nevertheless must not do so again, however often the job's own code cancels it.
            while not attempt.done():
                try:
                    await end_of(attempt)
                except asyncio.CancelledError:
                    if level.job.is_given_up and not attempt.done():
                        raise
            report = None if attempt.cancelled() else attempt.result()
            if isinstance(report, bytes) or isinstance(report, tuple) and report[2]:
                with contextlib.suppress(HandlerFailedError, CallCancelledError):
                    await step.next(bridge(), report)
            elif report and (self._plan.has_undo or is_spared) and not level.job.is_cancelled:
                # This sends the failure to the store. The next attempt is left to a later run.
                if (next_attempt := step.next(bridge(), report)) is not None:
                    next_attempt.cancel()
            raise
        if attempt.cancelled() and not (level.job.is_cancelled or self._level.is_within_finished or step.has_lost()):
            return self._failed(
                level, RuntimeError("the function has raised CancelledError, although its step was not cancelled")
            )
        return attempt.result()

    async def _outlasts_failure(self, step: _quark.OpenStep, attempt: "asyncio.Future[_Report]", level: Level) -> bool:
        """Lets an attempt go on that runs beside a failure, up to its next inner step. Returns true if it has ended."""
        if not self._level.spares_attempts or level.began is None or step.has_lost():
            return False
        level.cancel_steps()
        while self._level.spares_attempts and not attempt.done() and not level.job.is_cancelled:
            with contextlib.suppress(_asynchronous()[0].CancelledError):
                if not await self._ends_in_time(attempt, level):
                    break
        return attempt.done()

    async def _ends_in_time(self, attempt: "asyncio.Future[_Report]", level: Level) -> bool:
        import asyncio

        while (await asyncio.wait([attempt], timeout=level.time_left()))[1]:
            if level.time_left() == 0:
                return False
        return True

    def _level_of_attempt(self, step: _quark.OpenStep) -> Level:
        level = Level(self._level.job, self._level.actor, step.steps(), CurrentStep(*step.attempt), self._level)
        level.takes_steps = not (self._plan.timeout or self._plan.has_undo or self._plan.limits)
        level.timeout, level.attempt = self._plan.timeout, step
        level.cleans_up = level.cleans_up or self._plan.cleans_up
        level.follows_end = self._follows_end
        return level

    async def _attempt(self, step: _quark.OpenStep, level: Level, loop: "asyncio.AbstractEventLoop") -> _Report:
        level.task = id(_asynchronous()[0].current_task(loop))
        running_step.set(level)  # The context is that of the attempt's own task.
        requests.current.set(level.origin)
        try:
            try:
                result = await self._work.run(step, self._results)
            except BaseException as error:
                from . import leftovers

                await leftovers.unwind(level.job, level, error)
                raise
            await level.finish(True)
            level.check_awaited(is_over=True)
            await self._refuse_skip(level)
            await refuse_dropped_race(level)
            return result
        except (Withdrawn, Discarded):
            return False
        except _asynchronous()[0].CancelledError as error:
            from . import stray_threads

            stray_threads.watch(error)
            raise
        except Exception as error:
            report = self._failed(level, error)
        message, data, is_refusal, advice, code = report
        if is_refusal or advice == "never":
            await self._refuse_skip(level)
        elif level.skipped_clean_up is not None:  # This attempt may be the last.
            message += f"; unless a retry follows, {_skipped(level.skipped_clean_up, 'of a step that has ended')}"
        return message, data, is_refusal, advice, code

    async def _refuse_skip(self, level: Level) -> None:
        """Precedes its outcome, after which no replay would come to the clean-up of its branches."""
        if level.skipped_clean_up is not None:
            await hold(level, _skipped(level.skipped_clean_up, "of a step that has ended"))

    def _failed(self, level: Level, raised: BaseException) -> _Report:
        error, runner = sole_member(first_verdict(raised)), level.actor._quark_runner
        message, data, is_refusal = failure(error)
        if is_refusal or isinstance(error, RetryLater):
            return message, data, is_refusal, None if is_refusal else cast(RetryLater, error).after, None
        if isinstance(error, ConflictError) and is_own(error):  # Its turn has met a move, or another silo.
            return message, data, False, None, error.code
        if isinstance(error, Unstorable):
            message = requests.describe(TypeError(str(error)))
        if level.cleans_up or not level.job.is_cancelled:
            level.job.note_traceback(message, traceback_text(raised))
            runner.note_failure(level.job, raised, True)
            name = level.step and level.step.name
            text = "the step %r of %r failed"
            logging.log_failure(
                "quark.handler", runner.actor_type, raised, text, name, level.job.request, level=WARNING
            )
        is_over = isinstance(error, Unstorable) or is_final(
            (self._plan.retry or Retry())._inheriting(runner.retry_policy), error, runner.actor_type
        )
        return message, data, False, "never" if is_over else None, None


class Wait(_Entry[_Result]):
    """A wait that begins when it is awaited. Returned by :func:`sleep` and :func:`until`."""

    _is_wait = True

    def __init__(self, level: Level, plan: _Plan, condition: Optional[Callable[[], Any]] = None) -> None:
        caller = sys._getframe(2)
        plan.place = requests.encodable(f"{caller.f_code.co_filename}:{caller.f_lineno}")
        super().__init__(level, plan)
        self._condition = condition

    @overload
    def returns(self, annotation: type[_Other]) -> "Wait[Optional[_Other]]": ...
    @overload
    def returns(self, annotation: Any) -> "Wait[Any]": ...

    def returns(self, annotation: Any) -> "Wait[Any]":
        """Names the type of the signal's value, or of the condition's in place of its annotation."""
        self._check_is_new()
        self._annotation = annotation
        return self

    def _declared(self) -> Any:
        condition = self._condition
        while isinstance(condition, functools.partial):
            condition = condition.func
        return Any if condition is None else returned_by(condition)

    def _do_blocking(self, step: _quark.OpenStep, given: Any) -> _Report:
        if self._plan.kind == "signal":
            return self._converted(given)
        value = contexts.separate().run(self._look, given)
        if inspect.isawaitable(value):
            getattr(value, "close", lambda: None)()
            raise TypeError(
                f"the condition of {self._plan.name!r} returns an awaitable, but must be a plain function of self.state"
            )
        try:
            return self._results.write(value) if value else False
        except UnfitResult as error:
            return requests.describe(TypeError(str(error))), None, False, "never", None

    def _converted(self, signal: bytes) -> _Report:
        try:
            converter = result_converter(self._annotation, "json", Role.STEP)
            value = checked(f"the signal {self._plan.signal or self._plan.name!r}", converter, "value")(signal)
            return self._results.write(value)
        except Exception as error:
            text = error.message if isinstance(error, QuarkError) else str(error)
            return requests.encodable(text), None, False, "never", None

    def _look(self, state: Optional[tuple[int, bytes]]) -> Any:
        seen: Any = _Seen(self._level.job, state)
        running.set(View(seen, self._level.actor))
        value = self._condition and self._condition()
        if not value and not seen.was_read:
            text = (
                "the condition of %r at %s does not read self.state, so no change of that ends its wait; "
                "a copy from before stays as it was"
            )
            warn_once(self._plan.place, text, self._plan.name, self._plan.place)
        return value


class _Seen:
    """Stands in for the job while a condition is tested, and shows it one state."""

    is_job = False

    def __init__(self, job: Any, state: Optional[tuple[int, bytes]]) -> None:
        self._state, self.actor_id, self.store_time, self.request = state, job.actor_id, job.store_time, job.request
        self.was_read = False

    @property
    def state(self) -> Optional[tuple[int, bytes]]:
        self.was_read = True
        return self._state

    def __getattr__(self, name: str) -> NoReturn:
        raise RuntimeError("a condition may only read self.state, because only a change of that ends its wait")


@overload
def step(
    name: str,
    function: "Callable[_Parameters, Awaitable[_Other]]",
    /,
    *values: "_Parameters.args",
    **names: "_Parameters.kwargs",
) -> Step[_Other]: ...
@overload
def step(
    name: str, function: "Callable[_Parameters, _Other]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Step[_Other]: ...


def step(name: str, function: Callable[..., Any], /, *values: Any, **names: Any) -> Step[Any]:
    """In a job: returns the stored outcome of this name, or else runs the function and stores its outcome first.

        receipt = await quark.step("charge", charge, price).retry(quark.Retry(attempts=5)).timeout(30)

    A method of a :func:`ref` or of a proxy is called with a key, and a method of the job's own actor runs as a turn;
    both take effect once. A task, or the job of an actor, is started once, as a child. A handler, like any other
    function, runs again only after a failure, a crash, or a suspension within it. A failure is repeated by the
    ``retry_policy``, and raises :class:`StepFailed` when that ends. In a ``def`` job, end the chain with
    :meth:`Step.blocking`.
    """
    level = current_level("quark.step")
    return Step(level, _checked(level, name), work_of(level, function, values, names))


def sleep(name: str, seconds: Optional[Seconds] = None, *, until: Optional[datetime] = None) -> Wait[None]:
    """In a job: waits for some time, or ``until`` a ``datetime`` with a zone. The first run that comes here stores the
    end.

    A job that only waits is suspended, and needs no memory. It then begins again, and passes its stored steps.
    """
    level = current_level("quark.sleep")
    name = _checked(level, name)
    if (seconds is None) == (until is None):
        raise level.misuse(f"quark.sleep({name!r}): needs either seconds or until=")
    if until is None:
        return Wait(level, _Plan(name, "sleep", _quark.waiting_time("seconds", seconds)))
    if not isinstance(until, datetime):
        raise level.misuse(f"until={shortened(until)}: must be a datetime; quark.until waits for a condition")
    if until.utcoffset() is None:
        raise InvalidArgumentError(f"until={until!r}: needs a time zone, because silos may have different ones")
    return Wait(level, _Plan(name, "sleep until", until.timestamp()))


@overload
def until(
    name: str, condition: None = None, timeout: Optional[Seconds] = None, *, signal: Optional[str] = None
) -> Wait[Any]: ...
@overload
def until(name: str, condition: Callable[[], _Other], timeout: Optional[Seconds] = None) -> Wait[Optional[_Other]]: ...
def until(
    name: str,
    condition: Optional[Callable[[], Any]] = None,
    timeout: Optional[Seconds] = None,
    *,
    signal: Optional[str] = None,
) -> Wait[Any]:
    """In a job: waits for the :meth:`signal <JobHandle.signal>` of this name, and returns its value; None after the
    timeout.

        is_approved = await quark.until("approved", timeout=timedelta(days=3))

    Each wait takes the oldest signal that no other wait has taken. ``signal`` is the name of the signal if the wait
    has another, as in a loop.

        review = await quark.until(f"round {number}", signal="review")

    In the job of an actor, it can instead wait until a plain function of ``self.state`` returns a true value, and
    stores that.

        is_approved = await quark.until("approved", lambda: self.state.is_approved, timeout=timedelta(days=3))

    A condition that stays true is never missed. One that becomes false again may be.
    """
    level = current_level("quark.until")
    name = _checked(level, name)
    seconds = None if timeout is None else _quark.waiting_time("timeout", timeout)
    if signal is not None and (condition is not None or not isinstance(signal, str)):
        raise level.misuse(f"signal={shortened(signal)}: must be the name of a signal, and takes no condition")
    if condition is None:
        return Wait(level, _Plan(name, "signal", seconds, signal=signal))
    if hasattr(level.actor, "_quark_task"):
        problem = (
            "a task has no state whose change would end the wait; "
            "wait for a signal, as in quark.until(name, timeout=60)"
        )
        raise final(TypeError(f"condition={shortened(condition)}: {problem}"))
    if not callable(condition) or inspect.iscoroutinefunction(condition):
        raise level.misuse(
            f"condition={shortened(condition)}: must be a plain function, as in lambda: self.state.is_approved"
        )
    return Wait(level, _Plan(name, "until", seconds), condition)


def _checked(level: Level, name: Any) -> str:
    if not isinstance(name, str):
        raise level.misuse(
            f"name={shortened(name)}: must be str, not {type(name).__name__}; a step or a wait begins with its name"
        )
    return name
