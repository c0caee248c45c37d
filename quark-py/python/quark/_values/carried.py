"""Keeps the members of a stored value that its classes do not know, for another version of the program."""

from collections.abc import Iterable
from typing import Any

from .comparison import differs
from .facts import Facts, with_part
from .members import Stored


class Carried:
    """The unknown members of one value, at every depth.

    They stay with their object, wherever it is moved. An object that takes the place of another gets them too,
    but in a list only if it is equal to the other, or is of a class that cannot be changed in place.
    """

    def __init__(self, found: Iterable[Stored]) -> None:
        self._objects = [
            (one, {name: (one.members[name], one.facts_of(name)) for name in one.unknown()}) for one in found
        ]

    def __bool__(self) -> bool:
        return any(unknown for _, unknown in self._objects)

    def add_to(self, found: Iterable[Stored], facts: Facts) -> tuple[Facts, list[str]]:
        """Adds the members to the objects of the changed value, and forgets those whose object is gone.

        Returns the facts of the whole value, and the names of the members.
        """
        now, names = list(found), set()
        by_identity, staying = {id(entry[0].value): entry for entry in self._objects}, {id(one.value) for one in now}
        by_place = {entry[0].place: entry for entry in self._objects if id(entry[0].value) not in staying}
        self._objects = []
        for one in now:
            entry = by_identity.get(id(one.value)) or by_place.get(one.place)
            unknown = entry[1] if entry and _succeeds(one, entry[0]) else {}
            self._objects.append((one, unknown))
            for name, (member, inner) in unknown.items():
                if name not in one.members:
                    one.members[name] = member
                    facts = with_part(facts, [*one.steps, (name, len(one.members) - 1)], inner)
                    names.add(name)
        return facts, sorted(names)


def _succeeds(new: Stored, old: Stored) -> bool:
    if new.value is old.value:
        return True
    if type(new.value) is not type(old.value):
        return False
    is_in_list = any(name is None for name, _ in new.steps)
    return not is_in_list or _is_frozen(new.value) or not differs(old.value, new.value)


def _is_frozen(value: Any) -> bool:
    settings = getattr(value, "__dataclass_params__", None) or getattr(value, "__struct_config__", None)
    return bool(getattr(settings, "frozen", False) or getattr(value, "model_config", {}).get("frozen"))
