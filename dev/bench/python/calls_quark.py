"""Calls through Quark with its default settings: a silo with an `async def` handler, and a client."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import quark
from calls_in_bytes import Call


async def echo(request: quark.Request) -> bytes:
    return request.payload


@asynccontextmanager
async def serve() -> AsyncIterator[str]:
    async with quark.Silo("server", membership="static://", handlers={"Counter": echo}) as silo:
        yield silo.endpoint


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Call]:
    async with quark.Client(membership=f"static://server@{address}") as client:
        yield client.call


@asynccontextmanager
async def connect_one_way(address: str) -> AsyncIterator[Callable[[str, str, str, bytes], Awaitable[None]]]:
    async with quark.Client(membership=f"static://server@{address}") as client:
        yield client.notify
