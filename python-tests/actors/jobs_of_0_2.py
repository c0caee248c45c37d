"""The program whose jobs Quark 0.2.0 has left in `quark-actors/testdata/0.2.0`, in every state. They never change.

It was run once, on the wheel of 87e925f3: `PYTHONPATH=python-tests python python-tests/actors/jobs_of_0_2.py`.
Each job has an actor whose id names its state. Waits are decades long, so that they are still open when a test runs.
"""

import asyncio
import tempfile

import quark
from kept_stores import CLUSTER, TESTDATA, command, dump_export, dump_postgres, dump_redis, dump_sqlite, run_sql
from quark.testing import Cluster
from support import OwnRedis, own_postgres

KEPT = TESTDATA / "0.2.0"
STEM = KEPT / "jobs"
YEAR = 365 * 86400
LONG, FOR_EVER = 50 * YEAR, 99 * YEAR
ONE = quark.Limit("one", at_once=1)
ONCE = quark.Retry(attempts=1)

#: True while the files are written: some work then fails, and some hangs until its silo is killed.
is_writing = False
#: The actor and the name of each piece of work that has run in this process.
runs = []


class Declined(quark.ActorError):
    reason: str


async def work(actor, name, trouble=None):
    runs.append((actor, name))
    if trouble == "fails always" or trouble == "fails" and is_writing:
        raise OSError(f"{name} is down")
    if trouble == "hangs" and is_writing:
        await asyncio.Event().wait()
    return f"{name} of {actor}"


class Kept(quark.Actor[list[str]]):
    """Its state has the notes that it has got."""

    keep_jobs = keep_keys = FOR_EVER
    retry_policy = quark.Retry(attempts=2, pauses=(LONG, LONG), give_up_after=FOR_EVER, never=LookupError)

    async def note(self, text: str) -> int:
        self.state.append(text)
        return len(self.state)

    async def notes(self) -> list[str]:
        return self.state

    def _step(self, name, trouble=None):
        return quark.step(name, work, self.id, name, trouble)

    def _noted(self, timeout=None):
        return quark.until("noted", lambda: self.state[-1:], timeout=timeout)


class Part(Kept):
    """Its silo outlives that of the orders, so that what it sends them stays in the store."""

    @quark.job
    async def make(self) -> str:
        await self._step("cut")
        [note] = await self._noted()
        return note

    async def order(self, actor: str) -> None:
        self.enqueue(self.silo.actor(Order, actor).simple, "tea")


class Order(Kept):
    @quark.job
    async def simple(self, item: str) -> str:
        await self._step("first")
        await quark.step("turn", self.note, item)
        await quark.step("call", self.silo.actor(Part, f"stock of {self.id}").note, item)
        return item

    @quark.job
    async def troubled(self, trouble: str, attempts: int) -> str:
        await self._step("first")
        step = self._step("second", trouble)
        return await (step.retry(ONCE) if attempts == 1 else step)

    @quark.job
    async def fail_outside_of_steps(self) -> str:
        await self._step("first")
        return await work(self.id, "code", "fails")

    @quark.job
    async def saga(self, payment: str, end: str) -> str:
        await self._step("reserve").undo(self.note, quark.RESULT)
        paid = await self._step("pay", payment).retry(ONCE).undo(self.note, quark.RESULT)
        if end == "wait":
            await self._noted()
        await self._step("ship", end).retry(ONCE)
        return paid

    @quark.job
    async def refuse(self) -> None:
        await self._step("first")
        raise Declined("no credit")

    @quark.job
    async def sleep(self, seconds: int) -> str:
        await self._step("first")
        await quark.sleep("night", seconds)
        return await self._step("second")

    @quark.job
    async def wait(self, timeout: int) -> list[str]:
        await self._step("first")
        return await self._noted(timeout or None) or ["too late"]

    @quark.job
    async def wait_within_step(self) -> list[str]:
        async def outer() -> list[str]:
            await self._step("inner")
            return await self._noted()

        return await quark.step("outer", outer)

    @quark.job(timeout=LONG)
    async def wait_for_timeout(self) -> None:
        await self._step("first")
        await self._noted()

    @quark.job
    async def parent(self) -> str:
        await self._step("first")
        return await quark.step("child", self.silo.actor(Part, f"child of {self.id}").make)

    @quark.job
    async def limited(self, trouble: str) -> str:
        await self._step("first")
        return await self._step("second", trouble).limit(ONE)

    @quark.job
    async def plain(self, trouble: str) -> None:
        """It has no steps and no handle, so it leaves no record."""
        if trouble == "is given up" and is_writing:
            raise LookupError("no such order")
        await work(self.id, "plain", trouble)

    async def send_message_and_job(self) -> None:
        self.enqueue(self._message)
        self.enqueue(self.simple, "tea")

    async def _message(self) -> None:
        await work(self.id, "message", "fails")

    async def schedule(self, cron: str) -> None:
        self.remind("_nightly", cron=cron)

    @quark.job
    async def _nightly(self) -> list[str]:
        # The reminder stays, and starts more jobs in later years. They end here.
        if await quark.step("count", self.note, "night") > 1:
            return []
        await quark.step("yearly", self.schedule, "0 0 1 1 *")
        await self._step("first")
        return await quark.until("noted", lambda: [note for note in self.state if note != "night"])


#: The jobs that are started with a handle while the first silo runs, with the status at which each stays.
STARTED = {
    "done": ("done", "simple", "tea"),
    "refused": ("refused", "refuse"),
    "failed": ("failed", "troubled", "fails", 1),
    "failed with undos": ("failed", "saga", "", "fails always"),
    "unknown outcome": ("failed", "saga", "fails always", ""),
    "cancelled": ("waiting", "saga", "", "wait"),
    "running": ("running", "troubled", "hangs", 2),
    "running with undo": ("running", "saga", "hangs", ""),
    "holds slot": ("running", "limited", "hangs"),
    "waits for slot": ("waiting", "limited", ""),
    "sleeping": ("waiting", "sleep", LONG),
    "overslept": ("waiting", "sleep", 3600),
    "waits": ("waiting", "wait", 0),
    "waits with timeout": ("waiting", "wait", LONG),
    "waits within step": ("waiting", "wait_within_step"),
    "has timeout": ("waiting", "wait_for_timeout"),
    "waits for child": ("waiting", "parent"),
    "job pauses": ("waiting", "fail_outside_of_steps"),
    "step pauses": ("waiting", "troubled", "fails", 2),
    "before another": ("waiting", "wait", 0),
    "cancellation in inbox": ("waiting", "saga", "", "wait"),
    "outcome in inbox": ("waiting", "parent"),
    "retry in inbox": ("failed", "troubled", "fails", 1),
}


async def reaches(job, status):
    while await job.status() != status:
        await asyncio.sleep(0.1)


async def fill(store):
    """The clock is never advanced, so all times in the store are real."""
    async with Cluster() as cluster:
        silo = cluster.silo("first", actors=[Order, Part], storage=store, cluster=CLUSTER)
        await silo.start()
        jobs = {}
        await silo.actor(Order, "cron").schedule("* * * * *")
        for name, (status, method, *arguments) in STARTED.items():
            proxy = silo.actor(Order, name, idempotency_key="request 1")
            jobs[name] = await quark.start(getattr(proxy, method), *arguments)
            await reaches(jobs[name], status)
            while name == "holds slot" and (name, "second") not in runs:
                await asyncio.sleep(0.1)
        await jobs["cancelled"].cancel()
        await quark.start(silo.actor(Order, "before another").simple, "tea")
        await silo.actor(Order, "behind message").send_message_and_job()
        await quark.enqueue(silo.actor(Order, "plain given up").plain, "is given up")
        await quark.enqueue(silo.actor(Order, "plain running").plain, "hangs")
        while ("cron", "first") not in runs:
            await asyncio.sleep(0.1)
        await asyncio.sleep(15)  # A job that has waited for 10 s is suspended.
        cluster.kill(silo)

        async with cluster.silo("second", actors=[Part], storage=store, cluster=CLUSTER) as silo:
            child = silo.actor(Part, "child of outcome in inbox")
            await child.note("made")
            await (await quark.last_job(child.make)).result()
            await child.order("queued")
    await command(store, "jobs", "cancel", jobs["cancellation in inbox"].id)
    await command(store, "jobs", "retry", jobs["retry in inbox"].id)


async def write_sqlite():
    with tempfile.TemporaryDirectory() as folder:
        store = f"sqlite:{folder}/jobs.db"
        await fill(store)
        await dump_export(store, STEM)
        dump_sqlite(store, STEM)


async def write_redis():
    with OwnRedis() as server:
        await fill(server.url)
        dump_redis(server.url, STEM)


async def write_postgres():
    with own_postgres() as url:
        await fill(url)
        run_sql(url, f"""SELECT quark.start('Order', 'in intake', 'simple', '["tea"]', cluster => '{CLUSTER}')""")
        dump_postgres(url, STEM)


if __name__ == "__main__":
    assert quark.__version__ == "0.2.0" and not KEPT.exists(), "these files are written once, by that release"
    KEPT.mkdir()
    is_writing = True
    for write in (write_sqlite, write_redis, write_postgres):
        runs.clear()
        asyncio.run(write())
