"""The command ``quark schedules``."""

import argparse
from datetime import datetime, timedelta, timezone

from ..admin import Schedule
from . import output, stores
from .options import Options, add_cluster

#: A silo that runs the type is never this late.
_OVERDUE = timedelta(minutes=1)

HELP = "show cron schedules with their last and next runs, and run one now"
DESCRIPTION = """\
Shows the cron schedules, and the other reminders that repeat.

  quark schedules list [TYPE]
  quark schedules run TYPE [NAME]   runs one now; a task needs no NAME"""


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", nargs="?", choices=("list", "run"), help="list, run")
    sub.add_argument("subject", metavar="TYPE", nargs="?", help="a type or a task")
    sub.add_argument("name", metavar="NAME", nargs="?", help="the name of a schedule, as the list has it")
    sub.add_argument("--id", metavar="ID", default="cron", help="the actor whose reminder it is (default: cron)")
    sub.add_argument("--json", action="store_true", help="print lines of JSON")
    stores.add_option(sub)
    add_cluster(sub)


def run(options: Options) -> int:
    """Carries out the action."""
    if options.action == "run" and options.subject is None:
        raise options.refused("run takes TYPE [NAME]")
    if options.action != "run" and options.name is not None:
        raise options.refused("list takes at most TYPE")
    admin = stores.admin(options)
    if options.action == "run":
        admin.run_now(options.subject, options.name or "run", id=options.id)
        print("it is due now")
        return 0
    found = admin.schedules(options.subject or None)
    if not found:
        of_type = f" of {options.subject}" if options.subject else ""
        output.warn(f"the cluster {options.cluster} has no schedules{of_type} in this store")
    if options.json:
        output.print_json(one._asdict() for one in found)
    else:
        output.print_table(("TYPE", "ID", "NAME", "EVERY", "LAST", "NEXT", "PROBLEM"), map(_row, found), (0, 1, 2, 6))
    return 0


def _row(one: Schedule) -> tuple[str, ...]:
    skips = f"is {output.some(one.skipped, 'time')} behind: {one.open_job} has not ended" if one.skipped else ""
    is_overdue = one.next is not None and one.next < datetime.now(timezone.utc) - _OVERDUE
    overdue = "is overdue; does a silo run it?" if is_overdue else ""
    return *one[:4], output.time_text(one.last), output.time_text(one.next), one.error or skips or overdue
