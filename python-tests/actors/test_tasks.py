"""Tasks: their starts, results, order, signals and children, in every store."""

import asyncio
import dataclasses
import pickle
import threading
import time
from datetime import timedelta

import pytest

import quark
from boxes import each_store  # noqa: F401
from quark import blocking
from quark.testing import Cluster
from support import LIMIT, run_child, until

QUICK = quark.Retry(attempts=3, pauses=(0.01, 0.01))


@dataclasses.dataclass
class Receipt:
    number: int


class Declined(quark.ActorError):
    reason: str


@quark.task
def double_of(number: int) -> int:
    """Doubles."""
    return 2 * number


@pytest.fixture
def store(each_store):
    return each_store


async def test_a_task_runs_once_and_its_result_has_its_type(quark_cluster, store):
    runs = []

    @quark.task
    def charge(amount: int, *, note: str = "") -> Receipt:
        runs.append((amount, note))
        return Receipt(amount)

    @quark.task
    async def welcome(name: str) -> str:
        await quark.step("greet", runs.append, name)
        await quark.sleep("pause", 3600)
        return f"{name} is on board"

    async with quark_cluster.silo("a", tasks=[charge, welcome], **store) as silo:
        job = await charge.astart(5, note="tea")
        assert await job.result(LIMIT) == Receipt(5)
        assert await charge.ajob(job.id).result() == Receipt(5) == await silo.job(job.id, returns=Receipt).result()
        slow = await quark.start(welcome, "Ann")
        await quark_cluster.settle()
        assert await slow.status() in ("running", "waiting")
        await quark_cluster.advance(hours=1)
        assert await slow.result(LIMIT) == "Ann is on board"
        assert runs == [(5, "tea"), "Ann"]
        assert [one.id async for one in silo.jobs(welcome)] == [slow.id]


def test_a_task_is_a_plain_function_and_needs_no_worker_to_be_started_or_cancelled(quark_cluster):
    assert (double_of(4), double_of.__doc__, double_of.name, double_of.queue) == (8, "Doubles.", "double_of", "default")
    assert pickle.loads(pickle.dumps(double_of)) is double_of
    kept, dropped = double_of.start(4), double_of.start(5)
    with pytest.raises(quark.QuarkTimeoutError, match="no worker has begun it yet"):
        kept.result(0.05)
    dropped.cancel()
    assert (kept.status(), dropped.status()) == ("queued", "cancelled")
    with blocking.Silo(membership=quark_cluster.url, storage=quark_cluster.url, tasks=[double_of]):
        assert kept.result(LIMIT) == 8
    assert double_of.job(kept.id).info().status == "done"


def test_the_two_fixtures_are_one_cluster(quark_worker, quark_cluster):
    assert quark_worker is quark_cluster


def test_an_edited_cell_of_a_notebook_replaces_its_task():
    def run_cell(number, namespace):
        exec(compile(f"@quark.task\ndef in_a_cell(): return {number}", f"<cell {number}>", "exec"), namespace)

    notebook = {"__name__": "__main__", "quark": quark}
    run_cell(1, notebook)
    run_cell(2, notebook)
    assert notebook["in_a_cell"]() == 2
    with pytest.raises(quark.InvalidArgumentError, match="tasks with the same name"):
        run_cell(3, {"__name__": "other", "quark": quark})


def test_the_fixture_runs_all_tasks_that_are_imported(quark_worker):
    assert double_of.using(delay=timedelta(days=1)).start(1).status() == "queued"
    assert double_of.start(21).result(LIMIT) == 42


async def test_a_task_takes_any_number_of_arguments(quark_cluster):
    @quark.task
    def collect(first: int, *more: Receipt, **named: int) -> str:
        return repr((first, more, named))

    async with quark_cluster.silo("a", tasks=[collect]):
        assert await (await collect.astart(1, Receipt(2), a=3)).result(LIMIT) == "(1, (Receipt(number=2),), {'a': 3})"
        with pytest.raises(quark.InvalidArgumentError, match="collect: a='x'"):
            await collect.astart(1, a="x")


async def test_workers_share_tasks_by_their_free_slots(quark_cluster, store):
    began, go_on = [], threading.Event()

    @quark.task
    def long(number: int) -> None:
        began.append(number)
        go_on.wait(LIMIT)

    @quark.task
    async def other(number: int) -> None:
        await asyncio.to_thread(long, number)

    silos = [quark_cluster.silo(f"w{number}", tasks=[long, other], max_tasks=1, **store) for number in range(8)]
    await asyncio.gather(*(silo.start() for silo in silos))
    try:
        jobs = [await (other if number % 4 == 0 else long).astart(number) for number in range(10)]
        await until("eight run at once", lambda: len(began) >= 8)
        await asyncio.sleep(0.3)
        assert len(began) == 8
        go_on.set()
        await asyncio.gather(*(job.result(LIMIT) for job in jobs))
        assert sorted(began) == list(range(10))
    finally:
        go_on.set()
        await asyncio.gather(*(silo.stop() for silo in silos))


@pytest.mark.parametrize("place", ["plain", "after its last step", "beside a wait"])
async def test_a_running_task_stays_while_workers_join_and_its_own_stops(quark_cluster, place):
    runs, waits, go_on = [], [], asyncio.Event()

    @quark.task
    async def long(number: int) -> None:
        if place == "beside a wait":
            waits.append(asyncio.create_task(quark.until("stop")))
            await asyncio.sleep(0)
        if place != "plain":
            await quark.step("first", abs, number)
        runs.append(number)
        await go_on.wait()

    async with quark_cluster.silo("a", tasks=[long]) as first:
        jobs = [await long.astart(number) for number in range(8)]
        await until("all run", lambda: len(runs) == 8)
        async with quark_cluster.silo("b", tasks=[long]):
            stopping = asyncio.ensure_future(first.stop())
            await asyncio.sleep(0.3)
            if waits:
                await jobs[0].signal("stop")
                await until("one wait has ended", lambda: any(wait.done() for wait in waits))
            assert not stopping.done()
            go_on.set()
            await asyncio.gather(stopping, *(job.result(LIMIT) for job in jobs))
    assert sorted(runs) == list(range(8))


async def test_a_task_resumes_on_another_worker_after_a_crash(quark_cluster, store):
    runs = []

    @quark.task
    async def two_steps() -> int:
        await quark.step("first", runs.append, "first")
        runs.append("between")
        if runs.count("between") == 1:
            await asyncio.Event().wait()
        return 7

    first = quark_cluster.silo("a", tasks=[two_steps], **store)
    await first.start()
    job = await two_steps.astart()
    await until("it hangs", lambda: "between" in runs)
    async with quark_cluster.silo("b", tasks=[two_steps], **store):
        quark_cluster.kill(first)
        assert await job.result(LIMIT) == 7
    assert runs == ["first", "between", "between"]


async def test_priority_goes_first_then_the_names_take_turns_and_an_id_keeps_its_order(quark_cluster):
    runs = []

    @quark.task
    def bulk(what: str) -> None:
        runs.append(what)

    @quark.task
    def mail(what: str) -> None:
        runs.append(what)

    for number in range(3):
        await bulk.using(id="one", priority=-number).astart(f"bulk{number}")
    await mail.using(priority=-5).astart("low")
    await mail.using(priority=5).astart("high")
    async with quark_cluster.silo("a", tasks=[bulk, mail], max_tasks=1):
        await quark_cluster.settle()
    assert runs[0] == "high" and [run for run in runs if "bulk" in run] == ["bulk0", "bulk1", "bulk2"]

    runs.clear()
    for task in [bulk] * 4 + [mail] * 2:
        await task.astart(task.name[0])
    async with quark_cluster.silo("b", tasks=[bulk, mail], max_tasks=1):
        await quark_cluster.settle()
    assert "".join(runs) == "bmbmbb"


async def test_a_delayed_job_joins_the_order_when_it_is_due(quark_cluster, store):
    runs = []

    @quark.task
    def note(what: str) -> None:
        runs.append(what)

    class Order(quark.Actor[None]):
        @quark.job
        def note(self, what: str) -> str:
            runs.append(what)
            return what

        def put_off(self) -> None:
            self.enqueue(self.silo.actor(Order, self.id, delay=7200).note, "job from a turn")
            self.enqueue(note.using(delay=10_800), "task from a turn")

    async with quark_cluster.silo("a", tasks=[note], actors=[Order], **store) as silo:
        await note.using(id=1, delay=600).astart("late task")
        await quark.enqueue(silo.actor(Order, 1, delay=timedelta(hours=1)).note, "late job")
        await silo.actor(Order, 1).put_off()
        await (await note.using(id=1).astart("task")).result(LIMIT)
        assert await silo.actor(Order, 1, priority=3).note("job") == "job"
        await quark_cluster.settle()
        assert runs == ["task", "job"]
        await quark_cluster.advance(hours=4)
        await quark_cluster.settle()
        assert runs[2:] == ["late task", "late job", "job from a turn", "task from a turn"]


async def test_many_starts_of_a_debounced_task_make_one_run_with_the_last_arguments(quark_cluster, store):
    runs = []

    @quark.task
    def reindex(version: int) -> int:
        runs.append(version)
        return version

    debounced = reindex.using(id=7, delay=3600, if_exists="replace")
    async with quark_cluster.silo("a", tasks=[reindex], **store):
        jobs = await asyncio.gather(*(debounced.astart(0) for _ in range(50)))
        jobs += [await debounced.astart(version) for version in range(1, 51)]
        await quark_cluster.advance(minutes=59)
        assert runs == []
        await quark_cluster.advance(minutes=2)
        assert {await job.result(LIMIT) for job in jobs} == {50} and runs == [50]

        for version in range(12):
            await debounced.astart(version)
            await quark_cluster.advance(minutes=55)
        await quark_cluster.settle()
        assert runs == [50, 10], "it is put off by ten delays at most"


async def test_skip_and_keys_add_nothing_and_lead_to_the_job_that_runs(quark_cluster, store):
    @quark.task
    async def sync(number: int) -> int:
        await quark.until("go")
        return number

    once = sync.using(id="a", if_exists="skip")
    async with quark_cluster.silo("a", tasks=[sync], **store):
        first, second = await once.astart(1), await once.astart(2)
        await second.signal("go")
        assert await first.result(LIMIT) == await second.result(LIMIT) == 1
        assert (await once.astart(3)).id != first.id
        keyed = [await sync.using(idempotency_key="k").astart(4) for _ in range(2)]
        assert keyed[0].id == keyed[1].id
        with pytest.raises(quark.InvalidArgumentError, match="idempotency_key"):
            await sync.using(idempotency_key="k").astart(5)


async def test_a_signal_reaches_the_oldest_job_of_an_id_before_or_during_its_wait(store):
    @quark.task
    async def buy() -> str:
        receipt = await quark.until("paid", timeout=86_400).returns(Receipt)
        return repr(receipt)

    async with Cluster(restart_jobs=True) as cluster:
        store = {**store, "storage": cluster.url} if store["storage"].startswith("memory") else store
        async with cluster.silo("a", tasks=[buy], **store):
            assert await buy.using(id=7).asignal("paid") is False
            first, second, third = [await buy.using(id=7).astart() for _ in range(3)]
            await second.signal("paid", Receipt(2))
            await second.signal("paid", Receipt(99))
            await cluster.settle()
            assert await buy.using(id=7).asignal("paid", {"number": 1}) is True
            assert [await job.result(LIMIT) for job in (first, second)] == ["Receipt(number=1)", "Receipt(number=2)"]
            await cluster.settle()
            await cluster.advance(days=1)
            assert await third.result(LIMIT) == "None"
            with pytest.raises(quark.InvalidArgumentError, match="has ended as done"):
                await third.signal("paid")


async def test_tasks_are_children_and_undos_of_each_other_in_one_slot(quark_cluster, store):
    runs = []

    @quark.task
    def refund(receipt: Receipt) -> None:
        runs.append(f"refund {receipt.number}")

    @quark.task
    def charge(amount: int) -> Receipt:
        runs.append("charge")
        return Receipt(amount)

    @quark.task
    def ship() -> None:
        raise Declined("sold out")

    @quark.task
    def buy(amount: int) -> None:
        quark.step("charge", charge, amount).undo(refund, quark.RESULT).blocking()
        quark.step("ship", ship).blocking()

    async with quark_cluster.silo("a", tasks=[buy, charge, ship, refund], max_tasks=1, **store):
        with pytest.raises(Declined, match="sold out"):
            await (await buy.astart(5)).result(LIMIT)
        await quark_cluster.settle()
    assert runs == ["charge", "refund 5"]


async def test_a_child_takes_a_policy_a_timeout_and_a_limit(quark_cluster):
    attempts, running, most = [], set(), []

    @quark.task
    async def work(what: str) -> None:
        attempts.append(what)
        running.add(what)
        try:
            most.append(len(running))
            await asyncio.sleep(60 if what == "slow" else 0.02)
        finally:
            running.discard(what)
        if what in ("flaky", "fatal"):
            raise KeyError(what) if what == "fatal" else ValueError(what)

    @quark.task
    async def parent() -> list[str]:
        one = quark.Limit("one", at_once=1)
        await asyncio.gather(*(quark.step(name, work, name).limit(one) for name in "abc"))
        policy, failures = quark.Retry(attempts=2, pauses=(0.01, 0.01), never=LookupError), []
        for name in ("flaky", "fatal", "slow"):
            try:
                await quark.step(name, work, name).retry(policy).timeout(0.5)
            except quark.StepFailed as error:
                failures.append(str(error))
        return failures

    async with quark_cluster.silo("a", tasks=[parent, work]):
        flaky, fatal, slow = await (await parent.astart()).result(LIMIT)
    assert "ValueError" in flaky and "KeyError" in fatal and "timeout=0.5" in slow
    assert (sorted(attempts), max(most)) == (["a", "b", "c", "fatal", "flaky", "flaky", "slow"], 1)


async def test_a_task_has_five_attempts_and_then_stays_until_it_is_retried(quark_cluster):
    times = []

    @quark.task
    def flaky() -> None:
        times.append(quark.now().timestamp())
        raise ValueError("no")

    async with quark_cluster.silo("a", tasks=[flaky]):
        job = await flaky.astart()
        for _ in range(20):
            await quark_cluster.advance(10)
            await asyncio.sleep(0.02)
        with pytest.raises(quark.JobFailed, match="ValueError: no"):
            await job.result(LIMIT)
        with pytest.raises(quark.HandlerFailedError, match="the job flaky:.* has failed: ValueError"):
            await quark_cluster.settle()
        assert len(times) == 5 and times[1] - times[0] >= 8 and times[4] - times[3] >= 64
        await quark_cluster.advance(days=30)
        assert await job.status() == "failed"


@pytest.mark.parametrize("key", [None, "a key"])
async def test_a_task_is_retried_beyond_keep_keys_unless_it_has_started_another_with_a_key(quark_cluster, key):
    @quark.task(retry=quark.Retry(give_up_after=timedelta(days=7), pauses=(86_400, 86_400)))
    async def deliver(until: float) -> None:
        await double_of.using(idempotency_key=key).astart(1)
        if quark.now().timestamp() < until:
            raise ConnectionError("the server is down")

    async with quark_cluster.silo("a", tasks=[deliver, double_of]):
        job = await deliver.astart(time.time() + 4.5 * 86_400)
        await quark_cluster.settle()
        await quark_cluster.advance(days=6)
        info = await job.info()
        assert (info.status, "keep_keys" in str(info.error)) == (("failed", True) if key else ("done", False))


async def test_cron_works_above_and_below_the_decorator(quark_cluster, store):
    runs = []

    @quark.cron("0 3 * * *")
    @quark.task
    def above() -> None:
        runs.append("above")

    @quark.task
    @quark.cron("0 3 * * *")
    async def below() -> None:
        runs.append("below")

    async with (
        quark_cluster.silo("a", tasks=[above, below], **store),
        quark_cluster.silo("b", tasks=[above, below], **store),
    ):
        await quark_cluster.settle()
        for _ in range(2):
            await quark_cluster.advance(days=1)
            await quark_cluster.settle()
    assert sorted(runs) == ["above", "above", "below", "below"]


async def test_waiting_within_a_task_and_starting_within_a_turn_are_refused(quark_cluster):
    @quark.task
    def waits() -> int:
        return double_of.using(delay=3600).start(1).result()

    class Cart(quark.Actor[None]):
        def add(self) -> None:
            double_of.start(1)

    async with quark_cluster.silo("a", tasks=[waits, double_of], actors=[Cart]) as silo:
        job = await waits.astart()
        with pytest.raises(quark.JobFailed, match="while a task keeps its slot.*child step"):
            await job.result(LIMIT)
        with pytest.raises(quark.HandlerFailedError, match="within a turn, use self.enqueue: double_of.start"):
            await silo.actor(Cart, "ann").add()
        with pytest.raises(RuntimeError, match=r"await double_of\.astart"):
            double_of.start(1)
        with pytest.raises(quark.InvalidArgumentError, match="delay=5: is only for jobs, and add is none"):
            await silo.actor(Cart, "ann", delay=5).add()
        with pytest.raises(quark.InvalidArgumentError, match="is no job, so it takes no delay"):
            await quark.enqueue(silo.actor("Cart", "ann", priority=1).add)


@pytest.mark.parametrize(
    ("mistake", "kind", "text"),
    [
        (lambda: double_of.start(object()), TypeError, "double_of: number=<object.* cannot be encoded"),
        (lambda: double_of.start("x"), quark.InvalidArgumentError, "double_of: number='x'"),
        (lambda: double_of.start(1, 2), quark.InvalidArgumentError, r"the task is double_of\(number: int\)"),
        (lambda: double_of.using(priority=101), quark.InvalidArgumentError, "priority=101: must be -100 to 100"),
        (lambda: double_of.using(priority="high"), TypeError, "priority='high'"),
        (lambda: double_of.using(delay="soon"), TypeError, "delay='soon'"),
        (lambda: double_of.using(id=1.5), TypeError, "id=1.5"),
        (lambda: double_of.using(if_exists="drop"), quark.InvalidArgumentError, "must be queue, skip or replace"),
        (
            lambda: double_of.using(if_exists="skip").start(1),
            quark.InvalidArgumentError,
            "if_exists=.skip.: needs an id",
        ),
        (lambda: double_of.signal("go"), quark.InvalidArgumentError, "a signal needs an id"),
        (lambda: double_of.start(1).signal("go", object()), TypeError, "value=<object"),
        (lambda: double_of.job("Order:7:1"), quark.InvalidArgumentError, "handle of double_of"),
        (lambda: quark.task("name"), TypeError, r"@quark.task\(name="),
        (lambda: quark.task(lambda: None), quark.InvalidArgumentError, "name='<lambda>'"),
        (lambda: quark.task(retry=5)(print_nothing), TypeError, "retry=5"),
        (lambda: quark.task(name="quark.x")(print_nothing), quark.InvalidArgumentError, "reserved"),
        (
            lambda: quark.task(name="double_of")(print_nothing),
            quark.InvalidArgumentError,
            "double_of and .*print_nothing",
        ),
        (lambda: quark.task(Cluster.close), TypeError, "is a method"),
        (lambda: quark.Silo(membership="memory://x", tasks=[print_nothing]), TypeError, "is not a function with"),
        (lambda: quark.Silo(membership="memory://x", actors=[double_of]), TypeError, r"tasks=\["),
        (
            lambda: quark.Silo(membership="memory://x", tasks=[double_of], max_tasks=0),
            quark.InvalidArgumentError,
            "max_tasks=0",
        ),
        (
            lambda: blocking.Silo(membership="memory://x", tasks=[double_of]).start(),
            quark.InvalidArgumentError,
            "double_of is a task.*stor",
        ),
    ],
)
def test_a_mistake_is_named_at_once(quark_cluster, mistake, kind, text):
    with pytest.raises(kind, match=text):
        mistake()


def print_nothing() -> None: ...


def test_a_task_and_a_class_cannot_share_a_name():
    kind = type("double_of", (quark.Actor,), {"get": lambda self: None})
    with pytest.raises(TypeError, match="double_of and .*double_of have the same name"):
        quark.Silo(membership="memory://x", actors=[kind], tasks=[double_of])


async def test_a_wait_that_has_not_run_is_no_condition(quark_cluster):
    shipped = []

    @quark.task
    def buy() -> None:
        if quark.until("paid"):
            shipped.append(True)

    async with quark_cluster.silo("a", tasks=[buy]):
        with pytest.raises(quark.JobFailed, match=r"'paid' is used as a condition.*blocking"):
            await (await buy.astart()).result(LIMIT)
    assert not shipped


@pytest.mark.parametrize("in_step", [False, True])
async def test_each_failed_attempt_is_logged_once_and_the_last_to_the_logger_of_tasks(quark_cluster, caplog, in_step):
    def fill_disk() -> None:
        raise OSError("the disk is full")

    @quark.task(retry=quark.Retry(attempts=2, pauses=(1, 1)))
    def dump() -> None:
        quark.step("write", fill_disk).blocking() if in_step else fill_disk()

    async with quark_cluster.silo("a", tasks=[dump]):
        with pytest.raises(quark.JobFailed):
            await (await dump.astart()).result(LIMIT)
        await until("it is logged", lambda: "ERROR" in caplog.text)
    logged = [(one.name, one.levelname) for one in caplog.records if "in fill_disk" in (one.exc_text or "")]
    attempts = [("quark.handler", "WARNING")] * 2 if in_step else [("quark.task", "WARNING")]
    assert logged == [*attempts, ("quark.task", "ERROR")]
    assert sum(one.levelname in ("WARNING", "ERROR") for one in caplog.records) == len(logged)


@pytest.mark.parametrize("if_exists", ["skip", "replace"])
async def test_a_key_outlasts_the_delay_of_the_job_that_its_start_has_met(quark_cluster, store, if_exists):
    gifts = []

    @quark.task
    def send_gift() -> None:
        gifts.append(1)

    async with quark_cluster.silo("a", tasks=[send_gift], **store):
        later = send_gift.using(id="ann", if_exists=if_exists, delay=5 * 86400)
        await later.astart()
        for days, expected in ((6, 1), (3, 1), (6, 2)):
            await later.using(idempotency_key="event-17").astart()
            await quark_cluster.advance(days=days)
            await quark_cluster.settle()
            assert len(gifts) == expected


async def test_a_timeout_between_two_attempts_is_logged_with_the_last_failure(quark_cluster, caplog):
    @quark.task(timeout=5)
    def fetch() -> None:
        raise ConnectionError("away")

    async with quark_cluster.silo("a", tasks=[fetch]):
        job = await fetch.astart()
        await quark_cluster.settle()
        await quark_cluster.advance(6)
        assert await job.status() == "cancelled"
        await until("it is logged", lambda: "fetch timed out" in caplog.text)
    assert "away" in caplog.text.partition("fetch timed out")[2]
    with pytest.raises(AttributeError, match=r"no attribute 'delay'; use start"):
        fetch.delay()


async def test_a_backlog_of_several_names_is_drained_by_priority(postgres_url, cluster_name):
    # With a real clock, because only then a worker reads ahead.
    runs = []

    def named(name):
        async def note() -> None:
            runs.append(name)

        return quark.task(name=name)(note)

    low, *urgent = tasks = [named(name) for name in ["report", "mail", "sms", "push"]]
    options = {"membership": f"memory://{cluster_name}", "storage": postgres_url, "cluster": cluster_name}
    async with quark.Silo("sender", tasks=[double_of], **options):
        await asyncio.gather(*(low.using(priority=-50).astart() for _ in range(50)))
        for _ in range(5):
            await asyncio.gather(*(task.using(priority=50).astart() for task in urgent for _ in range(100)))
    async with quark.Silo("worker", tasks=tasks, max_tasks=32, **options):
        await until("all have run", lambda: len(runs) == 1550)
    # Those that have their slots may be overtaken.
    assert runs.index("report") > 1500 - 32


def test_a_program_that_ends_without_a_stop_uses_up_no_attempt(tmp_path):
    program = """
        import asyncio, sys, quark

        ONCE = quark.Retry(attempts=1, pauses=(0.01, 0.01))
        is_first, begun = sys.argv[2] == "first", []

        async def work() -> None:
            begun.append(None)
            await asyncio.sleep(600 if is_first else 0)

        @quark.task(retry=ONCE)
        async def plain() -> None:
            await work()

        @quark.task(retry=ONCE)
        async def saga() -> None:
            await quark.step("pay", int).undo(plain)
            await quark.step("ship", work)

        async def main():
            silo = quark.Silo("a", membership="memory://ends", storage=sys.argv[1], tasks=[plain, saga])
            await silo.start()
            jobs = [await task.using(idempotency_key="one").astart() for task in (plain, saga)]
            while is_first:
                await asyncio.sleep(0.01)
                if len(begun) == 2:
                    sys.exit()
            print([await job.result() for job in jobs], len(begun))
            await silo.stop()

        asyncio.run(main())
        """
    printed = [run_child(program, args=[f"sqlite:{tmp_path}/quark.db", life]).stdout for life in ["first", "second"]]
    assert printed == ["", "[None, None] 2\n"]


def test_a_silo_without_its_event_loop_leaves_its_tasks_to_others(tmp_path):
    program = """
        import asyncio, gc, sys, quark

        @quark.task(retry=quark.Retry(attempts=1))
        async def double(number: int) -> int:
            return 2 * number

        @quark.task
        def later() -> None:
            pass

        async def started(name, *tasks):
            silo = quark.Silo(name, membership="memory://ends", storage=sys.argv[1], tasks=tasks)
            await silo.start()
            return silo

        async def main():
            jobs = [await double.astart(number) for number in range(3)]
            await (await later.astart()).result()
            other = await started("b", double)
            print([await job.result() for job in jobs])
            await asyncio.gather(left.stop(), other.stop())

        left = asyncio.run(started("a", double, later))
        gc.collect()
        asyncio.run(main())
        """
    assert run_child(program, args=[f"sqlite:{tmp_path}/quark.db"]).stdout == "[0, 2, 4]\n"


async def test_steps_that_wait_for_a_thread_do_not_begin_during_a_stop(quark_cluster):
    begun, may_end = [], threading.Semaphore(0)

    def work(number: int) -> None:
        begun.append(number)
        may_end.acquire(timeout=LIMIT)

    @quark.task
    async def wide() -> None:
        await asyncio.gather(*(quark.step(f"part {number}", work, number) for number in range(100)))

    async with quark_cluster.silo("a", tasks=[wide], max_tasks=1) as silo:
        job = await wide.astart()
        await until("a step runs", lambda: begun)
        stop = asyncio.ensure_future(silo.stop(LIMIT))
        # One at a time, so that most still wait whenever the stop begins.
        while not (await asyncio.wait([stop], timeout=0.1))[0]:
            may_end.release()
        await stop
    assert len(begun) < 100
    may_end.release(100)
    async with quark_cluster.silo("b", tasks=[wide]) as silo:
        await silo.job(job.id).result(LIMIT)
    assert sorted(begun) == list(range(100))


async def test_a_job_that_is_rescheduled_shortly_before_its_time_does_not_run_early(quark_cluster):
    runs = []

    @quark.task
    async def remind(day: int) -> None:
        runs.append(day)

    async with quark_cluster.silo("a", tasks=[remind]):
        await remind.using(id=7, delay=timedelta(days=60), if_exists="replace").astart(60)
        await quark_cluster.advance(days=58)
        await remind.using(id=7, delay=timedelta(days=3), if_exists="replace").astart(61)
        await quark_cluster.advance(days=2.5)
        assert not runs
        await quark_cluster.advance(days=1)
        await until("it runs", lambda: runs == [61])

        await remind.using(id=8, delay=timedelta(days=60), if_exists="replace").astart(0)
        await quark_cluster.advance(days=20)
        for day in range(15):
            await remind.using(id=8, delay=timedelta(days=1), if_exists="replace").astart(day)
            await quark_cluster.advance(days=0.9)
        await until("ten delays after it was rescheduled, it has run", lambda: len(runs) == 2)


async def test_a_thread_that_outlasts_the_timeout_of_its_task_is_reported(quark_cluster, caplog):
    is_open = threading.Event()

    @quark.task(timeout=0.1)
    def stuck() -> None:
        is_open.wait(2 * LIMIT)

    async with quark_cluster.silo("a", tasks=[stuck]):
        await stuck.astart()
        await until("it is reported", lambda: "stuck timed out after 0.1 s; its thread still runs" in caplog.text)
        is_open.set()


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_step_with_an_undo_that_obeys_its_timeout_has_not_succeeded(quark_cluster, is_async):
    def flash() -> None:
        while not quark.current_request().is_abandoned:
            threading.Event().wait(0.01)

    def step():
        return quark.step("flash", flash).timeout(0.1).retry(quark.Retry(attempts=1)).undo(double_of, 1)

    async def awaited() -> None:
        await step()

    def blocked() -> None:
        step().blocking()

    update = quark.task(awaited if is_async else blocked)
    async with quark_cluster.silo("a", tasks=[update]):
        job = await update.astart()
        with pytest.raises(quark.JobFailed, match="TimeoutError"):
            await job.result(LIMIT)
        assert list((await job.info()).doubts) == ["flash"]


@pytest.mark.parametrize("ends_at_once", [False, True])
async def test_a_silo_that_loses_a_task_to_another_membership_says_so(quark_cluster, store, caplog, ends_at_once):
    runs, may_end = [], asyncio.Event()

    @quark.task
    async def mail() -> None:
        runs.append(None)
        if len(runs) == 1 and ends_at_once:
            await until("the other silo runs it too", lambda: len(runs) > 1)
        else:
            await may_end.wait()

    async with quark_cluster.silo("first", tasks=[mail], **store) as first:
        await mail.astart()
        await until("it runs", lambda: runs)
        async with Cluster() as elsewhere, elsewhere.silo("second", tasks=[mail], **store):
            try:
                await until("the first silo is degraded", lambda: first.health.status == "degraded")
                assert "silo second" in first.health.reason and "the same membership" in first.health.reason
            finally:
                may_end.set()
    assert "silo second uses this store with another membership" in caplog.text
