"""Names the places of secrets within stored values, for tools that do not have the program's types.

Stores keep these names, so their forms are frozen.
"""

import re
from collections.abc import Iterator

from .forms import Form
from .records import Record

#: The state has a secret, and it is one as a whole.
STATE, WHOLE_STATE = "state", "whole state"


def field(name: str) -> str:
    return f"field {name}"


def argument(method: str, position: int) -> str:
    return f"argument {method} {position}"


def result(method: str) -> str:
    return f"result {method}"


def step(name: str) -> str:
    return f"step {re.sub('[0-9]', '', name)}"


def collection(name: str) -> str:
    return f"collection {name}"


def places(form: Form, *whole: str) -> Iterator[str]:
    """Yields the places of the secrets in a value. One that is in no field makes the value a secret as a `whole`."""
    if _is_bare(form):
        yield from whole
    for part in form.reachable():
        if isinstance(part, Record):
            keys = {one.key for one in part.fields if _is_bare(one.form)}
            names = {one.name for one in part.fields if one.key in keys}
            aliases = {steps[0] for steps, inner in part.placed_parts() if steps and _is_bare(inner)}
            yield from map(field, sorted(map(str, keys | names | aliases)))
            # Such a record is stored without the names of its fields.
            if keys and not any(steps and steps[0] in keys for steps, _ in part.placed_parts()):
                yield from whole


def _is_bare(form: Form) -> bool:
    """Returns whether a secret lies within the value, and not within a record in it."""
    found = [form]
    for part in found:
        if not isinstance(part, Record):
            found += [inner for inner in part.parts() if inner not in found]
    return any(part.is_secret for part in found)
