"""Generated values, with and without annotations, arrive equal and with their types on every path and store."""

import datetime as dt
import enum
import random
import types
import uuid
from collections import Counter, OrderedDict, deque
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple, Optional, Union
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest

import quark
from support import LIMIT, eventually


class Colour(enum.Enum):
    RED = "red"


class Seat(NamedTuple):
    row: int
    mark: Any


@dataclass
class Decision:
    by: Any = ""


@dataclass
class Rejection(Decision):
    reasons: list = field(default_factory=list)


class Note(pydantic.BaseModel):
    at: Optional[dt.datetime] = None
    more: Any = None


class Line(msgspec.Struct):
    item: Any
    count: int = 1


def leaf(rng):
    zone = rng.choice([None, dt.timezone.utc, ZoneInfo("Europe/Berlin"), dt.timezone(dt.timedelta(hours=-3))])
    time = dt.datetime(2030, rng.randint(1, 12), 27, 9, tzinfo=zone)
    return rng.choice([
        None, True, rng.randrange(-99, 99), rng.random(), "tea", "7", "$quark", b"\xc1", Decimal("9.90"),
        time, time.date(), time.timetz(), dt.timedelta(seconds=rng.randrange(10**6)),
        uuid.UUID(int=rng.getrandbits(128)), Path("a/b"), Colour.RED,
    ])  # fmt: skip


def generated(rng, depth):
    """Returns a value, and an annotation that it has. A part of that may be `Any`."""
    if depth == 0:
        value = leaf(rng)
        return value, rng.choice([Any, type(value), Optional[type(value)], Union[type(value), str]])
    (one, inner), (other, second), (key, of_key) = generated(rng, depth - 1), generated(rng, 0), generated(rng, 0)
    value, annotation = rng.choice([
        ([one, one], list[inner]),
        ([one, other], list),
        ((one, other), tuple[inner, second]),
        (deque([one], 3), deque[inner]),
        ({key}, set[of_key]),
        ({key: one}, dict[of_key, inner]),
        ({key: one, "more": other}, dict),
        (OrderedDict(b=one, a=one), dict[str, inner]),
        (Counter([key]), Counter[of_key]),
        (Seat(1, one), Seat),
        (Rejection(one, [other]), Decision),
        (Note(at=dt.datetime(2030, 3, 27, tzinfo=ZoneInfo("Europe/Berlin")), more=one), Note),
        (Line(one), Line),
    ])  # fmt: skip
    return value, rng.choice([annotation, annotation, Any])


def application(number, annotation, seen):
    """Returns a workflow that passes its argument along each path, and the other tasks and the actor that it needs."""

    def typed(function):
        function.__annotations__ = {"value": annotation, "return": annotation}
        return function

    async def keep(self, value):
        self.state = [value]
        self.deactivate()
        return value

    async def kept(self):
        return self.state[0]

    async def is_filled(self):
        return bool(self.state)

    kept.__annotations__ = {"return": annotation}
    members = {"keep": typed(keep), "kept": kept, "is_filled": is_filled, "__module__": __name__}
    shelf = types.new_class(f"Shelf{number}", (quark.Actor[list[annotation]],), {}, lambda space: space.update(members))

    @typed
    def echo(value):
        return value

    child = quark.task(name=f"child_{number}")(echo)

    @quark.task(name=f"travel_{number}")
    @typed
    async def travel(value):
        seen["argument"] = value
        seen["step"] = await quark.step("step", echo, value)
        seen["child"] = await quark.step("child", child, value)
        seen["keyword"] = await quark.step("keyword", child, value=value)
        seen["call"] = await quark.step("call", quark.ref(shelf, "called").keep, value)
        seen["state"] = await quark.step("state", quark.ref(shelf, "called").kept)
        seen["signal"] = await quark.until("signal").returns(annotation)
        return value

    return travel, child, shelf


@pytest.mark.parametrize("store", ["memory", "sqlite", "redis", "postgres"])
async def test_a_generated_value_arrives_the_same_on_every_path(store, request, tmp_path, cluster_name):
    local = {"memory": f"memory://{cluster_name}", "sqlite": f"sqlite:{tmp_path}/quark.db"}
    url = local.get(store) or request.getfixturevalue(f"{store}_url")
    cases = []
    for number in range(40):
        rng = random.Random(f"{store} {number}")
        value, annotation = generated(rng, number % 4)
        seen = {}
        cases.append((value, annotation, seen, *application(number, annotation, seen)))
    tasks, actors = [task for case in cases for task in case[3:5]], [case[5] for case in cases]
    started = []
    async with quark.Silo(
        membership=f"memory://{cluster_name}", storage=url, cluster=cluster_name, tasks=tasks, actors=actors
    ) as silo:
        for value, annotation, seen, travel, _, shelf in cases:
            try:
                job = await travel.astart(value)
            except TypeError as error:
                assert f"{travel.name}: value=" in str(error)
                continue
            await job.signal("signal", value)
            await quark.enqueue(silo.actor(shelf, "sent").keep, value)
            started.append((value, annotation, seen, job, silo.actor(shelf, "sent")))
        for value, annotation, seen, job, receiver in started:
            seen["result"] = await job.result(LIMIT)
            await eventually(receiver.is_filled)
            seen["message"] = await receiver.kept()
            assert len(seen) == 9
            assert {path: repr(got) for path, got in seen.items()} == dict.fromkeys(seen, repr(value)), annotation
    assert len(started) >= 35
