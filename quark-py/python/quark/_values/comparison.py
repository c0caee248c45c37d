"""Finds the differences between a value and what comes back for it, including those that ``==`` overlooks."""

import dataclasses
import datetime
import enum
import functools
import inspect
from collections import OrderedDict, defaultdict, deque
from collections.abc import Mapping
from typing import Any, Callable, Dict, List, Optional, Tuple

from .messages import shortened

_SIMPLE = frozenset([type(None), bool, int, str, bytes])
_COLLECTIONS = (list, tuple, deque, set, frozenset)
_BYTES = (bytes, bytearray, memoryview)
_MISSING: Any = object()
#: A collection with this many differences that lose nothing is searched only for losses.
_ENOUGH = 32


@dataclasses.dataclass
class Difference:
    """One way in which a value comes back changed. The text names types, never values, which may be secret."""

    text: str
    #: False if the content is all there, but in another form.
    is_loss: bool
    place: str = ""
    #: The innermost class and field around the difference.
    field: Optional[Tuple[type, str]] = None
    #: True for a loss that a reader avoids by annotating the value's own type.
    needs_annotation: bool = False


def differences(sent: Any, got: Any) -> List[Difference]:
    """Compares two values in depth."""
    kind = type(sent)
    if kind is not type(got):
        return _of_types(sent, got)
    if kind in _SIMPLE or kind is float:
        return [] if sent == got or (sent != sent and got != got) else _changed(sent)
    if kind is list or kind is tuple:
        return _of_items(sent, got)
    if kind is dict:
        return _of_entries(sent, got)
    if sent is got:
        return []
    names = field_names(kind)
    if names is not None:
        return _of_fields(sent, got, names) + _of_other_attributes(sent, got, names)
    if isinstance(sent, (datetime.datetime, datetime.time)):
        return _of_times(sent, got)
    if isinstance(sent, Mapping):
        return _of_entries(sent, got) + _of_settings(sent, got)
    if isinstance(sent, _COLLECTIONS):
        return _of_items(sent, got) + _of_settings(sent, got)
    if _is_of_numpy(sent):  # The `==` of NumPy compares element by element.
        is_same = (sent.dtype, sent.shape) == (got.dtype, got.shape) and not differences(sent.tolist(), got.tolist())
        text = f"the {kind.__name__} of {sent.dtype} would come back with other items; use a dtype of numbers, or a list"
        return [] if is_same else [Difference(text, True)]
    if not _has_equality(sent):
        return _of_fields(sent, got, tuple(getattr(sent, "__dict__", ())))
    if sent != got and not (sent != sent and got != got):
        return _changed(sent)
    return _of_other_attributes(sent, got, ()) if isinstance(sent, (str, bytes, int, float)) else []


def _field_names(kind: Any) -> Optional[Tuple[str, ...]]:
    """Returns the declared fields of a class; None if it is of a kind that declares none."""
    if issubclass(kind, enum.Enum):
        return None
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    if hasattr(kind, "__attrs_attrs__"):
        return tuple(field.name for field in kind.__attrs_attrs__)
    if hasattr(kind, "model_validate_json") and hasattr(kind, "model_fields"):
        return tuple(kind.model_fields)
    return getattr(kind, "__struct_fields__", None)


field_names: Callable[[Any], Optional[Tuple[str, ...]]] = functools.lru_cache(maxsize=1024)(_field_names)


def _other_slots(kind: Any) -> Tuple[str, ...]:
    """Returns the slots of a dataclass that are no fields."""
    bases = kind.__mro__ if hasattr(kind, "__dataclass_fields__") else ()
    slots = [name for base in bases for name, item in vars(base).items() if inspect.ismemberdescriptor(item)]
    return tuple(name for name in slots if name not in (field_names(kind) or ()) and not name.startswith("__"))


other_slots: Callable[[Any], Tuple[str, ...]] = functools.lru_cache(maxsize=1024)(_other_slots)


def _is_of_numpy(value: Any) -> bool:
    return hasattr(value, "dtype") and hasattr(value, "tolist")


def _has_equality(value: Any) -> bool:
    kind: Any = type(value)
    return kind.__eq__ is not object.__eq__


def _changed(sent: Any) -> List[Difference]:
    cause = "let validators and __post_init__ leave their own results unchanged, or allow unknown fields"
    return [Difference(f"the {type(sent).__name__} would come back with another value; {cause}", True)]


def _of_types(sent: Any, got: Any) -> List[Difference]:
    """Compares values of different types."""
    if type(sent) is int and type(got) is float and sent == got:  # As for type checkers, an int is a float.
        return []
    was, now = (("None" if value is None else type(value).__name__) for value in (sent, got))
    was = f"{type(sent).__module__}.{was}" if was == now else was
    inner: List[Difference] = []
    is_loss, names = sent is None or got is None, field_names(type(sent))
    if names is not None:
        if field_names(type(got)) is not None:
            inner = _of_fields(sent, got, names)
    elif isinstance(sent, Mapping):
        if isinstance(got, Mapping):
            inner = _of_entries(sent, got)
        elif dataclasses.is_dataclass(got) or hasattr(got, "__attrs_attrs__"):
            inner = _of_entries({key: None for key in sent if key != "$quark"}, dict.fromkeys(field_names(type(got)) or ()))
    elif isinstance(sent, range) or isinstance(got, range):
        if not _have_same_numbers(sent, got):
            text = f"the {was} would come back as a {now} of other numbers; annotate it as {was}, or convert it yourself"
            return [Difference(text, True, needs_annotation=isinstance(sent, range))]
    elif isinstance(sent, _BYTES) != isinstance(got, _BYTES) and not any(hasattr(one, "get_secret_value") for one in (sent, got)):
        # In JSON, bytes are Base64. Programs may expect that text, but nothing else that is made of it.
        is_loss, now = type(got) is not str, f"{now} in Base64" if type(got) is str else now
    elif isinstance(sent, _COLLECTIONS) and isinstance(got, _COLLECTIONS):
        is_ordered = not isinstance(got, (set, frozenset))
        inner, is_loss = _of_items(list(sent), got) if is_ordered else [], len(sent) != len(got)
    elif isinstance(sent, (int, float)) and isinstance(got, (int, float)):
        is_loss = sent != got and sent == sent
    elif _is_of_numpy(sent) and _is_of_numpy(got):  # Such as an array with a mask.
        is_loss = any(found.is_loss for found in differences(sent.tolist(), got.tolist()))
    is_plain = type(got) in (*_SIMPLE, float, list, dict)
    way_out = f"annotate it as {was}, or convert it yourself" if is_plain else f"convert it to {now} yourself"
    text = f"the {was} comes back as {now}; {way_out}"
    return [Difference(text, is_loss), *(found for found in inner if found.is_loss)]


def _have_same_numbers(sent: Any, got: Any) -> bool:
    """Compares a range, which may be very long, with a value of another type."""
    numbers, other = (sent, got) if isinstance(sent, range) else (got, sent)
    if not isinstance(other, _COLLECTIONS):
        return False
    first = list(numbers[: len(other) + 1])
    return set(first) == other if isinstance(other, (set, frozenset)) else first == list(other)


def _add(found: List[Difference], more: List[Difference], step: str) -> None:
    for difference in more:
        if difference.is_loss or len(found) < _ENOUGH:
            difference.place = step + difference.place
            found.append(difference)


def _of_items(sent: Any, got: Any) -> List[Difference]:
    if len(sent) != len(got):
        return _changed(sent)
    if isinstance(sent, (set, frozenset)):
        equal = {item: item for item in got}
        others = iter([item for item in got if item not in sent])
        got = [equal[item] if item in equal else next(others, None) for item in sent]
    found: List[Difference] = []
    for index, (one, other) in enumerate(zip(sent, got)):
        if one is not other and (more := differences(one, other)):
            _add(found, more, f"[{index}]")
    return found


def _of_entries(sent: Any, got: Any) -> List[Difference]:
    keys = {key: key for key in got}
    # Keys that have changed their form are paired in order. A str has no other form, except the annotated one.
    changed, new = [key for key in sent if key not in keys], [key for key in got if key not in sent]
    if len(changed) > len(new) or any(type(one) is type(other) is str for one, other in zip(changed, new)):
        return [Difference(f"the key {shortened(changed[0])} would be lost; declare it, and give all keys one type", True)]
    others = iter(new)
    found: List[Difference] = []
    if isinstance(sent, OrderedDict) and len(sent) == len(got) and all(map(keys.__contains__, sent)):
        found += _changed(sent) if list(sent) != list(got) else []
    for key, value in sent.items():
        other = keys[key] if key in keys else next(others)
        more = differences(key, other)
        for difference in more:
            difference.text = f"as a key, {difference.text}"
        if more := more + differences(value, got[other]):
            _add(found, more, f"[{shortened(key)}]")
    return found


def _of_settings(sent: Any, got: Any) -> List[Difference]:
    """Compares what collections have besides their content."""
    if isinstance(sent, deque) and sent.maxlen != got.maxlen:
        return [Difference("the deque comes back with another maxlen; give the field a default that has it", False)]
    if isinstance(sent, defaultdict) and not _make_the_same(sent.default_factory, got.default_factory):
        text = "the defaultdict comes back with another default_factory; give the field a default that has it"
        return [Difference(text, False)]
    return _of_other_attributes(sent, got, ())


def _make_the_same(one: Any, other: Any, depth: int = 8) -> bool:
    """Compares two factories. They may make defaultdicts without end, which are followed to `depth`."""
    if one is other or one is None or other is None:
        return one is other
    if depth == 0 or getattr(one, "__code__", _MISSING) is getattr(other, "__code__", None):
        return True
    made, again = one(), other()
    if type(made) is type(again) is defaultdict and not made and not again:
        return _make_the_same(made.default_factory, again.default_factory, depth - 1)
    return not differences(made, again)


def _of_fields(sent: Any, got: Any, names: Tuple[str, ...]) -> List[Difference]:
    found: List[Difference] = []
    for name in names:
        one, other = getattr(sent, name, _MISSING), getattr(got, name, _MISSING)
        if one is other or one is _MISSING:
            continue
        if other is _MISSING:
            text = f"the field would be lost, because {type(got).__name__} does not have it; annotate the value as "
            more = [Difference(text + type(sent).__name__, True)]
        else:
            more = differences(one, other)
        if more:
            _add_of_field(found, more, type(sent), name)
    return found


def _add_of_field(found: List[Difference], more: List[Difference], kind: type, name: str) -> None:
    for difference in more:
        difference.field = difference.field or (kind, name)
    _add(found, more, f".{name}")


def _attributes(value: Any) -> Dict[str, Any]:
    extra, private = getattr(value, "__pydantic_extra__", None), getattr(value, "__pydantic_private__", None)
    slots = {name: getattr(value, name) for name in other_slots(type(value)) if hasattr(value, name)}
    return {**getattr(value, "__dict__", {}), **slots, **(extra or {}), **(private or {})}


def _outline(helper: Any) -> Dict[str, Any]:
    """Returns the public numbers, texts and sizes of an object. Its depths may be endless, as those of a client are."""
    return {
        name: len(item) if type(item) in (*_COLLECTIONS, dict) else item
        for name, item in getattr(helper, "__dict__", {}).items()
        if not name.startswith("_") and type(item) in (*_SIMPLE, float, *_COLLECTIONS, dict)
    }


def _of_other_attributes(sent: Any, got: Any, names: Tuple[str, ...]) -> List[Difference]:
    """Compares attributes that are not declared as fields. Private ones are usually caches, so they count as no loss."""
    found: List[Difference] = []
    ours = _attributes(sent)
    if len(ours) <= len(names) and all(map(names.__contains__, ours)):
        return found
    theirs, extra = _attributes(got), getattr(sent, "__pydantic_extra__", None) or ()
    for name, value in ours.items():
        is_cache = isinstance(getattr(type(sent), name, None), functools.cached_property)
        if name in names or is_cache or name.startswith("__"):
            continue
        other = theirs.get(name, _MISSING)
        is_made_again = type(value) is type(other) and not _has_equality(value)  # Such as a lock.
        more = differences(_outline(value), _outline(other)) if is_made_again else differences(value, other)
        if more and name not in extra:
            text = f"the {type(value).__name__} is not stored, because it is no field; declare it as one"
            more = [Difference(text, other is _MISSING and not name.startswith("_"))]
        _add_of_field(found, more, type(sent), name)
    return found


def _of_times(sent: Any, got: Any) -> List[Difference]:
    one, other = sent.utcoffset(), got.utcoffset()
    if one is None or other is None or isinstance(sent, datetime.time):
        is_same = one == other and sent.replace(tzinfo=None) == got.replace(tzinfo=None)
    else:  # `==` is false for all times in an hour that occurs twice.
        is_same = sent.replace(tzinfo=None) - got.replace(tzinfo=None) == one - other
    if not is_same:
        return _changed(sent)
    if sent.tzinfo is None and sent.fold != got.fold:
        return [Difference(f"the {type(sent).__name__} comes back without its fold; use a datetime with a tzinfo", False)]
    if one == other and _zone(sent.tzinfo) == _zone(got.tzinfo):
        return []
    way_out = "a datetime keeps a ZoneInfo in a field of a dataclass or model that allows unknown fields"
    return [Difference(f"the {type(sent).__name__} comes back with another tzinfo; {way_out}", False)]


def _zone(zone: Optional[datetime.tzinfo]) -> Any:
    """Returns what identifies a zone. Fixed offsets are equal whatever their class."""
    if zone is None:
        return None
    offset = zone.utcoffset(None)
    return getattr(zone, "key", zone) if offset is None else offset
