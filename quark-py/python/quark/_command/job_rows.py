"""What a list says of a job beside its info, on the page and in ``quark jobs``."""

import itertools
from collections.abc import Iterable, Iterator
from datetime import datetime, timezone
from typing import Any, NamedTuple, Optional

import msgspec

from .. import _quark
from .._values.codecs import CODECS
from .._workflows.jobs import JobInfo
from . import cluster_text, output
from .masks import Masks, type_of

#: The number of jobs whose arguments are in memory together.
_BLOCK = 256


class JobRow(NamedTuple):
    job: JobInfo
    #: JSON without its secrets, or Base64; empty if there are none. A long one is cut.
    arguments: str
    #: The same for its progress.
    progress: str
    #: Its arguments as a call has them: ``5, extra=1``.
    call: str

    @classmethod
    def of(cls, job: JobInfo, masks: Masks, encoding: str, arguments: bytes) -> "JobRow":
        visible = masks.visible(encoding, arguments, "", job.method)
        shown, progress = output.value_text(*visible), masks.text("json", (job._progress or "").encode())
        return cls(job, "" if shown == "[]" else shown, progress, _as_call(output.value_text(*visible, None)))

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


def _as_call(arguments: str) -> str:
    """Values stay encoded, because parsing could round their numbers."""
    codec, data = CODECS["json"], arguments.encode()
    try:
        named = codec.raw_dict(data) if data.startswith(b"{") else {"": data}
        values = [bytes(one).decode() for one in codec.raw_list(bytes(named.pop("", b"[]")))]
    except (ValueError, RecursionError, msgspec.DecodeError):
        return arguments
    return ", ".join([*values, *(f"{name}={bytes(one).decode()}" for name, one in named.items())])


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
