"""Quark, through its public API.

The variants of the server are the kinds of handler: ``async``, ``def`` and ``parts``. Those of the caller are ``call``, an awaited
call for each request; ``many``, batches by ``call_many``; ``one-way``; ``parts``; ``blocking``, a thread for each call in flight;
``local`` and ``local-async``, a silo that calls itself, with a plain or a coroutine handler.
"""

import itertools
from typing import Any, AsyncIterator

import quark
from meter import Load, measure, measure_threads, until_dismissed
from quark import blocking


async def coroutine(request: quark.Request) -> bytes:
    return request.payload


def plain(request: quark.Request) -> bytes:
    return request.payload


async def repeat(request: quark.Request) -> AsyncIterator[bytes]:
    part = request.payload
    while True:
        yield part


async def serve(kind: str, name: str) -> None:
    handler = {"async": coroutine, "def": plain, "parts": repeat}[kind]
    async with quark.Silo(name, membership="static://", handler=handler) as silo:
        print("ready", silo.endpoint, flush=True)
        await until_dismissed()


async def call(way: str, load: Load) -> None:
    if way == "blocking":
        return call_from_threads(load)
    if way.startswith("local"):
        handler = coroutine if way == "local-async" else plain
        async with quark.Silo("server", membership="static://", handler=handler) as silo:
            return await single(load, silo)
    async with quark.Client(membership=f"static://{load.targets}") as client:
        await {"call": single, "many": many, "one-way": one_way, "parts": parts}[way](load, client)


async def single(load: Load, caller: Any) -> None:
    content, ids = load.content, itertools.cycle(load.ids)

    async def one() -> None:
        assert await caller.call("Device", next(ids), "Echo", content) == content

    await measure(load, one, load.depth)


async def many(load: Load, caller: Any) -> None:
    content, ids = load.content, itertools.cycle(load.ids)
    calls = [("Device", next(ids), "Echo", content) for _ in range(load.depth)]
    echoed = [content] * load.depth

    async def all_of_them() -> None:
        assert await caller.call_many(calls) == echoed

    await measure(load, all_of_them, 1, at_once=load.depth)


async def one_way(load: Load, caller: Any) -> None:
    """Sends notifications in windows that end with a call, so that the server is not overloaded."""
    content, ids = load.content, itertools.cycle(load.ids)

    async def window() -> None:
        for _ in range(load.depth - 1):
            await caller.notify("Device", next(ids), "Echo", content)
        assert await caller.call("Device", next(ids), "Echo", content) == content

    await measure(load, window, 1, at_once=load.depth)


async def parts(load: Load, caller: Any) -> None:
    content = load.content
    stream = caller.call_stream("Device", load.ids[0], "Repeat", content).__aiter__()

    async def window() -> None:
        for _ in range(load.depth):
            assert await stream.__anext__() == content

    await measure(load, window, 1, at_once=load.depth)


def call_from_threads(load: Load) -> None:
    content, ids = load.content, itertools.cycle(load.ids)
    with blocking.Client(membership=f"static://{load.targets}") as client:

        def one() -> None:
            assert client.call("Device", next(ids), "Echo", content) == content

        measure_threads(load, one)
