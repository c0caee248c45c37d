"""How the process of a worker ends, replaces itself, and treats its forks."""

import atexit
import os
import signal
import subprocess
import sys
from typing import NoReturn

from .. import output


class Origin:
    """How this process was started."""

    def __init__(self) -> None:
        self._folder, self._variables = os.getcwd(), dict(os.environ)
        module = getattr(getattr(sys.modules["__main__"], "__spec__", None), "name", None)
        program = sys.argv[:1] if module is None else ["-m", module.removesuffix(".__main__")]
        flags: list[str] = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
        # Python 3.9 does not keep its command line.
        self._words = [sys.executable, *getattr(sys, "orig_argv", ["", *flags, *program, *sys.argv[1:]])[1:]]

    def begin_again(self) -> NoReturn:
        """Keeps the process id, so that a container or a process manager notices nothing."""
        _clean_up()
        os.chdir(self._folder)
        os.execve(sys.executable, self._words, self._variables)


def end(code: int) -> NoReturn:
    """Exits without waiting for any thread."""
    _clean_up()
    os._exit(code)


def _clean_up() -> None:
    atexit._run_exitfuncs()
    output.finish()


def give_child_its_signals() -> None:
    """Otherwise a forked child would ignore its SIGTERM, and pass it on to the event loop of the worker."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
