"""The task of an actor to which the running code belongs."""

import contextvars
from typing import Any

#: The owner of the running code: the job of a turn, or the `View` of an interleaved method. Both have ``store_time``.
running: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_actor_run", default=None)
#: The attempt of a job's step to which the running code belongs. It has ``step.id``.
running_step: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_step", default=None)


def is_step_late() -> bool:
    """Returns whether the running code belongs to an attempt of a step whose timeout has passed."""
    attempt = running_step.get()
    if attempt is None or attempt.time_left() != 0:
        return False
    attempt.knows_it_is_late = True
    return True
