"""The command ``quark follow``."""

import argparse
import sys

from ..blocking import Client
from . import output, stores
from .export_format import with_data, without_shape
from .options import Options, add_cluster, seconds

HELP = "print the entries of an actor's log as they are stored"
DESCRIPTION = """\
Follows a log through moves, restarts and crashes, and prints each entry once, as a line of JSON with its position. It ends when
the actor is deleted, or with Ctrl-C. Entries in other encodings than JSON are in the field base64."""


def _position(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text) < 2**63):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 0 on")
    return int(text)


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("actor_type", metavar="TYPE", help="the actor's type, as in Room")
    sub.add_argument("actor_id", metavar="ID", help="the actor's id, as in 7")
    sub.add_argument("log", metavar="LOG", help="the name of the log, as in lines")
    stores.add_option(sub)
    add_cluster(sub)
    where = sub.add_mutually_exclusive_group()
    where.add_argument("--start", metavar="POSITION", type=_position, help="begin at this position")
    where.add_argument("--last", metavar="N", type=_position, default=10, help="begin with the last N entries (default: 10)")
    sub.add_argument("--timeout", metavar="S", type=seconds, help="the time to reach the actor at first, in seconds (default: 30)")


def run(options: Options) -> int:
    """Prints entries until the actor is deleted."""
    options.check_discovery()
    with options.client(Client) as client:
        pages = client._native.follow(options.actor_type, options.actor_id, options.log, options.start, options.last, options.timeout)
        while True:
            encoding, entries = pages.next(None)
            if not entries:
                return 0
            for position, (_, data) in entries:
                output.write(with_data({"position": position}, "value", encoding, without_shape(encoding, data)) + b"\n")
            sys.stdout.flush()
