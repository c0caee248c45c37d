"""Refusals: exceptions of actor methods that reach the caller as they were raised."""

import dataclasses
import datetime
import pickle
import threading
from typing import Any, List, Optional

import pytest

import quark
from quark._actors import refusals
from quark._actors.base import Actor
from quark._actors.refusals import ActorError
from fake_silos import BlockingSilo


class OutOfStock(ActorError):
    item: str
    left: int = 0
    since: Optional[datetime.date] = None


class Refused(ActorError):
    def __init__(self, who: str) -> None:
        super().__init__(f"{who} may not")
        self.who, self._private = who, threading.Lock()


@dataclasses.dataclass
class TooMany(ActorError):
    most: int


class Seller(Actor[List[str]]):
    def sell(self, how: str) -> None:
        self.state.append(how)
        if how == "fields":
            raise OutOfStock("apple", since=datetime.date(2024, 5, 6))
        if how == "init":
            raise Refused("ann")
        if how == "dataclass":
            raise TooMany(3)
        # As from a program in another language.
        data = b'{"type": "Unknown", "text": "no class here", "fields": {"size": 4}}'
        raise refusals.received("Unknown: no class here", data)


class Agent(Actor):
    def sell(self, how: str) -> None:
        self.silo.actor(Seller, "1").sell(how)


@pytest.mark.parametrize("seller", [Seller, Agent])
def test_a_refusal_arrives_as_its_class_through_other_actors_too(seller: Any, caplog: pytest.LogCaptureFixture):
    silo = BlockingSilo(Seller, Agent)
    actor = silo.actor(seller, "1")
    with pytest.raises(OutOfStock, match="item='apple', left=0, since=datetime.date") as sold:
        actor.sell("fields")
    assert (sold.value.item, sold.value.left, sold.value.since) == ("apple", 0, datetime.date(2024, 5, 6))
    with pytest.raises(Refused, match="^ann may not$") as refusal:
        actor.sell("init")
    assert refusal.value.who == "ann"
    with pytest.raises(TooMany) as too_many:
        actor.sell("dataclass")
    assert too_many.value.most == 3
    with pytest.raises(ActorError, match="^no class here$") as unknown:
        actor.sell("")
    error: Any = unknown.value
    assert (error.name, error.message, error.data) == ("Unknown", "Unknown: no class here", {"size": 4})
    for caught in (sold, refusal, too_many, unknown):
        assert isinstance(caught.value, quark.HandlerFailedError) and caught.value.delivered == "yes"
        again = pickle.loads(pickle.dumps(caught.value))
        assert (type(again), str(again), vars(again)) == (type(caught.value), str(caught.value), vars(caught.value))
    mailbox = silo.mailbox("Seller", "1")
    assert [failed[1:] for failed in mailbox.failed] == [(True, True)] * 4, "each is undone, and a refusal"
    assert mailbox.saved == [] and caplog.records == []


def test_the_fields_of_a_refusal_are_checked_like_those_of_a_dataclass():
    assert vars(OutOfStock("apple", left=2)) == {"item": "apple", "left": 2, "since": None}
    for values, names, message in (
        ((), {}, "OutOfStock: item is missing"),
        (("a",), {"item": "b"}, "OutOfStock: item is given twice"),
        (("a",), {"size": 1}, "OutOfStock: size is not a field"),
        ((1, 2, 3, 4), {}, "OutOfStock has 3 fields"),
    ):
        with pytest.raises(TypeError, match=message):
            OutOfStock(*values, **names)


def test_a_refusal_without_text_shows_its_fields():
    assert (str(ActorError(left=2)), str(ActorError("no", left=2)), str(ActorError())) == ("left=2", "no", "")


def test_an_error_with_other_data_is_an_ordinary_one():
    for data in (b"", b"\xff", b"[]", b'{"type": "OutOfStock", "text": "x"}'):
        assert type(refusals.received("ValueError: x", data)) is quark.HandlerFailedError
