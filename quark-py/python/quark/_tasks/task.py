"""``@quark.task``, and how a task is started and signalled."""

import contextlib
import functools
import types
import typing
from collections.abc import Coroutine, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Callable, Generic, Literal, Optional, TypeVar, Union, overload

from .. import _quark
from .._actors import messages
from .._actors.proxies import Startable, Target, Unconnected, id_text
from .._actors.retries import Retry, final
from .._actors.terms import IfExists, Terms
from .._runtime import spelling
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import has_running_loop
from .._runtime.requests import current
from .._runtime.types import ActorId, Seconds
from .._silo import stores
from .._sql import outbox, stand_in, turns
from .._sql.signals import Receiver, Signal
from .._values.messages import shortened
from .._workflows.jobs import JobHandle, TaskWithJobs, asked
from . import eager, schedules, signalling
from .current import DirectCall, context_for_start, is_in_job
from .definition import METHOD, Definition, defined, started
from .handles import BlockingJobHandle, TaskHandle
from .options import Options, default_handler
from .prepared import PreparedStart

if TYPE_CHECKING:
    from typing_extensions import Never, ParamSpec, Self

    _Parameters = ParamSpec("_Parameters")
else:
    _Parameters = getattr(typing, "ParamSpec", TypeVar)("_Parameters")  # Python 3.9 has no ParamSpec.

_Returned = TypeVar("_Returned", covariant=True)
_Result = TypeVar("_Result")

_OF_CELERY = {
    **dict.fromkeys(("delay", "delay_on_commit"), "start(…)"),
    **dict.fromkeys(("s", "si"), 'quark.step("name", task, …) within another task'),
    "apply_async": "using(delay=…, priority=…).start(…)",
}


class Task(Startable, TaskWithJobs, Generic[_Parameters, _Returned]):
    """A function that workers run as a job. Made by :func:`task`. Called directly, it is the plain function."""

    __name__: str
    _quark_has_body = True

    if not TYPE_CHECKING:
        __class_getitem__ = classmethod(types.GenericAlias)

        def __getattr__(self, name: str) -> Any:
            hint = f"; use {_OF_CELERY[name]}" if name in _OF_CELERY else ""
            raise AttributeError(f"a quark.Task has no attribute {name!r}{hint}")

    def __init__(self, definition: Definition) -> None:
        functools.update_wrapper(self, definition.function)
        self._definition, self._terms = definition, Terms(is_task=True)
        self._id: Optional[str] = None
        self._key: Optional[str] = None
        #: Made by the first start. It lacks the context of the running code.
        self._target: Optional[Target] = None
        #: The task without options.
        self._quark_plain: Task[..., Any] = self
        definition.task = self

    @property
    def name(self) -> str:
        """The name under which its jobs are stored."""
        return self._definition.name

    @property
    def queue(self) -> str:
        """The name by which ``quark run --queue`` selects it."""
        return self._definition.queue

    def __call__(self, /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> _Returned:
        """Calls the function, here and now."""
        context = dict(self._terms.options.get("context", {}))
        returned: _Returned = DirectCall.make(self.name, context, lambda: self._definition.function(*values, **names))
        return returned

    @spelling.with_hints
    def using(
        self,
        *,
        id: Optional[ActorId] = None,
        delay: Union[Seconds, datetime, None] = None,
        priority: Optional[int] = None,
        if_exists: Optional[IfExists] = None,
        idempotency_key: Optional[str] = None,
        queue: Optional[str] = None,
        expires: Union[Seconds, datetime, None] = None,
        fairness_key: Optional[ActorId] = None,
        context: Optional[Mapping[str, str]] = None,
        attempt_timeout: Optional[Seconds] = None,
    ) -> "Self":
        """Returns the task with options for its start: ``reindex.using(id=7, delay=5, if_exists="replace").start(7)``.

        Args:
            id: The jobs of one task and id run one at a time, in order.
            delay: The seconds after which the job joins that order, or a ``datetime`` with a zone.
            priority: From -100 to 100. A higher one gets a slot first. A child has that of its parent.
            if_exists: Needs an id. ``skip`` adds nothing while such a job has not ended. ``replace`` gives one that has
                not begun the new arguments and time. The default is ``queue``.
            idempotency_key: Further starts with this key add nothing, and return the handle of the first.
                Up to 1,024 bytes.
            queue: Only workers of this queue take the job, in place of those of the task's own. Up to 255 bytes.
            expires: The job is cancelled if it has not begun these seconds after it is due, or by this ``datetime``.
            fairness_key: Names a tenant. Within a task and a priority, workers go round the keys with ready jobs.
                Up to 255 bytes.
            context: Strings of up to 4 KiB that the job finds in :func:`current_job`, and that its children inherit.
            attempt_timeout: Limits each run of this job, in place of the task's own ``attempt_timeout``.
        """
        if idempotency_key is not None and not isinstance(idempotency_key, str):
            raise TypeError(f"idempotency_key={shortened(idempotency_key)}: must be str")
        if id == "":
            raise InvalidArgumentError(f"id='': must not be empty (in a start of {self.name})")
        changed = self.__copy__()
        changed._target = None
        changed._id = self._id if id is None else id_text(id)
        changed._key = self._key if idempotency_key is None else idempotency_key
        changed._terms = self._terms.using(
            self.name,
            delay=delay,
            priority=priority,
            if_exists=if_exists,
            queue=queue,
            expires=expires,
            fairness_key=None if fairness_key is None else id_text(fairness_key, "fairness_key"),
            context=context,
            attempt_timeout=attempt_timeout,
        )
        return changed

    @overload
    def start(
        self: "Task[_Parameters, Coroutine[object, Never, _Result]]",
        /,
        *values: "_Parameters.args",
        **names: "_Parameters.kwargs",
    ) -> BlockingJobHandle[_Result]: ...
    @overload
    def start(self, /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> BlockingJobHandle[_Returned]: ...
    def start(self, /, *values: Any, **names: Any) -> Any:
        """Stores a job with these arguments, and returns its handle. It needs no running worker."""
        self._check_may_block("start")
        message, location = self._prepared(values, names)
        if (running := turns.running_transaction()) is not None:
            if running.open.is_async:
                problem = f"cannot use the transaction of {running.method}, which is an `async def`, from a thread"
                raise final(RuntimeError(f"{self.__name__}.start() {problem}; use `await {self.__name__}.astart(…)`"))
            framework = running.open.framework
            id = framework.send(message) if framework else running.open.send(message)
            running.after_commit.note_start(id)
        elif (framework := stores.sender()) is not None:
            id = framework.send(message)
        else:
            id = self._store(location, message, is_awaited=False)
        return self._handle(location, id, is_awaited=False)

    @overload
    async def astart(
        self: "Task[_Parameters, Coroutine[object, Never, _Result]]",
        /,
        *values: "_Parameters.args",
        **names: "_Parameters.kwargs",
    ) -> JobHandle[_Result]: ...
    @overload
    async def astart(self, /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> JobHandle[_Returned]: ...
    async def astart(self, /, *values: Any, **names: Any) -> Any:
        """Same as :meth:`start` on an event loop."""
        message, location = self._prepared(values, names)
        if (running := turns.running_transaction()) is not None and running.open.framework is None:
            id = await running.open.send(message) if running.open.is_async else running.open.send(message)
            running.after_commit.note_start(id)
        elif (framework := stores.sender()) is not None:
            id = await framework.send_async(message)
        else:
            id = await self._store(location, message, is_awaited=True)
        return self._handle(location, id, is_awaited=True)

    @overload
    def prepare(
        self: "Task[_Parameters, Coroutine[object, Never, _Result]]",
        /,
        *values: "_Parameters.args",
        **names: "_Parameters.kwargs",
    ) -> PreparedStart[_Result]: ...
    @overload
    def prepare(self, /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> PreparedStart[_Returned]: ...
    def prepare(self, /, *values: Any, **names: Any) -> Any:
        """Checks and encodes a start with these arguments, for :func:`start_many` or :meth:`PreparedStart.schedule`."""
        if stores.framework is not None:
            values, names = stores.framework.plain(values), stores.framework.plain(names)
        target = self._quark_target()
        return PreparedStart(self, messages.letter_for(target, values, names), target.key)

    def unschedule(self) -> None:
        """Removes the :meth:`schedule <PreparedStart.schedule>` of this id, if it has one:
        ``digest.using(id=7).unschedule()``. A job that it has started already still runs.
        """
        self._check_may_block("unschedule")
        schedules.removal(self.name, self._id).make()

    async def aunschedule(self) -> None:
        """Same as :meth:`unschedule` on an event loop."""
        await schedules.removal(self.name, self._id).make_async()

    @overload
    def job(self: "Task[..., Coroutine[object, Never, _Result]]", id: str) -> BlockingJobHandle[_Result]: ...
    @overload
    def job(self, id: str) -> BlockingJobHandle[_Returned]: ...
    def job(self, id: str) -> Any:
        """Returns the handle of one of its jobs by the handle's ``id``, in any process."""
        return self._handle(stores.location(self.name), self._own(id), is_awaited=False)

    @overload
    def ajob(self: "Task[..., Coroutine[object, Never, _Result]]", id: str) -> JobHandle[_Result]: ...
    @overload
    def ajob(self, id: str) -> JobHandle[_Returned]: ...
    def ajob(self, id: str) -> Any:
        """Same as :meth:`job` for an event loop. The methods of the handle are awaited."""
        return self._handle(stores.location(self.name), self._own(id), is_awaited=True)

    def signal(self, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> bool:
        """Stores a value for :func:`until` in the oldest job with this id that has not ended:
        ``buy.using(id=7).signal("approved")``. Returns whether there was such a job. It takes one signal of this name
        for each ``idempotency_key``.

        Within an atomic function or a transaction of Django, it is sent if that commits.
        """
        self._check_may_block("signal")
        return signalling.send(*self._signal(name, value, idempotency_key))

    async def asignal(self, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> bool:
        """Same as :meth:`signal` on an event loop."""
        return await signalling.send_async(*self._signal(name, value, idempotency_key))

    def _quark_last_job(self) -> Any:
        if (id := self._id) is None:
            raise TypeError(f"last_job needs the id of a task, as in quark.last_job({self.__name__}.using(id=7))")
        location, is_awaited = stores.location(self.name), has_running_loop()

        def ask(bridge: Any) -> Any:
            stand_in.send_held_in_test()
            return location.jobs().last(bridge, self.name, id, METHOD, current.get())

        return asked(is_awaited, ask, lambda native: native and self._handle(location, native.id, is_awaited))

    def _signal(self, name: str, value: object, key: Optional[str]) -> tuple[Signal, str]:
        receiver, location = self._quark_receiver(name), stores.location(self.name)
        value = value if stores.framework is None else stores.framework.plain(value)
        return Signal(receiver, name, value, key, location.jobs), location.cluster

    def _quark_receiver(self, name: str) -> Receiver:
        if self._id is None:
            raise InvalidArgumentError(f"a signal needs an id, as in {self.name}.using(id=7).signal({name!r})")
        return Receiver(self.name, self._id)

    def _check_may_block(self, method: str) -> None:
        if has_running_loop():
            advice = f"use `await {self.__name__}.a{method}(…)`"
            raise RuntimeError(f"{self.__name__}.{method}() would block the event loop; {advice}")

    def _own(self, id: object) -> str:
        with contextlib.suppress(InvalidArgumentError):
            if isinstance(id, str) and _quark.actor_of_job(id)[0] == self.name:
                return id
        raise InvalidArgumentError(f"id={shortened(id)}: must be the id of a handle of {self.name}")

    def _prepared(self, values: Sequence[Any], names: Mapping[str, Any]) -> tuple[outbox.Message, stores.Location]:
        if turns.running_transaction() is None and not turns.is_left_over():
            messages.check_is_outside_of_turns(f"{self.__name__}.start")
        if stores.framework is not None:
            values, names = stores.framework.plain(tuple(values)), stores.framework.plain(dict(names))
        message = outbox.Message.of(self, values, names, has_handle=True)
        return message, stores.location(self.name)

    def _store(self, location: stores.Location, message: outbox.Message, is_awaited: bool) -> Any:
        def ask(bridge: Any) -> Any:
            with messages.sending(message.letter) as letter:
                scope = None if turns.is_left_over() else current.get()
                return location.jobs().start(bridge, letter, scope, self._key)

        stored = asked(is_awaited, ask, lambda native: message.stored_as(native.id))
        return eager.after(location, is_awaited, stored, lambda id: [id])

    def _handle(self, location: stores.Location, id: str, is_awaited: bool) -> Any:
        handle: Any = TaskHandle(id, location, self._definition.result_type, is_awaited)
        return handle if is_awaited else BlockingJobHandle(handle)

    def _quark_target(self, *, inherits: bool = False) -> Target:
        target = self._target or self._new_target()
        name, id, terms, definition = target.actor_type, target.actor_id, self._terms, self._definition
        if added := context_for_start(name, id, inherits=inherits):
            terms = terms.using(name, context={**added, **terms.options.get("context", {})})
            target = target._replace(terms=terms)
        if terms.options:
            terms.check(name, has_id=bool(id), is_replayed=is_in_job())
            if "delay" in terms.options and is_in_job() and (runner := eager.runner()) is not None:
                runner.expect_delayed_child()
        if started.get(name) is not definition:
            started[name] = definition
        return target

    def _new_target(self) -> Target:
        name, method, id = self._definition.name, self._definition.method, self._id or ""
        self._target = Target(
            Unconnected(None), name, id, METHOD, "json", method.payload, method, None, self._key, self._terms
        )
        return self._target

    def _quark_kind(self) -> type:
        """Returns the class by which a silo runs it."""
        if self is not self._quark_plain:
            raise TypeError(f"tasks: {self.name} has options of using(), which are for a start; give the task itself")
        self._definition.method.check_types()
        return self._definition.kind

    def _quark_set_cron(self, cron: tuple[str, Optional[str]]) -> None:
        if self._quark_plain is not self:
            raise TypeError(f"@quark.cron would drop the options of {self.name}.using(…); use .prepare().schedule(…)")
        self._definition.set_cron(cron)

    def __copy__(self) -> "Self":
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        return other

    def __reduce__(self) -> str:
        return self._definition.function.__qualname__

    def __repr__(self) -> str:
        return f"<quark.Task {self.name}>"


class _Decorator:
    """Returned by ``quark.task(…)`` with options."""

    def __init__(self, name: Optional[str], options: Mapping[str, Any]) -> None:
        self._name, self._options = name, options

    @overload
    def __call__(
        self, function: "Callable[_Parameters, Coroutine[Any, Any, _Result]]", /
    ) -> "Task[_Parameters, Coroutine[object, Never, _Result]]": ...
    @overload
    def __call__(self, function: "Callable[_Parameters, _Result]", /) -> "Task[_Parameters, _Result]": ...
    def __call__(self, function: Any, /) -> Any:
        if isinstance(function, Task):
            raise TypeError(f"function={function.__name__!r}: is a task already")
        definition = Definition(function, self._name, self._options)
        definition.claim_name()
        return Task(definition)


@overload
def task(
    function: "Callable[_Parameters, Coroutine[Any, Any, _Result]]", /
) -> "Task[_Parameters, Coroutine[object, Never, _Result]]": ...
@overload
def task(function: "Callable[_Parameters, _Result]", /) -> "Task[_Parameters, _Result]": ...
@overload
def task(
    *,
    name: Optional[str] = None,
    queue: str = "default",
    retry: Optional[Retry] = None,
    timeout: Optional[Seconds] = None,
    keep_jobs: Optional[Seconds] = None,
    on_failure: "Optional[Task[..., Any]]" = None,
    strict: bool = True,
    attempt_timeout: Optional[Seconds] = None,
    grace: Optional[Seconds] = None,
    if_interrupted: Literal["repeat", "fail"] = "repeat",
) -> _Decorator: ...
def task(function: Any = ..., /, **options: Any) -> Any:
    """Makes a function a task: a job that any worker runs, and that may have :func:`steps <step>`.

        @quark.task
        def welcome(name: str) -> None: ...

        welcome.start("Ann")

    An option that is left out comes from the ``defaults`` of :func:`configure`.

    Args:
        name: The name under which its jobs are stored; by default that of the function, without the module.
        queue: The name by which ``quark run --queue`` selects it. Up to 255 bytes.
        retry: It inherits what it leaves out from the project's, and then from ``Retry(attempts=5, pauses=(10, 600))``.
        timeout: The job is cancelled if it has not ended this long after its first run has begun.
        keep_jobs: How long a job is remembered after its end; 72 hours by default. One that has failed or timed out
            stays until it is retried or dismissed.
        on_failure: A task that is started with the job's id and error when that fails, is refused or times out.
        strict: A job is held if its replay leaves its stored steps. Turn it off if data that change name the steps.
        attempt_timeout: Limits each run, without its durable waits. The retry policy then applies.
        grace: The time from telling its code to stop to giving it up: by default 2 s in a pool of processes, and five
            minutes on a thread. If it is set, it also prolongs a worker's stop.
        if_interrupted: With ``fail``, code that a crash, a stop, ``attempt_timeout`` or the timeout of a step has cut
            off does not run again until somebody retries the job.
    """
    spelling.check_options("task", options, ("name", *Options._fields))
    decorator = _Decorator(options.pop("name", None), options)
    return decorator if function is ... else decorator(function)


def all_tasks() -> "list[Task[..., Any]]":
    """Returns the tasks of the imported modules and of their classes, but none that a function has made."""
    default_handler()  # Nothing else may have imported its module.
    return [definition.task for definition in list(defined.values())]
