"""Ends the steps of a job's branches one at a time.

A replay ends waits in their earlier order, but at once. Without a gap between them, `asyncio.wait` would report two
winners where an earlier run has seen one.
"""

import asyncio

#: The iterations of the event loop in which the job's code learns of an ending. Each `gather`, `wait` or task
#: around it takes up to two.
_ITERATIONS = 8


class BranchEndings:
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._lock = asyncio.Lock()

    async def take_turn(self) -> None:
        """Waits until the code has learned of the earlier endings. Branches in other threads have no order."""
        if asyncio.get_running_loop() is self._loop:
            await self._lock.acquire()
            self._release_after(_ITERATIONS)

    def _release_after(self, iterations: int) -> None:
        if iterations:
            self._loop.call_soon(self._release_after, iterations - 1)
        else:
            self._lock.release()
