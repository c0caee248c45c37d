"""Races of steps, waits and children. The native module decides them; this takes each branch to its end."""

import contextlib
import contextvars
import dataclasses
import functools
import inspect
import threading
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Generic, Optional, TypeVar, Union, cast

from .. import _quark
from .._runtime import around, contexts, requests
from .._runtime.errors import CallCancelledError
from .._runtime.owner import running_step
from .._values.messages import shortened
from .step_levels import CurrentStep, Level, current_level
from .steps import _RUN, Step, Wait, _asynchronous, _checked, _Entry, _listen, _Plan, _Report

if TYPE_CHECKING:
    import asyncio

_Value = TypeVar("_Value", covariant=True)
_Given = TypeVar("_Given")


@dataclasses.dataclass(frozen=True)
class Winner(Generic[_Value]):
    """The result of a :func:`race`."""

    #: The name of the branch that has won.
    name: str
    #: Its result; None for a sleep, and for a wait whose time has run out.
    value: _Value


class _Branch:
    """A branch that has begun."""

    def __init__(self, entry: _Entry[Any], task: "Optional[asyncio.Task[Any]]") -> None:
        self._entry, self.step = entry, entry._begin(task)
        self._stored = b""
        self._error: Optional[BaseException] = None

    def run_blocking(self) -> None:
        with self._to_its_end():
            what, given = self.step.next_blocking(False)
            while what != "done":
                attempt = functools.partial(self._entry._do_blocking, self.step, given)
                what, given = self.step.next_blocking(requests.call_on_thread(attempt))
            self._stored = given

    async def run(self) -> None:
        bridge = _asynchronous()[1]()
        report: _Report = False
        with self._to_its_end():
            while True:
                waiting = self.step.next(bridge, report)
                what, given = _RUN if waiting is None else await waiting
                if what == "done":
                    break
                is_attempt = what == "run" and isinstance(self._entry, Step)
                with self._cancelled_at_loss(bridge) if is_attempt else contextlib.nullcontext():
                    report = await self._entry._do(self.step, given, bridge.loop())
            self._stored = given

    @contextlib.contextmanager
    def _to_its_end(self) -> Iterator[None]:
        try:
            yield
        except GeneratorExit:
            raise
        except BaseException as error:
            self._error = error
            self.step.cancel()
        else:
            self.step.end()

    @contextlib.contextmanager
    def _cancelled_at_loss(self, bridge: _quark.Bridge) -> Iterator[None]:
        def cancel(_: object) -> None:
            if task is not None and self.step.has_lost():
                task.cancel()

        task = _asynchronous()[0].current_task()
        loss, watch = self.step.loses(bridge)
        loss.add_done_callback(cancel)
        try:
            yield
        finally:
            task = None
            loss.cancel()
            watch.cancel()

    def raise_own_error(self) -> None:
        """Raises what has ended the branch, unless that is a cancellation."""
        if self._error is not None and not isinstance(
            self._error, (CallCancelledError, _asynchronous()[0].CancelledError)
        ):
            raise self._error

    def as_winner(self) -> Winner[Any]:
        if self._error is not None:
            raise self._error
        return Winner(self._entry._plan.name, self._entry._result(self._stored))

    def forget_error(self) -> None:
        """The traceback refers to this object, and would keep the loser's variables until a garbage collection."""
        self._error = None


class Race(_Entry[Winner[_Value]]):
    """A race that begins when it is awaited. Returned by :func:`race`."""

    def __init__(self, level: Level, name: str, entries: Sequence[_Entry[Any]]) -> None:
        super().__init__(level, _Plan(name, "race"))
        self._entries = entries
        self._winner: Optional[_Branch] = None

    @property
    def _waits(self) -> bool:
        return any(entry._waits for entry in self._entries)

    def _declared(self) -> Any:
        return Any

    def _begin(self, task: "Optional[asyncio.Task[Any]]") -> _quark.OpenStep:
        step = super()._begin(task)
        if task is not None and not all(entry._is_wait for entry in self._entries):
            has_effect = any(entry._plan.has_undo or entry._plan.kind == "child" for entry in self._entries)
            self._level.open_races[self._plan.name] = task, has_effect
        return step

    async def _run(self) -> Winner[_Value]:
        """A cancellation leaves it among the open ones."""
        try:
            winner = await super()._run()
        except Exception:
            self._level.open_races.pop(self._plan.name, None)
            raise
        self._level.open_races.pop(self._plan.name, None)
        return winner

    def _result(self, data: bytes) -> Winner[_Value]:
        """A race that was skipped in the past gives None, as a step does."""
        return cast("Winner[_Value]", self._winner and self._winner.as_winner())

    @contextlib.contextmanager
    def _branches(
        self, step: _quark.OpenStep, task: "Optional[asyncio.Task[Any]]"
    ) -> Iterator[tuple[Level, contextvars.Context, list[_Branch]]]:
        """Begins all branches, and gives the block those that have not lost in an earlier run."""
        outer, context = self._level, contexts.separate()
        level = Level(outer.job, outer.actor, step.steps(), CurrentStep(*step.attempt), outer)
        level.attempt, level.thread = step, threading.get_ident() if task is None else None
        level.is_race = True
        context.run(running_step.set, level)
        branches: list[_Branch] = []
        try:
            branches.extend(context.run(_Branch, entry, task) for entry in self._entries)
            step.start_race()
            running = []
            for branch in branches:
                if branch.step.has_lost():
                    branch.step.end()
                else:
                    running.append(branch)
            yield level, context, running
            if (winner := step.winner()) is None:
                for branch in branches:
                    branch.raise_own_error()
            else:
                self._winner = branches.pop(winner)
        finally:
            for branch in branches:
                branch.step.end()
                branch.forget_error()

    def _do_blocking(self, step: _quark.OpenStep, given: Any) -> _Report:
        with self._branches(step, None) as (_, context, branches):
            if len(branches) == 1 and step.winner() is not None:
                context.run(branches.pop().run_blocking)  # It only reads its stored result.
            threads = [
                threading.Thread(
                    target=contexts.separate(context).run, args=[branch.run_blocking], name="quark-race", daemon=True
                )
                for branch in branches
            ]
            around.between_steps()
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        return False

    async def _do(self, step: _quark.OpenStep, given: Any, loop: "asyncio.AbstractEventLoop") -> _Report:
        asyncio = _asynchronous()[0]
        with self._branches(step, asyncio.current_task()) as (level, context, branches):
            _listen(level.outermost)
            tasks = [context.run(loop.create_task, branch.run()) for branch in branches]
            for task, branch in zip(tasks, branches):
                level.enter(task, branch.step, is_wait=False)
                task.add_done_callback(level.leave)
            # With this option, a cancellation also waits for all.
            await asyncio.gather(*tasks, return_exceptions=True)
        return False


def race(name: str, /, *branches: Union[Step[_Given], Wait[_Given], Race[Any]]) -> Race[_Given]:
    """In a job: runs steps, waits and children side by side, and returns the :class:`Winner`, whose event is the
    earliest.

        first = await quark.race("month 1", quark.until("stop"), quark.sleep("renewal", timedelta(days=30)))
        if first.name == "stop": ...

    The decision is stored, and no replay or retry of a later step changes it. The losers are stopped, their children
    are cancelled, their signals stay unread, and their completed steps are compensated. A branch that fails for good
    raises its error here. A longer branch is a step that contains steps. In a ``def`` job, end the call with
    ``.blocking()``.
    """
    level = current_level("quark.race")
    entries = [given for given in (name, *branches) if isinstance(given, _Entry)]
    for entry in dict.fromkeys(entries):
        entry._take()
    name = _checked(level, name)
    if problem := _problem_of(branches):
        for given in filter(inspect.iscoroutine, branches):
            given.close()
        raise level.misuse(f"quark.race({name!r}): {problem}")
    return Race(level, name, entries)


def _problem_of(branches: Sequence[object]) -> Optional[str]:
    for given in branches:
        if inspect.iscoroutine(given):
            function = given.__name__
            return (
                f"{function}(…) is a plain coroutine; make it a step, which may contain steps: "
                f"quark.step({function!r}, {function}, …)"
            )
        if not isinstance(given, _Entry):
            return (
                f"{shortened(given)} is no branch; pass each quark.step(…), quark.sleep(…) or quark.until(…) as an "
                "argument, without await, blocking() or create_task"
            )
        if given._plan.if_past is not None:
            return f"the branch {given._plan.name!r} has if_past; give that to the race"
    return None if branches else "needs at least one branch, such as quark.until('stop')"
