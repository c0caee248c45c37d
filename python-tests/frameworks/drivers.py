"""The same few operations with each driver and framework, and a database with tables of an application."""

import asyncio
import contextlib
import secrets
from urllib.parse import urlsplit

import asyncpg
import psycopg
import psycopg_pool
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import quark
import quark.sql
import quark.sqlalchemy
from support import own_postgres

TABLES = """
CREATE TABLE customer (name text PRIMARY KEY);
CREATE TABLE invoice (customer text REFERENCES customer DEFERRABLE INITIALLY DEFERRED, number int, item int UNIQUE);
INSERT INTO customer VALUES ('ann'), ('bob')"""


class Rollback(Exception):
    pass


class Database:
    def __init__(self, url):
        self.url = url
        self.cluster = f"test-{secrets.token_hex(6)}"

    def rows(self, sql, *values):
        with psycopg.connect(self.url, autocommit=True) as connection:
            cursor = connection.execute(sql, values or None)
            return cursor.fetchall() if cursor.description else None

    def invoices(self):
        return self.rows("SELECT customer, number, item FROM invoice ORDER BY 1, 2")

    def silo(self, *actors, name="a", **options):
        options = {"membership": f"memory://{self.cluster}", "storage": self.url, "cluster": self.cluster, **options}
        return quark.Silo(name, actors=actors, **options)

    def ref(self, *actor, **options):
        return quark.ref(*actor, cluster=self.cluster, **options)


@pytest.fixture(scope="session")
def server():
    class Any(quark.Actor[int]):
        async def get(self) -> None: ...

    async def create_the_store():
        async with database.silo(Any):
            pass

    with own_postgres() as url:
        database = Database(url)
        database.rows(TABLES)
        loop = asyncio.new_event_loop()
        with contextlib.closing(loop):
            loop.run_until_complete(create_the_store())
        yield url


@pytest.fixture
def database(server):
    database = Database(server)
    database.rows("TRUNCATE invoice")
    return database


class Blocking:
    """`atomic` is the decorator, and `execute` runs SQL within such a method. `send` has a transaction of its own."""

    is_async = False

    async def send(self, function, *arguments, commits=True):
        def work():
            with contextlib.suppress(Rollback), self.transaction() as connection:
                sent.append(getattr(self.module, function)(*connection, *arguments))
                if not commits:
                    raise Rollback

        sent = []
        await asyncio.to_thread(work)
        return sent[0]


class Async:
    is_async = True

    async def send(self, function, *arguments, commits=True):
        with contextlib.suppress(Rollback):
            async with self.transaction() as connection:
                sent = await getattr(self.module, function)(connection, *arguments)
                if not commits:
                    raise Rollback
        return sent


class Psycopg(Blocking):
    module = quark.sql

    @contextlib.asynccontextmanager
    async def opened(self, url):
        with psycopg_pool.ConnectionPool(url, min_size=1, max_size=4, kwargs={"row_factory": psycopg.rows.dict_row}) as self.pool:
            self.atomic = quark.sql.atomic(self.pool)
            yield

    @contextlib.contextmanager
    def transaction(self):
        with self.pool.connection() as connection:
            yield [connection]

    def execute(self, sql):
        quark.sql.connection().execute(sql)

    def savepoint(self):
        return quark.sql.connection().transaction()


class AsyncPsycopg(Async):
    module = quark.sql

    @contextlib.asynccontextmanager
    async def opened(self, url):
        async with psycopg_pool.AsyncConnectionPool(url, min_size=1, max_size=4, open=False) as pool:
            self.atomic, self.transaction = quark.sql.atomic(lambda *actor: pool), pool.connection
            yield

    async def execute(self, sql):
        await quark.sql.connection().execute(sql)

    savepoint = Psycopg.savepoint


class Asyncpg(AsyncPsycopg):
    @contextlib.asynccontextmanager
    async def opened(self, url):
        async with asyncpg.create_pool(url, min_size=1, max_size=4) as self.pool:
            self.atomic = quark.sql.atomic(self.pool)
            yield

    @contextlib.asynccontextmanager
    async def transaction(self):
        async with self.pool.acquire() as connection, connection.transaction():
            yield connection


class SqlAlchemy(Blocking):
    module = quark.sqlalchemy

    @contextlib.asynccontextmanager
    async def opened(self, url):
        engine = sqlalchemy.create_engine("postgresql+psycopg:" + url.partition(":")[2])
        self.sessions = sessionmaker(engine)
        self.atomic = quark.sqlalchemy.atomic(self.sessions)
        yield
        engine.dispose()

    @contextlib.contextmanager
    def transaction(self):
        with self.sessions.begin() as session:
            yield [session]

    def execute(self, sql):
        quark.sqlalchemy.session().execute(sqlalchemy.text(sql))

    def savepoint(self):
        return quark.sqlalchemy.session().begin_nested()


class AsyncSqlAlchemy(Async):
    module = quark.sqlalchemy

    @contextlib.asynccontextmanager
    async def opened(self, url):
        engine = create_async_engine("postgresql+asyncpg:" + url.partition(":")[2].partition("?")[0])
        sessions = async_sessionmaker(engine)
        self.atomic, self.transaction = quark.sqlalchemy.atomic(sessions), sessions.begin
        yield
        await engine.dispose()

    async def execute(self, sql):
        await quark.sqlalchemy.session().execute(sqlalchemy.text(sql))

    savepoint = SqlAlchemy.savepoint


class Django(Blocking):
    @contextlib.asynccontextmanager
    async def opened(self, url):
        import django
        from django.conf import settings

        if not settings.configured:
            parts = urlsplit(url)
            login = {"USER": parts.username, "PASSWORD": parts.password or "", "HOST": parts.hostname, "PORT": parts.port}
            settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:], **login}}, USE_TZ=True)
            django.setup()
        settings.DATABASES["default"]["PORT"] = urlsplit(url).port
        import quark.django

        self.module, self.atomic = quark.django, quark.django.atomic
        yield

    @contextlib.contextmanager
    def transaction(self):
        from django.db import connections, transaction

        with contextlib.closing(connections["default"]), transaction.atomic():
            yield []

    def execute(self, sql):
        from django.db import connection

        with connection.cursor() as cursor:
            cursor.execute(sql)

    def savepoint(self):
        from django.db import transaction

        return transaction.atomic()


DRIVERS = {kind.__name__: kind for kind in (Psycopg, AsyncPsycopg, Asyncpg, SqlAlchemy, AsyncSqlAlchemy, Django)}
#: For what does not depend on the driver, only on threads or tasks.
two_drivers = pytest.mark.parametrize("driver", ["Psycopg", "Asyncpg"], indirect=True)
one_driver = pytest.mark.parametrize("driver", ["Psycopg"], indirect=True)


@pytest.fixture(params=DRIVERS)
async def driver(request, server):
    driver = DRIVERS[request.param]()
    async with driver.opened(server):
        yield driver


async def eventually(read, expected):
    """Waits until a coroutine function returns a value."""
    for _ in range(1000):
        if (found := await read()) == expected:
            return
        await asyncio.sleep(0.02)
    assert found == expected, found
