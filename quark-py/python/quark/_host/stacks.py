"""Finds the code that actors run at the moment, for ``quark status``. Called on a thread of its own, so a blocked event loop
does not hide it, and the running code pays nothing for it.
"""

import asyncio
import linecache
import os
import sysconfig
import time
from types import FrameType
from typing import Any, Iterator, List, NamedTuple, Optional, Tuple

from .._runtime import process, requests
from .._runtime.thread_stacks import of_all_threads

#: Seconds for which an event loop must run the same code to count as blocked by it.
_STANDSTILL = 0.05
_MAX_STACKS = _MAX_FRAMES = 10
_MACHINERY = (os.path.dirname(os.path.dirname(__file__)) + os.sep, os.path.dirname(asyncio.__file__) + os.sep)
_LIBRARIES = tuple(sysconfig.get_path(name) + os.sep for name in ("stdlib", "purelib", "platlib"))


class _Step(NamedTuple):
    """A running method or hook."""

    #: The frame of Quark that has called it.
    caller: FrameType
    #: Its type, its id and the method.
    actor: Tuple[str, str, str]
    #: The program's frames, the innermost last.
    frames: List[FrameType]


def of_actor(actor_type: str, actor_id: str) -> List[Tuple[str, List[str]]]:
    """Returns the running methods of an actor, each with the lines at which it waits."""
    stacks = [*of_all_threads().values(), *map(_of_task, _tasks())]
    steps = (step for stack in _with_atomic_methods(stacks) for step in _steps(stack) if step.actor[:2] == (actor_type, actor_id) and step.frames)
    own = list({step.caller: step for step in steps}.values())[:_MAX_STACKS]
    own.sort(key=lambda step: any(_is_function(frame, "threading", "join") for frame in step.frames))  # It waits for a race.
    return [(step.actor[2], [_describe(frame) for frame in step.frames[-_MAX_FRAMES:]]) for step in own]


def _with_atomic_methods(stacks: List[List[FrameType]]) -> Iterator[List[FrameType]]:
    """An atomic method has a thread or a task of its own. Its frames replace those that wait for it."""

    def calls(stack: List[FrameType], *names: str) -> Iterator[Tuple[Any, int]]:
        return ((frame.f_locals.get("self"), at) for at, frame in enumerate(stack) if _is_function(frame, "quark._sql.turns", *names))

    held = {call: stack[at:] for stack in stacks for call, at in calls(stack, "_hold", "_hold_async")}
    for stack in stacks:
        yield next((stack[:at] + held[call] for call, at in calls(stack, "run", "run_async") if call in held), stack)


def blocker(thread: int) -> Optional[Tuple[Optional[Tuple[str, str, str]], str, str]]:
    """Returns the actor, if any, the place and the line that keep a thread busy; None if it goes on."""
    before, _, _ = _occupation(thread)
    time.sleep(_STANDSTILL)
    identity, actor, frames = _occupation(thread)
    if identity is not before or not frames:
        return None
    own = [frame for frame in frames if not frame.f_code.co_filename.startswith(_LIBRARIES)]
    frame = own[-1] if own else frames[0]
    return actor, _place(frame), _line(frame)


def _occupation(thread: int) -> Tuple[Optional[FrameType], Optional[Tuple[str, str, str]], List[FrameType]]:
    """Returns a frame that stands for what a thread does, the actor, and the program's frames."""
    stack = of_all_threads().get(thread, [])
    steps = _steps(stack)
    if steps:
        return steps[-1]
    is_in_program = bool(stack) and not stack[-1].f_code.co_filename.startswith(_MACHINERY)
    return (stack[-1], None, stack) if is_in_program else (None, None, [])


def _tasks() -> "Iterator[asyncio.Task[Any]]":
    with process.lock:
        loops = list(process.bridges)
    return (task for loop in loops for task in asyncio.all_tasks(loop))


def _of_task(task: "asyncio.Task[Any]") -> List[FrameType]:
    stack: List[FrameType] = []
    waiting: Any = task.get_coro()
    while frame := getattr(waiting, "cr_frame", None) or getattr(waiting, "ag_frame", None):
        stack.append(frame)
        waiting = getattr(waiting, "cr_await", None) or getattr(waiting, "ag_await", None)
        if _is_function(frame, "quark._runtime.parts", "send_all"):  # What `async for` awaits does not lead to its generator.
            waiting = frame.f_locals.get("parts")
    return stack


def _steps(stack: List[FrameType]) -> List[_Step]:
    """Returns the steps in a stack. It has several if a call has begun its method at once."""
    steps: List[_Step] = []
    for frame in stack:
        if _is_function(frame, "quark._host.lifecycle", "run", "call") and "actor" in frame.f_code.co_varnames:
            actor, method = frame.f_locals.get("actor"), frame.f_locals.get("method")
            if actor is not None and method is not None:
                name = getattr(method, "name", None) or getattr(method.function, "__name__", "")
                steps.append(_Step(frame, (actor._quark_runner.actor_type, str(actor.id), str(name)), []))
        elif (level := _level_of_attempt(frame) or (None if steps else _level_of_branch(frame))) is not None:
            actor = level.actor
            steps.append(_Step(frame, (actor._quark_runner.actor_type, str(actor.id), f"the step {level.step.name}"), []))
        elif steps and not frame.f_code.co_filename.startswith(_MACHINERY):
            steps[-1].frames.append(frame)
    return steps


def _level_of_attempt(frame: FrameType) -> Any:
    """An attempt of a step runs in a task or on a thread of its own, so the frames of its job do not lead to it."""
    is_on_thread = _is_function(frame, "quark._workflows.step_work", "run") and "level" in frame.f_code.co_freevars
    return frame.f_locals.get("level") if is_on_thread or _is_function(frame, "quark._workflows.steps", "_attempt") else None


def _level_of_branch(frame: FrameType) -> Any:
    """A blocking step that is the branch of a race has a thread of its own, too."""
    return frame.f_locals.get("level") if _is_function(frame, "quark._workflows.step_work", "run_blocking") else None


def _is_function(frame: FrameType, module: str, *names: str) -> bool:
    return frame.f_code.co_name in names and frame.f_globals.get("__name__") == module


def _place(frame: FrameType) -> str:
    return requests.encodable(f"{os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}")


def _line(frame: FrameType) -> str:
    return linecache.getline(frame.f_code.co_filename, frame.f_lineno or 0).strip()[:200]


def _describe(frame: FrameType) -> str:
    return f"{_place(frame)} in {frame.f_code.co_name}: {_line(frame)}"
