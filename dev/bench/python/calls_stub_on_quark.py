"""Calls through a generated stub on `quark.grpc`, with Quark's default settings. Each is routed by its id."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import quark
import quark.grpc
from calls_in_bytes import Call
from stubs import add_servicer, calls_of


@asynccontextmanager
async def serve() -> AsyncIterator[str]:
    server = quark.grpc.Server()
    add_servicer(server)
    async with quark.Silo("server", membership="static://", handlers=server.handlers) as silo:
        yield silo.endpoint


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Call]:
    async with quark.Client(membership=f"static://server@{address}") as client:
        yield calls_of(quark.grpc.Channel(client, id=lambda request: request.id))
