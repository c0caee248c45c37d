"""Runs the steps in the life of an actor: activation, turns, interleaved methods and deactivation."""

import contextlib
import contextvars
import functools
import inspect
import threading
import time
from logging import ERROR, WARNING
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Awaitable, Callable, Iterator, List, Mapping, NoReturn, Optional, Protocol, Sequence, Set, Tuple, Union

from .. import _quark
from .._actors.encoding import Method, State, own_method, reminder_method, shortened, turn_method
from .._actors.interleaving import NO_TURN, Turn, View
from .._actors.messages import enqueue_in_turn
from .._actors.refusals import ArgumentsError, failed_steps_in, failure, first_verdict, is_own, own
from .._actors.retries import Retry, RetryLater, is_final, sole_member
from .._workflows.step_levels import hold_at_once, order_asyncio, running_steps
from .._runtime import logging, requests
from .._runtime.around import Run
from .._runtime.contexts import separate
from .._runtime.errors import CallCancelledError, InvalidArgumentError, QuarkError, StorageUnavailableError
from .._runtime.owner import running
from .._runtime.parts import send_all, send_all_blocking
from .._runtime.process import Done, has_running_loop
from .._runtime.requests import current
from .._runtime.signals import is_own_exit
from .._runtime.tracebacks import traceback_text
from .._runtime.unwinding import CodeOnThread
from .._values.messages import UnfitResult

if TYPE_CHECKING:
    import asyncio

#: An actor yields the event loop after this many consecutive steps or seconds. On threads, only the seconds count.
_MAX_STEPS, _MAX_SECONDS = 64, 0.005


class Job(Protocol):
    """A step in the life of an actor, from the native module."""

    #: None once the step has ended.
    actor_id: Optional[str]
    #: The live actor; None if it has to be created.
    object: Any
    #: Schema and data of the last stored state; None if there is none.
    state: Optional[Tuple[int, bytes]]
    #: The request, if the step is a method call.
    request: Optional[_quark.Request]
    #: True if the called method is interleaved.
    interleaved: bool
    #: True if the called method is a `quark.job`, and if its run was cancelled.
    is_job: bool
    is_cancelled: bool
    #: True once nothing waits for that run any longer.
    is_given_up: bool
    #: True while it commits an outcome that is kept, and once its threads are to be unwound.
    is_committing: bool
    must_unwind: bool
    #: The names of the exceptions that end a child at once, if its parent has given it a policy.
    given_never: Optional[List[str]]
    #: True in a message, a `quark.job` and a reminder, whose result nobody gets.
    drops_result: bool
    #: The reason for a deactivation or, with a ticket, for denying the turn.
    reason: Optional[str]
    #: The turn that an interleaved method asked for, if that is the step.
    ticket: Optional[Turn]
    #: The method to call because its timer is due, if that is the step.
    timer: Optional[str]
    #: True for the turn of an interleaved method whose object has ended. It begins with `state`.
    is_loan: bool

    def finish(
        self, object: Any = None, reply: Any = None, state: Optional[bytes] = None, end: Optional[str] = None
    ) -> "Optional[Job]":
        """Ends the step. Returns the actor's next step, to be run at once."""
    def finish_turn(self, bridge: Optional[_quark.Bridge], state: Optional[bytes], end: Optional[str]) -> Any:
        """Ends a turn that an interleaved method took, and waits until the state is stored. The silo runs the next step."""
    def save(self, bridge: Optional[_quark.Bridge], state: Optional[bytes]) -> Any:
        """Stores the state during a turn, and waits until it is stored. None stands for an unchanged one."""
    def fail(
        self,
        message: str,
        data: Optional[bytes] = None,
        changed: bool = False,
        refusal: bool = False,
        code: Optional[int] = None,
    ) -> "Optional[Job]": ...
    @property
    def store_time(self) -> Optional[float]: ...
    def advise(self, advice: Union[str, float]) -> None:
        """Says what follows when the step now fails: ``never``, ``crash``, or the seconds until the next attempt."""
    def reject(self, message: str) -> "Optional[Job]": ...
    def ask_turn(self, ticket: Turn) -> None: ...
    def await_turn(self, ticket: Turn, prepare: Callable[[Callable[[], object]], object]) -> None:
        """Asks for a turn, and blocks until the function that `prepare` gets is called."""
    def check_granted(self) -> None:
        """Raises the error with which the turn was denied, if it was."""
    def on_thread(self, function: Callable[[], object]) -> None:
        """Calls a function on a thread of the class. It must call `set_running` first."""
    def set_running(self) -> None: ...
    def excuse_delay(self, seconds: int) -> None:
        """Says that a task may wait so long for a process to start."""
    def begin_code(self) -> bool:
        """Precedes the code of a task. Returns False if that must not run."""
    @property
    def start_context(self) -> Mapping[str, str]:
        """The context with which a job was started."""
    def facts(self) -> Optional[Tuple[str, float, int, int, bool, bool]]:
        """Returns the fields of a `quark.CurrentJob`; None outside of a running job."""
    def note_traceback(self, error: str, traceback: str) -> None:
        """Says where a `quark.job`, or one of its steps, has failed with this message."""
    def run_in_process(self) -> None:
        """Says that the task runs in a process of the pool."""
    def process_ended(self, how: str) -> None:
        """Charges the end of that process to the running step, or to the job."""
    def leave_thread(self) -> None:
        """Says that the function on this thread is about to return, so that the next job can wait for the thread."""
    def set_timer(self, method: str, every: float, keep_alive: bool) -> None: ...
    def cancel_timer(self, method: str) -> None: ...
    def remind(self, method: str, times: Tuple[Any, ...], arguments: bytes, name: Optional[str]) -> None: ...
    def cancel_reminder(self, name: str) -> None: ...
    def enqueue(self, message: Any, current: Any, instead_of: Any) -> Any:
        """Adds a message to the turn, and returns its receipt. `instead_of` is that of the message whose ``on_error`` it is."""
    def collections(self) -> _quark.Collections: ...
    def cancel_jobs(self) -> None: ...
    def forget(self) -> None: ...
    def keep_result(self, encode: Callable[[], Any]) -> Optional[str]:
        """Calls the function for the result of a `quark.job`, if that is remembered. Returns why it cannot be stored."""
    def finish_with_result(self, encode: Callable[[], Any], reply: Any) -> "Optional[Job]":
        """Does that, and ends the run."""
    def finish_job(self) -> None:
        """Makes this the last turn of the `quark.job` that takes it."""
    def steps(self) -> _quark.Steps: ...
    def store_step(self, step: _quark.OpenStep, result: bytes) -> None:
        """Makes this turn a step of the `quark.job` that takes it."""
    def on_cancel(self, bridge: _quark.Bridge, cancel: Callable[[], object]) -> None:
        """Sets the function with which the silo cancels the step."""
    def scope(self, request: Optional[_quark.Request]) -> _quark.Scope:
        """Returns the context for calls made in an activation, a deactivation, a timer tick, or a turn taken by the
        interleaved method that handles `request`.
        """


class Hook:
    """`on_activate`, `on_deactivate` or the method of a timer. They run like methods, but without a reply."""

    is_interleaved = has_parts = False
    static: Optional[Callable[..., Any]] = None

    def __init__(self, function: Callable[..., Any]) -> None:
        self.function, self.is_async = function, inspect.iscoroutinefunction(function)

    def reply(self, result: Any) -> None:
        return None


Step = Tuple[Any, Union[Method, Hook], Sequence[Any], Mapping[str, Any]]


class Runner:
    """Runs the jobs of one actor class of a silo."""

    def __init__(
        self,
        create: "functools.partial[Any]",
        methods: Mapping[str, Method],
        hooks: Tuple[Hook, Hook],
        state: State,
        handler_context: requests.HandlerContext,
        silo: Callable[[], Any],
        has_loop: bool,
    ) -> None:
        kind: Any = create.func
        self._has_loop, self._is_task = has_loop, hasattr(kind, "_quark_task")
        self._kind, self.actor_type = kind, kind.type_name
        self.state, self.silo, self.enqueue = state, silo, enqueue_in_turn
        self.retry_policy, self.around = Retry(), handler_context.around
        self._create, self._methods, self._handler_context = create, methods, handler_context
        self._on_activate, self._on_deactivate = hooks

    def new_context(self) -> contextvars.Context:
        """Returns the context for one step."""
        return separate(self._handler_context.context)

    def begin(self, job: Job) -> Step:
        """Prepares a step. Returns its actor, method and arguments."""
        request = job.request
        if request is None:
            return self._begin_hook(job)
        current.set(request)
        if self._is_task and not job.begin_code():
            raise CallCancelledError("the task was cancelled or left to another worker before it began")
        method = self._methods.get(request.method_name)
        if method is None and request.reminder is not None and not job.is_job:
            method = turn_method(self._kind, request.method_name)
        elif method is None and request._is_own:
            method = self._message_method(request.method_name)
        if method is None:
            there = ", ".join(self._methods)
            raise ArgumentsError(f"{self.actor_type} has no method {shortened(request.method_name)}; it has {there}")
        if method.has_parts:
            try:
                request._check_parts()
            except InvalidArgumentError as error:
                raise ArgumentsError(error.message) from None
        values, names = method.arguments(request.payload)
        if (actor := job.object) is None:
            actor = self._object_of_task(job)
        if method.is_interleaved:
            running.set(View(job, actor))
        else:
            actor._quark_turn = job
            running.set(job)
        return actor, method, values, names

    def _object_of_task(self, job: Job) -> Any:
        """A task has no state and no hooks, so it needs no activation."""
        actor = self._kind.__new__(self._kind)
        actor.id, actor._quark_runner, actor._quark_turn, actor._quark_end = job.actor_id, self, NO_TURN, None
        actor._quark_state, actor._quark_stored = None, self.state.default
        actor._quark_unknown = actor._quark_collections = None
        return actor

    def described(self, job: Job, actor: Any, method: Union[Method, Hook]) -> Run:
        """Returns a step as the program's ``around`` gets it."""
        if job.request is not None:
            kind: Any = "job" if job.is_job else "interleaved" if method.is_interleaved else "turn"
            return Run(kind, self.actor_type, actor.id, job.request.method_name, job.request)
        hook = "on_activate" if method is self._on_activate else "on_deactivate"
        return Run("turn" if job.timer else "hook", self.actor_type, actor.id, job.timer or hook, None)

    def _message_method(self, name: str) -> Method:
        """Returns the method of the actor's message to itself, which another version of the program may have written."""
        try:
            method = self.runnable(own_method(self._kind, name))
        except InvalidArgumentError as error:
            raise ArgumentsError(error.message) from None
        if method.is_interleaved and not method.is_job:
            raise ArgumentsError(f"method={name!r}: is interleaved, so it takes no message")
        return method

    def runnable(self, method: Method) -> Method:
        """Returns a method in the form in which this silo runs it. Raises an error if it cannot."""
        method = method if self._has_loop else method.without_loop()
        if method.is_async and not self._has_loop:
            raise InvalidArgumentError(f"method={method.name!r}: is an `async def`, which needs an event loop: use quark.Silo")
        return method

    def _begin_hook(self, job: Job) -> Step:
        current.set(job.scope(None))
        running.set(job)
        if job.object is None:
            values, names = self._create.args, self._create.keywords
            actor = self._kind.__new__(self._kind, *values, **names)
            actor.id, actor._quark_runner, actor._quark_turn, actor._quark_end = job.actor_id, self, job, None
            self.load(job, actor)
            actor.__init__(*values, **names)  # May use id, silo and state.
            if self._has_fresh_default(job, actor):
                actor._quark_stored = None  # Any state differs from this, so the end of the activation stores it.
            return actor, self._on_activate, (), {}
        actor = job.object
        actor._quark_turn = job
        if job.timer is not None:
            return actor, Hook(turn_method(self._kind, job.timer).function), (), {}
        if job.reason == "failed":  # Discards the changes of the failed turn.
            self.load(job, actor)
        return actor, self._on_deactivate, (job.reason,), {}

    def check_timer(self, name: str) -> None:
        """Raises an error if a timer cannot call this method."""
        self._check_call(self._scheduled(name, turn_method), b"")

    def reminder_arguments(self, name: str, values: Sequence[Any]) -> bytes:
        """Encodes the arguments of a reminder's call. Raises an error if they do not fit the method."""
        method = self._scheduled(name, reminder_method)
        encoded = method.payload(tuple(values), {})
        self._check_call(method, encoded)
        return encoded

    def _scheduled(self, name: str, find: Callable[[Any, str], Method]) -> Method:
        if not isinstance(name, str):
            raise TypeError(f"method={shortened(name)}: must be the name of a method, not {type(name).__name__}")
        return find(self._kind, name)

    def _check_call(self, method: Method, arguments: bytes) -> None:
        name = method.name
        if method.is_async and not self._has_loop:
            raise InvalidArgumentError(f"method={name!r}: is an `async def`, which needs an event loop: use quark.Silo")
        try:
            method.arguments(arguments)
        except ArgumentsError as error:  # Converted, or the running method's own arguments would be blamed.
            raise InvalidArgumentError(f"method={name!r}: {error.message}") from None

    def load(self, job: Job, actor: Any) -> None:
        loaded = self.state.load(job.state, actor.upgrade)
        actor._quark_state, actor._quark_stored, actor._quark_unknown = loaded
        actor._quark_collections = None

    def refuse_lost_change(self, job: Job, what: str, has_ended: bool = False) -> NoReturn:
        """Ends a method that has changed its copy of the state or of a map's value. A job would repeat its effects if it failed."""
        name = job.request.method_name if job.request else ""
        problem = f"{self.actor_type}.{name} has changed {what} outside of a turn, so the change is not stored; make it within"
        if has_ended:
            text = "%s.%s has changed %s after its last turn, so the change is not stored; make it within that turn (%s)"
            logging.logger("quark.handler").error(text, self.actor_type, name, what, job.steps().job_id)
        if job.is_job:
            hold_at_once(running_steps() or job.steps(), f"{problem} a method that is a step, or change a copy.deepcopy() of it")
        raise RuntimeError(f"{problem} `with self.turn()`, or change a copy.deepcopy() of it")

    def _has_fresh_default(self, job: Job, actor: Any) -> bool:
        """Returns whether another activation would read a different state, because a default is a token or a time."""
        stored, loaded = job.state, actor._quark_stored
        if stored is None:
            return bool(loaded != self.state.default)
        return bool(stored != (self._kind.schema, loaded) and loaded != self.state.load(stored, actor.upgrade)[1])

    def _encoded(self, job: Job, method: Union[Method, Hook], result: Any) -> Any:
        try:
            return method.reply(result)
        except TypeError as error:
            if isinstance(error, UnfitResult) and not error.is_annotated:
                text = "%s; its job is done, but result() raises this error"
                logging.warn_once(f"result of {self.actor_type} {method.function.__name__}", text, error)
                return error.stored
            self.note_failure(job, error, False)
            raise TypeError(str(error)) from None  # The name of its class is stored.

    def end(self, job: Job, actor: Any, method: Union[Method, Hook], result: Any) -> Optional[Job]:
        """Ends a step that succeeded."""
        # A coroutine is work that has not run, so it stays an error.
        reply = None if job.drops_result and type(result) is not CoroutineType else method.reply(result)
        if method.is_interleaved:
            view = running.get()
            view.check_unchanged()
            if view.level is not None:
                view.level.check_awaited(is_over=True)
            if job.is_job:
                following = job.finish_with_result(functools.partial(self._encoded, job, method, result), reply)
            else:
                following = job.finish(None, reply)
        elif method is self._on_activate:
            following = job.finish(actor, None, *self.leave_turn(actor))
        elif method is self._on_deactivate:
            following = job.finish(None, None, *self.leave_turn(actor))
        else:
            before = actor._quark_stored
            state, end = self.leave_turn(actor)
            try:
                following = job.finish(None, reply, state, end)
            except Exception:
                actor._quark_stored = before
                raise
        logging.handler_succeeded()
        return following

    def leave_turn(self, actor: Any) -> Tuple[Optional[bytes], Optional[str]]:
        """Ends a turn. Returns the state if it has to be stored, and ``delete`` or ``deactivate`` if the actor ends."""
        end = actor._quark_end
        state = None if end == "delete" else self.state.changed(actor._quark_state, actor._quark_stored)
        if actor._quark_collections is not None:
            actor._quark_collections.write_changed()
        actor._quark_turn, actor._quark_end, actor._quark_collections = NO_TURN, None, None
        if state is None:
            return None, end
        actor._quark_stored = state  # Set now: the next turn may begin on another thread before this step returns.
        return self.state.complete(actor._quark_state, state, actor._quark_unknown), end

    def save(self, actor: Any) -> Awaitable[None]:
        """Stores the state in the middle of a turn."""
        if has_running_loop():
            return self._save_on_loop(actor)
        with self._saving(actor) as state:
            actor._quark_turn.save(None, state)
        return Done()

    async def _save_on_loop(self, actor: Any) -> None:
        from .._runtime.event_loop import bridge

        with self._saving(actor) as state:
            stored, _ = actor._quark_turn.save(bridge(), state)
            await stored

    @contextlib.contextmanager
    def _saving(self, actor: Any) -> Iterator[Optional[bytes]]:
        """Yields the state if it has changed, for a block that stores it."""
        before = actor._quark_stored
        state = self.state.changed(actor._quark_state, before)
        if actor._quark_collections is not None:
            actor._quark_collections.write_changed()
        actor._quark_stored = None  # Remains unknown if the save fails or its wait is cancelled.
        try:
            yield None if state is None else self.state.complete(actor._quark_state, state, actor._quark_unknown)
        except QuarkError as error:
            raise own(error)
        actor._quark_stored = before if state is None else state

    def undo_turn(self, actor: Any) -> bool:
        """Undoes a failed turn. Returns whether it changed the state, in which case the actor has to restart."""
        actor._quark_turn, actor._quark_end, actor._quark_collections = NO_TURN, None, None
        if actor._quark_stored is None:
            return True
        try:
            has_changed = self.state.changed(actor._quark_state, actor._quark_stored) is not None
        except Exception:
            has_changed = True
        if has_changed:  # `on_deactivate` must not see the changes.
            actor._quark_state = self.state.read(actor._quark_stored)[0]
        return has_changed

    def fail(
        self,
        job: Job,
        actor: Any,
        method: Union[Method, Hook, None],
        error: BaseException,
        log: bool = True,
        is_left_running: bool = False,
    ) -> Optional[Job]:
        """Ends a step that raised. With `is_left_running`, its thread still runs, so the state counts as changed."""
        if job.is_job and (level := getattr(running.get(), "level", None)) is not None:
            level.is_unwound = job.is_cancelled and not level.steps.needs_clean_up
            for cause in failed_steps_in(error):
                level.steps.name_cause(cause)
            error = first_verdict(error)
        if job.drops_result and isinstance(later := sole_member(error), RetryLater):
            error, log = later, False
            self.note_failure(job, later, False)
        message, data, is_refusal = failure(error)
        advice = None
        if job.drops_result and method is not None:
            advice = self._advice(job, method, sole_member(error), is_refusal)
        if advice is not None:
            job.advise(advice)
        changed = False
        if method is not None and not method.is_interleaved:
            changed = self.undo_turn(actor) or is_left_running
        if log and not job.is_cancelled:
            self.note_failure(job, error, False)
        if log and not is_refusal and not job.is_cancelled:
            if job.is_job:
                job.note_traceback(message, traceback_text(error))
            what = f"timer {job.timer}" if job.timer else "start" if job.reason is None else "end"
            step: object = job.request or f"the {what} of {self.actor_type} {job.actor_id!r}"
            if isinstance(error, StorageUnavailableError):
                logging.log_outage(step, error)
            elif not (job.is_job and self._is_task):  # The core has a line for that, with the traceback.
                severity = WARNING if job.is_job else ERROR  # Only the end of a job is an error.
                logging.log_failure("quark.handler", self.actor_type, error, "%s failed", step, level=severity)
        if isinstance(error, QuarkError) and is_own(error):
            return job.fail(error.message, None, changed, is_refusal, error.code)
        return job.fail(message, data, changed, is_refusal)

    def note_failure(self, job: Job, error: BaseException, is_of_step: bool) -> None:
        self._handler_context.note_failure(job, error, is_of_step)

    def _advice(self, job: Job, method: Union[Method, Hook], error: BaseException, is_refusal: bool) -> Union[str, float, None]:
        """Returns what the exception of a message, a job or a reminder means for its next attempt."""
        # Cancellations, Ctrl-C and failed saves are not the method's fault.
        if job.is_cancelled or not isinstance(error, (Exception, SystemExit)) or (isinstance(error, QuarkError) and is_own(error)):
            return None
        if is_refusal and job.request is not None and job.request._is_enqueued:  # It is given up anyway.
            return None
        if isinstance(error, RetryLater):
            return error.after
        if is_final(self.retry_policy, error, self.actor_type, job.given_never):
            return "never"
        ends_loop = isinstance(error, SystemExit) and method.is_async and not self.is_exit_of_task(error)
        return "crash" if ends_loop else None

    def is_exit_of_task(self, error: BaseException) -> bool:
        """A task that calls ``sys.exit()`` only fails, because it would end one worker after the other."""
        return self._is_task and is_own_exit(error)

    def reject(self, job: Job, error: ArgumentsError) -> Optional[Job]:
        """Ends a step whose arguments do not fit."""
        return job.reject(requests.encodable(error.message))

    def start_on_thread(self, job: Job, has_own_thread: bool) -> None:
        """Gets the jobs of a class without coroutine functions. The run of a task comes on a thread of its own."""
        if has_own_thread:
            self._run_beside(job)
        else:
            self._run_in_order(job)

    def _run_in_order(self, job: Optional[Job]) -> None:
        """Runs a job, and the actor's subsequent jobs."""
        began = time.monotonic()
        while job is not None:
            if time.monotonic() - began > _MAX_SECONDS:
                return self.proceed(job)  # Other actors may wait for this thread.
            ticket = job.ticket
            if ticket is not None:
                job = ticket.give(job, self.proceed)
            elif job.interleaved:
                return job.on_thread(functools.partial(self._run_beside, job))
            else:
                job = self.run_here(job)

    def _run_beside(self, job: Job) -> None:
        pool = self._handler_context.pool if self._is_task else None
        if (following := self.run_here(job) if pool is None else pool(self, job)) is not None:
            self.proceed(following)

    def run_here(self, job: Job, context: Optional[contextvars.Context] = None) -> Optional[Job]:
        """Runs one job on this thread, by default in a `new_context`. Returns the actor's next one."""
        return (separate(self._handler_context.context) if context is None else context).run(self._run, job)

    def proceed(self, job: Optional[Job]) -> None:
        """Continues with the next job on another thread."""
        if job is not None:
            job.on_thread(functools.partial(self._resume, job))

    def _resume(self, job: Job) -> None:
        job.set_running()
        self._run_in_order(job)

    def _run(self, job: Job) -> Optional[Job]:
        actor = method = None
        try:
            actor, method, values, names = self.begin(job)
            return self.end(job, actor, method, call(job, method, actor, values, names))
        except ArgumentsError as error:
            return self.reject(job, error)
        except BaseException as error:  # SystemExit ends the step, not the program.
            return self.fail(job, actor, method, error)


def _call_on_thread(job: Job, work: Callable[[], Any]) -> "asyncio.Future[Any]":
    """Runs a `def` method for a task of the event loop."""
    import asyncio
    from concurrent.futures import Future

    result: "Future[Any]" = Future()

    def work_and_leave() -> Any:
        try:
            return work()
        finally:
            job.leave_thread()

    def run() -> None:
        job.set_running()
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(work_and_leave())
            except BaseException as error:
                result.set_exception(error)

    job.on_thread(run)
    return asyncio.wrap_future(result)


def call(job: Job, method: Union[Method, Hook], actor: Any, values: Sequence[Any], names: Mapping[str, Any]) -> Any:
    """Calls a `def` method, and sends what it yields."""

    def work() -> Any:
        if method.is_interleaved:
            running.get().thread = threading.get_ident()
        if job.is_job:
            order_asyncio()
        result = method.function(actor, *values, **names) if method.static is None else method.static(*values, **names)
        if not method.has_parts or job.request is None:
            return result
        return send_all_blocking(job.request, result, method.reply)

    name, runner = getattr(method.function, "__qualname__", "the method"), actor._quark_runner
    if job.is_job:
        running.get().note_context()
    if runner.around is not None:
        with runner.around.of(runner.described(job, actor, method)), CodeOnThread(job if job.is_job else None):
            return requests.call_on_thread(work, name)
    if not job.is_job:
        return requests.call_on_thread(work, name)
    with CodeOnThread(job):
        return requests.call_on_thread(work, name)


def run_on_loop(runner: Runner) -> Callable[[Job, _quark.Bridge, bool], None]:
    """Returns the function that runs the jobs of a class on the event loop of its silo, each in a task of its own."""
    import asyncio

    from .._workflows import leftovers, stray_threads
    from .._fence.old_asyncio import is_cancelled_from_outside, start_eagerly
    from .async_handlers import _mark_exception_retrieved, has_standard_tasks, schedule

    tasks: "Set[asyncio.Task[Any]]" = set()  # Waiting tasks, to which the loop has only weak references.
    cancelled = "its silo stops, or it took too long"

    def call_on_loop(
        job: Job, method: Union[Method, Hook], actor: Any, values: Sequence[Any], names: Mapping[str, Any], loop: asyncio.AbstractEventLoop
    ) -> Awaitable[Any]:
        """Calls an `async def` method, and sends what it yields."""
        called: Awaitable[Any] = method.function(actor, *values, **names) if method.static is None else method.static(*values, **names)
        if method.has_parts and job.request is not None:
            return send_all(job.request, called, method.reply, running.get().outside_turn)
        return leftovers.with_all_steps(running.get(), called, loop) if job.is_job else called

    async def run(job: Job, bridge: _quark.Bridge, loop: asyncio.AbstractEventLoop, task: Any = None) -> Optional[Job]:
        actor = method = None
        try:
            actor, method, values, names = runner.begin(job)
            if task is not None and method.is_async:
                job.on_cancel(bridge, functools.partial(task.cancel, cancelled))
            if method.is_async and job.is_job:
                running.get().note_context()
            if method.is_async and runner.around is None:
                result = await call_on_loop(job, method, actor, values, names, loop)
            elif method.is_async and runner.around is not None:
                with runner.around.of(runner.described(job, actor, method)):
                    result = await call_on_loop(job, method, actor, values, names, loop)
            else:
                in_context = contextvars.copy_context().run
                work = functools.partial(in_context, call, job, method, actor, values, names)
                result = await _call_on_thread(job, work)
            return runner.end(job, actor, method, result)
        except ArgumentsError as error:
            return runner.reject(job, error)
        except Exception as error:
            if job.drops_result and not job.is_job:
                with contextlib.suppress(asyncio.CancelledError):  # At the turn's timeout.
                    await leftovers.end_branches()
            return runner.fail(job, actor, method, error)
        except BaseException as error:
            if runner.is_exit_of_task(error):
                return runner.fail(job, actor, method, error)
            stray_threads.watch(error)
            is_on_thread = method is not None and not method.is_async
            # A cancellation is not a failure, but a timed-out deactivation has no caller, so it is logged.
            is_cut_off = job.reason is not None and bool(error.args)
            is_foreign = isinstance(error, asyncio.CancelledError) and not error.args and not job.is_cancelled
            ends_loop = isinstance(error, GeneratorExit) or is_foreign and is_cancelled_from_outside(asyncio.current_task(loop))
            if ends_loop and job.drops_result:
                job.advise("crash")  # The program ends without a stop, which must not use up an attempt.
            is_failure = is_foreign and job.is_job and not ends_loop  # It has awaited something that other code has cancelled.
            following = runner.fail(job, actor, method, error, log=is_cut_off or is_failure, is_left_running=is_on_thread)
            if is_on_thread or not isinstance(error, (KeyboardInterrupt, SystemExit)):
                return following
            _mark_exception_retrieved(asyncio.current_task(loop))
            proceed(bridge, following)
            raise  # Ends the loop.

    async def run_later(job: Job, bridge: _quark.Bridge, loop: asyncio.AbstractEventLoop) -> Optional[Job]:
        task = asyncio.current_task(loop)
        keep(task, bridge)
        return await run(job, bridge, loop, task)

    def keep(task: Any, bridge: _quark.Bridge) -> None:
        """Keeps a waiting task alive, and starts the next job when the task ends."""

        def ended(task: "asyncio.Task[Optional[Job]]") -> None:
            tasks.discard(task)
            following = None if task.cancelled() or task.exception() else task.result()
            if following is not None:
                start(following, bridge, True)

        tasks.add(task)
        task.add_done_callback(ended)

    def proceed(bridge: _quark.Bridge, job: Optional[Job]) -> None:
        """Continues with the next job later, from any thread."""
        if job is not None:
            bridge.loop().call_soon_threadsafe(start, job, bridge, True)

    def start(job: Job, bridge: _quark.Bridge, at_once: bool) -> None:
        loop, began = bridge.loop(), time.monotonic()
        is_plain = has_standard_tasks(loop)
        for _ in range(_MAX_STEPS):
            ticket = job.ticket
            if ticket is not None:
                if ticket.task is not None and job.reason is None:
                    job.on_cancel(bridge, functools.partial(ticket.cancel, cancelled))
                following = ticket.give(job, functools.partial(proceed, bridge))
            elif at_once and is_plain:
                coroutine: Any = run(job, bridge, loop)
                task: Any = start_eagerly(loop, coroutine, runner.new_context())
                if not task.done():
                    job.on_cancel(bridge, functools.partial(task.cancel, cancelled))
                    return keep(task, bridge)
                following = task.result()
            else:
                coroutine = run_later(job, bridge, loop)
                return schedule(loop, coroutine, runner.new_context(), is_plain)
            if following is None:
                return
            job = following
            if time.monotonic() - began > _MAX_SECONDS:
                break
        proceed(bridge, job)

    return start
