"""What a shape tells about a value, where no annotation does: its type, its zone, and the same for its parts.

Facts are a dict. Its member ``parts`` has those of an object's members under ``.NAME``, those of an array's items under
their indexes, and those of all other parts under ``*``.
"""

from collections.abc import Sequence
from typing import Any, Optional

Facts = Optional[dict[str, Any]]
#: The name of a part, if it has one, and its index.
Step = tuple[Any, int]

#: Facts that a reader adds, and that hold for all parts: the zones from a note, and that unknown types may stay plain.
TIMES, LENIENT = "times", "lenient"
#: A fact of a whole value, which `unset_fields` has.
UNSET = "unset_at"


class Tagged:
    """A part of a dumped value, with its facts."""

    __slots__ = ("facts", "value")

    def __init__(self, value: Any, facts: dict[str, Any]) -> None:
        self.value, self.facts = value, facts


def separated(dumped: Any) -> tuple[Any, Facts]:
    """Returns a dumped value without its tags, and their facts."""
    kind = type(dumped)
    if kind is Tagged:
        plain, inner = separated(dumped.value)
        return plain, {**(inner or {}), **dumped.facts}
    if kind is not dict and kind is not list and kind is not tuple:
        return dumped, None
    found = [separated(item) for item in (dumped.values() if kind is dict else dumped)]
    facts = [inner for _, inner in found]
    common = next(filter(None, facts), None)
    if common is None:
        return dumped, None
    if facts.count(common) * 2 <= len(facts) + 1:
        common = None
    names = dumped if kind is dict else [None] * len(found)
    parts = {_key(name, index): one or {} for index, (name, one) in enumerate(zip(names, facts)) if one != common}
    items = [item for item, _ in found]
    return dict(zip(dumped, items)) if kind is dict else items, {"parts": {**parts, "*": common} if common else parts}


def _key(name: Any, index: int) -> str:
    return f".{name}" if type(name) is str else str(index)


def part(facts: Facts, name: Any, index: int) -> Facts:
    """Returns the facts of one part of a value."""
    if not facts:
        return None
    parts = facts.get("parts", {})
    own: Facts = parts.get(_key(name, index), parts.get(str(index), parts.get("*")))
    return {**{key: facts[key] for key in (TIMES, LENIENT) if key in facts}, **(own or {})} or None


def with_part(facts: Facts, steps: Sequence[Step], inner: Facts) -> Facts:
    """Returns the facts of a value in which the part at the end of these steps has other facts."""
    if not steps or not (facts or inner):
        return inner
    changed = with_part(part(facts, *steps[0]), steps[1:], inner)
    return {**(facts or {}), "parts": {**(facts or {}).get("parts", {}), _key(*steps[0]): changed or {}}}
