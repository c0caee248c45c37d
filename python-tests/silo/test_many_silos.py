"""A large cluster on one machine. `cargo xtask test` runs nothing beside this file."""

import contextlib
import os
import subprocess
import sys

import pytest

from support import own_postgres, postgres_program

ONE_OF_MANY = """
import asyncio, sys, quark

class Counter(quark.Actor[int]):
    async def add(self) -> None:
        self.state += 1

async def main(number, url):
    async with quark.Silo(f"silo-{number}", membership=url, storage=url, actors=[Counter]) as silo:
        while len(silo.silos()) < 100:
            await asyncio.sleep(0.2)
        counters = [silo.actor(Counter, f"{number}-{each}", retry=True, timeout=500) for each in range(3)]
        await asyncio.gather(*(counter.add() for counter in counters))
        print("answered", flush=True)
        await asyncio.Event().wait()

print("ready", flush=True)
asyncio.run(main(sys.argv[1], input()))
"""


@pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")
@pytest.mark.one_python
@pytest.mark.timeout(600)
def test_a_hundred_silos_start_at_once_behind_pgbouncer():
    with own_postgres("--pgbouncer") as url, contextlib.ExitStack() as stack:
        silos = []
        for number in range(100):
            program = [sys.executable, "-c", ONE_OF_MANY, str(number)]
            silos.append(
                stack.enter_context(subprocess.Popen(program, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            )
            stack.callback(silos[-1].kill)
        assert {silo.stdout.readline() for silo in silos} == {"ready\n"}
        for silo in silos:
            print(url, file=silo.stdin, flush=True)
        assert {silo.stdout.readline() for silo in silos} == {"answered\n"}
        query = "SELECT sum(state::int8), current_setting('max_connections') FROM quark.states"
        psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", "-c", query, url]
        assert subprocess.check_output(psql, text=True) == "300|100\n"
