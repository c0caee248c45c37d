"""The process of one silo under a supervisor. It stops when the supervisor closes their socket, or is killed."""

import contextlib
import json
import socket
import sys

from ..._quark import variable
from .. import exit_codes, suggestions
from ..options import Options
from . import processes
from .life import Manager
from .pool import hazards
from .service import Service
from .settings import Launch


def main() -> int:
    """Runs the silo, and returns the exit code."""
    membership, cluster = variable("QUARK_MEMBERSHIP"), variable("QUARK_CLUSTER") or "quark"
    return exit_codes.run_with(lambda: Options(command="run", run=_run, membership=membership, cluster=cluster))


def _run(options: Options) -> int:
    sys.argv[0], suggestions.prefix, descriptor, service, greets, name = json.loads(sys.argv.pop())
    with socket.socket(fileno=descriptor) as supervisor:
        supervisor.set_inheritable(False)

        def tell(state: str) -> None:
            with contextlib.suppress(OSError):
                supervisor.send(state.encode())

        if name is None:
            processes.end(Service._make(service).try_import())
        foreign = {one for one in hazards.descriptors() if one.number != descriptor}
        return Service._make([*service[:-1], Launch(*service[-1])]).run(Manager(tell, lambda: processes.end(1), supervisor, greets, name), foreign)
