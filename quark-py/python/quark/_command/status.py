"""The command ``quark status``."""

import argparse
import json
from typing import List

from . import actor_text, cluster_text, observer, output, unattended
from .options import NoCluster, Options, actor_key

HELP = "show the tasks, workers and problems of a cluster, or one actor"
DESCRIPTION = """\
Shows the problems of a cluster, its tasks with their jobs, and its silos (the workers) with their health. The exit code is 1 if
no silo runs, or if one does not answer, is not healthy, or sees other silos than most do. With KEY, shows one actor: its silo,
the method that it runs, the calls that wait, its timers, reminders, messages and jobs, its last error and its state."""

#: The maximum number of tasks, and of silos, shown without ``--all``.
MOST = 40


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY", nargs="?", help="an actor, as in Cart/ann or Cart:ann")
    observer.add_options(sub)
    sub.add_argument("--all", action="store_true", help=f"show all tasks and silos, not only {MOST} of each")
    sub.add_argument("--json", action="store_true", help="print JSON")


def run(options: Options) -> int:
    """Asks the silos and shows their answers."""
    if not options.key:
        return _show_cluster(options)
    key = actor_key(options, options.key)
    with observer.connected(options) as look:
        report = look(key)
    print(json.dumps(report, indent=2) if options.json else "\n".join(map(output.printable, actor_text.lines(report))))
    return 0 if report["owner"] and not report["error"] else 1


def _show_cluster(options: Options) -> int:
    try:
        report, tasks = observer.cluster_and_tasks(options)
    except NoCluster:
        if not unattended.adopt_local_store(options):
            raise
        report, tasks = observer.cluster_and_tasks(options)
    if not report["silos"]:
        report["problems"] += unattended.problems(options)
    print(json.dumps(report, indent=2) if options.json else _text(options, report, tasks))
    is_well = bool(report["silos"]) and not any(problem["is_unhealthy"] for problem in report["problems"])
    return 0 if is_well else 1


def _text(options: Options, report: cluster_text.Report, tasks: List[str]) -> str:
    count = len(report["silos"])
    title = f"cluster {report['cluster']}: {count} {'silo' if count == 1 else 'silos'}"
    silos = cluster_text.fitting_silos(report, with_rates=False, most=count + 1 if options.all else MOST + 2)
    table = cluster_text.tasks(report, tasks, most=len(tasks) if options.all else MOST)
    return cluster_text.joined([[title], cluster_text.problems(report), table, silos, cluster_text.links(report)])
