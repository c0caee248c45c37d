"""Slow stored work, while its silos restart as planned. As a program, this file runs a silo until its standard input is closed."""

import asyncio
import collections
import contextlib
import functools
import itertools
import os
import random
import subprocess
import sys
import time
from pathlib import Path
from typing import Dict, Iterator, List, NamedTuple, Set, Tuple

import pytest

import quark

pytestmark = pytest.mark.one_python

RESTARTS = 20 if os.environ.get("QUARK_TEST_DEEP") else 2
SILOS, ACTORS = 2, 24
KINDS = ("message", "reminder", "async_job", "def_job")
#: The range of the seconds that a method takes.
SHORTEST, LONGEST = 0.2, 3.0
#: Seconds to wait for an event. Generous, because other tests keep the cores busy.
PATIENCE = 90.0


class Worker(quark.Actor[int]):
    """Each run of a slow method leaves a line in a file, whatever Quark stores of it."""

    def __init__(self, ledger: Path) -> None:
        self._ledger = ledger

    @contextlib.contextmanager
    def _running(self, kind: str, number: int) -> Iterator[None]:
        began, ending = time.time(), "cut"
        try:
            yield
            ending = "done"
        finally:
            with self._ledger.open("a") as file:
                file.write(f"{self.id} {kind} {number} {began} {time.time()} {ending}\n")

    async def order(self, kind: str, number: int, seconds: float) -> None:
        if kind == "reminder":
            self.remind("_reminder", after=0.1, args=(number, seconds), name=str(number))
        else:
            self.enqueue(getattr(self, f"_{kind}"), number, seconds)

    async def finished(self) -> int:
        return self.state

    async def _message(self, number: int, seconds: float) -> None:
        with self._running("message", number):
            await asyncio.sleep(seconds)
        self.state += 1

    async def _reminder(self, number: int, seconds: float) -> None:
        with self._running("reminder", number):
            await asyncio.sleep(seconds)
        self.state += 1

    @quark.job
    async def _async_job(self, number: int, seconds: float) -> None:
        with self._running("async_job", number):
            await asyncio.sleep(seconds)
            async with self.turn(last=True):
                self.state += 1

    @quark.job
    def _def_job(self, number: int, seconds: float) -> None:
        with self._running("def_job", number):
            time.sleep(seconds)  # No cancellation ends it.
            with self.turn(last=True):
                self.state += 1


class Run(NamedTuple):
    began: float
    ended: float
    actor: str
    kind: str
    number: int
    is_done: bool


def read_runs(ledger: Path) -> List[Run]:
    lines = map(str.split, ledger.read_text().splitlines())
    return sorted(Run(float(began), float(ended), actor, kind, int(number), end == "done") for actor, kind, number, began, ended, end in lines)


def faults(runs: List[Run]) -> Dict[str, List[Tuple[Run, Run]]]:
    pairs = [(one, later) for one, later in itertools.combinations(runs, 2) if one.actor == later.actor]
    jobs = [(one, later) for one, later in pairs if one.kind.endswith("job") and later.kind.endswith("job")]
    again = [(one, later) for one, later in pairs if one.number == later.number]
    return {
        "messages ran twice": [pair for pair in again if pair[0].kind == "message"],
        "reminders ran twice": [pair for pair in again if pair[0].kind == "reminder"],
        "jobs began after their end": [pair for pair in jobs if pair in again and pair[0].is_done],
        "jobs ran beside a job": [(one, later) for one, later in jobs if later.began < one.ended],
    }


@pytest.mark.timeout(900)
async def test_planned_restarts_repeat_no_message_or_reminder_and_overlap_no_jobs(redis_url: str, cluster_name: str, tmp_path: Path):
    silos: Dict[str, asyncio.subprocess.Process] = {}
    ledger, is_over = tmp_path / "runs", False
    ordered: Set[Tuple[str, str, int]] = set()

    async def start(name: str) -> None:
        command = [sys.executable, "-m", "actors.test_rolling_restarts", name, redis_url, cluster_name, f"sqlite:{tmp_path}/work.db", str(ledger)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        silos[name] = await asyncio.create_subprocess_exec(*command, cwd=Path(__file__).parents[1], **pipes)
        assert await asyncio.wait_for(silos[name].stdout.readline(), PATIENCE) == b"ready\n"

    async def stop(name: str) -> None:
        silos[name].stdin.close()
        assert await asyncio.wait_for(silos[name].wait(), PATIENCE) == 0
        await silos.pop(name).communicate()

    async def keep_busy(client: quark.Client, actor: int) -> None:
        """Orders two pieces of work at a time, and waits until both are stored as finished."""
        worker = client.actor(Worker, str(actor), retry=True, timeout=PATIENCE)
        for first in itertools.takewhile(lambda _: not is_over, itertools.count(step=2)):
            for number in (first, first + 1):
                kind = KINDS[(actor + number) % len(KINDS)]
                await worker.order(kind, number, random.uniform(SHORTEST, LONGEST))
                ordered.add((str(actor), kind, number))
            while (finished := await worker.finished()) < first + 2:
                await asyncio.sleep(SHORTEST)
            assert finished == first + 2

    async def some_runs() -> None:
        goal = len(read_runs(ledger)) + ACTORS // 2
        while len(read_runs(ledger)) < goal:
            await asyncio.sleep(SHORTEST)

    ledger.touch()
    loads = []
    try:
        await asyncio.gather(*(start(f"worker-{number}") for number in range(SILOS)))
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            loads = [asyncio.ensure_future(keep_busy(client, actor)) for actor in range(ACTORS)]
            for number in range(RESTARTS):
                await asyncio.wait_for(some_runs(), PATIENCE)
                await stop(f"worker-{number % SILOS}")
                await start(f"worker-{number % SILOS}")
            is_over = True
            await asyncio.wait_for(asyncio.gather(*loads), PATIENCE)
        await asyncio.gather(*map(stop, list(silos)))
    finally:
        for load in loads:
            load.cancel()
        await asyncio.gather(*loads, return_exceptions=True)
        for silo in silos.values():
            with contextlib.suppress(ProcessLookupError):
                silo.kill()
            await silo.communicate()
    runs = read_runs(ledger)
    found = faults(runs)
    print(f"{RESTARTS} restarts; ordered: {dict(collections.Counter(kind for _, kind, _ in ordered))}")
    print(f"runs: {dict(collections.Counter(run.kind for run in runs))}")
    print(", ".join(f"{len(pairs)} {fault}" for fault, pairs in found.items()))
    assert {(run.actor, run.kind, run.number) for run in runs} == ordered
    assert {fault: pairs[0] for fault, pairs in found.items() if pairs} == {}


async def main(name: str, membership: str, cluster: str, storage: str, ledger: str) -> None:
    silo = quark.Silo(name, membership=membership, cluster=cluster, storage=storage, actors=[functools.partial(Worker, Path(ledger))])
    await silo.start()
    print("ready", flush=True)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    await silo.stop(drain=PATIENCE / 2)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
