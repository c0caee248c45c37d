"""Finds the stored run that belongs to a run of an agent.

Runs are numbered in the order in which they begin. Branches may come in another order in each replay, and must not get
each other's answers.
"""

import re
from typing import Any

from pydantic_ai import RunContext

from .._workflows.step_levels import current_level, last_in_branch
from .._workflows.steps import hold
from ._changes import NOTE, ORIGIN, prompt_digest
from ._names import current_names
from ._rounds import current_rounds


async def number_of_run(agent: str, context: RunContext[Any]) -> int:
    """Returns the number of the run that is about to begin. Holds the job if that may be the one of another branch."""
    names, level = current_names(), current_level("QuarkDurability")
    of_level, last = last_in_branch.get()
    origin = names.origins[agent] = last if of_level == id(level) else ""
    if not origin and agent not in names.called_in_branch:
        return next(names.free_numbers(agent))
    notes, prompt = await _notes(agent), prompt_digest(context)
    free = []
    for number in names.free_numbers(agent):
        free.append(number)
        if number > max(notes, default=0):
            break
    stored = [number for number in free if number in notes]
    # A prompt may differ from run to run, as one with the time does.
    likeness = {
        number: (notes[number]["prompt"] == prompt, bool(origin) and notes[number].get(ORIGIN) == origin)
        for number in stored
    }
    best = max(stored, key=likeness.__getitem__, default=None)
    if best is not None and any(likeness[best]):
        return best
    if not origin or free[0] not in notes:
        return free[0]
    if not all(notes[number].get(ORIGIN) for number in stored):  # A stored note may lack it.
        if level.live_branches < 2:
            return free[0]
        problem = f"the agent {agent!r} runs in a branch, and its stored runs have other prompts"
        await hold(level, f"{problem}; it may get the answers of another branch")
    return next(number for number in free if number not in notes)


async def _notes(agent: str) -> dict[int, dict[str, Any]]:
    """Returns the note of the first response of each stored run, by its number."""
    stored = current_rounds().stored
    await stored.read(current_level("QuarkDurability"))
    pattern = re.compile(rf"{re.escape(current_names().stored_name(agent))}(?: #(\d+))?: model \d+")
    notes: dict[int, dict[str, Any]] = {}
    for one in stored.after(None):
        if (found := pattern.fullmatch(one.name)) and isinstance(one.result, dict) and NOTE in one.result:
            if "prompt" in one.result[NOTE]:
                notes.setdefault(int(found[1] or 1), one.result[NOTE])
    return notes
