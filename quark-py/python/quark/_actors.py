"""The base class of actors, their state and turns, and their registration with a silo."""

import contextvars
import functools
import inspect
import math
import threading
import weakref
from typing import TYPE_CHECKING, Any, Awaitable, Callable, ClassVar, Dict, Generic
from typing import Iterable, List, Optional, Sequence, Tuple, Type, Union, overload

from . import _handlers
from ._actor_errors import own
from ._errors import InvalidArgumentError, NotRunningError, QuarkError
from ._process import Done, has_running_loop

if TYPE_CHECKING:
    import asyncio
    from concurrent.futures import Executor
    from typing import Literal

    from typing_extensions import ParamSpec, TypeVar

    from ._actor_lifecycle import Job, Runner
    from ._asyncio_api import Silo
    from ._quark import Bridge
    from .blocking import Silo as BlockingSilo

    _Encoding = Literal["json", "msgpack", "raw"]
    StateT = TypeVar("StateT", default=Any)
    _Parameters = ParamSpec("_Parameters")

    class _EitherSilo(Silo, BlockingSilo):
        """A silo of either class. Methods that only one of them awaits have the type ``Any``."""

        start: Any
        stop: Any
        call: Any
        call_many: Any
        call_stream: Any
        notify: Any
        send: Any
        events: Any
        ownership: Any
        drain: Any
        resume: Any
        set_virtual_nodes: Any

else:
    from typing import TypeVar

    StateT = TypeVar("StateT")

#: The size of each thread pool: one for `def` turns beside an event loop, one for interleaved `def` methods.
_MAX_THREADS = 32

_Result = TypeVar("_Result")
Function = TypeVar("Function", bound=Callable[..., Any])
#: Type name, function that runs jobs, whether it also takes the bridge of its event loop, and options.
NativeActor = Tuple[str, Callable[..., None], bool, Dict[str, Any]]

#: The owner of the running code: the job of a turn, or the `View` of an interleaved method.
running: "contextvars.ContextVar[Any]" = contextvars.ContextVar("quark_actor_run", default=None)
#: The value of `_quark_turn` while the actor has no turn.
NO_TURN: Any = object()


def interleaved(method: Function) -> Function:
    """Lets a method run concurrently with the turns of its actor: it waits for none of them, and none waits for it.

    In it, ``self.state`` is a copy of the state as last stored. ``async with self.turn():``, or ``with`` in a ``def``
    method, takes a turn to change it.
    """
    setattr(method, "_quark_is_interleaved", True)
    return method


class Actor(Generic[StateT]):
    """Base class of actors. An actor lives on the silo that owns its id, from its first call until it is idle.

        class Cart(quark.Actor[Basket]):
            async def add(self, item: str, quantity: int = 1) -> int:
                self.state.items[item] = self.state.items.get(item, 0) + quantity
                return sum(self.state.items.values())

    Other programs can call all methods without a leading ``_``, inherited ones too. An actor runs one method at a time,
    across every ``await``: its turn. The reply is sent once the changed ``state`` is stored. A method that raises
    changes nothing. :func:`quark.interleaved` methods run concurrently with turns.

    Arguments, results and the state are converted by msgspec according to their annotations. The class of the state
    needs a default. Methods cannot have ``*args`` or ``**kwargs``.
    """

    __slots__ = ("id", "_quark_runner", "_quark_turn", "_quark_state", "_quark_stored", "_quark_unknown", "_quark_end")

    #: The actor's id.
    id: str
    _quark_runner: "Runner"
    _quark_turn: Any
    _quark_state: StateT
    #: The encoding of the state as last stored; None if that is not known.
    _quark_stored: Optional[bytes]
    #: The fields of the stored state that its class does not have.
    _quark_unknown: Dict[str, Any]
    _quark_end: Optional[str]

    #: The name of the class for other programs. Its Python name unless set; subclasses do not inherit it.
    type_name: ClassVar[str] = "Actor"
    #: Seconds without a call after which an actor is deactivated.
    idle: ClassVar[float] = 900.0
    #: The maximum number of queued calls per actor. Further calls raise :class:`quark.OverloadedError`.
    mailbox: ClassVar[int] = 1024
    #: The consequence of a failed turn.
    on_failure: "ClassVar[Literal['resume', 'restart', 'stop']]" = "resume"
    #: The encoding of arguments, results and state. With ``raw``, all of them are bytes.
    encoding: "ClassVar[_Encoding]" = "json"
    #: The version of the state's structure, stored with it. :meth:`upgrade` converts states of other versions.
    schema: ClassVar[int] = 1
    #: With a store: seconds within which changes are stored, without making replies wait. None: replies wait.
    save_every: ClassVar[Optional[float]] = None
    #: Seconds after which a turn is cancelled. A ``def`` method keeps running, but stores nothing more.
    turn_timeout: ClassVar[float] = 300.0
    #: Seconds after which an activation or deactivation is cancelled.
    start_timeout: ClassVar[float] = 30.0

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if "type_name" not in vars(cls):
            cls.type_name = cls.__name__
        for base in cls.__mro__[: cls.__mro__.index(Actor)]:
            for name in _OWN_NAMES.intersection(vars(base)):
                raise TypeError(f"{base.__name__}.{name}: the name belongs to quark.Actor; choose another one")
        for name, (is_valid, expected) in _ATTRIBUTES.items():
            value = getattr(cls, name)
            if not is_valid(value):
                raise InvalidArgumentError(f"{cls.__name__}.{name}={value!r}: must be {expected}")

    @staticmethod
    def supervisor(actor_id: str) -> "Optional[Tuple[Union[str, Type[Actor[Any]]], str]]":
        """Returns class (or type name) and id of the actor that is notified of this actor's failures, or None."""
        return None

    def on_activate(self) -> Optional[Awaitable[None]]:
        """Called before the first method. May be ``async def``."""
        return None

    def on_deactivate(self, reason: str) -> Optional[Awaitable[None]]:
        """Called after the last method. May be ``async def``. Its changes of the state are stored, unless the actor was
        deleted.

        The reason is ``idle``, ``moved``, ``stopped``, ``failed`` or ``deleted``.
        """
        return None

    def upgrade(self, schema: int, data: Any) -> Any:
        """Converts a stored state whose ``schema`` is lower or higher than the class's.

        ``data`` is the decoded state, a dict for example. Returns that data in the current schema, or an object of the
        state's class. None declines, and the actor does not start. Called before ``__init__``.
        """
        return None

    @property
    def silo(self) -> "_EitherSilo":
        """The silo in which the actor lives."""
        silo: "_EitherSilo" = self._quark_runner.silo()
        return silo

    @property
    def state(self) -> StateT:
        """The data that outlives the actor: the default of its class until something was stored."""
        scope = running.get()
        if scope is self._quark_turn:
            return self._quark_state
        if isinstance(scope, View) and scope.actor is self:
            copy: StateT = scope.state()
            return copy
        raise RuntimeError(f"{self!r}: state is available only in its methods; pass it to threads and to later tasks")

    @state.setter
    def state(self, state: StateT) -> None:
        self._quark_require_turn("state can be set")
        self._quark_state = state

    def turn(self) -> "Turn":
        """Takes a turn in an interleaved method, to change the state: ``async with self.turn():``, or ``with`` in a
        ``def`` method. The changes are stored at the end of the block, or undone if it raises.
        """
        return Turn(self)

    def save(self) -> "Awaitable[None]":
        """Stores the state now, in the middle of a turn: ``await self.save()``, or ``self.save()`` in a ``def`` method. If the
        turn fails later, the state rolls back to this point.

        Raises :class:`quark.ConflictError` if another silo has stored a newer state, and
        :class:`quark.StorageUnavailableError` if the store does not answer. The actor is then deactivated after the
        turn.
        """
        self._quark_require_turn("save() works")
        return self._quark_runner.save(self)

    def set_timer(self, method: str, every: float, *, keep_alive: bool = False) -> None:
        """Calls a method without arguments every ``every`` seconds, as a turn, until the actor ends. The first call is
        due that long after this turn. The method's name may begin with ``_``. Replaces the method's existing timer.

        If the actor is busy, one call is queued and further calls are skipped. Timer calls do not prevent idle
        deactivation unless ``keep_alive`` is set.
        """
        self._quark_require_turn("set_timer() works")
        self._quark_runner.check_timer(method)
        self._quark_turn.set_timer(method, every, keep_alive)

    def cancel_timer(self, method: str) -> None:
        """Cancels the timer of a method, if there is one."""
        self._quark_require_turn("cancel_timer() works")
        self._quark_turn.cancel_timer(method)

    def remind(
        self,
        method: str,
        after: Optional[float] = None,
        every: Optional[float] = None,
        args: Sequence[Any] = (),
        name: Optional[str] = None,
    ) -> Awaitable[None]:
        """Calls a method ``after`` seconds from now, as a turn, even if the actor or its silo has ended by then. With
        ``every``, repeats the call at this interval. Needs ``storage=`` at the silo. The method's name may begin with
        ``_``.

        The reminder is stored with this turn, or not at all, and replaces the one with the same ``name`` (default: the method's).
        A call that fails is repeated until it succeeds. In the method, ``quark.current_request().reminder`` has the
        time at which the call was due. The result may be awaited, but need not be.
        """
        self._quark_require_turn("remind() works")
        arguments = self._quark_runner.reminder_arguments(method, args)
        self._quark_turn.remind(method, after, every, arguments, name)
        return Done()

    def cancel_reminder(self, name: str) -> Awaitable[None]:
        """Cancels the reminder with this name, if there is one."""
        self._quark_require_turn("cancel_reminder() works")
        self._quark_turn.cancel_reminder(name)
        return Done()

    def deactivate(self) -> None:
        """Deactivates the actor after this turn. The next call activates it again."""
        self._quark_require_turn("deactivate() works")
        self._quark_end = self._quark_end or "deactivate"

    def delete(self) -> None:
        """Deactivates the actor after this turn, and deletes its state and its reminders."""
        self._quark_require_turn("delete() works")
        self._quark_end = "delete"

    def _quark_require_turn(self, what: str) -> None:
        if running.get() is not self._quark_turn:
            raise RuntimeError(f"{self!r}: {what} only in a turn; interleaved methods take one with self.turn()")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {getattr(self, 'id', None)!r}>"


class View:
    """The state as an interleaved method sees it: a copy, as last stored."""

    __slots__ = ("job", "actor", "_seen", "_copy", "_turns", "_after_turns")

    def __init__(self, job: "Job", actor: Any) -> None:
        self.job, self.actor = job, actor
        #: The turns that the method has or waits for, on the event loop.
        self._turns = 0
        self._after_turns: Optional[Callable[[], object]] = None
        self._seen: Any = NO_TURN  # Differs from any state.
        self._copy: Any = None

    def state(self) -> Any:
        stored = self.job.state
        if stored != self._seen:
            self._seen, self._copy = stored, self.actor._quark_runner.state.load(stored, self.actor.upgrade)[0]
        return self._copy

    def outside_turn(self, then: Callable[[], object]) -> None:
        """Calls a function once the method neither has a turn nor waits for one."""
        if self._turns:
            self._after_turns = then
        else:
            then()

    def count_turn(self, change: int) -> None:
        import asyncio

        self._turns += change
        if not self._turns and self._after_turns is not None:
            asyncio.get_running_loop().call_soon(self._after_turns)

    def show(self, stored: Optional[bytes]) -> None:
        """Shows the state after the actor's last turn, which the job no longer knows if the actor is gone."""
        self._seen, self._copy = self.job.state, self.actor._quark_runner.state.read(stored)[0]


class Turn:
    """A turn that an interleaved method takes. Returned by :meth:`Actor.turn`."""

    __slots__ = ("_actor", "_view", "_wake", "_job", "_proceed", "_is_abandoned", "_limit", "_last", "task")

    def __init__(self, actor: Any) -> None:
        view = running.get()
        if not isinstance(view, View) or view.actor is not actor:
            raise RuntimeError(f"{actor!r}: turn() is for interleaved methods; the others are turns")
        self._actor, self._view, self._is_abandoned = actor, view, False
        self._job: Any = None
        self._limit: Any = None
        #: The state that the turn leaves, if the actor ends with it.
        self._last: Tuple[Optional[bytes], ...] = ()
        #: The task that waits for the turn; None if a thread does.
        self.task: "Optional[asyncio.Task[Any]]" = None

    def give(self, job: "Job", proceed: "Callable[[Optional[Job]], object]") -> "Optional[Job]":
        """Begins the turn. If the method no longer waits for it, ends it at once and returns the actor's next job. If
        the turn fails later, `proceed` gets that job. A job with a reason means that the turn was denied.
        """
        if self._is_abandoned:
            return job.finish() if job.reason is None else None
        self._job, self._proceed = job, proceed
        self._wake()
        return None

    def cancel(self, reason: str) -> None:
        """Cancels the method while it has the turn."""
        if self.task is not None and self._job is not None:
            self.task.cancel(reason)

    def __enter__(self) -> None:
        if has_running_loop():
            raise RuntimeError("`with self.turn()` would block the event loop; use `async with`")
        given = threading.Event()
        self._wake: Callable[[], object] = given.set
        self._view.job.ask_turn(self)
        given.wait()
        self._begin()

    def __exit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        finish = self._end(error)
        if finish is not None:
            try:
                finish(None)
            except QuarkError as problem:
                raise own(problem)
            self._show_end()

    async def __aenter__(self) -> None:
        self._view.count_turn(1)
        try:
            await self._wait()
        except BaseException:
            self._view.count_turn(-1)
            raise

    async def _wait(self) -> None:
        import asyncio

        loop = asyncio.get_running_loop()
        self.task = task = asyncio.current_task()
        given = loop.create_future()
        self._wake = lambda: None if given.done() else given.set_result(None)
        self._view.job.ask_turn(self)
        try:
            await given
        except BaseException:
            self._is_abandoned = True
            if self._job is not None and self._job.reason is None:  # Given after the cancellation.
                self._proceed(self._job.finish())
            raise
        self._begin()
        timeout = self._actor._quark_runner.turn_timeout
        if task is not None:
            self._limit = loop.call_later(timeout, task.cancel, f"turn() took longer than turn_timeout={timeout}")

    async def __aexit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        if self._limit is not None:
            self._limit.cancel()
        try:
            await self._store(self._end(error))
        finally:
            self._view.count_turn(-1)

    async def _store(self, finish: "Optional[Callable[[Optional[Bridge]], Any]]") -> None:
        if finish is not None:
            from ._event_loop import bridge

            stored, _ = finish(bridge())
            try:
                await stored  # If this is cancelled, the state is still stored, and the actor continues.
            except QuarkError as problem:
                raise own(problem)
            self._show_end()

    def _begin(self) -> None:
        job, actor = self._job, self._actor
        if job.reason is not None:
            raise NotRunningError(f"{actor!r} gives no turn: {job.reason}")
        actor._quark_turn = job
        running.set(job)
        _handlers.current.set(job.scope(self._view.job.request))

    def _end(self, error: Optional[BaseException]) -> "Optional[Callable[[Optional[Bridge]], Any]]":
        """Ends the turn for the method. Returns the function that stores the state, waits for that, and lets the actor
        go on; None after a failed turn, which has ended.
        """
        job, actor = self._job, self._actor
        self._job = None
        running.set(self._view)
        _handlers.current.set(self._view.job.request)
        if error is not None:
            self._undo(job, actor, error)
            return None
        try:
            state, end = actor._quark_runner.leave_turn(actor)
        except Exception as problem:  # The state cannot be encoded.
            self._undo(job, actor, problem)
            raise
        if end is not None:
            self._last = (None if end == "delete" else actor._quark_stored,)
        return lambda bridge: job.finish_turn(bridge, state, end)

    def _show_end(self) -> None:
        if self._last:
            self._view.show(*self._last)

    def _undo(self, job: "Job", actor: Any, error: BaseException) -> None:
        """Ends a failed turn. This is reported as a refusal, because the method may catch the error."""
        has_changed = actor._quark_runner.undo_turn(actor)
        message = _handlers._describe(error)
        self._proceed(job.fail(message, None, True, True) if has_changed else job.finish())


@overload
async def call(
    method: "Callable[_Parameters, Awaitable[_Result]]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> _Result: ...


@overload
async def call(
    method: "Callable[_Parameters, _Result]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> _Result: ...


async def call(method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Calls a method of a proxy: ``await quark.call(cart.take, 3)``.

    This is the same as ``await cart.take(3)``, but also has the right type if the class defines ``take`` with ``def``.
    """
    result = method(*values, **names)
    return await result if inspect.isawaitable(result) else result


def _is_positive(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and 0 < value < math.inf


#: The check of each class attribute, and the valid values in words.
_ATTRIBUTES: Dict[str, Tuple[Callable[[Any], bool], str]] = {
    "type_name": (lambda value: isinstance(value, str) and value != "", "a name"),
    "idle": (_is_positive, "a positive number of seconds"),
    "mailbox": (lambda value: _is_positive(value) and isinstance(value, int), "a positive int"),
    "on_failure": (lambda value: value in ("resume", "restart", "stop"), "resume, restart or stop"),
    "supervisor": (lambda value: value is None or callable(value), "None or a function of the id"),
    "encoding": (lambda value: value in ("json", "msgpack", "raw"), "json, msgpack or raw"),
    "schema": (lambda value: type(value) is int and 0 <= value < 2**32, "an int from 0 on"),
    "upgrade": (lambda value: callable(value) and not inspect.iscoroutinefunction(value), "a `def` method"),
    "save_every": (lambda value: value is None or _is_positive(value), "None or a positive number of seconds"),
    "turn_timeout": (_is_positive, "a positive number of seconds"),
    "start_timeout": (_is_positive, "a positive number of seconds"),
    "on_activate": (callable, "a method"),
    "on_deactivate": (callable, "a method"),
}
_OWN_NAMES = {name for name in vars(Actor) if not name.startswith("_")} - set(_ATTRIBUTES)


def native_actors(
    actors: Optional[Iterable[Any]], handler_context: _handlers.HandlerContext, silo: Any
) -> List[NativeActor]:
    """Returns a silo's actor classes in the form for the native module. Each is given as a class or a
    ``functools.partial`` of it.
    """
    if actors is None:
        return []
    if isinstance(actors, (type, functools.partial)) or not isinstance(actors, Iterable):
        raise TypeError(f"actors={actors!r}: must be a list of classes, as in [Cart]")
    from ._actor_lifecycle import native_actor  # Imports msgspec, so only if needed.

    @functools.lru_cache(maxsize=None)
    def executor(is_interleaved: bool) -> "Executor":
        """Returns a thread pool for `def` methods. Interleaved methods have their own: they may wait for turns."""
        from concurrent.futures import ThreadPoolExecutor

        return ThreadPoolExecutor(_MAX_THREADS, "quark-interleaved" if is_interleaved else "quark-turn")

    silo_reference = weakref.ref(silo)  # The silo owns what is created here. A reference back would keep it alive.
    kinds: Dict[str, Type[Actor[Any]]] = {}
    found = []
    for given in actors:
        create = given if isinstance(given, functools.partial) else functools.partial(given)
        kind = create.func
        if not isinstance(kind, type) or not issubclass(kind, Actor) or kind is Actor:
            raise TypeError(f"actors: {given!r} is not a subclass of quark.Actor")
        if kind.type_name in kinds:
            names = f"{kinds[kind.type_name].__qualname__} and {kind.__qualname__}"
            raise TypeError(f"actors: {names} have the same type_name {kind.type_name!r}")
        kinds[kind.type_name] = kind
        found.append(native_actor(create, handler_context, silo_reference, executor))
    return found
