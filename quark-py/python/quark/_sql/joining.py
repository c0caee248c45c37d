"""Decides whether a transaction of PostgreSQL is joined, for Django, SQLAlchemy and ``quark.sql``.

1. Only ``configure`` and Django's ``QUARK`` can name a store elsewhere. A variable alone redirects no transaction.
2. A store in PostgreSQL is elsewhere only if live connections prove it. URLs cannot, because a server has many names,
   and neither can the id of the store, which a copy has too.
3. The store of the running job, and those of this process's silos, are joined whatever the settings name.
4. If it cannot be told, the transaction is joined, and the question is asked again later.
"""

import math
import time
from collections.abc import Generator, Hashable
from typing import Any, Callable, Optional

from .. import _quark
from .._runtime import configuration, process
from .._runtime.logging import logger
from .._runtime.requests import running_store
from .._workflows.jobs import asked

#: Tells a database from all others, and needs no privilege. A standby has no answer, as it may be the store's.
_IDENTITY = (
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN "
    "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', current_database()) END"
)
#: The seconds after which an open question is asked again.
_PAUSE = 60.0
_MAX_ANSWERS = 1000

#: Runs a query on the application's connection, and returns its one value, or an awaitable of that.
Ask = Callable[[str], Any]
#: Yields the URL of each store whose identity it needs, or None for the application's database.
_Comparison = Generator[Optional[str], Optional[str], Optional[bool]]

#: For a database and the URLs of stores: whether it is one of them, and until when that holds.
_answers: dict[tuple[Hashable, tuple[str, ...]], tuple[bool, float]] = {}


def is_postgres(url: str) -> bool:
    """PostgreSQL has many styles of URLs, so this rules out the other stores."""
    return not url.startswith(("sqlite:", "memory:", "redis", "valkey"))


def is_store(database: Hashable, ask: Ask, run_async: Optional[Callable[..., Any]] = None) -> bool:
    """Returns whether the transactions of a database are joined. `database` is equal for all its connections.

    `run_async` is that of an asynchronous driver within SQLAlchemy, through which the event loop keeps running.
    """

    def ask_store(url: str) -> Any:
        return (
            _ask_store(url, is_awaited=False)
            if run_async is None
            else run_async(lambda _: _ask_store(url, is_awaited=True))
        )

    decision, identity = _decision(database), None
    try:
        while True:
            url = decision.send(identity)
            try:
                identity = ask(_IDENTITY) if url is None else ask_store(url)
            except Exception:  # The transaction meets the same error, if that is the application's.
                identity = None
    except StopIteration as end:
        return bool(end.value)


async def is_store_async(database: Hashable, ask: Ask) -> bool:
    """The same on an event loop."""
    decision, identity = _decision(database), None
    try:
        while True:
            url = decision.send(identity)
            try:
                identity = await (ask(_IDENTITY) if url is None else _ask_store(url, is_awaited=True))
            except Exception:
                identity = None
    except StopIteration as end:
        return bool(end.value)


def _ask_store(url: str, *, is_awaited: bool) -> Any:
    return asked(is_awaited, lambda bridge: _quark.ask_postgres(bridge, url, _IDENTITY))


def _decision(database: Hashable) -> _Comparison:
    if (named := configuration.named_store()) is None:
        return True
    if not is_postgres(named):
        return False
    in_use = (store[0] for store in (running_store(), *list(process.stores.values())) if store is not None)
    key = database, tuple(dict.fromkeys([named, *filter(is_postgres, in_use)]))
    answer, until = _answers.get(key, (True, -math.inf))
    if time.monotonic() < until:
        return answer
    found = yield from _comparison(key[1])
    if len(_answers) >= _MAX_ANSWERS:
        _answers.clear()
    _answers[key] = (True, time.monotonic() + _PAUSE) if found is None else (found, math.inf)
    return found is not False


def _comparison(stores: tuple[str, ...]) -> _Comparison:
    """Returns whether the application's database is one of the stores; None if that cannot be told."""
    if (own := (yield None)) is None:
        return None
    is_certain = True
    for url in stores:
        if (other := (yield url)) == own:
            return True
        is_certain = is_certain and other is not None
    # A server that has restarted between the questions has another identity.
    return False if is_certain and (yield None) == own else None


def warn_of_abort(hint: str) -> None:
    """Says that the server has rolled back a transaction whose work was to be stored after its commit."""
    logger("quark.storage").warning(
        "the starts and signals of a transaction are dropped, because PostgreSQL rolls it back after a failed "
        "statement (hint: put a statement that may fail into %s)",
        hint,
    )
