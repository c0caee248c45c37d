"""The servicer and the generated stub that `calls_stub_on_grpc` and `calls_stub_on_quark` share."""

from __future__ import annotations

from typing import Any

import grpc

from calls_in_bytes import Call

messages, services = grpc.protos_and_services("counter.proto")


class Counter(services.CounterServicer):
    async def Add(self, request: Any, _context: object) -> Any:
        return request


def add_servicer(server: Any) -> None:
    services.add_CounterServicer_to_server(Counter(), server)


def calls_of(channel: Any) -> Call:
    stub = services.CounterStub(channel)

    async def call(_type: str, actor_id: str, _method: str, payload: bytes) -> bytes:
        return (await stub.Add(messages.Increment(id=actor_id, payload=payload), timeout=30)).payload

    return call
