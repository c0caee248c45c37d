"""Proxies whose jobs have a delay, a priority or ``if_exists``."""

from collections.abc import Awaitable
from typing import Any, Optional

from .._actors.proxies import Startable, Target, target_of
from .._actors.terms import IfExists, Terms
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import is_async
from .._runtime.types import Seconds
from .jobs import start


def with_terms(plain: Any, delay: Optional[Seconds], priority: Optional[int], if_exists: Optional[IfExists]) -> Any:
    """Returns a proxy whose jobs start on these terms."""
    terms = Terms().using(delay=delay, priority=priority, if_exists=if_exists)
    if not terms.options:
        return plain
    if plain._one_way:
        raise InvalidArgumentError(f"one_way=True: does not go with {terms}; use quark.enqueue")
    return _Jobs(plain, terms)


class _Jobs:
    """A proxy that has only jobs."""

    def __init__(self, plain: object, terms: Terms) -> None:
        self._plain, self._terms = plain, terms

    def __getattr__(self, name: str) -> "_Job":
        if name.startswith("_"):
            raise AttributeError(f"this proxy has no attribute {name!r}")
        target = target_of(getattr(self._plain, name))
        if target is None or (target.method is not None and not target.method.is_job):
            raise InvalidArgumentError(f"{self._terms}: is only for jobs, and {name} is none; give it @quark.job")
        return _Job(target._replace(terms=self._terms))

    def __repr__(self) -> str:
        return f"{repr(self._plain).removesuffix('>')} with {self._terms}>"


class _Job(Startable):
    """One of those. A call starts it, and waits for its result."""

    def __init__(self, target: Target) -> None:
        self._target = target

    def _quark_target(self, *, inherits: bool = False) -> Target:
        return self._target

    def __call__(self, /, *values: Any, **names: Any) -> Any:
        target = self._target.connected()
        started: Any = start(_Job(target), *values, **names)
        return self._awaited(started) if is_async(target.caller) else started._result(target.timeout)

    async def _awaited(self, started: Awaitable[Any]) -> Any:
        return await (await started)._result(self._target.timeout)
