"""The cluster that ``quark run`` forms without settings, and by which other commands in the same folder find it.

Each run describes itself in a file in ``.quark``, which it keeps locked. So the file of a run that was killed does not count.
A run with a store of SQLite does the same beside that file, where the runs of other folders find it.
The store and the cluster of the last run stay in ``.quark``, for the work that is started until the next one.
"""

import contextlib
import fcntl
import itertools
import json
import os
import socket
import time
import zlib
from pathlib import Path
from typing import Dict, Iterator, List, NamedTuple, Optional

FOLDER = Path(".quark")
DEFAULT_STORAGE = f"sqlite:{FOLDER}/states.db"
#: Below the ports that Linux hands out.
_FIRST_PORT, _PORTS = 20_000, 10_000
#: The store of a run that is importing its program, which may name one.
UNDECIDED = ""
#: The seconds for which others wait for that. An import may fail, and `--reload` then waits for an edit.
_PATIENCE = 30.0
_LAST = "last.json"


class Run(NamedTuple):
    """A running ``quark run``."""

    cluster: str
    #: The gossip port of each of its silos; none if its program has named another membership.
    ports: List[int]
    #: None unless it is a file: other URLs may have passwords.
    storage: Optional[str]


def runs(folder: Path = FOLDER) -> List[Run]:
    """Returns the runs that form the cluster of this folder."""
    return [run for run in all_runs(folder) if run.ports]


def all_runs(folder: Path = FOLDER) -> List[Run]:
    """Returns those, and then the ones that have left it for the membership of their program."""
    return sorted(_announcements(folder).values(), key=lambda run: not run.ports)


def _announcements(folder: Path) -> Dict[Path, Run]:
    found = {}
    for path in sorted(folder.glob("run-*.json")):
        with contextlib.suppress(OSError, ValueError, TypeError), path.open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                found[path] = Run(*json.load(file))
    return found


def runs_with(storage: Optional[str]) -> List[Run]:
    """Returns the runs that have this store, which is no server: those of this folder, or else those of any. Without a store, all of this folder."""
    file = file_url(storage)
    here = [run for run in runs() if storage is None or run.storage in (file, UNDECIDED)]
    return here or (runs_of_file(file) if file else [])


def runs_of_file(url: str) -> List[Run]:
    """Returns the runs of any folder that have the store with this whole path."""
    return runs(_beside(url))


def membership(of: List[Run], port: int = 0) -> str:
    """Returns the URL of a client or, with its `port`, of a silo."""
    seeds = dict.fromkeys(seed for run in of for seed in run.ports)
    return f"gossip://127.0.0.1:{port}?" + "&".join(f"seed=127.0.0.1:{seed}" for seed in seeds)


def storage() -> Optional[str]:
    """Returns the store of :func:`worker`, or else the default. None if that is no file."""
    return DEFAULT_STORAGE if (run := worker()) is None else run.storage


def worker() -> Optional[Run]:
    """Returns a run in this folder once it has chosen its store, or else the last one that did."""
    end = time.monotonic() + _PATIENCE
    while (found := all_runs()) and time.monotonic() < end:
        if found[0].storage != UNDECIDED:
            return found[0]
        time.sleep(0.05)
    try:
        return Run(*json.loads((FOLDER / _LAST).read_text()))
    except (OSError, ValueError, TypeError):
        return found[0]._replace(storage=DEFAULT_STORAGE) if found else None


def file_url(storage: object) -> Optional[str]:
    """Returns the URL of a store of SQLite with its whole path; None for any other store."""
    is_file = isinstance(storage, str) and storage.startswith("sqlite:") and storage != "sqlite:"
    return f"sqlite:{os.path.realpath(str(storage).removeprefix('sqlite:'))}" if is_file else None


def is_missing(storage: str) -> bool:
    """Returns whether this is the URL of a file that does not exist."""
    return file_url(storage) is not None and not os.path.exists(storage.removeprefix("sqlite:"))


def can_be_joined() -> bool:
    """Returns False in a folder that cannot be written, as in many containers."""
    return os.access(FOLDER if FOLDER.exists() else ".", os.W_OK)


@contextlib.contextmanager
def joined(cluster: str, silos: int, storage: Optional[str]) -> Iterator[List[int]]:
    """Announces a run, and provides the port for each of its silos.

    A run that follows a killed one has the same ports, and so the same ids. Clients need not wait for the old silo's eviction.
    """
    with contextlib.ExitStack() as stack:
        with _locked(FOLDER):
            others = _announcements(FOLDER)
            free = _free_ports([port for run in others.values() for port in run.ports])
            # A run that has left for another membership has no ports, but its file is still named after one.
            ports = list(itertools.islice((port for port in free if _path(FOLDER, [port]) not in others), silos))
            file = file_url(storage) if storage else UNDECIDED
            stack.enter_context(_announced(FOLDER.absolute(), Run(cluster, ports, file)))
        yield ports


def amend(folder: Path, ports: List[int], run: Run) -> None:
    """Changes what the run with these ports has announced there, and keeps that beyond its end."""
    with contextlib.suppress(FileNotFoundError), _path(folder, ports).open("r+") as file:
        # In one write, so that no reader finds the file empty.
        file.write(json.dumps(run).ljust(os.fstat(file.fileno()).st_size))
        # A file within the project goes with it, if that is moved or copied.
        url = run.storage and run.storage.replace(f"sqlite:{folder.parent.resolve()}/", "sqlite:", 1)
        new = folder / f"{_LAST}-{os.getpid()}"
        new.write_text(json.dumps(Run(run.cluster, [], url)))
        new.replace(folder / _LAST)


@contextlib.contextmanager
def beside_file(run: Run) -> Iterator[List[Run]]:
    """Announces a silo beside the file of its store, and provides the others that have done so."""
    folder = _beside(str(run.storage))
    others: List[Run] = []
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError), _locked(folder):  # The silo says why it cannot have a file there.
            others = runs(folder)
            if all(other.ports != run.ports for other in others):  # A silo in another container may have the same port.
                stack.enter_context(_announced(folder, run))
        yield others


def _beside(url: str) -> Path:
    return Path(f"{url.removeprefix('sqlite:')}-silos")


def _path(folder: Path, ports: List[int]) -> Path:
    return folder / f"run-{ports[0]}.json"


@contextlib.contextmanager
def _announced(folder: Path, run: Run) -> Iterator[None]:
    path = _path(folder, run.ports)
    with path.open("w") as file:
        try:
            json.dump(run, file)
            file.flush()
            fcntl.flock(file, fcntl.LOCK_EX)
            yield
        finally:
            path.unlink(missing_ok=True)


def make_folder(folder: Path) -> None:
    folder.mkdir(0o700, exist_ok=True)
    (folder / ".gitignore").write_text("*\n")


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    make_folder(folder)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _free_ports(taken: List[int]) -> Iterator[int]:
    """Yields the same ports for each run in this folder if it can, so that ``quark top`` finds the next one."""
    first = zlib.crc32(os.fsencode(os.getcwd()))
    for step in range(_PORTS):
        port = _FIRST_PORT + (first + step) % _PORTS
        try:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
                probe.bind(("127.0.0.1", port))
        except OSError:
            continue
        if port not in taken:
            yield port
