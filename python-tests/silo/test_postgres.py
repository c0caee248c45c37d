"""PostgreSQL as membership and store, as the manual describes it."""

import re
import subprocess
import sys

import pytest

import quark
from support import ROOT, postgres_program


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
    [query, of_jobs] = re.findall(r"```sql\n(SELECT.*?)```", (ROOT / "docs/operating/postgres.md").read_text(), re.DOTALL)
    schema = subprocess.check_output([sys.executable, "-m", "quark", "schema"], text=True)
    psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", "--set=ON_ERROR_STOP=1", postgres_url]
    found = subprocess.check_output(psql, input=schema + (query + of_jobs).replace("'quark'", f"'{cluster_name}'"), text=True)
    assert re.fullmatch(r"silent\|20\d\d-\S+\n", found)
