"""Replaces the function of ``warnings`` that Python calls for each coroutine which it drops unstarted.

So a call that is never awaited is logged whatever the filters of warnings are, and calls stay plain coroutines.
"""

import functools
import sys
import warnings
from types import FrameType
from typing import Any, Callable

from . import fallback

_HOOK = "_warn_unawaited_coroutine"


def watch(report: Callable[[Any, FrameType], None]) -> None:
    """Passes on each such coroutine with the frame that drops it. Only the first call counts."""
    usual = getattr(warnings, _HOOK, None)
    if usual is None:
        return fallback.warn("the module warnings", "a call that is never awaited gets only Python's own warning")
    if hasattr(usual, "_is_of_quark"):
        return

    @functools.wraps(usual)
    def dropped(coroutine: Any) -> None:
        if (frame := sys._getframe().f_back) is not None:
            report(coroutine, frame)
        usual(coroutine)

    vars(dropped)["_is_of_quark"] = True
    setattr(warnings, _HOOK, dropped)
