"""The command ``quark status``."""

import argparse
import json
from typing import List

from .._runtime.errors import QuarkError
from ..admin._workers import Queue, queues_of, workers_of
from . import actor_text, cluster_text, observer, output, stores, unattended
from .options import NoCluster, Options, UsageError, actor_key

HELP = "show the queues, tasks, workers and problems of a cluster, or one actor"
DESCRIPTION = """\
Shows the problems of a cluster, its queues, its tasks with their jobs, its workers, and all silos with their health. The exit code is 1 if
no silo runs, or if one does not answer, is not healthy, or sees other silos than most do. With KEY, shows one actor: its silo,
the method that it runs, the calls that wait, its timers, reminders, messages and jobs, its last error and its state."""

#: The maximum number of tasks, and of silos, shown without ``--all``.
MOST = 40


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY", nargs="?", help="an actor, as in Cart/ann or Cart:ann")
    observer.add_options(sub)
    sub.add_argument("--all", action="store_true", help=f"show all queues, tasks and silos, not only {MOST} of each")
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
    queues = _queues(options, report)
    report["job_queues"] = [queue._asdict() for queue in queues]
    print(json.dumps(report, indent=2) if options.json else _text(options, report, tasks, queues))
    is_well = bool(report["silos"]) and not any(problem["is_unhealthy"] for problem in report["problems"])
    return 0 if is_well else 1


def _queues(options: Options, report: cluster_text.Report) -> List[Queue]:
    """Only the store knows their jobs. Silos without tasks may have none, and ``--via`` is for a store that is away."""
    if options.via is not None or report["silos"] and not report.get("workers"):
        return []
    options.storage = unattended.storage(options)
    try:
        return [] if options.storage is None else queues_of(stores.admin(options)._native, report)
    except (QuarkError, UsageError) as error:
        if report["silos"]:  # Otherwise the count of the waiting jobs has said so.
            output.warn(f"the jobs in the queues cannot be counted: {error}")
        return []


def _text(options: Options, report: cluster_text.Report, tasks: List[str], queues: List[Queue]) -> str:
    count = len(report["silos"])
    title = f"cluster {report['cluster']}: {count} {'silo' if count == 1 else 'silos'}"
    silos = cluster_text.fitting_silos(report, with_rates=False, most=count + 1 if options.all else MOST + 2)
    table = cluster_text.tasks(report, tasks, most=len(tasks) if options.all else MOST)
    of_queues = cluster_text.queues(queues, most=len(queues) if options.all else MOST)
    workers = cluster_text.workers(workers_of(report), most=count if options.all else MOST)
    return cluster_text.joined([[title], cluster_text.problems(report), of_queues, table, workers, silos, cluster_text.links(report)])
