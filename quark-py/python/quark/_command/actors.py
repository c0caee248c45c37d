"""The command ``quark actors``."""

import argparse
import json
from typing import Any, Dict, List, NamedTuple, Optional, Tuple

from .._runtime.errors import QuarkError
from .._runtime.types import SiloInfo, SiloStatus
from ..blocking import Client
from . import output, stores
from .options import Options, add_cluster, seconds

#: The text output lists methods only if there are at most this many types.
FEW = 10

HELP = "show the tasks and actor types with their silos and methods"
DESCRIPTION = f"""\
Shows the tasks and actor types, the silos that run each, and its methods. Without TYPE, the methods are shown only if
there are at most {FEW} types. Types served by handlers are not listed."""


class ActorType(NamedTuple):
    """A type that silos run as actors."""

    name: str
    silos: List[str]
    #: Names and signatures; None if unknown.
    methods: Optional[List[Tuple[str, str]]]


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("only_type", metavar="TYPE", nargs="?", help="show this type only")
    stores.add_option(sub)
    add_cluster(sub)
    sub.add_argument("--timeout", metavar="S", type=seconds, help="the timeout of a call, in seconds (default: 30)")
    sub.add_argument("--json", action="store_true", help="print JSON, with the methods of all types")


def run(options: Options) -> int:
    """Asks for the methods and shows them."""
    options.check_discovery()
    client = options.client(Client)
    try:
        client.start()
        silos = [silo for silo in client.silos() if silo.status == SiloStatus.ACTIVE]
        names = _names(options, silos)
        has_methods = options.json or len(names) <= FEW
        calls = [(name, "quark", "quark.methods") for name in names if has_methods]
        replies = client.call_many(calls, timeout=options.timeout, return_exceptions=True)
    finally:
        client.stop(0.0)  # No calls are in progress.
    methods = {call[0]: json.loads(reply) for call, reply in zip(calls, replies) if isinstance(reply, bytes)}
    types = [
        ActorType(name, [silo.silo_id for silo in silos if name in silo.actors], methods.get(name)) for name in names
    ]
    (_print_json if options.json else _print_text)(options.cluster, types)
    for reply in replies:
        if isinstance(reply, QuarkError):  # Raised last, so that the other types are still shown.
            raise reply
    return 0


def _names(options: Options, silos: List[SiloInfo]) -> List[str]:
    """Returns the types to be shown."""
    names = sorted({name for silo in silos for name in silo.actors})
    if options.only_type is None:
        return names
    if options.only_type not in names:
        others = f"; there are {', '.join(names)}" if names else ""
        raise options.refused(output.printable(f"no silo runs actors of type {options.only_type}{others}"))
    return [options.only_type]


def _print_json(cluster: str, types: List[ActorType]) -> None:
    said: List[Dict[str, Any]] = [
        {
            "type": name,
            "silos": silos,
            "methods": methods and [{"name": method, "signature": signature} for method, signature in methods],
        }
        for name, silos, methods in types
    ]
    print(json.dumps({"cluster": cluster, "types": said}, indent=2))


def _print_text(cluster: str, types: List[ActorType]) -> None:
    parts = [] if types else [f"no silo in cluster {cluster} runs actors"]
    for name, silos, methods in types:
        lines = [f"{name} on {', '.join(silos)}", *(f"  {method}{signature}" for method, signature in methods or ())]
        parts.append("\n".join(map(output.printable, lines)))
    has_methods = any(kind.methods for kind in types)
    print(("\n\n" if has_methods else "\n").join(parts))
