"""One worker, from the import of its program to the end of its lifespans."""

import asyncio
import contextlib
import functools
import os
import socket
import sys
import traceback
from typing import Any, List, NamedTuple, Optional

from ... import _quark
from ..._silo.base import LIMITED_DRAIN
from .. import output
from ..options import UsageError
from . import discovery, logs, processes
from .life import Life, Manager, own_tasks
from .pool import Pool, child_main, hazards, keeper, start_method
from .settings import Launch, Settings

#: As the silo has it.
_DEFAULT_MAX_TASKS = 8


class Service(NamedTuple):
    """What all silos of a run have in common."""

    targets: List[str]
    drain: Optional[float]
    start_timeout: Optional[float]
    verbose: int
    queues: List[str]
    max_tasks: Optional[int]
    #: The value of ``--pool``.
    pool: str
    #: In bytes.
    max_memory: Optional[int]
    reloads: bool
    until_empty: bool
    launch: Launch

    def run(self, manager: Manager, foreign: "set[hazards.Descriptor]") -> int:
        """Runs the silo until it is told to stop. Returns the exit code.

        `foreign` are the descriptors that were open before the command began, such as those of a Django project.
        """
        settings = Settings(self.launch, warns=manager.greets)
        own = hazards.descriptors() - foreign
        try:
            with logs.unless_program_configures(self.verbose, manager.name):
                program = discovery.Program(self.targets)
            with contextlib.ExitStack() as after_loop:
                of_pool = None
                if self.pool != "thread":
                    recipe = child_main.Recipe(self.targets, self.verbose, manager.name)
                    of_pool = start_method.start_keeper(self.pool, program, recipe, own)
                    after_loop.callback(of_pool.close)
                return asyncio.run(self._live(program, settings, of_pool, manager, after_loop))
        except discovery.ProgramError as error:
            print_program_error(error)
            return 1

    def try_import(self) -> int:
        """Only imports the program. Returns the exit code."""
        try:
            discovery.Program(self.targets)
        except discovery.ProgramError as error:
            print_program_error(error)
            return 1
        return 0

    async def _live(
        self, program: discovery.Program, settings: Settings, of_pool: Optional[keeper.Keeper], manager: Manager, after_loop: contextlib.ExitStack
    ) -> int:
        async with contextlib.AsyncExitStack() as lifespans:
            options = await program.options(lifespans)
            given = {name: value for name, value in {"max_tasks": self.max_tasks, "drain": self.drain, "queues": self.queues or None}.items() if value is not None}
            options = {"start_timeout": self.start_timeout, **settings.resolve(options, lifespans), **given}
            if self.reloads and options.get("drain") is None:
                options["drain"] = LIMITED_DRAIN
            if of_pool is not None and not all(task._definition.method.is_async for task in options["tasks"]):
                options["labels"] = {**(options.get("labels") or {}), "quark.pool": "process"}
            life = Life(options, manager, self.until_empty)
            with contextlib.ExitStack() as pool:
                if of_pool is not None:
                    await self._start_pool(life, options, of_pool, pool)
                settings.tell()
                logs.follow_tasks(self.verbose)
                after_loop.push(functools.partial(_check_exit, life))
                await life.run()
            await lifespans.aclose()
            if life.needs_replacement:
                after_loop.close()
                if life.has_cut_off_tasks:
                    _quark.kill_descendants()
                manager.replace()
            if life.has_cut_off_tasks:
                if of_pool is not None:
                    of_pool.close()
                after_loop.callback(processes.end_with_descendants, 0)
            after_loop.callback(life.limit_end_of_loop().cancel)
            return 0
        return 1  # A lifespan has caught the silo's error.

    async def _start_pool(self, life: Life, options: "dict[str, Any]", of_pool: keeper.Keeper, stack: contextlib.ExitStack) -> None:
        if options["tasks"] and not life.has_lasting_store:
            raise UsageError(f"--pool {self.pool} needs a store that outlasts a process, not one in memory", "quark run")
        outside = [task.name for task in options["tasks"] if task._definition.method.is_async]
        if len(outside) == len(options["tasks"]):
            return output.warn(f"--pool {self.pool} has no effect, because it runs only `def` tasks")
        if (monkey := sys.modules.get("gevent.monkey")) is not None and any(map(monkey.is_module_patched, ("socket", "threading"))):
            raise UsageError(f"--pool {self.pool} needs Python's own threads and sockets, which gevent has patched; use --pool thread", "quark run")
        if outside := [name for name in own_tasks(options) if name in outside]:
            logs.log.warning("the pool does not contain `async` tasks, nor their steps: %s", ", ".join(outside))
        on_broken = functools.partial(life.give_up, "the keeper of the pool has ended")
        pool = Pool(of_pool, life.silo, options.get("max_tasks") or _DEFAULT_MAX_TASKS, self.max_memory, life.longest_grace, on_broken)
        stack.callback(pool.close)
        if (problem := await asyncio.to_thread(pool.problem_of_start)) is not None:
            raise OSError(f"{problem} (hint: each process enters the lifespans and, unless it is a fork, repeats the import; see --pool fork)")
        life.silo._context.pool = pool.run


def _check_exit(life: Life, kind: object, error: Optional[BaseException], trace: object) -> None:
    """A process manager would take the code 0 for a stop on purpose, and start no other worker."""
    if isinstance(error, SystemExit) and not error.code and not life.was_told_to_stop:
        raise SystemExit("the program has called sys.exit() on the event loop, which has ended this worker")


def print_program_error(error: discovery.ProgramError) -> None:
    """Prints the traceback from the program's first frame on."""
    cause: Any = error.__cause__
    trace = cause.__traceback__
    while trace is not None and trace.tb_frame.f_globals.get("__package__") in (__package__, "importlib"):
        trace = trace.tb_next
    print(output.printable_lines("".join(traceback.format_exception(type(cause), cause, trace))), end="", file=sys.stderr)
    print(f"quark: {output.printable(str(error))}", file=sys.stderr, flush=True)


def tell_systemd(state: str) -> None:
    """Does nothing unless systemd has started this process with ``Type=notify``."""
    address = os.environ.get("NOTIFY_SOCKET")
    if address:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as to:
            to.sendto(state.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)
