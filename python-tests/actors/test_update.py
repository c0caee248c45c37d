"""Follows the steps under "Updating Quark" in the manual, with processes of the last release and of this one."""

import asyncio
import contextlib
import json
import os
import secrets
import shutil
import signal
import sqlite3
import sys
from collections import Counter
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import redis

from programs import LIMIT, Program
from support import OwnRedis, eventually, postgres_program, until

OLD, NEW = os.environ.get("QUARK_TEST_RELEASED_PYTHON"), sys.executable

pytestmark = [
    pytest.mark.one_python,
    pytest.mark.slow,
    pytest.mark.skipif(not OLD, reason="the released commit is not in this clone"),
]
on_each_store = pytest.mark.parametrize("kind", ["sqlite", "redis", "postgres"])
on_postgres = pytest.mark.parametrize("kind", ["postgres"])

FORMATS = {"sqlite": (2, 3), "redis": (2, 3), "postgres": (13, 14)}
#: Seconds for which a start tries again before it raises the error of its store.
START_TIMEOUT = 30
READY = "running record, order"
UPDATED = "the store is updated"
UNFINISHED = "IncompatibleError: .*has not ended; a worker"


class Refused(Exception):
    """Has the class and the message of a client's error."""


class Client:
    def __init__(self, process):
        self.process = process

    async def __call__(self, expression):
        self.process.stdin.write(f"{expression}\n".encode())
        answer = json.loads(await asyncio.wait_for(self.process.stdout.readline(), START_TIMEOUT + LIMIT))
        if "error" in answer:
            raise Refused(answer["error"])
        return answer["value"]

    async def refuses(self, expression, pattern):
        with pytest.raises(Refused, match=pattern):
            await self(expression)

    async def stop(self):
        self.process.stdin.close()
        await asyncio.wait_for(self.process.wait(), LIMIT)


class Shop:
    """One installation of `updated_shop.py`: its folder, its store and its processes."""

    def __init__(self, kind, url, folder, processes):
        self.kind, self.url, self.folder, self._processes = kind, url, folder, processes
        self._variables = {"QUARK_STORAGE": url}
        shutil.copy(Path(__file__).with_name("updated_shop.py"), folder / "shop.py")
        (folder / "ledger").touch()

    async def run(self, *command):
        program = Program(*command, folder=self.folder, variables=self._variables)
        return await self._processes.enter_async_context(program)

    async def quark(self, python, *arguments):
        return await self.run(python, "-m", "quark", *arguments)

    async def worker(self, python):
        return await self.quark(python, "run", "shop")

    async def client(self, python):
        pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE, "limit": 1 << 20}
        variables = {**os.environ, **self._variables}
        client = Client(
            await asyncio.create_subprocess_exec(python, "shop.py", cwd=self.folder, env=variables, **pipes)
        )
        self._processes.push_async_callback(client.stop)
        return client

    async def left_by_the_release(self, labels):
        """Starts a job for each label, which is also its key. Returns their ids."""
        if self.kind == "postgres":
            await (await self.schema(OLD)).ends()
        client = await self.client(OLD)
        ids = await client(f"start_many({labels})")
        await client.stop()
        return ids

    async def schema(self, python):
        script = '"$0" -m quark schema | "$1" --no-psqlrc "$2"'
        return await self.run("sh", "-c", script, python, str(postgres_program("psql")), self.url)

    def ledger(self):
        return Counter((self.folder / "ledger").read_text().splitlines())

    async def has_run(self, labels):
        await until("the jobs have run", lambda: set(labels) <= set(self.ledger()), LIMIT)

    async def has_run_once(self, labels, *workers):
        """Stops the workers. No other job has run, and none is left that could."""
        await self.has_run(labels)
        for worker in workers:
            await stop(worker)
        assert self.ledger() == Counter(labels)
        listed = await (await self.quark(NEW, "jobs", "list", "--json")).ends()
        assert {json.loads(line)["status"] for line in listed.splitlines()} == {"done"}

    @property
    def both_formats(self):
        found, needed = FORMATS[self.kind]
        return f"IncompatibleError: .*has format {found}, and this release needs format {needed}; stop all processes"

    def sql(self, statement, *values):
        if self.kind == "postgres":
            connection = psycopg.connect(self.url, autocommit=True)
        else:
            connection = sqlite3.connect(self.url.removeprefix("sqlite:"), isolation_level=None)
        with contextlib.closing(connection):
            cursor = connection.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

    def contents(self):
        """Returns all rows of the store, without those of the membership."""
        if self.kind == "redis":
            with redis.Redis.from_url(self.url) as server:
                read = {b"string": server.get, b"hash": server.hgetall, b"zset": lambda key: server.zrange(key, 0, -1)}
                return {key: read[server.type(key)](key) for key in server.keys("quark:{*")}
        if self.kind == "postgres":
            tables = [f"quark.{name}" for name in "format actor answer queue message job entry".split()]
        else:
            tables = [name for (name,) in self.sql("SELECT name FROM sqlite_master WHERE type = 'table'")]
        return {table: Counter(self.sql(f"SELECT * FROM {table}")) for table in tables}

    def has_converted_a_key(self):
        if self.kind == "redis":
            with redis.Redis.from_url(self.url) as server:
                tables = (key for key in server.keys("quark:{00?}:answer-rows"))
                return any(b" \0" in row[:24] for table in tables for row in server.hvals(table))
        table = "quark.answer" if self.kind == "postgres" else "answer"
        return any(body[:1] == b"\0" for (body,) in self.sql(f"SELECT body FROM {table}"))

    def damage(self, job):
        task, id, number = job.split(":")
        if self.kind == "redis":
            with redis.Redis.from_url(self.url) as server:
                [key] = server.keys(f"quark:*:job:{task}:{id}:{number}")
                server.hset(key, "body", b"\xff\xff")
        elif self.kind == "postgres":
            self.sql("UPDATE quark.job SET body = %s WHERE id = %s", b"\xff\xff", id)
        else:
            self.sql(
                "UPDATE job_value SET body = ? WHERE journal = (SELECT journal FROM job WHERE id = ?)", b"\xff\xff", id
            )


async def stop(worker):
    worker.process.terminate()
    await worker.ends()


async def fails(program, pattern):
    await program.shows(pattern)
    assert await asyncio.wait_for(program.process.wait(), LIMIT) != 0, program.output


@contextlib.contextmanager
def empty_store(kind, folder, request):
    if kind == "sqlite":
        yield f"sqlite:{folder}/jobs.db"
    elif kind == "redis":
        with OwnRedis() as server:
            yield server.url
    else:
        server, name = request.getfixturevalue("postgres_url"), f"update_{secrets.token_hex(6)}"
        with psycopg.connect(server, autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {name}")
            yield urlsplit(server)._replace(path=name).geturl()
            connection.execute(f"DROP DATABASE {name} WITH (FORCE)")


@contextlib.asynccontextmanager
async def new_shop(kind, folder, request):
    folder.mkdir()
    with empty_store(kind, folder, request) as url:
        async with contextlib.AsyncExitStack() as processes:
            yield Shop(kind, url, folder, processes)


@pytest.fixture
async def shop(kind, tmp_path, request):
    async with new_shop(kind, tmp_path / kind, request) as shop:
        yield shop


@pytest.fixture
def on_all_stores_at_once(tmp_path, request, postgres_url):
    """Runs a test that mostly waits, for a lease or a timeout."""

    async def on_one(test, kind):
        async with new_shop(kind, tmp_path / kind, request) as shop:
            await test(shop)

    async def on_all(test):
        outcomes = await asyncio.gather(*(on_one(test, kind) for kind in FORMATS), return_exceptions=True)
        for kind, error in zip(FORMATS, outcomes):
            if error:
                print(f"on {kind}: {error!r}")
        for error in filter(None, outcomes):
            raise error

    return on_all


@on_each_store
@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
async def test_a_new_worker_updates_only_after_the_old_one_has_ended_and_each_job_runs_once(shop, end):
    old_worker, old, new = await shop.worker(OLD), await shop.client(OLD), await shop.client(NEW)
    await old_worker.shows(READY)
    ids = {"done": await old("start('done', key='done')")}
    order = await old("order.start('tea').id")

    async def has_settled():
        return await old(f"[quark.find_job(id).status() for id in {[ids['done'], order]}]") == ["done", "waiting"]

    await eventually(has_settled)
    await fails(await shop.worker(NEW), "workers of that format are alive|other processes have the file open")
    await new.refuses("start('too early')", shop.both_formats)
    assert await old("record.start('beside the refusal').result()") == "beside the refusal"

    old_worker.process.send_signal(end)
    await old_worker.process.wait()
    await old("start('plain')")
    ids["keyed"] = await old("start('keyed', key='keyed')")
    [ids["many"]] = await old("start_many(['many'])")
    if shop.kind == "postgres":
        ids["in transaction"] = await old("start_in_transaction('in transaction', key='in transaction')")
    await old.stop()

    worker = await shop.worker(NEW)
    await worker.shows(UPDATED)
    for key, id in ids.items():
        assert await new(f"start({key!r}, key={key!r})") == id
        await new.refuses(f"start('other', key={key!r})", "other arguments")
        assert await new(f"quark.find_job({id!r}).result()") == key
        if shop.kind == "postgres":
            assert await new(f"start_in_transaction({key!r}, key={key!r})") == id
    await new(f"quark.find_job({order!r}).signal('paid')")
    assert await new(f"quark.find_job({order!r}).result()") == "tea shipped"
    await new("start('new')")
    await shop.has_run_once([*ids, "beside the refusal", "plain", "tea reserved", "tea shipped", "new"], worker)


async def test_old_processes_that_still_run_or_start_later_get_an_error_and_store_nothing(on_all_stores_at_once):
    await on_all_stores_at_once(shut_out_old_processes)


async def shut_out_old_processes(shop):
    labels, starts = ["left"], ["start({!r})", "start({0!r}, key={0!r})", "start_many([{!r}])"]
    if shop.kind == "postgres":
        starts += ["start_in_transaction({!r})", "start_in_transaction({0!r}, key={0!r})"]
    await shop.left_by_the_release(labels)
    running = {start: await shop.client(OLD) for start in starts}
    for start, client in running.items():
        labels.append(f"early {len(labels)}")
        await client(start.format(labels[-1]))
    if shop.kind == "sqlite":
        before = shop.contents()
        await fails(await shop.worker(NEW), "while other processes have the file open; stop them")
        assert shop.contents() == before
        while running:
            await running.popitem()[1].stop()

    await shop.has_run_once(labels, await shop.worker(NEW))
    before = shop.contents()

    async def is_refused(client, start):
        error = "WRONGTYPE" if shop.kind == "redis" else "format 14"
        # A direct start tries again by itself. After its first error, one in a transaction might take another way.
        for _ in range(2 if "transaction" in start else 1):
            await client.refuses(start.format("late"), error)

    async def start_later():
        later, format = await shop.client(OLD), f"format {FORMATS[shop.kind][1]}"
        for start in starts * 2:
            await later.refuses(start.format("late"), format)
        await fails(await shop.worker(OLD), format)

    await asyncio.gather(start_later(), *(is_refused(client, start) for start, client in running.items()))
    assert shop.contents() == before


async def test_two_workers_at_once_complete_an_update_that_was_killed(on_all_stores_at_once):
    await on_all_stores_at_once(complete_a_killed_update)


async def complete_a_killed_update(shop):
    # The update converts 1,000 keys at a time, so some are left at the kill.
    labels = [f"job {number}" for number in range(1200)]
    ids, new = await shop.left_by_the_release(labels), await shop.client(NEW)
    await new.refuses("start('too early')", shop.both_formats)
    killed = await shop.worker(NEW)
    await killed.shows("is being updated")

    async def has_begun():
        with pytest.raises(Refused, match="IncompatibleError") as refusal:
            await new("start('too early')")
        return "has not ended" in str(refusal.value)

    await eventually(has_begun)
    await until("a key is converted", shop.has_converted_a_key)
    killed.process.kill()
    await killed.process.wait()
    await new.refuses("start('too early')", UNFINISHED)
    assert not shop.ledger()

    workers = [await shop.worker(NEW), await shop.worker(NEW)]
    for worker in workers:
        await worker.shows(READY)
    assert await new(f"start_many({labels})") == ids
    await shop.has_run_once(labels, *workers)


@on_each_store
async def test_the_log_names_a_damaged_job_and_the_others_run(shop):
    _, damaged, _ = await shop.left_by_the_release(["before", "damaged", "after"])
    shop.damage(damaged)
    worker = await shop.worker(NEW)
    [advice] = await worker.shows(f"a job is damaged in the store(.*){damaged}")
    await worker.shows("a message is set aside")
    await shop.has_run_once(["before", "after"], worker)
    assert damaged.rpartition(":")[2] in await (await shop.quark(NEW, "messages", "list")).ends()
    await (await shop.quark(NEW, "messages", "drop", *damaged.split(":"))).ends()
    assert "`quark messages drop`" in advice


@on_postgres
async def test_the_owner_runs_the_script_for_workers_with_another_role(shop):
    [id] = await shop.left_by_the_release(["left"])
    role = f"shop_{secrets.token_hex(6)}"
    shop.sql(f"CREATE ROLE {role}")
    for grant in [
        "USAGE ON SCHEMA quark",
        "SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA quark",
        "TRUNCATE ON quark.link",
        "USAGE ON ALL SEQUENCES IN SCHEMA quark",
        "EXECUTE ON ALL FUNCTIONS IN SCHEMA quark",
    ]:
        shop.sql(f"GRANT {grant} TO {role}")
    as_role = ("run", "shop", "--storage", f"{shop.url}{'&' if '?' in shop.url else '?'}options=-crole%3D{role}")
    new, old_worker = await shop.client(NEW), await shop.quark(OLD, *as_role)
    await shop.has_run(["left"])

    await (await shop.schema(NEW)).shows("ERROR: .*format 13, and workers of that format are alive")
    await stop(old_worker)
    await shop.left_by_the_release(["queued"])
    await fails(await shop.quark(NEW, *as_role), r"only the owner of its tables .* `quark schema \| psql")
    await new.refuses("start('too early')", shop.both_formats)
    await new.refuses("start_in_transaction('too early')", "IncompatibleError: .*format.*stop all processes")

    assert "ERROR" not in await (await shop.schema(NEW)).ends()
    await new.refuses("start('too early')", UNFINISHED)
    await new.refuses("start_in_transaction('left', key='left')", UNFINISHED)
    worker = await shop.quark(NEW, *as_role)
    await worker.shows(UPDATED)
    assert await new("start_in_transaction('left', key='left')") == id
    await shop.has_run_once(["left", "queued"], worker)


@on_postgres
async def test_the_script_finds_a_worker_with_another_membership_and_gives_its_objects_to_the_owner(shop):
    owner = f"owner_{secrets.token_hex(6)}"
    shop.sql(f"CREATE ROLE {owner}")
    shop.sql(f"GRANT CREATE ON DATABASE {urlsplit(shop.url).path[1:]} TO {owner}")
    as_owner = f"{shop.url}{'&' if '?' in shop.url else '?'}options=-crole%3D{owner}"
    old_worker = await shop.quark(OLD, "run", "shop", "--storage", as_owner, "--membership", "memory://elsewhere")
    await old_worker.shows(READY)
    for _ in range(3):  # A worker that has only just started sends more kinds of statements than an idle one.
        await (await shop.schema(NEW)).shows(r"ERROR: .*workers of that format are alive \(the server process")
    await stop(old_worker)

    assert "ERROR" not in await (await shop.schema(NEW)).ends()
    of_turns = "SELECT relowner::regrole::text FROM pg_class WHERE oid = 'quark.turn'::regclass"
    of_starts = "SELECT proowner::regrole::text FROM pg_proc WHERE oid = 'quark.start_prepared'::regproc"
    assert shop.sql(f"{of_turns} UNION {of_starts}") == [(owner,)]


@on_postgres
async def test_a_subscriber_that_was_updated_first_takes_the_mark_of_its_publisher(shop):
    await shop.left_by_the_release(["left"])
    assert "ERROR" not in await (await shop.schema(NEW)).ends()
    before = shop.contents()
    # The worker of a subscription writes in this role.
    shop.sql("SET session_replication_role = replica; INSERT INTO quark.format VALUES ('update of quark', 13, '')")
    assert shop.contents() == before


@on_postgres
async def test_migrate_of_django_updates_the_store_without_a_worker(shop):
    given = psycopg.conninfo.conninfo_to_dict(shop.url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": given.pop("dbname")}
    database.update({name.upper(): given[name] for name in ("host", "port", "user", "password") if name in given})
    apps = ["django.contrib.contenttypes", "quark.django"]
    settings = f"SECRET_KEY = 'test'\nINSTALLED_APPS = {apps}\nDATABASES = {{'default': {database}}}\n"
    (shop.folder / "settings.py").write_text(settings)

    async def migrate(python):
        return await shop.run(python, "-m", "django", "migrate", "--settings", "settings")

    await (await migrate(OLD)).ends()
    old_worker, old, new = await shop.worker(OLD), await shop.client(OLD), await shop.client(NEW)
    await old_worker.shows(READY)
    await fails(await migrate(NEW), "workers of that format are alive")
    await stop(old_worker)
    id = await old("start_in_transaction('left', key='left')")
    await old.stop()
    await new.refuses("start('too early')", shop.both_formats)

    await (await migrate(NEW)).ends()
    assert await new("start('left', key='left')") == id
    await new("start_in_transaction('new', key='new')")
    worker = await shop.worker(NEW)
    await shop.has_run_once(["left", "new"], worker)
    assert UPDATED not in worker.output


@pytest.mark.parametrize("kind", ["sqlite", "redis"])
async def test_migrate_of_django_updates_a_store_that_is_not_its_database(shop):
    [id] = await shop.left_by_the_release(["left"])
    databases = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "django.db"}}
    apps = ["django.contrib.contenttypes", "quark.django"]
    (shop.folder / "settings.py").write_text(f"SECRET_KEY = 'test'\nINSTALLED_APPS = {apps}\nDATABASES = {databases}\n")
    await (await shop.run(NEW, "-m", "django", "migrate", "--settings", "settings")).ends()
    assert await (await shop.client(NEW))("start('left', key='left')") == id
