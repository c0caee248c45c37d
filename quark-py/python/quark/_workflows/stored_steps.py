"""Shows a library what earlier runs of a job have stored, so that it can take the same way."""

import asyncio
import contextlib
import uuid
import weakref
from collections.abc import Iterator
from typing import Optional

from .._runtime.errors import CallCancelledError, InvalidArgumentError, QuarkError
from .jobs import StepInfo
from .step_levels import Level
from .steps import _Plan

#: The seconds for which parallel branches must have begun no step, before they count as having come to all of theirs.
_CATCHING_UP = 0.5
#: The seconds after which a read that has failed is repeated.
_PAUSE = 0.5


class _Journal:
    """The steps of a job, which the levels of one of its runs share."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._steps: Optional[list[StepInfo]] = None
        self._levels: set[str] = set()

    def enter(self, prefix: str) -> None:
        if prefix in self._levels:  # An earlier attempt of this step may have added to them.
            self._steps = None
        self._levels.add(prefix)

    async def steps(self, level: Level) -> list[StepInfo]:
        async with self._lock:
            if self._steps is None:
                self._steps = await level.actor.silo.job(level.steps.job_id).steps()
            return self._steps


_journals: "weakref.WeakKeyDictionary[Level, _Journal]" = weakref.WeakKeyDictionary()


class StoredSteps:
    """The stored steps and waits of one level, with their inner ones. It is empty until it is read."""

    def __init__(self, level: Level) -> None:
        self._prefix = f"{level.step.name}/" if level.step else ""
        self._begun = level.begun
        self._journal = _journals.setdefault(level.outermost, _Journal())
        self._journal.enter(self._prefix)
        self._is_read = False
        self._steps: list[StepInfo] = []
        self._positions: dict[str, int] = {}
        self._outer_names: set[str] = set()

    async def read(self, level: Level) -> None:
        """Reads them, once."""
        if self._is_read:
            return
        while True:
            try:
                with _working(level):
                    steps = await self._journal.steps(level)
                break
            except InvalidArgumentError:
                raise
            except QuarkError:  # As for a step, trouble of the store or a move is no failure of the job.
                await asyncio.sleep(_PAUSE)
        own = [one for one in steps if one.name.startswith(self._prefix)]
        self._steps = [one._replace(name=one.name.removeprefix(self._prefix)) for one in own]
        self._positions = {one.name: position for position, one in enumerate(self._steps)}
        self._outer_names = {outer for name in self._positions for outer in _outer_names(name)}
        self._is_read = True

    def __contains__(self, name: object) -> bool:
        """Whether this step is stored, or has stored an inner one."""
        return name in self._positions or name in self._outer_names

    def get(self, name: str) -> Optional[StepInfo]:
        return self._steps[self._positions[name]] if name in self._positions else None

    def after(self, name: Optional[str]) -> Iterator[StepInfo]:
        """Yields those that were stored after this step, in their order; all if there is no such step."""
        return (self._steps[at] for at in range(self._positions.get(name or "", -1) + 1, len(self._steps)))

    def is_reached(self, name: str) -> bool:
        """Whether this run has come to the step, or to one around it."""
        return name in self._begun or not self._begun.isdisjoint(_outer_names(name))

    async def never_reached(self, level: Level, names: list[str]) -> list[str]:
        """Returns those of the names to which no branch of this run comes."""
        count = None
        with _working(level):
            while (names := [name for name in names if not self.is_reached(name)]) and count != len(self._begun):
                count = len(self._begun)
                await asyncio.sleep(_CATCHING_UP)
        return names


def _outer_names(name: str) -> Iterator[str]:
    return (name[:at] for at, character in enumerate(name) if character == "/")


@contextlib.contextmanager
def _working(level: Level) -> Iterator[None]:
    """Keeps the job from being suspended for the waits of other branches, with an open step that stores nothing."""
    try:
        step = level.steps.begin(_Plan(uuid.uuid4().hex, "function"), False, b"")
    except CallCancelledError as error:
        raise asyncio.CancelledError(error.message) from None
    try:
        yield
    finally:
        step.end()
