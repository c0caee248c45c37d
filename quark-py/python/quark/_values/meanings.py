"""What an annotation tells about its stored values, for a reader whose annotation is gone or has another order."""

import enum
from collections.abc import Iterable, Mapping
from typing import Union

from . import classes
from .containers import Container, Entries
from .facts import Facts
from .forms import Form, unwrapped
from .messages import Unfit
from .unions import Union as UnionForm

#: The name of the annotated class; True for another annotation that plain JSON does not show; False if it does.
Meaning = Union[str, bool]
#: An enum with more members is left out, because each shape would list them.
_MAX_MEMBERS = 32


def meaning_of(form: Form) -> Meaning:
    if all(map(_is_plain, form.reachable())):
        return False
    form = unwrapped(form)
    if isinstance(form, UnionForm) and len(form.members) == 1:
        form = unwrapped(form.members[0])
    is_class = form.annotation is form.cls and not (isinstance(form, Container) and form.cls.__module__ == "builtins")
    return classes.stored_name(form.cls) if is_class else True


def _is_plain(form: Form) -> bool:
    if isinstance(form, Entries) and unwrapped(next(iter(form.parts()))).cls not in (str, object):
        return False
    return form.cls is object or form.cls in form.codec.plain_types


def facts_without_annotation(meaning: Meaning, facts: Facts) -> Facts:
    """Returns the facts for a reader without an annotation, of a value that was written with one."""
    if not meaning or (facts and "type" in facts):
        return facts
    if meaning is True:
        raise Unfit("it was stored with an annotation, and would now be plain values; annotate it again")
    return {**(facts or {}), "type": meaning}


def orders_of(forms: Iterable[Form]) -> dict[str, list[str]]:
    """Returns the members of the named tuples and the numbered enums within forms. Only their positions are stored."""
    found = {}
    for cls in {inner.cls for form in forms for inner in form.reachable() if isinstance(inner.cls, type)}:
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            found[cls.__name__] = list(cls._fields)
        elif issubclass(cls, enum.Enum) and len(cls) <= _MAX_MEMBERS:
            if [one.value for one in cls] == list(range(1, len(cls) + 1)):
                found[cls.__name__] = [one.name for one in cls]
    return dict(sorted(found.items()))


def check_orders(stored: Mapping[str, list[str]], own: Mapping[str, list[str]]) -> None:
    """Raises an error if a member has moved, so that its stored position would mean another."""
    for cls, names in stored.items():
        for position, name in enumerate(names):
            if name in own.get(cls, ()) and own[cls].index(name) != position:
                raise Unfit(f"{cls}.{name} has moved, and only positions are stored; add new members at the end")
