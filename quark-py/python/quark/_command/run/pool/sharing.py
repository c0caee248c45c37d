"""What an import shares with forks on purpose. A process that repeats the import would get its own, or fail."""

import contextlib
import gc
import re
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Optional

from .hazards import Descriptor

#: Memory and semaphores without a name, in ``/proc/self/maps``: those of ``multiprocessing``, and ``mmap(-1, …)``.
_NAMELESS_MEMORY = re.compile(rb" rw-s .*(/dev/zero|/sem\.\S+|/pym-\S+) \(deleted\)$", re.MULTILINE)
_EXCLUSIVE_LOCK = re.compile(rb"^lock:.* WRITE ", re.MULTILINE)


class Sharing:
    """Sorts the descriptors that forks would share."""

    def __init__(self, descriptors: Iterable[Descriptor]) -> None:
        self._descriptors = list(descriptors)
        self._locked = [one for one in self._descriptors if _EXCLUSIVE_LOCK.search(_read(f"fdinfo/{one.number}"))]
        self._pipes = {one.fileno() for one in _instances("multiprocessing.connection", "Connection") if not one.closed}

    def purpose(self) -> Optional[str]:
        """Names the first thing that only forks can share."""
        if self._locked:
            return f"the lock on {self._locked[0]}"
        if (
            self._pipes
            or _NAMELESS_MEMORY.search(_read("maps"))
            or _instances("multiprocessing.managers", "BaseProxy")
            or _instances("multiprocessing.shared_memory", "SharedMemory")
        ):
            return "the objects of multiprocessing or mmap"
        return None

    def accidents(self) -> list[Descriptor]:
        """Returns the descriptors that are neither harmless nor made for sharing."""
        found = sorted(one for one in self._descriptors if not one.can_be_shared() and not self._is_intended(one))
        return [one for one in found if not _leads_to_resource_tracker(one)]

    def _is_intended(self, one: Descriptor) -> bool:
        is_pipe = one.number in self._pipes and one.target.startswith("pipe:")  # A socket may lead to a server.
        return is_pipe or one in self._locked or Path(one.target).name.startswith(("pym-", "psm_"))


def _leads_to_resource_tracker(one: Descriptor) -> bool:
    """With ``spawn`` and ``forkserver``, each lock brings that pipe, to which all processes may write."""
    tracker = sys.modules.get("multiprocessing.resource_tracker")
    # `getfd` starts a tracker if none runs, so it is asked only about a descriptor that could be the tracker's.
    return (
        tracker is not None and one.target.startswith("pipe:") and one.only_writes() and one.number == tracker.getfd()
    )


def has_executor() -> bool:
    """A ``ProcessPoolExecutor`` has queues of ``multiprocessing``, from which forks would take each other's results."""
    return bool(_instances("concurrent.futures.process", "ProcessPoolExecutor"))


def _instances(module: str, name: str) -> list[Any]:
    kind = getattr(sys.modules.get(module), name, None)
    return [] if kind is None else [one for one in gc.get_objects() if issubclass(type(one), kind)]


def _read(name: str) -> bytes:
    with contextlib.suppress(OSError):
        return Path("/proc/self", name).read_bytes()
    return b""
