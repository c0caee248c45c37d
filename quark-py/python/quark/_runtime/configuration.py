"""The settings of the project, from ``quark.configure`` and then from Django's ``QUARK``. `_configure.py` checks both.

It also collects the places that name a store or a cluster. `store_choice.rs` in the core decides between them.
"""

import os
import weakref
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Callable, Literal, NamedTuple, Optional, Union

from .. import _quark
from .errors import InvalidArgumentError
from .logging import warn_once

CONFIGURE = "quark.configure"
DEFAULT_CLUSTER = "quark"
#: The settings that are chosen together.
CHOSEN = ("storage", "cluster", "membership")


class Source(NamedTuple):
    """What one place has named."""

    name: str
    storage: Optional[str] = None
    cluster: Optional[str] = None
    membership: Optional[str] = None


class Choice(NamedTuple):
    """The store, the cluster and the membership of this process or of one object."""

    storage: Optional[str]
    named_cluster: Optional[str]
    #: None with a store that is no server, unless it is named.
    membership: Optional[str]
    #: The name of the source of each setting that has one.
    sources: dict[str, str]
    #: False if the store is only a default.
    is_named: bool

    @property
    def cluster(self) -> str:
        return self.named_cluster or DEFAULT_CLUSTER


class Framework(NamedTuple):
    """The sources of a web framework."""

    named: Callable[[], Source]
    default: Callable[[], Optional[Source]]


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
framework: Optional[Framework] = None
#: The options of a worker's command.
_options: list[Source] = []
#: What the worker of this process has chosen.
_of_worker: Optional[Choice] = None
#: Where its program has started a task before that.
_early_start: Optional[Source] = None
#: The silos of this process that have a store and belong to no test, and whether each runs tasks.
_silos: "weakref.WeakKeyDictionary[_quark.SiloOrClient, tuple[Source, bool]]" = weakref.WeakKeyDictionary()
_is_worker = False
_has_made_silo = False


def update(values: Mapping[str, Any]) -> None:
    """Takes checked arguments of ``configure``. None removes a setting."""
    global _configured
    if values.get("storage") or values.get("cluster"):
        _check_with_worker(Source(CONFIGURE, values.get("storage"), values.get("cluster")))
    for name in ("around", "max_payload", "defaults") if _is_worker and _has_made_silo else ():
        if values.get(name) not in (None, getattr(_configured, name)):
            text = "quark.configure(%s=…) comes too late for this worker; call it while the tasks are imported"
            warn_once(f"late {name}", text, name)
    _configured = _configured._replace(**values)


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
    return _configured.max_payload or of_framework().max_payload


def arounds_of_silo(own: Any) -> list[Any]:
    """Returns the functions that surround the runs of a new silo, the outermost first. `own` is its option."""
    global _has_made_silo
    _has_made_silo, found = True, [] if own is None else [own]
    for given in (*(of_framework().around or ()), *(_configured.around or ())):
        if (function := imported("around", given)) not in found:
            found.append(function)
    return found


def configured() -> Source:
    """Returns what ``quark.configure`` has named."""
    return Source(CONFIGURE, _configured.storage, _configured.cluster)


def choose(
    *arguments: Source, others: Sequence[Source] = (), default: Optional[Source] = None, of: Optional[Framework] = None
) -> Choice:
    """Chooses by the `arguments` of one object or command, or else by the settings and `others`.

    The default of a framework comes before `default`. `of` stands in for the framework that is installed.
    """
    given, code = [*arguments, *_options], [*others, configured()]
    if _of_worker is not None:
        given.append(Source("this worker", *_of_worker[:3]))
    if (of := of or framework) is not None:
        code.append(of.named())
    found = _quark.choose_store(given, code, None)
    if not (is_named := found[0] is not None) and (default := (of and of.default()) or default):
        found = _quark.choose_store(given, code, default)
    storage, cluster, membership = (one and one[0] for one in found)
    return Choice(storage, cluster, membership, {name: one[1] for name, one in zip(CHOSEN, found) if one}, is_named)


def of_process(*arguments: Source, of: Optional[Framework] = None) -> Choice:
    """Also counts the workers within this process. A silo with only actors fills in what is not named."""
    silos = [one for native, one in list(_silos.items()) if native.is_running] if _silos else []
    workers = [source for source, has_tasks in silos if has_tasks]
    choice = choose(*arguments, others=workers, of=of)
    others = [
        source._replace(cluster=choice.named_cluster or source.cluster)
        for source, has_tasks in silos
        if not has_tasks and (choice.storage is None or _quark.is_same_store(choice.storage, str(source.storage)))
    ]
    return choose(*arguments, others=[*workers, *others], of=of) if others else choice


def add_silo(native: _quark.SiloOrClient, storage: str, cluster: str, *, has_tasks: bool) -> None:
    """Makes a silo a source for `of_process` while it runs."""
    _silos[native] = Source(f"the silo {native.id!r} of this process", storage, cluster), has_tasks


def cluster() -> str:
    """Returns the cluster of the work that this process sends."""
    return of_process().cluster


def named_cluster() -> Optional[str]:
    """Returns the cluster that the settings name, whatever they say of the store."""
    return choose(Source("", storage="memory:")).named_cluster


def if_named(cluster: str) -> Optional[str]:
    """Returns the name of a cluster, or None if this process has it only by default."""
    return cluster if cluster != DEFAULT_CLUSTER or named_cluster() else None


def has_context() -> bool:
    return _configured.context is not None or of_framework().context is not None


def context() -> dict[str, str]:
    """Returns what the function of the settings adds to the context of a start."""
    if not has_context() or (function := imported("context", _first("context"))) is None:
        return {}
    returned = function()
    if not isinstance(returned, Mapping):
        raise TypeError(f"context={function!r} of {CONFIGURE}: must return a dict, not {type(returned).__name__}")
    return {name: text for name, text in returned.items() if text is not None}


def begin_worker(options: Iterable[str]) -> None:
    """Precedes a worker's import. Its command has put the values of these options into their variables."""
    global _is_worker
    _is_worker = True
    _options[:] = [Source(f"--{name}", **{name: _quark.variable(f"QUARK_{name.upper()}")}) for name in options]


def is_loading() -> bool:
    """Returns whether this process is a worker that has yet to choose its store."""
    return _is_worker and _of_worker is None


def note_early_start(storage: str, cluster: str) -> None:
    """Binds such a worker to the store that its program has already used."""
    global _early_start
    _early_start = _early_start or Source("a start while the program was loaded", storage, cluster)


def keep_for_worker(choice: Choice) -> None:
    """Has all threads use the settings with which their worker runs."""
    global _of_worker, _is_worker
    _of_worker, _is_worker = choice, True
    if _early_start is not None:
        _check_with_worker(_early_start)


def of_worker() -> Optional[Choice]:
    return _of_worker


def _check_with_worker(source: Source) -> None:
    """Raises an error if a source disagrees with the worker of this process, unless an option overrides it."""
    if _of_worker is not None:
        own = Source("this worker", _of_worker.storage, _of_worker.cluster)
        options = [Source(by, **{name: ""}) for name, by in _of_worker.sources.items() if by.startswith("--")]
        _quark.choose_store(options, [source, own], None)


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
