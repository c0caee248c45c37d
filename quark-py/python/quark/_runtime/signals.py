"""Lets SIGTERM and SIGINT end a wait, although the program has its own handlers.

A web server only notes a signal, and acts on it when its application has started.
"""

import contextlib
import signal
import threading
import traceback
from types import FrameType
from typing import Any, Callable, Dict, Iterator, Optional

from .. import _quark
from .errors import NotRunningError


def is_own_exit(error: BaseException) -> bool:
    """Returns whether the running code has called ``sys.exit()``. A signal handler or a forked child means the whole process."""
    if not isinstance(error, SystemExit) or _quark.is_forked():
        return False
    # A handler gets the frame that it has interrupted, and may have been replaced since.
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for outer, inner in zip(frames, frames[1:]):
        for value in inner.f_locals.values():
            if value is outer or type(value) is tuple and any(item is outer for item in value):
                return False
    return True


@contextlib.contextmanager
def interrupting(interrupt: Callable[[NotRunningError], object]) -> Iterator[None]:
    """Calls `interrupt` with an error after the program's handler of a signal. Only the main thread gets signals."""
    before: Dict[int, Any] = {}
    is_waiting = True

    def handle(number: int, frame: Optional[FrameType]) -> None:
        if callable(before[number]):
            before[number](number, frame)
        elif not is_waiting:  # Another wait has restored this handler.
            signal.signal(number, before[number])
            signal.raise_signal(number)
        if is_waiting:
            interrupt(NotRunningError(f"the process got {signal.Signals(number).name} before its silo served"))

    if threading.current_thread() is threading.main_thread():
        for number in (signal.SIGTERM, signal.SIGINT):
            if signal.getsignal(number) not in (None, signal.SIG_IGN):
                before[number] = signal.getsignal(number)
                signal.signal(number, handle)
    try:
        yield
    finally:
        is_waiting = False
        for restored, handler in before.items():
            if signal.getsignal(restored) is handle:
                signal.signal(restored, handler)
