"""The command ``quark ring``."""

import argparse
from typing import Callable, List, NamedTuple, Optional, Tuple

from .._quark import HashRing, variable
from .._runtime.types import SiloInfo
from ..blocking import Client
from . import ring_json, ring_svg, ring_text, stores
from .options import Options, actor_key, add_cluster
from .ring_changes import Changes, Rings, check_changes, parse_silos

HELP = "show the silos of a cluster, their shares of the ring, and the owners of actors"
DESCRIPTION = """\
Shows the silos of a cluster, the share of the ring that each of them owns, and the current and next owners of the
actors given as KEY. With --joining, --leaving and --weight it also shows what would move if all these changes happened
at once. --silos and --silo describe a ring without a cluster."""


class Key(NamedTuple):
    """An actor given on the command line."""

    actor_type: str
    actor_id: str


class RingQuery(NamedTuple):
    """The data to be shown."""

    #: None if the silos are given on the command line.
    cluster: Optional[str]
    view_version: Optional[int]
    silos: List[SiloInfo]
    changes: Changes
    only_type: Optional[str]
    keys: List[Key]


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("keys", metavar="KEY", nargs="*", help="an actor, as in Counter/42 or Counter:42")
    stores.add_option(sub)
    add_cluster(sub)
    sub.add_argument("--type", metavar="TYPE", dest="only_type", help="show the ring of this actor type only")
    sub.add_argument(
        "--joining",
        metavar="ID[=VIRTUAL_NODES]",
        action="append",
        default=[],
        help="show what would move if this silo joined and served every type; may be repeated",
    )
    sub.add_argument(
        "--leaving",
        metavar="ID",
        action="append",
        default=[],
        help="show what would move if this silo left; may be repeated",
    )
    sub.add_argument(
        "--weight",
        metavar="ID=VIRTUAL_NODES",
        dest="weights",
        action="append",
        default=[],
        help="show what would move if this silo had this number of virtual nodes; may be repeated",
    )
    sub.add_argument(
        "--silos",
        metavar="ID[=VIRTUAL_NODES],...",
        action="append",
        default=[],
        type=lambda text: text.split(","),
        help="the ring of these silos, without a cluster",
    )
    sub.add_argument(
        "--silo",
        metavar="ID[=VIRTUAL_NODES]",
        dest="silos",
        action="append",
        type=lambda text: [text],
        help="like --silos, for an id with a comma; may be repeated",
    )
    sub.add_argument("--svg", metavar="FILE", help="also draw the ring and its balance into this file")
    sub.add_argument("--json", action="store_true", help="print JSON")


def run(options: Options) -> int:
    """Gets the ring and shows it."""
    keys = [Key(*actor_key(options, text)) for text in options.keys]
    offline, changes = parse_silos(options)
    if offline:
        if options.membership not in (None, variable("QUARK_MEMBERSHIP")):
            raise options.refused("--silos and --silo are for a ring without --membership")
        cluster, version, in_view = None, None, None
        silos = [SiloInfo(silo_id, "", virtual_nodes=number) for silo_id, number in sorted(offline)]
    else:
        cluster = options.cluster
        version, silos, in_view = _look(options)
    check_changes(options, changes, silos)
    query = RingQuery(cluster, version, silos, changes, options.only_type, keys)
    rings = Rings(silos, changes, in_view)
    if options.svg is not None:
        ring_svg.write(options.svg, query, rings)
    (ring_json if options.json else ring_text).show(query, rings)
    return 0


def _look(options: Options) -> Tuple[int, List[SiloInfo], Callable[[str], HashRing]]:
    client = options.client(Client)
    try:
        client.start()
        return client.view_version, client.silos(), client.ring
    finally:
        client.stop(0.0)
