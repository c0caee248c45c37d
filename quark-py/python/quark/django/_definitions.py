"""The tasks of Quark that stand for those of ``django.tasks``."""

import sys
from collections.abc import Sequence
from types import ModuleType
from typing import Any, Optional

from django.tasks import Task as DjangoTask
from django.tasks import task_backends

from .._tasks.task import Task, task
from . import _attempts

#: By their module paths.
_tasks: "dict[str, Task[..., Any]]" = {}


def define(backend: Any, given: Any) -> "Task[..., Any]":
    """Returns the task that stands for one of Django."""
    known = _tasks.get(given.module_path)
    if known is None or vars(known)["_of_django"] is not given.func:
        # The queue of a task is that of its decorator, also if `using` has brought it here from another backend.
        decorated: Any = getattr(sys.modules.get(given.func.__module__), given.func.__qualname__, None)
        given = decorated if getattr(decorated, "func", None) is given.func else given
        function = _attempts.job_of(backend, given)
        known = task(name=given.module_path, queue=given.queue_name, retry=backend._quark_retry)(function)
        vars(known)["_of_django"], _tasks[given.module_path] = given.func, known
    return known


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
    return list(_tasks.values())
