"""The project's tasks and actors in a test cluster, on connections of their own."""

import contextlib
from collections.abc import Iterator

from asgiref.sync import SyncToAsync
from django.db import connections

from .._sql import stand_in
from ..testing import Cluster
from . import _client, _project


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[None]:
    """Runs a silo on a thread, and lets the project's client call it. No connection stays open, so that the database can be dropped."""
    options = _project.options_for_tests(_project.closed_afterwards)
    _project.check_has_work(options)
    with contextlib.ExitStack() as stack:
        stack.enter_context(stand_in.for_all_threads(cluster._name))
        stack.callback(lambda: SyncToAsync.single_thread_executor.submit(connections.close_all).result())
        stack.enter_context(cluster.worker("django", **options))
        client = cluster.client()
        client.blocking.start()
        _client.replace(client)
        stack.callback(_client.replace, None)
        yield
