"""A tool call that fails for good, and the calls that run beside it."""

import asyncio
import contextlib
import sys

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent, Tool
from pydantic_ai.capabilities import HandleDeferredToolCalls

import quark
from deployed_agents import BOTH, shop  # noqa: F401
from quark.pydantic_ai import QuarkDurability
from quark.pydantic_ai._parallel import ParallelCalls

pytestmark = pytest.mark.one_python


def agent_of(shop, small, large, **options):
    """Its model calls both tools at once, and both calls are approved."""
    shop.rounds = [BOTH]
    tools = [Tool(tool, name=name, requires_approval=True) for name, tool in zip(BOTH, (small, large))]
    approve = HandleDeferredToolCalls(lambda context, requests: requests.build_results(approve_all=True))
    capabilities = [QuarkDurability(tool_retry=quark.Retry(attempts=1)), approve]
    return Agent(shop.model(), name="a", tools=tools, capabilities=capabilities, **options)


def catching(agent):
    async def run(desk):
        try:
            return (await agent.run("go", deps=desk)).output
        except quark.StepFailed as failed:
            return failed.exception_text

    return run


async def broken() -> str:
    raise ConnectionError("the stock is down")


async def failure_of(shop, name):
    """Returns once the failure of this tool is stored."""
    while not (shop.job and any(name in one.name and one.status == "failed" for one in await shop.job.steps())):
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("shop", [False, True], indirect=True, ids=["plain", "restart_jobs"])
@pytest.mark.parametrize("strategy", ["graceful", "exhaustive"])
async def test_a_failure_ends_the_run_only_after_the_call_beside_it(shop, strategy):
    async def refund() -> str:
        await quark.step("book", failure_of, shop, "small")
        await quark.step("pay", shop.paid.append, "large")
        return "paid"

    await shop.deploy(catching(agent_of(shop, broken, refund, end_strategy=strategy)))
    assert (await shop.finish(), shop.paid) == ("the stock is down", ["large"])


async def test_of_two_failures_each_run_of_the_job_gets_that_of_the_first_call(shop):
    async def late() -> str:
        await failure_of(shop, "large")
        raise ConnectionError("the bank is down")

    program = catching(agent_of(shop, late, broken))
    await shop.deploy(program)
    await shop.deploy(program)
    assert await shop.finish() == "the bank is down"


async def test_a_retry_of_the_job_repeats_only_the_call_that_has_failed(shop):
    async def refund() -> str:
        await quark.step("book", failure_of, shop, "small")
        await quark.step("pay", shop.paid.append, "large")
        return "paid"

    async def stock() -> str:
        return "in stock" if shop.paid else await broken()

    with contextlib.suppress(quark.HandlerFailedError):  # The test cluster reports the failed job.
        await shop.deploy(agent_of(shop, stock, refund))
    assert await shop.job.status() == "failed"
    await asyncio.to_thread(shop.job._find().retry, None, False)  # As `quark jobs retry` does.
    assert (await shop.finish(), shop.paid) == ("in stock|paid", ["large"])


@pytest.mark.parametrize("waits", [False, True])
async def test_a_call_that_a_failure_has_cancelled_under_0_3_stays_cancelled(shop, monkeypatch, waits):
    async def refund() -> str:
        if not is_deployed:
            await (quark.until("never") if waits else asyncio.Event().wait())
        shop.paid.append("large")
        return "paid"

    program, is_deployed = catching(agent_of(shop, broken, refund)), False
    with monkeypatch.context() as patch:
        patch.setattr(ParallelCalls, "run", lambda self, call, *_: call())
        await shop.deploy(program)
    is_deployed = True
    await shop.deploy(program)
    assert (await shop.finish(), shop.paid) == ("the stock is down", [])
