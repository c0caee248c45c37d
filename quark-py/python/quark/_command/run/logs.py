"""The log of a worker."""

import contextlib
import faulthandler
import logging
import sys
from collections.abc import Iterator
from typing import Any

from ... import _quark
from ..._runtime.logging import logger
from .. import output


class Log:
    """A logger that is looked up for each line. A program's ``dictConfig`` would disable one that exists before it."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, method: str) -> Any:
        return getattr(logger(self._name), method)


log = Log("quark.run")


def set_up(verbose: int, name: str = "") -> logging.Handler:
    """Sends the log of Quark and of the program to stderr, unless the root has a handler. `name` begins its lines."""
    handler = logging.StreamHandler(sys.stderr)
    prefix = f"{name} " if name else ""
    handler.setFormatter(
        output.LogLines(f"%(asctime)s {prefix}%(levelname)s %(name)s: %(message)s", "%Y-%m-%d %H:%M:%S")
    )
    if not logging.root.handlers:
        logging.root.addHandler(handler)
        logging.root.setLevel(logging.INFO)
    if verbose:
        logging.getLogger("quark").setLevel(logging.DEBUG)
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
    """Has the starts and successes of tasks logged too, for a person who watches."""
    if verbose or sys.stderr.isatty():
        _quark.follow_tasks()
