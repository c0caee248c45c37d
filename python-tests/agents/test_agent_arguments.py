"""An approved call runs with the arguments that the person was shown, or not at all."""

import dataclasses
import sys
import uuid
from typing import Annotated

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic import AfterValidator, BaseModel, Field
from pydantic_ai import (
    Agent,
    ApprovalRequired,
    DeferredToolRequests,
    FunctionToolset,
    ModelResponse,
    RunContext,
    TextPart,
    Tool,
    ToolCallPart,
    ToolDefinition,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.function import FunctionModel

import quark
from deployed_agents import ask, shop, told  # noqa: F401
from quark.pydantic_ai import QuarkDurability

pytestmark = pytest.mark.one_python

REFUSED = "This call was refused, because its arguments have changed since they were approved."


def program(shop, refund, shown, way="handler"):
    """The model calls `refund`. `shown` gets the arguments about which the person is asked."""

    async def respond(messages, info):
        if told(messages):
            return ModelResponse([TextPart(told(messages)[0])])
        [tool] = info.function_tools
        arguments = {} if way != "gate" else dict(zip(tool.parameters_json_schema["properties"], ["refund", "{}"]))
        assert (tool.name == "refund") == (way != "gate")
        return ModelResponse([ToolCallPart(tool.name, arguments, "small")])

    async def decide(desk, requests):
        await quark.step("show", shown.append, requests.validated_args["small"])
        return requests.build_results(approvals={"small": await ask(desk, "small")})

    async def handle(context, requests):
        return await decide(context.deps, requests)

    def lowered(context, tools):
        return [dataclasses.replace(one, description_authority="none") for one in tools]

    toolset = FunctionToolset([Tool(refund, name="refund", requires_approval=True)], id="money")
    agent = Agent(
        FunctionModel(respond),
        name="a",
        output_type=[str, DeferredToolRequests],
        toolsets=[toolset.prepared(lowered) if way == "gate" else toolset],
        capabilities=[QuarkDurability(), *([] if way == "two runs" else [HandleDeferredToolCalls(handle)])],
    )

    async def work(desk):
        result = await agent.run("go", deps=desk)
        if isinstance(result.output, DeferredToolRequests):
            verdicts = await decide(desk, result.output)
            result = await agent.run(message_history=result.all_messages(), deferred_tool_results=verdicts)
        return result.output

    return work


async def approve_after_a_deploy(shop, old, new, way="handler"):
    """Returns what the model is told, and what the person was shown."""
    shown = []
    await shop.deploy(program(shop, old, shown, way))
    await shop.deploy(program(shop, new, shown, way))
    await shop.decide("small", "yes")
    return await shop.finish(), shown


needs_gates = pytest.mark.skipif(not hasattr(ToolDefinition, "description_authority"), reason="needs a later version")
each_way = pytest.mark.parametrize("way", ["handler", "two runs", pytest.param("gate", marks=needs_gates)])


@each_way
async def test_a_default_that_a_deploy_changes_keeps_its_approved_value(shop, way):
    def release(default):
        async def refund(amount: int = default) -> str:
            return f"paid {amount}"

        return refund

    assert await approve_after_a_deploy(shop, release(10), release(1000), way) == ("paid 10", [{"amount": 10}])


@each_way
async def test_a_call_whose_approved_arguments_cannot_be_restored_is_refused_with_the_reason(shop, way):
    async def old(amount: int = 10) -> None:
        shop.paid.append(amount)

    async def new(amount: int = 10, fee: int = 5) -> None:
        shop.paid.append(amount + fee)

    outcome, _ = await approve_after_a_deploy(shop, old, new, way)
    assert (outcome, shop.paid) == (REFUSED, [])


class Receipt(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


async def test_values_that_each_validation_makes_anew_do_not_prevent_a_call(shop):
    async def refund(
        receipt: Annotated[Receipt, Field(default_factory=Receipt)],
        account: Annotated[str, AfterValidator(lambda _: object()), Field(default="", validate_default=True)],
    ) -> str:
        return receipt.id.hex

    outcome, [shown] = await approve_after_a_deploy(shop, refund, refund)
    assert outcome == uuid.UUID(shown["receipt"]["id"]).hex


@pytest.mark.parametrize("repeats", [True, False])
async def test_a_step_that_an_approved_call_would_repeat_holds_the_job_until_a_fix(shop, repeats):
    name, prices = "order", [9000, 1000]

    async def quote() -> int:
        return prices.pop()

    async def order(context: RunContext) -> int:
        is_known = context.tool_call_approved and not repeats
        price = context.tool_call_metadata["price"] if is_known else await quark.step("quote", quote)
        if not context.tool_call_approved:
            raise ApprovalRequired({"price": price})
        return price

    async def respond(messages, _):
        return ModelResponse([TextPart(told(messages)[0]) if told(messages) else ToolCallPart(name, {}, "small")])

    async def handle(context, requests):
        return requests.build_results(approvals={"small": await ask(context.deps, "small")}, metadata=requests.metadata)

    capabilities = [QuarkDurability(), HandleDeferredToolCalls(handle)]
    agent = Agent(FunctionModel(respond), name="a", tools=[Tool(order, name=name)], capabilities=capabilities)

    async def work(desk):
        return (await agent.run("go", deps=desk)).output

    await shop.deploy(work)
    await shop.deploy(work)
    await shop.decide("small", "yes")
    if repeats:
        await shop.is_held("repeats its step 'quote' after the approval")
        repeats = False
        await shop.deploy(work)
    assert (await shop.finish(), prices) == ("1000", [9000])
