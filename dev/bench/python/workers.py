"""Measures `quark run` with its defaults, on PostgreSQL as store and membership. One transaction starts each backlog.

This is also the program of that worker. It has as many names of tasks as `QUARK_BENCH_NAMES` says.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import quark
from meter import Figures, Load, check

#: Roughly the tasks a second of a worker. It only sets the length of the backlog.
PACE = 1500
START = "SELECT count(quark.start_task($1 || mod(n, $2), jsonb_build_array($3::float8))) FROM generate_series(1, $4) n"
OPEN = "SELECT EXISTS (SELECT FROM quark.job WHERE status = 'running' OR status IN ('queued', 'waiting'))"
DONE = "SELECT count(*), extract(epoch FROM max(ended) - min(began))::float8 FROM quark.jobs WHERE status = 'done'"
COUNT_STATEMENTS = """CREATE EXTENSION pg_stat_statements;
    DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET pg_stat_statements.track = top', current_database()); END $$"""
ROWS = "SELECT sum(rows)::int8 FROM pg_stat_statements WHERE query ~ '^SELECT (answer|quark)'"
#: By then, a worker has prepared the statements of its slowest round.
COMES_TO_REST = 12


def _task(name: str) -> object:
    async def wait(seconds: float) -> None:
        if seconds:
            await asyncio.sleep(seconds)

    return quark.task(name=name)(wait)


def _blocking(seconds: float) -> None: ...


if "QUARK_BENCH_NAMES" in os.environ:
    blocking = quark.task(name="def0")(_blocking)
    globals().update({f"async{n}": _task(f"async{n}") for n in range(int(os.environ["QUARK_BENCH_NAMES"]))})


@contextlib.asynccontextmanager
async def _database(url: str) -> AsyncIterator[Any]:
    from peers import pool_of

    async with pool_of(url, 1) as pool:
        await pool.execute(subprocess.check_output([sys.executable, "-m", "quark", "schema"], text=True))
        yield pool


@contextlib.asynccontextmanager
async def _worker(url: str, names: int, *options: str) -> AsyncIterator[None]:
    """Enters when it runs."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "quark", "run", "workers", *options),
        cwd=Path(__file__).parent,
        env={**os.environ, "QUARK_STORAGE": url, "QUARK_MEMBERSHIP": url, "QUARK_BENCH_NAMES": str(names)},
        stdout=subprocess.PIPE,
    )
    try:
        check(process.stdout is not None and await process.stdout.readline() != b"", "the worker has not started")
        yield
    finally:
        process.terminate()
        await process.communicate()


async def _drain(url: str, load: Load, kind: str, *options: str) -> Figures:
    count = round(PACE * load.seconds)
    async with _database(url) as database:
        await database.execute(START, kind, load.size, 0, count)
        await database.execute("ANALYZE")
        async with _worker(url, load.size, *options):
            while await database.fetchval(OPEN):
                await asyncio.sleep(0.25)
        done, seconds = await database.fetchrow(DONE)
    check(done == count, f"{done} of {count} tasks are done")
    return {"rate": count / seconds}


async def rows(url: str, load: Load) -> Figures:
    """The rows that the worker gets for each task of a backlog, if each takes 0.2 s."""
    async with _database(url) as database:
        await database.execute(COUNT_STATEMENTS)
        async with _worker(url, load.size):
            await database.execute(START, "async", load.size, 0.2, 10_000)
            await database.execute("SELECT pg_stat_statements_reset()")
            await asyncio.sleep(load.seconds)
            return {"rows": await database.fetchval(ROWS) / await database.fetchval(DONE)}


async def transactions_a_second(database: Any, seconds: float) -> Figures:
    """Counts those of an idle worker, once it has come to rest."""
    query = "SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = current_database()"
    await asyncio.sleep(COMES_TO_REST)
    before = await database.fetchval(query)
    await asyncio.sleep(seconds)
    return {"transactions": (await database.fetchval(query) - before) / seconds}


async def idle(url: str, load: Load) -> Figures:
    async with _database(url) as database, _worker(url, load.size):
        return await transactions_a_second(database, load.seconds)


WORKS: dict[str, Callable[[str, Load], Awaitable[Figures]]] = {
    "task-bulk": lambda url, load: _drain(url, load, "async"),
    "task-bulk-def": lambda url, load: _drain(url, load, "def"),
    "task-bulk-pool": lambda url, load: _drain(url, load, "def", "--pool", "process"),
    "task-rows": rows,
    "task-rest": idle,
}
