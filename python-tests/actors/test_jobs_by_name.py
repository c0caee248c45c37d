"""A step whose proxy has no class is a child if its method is a job, and a call otherwise."""

import pytest

import quark
from support import LIMIT, until

began = []


@pytest.fixture(autouse=True)
def _nothing_has_begun():
    began.clear()


class Etcher(quark.Actor):
    @quark.job
    async def slowly(self, number: int) -> int:
        return number

    @quark.job
    async def when_told(self) -> str:
        await quark.step("begin", began.append, quark.current_job().id)
        return await quark.until("go")

    async def quickly(self, number: int) -> int:
        return number


ETCHER = quark.ref("Etcher", "7")


@quark.task
def copy_plate(number: int) -> int:
    return number


def three_steps():
    methods = [ETCHER.quickly, ETCHER.slowly, quark.ref("copy_plate", "7").run]
    return (quark.step(str(number), method, number) for number, method in enumerate(methods))


@quark.task
async def etch_awaited() -> list[int]:
    return [await step for step in three_steps()]


@quark.task
def etch_blocking() -> list[int]:
    return [step.blocking() for step in three_steps()]


@quark.task
async def etch_when_told() -> str:
    return await quark.step("etch", ETCHER.when_told)


async def etcher_has_begun(silo):
    await until("the job of the etcher", lambda: began)
    return silo.job(began[0])


@pytest.mark.parametrize("parent", [etch_awaited, etch_blocking])
async def test_jobs_and_tasks_are_children_and_a_turn_is_called(quark_cluster, parent):
    async with quark_cluster.silo("a", actors=[Etcher], tasks=[parent, copy_plate]) as silo:
        job = await parent.astart()
        assert await job.result(LIMIT) == [0, 1, 2]
        turn, *children = await job.steps()
        assert turn.child is None
        assert [(await silo.job(step.child).info()).parent for step in children] == [job.id] * 2


async def test_the_child_is_cancelled_with_its_parent(quark_cluster):
    async with quark_cluster.silo("a", actors=[Etcher], tasks=[etch_when_told]) as silo:
        job = await etch_when_told.astart()
        child = await etcher_has_begun(silo)
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await child.result(LIMIT)


async def test_the_child_starts_once_although_its_parent_is_replayed(quark_cluster):
    async with quark_cluster.silo("actors", actors=[Etcher]) as silo:
        async with quark_cluster.silo("a", tasks=[etch_when_told]):
            job = await etch_when_told.astart()
            child = await etcher_has_begun(silo)
        await child.signal("go", "etched")
        async with quark_cluster.silo("b", tasks=[etch_when_told]):
            assert await job.result(LIMIT) == "etched"
        assert (began, (await child.info()).parent) == ([child.id], job.id)


async def test_a_step_that_has_begun_as_a_call_stays_one(quark_cluster):
    async with quark_cluster.silo("actors", actors=[Etcher]) as silo, quark_cluster.client() as client:

        @quark.task(name="etch_when_told")
        async def through_client() -> str:
            return await quark.step("etch", client.actor("Etcher", "7").when_told)

        async with quark_cluster.silo("a", tasks=[through_client]) as first:
            job = silo.job((await through_client.astart()).id)
            called = await etcher_has_begun(silo)
            quark_cluster.kill(first)
        await called.signal("go", "etched")
        async with quark_cluster.silo("b", tasks=[etch_when_told]):
            assert await job.result(LIMIT) == "etched"
        assert (began, (await called.info()).parent) == ([called.id], None)


async def test_the_child_wins_or_loses_a_race(quark_cluster):
    @quark.task
    async def race_of_etchers() -> str:
        other = quark.ref("Etcher", "8")
        winner = await quark.race("first", quark.step("7", ETCHER.when_told), quark.step("8", other.when_told))
        return winner.value

    async with quark_cluster.silo("a", actors=[Etcher], tasks=[race_of_etchers]) as silo:
        job = await race_of_etchers.astart()
        await until("both children", lambda: len(began) == 2)
        await silo.job(began[0]).signal("go", "won")
        assert await job.result(LIMIT) == "won"
        with pytest.raises(quark.JobCancelled):
            await silo.job(began[1]).result(LIMIT)


async def test_without_a_silo_for_the_type_the_attempt_fails_and_a_later_one_starts_the_child(quark_cluster):
    class Printer(quark.Actor):
        @quark.job
        async def print(self) -> int:
            return await quark.step("etch", self.silo.actor("Etcher", "7", timeout=0.05).slowly, 3)

    async with quark_cluster.silo("a", actors=[Printer]) as silo:
        job = await quark.start(silo.actor(Printer, "1").print)
        await quark_cluster.settle()
        [step] = await job.steps()
        assert step.attempts > 0 and "Etcher" in step.error
        async with quark_cluster.silo("b", actors=[Etcher]):
            await quark_cluster.advance(seconds=60)
            assert await job.result(LIMIT) == 3
            [step] = await job.steps()
            assert step.child is not None


@pytest.mark.parametrize("way", ["awaited", "blocking"])
async def test_a_cancellation_ends_the_wait_for_a_silo_of_the_type(quark_cluster, way):
    class Printer(quark.Actor):
        @quark.job
        async def awaited(self) -> int:
            return await self._step(self.silo)

        @quark.job
        def blocking(self) -> int:
            return self._step(self.silo.blocking).blocking()

        def _step(self, silo):
            began.append(way)
            return quark.step("etch", silo.actor("Etcher", "7", timeout=10 * LIMIT).slowly, 3)

    async with quark_cluster.silo("a", actors=[Printer]) as silo:
        job = await quark.start(getattr(silo.actor(Printer, "1"), way))
        await until("the step", lambda: began)
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)


@pytest.mark.parametrize(
    "step, problem",
    [
        (lambda: quark.step("etch", quark.ref("Etcher", "7", encoding="msgpack").slowly, 1), "encoding="),
        (lambda: quark.step("etch", ETCHER.slowly, 1).retry(quark.Retry(never=lambda _: True)), "as `never`"),
    ],
)
async def test_a_step_that_cannot_be_a_child_fails_and_says_why(quark_cluster, step, problem):
    @quark.task(retry=quark.Retry(attempts=1))
    async def etch_wrongly() -> int:
        return await step()

    async with quark_cluster.silo("a", actors=[Etcher], tasks=[etch_wrongly]):
        with pytest.raises(quark.JobFailed, match=problem):
            await (await etch_wrongly.astart()).result(LIMIT)
