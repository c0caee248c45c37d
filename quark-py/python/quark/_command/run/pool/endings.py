"""The orderly end of a child: it joins its threads, runs its own ``atexit`` functions, and flushes."""

import atexit
import contextlib
import gc
import io
import logging
import os
import sys
from collections.abc import Iterable
from typing import IO, Any, NoReturn


def buffered_files() -> list[IO[Any]]:
    """Returns the files that may hold unwritten data. In a child, those that it has inherited are left out."""
    return [one for one in gc.get_objects() if type(one) is io.TextIOWrapper or type(one) is io.BufferedWriter]


def flush(files: Iterable[IO[Any]] = ()) -> None:
    """Flushes the standard streams and these files."""
    for file in (sys.stdout, sys.stderr, *files):
        with contextlib.suppress(Exception):
            if file in (sys.stdout, sys.stderr) or file.writable():  # A reader's lock may be held for ever.
                file.flush()


def skip_inherited_exit_functions(inherited: list[IO[Any]]) -> None:
    """The worker's functions may delete what it still needs. Python runs the latest first, so this one ends a fork."""
    atexit.register(_flush_and_exit, inherited)


def exit_interpreter() -> NoReturn:
    """Ends like a Python program. ``sys.exit`` would also run the ``finally`` blocks of the process that has forked."""
    with contextlib.suppress(ImportError):  # Python can be built without ctypes.
        import ctypes

        ctypes.pythonapi.Py_Exit(0)
    _flush_and_exit([])


def _flush_and_exit(inherited: list[IO[Any]]) -> NoReturn:
    try:
        logging.shutdown()
        flush([*inherited, *buffered_files()])
    finally:
        os._exit(0)
