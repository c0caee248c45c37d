"""Finds the silos that use a store, and asks them for their report."""

import json
from typing import Any, Optional

from .. import _quark
from .._runtime import configuration, process
from .._silo import environment
from ..blocking import Client

#: As ``quark status --json`` prints it.
Report = dict[str, Any]


def report_of(storage: str, cluster: Optional[str]) -> Report:
    """Asks through a silo of this process if one has the store, and else through a client of its own."""
    choice = configuration.choose(configuration.Source("Admin", storage, cluster))
    for native, (url, name) in list(process.stores.items()):
        if name == choice.cluster and _quark.is_same_store(url, storage) and native.is_running:
            return dict(json.loads(native.look(None)))
    if (membership := environment.membership_of(choice)) is None:
        return {"silos": [], "workers": [], "task_queues": {}}
    with Client.from_env(membership=membership, cluster=cluster) as client:
        return dict(json.loads(client._native.look(None)))
