"""One transaction with the tables of a Django application."""

import contextlib
import functools
from typing import TYPE_CHECKING, Any, Callable, Iterator

from django.db import close_old_connections, connections, transaction

from .._runtime.errors import InvalidArgumentError
from .._sql import stand_in, turns
from .._sql.outbox import Message, without_transaction
from .._sql.statements import Statement
from .._sql.turns import Function
from . import _settings

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")


def enqueue(method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> None:
    """Sends a message or starts a job if the running ``transaction.atomic()`` commits:
    ``quark.django.enqueue(quark.ref(Account, "ann").deposit, 5)``.
    """
    _send(Message(method, values, names, has_handle=False))


def start(method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> str:
    """Same as :func:`enqueue` for a job, and returns its id for :meth:`quark.Silo.job`."""
    return str(_send(Message(method, values, names, has_handle=True)))


def atomic(method: Function) -> Function:
    """Runs a ``def`` method of an actor in ``transaction.atomic()``. Its turn is stored in that transaction."""
    return turns.atomic(turns.Source(lambda *actor: _settings.database(), _begin, None, _begin_plain), method)


def _send(message: Message) -> Any:
    alias = _settings.database()
    if transaction.get_autocommit(alias) and not connections[alias].in_atomic_block:
        raise without_transaction("put it in `with transaction.atomic()`")
    return message.send(functools.partial(_execute, alias), _settings.cluster(), functools.partial(transaction.on_commit, using=alias))


def _execute(alias: str, statement: Statement) -> Any:
    if connections[alias].vendor != "postgresql":
        raise InvalidArgumentError(f"DATABASES[{alias!r}]: must be PostgreSQL, not {connections[alias].vendor}")
    with connections[alias].cursor() as cursor:
        cursor.execute(statement.text("%s"), statement.values)
        return cursor.fetchone()[0]


@contextlib.contextmanager
def _begin(alias: str) -> Iterator[turns.Open]:
    close_old_connections()
    try:
        if not transaction.get_autocommit(alias):
            raise InvalidArgumentError(f"DATABASES[{alias!r}]['AUTOCOMMIT']=False: an atomic method could not commit")
        with _begin_plain(alias) as opened:
            yield opened
    finally:
        # A connection that stays open would keep a test's database from being dropped.
        (connections.close_all if stand_in.current() else close_old_connections)()


@contextlib.contextmanager
def _begin_plain(alias: str) -> Iterator[turns.Open]:
    with transaction.atomic(alias):
        yield turns.Open(None, functools.partial(_execute, alias), functools.partial(transaction.on_commit, using=alias))
