"""Gives a silo of `orders.py` the pool of ``quark run --pool process``."""

import asyncio
import os
from typing import Any

from quark._command.run.discovery import Program
from quark._command.run.pool import Pool, start_method
from quark._command.run.pool.child_main import Recipe

_SLOTS = 8


class Processes:
    """Created before the event loop. `target` names the tasks, as ``MODULE:NAME``."""

    def __init__(self, target: str) -> None:
        recipe = Recipe([target], verbose=0, name="")
        self._keeper = start_method.start_keeper("fork", Program([target]), recipe, own=set())

    async def attach(self, silo: Any) -> None:
        self._pool = Pool(self._keeper, silo, _SLOTS, max_memory=None, grace=0, on_broken=os.abort)
        problem = await asyncio.to_thread(self._pool.problem_of_start)
        assert problem is None, problem
        silo._context.pool = self._pool.run

    def close(self) -> None:
        self._pool.close()
        self._keeper.close()
