"""Holds a job whose replay would send work again through ``quark.sql`` or ``quark.sqlalchemy``.

A driver does not say whether its transaction has committed, so to skip the work, as Django's is, could lose it.
"""

from collections.abc import Awaitable
from typing import Any, Callable, Union

from .. import _quark
from .._workflows.step_levels import hold_at_once, running_steps
from .outbox import Batch, Message
from .signals import Signal

Request = Union[Message, Batch, Signal]

_PROBLEM = (
    "a replay would send again what the job may have sent through quark.sql or quark.sqlalchemy; "
    "move that transaction into a step, with .if_past('skip') for the jobs that have passed it"
)


def once(request: Request, send: Callable[[], Any]) -> Any:
    """Returns what `send` returns."""
    if (steps := running_steps()) is None:
        return send()
    return _recorded(_recall(steps, request), send())


async def once_async(request: Request, send: Callable[[], Awaitable[Any]]) -> Any:
    """The same on an event loop."""
    import asyncio

    if (steps := running_steps()) is None:
        return await send()
    if not steps.has_any:
        return _recorded(_recall(steps, request), await send())
    # It blocks if it holds the job. On a line of its own, the `await` is not reported as leaving a stray thread.
    recalled = asyncio.get_running_loop().run_in_executor(None, _recall, steps, request)
    return _recorded(await recalled, await send())


def _recall(steps: _quark.Steps, request: Request) -> _quark.Recordings:
    """A key is no protection: it may have ended during a wait, or differ between the runs."""
    recordings, known = (Batch.of_one(request) if isinstance(request, Message) else request).recall(steps)
    if any(answer is not None for answer in known):
        hold_at_once(steps, _PROBLEM)
    return recordings


def _recorded(recordings: _quark.Recordings, result: Any) -> Any:
    recordings.record([str(answer or "") for answer in (result if isinstance(result, list) else [result])])
    return result
