"""The process that starts the children of a worker, and kills them with their subprocesses when the worker ends.

It runs no tasks and has no threads, so it can always fork. It is either a fork of the worker, whose memory the
children then share, or a new interpreter. It adopts and reaps the orphans of tasks, which would otherwise stay zombies
under a worker that is process 1.

The worker has a socket for each child, its `Leash`. The keeper sends the process id and later the exit code through
it. A byte from the worker interrupts the child, and the socket's end kills it.
"""

import contextlib
import gc
import os
import selectors
import signal
import socket
import struct
import subprocess
import sys
import traceback
import warnings
from collections.abc import Iterator
from typing import Callable, NoReturn, Optional

from .... import _quark
from ... import output
from .endings import flush

#: Runs in a new child, with the sockets that the worker has sent for it.
Main = Callable[[list[socket.socket]], object]

INTERRUPTION = signal.SIGUSR1
_NUMBER = struct.Struct("i")
#: The seconds after which the keeper looks whether the worker lives. A fork of that may keep its sockets open.
_CHECK = 1.0
_PR_SET_CHILD_SUBREAPER = 36


class Leash:
    """The worker's hold on one child."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(True)
        self._socket = end
        if (pid := self._number()) is None:
            end.close()
            raise OSError("the keeper of the pool cannot fork, or has ended")
        self._pid = pid

    def _number(self) -> Optional[int]:
        with contextlib.suppress(OSError, struct.error):
            return int(_NUMBER.unpack(self._socket.recv(_NUMBER.size, socket.MSG_WAITALL))[0])
        return None

    def fileno(self) -> int:
        """It is readable once the child has ended."""
        return self._socket.fileno()

    def interrupt(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.send(b"!")

    def kill(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def wait(self) -> Optional[int]:
        """Returns the exit code, or minus the signal. Without a keeper, it kills the child itself and returns None."""
        with self._socket:
            if (code := self._number()) is None:
                _kill_group(self._pid)
                _reap_group(self._pid)
            return code


class Keeper:
    """The worker's side. It must be created outside of the event loop, and before the silo."""

    def __init__(self, end: socket.socket, pid: int, wait: Callable[[], object]) -> None:
        end.setblocking(True)
        self._socket, self._pid, self._wait = end, pid, wait

    @classmethod
    def forked(cls, main: Main) -> "Keeper":
        """It does not start if Quark runs in this process, which would make Quark unusable in the children."""
        ours, theirs = socket.socketpair()
        worker = os.getpid()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # It counts the idle threads of native libraries.
            pid = os.fork()
        if pid == 0:
            ours.close()
            if _quark.is_forked():
                os._exit(0)
            keep(theirs, worker, main)
        theirs.close()
        return cls(ours, pid, lambda: os.waitpid(pid, 0))

    @classmethod
    def spawned(cls, command: Callable[[int, int], list[str]]) -> "Keeper":
        """`command` takes the descriptor of the keeper's socket and the worker's process id."""
        ours, theirs = socket.socketpair()
        with theirs:
            process = subprocess.Popen(command(theirs.fileno(), os.getpid()), pass_fds=[theirs.fileno()])
        return cls(ours, process.pid, process.wait)

    def has_started(self) -> bool:
        """Waits for its start. Call it once."""
        if self._socket.recv(1):
            return True
        self.close()
        return False

    def discard(self) -> None:
        """Kills a keeper that has no children yet. After an unsafe fork, it may be unable to end by itself."""
        os.kill(self._pid, signal.SIGKILL)
        self.close()

    def fileno(self) -> int:
        """It is readable once the keeper has ended."""
        return self._socket.fileno()

    def start(self, sockets: list[socket.socket]) -> Leash:
        """Starts a child with copies of these sockets."""
        ours, theirs = socket.socketpair()
        with theirs, contextlib.suppress(OSError):  # The leash then ends at once.
            socket.send_fds(self._socket, [b"+"], [one.fileno() for one in (theirs, *sockets)])
        return Leash(ours)

    def close(self) -> None:
        """Kills the children that are left, and waits for the keeper's end."""
        with self._socket, contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)
            self._wait()


def keep(orders: socket.socket, worker: int, main: Main) -> NoReturn:
    """Is the keeper, until the worker has ended."""
    try:
        keeping = _Keeping(orders, main)
        keeping.run(worker)
    except BaseException:
        print(output.printable_lines(traceback.format_exc()), end="", file=sys.stderr)
    os._exit(0)


class _Keeping:
    """The keeper's side."""

    def __init__(self, orders: socket.socket, main: Main) -> None:
        self._orders, self._main = orders, main
        self._leashes: dict[int, socket.socket] = {}
        self._signals, self._alarm = socket.socketpair()
        self._selector = selectors.PollSelector()

    def run(self, worker: int) -> None:
        os.setsid()  # What kills the worker's process group must leave the keeper to clean up.
        _adopt_orphans()
        with open(os.devnull) as nothing:
            os.dup2(nothing.fileno(), 0)
        # A process manager may signal all processes, but the worker decides when tasks end. With `SIG_IGN`, their
        # subprocesses would ignore these signals too.
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD, INTERRUPTION):
            signal.signal(number, lambda number, frame: None)
        self._alarm.setblocking(False)
        signal.set_wakeup_fd(self._alarm.fileno())
        self._selector.register(self._orders, selectors.EVENT_READ)
        self._selector.register(self._signals, selectors.EVENT_READ)
        gc.freeze()  # A collection in a child would copy all pages.
        with contextlib.suppress(ConnectionError):  # The worker has been stopped meanwhile.
            self._orders.send(b"+")
        try:
            while os.getppid() == worker and all(map(self._attend, self._selector.select(_CHECK))):
                self._reap()
        finally:
            for pid in self._leashes:
                _kill_group(pid)
            for pid in self._leashes:
                os.waitpid(pid, 0)
                _reap_group(pid)

    def _attend(self, event: tuple[selectors.SelectorKey, int]) -> bool:
        """Returns False once the worker has closed its socket."""
        end, pid = event[0].fileobj, event[0].data
        if end is self._signals:
            self._signals.recv(4096)
        elif end is self._orders:
            order, descriptors, _, _ = socket.recv_fds(self._orders, 1, 8)
            if descriptors:
                self._start([socket.socket(fileno=descriptor) for descriptor in descriptors])
            return bool(order)
        elif _is_open(self._leashes[pid]):
            os.kill(pid, INTERRUPTION)
        else:
            self._selector.unregister(end)
            _kill_group(pid)
        return True

    def _start(self, sockets: list[socket.socket]) -> None:
        leash, *its_own = sockets
        with contextlib.suppress(OSError):  # The worker finds the leash closed.
            if (pid := os.fork()) == 0:
                self._be_child(leash, its_own)
            self._leashes[pid] = sockets.pop(0)
            self._selector.register(leash, selectors.EVENT_READ, pid)
            os.setpgid(pid, pid)
            leash.send(_NUMBER.pack(pid))
        for one in sockets:
            one.close()

    def _be_child(self, leash: socket.socket, sockets: list[socket.socket]) -> NoReturn:
        code = 1
        try:
            os.setpgid(0, 0)
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for other in (leash, self._orders, self._signals, self._alarm, *self._leashes.values()):
                other.close()
            for one in sockets:
                one.set_inheritable(False)
            self._main(sockets)
            code = 0
        except BaseException:
            print(output.printable_lines(traceback.format_exc()), end="", file=sys.stderr)
        finally:
            flush()
            os._exit(code)

    def _reap(self) -> None:
        for pid, status in _ended_children():
            if pid in self._leashes:
                _kill_group(pid)
                with self._leashes.pop(pid) as leash:
                    with contextlib.suppress(KeyError):
                        self._selector.unregister(leash)
                    with contextlib.suppress(OSError):
                        leash.send(_NUMBER.pack(os.waitstatus_to_exitcode(status)))


def _adopt_orphans() -> None:
    if sys.platform == "linux":
        with contextlib.suppress(ImportError):  # Python can be built without ctypes.
            import ctypes

            ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def _ended_children() -> Iterator[tuple[int, int]]:
    """Reaps them, and yields the process id and the status of each."""
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            yield ended


def _reap_group(group: int) -> None:
    """Waits for the members of a killed group that this process has adopted."""
    with contextlib.suppress(OSError):
        while True:
            os.killpg(group, signal.SIGKILL)  # Fails if only processes of other users are left.
            os.waitpid(-group, 0)


def _is_open(leash: socket.socket) -> bool:
    with contextlib.suppress(OSError):
        return bool(leash.recv(64))
    return False


def _kill_group(pid: int) -> None:
    """The child itself may have left its group."""
    for kill in (os.killpg, os.kill):
        with contextlib.suppress(OSError):
            kill(pid, signal.SIGKILL)
