"""Parsing of the command line."""

import argparse
import importlib
import math
import re
from typing import TYPE_CHECKING, Any, Callable, List, NoReturn, Optional, Sequence, Tuple, Type

from .._quark import storage_text, variable
from .._runtime import configuration
from .._runtime.configuration import Choice, Source
from .._runtime.types import Tls
from . import output

if TYPE_CHECKING:
    from ..blocking import Client

_UNITS = {"s": 1, "m": 60, "min": 60, "h": 3600, "d": 86400}


class UsageError(Exception):
    """The command line is invalid."""

    def __init__(self, message: str, program: str) -> None:
        super().__init__(message)
        self.program = program


class NoCluster(UsageError):
    """The command names no cluster, and none runs in its folder."""


class Options(argparse.Namespace):
    """The parsed command line. Only attributes of the selected command exist."""

    command: str
    run: Callable[["Options"], int]
    app: Optional[str] = None
    membership: Optional[str]
    cluster: str
    #: The same, unless that is only the default.
    named_cluster: Optional[str] = None
    #: What the command line itself has named.
    given: Optional[Source] = None
    choice: Choice
    start_timeout: Optional[float]
    verbose: int

    silo_id: Optional[str]
    listen: str
    advertise: Optional[str]
    types: List[str]
    zone: Optional[str]
    virtual_nodes: int
    allow_plaintext: bool
    quiet: bool

    reload: bool
    workers: int
    drain: Optional[float]
    queues: List[str]
    max_tasks: Optional[int]
    pool: str
    max_memory: Optional[int]
    task: bool
    task_id: Optional[str]
    context: Optional[List[Tuple[str, str]]]
    via: Optional[str]

    actor_type: str
    actor_id: str
    method: str
    payload: List[str]
    timeout: Optional[float]
    repeat: Optional[int]
    enqueue: bool
    idempotency_key: Optional[str]

    only_type: Optional[str]
    silos: List[List[str]]
    joining: List[str]
    leaving: List[str]
    weights: List[str]
    svg: Optional[str]
    keys: List[str]
    key: Optional[str]
    json: bool
    interval: float
    once: bool

    action: str
    storage: Optional[str]
    replace: bool
    aside: bool
    force: bool
    without_signals: bool
    yes: bool
    rate: Optional[float]
    token: Optional[str]

    words: List[str]
    tls_authority: Optional[str]
    tls_certificate: Optional[str]
    tls_key: Optional[str]

    def choose(self, *others: Source) -> None:
        """Takes the store and the cluster of the process, as far as the command line names none."""
        self.given = self.given or Source("an option", getattr(self, "storage", None), self.cluster)
        self.take(configuration.choose(self.given, others=others))

    def take_folder(self) -> None:
        """Takes those of the worker in this folder, if no store is named."""
        from .._silo import environment

        if self.storage is None and self.given is not None:
            self.take(environment.with_folder(self.choice, self.given))

    def take(self, choice: Choice) -> None:
        """Sets the options that a choice has decided."""
        self.choice, self.storage = choice, choice.storage
        self.cluster, self.named_cluster = choice.cluster, choice.named_cluster

    def url(self) -> str:
        """Returns the membership URL: the one that is named, or that of the workers of the store."""
        if not self.membership:
            from .._silo import environment, local_cluster

            if self.storage is not None:
                storage_text(self.storage)  # Refuses a wrong URL as that of the store.
            elif runs := local_cluster.runs():  # Its import may still be running, so this does not wait for its store.
                self.cluster = self.named_cluster = self.named_cluster or runs[0].cluster
            self.membership = environment.membership_of(self.choice)
        if not self.membership:
            advice = "name the store with --storage URL, --app MODULE or QUARK_STORAGE, or give --membership URL if the workers have one"
            if self.storage is None and local_cluster.all_runs():
                raise self.refused(f"the `quark run` in this folder has its settings from its program; {advice}")
            other = "`quark status` and `quark jobs` need none" if self.storage else f"For workers elsewhere, {advice}"
            problem = "no worker has this store" if local_cluster.all_runs() else "no worker runs in this folder"
            raise NoCluster(f"{problem}; `quark run MODULE` starts one. {other}", f"quark {self.command}")
        return self.membership

    def tls(self) -> Optional[Tls]:
        """Returns the certificates, if there are any."""
        if self.tls_authority is None:
            if self.tls_certificate is not None or self.tls_key is not None:
                raise self.refused("--tls-authority FILE is missing")
            return None
        return Tls(self.tls_authority, self.tls_certificate, self.tls_key)

    def tls_words(self) -> List[str]:
        """Returns the ``--tls-*`` arguments, for use in suggested commands."""
        files = {"authority": self.tls_authority, "certificate": self.tls_certificate, "key": self.tls_key}
        return [word for name, file in files.items() if file is not None for word in (f"--tls-{name}", file)]

    def client(self, kind: "Type[Client]", **others: Any) -> "Client":
        """Creates a client for the cluster."""
        url = self.url()  # May change the cluster.
        return kind(
            membership=url,
            cluster=self.named_cluster,
            start_timeout=self.start_timeout,
            tls=self.tls(),
            allow_plaintext=self.allow_plaintext,
            **others,
        )

    def check_discovery(self) -> None:
        """Rejects ``static://`` URLs, which provide only the addresses of silos."""
        if self.url().startswith("static:"):
            raise self.refused("static:// tells only the addresses of silos; gossip:// and redis:// tell the rest")

    def refused(self, message: str) -> UsageError:
        """Creates an error for invalid arguments."""
        return UsageError(message, f"quark {self.command}")


class Parser(argparse.ArgumentParser):
    """Raises errors instead of printing them and exiting."""

    def __init__(self, program: str, description: str, epilog: Optional[str] = None) -> None:
        layout = argparse.RawDescriptionHelpFormatter
        super().__init__(program, None, description, epilog, formatter_class=layout, allow_abbrev=False)

    def error(self, message: str) -> NoReturn:
        raise UsageError(output.printable(message.replace(_MARK, "")), self.prog)


EPILOG = """\
QUARK_MEMBERSHIP, QUARK_CLUSTER, QUARK_ALLOW_PLAINTEXT, QUARK_TLS_AUTHORITY, QUARK_TLS_CERTIFICATE and QUARK_TLS_KEY are the
defaults of --membership, --cluster, --allow-plaintext, --tls-authority, --tls-certificate and --tls-key.
A duration S is a number of seconds, or has a unit, as in 5m, 2h and 1d.
QUARK_DEBUG=1 shows the traceback of an error.
Exit codes: 0 success, 1 failure, 2 invalid usage, 130 interrupted."""


#: Each is a module of this package.
COMMANDS = ("run", "call", "status", "jobs", "web", "top", "schedules", "limits", "forget", "actors", "state", "messages", "follow", "silo", "ring", "certs", "schema", "version")


def _command(name: str) -> Any:
    """Imports a command. Together they take longer to import than most take to run."""
    return importlib.import_module(f".{name}", __package__)


def parse(argv: Sequence[str]) -> Options:
    """Parses a command line."""
    if not argv:
        raise UsageError(f"a command is missing: {', '.join(COMMANDS)}", "quark")
    name = argv[0]
    if name == "certs":
        parsed: Options = _command(name).parsed(argv[1:])
        return parsed
    if name in COMMANDS:
        command = _command(name)
        parser = Parser(f"quark {name}", command.DESCRIPTION)
        command.add_options(parser)
        # A worker chooses its store after the import of its program.
        if chooses := name != "run" and parser.get_default("has_cluster"):
            add_app(parser)
        parser.set_defaults(command=name, run=command.run)
        options = _unmarked(parser.parse_intermixed_args(_marked(argv[1:]), Options()))
        if chooses:
            options.choose()
        return options
    about = "".join(f"\n  quark {name:9} {_command(name).HELP}" for name in COMMANDS)
    parser = Parser("quark", f"Runs and starts tasks, workflows and actors, and shows what they do.\n{about}", EPILOG)
    parser.add_argument("--version", action="version", version=_command("version").text(), help="the same as quark version")
    parser.add_argument("command", metavar="COMMAND", choices=list(COMMANDS), help="described by quark COMMAND --help")
    return parser.parse_args(argv, Options())


#: Marks words that are not options even if they look like one. Process arguments cannot contain it.
_MARK = "\0"


def _marked(words: Sequence[str]) -> List[str]:
    """Removes ``--`` and marks the words after it. Without the mark, argparse would take some of them for options if
    options and positional arguments are mixed.
    """
    at = words.index("--") if "--" in words else len(words)
    return [*words[:at], *(_MARK + word for word in words[at + 1 :])]


def _unmarked(options: Options) -> Options:
    for name, value in vars(options).items():
        if isinstance(value, str) and value.startswith(_MARK):
            setattr(options, name, value.lstrip(_MARK))
        elif isinstance(value, list):
            setattr(options, name, [v.lstrip(_MARK) if isinstance(v, str) else v for v in value])
    return options


def add_app(sub: argparse.ArgumentParser) -> None:
    """Adds the option of commands that do not import the application themselves."""
    sub.add_argument("--app", metavar="MODULE", help="a module that names the store, with quark.configure")


def add_cluster_name(sub: argparse.ArgumentParser) -> None:
    """Adds the option of all commands that work within one cluster."""
    sub.add_argument("--cluster", metavar="NAME", help="the cluster's name (default: quark)")
    sub.set_defaults(has_cluster=True)


def add_cluster(sub: argparse.ArgumentParser, default: Optional[str] = None) -> None:
    """Adds the options of commands that connect to a cluster."""
    sub.add_argument(
        "--membership",
        metavar="URL",
        default=variable("QUARK_MEMBERSHIP") or default,
        help="postgresql://USER@HOST/DATABASE, redis://HOST, gossip://BIND-HOST:PORT?seed=HOST:PORT or static://ID@HOST:PORT,..."
        + (f" (default: {default})" if default else ""),
    )
    add_cluster_name(sub)
    sub.add_argument(
        "--start-timeout", metavar="S", type=seconds, help="the timeout for the start, in seconds (default: 10)"
    )
    for name, text in (
        ("authority", "PEM file with the authorities whose certificates are trusted; turns TLS on"),
        ("certificate", "PEM file with the certificate of this silo or client"),
        ("key", "PEM file with its private key"),
    ):
        default_file = variable(f"QUARK_TLS_{name.upper()}")
        sub.add_argument(f"--tls-{name}", metavar="FILE", default=default_file, help=text)
    sub.add_argument(
        "--allow-plaintext",
        action="store_true",
        default=(variable("QUARK_ALLOW_PLAINTEXT") or "").lower() in ("1", "true", "yes", "on"),
        help="connect, listen and gossip beyond this machine without TLS",
    )
    sub.add_argument(
        "-v", "--verbose", action="count", default=0, help="show the log on stderr; twice shows more"
    )


def actor_key(options: Options, text: str) -> Tuple[str, str]:
    """Parses an actor's type and id. The type ends at the first slash or colon."""
    at = min((text.find(c) for c in "/:" if c in text), default=-1)
    if at < 1 or at == len(text) - 1:
        raise options.refused(f"KEY {text!r}: must be TYPE/ID or TYPE:ID, as in Counter/42")
    return text[:at], text[at + 1 :]


def seconds(text: str) -> float:
    """Parses a positive, finite duration. A number without a unit is in seconds."""
    try:
        number = duration(text) or float(text)
    except ValueError:
        number = math.nan
    if not 0 < number < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} must be a positive, finite number of seconds, or a duration such as 5m, 2h or 1d")
    return number


def duration(text: str) -> Optional[float]:
    """Returns the seconds of a number with a unit, or None for any other string."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?) ?([a-z]+)", text.strip())
    return float(found[1]) * _UNITS[found[2]] if found and found[2] in _UNITS else None


def count(text: str) -> int:
    """Parses a positive integer."""
    try:
        number = int(text)
    except ValueError:
        number = 0
    if number < 1:
        raise argparse.ArgumentTypeError(f"{text!r} must be a number from 1 on")
    return number
