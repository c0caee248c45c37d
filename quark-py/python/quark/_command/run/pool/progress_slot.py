"""The newest progress of a child's task, in memory that the child shares with its worker.

1. A report costs no message. It is there whatever the child does next, even if that keeps the GIL or crashes.
2. The worker takes it before it acts on a message or on the child's end, so it keeps its place among steps and turns.
   It also takes it at each look at the child.
3. Reports go to the two halves in turn, each with a checksum. So the one before is whole while the next is written.
"""

import mmap
import os
import socket
import struct
import tempfile
import threading
import zlib
from typing import Callable, Optional, Union

_CHECKSUM = struct.Struct("=I")
#: The serial number of a report, the reference to its job, and the length of its JSON.
_HEAD = struct.Struct("=QQI")
_HALF = 20 << 10
_IN_MEMORY = "/dev/shm"


class ProgressSlot:
    """The child only puts, and the worker only takes."""

    def __init__(self, descriptor: int) -> None:
        self._memory = mmap.mmap(descriptor, 2 * _HALF)
        self._serial = self._job = 0
        self._lock = threading.RLock()  # A signal handler may report.

    @classmethod
    def offered(cls, door: socket.socket) -> Optional["ProgressSlot"]:
        """Makes one for the child behind this door. Without a folder that can be written, each report is a message."""
        try:
            with tempfile.TemporaryFile(dir=_IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None) as file:
                file.write(bytes(2 * _HALF))
                file.flush()
                slot = cls(file.fileno())
                socket.send_fds(door, [b"+"], [file.fileno()])
                return slot
        except OSError:
            door.send(b"-")
            return None

    @classmethod
    def accepted(cls, door: socket.socket) -> Optional["ProgressSlot"]:
        """Returns in the child what its worker has `offered`."""
        for descriptor in socket.recv_fds(door, 1, 1)[1]:
            with open(descriptor, "rb", buffering=0):
                return cls(descriptor)
        return None

    def put(self, job: int, json: bytes) -> bool:
        """Returns False if it does not fit, or if it comes from a thread that an earlier task has left."""
        with self._lock:
            if job < self._job or _CHECKSUM.size + _HEAD.size + len(json) > _HALF:
                return False
            self._job = job
            self._serial = serial = self._serial + 1
            report, start = _HEAD.pack(serial, job, len(json)) + json, serial % 2 * _HALF
            whole = _CHECKSUM.pack(zlib.crc32(report)) + report
            self._memory[start : start + len(whole)] = whole
        return True

    def take(self, report: Callable[[int, bytes], object]) -> None:
        """Calls the function with the newest report, unless that was taken before."""
        with self._lock:
            newest = max(self._new_in(0), self._new_in(_HALF))
            if newest:
                self._serial, job, json = newest
                report(job, json)

    def _new_in(self, half: int) -> Union[tuple[()], tuple[int, int, bytes]]:
        start = half + _CHECKSUM.size
        head = self._memory[start : start + _HEAD.size]
        serial, job, length = _HEAD.unpack(head)
        if serial <= self._serial:
            return ()
        json = self._memory[start + _HEAD.size : start + _HEAD.size + length]
        is_whole = _CHECKSUM.unpack_from(self._memory, half)[0] == zlib.crc32(head + json)
        return (serial, job, json) if is_whole else ()
