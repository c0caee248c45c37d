"""What a child does: it enters the program's lifespans, and runs the tasks that its worker sends."""

import asyncio
import contextlib
import errno
import functools
import json
import os
import resource
import signal
import socket
import sys
import threading
import time
from typing import IO, Any, Callable, NamedTuple, NoReturn, Optional

from ...._host.lifecycle import Runner
from ...._host.registration import runners_of_tasks
from ...._runtime import configuration, process, requests
from ...._runtime.around import Surroundings
from ...._runtime.unwinding import other_threads_of
from ...._silo import stores
from .. import discovery, logs, processes
from . import endings, keeper
from .channel import Broken
from .link import Link
from .messages import Create, Ending, Ready, RunTask, Welcome

#: The exit code of `try_import`.
PORT_IS_TAKEN = errno.EADDRINUSE
#: The seconds between two looks at the other threads of a task that was interrupted.
_POLL = 0.02


class Recipe(NamedTuple):
    """What a new interpreter needs to load the worker's program."""

    targets: list[str]
    verbose: int
    #: Begins the worker's lines in the log.
    name: str

    def command(self, function: Callable[..., object], *numbers: int) -> list[str]:
        """Returns the command that calls a function of this module with the recipe and the numbers."""
        # With `-c`, a file in the folder could replace a module of Python before Quark is imported.
        code = f"import sys; sys.path[:] = filter(None, sys.path); import {__name__} as main; "
        code += f"main.{function.__name__}(main.Recipe.of_command(), *{numbers})"
        return [sys.executable, "-c", code, json.dumps([sys.argv, list(map(str, sys.path)), self])]

    @classmethod
    def of_command(cls) -> "Recipe":
        """Also gives this interpreter the arguments and the search path of the worker."""
        sys.argv[:], sys.path[:], fields = json.loads(sys.argv[-1])
        return cls(*fields)

    def load(self) -> discovery.Program:
        with logs.unless_program_configures(self.verbose, self.name):
            return discovery.Program(self.targets)


def keep(recipe: Recipe, descriptor: int, worker: int) -> NoReturn:
    """Is a keeper in a new interpreter, whose children import the program."""
    keeper.keep(socket.socket(fileno=descriptor), worker, functools.partial(_run, recipe.load))


def try_import(recipe: Recipe) -> NoReturn:
    """Tells by its exit code whether the import fails at a port that the worker has."""
    code = 0
    try:
        recipe.load()
    except discovery.ProgramError as error:
        if isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE:
            code = PORT_IS_TAKEN
    finally:
        os._exit(code)


def run_forked(program: discovery.Program, files: list[IO[Any]], sockets: list[socket.socket]) -> NoReturn:
    """Is a child that has the program and the open `files` of its worker."""
    endings.skip_inherited_exit_functions(files)
    if "numpy.random" in sys.modules:  # Unlike `random`, it would give all children the same numbers.
        sys.modules["numpy.random"].seed()
    _run(lambda: program, sockets)


def _run(load: Callable[[], discovery.Program], sockets: list[socket.socket]) -> NoReturn:
    link = Link(*sockets)
    os.register_at_fork(after_in_child=_after_fork)
    with contextlib.suppress(Broken):
        welcome = link.welcome()
        os.environ.update(welcome.variables)
        configuration.keep_for_worker(welcome.choice)
        if welcome.store is not None:
            process.stores[welcome.silo] = welcome.store
            process.new_native = lambda kind, /, *values: link.ask(Create(kind.__name__, values))
        program = load()
        if stores.framework is not None:
            stores.framework.end_queries_with_process()
        with _Silo(welcome, program) as silo:
            signal.signal(keeper.INTERRUPTION, link.interrupt)
            ending = None
            while True:
                endings.flush()
                ending = silo.run(link.next_task(Ready(ending, _memory() if welcome.wants_memory else 0)))
    endings.exit_interpreter()


class _Silo:
    """Stands in for the worker's. Its event loop has a thread of its own, and serves lifespans and ``async`` steps."""

    def __init__(self, welcome: Welcome, program: discovery.Program) -> None:
        self._native, self._loop = welcome.silo, asyncio.new_event_loop()
        self._runners: asyncio.Future[dict[str, Runner]] = self._loop.create_future()
        self._leave = self._loop.create_future()
        self._with_grace: set[str] = set()
        self._life = self._loop.create_task(self._live(welcome, program))
        self._thread = threading.Thread(target=self._loop.run_until_complete, args=[self._life], daemon=True)

    async def _live(self, welcome: Welcome, program: discovery.Program) -> None:
        async with contextlib.AsyncExitStack() as lifespans:
            options, context = await program.options(lifespans, warns=False), requests.HandlerContext(self)
            context.store, context.cluster = welcome.store, welcome.store and welcome.store[1]
            self._context = context
            if welcome.store is not None:
                process.credentials[welcome.store[0]] = options.get("postgres_credentials")
            context.around = Surroundings.of_silo(options.get("around"))
            self._with_grace = {task.name for task in options["tasks"] if task._definition.grace is not None}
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

    def run(self, task: RunTask) -> Optional[Ending]:
        """Returns None if an interruption has come while the task was ending."""
        with contextlib.suppress(asyncio.CancelledError):
            self._runners.result()[task.name].run_here(task.job)
        # The threads of atomic code and of races have the rest of the grace, and are then unwound.
        while task.name in self._with_grace and other_threads_of(task.job):
            with contextlib.suppress(asyncio.CancelledError):
                if not task.job.is_cancelled:
                    break
                time.sleep(_POLL)
        ending: Optional[Ending] = task.job.ending
        return ending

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
