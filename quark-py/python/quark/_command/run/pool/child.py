"""The worker's side of one child."""

import asyncio
import contextlib
import itertools
import math
import selectors
import signal
import socket
import threading
import time
from typing import Any, Optional

from .... import _quark
from ...._host.lifecycle import Job, Runner
from ...._runtime.errors import CallCancelledError
from ...._runtime.event_loop import bridge
from ...._runtime.requests import note_stored_key
from . import shared
from .attempt import Attempt
from .channel import Broken, Channel
from .keeper import Keeper
from .messages import (
    Answer,
    Begin,
    Begun,
    Call,
    Create,
    FromChild,
    Get,
    JoinTransaction,
    NoteStoredKey,
    Question,
    Ready,
    RunTask,
    TakeTurn,
    Welcome,
)
from .progress_slot import ProgressSlot

#: The seconds between two looks at a child that has a task, and at one that has none.
_BUSY_LOOK, _IDLE_LOOK = 0.05, 0.5
#: The least seconds that a child without a task has to leave its lifespans, join its threads and flush.
_LAST_WAIT = 3.0


class Child:
    """One thread at a time runs tasks in it. A thread of its own watches it until it has ended."""

    def __init__(self, keeper: Keeper, welcome: Welcome, loop: asyncio.AbstractEventLoop) -> None:
        self._loop, self._welcome = loop, welcome
        #: What the child has references to.
        self._objects: dict[int, Any] = {}
        self._numbers = itertools.count()
        with contextlib.ExitStack() as ours, contextlib.ExitStack() as theirs:
            # Through the door, the child sends a further socket for each thread that needs one.
            (main, their_main), (self._door, their_door) = socket.socketpair(), socket.socketpair()
            for stack, sockets in ((ours, (main, self._door)), (theirs, (their_main, their_door))):
                for one in sockets:
                    stack.enter_context(one)
            self._progress = ProgressSlot.offered(self._door)
            self._leash = keeper.start([their_main, their_door])
            ours.pop_all()
        self._channel = self._channel_of(main)
        self._attempt: Optional[Attempt] = None
        self._is_running = self._has_started = self._is_interrupted = False
        #: Keeps a look at one task from hitting the next.
        self._look_lock = threading.Lock()
        #: The end of the time that a retired child has.
        self._kill_at = math.inf
        self._ended = threading.Event()
        self._death = ""
        #: Its resident bytes at its start, and after its last task.
        self.first_memory = self.memory = 0
        with contextlib.suppress(Broken):
            self._channel.send(welcome)
        threading.Thread(target=self._watch, name="quark-pool", daemon=True).start()

    @property
    def is_new(self) -> bool:
        """Whether `is_ready` may have to wait."""
        return not self._has_started

    def is_ready(self) -> bool:
        """Waits for its start. Returns whether it can run a task."""
        if not self._has_started:
            with contextlib.suppress(Broken):
                self.first_memory = self._serve(self._channel).memory
                self._has_started = True
        return self._has_started and not self._is_interrupted and not self._ended.is_set()

    @property
    def has_ended(self) -> bool:
        return self._ended.is_set()

    def run(self, runner: Runner, job: Job, grace: float) -> Optional[Job]:
        """Runs a task. If that was interrupted, it ends only after the child and its subprocesses."""
        attempt = self._attempt = Attempt(runner, job)
        self._is_running, has_reported = True, False
        with contextlib.suppress(Broken):
            self._channel.send(_order_for(runner.actor_type, job))
            ready = self._serve(self._channel)
            with self._look_lock:
                has_reported, self.memory = attempt.report(ready.ending), ready.memory
                self._is_running = self._is_interrupted or not has_reported
        if self._is_running:
            self.retire(grace if has_reported else 0)
            self.wait()
        return attempt.end(self._death)

    def retire(self, grace: float) -> None:
        """Tells it to end, and has it killed if that takes too long."""
        self._kill_at = min(self._kill_at, time.monotonic() + max(grace, _LAST_WAIT))
        self._channel.interrupt()

    def kill(self, *, after: float = 0) -> str:
        """Returns how it has ended."""
        if not self._ended.wait(after):
            self._leash.kill()
        return self.wait()

    def wait(self) -> str:
        """Returns how it has ended."""
        self._ended.wait()
        return self._death

    def __del__(self) -> None:
        if hasattr(self, "_channel"):  # Only now no thread can be reading it.
            self._channel.close()

    def _channel_of(self, end: socket.socket) -> Channel:
        objects, numbers = self._objects, self._numbers

        def reference_of(value: Any) -> Optional[tuple[int, str]]:
            if type(value) not in shared.CLASSES:
                return None
            number = next(numbers)
            objects[number] = value
            return number, type(value).__name__

        return Channel(end, reference_of, objects.__getitem__)

    def _serve(self, channel: Channel) -> Ready:
        """Answers the questions of one thread of the child, until that is ready for the next task."""
        while True:
            message = channel.receive(FromChild)
            self._take_progress()
            for number in message.dropped:
                self._objects.pop(number, None)
            if isinstance(message.content, Ready):
                return message.content
            try:
                channel.send(Answer(self._answer(message.content)))
            except Broken:
                raise
            except Exception as error:
                if isinstance(error, CallCancelledError) and self._attempt is not None:
                    self._attempt.note_cancelled_call()
                channel.send(Answer(error=error))
            del message  # A native object may hold its job.

    def _take_progress(self) -> None:
        if self._progress is not None:
            self._progress.take(self._report)

    def _report(self, number: int, json: bytes) -> None:
        if (job := self._objects.get(number)) is not None:
            job.report(json)

    def _answer(self, question: Question) -> Any:
        if isinstance(question, Get):
            return getattr(question.native, question.attribute)
        if isinstance(question, Call):
            return question.make()
        if isinstance(question, Create):
            return getattr(_quark, question.kind)(*question.values)
        if isinstance(question, Begin):
            return asyncio.run_coroutine_threadsafe(self._begin(question.call), self._loop).result()
        if isinstance(question, NoteStoredKey):
            return note_stored_key(question.sender)
        assert self._attempt is not None, "only a task takes turns"
        if isinstance(question, TakeTurn):
            return self._attempt.take_turn(question.job)
        if isinstance(question, JoinTransaction):
            return self._attempt.join_transaction(question.turn)
        return self._attempt.proceed(question.job)

    async def _begin(self, call: Call) -> Optional[Begun]:
        result = call.make(bridge())
        if isinstance(result, tuple):
            return Begun(shared.Pending(*result), has_handle=True)
        return None if result is None else Begun(shared.Pending(result, result), has_handle=False)

    def _serve_thread(self, end: socket.socket) -> None:
        with end, contextlib.suppress(Broken):
            self._serve(self._channel_of(end))

    def _watch(self) -> None:
        with self._door, selectors.PollSelector() as selector:
            selector.register(self._door, selectors.EVENT_READ)
            selector.register(self._leash, selectors.EVENT_READ)
            told: Optional[Attempt] = None
            while True:
                is_idle = not self._is_running and self._kill_at == math.inf
                ready = [key.fileobj for key, _ in selector.select(_IDLE_LOOK if is_idle else _BUSY_LOOK)]
                self._take_progress()
                if self._leash in ready:
                    break
                if ready and not self._let_in():
                    selector.unregister(self._door)
                with self._look_lock:
                    told = self._look(told)
        code, has_outlasted = self._leash.wait(), time.monotonic() > self._kill_at
        self._death = "has closed its socket to the worker" if has_outlasted else _described(code)
        self._channel.interrupt()
        if self._attempt is not None:
            self._attempt.abandon(self._death, list(self._objects.values()))
        self._objects.clear()
        self._ended.set()

    def _let_in(self) -> bool:
        """Returns False if the child has closed the door."""
        with contextlib.suppress(OSError):
            said, descriptors, _, _ = socket.recv_fds(self._door, 1, 1)
            for descriptor in descriptors:
                end = socket.socket(fileno=descriptor)
                end.set_inheritable(False)
                threading.Thread(target=self._serve_thread, args=[end], name="quark-pool", daemon=True).start()
            return bool(said)
        return False

    def _look(self, told: Optional[Attempt]) -> Optional[Attempt]:
        """Returns the attempt if it is told to stop. Until the next look, it may learn that from a step."""
        attempt = self._attempt if self._is_running else None
        if attempt and attempt.begins_unwinding():
            self._is_interrupted = True
            self._leash.interrupt()
        if time.monotonic() > self._kill_at or (
            attempt and attempt.must_be_killed(was_interrupted=self._is_interrupted)
        ):
            self._is_interrupted = True
            self._leash.kill()
        if attempt is None or self._is_interrupted or not attempt.needs_interruption():
            return None
        if attempt is told:
            self._is_interrupted = True
            self._leash.interrupt()
        return attempt


def _order_for(task: str, job: Job) -> RunTask:
    may_begin = job.begin_code()
    of_job = {name: getattr(job, name) for name in shared.CONSTANTS_OF_JOB}
    of_request = {name: getattr(job.request, name) for name in shared.CONSTANTS_OF_REQUEST}
    return RunTask(task, job, may_begin, of_job, of_request)


def _described(code: Optional[int]) -> str:
    if code is None:
        return "was killed, because the keeper of the pool has ended"
    if code >= 0:
        return f"ended with the code {code}"
    with contextlib.suppress(ValueError):
        return f"ended with {signal.Signals(-code).name}"
    return f"ended with the signal {-code}"
