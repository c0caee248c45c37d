"""A Redis that would lose its data, that is full, or that has lost a job."""

import asyncio
import secrets
import subprocess
import sys

import pytest
import redis
import sqlalchemy.orm

import quark
import quark.sqlalchemy
from command_for_tests import ENVIRONMENT, child, wrong
from quark.admin import Admin
from support import LIMIT, OwnRedis, until

ONE_AT_A_TIME = quark.Limit("one at a time", at_once=1)
rendered = []

PROGRAM = """
import pathlib, time, quark

def pack() -> None:
    print("packing", flush=True)
    while not pathlib.Path("packed").exists():
        time.sleep(0.01)

@quark.task
async def with_steps() -> None:
    await quark.step("charge", print, "charged")
    await quark.step("pack", pack)
    await quark.step("ship", print, "shipped")

@quark.task
def without_steps() -> None:
    pack()
"""


@quark.task
def render_page(page: int) -> int:
    rendered.append(page)
    return page


@quark.task
async def render_book() -> int:
    first = await quark.step("cover", int, "100").limit(ONE_AT_A_TIME)
    return first + await quark.step("page", render_page, 101)


@pytest.fixture(autouse=True)
def settings():
    rendered.clear()
    yield
    quark.configure(storage=None)


def worker_on(url):
    return quark.Silo(membership=url, storage=url, tasks=[render_page, render_book], start_timeout=5)


async def test_a_redis_without_an_append_only_file_is_refused_before_anything_is_stored():
    password = secrets.token_hex(8)
    with OwnRedis("--appendonly", "no", "--requirepass", password, "--rename-command", "CONFIG", "") as server:
        url = server.url.replace("//", f"//:{password}@")
        quark.configure(storage=url)
        with pytest.raises(
            quark.StorageUnavailableError, match=r"`appendonly no`.*CONFIG SET appendonly yes.*allow_loss=true"
        ) as error:
            await render_page.astart(1)
        with redis.Redis.from_url(url) as db:
            assert db.keys() == []
        with pytest.raises(quark.StorageUnavailableError, match="appendonly no"):
            await worker_on(url).start()
        said = wrong("jobs", "list", "--storage", url)
        assert "appendonly no" in said and password not in said + str(error.value)


async def test_such_a_redis_is_a_membership_and_a_store_whose_url_accepts_the_loss():
    with OwnRedis("--appendonly", "no") as server:
        quark.configure(storage=(url := f"{server.url}?allow_loss=true"))
        async with worker_on(url), quark.Client(membership=server.url) as client:
            assert len(client.silos()) == 1
            assert await (await render_page.astart(7)).result(LIMIT) == 7


async def test_replicas_take_the_place_of_the_file():
    plain = ("--appendonly", "no", "--repl-diskless-sync-delay", "0")
    with OwnRedis(*plain) as primary, OwnRedis(*plain, "--replicaof", "127.0.0.1", primary.url.rpartition(":")[2]):
        with redis.Redis.from_url(primary.url) as db:
            await until("the replica follows", lambda: db.set("probe", 1) and db.wait(1, 100) == 1)
        quark.configure(storage=(url := f"{primary.url}?replicas=1"))
        async with worker_on(url):
            assert await (await render_page.astart(7)).result(LIMIT) == 7


async def test_confirmed_jobs_survive_a_kill_of_a_redis_that_forbids_config():
    with OwnRedis("--appendonly", "yes", "--appendfsync", "always", "--rename-command", "CONFIG", "") as server:
        quark.configure(storage=server.url)
        for page in range(5):
            await render_page.astart(page)
        server.kill()
        server.start()
        async with worker_on(server.url):
            await until("all have run", lambda: sorted(rendered) == list(range(5)))


async def test_a_full_redis_refuses_each_kind_of_start():
    with OwnRedis() as server, redis.Redis.from_url(server.url) as db:
        quark.configure(storage=server.url)
        await render_page.using(id="late", delay=3600).astart(1)
        db.config_set("maxmemory", 1)
        kinds = [
            {},
            {"idempotency_key": "new"},
            {"id": "late"},
            {"id": "late", "if_exists": "replace"},
            {"expires": 60},
        ]
        # Together, because each waits for room until its timeout.
        errors = await asyncio.gather(*(render_page.using(**kind).astart(2) for kind in kinds), return_exceptions=True)
        assert all(
            isinstance(error, quark.StorageUnavailableError) and "raise maxmemory" in str(error) for error in errors
        ), errors
        assert Admin().jobs(status="open").count() == 1


async def test_a_full_redis_lets_jobs_end_and_be_cancelled():
    with OwnRedis() as server, redis.Redis.from_url(server.url) as db:
        quark.configure(storage=server.url)
        doomed, *pages = [await render_page.astart(page) for page in range(10)]
        late = await render_page.using(id="late", delay=3600).astart(50)
        book = await render_book.astart()
        db.config_set("maxmemory", 1)
        await doomed.cancel()
        async with worker_on(server.url):
            assert [await job.result(LIMIT) for job in (*pages, book)] == [*range(1, 10), 201]
            await late.cancel()
            await until("none is open", lambda: Admin().jobs(status="open").count() == 0)
        assert [await job.status() for job in (doomed, late)] == ["cancelled"] * 2
        assert sorted(rendered) == [*range(1, 10), 101]


@pytest.mark.parametrize("task", ["with_steps", "without_steps"])
async def test_a_job_that_the_store_has_lost_is_logged_as_lost(tmp_path, task):
    (tmp_path / "shop.py").write_text(PROGRAM)
    with OwnRedis() as server, redis.Redis.from_url(server.url) as db:
        options = {"cwd": tmp_path, "env": {**ENVIRONMENT, "QUARK_STORAGE": server.url}, "stderr": subprocess.STDOUT}
        with child("run", "shop.py", **options) as worker:
            worker.wait_for("running ")
            with child("-c", f"import shop; print(shop.{task}.start().id)", command=[sys.executable], **options) as web:
                job = web.wait_for(rf"^({task}:\S+)\n").group(1)
            worker.wait_for("packing")
            db.delete(*db.keys("*job*"))
            (tmp_path / "packed").touch()
            worker.wait_for(rf"(?i)error.*{task} is lost.*{job}")
            assert "next worker" not in worker.text and "shipped" not in worker.text


def test_a_session_refuses_a_redis_without_a_file_before_its_commit(monkeypatch):
    with OwnRedis("--appendonly", "no") as server:
        monkeypatch.setenv("QUARK_STORAGE", server.url)
        with sqlalchemy.orm.Session(sqlalchemy.create_engine("sqlite://")) as session, session.begin():
            with pytest.raises(quark.StorageUnavailableError, match="appendonly"):
                quark.sqlalchemy.start(session, render_page, 1)
