"""Tasks for ``async def`` handlers."""

import asyncio
import contextvars
import sys
from typing import Any, Callable, Coroutine, Optional, Set

from .. import _quark
from .._fence.old_asyncio import start_eagerly
from .._quark import Request
from .._runtime import requests
from .._runtime.contexts import separate
from .._runtime.requests import answer, current, fail


def wrap(handler: Callable[[Request], Any], handler_context: requests.HandlerContext) -> Callable[[Request, _quark.Bridge, bool], None]:
    """Returns the function with which the native module starts a coroutine function."""
    tasks: "Set[Optional[asyncio.Task[None]]]" = set()  # Waiting tasks, to which the loop has only weak references.

    async def handle(
        request: Request, bridge: _quark.Bridge, loop: asyncio.AbstractEventLoop, began_at_once: bool
    ) -> None:
        own = None if began_at_once else asyncio.current_task(loop)
        if own is not None:
            tasks.add(own)
        current.set(request)
        try:
            reply = await handler(request)
        except Exception as error:
            fail(request, error)
        except (asyncio.CancelledError, KeyboardInterrupt, SystemExit) as error:
            fail(request, error, log=False)  # A cancellation is not a failure; the loop re-raises the others.
            _mark_exception_retrieved(asyncio.current_task(loop))
            raise
        except BaseException as error:
            fail(request, error)
            _mark_exception_retrieved(asyncio.current_task(loop))
            raise
        else:
            answer(request, reply, bridge)
        finally:
            if tasks:
                tasks.discard(own or asyncio.current_task(loop))

    def start(request: Request, bridge: _quark.Bridge, at_once: bool) -> None:
        loop = bridge.loop()
        plain = has_standard_tasks(loop)
        at_once = at_once and plain
        coroutine, context = handle(request, bridge, loop, at_once), separate(handler_context.context)
        if at_once:
            task = start_eagerly(loop, coroutine, context)
            if not task.done():
                tasks.add(task)
        else:
            schedule(loop, coroutine, context, plain)

    return start


def _mark_exception_retrieved(task: "Optional[asyncio.Task[None]]") -> None:
    """Prevents asyncio's warning about the task's exception: the caller already has it, and it was logged or ends the loop."""
    if task is not None:
        task.add_done_callback(lambda task: task.cancelled() or task.exception())


#: The modules whose event loops use asyncio's own tasks.
_STANDARD_LOOPS = ("asyncio.unix_events", "uvloop")


def has_standard_tasks(loop: asyncio.AbstractEventLoop) -> bool:
    """Returns whether tasks and their steps are created in the standard way, without customization by the program
    or loop.
    """
    if type(loop).__module__ not in _STANDARD_LOOPS or loop.get_task_factory() is not None:
        return False
    attributes = vars(loop)
    return "create_task" not in attributes and "call_soon" not in attributes


def schedule(
    loop: asyncio.AbstractEventLoop,
    coroutine: "Coroutine[Any, Any, None]",
    context: contextvars.Context,
    plain: bool,
) -> None:
    """Creates a task that begins in a later iteration of the loop."""
    if sys.version_info >= (3, 11):
        if plain:
            asyncio.Task(coroutine, loop=loop, context=context)  # As the loop itself does.
            return
        try:
            loop.create_task(coroutine, context=context)  # Avoids a copy of the context.
            return
        except TypeError:
            pass  # Loops and task factories without support for contexts.
    context.run(loop.create_task, coroutine)
