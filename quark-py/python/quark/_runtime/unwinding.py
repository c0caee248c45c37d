"""Knows which threads run the code of a job, and raises ``CancelledError`` in them before their process exits.

1. The native job says when: its task has a ``grace``, and that is over. Whatever its code does then is an interruption.
2. Each thread gets the exception once, and only while it runs that code. A blocked one gets it when its call returns.
3. A thread that was unwound waits for those that have begun after it, so that the job is not released before them.
"""

import contextlib
import threading
from collections.abc import Iterator
from typing import Any, Optional

from .. import _quark

#: The seconds between two looks at the jobs during a stop.
_POLL = 0.02

#: The code of each thread, in the order in which they have begun. It has no lock, at which the threads of all jobs
#: would line up, so readers take a copy.
_running: dict[int, "CodeOnThread"] = {}


class CodeOnThread:
    """Surrounds the program's code on the running thread. It does nothing without a job, or within another."""

    __slots__ = ("_job", "_thread", "_may_unwind", "_deciding", "_inside")

    def __init__(self, job: Optional[Any]) -> None:
        self._thread = threading.get_ident()
        self._job = None if self._thread in _running else job
        #: False once the thread has got the exception, or has left the code.
        self._may_unwind, self._deciding = True, threading.Lock()
        #: Held while the code runs, so that other threads can wait for its end.
        self._inside = threading.Lock()

    def __enter__(self) -> None:
        if self._job is not None:
            self._inside.acquire()
            _running[self._thread] = self

    def __exit__(self, *error: object) -> None:
        if self._job is None:
            return
        try:
            with self._deciding:
                was_unwound, self._may_unwind = not self._may_unwind, False
            if was_unwound:
                _quark.raise_in_thread(self._thread, None)
                while (last := self.all_of(self._job)[-1]) is not self:
                    with last._inside:
                        pass
        finally:
            del _running[self._thread]
            self._inside.release()

    @staticmethod
    def all_of(job: Any) -> "list[CodeOnThread]":
        """Returns the code of a job on all its threads, in the order in which they have begun."""
        return [code for code in _running.copy().values() if code._job is job]

    @staticmethod
    def jobs_to_unwind() -> set[Any]:
        """Returns the jobs with a thread that has not got the exception, although that is due."""
        jobs = {code._job for code in _running.copy().values() if code._may_unwind}
        return {job for job in jobs if job is not None and job.must_unwind}

    @property
    def thread(self) -> int:
        return self._thread

    def unwind(self, exception: type[BaseException]) -> None:
        with self._deciding:
            if self._may_unwind:
                self._may_unwind = False
                _quark.raise_in_thread(self._thread, exception)


def other_threads_of(job: Any) -> set[int]:
    """Returns the threads that run the code of a job, apart from the running one."""
    return {code.thread for code in CodeOnThread.all_of(job)} - {threading.get_ident()}


def unwind(job: Any) -> None:
    """Spares the running thread, which can raise the exception itself."""
    import asyncio

    for code in CodeOnThread.all_of(job):
        if code.thread != threading.get_ident():
            code.unwind(asyncio.CancelledError)


@contextlib.contextmanager
def before_exit(silo: _quark.SiloOrClient) -> Iterator[None]:
    """Surrounds the stop of a silo after which its process exits. It has a thread, because the loop may be blocked."""

    def watch() -> None:
        while not has_stopped.wait(_POLL):
            for job in CodeOnThread.jobs_to_unwind():
                unwind(job)
                job.end_calls()

    has_stopped = threading.Event()
    silo.announce_unwinding()
    threading.Thread(target=watch, name="quark-unwinding", daemon=True).start()
    try:
        yield
    finally:
        has_stopped.set()
