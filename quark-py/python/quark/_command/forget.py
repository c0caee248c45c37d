"""The command ``quark forget``."""

import argparse

from ..admin import Forgotten, _is_job
from . import output, stores
from .options import Options, actor_key, add_cluster

HELP = "erase an actor or a job, with the children of its jobs"
DESCRIPTION = """\
Erases what the store has of an actor: its state, logs, maps, reminders, messages and keys, and its jobs with their
arguments, results, steps and children. It says what that is, and asks first.

  quark forget Customer/ann
  quark forget JOB

It refuses while a job may have to send compensations. Other actors keep their states, also those that ran a child."""


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY | JOB", help="an actor, as in Customer/ann, or the id of a job")
    sub.add_argument("subject", metavar="ID", nargs="?", help="the id of the actor, if KEY is only its type")
    stores.add_option(sub)
    sub.add_argument("--yes", action="store_true", help="do not ask")
    add_cluster(sub)


def run(options: Options) -> int:
    """Erases, and tells what."""
    admin, key = stores.admin(options), str(options.key)
    subject = (key, options.subject) if options.subject is not None or _is_job(key) else actor_key(options, key)
    name, found = output.printable("/".join(filter(None, subject))), admin.forget(*subject, dry_run=True)
    if found.is_empty:
        print(f"the cluster {options.cluster} has nothing of {name} in this store")
        return 1
    if not options.yes:
        print(f"this erases of {name}: {_described(found)}", flush=True)
        if not output.confirmed():
            return 1
    erased = admin.forget(*subject)
    print(f"erased of {name}: {_described(erased)}")
    for job in erased.running:
        output.warn(f"the job {job} still runs, and is erased when it stops")
    return int(bool(erased.running))


def _described(found: Forgotten) -> str:
    counts = {"job": len(found.jobs), "message": found.messages, "key": found.keys}
    parts = [output.some(count, noun) for noun, count in counts.items() if count]
    return ", ".join(["its state, with logs, maps and reminders"] * found.has_state + parts) or "nothing"
