"""Error messages in one line, with hints."""

import os
import sys
import traceback
from typing import Callable, List, Optional, Sequence, Tuple, Type

from .._actors.refusals import ActorError, JobFailed
from .._quark import holds_secret
from .._runtime import errors
from . import output
from .options import Options
from .tasks import Unfinished


#: The error codes with which Redis rejects a login. These errors need no hint.
_REFUSALS = ("NOAUTH", "WRONGPASS", "NOPERM", "quark.link", "listen and advertise")


def line(error: BaseException, options: Optional[Options]) -> str:
    """Returns the error message, followed by a hint if there is one."""
    hint = _hint(error, options)
    return output.printable(f"{_what(error)} (hint: {hint})" if hint else _what(error))


def without_secrets(message: str, words: Sequence[str]) -> str:
    """Removes the secrets among the words of a command line from a usage error, which quotes a word that is in the wrong place."""
    for word in words:
        value = word.partition("=")[2] if word.startswith("--") else word
        if holds_secret(value):
            for quoted in (value, repr(value)[1:-1]):
                message = message.replace(output.printable(quoted), "…")
    return message


def show(message: str) -> None:
    """Prints a message to stderr, after the traceback if ``QUARK_DEBUG`` is on."""
    if os.environ.get("QUARK_DEBUG", "0") not in ("", "0"):
        print(output.printable_lines(traceback.format_exc()), end="", file=sys.stderr)
    try:
        print(f"quark: {output.printable_lines(message)}", file=sys.stderr, flush=True)
    except OSError:
        pass  # stderr cannot be written.


def _what(error: BaseException) -> str:
    if isinstance(error, ActorError) and isinstance(error, errors.HandlerFailedError):
        return error.message  # Names the class of the ActorError and its fields.
    if isinstance(error, (errors.QuarkError, Unfinished)):
        return str(error)
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return f"{type(error).__name__}: {error}"


def _hint(error: BaseException, options: Optional[Options]) -> str:
    if isinstance(error, errors.HandlerFailedError) and not _is_logged(error):
        return ""
    if isinstance(error, errors.IncompatibleError) and " release" in error.message:
        return ""  # It says how to update the store.
    for kind, hint in _HINTS:
        if options is not None and isinstance(error, kind):
            refused = any(word in str(error) for word in _REFUSALS)
            return "" if refused else hint(options)
    expected = isinstance(error, (errors.QuarkError, OSError, Unfinished))
    return "" if expected else "QUARK_DEBUG=1 shows the traceback"


def _is_logged(error: errors.HandlerFailedError) -> bool:
    """Returns whether the traceback is in the silo's log: Python silos log it, except for an ``ActorError``."""
    return error.exception_type is not None and not isinstance(error, ActorError)


def _no_silo(options: Options) -> str:
    if (options.membership or "").startswith("memory:"):
        return "memory:// is within one process; silos elsewhere are found by postgresql://, redis:// or gossip://"
    return "no silo serves that type; `quark actors` lists the tasks and types, and `quark ring` who serves them"


def _membership(options: Options) -> str:
    scheme, _, rest = (options.membership or "").partition("://")
    if scheme != "gossip":
        # The error names the server. Nothing is quoted from the URL, because any part of it may be a password.
        if options.command in ("status", "top"):
            return "without that server, --via HOST:PORT asks the HTTP server of a silo"
        if scheme.startswith(("redis", "valkey")):
            return "is Redis running? gossip needs no server: --membership gossip://127.0.0.1:0"
        return ""
    seeds = [part[len("seed=") :] for part in rest.partition("?")[2].split("&") if part.startswith("seed=")]
    if not seeds:
        return "name a silo that runs by ?seed=HOST:PORT; `quark silo` starts one and prints the URL"
    return f"does a silo of cluster {options.cluster} gossip at {' or '.join(seeds)}?"


def _timeout(options: Options) -> str:
    limit = getattr(options, "timeout", None) or 30
    return f"the handler is slow, or its silo is stuck; --timeout allows more than {limit:g} s"


#: The first matching entry is used.
_HINTS: List[Tuple[Type[BaseException], Callable[[Options], str]]] = [
    (errors.InvalidArgumentError, lambda options: f"quark {options.command} --help"),
    (errors.NoSiloError, _no_silo),
    (errors.NoHandlerError, _no_silo),
    (
        errors.UnreachableError,
        lambda options: "`quark ring` shows its endpoint; is it running, and can it be dialled from here?",
    ),
    (errors.ConnectionLostError, lambda options: "the handler may have run; its silo may have stopped"),
    (errors.QuarkTimeoutError, _timeout),
    (errors.OverloadedError, lambda options: "try again later"),
    (errors.PayloadTooLargeError, lambda options: "silos and clients take 4 MiB unless max_payload says otherwise"),
    (JobFailed, lambda options: "the log of its worker has the traceback"),
    (errors.HandlerFailedError, lambda options: "the actor's handler raised this; the log of its silo has more"),
    (errors.NotOwnerError, lambda options: "the cluster is changing; try again"),
    (errors.MembershipUnavailableError, _membership),
    (errors.UnauthenticatedError, lambda options: "check --tls-authority, --tls-certificate and --tls-key"),
    (errors.IdInUseError, lambda options: "take another: quark " + ("run --id ID" if options.command == "run" else "silo ID")),
    (errors.AddressInUseError, lambda options: "port 0 lets the system choose"),
    (errors.IsolatedError, lambda options: "the owner is cut off from the others; try again later"),
    (errors.IncompatibleError, lambda options: "does --cluster name the cluster of these silos?"),
]
