"""The tasks of Quark that stand for those of ``django.tasks``."""

import sys
from collections.abc import Sequence
from types import ModuleType
from typing import Any, NamedTuple, Optional

from django.tasks import Task as DjangoTask
from django.tasks import task_backends

from .._tasks.options import without_defaults
from .._tasks.task import Task, task
from . import _attempts


class _Origin(NamedTuple):
    """The task of Django without options, and the backend that has given it its retry policy."""

    decorated: Any
    backend: Any


#: Stands between the module path and the alias, in the name of a task for a backend with another retry policy.
_OTHER_BACKEND = "@"
#: By their names.
_tasks: "dict[str, Task[..., Any]]" = {}
_origins: dict[str, _Origin] = {}


def define(backend: Any, given: Any) -> "Task[..., Any]":
    """Returns the task that stands for one of Django."""
    known = _tasks.get(given.module_path)
    if known is None or vars(known)["_of_django"] is not given.func:
        # The queue of a task is that of its decorator, also if `using` has brought it here from another backend.
        decorated: Any = getattr(sys.modules.get(given.func.__module__), given.func.__qualname__, None)
        given = decorated if getattr(decorated, "func", None) is given.func else given
        backend = _home_of(given) or backend
        known = _new_task(given.module_path, backend, given)
        _origins[given.module_path] = _Origin(given, backend)
    return known


def _on(backend: Any, origin: _Origin) -> "Task[..., Any]":
    """Returns the task for the jobs of a backend. A task has one retry policy, so another policy needs another task."""
    name = origin.decorated.module_path
    if backend._quark_retry == origin.backend._quark_retry:
        return _tasks[name]
    known = _tasks.get(name := f"{name}{_OTHER_BACKEND}{backend.alias}")
    is_current = known is not None and vars(known)["_of_django"] is origin.decorated.func
    return _tasks[name] if is_current else _new_task(name, backend, origin.decorated)


def _new_task(name: str, backend: Any, given: Any) -> "Task[..., Any]":
    # The tasks of Django take no defaults of the project.
    options = without_defaults(queue=given.queue_name, retry=backend._quark_retry._inheriting(None))
    new: Task[..., Any] = task(name=name, **options)(_attempts.job_of(backend, given))
    vars(new)["_of_django"], _tasks[name] = given.func, new
    return new


def path_of(name: str) -> str:
    """Returns the module path of the task of Django for which one of this name stands."""
    return name.partition(_OTHER_BACKEND)[0]


def _home_of(decorated: Any) -> Optional[Any]:
    """Returns the backend with which a worker defines a task under its module path."""
    own = decorated.get_backend()
    return own if hasattr(own, "_quark_retry") else first_backend()


def for_start(backend: Any, given: Any) -> "Task[..., Any]":
    """Returns the task that stands for one of Django, with the queue and the backend that ``using`` has chosen."""
    define(backend, given)
    own = _on(backend, origin := _origins[given.module_path])
    context = _attempts.context_for(origin.decorated, backend.alias, given.queue_name)
    return own.using(queue=None if given.queue_name == own.queue else given.queue_name, context=context or None)


def names() -> list[str]:
    """Returns those of the tasks that this process has imported."""
    return list(_tasks)


def first_backend() -> Optional[Any]:
    """Returns the first of ``TASKS`` that is Quark's."""
    return next((backend for backend in task_backends.all() if hasattr(backend, "_quark_retry")), None)


def tasks_of(modules: Sequence[ModuleType]) -> "list[Task[..., Any]]":
    """Returns the tasks of Quark's backends, with those of the modules that `using(backend=…)` could send there."""
    if (backend := first_backend()) is not None:
        for given in (value for module in modules for value in vars(module).values() if type(value) is DjangoTask):
            define(backend, given)
    for other in task_backends.all():
        for origin in _origins.values() if hasattr(other, "_quark_retry") else ():
            _on(other, origin)
    return list(_tasks.values())
