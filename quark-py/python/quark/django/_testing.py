"""The project's actors in a test cluster."""

import contextlib
from typing import Iterator

from asgiref.sync import SyncToAsync
from django.db import connections

from ..testing import Cluster
from . import _client, _project

#: The options of the setting that a test cluster does not replace.
_KEPT = ("actors", "around", "handler", "handlers", "placement", "default_timeout", "max_payload", "max_state")


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[None]:
    """Runs a silo on a thread, and lets the project's client call it. No connection stays open, so that the database can be dropped."""
    options = {name: value for name, value in _project.silo_options(connections.close_all).items() if name in _KEPT}
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: SyncToAsync.single_thread_executor.submit(connections.close_all).result())
        stack.enter_context(cluster.worker("django", **options))
        client = cluster.client()
        client.blocking.start()
        _client.replace(client)
        stack.callback(_client.replace, None)
        yield
