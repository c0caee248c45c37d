"""What a transaction of Django has started or signalled, until it commits.

Django's hooks keep that, because it drops them with their savepoints. Where the store is not in the transaction, ours
go before those of the application, which may raise.
"""

import contextlib
from typing import Any, Callable, Optional

from django.db import transaction

from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import logger
from .._sql import joining
from .._sql.cancellations import Cancellation
from .._sql.outbox import Message
from . import _internals

#: Takes the messages of a transaction, and the ids of the jobs that it has cancelled.
Store = Callable[[list[Message], list[str]], None]


class Started:
    """A hook that does nothing. It says that a job is yet to be committed."""

    def __init__(self, connection: Any, job: Optional[str]) -> None:
        self._job, self._transaction = job, _internals.transaction_of(connection)

    def __call__(self) -> None:
        pass

    def job_in(self, transaction: Optional[str]) -> Optional[str]:
        return self._job if transaction is not None and transaction == self._transaction else None


def started(connection: Any) -> list[str]:
    """Returns the ids of the jobs that the open transaction has started, in their order."""
    own = _internals.transaction_of(connection)
    hooks = () if own is None else _internals.hooks(connection)
    return [job for hook in hooks if isinstance(hook, Started) and (job := hook.job_in(own))]


def note_start(connection: Any, job: Optional[str]) -> None:
    if connection.in_atomic_block and job is not None:
        _internals.on_commit(connection, Started(connection, job))


def ask_driver(connection: Any, query: str) -> Any:
    """Returns one value. Through the driver, this does not count among the queries of the application."""
    connection.ensure_connection()
    with connection.connection.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchone()[0]


class _ServerTransaction:
    """The open transaction of a connection, as its server knows it.

    After a failed statement, PostgreSQL answers COMMIT with a rollback, and Django still runs its hooks. Django has no
    hook before the commit, so this asks the server afterwards.
    """

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._id: Optional[int] = None
        self._was_aborted = False

    def note_request(self) -> None:
        """A transaction that is aborted already can be saved only by a rollback that also drops the request."""
        if self._id is None and self._connection.vendor == "postgresql":
            try:
                # A standby gives out no ids.
                self._id = int(
                    ask_driver(self._connection, "SELECT CASE WHEN pg_is_in_recovery() THEN 0 ELSE txid_current() END")
                )
            except Exception:  # Any failure within a transaction aborts it.
                self._was_aborted = True

    def was_rolled_back(self) -> bool:
        """Follows the COMMIT, which counts if the server cannot be asked any more."""
        if self._id is None:
            return self._was_aborted
        with contextlib.suppress(self._connection.Database.Error):
            return self._id > 0 and ask_driver(self._connection, f"SELECT txid_status({self._id})") == "aborted"
        return False


class _Batch:
    """The hook that stores the requests of one transaction."""

    def __init__(self, connection: Any, store: Store) -> None:
        self.transaction = _ServerTransaction(connection)
        self._store = store
        self._messages: list[Message] = []
        self._signals: list[Callable[[], object]] = []
        self._error: Optional[QuarkError] = None

    def take(self, request: Any) -> None:
        """Gets the requests that have committed, the last first."""
        (self._messages if isinstance(request, Message) else self._signals).append(request)

    def __call__(self) -> None:
        if (self._messages or self._signals) and self.transaction.was_rolled_back():
            return joining.warn_of_abort("an inner transaction.atomic()")
        cancelled = [one.job for one in self._signals if isinstance(one, Cancellation)]
        for work in (lambda: self._store(self._messages[::-1], cancelled), *reversed(self._signals)):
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
        batch.transaction.note_request()

    def __call__(self) -> None:
        self.batch.take(self._request)


def keep(connection: Any, request: Any, store: Store) -> None:
    """Has a message stored with the others of the open transaction, or a function called after that."""
    if not _internals.has_known_hooks(connection):
        alone = _Batch(connection, store)
        for hook in (_Request(alone, request), alone, alone.raise_error):
            transaction.on_commit(hook, connection.alias)
        return
    first = next(_internals.hooks(connection), None)
    batch = first.batch if isinstance(first, _Request) else first
    if not isinstance(batch, _Batch):
        batch = _Batch(connection, store)
        transaction.on_commit(batch, connection.alias)
        _internals.put_last_hook_first(connection).clear()  # It outlives the savepoint of its first request.
    _internals.on_commit(connection, _Request(batch, request))
    _internals.put_last_hook_first(connection)
    # The hooks that the application has added so far still run if the store is away.
    transaction.on_commit(batch.raise_error, connection.alias)
