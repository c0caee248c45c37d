"""Swaps the class of ``os.environ`` while a worker imports its program.

A worker whose default store holds work keeps that store, and warns if the program has a default of its own.
"""

import contextlib
import os
from collections.abc import Iterator
from typing import Any

from . import fallback


@contextlib.contextmanager
def lookups(sought: set[str]) -> Iterator[None]:
    """Notes the variables that the program asks for. Nothing else shows that it has defaults for them."""
    plain: Any = type(os.environ)

    def noting(method: str) -> Any:
        def noted(self: Any, key: str, *others: Any, **names: Any) -> Any:
            sought.add(key)
            return getattr(plain, method)(self, key, *others, **names)

        return noted

    methods = {method: noting(method) for method in ("__contains__", "get", "setdefault")}
    with contextlib.ExitStack() as stack:
        try:
            os.environ.__class__ = type(plain.__name__, (plain,), methods)
            stack.callback(setattr, os.environ, "__class__", plain)
        except TypeError:
            fallback.warn("os.environ", "it cannot tell whether the program has a default for its store")
        yield
