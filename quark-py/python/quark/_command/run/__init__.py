"""The command ``quark run``.

It turns its options into the variables of each silo. `service` runs one silo with the actors that `discovery` finds, and with
what `settings` chooses: in this process, or in one that `supervisor` starts and restarts.
"""

import argparse
import contextlib
import os
import re
from typing import Dict

from ..._quark import new_silo_id, variable
from ..._runtime.configuration import CHOSEN, DEFAULT_CLUSTER
from ..._silo import environment, local_cluster
from ..options import Options, add_cluster, count, seconds

HELP = "run the tasks, actors or handlers of a module"
DESCRIPTION = """\
Runs a silo with the tasks, actors or handlers of a program until Ctrl-C or SIGTERM, then leaves the cluster.

  quark run shop            the tasks and actor classes that the module or package defines, or lists in __all__
  quark run shop.py         the same for a file
  quark run shop:Cart       one class or task; the name may also be that of a functools.partial, or of a list
  quark run shop:lifespan   what a function with @contextlib.asynccontextmanager yields; it ends after the silo

For handlers, a lifespan yields {"handlers": {"Greeter": greet}}. They need no store.

Settings come from the options, quark.configure, and the variables of Silo.from_env. Without any, the store is
.quark/states.db, and other programs in this folder find it. A store in PostgreSQL or Redis is also the membership,
unless that is given. With several workers, SIGHUP restarts one after the other."""

#: The options that stand for a variable.
_SETTINGS = (
    "silo_id", "membership", "cluster", "storage", "listen", "advertise", "http", "tls_authority", "tls_certificate", "tls_key"
)


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("words", metavar="MODULE", nargs="+", help="a module, a file, or MODULE:NAME")
    sub.add_argument("--reload", action="store_true", help="restart when a Python file changes")
    sub.add_argument("--until-empty", action="store_true", help="exit when none of its jobs is ready or running; delayed and waiting ones stay in the store")
    sub.add_argument("--workers", metavar="N", type=count, default=1, help="run N silos, each in a process (default: 1)")
    sub.add_argument("--queue", metavar="NAME", dest="queues", action="append", default=[], help="run only the jobs of this queue; may be repeated")
    sub.add_argument("--max-tasks", metavar="N", type=count, help="the tasks that each process runs at once (default: 8)")
    sub.add_argument("--pool", choices=["thread", "process", "fork", "spawn"], default="thread", help="where `def` tasks run; a process contains a hang, a crash or a leak, and is a fork if that is safe; fork and spawn choose by hand (default: thread)")
    sub.add_argument("--max-memory", metavar="SIZE", type=_size, help="replace a process of the pool that has more after a task, as in 500MB or 2GB")
    sub.add_argument("--drain", metavar="S", type=seconds, help="the time after which a stop cuts tasks off, in seconds (default: the silo's `drain`, or no limit)")
    for option, name, value, text in (
        ("--id", "silo_id", "ID", "the silo's id (default: generated)"),
        ("--storage", "storage", "URL", "the store for the states, as in sqlite:PATH or postgresql://HOST/DATABASE"),
        ("--listen", "listen", "HOST:PORT", "(default: 127.0.0.1:0)"),
        ("--advertise", "advertise", "HOST:PORT", "the endpoint that others dial (default: --listen)"),
        ("--http", "http", "HOST:PORT", "serve probes, metrics and the cluster's page there"),
    ):
        sub.add_argument(option, metavar=value, dest=name, default=variable(f"QUARK_{name.upper()}"), help=text)
    add_cluster(sub)
    sub.set_defaults(storage=None, membership=None)


def _size(text: str) -> int:
    """Parses a size in bytes. It needs a unit, because other tools disagree on what a plain number means."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?) ?([KMG])(?:i?B)?", text.strip(), re.IGNORECASE)
    if found is None or not float(found[1]):
        raise argparse.ArgumentTypeError(f"{text!r} must be a size with a unit, as in 500MB or 2GB")
    return int(float(found[1]) * 1024 ** ("KMG".index(found[2].upper()) + 1))


def run(options: Options) -> int:
    """Runs the silos until they are told to leave."""
    from . import logs, processes
    from .life import Manager
    from .pool import hazards
    from .service import Service, tell_systemd
    from .settings import Launch
    from .supervisor import Supervisor

    if options.max_memory is not None and options.pool == "thread":
        raise options.refused("--max-memory needs --pool process, because threads share their memory")
    if options.until_empty and options.reload:
        raise options.refused("--until-empty does not go with --reload, which keeps running")
    if options.pool != "thread" and not hasattr(os, "fork"):
        raise options.refused(f"--pool {options.pool}: this system cannot fork; use --pool thread")
    origin, foreign = processes.Origin(), hazards.descriptors()
    shared = {name: value for name in _SETTINGS if (value := getattr(options, name)) is not None}
    if options.allow_plaintext:
        shared["allow_plaintext"] = "true"
    given = sorted(shared.keys() & CHOSEN)
    environment.provide({name: shared.pop(name) for name in given})
    options.membership, options.cluster = variable("QUARK_MEMBERSHIP"), variable("QUARK_CLUSTER") or DEFAULT_CLUSTER
    is_supervised = options.reload or options.workers > 1
    with contextlib.ExitStack() as stack:
        launch = Launch([], "" if "silo_id" in shared else new_silo_id(), options=given)
        if options.membership is None and local_cluster.can_be_joined():
            launch = launch._replace(ports=stack.enter_context(local_cluster.joined(options.cluster, options.workers, variable("QUARK_STORAGE"))))
            shared.setdefault("silo_id", f"local-{launch.ports[0]}")
        if is_supervised:  # A worker that restarts keeps its id.
            shared.setdefault("silo_id", launch.other_id)
        queues = [name for given in options.queues for name in given.split(",")]
        service = Service(options.words, options.drain, options.start_timeout, options.verbose, queues, options.max_tasks, options.pool, options.max_memory, options.reload, options.until_empty, launch)
        silos = [_variables(options, dict(shared), index) for index in range(options.workers)]
        if is_supervised:
            logs.set_up(options.verbose)
            return Supervisor(service, silos, options.reload).run()
        os.environ.update(silos[0])
        return service.run(Manager(tell_systemd, origin.begin_again), foreign)


def _variables(options: Options, settings: Dict[str, str], index: int) -> Dict[str, str]:
    """Returns the variables of a silo. Workers have numbered ids, and consecutive ports."""
    if options.workers > 1:
        settings["silo_id"] += f"-{index + 1}"
        settings["min_silos"] = variable("QUARK_MIN_SILOS") or str(options.workers // 2 + 1)
        for name in ("listen", "advertise", "http"):
            host, _, port = settings.get(name, "").rpartition(":")
            if port.isdecimal() and int(port):
                settings[name] = f"{host}:{int(port) + index}"
    return {f"QUARK_{name.upper()}": value for name, value in settings.items()}
