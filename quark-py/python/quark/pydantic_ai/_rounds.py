"""What earlier runs of a job have made of one response of a model."""

import itertools
import re
import weakref
from collections.abc import Awaitable, Iterator
from typing import Any, Callable, NamedTuple, Optional

from pydantic_ai import RunContext

from .._workflows.jobs import StepInfo
from .._workflows.step_levels import Level, current_level
from .._workflows.steps import step
from .._workflows.stored_steps import StoredSteps
from ._names import current_names, purpose
from ._parallel import ParallelCalls


class ToolStep(NamedTuple):
    """The step of a tool call that has begun in an earlier run of the job."""

    name: str
    has_ended: bool
    #: Whether the program had steps of its own between the response and this one, as it has when it asks a person.
    follows_program: bool


class Round:
    """A response and the handling of its tool calls. A run that is given the results of deferred calls begins with a
    round that has no response.
    """

    def __init__(self, agent: str, stored: StoredSteps, response: Optional[str] = None) -> None:
        self._agent, self._stored, self._response = agent, stored, response
        self._own = f"{current_names().run_name(agent)}: "
        #: The steps of decisions that are stored. It does no harm if the program no longer comes to them.
        self._settled: set[str] = set()
        #: Whether the response has just been given, so that nothing can be stored for it.
        self.is_new = False
        #: Whether a step of the agent has run in it, so that no earlier run of the job has got beyond it.
        self.has_worked = False
        #: False if the note of the stored response lacks ``KINDS``, so that no decisions are stored for it.
        self.has_decisions = True
        #: The tools that need an approval by their present definition, and did not when the response was given.
        self.newly_guarded: set[str] = set()
        #: Whether the program no longer fits what is stored, so that the job is held before it does anything new.
        self.is_off_course = False
        self._calls = ParallelCalls()

    async def run_call(self, call: Callable[[], Awaitable[Any]]) -> Any:
        """Runs one of the response's tool calls. Its failure waits for the others."""
        return await self._calls.run(call, self._may_calls_go_on)

    def _may_calls_go_on(self) -> bool:
        """A journal may have calls that the failure of another has cancelled. The job must not resume them."""
        return not (self.is_off_course or any(one.status == "cancelled" for one in self._steps()))

    async def recall(self) -> None:
        """Must precede all questions."""
        if not self.is_new:
            await self._stored.read(current_level("QuarkDurability"))
            self.is_new = self._response is not None and self._response not in self._stored

    @property
    def has_response(self) -> bool:
        return self._response is not None

    @property
    def stored_names(self) -> StoredSteps:
        return self._stored

    @property
    def is_over(self) -> bool:
        """Whether an earlier run of the job has gone on to the next request."""
        return not self.is_new and any(map(self._is_next_request, self._stored.after(self._response)))

    def has_inner(self, name: str) -> bool:
        """Whether an earlier run of the job has stored a step within this one."""
        return any(one.name.startswith(f"{name}/") for one in self._steps())

    def has_reached_handlers(self, context: RunContext[Any], call_id: str) -> bool:
        """Whether they have given a verdict on the call, or have stored a step with its id."""
        verdicts = None if self.is_new else self._stored.get(self._own + purpose("verdicts", context.run_step))
        ahead = (one.name for one in self._steps() if not self._stored.is_reached(one.name))
        is_named = any(call_id in name for name in ahead if not name.startswith(self._own))
        return is_named or verdicts is not None and call_id in verdicts.result["verdicts"]

    def tool_step(self, context: RunContext[Any], call_id: str) -> Optional[ToolStep]:
        """Returns the step of a call, unless this run has come to it already."""
        # The step has the name that the tool has in its own toolset, which a prefix or a renaming hides here.
        pattern = re.compile(
            rf"({re.escape(self._own)}tool .+? {re.escape(purpose(context.run_step, call_id))}( #\d+)?)(/|$)"
        )
        follows_program = False
        for one in self._steps():
            if (found := pattern.match(one.name)) and not self._stored.is_reached(found[1]):
                whole = self._stored.get(found[1])
                return ToolStep(found[1], whole is not None and whole.ended is not None, follows_program)
            follows_program |= not one.name.startswith(self._own)
        return None

    async def skipped_waits(self, approved: list[str], calls: list[str], asked: list[str]) -> list[str]:
        """Returns the waits of the program that follow the response, and that this run leaves out; and such steps that
        have the id of an approved call in their name. Each may hold a person's verdict.

        `asked` has the steps of the code that has decided about `calls`. What went on beside its waits does not count,
        such as reminders that are cancelled at the verdict.
        """
        steps = list(self._steps()) if self._response else []
        questions = [one for one in steps if one.name in asked and _has_waited(one)]
        answered = [call for call in calls if len(calls) == 1 or any(_names(one, call) for one in questions)]

        def is_beside(one: StepInfo) -> bool:
            if not any(_overlap(one, question) for question in questions):
                return False
            if any(_names(one, call) for call in answered):
                return not _is_surely_a_question(one)
            return set(approved) <= set(answered)

        suspects = [one for one in steps if _has_waited(one) or any(call in one.name for call in approved)]
        return await self._never_reached([one for one in suspects if not is_beside(one)])

    async def skipped_later_waits(self) -> list[str]:
        """Returns the waits that follow the agent's last step for this response, and that this run leaves out."""
        later = itertools.takewhile(lambda one: not one.name.startswith(self._own), reversed(list(self._steps())))
        return await self._never_reached([one for one in later if _has_waited(one)][::-1])

    async def _never_reached(self, steps: list[StepInfo]) -> list[str]:
        names = [one.name for one in steps if not one.name.startswith(self._own) and one.name not in self._settled]
        return await self._stored.never_reached(current_level("QuarkDurability"), names) if names else []

    def name_for(self, *words: object) -> str:
        """Returns a new name for a decision."""
        return current_names().next(self._agent, purpose(*words))

    def has_decision(self, *words: object) -> bool:
        return not self.is_new and self._own + purpose(*words) in self._stored

    def decision(self, name: str) -> Optional[dict[str, Any]]:
        """Returns what an earlier run of the job has decided. `replay` must follow the code that has led to it."""
        found = None if self.is_new else self._stored.get(name)
        if found is None:
            return None
        decision: dict[str, Any] = found.result
        self._settled.update(decision["steps"])
        return decision

    async def replay(self, name: str, decision: dict[str, Any]) -> None:
        """Passes the step of a stored decision. Any earlier, it would wait for the steps that were stored before it."""
        await _as_step(name, decision)

    async def store(self, name: str, decision: dict[str, Any], steps: list[str]) -> None:
        """Stores a decision, with the steps that have led to it. A round that is over needs none: what has not run
        in it never will.
        """
        if not self.is_over:
            await _as_step(name, {**decision, "steps": steps})
            was_open = any(one.name in steps and one.ended is None for one in self._steps())
            self.has_worked |= self.has_decisions or was_open

    def _steps(self) -> Iterator[StepInfo]:
        for one in () if self.is_new else self._stored.after(self._response):
            if self._is_next_request(one):
                return
            yield one

    def _is_next_request(self, one: StepInfo) -> bool:
        return one.name.startswith(f"{self._own}model ") and not self._stored.is_reached(one.name)


def _has_waited(one: StepInfo) -> bool:
    return one.began != one.ended


def _is_surely_a_question(one: StepInfo) -> bool:
    """A sleep has an end and no result. A condition with a timeout looks the same until it is met."""
    return _has_waited(one) and (one.result is not None or one.status == "waiting" and one.due is None)


def _names(one: StepInfo, call_id: str) -> bool:
    return re.search(rf"(?<![^\W_]){re.escape(call_id)}(?![^\W_])", one.name) is not None


def _overlap(one: StepInfo, other: StepInfo) -> bool:
    return (other.ended is None or one.began < other.ended) and (one.ended is None or other.began < one.ended)


async def _as_step(name: str, decision: dict[str, Any]) -> dict[str, Any]:
    async def decide() -> dict[str, Any]:
        return decision

    stored: dict[str, Any] = await step(name, decide).if_past("run")
    return stored


class Rounds:
    """The present round of each agent, in one run of a job or in one attempt of a step."""

    def __init__(self, level: Level) -> None:
        self._stored = StoredSteps(level)
        self._present: dict[str, Round] = {}

    @property
    def stored(self) -> StoredSteps:
        return self._stored

    def begin(self, agent: str, response: Optional[str] = None) -> Round:
        self._present[agent] = Round(agent, self._stored, response)
        return self._present[agent]

    def of(self, agent: str) -> Round:
        return self._present.get(agent) or self.begin(agent)


_of_levels: "weakref.WeakKeyDictionary[Level, Rounds]" = weakref.WeakKeyDictionary()


def current_rounds() -> Rounds:
    level = current_level("QuarkDurability")
    if level not in _of_levels:
        _of_levels[level] = Rounds(level)
    return _of_levels[level]
