"""``quark.configure``, and the check of the settings that it shares with Django's ``QUARK``."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Callable, Literal, Optional, Union

from . import _quark
from ._runtime import configuration, spelling
from ._runtime.around import Around, check_around
from ._runtime.errors import InvalidArgumentError

_UNCHANGED: Any = ...
_MOST_PAYLOAD = 1 << 30


@spelling.with_hints
def configure(
    *,
    storage: Optional[str] = _UNCHANGED,
    cluster: Optional[str] = _UNCHANGED,
    eager: Union[bool, Literal["inline"], None] = _UNCHANGED,
    context: Union[Callable[[], Mapping[str, Optional[str]]], str, None] = _UNCHANGED,
    around: Union[Around, str, Sequence[Union[Around, str]], None] = _UNCHANGED,
    max_payload: Optional[int] = _UNCHANGED,
    defaults: Optional[Mapping[str, Any]] = _UNCHANGED,
) -> None:
    """Sets up this process: ``quark.configure(storage=settings.database_url)``.

    Call it in a module that both the web process and the worker import, and give that module to other commands as
    ``--app``. It connects to nothing. An argument that is left out stays as it is, and None restores its default.
    A function or a task may be given by its dotted path.

    Args:
        storage: The URL of the store. It must agree with ``QUARK_STORAGE``, if that is set too.
        cluster: The name that keeps applications in one store apart. It must agree with ``QUARK_CLUSTER``.
        eager: Each start runs its job in this process until that ends or waits. For tests and development. With
            ``"inline"``, a ``def`` task runs on its caller's thread, and the start raises a task's exception.
        context: A function whose strings are added to the ``context`` of each start of a task. None is left out.
        around: The ``around`` of each :class:`Silo` and of ``eager``, or a list of them, the outermost first.
        max_payload: The most bytes in the arguments of a start, and the default for silos and clients.
        defaults: Options of :func:`task` for the tasks that do not name them, as in ``{"grace": 30}``.
    """
    values = configuration.Settings(storage, cluster, eager, context, around, max_payload, defaults)  # type: ignore[arg-type]
    configuration.update({name: checked(name, one) for name, one in values._asdict().items() if one is not _UNCHANGED})


def checked(name: str, value: Any) -> Any:
    """Returns a field of the settings as it is kept. The message of an error begins with the name."""
    return None if value is None else _CHECKS[name](value)


def _storage(url: object) -> str:
    if not isinstance(url, str):  # The object of a URL may show its password.
        raise TypeError(f"storage: must be str, not {type(url).__name__}")
    if url.startswith("sqlite+"):
        problem = "Quark needs a SQLite file of its own, as in sqlite:jobs.db"
        raise InvalidArgumentError(f"storage='{url.partition(':')[0]}:…': {problem}")
    _quark.storage_text(url)
    configuration.check_slashes(url)
    return url


def _cluster(name: object) -> str:
    if not isinstance(name, str):
        raise TypeError(f"cluster={name!r}: must be str, not {type(name).__name__}")
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", name):
        raise InvalidArgumentError(f"cluster={name!r}: must be 1 to 64 letters, digits, dots, hyphens or underscores")
    return name


def _eager(way: object) -> object:
    if not isinstance(way, bool) and way != "inline":
        raise TypeError(f"eager={way!r}: must be bool or 'inline'")
    return way


def _context(function: object) -> object:
    if not callable(function) and not _is_path(function):
        raise TypeError(f"context: must be a function that returns a dict, not {type(function).__name__}")
    return function


def _around(given: object) -> tuple[Any, ...]:
    functions = tuple(given) if isinstance(given, (list, tuple)) else (given,)
    for function in functions:
        if not _is_path(function):
            check_around(function)
    return functions


def _max_payload(size: object) -> int:
    if type(size) is not int:
        raise TypeError(f"max_payload={size!r}: must be an int, the number of bytes")
    if not 1 <= size <= _MOST_PAYLOAD:
        raise InvalidArgumentError(f"max_payload={size}: must be 1 to {_MOST_PAYLOAD}")
    return size


def _defaults(given: object) -> dict[str, Any]:
    from ._tasks import options

    if not isinstance(given, Mapping):
        raise TypeError(f"defaults: must be a dict with options of @quark.task, not {type(given).__name__}")
    found: dict[str, Any] = {}
    known = options.Options._fields
    for name, value in given.items():
        if name not in known:
            raise TypeError(f"defaults[{name!r}]: is unknown; {spelling.hint(name, known)}")
        try:
            found.update({name: value} if name == "on_failure" and _is_path(value) else options.checked({name: value}))
        except TypeError as error:
            raise TypeError(f"defaults: {error}") from None
        except InvalidArgumentError as error:
            raise InvalidArgumentError(f"defaults: {error.message}") from None
    return found


def _is_path(value: object) -> bool:
    return isinstance(value, str) and re.fullmatch(r"(?!\d)\w+(\.(?!\d)\w+)+", value) is not None


_CHECKS: dict[str, Callable[[Any], Any]] = {
    "storage": _storage,
    "cluster": _cluster,
    "eager": _eager,
    "context": _context,
    "around": _around,
    "max_payload": _max_payload,
    "defaults": _defaults,
}
