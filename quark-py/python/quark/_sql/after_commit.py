"""What an atomic function has started, and what is left to do when its transaction has committed."""

import contextlib
from collections.abc import Iterator
from typing import Any, Callable

from .._runtime import logging

#: Takes whether it is awaited.
Work = Callable[[bool], Any]


class AfterCommit:
    """That of one transaction."""

    def __init__(self, method: str) -> None:
        self._method = method
        self._kept: list[Work] = []
        self._started: list[str] = []
        self._is_confirmed = False

    def keep(self, work: Work) -> None:
        self._kept.append(work)

    def note_start(self, job: str) -> None:
        self._started.append(job)

    def started(self) -> list[str]:
        """Returns the ids of the jobs that nobody else can see yet."""
        return list(self._started)

    def begin_savepoint(self) -> Callable[[], None]:
        """Returns the function to call if the savepoint that begins now is rolled back."""
        kept, started = len(self._kept), len(self._started)

        def rolled_back() -> None:
            del self._kept[kept:], self._started[started:]

        return rolled_back

    def confirm(self, check: Callable[[], Any]) -> None:
        """Comes just before the COMMIT. After a statement has failed, that would roll back without an error."""
        if self._kept:
            check()
        self._is_confirmed = True

    async def confirm_async(self, check: Callable[[], Any]) -> None:
        if self._kept:
            await check()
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
