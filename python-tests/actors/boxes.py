"""The actor with which messages and jobs are tested, and its fixtures."""

import asyncio
import os
import threading
import time
from pathlib import Path
from typing import Any, AsyncIterator, Callable, Dict, List, cast

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT, until
from time_limits import keep_waiting


def request() -> quark.Request:
    return cast(quark.Request, quark.current_request())


class Closed(quark.ActorError):
    since: int


#: What outlives the actors of a test: each run of a method that notes it, and the gates at which methods wait.
runs: List[Any] = []
gates: Dict[str, threading.Event] = {}


@pytest.fixture(autouse=True)
def fresh() -> None:
    runs.clear()
    gates.clear()


def gate(name: str) -> threading.Event:
    return gates.setdefault(name, threading.Event())


class Box(quark.Actor[List[str]]):
    """Collects texts. `act` runs a function of the test as a turn."""

    give_up_after = 600
    script: Callable[["Box"], Any]

    async def act(self) -> None:
        result = type(self).script(self)
        if asyncio.iscoroutine(result):
            await result

    async def put(self, text: str) -> None:
        runs.append((text, request().attempt, quark.operation_id()))
        self.state.append(text)
        if text == "refused":
            raise Closed(since=7)
        if text == "fails" and not gate("mended").is_set():
            raise ValueError("broken")
        if text == "waits":
            await until("the gate opens", gate("open").is_set)
        if text == "saves":
            await self.save()
        if text == "deletes":
            self.delete()

    async def texts(self) -> List[str]:
        return self.state

    @quark.interleaved
    async def peek(self) -> None:
        await type(self).script(self)

    async def stream(self) -> AsyncIterator[int]:
        yield 1

    async def _note(self, text: str = "note") -> None:
        self.state.append(text)

    async def _explain(self) -> None:
        error = request().cause
        self.state.append(f"closed since {error.since}" if isinstance(error, Closed) else repr(error))

    async def _forward(self) -> None:
        self.enqueue(self._box("b").put, "reminded")

    @quark.job
    async def work(self, name: str) -> None:
        runs.append((name, request().attempt, quark.operation_id(), self.silo.silo_id))
        async with self.turn():
            if f"{name} begun" not in self.state:
                self.state.append(f"{name} begun")
        if name == "refused":
            raise Closed(since=8)
        if name == "fails" and request().attempt < 3:
            raise ValueError("not yet")
        try:
            await until("the gate opens", lambda: not name.startswith("slow") or gate("open").is_set())
        except asyncio.CancelledError:
            gate(f"{name} cancelled").set()
            raise
        async with self.turn(last=True):
            self.state.append(f"{name} done")
        if name == "fails afterwards":
            raise ValueError("too late")

    def _box(self, name: str, **options: Any) -> "Box":
        return self.silo.actor(type(self), name, **options)


class Stubborn(Box):
    """Has a job that does not notice its cancellation."""

    type_name = "Box"

    @quark.job
    def upload(self, name: str) -> None:
        runs.append(f"{name} begins on {self.silo.silo_id}")
        if len(runs) == 1:
            gate("open").wait(LIMIT)
        runs.append(f"{name} ends")


async def time_for_a_mistake() -> None:
    """Lets something happen that must not, and for which there is therefore no event."""
    await asyncio.sleep(0.2)


async def advance_until(cluster: Cluster, what: str, holds: Callable[[], bool]) -> None:
    """Moves the clock, a second at a time, until a condition holds."""
    end = time.monotonic() + LIMIT
    while not holds():
        keep_waiting(end, what)
        await cluster.advance(1)
        await asyncio.sleep(0.002)


async def act(box: Box, script: Callable[[Box], Any], method: str = "act") -> None:
    Box.script = script
    await getattr(box, method)()


@pytest.fixture(params=["memory"])
async def silo(request: Any, quark_cluster: Cluster, tmp_path: Path) -> AsyncIterator[quark.Silo]:
    storage = quark_cluster.url if request.param == "memory" else f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Box], storage=storage) as running:
        yield running


on_both_stores = pytest.mark.parametrize("silo", ["memory", "sqlite"], indirect=True)


# Most other tests run in memory, and the table of behaviour on Redis.
@pytest.fixture(params=["memory", "sqlite", "redis", "postgres"] if os.environ.get("QUARK_TEST_DEEP") else ["sqlite", "postgres"])
def each_store(request: Any, quark_cluster: Cluster, tmp_path: Path, cluster_name: str) -> Dict[str, Any]:
    """The options of a silo, for each kind of store."""
    local = {"memory": quark_cluster.url, "sqlite": f"sqlite:{tmp_path}/quark.db"}
    return {"storage": local.get(request.param) or request.getfixturevalue(f"{request.param}_url"), "cluster": cluster_name}


class Bystander(quark.Actor[None]):
    """Lets a silo store messages for a type that nobody runs."""

    async def ping(self) -> None: ...


def owned_by(silo: quark.Silo) -> str:
    return next(name for name in map(str, range(1000)) if silo.owner("Box", name) == silo.silo_id)


def moving_to_b() -> str:
    ring = quark.HashRing()
    ring.add("a")
    ring.add("b")
    return next(name for name in map(str, range(1000)) if ring.owner(f"Box:{name}") == "b")
