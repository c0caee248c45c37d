"""Decides whether a transaction of PostgreSQL is joined, for Django, SQLAlchemy and ``quark.sql``.

1. A process that names no store joins the connection that it is given.
2. Otherwise live connections must prove that its database is the store. URLs cannot, because a server has many names,
   and neither can the id of the store, which a copy has too.
3. If it cannot be told, the call raises.
4. A connection whose ``search_path`` leads to another schema than ``public`` needs a cluster that is named.
"""

from collections.abc import Generator, Hashable
from typing import Any, Callable, Optional

from .. import _quark
from .._runtime import configuration, process
from .._runtime.errors import InvalidArgumentError, StorageUnavailableError
from .._runtime.logging import logger
from .._runtime.requests import running_store
from .._workflows.jobs import asked
from . import stand_in

#: Tells a database from all others, and needs no privilege. A standby has no answer, as it may become the store.
_IDENTITY = (
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN "
    "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', current_database()) END"
)
_MAX_ANSWERS = 1000

#: Runs a query on the application's connection, and returns its one value, or an awaitable of that.
Ask = Callable[[str], Any]
#: Yields each query with the URL of the store, or with None for the application's database.
_Decision = Generator[tuple[Optional[str], str], Optional[str], bool]

#: For a database and the URL of a store, whether they are the same. With None, whether its schema is ``public``.
_answers: dict[tuple[Hashable, Optional[str]], Optional[bool]] = {}


def is_postgres(url: str) -> bool:
    """PostgreSQL has many styles of URLs, so this rules out the other stores."""
    return not url.startswith(("sqlite:", "memory:", "redis", "valkey"))


def is_store(
    database: Hashable, ask: Ask, run_async: Optional[Callable[..., Any]] = None, own_url: Callable[[], str] = str
) -> bool:
    """Returns whether the transactions of a database are joined. `database` is equal for all its connections.

    `run_async` is that of an asynchronous driver within SQLAlchemy, through which the event loop keeps running.
    `own_url` returns the URL that is made of the connection's own settings, which needs no proof.
    """

    def ask_store(url: str, query: str) -> Any:
        if run_async is None:
            return _ask_store(url, query, is_awaited=False)
        return run_async(lambda _: _ask_store(url, query, is_awaited=True))

    decision, answer = _decision(database, own_url), None
    try:
        while True:
            url, query = decision.send(answer)
            answer = ask(query) if url is None else ask_store(url, query)
    except StopIteration as end:
        return bool(end.value)


async def is_store_async(database: Hashable, ask: Ask) -> bool:
    """The same on an event loop."""
    decision, answer = _decision(database, str), None
    try:
        while True:
            url, query = decision.send(answer)
            answer = await (ask(query) if url is None else _ask_store(url, query, is_awaited=True))
    except StopIteration as end:
        return bool(end.value)


def _ask_store(url: str, query: str, *, is_awaited: bool) -> Any:
    return asked(is_awaited, lambda bridge: _quark.ask_postgres(bridge, url, process.credentials.get(url), query))


def _decision(database: Hashable, own_url: Callable[[], str]) -> _Decision:
    url, cluster = _named()
    if url is not None:
        if not is_postgres(url):
            return False
        if (is_same := _answers.get((database, url))) is None:
            is_same = url == own_url() or (yield from _comparison(url))
            _keep((database, url), is_same)
        if not is_same:
            return False
    if cluster is None and (database, None) not in _answers:
        if (schema := (yield None, _quark.other_schema_query())) is not None:
            raise InvalidArgumentError(f"connection: {_quark.unnamed_cluster(schema)}")
        _keep((database, None), answer=True)
    return True


def _named() -> tuple[Optional[str], Optional[str]]:
    """Returns the store and the cluster, as far as they are more than defaults."""
    if (found := running_store() or stand_in.store_of(stand_in.test_cluster())) is not None:
        return found
    choice = configuration.of_process()
    return choice.storage if choice.is_named else None, choice.named_cluster


def _keep(key: tuple[Hashable, Optional[str]], answer: Optional[bool]) -> None:
    if len(_answers) >= _MAX_ANSWERS:
        _answers.clear()
    _answers[key] = answer


def _comparison(url: str) -> Generator[tuple[Optional[str], str], Optional[str], Optional[bool]]:
    """Returns whether the application's database is the store; None while it is a standby."""
    if (own := (yield None, _IDENTITY)) is None:
        return None
    if (yield url, _IDENTITY) == own:
        return True
    if (yield None, _IDENTITY) != own:
        raise StorageUnavailableError("PostgreSQL has restarted while Quark compared this database with the store")
    return False


def warn_of_abort(hint: str) -> None:
    """Says that the server has rolled back a transaction whose work was to be stored after its commit."""
    logger("quark.storage").warning(
        "the starts and signals of a transaction are dropped, because PostgreSQL rolls it back after a failed "
        "statement (hint: put a statement that may fail into %s)",
        hint,
    )
