"""The sets that steps return. Each process hashes text in its own way, so a loop over a plain one would take another
course on each worker.
"""

import functools
from collections.abc import Iterator
from typing import Any, Optional
from uuid import UUID


def _keeping_order(*operations: str) -> Iterator[Any]:
    def method(name: str) -> Any:
        return lambda own, *others: in_one_order(getattr(own.plain, name)(own, *others))

    return map(method, operations)


def _adding(*operations: str) -> Iterator[Any]:
    def method(name: str) -> Any:
        return lambda own, *others: own.change(getattr(set, name), *others)

    return map(method, operations)


class _InOrder:
    """Has the order of its items' texts."""

    plain: Any
    #: The items at the last sorting, as a list and as a set.
    order: Optional[list[Any]] = None
    sorted_items: frozenset[Any] = frozenset()
    copy, union, intersection = _keeping_order("copy", "union", "intersection")
    difference, symmetric_difference = _keeping_order("difference", "symmetric_difference")
    __or__, __and__, __sub__, __xor__ = _keeping_order("__or__", "__and__", "__sub__", "__xor__")
    __ror__, __rand__, __rsub__, __rxor__ = _keeping_order("__ror__", "__rand__", "__rsub__", "__rxor__")

    def __iter__(self) -> Iterator[Any]:
        # An extension in C adds items without a call of the methods.
        if self.order is None or not self.plain.issubset(self, self.sorted_items):
            self.order, self.sorted_items = sorted(self.plain.__iter__(self), key=repr), frozenset(self.plain(self))
        return filter(functools.partial(self.plain.__contains__, self), self.order)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (list(self),)

    def __repr__(self) -> str:
        return repr(self.plain(self))


class _Set(_InOrder, set[Any]):
    plain = set
    add, update, symmetric_difference_update = _adding("add", "update", "symmetric_difference_update")
    __ior__, __ixor__ = _adding("__ior__", "__ixor__")
    _to_pop: Iterator[Any] = iter(())

    def change(self, operation: Any, *others: Any) -> Any:
        """Runs an operation that may add items."""
        try:
            return operation(self, *others)
        finally:
            self.order = None

    def pop(self) -> Any:
        while self:
            for item in filter(self.__contains__, self._to_pop):
                self.remove(item)
                return item
            self._to_pop = iter(self)
        return super().pop()


class _FrozenSet(_InOrder, frozenset[Any]):
    plain = frozenset


_ORDERED: dict[type, Any] = {set: _Set, frozenset: _FrozenSet}


def in_one_order(value: Any) -> Any:
    """Returns any other value as it is, and also a set whose items have the same hashes everywhere."""
    ordered = _ORDERED.get(type(value))
    if ordered is None or all(isinstance(item, (int, float, UUID)) for item in value):
        return value
    return ordered(value)


def plain_set(value: Any) -> Any:
    """Returns what is stored for such a set; None for other values."""
    return value.plain(value) if isinstance(value, _InOrder) else None
