"""The actor with which steps and waits are tested. Its jobs run a function of the test."""

import asyncio
import dataclasses
import inspect
from typing import Any, AsyncIterator, Callable, Dict, List, Optional

import pytest

import quark
from boxes import Closed, gate, runs
from quark import _quark
from quark.testing import Cluster
from support import until

DAY = 24 * 3600
#: What the jobs have returned, and how often they have begun.
results: List[Any] = []
beginnings: List[str] = []


@dataclasses.dataclass
class Facts:
    approver: Optional[str] = None
    notes: List[str] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Receipt:
    price: int


class Flow(quark.Actor[Facts]):
    script: Callable[["Flow"], Any]
    lines = quark.Log[str]()

    @quark.job
    async def run(self) -> None:
        beginnings.append(self.silo.silo_id)
        results.append(await type(self).script(self))

    @quark.job(strict=False)
    async def run_leniently(self) -> None:
        results.append(await type(self).script(self))

    @quark.job
    def run_on_thread(self) -> None:
        beginnings.append(self.silo.silo_id)
        results.append(type(self).script(self))

    async def note(self, text: str) -> int:
        runs.append(text)
        self.state.notes.append(text)
        if text == "refused":
            raise Closed(since=7)
        if text == "saves":
            await self.save()
        return len(self.state.notes)

    def note_on_thread(self, text: str) -> Receipt:
        self.state.notes.append(text)
        return Receipt(len(self.state.notes))

    async def approve(self, name: Optional[str]) -> None:
        self.state.approver = name

    async def notes(self) -> List[str]:
        return self.state.notes

    async def cancel(self) -> None:
        self.cancel_jobs()

    async def remove(self) -> None:
        self.delete()

    async def begin(self) -> None:
        self.enqueue(self.run)


async def work(name: str, result: Any = None) -> Any:
    """Counts its run. If the name says so, it waits for the gate of that name."""
    runs.append(name)
    if name.startswith("slow"):
        await until("the gate opens", gate(name).is_set)
    await asyncio.sleep(0)
    return result


async def start_leniently(silo: Any, script: Callable[[Flow], Any], actor_id: str = "a") -> Flow:
    """Starts a script that may leave its stored steps."""
    Flow.script = script
    flow = silo.actor(Flow, actor_id)
    await quark.enqueue(flow.run_leniently)
    return flow


async def start(silo: Any, script: Callable[[Flow], Any], actor_id: str = "a", kind: Any = Flow) -> Flow:
    Flow.script = script
    flow = silo.actor(kind, actor_id)
    await quark.enqueue(flow.run if inspect.iscoroutinefunction(script) else flow.run_on_thread)
    return flow


def stored_work(options: Dict[str, Any]) -> List[str]:
    """Returns the names of all queues in the store of a silo with these options, and the actor and status of each job."""
    rows = _quark.Rows(_quark.Store(options["storage"], options.get("cluster", "quark")))
    jobs, place = rows.jobs("", None)
    while place is not None:
        more, place = rows.jobs("", place)
        jobs += more
    return [name for _, name, _ in rows.queues(None)] + [f"{actor[1]}: {status}" for actor, _, _, status, _ in jobs]


def moving_to_b() -> str:
    ring = quark.HashRing()
    ring.add("a")
    ring.add("b")
    return next(name for name in map(str, range(1000)) if ring.owner(f"Flow:{name}") == "b")


@pytest.fixture(autouse=True)
def no_results() -> None:
    results.clear()
    beginnings.clear()


@pytest.fixture
async def silo(quark_cluster: Cluster) -> AsyncIterator[quark.Silo]:
    async with quark_cluster.silo("a", actors=[Flow]) as running:
        yield running
