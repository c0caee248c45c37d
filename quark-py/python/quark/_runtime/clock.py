"""The clock of actors, which tests can advance."""

import contextvars
from datetime import datetime, timezone
from typing import Optional

from .. import _quark
from .owner import running

#: The name of the :class:`quark.testing.Cluster` to which the running code belongs. Each has a clock of its own.
cluster: "contextvars.ContextVar[Optional[str]]" = contextvars.ContextVar("quark_cluster", default=None)
#: The simulated network of each open test cluster, which moves its clock.
networks: "dict[str, _quark.Network]" = {}


def now() -> datetime:
    """Returns the current time, also in a replay. In the methods of an actor, it is that of the store."""
    owner = running.get()
    stored = None if owner is None else owner.store_time
    return datetime.fromtimestamp(_quark.now(cluster.get()) if stored is None else stored, timezone.utc)
