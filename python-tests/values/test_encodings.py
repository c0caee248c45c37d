"""Proxies name the encoding of their calls, and actors refuse any other one than their own."""

from typing import Any, Dict, List, Tuple

import pytest

import quark
from quark import blocking


class Cart(quark.Actor[Dict[str, bytes]]):
    ran: List[str] = []

    def put(self, item: Any, label: bytes = b"") -> Any:
        self.ran.append(item)
        self.state[item] = label
        return self.state


class PackedCart(Cart):
    encoding = "msgpack"


class RawCart(quark.Actor):
    encoding = "raw"

    def put(self, content: bytes) -> bytes:
        return content


#: Class or name, the encoding that the caller chooses, and the one that the handler sees.
CHOICES: List[Tuple[Any, Any, str]] = [
    (Cart, None, "json"),
    (Cart, "json", "json"),
    (PackedCart, None, "msgpack"),
    (RawCart, None, "raw"),
    ("Cart", None, "json"),
    ("Cart", "msgpack", "msgpack"),
    ("Cart", "raw", "raw"),
]
NAMED = [encoding for _, _, encoding in CHOICES for _ in range(2)]


class Handler:
    """Takes calls and one-way calls of every encoding."""

    def __init__(self) -> None:
        self.seen: List[str] = []

    def __call__(self, request: quark.Request) -> bytes:
        self.seen.append(request.encoding)
        return request.payload


TYPES = ["Cart", *(getattr(actor, "type_name", actor) for actor, *_ in CHOICES)]


async def test_proxies_name_their_encoding(cluster_name: str):
    handler = Handler()
    async with quark.Silo("a", membership=f"memory://{cluster_name}", handlers=dict.fromkeys(TYPES, handler)) as silo:
        for actor, encoding, _ in CHOICES:
            await silo.actor(actor, "1", encoding=encoding, one_way=True).put(b"x")
            await silo.actor(actor, "1", encoding=encoding).put(b"x")
        await silo.call("Cart", "1", "put", encoding="xml")
        await silo.call("Cart", "1", "put")
    assert handler.seen == [*NAMED, "xml", ""]


def test_proxies_without_an_event_loop_name_their_encoding(cluster_name: str):
    handler = Handler()
    with blocking.Silo("a", membership=f"memory://{cluster_name}", handlers=dict.fromkeys(TYPES, handler)) as silo:
        for actor, encoding, _ in CHOICES:
            silo.actor(actor, "1", encoding=encoding, one_way=True).put(b"x")
            silo.actor(actor, "1", encoding=encoding).put(b"x")
        silo.call("Cart", "1", "put", encoding="xml")
        silo.call("Cart", "1", "put")
    assert handler.seen == [*NAMED, "xml", ""]


async def test_an_untyped_proxy_speaks_the_encoding_that_it_is_given(cluster_name: str):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[PackedCart, RawCart]) as silo:
        packed = silo.actor("PackedCart", "1", encoding="msgpack")
        assert await packed.put("apple", label=b"\xff") == {"apple": b"\xff"}
        assert await silo.actor("RawCart", "1", encoding="raw").put(b"\xff") == b"\xff"


async def test_an_actor_refuses_a_call_in_another_encoding_and_names_both(cluster_name: str):
    Cart.ran.clear()
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Cart, PackedCart]) as silo:
        for call, given, own in [
            (silo.actor("Cart", "1", encoding="msgpack").put("apple"), "msgpack", "json"),
            (silo.actor("PackedCart", "1").put("apple"), "json", "msgpack"),
            (silo.call("Cart", "1", "put", b'["apple"]', encoding="xml"), "xml", "json"),
        ]:
            with pytest.raises(quark.InvalidArgumentError, match=f'encoding="{given}": .*Cart takes {own}') as caught:
                await call
            assert caught.value.delivered == "no"
        assert Cart.ran == []
        # Programs in C name no encoding.
        assert await silo.call("Cart", "1", "put", b'["apple"]') == b'{"apple":""}'


def test_an_encoding_that_a_proxy_cannot_speak_is_refused_at_once(cluster_name: str):
    silo = blocking.Silo("a", membership=f"memory://{cluster_name}")
    with pytest.raises(quark.InvalidArgumentError, match="encoding='xml': must be json, msgpack or raw"):
        silo.actor("Cart", "1", encoding="xml")
    with pytest.raises(quark.InvalidArgumentError, match="encoding='msgpack': Cart takes json"):
        silo.actor(Cart, "1", encoding="msgpack")


def test_a_raw_method_cannot_have_a_keyword_only_parameter():
    class Upload(quark.Actor):
        encoding = "raw"

        def put(self, *, content: bytes) -> None: ...

    with pytest.raises(TypeError, match="Upload.put: with encoding='raw' it can take one argument only, by position"):
        quark.Silo("a", membership="memory://raw", actors=[Upload])
