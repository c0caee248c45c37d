"""Lets the thread of a ``def`` job wait for an ``async`` step, and pass a stop on to it."""

import asyncio
import concurrent.futures
from collections.abc import Awaitable
from typing import Any, Callable, Optional

#: In seconds. The silo tells only event loops of a stop, so a thread has to ask.
_POLL = 0.1


class LoopCall:
    """A coroutine function that runs on the event loop of another thread."""

    def __init__(self, function: Callable[[], Awaitable[Any]], loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._task: Optional[asyncio.Task[Any]] = None
        self._outcome = asyncio.run_coroutine_threadsafe(self._run(function), loop)

    async def _run(self, function: Callable[[], Awaitable[Any]]) -> Any:
        self._task = asyncio.current_task()
        try:
            return await function()
        finally:
            self._task = None

    def result(self, should_stop: Callable[[], bool]) -> Any:
        """Waits for its end, also after cancelling it because of `should_stop`."""
        is_stopped = is_told = False
        while not self._outcome.done():
            try:
                if is_stopped and not is_told and (task := self._task) is not None:
                    is_told = True
                    self._loop.call_soon_threadsafe(task.cancel)
                if not self._ends_soon():
                    is_stopped = is_stopped or should_stop()
            except asyncio.CancelledError:  # The pool raises it in the main thread of its process.
                is_stopped = True
        if is_stopped and self._outcome.cancelled():
            raise asyncio.CancelledError("the step was told to stop")
        try:
            return self._outcome.result()
        finally:
            del self._outcome  # An exception's traceback leads to it, and the cycle would keep the step's variables.

    def _ends_soon(self) -> bool:
        try:
            self._outcome.exception(_POLL)
        except (concurrent.futures.TimeoutError, concurrent.futures.CancelledError):
            return self._outcome.done()
        return True
