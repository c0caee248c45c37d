"""The command ``quark status``."""

import argparse
import json

from . import actor_text, cluster_text, observer, output
from .options import Options, actor_key

HELP = "show the state of a cluster, or of one actor"
DESCRIPTION = """\
Shows the silos of a cluster with their health, and problems. The exit code is 1 if a silo does not answer, is not
healthy, or sees other silos than most do. With KEY, shows one actor: its silo, the method that it runs, the calls that wait,
its timers, reminders, messages and jobs, its last error and its state."""

#: The maximum number of silos shown without ``--all``.
MOST = 40


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY", nargs="?", help="an actor, as in Cart/ann or Cart:ann")
    observer.add_options(sub)
    sub.add_argument("--all", action="store_true", help=f"show all silos, not only {MOST}")
    sub.add_argument("--json", action="store_true", help="print JSON")


def run(options: Options) -> int:
    """Asks the silos and shows their answers."""
    key = actor_key(options, options.key) if options.key else None
    with observer.connected(options) as look:
        report = look(key)
    if options.json:
        print(json.dumps(report, indent=2))
    elif key is None:
        count = len(report["silos"])
        title = f"cluster {report['cluster']}: {count} {'silo' if count == 1 else 'silos'}"
        most = count + 1 if options.all else MOST + 2
        silos = cluster_text.fitting_silos(report, with_rates=False, most=most)
        print(cluster_text.joined([[title], cluster_text.problems(report), silos, cluster_text.links(report)]))
    else:
        print("\n".join(map(output.printable, actor_text.lines(report))))
    if key is not None:
        return 0 if report["owner"] and not report["error"] else 1
    is_well = bool(report["silos"]) and not any(problem["is_unhealthy"] for problem in report["problems"])
    return 0 if is_well else 1
