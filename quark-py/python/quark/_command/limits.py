"""The command ``quark limits``."""

import argparse

from ..admin import LimitUsage
from . import output, stores
from .options import Options, add_cluster

HELP = "show who holds the slots of limits, and who waits"
DESCRIPTION = """\
Shows each key of a limit that is in use. With NAME, it also names the jobs that hold its slots, and the next ones that
wait."""


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("name", metavar="NAME", nargs="?", help="a limit, as in openai, or one key, as in openai/ann")
    sub.add_argument("--json", action="store_true", help="print lines of JSON")
    stores.add_option(sub)
    add_cluster(sub)


def run(options: Options) -> int:
    """Prints the limits."""
    found = stores.admin(options).limits()
    found = [one for one in found if options.name in (None, one.name, one.name.partition("/")[0])]
    if not found:
        output.warn(f"no {'such ' * bool(options.name)}limit is in use in the cluster {options.cluster}")
    if options.json:
        output.print_json(one._asdict() for one in found)
        return 0
    output.print_table(("LIMIT", "HOLDING", "RATE", "WAITING"), map(_row, found), (0,))
    if options.name and found:
        print()
        roles = ((one.name, role, job) for one in found for role, jobs in _jobs(one).items() for job in jobs)
        output.print_table(("LIMIT", "", "JOB"), roles, (0,))
    return 0


def _row(one: LimitUsage) -> tuple[str, ...]:
    holding = f"{one.holding}" + (f" of {one.at_once}" if one.at_once else "")
    return one.name, holding, f"{one.used} of {one.rate} in {one.per:g} s" if one.rate else "-", str(one.waiting)


def _jobs(one: LimitUsage) -> dict[str, list[str]]:
    return {"holds": one.holders, "waits": one.waiters}
