"""A task in a worker behaves as its direct call does, or its start names the argument that it cannot take along."""

import datetime as dt
import enum
import functools
import inspect
import random
import re
import uuid
from collections import OrderedDict, deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Any, NamedTuple, Optional, Union

import msgspec
import pydantic
import pytest

import quark
from quark import blocking
from quark._actors.encoding import State
from quark._actors.messages import letter_for
from quark._actors.parameters import Parameters
from quark._values.codecs import CODECS
from quark._values.shapes import data_of
from support import LIMIT

SEEDS = pytest.mark.parametrize("seed", range(4))
ONCE = quark.Retry(attempts=1)


def recording(function):
    @functools.wraps(function)
    def wrapper(*values, **names):
        return [repr(values), repr(names), function(*values, **names)]

    return wrapper


def adding(function):
    """Gives the last parameter a value, unless the caller has."""
    parameters = enumerate(inspect.signature(function).parameters.values())
    optional = [
        (position, one)
        for position, one in parameters
        if one.default is not one.empty and one.kind != one.POSITIONAL_ONLY
    ]

    @functools.wraps(function)
    def wrapper(*values, **names):
        for position, one in optional[-1:]:
            if one.kind == one.KEYWORD_ONLY or position >= len(values):
                names.setdefault(one.name, -1)
        return function(*values, **names)

    return wrapper


def random_function(rng, name):
    """Returns a function that shows its arguments, with parameters of all five kinds and up to two decorators."""
    has_default, parts = False, []
    for names, end in (
        ("ab", "/"),
        ("cd", rng.choice(["*rest", "*rest: int", "*"])),
        ("ef", rng.choice(["", "**more", "**more: int"])),
    ):
        chosen = names[: rng.randint(0, 2)]
        for one in chosen:
            has_default = rng.random() < 0.4 or has_default and one not in "ef"
            parts.append(
                one
                + rng.choice(["", ": int", ": Optional[int]"])
                + (rng.choice([" = 0", " = None"]) if has_default else "")
            )
        parts += [end] if end and (chosen or end != "/") else []
    parts = [part for part, after in zip(parts, [*parts[1:], "**"]) if part != "*" or not after.startswith("**")]
    scope = {"Optional": Optional}
    exec(f"def make():\n def {name}({', '.join(parts)}): return repr(sorted(locals().items()))\n return {name}", scope)
    function = scope["make"]()
    for decorator in rng.sample([recording, adding], rng.randint(0, 2)):
        function = decorator(function)
    return function


def random_call(rng):
    return [rng.randint(0, 9) for _ in range(rng.randint(0, 5))], {
        name: rng.randint(0, 9) for name in rng.sample("abcdefxy", rng.randint(0, 3))
    }


def may_get_arguments_from_decorator(task):
    named = [one for one in inspect.signature(task).parameters.values() if one.name in tuple("abcdef")]
    return hasattr(task.__wrapped__, "__wrapped__") and any(one.annotation is one.default is one.empty for one in named)


@SEEDS
def test_a_worker_calls_any_signature_as_its_caller_did(seed, cluster_name):
    rng = random.Random(seed)
    tasks = [quark.task(retry=ONCE)(random_function(rng, f"task_{number}")) for number in range(30)]
    started = []
    with blocking.Silo(membership=f"memory://{cluster_name}", storage=f"memory://{cluster_name}", tasks=tasks):
        for task in tasks * 20:
            values, names = random_call(rng)
            call = f"{task.name}{inspect.signature(task)} with {values}, {names}"
            try:
                expected = task(*values, **names)
            except TypeError:
                try:
                    job = task.start(*values, **names)
                except quark.InvalidArgumentError as error:
                    problem = r": [a-y]( is missing| is given twice|=\d has no)|\d is one argument too many"
                    assert re.search(problem, str(error)), call
                else:
                    assert may_get_arguments_from_decorator(task), call
                    with pytest.raises(quark.JobFailed, match="TypeError"):
                        job.result(LIMIT)
            else:
                started.append((call, expected, task.start(*values, **names)))
        for call, expected, job in started:
            assert job.result(LIMIT) == expected, call
    assert len(started) > 50


def test_the_methods_of_actors_get_their_keywords_too(cluster_name):
    def by_position(function):
        @functools.wraps(function)
        def wrapper(self, item, count):
            return function(self, item, count)

        return wrapper

    class Cart(quark.Actor):
        @recording
        def add(self, item: str, quantity: int = 1):
            return quantity

        @by_position
        def take(self, item: str, quantity: int = 1):
            return quantity

    with blocking.Silo(membership=f"memory://{cluster_name}", actors=[Cart]) as silo:
        cart = silo.actor(Cart, "ann")
        assert cart.add("tea", quantity=2)[1:] == ["{'quantity': 2}", 2]
        assert cart.add("tea")[0].endswith(">, 'tea')")
        assert (cart.take("tea"), cart.take("tea", quantity=2)) == (1, 2), "a wrapper that needs positions gets them"


def test_a_wrapper_gets_positions_only_if_that_helps(cluster_name):
    def needing_tenant(function):
        return functools.wraps(function)(lambda *values, tenant: function(*values, tenant=tenant))

    class ByPosition:
        def __init__(self, function):
            functools.update_wrapper(self, function)

        def __call__(self, *values):
            return self.__wrapped__(*values)

    @quark.task
    @adding
    @needing_tenant
    def bill(number: int, tenant: int = 0):
        return tenant

    @quark.task
    @ByPosition
    def negate(number: int):
        return -number

    with blocking.Silo(membership=f"memory://{cluster_name}", storage=f"memory://{cluster_name}", tasks=[bill, negate]):
        assert (bill.start(1).result(LIMIT), negate.start(number=2).result(LIMIT)) == (bill(1), -2) == (-1, -2)


class Colour(enum.Enum):
    RED = "red"


class Point(NamedTuple):
    x: int
    y: int


@dataclass
class Batch:
    ids: Sequence[int]


@dataclass
class Span:
    ids: range


class Note(pydantic.BaseModel):
    text: str


LEAVES = [
    None, True, 3, 2**70 + 1, 1.5, "tea", "2024", b"tea", bytearray(b"tea"), Decimal("2024"), Fraction(1, 3), 1 + 2j,
    uuid.UUID(int=7), dt.date(2026, 3, 1), dt.datetime(2026, 3, 1, 9), dt.datetime(2026, 3, 1, tzinfo=dt.timezone.utc),
    dt.timedelta(days=1), Path("a/b"), Colour.RED, range(100, 105), range(1, 3), range(0), [1, 5], Point(1, 2),
    Batch(range(4, 6)), Span(range(4, 6)), Note(text="tea"),
]  # fmt: skip
CLASSES = [*dict.fromkeys(type(one) for one in LEAVES if one is not None), Any]


def random_pair(rng, depth):
    """Returns an annotation and a value, which mostly has that type."""
    if depth == 0 or rng.random() < 0.3:
        value = rng.choice(LEAVES)
        return rng.choice(
            [type(value), type(value), Any, rng.choice(CLASSES), Union[type(value), rng.choice(CLASSES[:-1])]]
        ), value
    inner, item = random_pair(rng, depth - 1)
    lists = [list[inner], Sequence[inner], Iterable[inner], tuple[inner, ...], deque[inner], Any]
    numbers = [Sequence[int], list[int], set[int], tuple[int, int], range]
    return rng.choice([
        (Optional[inner], item),
        (rng.choice(lists), rng.choice([list, tuple, deque])([item, item])),
        (rng.choice(numbers), rng.choice([range(1, 3), range(1, 10, 2), [1, 5]])),
        (rng.choice([dict[str, inner], Mapping[str, inner], Any]), rng.choice([dict, OrderedDict])(key=item)),
    ])  # fmt: skip


def is_same(one, other):
    """Only an int may become the float of its value."""
    return (
        repr(one) == repr(other)
        or one == other
        and re.sub(r"\.0\b", "", repr(one)) == re.sub(r"\.0\b", "", repr(other))
    )


@SEEDS
def test_a_value_arrives_the_same_or_its_parameter_is_named(seed):
    rng, outcomes = random.Random(seed), set()
    for _ in range(600):
        annotation, value = random_pair(rng, 2)
        form = rng.choice(["amount", "amount", "*amount", "**amount"])
        scope = {"T": annotation}
        exec(f"def make():\n def pay({form}: T): pass\n return pay", scope)
        target = quark.task(scope["make"]())._quark_target()
        values, names = ([], {"amount": value}) if form == "**amount" else ([value], {})
        case = f"{value!r} for {form}: {annotation}"
        try:
            payload = letter_for(target, values, names).payload
        except (TypeError, quark.InvalidArgumentError) as error:
            assert "pay: amount=" in str(error), case
            outcomes.add("refused")
            continue
        values, names = target.method.arguments(payload)
        [got] = [*values, *names.values()]
        assert is_same(value, got), f"{case} became {got!r}"
        outcomes.add("same")
    assert outcomes == {"same", "refused"}


def arrival(function, *values, **names):
    target = quark.task(function)._quark_target()
    return target.method.arguments(letter_for(target, values, names).payload)


def test_a_range_arrives_as_a_range_where_its_annotation_allows_one():
    def notify(users: Sequence[int], span: range): ...

    assert arrival(notify, range(100, 105), range(10**12)) == ([range(100, 105), range(10**12)], {})
    with pytest.raises(TypeError, match=r"users=range.* has more than 10,000,000 numbers; annotate it as range"):
        arrival(notify, range(10**30), range(1))


def test_a_range_for_an_unknown_receiver_has_its_numbers():
    assert (
        data_of(Parameters.unknown("Cart.add", CODECS["json"]).encoder()([range(100, 103)], {})) == b"[[100,101,102]]"
    )


@pytest.mark.parametrize(("annotation", "read"), [(range, range(100, 105)), (list[int], [100, 105, 1])])
def test_a_stored_range_reads_as_it_did(annotation, read):
    holder = type(quark.Actor)("Holder", (quark.Actor,), {"__orig_bases__": (quark.Actor[Optional[annotation]],)})
    assert State(holder).read(b"[100,105,1]")[0] == read


def test_a_default_of_none_makes_a_parameter_optional():
    def remind(when: dt.datetime = None, *, tags: list[str] = None): ...

    assert arrival(remind, None, tags=None) == ([None], {"tags": None})
    assert list(arrival(remind, dt.datetime(2026, 3, 1))[0]) == [dt.datetime(2026, 3, 1)]


def test_a_type_that_takes_none_stays_as_it_is():
    def note(anything: object = None, raw: msgspec.Raw = None): ...

    assert list(arrival(note, {"a": 1}, msgspec.Raw(b"[1]"))[0]) == [{"a": 1}, msgspec.Raw(b"[1]")]


def test_a_keyword_without_a_name_is_refused():
    def tag(**labels): ...

    with pytest.raises(TypeError, match="the keyword '' cannot be encoded"):
        arrival(tag, **{"": [1]})
