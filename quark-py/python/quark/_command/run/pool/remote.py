"""In a child: stand-ins for the native objects of its worker."""

import asyncio
import collections
import contextlib
import functools
import os
import socket
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from typing import Any, Callable, NamedTuple, Optional

from .... import _quark
from ...._runtime.errors import NotRunningError
from .attempt import Ending
from .channel import Broken, Channel, Method


class Link:
    """The way to the worker, for all threads of a child."""

    def __init__(self, main: socket.socket, door: socket.socket) -> None:
        self._door, self._main = door, self._channel_of(main)
        self._channels, self._spare = [self._main], collections.deque[Channel]()
        #: The references whose stand-ins are gone.
        self.dropped = collections.deque[int]()
        #: The names of methods, with those of their classes.
        self.methods: set[tuple[str, str]] = set()
        self._is_in_call = self._is_in_task = self._owes_interruption = self.is_interrupted = False
        self._pid = os.getpid()
        os.register_at_fork(after_in_child=self._close)

    def _channel_of(self, end: socket.socket) -> Channel:
        def object_of(reference: tuple[int, str]) -> Remote:
            return _STAND_INS.get(reference[1], Remote)(self, *reference)

        return Channel(end, lambda value: value._number if issubclass(type(value), Remote) else None, object_of)

    def _close(self) -> None:
        for close in (self._door.close, *(channel.close for channel in self._channels)):
            with contextlib.suppress(OSError):
                close()

    def welcome(self) -> Any:
        return self._main.receive()

    def next_task(self, ending: Optional[Ending], memory: int) -> Any:
        """Reports the end of a task, or of the start. Raises `Broken` if the child is to end."""
        self._is_in_task = False
        self._send(self._main, "ready", (ending, memory))
        task = self._main.receive()
        self._is_in_task = True
        return task

    def interrupt(self, number: int, frame: object) -> None:
        """Handles the signal. An exception within a call would leave its answer in the channel."""
        if self._is_in_task:
            self.is_interrupted = self._owes_interruption = True
            if not self._is_in_call:
                self._raise_interruption()

    def _raise_interruption(self) -> None:
        if self._owes_interruption:
            self._owes_interruption = False
            raise asyncio.CancelledError("the task was cancelled, or has timed out")

    def ask(self, request: str, *values: Any) -> Any:
        if os.getpid() != self._pid:
            raise NotRunningError("Quark cannot be used in a process that a task has forked")
        if threading.current_thread() is not threading.main_thread() or self._is_in_call:
            channel = self._spare_channel()
            try:
                return self._exchange(channel, request, values)
            finally:
                self._spare.append(channel)
        self._is_in_call = True
        try:
            return self._exchange(self._main, request, values)
        finally:
            self._is_in_call = False
            self._raise_interruption()

    def _spare_channel(self) -> Channel:
        with contextlib.suppress(IndexError):
            return self._spare.pop()
        ours, theirs = socket.socketpair()
        with theirs:
            socket.send_fds(self._door, [b"+"], [theirs.fileno()])
        self._channels.append(channel := self._channel_of(ours))
        return channel

    def _exchange(self, channel: Channel, request: str, values: Sequence[Any]) -> Any:
        try:
            self._send(channel, request, values)
            has_succeeded, answer = channel.receive()
        except Broken:
            raise NotRunningError("this process of the pool has lost its socket to the worker") from None
        if not has_succeeded:
            raise answer
        return answer

    def _send(self, channel: Channel, request: str, values: Sequence[Any]) -> None:
        dropped = []
        with contextlib.suppress(IndexError):
            while True:
                dropped.append(self.dropped.popleft())
        channel.send((request, values, dropped))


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


class Remote:
    """Has the attributes and the methods of an object in the worker."""

    def __init__(self, link: Link, number: int, kind: str) -> None:
        self._link, self._number, self._kind = link, number, kind

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        """For ``isinstance``."""
        return getattr(_quark, self._kind, Remote)

    def __getattr__(self, name: str) -> Any:
        if (self._kind, name) not in self._link.methods:
            if (value := self._link.ask("get", self, name)) is not Method:
                return value
            self._link.methods.add((self._kind, name))
        return functools.partial(self._call, name)

    def _call(self, name: str, *values: Any) -> Any:
        if not values or type(values[0]) is not _quark.Bridge:
            return self._link.ask("call", self, name, values)
        pending = self._link.ask("begin", self, name, values[1:])
        return pending and (_on_thread(pending.result), pending)

    def __repr__(self) -> str:
        return str(self._call("__repr__"))

    def __del__(self) -> None:
        self._link.dropped.append(self._number)


class _Request(Remote):
    def _after_answer(self, thread: object, listener: Callable[[None], object]) -> None:
        listener(None)


class _OpenStep(Remote):
    def next(self, bridge: _quark.Bridge, report: Any) -> Any:
        begun = self._call("next", bridge, report)
        return begun and begun[0]


class _Encoded(NamedTuple):
    """Returns in the worker what a function has returned in the child, or raises its error."""

    result: Any
    problem: Optional[str] = None

    def __call__(self) -> Any:
        if self.problem is not None:
            raise TypeError(self.problem)
        return self.result


class RemoteJob(Remote):
    """The run of a task or, with a `ticket`, one of its turns."""

    ticket: Any = None
    #: How the run is to end. The worker does that once it knows what becomes of this process.
    ending: Optional[Ending] = None

    @functools.cached_property
    def request(self) -> Any:
        return self._link.ask("get", self, "request")

    @property
    def is_cancelled(self) -> bool:
        return self._link.is_interrupted or bool(self._link.ask("get", self, "is_cancelled"))

    def _end(self, name: str, *values: Any) -> Any:
        if self.ticket is not None:
            return self._call(name, *values)
        self.ending = name, values
        return None

    def finish(self, *values: Any) -> Any:
        return self._end("finish", *values)

    def fail(self, *values: Any) -> Any:
        return self._end("fail", *values)

    def reject(self, message: str) -> Any:
        return self._end("reject", message)

    def keep_result(self, encode: Callable[[], Any]) -> Any:
        try:
            encoded = _Encoded(encode())
        except TypeError as error:
            encoded = _Encoded(None, str(error))
        return self._call("keep_result", encoded)

    def on_thread(self, function: Callable[[], object]) -> None:
        threading.Thread(target=function, name="quark-job", daemon=True).start()

    def leave_thread(self) -> None:
        pass

    def await_turn(self, ticket: Any, prepare: Callable[[Callable[[], object]], object]) -> None:
        prepare(lambda: None)
        self._give(ticket, self._link.ask("take_turn", self))

    def ask_turn(self, ticket: Any) -> None:
        asked = _on_thread(functools.partial(self._link.ask, "take_turn", self))
        asked.add_done_callback(lambda _: self._give(ticket, asked.result()))

    def _give(self, ticket: Any, turn: "RemoteJob") -> None:
        def proceed(job: object) -> None:
            if job is not None:
                self._link.ask("proceed", job)

        turn.ticket = ticket
        proceed(ticket.give(turn, proceed))


_STAND_INS: dict[str, type[Remote]] = {
    "Job": RemoteJob,
    "OpenStep": _OpenStep,
    "Witness": _OpenStep,
    "Request": _Request,
}
