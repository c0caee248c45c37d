"""Silos whose agents note each call of a model or a tool in a file, as it begins.

The line `start` on the input forks a silo, which spares it the imports, and `stop` ends the oldest.
"""

import asyncio
import json
import os
import signal
import sys

from pydantic_ai import Agent, RunContext
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

import quark
from quark.pydantic_ai import Chunk, QuarkDurability

MEMBERSHIP, CLUSTER, FOLDER = sys.argv[1:]
CALLS = os.open(f"{FOLDER}/calls", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
ROUNDS = [[("look", {"at": "left"}), ("look", {"at": "right"})], [("delegate", {})], [("pay", {})], []]


async def call(run, what):
    os.write(CALLS, f"{os.getpid()} {run} {what}\n".encode())
    await asyncio.sleep(0.15)


async def lead(messages, info):
    number = len(messages) // 2
    await call(messages[0].parts[0].content, f"model-{number}")
    for word in ("one ", "two ", "three"):
        yield word
        await asyncio.sleep(0.05)
    for index, (tool, arguments) in enumerate(ROUNDS[number]):
        yield {index: DeltaToolCall(tool, json.dumps(arguments))}


async def help_out(messages, info):
    await call(messages[0].parts[0].content, "helper")
    yield "helped"


MODELS = quark.Limit("models", at_once=20)
agent = Agent(FunctionModel(stream_function=lead), name="lead", capabilities=[QuarkDurability(log="chunks", model_limit=MODELS)])
helper = Agent(FunctionModel(stream_function=help_out), name="helper", capabilities=[QuarkDurability(log="chunks")])


@agent.tool
async def look(context: RunContext, at: str) -> None:
    await call(context.prompt, f"look-{at}")


@agent.tool
async def delegate(context: RunContext) -> str:
    return (await helper.run(context.prompt)).output


@agent.tool
async def pay(context: RunContext) -> None:
    await quark.sleep("think", 0.2)
    await call(context.prompt, "pay")


class Chat(quark.Actor):
    chunks = quark.Log[Chunk]()

    @quark.job
    async def answer(self) -> str:
        await agent.run(self.id, deps=self)
        texts = {}
        for chunk in await self.chunks.last(100):
            # An answer whose last chunk is late, as on a busy machine, is written again as a whole.
            texts[chunk.call] = chunk.text if chunk.is_first else texts[chunk.call] + chunk.text
        return "".join(texts.values())


async def serve():
    is_over = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, is_over.set)
    async with quark.Silo(membership=MEMBERSHIP, cluster=CLUSTER, storage=f"sqlite:{FOLDER}/agents.db", actors=[Chat]) as silo:
        print("started", flush=True)
        await is_over.wait()
        await silo.stop(drain=30)


silos = []
for command in sys.stdin:
    if command == "stop\n":
        os.kill(silos[0], signal.SIGTERM)
        print("stopped with", os.waitpid(silos.pop(0), 0)[1], flush=True)
    elif child := os.fork():
        silos.append(child)
    else:
        sys.exit(asyncio.run(serve()))
for child in silos:  # The test has died.
    os.kill(child, signal.SIGKILL)
