"""Compares a value with what comes back for it, also where ``==`` would overlook a difference.

The errors name types, never values, which may be secret.
"""

import contextlib
import dataclasses
import datetime
import enum
import functools
import inspect
from collections import OrderedDict, defaultdict, deque
from collections.abc import Mapping
from typing import Any, Callable, Dict, Optional, Tuple

from .messages import Unfit, shortened, within
from .ordered_sets import plain_set

_SIMPLE = frozenset([type(None), bool, int, str, bytes])
_PLAIN = (*_SIMPLE, float, list, dict)
_COLLECTIONS = (list, tuple, deque, set, frozenset)
_MISSING: Any = object()


def differs(sent: Any, got: Any) -> bool:
    try:
        check_same(sent, got)
    except Unfit:
        return True
    return False


def has_own_change(value: Any, before: Any, other: Any = _MISSING) -> bool:
    """Returns whether a value has changed in a part that `other` does not have alike. Reading a defaultdict is no change."""
    if type(value) is type(before) and (names := field_names(type(value))) is not None:
        return any(has_own_change(*(getattr(one, name, _MISSING) for one in (value, before, other))) for name in names)
    if type(value) is type(before) and isinstance(value, dict):
        made = getattr(value, "default_factory", None) or (lambda: _MISSING)
        stored = other if isinstance(other, dict) else before
        parts = ([one[key] if key in one else made() for one in (value, before, stored)] for key in {**before, **value})
        return any(has_own_change(*part) for part in parts)
    if type(value) is type(before) is list and len(value) == len(before) and not any(map(has_own_change, value, before)):
        return False
    return all(differs(value, one) or differs(one, value) for one in (before, other))


def check_same(sent: Any, got: Any) -> None:
    """Raises ``Unfit`` for the first difference between two values."""
    kind = type(sent)
    if sent is got:
        return
    if kind is not type(got):
        _check_types(sent, got)
    elif kind in _SIMPLE or kind is float:
        _check_equal(sent, got)
    elif kind is list or kind is tuple:
        _check_items(sent, got)
    elif kind is dict:
        _check_entries(sent, got)
    elif (names := field_names(kind)) is not None:
        _check_fields(sent, got, names)
        _check_other_attributes(sent, got, names)
    elif isinstance(sent, (datetime.datetime, datetime.time)):
        _check_times(sent, got)
    elif isinstance(sent, (Mapping, *_COLLECTIONS)):
        (_check_entries if isinstance(sent, Mapping) else _check_items)(sent, got)
        _check_settings(sent, got)
    elif _is_of_numpy(sent):  # The `==` of NumPy compares element by element.
        if (sent.dtype, sent.shape) != (got.dtype, got.shape) or differs(sent.tolist(), got.tolist()):
            raise Unfit(f"the {kind.__name__} of {sent.dtype} would come back with other items; use a dtype of numbers, or a list")
    elif not _has_equality(sent):
        _check_fields(sent, got, tuple(getattr(sent, "__dict__", ())))
    else:
        _check_equal(sent, got)
        if isinstance(sent, (str, bytes, int, float)):
            _check_other_attributes(sent, got, ())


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


def _changed(sent: Any) -> Unfit:
    cause = "let validators and __post_init__ leave their own results unchanged"
    return Unfit(f"the {type(sent).__name__} would come back with another value; {cause}")


def _check_equal(sent: Any, got: Any) -> None:
    if sent != got and not (sent != sent and got != got):
        raise _changed(sent)


def _check_at(step: str, sent: Any, got: Any, check: Callable[[Any, Any], None] = check_same) -> None:
    try:
        check(sent, got)
    except Unfit as error:
        raise within(step, error) from None


def stands_for(value: Any, plain: Any) -> bool:
    """Returns whether a value is a special kind of a plain one, and equals it, as Django's choices and NumPy's numbers do."""
    if type(plain) not in (str, int, float, bool):
        return False
    # As for type checkers, an int is a float.
    is_kind = isinstance(value, (int, float) if type(plain) is float else type(plain))
    return bool((is_kind or (_is_of_numpy(value) and value.shape == ())) and value == plain)


def plain_in_place_of(value: Any) -> Any:
    """Returns the dict or list that stands for a value of a subclass which cannot be made from its content, as that of a serializer
    in Django REST framework cannot, and the plain set for that of a step; None for other values.
    """
    if not isinstance(value, (dict, list)) or type(value).__module__ in ("builtins", "collections"):
        return plain_set(value)
    plain: Any = dict(value.items()) if isinstance(value, dict) else list(value)
    with contextlib.suppress(Exception):
        again = type(value)() if isinstance(value, dict) else type(value)(plain)
        for key, item in plain.items() if isinstance(value, dict) else ():
            again[key] = item
        if again == value:
            return None
    if plain != value:
        raise Unfit(f"the {type(value).__name__} would come back with other content; convert it to {type(plain).__name__} yourself")
    return plain


def _check_types(sent: Any, got: Any) -> None:
    """Compares values of different types."""
    if (plain := plain_in_place_of(sent)) is not None:
        return check_same(plain, got)
    if isinstance(sent, dict) and field_names(type(got)) is not None:
        return _check_given(sent, got)
    if stands_for(sent, got) or (isinstance(got, enum.Enum) and stands_for(got, sent)):
        return None
    was, now = (("None" if value is None else type(value).__name__) for value in (sent, got))
    was = f"{type(sent).__module__}.{was}" if was == now else was
    raise Unfit(f"the {was} would come back as {now}; annotate it as {was}, or convert it to {now} yourself")


def _check_given(sent: Any, got: Any) -> None:
    """Compares a dict with the object that it was given for. The class may convert plain values, but make no other value plain."""
    if isinstance(sent, dict):
        needs_fields = dataclasses.is_dataclass(got) or hasattr(got, "__attrs_attrs__")
        for key, item in sent.items():
            other = got.get(key, _MISSING) if isinstance(got, Mapping) else getattr(got, str(key), _MISSING)
            if other is _MISSING and needs_fields:
                raise _lost(key)
            _check_at(f"[{shortened(key)}]", item, other, _check_given)
    elif type(sent) is list and isinstance(got, (list, tuple)):
        for index, (item, other) in enumerate(zip(sent, got)):
            _check_at(f"[{index}]", item, other, _check_given)
    elif type(sent) not in _PLAIN and type(got) in _PLAIN:
        _check_types(sent, got)


def _lost(key: Any) -> Unfit:
    return Unfit(f"the key {shortened(key)} would be lost; declare it, and give all keys one type")


def _check_items(sent: Any, got: Any) -> None:
    if len(sent) != len(got):
        raise _changed(sent)
    if isinstance(sent, (set, frozenset)):
        equal = {item: item for item in got}
        others = iter([item for item in got if item not in sent])
        got = [equal[item] if item in equal else next(others, None) for item in sent]
    for index, (one, other) in enumerate(zip(sent, got)):
        if one is not other:
            _check_at(f"[{index}]", one, other)


def _check_entries(sent: Any, got: Any) -> None:
    keys = {key: key for key in got}
    # Keys that have changed their form are paired in order. A str has no other form, except the annotated one.
    changed, new = [key for key in sent if key not in keys], [key for key in got if key not in sent]
    if len(changed) > len(new) or any(type(one) is type(other) is str for one, other in zip(changed, new)):
        raise _lost(changed[0])
    if isinstance(sent, OrderedDict) and not changed and not new and list(sent) != list(got):
        raise _changed(sent)
    others = iter(new)
    for key, value in sent.items():
        other = keys[key] if key in keys else next(others)
        try:
            check_same(key, other)
        except Unfit as error:
            raise Unfit(f"as a key, {error.text}", f"[{shortened(key)}]") from None
        try:
            check_same(value, got[other])
        except Unfit as error:
            raise within(f"[{shortened(key)}]", error) from None


def _check_settings(sent: Any, got: Any) -> None:
    """Compares what collections have besides their content."""
    if isinstance(sent, deque) and sent.maxlen != got.maxlen:
        raise Unfit("the deque would come back with another maxlen; give the field a default that has it")
    if isinstance(sent, defaultdict) and not _make_the_same(sent.default_factory, got.default_factory):
        way_out = "convert it to dict, or give the field a default that has that factory"
        raise Unfit(f"the defaultdict would come back with another default_factory; {way_out}")
    _check_other_attributes(sent, got, ())


def _make_the_same(one: Any, other: Any, depth: int = 8) -> bool:
    """Compares two factories. They may make defaultdicts without end, which are followed to `depth`."""
    if one is other or one is None or other is None:
        return one is other
    if depth == 0 or getattr(one, "__code__", _MISSING) is getattr(other, "__code__", None):
        return True
    made, again = one(), other()
    if type(made) is type(again) is defaultdict and not made and not again:
        return _make_the_same(made.default_factory, again.default_factory, depth - 1)
    return not differs(made, again)


def _check_fields(sent: Any, got: Any, names: Tuple[str, ...]) -> None:
    for name in names:
        one, other = getattr(sent, name, _MISSING), getattr(got, name, _MISSING)
        if one is other or one is _MISSING:
            continue
        if other is _MISSING:
            raise Unfit(f"the attribute of {type(sent).__name__} would be lost; use a dataclass", f".{name}")
        _check_at(f".{name}", one, other)


def _attributes(value: Any) -> Dict[str, Any]:
    slots = {name: getattr(value, name) for name in other_slots(type(value)) if hasattr(value, name)}
    return {**getattr(value, "__dict__", {}), **slots, **(getattr(value, "__pydantic_extra__", None) or {})}


def _outline(helper: Any) -> Dict[str, Any]:
    """Returns the public numbers, texts and sizes of an object. Its depths may be endless, as those of a client are."""
    return {
        name: len(item) if type(item) in (*_COLLECTIONS, dict) else item
        for name, item in getattr(helper, "__dict__", {}).items()
        if not name.startswith("_") and type(item) in (*_SIMPLE, float, *_COLLECTIONS, dict)
    }


def _check_other_attributes(sent: Any, got: Any, names: Tuple[str, ...]) -> None:
    """Compares attributes that are not declared as fields. Private ones are usually caches, so they are left out."""
    ours = _attributes(sent)
    if len(ours) <= len(names) and all(map(names.__contains__, ours)):
        return
    theirs, extra = _attributes(got), getattr(sent, "__pydantic_extra__", None) or ()
    for name, value in ours.items():
        other = theirs.get(name, _MISSING)
        if name in extra:
            _check_at(f".{name}", value, other)
            continue
        if name in names or name.startswith("_") or isinstance(getattr(type(sent), name, None), functools.cached_property):
            continue
        is_made_again = type(value) is type(other) and not _has_equality(value)  # Such as a lock.
        if differs(_outline(value), _outline(other)) if is_made_again else differs(value, other):
            raise Unfit(f"the {type(value).__name__} is not stored, because it is no field; declare it as one", f".{name}")


def _check_times(sent: Any, got: Any) -> None:
    one, other = sent.utcoffset(), got.utcoffset()
    if one is None or other is None or isinstance(sent, datetime.time):
        is_same = one == other and sent.replace(tzinfo=None) == got.replace(tzinfo=None)
    else:  # `==` is false for all times in an hour that occurs twice.
        is_same = sent.replace(tzinfo=None) - got.replace(tzinfo=None) == one - other
    if not is_same or (sent.tzinfo is None and sent.fold != got.fold):
        raise _changed(sent)
    if one != other or _zone(sent.tzinfo) != _zone(got.tzinfo):
        raise Unfit(f"the {type(sent).__name__} would come back with another tzinfo; use a ZoneInfo, or a fixed offset")


def _zone(zone: Optional[datetime.tzinfo]) -> Any:
    """Returns what identifies a zone. Fixed offsets are equal whatever their class."""
    if zone is None:
        return None
    offset = zone.utcoffset(None)
    return (zone_name(zone) or zone) if offset is None else offset


def zone_name(zone: Optional[datetime.tzinfo]) -> Optional[str]:
    """Returns the name of a zone of ``zoneinfo`` or ``pytz``."""
    return getattr(zone, "key", None) or getattr(zone, "zone", None)
