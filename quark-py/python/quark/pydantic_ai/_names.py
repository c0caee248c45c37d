"""The names of an agent's steps. Running jobs depend on them, so they must never change.

A name says what the step is for, because parallel tool calls begin their steps in another order in each run of the job. It has neither
the model nor the toolset, so that a deploy may change those. Only what is still the same after that is counted.
"""

import contextlib
import itertools
import re
import weakref
from collections import Counter
from typing import Any, Iterator, Set

from pydantic_ai import RunContext, UserError
from pydantic_ai import durable_exec as library

from .._workflows.step_levels import Level, current_level

_WORDS = {
    library.ModelRequestId: "model",
    library.ModelCountTokensId: "count tokens",
    library.ModelCompactMessagesId: "compact",
    library.ModelCancelSuspendedResponseId: "cancel response",
    library.ToolsetCallToolId: "tool",
    library.ToolsetValidateToolArgumentsId: "validate",
    library.ToolsetGetToolsId: "tools of",
    library.ToolsetGetInstructionsId: "instructions of",
    library.EventStreamHandlerId: "event",
    library.CapabilityOperationId: "capability",
}


class Names:
    """The names that agents have used in one run of a job, or in one attempt of a step."""

    def __init__(self) -> None:
        self._used: "Counter[str]" = Counter()
        self._runs: "Counter[str]" = Counter()
        #: The number of each run that is under way, and those that are used up.
        self._running: dict[str, int] = {}
        self._taken: Set[tuple[str, int]] = set()
        #: The agents that a branch has called, and for each run under way the step that its branch has passed before, if any.
        self.called_in_branch: Set[str] = set()
        self.origins: dict[str, str] = {}
        self._earlier: dict[str, str] = {}

    def keep_name(self, agent: str, earlier: str) -> None:
        """Has the steps of an agent keep the name that it had when the job began."""
        self._earlier[agent] = earlier

    def free_numbers(self, agent: str) -> Iterator[int]:
        """Yields the numbers that no run of the agent has taken."""
        return (number for number in itertools.count(1) if (agent, number) not in self._taken)

    @contextlib.contextmanager
    def run_of(self, agent: str, number: int) -> Iterator[None]:
        """Surrounds a run of an agent."""
        if agent in self._running:
            problem = f"the agent {agent!r} runs twice at once, and after a restart each run could get the answers of the other"
            raise UserError(f"{problem}; put each into a quark.step with a name of its own")
        self._running[agent] = number
        self._taken.add((agent, number))
        try:
            yield
        finally:
            del self._running[agent]
            self._runs[agent] += 1

    def run_name(self, agent: str) -> str:
        """Returns what the names of the agent's present run begin with."""
        return _numbered(self.stored_name(agent), self._running.get(agent, self._runs[agent] + 1))

    def stored_name(self, agent: str) -> str:
        return self._earlier.get(agent, agent)

    def take(self, name: str) -> None:
        """Counts a name that was not got from here."""
        self._used[unnumbered(name)] += 1

    def next(self, agent: str, purpose: str) -> str:
        """Returns a new name, such as ``support: model 2``; in the agent's next run ``support #2: model 2``."""
        name = f"{self.run_name(agent)}: {purpose}"
        self._used[name] += 1
        return _numbered(name, self._used[name])


_of_levels: "weakref.WeakKeyDictionary[Level, Names]" = weakref.WeakKeyDictionary()


def current_names() -> Names:
    return _of_levels.setdefault(current_level("QuarkDurability"), Names())


def context_of(parameters: Any) -> RunContext[Any]:
    context: RunContext[Any] = parameters.run_context if hasattr(parameters, "run_context") else parameters.ctx
    return context


def purpose_of(operation: library.DurableOperationId, parameters: Any) -> str:
    """Says what an operation is for, such as ``tool refund 1 call_7``: with the number of the model's request, and the id of the tool call."""
    context = context_of(parameters)
    subject, call = "", context.tool_call_id
    if isinstance(operation, (library.ToolsetCallToolId, library.ToolsetValidateToolArgumentsId)):
        subject = parameters.name
    elif isinstance(operation, (library.ToolsetGetToolsId, library.ToolsetGetInstructionsId)):
        subject = operation.toolset_id
    elif isinstance(operation, library.CapabilityOperationId):
        subject = f"{operation.capability_id}.{operation.operation}"
    elif isinstance(operation, library.EventStreamHandlerId):
        subject, call = parameters.event.event_kind, getattr(parameters.event, "tool_call_id", None)
    return purpose(_WORDS.get(type(operation), type(operation).__name__), subject, context.run_step, call)


def purpose(*words: object) -> str:
    # A model chooses the id of a call, so that may have any length and characters.
    return " ".join(ascii(str(word))[1:-1][:200] for word in words if word)


def unnumbered(name: str) -> str:
    """Returns the name of the first step with the same purpose."""
    return re.sub(r" #\d+$", "", name)


def _numbered(name: str, number: int) -> str:
    return name if number == 1 else f"{name} #{number}"
