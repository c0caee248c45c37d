"""Repeats the keys of a task across two releases, for `mixed`. `src/orders.rs` describes the lines of the ledger.

A key belongs to one second of the clock, which also decides its way. Each process starts the key of the present second
at the same time as all others, and one that others have started or will start. So each release comes first, second, and
beside the other.
"""

import asyncio
import random
import time
from typing import Any, Callable

import quark

#: For this many seconds from its start, a process sends keys.
LASTING = 20


def task_for(write: Callable[[str], None]) -> Any:
    @quark.task
    async def webhook(key: str) -> str:
        write(f"orders once {key} ran")
        return key

    return webhook


def _after_commit(started: Any, key: str) -> str:
    """Does what Django and SQLAlchemy do if the store is not the database of the transaction."""
    from quark._silo import stores
    from quark._sql.outbox import Message

    message = Message.of(started, (key,), {}, has_handle=True)
    stores.location(started.name).jobs().store_all([message.request()])
    return str(message.id)


def _ways(storage: str) -> list[Callable[[Any, str], str]]:
    def in_transaction(start: Callable[[Any], str]) -> str:
        import psycopg

        with psycopg.connect(storage) as connection:
            return start(connection)

    ways = [
        lambda started, key: started.start(key).id,
        lambda started, key: quark.start_many([started.prepare(key)])[0].id,
        _after_commit,
    ]
    if storage.startswith("postgres"):
        from quark import sql

        ways.append(lambda started, key: in_transaction(lambda connection: sql.start(connection, started, key)))
        ways.append(
            lambda started, key: in_transaction(
                lambda connection: sql.start_many(connection, [started.prepare(key)])[0]
            )
        )
    return ways


async def repeat_keys(webhook: Any, storage: str, write: Callable[[str], None]) -> None:
    """Each start must succeed, and its handle must find a job."""
    ways = _ways(storage)

    def send(second: int) -> None:
        key = f"webhook-{second}"
        started = webhook.using(idempotency_key=key, id=key if second // len(ways) % 2 else None)
        try:
            webhook.job(ways[second % len(ways)](started, key)).status()
        except quark.NotRunningError:
            pass  # Its silo has stopped.
        except Exception as error:
            write(f"orders effect {key} start failed with {error!r}")

    for _ in range(LASTING):
        await asyncio.sleep(1 - time.time() % 1)
        now = round(time.time())
        for second in (now, now + random.choice([-9, -4, 4, 9])):
            await asyncio.to_thread(send, second)
