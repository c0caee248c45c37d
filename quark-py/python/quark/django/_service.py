"""The program that ``manage.py quark`` gives to ``quark run``, which imports it in each worker."""

import contextlib
from typing import Any, Dict, Iterator

from .._command.run import life
from . import _project, _settings, _worker

_worker.set_up()
# Not in the lifespan, where an event loop runs: an import may use the database.
_options = _project.silo_options()
_project.warn_of_unloaded()
_project.check_has_work(_options)
_project.check_file(_options)


@contextlib.contextmanager
def lifespan() -> Iterator[Dict[str, Any]]:
    """Yields the options that have not come as variables."""
    options = {name: value for name, value in _options.items() if name not in _settings.variables()}
    if _project.has_task_backend():
        from ._late_tasks import LateTasks

        late = LateTasks(options["tasks"])
        options["tasks"] = [*options["tasks"], *late.at_start()]
        life.find_new_tasks = late.new
    yield options
