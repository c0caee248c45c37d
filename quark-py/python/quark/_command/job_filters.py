"""The options of ``quark jobs`` that select jobs, and the actions on all that they find."""

import argparse
import functools
import math
import re
import sys
import time
from datetime import datetime, timedelta
from typing import Any, Callable, Optional, Union

from .._runtime.errors import InvalidArgumentError
from ..admin import Admin, JobSelection, Progress
from ..admin._filter import STATUSES
from ..admin._selection import ActionOptions, carry_out
from . import output
from .options import Options, duration

FILTERS = ("id", "method", "queue", "fairness_key", "status", "since", "until", "error", "cause", "argument")
DONE = {"retry": "retried", "run-again": "run again", "cancel": "cancelled", "dismiss": "dismissed"}
#: The seconds between two reports of progress.
_REPORTS = 2.0


class _Once(argparse.Action):
    """Refuses a second value, which would otherwise replace the first."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: Optional[str] = None,
    ) -> None:
        if (first := getattr(namespace, self.dest)) not in (None, values):
            problem = f"takes one value, but got {str(first)!r} and {str(values)!r}; run one command for each"
            raise argparse.ArgumentError(self, problem)
        setattr(namespace, self.dest, values)


def add_options(sub: argparse.ArgumentParser) -> None:
    group = sub.add_argument_group("filters")
    add_filter = functools.partial(group.add_argument, action=_Once)
    add_filter("--id", metavar="ID", help="the id of an actor or a task")
    add_filter("--method", metavar="NAME", type=trimmed, help="the job's method")
    add_filter("--queue", metavar="NAME", type=trimmed, help="the queue of a task's job")
    add_filter("--fairness-key", metavar="KEY", help="the fairness key of a task's job, such as its tenant")
    add_filter("--status", metavar="STATUS", type=trimmed, choices=STATUSES, help=", ".join(STATUSES))
    add_filter(
        "--since",
        metavar="TIME",
        type=_time,
        help="ended, or else started, since 2h, 2026-03-01 (UTC) or 2026-03-01T14:00Z",
    )
    add_filter("--until", metavar="TIME", type=_time, help="the same for the other end")
    add_filter("--error", metavar="TEXT", help="a part of the error")
    add_filter("--cause", metavar="TEXT", help="a whole cause, as `causes` prints it")
    add_filter("--argument", metavar="VALUE", help="a string or a number among the arguments")
    group.add_argument("--all", action="store_true", help="act on all jobs, without a type or a filter; list all")
    sub.add_argument("--rate", metavar="N", type=_rate, help="act on at most this many jobs a second")
    sub.add_argument("--yes", action="store_true", help="do not ask before acting on what a filter finds")


def trimmed(word: str) -> str:
    """Spaces alone stay, because an empty type or filter stands for all jobs."""
    return word.strip() or word


def _rate(text: str) -> float:
    try:
        rate = float(text)
    except ValueError:
        rate = math.nan
    if not 0 < rate < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} must be a positive number of jobs a second")
    return rate


def _time(text: str) -> Union[datetime, timedelta]:
    text = text.strip()
    try:
        if (age := duration(text)) is not None:
            return timedelta(seconds=age)
        if re.fullmatch(r"\d{4}-\d\d-\d\d", text):  # In UTC, as the command prints its times.
            return datetime.fromisoformat(f"{text}T00:00+00:00")
        given = datetime.fromisoformat(re.sub("Z$", "+00:00", text))
    except (ValueError, OverflowError):
        problem = "must be an age such as 90m, a date, or 2026-03-01T14:00Z"
        raise argparse.ArgumentTypeError(f"{text!r} {problem}") from None
    if given.tzinfo is None:
        raise argparse.ArgumentTypeError(
            f"{text!r} needs a time zone, as in 2026-03-01T14:00Z or 2026-03-01T14:00+01:00"
        )
    return given


def has_filters(options: Options) -> bool:
    return any(getattr(options, name) is not None for name in FILTERS)


def selection(options: Options, admin: Admin) -> JobSelection:
    filters = {name: getattr(options, name) for name in FILTERS}
    return admin.jobs(options.subject or None, **filters, everything=options.all)


def why_none(options: Options, admin: Admin) -> Optional[str]:
    """Returns a likely mistake behind a search that has found nothing."""
    try:
        admin.check_type(options.subject or "")
    except InvalidArgumentError as error:
        return error.message
    for name in ("id", "fairness_key", "error", "cause", "argument"):  # Their spaces may be meant.
        if (text := getattr(options, name)) and text != text.strip():
            return f"--{name.replace('_', '-')} {text!r} begins or ends with a space, and no job fits"
    return None


def act_on_filter(options: Options, admin: Admin) -> int:
    """Counts the jobs, asks, and carries out the action."""
    if not (options.subject or has_filters(options) or options.all):
        raise options.refused(f"{options.action} takes the id of a job, a type or a filter; --all takes all jobs")
    jobs, verb = selection(options, admin), options.action.replace("-", " ")
    total = jobs.count(options.action)
    if total == 0:
        if (mistake := why_none(options, admin)) is not None:
            raise options.refused(output.printable(mistake))
        print(f"the filter finds no job to {verb}")
        return 0
    print(f"the filter finds {output.some(total, 'job')} to {verb}", flush=True)
    _tell_of_signals(options, jobs._signals)
    if not options.yes and not output.confirmed():
        return 1
    with _Report(options) as watch:
        jobs._apply(options.action, _action_options(options), watch)
    return 0


def act_on_ids(options: Options, admin: Admin, ids: list[str]) -> int:
    """Returns 1 if a job is skipped."""
    targets = [(job, None) for job in dict.fromkeys(ids)]
    _tell_of_signals(options, lambda: admin._native.signals([job for job, _ in targets]))
    with _Report(options) as watch:
        result = carry_out(admin._native, options.action, targets, _action_options(options), watch)
    return int(bool(result.skipped))


def _action_options(options: Options) -> ActionOptions:
    return ActionOptions(options.rate, force=options.force, without_signals=options.without_signals)


def _tell_of_signals(options: Options, count: Callable[[], dict[str, int]]) -> None:
    """A new job takes an old approval for its own, so the operator must know of that."""
    if options.action == "run-again" and not options.without_signals and (signals := count()):
        names = ", ".join(repr(name) + (f" ({times:,} times)" if times > 1 else "") for name, times in signals.items())
        line = f"a new job gets the signals of its old one again: {names}; --without-signals leaves them out"
        print(output.printable(line), flush=True)


class _Report:
    """Prints the progress of an action, and its result also after an interruption."""

    def __init__(self, options: Options) -> None:
        self._done, self._printed = DONE[options.action], time.monotonic()
        self._last: Optional[Progress] = None

    def __enter__(self) -> "_Report":
        return self

    def __call__(self, progress: Progress) -> None:
        self._last = progress
        if progress.left and time.monotonic() - self._printed >= _REPORTS:
            self._printed = time.monotonic()
            print(f"quark: {progress.done:,} {self._done}, {progress.left:,} to go", file=sys.stderr)

    def __exit__(self, *error: object) -> None:
        if self._last is None:
            return
        print(f"{self._last.done:,} {self._done}")
        for reason, jobs, example in self._last.skipped:
            print(output.printable(f"{jobs:,} skipped, such as {example}: it {reason}"))
        if self._last.left:
            print(f"up to {self._last.left:,} are left; the same command takes them")
