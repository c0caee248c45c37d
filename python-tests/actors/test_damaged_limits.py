"""A limit whose state cannot be read gives out no slots, and says how to reset it."""

import asyncio
import re
import shlex
import subprocess
import sys

import quark
from command_for_tests import run, wrong
from support import LIMIT, eventually, until

#: It runs in a process of its own, because two copies of SQLite in one process break each other's locks.
DAMAGE = """
import sqlite3
with sqlite3.connect("quark.db") as connection:
    connection.execute("UPDATE state SET data = x'ff' WHERE type = 'quark.limit'")
"""


async def test_a_damaged_limit_lets_nothing_begin_until_it_is_reset(quark_cluster, tmp_path, caplog):
    runs, may_end, url = [], asyncio.Event(), f"sqlite:{tmp_path}/quark.db"

    async def work(name):
        runs.append(name)
        await may_end.wait()

    @quark.task
    async def printing(name: str) -> None:
        await quark.step("print", work, name).limit(quark.Limit("printer", at_once=1))

    async with quark_cluster.silo("a", tasks=[printing], storage=url, cluster="shop"):
        await printing.astart("first")
        await until("the first runs", lambda: runs)
        subprocess.run([sys.executable, "-c", DAMAGE], cwd=tmp_path, check=True)
        second = await printing.astart("second")
        await eventually(second.steps)
        await until("the error", lambda: "is damaged" in caplog.text or runs[1:])
        assert runs == ["first"]
        store = "--storage", url, "--cluster", "shop"
        advice = re.search("`quark (.*)` resets it", await asyncio.to_thread(wrong, "limits", *store))[1]
        assert (await asyncio.to_thread(run, *shlex.split(advice), *store)).returncode == 0
        may_end.set()
        await second.result(LIMIT)
