"""The task of an actor to which the running code belongs."""

import contextvars
from typing import Any

#: The owner of the running code: the job of a turn, or the `View` of an interleaved method. Both have ``store_time``.
running: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_actor_run", default=None)
#: The attempt of a job's step to which the running code belongs. It has ``step.id``.
running_step: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_step", default=None)
#: The direct call of a task to which the running code belongs. It has ``operation_id`` and ``job``.
direct_call: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_direct_call", default=None)


def should_step_stop() -> bool:
    """Answers the running attempt of a step whether it is late, or no longer needed."""
    level = running_step.get()
    return level is not None and bool(level.attempt.should_stop())
