"""One silo with a program's actors, from its import to its stop."""

import asyncio
import atexit
import contextlib
import logging
import os
import signal
import socket
import sys
import threading
import time
import traceback
from types import FrameType
from typing import Any, Callable, Dict, List, NamedTuple, Optional

from ..._runtime.errors import NotRunningError
from ..._silo import local_cluster
from ..._silo.asyncio_api import Silo
from .. import output, suggestions
from ..options import UsageError
from ..silo import SIGNAL_DEBOUNCE
from . import discovery
from .settings import Launch, Settings

#: What a silo tells its supervisor, in the words of systemd.
STARTED, STOPPING = "READY=1", "STOPPING=1"
#: Precedes those for a supervisor, with the seconds that a stop may take.
DRAIN = "DRAIN="
#: Seconds between two looks whether the silo is ready.
_POLL = 0.02
#: The least time that the tasks and threads of the event loop get after the stop, in seconds.
_LAST_WAIT = 2.0

log = logging.getLogger("quark.run")


class Service(NamedTuple):
    """What all silos of a run have in common."""

    targets: List[str]
    drain: Optional[float]
    start_timeout: Optional[float]
    verbose: int
    queues: List[str]
    max_tasks: Optional[int]
    launch: Launch

    def run_alone(self) -> int:
        """Runs the silo in this process. Returns the exit code."""
        return self.run(tell_systemd, None, greets=True)

    def run(self, tell: Callable[[str], object], supervisor: Optional[socket.socket], greets: bool, name: str = "") -> int:
        """Runs the silo until a signal, or until the other end of `supervisor` is closed. Each line from there is the problem of
        other workers, or empty. `name` begins its lines in the log.
        """
        handler = set_up_log(self.verbose, name)
        settings = Settings(self.launch, warns=greets)
        try:
            # Otherwise the program's own `basicConfig` would have no effect.
            logging.root.removeHandler(handler)
            try:
                with settings.loading():
                    program = discovery.Program(self.targets)
            finally:
                if not logging.root.handlers:
                    logging.root.addHandler(handler)
            with contextlib.ExitStack() as after_loop:
                return asyncio.run(self._live(program, settings, tell, supervisor, greets, after_loop))
        except discovery.ProgramError as error:
            _print_program_error(error)
            return 1

    async def _live(
        self,
        program: discovery.Program,
        settings: Settings,
        tell: Callable[[str], object],
        supervisor: Optional[socket.socket],
        greets: bool,
        after_loop: contextlib.ExitStack,
    ) -> int:
        async with contextlib.AsyncExitStack() as lifespans:
            with settings.loading():
                options = await program.options(lifespans, self.queues)
            life = _Life(self, settings.resolve(options, lifespans), tell, greets)
            settings.tell()
            await life.run(supervisor)
            await lifespans.aclose()
            after_loop.callback(life.limit_end_of_loop().cancel)
            return 0
        return 1  # A lifespan has caught the silo's error.


class _Life:
    """A silo from its start to its stop."""

    def __init__(self, service: Service, options: Dict[str, Any], tell: Callable[[str], object], greets: bool) -> None:
        self._tell, self._greets = tell, greets
        self._types = [getattr(actor, "func", actor).type_name for actor in options["actors"]]
        self._storage = options.get("storage") or "memory://"
        self._tasks = [task.name for task in options["tasks"]]
        self._signalled_at: Optional[float] = None
        self._drained_at = 0.0
        given = {name: value for name, value in {"max_tasks": service.max_tasks, "drain": service.drain}.items() if value is not None}
        try:
            self._silo = Silo.from_env(**{"start_timeout": service.start_timeout, **options, **given})
        except TypeError as error:
            hint = ", and run that as MODULE:NAME" if "functools.partial" in str(error) else ""
            raise UsageError(output.printable(f"{error}{hint}"), "quark run") from error

    async def run(self, supervisor: Optional[socket.socket]) -> None:
        loop, leave = asyncio.get_running_loop(), asyncio.Event()
        os.register_at_fork(after_in_child=_give_child_its_signals)
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, leave.set)
            signal.signal(number, self._signalled)  # Runs even while a method blocks the loop.
        if supervisor is not None:
            loop.add_reader(supervisor, self._hear, supervisor, leave)
            self._tell(f"{DRAIN}{self._silo._drain:f} ")
        starting, leaving = asyncio.ensure_future(self._start()), asyncio.ensure_future(leave.wait())
        try:
            await asyncio.wait([starting, leaving], return_when=asyncio.FIRST_COMPLETED)
            if starting.done():
                starting.result()
                await leaving
            self._tell(STOPPING)
        finally:
            if supervisor is not None:
                loop.remove_reader(supervisor)
            starting.cancel()
            leaving.cancel()
            self._drained_at = time.monotonic() + self._silo._drain
            await self._silo.stop()

    def limit_end_of_loop(self) -> threading.Timer:
        """A function of ``asyncio.to_thread`` must not outlast the drain time, because its job may run elsewhere by then."""
        timer = threading.Timer(max(self._drained_at - time.monotonic(), _LAST_WAIT), _end_process)
        timer.daemon = True
        timer.start()
        return timer

    def _hear(self, supervisor: socket.socket, leave: asyncio.Event) -> None:
        said = b""
        with contextlib.suppress(OSError):
            said = supervisor.recv(1 << 16)
        if not said:
            return leave.set()
        with contextlib.suppress(NotRunningError):
            self._silo._native.set_problem(said.decode(errors="replace").splitlines()[-1] or None)

    async def _start(self) -> None:
        await self._silo.start()
        with contextlib.suppress(NotRunningError):
            # Like /readyz, this does not wait for `min_silos`, because the next silo may be started only afterwards.
            while self._silo._native.not_ready_reason() is not None:
                await asyncio.sleep(_POLL)
            self._tell(STARTED)
            await self._silo.ready()
            if self._greets:
                print("\n".join(map(output.printable, self._greeting())), flush=True)

    def _greeting(self) -> List[str]:
        stored = "states" if self._types else "jobs"
        lines = [f"running {', '.join([*self._types, *self._tasks])}; {stored} are in {_place_of(self._storage)}"]
        if self._silo.http_endpoint:
            lines.append(f"the page is at http://{self._silo.http_endpoint}")
        if local_cluster.runs():
            lines.append("in another terminal, in this folder:")
            if self._types:
                commands = "actors", f"call {self._types[0]} ID METHOD", "top"
            else:
                commands = f"call {self._tasks[0]} ARGUMENT…", "jobs list", "top"
            lines += [f"  {suggestions.program()} {words}" for words in commands]
        return lines

    def _signalled(self, number: int, frame: Optional[FrameType]) -> None:
        if self._signalled_at is None:
            self._signalled_at = time.monotonic()
        elif time.monotonic() - self._signalled_at > SIGNAL_DEBOUNCE:
            os._exit(128 + number)


def _end_process() -> None:
    log.warning("tasks or threads of the event loop still run after the drain time, and end with the process")
    atexit._run_exitfuncs()
    output.finish()
    os._exit(0)


def _give_child_its_signals() -> None:
    """Otherwise a forked child would ignore its SIGTERM, and pass it on to the event loop of the worker."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def _print_program_error(error: discovery.ProgramError) -> None:
    """Prints the traceback from the program's first frame on."""
    cause: Any = error.__cause__
    trace = cause.__traceback__
    while trace is not None and trace.tb_frame.f_globals.get("__package__") in (__package__, "importlib"):
        trace = trace.tb_next
    print(output.printable_lines("".join(traceback.format_exception(type(cause), cause, trace))), end="", file=sys.stderr)
    print(f"quark: {output.printable(str(error))}", file=sys.stderr, flush=True)


def set_up_log(verbose: int, name: str = "") -> logging.Handler:
    """Sends the log of Quark and of the program to stderr."""
    handler = logging.StreamHandler(sys.stderr)
    prefix = f"{name} " if name else ""
    handler.setFormatter(output.LogLines(f"%(asctime)s {prefix}%(levelname)s %(name)s: %(message)s", "%Y-%m-%d %H:%M:%S"))
    logging.root.addHandler(handler)
    logging.root.setLevel(logging.INFO)
    own = logging.getLogger("quark")
    own.handlers[:], own.propagate = [], True
    own.setLevel(logging.DEBUG if verbose else logging.NOTSET)
    return handler


def tell_systemd(state: str) -> None:
    """Does nothing unless systemd has started this process with ``Type=notify``."""
    address = os.environ.get("NOTIFY_SOCKET")
    if address:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as to:
            to.sendto(state.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


def _place_of(storage: object) -> str:
    """Names the file or the kind of a store, and nothing else of its address, which may have a password."""
    if not isinstance(storage, str):
        return type(storage).__name__
    if storage.startswith("sqlite:"):
        return storage.removeprefix("sqlite:")
    # All other addresses are PostgreSQL's, some of them without a scheme.
    return storage.partition(":")[0] if storage.startswith(("redis", "valkey", "memory:")) else "postgresql"
