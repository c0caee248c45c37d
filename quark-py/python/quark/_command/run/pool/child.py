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

from ...._host.lifecycle import Job, Runner
from ...._runtime.event_loop import bridge
from . import shared
from .attempt import GRACE, Attempt
from .channel import Broken, Channel
from .keeper import Keeper
from .messages import (
    Answer,
    Begin,
    Begun,
    Call,
    Ending,
    FromChild,
    Get,
    JoinTransaction,
    Question,
    Ready,
    RunTask,
    TakeTurn,
    Welcome,
)

#: The seconds between two looks at a child that has a task, and at one that has none.
_BUSY_LOOK, _IDLE_LOOK = 0.05, 0.5
#: The seconds that a child without a task has to leave its lifespans.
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
            self._leash = keeper.start([their_main, their_door])
            ours.pop_all()
        self._channel = self._channel_of(main)
        self._attempt: Optional[Attempt] = None
        self._is_running = self._has_started = self._is_interrupted = False
        self._kill_at = math.inf
        self._ended = threading.Event()
        self._death = ""
        #: Its resident bytes at its start, and after its last task.
        self.first_memory = self.memory = 0
        with contextlib.suppress(Broken):
            self._channel.send(welcome)
        threading.Thread(target=self._watch, name="quark-pool", daemon=True).start()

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

    def run(self, runner: Runner, job: Job) -> Optional[Job]:
        """Runs a task. If that was interrupted, it ends only after the child and its subprocesses."""
        attempt = self._attempt = Attempt(runner, job)
        ending: Optional[Ending] = None
        self._is_running = True
        with contextlib.suppress(Broken):
            self._channel.send(_order_for(runner.actor_type, job))
            ready = self._serve(self._channel)
            ending, self.memory = ready.ending, ready.memory
        self._is_running = False
        if ending is None or self._is_interrupted:
            self.retire(GRACE)
            self.end()
        has_outlasted = time.monotonic() > self._kill_at
        return attempt.end(ending, "has closed its socket to the worker" if has_outlasted else self._death)

    def retire(self, time_left: float = _LAST_WAIT) -> None:
        """Tells it to end, and has it killed if that takes too long."""
        self._kill_at = min(self._kill_at, time.monotonic() + time_left)
        self._channel.interrupt()

    def end(self, time_left: Optional[float] = None) -> str:
        """Waits for its end, and returns how that came. With `time_left`, it is killed after so many seconds."""
        if time_left is not None and not self._ended.wait(time_left):
            self._leash.kill()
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
            for number in message.dropped:
                self._objects.pop(number, None)
            if isinstance(message.content, Ready):
                return message.content
            try:
                channel.send(Answer(self._answer(message.content)))
            except Broken:
                raise
            except Exception as error:
                channel.send(Answer(error=error))
            del message  # A native object may hold its job.

    def _answer(self, question: Question) -> Any:
        if isinstance(question, Get):
            return getattr(question.native, question.attribute)
        if isinstance(question, Call):
            return self._call(question)
        if isinstance(question, Begin):
            return asyncio.run_coroutine_threadsafe(self._begin(question.call), self._loop).result()
        assert self._attempt is not None, "only a task takes turns"
        if isinstance(question, TakeTurn):
            return self._attempt.take_turn(question.job)
        if isinstance(question, JoinTransaction):
            return self._attempt.join_transaction(question.turn)
        return self._attempt.proceed(question.job)

    def _call(self, call: Call, *first: object) -> Any:
        return call.make(*first) if self._attempt is None else self._attempt.call(call, *first)

    async def _begin(self, call: Call) -> Optional[Begun]:
        result = self._call(call, bridge())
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
            was_over = False
            while True:
                is_idle = not self._is_running and self._kill_at == math.inf
                ready = [key.fileobj for key, _ in selector.select(_IDLE_LOOK if is_idle else _BUSY_LOOK)]
                if self._leash in ready:
                    break
                if ready and not self._let_in():
                    selector.unregister(self._door)
                was_over = self._look(was_over)
        self._death = _described(self._leash.wait())
        self._channel.interrupt()
        if self._attempt is not None:
            self._attempt.abandon(self._death)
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

    def _look(self, was_over: object) -> Any:
        """Returns the attempt if it should end. It gets the time until the next look to find that out by itself."""
        attempt = self._attempt
        if time.monotonic() > self._kill_at:
            self._leash.kill()
        if attempt is None or not self._is_running or not attempt.is_over():
            return None
        if was_over is attempt and not self._is_interrupted:
            self._is_interrupted, self._kill_at = True, time.monotonic() + GRACE
            if not attempt.knows_of_cancellation:
                self._leash.interrupt()
        return attempt


def _order_for(task: str, job: Job) -> RunTask:
    of_job = {name: getattr(job, name) for name in shared.CONSTANTS_OF_JOB}
    of_request = {name: getattr(job.request, name) for name in shared.CONSTANTS_OF_REQUEST}
    return RunTask(task, job, of_job, of_request)


def _described(code: Optional[int]) -> str:
    if code is None:
        return "was killed, because the keeper of the pool has ended"
    if code >= 0:
        return f"ended with the code {code}"
    with contextlib.suppress(ValueError):
        return f"ended with {signal.Signals(-code).name}"
    return f"ended with the signal {-code}"
