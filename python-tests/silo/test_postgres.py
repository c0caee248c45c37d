"""PostgreSQL as membership and store, as the manual describes it."""

import contextlib
import os
import re
import subprocess
import sys

import pytest

import quark
from support import ROOT, own_postgres, postgres_program


class Counter(quark.Actor[int]):
    async def add(self) -> int:
        self.state += 1
        return self.state


async def test_the_function_for_credentials_serves_membership_and_store(postgres_url, cluster_name):
    asked = []

    def give():
        asked.append(None)
        return "postgres", "a token"

    url = postgres_url.replace("postgres@", "nobody@")
    options = {"membership": url, "storage": url, "cluster": cluster_name, "actors": [Counter]}
    with pytest.raises(quark.QuarkError, match="postgresql://nobody@"):
        await quark.Silo("a", **options).start()
    async with quark.Silo("a", postgres_credentials=give, **options) as silo:
        assert await silo.actor(Counter, "ann").add() == 1
    assert len(asked) >= 2
    with pytest.raises(quark.InvalidArgumentError, match="the membership is not in PostgreSQL"):
        await quark.Silo("a", membership="memory://none", postgres_credentials=give).start()


async def test_the_query_of_the_manual_finds_the_devices_that_are_offline(postgres_url, cluster_name, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "examples" / "devices")
    import devices

    options = {"membership": postgres_url, "storage": postgres_url, "cluster": cluster_name}
    async with quark.Silo("a", actors=[devices.Device], **options) as silo:
        for name, patience in [("talking", 3600), ("silent", 0.01)]:
            monkeypatch.setattr(devices, "PATIENCE", patience)
            await silo.actor(devices.Device, name).report(20.0)
        while not any([state.is_silent async for _, state in silo.states(devices.Device)]):
            pass
    [query, of_jobs] = re.findall(r"```sql\n(SELECT.*?)```", (ROOT / "docs" / "POSTGRES.md").read_text(), re.DOTALL)
    schema = subprocess.check_output([sys.executable, "-m", "quark", "schema"], text=True)
    psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", "--set=ON_ERROR_STOP=1", postgres_url]
    found = subprocess.check_output(psql, input=schema + (query + of_jobs).replace("'quark'", f"'{cluster_name}'"), text=True)
    assert re.fullmatch(r"silent\|20\d\d-\S+\n", found)


ONE_OF_MANY = """
import asyncio, sys, quark

class Counter(quark.Actor[int]):
    async def add(self) -> None:
        self.state += 1

async def main(number, url):
    async with quark.Silo(f"silo-{number}", membership=url, storage=url, actors=[Counter]) as silo:
        while len(silo.silos()) < 100:
            await asyncio.sleep(0.2)
        await asyncio.gather(*(silo.actor(Counter, f"{number}-{each}", retry=True, timeout=500).add() for each in range(3)))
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
            silos.append(stack.enter_context(subprocess.Popen(program, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)))
            stack.callback(silos[-1].kill)
        assert {silo.stdout.readline() for silo in silos} == {"ready\n"}
        for silo in silos:
            print(url, file=silo.stdin, flush=True)
        assert {silo.stdout.readline() for silo in silos} == {"answered\n"}
        query = "SELECT sum(state::int8), current_setting('max_connections') FROM quark.states"
        assert subprocess.check_output([postgres_program("psql"), "--no-psqlrc", "-qtA", "-c", query, url], text=True) == "300|100\n"
