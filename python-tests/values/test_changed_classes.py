"""What a reader makes of arguments and states that another version of the program has written."""

import dataclasses
import enum
import functools
import json
import types
from collections import namedtuple
from dataclasses import field, make_dataclass
from decimal import Decimal
from typing import Any, Optional, TypedDict

import msgspec
import pydantic
import pytest

import quark
from quark._actors.encoding import State
from quark._values import shapes
from quark._values.codecs import CODECS
from quark._values.converter import Converter, Role


def method_of(parameters, decorator=lambda function: function, **names):
    scope = dict(names)
    exec(f"def make():\n def pay({parameters}): return dict(locals())\n return pay", scope)
    return quark.task(decorator(scope["make"]()))._quark_target().method


def run(method, payload):
    values, names = method.arguments(payload)
    return method.member.declared(*values, **names)


def forced(payload):
    shape, data = shapes.split(payload)
    return shapes.head({**shape, "forced": True}) + data


@pytest.mark.parametrize(
    ("old", "new", "got"),
    [
        ("a, b", "b, a", {"a": 1, "b": 2}),
        ("a, b", "a, x=0, b=0", {"a": 1, "x": 0, "b": 2}),
        ("a, b", "a, *, b", {"a": 1, "b": 2}),
        ("a, b", "a, renamed", {"a": 1, "renamed": 2}),
        ("a, b, /", "b, a, /", {"a": 1, "b": 2}),
        ("a, b", "a, *rest", {"a": 1, "rest": (2,)}),
        ("*rest", "a, b", {"a": 1, "b": 2}),
        ("a, b", "renamed, a", None),
        ("a, b", "a, x=0, renamed=0", None),
        ("a, b, c=0", "a, c=0", None),
        ("a, b", "a", None),
        ("a, *rest", "a, x=0, *rest", None),
        ("a, b, /", "x=0, a=0, b=0, /", None),
    ],
)
def test_an_argument_reaches_its_parameter_or_does_not_fit(old, new, got):
    payload = method_of(old).payload([1, 2], {})
    if got is None:
        with pytest.raises(quark.InvalidArgumentError, match=r"pay: .*; the task is pay\("):
            run(method_of(new), payload)
    else:
        assert run(method_of(new), payload) == got


def test_an_argument_keeps_its_type_when_its_parameter_moves():
    payload = method_of("a, b, c").payload([Decimal(1), (2,)], {"c": {3}})
    assert repr(run(method_of("c, b, a"), payload)) == "{'c': {3}, 'b': (2,), 'a': Decimal('1')}"


def test_arguments_without_a_shape_keep_their_positions():
    assert run(method_of("b, a"), b"[1,2]") == {"b": 1, "a": 2}


def test_arguments_follow_their_parameters_behind_one_that_a_decorator_supplies():
    def with_session(function):
        return functools.wraps(function)(lambda *values, **names: function("session", *values, **names))

    old, new = (
        method_of(f"session: Session, {rest}", with_session, Session=type("Session", (), {}))
        for rest in ("a, b", "b, a")
    )
    values, names = new.arguments(old.payload([1, 2], {}))
    assert new.member.declared(*values, **names) == {"session": "session", "a": 1, "b": 2}


def as_argument(old, new, value):
    return run(method_of("it: T", T=new), method_of("it: T", T=old).payload([value], {}))["it"]


def as_result_of_step(old, new, value):
    writer, reader = (Converter(annotation, CODECS["json"], Role.STEP) for annotation in (old, new))
    return reader.read(writer.result(value))


WAYS = pytest.mark.parametrize("passed", [as_argument, as_result_of_step])
MISFITS = (ValueError, quark.InvalidArgumentError)


@WAYS
def test_a_value_keeps_its_class_when_its_annotation_is_removed(passed):
    for annotation, value in [(Decimal, Decimal("9.90")), (Optional[Decimal], None), (list[int], [1])]:
        assert repr(passed(annotation, Any, value)) == repr(value)
    with pytest.raises(MISFITS, match="would now be plain values; annotate it again"):
        passed(list[Decimal], Any, [Decimal("9.90")])


@WAYS
def test_a_value_does_not_fit_a_class_whose_positions_have_changed(passed):
    old = namedtuple("Transfer", "source target")
    with pytest.raises(MISFITS, match="Transfer.source has moved"):
        passed(old, namedtuple("Transfer", "target source"), old("ann", "bob"))
    old, longer = enum.Enum("Verdict", "APPROVE REJECT"), enum.Enum("Verdict", "APPROVE REJECT DEFER")
    assert passed(list[old], list[longer], [old.REJECT]) == [longer.REJECT]
    with pytest.raises(MISFITS, match="Verdict.APPROVE has moved"):
        passed(old, enum.Enum("Verdict", "DEFER APPROVE REJECT"), old.REJECT)


def test_further_keywords_take_a_removed_parameter_but_not_a_renamed_one():
    payload = method_of("a, dry_run=False, **more").payload([1], {"dry_run": True, "note": 2})
    assert run(method_of("a, **more"), payload) == {"a": 1, "more": {"dry_run": True, "note": 2}}
    with pytest.raises(quark.InvalidArgumentError, match="dry_run=True has no parameter"):
        run(method_of("a, only_count=False, **more"), payload)


def dataclass_of(**fields):
    return make_dataclass("Purge", [(name, type(default), default) for name, default in fields.items()])


def model_of(**fields):
    return pydantic.create_model("Purge", **{name: (type(default), default) for name, default in fields.items()})


def struct_of(**fields):
    return msgspec.defstruct("Purge", [(name, type(default), default) for name, default in fields.items()])


KINDS = pytest.mark.parametrize("class_of", [dataclass_of, model_of, struct_of])


@KINDS
@pytest.mark.parametrize("annotation", ["list[Purge]", "list[Optional[Purge]]"])
def test_an_unknown_field_does_not_fit_unless_it_had_its_default(class_of, annotation):
    old, new = class_of(account="", dry_run=False), class_of(account="", only_count=False)
    writer, reader = (method_of(f"orders: {annotation}", Purge=cls, Optional=Optional) for cls in (old, new))
    assert run(reader, writer.payload([[old(account="a")]], {})) == {"orders": [new(account="a")]}
    payload = writer.payload([[old(), old(dry_run=True)]], {})
    with pytest.raises(quark.InvalidArgumentError, match=r"pay: orders=.*Purge has no field 'dry_run', at \[1\]"):
        run(reader, payload)
    assert run(reader, forced(payload)) == run(reader, shapes.data_of(payload)) == {"orders": [new(), new()]}


def test_force_drops_arguments_without_a_parameter():
    assert run(method_of("a"), forced(method_of("a, b, c").payload([1, 2], {"c": 3}))) == {"a": 1}


class Aliased(pydantic.BaseModel):
    only_count: bool = pydantic.Field(False, validation_alias=pydantic.AliasChoices("only_count", "dry_run"))


class Migrating(pydantic.BaseModel):
    only_count: bool = False

    @pydantic.model_validator(mode="before")
    @classmethod
    def from_old(cls, data):
        return {"only_count": data["dry_run"]} if "dry_run" in data else data


class Open(pydantic.BaseModel, extra="allow"):
    @property
    def only_count(self):
        return self.dry_run


@pytest.mark.parametrize("new", [Aliased, Migrating, Open])
def test_a_model_that_takes_an_old_member_fits(new):
    old = model_of(dry_run=False)
    payload = method_of("order: Purge", Purge=old).payload([old(dry_run=True)], {})
    assert run(method_of("order: Purge", Purge=new), payload)["order"].only_count is True


def state_of(annotation, **settings):
    return State(
        types.new_class("Holder", (quark.Actor[Optional[annotation]],), {}, lambda space: space.update(settings))
    )


def wallet_of(is_new, frozen=False):
    more = [("limit", Any, None)] if is_new else []
    card = make_dataclass("Card", [("number", str, ""), *more], frozen=frozen)
    fields = [("main", card, field(default_factory=card)), ("cards", list[card], field(default_factory=list))]
    return card, make_dataclass("Wallet", [*fields, ("named", dict[int, card], field(default_factory=dict)), *more])


def through_older_code(change, encoding="json", frozen=False):
    """Returns the limits in a wallet after older code, which does not know them, has changed it twice."""
    (card, new), (old_card, old) = wallet_of(True, frozen), wallet_of(False, frozen)
    wallet = new(card("m", Decimal(1)), [card("a", Decimal(2)), card("b", (3,))], {7: card("n", 1.10)}, Decimal(5))
    newer, older = state_of(new, encoding=encoding), state_of(old, encoding=encoding)
    stored = newer.changed(wallet, None)
    for step in (change, lambda state, card: None):
        state, _, unknown = older.load((1, stored), None)
        step(state, old_card)
        stored = older.complete(state, older.changed(state, None), unknown)
    got = newer.read(stored)[0]
    return (
        got.limit,
        got.main.limit,
        [one.limit for one in got.cards],
        {key: one.limit for key, one in got.named.items()},
    )


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
def test_a_state_keeps_unknown_members_at_every_depth(encoding):
    limits = through_older_code(lambda state, card: state.cards.insert(0, card("new")), encoding)
    assert repr(limits) == repr((Decimal(5), Decimal(1), [None, Decimal(2), (3,)], {7: 1.10}))


def test_unknown_members_move_with_their_object_and_end_with_it():
    def change(state, card):
        state.main, state.cards, state.named = state.cards[1], [card("other"), state.main], {}

    assert through_older_code(change) == (5, (3,), [None, 1], {})


def test_the_copy_of_a_frozen_object_keeps_its_unknown_members():
    def change(state, card):
        state.cards = [dataclasses.replace(one, number="x") for one in state.cards]

    assert through_older_code(change, frozen=True)[2] == [2, (3,)]


def test_a_typed_dict_keeps_unknown_members_until_it_is_gone():
    state = state_of(TypedDict("Row", {"count": int}))
    row, _, unknown = state.load((1, b'{"count":1,"coupon":1.10}'), None)
    assert shapes.data_of(state.complete(row, state.changed(row, None), unknown)) == b'{"count":1,"coupon":1.10}'
    assert shapes.data_of(state.complete(None, b"null", unknown)) == b"null"
    assert json.loads(shapes.data_of(state.complete(row, state.changed(row, None), unknown))) == {"count": 1}


@KINDS
def test_a_state_with_a_renamed_field_is_not_read(class_of):
    old = class_of(is_blocked=False)
    stored = state_of(old).changed(old(is_blocked=True), None)
    renamed = class_of(is_locked=False)
    with pytest.raises(TypeError, match="has no field 'is_blocked'.* as after a rename; increase `schema`"):
        state_of(renamed).load((1, stored), None)
    assert state_of(renamed).load((1, shapes.data_of(stored)), None)[0] == renamed(), "its writer is unknown"
    upgraded = state_of(renamed, schema=2).load((1, stored), lambda schema, data: {"is_locked": data["is_blocked"]})
    assert upgraded[0].is_locked is True


@KINDS
def test_a_member_that_was_only_kept_is_no_sign_of_a_rename(class_of):
    first, second, third = class_of(count=0, gone=0), state_of(class_of(count=0)), class_of(count=0, added=0)
    state, encoded, unknown = second.load((1, state_of(first).changed(first(count=1, gone=2), None)), None)
    assert state_of(third).load((1, second.complete(state, encoded, unknown)), None)[0] == third(count=1)


def test_an_upgrade_gets_the_types_that_no_annotation_tells():
    stored = state_of(list).changed([Decimal("9.90")], None)
    upgraded = state_of(dict, schema=2).load((1, stored), lambda schema, data: {"total": data[0] * 3})
    assert upgraded[0] == {"total": Decimal("29.70")}
