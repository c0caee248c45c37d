"""The command ``quark status``."""

import argparse
import json
from typing import Any, Dict

from ..blocking import Client
from . import cluster_text, output
from .options import Options, actor_key, add_cluster

HELP = "show the state of a cluster, or the place of an actor"
DESCRIPTION = """\
Shows the silos of a cluster with their health, and problems. The exit code is 1 if a silo does not answer, is not
healthy, or sees other silos than most do. With KEY, shows which silo owns an actor, the reason, and the actor's state."""

#: The maximum number of silos shown without ``--all``.
MOST = 40


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("key", metavar="KEY", nargs="?", help="an actor, as in Cart/ann or Cart:ann")
    add_cluster(sub)
    sub.add_argument("--all", action="store_true", help=f"show all silos, not only {MOST}")
    sub.add_argument("--json", action="store_true", help="print JSON")


def run(options: Options) -> int:
    """Asks the silos and shows their answers."""
    options.check_discovery()
    key = actor_key(options, options.key) if options.key else None
    with options.client(Client) as client:
        said = client._native.look(None) if key is None else client._native.look_at_actor(None, *key)
    report: Dict[str, Any] = json.loads(said)
    if options.json:
        print(json.dumps(report, indent=2))
    elif key is None:
        count = len(report["silos"])
        title = f"cluster {report['cluster']}: {count} {'silo' if count == 1 else 'silos'}"
        most = count + 1 if options.all else MOST + 2
        silos = cluster_text.fitting_silos(report, with_rates=False, most=most)
        print(cluster_text.joined([[title], cluster_text.problems(report), silos]))
    else:
        print("\n".join(map(output.printable, _actor_lines(report))))
    if key is not None:
        return 0 if report["owner"] and not report["error"] else 1
    is_well = bool(report["silos"]) and not any(problem["is_unhealthy"] for problem in report["problems"])
    return 0 if is_well else 1


def _actor_lines(report: Dict[str, Any]) -> "list[str]":
    name = f"{report['actor_type']}/{report['actor_id']}"
    if report["owner"] is None:
        return [f"{name} has no owner: no silo serves {report['actor_type']}"]
    lines = [f"{name} belongs to {report['owner']} at {report['endpoint']}"]
    serving = f"one of {report['serving']} silos that serve" if report["serving"] > 1 else "the only silo that serves"
    lines.append(f"reason: {report['owner']} owns position {report['position']} of the ring, and is {serving} the type")
    if not report["is_placed_by_ring"]:
        lines.append("calls may go to other silos, because the type has another placement policy")
    if report["next_owners"]:
        lines.append(f"next owners: {', '.join(report['next_owners'])}")
    if report["error"]:
        lines.append(f"the owner does not answer: {report['error']}")
    elif report["live"] is None:
        lines.append("not live: its next request starts it, unless a handler serves the type")
    else:
        lines.append(_life(report["live"]))
    return lines


def _life(live: Dict[str, Any]) -> str:
    parts = [f"live for {cluster_text.duration(live['age'])}", live["phase"]]
    if live["turn"] is not None:
        parts[-1] += f" for {live['turn']:.1f} s"
    elif live["idle"] is not None:
        parts[-1] += f" for {cluster_text.duration(live['idle'])}"
    parts.append(f"{live['waiting']} requests wait")
    if live["state"] is not None:
        parts.append(f"state of {live['state']:,} bytes")
    return ", ".join(parts)
