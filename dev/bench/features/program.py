"""The tasks and actors of the cases. The workers in Rust and C++ have some of them, under the same names."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Generator
from typing import Any

import quark

INTERFACE = os.environ.get("QUARK_BENCH_INTERFACE", "async")
QUICKLY = quark.Retry(pauses=(0.01, 0.01))
ONCE = quark.Retry(attempts=1)
SHARED, QUOTA = quark.Limit("shared", at_once=4), quark.Limit("quota", rate=100_000, per=60)
Steps = Generator[Any, Any, Any]


def _task(**options: Any) -> Callable[[Callable[[int], Any]], Any]:
    """Makes an `async def` or a `def` task of a function. The task runs the steps that a generator yields."""

    def define(body: Callable[[int], Any]) -> Any:
        async def awaiting(number: int) -> int:
            steps, value = body(number), None
            try:
                while steps:
                    value = await steps.send(value)
            except StopIteration:
                pass
            return number

        def blocking(number: int) -> int:
            steps, value = body(number), None
            try:
                while steps:
                    value = steps.send(value).blocking()
            except StopIteration:
                pass
            return number

        return quark.task(name=body.__name__, **options)(awaiting if INTERFACE == "async" else blocking)

    return define


async def _same_async(number: int) -> int:
    return number


def _same_blocking(number: int) -> int:
    return number


same = _same_async if INTERFACE == "async" else _same_blocking


class Declined(quark.ActorError): ...


@_task()
def empty(number: int) -> None: ...


# No worker takes these two.
@_task(queue="nobody")
def parked(number: int) -> None: ...


@_task(queue="nobody")
def yardstick(number: int) -> None: ...


@quark.task
def echo(value: Any) -> Any:
    return value


@quark.task
def alert(job: str, error: str) -> None: ...


def _fail_at_first(error: Exception) -> None:
    if quark.current_job().attempt == 1:
        raise error


@_task(retry=QUICKLY)
def flaky(number: int) -> None:
    _fail_at_first(ConnectionError("the service is down"))


@_task()
def postponed(number: int) -> None:
    _fail_at_first(quark.RetryLater(after=0.1))


@_task(retry=ONCE)
def broken(number: int) -> None:
    _fail_at_first(ValueError(f"there is no row {number}"))


@_task(retry=ONCE, on_failure=alert)
def alerting(number: int) -> None:
    raise ValueError(f"there is no row {number}")


@_task()
def reporting(count: int) -> None:
    for done in range(count):
        quark.current_job().report({"done": done, "total": count})


@_task()
def steps(count: int) -> Steps:
    for number in range(count):
        yield quark.step(f"step {number}", same, number)


@quark.task
async def side_by_side(count: int) -> int:
    return len(await asyncio.gather(*(quark.step(f"step {number}", same, number) for number in range(count))))


@quark.task
async def fan_out(count: int) -> int:
    return len(await asyncio.gather(*(quark.step(f"child {number}", empty, number) for number in range(count))))


@quark.task
async def fan_out_in_coroutines(count: int) -> int:
    async def child(number: int) -> int:
        return 1 + await quark.step(f"child {number}", empty, number)

    return len(await asyncio.gather(*map(child, range(count))))


@quark.task
async def fan_out_to_nobody(count: int) -> int:
    return len(await asyncio.gather(*(quark.step(f"child {number}", parked, number) for number in range(count))))


@_task()
def chain(count: int) -> Steps:
    for number in range(count):
        yield quark.step(f"child {number}", empty, number)


@_task()
def napping(number: int) -> Steps:
    yield quark.sleep("nap", 0.1)


@_task()
def payments(count: int) -> Steps:
    for number in range(count):
        yield quark.until(f"payment {number}", signal="payment")


@_task()
def saga(count: int) -> Steps:
    for number in range(count):
        yield quark.step(f"step {number}", same, number).undo(empty, quark.RESULT)
    raise Declined()


@_task()
def races(count: int) -> Steps:
    for number in range(count):
        yield quark.race(f"race {number}", quark.step("work", same, number), quark.sleep("deadline", 3600))


@_task()
def limited(number: int) -> Steps:
    yield quark.step("work", same, number).limit(SHARED)


@_task()
def within_quota(number: int) -> Steps:
    yield quark.step("work", same, number).limit(QUOTA[str(number % 50)])


@_task()
def on_actor(count: int) -> Steps:
    for number in range(count):
        yield quark.step(f"add {number}", quark.ref("Counter", f"of {count}").add, 1)


@quark.task
async def starter(count: int) -> int:
    for number in range(count):
        await parked.astart(number)
        await quark.step(f"step {number}", same, number)
    return count


@quark.task
def looping(id: str, left: int) -> None:
    if left:
        looping.using(id=id, if_exists="replace").start(id, left - 1)


class Counter(quark.Actor[int]):
    lines = quark.Log[str]()
    members = quark.Map[int, str]()

    async def add(self, amount: int) -> int:
        self.state += amount
        return self.state

    async def fill(self, first: int, count: int) -> None:
        for number in range(first, first + count):
            self.lines.append(f"line {number}")
            self.members[number] = f"member {number}"

    async def read(self, first: int, count: int) -> int:
        return len(await self.lines.read(first, count)) + len(await self.members.items(start=first, limit=count))

    async def announce(self, count: int) -> None:
        for number in range(count):
            self.enqueue(self.silo.actor(Counter, f"{self.id}/{number}").report_to, self.id)

    async def report_to(self, id: str) -> None:
        self.enqueue(self.silo.actor(Counter, id).add, 1)

    async def set_reminders(self, count: int, after: float) -> None:
        for number in range(count):
            self.remind("add", args=(1,), after=after, name=str(number))

    async def count_to(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            yield number

    @quark.interleaved
    async def add_beside(self, amount: int) -> None:
        async with self.turn():
            self.state += amount

    @quark.job
    async def reach(self, goal: int) -> int:
        await quark.until("reached", lambda: self.state >= goal)
        return goal


def _atomic_task(decorator: Callable[[Any], Any], execute: Callable[[str], object]) -> Any:
    def write(number: int) -> int:
        execute(f"INSERT INTO rows VALUES ({number})")
        return number

    return quark.task(name="atomic")(decorator(write))


if INTERFACE == "psycopg":
    import psycopg_pool

    import quark.sql

    _pool = psycopg_pool.ConnectionPool(os.environ["QUARK_STORAGE"], min_size=1, max_size=8, open=True)
    atomic = _atomic_task(quark.sql.atomic(_pool), lambda text: quark.sql.connection().execute(text))
elif INTERFACE == "SQLAlchemy":
    import sqlalchemy.orm

    import quark.sqlalchemy

    _url = os.environ["QUARK_STORAGE"]
    sessions = sqlalchemy.orm.sessionmaker(
        sqlalchemy.create_engine(_url.replace(":", "+psycopg:", 1) if _url.startswith("postgres") else "sqlite://")
    )
    atomic = _atomic_task(
        quark.sqlalchemy.atomic(sessions), lambda text: quark.sqlalchemy.session().execute(sqlalchemy.text(text))
    )
elif INTERFACE == "Django":
    from urllib.parse import urlsplit

    import django
    from django.conf import settings
    from django.db import connection

    _parts = urlsplit(os.environ["QUARK_STORAGE"])
    _database = {"NAME": _parts.path[1:], "USER": _parts.username, "HOST": _parts.hostname, "PORT": _parts.port}
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **_database}}, INSTALLED_APPS=["quark.django"]
    )
    django.setup()
    import quark.django

    atomic = _atomic_task(quark.django.atomic, lambda text: connection.cursor().execute(text))
