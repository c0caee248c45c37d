"""Runs one case: starts its worker and its caller, and times the part that the case marks."""

from __future__ import annotations

import contextlib
import itertools
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import callers
import program
import quark
from quark.admin import Admin

COMMAND = (sys.executable, "-m", "quark")
FOLDER = Path(__file__).parent


class Case(NamedTuple):
    name: str
    run: Callable[[Trial, int], None]
    size: int
    #: Whether the interfaces are those of the worker. The caller is then `def`, and otherwise the worker is `async`.
    is_of_worker: bool
    interfaces: tuple[str, ...]
    #: The most by which ten times the size may multiply its time.
    most_growth: int

    def settings(self) -> Iterator[tuple[str, str]]:
        """Yields interfaces with stores. The bindings lie above the stores, so only the first one meets all of them."""
        for interface in self.interfaces:
            yield interface, "PostgreSQL"
            if interface == self.interfaces[0] and interface not in callers.IN_TRANSACTIONS:
                yield from ((interface, "SQLite"), (interface, "Redis"))
            elif interface == "SQLAlchemy" and not self.is_of_worker:
                # Its work then waits for the commit, as Django's does.
                yield interface, "SQLite"


def check(value: object, expected: object) -> None:
    if value != expected:
        raise AssertionError(f"got {str(value)[:200]}, and not {str(expected)[:200]}")


def _memory(key: str, process: object) -> int:
    with open(f"/proc/{process}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) * 1024 for line in status if line.startswith(key))


class Trial(contextlib.ExitStack):
    def __init__(self, case: Case, interface: str, url: str, programs: Path) -> None:
        super().__init__()
        self._case, self.interface, self.url, self._programs = case, interface, url, programs
        self._ids, self._figures = itertools.count(), {}

    def __enter__(self) -> Trial:
        worker, caller = (self.interface, "def") if self._case.is_of_worker else ("async", self.interface)
        natives = {"Rust": self._programs / "features", "C++": self._programs / "features-cpp"}
        pool = ("--pool", "process") if worker == "pool" else ()
        command = (
            (natives[worker], "work") if worker in natives else (*COMMAND, "run", "program", "--queue=default", *pool)
        )
        self._worker = self.process(*command, QUARK_BENCH_INTERFACE=worker, QUARK_QUEUES="default")
        # The worker creates the store.
        for _ in range(500):
            with contextlib.suppress(quark.QuarkError):
                check(program.empty.start(7).result(30), 7)
                break
            time.sleep(0.02)
        self.admin = Admin()
        self.caller = (
            callers.Native(self.process(natives[caller], "call"))
            if caller in natives
            else callers.IN_PYTHON.get(caller, callers.Blocking)(self.url)
        )
        return self

    def process(self, *command: Any, **variables: str) -> subprocess.Popen[str]:
        """Starts a process that ends with the trial, also if that is killed."""
        command = ("setpriv", "--pdeathsig=KILL", *command)
        pipe, environment = subprocess.PIPE, {**os.environ, **variables}
        started = subprocess.Popen(
            command, cwd=FOLDER, env=environment, text=True, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL
        )
        self.enter_context(started)
        self.callback(started.kill)
        return started

    def measure(self, size: int) -> dict[str, float]:
        self._case.run(self, size)
        return self._figures

    @contextlib.contextmanager
    def timed(self, commits: float, *, seconds: float = 0, waits: float = 0) -> Iterator[None]:
        """Times a block whose floor is `commits` starts of a task by one blocking caller, and `seconds`.

        `waits` is the time for which the block must do nothing, and does not count.
        """
        commit = statistics.median(_duration(lambda: program.yardstick.start(0)) for _ in range(41))
        processes = ("self", self._worker.pid)
        for process in processes:
            Path(f"/proc/{process}/clear_refs").write_text("5", encoding="ascii")
        before, began = sum(_memory("VmRSS", process) for process in processes), time.perf_counter()
        yield
        self._figures = {
            "seconds": time.perf_counter() - began - waits,
            "floor": commits * commit + seconds,
            "bytes": max(0, sum(_memory("VmHWM", process) for process in processes) - before),
        }

    def new_id(self) -> str:
        return f"id-{next(self._ids)}"

    def run(self, starts: Iterable[Any], *tasks: Any) -> list[Any]:
        """Starts jobs in bulk, and waits until the last has ended and none of these tasks is left."""
        jobs = quark.start_many(starts)
        with contextlib.suppress(quark.JobFailed, quark.JobCancelled):
            jobs[-1].result(600)
        self.wait_until_none("open", *tasks)
        return jobs

    def wait_until_none(self, status: str, *tasks: Any) -> None:
        while any(next(iter(self.admin.jobs(task, status=status)), None) for task in tasks):
            time.sleep(0.005)

    def command(self, *arguments: str) -> str:
        """Returns what a command prints, also if it reports a problem."""
        return subprocess.run((*COMMAND, *arguments), cwd=FOLDER, text=True, capture_output=True).stdout

    def bare_command(self) -> float:
        """Returns the seconds that a command needs only to start."""
        return _duration(lambda: self.command("version"))


def _duration(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began
