"""The fields that pydantic's models have left to their defaults, for ``model_dump(exclude_unset=True)``.

The fact ``unset_at`` of a whole value has their names, by the place of each model within it.
"""

import functools
from collections import deque
from collections.abc import Iterable
from typing import Any, Optional

from .comparison import field_names

Unset = dict[str, list[str]]

_WITHOUT_PARTS = frozenset([type(None), bool, int, float, str, bytes])


@functools.lru_cache(maxsize=1024)
def _fields_of(kind: type) -> tuple[Optional[tuple[str, ...]], bool]:
    """Also returns whether it is a model."""
    return field_names(kind), hasattr(kind, "model_fields_set")


def _add_models(value: Any, place: str, found: dict[str, Any]) -> None:
    kind: type = type(value)
    parts: Iterable[tuple[Any, Any]]
    names, is_model = _fields_of(kind)
    if is_model:
        found[place], parts = value, vars(value).items()
    elif names is not None:
        parts = [(name, getattr(value, name, None)) for name in names]
    elif isinstance(value, (list, tuple, deque, dict)):
        parts = value.items() if isinstance(value, dict) else enumerate(value)
    else:
        return
    for key, part in parts:
        if type(part) not in _WITHOUT_PARTS:
            _add_models(part, f"{place}/{key}", found)


def _models_in(value: Any) -> dict[str, Any]:
    found: dict[str, Any] = {}
    _add_models(value, "", found)
    return found


def of(value: Any) -> Unset:
    lacking = ((place, vars(model).keys() - model.model_fields_set) for place, model in _models_in(value).items())
    return {place: sorted(names) for place, names in lacking if names}


def restore(value: Any, unset: Unset) -> None:
    """Takes a value that has just been decoded."""
    for place, model in _models_in(value).items():
        model.model_fields_set.difference_update(unset.get(place, ()))
