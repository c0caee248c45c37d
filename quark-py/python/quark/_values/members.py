"""Finds the members of stored objects that the reader's classes do not know."""

import contextlib
import functools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple, Optional

import msgspec

from .catalog import Catalog
from .facts import Facts, Step, part
from .forms import NOTE, Form, Writing
from .messages import Unfit, cut
from .records import Constant, Members, Record
from .shapes import Shape


class Stored(NamedTuple):
    """An object within a value, with its stored members."""

    value: Any
    members: Members
    facts: Facts
    steps: tuple[Step, ...]
    #: None for a dict that may be a ``TypedDict``.
    record: Optional[Record]

    def unknown(self) -> list[str]:
        known = self.value if self.record is None else self.record.known_keys
        if self.record is not None and self.record.takes_all:
            return []
        has_note = "has_no_note" not in (self.facts or {})
        return [name for name in self.members if name not in known and not (name == NOTE and has_note)]

    def facts_of(self, name: str) -> Facts:
        return part(self.facts, name, list(self.members).index(name))

    @property
    def place(self) -> str:
        return "".join(f".{name}" if isinstance(name, str) else f"[{index}]" for name, index in self.steps)


class Objects:
    """Goes through the values of one annotation."""

    def __init__(self, catalog: Catalog, has_typed_dicts: bool) -> None:
        self._catalog, self._has_typed_dicts = catalog, has_typed_dicts

    def within(self, value: Any, stored: Any, facts: Facts, steps: tuple[Step, ...] = ()) -> Iterator[Stored]:
        """Yields the objects of a value. `stored` is its encoding, decoded without types."""
        if type(stored) is not dict and type(stored) is not list:
            return
        form = self._catalog.form(type(value))
        if getattr(value, "__pydantic_root_model__", False):
            yield from self.within(value.root, stored, facts, steps)
            return
        parts: Iterable[tuple[Any, Any]] = ()
        if isinstance(stored, list):
            parts = enumerate(self._items(value, stored))
        elif wrapped := _wrapped(value, stored):
            parts = [(wrapped, value)]
        elif isinstance(form, Record):
            yield Stored(value, stored, facts, steps, form)
            parts = [(field.key, form.item(value, field)) for field in form.fields if field.key in stored]
        elif isinstance(value, Mapping) and all(type(key) is str for key in value):
            if self._has_typed_dicts:
                yield Stored(value, stored, facts, steps, None)
            parts = [(key, item) for key, item in value.items() if key in stored]
        elif isinstance(value, Mapping) and len(value) == len(stored):
            parts = zip(stored, value.values())
        indexes = {name: index for index, name in enumerate(stored)} if type(stored) is dict else None
        for key, item in parts:
            if type(stored[key]) is dict or type(stored[key]) is list:
                step = (None, key) if indexes is None else (key, indexes[key])
                yield from self.within(item, stored[key], part(facts, *step), (*steps, step))

    def _items(self, value: Any, stored: list[Any]) -> Iterable[Any]:
        """Returns the parts of a value in the order of its array; none if they cannot be told."""
        if not isinstance(value, (list, tuple, deque, set, frozenset, Mapping)) or len(value) != len(stored):
            return ()
        if isinstance(value, Mapping):
            return value.items()
        if not isinstance(value, (set, frozenset)):
            return value
        equal, found = {item: item for item in value}, [None] * len(stored)
        forms = [self._catalog.form(kind) for kind in {type(item) for item in value}]
        for form in filter(lambda form: isinstance(form, Record), forms):
            for index, item in enumerate(stored):
                with contextlib.suppress(Exception):  # The item has another class.
                    found[index] = equal[form.load(form.codec.encode(item))]
        return found


def _wrapped(value: Any, stored: Members) -> Optional[str]:
    """Returns the member that has the value, if the object only stands around a deque or the member of a union."""
    if isinstance(value, deque):
        return "items" if "items" in stored else None
    note = stored.get(NOTE)
    return "value" if isinstance(note, dict) and "member" in note and "value" in stored else None


def check_known(found: Iterable[Stored], shape: Shape, allows_new: bool) -> None:
    """Raises an error for a member that the writer knew, and whose value would be dropped.

    With `allows_new`, that is only an error if a field is missing beside the member, as after a rename.
    """
    defaults, carried, as_json = shape.get("defaults", {}), shape.get("carried", ()), msgspec.json.encode
    for one in found:
        for name in one.unknown():
            if name in carried or (name in defaults and as_json(defaults[name]) == as_json(one.members[name])):
                continue
            text = f"{type(one.value).__name__} has no field {cut(str(name))!r}"
            if not allows_new:
                raise Unfit(text, one.place)
            if one.record is not None and one.record.lacks_field(one.members):
                raise Unfit(f"{text}, and a field that it has is not stored, as after a rename", one.place)


class Default(NamedTuple):
    """The default of a field."""

    key: str
    #: The member as it is encoded within an object.
    encoded: bytes
    plain: Any


@functools.lru_cache(maxsize=4096)
def defaults_of(forms: frozenset[Form]) -> list[Default]:
    """Returns the defaults of the fields within these forms.

    A name is left out unless it has the same default in all classes.
    """
    found: dict[str, Optional[Default]] = {}
    for record in {inner for form in forms for inner in form.reachable() if isinstance(inner, Record)}:
        codec = record.codec
        for field in record.fields:
            default = None
            # Any other factory may count its calls.
            if isinstance(field.default, (Constant, type)):
                with contextlib.suppress(Exception):  # It cannot be stored, so no stored member has it.
                    data = codec.with_facts(field.form.dump(field.default(), Writing()))[0]
                    default = Default(
                        field.key, codec.encode(field.key) + b":" * codec.is_json + data, codec.exact(data)
                    )
            is_same = field.key not in found or getattr(found[field.key], "encoded", None) == getattr(
                default, "encoded", b""
            )
            found[field.key] = None if not is_same or field.form.has_secrets else default
    return [default for _, default in sorted(found.items()) if default is not None]
