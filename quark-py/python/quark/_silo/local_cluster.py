"""The cluster that ``quark run`` forms without settings, and by which other commands in the same folder find it.

Each run describes itself in a file in ``.quark``, which it keeps locked. So the file of a run that was killed does not count.
"""

import contextlib
import fcntl
import itertools
import json
import os
import socket
import zlib
from pathlib import Path
from typing import Iterator, List, NamedTuple, Optional, Tuple

FOLDER = Path(".quark")
_STATES = FOLDER / "states.db"
#: Below the ports that Linux hands out.
_FIRST_PORT, _PORTS = 20_000, 10_000


class Run(NamedTuple):
    """A running ``quark run``."""

    cluster: str
    #: The gossip port of each of its silos.
    ports: List[int]
    #: None unless it is a file: other URLs may have passwords.
    storage: Optional[str]


def runs() -> List[Run]:
    """Returns the runs in this folder."""
    found = []
    for path in sorted(FOLDER.glob("run-*.json")):
        with contextlib.suppress(OSError, ValueError, TypeError), path.open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                found.append(Run(*json.load(file)))
    return found


def membership(of: List[Run], port: int = 0) -> str:
    """Returns the URL of a client or, with its `port`, of a silo."""
    return f"gossip://127.0.0.1:{port}?" + "&".join(f"seed=127.0.0.1:{seed}" for run in of for seed in run.ports)


def storage() -> Optional[str]:
    """Returns the store of the runs in this folder, also after their end."""
    return next((run.storage for run in runs()), f"sqlite:{_STATES}" if _STATES.exists() else None)


def new_storage() -> str:
    """Returns the store for a run without one."""
    _create_folder()
    return f"sqlite:{_STATES}"


def can_be_joined() -> bool:
    """Returns False in a folder that cannot be written, as in many containers."""
    return os.access(FOLDER if FOLDER.exists() else ".", os.W_OK)


def withdraw(name: str) -> None:
    """Takes back the announcement of a run, because it has joined another cluster."""
    (FOLDER / f"run-{name.removeprefix('local-')}.json").unlink(missing_ok=True)


@contextlib.contextmanager
def joined(cluster: str, silos: int, storage: str) -> Iterator[Tuple[str, List[str]]]:
    """Announces a run. Provides its name, and the membership URL for each of its silos.

    A run that follows a killed one has the same name, so that clients need not wait for the old silo's eviction.
    """
    _create_folder()
    with contextlib.ExitStack() as stack:
        with (FOLDER / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            others = runs()
            ports = list(itertools.islice(_free_ports([port for run in others for port in run.ports]), silos))
            own = Run(cluster, ports, storage if storage.startswith("sqlite:") else None)
            path = FOLDER / f"run-{ports[0]}.json"
            file = stack.enter_context(path.open("w"))
            stack.callback(path.unlink, missing_ok=True)
            json.dump(own, file)
            file.flush()
            fcntl.flock(file, fcntl.LOCK_EX)
        seeds = [own, *(run for run in others if run.cluster == cluster)]
        yield f"local-{ports[0]}", [membership(seeds, port) for port in ports]


def _create_folder() -> None:
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / ".gitignore").write_text("*\n")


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
