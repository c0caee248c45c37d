"""The command ``quark web``."""

import argparse
import contextlib
import re
from typing import Optional, Union

from ... import _quark
from ..._runtime.errors import QuarkError
from ...blocking import Client
from .. import stores
from ..options import Options, UsageError, add_cluster

HELP = "show a cluster, its jobs and its messages in the browser"
DESCRIPTION = """\
Serves a page on this machine that shows the same as `quark top`, and the jobs and messages in the store. The page also
retries, cancels and drops them. It needs the token in the address that the command prints. Ctrl-C ends it."""


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    add_cluster(sub)
    stores.add_option(sub)
    sub.add_argument(
        "--listen", metavar="HOST:PORT", default="127.0.0.1:9465", help="the address of the page (default: 127.0.0.1:9465)"
    )
    token = "a token that stays, in place of a new one at each start (default: QUARK_WEB_TOKEN)"
    sub.add_argument("--token", metavar="TOKEN", default=_quark.variable("QUARK_WEB_TOKEN"), help=token)
    sub.add_argument("--read-only", action="store_true", help="change nothing, whoever asks")


def run(options: Options) -> int:
    """Serves the page until it is interrupted."""
    from .server import WebServer
    from .work import Work

    if options.token is not None and not re.fullmatch(r"[\w-]{16,256}", options.token, re.ASCII):
        raise options.refused("--token must have 16 to 256 letters, digits, - and _")
    store = _store(options)
    options.check_discovery()
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(WebServer(options))
        _quark.require_http_token(server.token)
        client = stack.enter_context(options.client(Client, http="127.0.0.1:0"))
        print(f"cluster {options.cluster}: {server.url}/#token={server.token if options.token is None else 'TOKEN'}")
        work: Union[Work, str]
        if isinstance(store, str):
            work = f"quark web has no store: {store}"
            print(f"jobs and messages are not shown: {store}")
        else:
            work = stack.enter_context(Work(options, store, client))
        print("\nCtrl-C ends", flush=True)
        server.serve(str(client.http_endpoint), work)
    return 0


def _store(options: Options) -> Union[_quark.Store, str]:
    """Returns the store, or the reason why there is none. Only a wrong ``--storage`` is an error, because the cluster can be shown without."""
    given: Optional[str] = options.storage
    if given is None and options.membership:  # The store of `quark run` in this folder belongs to another cluster.
        return "--storage URL is missing, and QUARK_STORAGE is not set"
    try:
        return stores.opened(options)
    except (UsageError, QuarkError) as error:
        if options.given is not None and options.given.storage is not None:
            raise
        return str(error)
