"""The settings of the project, from ``quark.configure`` and then from Django's ``QUARK``. `_configure.py` checks both.

Every kind of process chooses its store and its cluster in this order:

1. The store of a test, and within a job that of its worker, come before all settings.
2. A value of ``configure`` comes next. Only an option of the command overrides it.
3. Then comes what the program names in another way: a lifespan, Django's ``QUARK``, or a silo of the process.
4. Then comes the variable, and last the default of the kind of process.
"""

import os
from collections.abc import Iterable, Mapping
from typing import Any, Callable, Literal, NamedTuple, Optional, Union

from .. import _quark
from .errors import InvalidArgumentError
from .logging import warn_once

CONFIGURE = "quark.configure"
_WORKER = "the worker"


class Choice(NamedTuple):
    """The value of a setting, and where it comes from."""

    value: Any
    reason: str


class Settings(NamedTuple):
    """What one source has set, checked. A string in place of a function or a task is its dotted path."""

    storage: Optional[str] = None
    cluster: Optional[str] = None
    eager: Union[bool, Literal["inline"], None] = None
    context: Any = None
    #: The outermost first.
    around: Optional[tuple[Any, ...]] = None
    max_payload: Optional[int] = None
    defaults: Optional[Mapping[str, Any]] = None


_configured = _NONE = Settings()
#: Returns the settings of a framework.
of_framework: Callable[[], Settings] = lambda: _NONE  # noqa: E731
#: The options of a worker's command, and from its start on, all that it has chosen.
_overrides: dict[str, Choice] = {}
_is_worker = False
_has_made_silo = False


def update(values: Mapping[str, Any]) -> None:
    """Takes checked arguments of ``configure``. None removes a setting."""
    global _configured
    in_use = {name: chosen.value for name, chosen in _overrides.items() if chosen.reason == _WORKER}
    if _is_worker and _has_made_silo:
        in_use.update({name: getattr(_configured, name) for name in ("around", "max_payload", "defaults")})
    _configured = _configured._replace(**values)
    for name, old in in_use.items():
        if values.get(name) not in (None, old):
            text = "quark.configure(%s=…) comes too late for this worker; call it while the tasks are imported"
            warn_once(f"late {name}", text, name)


def _first(name: str) -> Any:
    found = getattr(_configured, name)
    return getattr(of_framework(), name) if found is None else found


def imported(setting: str, given: Any) -> Any:
    """Returns what a dotted path names. That happens on first use, because its module may import the settings."""
    if not isinstance(given, str):
        return given
    import pkgutil

    try:
        return pkgutil.resolve_name(given)
    except (ImportError, AttributeError) as error:
        raise InvalidArgumentError(f"{setting}={given!r}: cannot be imported: {error}") from error


def defaults() -> Mapping[str, Any]:
    """Returns the options for the tasks that do not name them."""
    return {**(of_framework().defaults or {}), **(_configured.defaults or {})}


def max_payload() -> Optional[int]:
    found: Optional[int] = _first("max_payload")
    return found


def arounds_of_silo(own: Any) -> list[Any]:
    """Returns the functions that surround the runs of a new silo, the outermost first. `own` is its option."""
    global _has_made_silo
    _has_made_silo, found = True, [] if own is None else [own]
    for given in (*(of_framework().around or ()), *(_configured.around or ())):
        if (function := imported("around", given)) not in found:
            found.append(function)
    return found


def resolve(name: str, of_program: Optional[Callable[[], Optional[Choice]]] = None) -> Optional[Choice]:
    """Chooses ``storage``, ``cluster`` or ``membership``. Returns None if the default applies."""
    if (given := getattr(_configured, name, None)) is not None:
        return _overrides.get(name) or Choice(given, CONFIGURE)
    return (None if of_program is None else of_program()) or _of_variable(name)


def named_store() -> Optional[str]:
    """Returns the URL of the store if ``configure`` or the settings of a framework name one."""
    return of_framework().storage if _configured.storage is None else value("storage")


def _of_variable(name: str) -> Optional[Choice]:
    variable = f"QUARK_{name.upper()}"
    found = _quark.variable(variable)
    return None if found is None else Choice(found, variable)


def value(name: str) -> Optional[str]:
    """Returns a setting of a program that has no other way to name it."""
    chosen = resolve(name)
    return None if chosen is None else str(chosen.value)


def cluster() -> str:
    return value("cluster") or "quark"


def has_context() -> bool:
    return _first("context") is not None


def context() -> dict[str, str]:
    """Returns what the function of the settings adds to the context of a start."""
    if (function := imported("context", _first("context"))) is None:
        return {}
    returned = function()
    if not isinstance(returned, Mapping):
        raise TypeError(f"context={function!r} of {CONFIGURE}: must return a dict, not {type(returned).__name__}")
    return {name: text for name, text in returned.items() if text is not None}


def begin_worker(options: Iterable[str]) -> None:
    """Precedes a worker's import. Its command has put the values of these options into their variables."""
    global _is_worker
    _is_worker = True
    _overrides.update({name: Choice(found.value, f"--{name}") for name in options if (found := _of_variable(name))})


def keep_for_worker(chosen: Mapping[str, str]) -> None:
    """Has all threads use the settings with which their worker runs."""
    _overrides.update({name: Choice(one, _WORKER) for name, one in chosen.items() if name not in _overrides})


def has_eager_setting() -> bool:
    return bool(_first("eager"))


def is_inline() -> bool:
    """Returns whether eager tasks use the thread of their caller, and raise their exceptions there."""
    return bool(_first("eager") == "inline")


def is_eager() -> bool:
    """Returns whether starts run at once. Those of a worker never do."""
    return not _is_worker and has_eager_setting()


def check_slashes(url: str) -> None:
    """Warns of a path that SQLAlchemy would take as relative, unless it is plainly meant as absolute."""
    relative = url.removeprefix("sqlite:///")
    if relative != url and not relative.startswith("/"):
        folder = os.path.dirname(path := os.path.normpath(f"/{relative}"))
        if folder == "/" or not os.path.isdir(folder) or os.path.exists(relative) and os.getcwd() != "/":
            text = "the store %s is the file %s, unlike in SQLAlchemy; write sqlite:%s for one in this folder"
            warn_once(url, text, url, path, relative)
