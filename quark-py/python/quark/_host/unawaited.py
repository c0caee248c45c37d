"""Logs the calls that an actor's code makes and never awaits, as happens easily in a `def` method."""

import os
from types import FrameType
from typing import Any

from .._fence import dropped_coroutines
from .._runtime.logging import warn_once
from .._runtime.owner import running

_PACKAGE = os.path.dirname(os.path.dirname(__file__)) + os.sep
_TEXT = "%s at %s was never awaited, so it has done nothing; await it, or in a `def` method call through self.silo.blocking"


def watch() -> None:
    """Begins to log such calls, unless that has been done."""
    dropped_coroutines.watch(_report)


def _report(coroutine: Any, frame: FrameType) -> None:
    if running.get() is not None and coroutine.cr_code.co_filename.startswith(_PACKAGE):
        place = f"{frame.f_code.co_filename}:{frame.f_lineno}"
        warn_once(f"{coroutine.__qualname__} {place}", _TEXT, coroutine.__qualname__, place)
