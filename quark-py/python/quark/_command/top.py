"""The command ``quark top``."""

import argparse
import shutil
import sys
import time
from typing import List

from . import cluster_text, observer
from .options import Options, seconds

HELP = "watch a cluster: problems, silos, methods, busy actors and events"
DESCRIPTION = """\
Shows problems, silos, methods, the busiest actors and the last events of a cluster, again and again until Ctrl-C. The
silos count requests by actor only while somebody looks."""

#: Seconds over which the first rates are measured; also the minimum refresh interval.
FIRST = 1.0


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    observer.add_options(sub)
    sub.add_argument("--interval", metavar="S", type=seconds, default=2.0, help="seconds between two looks (default: 2)")
    sub.add_argument("--once", action="store_true", help="print one report, after a second")


def run(options: Options) -> int:
    """Polls the cluster and shows it."""
    is_screen = sys.stdout.isatty() and not options.once
    with observer.connected(options) as look:
        look(None)
        time.sleep(FIRST)
        while True:
            report = look(None)
            lines = shutil.get_terminal_size((80, 24)).lines - 1 if is_screen else 60
            text = cluster_text.joined(_parts(report, lines))
            # Clears the screen.
            print(f"\x1b[H\x1b[2J{text}" if is_screen else text, flush=True)
            if options.once:
                return 0
            time.sleep(max(options.interval, FIRST))


def _parts(report: cluster_text.Report, lines: int) -> List[List[str]]:
    """Returns the parts that fit into this number of lines."""
    problems = cluster_text.problems(report)
    title = f"cluster {report['cluster']}, {time.strftime('%H:%M:%S', time.localtime(report['time']))}"
    state = ":" if problems else ": no problems" if report["silos"] else ": no silos"
    most = max(lines // 4, 3)
    head = [title + state, *problems[:most]]
    if len(problems) > most:
        head.append(f"and {len(problems) - most} more, which `quark status` shows")
    silos = cluster_text.fitting_silos(report, with_rates=True, most=max(lines // 3, 5))
    left = max(lines - len(head) - len(silos) - 6, 9) // 3
    return [
        head,
        silos,
        cluster_text.methods(report, left),
        cluster_text.actors(report, left),
        cluster_text.events(report, left),
    ]
