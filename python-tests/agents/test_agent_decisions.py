"""What hooks, limits and validators have decided in an agent's run holds, whatever a deploy does to them."""

import asyncio
import dataclasses
import sys

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic import BaseModel, field_validator
from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    FunctionToolset,
    ModelResponse,
    ModelRetry,
    PromptedOutput,
    TextPart,
    ToolCallPart,
    ToolFailed,
    ToolOutput,
    UnexpectedModelBehavior,
    UsageLimitExceeded,
    UsageLimits,
    WrapperToolset,
)
from pydantic_ai.exceptions import SkipToolExecution
from pydantic_ai.models.function import FunctionModel

import quark
from deployed_agents import BOTH, DENIED, Desk, ask, begin, each_rule, shop, told  # noqa: F401
from quark.pydantic_ai import QuarkDurability
from support import until

pytestmark = pytest.mark.one_python


def refusing(stop):
    async def hook(context, *, call, tool_def, args):
        if call.tool_call_id == "small":
            raise stop
        return args

    return hook


each_refusal = pytest.mark.parametrize(
    "place, stop",
    [
        ("before_tool_validate", ModelRetry("no")),
        ("after_tool_validate", ToolFailed("no")),
        ("before_tool_execute", ModelRetry("no")),
        ("before_tool_execute", ToolFailed("no")),
        ("before_tool_execute", SkipToolExecution("no")),
    ],
)


@each_refusal
@pytest.mark.parametrize("rounds", [[["small"], ["large"]], [BOTH]], ids=["in turn", "at once"])
async def test_a_call_that_a_hook_has_refused_stays_refused(shop, place, stop, rounds):
    shop.rounds = rounds
    await shop.deploy(shop.agent("toolset", ["large"], hooks={place: refusing(stop)}))
    await shop.deploy(shop.agent("toolset", ["large"]))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == ("no|paid", ["large"])


@each_refusal
async def test_a_call_that_has_run_keeps_its_edited_result_if_a_hook_now_refuses_it(shop, begin, place, stop):
    async def edit(context, *, call, tool_def, args, result):
        return result.upper()

    await shop.deploy(shop.agent("toolset", ["large"], hooks={"after_tool_execute": edit}))
    begin.undo()
    await shop.deploy(shop.agent("toolset", ["large"], hooks={"after_tool_execute": edit, place: refusing(stop)}))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == ("PAID|PAID", BOTH)


async def test_a_hook_that_refuses_a_waiting_tool_holds_the_job(shop):
    await shop.deploy(shop.agent("toolset", [], waits=True))
    hooks = {"before_tool_execute": refusing(ModelRetry("no"))}
    await shop.deploy(shop.agent("toolset", [], waits=True, hooks=hooks))
    await shop.is_held("'a: tool small 1 small' has begun, but a hook or a toolset now stops")


def in_two_runs(agent):
    """The job's own code asks the person, between two runs of the agent."""

    async def work(desk):
        result = await agent.run("go", deps=desk)
        if isinstance(requests := result.output, DeferredToolRequests):
            verdicts = {call.tool_call_id: await ask(desk, call.tool_call_id) for call in requests.approvals}
            results = requests.build_results(approvals=verdicts)
            result = await agent.run(deps=desk, message_history=result.all_messages(), deferred_tool_results=results)
        return result.output

    return work


@pytest.mark.parametrize("rule", ["definition", "toolset"])
async def test_a_run_that_has_ended_for_approvals_does_so_again_after_a_deploy_that_drops_the_rule(shop, begin, rule):
    shop.rounds, options = [BOTH], {"has_handler": False, "output_type": [str, DeferredToolRequests]}
    await shop.deploy(in_two_runs(shop.agent(rule, BOTH, **options)))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(in_two_runs(shop.agent(rule, [], **options)))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == (f"{DENIED}|paid", ["large"])


async def test_a_run_that_its_limit_has_ended_does_not_go_on_after_a_deploy_that_raises_it(shop):
    def limited(**limits):
        async def work(desk):
            try:
                await shop.agent("toolset", []).run("go", deps=desk, usage_limits=UsageLimits(**limits))
            except UsageLimitExceeded:
                return "too long"

        return work

    await shop.deploy(limited(request_limit=1))
    await shop.deploy(limited())
    await shop.is_held("would ask the model again without coming to 'end'")
    assert (shop.paid, shop.requests) == (["small"], 1)


async def test_a_job_without_a_handle_may_begin_with_a_run_that_is_given_its_verdicts(shop, caplog):
    shop.rounds = [BOTH]
    agent, outputs = shop.agent("definition", BOTH, has_handler=False, output_type=[str, DeferredToolRequests]), []
    first = await agent.run("go")

    async def work(desk):
        verdicts = first.output.build_results(approvals={"small": False, "large": True})
        outputs.append((await agent.run(message_history=first.all_messages(), deferred_tool_results=verdicts)).output)

    Desk.work = work
    for name in ("old", "new"):
        async with shop.cluster.silo(name, actors=[Desk]) as silo:
            desk, before = silo.actor(Desk, "1"), len(outputs)
            await (quark.enqueue(desk.run) if name == "old" else desk.decide("end", "yes"))
            await until("the agent has answered", lambda before=before: len(outputs) > before)
            await shop.cluster.settle()
    assert (set(outputs), shop.paid, caplog.text) == ({f"{DENIED}|paid"}, ["large"], "")


async def test_the_calls_that_a_wrapper_makes_with_ids_of_its_own_keep_their_results(shop):
    class Batching(WrapperToolset):
        async def call_tool(self, name, arguments, context, tool):
            inner = dataclasses.replace(context, tool_call_id=f"inner-{context.tool_call_id}")
            return await super().call_tool(name, arguments, inner, tool)

    toolset = Batching(FunctionToolset([shop.tool(name) for name in BOTH], id="money"))
    agent = Agent(shop.model(), name="a", toolsets=[toolset], capabilities=[QuarkDurability()])

    async def work(desk):
        return told((await agent.run("go")).all_messages())

    await shop.deploy(work)
    await shop.deploy(work)
    assert (await shop.finish(), shop.paid) == (["paid", "paid"], BOTH)


def validating(shop, rejected):
    async def respond(messages, info):
        shop.requests += 1
        return ModelResponse([TextPart(f"answer {shop.requests}")])

    agent = Agent(FunctionModel(respond), name="a", capabilities=[QuarkDurability()])

    @agent.output_validator
    async def check(output: str) -> str:
        if output == rejected:
            raise ModelRetry("again")
        return output

    return agent


async def test_an_output_that_a_validator_has_rejected_stays_rejected(shop):
    await shop.deploy(validating(shop, "answer 1"))
    await shop.deploy(validating(shop, None))
    assert await shop.finish() == "answer 2"


@pytest.mark.parametrize("mode", [ToolOutput, PromptedOutput])
async def test_an_output_that_its_type_has_rejected_stays_rejected(shop, mode):
    async def respond(messages, info):
        shop.requests += 1
        offer = f'{{"euros": {500 if len(messages) == 1 else 50}}}'
        return ModelResponse([ToolCallPart("final_result", offer, "offer") if info.output_tools else TextPart(offer)])

    def offering(most):
        class Offer(BaseModel):
            euros: int

            @field_validator("euros")
            @classmethod
            def check(cls, euros):
                if euros > most:
                    raise ValueError("too much")
                return euros

        agent = Agent(FunctionModel(respond), name="a", output_type=mode(Offer), capabilities=[QuarkDurability()])

        async def work(desk):
            return (await agent.run("go")).output.euros

        return work

    await shop.deploy(offering(100))
    await shop.deploy(offering(1000))
    assert (await shop.finish(), shop.requests) == (50, 2)


async def test_a_run_that_its_validator_has_ended_does_so_again(shop, begin):
    agent = validating(shop, "answer 1")

    async def work(desk):
        try:
            return (await agent.run("go", retries={"output": 0})).output
        except UnexpectedModelBehavior:
            return "given up"

    await shop.deploy(work)
    begin.undo()
    await shop.deploy(work)
    assert (await shop.finish(), shop.requests) == ("given up", 1)


async def test_a_validator_that_rejects_an_output_which_the_job_has_used_holds_it(shop):
    await shop.deploy(validating(shop, None))
    await shop.deploy(validating(shop, "answer 1"))
    await shop.is_held("would reject an output without coming to 'end'")
    assert shop.requests == 1


async def test_an_agent_whose_branch_outlives_an_interrupted_run_asks_no_model(shop):
    agent, is_over, branches = shop.agent("toolset", []), asyncio.Event(), []

    async def later(desk):
        await is_over.wait()
        await agent.run("go", deps=desk)

    async def work(desk):
        branches.append(asyncio.ensure_future(later(desk)))
        await quark.until("never", lambda: False)

    await shop.deploy(work)
    await shop.cluster.advance(minutes=6)  # The branch keeps the run in memory for five.
    is_over.set()
    await asyncio.gather(*branches, return_exceptions=True)
    assert (len(branches), shop.requests, shop.paid) == (1, 0, [])


@each_rule
@pytest.mark.parametrize("shop", [True], indirect=True, ids=["restart_jobs"])
async def test_an_unchanged_agent_comes_to_all_its_steps_and_a_call_without_approval_has_only_one(shop, rule, caplog):
    agent = shop.agent(rule, ["large"])

    async def work(desk):
        async def remind():
            for day in range(3):
                await quark.step(f"remind {day}", asyncio.sleep, 0)
            await quark.until("reminded", lambda: desk.state.get("large"))

        return (await asyncio.gather(agent.run("go", deps=desk), remind()))[0].output

    await shop.deploy(work)
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid, shop.requests) == ("paid|paid", BOTH, 3)
    own = [name.split()[1] for name in await shop.names() if name.startswith("a: ")]
    stop = {"definition": [], "handler": [], "validation hook": ["rejected"]}.get(rule, ["stopped"])
    asked = ["arguments", "verdicts"]
    large = ["validate", "rejected", *asked, "validate"] if rule == "validator" else [*stop, *asked]
    small = asked if rule == "handler" else []
    assert own == ["model", *small, "tool", "model", *large, "tool", "model"]
    assert not [line for line in caplog.messages if "another order" in line]
