"""The starts, messages and signals of an application's transaction that cannot be stored in that transaction.

1. They are stored after the commit: first the starts and messages, in their order, and then the signals.
2. A rollback drops them, and that of a savepoint drops those since its beginning.
3. A test cluster holds them from the start, because the transaction around a test never commits. A rollback takes them
   back, unless the test has had them sent.
"""

import functools
from typing import Callable, Optional

from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import logger
from .._silo import stores
from .._sql import stand_in
from .._sql.cancellations import Cancellation
from .._sql.outbox import Batch, Message
from .._sql.signals import Signal
from . import eager


class _Request:
    """One start, message or signal."""

    def __init__(self, job: Optional[str] = None) -> None:
        #: The id of the job that it starts.
        self.job = job
        self.is_rolled_back = False


class Pending:
    """The requests of one transaction."""

    def __init__(self, block: Callable[[Callable[[], None]], object] = lambda work: work()) -> None:
        """`block` runs work that waits for the store."""
        self._block = block
        self._requests: list[_Request] = []
        self._messages: list[tuple[_Request, stores.Location, Message]] = []
        self._signals: list[tuple[_Request, Signal]] = []
        self._cancelled: list[tuple[_Request, str]] = []
        #: For each open savepoint that began after the first request, the number of requests before it.
        self._savepoints: list[int] = []

    def add(self, batch: Batch) -> list[Optional[str]]:
        """Returns the id of each job whose sender gets a handle."""
        if batch.has_keys() and stand_in.current() is None:
            self._block(functools.partial(batch.look_up, _location(batch.message(0)).jobs))
        else:
            batch.check()
        return [self._add_message(message) for message in batch.messages]

    def _add_message(self, message: Message) -> Optional[str]:
        request = _Request(message.id)
        if (test := stand_in.current()) is not None:
            stand_in.hold(test, message.held(test)._replace(holds=lambda: not request.is_rolled_back))
            if message.is_task and (runner := eager.runner()) is not None and runner.is_in_job():
                runner.run([message.job_id])
        else:
            (location := _location(message)).jobs()  # A missing file is refused before the commit.
            if location.is_unchecked_redis():
                self._block(location.check_redis)
            self._messages.append((request, location, message))
        self._requests.append(request)
        return message.id

    def add_signal(self, signal: Signal, job: Optional[str]) -> bool:
        """Takes the job that the signal has found, and returns whether there is one."""
        if job is None:
            return False
        self._requests.append(request := _Request())
        if (test := stand_in.current()) is not None:
            stand_in.hold(test, signal.held(job)._replace(holds=lambda: not request.is_rolled_back))
        else:
            self._signals.append((request, signal))
        return True

    def withdraw(self, cancellation: Cancellation) -> None:
        """Keeps one of its starts from running."""
        self._requests.append(request := _Request())
        if (test := stand_in.current()) is not None:
            stand_in.hold(test, cancellation.held()._replace(holds=lambda: not request.is_rolled_back))
        else:
            self._cancelled.append((request, cancellation.job))

    def started(self) -> list[str]:
        """Returns the ids of the jobs that a signal can reach, although they are not stored yet."""
        own = [request.job for request in self._requests if request.job and not request.is_rolled_back]
        return [*stand_in.held_starts(stand_in.test_cluster() or ""), *own]

    def begin_savepoint(self) -> None:
        self._savepoints.append(len(self._requests))

    def end_savepoint(self, *, is_rolled_back: bool) -> None:
        first = self._savepoints.pop() if self._savepoints else 0
        for request in self._requests[first:] if is_rolled_back else ():
            request.is_rolled_back = True

    def roll_back(self) -> None:
        for request in self._requests:
            request.is_rolled_back = True

    def needs_store(self) -> bool:
        """Returns whether `store` has anything to do."""
        requests = [request for request, _, _ in self._messages] + [request for request, _ in self._signals]
        return any(not request.is_rolled_back for request in requests)

    def store(self) -> None:
        """Follows the commit, and blocks. Raises an error if a store is away, and only logs a refused request."""
        by_store: dict[stores.Location, list[Message]] = {}
        for request, location, message in self._messages:
            if not request.is_rolled_back:
                by_store.setdefault(location, []).append(message)
        cancelled = [job for request, job in self._cancelled if not request.is_rolled_back]
        for location, messages in by_store.items():
            _log_failure(functools.partial(_store_all, location, messages, cancelled))
        for request, signal in self._signals:
            if not request.is_rolled_back:
                _log_failure(signal.send_after_commit)

    def eager_jobs(self) -> list[str]:
        """Returns the ids of the jobs that ``eager`` has to run after `store`."""
        return [one.job_id for request, _, one in self._messages if one.is_task and not request.is_rolled_back]


def _location(message: Message) -> stores.Location:
    location = stores.location(message.letter.actor_type, may_be_eager=message.is_task)
    return location._replace(cluster=message.cluster_name(location.cluster))


def _store_all(location: stores.Location, messages: list[Message], cancelled: list[str]) -> None:
    location.jobs().store_all([message.request() for message in messages], cancelled)


def _log_failure(work: Callable[[], object]) -> None:
    try:
        work()
    except QuarkError as error:
        text = "a start or a signal is not stored, although its transaction has committed: %s"
        logger("quark.storage").error(text, error.message)
        if not isinstance(error, InvalidArgumentError):
            raise
