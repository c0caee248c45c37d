"""Finds the silos that use a store, and asks them for their report."""

import json
from typing import Any, Optional

from .. import _quark
from .._runtime import process
from .._silo import environment, local_cluster
from ..blocking import Client

#: As ``quark status --json`` prints it.
Report = dict[str, Any]


def report_of(storage: str, cluster: str) -> Report:
    """Asks through a silo of this process if one has the store, and else through a client of its own."""
    for native, (url, name) in list(process.stores.items()):
        if name == cluster and local_cluster.is_same(url, storage) and native.is_running:
            return dict(json.loads(native.look(None)))
    if (membership := _membership(storage)) is None:
        return {"silos": [], "workers": [], "task_queues": {}}
    with Client.from_env(membership=membership, cluster=cluster) as client:
        return dict(json.loads(client._native.look(None)))


def _membership(storage: str) -> Optional[str]:
    """Chooses as a worker does. Returns None if no worker has the file of SQLite."""
    if given := _quark.variable("QUARK_MEMBERSHIP"):
        return given
    if environment.is_server(storage):
        return storage
    runs = local_cluster.runs_of_file(storage) if local_cluster.file_url(storage) else []
    return local_cluster.membership(runs) if runs else None
