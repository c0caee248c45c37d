"""What an atomic function has started, and what is left to do when its transaction has committed."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Callable

from .._runtime import logging
from .cancellations import Cancellation

if TYPE_CHECKING:
    from .turns import Open

#: Takes whether it is awaited.
Work = Callable[[bool], Any]


class AfterCommit:
    """That of one transaction."""

    def __init__(self, method: str) -> None:
        self._method = method
        self._kept: list[Work] = []
        self._started: list[str] = []
        self._cancelled: list[Cancellation] = []
        self._is_confirmed = False

    def keep(self, work: Work) -> None:
        self._kept.append(work)

    def note_start(self, job: str) -> None:
        self._started.append(job)

    def note_cancellation(self, cancellation: Cancellation) -> None:
        """It is sent just before the commit, because the thread that cancels may be unable to use the connection."""
        self._cancelled.append(cancellation)

    def started(self) -> list[str]:
        """Returns the ids of the jobs that nobody else can see yet."""
        return list(self._started)

    def begin_savepoint(self) -> Callable[[], None]:
        """Returns the function to call if the savepoint that begins now is rolled back."""
        kept, started, cancelled = len(self._kept), len(self._started), len(self._cancelled)

        def rolled_back() -> None:
            del self._kept[kept:], self._started[started:], self._cancelled[cancelled:]

        return rolled_back

    def confirm(self, transaction: "Open") -> None:
        """Comes just before the COMMIT. After a statement has failed, that would roll back without an error."""
        if self._kept:
            transaction.check()
        for cancellation in self._cancelled:
            transaction.send(cancellation)
        self._is_confirmed = True

    async def confirm_async(self, transaction: "Open") -> None:
        if self._kept:
            await transaction.check()
        for cancellation in self._cancelled:
            await transaction.send(cancellation)
        self._is_confirmed = True

    def run(self) -> None:
        """Does nothing unless it is confirmed, because a driver may swallow an exception and roll back."""
        for work in self._kept if self._is_confirmed else ():
            with self._logged():
                work(False)

    async def run_async(self) -> None:
        for work in self._kept if self._is_confirmed else ():
            with self._logged():
                await work(True)

    @contextlib.contextmanager
    def _logged(self) -> Iterator[None]:
        """An error must not pass for a rollback."""
        try:
            yield
        except Exception as error:
            text = "a signal, a cancellation or a schedule of %s has failed after the commit: %s"
            logging.logger("quark.handler").warning(text, self._method, error)
