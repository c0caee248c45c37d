"""Tells a test that has waited too long for an event from one with a wrong result. Only the first may run again."""

import asyncio
import concurrent.futures
import socket
import subprocess
import time

#: What the waits of the standard library raise. Subclasses do not count: a `QuarkTimeoutError` is a result.
OF_WAITS = (
    TimeoutError,
    asyncio.TimeoutError,
    concurrent.futures.TimeoutError,
    socket.timeout,
    subprocess.TimeoutExpired,
)


class OutOfTime(AssertionError):
    """An event has not come within the test's limit."""


def keep_waiting(end, event):
    """For a loop that waits for an event: fails the test if `time.monotonic()` has reached `end`."""
    if time.monotonic() >= end:
        raise OutOfTime(f"not in time: {event}")


def is_out_of_time(error):
    """Returns whether an exception is a timeout of the test, and has not come while another failure was under way."""
    if not _is_timeout(error):
        return False
    while error := error.__cause__ or (None if error.__suppress_context__ else error.__context__):
        if not _is_timeout(error) and not isinstance(error, asyncio.CancelledError):
            return False
    return True


def _is_timeout(error):
    if not isinstance(error, Exception):  # Such as that of `pytest.fail`, which pytest-timeout calls.
        return str(error).endswith("from pytest-timeout.")
    return isinstance(error, OutOfTime) or type(error) in OF_WAITS
