"""Ends the database session of a thread, which cannot be interrupted itself."""

import contextlib
import os
import socket
import threading
from collections.abc import Iterator
from typing import Any

from .._runtime.errors import CallCancelledError


class Breaker:
    """Lets another thread roll a transaction back, but never once its commit may have begun."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connection: Any = None
        self.is_tripped = False

    @contextlib.contextmanager
    def armed(self, connection: Any) -> Iterator[None]:
        """Surrounds the work before the commit. Takes the driver's own connection, or None if that must stay open."""
        self._set(connection)
        try:
            self._check()
            yield
        finally:
            self._set(None)
        self._check()

    def trip(self) -> None:
        # The lock keeps the connection from going back to its pool meanwhile.
        with self._lock:
            self.is_tripped = True
            if self._connection is not None:
                with contextlib.suppress(Exception):  # It is closed, or its driver shows no socket.
                    _end_session(self._connection)

    def _set(self, connection: Any) -> None:
        with self._lock:
            self._connection = connection

    def _check(self) -> None:
        if self.is_tripped:
            raise CallCancelledError("the task was cancelled or has timed out, so its transaction is rolled back")


def _end_session(connection: Any) -> None:
    """Closing the connection would free what its own thread is using, so this only shuts its socket down."""
    with socket.socket(fileno=os.dup(connection.fileno())) as end:
        connection.fileno()  # Raises if it was closed meanwhile, so that the number may be that of another file.
        # The server does not watch its socket during a query, and a pooler cancels only for a connected client.
        _cancel_query(connection)
        end.shutdown(socket.SHUT_WR)
        _cancel_query(connection)  # The task may have caught the error, and begun another.
        end.shutdown(socket.SHUT_RD)


def _cancel_query(connection: Any) -> None:
    with contextlib.suppress(Exception):
        getattr(connection, "cancel_safe", connection.cancel)()
