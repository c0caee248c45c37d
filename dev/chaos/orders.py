"""The program of a run with jobs: orders with steps and waits, tasks, and the sagas of `purchases.py`. It is started as `orders.py STORAGE silo|client …`, like `silo.py`.

Only the client makes orders, so each gets its approval. `src/orders.rs` describes the lines of the ledger.
"""

import asyncio
import contextlib
import functools
import os
import random
import sys
import time
from dataclasses import dataclass, field
from typing import Any, Awaitable, Callable, ContextManager, Dict, Iterator, List, Optional, Tuple

import quark
from pooled import Processes
from purchases import CUSTOMERS, ITEMS, TIMEOUT, Book, Parcel, Purchase, Wish, outcome_of
from quark import _quark
from quark._runtime.owner import running
from silo import Load, Record, follow_commands, log_to_stderr, now, queues, start
from tables import NotingPurchase, Tables

# As in `src/queues.rs`.
DRAIN_LIMIT = 180
OUTBOX_LOOK = 12
#: A run that has waited for 10 s is suspended.
SHORT, LONG = 0.3, 12
#: Most silos do that sooner by one of these factors, so that children, slots and approvals often come in that instant.
HASTE = [1, 33, 500, 1000]
#: The pool finds the tasks by this name.
TASKS: List[Any] = []


class Plan:
    """The id of an order decides everything about it."""

    def __init__(self, order: str) -> None:
        dice = random.Random(order)
        self.item, self.count = dice.choice(ITEMS), dice.randint(1, 5)
        self.customer, self.price = dice.choice(CUSTOMERS), dice.randint(1, 40)
        #: Well below the 10 s for which a silo that stops lets its steps go on.
        self.slow = dice.choice([0.05, 1, 3])
        self.failures = dice.choice([0, 0, 1])
        self.thinking, self.cooling = (dice.choice([SHORT, SHORT, LONG]) for _ in range(2))
        self.approved_after: Optional[float] = dice.choice([0, 5, 5, 20, 30, None])
        #: Without a timeout, an approval that is missed leaves the job in the store.
        self.patience = LONG if self.approved_after is None else dice.choice([None, 3600])
        self.is_covered = dice.random() < 0.8

    def effects(self) -> List[str]:
        """Returns all that the order must have done at its end."""
        is_paid = self.approved_after is not None and self.is_covered
        settled = f"charged {self.customer} {self.price}" if is_paid else f"returned {self.item} {self.count}"
        return [f"taken {self.item} {self.count}", settled, "quoted", "closed"]


class NotCovered(quark.ActorError):
    pass


class Stock(Book):
    pass


class Account(Book):
    async def charge(self, order: str, price: int) -> None:
        await self.enter(order, "charged", price)
        if not Plan(order).is_covered:
            raise NotCovered()


@dataclass
class Facts:
    is_approved: bool = False
    notes: List[str] = field(default_factory=list)


def incarnation(silo: Any) -> int:
    """A process of the pool has only the native half of its silo."""
    return next((info.incarnation for info in silo._native.silos() if info.silo_id == silo._native.id), 0)


@contextlib.contextmanager
def noted(record: Record, what: str, attempt: int, where: str, failures: int) -> Iterator[str]:
    """Notes a run of a function, and gives it a name that no other run has."""
    run, ending = f"{what} {random.getrandbits(64):x}", "cut"
    record.write(f"orders began {run} {attempt} {where} {now()}")
    try:
        yield run
        ending = "failed" if attempt <= failures else "done"
    finally:
        record.write(f"orders ended {run} {ending} {now()}")
    if ending == "failed":
        raise ConnectionError("as planned")


class Tasks:
    """A task without steps, one with blocking steps, and one that has the first as a child, and waits for a signal. Each returns the names of its runs."""

    def __init__(self, record: Record, life: str) -> None:
        self.silo: Any = None

        def work(order: str, part: str) -> str:
            plan, current = Plan(order), quark.current_step() or quark.current_request()
            assert current is not None
            with noted(record, f"{order} {part}", current.attempt, f"{life} {incarnation(running.get().actor.silo)}", plan.failures) as run:
                time.sleep(plan.slow / 3)
            return run

        @quark.task(retry=quark.Retry(attempts=None, pauses=(1, 60)))
        def errand(order: str, part: str) -> List[str]:
            return [work(order, part)]

        @quark.task(retry=quark.Retry(attempts=None, pauses=(1, 60)))
        def tour(order: str, part: str) -> List[str]:
            there = quark.step("there", work, order, f"{part}-there").blocking()
            quark.sleep("rest", Plan(order).cooling).blocking()
            return [there, quark.step("back", work, order, f"{part}-back").blocking()]

        @quark.task(retry=quark.Retry(attempts=None, pauses=(1, 60)))
        async def approval(order: str) -> List[str]:
            before = await quark.step("before", errand, order, "before")
            await quark.step("take", self.silo.actor(Stock, Plan(order).item).enter, order, "taken", await quark.until("count"))
            return before + await quark.step("after", errand, order, "after")

        self.errand, self.tour, self.approval = errand, tour, approval


async def insisting(request: Callable[[], Awaitable[Any]]) -> Any:
    """A program that has only the store hears of its outages."""
    while True:
        with contextlib.suppress(quark.StorageUnavailableError):
            return await request()
        await asyncio.sleep(0.5)


class Order(quark.Actor[Facts]):
    def __init__(self, record: Record, life: str) -> None:
        self._record, self._life = record, life

    @quark.job
    async def fulfil(self) -> None:
        self._record.write(f"orders job {self.id}")
        plan = Plan(self.id)
        stock, account = self.silo.actor(Stock, plan.item), self.silo.actor(Account, plan.customer)
        await quark.step("reserve", stock.enter, self.id, "taken", plan.count)
        await self._got(quark.step("quote", self._work, 0.01))
        await quark.step("quoted", self._note, "quoted")
        await asyncio.gather(
            self._got(quark.step("judge", self._work, plan.slow)),
            self._got(quark.step("pack", self._work_on_thread, plan.slow / 2)),
            self._got(quark.step("agent", self._agent)),
        )
        is_paid = False
        if await quark.until("approved", lambda: self.state.is_approved, timeout=plan.patience):
            with contextlib.suppress(NotCovered):
                await quark.step("charge", account.charge, self.id, plan.price)
                is_paid = True
        if is_paid:
            await self._got(quark.step("ship", self._work, plan.slow))
        else:
            await quark.step("return", stock.enter, self.id, "returned", plan.count)
        await quark.sleep("cooling", plan.cooling)
        await quark.step("closed", self._note, "closed")

    async def approve(self) -> None:
        self.state.is_approved = True

    async def effects(self) -> List[Tuple[str, str]]:
        return [(self.id, note) for note in self.state.notes]

    async def _note(self, note: str) -> None:
        self.state.notes.append(note)

    @quark.interleaved
    async def _agent(self) -> str:
        plan = Plan(self.id)
        await self._got(quark.step("ask", self._work, plan.slow / 3))
        await quark.sleep("thinking", plan.thinking)
        return await self._got(quark.step("answer", self._work, 0.1, plan.failures))

    @quark.interleaved
    async def _work(self, seconds: float, failures: int = 0) -> str:
        with self._running(failures) as run:
            await asyncio.sleep(seconds)
        return run

    @quark.interleaved
    def _work_on_thread(self, seconds: float) -> str:
        with self._running(0) as run:
            time.sleep(seconds)
        return run

    def _running(self, failures: int) -> ContextManager[str]:
        step = quark.current_step()
        assert step is not None
        return noted(self._record, f"{self.id} {step.name}", step.attempt, f"{self._life} {incarnation(self.silo)}", failures)

    async def _got(self, step: Awaitable[str]) -> str:
        run = await step
        self._record.write(f"orders got {run}")
        return run


class Orders(Load):
    def __init__(self, node: Any, record: Record, who: str, tables: Optional[Tables], tasks: Tasks) -> None:
        super().__init__(node, record, who)
        self._tasks = tasks
        self._started: Dict[str, quark.JobHandle[List[str]]] = {}
        self._tables = tables
        self._made: List[str] = []
        self._outcomes: "Dict[str, asyncio.Future[str]]" = {}

    def _burst(self) -> List[int]:
        return [self._pick_actor()]

    async def _make(self, actor: str, call: str) -> None:
        if random.random() < 0.3:
            return await self._send(call, "call", TIMEOUT * 1000, 0, functools.partial(self._start_task, call))
        if random.random() < 0.4:
            return await self._send(call, "call", TIMEOUT * 1000, 0, functools.partial(self._buy, call))
        plan, order = Plan(call), self._node.actor(Order, call, timeout=TIMEOUT, idempotency_key=call)
        self._made.append(call)
        await self._send(call, "call", TIMEOUT * 1000, 0, functools.partial(quark.enqueue, order.fulfil))
        if plan.approved_after is not None:
            await asyncio.sleep(plan.approved_after)
            await self._finish(call, order.approve)

    async def _start_task(self, call: str) -> None:
        options: Dict[str, Any] = {"idempotency_key": call, "priority": random.randint(-1, 1), "delay": random.choice([0, 0, 2])}
        plan, errand, approval = Plan(call), random.choice([self._tasks.errand, self._tasks.tour]).using(**options), self._tasks.approval.using(id=call, **options)
        if plan.approved_after in (None, 30):
            self._started[call] = await insisting(functools.partial(errand.astart, call, "alone"))
            return
        self._started[call] = await insisting(functools.partial(approval.astart, call))
        self._record.write(f"orders expects {call} taken {plan.item} {plan.count}")
        await asyncio.sleep(random.choice([0, 3]))
        await insisting(functools.partial(approval.asignal, "count", plan.count))

    async def _buy(self, call: str) -> None:
        if self._tables and random.random() < 0.5:
            job = self._node.job(await self._tables.start(call), returns=int, timeout=TIMEOUT)
        else:
            job = await quark.start(self._node.actor(Purchase, call, timeout=TIMEOUT, idempotency_key=call).buy)
        self._outcomes[call] = asyncio.ensure_future(outcome_of(call, job))

    async def read(self, storage: str, cluster: str) -> None:
        """Waits for the end of all jobs, and records their effects. Until then it calls no actor, which could wake a forgotten job."""
        began = busy = time.monotonic()
        while True:
            left = await asyncio.get_running_loop().run_in_executor(None, queues, storage, cluster)
            if left:
                busy = time.monotonic()
            if time.monotonic() > min(busy + (OUTBOX_LOOK if "+cluster:" in storage else 1), began + DRAIN_LIMIT):
                break
            await asyncio.sleep(1)
        for actor, queue, length in left:
            self._record.write(f"queue {actor} {queue} {length}")
        for order in self._made:
            for effect in Plan(order).effects():
                self._record.write(f"orders expects {order} {effect}")
        for order, job in self._started.items():
            self._record.write(f"orders expects {order} task done")
            self._record.write(f"orders effect {order} task {(status := await job.status())}")
            for run in await job.result() if status == "done" else []:
                self._record.write(f"orders got {run}")
        for place in _quark.Store(storage, cluster).list("quark.limit", None):
            self._record.write(f"queue {place[1]} places 1")
        kinds = [(Stock, ITEMS), (Account, CUSTOMERS), (Order, self._made), (Purchase, self._outcomes), (Parcel, self._outcomes)]
        found: Dict[str, List[str]] = {}
        actors = [self._node.actor(kind, name, timeout=TIMEOUT) for kind, names in kinds for name in names]
        for first in range(0, len(actors), 100):
            for effects in await asyncio.gather(*(actor.effects() for actor in actors[first : first + 100])):
                for order, effect in effects:
                    self._record.write(f"orders effect {order} {effect}")
                    found.setdefault(order, []).append(effect)
        for order, effect in await self._tables.effects() if self._tables else []:
            self._record.write(f"orders effect {order} {effect}")
        await asyncio.wait(self._outcomes.values(), timeout=60)
        for purchase, awaited in self._outcomes.items():
            outcome = awaited.result() if awaited.done() else "missing"
            self._record.write(f"orders effect {purchase} outcome {outcome}")
            for effect in Wish(purchase).effects(outcome, found.get(purchase, [])):
                self._record.write(f"orders expects {purchase} {effect}")
                if effect == "noted" and self._tables:
                    self._record.write(f"orders expects {purchase} row")


async def note_incarnations(silo: Any, record: Record, life: str) -> None:
    """A silo that finds itself evicted joins again with a higher one."""
    noted = 0
    while True:
        if (current := incarnation(silo)) > noted:
            record.write(f"orders incarnation {life} {current}")
            noted = current
        await asyncio.sleep(0.1)


def main(storage: str, role: str, silo_id: str, number: str, url: str, cluster: str, host: str, ledger: str, rate: str) -> None:
    """Two of three lives of a silo have a pool of processes."""
    record, life, pool = Record(ledger), f"{silo_id}:{number}", None
    os.environ["QUARK_TEST_HASTE"] = str(random.Random(life).choice(HASTE))
    tasks = Tasks(record, life)
    TASKS.extend([tasks.errand, tasks.tour, tasks.approval])
    if role == "silo" and random.Random(f"pool {life}").randrange(3):
        pool = Processes("__main__:TASKS")
        print(f"{life} has a pool", file=sys.stderr)
    asyncio.run(serve(storage, role, silo_id, life, url, cluster, host, record, rate, tasks, pool))


async def serve(storage: str, role: str, silo_id: str, life: str, url: str, cluster: str, host: str, record: Record, rate: str, tasks: Tasks, pool: Any) -> None:
    tables = Tables(storage, cluster) if storage.startswith("postgres") else None
    if tables:
        await tables.open()
    if tables and role == "client":
        await tables.create()
    purchase = functools.partial(NotingPurchase, record, tables) if tables else functools.partial(Purchase, record)
    actors = [functools.partial(Order, record, life), purchase, Parcel, Stock, Account]
    os.environ.update(QUARK_STORAGE=storage, QUARK_CLUSTER=cluster)
    node = tasks.silo = await start(role, silo_id, url, cluster, host, pool, actors=actors, tasks=TASKS, storage=storage)
    load = Orders(node, record, life, tables, tasks)
    if role == "client":
        return await follow_commands(node, load, rate, functools.partial(load.read, storage, cluster))
    load.stop()
    noting = asyncio.ensure_future(note_incarnations(node, record, life))
    await follow_commands(node, load, rate)
    noting.cancel()
    if pool is not None:
        pool.close()


log_to_stderr()
main(*sys.argv[1:])
