"""Warns of a step that calls a job through a proxy without a class, which looks like a child but is none.

It cannot become one. Silos of 0.3.0 take that step as a call with a key, so a job that moves between them and newer
silos would start its child a second time.
"""

import contextlib
from typing import Any, Callable

from .._actors.proxies import Target
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import warn_once
from .._runtime.process import has_async_calls

#: The types and methods about which a silo has answered.
_known: set[tuple[str, str]] = set()
#: The seconds for which the question may delay a step. Without an answer, the next attempt asks again.
_TIMEOUT = 2.0


def after_check(target: Target, step: str, call: Callable[[], Any]) -> Any:
    """Makes the call of a step. Before the first of each method, it asks whether that is a job."""
    if target.method is not None or (target.actor_type, target.name) in _known:
        return call()
    if not any(target.actor_type in silo.actors for silo in target.caller.silos()):
        return call()

    def ask() -> Any:
        question = target.name.encode()
        return target.caller.call(target.actor_type, target.actor_id, "quark.is_job", question, timeout=_TIMEOUT)

    async def awaited() -> Any:
        with _Answer(target, step) as answer:
            answer.take(await ask())
        return await call()

    if has_async_calls(type(target.caller)):
        return awaited()
    with _Answer(target, step) as answer:
        answer.take(ask())
    return call()


class _Answer(contextlib.AbstractContextManager["_Answer"]):
    """Surrounds the question, whose errors are not those of the step."""

    def __init__(self, target: Target, step: str) -> None:
        self._method, self._step = (target.actor_type, target.name), step

    def take(self, is_job: bytes) -> None:
        _known.add(self._method)
        if is_job == b"true":
            text = (
                "the step %r calls the job %s.%s by the name of its type, so that is no child, and goes on if this job "
                "is cancelled; make it a task, or give the proxy a class that declares it with @quark.job"
            )
            warn_once(f"called job {self._method}", text, self._step, *self._method)

    def __exit__(self, kind: object, error: object, traceback: object) -> bool:
        if isinstance(error, InvalidArgumentError):  # An earlier version does not know the question.
            _known.add(self._method)
        return isinstance(error, QuarkError)
