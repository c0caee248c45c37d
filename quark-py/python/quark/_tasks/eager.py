"""Runs the jobs of the setting ``eager``, on a worker that lasts only while a caller waits.

1. A start, a signal or a cancellation returns when no job is due or running. One job runs at a time.
2. What a job sends is only stored. The caller who waits for that job also waits for this work.
3. The delay of a start or a child is skipped, unless a task starts itself, directly or through others. That would
   never end.
4. ``result()`` also skips the pauses between attempts, raises for a held job, and waits for everything else by the
   real clock.
5. A caller who comes while another waits gets a worker of its own, and waits only for its own jobs. It may be a thread
   of the running task. Whoever leaves last runs the rest.
6. It never moves the clock.
7. With ``"inline"``, a ``def`` task runs on the thread that waits. A start, a signal or a cancellation then raises the
   first exception of what it has run, once all rests.
8. The actors that tasks use run beside the worker, and their messages and jobs count as its work.
"""

import contextlib
import contextvars
import functools
import itertools
import logging
import threading
import time
import weakref
from collections.abc import Awaitable, Coroutine, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Callable, NamedTuple, Optional

from .. import _quark
from .._actors.retries import RetryLater
from .._runtime import configuration
from .._runtime.errors import HandlerFailedError, InvalidArgumentError, NoSiloError, OverloadedError
from .._runtime.logging import logger
from .._runtime.process import has_running_loop
from .._runtime.requests import describe, running_store
from .._runtime.types import Seconds
from .._silo import stores
from .._sql import eager_store, stand_in
from .._sql.eager_store import EagerStore
from .._workflows.jobs import JobInfo, job_info, step_infos
from . import definition
from .current import running_job
from .eager_actors import EagerActors

if TYPE_CHECKING:
    from .._silo.asyncio_api import Silo
    from .inline import Failure, OnCaller

    #: Takes the worker, and whether no other caller has waited when it came.
    _Rest = Callable[[Silo, bool], Awaitable[None]]


class Place(NamedTuple):
    """What a host gives to a worker."""

    options: dict[str, Any]
    #: None if the thread of the caller has an event loop, where a ``def`` task could not block.
    on_caller: "Optional[OnCaller]"


Work = Callable[[Place], Coroutine[Any, Any, None]]

#: Begins the id of each worker.
_WORKER = "quark-eager-"
_NO_LIMIT = 365 * 86_400
#: The seconds between two looks at a job that waits.
_LOOK = 0.01
#: The seconds for which a worker keeps a task whose wait is about to end, and does not suspend it.
_SUSPENSION = 1.0
#: The store shortens the text of an error, but not below this length.
_SURELY_STORED = 100
#: A policy may allow any number of attempts.
_MOST_SKIPPED_PAUSES = 25
#: What a held job waits for.
_HELD = "a rollback or a fix"


class Host:
    """Gives the worker its event loop and its options. A framework has its own."""

    def block(self, work: Work) -> None:
        """Uses another thread, because this one may have an event loop."""
        import asyncio
        from concurrent.futures import Future

        from .inline import CallersThread

        ended: Future[None] = Future()
        caller = CallersThread()
        place = Place({}, None if has_running_loop() else caller.call)

        def run() -> None:
            try:
                ended.set_result(asyncio.run(work(place)))
            except BaseException as error:
                ended.set_exception(error)

        threading.Thread(target=run, name="quark-eager", daemon=True).start()
        caller.serve_until(ended)
        ended.result()

    async def wait(self, work: Work) -> None:
        """Uses the caller's event loop, to which the application's connections belong."""
        await work(Place({}, None))


host = Host()


class Runner:
    """Runs the jobs of one store."""

    _numbers = itertools.count(1)

    def __init__(self, store: EagerStore) -> None:
        from .inline import Failures

        self._store, self._location = store, stores.Location(*store.location)
        self._lock = threading.Lock()
        self._callers, self._was_joined = 0, False
        #: The jobs whose delays are yet to be skipped, with their starters, and the jobs that may have such children.
        self._new: list[tuple[str, Optional[str]]] = []
        self._parents: set[str] = set()
        #: For each job, the one that has started it; None for a caller's, and empty for that of an actor's method.
        self._starters: dict[str, Optional[str]] = {}
        #: The tasks whose delays were skipped while callers wait.
        self._skipped: set[str] = set()
        self._failures = Failures()
        self._actors = EagerActors(self._location.url, _WORKER)
        #: For each caller who waits for exceptions, the jobs that it has started.
        self._awaited: dict[object, list[str]] = {}
        for name in ("quark.silo", "quark.membership"):
            logging.getLogger(name).addFilter(_is_worth_logging)

    def run(self, jobs: Iterable[str] = ()) -> None:
        """Runs what is due. `jobs` are those that the caller has started."""
        if (work := self._work_for(started := list(jobs))) is not None:
            with self._raising(started):
                host.block(work)

    async def run_async(self, jobs: Iterable[str] = ()) -> None:
        """The same on an event loop."""
        if (work := self._work_for(started := list(jobs))) is not None:
            with self._raising(started):
                await host.wait(work)

    @contextlib.contextmanager
    def _raising(self, jobs: list[str]) -> Iterator[None]:
        """Raises the exception of an inline task that has run within, unless another caller waits for that."""
        caller = object()
        with self._lock:
            self._awaited[caller] = jobs
        try:
            yield
        finally:
            with self._lock:
                del self._awaited[caller]
                of_others = {job for theirs in self._awaited.values() for job in theirs}
            failures = self._failures.take(of_others)
        for failure in filter(self._concerns_caller, failures):
            raise failure.error

    def _concerns_caller(self, failure: "Failure") -> bool:
        """A step or a child that has no attempt left concerns the code that waits for it, which may handle that."""
        if (info := self._info(failure.job)) is None:
            return False
        if not failure.is_of_step:
            return info.parent is None or info.retry_at is not None
        steps, text = step_infos(self._location.jobs().job(failure.job).steps(None)), describe(failure.error)
        return any(step.error and not step.ended and text.startswith(step.error[:_SURELY_STORED]) for step in steps)

    def _note_failure(self, job: Any, error: BaseException, is_of_step: bool) -> None:
        """A caller who only asks a handle gets the failure as from a worker."""
        if self._awaited and isinstance(error, RetryLater):
            text = "the job %s has raised RetryLater, so its work is not done; result() makes the next attempt"
            logger("quark.task").warning(text, job.facts()[0])
        elif self._awaited:
            self._failures.note(job, error, is_of_step)

    def _work(self, rest: "_Rest") -> Work:
        return functools.partial(self._serve, rest, contextvars.copy_context() if configuration.is_inline() else None)

    def _work_for(self, jobs: list[str]) -> Optional[Work]:
        with self._lock:
            starter = running_job() if self.is_in_job() else None
            if starter is None or self._callers:
                self._new += [(job, starter) for job in jobs]
                self._starters.update({job: starter for job in jobs if job not in self._starters})
            return self._work(functools.partial(self._rest, jobs)) if starter is None else None

    def expect_delayed_child(self) -> None:
        """Has the delays of the running job's children skipped."""
        with self._lock:
            self._parents.add(running_job())

    def is_in_job(self) -> bool:
        """Returns whether the running code belongs to one of its jobs."""
        return running_store() == self._location

    def work_before_question(self, job: str) -> Optional[Work]:
        """Returns what lets a job go on whose wait may have ended meanwhile."""
        return None if self._callers or self._has_ended(job) else self._work_for([])

    def work_before_result(self, job: str, timeout: Optional[Seconds]) -> Optional[Work]:
        """Returns what runs a job to its end. The test of a framework moves its own clock, so it waits for nothing."""
        seconds = _NO_LIMIT if timeout is None else _quark.checked_time("timeout", timeout)
        end = time.monotonic() + (seconds if eager_store.of_framework() is None else 0)
        pauses = iter(range(_MOST_SKIPPED_PAUSES))

        async def finish(silo: "Silo", is_first: bool) -> None:
            import asyncio

            while True:
                await self._rest([job], silo, is_first)
                if (held := self._first_waiting(job, lambda info: info.waits_for == _HELD)) is not None:
                    raise InvalidArgumentError(f"the job {held.id} is held: {held.error}")
                if (pausing := self._first_waiting(job, lambda info: info.retry_at is not None)) is None:
                    if self._has_ended(job) or time.monotonic() >= end:
                        return
                    await asyncio.sleep(_LOOK)
                elif not self._end_wait(pausing.id, None) and not self._end_wait(pausing.id, pausing.waits_for):
                    await asyncio.sleep(_LOOK)
                elif next(pauses, None) is None:
                    problem = f"has not ended after {_MOST_SKIPPED_PAUSES} more attempts"
                    raise InvalidArgumentError(f"the job {job} {problem}, the last with {pausing.error}")

        return None if self.is_in_job() or self._has_ended(job) else self._work(finish)

    async def _serve(self, rest: "_Rest", of_caller: Optional[contextvars.Context], place: Place) -> None:
        """`of_caller` is the context of an inline caller."""
        with self._lock:
            is_first = not self._callers
            self._callers, self._was_joined = self._callers + 1, not is_first
        try:
            while not await self._serve_known_tasks(rest, is_first, of_caller, place):
                pass
        finally:
            with self._lock:
                self._callers -= 1
                is_rest_left = self._was_joined and not self._callers
                if not self._callers:
                    self._skipped.clear()
            await self._actors.stop_unless(lambda: self._callers > 0)
        if is_rest_left:
            await self._serve(functools.partial(self._rest, []), of_caller, place)

    async def _serve_known_tasks(
        self, rest: "_Rest", is_first: bool, of_caller: Optional[contextvars.Context], place: Place
    ) -> bool:
        """Returns False if a job has started a task that this worker lacks, or has work for actors that did not run."""
        import asyncio

        from .._silo.asyncio_api import Silo
        from .inline import run_task

        if not (tasks := _runnable_tasks()):
            if definition.started:
                raise _foreign_work(f"{', '.join(definition.started)} is external")
            return True
        url, name = self._location.url, f"{_WORKER}{next(self._numbers)}"
        silo = Silo(name, membership=url, storage=url, tasks=tasks, max_tasks=1, drain=_NO_LIMIT, **place.options)
        silo._context.serve_eagerly(functools.partial(self._actors.provide, weakref.proxy(silo), place.options))
        if of_caller is not None:
            pool = None if place.on_caller is None else functools.partial(run_task, place.on_caller, of_caller)
            silo._context.serve_inline(pool, self._note_failure)
        # As on a real worker, jobs on its own threads do not see the context variables of whoever has started them.
        await contextvars.Context().run(asyncio.ensure_future, silo.start())
        try:
            await rest(silo, is_first)
        except NoSiloError as error:
            if tasks == _runnable_tasks() and not self._actors.start_missing(silo, place.options):
                await silo.stop()
                raise _foreign_work(error.message) from None
            return False
        finally:
            await silo.stop()
        return True

    async def _rest(self, jobs: list[str], silo: "Silo", is_first: bool) -> None:
        if is_first:
            return await self._rest_all(silo)
        import asyncio

        stand_in.send_held(self._store.name)
        self._skip_delays()
        while any(map(self._is_due, jobs)):
            await asyncio.sleep(_LOOK)

    async def _rest_all(self, silo: "Silo") -> None:
        import asyncio

        end: Optional[float] = None
        while True:
            stand_in.send_held(self._store.name)
            await self._settle(silo)
            if stand_in.has_held(self._store.name) or self._skip_delays():
                continue
            # A task that is not suspended by now is in a short sleep. Each later worker would replay it.
            end = end or time.monotonic() + _SUSPENSION
            if not silo._native.running_tasks() or time.monotonic() >= end:
                return
            await asyncio.sleep(_LOOK)

    async def _settle(self, silo: "Silo") -> None:
        """A failed job is named each time that all else rests, and was logged. A replay that deviates is named once."""
        from .._runtime.event_loop import bridge, wait_for

        last: Optional[str] = None
        while True:
            problem: Optional[str] = None
            try:
                await wait_for(self._store.network.settle_messages(bridge(), [silo._native], _NO_LIMIT))
            except HandlerFailedError as error:
                problem = error.message
            if last not in (None, problem):
                logger("quark.handler").warning("%s", last)
            if problem in (None, last):
                return
            last = problem

    def _skip_delays(self) -> bool:
        """Returns whether there was one."""
        with self._lock:
            new, parents, self._new, self._parents = self._new, self._parents, [], set()
        for parent in filter(self._info, parents):
            steps = step_infos(self._location.jobs().job(parent).steps(None))
            new += [(step.child, parent) for step in steps if step.child and not step.ended]
        return sum(self._skip_delay(job, starter) for job, starter in new) > 0

    def _skip_delay(self, job: str, starter: Optional[str]) -> bool:
        info, task = self._info(job), _quark.actor_of_job(job)[0]
        if info is None or info.began or info.ended or task in self._tasks_above(starter):
            return False
        if is_skipped := self._end_wait(job, None):
            self._skipped.add(task)
        return is_skipped

    def _tasks_above(self, job: Optional[str]) -> Iterator[str]:
        """Yields the tasks of a job and of its starters. Where the trail ends early, any skipped one may be above."""
        seen = set()
        while job and job not in seen:
            seen.add(job)
            yield _quark.actor_of_job(job)[0]
            info = None if job in self._starters else self._info(job)
            job = self._starters.get(job, info and info.parent or "")
        yield from () if job is None else list(self._skipped)

    def _end_wait(self, job: str, step: Optional[str]) -> bool:
        """Returns False if it has no such wait, or a worker still holds it."""
        with contextlib.suppress(InvalidArgumentError, OverloadedError):
            _quark.Admin(*self._location).end_wait(job, step)
            return True
        return False

    def _info(self, job: str) -> Optional[JobInfo]:
        """Returns None for a start that was rolled back."""
        with contextlib.suppress(InvalidArgumentError):
            return job_info(self._location.jobs().job(job).info(None))
        return None

    def _has_ended(self, job: str) -> bool:
        stand_in.send_held_for(job)
        return (info := self._info(job)) is None or info.ended is not None

    def _is_due(self, job: str) -> bool:
        """A job that is queued behind another of its id may have to wait for that one's signal."""
        if (info := self._info(job)) is None or info.status not in ("queued", "running"):
            return False
        oldest = self._location.jobs().oldest(None, *_quark.actor_of_job(job))
        return info.status == "running" or oldest == info.id

    def _first_waiting(self, job: str, matches: Callable[[JobInfo], bool]) -> Optional[JobInfo]:
        """Returns the job, or one of its descendants, if that has not ended and matches."""
        if (info := self._info(job)) is None or info.ended is not None:
            return None
        if matches(info):
            return info
        children = (step.child for step in step_infos(self._location.jobs().job(job).steps(None)) if not step.ended)
        return next(filter(None, (self._first_waiting(child, matches) for child in children if child)), None)


@functools.lru_cache(maxsize=1)
def _runner_of(store: EagerStore) -> Runner:
    return Runner(store)


_creating = threading.Lock()


def runner(location: Optional[stores.Location] = None) -> Optional[Runner]:
    """Returns None unless starts are eager, and go to that location."""
    store = eager_store.current()
    if store is None or location not in (None, store.location):
        return None
    with _creating:
        return _runner_of(store)


def after(
    location: Optional[stores.Location],
    is_awaited: bool,
    answer: Any,
    jobs: Callable[[Any], Iterable[str]] = lambda answer: (),
) -> Any:
    """Returns the `answer` of a store, or its awaitable, once the work has run. `jobs` finds the new ids in it."""
    if (found := runner(location)) is None:
        return answer

    async def awaited() -> Any:
        value = await answer
        await found.run_async(jobs(value))
        return value

    if is_awaited:
        return awaited()
    found.run(jobs(answer))
    return answer


def before(is_awaited: bool, work: Optional[Work], ask: Callable[[], Any]) -> Any:
    """Returns the answer of `ask`, or its awaitable, after that work."""
    if work is None:
        return ask()

    async def awaited() -> Any:
        await host.wait(work)
        return await ask()

    if is_awaited:
        return awaited()
    host.block(work)
    return ask()


def reset() -> None:
    """Drops all jobs, as at the end of a test."""
    if (old := eager_store.drop()) is not None:
        stores.close(old.location[0])
    definition.started.clear()  # The next test may have other functions with these names.


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """A worker would say five times for each start that it comes and goes."""
    return record.levelno > logging.INFO or f"silo={_WORKER}" not in record.getMessage()


def _runnable_tasks() -> list[Any]:
    """Returns the tasks that this process has started, and those that handle their failures."""
    tasks = [one.task for one in list(definition.started.values())]
    for task in tasks:
        if (handler := task._definition.on_failure) is not None and all(handler.name != one.name for one in tasks):
            tasks.append(handler)
    return sorted((task for task in tasks if task._quark_has_body), key=lambda task: str(task.name))


def _foreign_work(reason: str) -> NoSiloError:
    """That work would stay due for ever."""
    reset()
    problem = "`eager` runs only the tasks and actors that this program defines, so it has dropped its jobs"
    return NoSiloError(f"{problem}: {reason}")
