"""Calls through a generated stub on grpc.aio, with its default settings."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc

from calls_in_bytes import Call
from stubs import add_servicer, calls_of


@asynccontextmanager
async def serve() -> AsyncIterator[str]:
    server = grpc.aio.server()
    add_servicer(server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    yield f"127.0.0.1:{port}"
    await server.stop(None)


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Call]:
    # A proxy that the environment names must not come between the two processes.
    async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        yield calls_of(channel)
