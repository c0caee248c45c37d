"""A worker's silo, from its start to its stop."""

import asyncio
import contextlib
import functools
import logging
import math
import os
import signal
import socket
import sys
import threading
import time
from types import FrameType
from typing import Any, Callable, NamedTuple, NoReturn, Optional

from ... import _quark
from ..._runtime import unwinding
from ..._runtime.errors import NotRunningError, QuarkError
from ..._silo import local_cluster, stores
from ..._silo.asyncio_api import Silo
from ..._silo.base import DEFAULT_DRAIN, LIMITED_DRAIN
from .. import output, suggestions
from ..options import UsageError
from ..silo import SIGNAL_DEBOUNCE
from . import processes
from .logs import log

#: What a silo tells its supervisor, in the words of systemd.
STARTED, STOPPING = "READY=1", "STOPPING=1"
#: Precedes those for a supervisor, with the seconds that a stop may take, or `inf`.
DRAIN = "DRAIN="
#: Repeated for a supervisor while a stop waits for a commit, which takes none of that time.
COMMITTING = "COMMITTING=1"
#: Tells a supervisor that the work is done, so that all its workers stop.
EMPTY = "EMPTY=1"
#: A store counts as empty after this many looks without work, with these seconds between them. One look is no snapshot,
#: and a new silo has yet to give the schedules that are due their jobs.
_EMPTY_LOOKS, _EMPTY_INTERVAL = 8, 0.25
#: Seconds between two looks whether the silo is ready.
_POLL = 0.02
#: Seconds between two looks whether it can still run tasks.
_CHECK = 1.0
#: The least time that the tasks and threads of the event loop get after the stop, in seconds.
_LAST_WAIT = 2.0
#: A worker that lacks a task waits this many seconds for a moment without jobs. Then it takes no further ones.
_PATIENCE = 30.0

#: Set by a framework. Returns the tasks that have jobs, and that a new worker would have. It may block.
find_new_tasks: Optional[Callable[[], list[Any]]] = None


class Manager(NamedTuple):
    """What has started a worker: the command itself, or its supervisor."""

    tell: Callable[[str], object]
    #: Ends this process for a new one, without waiting for its threads.
    replace: Callable[[], NoReturn]
    #: The end of a supervisor's socket stops the worker. Each line from there is the problem of others, or empty.
    supervisor: Optional[socket.socket] = None
    #: False for all workers of a command but one.
    greets: bool = True
    #: Begins the worker's lines in the log.
    name: str = ""


def own_tasks(options: dict[str, Any]) -> list[str]:
    """Returns the names of the tasks whose queues a silo with these options takes."""
    queues = options.get("queues")
    return [task.name for task in options["tasks"] if not queues or task.queue in queues]


class Life:
    """Created on the event loop, with the options of the silo."""

    def __init__(self, options: dict[str, Any], manager: Manager, until_empty: bool) -> None:
        self._tell, self._supervisor, self._greets = manager.tell, manager.supervisor, manager.greets
        self._types = [getattr(actor, "func", actor).type_name for actor in options["actors"]]
        self._handled = [*(options.get("handlers") or ()), *["*"] * (options.get("handler") is not None)]
        self._storage = options.get("storage") or "memory://"
        self.has_lasting_store = not (isinstance(self._storage, str) and self._storage.startswith("memory:"))
        if until_empty and not (self.has_lasting_store and isinstance(self._storage, str)):
            problem = "--until-empty needs tasks or actors, and a store in SQLite, PostgreSQL or Redis"
            raise UsageError(problem, "quark run")
        self._until_empty, self._queues = until_empty, list(options.get("queues") or ())
        self._queue_of = {**dict.fromkeys(self._types), **{task.name: task.queue for task in options["tasks"]}}
        self._tasks = own_tasks(options) or [task.name for task in options["tasks"]]
        self._work = own_tasks(options) or [f"the queue {queue}" for queue in options.get("queues") or ()]
        self.longest_grace: float = max((task._definition.grace or 0 for task in options["tasks"]), default=0)
        self._leave = asyncio.Event()
        self._signalled_at: Optional[float] = None
        self._has_given_up = self._had_tasks = False
        self._stopped_at, self._parent = 0.0, os.getppid()
        try:
            self.silo = Silo.from_env(**options)
        except TypeError as error:
            hint = ", and run that as MODULE:NAME" if "functools.partial" in str(error) else ""
            raise UsageError(output.printable(f"{error}{hint}"), "quark run") from error
        #: The seconds for which a stop waits for tasks.
        self._limit = math.inf if self.silo._drain is DEFAULT_DRAIN else self.silo._drain

    def give_up(self, reason: str) -> None:
        """Stops as after a signal, because this process can no longer do its work."""
        if not self._leave.is_set():
            log.error("%s, so this worker stops and is replaced", reason)
            self._has_given_up = True
            self._leave.set()

    @property
    def needs_replacement(self) -> bool:
        """True if it has given up, and nobody has told it to stop since."""
        return self._has_given_up and self._signalled_at is None

    @property
    def was_told_to_stop(self) -> bool:
        return self._signalled_at is not None or self._leave.is_set() and not self._has_given_up

    @property
    def has_cut_off_tasks(self) -> bool:
        """True after a stop that has left the code of tasks running, although other workers may have them now."""
        is_late = time.monotonic() >= self._stopped_at + self._limit
        return self.silo._native.has_lost_threads or self._had_tasks and is_late

    async def run(self) -> None:
        """Runs the silo until it is told to stop, or gives up."""
        loop, supervisor = asyncio.get_running_loop(), self._supervisor
        os.register_at_fork(after_in_child=processes.give_child_its_signals)
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self._leave.set)
            signal.signal(number, self._signalled)  # Runs even while a method blocks the loop.
        if supervisor is not None:
            loop.add_reader(supervisor, self._hear, supervisor)
            # One grace is for the tasks that are cut off, and one for the end of the pool's processes.
            self._tell(f"{DRAIN}{self._limit + 2 * self.longest_grace:f} ")
        starting, leaving = asyncio.ensure_future(self._start()), asyncio.ensure_future(self._leave.wait())
        finding = asyncio.ensure_future(self._watch_store(starting))
        try:
            await asyncio.wait([starting, leaving], return_when=asyncio.FIRST_COMPLETED)
            if starting.done():
                starting.result()
                while not (await asyncio.wait([leaving], timeout=_CHECK))[0]:
                    self._check_threads()
            self._close_tasks()
            if not self.needs_replacement:
                self._tell(STOPPING)
        finally:
            if supervisor is not None:
                loop.remove_reader(supervisor)
            starting.cancel()
            leaving.cancel()
            finding.cancel()
            self._stopped_at = time.monotonic()
            telling = asyncio.ensure_future(self._watch_stop())
            try:
                with unwinding.before_exit(self.silo._native):
                    await self.silo.stop()
            finally:
                telling.cancel()

    async def _watch_stop(self) -> None:
        """A worker whose supervisor was killed ends too, because nobody else would limit its stop."""
        end = time.monotonic() + LIMITED_DRAIN
        while self._supervisor is not None:
            await asyncio.sleep(_CHECK)
            if self.silo._native.is_committing:
                self._tell(COMMITTING)
            elif os.getppid() != self._parent and time.monotonic() >= end:
                processes.abort(1)

    async def _watch_store(self, starting: "asyncio.Future[None]") -> None:
        """Ends the worker when the store has jobs of a task that it lacks, or with ``--until-empty`` no work."""
        await asyncio.wait([starting])
        empty_looks = 0
        while self.has_lasting_store and (find_new_tasks or self._until_empty):
            if find_new_tasks and (tasks := await asyncio.to_thread(find_new_tasks)):
                return await self._replace_for_new_tasks(tasks)
            empty_looks = empty_looks + 1 if self._until_empty and await self._is_empty() else 0
            if empty_looks == _EMPTY_LOOKS:
                log.info("no job is ready or running, so this worker stops")
                self._tell(EMPTY)
                return self._leave.set()
            await asyncio.sleep(_EMPTY_INTERVAL if empty_looks else _CHECK)

    async def _is_empty(self) -> bool:
        """A store that is away may have work. The silo reports its trouble."""
        native = self.silo._native
        with contextlib.suppress(QuarkError):
            if not native.running_tasks():
                return not await asyncio.to_thread(_quark.Admin.has_work, native, self._queue_of, self._queues)
        return False

    async def _replace_for_new_tasks(self, tasks: list[Any]) -> None:
        """A silo's tasks are fixed at its start. No running job is cut off for this."""
        text = "%s has jobs, but was not imported at the start, so this worker starts again when its jobs have ended"
        log.warning(f"{text} (hint: import it in a tasks.py)", ", ".join(task.name for task in tasks))
        native, end = self.silo._native, time.monotonic() + _PATIENCE
        while native.running_tasks() and time.monotonic() < end:
            await asyncio.sleep(_POLL)
        native.close_tasks()
        while native.running_tasks():
            await asyncio.sleep(_POLL)
        self._has_given_up = True
        self._leave.set()

    def _check_threads(self) -> None:
        """A store in memory would be lost with the process, so then the silo's health must do."""
        if not self._tasks or not self.has_lasting_store:
            return
        if self.silo._native.has_lost_all_threads:
            self.give_up("tasks that hang hold all threads")
        elif stores.framework is not None and stores.framework.has_lost_all_connections():
            self.give_up("tasks that hang hold all connections for jobs")

    def _close_tasks(self) -> None:
        self.silo._native.close_tasks()
        self._had_tasks = bool(self.silo._native.running_tasks())
        if self._had_tasks and self._signalled_at is not None and sys.stderr.isatty():
            logging.getLogger("quark.task").info("Ctrl-C again ends the running tasks now")

    def limit_end_of_loop(self) -> threading.Timer:
        """A function of ``asyncio.to_thread`` must not outlast the drain time: its job may run elsewhere by then."""

        def end() -> None:
            log.warning("tasks or threads of the event loop still run after the drain time, and end with the process")
            processes.end_with_descendants(0)

        timer = threading.Timer(max(self._stopped_at + self.silo._drain - time.monotonic(), _LAST_WAIT), end)
        timer.daemon = True
        timer.start()
        return timer

    def _hear(self, supervisor: socket.socket) -> None:
        said = b""
        with contextlib.suppress(OSError):
            said = supervisor.recv(1 << 16)
        if not said:
            return self._leave.set()
        with contextlib.suppress(NotRunningError):
            self.silo._native.set_problem(said.decode(errors="replace").splitlines()[-1] or None)

    async def _start(self) -> None:
        await self.silo.start()
        with contextlib.suppress(NotRunningError):
            os.register_at_fork(after_in_child=functools.partial(processes.close_ports, self._ports()))
            # Like /readyz, this does not wait for `min_silos`, because the next silo may be started only afterwards.
            while self.silo._native.not_ready_reason() is not None:
                await asyncio.sleep(_POLL)
            self._tell(STARTED)
            await self.silo.ready()
            if self._greets:
                print("\n".join(map(output.printable, self._greeting())), flush=True)

    def _ports(self) -> set[int]:
        gossip = (one.labels.get("quark.gossip") for one in self.silo.silos() if one.silo_id == self.silo.silo_id)
        endpoints = filter(None, (self.silo.endpoint, self.silo.http_endpoint, *gossip))
        return {int(endpoint.rpartition(":")[2]) for endpoint in endpoints}

    def _greeting(self) -> list[str]:
        stored = "states" if self._types else "jobs"
        place = f"; {stored} are in {_place_of(self._storage)}" if self._types or self._tasks else ""
        lines = [f"running {', '.join([*self._types, *self._handled, *self._work])}{place}"]
        if self.silo.http_endpoint:
            lines.append(f"the page is at http://{self.silo.http_endpoint}")
        if local_cluster.runs():
            lines.append("in another terminal, in this folder:")
            if self._types:
                commands = "actors", f"call {self._types[0]} ID METHOD", "top"
            elif self._tasks:
                commands = f"call {self._tasks[0]} ARGUMENT…", "jobs list", "top"
            else:
                commands = "status", f"call {self._handled[0].replace('*', 'TYPE')} ID METHOD", "top"
            lines += [f"  {suggestions.program()} {words}" for words in commands]
        return lines

    def _signalled(self, number: int, frame: Optional[FrameType]) -> None:
        if self._signalled_at is None:
            self._signalled_at = time.monotonic()
            self.silo._native.close_tasks()
        elif time.monotonic() - self._signalled_at > SIGNAL_DEBOUNCE:
            processes.abort(128 + number)


def _place_of(storage: object) -> str:
    """Names the file or the kind of a store, and nothing else of its address, which may have a password."""
    if not isinstance(storage, str):
        return type(storage).__name__
    if storage.startswith("sqlite:"):
        return storage.removeprefix("sqlite:")
    # All other addresses are PostgreSQL's, some of them without a scheme.
    return storage.partition(":")[0] if storage.startswith(("redis", "valkey", "memory:")) else "postgresql"
