"""Lets the tool calls of a response end before the failure of one ends the run.

The library cancels the others as soon as it sees a failure. That would leave their effects half done and not stored.
"""

import asyncio
from collections.abc import Awaitable
from typing import Any, Callable, Optional

from pydantic_ai.exceptions import RunCancelled, ToolFailedError, ToolRetryError

from ._stops import DEFERRALS

#: The library takes these as the outcome of one call, and goes on.
_OUTCOMES = (*DEFERRALS, ToolRetryError, ToolFailedError, RunCancelled)


class ParallelCalls:
    """The calls of one response."""

    def __init__(self) -> None:
        #: The end of each call with its failure, in the order in which they have begun.
        self._ends: list[asyncio.Future[Optional[Exception]]] = []

    async def run(self, call: Callable[[], Awaitable[Any]], may_go_on: Callable[[], bool]) -> Any:
        """Runs a call. If it fails, the others are awaited, provided that they `may_go_on`."""
        end = asyncio.get_running_loop().create_future()
        self._ends.append(end)
        try:
            return await call()
        except Exception as error:
            if isinstance(error, _OUTCOMES) or not may_go_on():
                raise
            end.set_result(error)
        finally:
            if not end.done():
                end.set_result(None)
        raise await self._first_failure()

    async def _first_failure(self) -> Exception:
        """Goes by the order of the calls, since they may fail in another order in each run of the job."""
        awaited = 0
        while awaited < len(self._ends):
            awaited = len(self._ends)
            await asyncio.wait(self._ends[:])
            await asyncio.sleep(0)  # A call may be about to begin.
        return next(failure for end in self._ends if (failure := end.result()) is not None)
