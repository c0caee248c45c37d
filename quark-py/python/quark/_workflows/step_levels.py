"""The job, or the attempt of a step, in which the running code begins steps; and what must be over when that ends."""

import contextlib
import contextvars
import functools
import sys
import time
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Callable, NamedTuple, NoReturn, Optional

from .. import _quark
from .._actors.interleaving import View
from .._actors.retries import final
from .._fence.cancellation import is_about_to_be_cancelled
from .._runtime.errors import CallCancelledError
from .._runtime.owner import direct_call, running, running_step
from .._runtime.process import has_running_loop
from .._runtime.requests import current
from .clean_up import is_cleaning_up, is_running_clean_up
from .unawaited import Unawaited

if TYPE_CHECKING:
    import asyncio
    import logging

    from .._host.lifecycle import Job
    from .branch_order import Races

#: Their frames are left out when a line of the program is named.
_LIBRARIES = ("quark", "django", "sqlalchemy", "contextlib", "asgiref", "functools")
#: In a branch: the identity of its level, and the name of the last step that it has passed, which tells it from the
#: others.
last_in_branch: "contextvars.ContextVar[tuple[int, str]]" = contextvars.ContextVar(
    "quark_last_in_branch", default=(0, "")
)


class CurrentStep(NamedTuple):
    """The step whose function runs. Returned by :func:`current_step`."""

    #: Its name, behind those of its outer steps: ``agent/ask``.
    name: str
    #: What :func:`operation_id` returns in it.
    id: str
    #: 1, plus its attempts that have failed or asked to run later.
    attempt: int


CurrentStep.__module__ = "quark"  # Its public name, also in pickles.


class LeftPending(NamedTuple):
    """The call of ``asyncio.wait`` that has returned while a task had not ended."""

    #: The identity of its task.
    caller: int
    line: str
    has_timed_out: bool


class OpenWait(NamedTuple):
    """A wait, a child, or a race with one of those."""

    name: str
    kind: str


class OneStep:
    """Marks a coroutine that is one step, so that no code of the program follows it in its task."""


class Level:
    """One run of a job, or one attempt of a step."""

    #: Only for a job: its event loop answers whether it is idle.
    has_witness: bool = False
    #: That loop and the source of the questions, until a step may have to wait. Only one thread can take them.
    unused_witness: "Iterator[tuple[asyncio.AbstractEventLoop, _quark.Witness]]" = iter(())

    def __init__(
        self,
        job: "Job",
        actor: Any,
        steps: _quark.Steps,
        step: Optional[CurrentStep] = None,
        outer: "Optional[Level]" = None,
    ) -> None:
        # Not the view, which has the level: such a cycle would keep the job's arguments and results until the next
        # garbage collection.
        self.job: Job = job
        self.actor: Any = actor
        self.steps: _quark.Steps = steps
        self.step: Optional[CurrentStep] = step
        #: The levels around it.
        self._chain: list[Level] = [] if outer is None else [outer, *outer._chain]
        self.depth: int = len(self._chain)
        #: False within a step whose options allow no inner one.
        self.takes_steps = True
        #: When the attempt has begun; None while it waits for a thread.
        self.began: Optional[float] = time.monotonic()
        self.timeout: Optional[float] = None
        #: The step whose attempt this is.
        self.attempt: Optional[_quark.OpenStep] = None
        #: The identity of the task in which its own code runs, and of the thread while that code is a `def`.
        self.task: Optional[int] = None
        self.thread: Optional[int] = None
        #: The task that awaits the step.
        self.waiter: Optional[asyncio.Task[Any]] = None
        #: The step belongs to the clean-up of its job.
        self.cleans_up: bool = outer is not None and outer.cleans_up
        #: The step belongs to the clean-up of a branch that has outlived the job's code.
        self.follows_end: bool = outer is not None and outer.follows_end
        #: Only for a job: its code has ended, and no further attempt follows.
        self.is_last = False
        #: Only for a job: its code was unwound, and will resume.
        self.is_unwound = False
        #: A cancelled branch has begun a step of its clean-up, and the level's own code has not gone on to another.
        self.has_cleaned_up = False
        #: A step of a branch's clean-up that the end of its code has prevented.
        self.skipped_clean_up: Optional[str] = None
        self.is_race = False
        #: It is a branch of a race, or within one.
        self.may_lose: bool = outer is not None and (outer.is_race or outer.may_lose)
        #: One of its steps or waits has raised, because that branch has lost.
        self.knows_of_loss = False
        self._is_finishing = False
        self._spares_attempts = False
        #: Its code has ended with an error, or was interrupted.
        self.has_failed: bool = False
        #: The tasks that are in one of its steps or waits, in their order.
        self._tasks: dict[asyncio.Task[Any], _quark.OpenStep] = {}
        #: Its own task, while that is one of them.
        self._own_task: Optional[asyncio.Task[Any]] = None
        #: The tasks that have been in one, and have not ended.
        self._branches: set[asyncio.Task[Any]] = set()
        #: Exists once its end has waited for those.
        self._all_left: Optional[asyncio.Event] = None
        #: Exists once a branch has begun a step.
        self._races: Optional[Races] = None
        #: The tasks that are in a wait or a child.
        self.waits: dict[asyncio.Task[Any], OpenWait] = {}
        self.left_pending: dict[asyncio.Task[Any], LeftPending] = {}
        #: The races that have begun and have no outcome: their tasks, and whether a branch is a child or has an undo.
        self.open_races: dict[str, tuple[asyncio.Task[Any], bool]] = {}
        self.unawaited: Unawaited = Unawaited()
        #: The names of the steps that have begun.
        self.begun: set[str] = set()
        #: Gets the name of each that is about to begin, and may raise to prevent that.
        self.before_step: Optional[Callable[[str], None]] = None

    @functools.cached_property
    def origin(self) -> Optional[_quark.Scope]:
        """The context of its code's requests, by which the journal tells them from those of other levels."""
        request = self.job.request
        return None if request is None else self.steps.scope(request)

    @property
    def outermost(self) -> "Level":
        return self._chain[-1] if self._chain else self

    def outwards(self) -> "list[Level]":
        return [self, *self._chain]

    def misuse(self, problem: str) -> TypeError:
        """Returns the error for a step or a wait that is written wrongly. It ends a new job of a task, whose further
        attempts would only repeat its side effects. A job that is under way keeps its attempts, so that the rollback of
        a bad deploy can save it.
        """
        request = self.job.request
        is_new = request is not None and request.attempt == 1 and not self.steps.has_any
        return final(TypeError(problem)) if is_new and hasattr(self.actor, "_quark_task") else TypeError(problem)

    def check_awaited(self, is_over: bool) -> None:
        name = self.unawaited.forgotten(is_over=is_over)
        if name is not None:
            raise self.misuse(
                f"the step {name!r} was never awaited, so it has not run; in a `def` function, end it with .blocking()"
            )

    def time_left(self) -> Optional[float]:
        """Returns the seconds until the timeout of the attempt, if it has one."""
        if self.timeout is None or self.began is None:
            return self.timeout
        return max(self.began + self.timeout - time.monotonic(), 0)

    @property
    def is_within_finished(self) -> bool:
        """Whether the code of this level, or of one around it, has ended."""
        return any(level._is_finishing for level in self.outwards())

    @property
    def has_lost(self) -> bool:
        return self.attempt is not None and self.attempt.has_lost()

    @property
    def has_ended_step(self) -> bool:
        """The same without the job's own code."""
        return any(level._is_finishing for level in self.outwards()[:-1])

    def note_skipped_clean_up(self, name: str) -> None:
        for level in self.outwards():
            if level._is_finishing:
                level.skipped_clean_up = level.skipped_clean_up or name

    @property
    def spares_attempts(self) -> bool:
        """Whether that code has failed, and the attempts that run beside it are still within their grace."""
        return self._spares_attempts or any(level._spares_attempts for level in self._chain)

    def leave_pending(self, tasks: Iterable[Any], caller: int, line: str, *, has_timed_out: bool) -> None:
        self.left_pending.update(dict.fromkeys(tasks, LeftPending(caller, line, has_timed_out)))

    def forgotten_wait(self, *callers: Optional[int]) -> Optional[str]:
        """Returns why these tasks must begin no step: their ``asyncio.wait`` has left something open that goes on.

        What has only lost does no harm, unless it can take a signal that nobody will read.
        """
        self.left_pending = {task: left for task, left in self.left_pending.items() if not task.done()}
        for task, left in self.left_pending.items():
            if left.caller in callers and (wait := self.waits.get(task)) and self.keeps_step(task):
                if left.has_timed_out or wait.kind in ("signal", "race"):
                    return (
                        f"asyncio.wait at {left.line} has left {wait.name!r} open, and the job goes on beside it; "
                        "cancel that task first, or use timeout= or quark.race"
                    )
        return None

    def has_branches(self, task: "asyncio.Task[Any]") -> bool:
        """Returns whether this task is not its own, or is not the only one that takes steps."""
        if id(task) != self.task or self.unawaited:
            return True
        has_others = len(self._branches) > (task in self._branches)
        return has_others and any(other is not task and not other.done() for other in self._branches)

    def has_cancelled_branch(self, task: "asyncio.Task[Any]") -> bool:
        """Returns whether this task is its own, and another one is in a step only because it has not run since its
        cancellation.
        """
        return bool(self._tasks) and id(task) == self.task and any(map(is_about_to_be_cancelled, self._tasks))

    @property
    def live_branches(self) -> int:
        """The number of tasks that have taken steps, and have not ended."""
        return sum(not task.done() for task in self._branches)

    def branches_in_clean_up(self) -> "list[asyncio.Task[Any]]":
        """Returns those of them that clean up, without its own."""
        return [task for task in self._branches if id(task) != self.task and is_cleaning_up(task)]

    def is_in_step(self, task: "asyncio.Task[Any]") -> bool:
        return task in self._tasks

    def step_of(self, task: "asyncio.Task[Any]") -> Optional[_quark.OpenStep]:
        return self._tasks.get(task)

    def stays_in_step(self, task: "asyncio.Task[Any]") -> bool:
        return task in self._tasks and not is_about_to_be_cancelled(task)

    def keeps_step(self, task: "asyncio.Task[Any]") -> bool:
        """From Python 3.11 on, this is also false for a cancelled race that waits for its branches."""
        return self.stays_in_step(task) and not getattr(task, "cancelling", int)()

    def enter(self, task: "asyncio.Task[Any]", step: _quark.OpenStep, is_wait: bool, follows_end: bool = False) -> None:
        """Notes that a task is in a step or a wait, until it leaves."""
        if self.is_within_finished if is_wait else not follows_end and (self._is_finishing or self.spares_attempts):
            import asyncio

            raise asyncio.CancelledError("the job or the step that has created this task has ended")
        if follows_end:
            self.outermost.has_cleaned_up = True
        self._tasks[task] = step
        if id(task) == self.task:
            self._own_task = task
        if task not in self._branches:
            self._branches.add(task)
            task.add_done_callback(self._branch_ended)

    def enter_race(self, task: "asyncio.Task[Any]", new_races: "Callable[[Level], Races]") -> "Races":
        """Has the step of a task end in the same order in each run."""
        if self._races is None:
            self._races = new_races(self)
        # Its own step may have begun before it could know of any branch.
        for one in (self._own_task, task):
            if one is not None and (step := self._tasks.get(one)) is not None:
                self._races.enter(one, step)
        return self._races

    def unwind(self, task: "Optional[asyncio.Task[Any]]") -> None:
        """Notes that a cancelled task waits for its attempt to end, which it will not have to in a replay."""
        self.unawaited.note_cancellation()
        if task is not None and (races := self.race_of(task)):
            races.unwind(task)

    def race_of(self, task: "asyncio.Task[Any]") -> "Optional[Races]":
        return self._races if self._races is not None and task in self._races else None

    def _branch_ended(self, task: "asyncio.Task[Any]") -> None:
        self._branches.discard(task)
        if task.cancelled():
            self.unawaited.note_cancellation()
            self.steps.lose_branch()

    def leave(self, task: "asyncio.Task[Any]") -> None:
        self._tasks.pop(task, None)
        self.waits.pop(task, None)
        if task is self._own_task:
            self._own_task = None
        if self._races is not None:
            self._races.leave(task)
        if self._all_left is not None and not self._tasks:
            with contextlib.suppress(RuntimeError):  # The loop may be closed.
                self._all_left.set()

    def cancel_steps(self) -> None:
        spares_clean_up = self.spares_attempts and self.outermost.is_last
        for task in self._tasks:
            if not (spares_clean_up and is_cleaning_up(task)):
                task.cancel()

    def _end_grace(self) -> None:
        self._spares_attempts = False
        self.steps.finish()
        self.cancel_steps()

    async def finish(self, has_succeeded: bool, *, spares_attempts: bool = False) -> None:
        """Ends the steps that other tasks are in, and lets them begin no more. After a success, only what waits is
        ended, so that no work is lost. With `spares_attempts`, running attempts have the job's grace to end.
        """
        self.has_failed = not has_succeeded
        if not self.unawaited and (not self._branches or [*map(id, self._branches)] == [self.task]):
            self._is_finishing = True
            return
        import asyncio

        if self.unawaited:
            await asyncio.sleep(0)  # Their tasks may just have been created.
        self._is_finishing = True
        grace = None
        if spares_attempts and self._tasks:
            self._spares_attempts, loop = True, asyncio.get_running_loop()
            grace = loop.call_later(self.steps.fail(), self._end_grace, context=contextvars.Context())
        else:
            self.steps.finish()
        if not has_succeeded:
            self.cancel_steps()
        try:
            while self._tasks:  # A branch may go from its step to one of its clean-up.
                self._all_left = self._all_left or asyncio.Event()
                self._all_left.clear()
                await self._all_left.wait()
                if not has_succeeded:
                    break
        except asyncio.CancelledError:
            if has_succeeded:
                await self.finish(False)
            self.cancel_steps()
            raise
        finally:
            self._spares_attempts = False
            if grace is not None:
                grace.cancel()


#: The type of `level_in`.
LevelFinder = Callable[[contextvars.Context], Optional[Level]]


def _job_view() -> Optional[View]:
    """Returns the job to which the running code belongs; None within a turn."""
    owner = running.get()
    if getattr(owner, "ticket", None) is not None and owner.actor_id is None:  # A task from a turn that has ended.
        owner = owner.ticket._view
    return owner if isinstance(owner, View) and owner.job.is_job else None


def level_in(context: contextvars.Context) -> Optional[Level]:
    """Returns the level to which the code of a context belongs, also within turns; None before the first step of a
    job.
    """
    owner: Any = context.get(running)
    level: Optional[Level] = context.get(running_step)
    view = owner.ticket._view if getattr(owner, "ticket", None) is not None else owner
    if not isinstance(view, View):
        return None
    return level if level is not None and level.job is view.job else view.level


def in_job() -> bool:
    """Returns whether the running code can begin steps: it belongs to a job that runs, and is within no turn, and
    within no step that can contain none.
    """
    view, level = _job_view(), running_step.get()
    return view is not None and view.job.actor_id is not None and (level is None or level.takes_steps)


def needs_steps() -> bool:
    """Same as `in_job`, but also true in a branch that outlives an interrupted run. Its steps fail, so it has no effect
    that the next run would have again.
    """
    view, level = _job_view(), running_step.get()
    is_left_over = view is not None and view.level is not None and view.level.has_failed
    return in_job() or is_left_over and (level is None or level.takes_steps)


def current_step() -> Optional[CurrentStep]:
    """Returns the step whose function runs, or None."""
    level: Optional[Level] = running_step.get()
    return None if level is None else level.step


def running_steps() -> Optional[_quark.Steps]:
    """Returns those of the job or the step to which the running code belongs; None within a turn."""
    view, level = _job_view(), running_step.get()
    if view is None or view.job.actor_id is None:
        return None
    return level.steps if level is not None and level.job is view.job else view.job.steps()


def is_replaying() -> bool:
    """Returns whether the running code of a job only repeats what an earlier run has done, on its way to a stored
    step.
    """
    steps = running_steps()
    return steps is not None and steps.is_replaying


def skip_replayed(record: "logging.LogRecord") -> bool:
    """A filter of ``logging`` that drops what a job logs again when it resumes:
    ``handler.addFilter(quark.skip_replayed)``.
    """
    return record.name.startswith("quark.") or not is_replaying()


def state_reads() -> int:
    """Returns how often the running job has read the state, apart from its turns and conditions."""
    view = _job_view()
    return 0 if view is None else view.state_reads


def running_job() -> "Optional[Job]":
    """Returns the job to which the running code belongs, also within its steps and turns."""
    owner = running.get()
    view = owner.ticket._view if getattr(owner, "ticket", None) is not None else owner
    return view.job if isinstance(view, View) and view.job.is_job else None


def running_task() -> Optional[str]:
    """Returns the name of the task to which the running code belongs, also within its steps and turns."""
    owner = running.get()
    view = owner.ticket._view if getattr(owner, "ticket", None) is not None else owner
    is_task = isinstance(view, View) and view.job.actor_id is not None and hasattr(view.actor, "_quark_task")
    return str(view.actor.type_name) if is_task else None


def holds_slot() -> bool:
    """Returns whether the running code is that of a task, or of a method for which a task waits."""
    if running_task() is not None:
        return True
    origin = current.get()
    return isinstance(origin, (_quark.Request, _quark.Scope)) and _quark.holds_slot(origin)


def is_in_atomic_task() -> bool:
    """Returns whether the running code is an atomic task, whose one turn is the whole job."""
    ticket = getattr(running.get(), "ticket", None)
    return ticket is not None and bool(ticket.is_atomic and ticket._is_last)


def note_effect(what: str) -> None:
    """Remembers that the running job does something outside of steps, with the line of the program."""
    view = _job_view()
    if view is None or view.effect is not None or running_step.get() is not None:
        return
    view.effect = what, line_of_program()


def admit_request() -> None:
    """Precedes a start, a signal or a call. While Quark unwinds the running job, only its clean-up may make those."""
    view = _job_view()
    if view is None:
        return
    level: Optional[Level] = running_step.get()
    is_cancelled = view.job.actor_id is not None and view.job.is_cancelled
    is_unwound = view.level is not None and view.level.is_unwound
    if not (is_cancelled or is_unwound or level is not None and level.knows_of_loss):
        return
    import asyncio

    cleans_up = level is not None and level.cleans_up or is_running_clean_up()
    if is_unwound and cleans_up:
        raise asyncio.CancelledError("the job will resume, and come to this clean-up again")
    if level is not None and not cleans_up and (is_cancelled or level.knows_of_loss):
        raise asyncio.CancelledError("the step was told to stop")
    try:
        if is_cancelled:
            view.job.steps().admit_request(cleans_up)
    except CallCancelledError as error:
        raise asyncio.CancelledError(error.message) from None


def hold_at_once(steps: _quark.Steps, reason: str) -> NoReturn:
    """Holds the job from code that cannot await. Only a thread waits for the end of the run."""
    import asyncio

    from .._runtime.event_loop import bridge

    with contextlib.suppress(CallCancelledError):
        steps.hold(bridge() if has_running_loop() else None, reason)[0].cancel()
    raise asyncio.CancelledError(reason)


def line_of_program() -> str:
    """Returns the file and the line from which the program has called Quark."""
    frame = sys._getframe(1)
    while frame.f_back is not None and str(frame.f_globals.get("__name__")).partition(".")[0] in _LIBRARIES:
        frame = frame.f_back
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


def check_unchanged() -> None:
    """Refuses a change of the job's copy of the state, which a wait would drop."""
    if (view := _job_view()) is not None:
        view.check_unchanged()


def effect_so_far() -> Optional[tuple[str, str]]:
    view = _job_view()
    return None if view is None else view.effect


def current_level(what: str) -> Level:
    view = _job_view()
    if view is None:
        ticket = getattr(running.get(), "ticket", None)
        if ticket is None and direct_call.get() is not None:
            advice = "and this task was called directly; start it instead, in a test with the fixture quark_worker"
        elif ticket is None:
            advice = (
                "and this code is none; give the method @quark.job, and enqueue it, or give the function "
                "@quark.task, and start it"
            )
        elif ticket.is_atomic:
            advice = "not within an atomic function; make that function a step of a task that is not atomic"
        else:
            advice = "not within a turn; end the turn first"
        raise RuntimeError(f"{what} works only in a job, {advice}")
    if view.level is None:
        view.level = Level(view.job, view.actor, view.job.steps())
        view.level.task, view.level.thread = view.task, view.thread
    level: Optional[Level] = running_step.get()
    return level if level is not None and level.job is view.job else view.level


def order_asyncio() -> None:
    """Precedes the code of a job. A program without asyncio is spared its import."""
    if "asyncio" in sys.modules:
        _order_asyncio_once()


@functools.cache
def _order_asyncio_once() -> None:
    from .._fence import ordered_asyncio
    from .plain_races import PlainRaces

    ordered_asyncio.install(in_job, PlainRaces(level_in))
