"""The request that the running code handles: its context, and its answer."""

import contextvars
import functools
import inspect
import os
import traceback
import weakref
from typing import Any, Callable, NoReturn, Optional, Union

from .. import _quark
from .._quark import Request, Scope
from . import clock, contexts, logging
from .around import Surroundings
from .errors import HandlerFailedError
from .owner import direct_call, running_step

#: The request handled by the running code, or the scope of an actor's step that is not a method. Calls inherit its
#: correlation id and trace and, until it is answered, its deadline and the chain of waiting actors.
current: "contextvars.ContextVar[Union[Request, Scope, None]]" = contextvars.ContextVar("quark_request", default=None)


def current_request() -> Optional[Request]:
    """Returns the request handled by the running code, or None. Also works in tasks and contexts created by the
    handler.

    Calls inherit its correlation id, trace and deadline. The deadline no longer applies once the request is answered.
    """
    found: Any = current.get()
    request: Optional[Request] = getattr(found, "request", found)  # A scope has one, also as a stand-in of the pool.
    return request


def operation_id() -> str:
    """Returns an id that is unique in the cluster, and the same in each run of one message, job, step, call with a key or due
    reminder. Other calls, hooks, timers and direct calls of a task get a new one, because they are never repeated.

    Make keys for nested calls and for other services from it: ``f"{quark.operation_id()}:charge"``.
    """
    found, level = current.get(), running_step.get()
    if level is not None:
        return str(level.step.id)
    if found is not None:
        return found._operation_id
    if (call := direct_call.get()) is None:
        raise RuntimeError("operation_id() is available only in the methods of actors and in handlers, and while a task runs")
    return str(call.operation_id)


@functools.singledispatch
def note_stored_key(sender: Any) -> None:
    """Tells the silo that the running code stores an idempotency key. The pool registers its stand-ins here."""
    _quark.note_stored_key(sender)


def is_in_handler_of(handler_context: "HandlerContext") -> bool:
    """Returns whether the running code is part of an unfinished handler or actor step under ``handler_context``."""
    found = current.get()
    if found is None or _running_context.get() is not handler_context:
        return False
    return not (found.is_over if isinstance(found, Scope) else found.is_answered)


def answer(request: Request, reply: Any, bridge: Optional[_quark.Bridge] = None) -> None:
    """Replies with the result of a handler; None is an empty reply. `bridge` belongs to the running loop, if any."""
    try:
        if type(reply) is not bytes and inspect.iscoroutine(reply):
            reply.close()
            raise TypeError("the handler returned a coroutine and is no coroutine function: make it an `async def`")
        request._reply(b"" if reply is None else reply, bridge)
        logging.handler_succeeded()
    except Exception as error:
        fail(request, error)


def fail(request: Request, error: BaseException, log: bool = True) -> None:
    if isinstance(error, HandlerFailedError) and error.handler_code and "_quark_is_own_code" in vars(error):
        return request._fail(describe(error), error.handler_code, vars(error).get("_quark_data"))  # An answer, not a fault.
    try:
        request._fail(describe(error))
    except Exception:
        pass  # Already answered, because its reply was too large.
    if log:
        logging.log_failure("quark.handler", request.actor_type, error, "%r failed", request)


def describe(error: BaseException) -> str:
    message = getattr(error, "message", None) if isinstance(error, HandlerFailedError) else None
    if isinstance(message, str):
        return encodable(message)  # From a call made by the handler: pass the original error on.
    try:
        text = encodable(str(error))
    except Exception as problem:
        text = f"its __str__ raised {type(problem).__name__}"
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def encodable(text: str) -> str:
    """Escapes surrogates, which cannot be sent as UTF-8. File names may contain them."""
    return text.encode("utf-8", "backslashreplace").decode("utf-8")


class HandlerContext:
    """The context in which handlers run: a copy of the context in which their silo or transport was started."""

    def __init__(self, silo: Any = None) -> None:
        #: The name in ``memory://NAME``, which selects the simulated clock; None for other memberships.
        self.network: Optional[str] = None
        self.around: Optional[Surroundings] = None
        #: The name of the silo's cluster.
        self.cluster: Optional[str] = None
        #: The same, unless that is only the default.
        self.named_cluster: Optional[str] = None
        #: Returns the silo, which owns this context; None for a client or a transport.
        self.silo: Callable[[], Any] = (lambda: None) if silo is None else weakref.ref(silo)
        #: The types that a ``quark.ref`` has found running.
        self.found_actors: set[str] = set()
        #: Gets the class or the name of any other, before its use. With ``eager``, that starts it.
        self.provide_actor: Callable[[Any], None] = lambda actor: None
        #: The URL of the silo's store, and the name of its cluster.
        self.store: Optional[tuple[str, str]] = None
        #: Takes a runner and the job of a `def` task, and runs that in another process, or on the thread of an eager start.
        self.pool: Optional[Callable[[Any, Any], Any]] = None
        #: Takes a job, the exception with which its code has failed, and whether that is the code of a step.
        self.note_failure: Callable[[Any, BaseException, bool], None] = lambda job, error, is_of_step: None
        self.capture()

    def serve_eagerly(self, provide_actor: Callable[[Any], None]) -> None:
        """Makes it that of a worker of ``eager``, before that starts."""
        self.provide_actor = provide_actor

    def serve_inline(self, pool: Optional[Callable[[Any, Any], Any]], note_failure: Callable[[Any, BaseException, bool], None]) -> None:
        """Makes it that of a worker of ``eager="inline"``, before that starts."""
        self.pool, self.note_failure = pool, note_failure

    def capture(self) -> None:
        """Captures the current context."""
        self.context = contexts.separate()
        self.context.run(_running_context.set, self)
        self.context.run(running_step.set, None)
        self.context.run(clock.cluster.set, self.network)


#: The context of the silo or transport to which the running code belongs.
_running_context: "contextvars.ContextVar[Optional[HandlerContext]]" = contextvars.ContextVar("quark_context", default=None)


def running_handler_context() -> Optional[HandlerContext]:
    """Returns the context of the silo or transport to which the running code belongs."""
    return _running_context.get()


def running_silo() -> Any:
    """Returns what ``Request.silo`` stands for."""
    context = _running_context.get()
    if context is None or (silo := context.silo()) is None:
        raise RuntimeError("request.silo is available only in the handler of a silo; read it before the request goes to another thread")
    return silo


def running_cluster() -> Optional[str]:
    """Returns the name of the cluster whose handler or actor the running code is."""
    context = _running_context.get()
    return None if context is None else context.cluster


def running_store() -> Optional[tuple[str, str]]:
    """Likewise, the URL of its store with that name."""
    context = _running_context.get()
    return None if context is None else context.store


#: Whether this process is a fork of one that runs tasks. In those of a pool, the native module does not know.
is_forked: Callable[[], bool] = _quark.is_forked


def call_on_thread(work: Callable[[], Any], name: str = "the function") -> Any:
    """Calls the program's code on one of Quark's threads. If it forks, the child process exits here."""
    try:
        result = work()
    except BaseException as error:
        if is_forked():
            exit_child(error)
        if isinstance(error, StopIteration):  # An asyncio future cannot carry it to the waiting task.
            raise RuntimeError(f"{name} raised StopIteration") from error
        raise
    if is_forked():
        exit_child(None)
    return result


def exit_child(error: Optional[BaseException]) -> "NoReturn":
    """Exits a forked child when the handler that forked returns. The handler's thread is the only one in the child,
    and the request belongs to the parent.
    """
    if isinstance(error, SystemExit):
        os._exit(error.code if isinstance(error.code, int) else 0 if error.code is None else 1)
    if error is not None:
        traceback.print_exception(type(error), error, error.__traceback__)
    os._exit(0 if error is None else 1)
