"""The rules of `quark.ref` that need a cluster of their own; see also `command/test_tasks_with_actors.py`."""

import asyncio
import contextlib
import datetime

import pytest

import quark
from quark import blocking
from support import LIMIT, eventually

ONCE = quark.Retry(attempts=1)


class Turnstile(quark.Actor[int]):
    keep_keys = 60

    def count(self) -> int:
        self.state += 1
        return self.state


class Watchman(quark.Actor):
    @quark.job
    def nap(self) -> str:
        quark.sleep("nap", 1.5).blocking()
        return "awake"


@quark.task(retry=ONCE)
def pass_turnstile(actor_type: str = "Turnstile") -> int:
    return quark.step("count", quark.ref(actor_type, "door").count).blocking()


@pytest.fixture
def eager():
    quark.configure(eager=True)
    yield
    quark.configure(eager=None)


@pytest.mark.parametrize("is_remote", [False, True])
async def test_the_key_of_a_step_outlasts_the_keep_keys_of_its_actor(quark_cluster, is_remote):
    may_answer, day = asyncio.Event(), datetime.timedelta(days=1)

    class Slow(Turnstile):
        async def count(self) -> int:
            await may_answer.wait()
            return super().count()

    @quark.task(retry=quark.Retry(attempts=2, pauses=(2 * day, 2 * day)))
    async def enter() -> int:
        return await quark.step("count", quark.ref(Slow, "door").count).timeout(1)

    async with contextlib.AsyncExitStack() as stack:
        if is_remote:
            await stack.enter_async_context(quark_cluster.silo("b", actors=[Slow]))
        silo = await stack.enter_async_context(quark_cluster.silo("a", tasks=[enter], actors=[Slow] * (not is_remote)))
        job = await enter.astart()

        async def has_failed_once():
            return any(step.attempts for step in await job.steps())

        await eventually(has_failed_once)
        may_answer.set()
        with_own_key = silo.actor(Slow, "door", idempotency_key="own")
        assert await with_own_key.count() == 2
        await quark_cluster.advance(days=2.9)
        assert await job.result(LIMIT) == 1
        assert await with_own_key.count() == 3


async def test_a_step_calls_a_handler_without_its_key_and_no_other_call_loses_one(quark_cluster):
    encodings = []

    def handle(request):
        encodings.append(request.encoding)
        return b"7"

    @quark.task(retry=ONCE)
    async def with_own_key() -> None:
        await quark.step("own", lambda: quark.ref("Gate", "1", idempotency_key=quark.operation_id()).count())

    gates = quark_cluster.silo("gates", handlers={"Gate": handle})
    async with gates, quark_cluster.silo("a", tasks=[pass_turnstile, with_own_key]):
        assert await (await pass_turnstile.astart("Gate")).result(LIMIT) == 7
        with pytest.raises(quark.JobFailed, match=r"only actors take calls with a key(?!; a static list)"):
            await (await with_own_key.astart()).result(LIMIT)
    assert encodings == ["json"]


async def test_a_step_refuses_an_actor_without_a_store(quark_cluster):
    without_store = quark_cluster.silo("b", actors=[Turnstile], storage=None)
    async with without_store, quark_cluster.silo("a", tasks=[pass_turnstile]):
        with pytest.raises(quark.JobFailed, match="storage"):
            await (await pass_turnstile.astart()).result(LIMIT)
        assert await without_store.actor(Turnstile, "door").count() == 1


async def test_work_for_an_actor_that_nobody_runs_waits_with_a_warning(quark_cluster, caplog):
    class Late(Turnstile): ...

    @quark.task(retry=ONCE)
    async def tell() -> None:
        await quark.enqueue(quark.ref(Late, "door").count)

    async with quark_cluster.silo("a", tasks=[tell]):
        await (await tell.astart()).result(LIMIT)
        assert "no worker runs the actor Late, so its calls fail, and its messages and jobs wait; add" in caplog.text
        async with quark_cluster.silo("b", actors=[Late]) as silo:
            await quark_cluster.settle()
            assert await silo.actor(Late, "door").count() == 2


def test_a_blocking_silo_serves_a_task_that_runs_an_event_loop(quark_cluster):
    async def count() -> int:
        return await quark.ref(Turnstile, "door").count()

    @quark.task(retry=ONCE)
    def with_loop() -> int:
        return asyncio.run(count())

    url = quark_cluster.url
    with blocking.Silo(membership=url, storage=url, tasks=[with_loop], actors=[Turnstile]):
        assert with_loop.start().result(LIMIT) == 1


def test_a_test_seeds_and_reads_an_actor(quark_worker):
    door = quark.ref(Turnstile, "door")
    assert door.count() == 1
    assert pass_turnstile.start("Turnstile").result(LIMIT) == 2
    quark.enqueue(door.count)
    quark_worker.settle()
    assert quark.ref("Turnstile", "door").count() == 4


@pytest.mark.parametrize("store", ["memory", "sqlite", "postgres", "redis"])
async def test_an_async_test_reaches_the_actors_of_its_own_silos(quark_cluster, request, store, tmp_path, cluster_name):
    own = {"memory": quark_cluster.url, "sqlite": f"sqlite:{tmp_path}/states.db"}
    options = {"storage": own.get(store) or request.getfixturevalue(f"{store}_url"), "cluster": cluster_name}
    door = quark.ref(Turnstile, "door")
    with pytest.raises(quark.NoSiloError, match="Turnstile"):
        await door.count()
    for count, name in enumerate("ab", 1):
        async with quark_cluster.silo(name, actors=[Turnstile], **options):
            assert await door.count() == count


def test_a_call_outside_of_any_job_and_test_cluster_says_what_to_use():
    @quark.task
    def direct() -> int:
        return quark.ref(Turnstile, "door").count()

    for call in (direct, quark.ref("Turnstile", "door").count):
        with pytest.raises(quark.InvalidArgumentError, match=r"Start the task instead of calling it.*quark\.Client"):
            call()


def test_eager_runs_a_class_that_appears_within_the_task_and_keeps_nothing_running(eager):
    @quark.task(retry=ONCE)
    def with_late_import() -> int:
        class Imported(Turnstile): ...

        return quark.ref(Turnstile, "door").count() + quark.ref(Imported, "door").count()

    assert [with_late_import.start().result() for _ in range(2)] == [2, 4]
    assert not any(silo.is_running for silo in quark._runtime.process.silos_and_clients)


def test_eager_resumes_the_job_of_an_actor_that_has_outlasted_its_start(eager):
    @quark.task(retry=ONCE)
    def wait_for_watchman() -> str:
        return quark.step("child", quark.ref(Watchman, "ann").nap).blocking()

    assert wait_for_watchman.start().result(LIMIT) == "awake"


async def test_eager_runs_actors_for_a_caller_on_an_event_loop(eager):
    jobs = await asyncio.gather(*(pass_turnstile.astart() for _ in range(3)))
    assert sorted([await job.result() for job in jobs]) == [1, 2, 3]


def test_eager_takes_the_place_of_the_cluster_that_the_settings_name(eager, monkeypatch):
    @quark.task(retry=ONCE)
    def in_shop() -> int:
        return quark.ref(Turnstile, "door", cluster="shop").count()

    monkeypatch.setenv("QUARK_CLUSTER", "shop")
    assert in_shop.start().result() == 1
