"""The rules for classes of actors, and their description for the silo."""

import asyncio
import contextlib
import functools
import gc
import re
import sys
import time
import types
import weakref
from datetime import timedelta
from typing import Any, AsyncIterator, ClassVar, Dict, Generic, List, Optional, TypeVar

import pytest

import quark
from quark._actors.base import Actor
from quark._actors.interleaving import interleaved
from quark._host import registration
from quark._runtime import requests
from fake_silos import BlockingSilo, Cart, Shelf, refused

T = TypeVar("T")


def test_a_class_cannot_redefine_what_belongs_to_actors():
    class Mixin:
        def delete(self) -> None: ...

    with pytest.raises(TypeError, match="Cart.turn: the name belongs to quark.Actor"):
        type("Cart", (Actor,), {"turn": lambda self: None})
    with pytest.raises(TypeError, match="Mixin.delete: the name belongs"):
        type("Cart", (Mixin, Actor), {})
    hooks = {"on_activate": lambda self: None, "on_deactivate": lambda self, reason: None}
    type("Cart", (Actor,), {**hooks, "idle": 60, "supervisor": lambda actor_id: ("Shop", "1"), "_turn": 3})


async def _upgrade_later(self: Any, schema: int, data: Any) -> None: ...


@pytest.mark.parametrize(
    "name, value, expected",
    [
        ("type_name", "", "a name"),
        ("idle", -1, "a positive number of seconds"),
        ("idle", True, "a positive number of seconds"),
        ("mailbox", 1.5, "a positive int"),
        ("on_failure", "retry", "resume, restart or stop"),
        ("supervisor", "Shop", "None or a function of the id"),
        ("encoding", "xml", "json, msgpack or raw"),
        ("schema", "2", "an int from 0 on"),
        ("upgrade", _upgrade_later, "a `def` method"),
        ("turn_timeout", float("inf"), "a positive number of seconds"),
        ("on_activate", 3, "a method"),
    ],
)
def test_an_invalid_class_attribute_is_named(name: str, value: Any, expected: str):
    with pytest.raises(quark.InvalidArgumentError, match=re.escape(f"Cart.{name}={value!r}: must be {expected}")):
        type("Cart", (Actor,), {name: value})


def test_a_subclass_has_its_own_type_name():
    named = type("Cart", (Actor,), {"type_name": "cart"})
    assert (named.type_name, type("BigCart", (named,), {}).type_name) == ("cart", "BigCart")


class Store(Actor[T], Generic[T]):
    """A generic base class with methods."""

    def put(self, value: T) -> T:
        self.state = value
        return value


class Names(Store[List[str]]):
    limit = 3
    _hidden = staticmethod(len)

    def on_activate(self) -> None: ...

    def _secret(self) -> None: ...

    @property
    def size(self) -> int:
        return len(self.state)

    @interleaved
    def first(self, *, default: "Optional[str]" = None) -> "Optional[str]":
        return self.state[0] if self.state else default


def test_only_methods_without_a_leading_underscore_can_be_called_and_inherited_ones_too():
    silo = BlockingSilo(Names)
    _, _, is_async, options = silo.native["Names"]
    optional = repr(Optional[str]).replace("typing.", "")  # `str | None` since CPython 3.14.
    assert [(name, text.replace("typing.", "")) for name, text in options["methods"]] == [
        ("put", "(value: List[str]) -> List[str]"),
        ("first", f"(*, default: {optional} = None) -> {optional}"),
    ]
    assert (is_async, options["interleaved"], options["idle"], options["mailbox"]) == (False, ["first"], 900.0, 1024)
    assert silo.actor(Names, "1").put(["a"]) == ["a"] and silo.actor(Names, "1").first() == "a"
    for name in ("_secret", "size", "on_activate", "delete", "__init__"):
        with pytest.raises(quark.InvalidArgumentError, match=f"Names has no method '{name}'; it has put, first"):
            silo.call("Names", "1", name)
    with pytest.raises(quark.InvalidArgumentError, match=r"Names.put: value=\[1\]: expected str, got int, at \[0\]"):
        silo.call("Names", "1", "put", b"[[1]]")


class NoDefault:
    def __init__(self, value: int) -> None: ...


class Paid(Shelf):
    def __init__(self, payments: List[str]) -> None:
        self.payments = [*payments, self.id]

    def paid(self) -> List[str]:
        return self.payments


if sys.version_info >= (3, 14):

    def test_a_constructor_may_name_a_type_that_only_type_checkers_import():
        class Lazy(Shelf):
            def __init__(self, payments: Missing) -> None: ...  # noqa: F821

        assert "Lazy" in BlockingSilo(functools.partial(Lazy, [])).native
        assert refused(Lazy).startswith("Lazy: missing a required argument: 'payments'")

    def test_a_refusal_may_name_a_type_that_only_type_checkers_import():
        class TooDear(quark.ActorError):
            limit: ClassVar[Missing]  # noqa: F821
            price: Missing  # noqa: F821

        assert str(TooDear("1.5")) == "price='1.5'"


def test_signatures_show_none_as_in_the_source():
    class Marks(Actor):
        def set(self, marks: Dict[str, None]) -> None: ...

    [(_, text)] = BlockingSilo(Marks).native["Marks"][3]["methods"]
    assert text.replace("typing.", "") == "(marks: Dict[str, None]) -> None"


def test_unusable_actor_classes_are_refused_by_name():
    def actor(state: Any = Any, **names: Any) -> Any:
        return types.new_class("Bad", (Actor[state],), {}, lambda namespace: namespace.update(names))

    def several(self: Any, *items: str) -> None: ...

    def unknown(self: Any, item: "Missing") -> None: ...  # noqa: F821

    assert refused(dict) == "actors: <class 'dict'> is not a subclass of quark.Actor"
    assert refused(actor()) == "Bad has no methods without a leading _"
    assert refused(Shelf, type("Other", (Shelf,), {"type_name": "Shelf"})).endswith("have the same type_name 'Shelf'")
    assert refused(Cart) == "Cart.add is an `async def`, which needs an event loop: use quark.Silo"
    assert refused(actor(several=several)) == "Bad.several: *items: str is not supported: take a list or a dict"
    assert refused(actor(unknown=unknown)).startswith("Bad.unknown: an annotation cannot be resolved: name 'Missing'")
    assert refused(actor(NoDefault, get=lambda self: None)).startswith("Bad: the state NoDefault needs a default")
    assert refused(Paid).startswith("Paid: missing a required argument: 'payments'; pass dependencies as")
    with pytest.raises(TypeError, match="must be a list of classes"):
        registration.native_actors(Shelf, None, requests.HandlerContext(), None)


def test_a_class_can_be_given_with_its_dependencies_and_its_constructor_knows_the_id():
    assert BlockingSilo(functools.partial(Paid, ["card"])).actor(Paid, "ann").paid() == ["card", "ann"]


def test_a_supervisor_is_named_by_type_and_id():
    supervised = type("Supervised", (Shelf,), {"supervisor": staticmethod(lambda actor_id: (Shelf, actor_id[0]))})
    find = BlockingSilo(supervised).native["Supervised"][3]["supervisor"]
    assert find("ann") == ("Shelf", "a") and BlockingSilo(Shelf).native["Shelf"][3]["supervisor"] is None


def test_a_silo_with_actors_can_be_collected():
    silo = BlockingSilo(Shelf)
    silo.actor(Shelf, "ann").add("apple")
    kept, reference = (silo.native, silo.mailbox("Shelf", "ann").object), weakref.ref(silo)
    del silo
    while reference() is not None:  # The thread that ran the turn may still refer to the silo.
        gc.collect()
        time.sleep(0.01)
    assert kept[1].silo is None


def logged(function: Any) -> Any:
    @functools.wraps(function)
    def wrapper(*values: Any, **names: Any) -> Any:
        return function(*values, **names)

    return wrapper


@contextlib.contextmanager
def span() -> Any:
    yield


class Greets:
    idle = timedelta(minutes=1)

    @logged
    async def on_activate(self) -> None:
        self.ticked = asyncio.Event()
        self.set_timer("_tick", timedelta(milliseconds=1))

    @logged
    async def _tick(self) -> None:
        self.ticked.set()

    async def greet(self) -> str:
        return "hello"


class Chat(Actor[int], Greets):
    turn_timeout = timedelta(seconds=30)

    @logged
    @interleaved
    async def wait(self) -> int:
        await self.ticked.wait()
        return 1

    @span()
    async def ask(self) -> AsyncIterator[str]:
        yield "word"

    @functools.lru_cache
    def price(self, count: int) -> int:
        return 2 * count

    @staticmethod
    def version(major: int) -> int:
        return major

    @classmethod
    def kind(cls) -> str:
        return cls.__name__


async def test_decorators_later_mixins_and_timedeltas_work(cluster_name: str):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Chat]) as silo:
        chat = silo.actor(Chat, "1", timeout=timedelta(seconds=20))
        assert [await chat.wait(), await chat.greet(), [part async for part in chat.ask()]] == [1, "hello", ["word"]]
        assert [await chat.price(2), await chat.version(3), await chat.kind()] == [4, 3, "Chat"]
        with pytest.raises(quark.InvalidArgumentError, match="timeout=-1"):
            await silo.actor(Chat, "1", timeout=timedelta(seconds=-1)).greet()
    assert Chat.idle == timedelta(minutes=1)


def test_what_cannot_be_a_method_is_named_at_the_start(caplog: pytest.LogCaptureFixture):
    class Helpers:
        schema = 2

        def save(self) -> None: ...

    class Shop(Shelf, Helpers):
        @staticmethod
        def joined(*words: str) -> str: ...

    shop = BlockingSilo(Shop).actor(Shop, "1")
    assert [message.split()[0] for message in caplog.messages] == ["Shop.joined:", "Helpers.schema", "Helpers.save"]
    with pytest.raises(AttributeError, match=r"Shop.joined: \*words: str is not supported"):
        shop.joined()


def test_a_wrapper_that_runs_a_coroutine_itself_needs_no_event_loop():
    async def total(self: Any) -> int:
        return 1

    kind = type("Sync", (Actor,), {"total": functools.wraps(total)(lambda self: asyncio.run(total(self)))})
    assert BlockingSilo(kind).actor(kind, "1").total() == 1
