"""Wrappers that run the program's handlers in the right context and answer their requests."""

import functools
import inspect
import sys
from typing import TYPE_CHECKING, Any, Callable, List, Mapping, Optional, Tuple

from .. import _quark
from .._fence import interpreter
from .._quark import Request
from .._runtime.contexts import separate
from .._runtime.parts import sending_parts
from .._runtime.requests import HandlerContext, answer, current, exit_child, fail

if TYPE_CHECKING:
    from concurrent.futures import Executor

#: Actor type, function that starts the handler, and whether it also takes the bridge of its event loop.
NativeHandler = Tuple[Optional[str], Callable[..., None], bool]


def wrap(
    handler: Callable[[Request], Any], handler_context: HandlerContext, name: str = "handler"
) -> "Tuple[Callable[..., None], bool]":
    """Returns the function with which the native module starts a handler, and whether the handler is async."""
    if not callable(handler):
        raise TypeError(f"{name}={handler!r}: must be callable, not {type(handler).__name__}")
    handler = sending_parts(handler)
    call = getattr(handler, "__call__", None)
    if inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(call):
        from .async_handlers import wrap as wrap_async  # Imports asyncio, so only if needed.

        return wrap_async(handler, handler_context), True
    return _wrap_sync(handler, handler_context), False


def on_pool(pool: "Executor", handler: Callable[[Request], Any]) -> Callable[[Request], Any]:
    """Has a ``def`` handler run on any free thread of a pool. So a request that waits holds up no other one of its id."""
    pooled = functools.partial(handler)
    vars(pooled)["_quark_pool"] = pool
    return pooled


def begin_thread() -> None:
    """Installs trace and profile functions as ``threading`` does in its threads, for debuggers, profilers and
    coverage tools.
    """
    trace, profile = interpreter.thread_hooks()
    if trace is not None:
        sys.settrace(trace)
    if profile is not None:
        sys.setprofile(profile)


def _wrap_sync(handler: Callable[[Request], Any], handler_context: HandlerContext) -> Callable[[Request], None]:
    def run(request: Request) -> None:
        current.set(request)
        try:
            reply = handler(request)
        except BaseException as error:  # SystemExit ends the request, not the program.
            if _quark.is_forked():
                exit_child(error)
            fail(request, error)
        else:
            if _quark.is_forked():
                exit_child(None)
            answer(request, reply)

    def start(request: Request) -> None:
        separate(handler_context.context).run(run, request)

    pool = getattr(handler, "__dict__", {}).get("_quark_pool")
    return start if pool is None else functools.partial(pool.submit, start)


def native_handlers(
    handler: Optional[Callable[[Request], Any]],
    handlers: Optional[Mapping[str, Callable[[Request], Any]]],
    handler_context: HandlerContext,
) -> List[NativeHandler]:
    """Returns all handlers of a silo in the form that the native module expects."""
    given: List[NativeHandler] = []
    if handlers is not None and not isinstance(handlers, Mapping):
        raise TypeError(f"handlers={handlers!r}: must be a mapping of actor types to functions, as in {{'Counter': count}}")
    for actor_type, function in (handlers or {}).items():
        if not isinstance(actor_type, str):
            raise TypeError(f"handlers: the actor type {actor_type!r} must be str, not {type(actor_type).__name__}")
        given.append((actor_type, *wrap(function, handler_context, f"handlers[{actor_type!r}]")))
    if handler is not None:
        given.append((None, *wrap(handler, handler_context)))
    return given
