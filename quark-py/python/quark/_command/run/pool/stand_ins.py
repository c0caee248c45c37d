"""In a child: stand-ins for the native objects of its worker.

Each shared class has a class of stand-ins, with the same methods and attributes. Those that are not written here
pass the call on.
"""

import asyncio
import functools
import inspect
import threading
from concurrent.futures import Future
from typing import Any, Callable, NamedTuple, Optional, Protocol

from .... import _quark
from ...._runtime.owner import should_step_stop
from ...._runtime.requests import note_stored_key
from . import shared
from .messages import (
    Begin,
    Begun,
    Call,
    Ending,
    EndingMethod,
    Get,
    JoinTransaction,
    NoteStoredKey,
    Proceed,
    Question,
    RunTask,
    TakeTurn,
)


class Worker(Protocol):
    """The worker, as its stand-ins see it."""

    @property
    def is_interrupted(self) -> bool: ...
    def ask(self, question: Question) -> Any: ...
    def put_progress(self, job: int, json: bytes) -> bool: ...
    def note_known_stop(self) -> None: ...
    def drop(self, number: int) -> None: ...


class StandIn:
    def __init__(self, worker: Worker, number: int) -> None:
        self._worker, self._number = worker, number

    def _call(self, method: str, /, *values: Any, **names: Any) -> Any:
        if not values or type(values[0]) is not _quark.Bridge:
            return self._worker.ask(Call(self, method, values, names))
        begun: Optional[Begun] = self._worker.ask(Begin(Call(self, method, values[1:], names)))
        if begun is None:
            return None
        future = _on_thread(begun.pending.result)
        return (future, begun.pending) if begun.has_handle else future

    def __repr__(self) -> str:
        return str(self._call("__repr__"))

    def __del__(self) -> None:
        self._worker.drop(self._number)


@note_stored_key.register(StandIn)
def _note_in_worker(sender: StandIn) -> None:
    sender._worker.ask(NoteStoredKey(sender))


class _Attribute:
    """Asks the worker, unless the stand-in has the value in its ``__dict__``."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, stand_in: Optional[StandIn], kind: object = None) -> Any:
        return self if stand_in is None else stand_in._worker.ask(Get(stand_in, self._name))


class _Request(StandIn):
    payload: bytes

    @property
    def is_abandoned(self) -> bool:
        if is_abandoned := bool(self._worker.ask(Get(self, "is_abandoned"))):
            self._worker.note_known_stop()
        return is_abandoned or should_step_stop()

    def view(self) -> memoryview:
        return memoryview(self.payload)

    def _after_answer(self, thread: object, listener: Callable[[None], object]) -> None:
        listener(None)


class _Encoded(NamedTuple):
    """Returns in the worker what a function has returned in the child, or raises its error."""

    result: Any
    problem: Optional[str] = None

    @classmethod
    def by(cls, encode: Callable[[], Any]) -> "_Encoded":
        try:
            return cls(encode())
        except TypeError as error:
            return cls(None, str(error))

    def __call__(self) -> Any:
        if self.problem is not None:
            raise TypeError(self.problem)
        return self.result


class _Job(StandIn):
    """The run of a task or, with a `ticket`, one of its turns."""

    ticket: Any = None
    ending: Optional[Ending] = None
    may_begin = False

    def begin_code(self) -> bool:
        return self.may_begin

    @property
    def is_cancelled(self) -> bool:
        return self._worker.is_interrupted or bool(self._worker.ask(Get(self, "is_cancelled")))

    def _end(self, method: EndingMethod, /, *values: Any, **names: Any) -> Any:
        if self.ticket is not None:
            return self._call(method, *values, **names)
        self.ending = Ending(method, values, names)
        return None

    finish = functools.partialmethod(_end, "finish")
    fail = functools.partialmethod(_end, "fail")
    reject = functools.partialmethod(_end, "reject")

    def report(self, json: bytes) -> None:
        _quark.Job.check_progress(json)
        if not self._worker.put_progress(self._number, json):
            self._call("report", json)

    def keep_result(self, encode: Callable[[], Any]) -> Any:
        return self._call("keep_result", _Encoded.by(encode))

    def finish_with_result(self, encode: Callable[[], Any], reply: Any) -> Any:
        return self._end("finish_with_result", _Encoded.by(encode), reply)

    def on_thread(self, function: Callable[[], object]) -> None:
        threading.Thread(target=function, name="quark-job", daemon=True).start()

    def leave_thread(self) -> None:
        pass

    def join_transaction(self) -> Any:
        return self._worker.ask(JoinTransaction(self))

    def await_turn(self, ticket: Any, prepare: Callable[[Callable[[], object]], object]) -> None:
        prepare(lambda: None)
        self._give(ticket, self._worker.ask(TakeTurn(self)))

    def ask_turn(self, ticket: Any) -> None:
        asked = _on_thread(functools.partial(self._worker.ask, TakeTurn(self)))
        asked.add_done_callback(lambda _: self._give(ticket, asked.result()))

    def _give(self, ticket: Any, turn: "_Job") -> None:
        def proceed(job: object) -> None:
            if job is not None:
                self._worker.ask(Proceed(job))

        turn.ticket = ticket
        proceed(ticket.give(turn, proceed))


def _class_for(native: type) -> type[StandIn]:
    base = _Job if native is _quark.Job else _Request if native is _quark.Request else StandIn
    members = {
        name: functools.partialmethod(StandIn._call, name) if callable(member) else _Attribute(name)
        for name, member in inspect.getmembers(native)
        if not name.startswith("__") and not hasattr(base, name)
    }
    return type(f"{native.__name__}StandIn", (base,), members)


_CLASSES = {native.__name__: _class_for(native) for native in shared.CLASSES}


def of_reference(worker: Worker, reference: tuple[int, str]) -> StandIn:
    """A reference has the number of a native object, and the name of its class."""
    number, kind = reference
    return _CLASSES[kind](worker, number)


def number_of(value: object) -> Optional[int]:
    return value._number if isinstance(value, StandIn) else None


def remember_constants(task: RunTask) -> None:
    vars(task.job).update(task.of_job, may_begin=task.may_begin)
    vars(task.job.request).update(task.of_request)


def _on_thread(function: Callable[[], Any]) -> "asyncio.Future[Any]":
    """Unlike with an executor, the end of the event loop does not wait for it."""
    result: Future[Any] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(function())
            except BaseException as error:
                result.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return asyncio.wrap_future(result)
