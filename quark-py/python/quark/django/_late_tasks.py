"""Finds the tasks of ``django.tasks`` in modules that the worker has not imported, by the names of their jobs.

Such a name is a module path. Whoever can write to the store chooses it, so only installed apps are imported.
"""

import contextlib
import importlib
import os
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Optional

from django.apps import apps
from django.db import connections

from .. import _quark
from .._runtime.errors import QuarkError
from .._runtime.logging import logger
from . import _definitions, _settings

#: Passes the names that were found on to the processes of a pool, which must have the tasks of their worker.
_VARIABLE = "_QUARK_DJANGO_TASKS"
#: The store counts its jobs to name their tasks. So the next look comes after this multiple of the last one's time.
_RESTING_FACTOR = 50


class LateTasks:
    """Those of one worker."""

    def __init__(self, known: Iterable[Any]) -> None:
        self._seen = {str(task.name) for task in known}
        self._store: Optional[_quark.Admin] = None
        self._next_look = 0.0

    def at_start(self) -> list[Any]:
        """Returns the tasks that have jobs already. Its thread has an event loop, where an import cannot query."""
        inherited = os.environ.get(_VARIABLE)
        with ThreadPoolExecutor(1) as thread:
            found = thread.submit(self.new if inherited is None else lambda: self._load(inherited.split())).result()
        os.environ[_VARIABLE] = " ".join(task.name for task in found)
        return found

    def new(self) -> list[Any]:
        """Returns the tasks that have got their first job since the last look."""
        if (began := time.monotonic()) < self._next_look:
            return []
        names: Iterable[str] = ()
        with contextlib.suppress(QuarkError):  # The worker names the problems of its store.
            url, cluster = _settings.location()
            names = (store := self._store or _quark.Admin(url, cluster)).types()
            if self._store is not None:  # The first look has also connected.
                self._next_look = began + _RESTING_FACTOR * (time.monotonic() - began)
            self._store = store
        return self._load(names)

    def _load(self, names: Iterable[str]) -> list[Any]:
        new = sorted(set(names) - self._seen)
        self._seen.update(new)
        modules = []
        for name in new:
            if not apps.get_containing_app_config(module := _definitions.path_of(name).rpartition(".")[0]):
                continue
            try:
                modules.append(importlib.import_module(module))
            except Exception as error:
                # A task of Quark's own may have any name with dots.
                if not isinstance(error, ModuleNotFoundError) or not f"{module}.".startswith(f"{error.name}."):
                    logger("quark.run").exception("the jobs of %s wait, because its module cannot be imported", name)
            finally:
                connections.close_all()
        return [task for task in _definitions.tasks_of(modules) if task.name in new]
