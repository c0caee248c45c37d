"""The objects that stay in the worker while a child uses them."""

import asyncio
from typing import Any

from .... import _quark


class Pending:
    """An operation that a child has begun for its event loop. It runs on the loop of the worker."""

    def __init__(self, future: "asyncio.Future[Any]", handle: Any) -> None:
        self._future, self._handle = future, handle

    def result(self) -> Any:
        async def awaited() -> Any:
            return await self._future

        return asyncio.run_coroutine_threadsafe(awaited(), self._future.get_loop()).result()

    def cancel(self) -> None:
        self._future.get_loop().call_soon_threadsafe(self._handle.cancel)


#: The classes whose objects travel as references. A child can use all of their methods and attributes.
CLASSES: frozenset[type] = frozenset(
    {
        Pending,
        _quark.Job,
        _quark.JobHandle,
        _quark.Jobs,
        _quark.OpenStep,
        _quark.Pages,
        _quark.Parts,
        _quark.Receipt,
        _quark.Recordings,
        _quark.Request,
        _quark.Savepoint,
        _quark.Scope,
        _quark.SiloOrClient,
        _quark.Starts,
        _quark.Steps,
        _quark.TaskSchedule,
        _quark.Transaction,
        _quark.Witness,
    }
)

#: The attributes that each run reads, and that do not change during it.
CONSTANTS_OF_JOB = ("actor_id", "drops_result", "is_job", "object", "request", "start_context", "state")
CONSTANTS_OF_REQUEST = ("method_name", "payload")
