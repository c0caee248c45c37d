"""The command ``quark jobs check``."""

import asyncio
import contextlib
import logging
import sys
from collections.abc import Iterator
from typing import Callable

from .._runtime.configuration import Source
from ..admin import CheckReport, JobGroup
from ..admin._check import check, starts_in_memory
from . import output, stores
from .options import Options
from .run import discovery
from .run.service import print_program_error
from .run.settings import of_lifespan

_BAR_COLUMNS = 30
_FINDINGS = {
    "new step": "would begin a new step or wait",
    "held": "would be held",
    "fails": "would fail, and be retried",
    "ends": "would end",
    "unknown type": "would never run, because these modules have no such task or actor",
}
_UNCHECKED = {
    "not suspended": "it is being cancelled or retried at the moment",
    "failed": "it has failed, and a retry with this code would not follow its stored steps; retry or dismiss it first",
    "undecided": "the replay neither ends nor becomes idle",
}


def run(options: Options, modules: list[str]) -> int:
    """Returns 1 if a job would do anything but wait as before, or was left out."""
    if options.strict and options.no_strict:
        raise options.refused("--strict does not go with --no-strict")
    try:
        with starts_in_memory("import"):
            report = asyncio.run(_check(options, discovery.Program(modules)))
    except discovery.ProgramError as error:
        print_program_error(error)
        return 1
    _print(report)
    lacking = [group for group in report.findings if group.outcome == "unknown type"]
    if len(report.findings) > len(lacking):
        return 1
    if options.no_strict or not (lacking or report.unchecked):
        return 0
    reasons = ["other services run what these modules lack"] * bool(lacking)
    reasons += ["the jobs that were not checked do not matter"] * bool(report.unchecked)
    print(f"the check fails; if {', and '.join(reasons)}, add --no-strict")
    return 1


async def _check(options: Options, program: discovery.Program) -> CheckReport:
    async with contextlib.AsyncExitStack() as lifespans:
        of_silo = await program.options(lifespans)
        given = options.given or Source("")
        if given.storage is None and not isinstance(of_silo.get("storage"), (str, type(None))):
            raise options.refused("the program has a store of its own, which keeps no jobs")
        options.choose(of_lifespan(of_silo))
        admin = stores.admin(options)
        if not admin.types():
            problem = f"the cluster {options.cluster!r} has no jobs in this store"
            if not options.no_strict and given.cluster is not None:
                raise options.refused(f"{problem}; check --cluster, or add --no-strict if it has none yet")
            output.warn(problem)
        if not options.verbose:  # The silo would log the forecasts as if they had happened.
            logging.getLogger("quark").setLevel(logging.CRITICAL)
        with _progress_bar() as progress:
            return await check(admin._native, options.cluster, of_silo, progress)
    raise OSError("a lifespan has caught the error that has ended the check")


@contextlib.contextmanager
def _progress_bar() -> Iterator[Callable[[int, int], None]]:
    def replace_line(line: str) -> None:
        if sys.stderr.isatty():
            print(f"\r\x1b[K{output.fitting(line)}", end="", file=sys.stderr, flush=True)

    def show(done: int, total: int) -> None:
        bar = output.bar(done / max(total, 1), _BAR_COLUMNS, output.has_blocks(sys.stderr))
        replace_line(f"[{bar:{_BAR_COLUMNS}}] {done:,} of {output.some(total, 'job')}")

    try:
        yield show
    finally:
        replace_line("")


def _print(report: CheckReport) -> None:
    for group in report.findings:
        print(output.printable(f"{_subject(group)} {_FINDINGS[group.outcome]}"))
        print(output.printable(f"    such as {group.example}" + (group.detail and f": {group.detail}")))
    print(f"{output.some(report.unchanged, 'job')} would wait as before")
    for group in report.unchecked:
        reason = _UNCHECKED[group.outcome] + (group.detail and f" ({group.detail})")
        output.warn(f"{_subject(group)} not checked, such as {group.example}: {reason}")


def _subject(group: JobGroup) -> str:
    """The one method of a task is ``run``."""
    return f"{output.some(group.jobs, group.kind)} of {group.actor_type}.{group.method}".removesuffix(".run")
