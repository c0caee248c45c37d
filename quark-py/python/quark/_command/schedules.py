"""The command ``quark schedules``."""

import argparse
from datetime import datetime, timedelta, timezone

from ..admin import Admin, Schedule
from . import output, stores
from .options import Options, add_cluster

#: A silo that runs the type is never this late.
_OVERDUE = timedelta(minutes=1)

HELP = "show cron schedules with their last and next runs, and run, pause or resume one"
DESCRIPTION = """\
Shows the cron schedules, and the other reminders that repeat.

  quark schedules list [TYPE]
  quark schedules run TYPE [NAME]      runs one now; a task needs no NAME
  quark schedules pause TYPE [NAME]    leaves out its times, also after a deploy or an edit
  quark schedules resume TYPE [NAME]   lets it go on with its next time"""
_ACTIONS = ("list", "run", "pause", "resume")


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", nargs="?", choices=_ACTIONS, help=", ".join(_ACTIONS))
    sub.add_argument("subject", metavar="TYPE", nargs="?", help="a type or a task")
    sub.add_argument("name", metavar="NAME", nargs="?", help="the name of a schedule, as the list has it")
    sub.add_argument("--id", metavar="ID", default="cron", help="the actor whose reminder it is (default: cron)")
    sub.add_argument("--json", action="store_true", help="print lines of JSON")
    stores.add_option(sub)
    add_cluster(sub)


def run(options: Options) -> int:
    """Carries out the action."""
    is_list = options.action in (None, "list")
    if not is_list and options.subject is None:
        raise options.refused(f"{options.action} takes TYPE [NAME]")
    if is_list and options.name is not None:
        raise options.refused("list takes at most TYPE")
    admin = stores.admin(options)
    if not is_list:
        print(_change(admin, options.action, options.subject, options.name or "run", options.id))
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


def _change(admin: Admin, action: str, kind: str, name: str, id: str) -> str:
    if action == "pause":
        return "paused" if admin.pause_schedule(kind, name, id=id) else "it is paused already"
    if action == "resume":
        return "resumed" if admin.resume_schedule(kind, name, id=id) else "it is not paused"
    admin.run_now(kind, name, id=id)
    return "it is due now"


def _row(one: Schedule) -> tuple[str, ...]:
    skips = f"is {output.some(one.skipped, 'time')} behind: {one.open_job} has not ended" if one.skipped else ""
    is_overdue = one.next is not None and one.next < datetime.now(timezone.utc) - _OVERDUE
    overdue = "is overdue; does a silo run it?" if is_overdue else ""
    due = "paused" if one.is_paused else output.time_text(one.next)
    return *one[:4], output.time_text(one.last), due, one.error or skips or overdue
