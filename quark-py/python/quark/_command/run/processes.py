"""How the process of a worker ends, replaces itself, and treats its forks."""

import contextlib
import os
import signal
import socket
import sys
from collections.abc import Collection
from typing import NoReturn, Optional

from ... import _quark
from ..._fence import interpreter
from .. import output


class Origin:
    """How this process was started."""

    def __init__(self) -> None:
        self._folder, self._variables = os.getcwd(), dict(os.environ)
        self._words = [sys.executable, *interpreter.arguments()]
        _quark.spare_present_descendants()

    def begin_again(self) -> NoReturn:
        """Keeps the process id, so that a container or a process manager notices nothing."""
        _clean_up()
        os.chdir(self._folder)
        os.execve(sys.executable, self._words, self._variables)


def end(code: int) -> NoReturn:
    """Exits without waiting for any thread."""
    _clean_up()
    os._exit(code)


def end_with_descendants(code: int) -> NoReturn:
    """The same after a stop that has cut code off, whose programs would work beside the next run of its job."""
    _clean_up()
    abort(code)


def abort(code: int) -> NoReturn:
    """The same at once, without the exit functions."""
    _quark.kill_descendants()
    os._exit(code)


def _clean_up() -> None:
    interpreter.run_exit_functions()
    output.finish()


def give_child_its_signals() -> None:
    """Otherwise a forked child would ignore its SIGTERM, and pass it on to the event loop of the worker."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def close_ports(ports: Collection[int]) -> None:
    """In a forked child, lets go of the sockets at these ports, which the worker's successor will need."""
    with contextlib.suppress(OSError), open(os.devnull) as nothing:
        for descriptor in map(int, os.listdir("/dev/fd")):
            if _port_of(descriptor) in ports:
                # The number stays taken, because the native module still has it.
                os.dup2(nothing.fileno(), descriptor, inheritable=False)


def _port_of(descriptor: int) -> Optional[int]:
    with contextlib.suppress(OSError):
        timeout = socket.getdefaulttimeout()
        socket.setdefaulttimeout(None)  # It would change the mode of a socket that the parent still uses.
        try:
            end = socket.socket(fileno=descriptor)
        finally:
            socket.setdefaulttimeout(timeout)
        try:
            return int(end.getsockname()[1]) if end.family in (socket.AF_INET, socket.AF_INET6) else None
        finally:
            end.detach()
    return None
