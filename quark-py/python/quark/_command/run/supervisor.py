"""Runs silos in processes of their own, and restarts them after a crash, a change of the program, or SIGHUP."""

import contextlib
import json
import math
import os
import signal
import socket
import subprocess
import sys
import time
from types import FrameType
from typing import Dict, List, Optional

from ... import _quark
from ..._silo.base import LIMITED_DRAIN
from .. import suggestions
from ..silo import SIGNAL_DEBOUNCE
from .life import COMMITTING, DRAIN, EMPTY, STARTED, STOPPING
from .logs import log
from .service import Service, tell_systemd
from .sources import Sources

#: Seconds between two looks at the workers.
_POLL = 0.05
#: Seconds before a worker that has ended is started again.
_RESTART_PAUSE = 1.0
#: Seconds beyond the drain time after which a worker that does not stop is killed.
_GRACE = 8.0
#: With `-c`, a file in the folder could replace a module of Python before Quark is imported.
_WORKER = f"import sys; sys.path[:] = filter(None, sys.path); from {__package__}.worker import main; sys.exit(main())"


class _Worker:
    """The process of one silo. Without a `name`, it only imports the program, and ends."""

    def __init__(self, service: Service, variables: Dict[str, str], greets: bool, name: Optional[str]) -> None:
        self._socket, theirs = socket.socketpair()
        self._socket.setblocking(False)
        self._said = ""
        self._ended_at: Optional[float] = None
        self._problem = ""
        self._given_drain = service.drain
        self._committed_at = -math.inf
        #: The time at which it was told to stop.
        self.stopped_at: Optional[float] = None
        with theirs:
            given = [sys.argv[0], suggestions.prefix, theirs.fileno(), service, greets, name]
            line = [sys.executable, "-c", _WORKER, json.dumps(given)]
            # In a session of its own, so that only the supervisor gets Ctrl-C.
            self.process = subprocess.Popen(line, env={**os.environ, **variables}, pass_fds=[theirs.fileno()], start_new_session=True)

    def _listen(self) -> None:
        with contextlib.suppress(OSError):
            self._said += self._socket.recv(400).decode()
        if COMMITTING in self._said:
            self._said, self._committed_at = self._said.replace(COMMITTING, ""), time.monotonic()

    def has_started(self) -> bool:
        self._listen()
        return STARTED in self._said

    def has_found_no_work(self) -> bool:
        return EMPTY in self._said

    def ended_for(self) -> Optional[float]:
        """Returns the seconds since its end was noticed; None while it runs."""
        if self._ended_at is None and self.process.poll() is not None:
            self._ended_at = time.monotonic()
            self._listen()
            self._socket.close()
        return None if self._ended_at is None else time.monotonic() - self._ended_at

    def is_overdue(self) -> bool:
        """Returns true if it should have stopped by now. One that has not started has no tasks to wait for."""
        if self.stopped_at is None:
            return False
        has_started, told = self.has_started(), self._said.partition(DRAIN)[2].partition(" ")[0]
        drain = float(told) if told else self._given_drain or math.inf
        if drain == math.inf and not has_started:
            drain = LIMITED_DRAIN
        return time.monotonic() >= max(self.stopped_at + drain, self._committed_at) + _GRACE

    def serves(self) -> bool:
        return self.has_started() and self.stopped_at is None and self.ended_for() is None

    def report(self, problem: str) -> None:
        """Has its silo name a problem in its health; none if it is empty."""
        if problem != self._problem:
            self._problem = problem
            with contextlib.suppress(OSError):
                self._socket.send(f"{problem}\n".encode())

    def stop(self) -> None:
        self.stopped_at = self.stopped_at or time.monotonic()
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)


class Supervisor:
    """Keeps one worker for each set of variables running."""

    def __init__(self, service: Service, silos: List[Dict[str, str]], reloads: bool) -> None:
        self._service = service
        # Python takes a cached module for current if size and second of its file are the same.
        self._silos = [{**silo, "PYTHONDONTWRITEBYTECODE": "1"} if reloads else silo for silo in silos]
        self._sources = Sources(service.targets) if reloads else None
        self._workers: List[_Worker] = []
        #: The workers that an update has yet to replace.
        self._outdated: List[_Worker] = []
        #: Tries the import of the new program, which precedes an update.
        self._trial: Optional[_Worker] = None
        self._needs_trial = self._has_failed_trial = False
        #: By index, the exit codes of the workers whose last start has failed.
        self._failed: Dict[int, int] = {}
        self._ends_with_terminal = _has_terminal() and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN
        self._signalled_at: Optional[float] = None

    def run(self) -> int:
        """Returns the exit code: after a signal, when ``--until-empty`` finds no work, or if the first start fails without ``--reload``."""
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self._signalled)
        signal.signal(signal.SIGHUP, self._hung_up)
        try:
            while self._signalled_at is None:
                code = self._serve()
                self._stop_all()
                if code is not None and self._sources is None:
                    return code
                if code is not None:
                    log.error("the program does not start; waiting for a change")
                    while not self._is_interrupted():
                        time.sleep(_POLL)
            return 0
        finally:
            for worker in filter(None, [*self._workers, self._trial]):
                worker.process.kill()

    def _serve(self) -> Optional[int]:
        """Runs the workers until a signal or a change. Returns an exit code if one of them does not start, or finds no work."""
        self._workers = [self._start(index, greets=index == 0) for index in range(len(self._silos))]
        is_up, self._failed = False, {}
        while not self._is_interrupted():
            for index, worker in enumerate(self._workers):
                ended_for = worker.ended_for()
                if worker.has_found_no_work():
                    return 0
                if ended_for is not None and not is_up and not worker.has_started():
                    return max(worker.process.returncode, 1)
                self._attend(index, worker)
            self._update()
            self._report()
            self._reap_orphans()
            if not is_up and all(worker.has_started() for worker in self._workers):
                is_up = True
                tell_systemd(STARTED)
            time.sleep(_POLL)
        if self._signalled_at is not None:
            tell_systemd(STOPPING)
        return None

    def _attend(self, index: int, worker: _Worker) -> None:
        """Replaces a worker that has ended."""
        ended_for = worker.ended_for()
        if worker.has_started():
            self._failed.pop(index, None)
        elif ended_for is not None:
            self._failed[index] = worker.process.returncode
        if ended_for is None:
            if worker.is_overdue():
                self._kill(index, worker)
        elif worker.stopped_at is not None:
            self._workers[index] = self._start(index, greets=False)
        elif ended_for >= _RESTART_PAUSE:
            log.warning("worker %d has ended with the code %d, and starts again", index + 1, worker.process.returncode)
            worker.stop()
            self._workers[index] = self._start(index, greets=False)

    def _update(self) -> None:
        """Stops the next outdated worker, if all serve. So a program that does not start takes only one of them."""
        if self._outdated and self._is_importable() and all(worker.serves() for worker in self._workers):
            worker = self._outdated.pop(0)
            if worker in self._workers:
                log.info("updating worker %d of %d", self._workers.index(worker) + 1, len(self._workers))
                worker.stop()

    def _is_importable(self) -> bool:
        """Returns true once a trial has imported the program. One that has failed is repeated."""
        if self._trial is not None and (ended_for := self._trial.ended_for()) is not None:
            self._has_failed_trial = self._trial.process.returncode != 0
            self._needs_trial |= self._has_failed_trial and ended_for >= _RESTART_PAUSE
        if self._needs_trial:
            if self._trial is not None:
                self._trial.process.kill()
                self._trial.process.wait()
            self._needs_trial, self._trial = False, _Worker(self._service, self._silos[0], False, None)
        return self._trial is not None and self._trial.ended_for() is not None and self._trial.process.returncode == 0

    def _report(self) -> None:
        """A worker that does not start is in no cluster, so another one names it."""
        problem = ""
        if self._has_failed_trial:
            problem = "the new program cannot be imported, so the workers keep the old one; the log of `quark run` has the reason"
        for index, code in sorted(self._failed.items())[:1]:
            name = self._silos[index]["QUARK_SILO_ID"]
            problem = f"the worker {name} does not start, and ends with the code {code}; the log of `quark run` has the reason"
        for worker in filter(_Worker.serves, self._workers):
            worker.report(problem)
            problem = ""

    def _reap_orphans(self) -> None:
        """As process 1, the supervisor adopts what its workers leave behind."""
        if sys.platform == "linux":
            workers = {worker.process.pid for worker in filter(None, [*self._workers, self._trial])}
            with contextlib.suppress(ChildProcessError):
                while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and ended.si_pid not in workers:
                    os.waitpid(ended.si_pid, 0)

    def _start(self, index: int, greets: bool) -> _Worker:
        service = self._service._replace(launch=self._service.launch._replace(position=index))
        return _Worker(service, self._silos[index], greets, f"[{index + 1}]" if len(self._silos) > 1 else "")

    def _is_interrupted(self) -> bool:
        changed = self._sources and self._sources.changed()
        if changed:
            log.info("%s has changed; restarting", changed)
        return bool(changed) or self._signalled_at is not None

    def _stop_all(self) -> None:
        for worker in self._workers:
            worker.stop()
        while running := [(index, worker) for index, worker in enumerate(self._workers) if worker.ended_for() is None]:
            for index, worker in running:
                if worker.is_overdue():
                    self._kill(index, worker)
            time.sleep(_POLL)

    def _kill(self, index: int, worker: _Worker) -> None:
        log.error("worker %d does not stop, and is killed", index + 1)
        with contextlib.suppress(OSError):
            os.killpg(worker.process.pid, signal.SIGKILL)
        worker.process.wait()

    def _hung_up(self, number: int, frame: Optional[FrameType]) -> None:
        """Begins an update, unless the signal means that the terminal was closed."""
        if self._ends_with_terminal and not _has_terminal():
            self._signalled_at = self._signalled_at or time.monotonic()
        else:
            self._outdated, self._needs_trial = list(self._workers), True

    def _signalled(self, number: int, frame: Optional[FrameType]) -> None:
        if self._signalled_at is None:
            self._signalled_at = time.monotonic()
        elif time.monotonic() - self._signalled_at > SIGNAL_DEBOUNCE:
            _quark.kill_descendants()
            raise SystemExit(128 + number)


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY))
    except OSError:
        return False
    return True
