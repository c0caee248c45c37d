"""Reads the stacks of other threads."""

import gc
import os
import sys
from _thread import allocate_lock
from types import FrameType
from typing import Optional

_reading = allocate_lock()
# A child would otherwise keep the lock, and a collector that pauses.
os.register_at_fork(before=_reading.acquire, after_in_parent=_reading.release, after_in_child=_reading.release)


def of_all_threads() -> dict[int, list[FrameType]]:
    """Returns the frames of each thread by its identifier, the innermost last.

    Python 3.11 may collect garbage while it creates the object of a frame. If that lets the frame's thread go on, the
    object refers to freed memory. So the collector pauses meanwhile.
    """
    with _reading:
        was_enabled = gc.isenabled()
        gc.disable()
        try:
            return {thread: _up_to(frame) for thread, frame in sys._current_frames().items()}
        finally:
            if was_enabled:
                gc.enable()


def _up_to(frame: Optional[FrameType]) -> list[FrameType]:
    stack = []
    while frame is not None:
        stack.append(frame)
        frame = frame.f_back
    return stack[::-1]
