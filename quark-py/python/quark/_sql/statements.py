"""Calls of Quark's SQL functions through any driver, and the errors that they end with."""

import contextlib
import functools
from typing import Any, Callable, Iterator, NamedTuple, Optional, Tuple

from .._runtime.errors import IncompatibleError, InvalidArgumentError, PayloadTooLargeError
from .._runtime.requests import encodable

COMMIT_DURABLY = "quark.commit_durably()"


class Statement(NamedTuple):
    """A statement with ``{}`` in place of each value."""

    template: str
    values: Tuple[Any, ...] = ()

    def text(self, marker: str) -> str:
        """Returns it with the markers of a driver, in which ``{}`` stands for the value's number: ``%s`` or ``${}``."""
        return _with_markers(self.template, marker, len(self.values))

    def durable(self) -> "Statement":
        """Returns a call of one of Quark's functions whose transaction waits for the disk, whatever the connection's setting is."""
        return Statement(f"{self.template}, {COMMIT_DURABLY}", self.values)


@functools.lru_cache(maxsize=128)
def _with_markers(template: str, marker: str, count: int) -> str:
    return template.format(*(marker.format(number + 1) for number in range(count)))


#: Runs a statement in a transaction, and returns its one value, or an awaitable of that.
Execute = Callable[[Statement], Any]


def server_error(error: BaseException) -> Tuple[Optional[str], str]:
    """Returns the SQLSTATE and the first line of a driver's error, also within that of a framework. It never fails, whatever the
    program has raised.
    """
    cause: Optional[BaseException] = error
    code, text, seen = None, "", set()
    with contextlib.suppress(Exception):
        while cause is not None and id(cause) not in seen:
            seen.add(id(cause))
            found = getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None)
            if found or not code:
                code, error = encodable(str(found)) if found else None, cause
            cause = cause.__cause__
        text = encodable(str(error)).partition("\n")[0]
    return code, text or type(error).__name__


def explain(error: Exception) -> None:
    """Raises the error of Quark for one of Quark's SQL functions, and returns for any other."""
    code, text = server_error(error)
    if code == "3F000":
        problem = "connection: its database has no store of Quark; it must be that of the silos' storage"
        raise InvalidArgumentError(f"{problem}. Start a silo once, or run `quark schema | psql DATABASE`") from error
    # The error has aborted the transaction, so the format cannot be read.
    if code in ("42883", "42704"):
        problem = "connection: its database has no store in the format of this release; if it has an earlier one, stop all processes"
        raise IncompatibleError(f"{problem} that run or start jobs, make a backup, and start a worker, which updates the store") from error
    if code == "55000" and text.startswith("the update of the schema"):
        raise IncompatibleError(text) from error
    if code == "54000":
        raise PayloadTooLargeError(text) from error
    if code in ("22023", "25000", "2D000"):
        raise InvalidArgumentError(text) from error


@contextlib.contextmanager
def explained() -> Iterator[None]:
    """Applies :func:`explain` to the error of its block."""
    try:
        yield
    except Exception as error:
        explain(error)
        raise
