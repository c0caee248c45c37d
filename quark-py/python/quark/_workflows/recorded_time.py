"""``quark.now``, whose answers a workflow records."""

from datetime import datetime, timezone

from .._runtime import clock
from .step_levels import running_steps


def now() -> datetime:
    """Returns the current time, in UTC. In a test, :meth:`~quark.testing.Cluster.advance` moves it.

    In a workflow it needs no step, because a replay gets the time that the first run has got. In the methods of an
    actor it is the time of the store, by which reminders and messages become due.
    """
    time, steps = clock.now(), running_steps()
    return time if steps is None else datetime.fromtimestamp(steps.recall_time(time.timestamp()), timezone.utc)
