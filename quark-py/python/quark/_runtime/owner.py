"""The step of an actor to which the running code belongs."""

import contextvars
from typing import Any

#: The owner of the running code: the job of a turn, or the `View` of an interleaved method. Both have ``store_time``.
running: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_actor_run", default=None)
