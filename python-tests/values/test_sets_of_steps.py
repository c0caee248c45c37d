"""The sets that steps return have one order, whatever the hashes of the process."""

import copy
import dataclasses
import pickle
from collections import defaultdict
from typing import Any, NamedTuple

import attrs
import msgspec
import pydantic
import pytest

import quark
from quark._values.ordered_sets import in_one_order
from support import LIMIT

#: A plain set of these has this order with a chance of 1 in 30!.
NAMES = [f"user {number:02}" for number in range(30)]

received = []


@quark.task(retry=quark.Retry(attempts=1))
def pass_on(value):
    received.append(value)
    return value


@dataclasses.dataclass(frozen=True)
class Frozen:
    added: frozenset[str]


@dataclasses.dataclass
class Untyped:
    added: Any


@attrs.frozen
class WithSlots:
    added: set[str]


class Struct(msgspec.Struct, frozen=True):
    added: set[str]


class Model(pydantic.BaseModel, frozen=True):
    added: set[str]
    reason: str = ""


class Pair(NamedTuple):
    added: set[str]
    count: int


#: An annotation, a result, and the way to its set.
NESTED = {
    "tuple": (tuple[int, set[str]], (1, set(NAMES)), lambda found: found[1]),
    "dict of lists": (dict[str, list[set[str]]], {"a": [set(NAMES)]}, lambda found: found["a"][0]),
    "defaultdict": (defaultdict[str, set[str]], defaultdict(set, a=set(NAMES)), lambda found: found["a"]),
    "frozen dataclass": (Frozen, Frozen(frozenset(NAMES)), lambda found: found.added),
    "field without a type": (Untyped, Untyped(set(NAMES)), lambda found: found.added),
    "attrs": (WithSlots, WithSlots(set(NAMES)), lambda found: found.added),
    "struct": (Struct, Struct(set(NAMES)), lambda found: found.added),
    "model": (list[Model], [Model(added=set(NAMES))], lambda found: found[0].added),
    "named tuple": (Pair, Pair(set(NAMES), 1), lambda found: found.added),
}


async def result_of(cluster, function):
    received.clear()
    task = quark.task(retry=quark.Retry(attempts=1))(function)
    async with cluster.silo("a", tasks=[task, pass_on]):
        return await (await task.astart()).result(LIMIT)


@pytest.mark.parametrize("kind", [set, frozenset])
async def test_the_set_of_a_step_has_one_order_in_all_processes(quark_cluster, kind):
    async def visit() -> list:
        found = await quark.step("load", lambda: kind(NAMES))
        assert found == set(NAMES) and isinstance(found, kind) and repr(found) == repr(kind(found))
        again = await quark.step("child", pass_on, found)
        left = found.copy() if kind is set else None
        popped = NAMES if left is None else [left.pop() for _ in NAMES]
        return [list(found), list(again), list(found - {"nobody"}), list(kind(NAMES[:1]) | found), popped]

    assert await result_of(quark_cluster, visit) == [NAMES] * 5
    assert type(received[0]) is kind


@pytest.mark.parametrize("is_annotated", [True, False])
@pytest.mark.parametrize("name", NESTED)
async def test_so_has_a_set_within_a_result_which_can_be_passed_on(quark_cluster, name, is_annotated):
    annotation, value, inner = NESTED[name]

    def load():
        return value

    if is_annotated:
        load.__annotations__["return"] = annotation

    async def visit_within() -> list:
        found = await quark.step("load", load)
        assert found == value and type(found) is type(value)
        again = await quark.step("child", pass_on, found)
        return [list(inner(found)), list(inner(again))]

    assert await result_of(quark_cluster, visit_within) == [NAMES] * 2
    assert received == [value] and type(inner(received[0])) is type(inner(value))


@pytest.mark.parametrize(
    "change",
    [
        lambda names: names.add("a"),
        lambda names: names.update(name.upper() for name in list(names)),
        lambda names: names.symmetric_difference_update(["a", NAMES[0]]),
        lambda names: names.__ior__({"a"}),
        lambda names: names.__ixor__({"a", NAMES[3]}),
        lambda names: names.difference_update(NAMES[::2]),
        lambda names: (names.remove(NAMES[0]), list(names), names.add(NAMES[0])),
        lambda names: names.clear(),
        lambda names: (names.remove(NAMES[0]), set.add(names, "a")),  # As an extension in C adds.
    ],
)
def test_a_loop_sees_each_change_since_the_last_one(change):
    ordered, plain = in_one_order(set(NAMES)), set(NAMES)
    assert list(ordered) == NAMES
    change(ordered)
    change(plain)
    assert list(ordered) == list(copy.deepcopy(ordered)) == list(pickle.loads(pickle.dumps(ordered))) == sorted(plain)


def test_a_set_that_is_worked_off_is_sorted_once():
    shown = []

    class Name(str):
        def __repr__(self):
            shown.append(self)
            return super().__repr__()

    left, taken = in_one_order(set(map(Name, NAMES))), []
    while left:
        taken.append(next(iter(left)))
        left.remove(taken[-1])
    assert len(shown) == len(NAMES) and taken == NAMES
