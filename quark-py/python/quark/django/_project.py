"""What a silo of the project runs."""

import contextlib
import importlib
import importlib.util
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import django
from django import conf
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import module_has_submodule

from .._runtime.logging import warn_once
from .._command.run.discovery import check_crons, defined
from .._runtime import around as surroundings
from .._runtime.around import Around, Run
from .._tasks.task import Task, all_tasks
from . import _connections, _settings

#: The modules of Celery stay out, which may need their broker as soon as they are imported.
_MENTION = re.compile(rb"quark|django[._]tasks|from\s+django\s+import\b.*\btasks\b")
_OF_CELERY = re.compile(rb"^(from|import) celery\b", re.MULTILINE)


def _modules(name: str) -> list[str]:
    return [f"{app.name}.{name}" for app in apps.get_app_configs() if module_has_submodule(app.module, name)]


def _sources(name: str) -> Iterator[tuple[str, bytes]]:
    """Yields the name and the source of a module, and of those in a package, without importing them."""
    spec = importlib.util.find_spec(name)
    if spec is not None and spec.origin and spec.has_location:
        yield name, Path(spec.origin).read_bytes()
    for folder in map(Path, spec and spec.submodule_search_locations or ()):
        for file in sorted(folder.rglob("*.py")):
            parts = file.relative_to(folder).with_suffix("").parts
            yield ".".join([name, *parts]).removesuffix(".__init__"), file.read_bytes()


def _with_tasks(name: str) -> Iterator[ModuleType]:
    """Imports a module, or those of a package, if the source may define tasks."""
    spec = importlib.util.find_spec(name)
    if spec is None:
        return
    if spec.origin and spec.has_location and _MENTION.search(Path(spec.origin).read_bytes()):
        yield importlib.import_module(name)
    for folder in spec.submodule_search_locations or ():
        if any(_MENTION.search(file.read_bytes()) for file in Path(folder).rglob("*.py")):
            for inner in pkgutil.iter_modules([folder]):
                yield from _with_tasks(f"{name}.{inner.name}")


def warn_of_unloaded() -> None:
    """Names the ``tasks`` modules that nothing has imported. They may define tasks with the project's own decorator."""
    sources = dict(source for name in _modules("tasks") for source in _sources(name))
    unloaded = {name: text for name, text in sources.items() if name not in sys.modules and text.strip()}
    names = [name for name, text in unloaded.items() if not _OF_CELERY.search(text)]
    if names:
        text = "not loaded, because the word `quark` is not in the source: %s (hint: add `import quark` if it has tasks)"
        warn_once("unloaded tasks", text, ", ".join(names))


def has_task_backend() -> bool:
    """Returns whether Quark is a backend of ``django.tasks``."""
    if django.VERSION < (6,) or not getattr(conf.settings, "TASKS", None):
        return False
    from ._definitions import first_backend

    return first_backend() is not None


def work() -> dict[str, list[Any]]:
    """Returns the actors of the apps' ``actors`` modules, and all tasks that these and the ``tasks`` modules import."""
    actors = [kind for name in _modules("actors") for kind in defined(importlib.import_module(name))]
    modules = [module for name in _modules("tasks") for module in _with_tasks(name)]
    for module in modules:
        check_crons(module)
    made = (value._quark_plain for module in modules for value in vars(module).values() if type(value) is Task)
    tasks = list({task._definition: task for task in (*all_tasks(), *made)}.values())  # `all_tasks` lacks those of a factory.
    if has_task_backend():
        from ._definitions import tasks_of

        tasks += tasks_of(modules)
    return {"actors": list(dict.fromkeys(kind for kind in actors if not isinstance(kind, Task))), "tasks": tasks}


def check_has_work(options: dict[str, Any]) -> None:
    """Raises an error if a silo with these options would run nothing."""
    if not options["actors"] and not options["tasks"]:
        raise ImproperlyConfigured(
            "no app of INSTALLED_APPS has an actors.py that defines a subclass of quark.Actor with a public method, "
            "or a tasks.py with a task"
        )


def check_file(options: dict[str, Any]) -> None:
    """Refuses a store in Django's own file. Actors without atomic methods may never use the ORM, so they get a warning."""
    if not _settings.shares_its_file():
        return
    problem = "QUARK['storage'] is a file of DATABASES, but only PostgreSQL can be shared; leave it out, or name another file"
    members = (member for kind in options["actors"] for member in vars(kind).values())
    if options["tasks"] or any(hasattr(member, "_quark_is_atomic") for member in members):
        raise ImproperlyConfigured(problem)
    warn_once(problem, "%s", problem)


def _renewed(run: Run) -> "contextlib.AbstractContextManager[None]":
    return _connections.renewed(is_job=run.kind in ("job", "step"))


def closed_afterwards(run: Run) -> "contextlib.AbstractContextManager[None]":
    """Surrounds a run after which no connection stays open."""
    return _connections.renewed(is_job=run.kind in ("job", "step"), closes_all=True)


def silo_options() -> dict[str, Any]:
    """Returns the setting's options, with the actors and tasks."""
    _connections.watch_all_threads()
    _settings.install()
    return {**_settings.own_options(), **work()}


def around_in_worker() -> Around:
    """Returns what surrounds each run of a worker."""
    _connections.watch_all_threads()
    return _around(_renewed)


def _around(connections: Around) -> Around:
    """The silo puts the project's ``around`` within `connections`."""
    surroundings.between_steps, surroundings.open_transaction = _connections.between_steps, _connections.open_block

    @contextlib.contextmanager
    def around(run: Run) -> Iterator[None]:
        with connections(run), _connections.noting_blocks(run):
            yield

    return around


def options_without_work(connections: Around) -> dict[str, Any]:
    """Returns the setting's options alone. `connections` surrounds each run."""
    _settings.install()
    return {**_settings.own_options(), "around": _around(connections)}


def options_for_tests(connections: Around) -> dict[str, Any]:
    """Returns those that a test cluster does not replace."""
    kept = "actors tasks handler handlers placement default_timeout max_payload max_state max_tasks".split()
    return {name: value for name, value in silo_options().items() if name in kept} | {"around": _around(connections)}
