"""Actors that move between silos in processes of their own."""

import asyncio
import collections
import os
import signal
import subprocess
import sys
from typing import Counter, List

import pytest

import quark
from cart_silos import Cart, Process
from support import LIMIT, until

CARTS = 40
CALLERS = 8


class Load:
    """Keeps adding items to carts, and counts the answered calls for each cart."""

    def __init__(self, client: quark.Client) -> None:
        self._client, self._is_over = client, False
        self.added: Counter[str] = collections.Counter()

    async def _call(self, first: int) -> None:
        number = first
        while not self._is_over:
            cart, number = str(number % CARTS), number + CALLERS + 1
            await self._client.actor(Cart, cart, timeout=3 * LIMIT).add("apple")
            self.added[cart] += 1

    async def reach_all_carts(self) -> None:
        before = self.added.copy()
        await until("every cart was called", lambda: len(self.added - before) == CARTS)

    async def __aenter__(self) -> "Load":
        self._calls = [asyncio.ensure_future(self._call(number)) for number in range(CALLERS)]
        return self

    async def __aexit__(self, *error: object) -> None:
        self._is_over = True
        await asyncio.gather(*self._calls)  # Raises the error of a failed call.


async def test_carts_without_a_store_keep_their_contents_while_silos_restart(redis_url: str, cluster_name: str):
    silos: List[Process] = [await Process("a", redis_url, cluster_name).start()]
    try:
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            async with Load(client) as load:
                for silo_id in "bc":
                    silos.append(await Process(silo_id, redis_url, cluster_name).start())
                for _ in range(3):
                    oldest = silos.pop(0)
                    await oldest.leave()
                    reasons = {end.partition(" ")[2] for end in oldest.ends}
                    assert "stopped" in reasons and reasons <= {"stopped", "moved"}, oldest.ends
                    silos.append(await Process(oldest.silo_id, redis_url, cluster_name).start())
            contents = [await client.actor(Cart, str(cart)).items() for cart in range(CARTS)]
            assert [content["apple"] for content in contents] == [load.added[str(cart)] for cart in range(CARTS)]
        assert any(end.endswith(" moved") for silo in silos for end in silo.ends), "carts move to silos that join"
    finally:
        for silo in silos:
            await silo.kill()


@pytest.mark.parametrize("has_store", [True, False])
async def test_an_update_and_its_rollback_under_load_lose_nothing(
    has_store: bool, redis_url: str, cluster_name: str, monkeypatch: pytest.MonkeyPatch
):
    settings = (redis_url, cluster_name, redis_url if has_store else None)
    silos = [await Process(silo_id, *settings).start() for silo_id in "ab"]
    try:
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            async with Load(client) as load:
                for version in "221":
                    await load.reach_all_carts()
                    monkeypatch.setenv("CART_VERSION", version)
                    oldest = silos.pop(0)
                    await oldest.leave()
                    silos.append(await Process(oldest.silo_id, *settings).start())
                await load.reach_all_carts()
            await (silos[0].kill() if has_store else silos[0].leave())
            await until("only the first version is left", lambda: len(client.silos()) == 1)
            contents = [await client.actor(Cart, str(cart)).items() for cart in range(CARTS)]
            assert [content["apple"] for content in contents] == [load.added[str(cart)] for cart in range(CARTS)]
    finally:
        for silo in silos:
            await silo.kill()


@pytest.mark.parametrize("has_store", [True, False])
async def test_an_actor_that_moves_ends_first_and_brings_its_state(has_store: bool, cluster_name: str):
    ends: List[str] = []

    class Visitor(quark.Actor[List[str]]):
        async def visit(self) -> List[str]:
            self.state.append(self.silo.silo_id)
            return self.state

        async def on_deactivate(self, reason: str) -> None:
            ends.append(f"{self.id} {reason} at {self.silo.silo_id}")

    options = {
        "membership": f"memory://{cluster_name}",
        "actors": [Visitor],
        "storage": f"memory://{cluster_name}" if has_store else None,
    }
    async with quark.Silo("a", **options) as a:
        assert [await a.actor(Visitor, str(number)).visit() for number in range(20)] == [["a"]] * 20
        async with quark.Silo("b", **options) as b:
            seen = [await a.actor(Visitor, str(number)).visit() for number in range(20)]
            there = [number for number in range(20) if b.owns("Visitor", str(number))]
            assert seen == [["a", "b" if number in there else "a"] for number in range(20)] and 0 < len(there) < 20
            assert sorted(ends) == sorted(f"{number} moved at a" for number in there)
            ends.clear()
        assert sorted(ends) == sorted(f"{number} stopped at b" for number in there)


async def test_a_silo_that_was_suspended_reads_the_states_again(redis_url, cluster_name, tmp_path):
    storage = f"sqlite:{tmp_path / 'carts.db'}"
    async with Process("a", redis_url, cluster_name, storage) as suspended:
        async with quark.Silo("b", membership=redis_url, cluster=cluster_name, actors=[Cart], storage=storage) as silo:
            await until("both silos are seen", lambda: len(silo.silos()) == 2)
            name = next(name for name in map(str, range(100)) if silo.owner("Cart", name) == "a")
            await silo.actor(Cart, name).add("apple")
            # The hand-over for this call shows that "a" knows of its peer too.
            await silo.actor(Cart, next(name for name in map(str, range(100)) if silo.owns("Cart", name))).items()
            os.kill(suspended.pid, signal.SIGSTOP)
            os.waitid(os.P_PID, suspended.pid, os.WSTOPPED)  # On a busy machine, it may renew its lease until then.
            # Stands for a silo that takes over, and of which the suspended one never hears.
            async with quark.Silo("c", membership="memory://c", cluster=cluster_name, actors=[Cart], storage=storage) as other:
                await other.actor(Cart, name).add("apple")
            await asyncio.sleep(3.1)  # The lease under which a silo serves.
            os.kill(suspended.pid, signal.SIGCONT)
            await until("the object ends", lambda: f"{name} failed" in suspended.ends)
            assert await silo.actor(Cart, name, retry=True).items() == {"apple": 2}


SLEEPER = """
import asyncio, os, signal, sys, quark

class Order(quark.Actor):
    @quark.job
    async def run(self) -> None:
        await quark.step("look up", int)
        if self.silo.silo_id == "a":
            os.kill(os.getpid(), signal.SIGSTOP)
        await quark.step("pay", print, "paid by", self.silo.silo_id)

async def main(name, url, cluster, storage):
    async with quark.Silo(name, membership=url, cluster=cluster, storage=storage, actors=[Order], heartbeat=1) as silo:
        if name == "a":
            await quark.enqueue(silo.actor(Order, "7").run)
        while [job.status async for job in silo.jobs(Order)] != ["done"]:
            await asyncio.sleep(0.1)

asyncio.run(main(*sys.argv[1:]))
"""


def test_a_silo_that_was_suspended_begins_no_step_of_a_job_that_another_has_taken_over(redis_url, cluster_name, tmp_path):
    def command(name):
        return [sys.executable, "-c", SLEEPER, name, redis_url, cluster_name, f"sqlite:{tmp_path / 'orders.db'}"]

    with subprocess.Popen(command("a"), text=True, stdout=subprocess.PIPE) as suspended:
        try:
            os.waitpid(suspended.pid, os.WUNTRACED)
            assert subprocess.run(command("b"), text=True, stdout=subprocess.PIPE, timeout=2 * LIMIT).stdout == "paid by b\n"
            suspended.send_signal(signal.SIGCONT)
            assert suspended.communicate(timeout=LIMIT)[0] == ""
        finally:
            suspended.kill()
