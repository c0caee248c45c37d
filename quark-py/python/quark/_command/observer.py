"""Gets the reports for ``quark status`` and ``quark top``: as a client of the cluster, or from the HTTP server of a silo."""

import argparse
import contextlib
import json
from typing import Any, Callable, Dict, Iterator, List, Optional, Tuple

from ..blocking import Client
from . import output, stores, tasks
from .options import Options, add_cluster

#: Returns the report on an actor, or on the cluster.
Look = Callable[[Optional[Tuple[str, str]]], Dict[str, Any]]
#: The seconds for which a silo may take to say what its tasks are. The report names one that does not answer.
_PATIENCE = 2.0


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the options that say where the cluster is."""
    stores.add_option(sub)
    add_cluster(sub)
    sub.add_argument("--via", metavar="HOST:PORT", help="ask the HTTP server of a silo, which works while Redis is away")


@contextlib.contextmanager
def connected(options: Options) -> Iterator[Look]:
    """Provides the function that looks."""
    if options.via is not None:
        yield lambda actor: _fetch(options, actor)
        return
    options.check_discovery()
    with options.client(Client) as client:
        native = client._native
        yield lambda actor: dict(json.loads(native.look(None) if actor is None else native.look_at_actor(None, *actor)))


def cluster_and_tasks(options: Options) -> Tuple[Dict[str, Any], List[str]]:
    """Returns the report on the cluster, and the names of its tasks. An HTTP server does not tell those."""
    if options.via is not None:
        return _fetch(options, None), []
    options.check_discovery()
    with options.client(Client) as client:
        report = dict(json.loads(client._native.look(None)))
        return report, tasks.among(client, sorted({name for silo in client.silos() for name in silo.actors}), _PATIENCE)


def _fetch(options: Options, actor: Optional[Tuple[str, str]]) -> Dict[str, Any]:
    import http.client
    from urllib.parse import quote

    address = (options.via or "").removeprefix("http://").rstrip("/")
    try:
        with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as server:
            path = "/status" if actor is None else f"/status?actor={quote('/'.join(actor))}"
            server.connect()
            resolved = server.sock.getpeername()[0].partition("%")[0]
            # A proxy may need the name. A silo refuses it from its own machine, where a foreign page could have sent it.
            for headers in ({}, {"Host": f"[{resolved}]" if ":" in resolved else resolved}):
                server.request("GET", path, headers=headers)
                answer = server.getresponse()
                body = answer.read().decode(errors="replace")
                if answer.status != 403:
                    break
        if answer.status != 200:
            raise ValueError(f"{answer.status} {body.strip()[:200]}")
        return dict(json.loads(body))
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise OSError(0, output.printable(f"--via {address}: {error}")) from error
