"""Runs actors for the tasks of ``eager``, from the first use of one until no caller waits any more.

Their states stay in the store of ``eager``. A program whose tasks use no actor pays nothing for them.
"""

import contextlib
import contextvars
import itertools
import threading
from typing import TYPE_CHECKING, Any, Callable

from .._actors.retries import final
from .._runtime.errors import NoSiloError
from .._silo import own_thread
from . import imported_actors

if TYPE_CHECKING:
    from .._silo.asyncio_api import Silo


class EagerActors:
    """The silos that run the actors in the store with this URL. Their ids begin with `prefix`."""

    def __init__(self, url: str, prefix: str) -> None:
        self._url, self._ids = url, (f"{prefix}actors-{number}" for number in itertools.count(1))
        self._lock = threading.Lock()
        self._silos = contextlib.ExitStack()
        self._is_running = False

    def provide(self, worker: "Silo", options: dict[str, Any], actor: Any) -> None:
        """Precedes a task's first use of a class, or of the type with this name."""
        name = getattr(actor, "type_name", actor)
        is_runnable = isinstance(actor, type) and imported_actors.can_run(self._url, actor)
        self.start_missing(worker, options, *[actor] * is_runnable)
        if name not in _types_beside(worker):
            problem = "`eager` runs only those whose classes are imported and need no arguments"
            advice = "import its module, or test the task with a quark.testing.Cluster that runs the actor"
            raise final(NoSiloError(f"nothing runs the actor {name}: {problem}; {advice}"))

    def start_missing(self, worker: "Silo", options: dict[str, Any], *further: Any) -> bool:
        """Starts all imported classes that do not run yet, because they may call each other. False if there is none."""
        from .._silo.asyncio_api import Silo

        with self._lock:
            kinds = {kind.type_name: kind for kind in (*imported_actors.runnable(self._url), *further)}
            running = _types_beside(worker)
            if not (missing := [kind for name, kind in kinds.items() if name not in running]):
                return False
            silo = Silo(next(self._ids), membership=self._url, storage=self._url, actors=missing, **options)
            self._is_running = True
            # The actors must not see the context variables of the task that has needed them first.
            contextvars.Context().run(self._silos.enter_context, own_thread.running(silo))
            return True

    async def stop_unless(self, are_needed: Callable[[], bool]) -> None:
        """Asks under the lock, because another caller may come meanwhile."""
        import asyncio

        def stop() -> None:
            with self._lock:
                if not are_needed():
                    self._is_running = False
                    self._silos.close()

        if self._is_running:
            await asyncio.to_thread(stop)


def _types_beside(worker: "Silo") -> set[str]:
    return {name for silo in worker.silos() for name in silo.actors}
