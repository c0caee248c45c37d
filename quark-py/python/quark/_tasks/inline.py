"""What ``eager="inline"`` adds to an eager worker: the thread of its caller, and the exceptions of its tasks."""

import contextvars
import functools
import queue
import threading
from collections.abc import Collection
from concurrent.futures import CancelledError, Future
from typing import Any, Callable, NamedTuple, Optional

from .._runtime import contexts

#: Calls a function on the thread of the caller, and returns its result. It is itself called on another.
OnCaller = Callable[[Callable[[], Any]], Any]


class CallersThread:
    """Lets a thread call functions for others while it waits."""

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[Optional[tuple[Callable[[], Any], Future[Any]]]] = queue.SimpleQueue()
        self._lock, self._has_left = threading.Lock(), False

    def call(self, function: Callable[[], Any]) -> Any:
        """Uses the running thread if the other has left, as after Ctrl-C, so that the worker can still end."""
        result: Future[Any] = Future()
        with self._lock:
            if not self._has_left:
                self._calls.put((function, result))
            else:
                result.cancel()
        try:
            return result.result()
        except CancelledError:
            if not result.cancelled():
                raise
        return function()

    def serve_until(self, ended: "Future[None]") -> None:
        ended.add_done_callback(lambda _: self._calls.put(None))
        try:
            for function, result in iter(self._calls.get, None):
                try:
                    result.set_result(function())
                except BaseException as error:
                    result.set_exception(error)
                    raise
        finally:
            with self._lock:
                self._has_left = True
            while not self._calls.empty():
                if (left := self._calls.get()) is not None:
                    left[1].cancel()


def run_task(on_caller: OnCaller, of_caller: contextvars.Context, runner: Any, job: Any) -> Any:
    """Runs a ``def`` task with its caller's context variables, by which Flask and others find their sessions."""
    context = runner.new_context()
    contexts.copy_programs_variables(of_caller, context)
    return on_caller(functools.partial(runner.run_here, job, context))


class Failure(NamedTuple):
    """An exception of the code of a job, or of one of its steps."""

    job: str
    error: BaseException
    is_of_step: bool


class Failures:
    """The exceptions that no caller has got yet."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._all: list[Failure] = []

    def note(self, job: Any, error: BaseException, is_of_step: bool) -> None:
        """Leaves out the later attempts of a job, which any start may run when they are due."""
        if (facts := job.facts()) is not None and facts[3] == 1:
            with self._lock:
                self._all.append(Failure(facts[0], error, is_of_step))

    def take(self, of_others: Collection[str]) -> list[Failure]:
        """Removes and returns all but those of these jobs."""
        with self._lock:
            taken = [one for one in self._all if one.job not in of_others]
            self._all = [one for one in self._all if one.job in of_others]
        return taken
