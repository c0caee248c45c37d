"""The steps of docs/operating/production.md for backups, run with the commands of that page."""

import asyncio
import contextlib
import os
import re
import subprocess
import sys
import time
import urllib.parse
from pathlib import Path
from typing import Any, AsyncIterator, List

import pytest

import quark
from command_for_tests import CLUSTER, ENVIRONMENT
from support import LIMIT, ROOT, OwnRedis, own_postgres, postgres_program, until


class Log(quark.Actor[List[str]]):
    async def add(self, text: str) -> List[str]:
        self.state.append(text)
        return self.state


@contextlib.asynccontextmanager
async def log_in(storage: str) -> AsyncIterator[Any]:
    async with quark.Silo("a", membership="memory://backups", cluster=CLUSTER, storage=storage, actors=[Log]) as silo:
        yield silo.actor(Log, "ann")


def follow(row: str, folder: Path, url: str = "") -> None:
    """Runs the first command in the row of a table that begins with these cells."""
    page = (ROOT / "docs/operating/production.md").read_text(encoding="utf-8")
    (command,) = re.findall(rf"^\| {re.escape(row)} \| `([^`]+)`", page, re.MULTILINE)
    (folder / "backup").mkdir(exist_ok=True)
    script = 'quark() { "$PYTHON" -m quark "$@"; }; ' + command.replace("URL", f"'{url}'")
    environment = {**ENVIRONMENT, "PYTHON": sys.executable, "QUARK_STORAGE": url}
    if url.startswith("postgres"):
        environment["PATH"] = f"{postgres_program('psql').parent}:{os.environ['PATH']}"
    subprocess.run(["sh", "-c", script], cwd=folder, env=environment, check=True, timeout=LIMIT)


def add_and_crash(url: str, text: str) -> None:
    """Leaves the change in the `-wal` file."""
    program = "import asyncio, os, sys\nfrom command import test_backups\n"
    program += "async def main():\n async with test_backups.log_in(sys.argv[1]) as log:\n"
    program += "  await log.add(sys.argv[2]); os._exit(0)\ntest_backups.CLUSTER = sys.argv[3]; asyncio.run(main())"
    command = [sys.executable, "-c", program, url, text, CLUSTER]
    subprocess.run(command, cwd=Path(__file__).parents[1], check=True, timeout=LIMIT)


async def test_exported_lines_are_restored_into_another_kind_of_store(tmp_path: Path, redis_url: str) -> None:
    url = f"sqlite:{tmp_path}/carts.db"
    async with log_in(url) as log:
        await log.add("saved")
        follow("any | yes", tmp_path, url)
        await log.add("later")
    follow("exported lines", tmp_path, redis_url)
    async with log_in(redis_url) as log:
        assert await log.add("new") == ["saved", "new"]


async def test_the_files_of_sqlite_are_restored(tmp_path: Path) -> None:
    url = f"sqlite:{tmp_path}/carts.db"
    add_and_crash(url, "saved")
    follow("SQLite | no", tmp_path)
    add_and_crash(url, "later")
    follow("files of SQLite", tmp_path)
    async with log_in(url) as log:
        assert await log.add("new") == ["saved", "new"]


async def test_a_dump_of_postgresql_is_restored_over_newer_states(tmp_path: Path) -> None:
    with own_postgres() as url:
        async with log_in(url) as log:
            await log.add("saved")
            follow("PostgreSQL | yes", tmp_path, url)
            await log.add("later")
        follow("dump of PostgreSQL", tmp_path, url)
        async with log_in(url) as log:
            assert await log.add("new") == ["saved", "new"]


async def test_a_cluster_on_a_copy_of_the_database_leaves_the_original_alone() -> None:
    def run(program: str, *arguments: str, given: bytes = b"") -> bytes:
        return subprocess.run([postgres_program(program), *arguments], input=given, capture_output=True, check=True, timeout=LIMIT).stdout

    with own_postgres() as original:
        copy = urllib.parse.urlsplit(original)._replace(path="/drill").geturl()
        run("psql", "-c", "CREATE DATABASE drill", original)
        async with quark.Silo("live", membership=original, storage=original, actors=[Log]) as live:
            await live.actor(Log, "ann").add("saved")
            run("psql", copy, given=run("pg_dump", "--schema=quark", original))
            # The row must not have expired, however slow the machine is.
            assert run("psql", "-Atc", "UPDATE quark.silo SET expires = expires + 3600000 RETURNING id", copy).startswith(b"live")
            async with quark.Silo("drill", membership=copy, storage=copy, actors=[Log]) as drill, quark.Client(membership=copy) as client:
                assert [[silo.silo_id for silo in one.silos()] for one in (live, drill, client)] == [["live"], ["drill"], ["drill"]]
                assert await client.actor(Log, "ann").add("drill") == ["saved", "drill"]
            assert await live.actor(Log, "ann").add("later") == ["saved", "later"]


async def save(redis: OwnRedis) -> None:
    address = urllib.parse.urlsplit(redis.url)
    reader, writer = await asyncio.open_connection(address.hostname, address.port)
    writer.write(b"SAVE\r\n")
    assert await reader.readline() == b"+OK\r\n"
    writer.close()
    await writer.wait_closed()


async def snapshot(redis: OwnRedis) -> None:
    """Also waits for the next second, because Redis tells its start no more exactly."""
    await save(redis)
    later = int(time.time()) + 1.1
    await until("the next second", lambda: time.time() > later)


async def test_nothing_starts_on_a_snapshot_of_redis_whose_silos_write_elsewhere(tmp_path: Path) -> None:
    with OwnRedis("--dir", str(tmp_path), "--appendonly", "no") as original, contextlib.ExitStack() as stack:
        async with quark.Silo("live", membership=original.url, actors=[Log]):
            await snapshot(original)
            copy = stack.enter_context(OwnRedis("--dir", str(tmp_path), "--appendonly", "no")).url
            for drill in (quark.Silo("drill", membership=copy, actors=[Log], start_timeout=2), quark.Client(membership=copy, start_timeout=2)):
                with pytest.raises(quark.MembershipUnavailableError, match="the silo live runs at .* restored copy"):
                    await drill.start()
        async with quark.Silo("drill", membership=copy, actors=[Log]) as restored:
            await until("it is alone", lambda: [silo.silo_id for silo in restored.silos()] == ["drill"])


async def test_a_restart_of_redis_from_its_snapshot_is_not_taken_for_a_copy(tmp_path: Path) -> None:
    with OwnRedis("--dir", str(tmp_path), "--appendonly", "no") as redis:
        async with quark.Silo("live", membership=redis.url, actors=[Log]):
            await snapshot(redis)
            redis.kill()
            redis.start()
            async with quark.Client(membership=redis.url) as client:
                assert [silo.silo_id for silo in client.silos()] == ["live"]


async def test_a_snapshot_is_restored_into_a_redis_with_an_append_only_file(tmp_path: Path) -> None:
    settings = ("--dir", str(tmp_path), "--appendonly", "yes", "--appendfsync", "always")
    with OwnRedis(*settings) as redis:
        async with log_in(redis.url) as log:
            await log.add("saved")
            await save(redis)
            follow("Redis | yes", tmp_path)
            await log.add("later")
    follow("snapshot of Redis", tmp_path)
    for expected in (["saved", "new"], ["saved", "new", "new"]):
        with OwnRedis(*settings) as redis:
            async with log_in(redis.url) as log:
                assert await log.add("new") == expected
