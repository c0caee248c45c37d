"""Runs code of the program that decides and is no step: hooks, validators, wrappers of toolsets, handlers of approvals.

That code runs each time that the job goes on, so that it comes to its own steps. Once its decision is known, a gate
keeps it from doing anything new, such as asking a person or running the tool.
"""

import asyncio
from collections.abc import Awaitable, Container
from contextvars import ContextVar
from typing import Any, Callable, Optional, TypeVar, Union

from pydantic_ai import RunContext

from .._workflows.step_levels import current_level, state_reads

_Result = TypeVar("_Result")


class _Shut(BaseException):
    """Ends the code within a gate. No `except Exception` of the program catches it."""


class Gate:
    """One run of such code."""

    def __init__(
        self,
        agent: str,
        only: Optional[Container[str]] = None,
        may_run_tool: Optional[Callable[[RunContext[Any]], Awaitable[bool]]] = None,
        feigns_approval: bool = False,
    ) -> None:
        """With `only`, it may begin no other steps before the tool's. Without `may_run_tool`, no tool runs."""
        self._agent, self._only, self._may_run_tool = agent, only, may_run_tool
        self._level = current_level("QuarkDurability")
        self._outer = _current.get()
        #: Whether the code is told of an approval that the tool must not see.
        self.feigns_approval = feigns_approval
        #: The names of the steps that the code has begun.
        self.steps: list[str] = []
        self._reads_before = state_reads()
        self.has_reached_tool = False
        self.is_shut = False

    @property
    def has_read_state(self) -> bool:
        return state_reads() > self._reads_before

    async def run(
        self, code: Callable[[], Awaitable[_Result]], stops: tuple[type[Exception], ...] = ()
    ) -> Union[_Result, Exception, None]:
        """Returns what the code returns, or which of `stops` it raises; None if the gate has ended it."""
        self._level.before_step = self._level.before_step or admit_step
        token = _current.set(self)
        try:
            result = await code()
            return None if self.is_shut else result
        except BaseException as error:
            if self.is_shut and not isinstance(error, asyncio.CancelledError):  # It may come within a group.
                return None
            if isinstance(error, stops):
                return error
            raise
        finally:
            self._only = None  # Tasks that the code has created may outlive it.
            _current.reset(token)

    async def before_tool(self, context: RunContext[Any]) -> None:
        """Precedes the step of the tool."""
        if not self.has_reached_tool and not (self._may_run_tool and await self._may_run_tool(context)):
            self._shut()
        self.has_reached_tool, self._only = True, None

    def _admit(self, name: str) -> None:
        if self._level is current_level("QuarkDurability"):
            if self._only is not None and name not in self._only:
                self._shut()
            self.steps.append(name)
        if self._outer is not None:
            self._outer._admit(name)

    def _shut(self) -> None:
        self.is_shut = True
        raise _Shut


_current: "ContextVar[Optional[Gate]]" = ContextVar("gate", default=None)


def admit_step(name: str) -> None:
    """Must be, or be part of, the `before_step` of a level."""
    if (gate := _current.get()) is not None:
        gate._admit(name)


def current_gate(agent: str) -> Optional[Gate]:
    """Returns the gate within which this code of the agent runs."""
    gate = _current.get()
    return gate if gate and gate._agent == agent and gate._level is current_level("QuarkDurability") else None
