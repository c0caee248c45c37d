"""The cancellation of a job within the transaction that starts it.

The start is *withdrawn* before any worker can see it, so its code never begins. The cancellation itself follows the
commit, because a repeated key may have named a job that was there before.
"""

from typing import Any, Callable

from .. import _quark
from .._runtime.errors import QuarkError
from . import eager_store, stand_in
from .statements import Execute, Statement


class Cancellation:
    """`cancel` blocks, and is what follows the commit."""

    def __init__(self, job: str, cluster: str, cancel: Callable[[], object]) -> None:
        self.job, self._cluster, self._cancel = job, cluster, cancel
        #: The transaction itself has done all that is needed, which a role that may only start jobs relies on.
        self._is_stored = False

    def __call__(self) -> None:
        try:
            self._cancel()
        except QuarkError:
            if not self._is_stored:
                raise

    def send(self, execute: Execute) -> Any:
        """Withdraws a start that is stored in a transaction of PostgreSQL, or that a test holds in its place.

        Returns whether PostgreSQL had such a start.
        """
        if (test := stand_in.current() or eager_store.for_driver()) is not None:
            return stand_in.hold(test, self.held())
        values = (self._cluster, *_quark.actor_of_job(self.job), self.job.rpartition(":")[2])
        return execute(Statement("SELECT quark.withdraw({}, {}, {}, {})", values))

    def send_blocking(self, execute: Execute) -> None:
        self._is_stored = self.send(execute)

    async def send_async(self, execute: Execute) -> None:
        if (sent := self.send(execute)) is not None:
            await sent

    def held(self) -> stand_in.Held:
        """Returns it as a test cluster keeps it."""
        return stand_in.Held(self.job, None, self, withdraws=True)
