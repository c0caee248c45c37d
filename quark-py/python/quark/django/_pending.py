"""What a transaction of Django has started or signalled, until it commits.

Django's hooks keep that, because it drops them with their savepoints. Where the store is not in the transaction, ours
go before those of the application, which may raise.
"""

from typing import Any, Callable, Optional

from django.db import transaction

from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import logger
from .._sql.outbox import Message


class _EarlierSavepoints(set[str]):
    """Those whose rollback drops a hook. Django lists only those of blocks, not of ``transaction.savepoint()``."""

    #: The number with which the name of the latest one ends.
    latest = 0

    def __contains__(self, name: object) -> bool:
        number = str(name).rpartition("_x")[2]
        return super().__contains__(name) or number.isdecimal() and int(number) <= self.latest


def on_commit(connection: Any, hook: Callable[[], None]) -> None:
    """Adds a hook to the open transaction. Like a row, it is dropped by the rollback of any earlier savepoint."""
    transaction.on_commit(hook, connection.alias)
    of_blocks, *others = connection.run_on_commit[-1]
    savepoints = _EarlierSavepoints(of_blocks)
    savepoints.latest = connection.savepoint_state
    connection.run_on_commit[-1] = (savepoints, *others)


class Started:
    """A hook that does nothing. It says that a job is yet to be committed."""

    def __init__(self, connection: Any, job: Optional[str]) -> None:
        self._job, self._transaction = job, _transaction_of(connection)

    def __call__(self) -> None:
        pass

    def job_in(self, transaction: Optional[str]) -> Optional[str]:
        return self._job if transaction is not None and transaction == self._transaction else None


def _transaction_of(connection: Any) -> Optional[str]:
    """Tells the transactions within a ``TestCase`` apart. They are savepoints, whose hooks stay after their end."""
    outer = sum(getattr(block, "_from_testcase", False) for block in connection.atomic_blocks)
    if outer == len(connection.atomic_blocks):
        return None
    return connection.savepoint_ids[outer - 1] if outer else ""


def started(connection: Any) -> list[str]:
    """Returns the ids of the jobs that the open transaction has started, in their order."""
    own = _transaction_of(connection)
    hooks = () if own is None else connection.run_on_commit
    return [job for _, hook, *_ in hooks if isinstance(hook, Started) and (job := hook.job_in(own))]


def note_start(connection: Any, job: Optional[str]) -> None:
    if connection.in_atomic_block and job is not None:
        on_commit(connection, Started(connection, job))


class _Batch:
    """The hook that stores the requests of one transaction."""

    def __init__(self, store: Callable[[list[Message]], None]) -> None:
        self._store = store
        self._messages: list[Message] = []
        self._signals: list[Callable[[], object]] = []
        self._error: Optional[QuarkError] = None

    def take(self, request: Any) -> None:
        """Gets the requests that have committed, the last first."""
        (self._messages if isinstance(request, Message) else self._signals).append(request)

    def __call__(self) -> None:
        for work in (lambda: self._store(self._messages[::-1]), *reversed(self._signals)):
            try:
                work()
            except QuarkError as error:
                text = "a start or a signal is not stored, although its transaction has committed: %s"
                logger("quark.storage").error(text, error.message)
                if not isinstance(error, InvalidArgumentError):
                    self._error = error
                    return

    def raise_error(self) -> None:
        error, self._error = self._error, None
        if error is not None:
            raise error


class _Request:
    def __init__(self, batch: _Batch, request: Any) -> None:
        self.batch, self._request = batch, request

    def __call__(self) -> None:
        self.batch.take(self._request)


def keep(connection: Any, request: Any, store: Callable[[list[Message]], None]) -> None:
    """Has a message stored with the others of the open transaction, or a function called after that."""
    first = next((hook for _, hook, *_ in connection.run_on_commit), None)
    batch = first.batch if isinstance(first, _Request) else first
    if not isinstance(batch, _Batch):
        batch = _Batch(store)
        transaction.on_commit(batch, connection.alias)
        _put_last_first(connection).clear()  # It outlives the savepoint of its first request.
    on_commit(connection, _Request(batch, request))
    _put_last_first(connection)
    # The hooks that the application has added so far still run if the store is away.
    transaction.on_commit(batch.raise_error, connection.alias)


def _put_last_first(connection: Any) -> set[str]:
    """Moves the latest hook. Returns the savepoints with which Django would drop it."""
    connection.run_on_commit.insert(0, connection.run_on_commit.pop())
    savepoints: set[str] = connection.run_on_commit[0][0]
    return savepoints
