"""Writes the stores that are kept in `quark-actors/testdata`, and loads copies of them.

The stores of one program share a `stem`, such as `testdata/0.2.0/jobs`, and differ in their suffixes.
"""

import asyncio
import codecs
import contextlib
import re
import shutil
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import redis

import quark
from command_for_tests import printed
from support import OwnRedis, own_postgres, postgres_program

TESTDATA = Path(__file__).parents[2] / "quark-actors/testdata"
CLUSTER = "kept"


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


async def command(store, *arguments):
    options = ("--storage", store, "--cluster", CLUSTER)
    return await asyncio.to_thread(output, sys.executable, "-m", "quark", *arguments, *options)


async def advance_to(cluster, moment):
    await cluster.advance(max(moment - quark.now(), timedelta()))


def dump_sqlite(store, stem):
    """Another process does it, because two copies of SQLite in one process do not see each other's locks."""
    program = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('VACUUM INTO ?', sys.argv[2:])"
    output(sys.executable, "-c", program, store.removeprefix("sqlite:"), f"{stem}.db")


@contextlib.contextmanager
def loaded_sqlite(stem, folder):
    yield f"sqlite:{shutil.copy(f'{stem}.db', folder)}"


def dump_redis(store, stem):
    """The file has commands as `redis-cli` reads them."""

    def quoted(word):
        data = word if isinstance(word, bytes) else str(word).encode()
        return '"' + re.sub(rb'[^ -~]|["\\]', lambda found: b"\\x%02x" % found[0][0], data).decode() + '"'

    commands = []
    with redis.Redis.from_url(store) as client:
        for key in sorted(client.keys()):
            kind = client.type(key).decode()
            if kind == "hash":
                commands += [("HSET", key, *pair) for pair in sorted(client.hgetall(key).items())]
            elif kind == "zset":
                members = client.zrange(key, 0, -1, withscores=True)
                commands += [("ZADD", key, f"{score:.17g}", member) for member, score in members]
            elif kind == "set":
                commands += [("SADD", key, member) for member in sorted(client.smembers(key))]
            else:
                commands.append(("SET", key, client.get(key)))
            if (left := client.pttl(key)) > 0:
                commands.append(("PEXPIRE", key, left))
    lines = (" ".join([name, *map(quoted, words)]) + "\n" for name, *words in commands)
    Path(f"{stem}.redis").write_text("".join(lines))


@contextlib.contextmanager
def loaded_redis(stem, _folder):
    with OwnRedis() as server, redis.Redis.from_url(server.url) as client:
        commands = client.pipeline(transaction=False)
        for line in Path(f"{stem}.redis").read_bytes().splitlines():
            words = [codecs.escape_decode(word)[0] for word in re.findall(rb'"([^"]*)"', line)]
            commands.execute_command(line.split()[0].decode(), *words)
        commands.execute()
        yield server.url


def dump_postgres(store, stem):
    dump = output(postgres_program("pg_dump"), "--schema=quark", "--no-owner", "--inserts", store)
    lines = (line for line in dump.splitlines(keepends=True) if line.strip() and not line.startswith(("--", "\\")))
    Path(f"{stem}.postgres.sql").write_text("".join(lines))


def run_sql(store, script):
    """Runs a script in one transaction of PostgreSQL."""
    psql = [postgres_program("psql"), "--no-psqlrc", "-q1", "--set=ON_ERROR_STOP=1", store]
    subprocess.run(psql, input=script, encoding="utf-8", stdout=subprocess.DEVNULL, check=True)


@contextlib.contextmanager
def loaded_postgres(stem, _folder):
    with own_postgres() as url:
        run_sql(url, Path(f"{stem}.postgres.sql").read_text("utf-8"))
        yield url


async def dump_export(store, stem):
    Path(f"{stem}.jsonl").write_text(await command(store, "state", "export"))


@contextlib.contextmanager
def loaded_export(stem, folder):
    store = f"sqlite:{folder}/imported.db"
    printed("state", "import", "--storage", store, "--cluster", CLUSTER, input=Path(f"{stem}.jsonl").read_text())
    yield store


#: Each takes a stem and an empty folder, and gives the URL of a copy for the time of a `with` block.
LOADED = {"sqlite": loaded_sqlite, "redis": loaded_redis, "postgres": loaded_postgres, "export": loaded_export}
