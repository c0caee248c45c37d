"""Arguments and results of actor methods, and proxies, which convert them for callers."""

import asyncio
import dataclasses
import datetime
import json
import threading
from typing import Any, List, Optional

import pytest

import quark
from quark._actors.base import Actor
from fake_silos import Basket, BlockingSilo, Cart, Shelf, Silo, refused


# Arguments and results


@dataclasses.dataclass
class Checked:
    path: str

    def __post_init__(self) -> None:
        raise ValueError("no file caf\udce9")


class Echo(Actor):
    ran: List[str] = []

    def order(self, item: str, quantity: int = 1, *, colour: str = "red") -> List[Any]:
        self.ran.append(item)
        return [item, quantity, colour]

    def place(self, at: datetime.datetime, /, basket: Basket, *, note: str) -> Any:
        return [at.year, basket.items, note]

    def nothing(self) -> None: ...

    def check(self, value: Checked) -> None: ...

    def anything(self, value=None):
        return eval(value) if isinstance(value, str) else value


@pytest.mark.parametrize(
    "method, payload, reply",
    [
        ("order", '["apple", 3]', '["apple",3,"red"]'),
        ("order", ' ["apple"]', '["apple",1,"red"]'),
        ("order", '{"": ["apple"], "quantity": 3}', '["apple",3,"red"]'),
        ("order", '{"colour": "blue", "item": "pear"}', '["pear",1,"blue"]'),
        ("place", '{"": ["2024-05-06T07:08:09Z"], "basket": {"items": {"a": 1}}, "note": "x"}', '[2024,{"a":1},"x"]'),
        ("nothing", "", "null"),
        ("nothing", "[]", "null"),
        ("anything", "", "null"),
        ("anything", '[{"a": [1.5, null]}]', '{"a":[1.5,null]}'),
    ],
)
def test_arguments_have_the_form_that_all_languages_share(method: str, payload: str, reply: str):
    assert BlockingSilo(Echo).call("Echo", "1", method, payload.encode()).decode() == reply


@pytest.mark.parametrize(
    "method, payload, message",
    [
        ("order", "", "item is missing"),
        ("order", '{"quantity": 3}', "item is missing"),
        ("order", '["apple", "three"]', "quantity='three': expected int, got str"),
        ("order", '{"": ["apple"], "quantity": null}', "quantity=None: expected int, got null"),
        ("order", '{"": ["apple"], "item": "pear"}', "item is given twice"),
        ("order", '["apple", 3, "blue"]', "'blue' is one argument too many; the method is order(item: str,"),
        ("order", '{"item": "pear", "size": 4}', "size=4 has no parameter; the method is order(item"),
        ("place", '{"at": "2024-05-06T07:08:09Z", "note": "x"}', "at is missing"),
        ("place", '["2024-05-06T07:08:09Z", {}]', "note is missing"),
        ("place", '{"": ["x", {"items": {"a": "b"}}], "note": "x"}', "at='x': invalid RFC3339 encoded datetime"),
        ("nothing", "[1]", "1 is one argument too many; the method is nothing()"),
        ("order", f'["{"x" * 500}", {{"y": 1}}]', "quantity={'y': 1}: expected int"),
        ("order", f'[["{"x" * 500}"]]', "item=['" + "x" * 118 + "…: expected str, got array"),
        ("order", '[["redis://:secret@host"]]', "item=…: expected str, got array"),
        ("order", "[1", "the arguments b'[1' cannot be decoded"),
        ("order", "7", "the arguments b'7' cannot be decoded"),
        ("order", " ", "item is missing"),
        ("order", '["caf\udce9"]', r"""item=b'"caf\xe9"': """),
        ("order", '{"": ["apple"], "quantity": 1e400}', "quantity=b'1e400': number out of range"),
        ("order", '["apple", 3, 1e400]', "b'1e400' is one argument too many; the method is order(item: str,"),
        ("order", f'{{"item": "pear", "{"x" * 500}": 1e400}}', "x" * 120 + "…=b'1e400' has no parameter"),
        ("check", '[{"path": "a"}]', r"value={'path': 'a'}: no file caf\udce9"),
    ],
)
def test_wrong_arguments_are_named_and_the_method_does_not_run(method: str, payload: str, message: str):
    silo = BlockingSilo(Echo)
    Echo.ran.clear()
    with pytest.raises(quark.InvalidArgumentError) as caught:
        silo.call("Echo", "1", method, payload.encode(errors="surrogateescape"))
    assert caught.value.message.startswith(f"Echo.{method}: {message}")
    assert Echo.ran == [] and silo.mailbox("Echo", "1").failed == []


class Returning(Actor):
    def coroutine(self) -> Any:
        return asyncio.sleep(0)

    def object(self) -> Any:
        return [threading.Lock()]


def test_a_result_that_cannot_be_encoded_is_named():
    actor = BlockingSilo(Returning).actor(Returning, "1")
    with pytest.raises(quark.HandlerFailedError, match=r"Returning.object: the result \[<.* cannot be encoded: lock"):
        actor.object()
    with pytest.raises(quark.HandlerFailedError, match="Returning.coroutine: .*; make it an `async def`"):
        actor.coroutine()


class Model:
    """Has the methods of pydantic's models."""

    def __init__(self, at: Any) -> None:
        self.at = at

    def model_dump(self, mode: str, by_alias: bool) -> Any:
        assert (mode, by_alias) == ("json", True)
        return {"at": self.at}

    @classmethod
    def model_validate_json(cls, content: bytes) -> "Model":
        return cls(json.loads(content)["at"])


class Packed(Actor[List[bytes]]):
    encoding = "msgpack"

    def add(self, value: bytes, at: Optional[Model] = None) -> Optional[Model]:
        self.state.append(value)
        return at


def test_msgpack_carries_arguments_results_and_state_and_models_of_pydantic():
    silo = BlockingSilo(Packed)
    assert silo.actor(Packed, "1").add(b"\xff", at=Model(1)).at == 1
    assert silo.actor(Packed, "1").add(b"\xfe") is None
    assert silo.mailbox("Packed", "1").saved == [b"\x91\xc4\x01\xff", b"\x92\xc4\x01\xff\xc4\x01\xfe"]


class Raw(Actor):
    encoding = "raw"

    def swap(self, content: bytes) -> bytes:
        before, self.state = self.state, content
        return bytearray(before)

    def clear(self) -> None:
        self.state = b""

    def wrong(self) -> Any:
        return "text"


def test_raw_actors_take_return_and_keep_bytes():
    silo = BlockingSilo(Raw)
    actor = silo.actor(Raw, "1")
    assert (actor.swap(b"\xff"), actor.swap(b"[2"), silo.call("Raw", "1", "clear")) == (b"", b"\xff", b"")
    assert silo.mailbox("Raw", "1").saved == [b"\xff", b"[2", b""]
    with pytest.raises(quark.HandlerFailedError, match="the result 'text' cannot be encoded: must be bytes-like"):
        actor.wrong()
    with pytest.raises(quark.InvalidArgumentError, match="Raw.clear: takes no argument, not b'x'"):
        silo.call("Raw", "1", "clear", b"x")
    with pytest.raises(TypeError, match="Raw.swap: takes one bytes-like argument"):
        actor.swap(content=b"x")
    assert refused(type("Bad", (Raw,), {"swap": Shelf.add})).startswith("Bad.swap: item: with encoding='raw'")


# Proxies


async def test_a_proxy_has_the_methods_of_its_class_and_converts_results():
    silo = Silo(Cart, Echo)
    cart = silo.actor(Cart, "ann", timeout=2.0)
    assert await cart.add("apple", quantity=3) == 3
    payload = b'\xc1quark{"names":["item"],"more":1}\xc1{"":["apple"],"quantity":3}'
    assert silo.calls == [("add", payload, {"timeout": 2.0, "encoding": "json"})]
    for name in ("state", "delete", "remove", "_add"):
        with pytest.raises(AttributeError):
            getattr(cart, name)
    named = silo.actor("Cart", "ann")
    assert (await named.add("pear"), await named.total()) == (4, 4) and repr(named) == "<proxy of Cart 'ann'>"
    assert await silo.actor("Echo", "1").anything(value=Basket({"a": 1})) == {"items": {"a": 1}}
    with pytest.raises(quark.InvalidArgumentError, match="Cart has no method 'remove'; it has add, total"):
        await named.remove()
    with pytest.raises(AttributeError):
        named._add
    with pytest.raises(TypeError, match="must be a subclass of quark.Actor or the name of a type"):
        silo.actor(dict, "ann")


async def test_an_argument_that_cannot_be_encoded_is_named():
    silo = Silo(Cart)
    with pytest.raises(TypeError, match="Cart.add: quantity=<object.*> cannot be encoded: object is not supported"):
        await silo.actor(Cart, "ann").add("apple", quantity=object())
    with pytest.raises(TypeError, match="Cart.add: argument 1=<object"):
        await silo.actor("Cart", "ann").add(object())
    assert silo.calls == []


def test_a_result_of_another_type_is_an_error():
    class Other(Actor):
        type_name = "Echo"

        def anything(self, value: str) -> int: ...

    with pytest.raises(quark.ProtocolError, match="Echo.anything: the result b'\"x\"' does not fit: expected int"):
        BlockingSilo(Echo).actor(Other, "1").anything("'x'")
    silo = BlockingSilo(Raw)
    silo.call("Raw", "1", "swap", b"text")
    with pytest.raises(quark.ProtocolError, match="Raw.swap: the result b'text' does not fit: JSON is malformed"):
        silo.actor("Raw", "1").swap()


async def test_one_way_calls_return_nothing_and_call_fits_both_kinds_of_methods():
    silo = Silo(Cart, Shelf)
    assert await silo.actor(Cart, "ann", one_way=True).add("apple") is None
    assert await quark.call(silo.actor(Cart, "ann").add, "apple", quantity=2) == 3
    assert await quark.call(silo.actor(Shelf, "ann").add, "apple") == 1
    blocking = BlockingSilo(Shelf)
    assert blocking.actor(Shelf, "ann", one_way=True).add("apple") is None
    assert blocking.actor(Shelf, "ann").add("apple") == 2
    assert await quark.call(blocking.actor(Shelf, "ann").add, "apple") == 3
