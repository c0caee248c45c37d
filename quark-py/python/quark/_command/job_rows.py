"""What a list says of a job beside its info, on the page and in ``quark jobs``."""

import itertools
from collections.abc import Iterable, Iterator
from datetime import datetime, timezone
from typing import Any, NamedTuple, Optional

from .. import _quark
from .._workflows.jobs import JobInfo
from . import cluster_text
from .masks import Masks, type_of

#: The number of jobs whose arguments are in memory together.
_BLOCK = 256


class JobRow(NamedTuple):
    job: JobInfo
    #: JSON without its secrets, or Base64; empty if there are none. A long one is cut.
    arguments: str
    #: The same for its progress.
    progress: str

    @classmethod
    def of(cls, job: JobInfo, masks: Masks, encoding: str, arguments: bytes) -> "JobRow":
        shown = masks.arguments(encoding, arguments, job.method)
        return cls(job, "" if shown == "[]" else shown, masks.text("json", (job._progress or "").encode()))

    @property
    def duration(self) -> Optional[float]:
        """The seconds from the beginning of its first attempt to its end or, while it runs, to now."""
        now = datetime.now(timezone.utc) if self.job.status == "running" else None
        end, began = self.job.ended or now, self.job.began
        return None if began is None or end is None else max((end - began).total_seconds(), 0.0)

    def fields(self) -> dict[str, Any]:
        """Returns those of the info, and the further ones."""
        further: dict[str, Any] = {"attempt": self.job.attempt, "duration": self.duration, "queue": self.job.queue}
        further["fairness_key"] = self.job.fairness_key
        return {**self.job._asdict(), **further, "arguments": self.arguments, "progress": self.progress}

    def fields_for_page(self) -> dict[str, Any]:
        return {**self.fields(), "shown_error": error_text(self.job.error)}


def rows_of(store: _quark.Admin, jobs: Iterable[JobInfo]) -> Iterator[JobRow]:
    """Reads the arguments of the jobs."""
    remaining, secrets = iter(jobs), store.secrets()
    while block := list(itertools.islice(remaining, _BLOCK)):
        for job, (encoding, data) in zip(block, store.arguments([job.id for job in block])):
            yield JobRow.of(job, Masks(secrets.get(type_of(job.id), ())), encoding, data)


def error_text(error: Optional[str]) -> str:
    """Returns the error of a job or a step for people, beginning with the program's exception."""
    return _quark.exception_first(error or "")


def time_taken(seconds: Optional[float]) -> str:
    if seconds is None:
        return "-"
    return (
        f"{1000 * seconds:.0f} ms"
        if seconds < 1
        else f"{seconds:.1f} s"
        if seconds < 60
        else cluster_text.duration(seconds)
    )
