"""Tells a forgotten ``await`` from a step whose branch was cancelled before the step began.

1. A step that is discarded on the line that has made it is forgotten.
2. Any other step is excused if the code has cancelled a step or a branch of its level since it was made.
3. A task factory may wrap a step, which then never learns of its cancellation. So there it only causes a warning.
"""

import sys
from types import FrameType
from typing import NamedTuple, Optional

from .._runtime.logging import warn_once
from .._runtime.process import has_running_loop


class _Made(NamedTuple):
    name: str
    #: The identity of the frame that has made the step, and its line then.
    line: tuple[int, int]
    #: The cancellations in its level until then.
    cancellations: int


class Unawaited:
    """The steps of one level that were made and have not begun, by their identities."""

    def __init__(self) -> None:
        self._alive: dict[int, _Made] = {}
        self._discarded: Optional[str] = None
        #: The newest step that was kept at first, and then dropped.
        self._dropped: Optional[_Made] = None
        self._cancellations = 0

    def __bool__(self) -> bool:
        return bool(self._alive)

    def __contains__(self, step: int) -> bool:
        return step in self._alive

    def add(self, step: int, name: str, caller: FrameType) -> None:
        self._alive[step] = _Made(name, (id(caller), caller.f_lineno), self._cancellations)

    def begin(self, step: int) -> None:
        del self._alive[step]

    def drop(self, step: int, caller: Optional[FrameType]) -> None:
        """Notes that the last reference to a step has gone while this frame ran."""
        made = self._alive.pop(step)
        if caller is not None and made.line == (id(caller), caller.f_lineno):
            self._discarded = made.name
        elif made.cancellations == self._cancellations:
            self._dropped = made

    def note_cancellation(self) -> None:
        self._cancellations += 1
        self._dropped = None

    def forgotten(self, *, is_over: bool) -> Optional[str]:
        """Returns the name of a step that lacks its ``await``. `is_over` if the code of the level has ended."""
        kept = is_over and self._newest_unexcused() or self._dropped
        if self._discarded is not None or kept is None:
            return self._discarded
        if has_running_loop() and sys.modules["asyncio"].get_running_loop().get_task_factory() is not None:
            text = "the step %r has not run: it was never awaited, or its task was cancelled before it began"
            warn_once(f"unawaited on line {kept.line[1]}", text, kept.name)
            return None
        return kept.name

    def _newest_unexcused(self) -> Optional[_Made]:
        made = next(reversed(self._alive.copy().values()), None)
        return made if made and made.cancellations == self._cancellations else None
