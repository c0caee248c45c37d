"""The command ``quark jobs list``."""

import itertools
import sys
import textwrap
from collections.abc import Iterable
from typing import Optional

from .. import _quark
from .._workflows.jobs import JobInfo, job_info
from ..admin import Admin
from . import job_filters, output
from .job_rows import JobRow, error_text, rows_of, time_taken
from .options import Options
from .output import time_text

#: The jobs that a terminal gets without ``--all``.
MOST = 20
#: The characters of an error, and those of arguments or of a progress.
_LONGEST_ERROR, _LONGEST_VALUE = 300, 80
#: The columns of a line in a pipe or a file.
_WIDTH = 120


def print_jobs(options: Options, store: _quark.Store, admin: Admin) -> int:
    """Returns the number of the jobs that it has printed."""
    if options.json:
        return output.print_json(row.fields() for row in rows_of(admin._native, _all(options, store, admin)))
    lists_all = options.all or not sys.stdout.isatty()
    jobs, has_more = (_all(options, store, admin), False) if lists_all else _first(options, store, admin)
    count = 0
    for row in rows_of(admin._native, jobs):
        print(*_lines(row), sep="\n")
        count += 1
    if has_more:
        print(f"\nthese are {MOST} jobs of more; --all lists all, and a filter such as --status failed finds some")
    elif count == 0 and sys.stdout.isatty():
        print("no jobs")
    return count


def _all(options: Options, store: _quark.Store, admin: Admin) -> Iterable[JobInfo]:
    if job_filters.has_filters(options):
        return job_filters.selection(options, admin)
    pages = store.jobs().list(options.subject or "", None)  # This keeps the jobs of an actor together.
    return (job_info(row) for page in iter(lambda: pages.next(None), []) for row in page)


def _first(options: Options, store: _quark.Store, admin: Admin) -> tuple[list[JobInfo], bool]:
    """Also returns whether there are more. Without a filter, these are the newest."""
    if job_filters.has_filters(options):
        found = list(itertools.islice(job_filters.selection(options, admin), MOST + 1))
        return found[:MOST], len(found) > MOST
    rows, _, _, following = _quark.Catalog(store).jobs(
        (options.subject or "", "", False), "", (0, sys.maxsize), None, MOST
    )
    return list(map(job_info, rows)), following is not None


def _lines(row: JobRow) -> list[str]:
    """An id is too long for a column, and must stay whole to be copied. Its line has the status too, for ``grep``."""
    job = row.job
    facts = [
        time_text(job.ended or job.sent),
        row.duration is not None and time_taken(row.duration),
        (job.attempt or 0) > 1 and f"attempt {job.attempt}",
        f"{job.method}({_cut(row.call, _LONGEST_VALUE)})",
    ]
    details = ["  ".join(fact for fact in facts if fact), *_remarks(row)]
    return [output.printable(f"{job.id}  {job.status}"), *(_indented(output.printable(line)) for line in details)]


def _indented(text: str) -> str:
    """A terminal gets as much as fits on one line, and a pipe all of it on several."""
    if sys.stdout.isatty() or len(text) + 4 <= _WIDTH:
        return output.fitting(f"    {text}")
    return textwrap.fill(text, _WIDTH, initial_indent=" " * 4, subsequent_indent=" " * 8, break_on_hyphens=False)


def _remarks(row: JobRow) -> list[str]:
    job = row.job
    remarks: list[Optional[object]] = [
        _cut(error_text(job.error), _LONGEST_ERROR),
        job.is_paused and "paused",
        job.queue and f"queue {job.queue}",
        job.fairness_key and f"fairness key {job.fairness_key}",
        row.progress and f"progress {_cut(row.progress, _LONGEST_VALUE)}",
        job.waits_for
        and f"waits for {job.waits_for}" + (f", due at {time_text(job.retry_at)}" if job.retry_at else ""),
        job.run_again_as and "was run again",
        job.doubts and f"unknown outcome: {', '.join(job.doubts)}",
        job.unread_signals and f"unread signals: {', '.join(job.unread_signals)}",
    ]
    return [str(one) for one in remarks if one]


def _cut(text: str, longest: int) -> str:
    return text if len(text) <= longest else f"{text[:longest]} …"
