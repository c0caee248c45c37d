"""Keeps the signals of an atomic function until its transaction has committed."""

import contextlib
from collections.abc import Iterator
from typing import Any, Callable

from .._runtime import logging

#: Takes whether it is awaited.
Send = Callable[[bool], Any]


class Signals:
    """Those of one transaction."""

    def __init__(self, method: str) -> None:
        self._method = method
        self._kept: list[Send] = []
        self._is_confirmed = False

    def keep(self, send: Send) -> None:
        self._kept.append(send)

    def begin_savepoint(self) -> Callable[[], None]:
        """Returns the function to call if the savepoint that begins now is rolled back."""
        count = len(self._kept)

        def rolled_back() -> None:
            del self._kept[count:]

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

    def send(self) -> None:
        """Does nothing unless they are confirmed, because a driver may swallow an exception and roll back."""
        for send in self._kept if self._is_confirmed else ():
            self.send_one(send)

    def send_one(self, send: Send) -> None:
        with self._logged():
            send(False)

    async def send_async(self) -> None:
        for send in self._kept if self._is_confirmed else ():
            with self._logged():
                await send(True)

    @contextlib.contextmanager
    def _logged(self) -> Iterator[None]:
        """An error must not pass for a rollback."""
        try:
            yield
        except Exception as error:
            text = "a signal of %s has failed after the commit: %s"
            logging.logger("quark.handler").warning(text, self._method, error)
