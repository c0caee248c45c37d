"""What a step does in each attempt: runs a function, takes a turn, calls an actor, or starts a job. And how its result
is stored.
"""

import collections.abc as abc
import contextlib
import contextvars
import functools
import inspect
import re
import sys
import threading
import time
import types
import typing
import weakref
from collections.abc import Awaitable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Callable, Optional

import msgspec

from .. import _quark
from .._actors.encoding import EMPTY, checked, is_hashable, own_method, result_converter
from .._actors.functions import functions_of
from .._actors.interleaving import Discarded, Purpose, Turn
from .._actors.messages import Letter, letter_for
from .._actors.proxies import Startable, Target, target_of
from .._runtime import blocked_loop, requests
from .._runtime.annotations import written_annotations
from .._runtime.around import Run, Surroundings
from .._runtime.errors import CallCancelledError, InvalidArgumentError, ReentrantError
from .._runtime.owner import running, running_step
from .._runtime.process import is_async
from .._runtime.signals import is_own_exit
from .._runtime.unwinding import CodeOnThread
from .._values import secrets, shapes
from .._values.annotations import resolved, substituted
from .._values.codecs import CODECS
from .._values.converter import Converter, Role
from .._values.messages import UnfitResult, name_of, problem, shortened
from .given_connections import INHERITED, GivenConnections
from .step_levels import Level
from .step_options import Undo

if TYPE_CHECKING:
    import asyncio

    from .open_changes import Watch

_YIELDS = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
#: The functions of asyncio that begin tasks, and so need the event loop as soon as they are called.
_NEED_LOOP = frozenset({"gather", "create_task", "ensure_future", "shield"})
_NOTHING_AROUND = contextlib.nullcontext()


class Unstorable(TypeError):
    """A result cannot be stored, so no further attempt would help."""


class Misfit(TypeError):
    """A result that is stored already does not fit its type, so the job must be held."""


class NewMisfit(Misfit):
    """The same for a result that this run has stored. The job fails, and sends no compensations."""


class Withdrawn(Exception):
    """While the attempt waited for a thread, its job has left or was cancelled."""


class Results:
    """Converts the results of one annotation for the journals of an actor class."""

    def __init__(self, kind: Any, annotation: Any) -> None:
        self.annotation: Any = annotation
        codec = CODECS["json" if kind.encoding == "raw" else kind.encoding]
        try:
            self._converter = Converter(annotation, codec, Role.STEP, kind, f"{kind.type_name}: the result of a step")
            self._converter.check_types()
        except Exception as error:
            raise TypeError(f"the result {name_of(annotation)} of a step cannot be stored: {problem(error)}") from error

    def write(self, result: Any) -> bytes:
        """Raises ``UnfitResult``."""
        return self._converter.result(result)

    def secret_places(self, name: str) -> list[str]:
        return self._converter.secret_places(secrets.step(name)) if self._converter.has_secrets else []

    def read(self, name: str, data: bytes) -> Any:
        try:
            if not data or self.annotation is type(None) and "unfit" in (shapes.split(data)[0] or ()):
                return None
            return self._converter.read(data)
        except Exception as error:
            text = f"the stored result of the step {name!r} is no {name_of(self.annotation)}: {problem(error)}"
            raise Misfit(f"{text}; let the type take it") from error


_cached_results = functools.lru_cache(maxsize=4096)(Results)


def results_of(kind: Any, annotation: Any) -> Results:
    return _cached_results(kind, annotation) if is_hashable(annotation) else Results(kind, annotation)


_returned: "weakref.WeakKeyDictionary[Any, Any]" = weakref.WeakKeyDictionary()


def returned_by(function: Any) -> Any:
    """Returns the type of a function's result, once that is awaited. Its other annotations need not be resolvable."""
    plain = function.__func__ if type(function) is types.MethodType else function
    if type(plain) is not types.FunctionType:
        return _annotated_result(function)
    annotation = _returned.get(plain, EMPTY)
    if annotation is EMPTY:
        annotation = _returned[plain] = _annotated_result(plain)
    return annotation


def _annotated_result(function: Any) -> Any:
    if isinstance(function, type):
        return function
    function = inspect.unwrap(function if inspect.isroutine(function) else type(function).__call__)
    try:
        annotation = written_annotations(function).get("return", Any)
        if not isinstance(annotation, type) or typing.get_args(annotation):
            annotation = substituted(resolved(annotation, getattr(function, "__module__", None)), {})
    except Exception as error:
        text = f"the result of {function.__qualname__} has an annotation that cannot be resolved: {error}"
        raise TypeError(f"{text}; name its type with .returns(…)") from error
    is_awaited = typing.get_origin(annotation) in (abc.Awaitable, abc.Coroutine) and typing.get_args(annotation)
    return typing.get_args(annotation)[-1] if is_awaited else annotation


class Work:
    """A function with its arguments."""

    kind = "function"
    undo: Optional[Undo] = None
    #: The job that the step starts. For a call: the method, if that may be a job.
    child: Optional[Letter] = None
    #: The timeout of such a call.
    seconds: Optional[float] = None
    #: Why the result of its last attempt is not stored as it was.
    unfit: Optional[str] = None
    #: What has followed the transactions of its last attempt.
    _last_watch: "Optional[Watch]" = None
    _last_connections: Optional[GivenConnections] = None

    def __init__(
        self, level: Level, function: Callable[..., Any], values: Sequence[Any], names: Mapping[str, Any]
    ) -> None:
        self._level, self._function, self._values, self._names = level, function, values, names

    def annotation(self) -> Any:
        return returned_by(self._function)

    def returned(self, stored: Any) -> Any:
        """Returns what the job gets for the stored result."""
        return stored

    def arguments(self) -> bytes:
        """Returns the arguments that can be stored, to compare them."""
        return b"".join(self._encoded_arguments().values())

    def _encoded_arguments(self) -> dict[object, bytes]:
        found: dict[object, bytes] = {}
        for name, value in [*enumerate(self._values, 1), *sorted(self._names.items())]:
            with contextlib.suppress(Exception):
                found[name] = msgspec.json.encode([name, value], order="deterministic", enc_hook=_fields_of_model)
        return found

    def _arguments_in_test(self) -> dict[object, bytes]:
        return self._encoded_arguments() if self.kind == "function" and self._level.steps.compares_arguments else {}

    def _check_unchanged(self, step: _quark.OpenStep, before: dict[object, bytes]) -> None:
        for name, encoded in self._encoded_arguments().items() if before else ():
            if before.get(name, encoded) != encoded:
                raise Unstorable(
                    f"the step {step.name!r} has changed its argument {name!r}, which a replay would not do; return "
                    "the new value, or let the function change a copy; pass a test's double in a closure"
                )

    def _call(self, step: _quark.OpenStep) -> Any:
        step.begins()
        return self._function(*self._values, **self._names)

    async def run(self, step: _quark.OpenStep, results: Results) -> bytes:
        """Makes an attempt, and returns the encoded result."""
        watch, connections, arguments = self._watch(), self._connections(), self._arguments_in_test()
        if _is_async(self._function) or _begins_tasks(self._function):
            async with connections:
                with self._around(step):
                    result = await self._call_on_loop(step)
            self._note_interruption(step)
        else:
            result = await _on_thread(self._level, functools.partial(self._call_surrounded, step, connections))
            if inspect.isawaitable(result):
                async with connections:
                    result = await self._without_exit(result)
                self._note_interruption(step)
        _check_committed(step, watch, connections)
        self._check_unchanged(step, arguments)
        return self.encoded(step, result, results)

    def _note_interruption(self, step: _quark.OpenStep) -> None:
        """A coroutine that returns in a cancelled job has caught its ``CancelledError``, so it counts as told."""
        if self.kind == "function" and self.undo is None and self._level.job.is_cancelled:
            _ = step.should_stop()

    async def _without_exit(self, work: Awaitable[Any]) -> Any:
        try:
            return await work
        except SystemExit as ended:
            self._refuse_exit(ended)
            raise

    def _refuse_exit(self, ended: SystemExit) -> None:
        """In a task, ``sys.exit()`` fails the step instead of ending the event loop."""
        if hasattr(self._level.actor, "_quark_task") and is_own_exit(ended):
            raise RuntimeError(f"the function has raised {ended!r}") from ended

    async def _call_on_loop(self, step: _quark.OpenStep) -> Any:
        try:
            result = self._call(step)
            return await result if inspect.isawaitable(result) else result
        except SystemExit as ended:
            self._refuse_exit(ended)
            raise

    def _call_on_thread(self, step: _quark.OpenStep) -> Any:
        try:
            return self._call(step)
        except RuntimeError as error:
            if not re.search("no (running|current) event loop", str(error)):
                raise
            raise RuntimeError(
                f"{shortened(self._function)} runs on a thread, which has no event loop; make it `async def`"
            ) from error

    def _call_surrounded(self, step: _quark.OpenStep, connections: GivenConnections) -> Any:
        if not step.may_begin():
            raise Withdrawn
        with connections, self._around(step):
            return self._call_on_thread(step)

    def run_blocking(self, step: _quark.OpenStep, results: Results, timeout: Optional[float]) -> bytes:
        level, arguments = running_step.get(), self._arguments_in_test()
        watch, connections = self._watch(), self._connections()
        with CodeOnThread(level.job), connections, self._around(step):
            called = self._call_on_loop(step) if _begins_tasks(self._function) else self._call_on_thread(step)
            result = self._awaited(level, step, called, timeout)
        _check_committed(step, watch, connections)
        self._check_unchanged(step, arguments)
        return self.encoded(step, result, results)

    def _connections(self) -> GivenConnections:
        arguments = (*self._values, *self._names.values()) if self.kind == "function" else ()
        level, waiter = self._level, running_step.get().waiter
        is_in_branch = waiter is not None and id(waiter) != level.task
        self._last_connections = GivenConnections(
            self._function, arguments, level.depth, is_in_branch, self._last_connections
        )
        return self._last_connections

    def _watch(self) -> "Optional[Watch]":
        """A turn commits with its step. ``AdaptedConnection`` shows SQLAlchemy 1.4.24, the oldest that will do."""
        if self.kind != "function" or not hasattr(sys.modules.get("sqlalchemy.engine"), "AdaptedConnection"):
            return None
        from .open_changes import Watch

        if self._last_watch is not None and self._last_watch.has_left_changes():
            raise RuntimeError(INHERITED)
        self._last_watch = Watch((*self._values, *self._names.values()))
        return self._last_watch

    def _around(self, step: _quark.OpenStep) -> contextlib.AbstractContextManager[None]:
        """Returns the silo's ``around`` for an attempt. A call has it in the actor that is called."""
        actor = self._level.actor
        around: Optional[Surroundings] = actor._quark_runner.around
        if around is None or isinstance(self, CallWork):
            return _NOTHING_AROUND
        return around.of(Run("step", actor.type_name, actor.id, step.name, self._level.job.request))

    def encoded(self, step: _quark.OpenStep, result: Any, results: Results) -> bytes:
        """Returns the result to store, and gives the step its undo."""
        name = step.name
        try:
            data, self.unfit = results.write(result), None
        except UnfitResult as error:
            if self.kind == "turn":  # Its effects are rolled back.
                raise Unstorable(str(error)) from error
            data, self.unfit = error.stored, f"the step {name!r} has run, but {error}"
        if places := results.secret_places(name):
            self._level.steps.declare_secrets(places)
        if self.undo is not None:
            try:
                self.undo.give(step, result if self.unfit else results.read(name, data))
            except Exception as error:
                text = f"the compensation cannot be stored: {problem(error)}"
                if self.unfit is None:
                    raise Unstorable(text) from error
                self.unfit += f"; also, {text}"
        return data

    def _awaited(self, level: Level, step: _quark.OpenStep, result: Any, timeout: Optional[float]) -> Any:
        """Has the silo's event loop await what a `def` job has got."""
        if not inspect.isawaitable(result):
            return result
        loop = getattr(self._level.actor.silo, "_loop", None)
        if loop is None:
            getattr(result, "close", lambda: None)()
            raise Unstorable(
                f"{shortened(self._function)} returns an awaitable, which needs an event loop: use quark.Silo"
            )
        import asyncio

        from .loop_call import LoopCall

        async def awaited() -> Any:
            level.task, level.thread = id(asyncio.current_task()), None
            return await asyncio.wait_for(self._without_exit(result), timeout)

        with blocked_loop.async_step(loop, self._level.actor.type_name, self._level.actor.id):
            if self.undo is not None:  # Only its outcome tells whether it has taken effect.
                return asyncio.run_coroutine_threadsafe(awaited(), loop).result()
            try:
                return LoopCall(awaited, loop).result(lambda: self._is_job_told(level) or step.has_lost())
            except asyncio.CancelledError:
                step.cancel()
                raise

    def _is_job_told(self, level: Level) -> bool:
        """A thread learns of the end of a drain only by asking. Within the step, that would ask for its timeout too."""
        if level.cleans_up:
            return not level.steps.needs_clean_up
        request = self._level.job.request
        return request is None or contextvars.Context().run(lambda: request.is_abandoned)


def _fields_of_model(value: Any) -> Any:
    """Raises an error for what is no model of pydantic."""
    return {name: getattr(value, name) for name in type(value).model_fields}


def _check_committed(step: _quark.OpenStep, watch: "Optional[Watch]", connections: GivenConnections) -> None:
    if connections.has_left_rows or watch is not None and watch.has_left_changes():
        raise Unstorable(
            f"the step {step.name!r} has left changes in an open transaction, whose rollback would undo them while the "
            "step stays done; commit within the step, or make its function atomic"
        )


class TurnWork(Work):
    """A method of the job's own actor or, without a `method`, an atomic function. Its commit also stores its result."""

    kind = "turn"

    def __init__(
        self,
        level: Level,
        function: Callable[..., Any],
        values: Sequence[Any],
        names: Mapping[str, Any],
        method: Optional[str],
    ) -> None:
        super().__init__(level, function, values, names)
        self._method = method

    async def run(self, step: _quark.OpenStep, results: Results) -> bytes:
        level = running_step.get()
        if self._method is None:
            level.began = None  # The timeout of an atomic function does not count the wait for the others.
        async with (turn := self._new_turn()):
            level.began = level.began or time.monotonic()
            self._begin_turn(turn, step, results)
            return _store_in_turn(step, await super().run(step, results))

    def run_blocking(self, step: _quark.OpenStep, results: Results, timeout: Optional[float]) -> bytes:
        with (turn := self._new_turn()):
            self._begin_turn(turn, step, results)
            return _store_in_turn(step, super().run_blocking(step, results, timeout))

    def _new_turn(self) -> Turn:
        return Turn(self._level.actor, method=self._method, is_atomic=self._method is None)

    def _begin_turn(self, turn: Turn, step: _quark.OpenStep, results: Results) -> None:
        def store(result: Any) -> None:
            _store_in_turn(step, self.encoded(step, result, results))

        turn.set_purpose(Purpose(self._function, step, store))
        _store_in_turn(step, b"")


def _store_in_turn(step: _quark.OpenStep, result: bytes) -> bytes:
    try:
        running.get().store_step(step, result)
    except CallCancelledError as error:
        raise Discarded(error.message) from None
    return result


class CallWork(Work):
    """A method of a proxy, which is called with the step's id as the key.

    A proxy without a class does not know whether its method is a job. If the proxy is of the job's own silo, the core
    finds that out, and makes such a step a child.
    """

    kind = "call"

    def __init__(
        self, level: Level, function: Any, target: Target, values: Sequence[Any], names: Mapping[str, Any]
    ) -> None:
        super().__init__(level, function, values, names)
        self._target, self._payload = target, target.encode(values, names)
        if target.key is not None:
            raise InvalidArgumentError(
                f"idempotency_key={shortened(target.key)}: the call of a step has the step's id as its key"
            )
        if target.method is not None and target.method.has_parts:
            raise InvalidArgumentError(
                f"function={target.method.full_name!r}: answers in parts; read them in a function of your own"
            )
        if target.is_job or target.method is None and target.caller._native is level.actor.silo._native:
            self.child = letter_for(target, values, names)
            self.seconds = None if target.timeout is None else _quark.waiting_time("timeout", target.timeout)

    def annotation(self) -> Any:
        annotation = EMPTY if self._target.method is None else self._target.method.signature.return_annotation
        return bytes if self._target.encoding == "raw" else Any if annotation is EMPTY else annotation

    def arguments(self) -> bytes:
        return repr(self._target[1:4]).encode() + super().arguments()

    def _call(self, step: _quark.OpenStep) -> Any:
        step.begins()
        target = self._target
        options = {"timeout": target.timeout, "encoding": target.encoding, "idempotency_key": step.attempt[1]}
        return target.caller.call(target.actor_type, target.actor_id, target.name, self._payload, **options)

    async def run(self, step: _quark.OpenStep, results: Results) -> bytes:
        call = functools.partial(self._call, step)
        return self.encoded(
            step, await (call() if is_async(self._target.caller) else _on_thread(self._level, call)), results
        )

    def encoded(self, step: _quark.OpenStep, result: Any, results: Results) -> bytes:
        return super().encoded(step, self._decoded(result, results.annotation), results)

    def encoded_from_child(self, step: _quark.OpenStep, result: bytes, results: Results) -> bytes:
        """The same for the result of a child, which no further attempt would change."""
        try:
            value = self._decoded(result, results.annotation)
        except Exception as error:
            raise Misfit(f"the result of the child {step.name!r} does not fit: {problem(error)}") from error
        return super().encoded(step, value, results)

    def _decoded(self, result: Any, annotation: Any) -> Any:
        target = self._target
        if annotation is type(None) or not (result or target.encoding == "raw"):
            return None
        return checked(f"{target.actor_type}.{target.name}", result_converter(annotation, target.encoding))(result)


class ChildWork(CallWork):
    """A task or a job of a proxy, which is started once."""

    kind = "child"


class StartWork(Work):
    """The `start` or `astart` of a task, with the step's id as its key. The id of its job is stored, and no step waits
    for its end.
    """

    def __init__(self, level: Level, start: Any, values: Sequence[Any], names: Mapping[str, Any]) -> None:
        task = self._task = start.__self__
        self._is_awaited = start.__name__ == "astart"
        letter_for(task._quark_target(), values, names)

        def keyed() -> Any:
            return task.using(idempotency_key=task._key or requests.operation_id())

        async def awaited(*values: Any, **names: Any) -> str:
            return str((await keyed().astart(*values, **names)).id)

        def blocking(*values: Any, **names: Any) -> str:
            return str(keyed().start(*values, **names).id)

        super().__init__(level, awaited if self._is_awaited else blocking, values, names)

    def returned(self, stored: Any) -> Any:
        if stored is None:  # It was skipped.
            return None
        return self._task.ajob(stored) if self._is_awaited else self._task.job(stored)


def work_of(level: Level, function: Any, values: tuple[Any, ...], names: dict[str, Any]) -> Work:
    """Finds out what kind of step a function is."""
    if type(function) is types.FunctionType and not function.__code__.co_flags & _YIELDS:
        if "_quark_is_atomic" in vars(function):
            return TurnWork(level, function, values, names, None)
        return Work(level, function, values, names)
    while type(function) is functools.partial:
        function, values, names = function.func, (*function.args, *values), {**function.keywords, **names}
    target = target_of(function, inherits=True)
    if target is not None:
        return (ChildWork if target.is_job else CallWork)(level, function, target.connected(), values, names)
    if isinstance(getattr(function, "__self__", None), Startable) and function.__name__ in ("start", "astart"):
        return StartWork(level, function, values, names)
    if not callable(function):
        if inspect.iscoroutine(function):
            function.close()
        raise level.misuse(f"function={shortened(function)}: must be a function or a method; do not call it")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise level.misuse(
            f"function={shortened(function)}: yields, but a step has one result; "
            "collect the items in a function of your own"
        )
    actor, kind = level.actor, type(level.actor)
    if getattr(function, "__self__", None) is actor:
        name = getattr(function, "__name__", "")
        if getattr(actor, name, None) != function:  # A decorator may have renamed it.
            name = next((name for name in functions_of(kind) if getattr(actor, name) == function), "")
        method = own_method(kind, name)
        if method.is_job:
            raise ReentrantError(
                f"function={method.full_name!r}: is a job of this actor, which runs one at a time; enqueue it in a turn"
            )
        if not method.is_interleaved:
            return TurnWork(level, function, values, names, name)
    if inspect.isfunction(function) and hasattr(function, "_quark_is_atomic"):
        return TurnWork(level, function, values, names, None)
    return Work(level, function, values, names)


def _is_async(function: Any) -> bool:
    if type(function) is types.FunctionType and function.__code__.co_flags & inspect.CO_COROUTINE:
        return True
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def _begins_tasks(function: Any) -> bool:
    """Returns true for a lambda such as ``lambda: asyncio.gather(…)``, which cannot be declared `async`, and would fail
    on a thread.
    """
    if type(function) is not types.FunctionType or function.__name__ != "<lambda>":
        return False
    names = {*function.__code__.co_names, *function.__code__.co_freevars}
    if names.isdisjoint(_NEED_LOOP) or "run_until_complete" in names:
        return False
    import asyncio

    found = inspect.getclosurevars(function)
    of_asyncio = [asyncio, *(getattr(asyncio, name) for name in _NEED_LOOP)]
    return any(value is known for value in [*found.nonlocals.values(), *found.globals.values()] for known in of_asyncio)


def end_of(future: "asyncio.Future[Any]") -> "asyncio.Future[None]":
    """Does what ``asyncio.wait`` does for one future, at a fraction of its cost."""
    ended = future.get_loop().create_future()
    future.add_done_callback(lambda _: None if ended.done() else ended.set_result(None))
    return ended


async def _outwait(thread: "asyncio.Future[Any]", level: Level) -> None:
    """A further cancellation ends this wait, unless it would lose an outcome that is being committed."""
    import asyncio

    while not thread.done():
        try:
            await end_of(thread)
        except asyncio.CancelledError:
            if not level.job.is_committing:
                raise


async def _on_thread(outer: Level, call: Callable[[], Any]) -> Any:
    """Runs a function on a thread of the job's class. It cannot be interrupted, so once it has begun, a cancellation
    only waits for it.
    """
    import asyncio
    from concurrent.futures import Future

    result: Future[Any] = Future()
    context, level = contextvars.copy_context(), running_step.get()
    level.began = None

    def run(result: "Future[Any]") -> None:
        level.began, level.thread = time.monotonic(), threading.get_ident()
        if result.set_running_or_notify_cancel():
            try:
                with CodeOnThread(outer.job):
                    returned = context.run(requests.call_on_thread, call)
                level.thread = None
                outer.job.leave_thread()
                result.set_result(returned)
            except SystemExit as ended:  # In a coroutine, it would end the event loop.
                failure = RuntimeError(f"the function has raised {ended!r}")
                failure.__cause__ = ended
                result.set_exception(failure)
            except BaseException as error:
                result.set_exception(error)
        # An exception's traceback has this frame. The cycle would keep the function's variables until a garbage
        # collection.
        del result

    outer.job.on_thread(functools.partial(run, result))
    waited = asyncio.wrap_future(result)
    waited.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
    try:
        try:
            await end_of(waited)
        except asyncio.CancelledError:
            if result.cancel():
                raise
            await _outwait(waited, outer)
            if waited.exception() is not None:
                raise
            if inspect.isawaitable(waited.result()):
                getattr(waited.result(), "close", lambda: None)()
                raise
        return waited.result()
    finally:
        del result, waited  # It has this frame, too.
