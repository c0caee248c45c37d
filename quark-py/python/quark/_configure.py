"""``quark.configure``."""

import re
from collections.abc import Mapping
from typing import Any, Callable, Optional

from . import _quark
from ._runtime import configuration
from ._runtime.errors import InvalidArgumentError

_UNCHANGED: Any = ...


def configure(
    *,
    storage: Optional[str] = _UNCHANGED,
    cluster: Optional[str] = _UNCHANGED,
    eager: Optional[bool] = _UNCHANGED,
    context: Optional[Callable[[], Mapping[str, Optional[str]]]] = _UNCHANGED,
) -> None:
    """Sets up this process: ``quark.configure(storage=settings.database_url)``.

    Call it in a module that both the web process and the worker import, and give that module to other commands as
    ``--app``. It connects to nothing. An argument that is left out stays as it is, and None restores its default.

    Args:
        storage: The URL of the store. Only a test's store and the option ``--storage`` override it.
        cluster: The name that keeps applications in one store apart.
        eager: Each start runs its job in this process until that ends or waits. For tests and development.
        context: A function whose strings are added to the ``context`` of each start of a task. None is left out.
    """
    given: dict[str, Any] = {"storage": storage, "cluster": cluster, "eager": eager}
    given = {name: value for name, value in given.items() if value is not _UNCHANGED}
    for name, value in given.items():
        if value is not None:
            _check(name, value)
    if context is not _UNCHANGED:
        if context is not None and not callable(context):
            raise TypeError(f"context: must be a function that returns a dict, not {type(context).__name__}")
        given["context"] = context
    configuration.update(given)


def _check(name: str, value: Any) -> None:
    kind = bool if name == "eager" else str
    if not isinstance(value, kind):
        shown = name if name == "storage" else f"{name}={value!r}"  # The object of a URL may show its password.
        raise TypeError(f"{shown}: must be {kind.__name__}, not {type(value).__name__}")
    text = str(value)
    if name == "storage":
        if text.startswith("sqlite+"):
            problem = "Quark needs a SQLite file of its own, as in sqlite:jobs.db"
            raise InvalidArgumentError(f"storage='{text.partition(':')[0]}:…': {problem}")
        _quark.storage_text(text)
        configuration.check_slashes(text)
    elif name == "cluster" and not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", text):
        raise InvalidArgumentError(f"cluster={value!r}: must be 1 to 64 letters, digits, dots, hyphens or underscores")
