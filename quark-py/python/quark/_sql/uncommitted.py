"""The wait for a job within the transaction that starts it."""

import contextlib
from collections.abc import Iterator
from typing import Any, Callable

from .._runtime.errors import InvalidArgumentError


def result(job: str, wait: Callable[[], Any], is_awaited: bool) -> Any:
    """Explains why the job is unknown. The store is asked first, because a repeated key names a job that exists."""
    with _explained(job):
        answer = wait()

    async def awaited() -> Any:
        with _explained(job):
            return await answer

    return awaited() if is_awaited else answer


@contextlib.contextmanager
def _explained(job: str) -> Iterator[None]:
    try:
        yield
    except InvalidArgumentError as error:
        if "no such job" not in error.message:
            raise
        problem = "the transaction that starts it has not committed; wait for its result after the commit"
        raise InvalidArgumentError(f"job={job!r}: {problem}") from None
