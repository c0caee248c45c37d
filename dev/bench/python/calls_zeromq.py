"""Calls through pyzmq over TCP: a ROUTER serves a DEALER.

Both are plain sockets, because those of `zmq.asyncio` are much slower. The server blocks on a thread of its own, and
the event loop of the callers watches the descriptor of their socket.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import zmq

from calls_in_bytes import Call, Calls, reply_to

SNDMORE, DONTWAIT = int(zmq.SNDMORE), int(zmq.DONTWAIT)


def new_socket(kind: int) -> zmq.Socket:
    socket = zmq.Context.instance().socket(kind)
    # At its high-water mark, a ROUTER drops replies.
    socket.set_hwm(0)
    return socket


def answer(router: zmq.Socket) -> None:
    while True:
        sender, request = router.recv(), router.recv()
        router.send(sender, SNDMORE)
        router.send(reply_to(request))


@asynccontextmanager
async def serve() -> AsyncIterator[str]:
    router = new_socket(zmq.ROUTER)
    router.bind("tcp://127.0.0.1:*")
    address = router.last_endpoint.decode()
    threading.Thread(target=answer, args=[router], daemon=True).start()
    yield address


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Call]:
    loop, will_receive = asyncio.get_running_loop(), False

    def send(request: bytes) -> None:
        nonlocal will_receive
        dealer.send(request)
        # The descriptor signals only changes, and a send may consume that signal.
        if not will_receive:
            will_receive = True
            loop.call_soon(receive)

    def receive() -> None:
        nonlocal will_receive
        will_receive = False
        try:
            while True:
                calls.receive(dealer.recv(DONTWAIT))
        except zmq.Again:
            pass

    with new_socket(zmq.DEALER) as dealer:
        calls = Calls(send)
        dealer.connect(address)
        loop.add_reader(dealer.fileno(), receive)
        yield calls.call
        loop.remove_reader(dealer.fileno())
