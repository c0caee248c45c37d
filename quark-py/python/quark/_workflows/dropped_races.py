"""Holds a job that would go on from a race which its own code has cancelled, or has left behind."""

from .step_levels import Level, hold_at_once


async def refuse_dropped_race(level: Level) -> None:
    """Precedes a step, or the success of a level. Only the end of a race, or a failure, compensates its branches."""
    for name, (task, has_effect) in list(level.open_races.items()):
        if not (level.keeps_step(task) or level.job.is_cancelled or level.has_failed or level.has_lost):
            if has_effect or await _has_long_branch(level, name):
                problem = f"the race {name!r} has no winner, so nothing would compensate its steps"
                hold_at_once(level.steps, f"{problem}; await it, and make what cancels it a further branch")
            level.open_races.pop(name, None)


async def _has_long_branch(level: Level, race: str) -> bool:
    """Asks the store, because a replay may cancel the race before its branches have come to their steps."""
    prefix = f"{level.step.name}/{race}/" if level.step else f"{race}/"
    stored = await level.actor.silo.job(level.steps.job_id).steps()
    return any(one.name.startswith(prefix) and (one.child or "/" in one.name[len(prefix) :]) for one in stored)
