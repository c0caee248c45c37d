"""Actors of Quark, through its public API. Each method takes one string and returns it.

The variants of the server are the kinds of methods: ``async`` and ``def``. Those of the caller are ``echo``; ``count``,
which also changes the state; and ``first``, calls to actors that nobody has called before.
"""

import asyncio
import itertools
from typing import Any, Iterator, Type

import quark
from meter import Load, measure, until_dismissed

#: The bytes that JSON adds around the string argument of a call.
JSON = len('[""]')


class Plain(quark.Actor[int]):
    type_name = "Echo"

    def echo(self, text: str) -> str:
        return text

    def count(self, text: str) -> str:
        self.state += 1
        return text


class Coroutine(quark.Actor[int]):
    type_name = "Echo"

    async def echo(self, text: str) -> str:
        return text

    async def count(self, text: str) -> str:
        self.state += 1
        return text


async def serve(kind: str, name: str) -> None:
    actor: "Type[quark.Actor[int]]" = Coroutine if kind == "async" else Plain
    async with quark.Silo(name, membership="static://", actors=[actor]) as silo:
        print("ready", silo.endpoint, flush=True)
        await until_dismissed()


async def call(method: str, load: Load) -> None:
    text = "7" * (load.payload - JSON)
    ids: "Iterator[str]" = itertools.cycle(load.ids)
    async with quark.Client(membership=f"static://{load.targets}") as client:

        async def echo() -> None:
            assert await client.actor(Coroutine, next(ids)).echo(text) == text

        async def count() -> None:
            assert await client.actor(Coroutine, next(ids)).count(text) == text

        if method == "first":
            ids = (f"new-{number:011}" for number in itertools.count())
        else:
            await start_all(client, load)
        await measure(load, count if method == "count" else echo, load.depth)


async def start_all(client: Any, load: Load) -> None:
    """Calls each actor once, so that the measurement includes no activations."""
    ids = iter(load.ids)

    async def lane() -> None:
        for actor_id in ids:
            await client.actor(Coroutine, actor_id).echo("")

    await asyncio.gather(*(lane() for _ in range(256)))
