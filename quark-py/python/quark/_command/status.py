"""The command ``quark status``."""

import argparse
import json
import sys
from typing import List, Optional

from .. import _quark
from .._runtime.errors import QuarkError
from ..admin import _is_job
from ..admin._workers import Backlog, backlog_of, workers_of
from . import actor_text, cluster_text, crashes, observer, output, stores, unattended
from .options import NoCluster, Options, UsageError, actor_key

HELP = "show the queues, tasks, workers and problems of a cluster, or one actor"
DESCRIPTION = """\
Shows the problems of a cluster, the jobs that wait in its queues and at its limits, the fairness keys with the most waiting jobs,
its tasks, its workers, and all silos with their health and their types. After a crash, it names the jobs that were running. The exit code is 1 if
no silo runs, or if one does not answer, is not healthy, or sees other silos than most do. With KEY, shows one actor: its silo,
the method that it runs, the calls that wait, its timers, reminders, messages and jobs, its last error and its state."""

#: The maximum number of tasks, and of silos, shown without ``--all``.
MOST = 40
#: The same for limits and fairness keys.
FEW = 5


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY", nargs="?", help="an actor, as in Cart/ann or Cart:ann, or the id of one of its jobs")
    observer.add_options(sub)
    sub.add_argument("--all", action="store_true", help=f"show more than {MOST} queues, tasks and silos, and more than {FEW} limits and fairness keys")
    sub.add_argument("--json", action="store_true", help="print JSON")


def run(options: Options) -> int:
    """Asks the silos and shows their answers."""
    if not options.key:
        return _show_cluster(options)
    key = _quark.actor_of_job(options.key) if _is_job(options.key) else actor_key(options, options.key)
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
    backlog = _ask_store(options, report)
    for name, rows in (("job_queues", backlog.queues), ("job_limits", backlog.limits), ("fairness_keys", backlog.keys)):
        report[name] = [row._asdict() for row in rows]
    print(json.dumps(report, indent=2) if options.json else _text(options, report, tasks, backlog))
    is_well = bool(report["silos"]) and not any(problem["is_unhealthy"] for problem in report["problems"])
    return 0 if is_well else 1


def _ask_store(options: Options, report: cluster_text.Report) -> Backlog:
    """Also adds the crashes to the problems of the report."""
    try:
        store = _store(options, report)
        report["problems"] += crashes.problems(store, report)
        if store is not None:
            return backlog_of(store, report)
    except (QuarkError, UsageError) as error:
        if report["silos"]:  # Otherwise the count of the waiting jobs has said so.
            output.warn(f"the jobs in the queues cannot be counted: {error}")
    return Backlog([], [], [], is_partial=False)


def _store(options: Options, report: cluster_text.Report) -> Optional[_quark.Admin]:
    """Silos without tasks or jobs may have none, and ``--via`` is for a store that is away."""
    has_jobs = report.get("workers") or any(stored["waiting_jobs"] for stored in report["messages"].values())
    if options.via is not None or report["silos"] and not has_jobs:
        return None
    options.storage = unattended.storage(options)
    return None if options.storage is None else stores.admin(options)._native


def _text(options: Options, report: cluster_text.Report, tasks: List[str], backlog: Backlog) -> str:
    def most(usual: int) -> int:
        return sys.maxsize if options.all else usual

    count = len(report["silos"])
    parts = [
        [f"cluster {report['cluster']}: {count} {'silo' if count == 1 else 'silos'}"],
        cluster_text.problems(report),
        cluster_text.queues(backlog.queues, most(MOST)),
        cluster_text.limits(backlog.limits, most(FEW)),
        cluster_text.keys(backlog, most(FEW)),
        cluster_text.tasks(report, tasks, most(MOST)),
        cluster_text.workers(workers_of(report), most(MOST)),
        cluster_text.fitting_silos(report, with_rates=False, most=most(MOST + 2)),
        cluster_text.links(report),
    ]
    return cluster_text.joined(parts)
