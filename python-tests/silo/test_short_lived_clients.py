"""Clients that come and go leave a silo as it was. ``QUARK_TEST_CLIENTS`` sets their number; ``pytest -s`` shows the figures."""

import asyncio
import os
import socket
from pathlib import Path
from typing import NamedTuple

import pytest
import redis

import quark
from cart_silos import Cart, MeasuredCart, Process
from support import until

CLIENTS = int(os.environ.get("QUARK_TEST_CLIENTS", "200"))
AT_ONCE = min(CLIENTS // 20, 100)
#: The seconds over which the CPU time at rest is measured.
REST = CLIENTS / 2500


class Usage(NamedTuple):
    memory_kib: int
    heap_kib: int
    cpu_percent: float
    redis_keys: int


@pytest.mark.timeout(120 + CLIENTS // 20)
@pytest.mark.parametrize("kind", ["redis", "gossip"])
async def test_clients_that_left_cost_nothing(kind: str, redis_url: str, cluster_name: str, monkeypatch):
    monkeypatch.setenv("CART_VERSION", "measured")
    silo_url = client_url = redis_url
    if kind == "gossip":
        with socket.socket(type=socket.SOCK_DGRAM) as free:
            free.bind(("127.0.0.1", 0))
            seed = f"127.0.0.1:{free.getsockname()[1]}"
        silo_url, client_url = f"gossip://{seed}", f"gossip://127.0.0.1:0?seed={seed}"

    async def visit(count: int) -> None:
        for _ in range(count):
            async with quark.Client(membership=client_url, cluster=cluster_name) as client:
                await client.actor(Cart, "ann").add("apple")

    async with Process("a", silo_url, cluster_name) as silo:
        process = Path(f"/proc/{silo.pid}")

        def descriptors() -> int:
            return len(list((process / "fd").iterdir()))

        def cpu_ticks() -> int:
            return sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))

        async def usage_after(clients: int) -> Usage:
            await asyncio.gather(*(visit(clients // AT_ONCE) for _ in range(AT_ONCE)))
            await until("all connections are closed", lambda: descriptors() <= at_start + 2)
            ticks = cpu_ticks()
            await asyncio.sleep(REST)
            cpu = (cpu_ticks() - ticks) / REST
            async with silo.client() as client:
                heap = await client.actor(MeasuredCart, "ann").trim_heap()
            memory = int((process / "status").read_text().partition("RssAnon:")[2].split()[0])
            with redis.Redis.from_url(redis_url) as server:
                return Usage(memory, heap, cpu, len(server.keys(f"{cluster_name}:*")))

        at_start = descriptors()
        before, after = await usage_after(CLIENTS // 10), await usage_after(CLIENTS)
        print(f"\n{kind}: {before} after a warm-up, {after} after {CLIENTS} more clients")
        assert after.memory_kib < before.memory_kib + 4096 and after.redis_keys <= before.redis_keys + 1
        assert after.heap_kib < before.heap_kib + 1024
        async with silo.client() as client:
            status = await client.call("quark.silo", "-", "quark.status")
            assert b'"healthy"' in status, status
