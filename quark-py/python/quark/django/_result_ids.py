"""The ids of ``django.tasks``, which must have fewer than 64 characters. That of a job has its task's whole name.

The short form has a digest of that name, and then the digits of the job's id. A job's own id is accepted too.
"""

import hashlib
import re
from collections.abc import Iterable
from typing import Callable, Optional

_OF_JOB = re.compile(r"([^:]+):~([0-9a-f]{16}):([0-9a-f]{32})")
_SHORT = re.compile(r"([0-9a-f]{12})-([0-9a-f]{16})-([0-9a-f]{32})")


def of_job(job: str) -> str:
    """Returns the id of a job's result. A job that was started in another way, with an ``id``, keeps its own."""
    found = _OF_JOB.fullmatch(job)
    return job if found is None else f"{_digest(found[1])}-{found[2]}-{found[3]}"


def job_of(result: str, names: Callable[[], Iterable[str]]) -> Optional[str]:
    """Returns the id of a result's job; None if its task is not among these `names`."""
    if (found := _SHORT.fullmatch(result)) is None:
        return result
    return next((f"{name}:~{found[2]}:{found[3]}" for name in names() if _digest(name) == found[1]), None)


def _digest(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()[:12]
