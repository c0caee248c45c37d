"""Notices where a stored response of a model no longer fits the program, as after a deploy.

Prompts and the validation of tool calls are no steps. So each response is stored with a note about them, which later runs of the job compare.
"""

import copy
import dataclasses
import hashlib
import weakref
from typing import Any, Dict, List, Optional, Tuple

from pydantic_ai import ModelRetry, RunContext, ToolCallPart, ToolsetTool, UserError

from .._actors.retries import Retry
from .._workflows.step_levels import Level, current_level
from .._runtime.logging import warn_once
from .._workflows.steps import hold, step
from .._values.messages import shortened
from ._chunks import chat_turn
from ._deps import marks_of
from ._names import current_names
from ._rounds import current_rounds

#: The key of the note in a stored response. Running jobs depend on it, and on the form of the note.
NOTE = "quark"
#: A stored note may lack this key. No decisions are then stored for its response.
KINDS = "kinds"
#: In the note of a run in a branch: the step that the branch has passed before.
ORIGIN = "origin"


def note_on(result: Any, context: RunContext[Any]) -> Dict[str, Any]:
    """Returns a digest of the run's prompt, and for each tool call of a model's result whether a tool takes it. And the kinds of
    those tools, which say whether they need an approval.
    """
    calls, tools = _calls(result), _tools(context)
    kinds = {call.tool_name: tools[call.tool_name].tool_def.kind for call in calls if call.tool_name in tools}
    return {"prompt": prompt_digest(context), "taken": [is_taken(call, context) for call in calls], KINDS: kinds}


class Changes:
    """What has changed for one agent, in one run of a job or in one attempt of a step."""

    def __init__(self, agent: str) -> None:
        self._agent = agent
        #: The digests of prompts whose responses went to a run with another prompt, each with the first such step.
        self._displaced: Dict[str, str] = {}
        #: The calls that were rejected, and that a tool would take now.
        self._rejected: List[Tuple[Optional[str], int, str, object]] = []

    async def before_request(self, context: RunContext[Any]) -> None:
        # A prompt may differ, as one with the time does. But if its old text turns up in a later run, the runs have shifted.
        if self._displaced and (name := self._displaced.get(prompt_digest(context))):
            problem = f"{name!r} was stored for the prompt of this run, but an earlier run has taken it"
            await self.hold(f"{problem}: runs of an agent are counted, so a new one needs a quark.step of its own")
        await self.check_has_not_ended("ask the model again")

    async def check_has_not_ended(self, deed: str) -> None:
        """Fails if the agent had ended at this response and the job had gone on, as before a deploy that raises a usage limit."""
        present = current_rounds().of(self._agent)
        if present.has_response and not present.has_worked:
            await present.recall()
            if not present.is_over and (skipped := await present.skipped_later_waits()):
                await self.hold_for_skipped(skipped, deed)

    async def compare(self, name: str, note: Dict[str, Any], result: Any, context: RunContext[Any]) -> None:
        """Compares the note of a stored response with the one that it would get now."""
        if note["prompt"] != prompt_digest(context):
            self._displaced.setdefault(note["prompt"], name)
            text = "the step %r was stored for another prompt, and keeps its answer; that is wrong if a deploy has added or removed a run of the agent"
            warn_once(f"prompt of {self._agent}", text, name)
        for call, was_taken in zip(_calls(result), note["taken"]):
            if was_taken == is_taken(call, context):
                continue
            called = f"{name!r} has called the tool {shortened(call.tool_name)}"
            if was_taken:
                await self.hold(f"{called}, which is gone or no longer takes those arguments")
            if context.tools[call.tool_name].kind != "output":
                self._rejected.append(_key(call, context))
            elif KINDS not in note:  # Otherwise the rejection is a step.
                await self.hold(f"{called} with an output that was rejected, and would now be taken")
        await self._restore_kinds(name, note.get(KINDS, {}), _tools(context))

    async def _restore_kinds(self, name: str, kinds: Dict[str, Any], tools: Dict[str, ToolsetTool[Any]]) -> None:
        """The library gets its tools anew for each request, so this holds for the calls of one response."""
        for tool_name, kind in kinds.items():
            if (tool := tools.get(tool_name)) is None or tool.tool_def.kind == kind:
                continue
            if kind == "output" or tool.tool_def.kind in ("output", "external"):
                await self.hold(f"{name!r} has called the tool {shortened(tool_name)}, whose kind was {kind} and is {tool.tool_def.kind}")
            if tool.tool_def.kind == "unapproved":
                current_rounds().of(self._agent).newly_guarded.add(tool_name)
            tools[tool_name] = dataclasses.replace(tool, tool_def=dataclasses.replace(tool.tool_def, kind=kind))

    async def check_deps(self, name: str, lost: Dict[str, str], deps: object) -> None:
        """Takes the marks that a completed tool has changed, as they were before it."""
        for place, _ in sorted(lost.items() & marks_of(deps).items()):
            remedy = "read the tool's result from the run's messages instead, or, if its loss does no harm, begin its name with an underscore"
            await self.hold(f"{name!r} has changed {place}, which is lost, because a completed tool is not replayed; {remedy}")

    def keep_rejected(self, call: ToolCallPart, context: RunContext[Any]) -> None:
        if _key(call, context) in self._rejected:
            raise ModelRetry("The tool has not run, because it was unknown or took other arguments. You may call it again.")

    async def hold_for_skipped(self, waits: List[str], deed: str) -> None:
        await self.hold(f"the agent {self._agent!r} would {deed} without coming to {waits[0]!r}, which the job has stored at this point")

    async def hold(self, problem: str) -> None:
        """The turn of a chat ends instead, by the failure of a step."""

        async def fail() -> None:
            raise UserError(f"{problem}; ask again")

        current_rounds().of(self._agent).is_off_course = True
        if chat_turn.get() is not None:
            await step(current_names().next(self._agent, "changed"), fail).retry(Retry(attempts=1))
        await hold(current_level("QuarkDurability"), f"{problem}; roll back or fix the code")


_of_levels: "weakref.WeakKeyDictionary[Level, Dict[str, Changes]]" = weakref.WeakKeyDictionary()


def changes_of(agent: str) -> Changes:
    return _of_levels.setdefault(current_level("QuarkDurability"), {}).setdefault(agent, Changes(agent))


def _key(call: ToolCallPart, context: RunContext[Any]) -> Tuple[Optional[str], int, str, object]:
    return context.run_id, context.run_step, call.tool_name, call.args


def _calls(result: Any) -> List[ToolCallPart]:
    return list(getattr(result, "response", result).tool_calls)  # That of a stream may be wrapped.


def prompt_digest(context: RunContext[Any]) -> str:
    parts = [context.prompt] if isinstance(context.prompt, str) else context.prompt or []
    return hashlib.sha256("\0".join(part for part in parts if isinstance(part, str)).encode(errors="replace")).hexdigest()[:16]


def _tools(context: RunContext[Any]) -> Dict[str, ToolsetTool[Any]]:
    return (context.tool_manager.tools if context.tool_manager else None) or {}


def is_taken(call: ToolCallPart, context: RunContext[Any]) -> bool:
    try:
        arguments_of(call, context)
    except Exception:
        return False
    return True


def arguments_of(call: ToolCallPart, context: RunContext[Any]) -> Any:
    """Validates the arguments by the schema of their tool alone."""
    validator = _tools(context)[call.tool_name].args_validator
    if isinstance(call.args, str):
        return validator.validate_json(call.args or "{}", context=context.validation_context)
    return validator.validate_python(copy.deepcopy(call.args or {}), context=context.validation_context)
