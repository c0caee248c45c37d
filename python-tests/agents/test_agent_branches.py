"""Agents beside other branches of their job, and agents that wait."""

import asyncio
import sys

import pytest

import quark
from support import LIMIT, until

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel

from quark.pydantic_ai import QuarkDurability

pytestmark = pytest.mark.one_python


async def test_an_agent_that_races_a_stop_signal_answers_after_slow_instructions(quark_cluster):
    agent, found = Agent(TestModel(), name="reviewer", capabilities=[QuarkDurability()]), asyncio.Event()

    @agent.instructions
    async def policy() -> str:
        await found.wait()
        return "Be brief."

    async def race() -> bool:
        run, stop = asyncio.create_task(agent.run("Review this.")), asyncio.create_task(quark.until("stop"))
        await asyncio.wait([run, stop], return_when=asyncio.FIRST_COMPLETED)
        return run.done()

    @quark.task
    async def raced_review() -> bool:
        return await quark.step("race", race)

    async with quark_cluster.silo("a", tasks=[raced_review]):
        job = await raced_review.astart()
        await quark_cluster.advance(minutes=1)
        found.set()
        assert await job.result(LIMIT) is True


@pytest.mark.parametrize("has_handler", [False, True])
async def test_agents_that_wait_in_their_tools_leave_nothing_in_memory(quark_cluster, caplog, has_handler):
    async def handler(context, events):
        async for _ in events:
            pass

    durability = QuarkDurability(event_stream_handler=handler if has_handler else None)
    agent, beginnings = Agent(TestModel(), name="clerk", capabilities=[durability]), []

    @agent.tool_plain
    async def ask() -> None:
        await quark.sleep("a day", 86_400)

    @agent.tool_plain
    async def ask_again() -> None:
        await quark.until("approved", timeout=86_400)

    @quark.task
    async def waiting_clerk() -> None:
        beginnings.append(None)
        await agent.run("Ask.")

    async with quark_cluster.silo("a", tasks=[waiting_clerk]):
        tasks = len(asyncio.all_tasks())
        jobs = [await waiting_clerk.astart() for _ in range(10)]
        await quark_cluster.advance(minutes=1)
        await until("their tasks have ended", lambda: len(asyncio.all_tasks()) <= tasks)
        await quark_cluster.advance(hours=23)
        assert len(beginnings) == len(jobs) and "may still run" not in caplog.text
        await quark_cluster.advance(hours=2)
        assert {await job.status() for job in jobs} == {"done"}


@pytest.mark.parametrize("is_reviewed", [True, False], ids=["both stored", "one stored"])
async def test_runs_in_several_branches_keep_their_own_answers_in_another_order(quark_cluster, is_reviewed):
    reviewed, published, runs = [], {}, []

    async def model(messages, info):
        reviewed.append(messages[0].parts[-1].content)
        return ModelResponse(parts=[TextPart(f"review of {reviewed[-1]}")])

    agent = Agent(FunctionModel(model), name="reviewer", capabilities=[QuarkDurability()])

    async def download(document: str) -> None:
        await until("b is first", lambda: document == "b" or reviewed)

    async def review(document, one_at_a_time):
        await quark.step(f"download {document}", download, document)
        async with one_at_a_time:
            text = (await agent.run(document)).output
            if not is_reviewed:
                await quark.sleep(f"rest {document}", 3600)
        await quark.sleep(f"night {document}", 3600)
        published[document] = text

    @quark.task
    async def review_in_branches() -> None:
        runs.append(None)
        one_at_a_time = asyncio.Semaphore(1)
        await asyncio.gather(review("a", one_at_a_time), review("b", one_at_a_time))

    async with quark_cluster.silo("a", tasks=[review_in_branches]):
        job = await review_in_branches.astart()
        await quark_cluster.advance(hours=5)
        await job.result(LIMIT)
    assert (published, reviewed) == ({"a": "review of a", "b": "review of b"}, ["b", "a"]) and len(runs) > 1


@pytest.mark.parametrize("signals", [["approved"], ["stop", "approved"]])
async def test_an_agent_in_a_race_pays_only_without_a_stop(quark_cluster, signals):
    agent, paid = Agent(TestModel(), name="support", capabilities=[QuarkDurability()]), []

    @agent.tool_plain
    async def refund() -> None:
        await quark.until("approved")
        await quark.step("pay", paid.append, 7)

    async def answer() -> str:
        return (await agent.run("My teapot is broken.")).output

    @quark.task(name=f"stoppable_{len(signals)}")
    async def solve() -> str:
        return (await quark.race("solve", quark.step("answer", answer), quark.until("stop"))).name

    async with quark_cluster.silo("a", tasks=[solve]):
        job = await solve.astart()
        await quark_cluster.advance(60)
        assert await job.status() == "waiting"
    async with quark_cluster.silo("web", storage=quark_cluster.url, tasks=[bystander]) as web:
        job = web.job(job.id)
        for name in signals:
            await job.signal(name)
        async with quark_cluster.silo("b", tasks=[solve]):
            assert (await job.result(LIMIT), paid) == (("stop", []) if "stop" in signals else ("answer", [7]))


@quark.task
def bystander() -> None:
    """Lets a silo send signals while no worker runs their job."""
