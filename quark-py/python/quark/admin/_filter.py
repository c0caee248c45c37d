"""The conditions that select jobs."""

import dataclasses
import time
import typing
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any, Callable, NamedTuple, Optional, Union

import msgspec

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .._values.codecs import CODECS
from .._values.messages import shortened
from .._workflows.jobs import JobInfo, JobStatus, job_info

Time = Union[datetime, timedelta]

_OPEN = ["queued", "running", "waiting"]
#: Beside those of jobs: ``open`` for one that has not ended, and ``problem`` for one that needs an operator.
STATUSES = (*typing.get_args(JobStatus), "open", "problem")
_END_OF_TIME = (1 << 63) - 1


class Found(NamedTuple):
    job: JobInfo
    retries: int
    cause: str
    has_sent_undos: bool
    #: Orders the jobs of one actor.
    number: int


@dataclasses.dataclass(frozen=True)
class Filter:
    """An empty string is no condition."""

    actor_type: str = ""
    id_prefix: str = ""
    is_whole_id: bool = False
    method: str = ""
    status: str = ""
    #: In Unix milliseconds.
    times: tuple[int, int] = (0, _END_OF_TIME)
    error: str = ""
    cause: str = ""
    argument: str = ""
    queue: str = ""
    #: For that: the queues of the tasks.
    task_queues: dict[str, str] = dataclasses.field(default_factory=dict[str, str])
    fairness_key: str = ""
    #: No job may be missed whose status changes meanwhile. That takes longer.
    must_be_complete: bool = False
    #: Returns the encoding and the arguments of a job as far as they may be searched.
    visible: Optional[Callable[[JobInfo, str, bytes], tuple[str, bytes]]] = None

    def __post_init__(self) -> None:
        if self.status and self.status not in STATUSES:
            raise InvalidArgumentError(f"status={shortened(self.status)}: must be one of {', '.join(STATUSES)}")
        if self.times[0] >= self.times[1]:
            raise InvalidArgumentError("since: must lie before until")

    @property
    def statuses(self) -> list[str]:
        return {"": [], "problem": [], "open": _OPEN}.get(self.status, [self.status])

    @property
    def only_problems(self) -> bool:
        return self.status == "problem"

    @property
    def needs_arguments(self) -> bool:
        return bool(self.argument)

    def pages(self, native: _quark.Admin) -> Iterator[list[Found]]:
        """Yields what fits among each thousand jobs."""
        selection = native.select(self)
        while (page := selection.next()) is not None:
            found = ((Found(job_info(row[0]), *row[1:5]), row[5], row[6]) for row in page)
            yield [one for one, encoding, data in found if self._has_argument(one.job, encoding, data)]

    def _has_argument(self, job: JobInfo, encoding: str, data: bytes) -> bool:
        if not self.argument:
            return True
        return self.argument in _values(*(self.visible(job, encoding, data) if self.visible else (encoding, data)))


def times_of(since: Optional[Time], until: Optional[Time]) -> tuple[int, int]:
    return 0 if since is None else _millis("since", since), _END_OF_TIME if until is None else _millis("until", until)


def _millis(name: str, given: Time) -> int:
    if isinstance(given, timedelta):
        return max(int(1000 * (time.time() - given.total_seconds())), 0)
    if not isinstance(given, datetime):
        raise TypeError(f"{name}={shortened(given)}: must be a datetime, or a timedelta for the time since then")
    if given.utcoffset() is None:
        raise InvalidArgumentError(f"{name}={given.isoformat()}: must have a time zone")
    return max(int(1000 * given.timestamp()), 0)


def _values(encoding: str, arguments: bytes) -> Iterator[str]:
    """Yields the strings, numbers and booleans within encoded arguments, as JSON writes them."""
    try:
        waiting: list[Any] = [CODECS[encoding or "json"].plain(arguments)]
    except (KeyError, RecursionError, msgspec.DecodeError):
        return
    while waiting:
        value = waiting.pop()
        if isinstance(value, (list, dict)):
            waiting += value.values() if isinstance(value, dict) else value
        elif isinstance(value, bytes):
            yield value.decode(errors="replace")
        else:
            yield str(value).lower() if isinstance(value, bool) else str(value)
