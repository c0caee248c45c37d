"""Tasks for ``async def`` handlers."""

import asyncio
import contextvars
import inspect
import sys
import traceback
from typing import Any, Callable, Coroutine, List, Optional, Set, Tuple

from .. import _quark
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


def is_cancelled_from_outside(task: "Optional[asyncio.Task[Any]]") -> bool:
    """Tells the running task whether somebody has cancelled it, as the end of its loop does. Its code may also just raise the error."""
    if sys.version_info >= (3, 11):
        return task is not None and task.cancelling() > 0
    else:
        return any(frame.f_code.co_name == "_cancel_all_tasks" for frame, _ in traceback.walk_stack(None))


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


if sys.version_info >= (3, 12):

    def start_eagerly(
        loop: asyncio.AbstractEventLoop, coroutine: "Coroutine[Any, Any, None]", context: contextvars.Context
    ) -> "asyncio.Task[None]":
        """Creates a task whose first step runs immediately. If it never waits, it needs no iteration of the loop."""
        return asyncio.Task(coroutine, loop=loop, context=context, eager_start=True)

else:

    def start_eagerly(
        loop: asyncio.AbstractEventLoop, coroutine: "Coroutine[Any, Any, None]", context: contextvars.Context
    ) -> "asyncio.Task[None]":
        """Creates a task whose first step runs immediately. If it never waits, it needs no iteration of the loop.

        A task schedules its first step with ``call_soon``. That method is replaced while the task is created, to
        run the step here instead. This raises the throughput of actors by 65 %.
        """
        steps: "List[Tuple[Any, Optional[contextvars.Context]]]" = []

        def keep(step: Any, *arguments: Any, context: "Optional[contextvars.Context]" = None) -> Any:
            task = getattr(step, "__self__", None)
            if isinstance(task, asyncio.Task) and task.get_coro() is coroutine:
                return steps.append((step, context))
            # Any other callback comes from a finalizer that the garbage collector ran meanwhile.
            return type(loop).call_soon(loop, step, *arguments, context=context)

        attributes = vars(loop)
        try:
            attributes["call_soon"] = keep
            try:
                if sys.version_info >= (3, 11):
                    task = asyncio.Task(coroutine, loop=loop, context=context)
                else:
                    task = context.run(asyncio.Task, coroutine, loop=loop)
            finally:
                attributes.pop("call_soon", None)
            step, step_context = steps[0]
            (context if step_context is None else step_context).run(step)
        except BaseException:
            # Ctrl-C during the creation: asyncio knows the task and would wait for it at the end, so schedule its
            # first step.
            if steps and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
                step, step_context = steps[0]
                loop.call_soon(step, context=step_context)
            raise
        return task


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
