"""What a child does: it enters the program's lifespans, and runs the tasks that its worker sends."""

import asyncio
import atexit
import contextlib
import functools
import json
import logging
import os
import resource
import signal
import socket
import sys
import threading
from typing import Any, Optional

from ...._host.lifecycle import Runner
from ...._host.registration import runners_of_tasks
from ...._runtime import process, requests
from ...._runtime.around import Surroundings
from ...._silo import environment, stores
from .. import discovery, logs, processes
from . import keeper
from .attempt import Ending
from .channel import Broken, Welcome
from .remote import Link, RemoteJob


def keep() -> None:
    """Is a keeper in a new interpreter, whose children import the program."""
    descriptor, worker, sys.argv[:], sys.path[:], (targets, queues, verbose, name) = json.loads(sys.argv[-1])

    def load() -> discovery.Program:
        with logs.unless_program_configures(verbose, name):
            return discovery.Program(targets)

    keeper.keep(socket.socket(fileno=descriptor), worker, functools.partial(main, load, queues))


def main(load: Any, queues: list[str], sockets: list[socket.socket]) -> None:
    """`load` returns the program."""
    link = Link(*sockets)
    os.register_at_fork(after_in_child=_after_fork)
    with contextlib.suppress(Broken):
        welcome: Welcome = link.welcome()
        os.environ.update(welcome.variables)
        environment.defaults.update(welcome.defaults)
        if welcome.store is not None:
            process.stores[welcome.silo] = welcome.store
        if "numpy.random" in sys.modules:  # Unlike `random`, it would give all children the same numbers.
            sys.modules["numpy.random"].seed()
        program = load()
        if stores.framework is not None:
            stores.framework.end_queries_with_process()
        with _Silo(welcome, program, queues) as silo:
            signal.signal(keeper.INTERRUPTION, link.interrupt)
            ending = None
            while True:
                keeper.flush()
                ending = silo.run(*link.next_task(ending, _memory()))
    atexit._run_exitfuncs()
    logging.shutdown()


class _Silo:
    """Stands in for the worker's. Its event loop has a thread of its own, and serves lifespans and ``async`` steps."""

    def __init__(self, welcome: Welcome, program: discovery.Program, queues: list[str]) -> None:
        self._native, self._loop = welcome.silo, asyncio.new_event_loop()
        self._runners: asyncio.Future[dict[str, Runner]] = self._loop.create_future()
        self._leave = self._loop.create_future()
        self._life = self._loop.create_task(self._live(welcome, program, queues))
        self._thread = threading.Thread(target=self._loop.run_until_complete, args=[self._life], daemon=True)

    async def _live(self, welcome: Welcome, program: discovery.Program, queues: list[str]) -> None:
        async with contextlib.AsyncExitStack() as lifespans:
            options, context = await program.options(lifespans, queues, warns=False), requests.HandlerContext()
            context.store, context.cluster = welcome.store, welcome.store and welcome.store[1]
            context.around = options.get("around") and Surroundings(options["around"])
            self._runners.set_result(runners_of_tasks(options["tasks"], context, self))
            await self._leave

    async def call(self) -> None:
        """Shows that the silo has an event loop."""

    def __enter__(self) -> "_Silo":
        """Lifespans begin on the main thread, as they do in the worker."""
        either: list[asyncio.Future[Any]] = [self._runners, self._life]
        self._loop.run_until_complete(asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED))
        if self._life.done():
            self._life.result()
        self._thread.start()
        return self

    def run(self, task: str, job: RemoteJob) -> Optional[Ending]:
        """Returns None if an interruption has come while the task was ending."""
        with contextlib.suppress(asyncio.CancelledError):
            self._runners.result()[task].run_here(job)  # type: ignore[arg-type]
        return job.ending

    def __exit__(self, *error: object) -> None:
        self._loop.call_soon_threadsafe(self._leave.set_result, None)
        self._thread.join()


def _after_fork() -> None:
    requests.is_forked = lambda: True
    processes.give_child_its_signals()


def _memory() -> int:
    """Returns the resident bytes of this process or, where the system does not tell them, the most that it has had."""
    with contextlib.suppress(OSError), open("/proc/self/statm", "rb") as numbers:
        return int(numbers.read().split()[1]) * resource.getpagesize()
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
