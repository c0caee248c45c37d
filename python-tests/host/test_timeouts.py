"""Starts, ends and turns that take too long, and those that run while their silo leaves."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, List

import pytest

import quark
from quark import blocking
from support import LIMIT, until


class Slow(quark.Actor[int]):
    """Hangs in `on_activate` if its id is "start", and in `on_deactivate` if its id is "end"."""

    start_timeout = 2
    log: List[str] = []

    async def on_activate(self) -> None:
        if self.id == "start":
            await self._hang()

    async def on_deactivate(self, reason: str) -> None:
        if self.id == "end":
            await self._hang()

    async def _hang(self) -> None:
        self.log.append("hangs")
        try:
            await asyncio.sleep(10 * LIMIT)
        except asyncio.CancelledError:
            self.log.append("cancelled")
            raise

    async def get(self) -> int:
        return self.state

    async def leave(self) -> None:
        self.deactivate()

    async def hang(self) -> None:
        await self._hang()

    @quark.interleaved
    async def hang_in_turn(self) -> None:
        async with self.turn():
            await self._hang()


class PatientSlow(Slow):
    start_timeout = turn_timeout = 10 * LIMIT


class SlowHooks(quark.Actor[int]):
    """Its hooks are `def` functions."""

    start_timeout = 2
    turn_timeout = 10 * LIMIT
    begun, ends = threading.Event(), threading.Event()

    def on_activate(self) -> None:
        if self.id == "start":
            self.ends.wait(LIMIT)

    def on_deactivate(self, reason: str) -> None:
        if self.id == "end":
            self.ends.wait(LIMIT)

    def get(self) -> int:
        return self.state

    def leave(self) -> None:
        self.deactivate()

    def hang(self) -> None:
        self.begun.set()
        self.ends.wait(10 * LIMIT)


class SlowHooksBesideCoroutines(SlowHooks):
    async def get_later(self) -> int:
        return self.state


@pytest.fixture(autouse=True)
def fresh() -> Any:
    Slow.log.clear()
    SlowHooks.begun, SlowHooks.ends = threading.Event(), threading.Event()
    yield
    SlowHooks.ends.set()


@pytest.mark.parametrize("kind", [Slow, SlowHooksBesideCoroutines])
async def test_starts_and_ends_have_a_limit(kind: Any, cluster_name: str, caplog: pytest.LogCaptureFixture):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[kind]) as silo:
        with pytest.raises(quark.ActivationFailedError, match="start took longer than start_timeout=2"):
            await silo.actor(kind, "start").get()
        await silo.actor(kind, "end").leave()
        assert await silo.actor(kind, "end").get() == 0
        warning = f"{kind.__name__}/end took longer than start_timeout=2"
        await until("the end is logged", lambda: warning in caplog.text)
        SlowHooks.ends.set()


def test_starts_and_ends_on_threads_have_a_limit(cluster_name: str):
    with blocking.Silo("a", membership=f"memory://{cluster_name}", actors=[SlowHooks]) as silo, ThreadPoolExecutor() as pool:
        start = pool.submit(silo.actor(SlowHooks, "start").get)
        silo.actor(SlowHooks, "end").leave()
        assert silo.actor(SlowHooks, "end").get() == 0
        with pytest.raises(quark.ActivationFailedError, match="SlowHooks/start took longer than start_timeout=2"):
            start.result(LIMIT)
        SlowHooks.ends.set()


@pytest.mark.parametrize(
    "actor_id, method, expected, message",
    [
        ("turn", "hang", quark.HandlerFailedError, "CancelledError: its silo stops, or it took too long"),
        ("turn", "hang_in_turn", quark.HandlerFailedError, "CancelledError: its silo stops, or it took too long"),
        ("start", "get", quark.NoSiloError, "no silo serves"),  # Calls that wait for a start go to the next owner.
    ],
)
async def test_a_silo_that_leaves_cancels_what_runs_at_the_end_of_its_drain_time(
    cluster_name: str, actor_id: str, method: str, expected: Any, message: str
):
    url = f"memory://{cluster_name}"
    silo = quark.Silo("a", membership=url, actors=[PatientSlow])
    await silo.start()
    async with quark.Client(membership=url) as client:
        call = asyncio.ensure_future(getattr(client.actor(PatientSlow, actor_id, timeout=10 * LIMIT), method)())
        await until("it hangs", lambda: Slow.log == ["hangs"])
        began = time.monotonic()
        await silo.stop(drain=0.3)
        assert time.monotonic() - began >= 0.3 and Slow.log == ["hangs", "cancelled"]
        await client.stop()  # Ends the wait for a next owner.
        with pytest.raises(expected, match=message):
            await call


def test_a_silo_that_leaves_does_not_wait_for_a_thread_after_its_drain_time(cluster_name: str):
    url = f"memory://{cluster_name}"
    silo = blocking.Silo("a", membership=url, actors=[SlowHooks])
    silo.start()
    with blocking.Client(membership=url) as client, ThreadPoolExecutor() as pool:
        call = pool.submit(client.actor(SlowHooks, "turn", timeout=10 * LIMIT).hang)
        assert SlowHooks.begun.wait(LIMIT)
        silo.stop(drain=0.3)
        with pytest.raises(quark.QuarkError):
            call.result(LIMIT)
        SlowHooks.ends.set()
