"""Guards against steps of the program that would not do what they do in other jobs.

1. **An approved call is a new step**, in a chat also of a new job. So its tool would repeat its inner steps, and could
   act on other results than those that were approved.
2. **A turn of a chat is no saga.** It has a job between each two approvals, and a stop may or may not cancel that.
"""

import weakref
from typing import Any, cast

from pydantic_ai import UserError

from .. import _quark
from .._actors.retries import final
from .._workflows.step_levels import Level, current_level
from .._workflows.step_work import Misfit
from ._chunks import chat_turn
from ._gates import admit_step

_of_levels: "weakref.WeakKeyDictionary[Level, dict[str, dict[str, list[str]]]]" = weakref.WeakKeyDictionary()


def steps_before_approval(agent: str) -> dict[str, list[str]]:
    """Returns the steps that tools have begun before they asked for an approval, by the ids of their calls."""
    return _of_levels.setdefault(current_level("QuarkDurability"), {}).setdefault(agent, {})


def watch_repeats(tool: str, earlier: list[str]) -> None:
    """Precedes the code of an approved call. A repeat holds the job, or ends the turn of a chat."""

    def before_step(name: str) -> None:
        if name in earlier:
            problem = (
                f"the tool {tool!r} repeats its step {name!r} after the approval, so it may act on another result than "
                "was approved; run the step only `if not ctx.tool_call_approved`, and pass its result through the "
                "metadata of ApprovalRequired to ctx.tool_call_metadata; or give the second run another name"
            )
            raise Misfit(problem) if chat_turn.get() is None else final(UserError(problem))
        admit_step(name)

    current_level("QuarkDurability").before_step = before_step


def refuse_undos() -> None:
    """Holds for all further steps of the running job, also for inner ones."""
    level = current_level("Chat")
    level.steps = cast(_quark.Steps, _WithoutUndo(level.steps))


class _WithoutUndo:
    """Stands in for the steps of a level, and for each open step, from which the next level gets its own."""

    def __init__(self, native: Any) -> None:
        self._native = native

    def __getattr__(self, name: str) -> Any:
        return getattr(self._native, name)

    def steps(self) -> "_WithoutUndo":
        return _WithoutUndo(self._native.steps())

    def begin(self, plan: Any, *others: Any) -> Any:
        if plan.has_undo:
            problem = (
                f"the step {plan.name!r} has a compensation, but a chat keeps what a stopped or failed turn has done"
            )
            raise final(UserError(f"{problem}; move the steps that belong together into a task, and make that a step"))
        step = self._native.begin(plan, *others)
        # Only functions have inner steps. That of a turn goes back to the native module, which takes no stand-in.
        return _WithoutUndo(step) if plan.kind == "function" else step
