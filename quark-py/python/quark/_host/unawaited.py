"""Logs the calls that an actor's code makes and never awaits, as happens easily in a `def` method.

Python calls a function of ``warnings`` for each coroutine that it drops unstarted. Joining in there costs the other calls nothing,
and they stay plain coroutines.
"""

import functools
import os
import sys
import warnings
from typing import Any

from .._runtime.logging import warn_once
from .._runtime.owner import running

_PACKAGE = os.path.dirname(os.path.dirname(__file__)) + os.sep
_HOOK = "_warn_unawaited_coroutine"
_TEXT = "%s at %s was never awaited, so it has done nothing; await it, or in a `def` method call through self.silo.blocking"


def watch() -> None:
    """Begins to log such calls, unless that has been done."""
    usual = getattr(warnings, _HOOK, None)
    if usual is None or hasattr(usual, "_is_of_quark"):
        return

    @functools.wraps(usual)
    def dropped(coroutine: Any) -> None:
        if running.get() is not None and coroutine.cr_code.co_filename.startswith(_PACKAGE):
            frame = sys._getframe(1)
            place = f"{frame.f_code.co_filename}:{frame.f_lineno}"
            warn_once(f"{coroutine.__qualname__} {place}", _TEXT, coroutine.__qualname__, place)
        usual(coroutine)

    setattr(dropped, "_is_of_quark", True)
    setattr(warnings, _HOOK, dropped)
