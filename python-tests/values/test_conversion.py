"""States, arguments, results and refusals come back as they went in, or Quark says so."""

import abc
import dataclasses
import datetime as dt
import enum
import functools
import ipaddress
import json
import math
import random
import re
import sys
import types
import typing
import uuid
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Any, Dict, Generic, List, Literal, NamedTuple, Optional, Tuple, TypeVar, Union
from zoneinfo import ZoneInfo

import attrs
import msgspec
import numpy as np
import pydantic
import pytest
from pydantic import BaseModel, Field, JsonValue, SecretStr
from typing_extensions import TypeAliasType

import quark
from fake_silos import BlockingSilo
from quark._actors.encoding import State, Values
from quark._values.shapes import data_of

T = TypeVar("T")
BERLIN = dt.datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Berlin"))
ENCODINGS = pytest.mark.parametrize("encoding", ["json", "msgpack"])


@dataclass
class Event:
    user: str = ""


@dataclass
class Paid(Event):
    cents: int = 0


@dataclass
class Left(Event):
    pass


class Shape(abc.ABC):
    pass


@dataclass
class Circle(Shape):
    radius: float


@dataclass
class Meeting:
    times: List[dt.datetime]


@dataclass
class Votes:
    count: Dict[str, Dict[str, int]] = field(default_factory=lambda: defaultdict(Counter))


@dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@dataclass
class Tree(Generic[T]):
    value: T
    below: "List[Tree[T]]" = field(default_factory=list)


@attrs.define
class Private:
    _key: str
    doubled: int = attrs.field(default=1, converter=lambda value: value * 2)


class Point(NamedTuple):
    x: float
    file: Optional[Path] = None


class Row(typing.TypedDict, total=False):
    at: dt.datetime


class Tagged(msgspec.Struct, tag=True, rename="camel"):
    first_event: Event


class Colour(enum.Enum):
    RED = (255, 0)


class Size(str, enum.Enum):
    LARGE = "large"


class Serialized(dict):
    def __init__(self, content, serializer):
        super().__init__(content)
        self.serializer = serializer


class LastOfMany(dict):
    def items(self):
        return [(key, values[-1]) for key, values in super().items()]


class Name(str):
    pass


class Login(BaseModel):
    password: SecretStr = Field(min_length=12)
    avatar: bytes = b"ab"
    note: str = Field("", exclude=True)


class Account(BaseModel):
    credit: int = Field(0, serialization_alias="creditCents")
    debit: int = Field(0, validation_alias="debitCents")
    logins: List[Login] = []


class Order(BaseModel):
    cents: int = Field(ge=0)
    at: Optional[dt.datetime] = None

    @pydantic.field_validator("cents")
    @classmethod
    def from_euros(cls, value):
        return value * 100


class Urgent(Order):
    reason: str


class Recent(BaseModel):
    seen: typing.Deque[int] = Field(default_factory=lambda: deque([1], maxlen=3))


class Added(BaseModel, extra="forbid"):
    kind: Literal["added"] = "added"

    @pydantic.computed_field
    @property
    def size(self) -> int:
        return 1


class Removed(BaseModel):
    kind: Literal["removed"] = "removed"


class Entity(BaseModel):
    id: int
    token: str = Field("", exclude=True)

    def __eq__(self, other):
        return self.id == other.id


class Closed(BaseModel, extra="forbid"):
    at: dt.datetime
    more: dict


class Listed(msgspec.Struct, array_like=True):
    at: dt.datetime
    more: Any


@dataclass
class Tally:
    hits: int = field(default=0, init=False, compare=False)


class Resetting(BaseModel):
    tally: Tally

    def model_post_init(self, context):
        self.tally.hits = 0


class Meter:
    def __init__(self, count=0):
        self.count = count


@dataclass
class Metered:
    def __post_init__(self):
        self.meter = Meter()


@dataclass
class Slotted:
    __slots__ = ("name", "spare")
    name: str


def changed(value, **attributes):
    for name, item in attributes.items():
        object.__setattr__(value, name, item)
    return value


Nested = TypeAliasType("Nested", "Union[T, List[Nested[T]], Dict[str, Nested[T]]]", type_params=(T,))
Folder = TypeAliasType("Folder", "Dict[str, Union[Event, Folders]]")
Folders = TypeAliasType("Folders", "List[Folder]")
Branches = TypeAliasType("Branches", "typing.DefaultDict[str, Branches]")
Route = TypeAliasType("Route", "Union[int, Tuple[Route, ...]]")
Itself = TypeAliasType("Itself", "Itself")
Endless = TypeAliasType("Endless", "List[Endless[List[T]]]", type_params=(T,))
Misspelt = TypeAliasType("Misspelt", "Dict[str, Mispelt]")  # noqa: F821
Quoted = Union[int, List["Quoted"], Dict[str, "Quoted"]]
JSON = {"a": [1, 1.0, True, "1", {"b": None}, []]}


@dataclass
class ToolCall:
    arguments: Dict[str, JsonValue]


class ToolResult(BaseModel):
    content: JsonValue


def branches():
    return defaultdict(branches)


LOGIN = Login(password="a long secret", note="x")
#: Values of types that msgspec and pydantic take by themselves.
PLAIN_VALUES = [
    (List[Event], [Event("a"), Paid("b", 5), Left("c")]),
    (Meeting, Meeting([BERLIN, BERLIN.replace(month=10, day=25, hour=2, fold=1), BERLIN.replace(year=1800)])),
    (Votes, Votes(defaultdict(Counter, a=Counter("aab")))),
    (Price, Price(2)),
    (Private, Private("k", 2)),
    (Row, {"at": BERLIN}),
    (Tagged, Tagged(Paid("a", 1))),
    (Login, LOGIN),
    (Account, Account(credit=5, debitCents=2, logins=[LOGIN])),
    (List[Order], [Order(cents=3, at=BERLIN), Urgent(cents=1, reason="now")]),
    (Dict[int, Tuple[Decimal, Size]], {1: (Decimal("1.10"), Size.LARGE)}),
    (Dict[str, Any], {"a": [1, 2.5, None], "$quark": {"class": "x"}}),
]
VALUES = PLAIN_VALUES + [
    (List[Union[Paid, Left, Price]], [Left(), Paid(), Price(1)]),
    (List[Annotated[Union[Added, Removed], Field(discriminator="kind")]], [Removed(), Added()]),
    (List[Union[str, Path, dt.date, int, None]], ["2026-01-01", Path("a"), dt.date(2026, 1, 1), 1, None]),
    (List[Shape], [Circle(1.5)]),
    (Recent, Recent()),
    (Tree[Path], Tree(Path("a"), [Tree(Path("b"))])),
    (Point, Point(1.5, Path("a"))),
    (typing.Deque[int], deque([1, 2], maxlen=2)),
    (typing.Counter[Size], Counter([Size.LARGE])),
    (typing.DefaultDict[str, List[int]], defaultdict(list, a=[1])),
    (typing.OrderedDict[Path, bool], OrderedDict([(Path("b"), True), (Path("a"), False)])),
    (Dict[Tuple[int, int], Dict[bool, str]], {(1, 2): {True: "yes"}}),
    (Tuple[np.float32, np.int64, np.bool_], (np.float32(0.1), np.int64(2**62), np.bool_(True))),
    (np.ndarray, np.arange(4, dtype="int8").reshape(2, 2)),
    (Tuple[Fraction, complex, ipaddress.IPv4Address], (Fraction(1, 3), 1 + 2j, ipaddress.IPv4Address("10.0.0.1"))),
    (Tuple[Colour, Name, SecretStr, pydantic.HttpUrl], (Colour.RED, Name("a"), SecretStr("b"), pydantic.HttpUrl("http://a/"))),
    (typing.NewType("Files", List[Path]), [Path("a")]),
]


def holder(annotation, encoding="json", **settings):
    def swap(self, value):
        held, self.state = self.state, value
        self.deactivate()
        return held

    swap.__annotations__ = {"value": annotation, "return": Optional[annotation]}
    names = {"__module__": __name__, "swap": swap, "encoding": encoding, **settings}
    return types.new_class("Holder", (quark.Actor[Optional[annotation]],), {}, lambda space: space.update(names))


def there_and_back(annotation, value, encoding="json", **settings):
    """Passes a value as an argument, stores and loads it, and returns it as a result, with what was stored."""
    kind = holder(annotation, encoding, **settings)
    silo = BlockingSilo(kind)
    silo.actor(kind, "1").swap(value)
    return silo.actor(kind, "1").swap(value), silo.mailbox("Holder", "1").state


def same(one, other):
    # Only `repr` shows classes and zones, and only `==` shows secrets. Times in a repeated hour never equal others.
    return repr(one) == repr(other) and (isinstance(one, (np.ndarray, Meeting)) or one == other)


@ENCODINGS
@pytest.mark.parametrize("annotation, value", VALUES, ids=range(len(VALUES)))
def test_a_value_comes_back_the_same(annotation, value, encoding):
    got, _ = there_and_back(annotation, value, encoding)
    assert same(got, value)


@ENCODINGS
@pytest.mark.parametrize("annotation, value", PLAIN_VALUES, ids=range(len(PLAIN_VALUES)))
def test_plain_msgspec_and_quark_read_each_others_states(annotation, value, encoding):
    module, state = getattr(msgspec, encoding), State(holder(annotation, encoding))
    plain = functools.partial(
        module.decode, type=annotation, dec_hook=lambda kind, plain: kind.model_validate_json(msgspec.json.encode(plain))
    )
    plain(data_of(state.changed(value, None)))
    if annotation not in (Login, Account, Private):  # Plain msgspec cannot read these as it has written them.
        stored = module.encode(value, enc_hook=lambda model: model.model_dump(mode="json", by_alias=True))
        assert state.read(stored)[0] == plain(stored)


@ENCODINGS
@pytest.mark.parametrize(
    "annotation, value",
    [
        (JsonValue, JSON),
        (List[Union[ToolCall, ToolResult]], [ToolCall(JSON), ToolResult(content=JSON)]),
        (Nested[Path], {"a": [Path("b"), {"c": [Path("d")]}]}),
        (Folder, {"a": [{"b": [{"c": Paid("ann", 1)}]}]}),
        (Dict[Route, Route], {(1, (2,)): ((3,),)}),
        (Quoted, {"a": [{"b": [1]}]}),
    ],
    ids=["JsonValue", "in classes", "generic", "two aliases", "as a key", "in quotes"],
)
def test_an_alias_may_contain_itself(annotation, value, encoding):
    assert same(there_and_back(annotation, value, encoding)[0], value)


def test_a_json_value_is_stored_as_plain_json():
    assert there_and_back(JsonValue, JSON)[1] == msgspec.json.encode(JSON)


def test_a_defaultdict_that_contains_itself_still_grows_after_a_load():
    got, _ = there_and_back(Branches, defaultdict(branches, a=branches()))
    assert got["a"]["b"]["c"] == {} and got == {"a": {"b": {"c": {}}}}


def test_a_type_that_contains_itself_may_have_metadata_without_a_hash():
    state = Values(holder(int), Tree[Annotated[int, {"unit": "m"}]], 1, "Holder", "value")
    assert state.read(state.changed(Tree(1, [Tree(2)]), None))[0] == Tree(1, [Tree(2)])


@pytest.mark.parametrize(
    "annotation, text",
    [(Itself, "it contains itself"), (Endless[int], "grow without end"), (Misspelt, "'Mispelt' is not defined")],
    ids=["only itself", "endless", "misspelt"],
)
def test_an_alias_without_a_meaning_is_named_at_the_start(annotation, text):
    class Stored(quark.Actor[annotation]):
        def run(self) -> None: ...

    class Logged(quark.Actor):
        lines = quark.Log[annotation]()

        def run(self) -> None: ...

    for kind, subject in ((Stored, "Stored: the state"), (Logged, "Logged.lines: the value")):
        with pytest.raises(TypeError, match=rf"^{subject} \S*{annotation.__name__}\S* cannot be stored: .*{text}"):
            BlockingSilo(kind)


def test_plain_values_are_stored_without_a_note_and_aliases_for_display_are_read():
    assert data_of(there_and_back(List[Event], [Event("a")])[1]) == b'[{"user":"a"}]'
    account = State(holder(Account)).read(b'{"creditCents":5,"debit":2}')[0]
    assert (account.credit, account.debit) == (5, 2)


def generated(rng, depth):
    """Returns a random annotation, and a function that makes its values."""
    leaves = [
        (int, lambda: rng.randrange(-(2**63), 2**63)),
        (float, lambda: rng.random() * 10 ** rng.randrange(-300, 300)),
        (str, lambda: "".join(rng.choices('a1"\\\0ö😀', k=rng.randrange(4)))),
        (bool, lambda: rng.random() < 0.5),
        (bytes, lambda: rng.randbytes(3)),
        (Path, lambda: Path(str(rng.random()))),
        (uuid.UUID, lambda: uuid.UUID(int=rng.getrandbits(128))),
        (dt.date, lambda: dt.date.fromordinal(rng.randrange(1, 10**6))),
        (Decimal, lambda: Decimal(rng.randrange(10**6)) / 100),
    ]
    if depth == 0:
        records = [
            (Event, lambda: rng.choice([Event("a"), Paid("b", 1), Left()])),
            (Meeting, lambda: Meeting([BERLIN + dt.timedelta(days=rng.randrange(300))])),
            (Order, lambda: Order(cents=rng.randrange(9))),
            (Login, lambda: LOGIN),
        ]
        return rng.choice(leaves + records)
    (one, make), (other, make_other), (key, make_key) = generated(rng, depth - 1), generated(rng, 0), rng.choice(leaves)

    def several():
        return [make() for _ in range(rng.randrange(3))]

    record = dataclasses.make_dataclass(f"Record{depth}", [("one", one), ("other", other)])
    return rng.choice([
        (List[one], several),
        (typing.Deque[one], lambda: deque(several(), rng.choice([None, 5]))),
        (Tuple[one, other], lambda: (make(), make_other())),
        (Dict[key, one], lambda: {make_key(): item for item in several()}),
        (typing.OrderedDict[key, one], lambda: OrderedDict((make_key(), item) for item in several())),
        (Optional[one], lambda: rng.choice([None, make()])),
        (Union[one, other], lambda: rng.choice([make, make_other])()),
        (record, lambda: record(make(), make_other())),
    ])  # fmt: skip


@ENCODINGS
def test_generated_types_and_values_come_back_the_same(encoding):
    for seed in range(150):
        annotation, make = generated(random.Random(seed), seed % 4)
        state = State(holder(annotation, encoding))
        for value in (make(), make(), make()):
            stored = state.changed(value, None)
            got, again = state.read(stored)
            assert same(got, value) and state.changed(got, again) is None, f"seed {seed}: {annotation}"


@ENCODINGS
@pytest.mark.parametrize("value", [value for _, value in VALUES if "ecret" not in repr(value)])
def test_a_value_comes_back_the_same_without_an_annotation(value, encoding):
    assert same(there_and_back(Any, value, encoding)[0], value)


@ENCODINGS
@pytest.mark.parametrize(
    "annotation, value",
    [
        (Dict[str, Any], {"seen": BERLIN, "paid": BERLIN, "count": 1}),
        (dict, {1: "a", 2.5: (1,), dt.date(2030, 1, 1): {3}, Size.LARGE: b"b"}),
        (dict, {1: "a", "1": "b"}),
        (dict, {(1, 2): Decimal("9.90"), None: 1, True: 2}),
        (Dict[Union[int, str], int], {1: 1, "a": 2}),
        (Dict[Optional[Path], int], {Path("a"): 1}),
        (Dict[dt.datetime, Any], {BERLIN: (1,)}),
        (Dict[str, int], Counter("a")),
        (Dict[str, List[int]], defaultdict(list, a=[1])),
        (typing.Sequence[Event], (Paid("a", 1),)),
        (typing.Iterable[int], range(2, 9, 3)),
        (Tuple[float, Optional[Path]], Point(1.5)),
        (List[float], [np.float64(1.5)]),
        (dt.datetime, BERLIN),
        (dt.time, dt.time(9, tzinfo=BERLIN.tzinfo)),
        (Meeting, Meeting([dt.datetime(2026, 10, 25, 2, 30, fold=1)])),
        (Votes, Votes({"a": {"b": 1}})),
        (Closed, Closed(at=BERLIN, more={"price": Decimal("9.90")})),
        (Listed, Listed(BERLIN, (1, 2))),
    ],
)
def test_what_an_annotation_leaves_open_comes_back_the_same(annotation, value, encoding):
    assert same(there_and_back(annotation, value, encoding)[0], value)


def test_the_json_of_a_value_does_not_show_its_types():
    stored = there_and_back(Any, {7: (Decimal("9.90"), BERLIN, Paid("a", 1), range(2))})[1]
    assert data_of(stored) == b'{"7":["9.90","2026-03-28T09:00:00+01:00",{"user":"a","cents":1},[0,1]]}'


def test_the_items_of_a_long_list_share_their_facts():
    stored = there_and_back(list, [{"price": Decimal(number)} for number in range(1000)] + [None])[1]
    assert len(stored) - len(data_of(stored)) < 200


@pytest.mark.parametrize(
    "annotation, value, plain",
    [
        (List[str], [Size.LARGE, Name("a")], ["large", "a"]),
        (Size, "large", Size.LARGE),
        (dict, Serialized({"price": Decimal(1)}, Meter()), {"price": Decimal(1)}),
        (Any, [Serialized({"a": 1}, Meter())], [{"a": 1}]),
        (int, np.int64(3), 3),
        (float, 3, 3.0),
        (Paid, {"cents": 1}, Paid("", 1)),
        (Entity, {"id": 1, "further": 2}, Entity(id=1)),
        (Event, changed(Event(), _cache=1), Event()),
    ],
)
def test_a_value_may_stand_for_one_of_its_annotation(annotation, value, plain):
    assert same(there_and_back(annotation, value)[0], plain)


def test_a_class_is_never_imported_by_its_stored_name():
    stored = there_and_back(Any, [Paid("a", 1)])[1].replace(__name__.encode(), b"this")
    with pytest.raises(TypeError, match=r"the class this.Paid is unknown, at \[0\]; import its module"):
        State(holder(Any)).read(stored)
    assert "this" not in sys.modules
    assert State(holder(List[Event])).read(stored)[0] == [Paid("a", 1)]
    with pytest.raises(TypeError, match="Refunded is not among the subclasses of Event"):
        State(holder(List[Event])).read(stored.replace(b"Paid", b"Refunded"))


def test_a_special_str_whose_class_is_unknown_arrives_as_a_str():
    stored = there_and_back(Any, Size.LARGE)[1].replace(b"Size", b"Gone")
    assert same(State(holder(Any)).read(stored)[0], "large")


def test_a_dict_from_outside_does_not_choose_a_subclass():
    outside = {"user": "a", "$quark": {"class": f"{__name__}.Paid"}}
    with pytest.raises(TypeError, match=re.escape("the key '$quark' would be lost")):
        there_and_back(Event, outside)
    kind = holder(Event)
    actor = BlockingSilo(kind).actor("Holder", "1")
    actor.swap(outside)
    assert actor.swap({}) == {"user": "a"}


def test_fields_that_equality_overlooks_come_back():
    assert there_and_back(Entity, Entity(id=1, token="t"))[0].token == "t"
    value = Resetting(tally=Tally())
    value.tally.hits = 3
    assert there_and_back(Resetting, value)[0].tally.hits == 3


@pytest.mark.parametrize(
    "annotation, value, text",
    [
        (List[Optional[float]], [1.0, math.inf], "JSON has no float inf, at [1]; use None"),
        (Dict[str, Any], {"mean": math.nan}, "JSON has no float nan, at ['mean']"),
        (float, 2**60 + 1, "the int would come back as float"),
        (str, b"hello", "expected str, got bytes"),
        (bytes, "test", "expected bytes, got str"),
        (List[int], (1, 2), "the tuple would come back as list; annotate it as tuple"),
        (Dict[str, str], {"price": Decimal(1)}, "the Decimal would come back as str, at ['price']; annotate it as Decimal"),
        (Event, {"user": Decimal(1)}, "the Decimal would come back as str, at ['user']"),
        (Any, LastOfMany(a=[1, 2]), "the LastOfMany would come back with other content; convert it to dict"),
        (dict, defaultdict(lambda: 1), "another default_factory; convert it to dict"),
        (Any, [Meter()], "Meter is not supported, at [0]; use a dataclass"),
        (Metered, changed(Metered(), meter=Meter(4)), "the Meter is not stored, because it is no field, at .meter"),
        (Row, {"colour": "red"}, "the key 'colour' would be lost"),
        (Event, {"colour": "red"}, "the key 'colour' would be lost"),
        (Event, changed(Event(), usre="ann"), "the str is not stored, because it is no field, at .usre"),
        (Tally, changed(Tally(), hist=1), "the int is not stored, because it is no field, at .hist"),
        (Slotted, changed(Slotted("a"), spare=1), "the int is not stored, because it is no field, at .spare"),
        (List[dt.date], [BERLIN], "expected date, got datetime, at [0]; convert it, or change the annotation"),
        (np.ndarray, np.ma.array([1.0, 2.0], mask=[False, True]), "the MaskedArray would come back as ndarray"),
        (np.ndarray, np.zeros(1, [("a", "i4")]), "a structured ndarray is not supported; use one array"),
        (Event, Price(1), "the Price would come back as Event; annotate it as Price"),
        (typing.Set[int], [1, 1], "the list would come back as set"),
        (Order, changed(Order(cents=1), cents=-1), "cents: Input should be greater than or equal to 0"),
    ],
)
def test_a_state_that_would_lose_content_is_refused(annotation, value, text):
    with pytest.raises(TypeError, match=f"(?s)Holder: the state .* cannot be stored: .*{re.escape(text)}"):
        State(holder(annotation)).changed(value, None)


def test_a_loss_is_noticed_even_if_the_bytes_stay_the_same():
    with pytest.raises(TypeError, match="JSON has no float inf"):
        State(holder(float)).changed(math.inf, b"null")
    with pytest.raises(TypeError, match="Holder.swap: value=inf cannot be encoded: JSON has no float inf"):
        there_and_back(Optional[float], math.inf)
    assert there_and_back(float, math.inf, "msgpack")[0] == math.inf


def test_an_unsupported_type_is_named_at_the_start(caplog):
    BlockingSilo(holder(List[random.Random]))
    assert caplog.messages[0].startswith("Holder.swap: value: Random is not supported; use a dataclass")


def test_a_subclass_that_the_program_lacks_is_not_taken_for_its_base():
    with pytest.raises(TypeError, match="shop.Refunded is not among the subclasses of Event"):
        State(holder(Event)).read(b'{"$quark":{"class":"shop.Refunded"}}')
    assert State(holder(Event)).read(b'{"cents":1,"$quark":{"class":"moved.Paid"}}')[0] == Paid("", 1)


def test_an_upgrade_sees_only_fields_and_keeps_zones():
    stored = State(holder(Meeting)).changed(Meeting([BERLIN]), None)
    got = State(holder(Meeting, schema=2)).load((1, stored), lambda schema, data: vars(Meeting(**data)))[0]
    assert same(got, Meeting([BERLIN]))


class Denied(quark.ActorError):
    login: Login
    events: List[Event]


class Door(quark.Actor):
    def open(self, login: Login) -> None:
        raise Denied(login, [Paid("a", 1)])

    def show(self):
        return LOGIN

    def patch(self, change: Account) -> List[str]:
        return list(change.model_dump(exclude_unset=True))


def test_a_refusal_keeps_its_fields_and_its_class_beside_one_of_the_same_name():
    other = type("Denied", (quark.ActorError,), {"__module__": "other"})
    with pytest.raises(Denied) as caught:
        BlockingSilo(Door).actor(Door, "1").open(LOGIN)
    assert (caught.value.login, caught.value.events) == (LOGIN, [Paid("a", 1)]) and not isinstance(caught.value, other)


def test_a_field_of_a_refusal_that_its_annotation_cannot_read_arrives_as_plain_values():
    class Guard(quark.Actor):
        def open(self) -> None:
            raise Denied(LOGIN, [Event(None)])

    with pytest.raises(Denied) as caught:
        BlockingSilo(Guard).actor(Guard, "1").open()
    assert caught.value.events == [{"user": None}]


def test_secrets_stay_out_of_messages_and_of_results_without_an_annotation():
    door = BlockingSilo(Door).actor("Door", "1")
    with pytest.raises(quark.InvalidArgumentError, match="login=…: password: .*at least 12") as caught:
        door.open({"password": "short one"})
    assert "short one" not in str(caught.value)
    with pytest.raises(quark.HandlerFailedError, match="would be shown as plain text, at .password; annotate it") as caught:
        door.show()
    assert "a long secret" not in str(caught.value)
    with pytest.raises(Denied) as denied:
        door.open(LOGIN)
    assert denied.value.login == LOGIN


def test_a_model_as_an_argument_knows_which_fields_were_set():
    assert BlockingSilo(Door).actor(Door, "1").patch(Account(credit=0)) == ["credit"]
