"""The interfaces through which a program starts jobs and acts on them. Each returns the id of a job, not its handle."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
from collections.abc import Iterator
from typing import Any

import program
import quark


class Blocking:
    def __init__(self, url: str) -> None: ...

    def transaction(self) -> contextlib.AbstractContextManager[Any]:
        """Each start and each signal must be made within one."""
        return contextlib.nullcontext()

    def start(self, task: Any, argument: Any, **options: Any) -> str:
        return task.using(**options).start(argument).id

    def start_many(self, starts: list[Any]) -> list[Any]:
        return quark.start_many(starts)

    def signal(self, task: Any, id: str, name: str) -> bool:
        return task.using(id=id).signal(name)

    def result(self, task: Any, job: str) -> Any:
        return task.job(job).result(60)

    def status(self, task: Any, job: str) -> str:
        return task.job(job).status()

    def cancel(self, task: Any, job: str) -> None:
        task.job(job).cancel()


class Async(Blocking):
    def __init__(self, url: str) -> None:
        self._loop = asyncio.new_event_loop()

    def _run(self, begin: Any) -> Any:
        async def awaited() -> Any:
            return await begin()

        return self._loop.run_until_complete(awaited())

    def start(self, task: Any, argument: Any, **options: Any) -> str:
        return self._run(lambda: task.using(**options).astart(argument)).id

    def start_many(self, starts: list[Any]) -> list[Any]:
        return self._run(lambda: quark.astart_many(starts))

    def signal(self, task: Any, id: str, name: str) -> bool:
        return self._run(lambda: task.using(id=id).asignal(name))

    def result(self, task: Any, job: str) -> Any:
        return self._run(lambda: task.ajob(job).result(60))

    def status(self, task: Any, job: str) -> str:
        return self._run(lambda: task.ajob(job).status())

    def cancel(self, task: Any, job: str) -> None:
        self._run(lambda: task.ajob(job).cancel())


class Django(Blocking):
    def transaction(self) -> contextlib.AbstractContextManager[Any]:
        from django.db import transaction

        return transaction.atomic()


class Psycopg(Blocking):
    def __init__(self, url: str) -> None:
        import psycopg

        import quark.sql

        self._module, self._connection = quark.sql, psycopg.connect(url, autocommit=True)

    def transaction(self) -> contextlib.AbstractContextManager[Any]:
        return self._connection.transaction()

    def start(self, task: Any, argument: Any, **options: Any) -> str:
        return self._module.start(self._connection, task.using(**options), argument)

    def start_many(self, starts: list[Any]) -> list[Any]:
        return self._module.start_many(self._connection, starts)

    def signal(self, task: Any, id: str, name: str) -> bool:
        return self._module.signal(self._connection, task.using(id=id), name)


class SqlAlchemy(Psycopg):
    def __init__(self, url: str) -> None:
        self._module, self._connection = quark.sqlalchemy, program.sessions()

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        with self._connection.begin():
            yield


class Sql(Psycopg):
    def start(self, task: Any, argument: Any, **options: Any) -> str:
        id, key = options.pop("id", None), options.pop("idempotency_key", None)
        query = "SELECT quark.start_task_with(%s, %s, %s, id => %s, key => %s)"
        values = (task.name, json.dumps([argument]), json.dumps(options), id, key)
        return self._connection.execute(query, values).fetchone()[0]

    def signal(self, task: Any, id: str, name: str) -> bool:
        return self._connection.execute("SELECT quark.signal_task(%s, %s, %s)", (task.name, id, name)).fetchone()[0]


class Native(Blocking):
    """A program in Rust or C++, which answers each line of JSON with another."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def _ask(self, *request: Any) -> Any:
        print(json.dumps(request), file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())

    def start(self, task: Any, argument: Any, **options: Any) -> str:
        return self._ask("start", task.name, argument, options)

    def signal(self, task: Any, id: str, name: str) -> bool:
        return self._ask("signal", task.name, id, name)

    def result(self, task: Any, job: str) -> Any:
        return self._ask("result", job)

    def status(self, task: Any, job: str) -> str:
        return self._ask("status", job)

    def cancel(self, task: Any, job: str) -> None:
        self._ask("cancel", job)


IN_PYTHON = {"async": Async, "Django": Django, "psycopg": Psycopg, "SQLAlchemy": SqlAlchemy, "SQL": Sql}
IN_TRANSACTIONS = ("psycopg", "Django", "SQLAlchemy", "SQL")
