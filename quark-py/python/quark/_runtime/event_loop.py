"""Connects each event loop to the core with one bridge."""

import asyncio
import os
import weakref
from typing import Any, Callable, List, Optional, Tuple

from .. import _quark
from .._fence import selector
from .process import bridges, close_dead_bridges, lock
from .requests import fail

#: The loop and bridge used last. Most programs have only one.
_latest: "Tuple[Callable[[], Optional[asyncio.AbstractEventLoop]], Callable[[], Optional[_quark.Bridge]]]" = (
    lambda: None,
    lambda: None,
)


def _forget_latest() -> None:
    global _latest
    _latest = (lambda: None, lambda: None)


os.register_at_fork(after_in_child=_forget_latest)


def bridge() -> _quark.Bridge:
    """Returns the bridge of the running loop, and creates it if necessary."""
    global _latest
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        # After a fork, a coroutine continues in the child, where its loop does not run.
        _quark.check_fork()
        raise
    latest_loop, latest_bridge = _latest
    if latest_loop() is loop:
        found = latest_bridge()
        if found is not None:
            return found
    found = bridges.get(loop)
    if found is None:
        close_dead_bridges()
        with lock:
            found = bridges[loop] = _quark.Bridge(loop, _process_events)
        loop.add_reader(found.fileno(), found.process_pending)
        selector.install(loop, found)
    _latest = (weakref.ref(loop), weakref.ref(found))
    return found


async def wait_for(operation: "Tuple[asyncio.Future[Any], _quark.CancelHandle]") -> Any:
    """Waits for an operation, and cancels it if the task is cancelled."""
    future, handle = operation
    try:
        return await future
    except asyncio.CancelledError:
        handle.cancel()
        raise


def _process_events(
    items: "List[Tuple[Optional[asyncio.Future[Any]], Any, Any]]", bridge: _quark.Bridge, at_once: bool
) -> None:
    """Processes events on the bridge's loop: starts handlers, eagerly if ``at_once`` is set, and completes futures
    unless they were cancelled.
    """
    first_error: Optional[BaseException] = None
    for future, outcome, error in items:
        try:
            if future is None:
                outcome(error, bridge, at_once)  # `outcome` starts the handler, `error` is its request.
            elif future.done():
                pass
            elif error is None:
                future.set_result(outcome)
            else:
                future.set_exception(error)
        except BaseException as problem:  # Process the remaining events first.
            first_error = first_error or problem
            if future is None:
                # Answer now: as long as the exception exists, it keeps the request alive and the caller waiting.
                fail(error, problem, log=False)
            # After KeyboardInterrupt or SystemExit the loop ends, so no more tasks may begin eagerly.
            at_once = at_once and isinstance(problem, Exception)
    if first_error is not None:
        raise first_error
