"""Gives all sets within a value the order of `ordered_sets`."""

from collections import deque
from types import MemberDescriptorType
from typing import Any

from .comparison import field_names
from .ordered_sets import in_one_order

_WITHOUT_SETS = frozenset([type(None), bool, int, float, str, bytes])


def ordered_within(value: Any) -> Any:
    """Takes a value that has just been decoded, and changes it where it can."""
    kind: Any = type(value)
    if kind in _WITHOUT_SETS:
        return value
    if (names := field_names(kind)) is not None:
        _order_fields(value, names)
    elif isinstance(value, (list, deque, dict)):
        for key, part in list(value.items() if isinstance(value, dict) else enumerate(value)):
            if (ordered := ordered_within(part)) is not part:
                value[key] = ordered
    elif isinstance(value, tuple) and (kind is tuple or hasattr(kind, "_make")):
        return getattr(kind, "_make", tuple)(map(ordered_within, value))
    return in_one_order(value)


def _order_fields(value: Any, names: tuple[str, ...]) -> None:
    """Also changes a frozen object, and runs no validator."""
    attributes = getattr(value, "__dict__", {})
    for name in names:
        if name in attributes:
            attributes[name] = ordered_within(attributes[name])
        elif isinstance(slot := getattr(type(value), name, None), MemberDescriptorType) and hasattr(value, name):
            slot.__set__(value, ordered_within(slot.__get__(value)))
