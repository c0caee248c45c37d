"""Suggestions for commands that a user can type next."""

import os
import shlex
import shutil
import sys
from typing import List, Optional, Sequence

from .._quark import holds_secret
from .._runtime.types import SiloInfo


#: Set where ``quark`` is a command of another program, as in ``manage.py quark``.
prefix: Optional[str] = None


def program() -> str:
    """Returns the command line prefix with which this command was started."""
    if prefix is not None:
        return prefix
    called = sys.argv[0] if sys.argv else ""
    if os.path.basename(called) in ("__main__.py", "-m", "-c", ""):
        return f"{_reachable(sys.executable or 'python')} -m quark"
    return _reachable(called)


def within(called: str, words: Sequence[str]) -> str:
    """Returns the prefix for a command of the Python script or package whose ``sys.argv[0]`` is `called`."""
    folder, name = os.path.split(called)
    script = ["-m", os.path.basename(folder)] if name == "__main__.py" else [called]
    return f"{_reachable(sys.executable or 'python')} {shlex.join([*script, *words])}"


def _reachable(path: str) -> str:
    """Returns a program's name if it is found on the search path, else its path."""
    name = os.path.basename(path)
    found = shutil.which(name)
    # Compares the folders, because the Python of a virtual environment is a link to one without its packages.
    is_same = found is not None and os.path.realpath(os.path.dirname(found)) == os.path.realpath(os.path.dirname(path))
    return shlex.quote(name if is_same else path)


def membership(url: str, own: Optional[SiloInfo]) -> Optional[str]:
    """Returns the quoted URL by which other processes find this silo; None if they cannot. A URL with a password is
    replaced by ``"$QUARK_MEMBERSHIP"``.
    """
    scheme, _, rest = url.partition("://")
    if scheme == "gossip" and own is not None and "quark.gossip" in own.labels:
        host = rest.partition("?")[0].rpartition(":")[0]
        return shlex.quote(f"gossip://{host}:0?seed={own.labels['quark.gossip']}")
    if scheme == "static" and own is not None:
        return shlex.quote(f"static://{own.silo_id}@{own.endpoint}" + (f",{rest}" if rest else ""))
    if scheme == "memory":
        return None
    return '"$QUARK_MEMBERSHIP"' if holds_secret(url) else shlex.quote(url)


def lines(
    url: str,
    cluster: str,
    own: Optional[SiloInfo],
    types: List[str],
    listening: List[str],
    certificates: Sequence[str] = (),
    allow_plaintext: bool = False,
) -> List[str]:
    """Returns commands for another terminal: a call, the ring, and another silo if silos can join.

    ``certificates`` are the TLS arguments. If given, no other silo is suggested, because it would need its own certificate.
    """
    where = membership(url, own)
    if where is None:
        return []
    there = f"--membership {where}" + ("" if cluster == "quark" else f" --cluster {shlex.quote(cluster)}")
    there = " ".join([there, *map(shlex.quote, certificates), *(["--allow-plaintext"] if allow_plaintext else [])])
    actor_type = types[0] if types else "Echo"
    said = ["# QUARK_MEMBERSHIP is the URL of this silo, which has a password"] if holds_secret(url) else []
    said += [
        f"{program()} call {shlex.quote(actor_type)} ann echo hello {there}",
        f"{program()} ring {shlex.quote(actor_type + '/ann')} {there}",
    ]
    if not url.startswith("static:") and not certificates:
        as_here = [word for actor_type in types for word in ("--type", actor_type)] + listening
        said.append(" ".join([f"{program()} silo {there}", *map(shlex.quote, as_here)]))
    return said
