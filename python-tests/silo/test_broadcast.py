"""`broadcast`, which calls each silo that serves a type, and the silo that a request gives its handler."""

import asyncio
import contextlib

import pytest

import quark
from quark import blocking
from support import LIMIT, until


def cache(request: quark.Request) -> bytes:
    assert request.actor_id == request.silo.silo_id
    if request.payload == request.actor_id.encode():
        raise KeyError("not here")
    return f"{request.actor_id} {request.method_name}".encode()


async def test_each_silo_of_the_type_gives_its_reply_or_its_error(cluster_name: str) -> None:
    url = f"memory://{cluster_name}"
    async with contextlib.AsyncExitStack() as stack:
        silos = [
            quark.Silo(name, membership=url, handlers={kind: cache})
            for name, kind in zip("abc", ["Cache", "Cache", "Other"])
        ]
        callers = [await stack.enter_async_context(one) for one in (*silos, quark.Client(membership=url))]
        await until("all see all", lambda: all(len(one.silos()) == 3 for one in callers))
        for caller in callers:
            assert await caller.broadcast("Cache", "drop") == {"a": b"a drop", "b": b"b drop"}
        replies = await asyncio.to_thread(callers[-1].blocking.broadcast, "Cache", "drop", b"a", timeout=LIMIT)
        assert isinstance(replies["a"], quark.HandlerFailedError) and replies["b"] == b"b drop"


async def test_a_silo_that_does_not_answer_has_a_timeout(cluster_name: str) -> None:
    is_over = asyncio.Event()

    async def slow(request: quark.Request) -> None:
        await is_over.wait()

    async with quark.Silo("a", membership=f"memory://{cluster_name}", handlers={"Cache": slow}) as silo:
        replies = await silo.broadcast("Cache", "drop", timeout=0.05)
        is_over.set()
    assert isinstance(replies["a"], quark.QuarkTimeoutError)


def test_a_broadcast_that_no_handler_can_get_raises(cluster_name: str) -> None:
    class Till(quark.Actor[int]):
        def count(self) -> int:
            return self.state

    with blocking.Silo(
        membership=f"memory://{cluster_name}", handlers={"Cache": cache}, actors=[Till], max_payload=2048
    ) as silo:
        with pytest.raises(quark.NoSiloError, match="Cahce"):
            silo.broadcast("Cahce", "drop")
        with pytest.raises(quark.InvalidArgumentError, match=r'actor_type="Till".*only handlers'):
            silo.broadcast("Till", "count")
        with pytest.raises(quark.InvalidArgumentError, match="actor_type"):
            silo.broadcast("", "drop")
        with pytest.raises(quark.PayloadTooLargeError):
            silo.broadcast("Cache", "drop", bytes(4096))
        with pytest.raises(TypeError, match="payload"):
            silo.broadcast("Cache", "drop", "text")
