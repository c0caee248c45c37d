"""In a child: the way to its worker."""

import asyncio
import collections
import contextlib
import functools
import os
import socket
import sys
import threading
from typing import Any, Union

from ...._runtime.errors import NotRunningError
from ...._runtime.unwinding import unwind
from . import stand_ins
from .channel import Broken, Channel
from .messages import Answer, FromChild, Question, Ready, RunTask, Welcome
from .progress_slot import ProgressSlot


class Link:
    """The way to the worker, for all threads of a child."""

    def __init__(self, main: socket.socket, door: socket.socket) -> None:
        self._door, self._main = door, self._channel_of(main)
        self._channels, self._spare = [self._main], collections.deque[Channel]()
        #: The references whose stand-ins are gone.
        self._dropped = collections.deque[int]()
        self._is_in_call = self._is_in_task = self._owes_interruption = self.is_interrupted = False
        self._knows_of_stop = self._has_raised = False
        self._job: Any = None
        self._progress = ProgressSlot.accepted(door)
        self._pid = os.getpid()
        os.register_at_fork(after_in_child=self._close)

    def _channel_of(self, end: socket.socket) -> Channel:
        return Channel(end, stand_ins.number_of, functools.partial(stand_ins.of_reference, self))

    def _close(self) -> None:
        for close in (self._door.close, *(channel.close for channel in self._channels)):
            with contextlib.suppress(OSError):
                close()

    def welcome(self) -> Welcome:
        return self._main.receive(Welcome)

    def drop(self, number: int) -> None:
        self._dropped.append(number)

    def next_task(self, ready: Ready) -> RunTask:
        """Reports the end of a task, or of the start. Raises `Broken` if the child is to end."""
        self._is_in_task, self._job = False, None
        self._send(self._main, ready)
        task = self._main.receive(RunTask)
        stand_ins.remember_constants(task)
        self._job, self._knows_of_stop, self._is_in_task = task.job, False, True
        return task

    def put_progress(self, job: int, json: bytes) -> bool:
        """Returns False if the report needs a message."""
        return self._progress is not None and os.getpid() == self._pid and self._progress.put(job, json)

    def note_known_stop(self) -> None:
        """The task has asked whether it must stop. An exception would now only break its clean-up."""
        if threading.current_thread() is threading.main_thread():
            self._knows_of_stop = True

    def interrupt(self, number: int, frame: object) -> None:
        """Handles the signal. An exception within a call would leave its answer in the channel."""
        if self._is_in_task:
            self.is_interrupted, must_unwind = True, False
            has_exception = self._has_raised or isinstance(sys.exc_info()[1], asyncio.CancelledError)
            with contextlib.suppress(NotRunningError):
                must_unwind = self._job.must_unwind
            if must_unwind:
                unwind(self._job)
            self._owes_interruption = not has_exception and (must_unwind or not self._knows_of_stop)
            if not self._is_in_call:
                self._raise_interruption()

    def _raise_interruption(self) -> None:
        if self._owes_interruption:
            self._owes_interruption, self._has_raised = False, True
            raise asyncio.CancelledError("the task was cancelled, or has timed out")

    def ask(self, question: Question) -> Any:
        if os.getpid() != self._pid:
            raise NotRunningError("Quark cannot be used in a process that a task has forked")
        if threading.current_thread() is not threading.main_thread() or self._is_in_call:
            channel = self._spare_channel()
            try:
                answer = self._exchange(channel, question)
            except Exception:  # After an unwinding, the answer may still come, so that channel is not used again.
                self._spare.append(channel)
                raise
            self._spare.append(channel)
            return answer
        self._is_in_call = True
        try:
            return self._exchange(self._main, question)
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

    def _exchange(self, channel: Channel, question: Question) -> Any:
        try:
            self._send(channel, question)
            answer = channel.receive(Answer)
        except Broken:
            raise NotRunningError("this process of the pool has lost its socket to the worker") from None
        if answer.error is not None:
            raise answer.error
        return answer.value

    def _send(self, channel: Channel, content: Union[Question, Ready]) -> None:
        dropped = []
        with contextlib.suppress(IndexError):
            while True:
                dropped.append(self._dropped.popleft())
        channel.send(FromChild(content, dropped))
