"""The command ``quark version``."""

import argparse
import platform

from .._quark import __version__
from .options import Options

HELP = "print the versions of Quark and of its protocol"
DESCRIPTION = "Prints the version of the package, of the wire protocol and of Python."

#: The version of the wire protocol.
PROTOCOL = 1


def add_options(sub: argparse.ArgumentParser) -> None:
    """There are no arguments."""


def text() -> str:
    """Returns all versions in one line."""
    python = f"{platform.python_implementation()} {platform.python_version()}"
    system = f"{platform.system()} {platform.machine()}"
    return f"quark {__version__}, protocol {PROTOCOL}, {python}, {system}"


def run(options: Options) -> int:
    """Prints the versions."""
    print(text())
    return 0
