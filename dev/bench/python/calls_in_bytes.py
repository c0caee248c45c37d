"""Calls through a library that only carries bytes.

A request has its number, then type, id and method, which each end with a zero, then the payload. A reply has the number
and the payload.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable

#: Takes the type, id, method and payload of a call.
Call = Callable[[str, str, str, bytes], Awaitable[bytes]]
NUMBER_SIZE = 8


def reply_to(request: bytes) -> bytes:
    _type, _id, _method, payload = request[NUMBER_SIZE:].split(b"\0", 3)
    return request[:NUMBER_SIZE] + payload


class Calls:
    """Sends requests, and passes each reply to the call that waits for it."""

    def __init__(self, send: Callable[[bytes], None]) -> None:
        self._send = send
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        self._waiting: dict[bytes, asyncio.Future[bytes]] = {}

    def call(self, actor_type: str, actor_id: str, method: str, payload: bytes) -> Awaitable[bytes]:
        number = next(self._numbers).to_bytes(NUMBER_SIZE, "little")
        reply = self._waiting[number] = self._loop.create_future()
        self._send(number + f"{actor_type}\0{actor_id}\0{method}\0".encode() + payload)
        return reply

    def receive(self, reply: bytes) -> None:
        self._waiting.pop(reply[:NUMBER_SIZE]).set_result(reply[NUMBER_SIZE:])
