"""The short names of jobs, such as ``process/3``, which the page shows in place of their ids."""

from typing import Optional

from .._runtime.errors import InvalidArgumentError
from ..admin import Admin, _is_job
from . import output
from .options import Options

#: The most ids that an error lists.
_LISTED = 3


def type_and_id(admin: Admin, word: str) -> Optional[tuple[str, str]]:
    """Takes a short name apart, if it has jobs. A type and an id may both have slashes."""
    if "/" not in word or _is_job(word) or _has_jobs(admin, word, None):
        return None
    splits = ((word[:at], word[at + 1 :]) for at, character in enumerate(word) if character == "/")
    return next((split for split in splits if all(split) and _has_jobs(admin, *split)), None)


def _has_jobs(admin: Admin, kind: str, id: Optional[str]) -> bool:
    try:
        return next(iter(admin.jobs(kind, id=id)), None) is not None
    except InvalidArgumentError:  # No job can have such a name.
        return False


def job_id(options: Options, admin: Admin, word: str) -> str:
    """Returns the id of the job that a short name stands for, and any other word as it is.

    Among several jobs with the name, that is the only one which the action can take. ``show`` takes the newest.
    """
    if (name := type_and_id(admin, word)) is None:
        if options.action in ("show", "wake", "signal") and "/" in word and not _is_job(word):
            raise options.refused(
                output.printable(f"the cluster {options.cluster} has no job with the name {word} in this store")
            )
        return word
    jobs = list(admin.jobs(name[0], id=name[1]))
    if options.action != "show":
        status = "problem" if options.action in ("retry", "run-again", "dismiss") else "open"
        jobs = list(admin.jobs(name[0], id=name[1], status=status)) or jobs
    ids = [job.id for job in sorted(jobs, key=lambda job: job.sent, reverse=True)]
    if len(ids) > 1 and options.action != "show":
        listed = ", ".join(ids[:_LISTED]) + ", …" * (len(ids) > _LISTED)
        raise options.refused(output.printable(f"{word} has {len(ids):,} such jobs; give the id of one: {listed}"))
    if len(ids) > 1:
        output.warn(f"this is the newest of {len(ids):,} jobs; `quark jobs list {word}` has all")
    return ids[0] if ids else word
