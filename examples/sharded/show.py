"""Runs the silos of ``counters.py`` under load, while some join, leave and are killed.

``show.py REDIS_URL [--faults N] [--silos N] [--counters N] [--callers N] [--seed N]`` waits after each fault until every counter has
been incremented again. Then it prints the number of counters that each silo owns, and one counter that has moved. At the end it
compares each counter with the increments that were answered. It fails if an increment is lost, or if a counter has more of them than
were made.
"""

import argparse
import asyncio
import collections
import random
import sys
import time
import uuid
from pathlib import Path
from typing import Callable, Dict, List

import quark
from counters import Counter

#: The time limit for a silo to start or leave, and for all counters to answer after a fault, in seconds.
PATIENCE = 60.0


class Ledger:
    """The increments of one counter."""

    def __init__(self) -> None:
        self.answered = self.in_doubt = self.latest = 0
        #: The number of replies that did not exceed the highest value seen before their call.
        self.backwards = 0

    async def increment(self, counter: Counter) -> None:
        before = self.latest
        try:
            value = await counter.add()
        except quark.QuarkError as error:
            self.in_doubt += error.delivered != "no"
            await asyncio.sleep(0.01)  # Limits the rate of retries.
        except asyncio.CancelledError:  # Cancelled at the end; the increment may have arrived.
            self.in_doubt += 1
            raise
        else:
            self.answered += 1
            self.backwards += value <= before
            self.latest = max(self.latest, value)


class Silo:
    """The process of a silo."""

    def __init__(self, silo_id: str, note: Callable[[str, str, str], None]) -> None:
        self.silo_id, self.note = silo_id, note

    async def start(self, url: str, cluster: str) -> None:
        program, pipe = Path(__file__).with_name("counters.py"), asyncio.subprocess.PIPE
        command = [sys.executable, str(program), self.silo_id, url, cluster]
        self.process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
        self.is_ready = asyncio.Event()
        self.reading = asyncio.create_task(self.read())
        await asyncio.wait_for(self.is_ready.wait(), PATIENCE)

    async def read(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            if line == b"ready\n":
                self.is_ready.set()
            else:
                counter, value = line.decode().split()
                self.note(self.silo_id, counter, value)

    async def leave(self) -> None:
        assert self.process.stdin is not None
        self.process.stdin.close()
        code = await asyncio.wait_for(self.process.wait(), PATIENCE)
        if code != 0:
            raise RuntimeError(f"{self.silo_id} left with exit code {code}")

    async def kill(self) -> None:
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()


class Show:
    """The cluster, its load and its faults."""

    def __init__(self, options: argparse.Namespace, cluster: str, client: quark.Client) -> None:
        self.options, self.cluster, self.client = options, cluster, client
        #: Only for the faults, so that a seed gives the same faults regardless of the callers' speed.
        self.random = random.Random(options.seed)
        self.ledgers = {f"counter-{number}": Ledger() for number in range(options.counters)}
        self.silos: Dict[str, Silo] = {}
        #: The last silo of each counter.
        self.homes: Dict[str, str] = {}
        self.moves: List[str] = []
        self.started, self.joined = time.monotonic(), 0

    def note(self, silo_id: str, counter: str, value: str) -> None:
        """Records that a counter was activated in a silo."""
        home = self.homes.get(counter, silo_id)
        if home != silo_id:
            self.moves.append(f"{counter} moved from {home} to {silo_id} with {value}")
        self.homes[counter] = silo_id

    async def join(self) -> str:
        self.joined += 1
        silo = Silo(f"silo-{self.joined}", self.note)
        self.silos[silo.silo_id] = silo
        await silo.start(self.options.url, self.cluster)
        return silo.silo_id

    async def fault(self) -> str:
        """Starts, stops or kills one silo, and returns a description of the fault."""
        kinds = ["leave", "kill"] if len(self.silos) > 2 else []
        kinds += ["join"] * (2 if len(self.silos) < self.options.silos + 2 else 0)
        kind = self.random.choice(kinds)
        if kind == "join":
            return f"join {await self.join()}"
        silo = self.silos.pop(self.random.choice(sorted(self.silos)))
        await (silo.leave() if kind == "leave" else silo.kill())
        return f"{kind} {silo.silo_id}"

    async def all_answer(self) -> None:
        """Waits until each counter has been incremented again."""
        before = {counter: ledger.answered for counter, ledger in self.ledgers.items()}
        end = time.monotonic() + PATIENCE
        while silent := [counter for counter, ledger in self.ledgers.items() if ledger.answered == before[counter]]:
            if time.monotonic() > end:
                raise RuntimeError(f"after {PATIENCE} s {len(silent)} counters do not answer, for example {silent[0]}")
            await asyncio.sleep(0.02)

    async def load(self) -> None:
        """A caller, which increments all counters again and again, each time in a new random order."""
        while True:
            for counter, ledger in random.sample(list(self.ledgers.items()), len(self.ledgers)):
                await ledger.increment(self.client.actor(Counter, counter, timeout=10.0))

    def print(self, what: str, moves: List[str]) -> None:
        homes = collections.Counter(self.client.owner("Counter", counter) for counter in self.ledgers)
        bars = "  ".join(f"{silo_id} {'▇' * round(20 * homes[silo_id] / len(self.ledgers))}" for silo_id in self.silos)
        answered = sum(ledger.answered for ledger in self.ledgers.values())
        print(f"{time.monotonic() - self.started:6.1f} s  {what:<14} {answered:>8} answered  {bars}")
        if moves:
            print(f"{'':10}{moves[0]}" + f", and {len(moves) - 1} others" * (len(moves) > 1), flush=True)

    async def run(self) -> bool:
        for _ in range(self.options.silos):
            await self.join()
        callers = [asyncio.create_task(self.load()) for _ in range(self.options.callers)]
        await self.all_answer()
        self.print("begin", [])
        for _ in range(self.options.faults):
            seen = len(self.moves)
            what = await self.fault()
            await self.all_answer()
            self.print(what, self.moves[seen:])
        for caller in callers:
            caller.cancel()
        for ended in await asyncio.gather(*callers, return_exceptions=True):
            if not isinstance(ended, asyncio.CancelledError):
                raise RuntimeError("a caller ended") from ended
        return await self.judge()

    async def judge(self) -> bool:
        ledgers = self.ledgers.values()
        lost = extra = 0
        for counter, ledger in self.ledgers.items():
            value = await self.client.actor(Counter, counter).add(0)
            lost += max(0, ledger.answered - value)
            extra += max(0, value - ledger.answered - ledger.in_doubt)
        backwards = sum(ledger.backwards for ledger in ledgers)
        print(
            f"\n{self.options.faults} faults, {len(self.moves)} moves, {sum(ledger.answered for ledger in ledgers)} increments answered, "
            f"{sum(ledger.in_doubt for ledger in ledgers)} in doubt\n"
            f"answered and lost: {lost}; counted but never made: {extra}; replies that went backwards: {backwards}"
        )
        return lost == extra == backwards == 0


async def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url", metavar="REDIS_URL")
    for name, default in (("faults", 12), ("silos", 4), ("counters", 200), ("callers", 8), ("seed", 1)):
        parser.add_argument(f"--{name}", type=int, default=default, metavar="N")
    options = parser.parse_args()
    cluster = f"counters-{uuid.uuid4().hex[:8]}"
    async with quark.Client(membership=options.url, cluster=cluster) as client:
        show = Show(options, cluster, client)
        try:
            return 0 if await show.run() else 1
        finally:
            for silo in show.silos.values():
                await silo.kill()


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
