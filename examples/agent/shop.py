"""The agent of a shop. It looks up orders, and refunds them if a person agrees."""

import asyncio
import json
import os
import re
from typing import AsyncIterator

import quark
from pydantic_ai import Agent, ModelMessage, ToolReturnPart, UserPromptPart
from pydantic_ai.models import Model
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from quark.pydantic_ai import QuarkDurability

#: Seconds per word of the scripted model.
PACE = float(os.environ.get("AGENT_PACE", 0.15))


async def script(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    """Takes the place of a language model."""
    last, tool = messages[-1].parts[-1], None
    question = [str(part.content) for message in messages for part in message.parts if isinstance(part, UserPromptPart)][-1]
    order = re.search(r"\d{1,9}", question)
    if order is None:
        text = "I can look up an order, or refund it. Please tell me its number."
    elif not isinstance(last, ToolReturnPart):
        text, tool = f"One moment, I will look up order {order[0]}.", "look_up"
    elif last.tool_name == "look_up" and "refund" in question.lower():
        text, tool = f"{last.content} I will ask a colleague whether I may refund it.", "refund"
    else:
        text = f"{last.content} Is there anything else that I can do for you today?"
    for word in text.split():
        await asyncio.sleep(PACE)
        yield f"{word} "
    if order and tool:
        yield {0: DeltaToolCall(tool, json.dumps({"order": int(order[0])}))}


def model() -> Model:
    if "AGENT_URL" not in os.environ:
        return FunctionModel(stream_function=script)
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    provider = OpenAIProvider(base_url=os.environ["AGENT_URL"], api_key=os.environ.get("AGENT_KEY", "none"))
    return OpenAIChatModel(os.environ.get("AGENT_MODEL", "default"), provider=provider)


agent = Agent(
    model(),
    name="shop",
    instructions="You help the customers of a tea shop with their orders. Be brief.",
    capabilities=[QuarkDurability(log="events", model_limit=quark.Limit("models", at_once=8), model_retry=quark.Retry(attempts=4))],
)


@agent.tool_plain
async def look_up(order: int) -> str:
    """Returns what an order contains."""
    print(f"looking up order {order}", flush=True)
    return f"Order {order} is a teapot for 30 euros."


@agent.tool_plain(requires_approval=True)
async def refund(order: int) -> str:
    """Pays back the price of an order."""
    print(f"refunding order {order}", flush=True)  # A payment service would get quark.operation_id() as its key.
    return f"Order {order} is refunded."
