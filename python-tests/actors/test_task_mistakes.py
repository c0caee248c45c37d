"""A mistake in a task is reported, and does as little harm as it can."""

import pytest

import quark
from support import LIMIT, run_child

QUICK = quark.Retry(attempts=3, pauses=(0.01, 0.01))
MISUSES = {
    "do not call it": lambda: quark.step("charge", 5),
    "never awaited": lambda: quark.sleep("a day", 86_400),
    "begins with its name": lambda: quark.step(print, "tea"),
}


@pytest.mark.parametrize("error", MISUSES)
async def test_a_misused_step_fails_a_new_job_at_its_first_attempt(quark_cluster, error):
    runs = []

    @quark.task(retry=QUICK)
    def order() -> None:
        runs.append(None)
        MISUSES[error]()

    async with quark_cluster.silo("a", tasks=[order]):
        with pytest.raises(quark.JobFailed, match=error):
            await (await order.astart()).result(LIMIT)
    assert len(runs) == 1


@pytest.mark.parametrize("place", ["before", "after"])
async def test_a_job_with_stored_steps_outlasts_a_deploy_that_misuses_one(quark_cluster, place):
    versions = iter(["old", place, "rolled back"])

    @quark.task(retry=QUICK)
    async def order() -> str:
        version = next(versions)
        await quark.step("reserve", 5 if version == "before" else int)
        if version == "old":
            raise quark.RetryLater(0)
        await quark.step("charge", 5 if version == "after" else int)
        return version

    async with quark_cluster.silo("a", tasks=[order]):
        assert await (await order.astart()).result(LIMIT) == "rolled back"


def test_an_exit_on_the_event_loop_fails_only_its_task_unless_a_signal_handler_asks_for_it():
    program = """
        import asyncio, signal, sys, quark

        task = quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
        runs = []

        async def tool() -> None:
            runs.append(None)
            sys.exit(0)

        @task
        async def awaits_step() -> None:
            await quark.step("tool", tool)

        @task
        def blocks_in_step() -> None:
            quark.step("tool", tool).timeout(600).blocking()

        @task
        async def is_interrupted() -> None:
            signal.raise_signal(signal.SIGUSR1)

        async def main():
            tasks = [task(tool), awaits_step, blocks_in_step, is_interrupted]
            async with quark.Silo(membership="memory://exits", storage="memory://exits", tasks=tasks):
                for one in tasks:
                    try:
                        await (await one.astart()).result()
                    except quark.QuarkError as error:
                        print("SystemExit" in str(error), len(runs))

        signal.signal(signal.SIGUSR1, lambda *_: sys.exit(0))
        asyncio.run(main())
        """
    assert run_child(program).stdout.splitlines() == ["True 2", "True 4", "True 6"]


async def test_a_result_that_does_not_fit_its_annotation_fails_its_job(quark_cluster):
    @quark.task
    def lacks_return() -> str:
        pass

    async with quark_cluster.silo("a", tasks=[lacks_return]):
        with pytest.raises(quark.JobFailed, match="TypeError: lacks_return: the result None cannot be stored"):
            await (await lacks_return.astart()).result(LIMIT)
