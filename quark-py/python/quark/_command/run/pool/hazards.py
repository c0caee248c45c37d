"""What makes a fork of the worker unsafe for tasks.

A fork lacks the threads of its parent, and shares connections, pipes and positions in files with all other forks.
Linux lists threads and descriptors in ``/proc``, including those of native libraries, which Python does not know of.
"""

import atexit
import contextlib
import fcntl
import os
import random
import stat
import sys
import sysconfig
import threading
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

_PROCESS = Path("/proc/self")
_STATELESS_DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
#: The kernel's flag for a thread that has ended, and is about to leave the list.
_PF_EXITING = 0x4
#: The state of a listening socket in ``/proc/net/tcp``.
_TCP_LISTEN = "0A"


class Descriptor(NamedTuple):
    """An open file descriptor of this process."""

    number: int
    #: A path, or a name such as ``socket:[1234]``.
    target: str

    def can_be_shared(self) -> bool:
        """True for the standard streams, and for files that are only written, such as logs."""
        if self.number <= 2 or self.target in _STATELESS_DEVICES:
            return True
        with contextlib.suppress(OSError):
            if self.only_writes() and stat.S_ISREG(os.fstat(self.number).st_mode):
                return True
            return any(os.path.sameopenfile(self.number, stream) for stream in (1, 2))
        return False

    def only_writes(self) -> bool:
        """True if it is open, but not for reading."""
        with contextlib.suppress(OSError):
            return fcntl.fcntl(self.number, fcntl.F_GETFL) & os.O_ACCMODE == os.O_WRONLY
        return False

    def listens(self) -> bool:
        """True for the socket of a TCP server."""
        for table in ("tcp", "tcp6"):
            with contextlib.suppress(OSError):
                rows = map(str.split, (_PROCESS / "net" / table).read_text().splitlines())
                if any(row[3] == _TCP_LISTEN and self.target == f"socket:[{row[9]}]" for row in rows):
                    return True
        return False

    def __str__(self) -> str:
        return {"socket": "a socket", "pipe": "a pipe"}.get(self.target.partition(":")[0], self.target)


def are_visible() -> bool:
    """Returns whether this system lists the threads and descriptors of a process."""
    return sys.platform == "linux" and (_PROCESS / "task").is_dir()


def descriptors() -> set[Descriptor]:
    found = set()
    for path in _PROCESS.glob("fd/*"):
        with contextlib.suppress(OSError):  # The descriptor of the listing is closed by now.
            found.add(Descriptor(int(path.name), os.readlink(path)))
    return found


def python_threads() -> list[str]:
    """Returns the names of the other threads that Python has started."""
    living = {int(folder.name) for folder in (_PROCESS / "task").iterdir()} - {threading.get_native_id()}
    return [thread.name for thread in threading.enumerate() if thread.native_id in living]


def native_threads() -> list[str]:
    """Returns the names of the threads of native libraries. Quark's own are left out: a fork starts them anew."""
    of_python = {threading.get_native_id(), *(thread.native_id for thread in threading.enumerate())}
    inherited_name, found = (_PROCESS / "comm").read_text(errors="replace").strip(), []
    for folder in (_PROCESS / "task").iterdir():
        with contextlib.suppress(OSError):
            name, _, fields = (folder / "stat").read_text(errors="replace").partition("(")[2].rpartition(")")
            is_own = name.startswith("quark-") and name != inherited_name
            if int(folder.name) not in of_python and not is_own and not int(fields.split()[6]) & _PF_EXITING:
                found.append(name)
    return found


def random_generators() -> list[str]:
    """Returns the global variables from which all forks would draw the same numbers.

    The generators behind the functions of ``random`` and ``numpy.random`` get a new seed in each child.
    """
    kinds: tuple[type, ...] = (random.Random,)
    if (numpy := sys.modules.get("numpy.random")) is not None:
        kinds += (numpy.Generator, numpy.RandomState)
    return [
        f"{module}.{name}"
        for module, variables in _modules()
        if module.partition(".")[0] not in ("random", "numpy")
        for name, value in variables.items()
        if issubclass(type(value), kinds) and not issubclass(type(value), random.SystemRandom)
    ]


def users_of_atexit() -> list[str]:
    """Returns the modules of the program itself, and of Sentry, that import ``atexit``.

    Python does not tell which functions are registered. Most other libraries only clean up there.
    """
    found, standard = [], sysconfig.get_path("stdlib")
    for module, variables in _modules():
        package, file = module.partition(".")[0], str(variables.get("__file__") or standard)
        is_library = package == "quark" or file.startswith(standard) or "-packages/" in file
        if package == "sentry_sdk" or not is_library:
            if any(value is atexit or value is atexit.register for value in variables.values()):
                found.append(module)
    return found


def _modules() -> Iterator[tuple[str, dict[str, object]]]:
    """Yields names and global variables. Subclasses of modules are left out, because a look may load a lazy one."""
    for name, module in list(sys.modules.items()):
        if type(module) is ModuleType:
            yield name, dict(vars(module))
