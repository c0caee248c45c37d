"""The command ``quark schema``."""

import argparse

from .. import _quark
from .options import Options

HELP = "print the SQL that creates Quark's tables in PostgreSQL"
DESCRIPTION = (
    "Prints the SQL that creates the schema quark, for databases in which the silos may not create it. "
    "It leaves alone what exists. For example: quark schema | psql DATABASE"
)


def add_options(sub: argparse.ArgumentParser) -> None:
    """There are no arguments."""


def run(options: Options) -> int:
    """Prints the script."""
    print(_quark.postgres_schema(), end="")
    return 0
