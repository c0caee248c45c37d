"""The log of a worker."""

import contextlib
import faulthandler
import logging
import sys
from collections.abc import Iterator

from ... import _quark
from .. import output

log = logging.getLogger("quark.run")


def set_up(verbose: int, name: str = "") -> logging.Handler:
    """Sends the log of Quark and of the program to stderr. `name` begins its lines."""
    handler = logging.StreamHandler(sys.stderr)
    prefix = f"{name} " if name else ""
    handler.setFormatter(
        output.LogLines(f"%(asctime)s {prefix}%(levelname)s %(name)s: %(message)s", "%Y-%m-%d %H:%M:%S")
    )
    logging.root.addHandler(handler)
    logging.root.setLevel(logging.INFO)
    own = logging.getLogger("quark")
    own.handlers[:], own.propagate = [], True
    own.setLevel(logging.DEBUG if verbose else logging.NOTSET)
    return handler


@contextlib.contextmanager
def unless_program_configures(verbose: int, name: str) -> Iterator[None]:
    """Surrounds the import of a program, whose own ``basicConfig`` would have no effect beside a handler of ours."""
    with contextlib.suppress(Exception):  # The error stream may be no file.
        faulthandler.enable()
    handler = set_up(verbose, name)
    logging.root.removeHandler(handler)
    try:
        yield
    finally:
        if not logging.root.handlers:
            logging.root.addHandler(handler)


def follow_tasks(verbose: int) -> None:
    """Has each event of a task logged in one line. Starts and successes are for a person who watches."""
    _quark.log_tasks(verbose > 0 or sys.stderr.isatty())
