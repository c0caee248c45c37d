"""The clock of actors, which tests can advance."""

import contextvars
from datetime import datetime, timezone
from typing import Optional

from .. import _quark

#: The name of the :class:`quark.testing.Cluster` to which the running code belongs. Each has a clock of its own.
cluster: "contextvars.ContextVar[Optional[str]]" = contextvars.ContextVar("quark_cluster", default=None)


def now() -> datetime:
    """Returns the current time, in UTC. In a :class:`quark.testing.Cluster`, :meth:`~quark.testing.Cluster.advance` moves it."""
    return datetime.fromtimestamp(_quark.now(cluster.get()), timezone.utc)
