"""Calls through one bidirectional stream of grpc.aio. Its messages are plain bytes, so protobuf costs nothing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc

from calls_in_bytes import Call, Calls, reply_to

SETTINGS = [("grpc.minimal_stack", 1)]


async def echo(_requests: object, stream: grpc.aio.ServicerContext) -> None:
    while (request := await stream.read()) is not grpc.aio.EOF:
        await stream.write(reply_to(request))


@asynccontextmanager
async def serve() -> AsyncIterator[str]:
    service = grpc.method_handlers_generic_handler(
        "bench.Echo", {"Stream": grpc.stream_stream_rpc_method_handler(echo)}
    )
    server = grpc.aio.server(handlers=[service], options=SETTINGS)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    yield f"127.0.0.1:{port}"
    await server.stop(None)


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Call]:
    # A proxy that the environment names must not come between the two processes.
    async with grpc.aio.insecure_channel(address, [*SETTINGS, ("grpc.enable_http_proxy", 0)]) as channel:
        stream = channel.stream_stream("/bench.Echo/Stream")()
        # gRPC allows one write at a time.
        requests: asyncio.Queue[bytes] = asyncio.Queue()
        calls = Calls(requests.put_nowait)

        async def write() -> None:
            while True:
                await stream.write(await requests.get())

        async def read() -> None:
            while (reply := await stream.read()) is not grpc.aio.EOF:
                calls.receive(reply)

        tasks = [asyncio.create_task(write()), asyncio.create_task(read())]
        yield calls.call
        for task in tasks:
            task.cancel()
