"""Updates a cluster with jobs from an earlier version, and back and forth again. On one before 0.2, the jobs have no steps.

It is started as `mixed_jobs.py EARLIER_PYTHON FOLDER MEMBERSHIP STORAGE`, and starts itself on both wheels as
`mixed_jobs.py silo ID MEMBERSHIP STORAGE LEDGER KILLS`. KILLS is 0, or the process of the silo that it replaces.
The lines of the ledger are `ORDER WHAT`.
"""

import asyncio
import collections
import contextlib
import functools
import itertools
import os
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Callable, Dict, List, Optional, Set, Tuple

import quark
from silo import Load, Record, follow_commands, log_to_stderr, queues, start

HAS_STEPS = hasattr(quark, "step")
CLUSTER = "chaos"
SILOS = ["s1", "s2", "s3"]
#: The seconds that the orders of the load sleep. A run that has waited for 10 s is suspended.
NAPS = [0.3, 3, 12]
#: The number of orders that wait for a signal from a released silo. Each silo gets some of them.
PARKED = 72
#: Reached only if something is wrong.
LIMIT = 90
#: Longer than the pause before an audit.
AUDIT = 4
STALLED = "for the update of a silo that knows no messages, or no steps"


@dataclass
class Facts:
    is_approved: bool = False
    notes: List[str] = field(default_factory=list)


class Order(quark.Actor[Facts]):
    def __init__(self, record: Record) -> None:
        self._record = record

    @quark.job
    async def fulfil(self, nap: float) -> None:
        if not HAS_STEPS:
            self._record.write(f"{self.id} plain")
            await asyncio.sleep(0.5)
            async with self.turn(last=True):
                self.state.notes.append("plain")
            return
        await quark.step("quote", functools.partial(work, self._record, self.id, "quote"))
        await quark.step("quoted", self._note, "quoted")
        await quark.sleep("nap", nap)
        began = time.monotonic()
        try:
            await quark.until("approved", lambda: self.state.is_approved)
        except asyncio.CancelledError:
            self._record.write(f"{self.id} {'suspended' if time.monotonic() > began + 9 else 'moved'}")
            raise
        await quark.step("ship", functools.partial(work, self._record, self.id, "ship"))
        await quark.step("closed", self._note, "closed")

    async def approve(self) -> str:
        self.state.is_approved = True
        return sys.executable

    async def cancel(self) -> str:
        self.cancel_jobs()
        return sys.executable

    async def notes(self) -> List[str]:
        return self.state.notes

    async def _note(self, note: str) -> None:
        self.state.notes.append(note)


async def work(record: Record, order: str, step: str) -> None:
    record.write(f"{order} {step}")
    await asyncio.sleep(0.5)


async def serve(silo_id: str, membership: str, storage: str, ledger: str, kills: str) -> None:
    log_to_stderr()
    record = Record(ledger)
    if int(kills):
        os.kill(int(kills), signal.SIGKILL)
    silo = await start("silo", silo_id, membership, CLUSTER, "127.0.0.1", actors=[functools.partial(Order, record)], storage=storage)
    load = Load(silo, record, silo_id)
    load.stop()
    await follow_commands(silo, load, "1")


def require(holds: bool, problem: str) -> None:
    if not holds:
        raise AssertionError(problem)


class Update:
    def __init__(self, client: Any, earlier: str, folder: Path, membership: str, storage: str) -> None:
        self._client, self._earlier, self._folder, self._membership, self._storage = client, earlier, folder, membership, storage
        self._silos: Dict[str, Any] = {}
        self._began, self._lives = time.monotonic(), itertools.count(1)
        self._orders: List[str] = []
        self._cancelled: Set[str] = set()
        self._is_quiet = False
        self._earlier_has_steps = subprocess.run([earlier, "-c", "from quark import step"], capture_output=True, check=False).returncode == 0

    async def run(self) -> None:
        await self._join(self._earlier, *SILOS)
        # Only now, so that the released silos create the schema.
        await self._client.start()
        load = asyncio.ensure_future(self._load())
        await self._replace(sys.executable, *SILOS)
        parked = [f"parked-{number}" for number in range(PARKED)]
        await asyncio.gather(*(self._order(order, 0, None) for order in parked))
        await self._until("the parked jobs are suspended", lambda: [one for one, lines in self._lines(parked) if "suspended" not in lines])

        await self._replace(self._earlier, *SILOS[:-1])
        if not self._earlier_has_steps:
            await self._until("quark status names the jobs that wait", self._lacks_problem)
        await self._replace(self._earlier, SILOS[-1])
        self._say("the released silos are alone with due journals, for longer than they take to look")
        await asyncio.sleep(12)

        await self._replace(sys.executable, *SILOS[:-1])
        # The audits after the earlier leaves must not be the ones that find the signals.
        await asyncio.sleep(AUDIT)
        first = [order for order in parked if self._client.owner("Order", order) == SILOS[-1]]
        await self._signal(first[::2])
        await self._replace(sys.executable, SILOS[-1])
        await self._until("the signals are noticed after the last released silo has left", lambda: self._unfinished(first[::2]))

        # Its successor starts at once, so that the others may see both changes in one view.
        await self._replace(self._earlier, SILOS[-1])
        await self._signal(first[1::2])
        if self._earlier_has_steps:
            # The kill would rightly repeat the steps that it interrupts.
            self._is_quiet = True
            await load
            ending = [order for order in self._orders if order in first or order not in parked]
            await self._until("the released silo has ended its jobs", lambda: self._unfinished(ending))
        replaced = self._silos["replaced"] = self._silos[SILOS[-1]]
        await self._join(sys.executable, SILOS[-1], kills=replaced.pid)
        await self._silos.pop("replaced").wait()
        await self._until("the signals are noticed after the last released silo was replaced", lambda: self._unfinished(first[1::2]))

        self._is_quiet = True
        await load
        second = [order for order in parked if order not in first]
        await self._until("the load has ended", lambda: self._unfinished([order for order in self._orders if order not in second]))
        for signalled, silos in [(second[::2], SILOS[:1]), (second[1::2], SILOS)]:
            await self._leave(*self._silos)
            await self._join(self._earlier, SILOS[0])
            await self._signal(signalled)
            await self._leave(SILOS[0])
            await self._join(sys.executable, *silos)
            await self._until("the signals are noticed after a cold start", functools.partial(self._unfinished, signalled))
        await self._check()
        await self._leave(*self._silos)

    def kill(self) -> None:
        for process in self._silos.values():
            with contextlib.suppress(ProcessLookupError):
                process.kill()

    async def _load(self) -> None:
        orders: List["asyncio.Future[None]"] = []
        while not self._is_quiet:
            number = len(orders)
            orders.append(asyncio.ensure_future(self._order(f"order-{number}", NAPS[number % 3], [0, 4, 14, 2][number % 4])))
            await asyncio.sleep(0.25)
        await asyncio.gather(*orders)

    async def _order(self, order: str, nap: float, approved_after: Optional[float]) -> None:
        self._orders.append(order)
        await quark.enqueue(self._proxy(order).fulfil, nap)
        if approved_after is not None:
            await asyncio.sleep(approved_after)
            await self._proxy(order).approve()

    async def _signal(self, orders: List[str]) -> None:
        self._say(f"a released silo approves {len(orders[::2])} orders and cancels {len(orders[1::2])}")
        self._cancelled.update(orders[1::2])
        pythons = [await (self._proxy(one).cancel if one in self._cancelled else self._proxy(one).approve)() for one in orders]
        require(len(orders) > 1 and sys.executable not in pythons, "the signals have not reached a released silo")

    async def _check(self) -> None:
        ways: Dict[str, int] = collections.Counter()
        stored = await asyncio.gather(*(self._proxy(order).notes() for order in self._orders))
        for (order, lines), notes in zip(self._lines(self._orders), stored):
            runs = [line for line in lines if line not in ("suspended", "moved")]
            # A job without a journal begins again after a move, on either version.
            steps = list(itertools.dropwhile(lambda run: run == "plain", runs))
            way = "cancelled" if order in self._cancelled else "with steps" if steps else "without steps"
            expected = {
                "cancelled": (["quote"], ["quoted"]),
                "with steps": (["quote", "ship"], ["quoted", "closed"]),
                "without steps": ([], ["plain"]),
            }
            require((steps, notes) == expected[way], f"{order}, {way}, has run {runs} and stored {notes}")
            ways[way] += 1
        require(len(ways) == (2 if self._earlier_has_steps else 3), f"the run shows too little: {ways}")
        require(not (left := queues(self._storage, CLUSTER)), f"queues are left: {left}")
        self._say(f"all jobs have ended, and no step ran twice: {dict(ways)}")

    def _proxy(self, order: str) -> Any:
        return self._client.actor(Order, order, timeout=LIMIT, retry=True)

    def _lines(self, orders: List[str]) -> List[Tuple[str, List[str]]]:
        lines = collections.defaultdict(list)
        for order, what in map(str.split, (self._folder / "ledger").read_text().splitlines()):
            lines[order].append(what)
        return [(order, lines[order]) for order in orders]

    def _unfinished(self, orders: List[str]) -> List[Any]:
        """It looks into the store, because a call could wake a forgotten job."""
        return [queue for queue in queues(self._storage, CLUSTER) if queue[0] in orders]

    def _lacks_problem(self) -> List[str]:
        command = [sys.executable, "-m", "quark", "status", "--membership", self._membership, "--cluster", CLUSTER, "--allow-plaintext"]
        printed = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
        for line in printed.splitlines():
            if STALLED in line:
                self._say(line.strip())
                return []
        return [printed]

    async def _until(self, what: str, missing: Callable[[], List[Any]]) -> None:
        deadline = time.monotonic() + LIMIT
        while left := await asyncio.get_running_loop().run_in_executor(None, missing):
            require(time.monotonic() < deadline, f"not within {LIMIT} s: {what}; {len(left)} left: {left[:6]}")
            await asyncio.sleep(0.5)
        self._say(what)

    async def _replace(self, python: str, *silos: str) -> None:
        for silo in silos:
            await self._leave(silo)
            await self._join(python, silo)
            await asyncio.sleep(2)

    async def _join(self, python: str, *silos: str, kills: int = 0) -> None:
        """Starts silos at the same time."""
        self._say(f"{' '.join(silos)}: joining, {'earlier' if python == self._earlier else 'today'}")
        for silo in silos:
            arguments = [__file__, "silo", silo, self._membership, self._storage, str(self._folder / "ledger"), str(kills)]
            with open(self._folder / f"{silo}.{next(self._lives)}.log", "w") as log:
                self._silos[silo] = await asyncio.create_subprocess_exec(
                    python, *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
                )
        for silo in silos:
            require((await asyncio.wait_for(self._silos[silo].stdout.readline(), LIMIT)).startswith(b"ready"), f"{silo} did not start")

    async def _leave(self, *silos: str) -> None:
        self._say(f"{' '.join(silos)}: leaving")
        for silo in silos:
            self._silos[silo].stdin.close()
        for silo in silos:
            require(await asyncio.wait_for(self._silos[silo].wait(), LIMIT) == 0, f"{silo} failed while leaving")
            del self._silos[silo]

    def _say(self, what: str) -> None:
        print(f"  {time.monotonic() - self._began:6.1f} s  {what}", flush=True)


async def main(earlier: str, folder: str, membership: str, storage: str) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    Path(folder).mkdir(parents=True)
    client = quark.Client(membership=membership, cluster=CLUSTER, allow_plaintext=True)
    update = Update(client, earlier, Path(folder), membership, storage)
    try:
        await update.run()
    except AssertionError as problem:
        sys.exit(f"error: {problem}; the ledger and the logs are in {folder}")
    finally:
        # Calls that are still open would each report the end of the client.
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        update.kill()
        await client.stop()


asyncio.run(serve(*sys.argv[2:]) if sys.argv[1] == "silo" else main(*sys.argv[1:]))
