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

#: The job of each thread, in the order in which they have begun.
_jobs: dict[int, Any] = {}
#: Those of the threads that have got the exception.
_unwound: set[int] = set()
_changed = threading.Condition()


class CodeOnThread:
    """Surrounds the program's code on the running thread. It does nothing without a job, or within another."""

    __slots__ = ("_job",)

    def __init__(self, job: Optional[Any]) -> None:
        self._job = None if threading.get_ident() in _jobs else job

    def __enter__(self) -> None:
        if self._job is not None:
            with _changed:
                _jobs[threading.get_ident()] = self._job

    def __exit__(self, *error: object) -> None:
        if self._job is None:
            return
        thread = threading.get_ident()
        with _changed:
            if thread in _unwound:
                _quark.raise_in_thread(thread, None)
                _changed.wait_for(lambda: _threads_of(self._job)[-1] == thread)
                _unwound.remove(thread)
            del _jobs[thread]
            _changed.notify_all()


def _threads_of(job: Any) -> list[int]:
    return [thread for thread, own in _jobs.items() if own is job]


def other_threads_of(job: Any) -> set[int]:
    """Returns the threads that run the code of a job, apart from the running one."""
    with _changed:
        return set(_threads_of(job)) - {threading.get_ident()}


def unwind(job: Any) -> None:
    """Spares the running thread, which can raise the exception itself."""
    import asyncio

    with _changed:
        for thread in other_threads_of(job) - _unwound:
            _unwound.add(thread)
            _quark.raise_in_thread(thread, asyncio.CancelledError)


def _unwind_all_that_are_due() -> None:
    with _changed:
        jobs = {job for thread, job in _jobs.items() if thread not in _unwound}
    for job in jobs:
        if job.must_unwind:
            unwind(job)
            job.end_calls()


@contextlib.contextmanager
def before_exit(silo: _quark.SiloOrClient) -> Iterator[None]:
    """Surrounds the stop of a silo after which its process exits. It has a thread, because the loop may be blocked."""

    def watch() -> None:
        while not has_stopped.wait(_POLL):
            _unwind_all_that_are_due()

    has_stopped = threading.Event()
    silo.announce_unwinding()
    threading.Thread(target=watch, name="quark-unwinding", daemon=True).start()
    try:
        yield
    finally:
        has_stopped.set()
