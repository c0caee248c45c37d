"""The command ``quark jobs``."""

import argparse
import itertools
import json
from datetime import datetime, timezone
from typing import Any, Dict, Iterator, Optional, Tuple

from .. import _quark
from .._actors.jobs import JobInfo, StepInfo, job_info, step_infos
from . import output, stores
from .call import as_json
from .options import Options, add_cluster

#: The characters of the arguments that `show` prints without `--json`.
_LONGEST_ARGUMENTS = 500

HELP = "show, cancel and retry jobs"
DESCRIPTION = """\
Reads and changes the jobs that silos with storage= keep, also while they run.

  quark jobs list [TYPE]    those that have not ended, and those that are remembered
  quark jobs show JOB       one job, with its steps and waits
  quark jobs cancel JOB     cancels it; it then sends the undos of its steps
  quark jobs retry JOB      resumes a job at the steps that have failed; one that waits looks again
  quark jobs signal JOB NAME [VALUE]
                            stores a value for its quark.until(NAME): JSON or text, by default true
  quark jobs dismiss JOB    ends the alarm about a job that you have dealt with

JOB is an id from the list. Silos notice a change within 10 s."""

ACTIONS = ("list", "show", "cancel", "retry", "signal", "dismiss")
STATUSES = ("queued", "running", "waiting", "done", "refused", "failed", "cancelled")
#: The number of rows whose columns are aligned with each other. Only so many are held in memory.
_BLOCK = 1000
#: The actions that each flag is for.
_FLAGS = {"status": ("list",), "json": ("list", "show"), "force": ("retry",)}


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", choices=ACTIONS, help=", ".join(ACTIONS))
    sub.add_argument("subject", metavar="TYPE | JOB", nargs="?", help="a type, as in Order, or the id of a job")
    sub.add_argument("words", metavar="NAME VALUE", nargs="*", default=[], help="those of a signal")
    stores.add_option(sub)
    sub.add_argument("--status", metavar="STATUS", choices=STATUSES, help=f"list only these: {', '.join(STATUSES)}")
    sub.add_argument("--json", action="store_true", help="print lines of JSON; show has the arguments, and the results of steps")
    sub.add_argument("--force", action="store_true", help="retry a job that is older than its keys; its calls may take effect again")
    add_cluster(sub)


def run(options: Options) -> int:
    """Carries out the action."""
    for flag, actions in _FLAGS.items():
        if getattr(options, flag) and options.action not in actions:
            raise options.refused(f"--{flag} is not for {options.action}")
    if options.action != "list" and options.subject is None:
        raise options.refused(f"{options.action} takes the id of a job; `quark jobs list` has them")
    if len(options.words) not in ((1, 2) if options.action == "signal" else (0,)):
        is_signal = options.action == "signal"
        raise options.refused("signal takes JOB NAME [VALUE]" if is_signal else output.printable(f"unrecognized arguments: {' '.join(options.words)}"))
    store = stores.opened(options)
    jobs = store.jobs()
    if options.action == "list":
        _list(options, jobs.list(options.subject or "", options.status))
        return 0
    job = jobs.job(options.subject)
    if options.action == "show":
        _show(options, job_info(job.info(None)), job, _quark.Catalog(store).story(options.subject)[1])
    elif options.action == "signal":
        name, value, *_ = *options.words, "true"
        job.signal(None, name, as_json(value).encode(errors="replace"))
        print("sent")
    elif options.action == "retry":
        job.retry(None, options.force)
        print("retried")
    elif options.action == "dismiss":
        _quark.Catalog(store).dismiss(options.subject)
        print("dismissed")
    else:
        cancel(options, job)
        print("cancelled")
    return 0


def cancel(options: Options, job: _quark.JobHandle) -> None:
    """Cancels a job, and refuses one that has ended."""
    info = job_info(job.info(None))
    if info.ended is not None:
        raise options.refused(f"the job has ended already, as {info.status}")
    job.cancel(None)


def _list(options: Options, pages: _quark.JobPages) -> None:
    found = (job_info(row) for page in iter(lambda: pages.next(None), []) for row in page)
    if options.json:
        for job in found:
            print(_as_json(job._asdict()))
        return
    rows = ((job.id, job.method, job.status, _time(job.sent), _time(job.ended), _problem(job)) for job in found)
    _print_table(("JOB", "METHOD", "STATUS", "SENT", "ENDED", "ERROR"), rows, (1, 5))


def _show(options: Options, job: JobInfo, handle: _quark.JobHandle, story: Dict[str, Any]) -> None:
    steps, text = step_infos(handle.steps(None)), output.value_text(story["arguments"][0], story["arguments"][1], None if options.json else _LONGEST_ARGUMENTS)
    due = story["delayed_until"] and datetime.fromtimestamp(story["delayed_until"], timezone.utc)
    terms = {name: value for name, value in (("priority", story["priority"]), ("due", due)) if value}
    if options.json:
        print(_as_json({**job._asdict(), **terms, "arguments": text, "steps": [step._asdict() for step in steps]}))
        return
    facts = {**job._asdict(), **terms, "doubts": ", ".join(job.doubts), "arguments": "" if text == "[]" else text}
    for name, value in facts.items():
        if value:
            print(f"{name:<10}{output.printable(_time(value) if isinstance(value, datetime) else str(value))}")
    if steps:
        print()
        _print_table(("STEP", "STATUS", "BEGAN", "ENDED", "DUE", "FAILURES", "CHILD OR ERROR"), map(_step_row, steps), (0, 6))


def _step_row(step: StepInfo) -> Tuple[str, ...]:
    return step.name, step.status, *map(_time, (step.began, step.ended, step.due)), str(step.attempts), step.error or step.child or ""


def _problem(job: JobInfo) -> str:
    return (f"undo in doubt: {', '.join(job.doubts)}; " if job.doubts else "") + (job.error or "")


def _time(time: Optional[datetime]) -> str:
    return "-" if time is None else f"{time:%Y-%m-%d %H:%M:%S}Z"


def _as_json(fields: Dict[str, Any]) -> str:
    return json.dumps(fields, default=lambda value: value.isoformat() if isinstance(value, datetime) else repr(value))


def _print_table(headings: Tuple[str, ...], rows: Iterator[Tuple[str, ...]], names: Tuple[int, ...]) -> None:
    lines = itertools.chain([headings], (tuple(map(output.printable, row)) for row in rows))
    while block := list(itertools.islice(lines, _BLOCK)):
        print("\n".join(output.table(block, names=names)))
