"""The options of a task's start on the command line."""

import argparse
from datetime import datetime
from typing import Union

from .._actors.terms import Terms
from .options import Options, seconds

_NAMES = ("delay", "priority", "if_exists", "queue", "expires", "fairness_key", "attempt_timeout")


def add_to(sub: argparse.ArgumentParser) -> None:
    sub.add_argument(
        "--delay",
        metavar="S",
        type=_moment,
        help="the delay of a task, as in 30 (seconds), 5m or 2h, or a time such as 2030-01-31T08:00+01:00",
    )
    sub.add_argument("--priority", metavar="N", type=int, help="the priority of a task, from -100 to 100")
    sub.add_argument("--if-exists", metavar="WAY", help="queue, skip or replace, if the task has a job with this --id")
    sub.add_argument("--queue", metavar="NAME", help="the queue of this job, in place of that of its task")
    sub.add_argument(
        "--expires", metavar="S", type=_moment, help="cancel the job unless it has begun by then; written like --delay"
    )
    sub.add_argument("--fairness-key", metavar="KEY", help="the tenant of a task")
    sub.add_argument(
        "--attempt-timeout", metavar="S", type=seconds, help="the limit of each run of this job, in place of its task's"
    )
    sub.add_argument(
        "--context", metavar="NAME=TEXT", type=_entry, action="append", help="an entry of the job's context; repeatable"
    )


def terms(options: Options) -> Terms:
    given = {name: getattr(options, name) for name in _NAMES}
    return Terms(is_task=True).using(**given, context=dict(options.context) if options.context else None)


def _moment(text: str) -> Union[float, datetime]:
    if ":" not in text:
        return seconds(text)
    try:
        time = datetime.fromisoformat(text.replace("Z", "+00:00"))
    except ValueError:
        time = None
    if time is None or time.utcoffset() is None:
        raise argparse.ArgumentTypeError(f"{text!r} must be a time with its zone, such as 2030-01-31T08:00+01:00")
    return time


def _entry(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals:
        raise argparse.ArgumentTypeError(f"{text!r} must be NAME=TEXT")
    return name, value
