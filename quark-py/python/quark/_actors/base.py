"""The base class of actors, with the defaults and checks of its settings, and ``quark.call``."""

import inspect
import math
import sys
from datetime import datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, Awaitable, Callable, ClassVar, Dict, Generic
from typing import List, Optional, Sequence, Tuple, Type, Union, overload

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .._runtime.owner import running
from .._runtime.process import Done
from .._runtime.types import Seconds
from .interleaving import Turn, view_of
from .retries import final
from .times import unix_microseconds, zone_name

if TYPE_CHECKING:
    from .._values.carried import Carried
    from typing import Literal

    from typing_extensions import ParamSpec, TypeVar

    from .._host.lifecycle import Runner
    from .._silo.asyncio_api import Silo
    from ..blocking import Silo as BlockingSilo
    from .collections import InStep

    _Encoding = Literal["json", "msgpack", "raw"]
    StateT = TypeVar("StateT", default=Any)
    _Parameters = ParamSpec("_Parameters")

    class _EitherSilo(Silo, BlockingSilo):
        """Any silo. Methods that differ between asyncio and blocking silos have the type ``Any``."""

        start: Any
        stop: Any
        call: Any
        call_many: Any
        broadcast: Any
        call_stream: Any
        notify: Any
        send: Any
        events: Any
        ready: Any
        ownership: Any
        drain: Any
        resume: Any
        set_virtual_nodes: Any

else:
    from typing import TypeVar

    StateT = TypeVar("StateT")

_Result = TypeVar("_Result")


class Actor(Generic[StateT]):
    """Base class of actors. An actor lives on the silo that owns its id, from its first call until it is idle.

        class Cart(quark.Actor[Basket]):
            async def add(self, item: str, quantity: int = 1) -> int:
                self.state.items[item] = self.state.items.get(item, 0) + quantity
                return sum(self.state.items.values())

    Other programs can call all methods without a leading ``_``, inherited ones too. An actor runs one method at a time,
    even across ``await``; each such run is a turn. The reply is sent once the changed ``state`` is stored. A method that
    raises changes nothing. :func:`quark.interleaved` methods run concurrently with turns.

    Arguments, results and the state are converted according to their annotations, or refused. The type of
    the state must be optional, or constructible without arguments. Methods cannot have ``*args`` or ``**kwargs``.
    Wherever seconds are given, a ``timedelta`` works too.

    Besides the settings below, ``threads = 4`` limits the ``def`` methods of a class that run at once; the default is 32.
    ``retry_policy = quark.Retry(…)`` says how its messages, jobs and reminders are repeated after a failure. ``keep_jobs``, by default 72 h,
    is the time for which a job is remembered after its end. A method ``on_job_end(self, status)`` is sent the status with which each job ends.
    """

    __slots__ = (
        "id", "_quark_runner", "_quark_turn", "_quark_state", "_quark_stored", "_quark_unknown", "_quark_end", "_quark_collections"
    )

    #: The actor's id.
    id: str
    _quark_runner: "Runner"
    _quark_turn: Any
    _quark_state: StateT
    #: The encoded state as last stored; None if unknown.
    _quark_stored: Optional[bytes]
    #: The fields of the stored state that its class does not have.
    _quark_unknown: "Optional[Carried]"
    _quark_end: Optional[str]
    #: None until the running turn uses a log or a map.
    _quark_collections: "Optional[InStep]"

    #: The name of the class for other programs. Its Python name unless set; subclasses do not inherit it.
    type_name: ClassVar[str] = "Actor"
    #: Seconds without a call after which an actor is deactivated.
    idle: ClassVar[Seconds] = 900.0
    #: The maximum number of queued calls per actor. Further calls raise :class:`quark.OverloadedError`.
    #: One-way calls do not count, because their senders wait instead.
    mailbox: ClassVar[int] = 1024
    #: The actor's reaction to a failed turn.
    on_failure: "ClassVar[Literal['resume', 'restart', 'stop']]" = "resume"
    #: The encoding of arguments, results and state. With ``raw``, all of them are bytes.
    encoding: "ClassVar[_Encoding]" = "json"
    #: The version of the state's structure, stored with it. :meth:`upgrade` converts states of other versions.
    schema: ClassVar[int] = 1
    #: If set, replies do not wait for the store, and changes are saved within this many seconds.
    save_every: ClassVar[Optional[Seconds]] = None
    #: If True, the next turn begins while the last one is saved, and so may see changes that are never stored. Replies still
    #: wait for their save, and a save that fails takes all turns that have built on it along.
    overlap_saves: ClassVar[bool] = False
    #: Seconds after which a turn is cancelled. A ``def`` method keeps running, but stores nothing more.
    turn_timeout: ClassVar[Seconds] = 300.0
    #: Seconds after which an activation or deactivation is cancelled.
    start_timeout: ClassVar[Seconds] = 30.0
    #: Seconds without a part after which an answer fails if its object has ended, because it may be waiting for that object.
    silence_timeout: ClassVar[Seconds] = 10.0
    #: Seconds for which the answer to a call with an ``idempotency_key`` is remembered. A job that made such a call
    #: longer ago fails instead of running again, because it could repeat that call.
    keep_keys: ClassVar[Seconds] = 72 * 3600.0
    #: Seconds from its first failure after which a message or job that still fails is set aside.
    give_up_after: ClassVar[Seconds] = 24 * 3600.0
    #: The number of jobs of this class that a silo runs at once.
    max_jobs: ClassVar[int] = 100

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if "type_name" not in vars(cls):
            cls.type_name = cls.__name__
        for base in cls.__mro__[: cls.__mro__.index(Actor)]:
            for name in _OWN_NAMES.intersection(vars(base)):
                raise TypeError(f"{base.__name__}.{name}: the name belongs to quark.Actor; choose another one")
        for base in _later_bases(cls):  # Python would prefer the defaults of Actor to what a later mixin says.
            for name in _ATTRIBUTES.keys() & vars(base).keys() - _FORMAT:
                is_default = not any(name in vars(earlier) for earlier in cls.__mro__[: cls.__mro__.index(Actor)])
                if is_default and _ATTRIBUTES[name][0](getattr(base, name)):
                    setattr(cls, name, vars(base)[name])
            for name in FREE_NAMES.intersection(vars(base)):
                if next(one for one in cls.__mro__ if name in vars(one)) is Actor:
                    setattr(cls, name, vars(base)[name])
        for name, (is_valid, expected) in _ATTRIBUTES.items():
            value = getattr(cls, name)
            if not is_valid(value):
                raise InvalidArgumentError(f"{cls.__name__}.{name}={value!r}: must be {expected}")

    @staticmethod
    def supervisor(actor_id: str) -> "Optional[Tuple[Union[str, Type[Actor[Any]]], str]]":
        """Returns the class (or type name) and id of the actor that is notified of this actor's failures, or None."""
        return None

    def on_activate(self) -> Optional[Awaitable[None]]:
        """Called before the first method. May be ``async def``. What it changes is stored when it returns."""
        following: Callable[[], Optional[Awaitable[None]]] = getattr(super(), "on_activate", lambda: None)
        return following()

    def on_deactivate(self, reason: str) -> Optional[Awaitable[None]]:
        """Called after the last method. May be ``async def``. Its changes to the state are stored, unless the actor was
        deleted; then only its messages to other actors are.

        The reason is ``idle``, ``moved``, ``stopped``, ``failed`` or ``deleted``.
        """
        following: Callable[[str], Optional[Awaitable[None]]] = getattr(super(), "on_deactivate", lambda reason: None)
        return following(reason)

    def upgrade(self, schema: int, data: Any) -> Any:
        """Converts a stored state whose ``schema`` is lower or higher than the class's.

        ``data`` is the decoded state, a dict for example. Returns that data in the current schema, or an object of the
        state's class. If it returns None, the actor does not start. Called before ``__init__``.
        """
        return None

    @property
    def silo(self) -> "_EitherSilo":
        """The silo in which the actor lives."""
        silo: "_EitherSilo" = self._quark_runner.silo()
        return silo

    @property
    def state(self) -> StateT:
        """The data that outlives the actor: initially the default value of the state's class."""
        if running.get() is self._quark_turn:
            return self._quark_state
        view = view_of(self)
        if view is not None and view.job.actor_id is not None:  # A method that has ended knows no state.
            copy: StateT = view.state()
            return copy
        raise RuntimeError(f"{self!r}: state is available only in its methods; pass it to threads and to later tasks")

    @state.setter
    def state(self, state: StateT) -> None:
        self._quark_require_turn("state can be set")
        self._quark_state = state

    def turn(self, *, last: bool = False) -> "Turn":
        """Takes a turn in an interleaved method or a job, to change the state: ``async with self.turn():``, or ``with`` in
        a ``def`` method. The changes are stored at the end of the block, or undone if it raises.

        With ``last``, the job ends in the same commit, so it never begins again after this turn.
        """
        return Turn(self, last)

    def save(self) -> "Awaitable[None]":
        """Stores the state now, in the middle of a turn: ``await self.save()``, or ``self.save()`` in a ``def`` method. If the
        turn fails later, the state rolls back to this point.

        Raises :class:`quark.ConflictError` if another silo has stored a newer state, and
        :class:`quark.StorageUnavailableError` if the store does not answer. The actor is then deactivated after the
        turn. In a message, a call with a key and the last turn of a job it raises :class:`quark.InvalidArgumentError`,
        because these have one commit.
        """
        self._quark_require_turn("save() works")
        return self._quark_runner.save(self)

    def set_timer(self, method: str, every: Seconds, *, keep_alive: bool = False) -> None:
        """Calls a method without arguments every ``every`` seconds, as a turn, until the actor ends. The first call is
        due one interval after this turn. The method's name may begin with ``_``. Replaces the method's existing timer.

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
        after: Optional[Seconds] = None,
        every: Optional[Seconds] = None,
        args: Sequence[Any] = (),
        name: Optional[str] = None,
        *,
        at: Optional[datetime] = None,
        cron: Optional[str] = None,
        zone: Union[str, tzinfo, None] = None,
    ) -> Awaitable[None]:
        """Calls a method ``after`` seconds from now, as a turn, even if the actor or its silo has ended by then. With
        ``every``, repeats the call at this interval. Needs a silo with ``storage=``. The method's name may begin with
        ``_``.

        In place of ``after``, ``at`` is a ``datetime`` with a zone, by the store's clock. ``cron="0 3 * * *"`` repeats the call at the
        times of that text in ``zone``, a name or a ``ZoneInfo``, by default UTC. The method may be a :func:`job`; a reminder that
        repeats starts none while its last one has not ended, and catches up once if that fails.

        The reminder is stored with this turn, or not at all, and replaces the one with the same ``name`` (default: the method's).
        A call that fails is repeated, by the class's ``retry_policy``. In the method, ``quark.current_request().reminder`` has the
        time at which the call was due. The return value of ``remind()`` may be awaited, but need not be.
        """
        self._quark_require_turn("remind() works")
        arguments = self._quark_runner.reminder_arguments(method, args)
        try:
            times = after, every, None if at is None else unix_microseconds("at", at), cron, zone_name(zone)
            self._quark_turn.remind(method, times, arguments, name)
        except (InvalidArgumentError, TypeError) as error:
            final(error)  # No further attempt of a message would get other times.
            raise
        return Done()

    def cancel_reminder(self, name: str) -> Awaitable[None]:
        """Cancels the reminder with this name, if there is one."""
        self._quark_require_turn("cancel_reminder() works")
        self._quark_turn.cancel_reminder(name)
        return Done()

    def enqueue(
        self, method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
    ) -> "Enqueued":
        """Sends a message or starts a job: ``self.enqueue(account.deposit, 5)``. ``method`` is that of a proxy, or of this
        actor; then its name may begin with ``_``. Needs a silo with ``storage=``.

        The message is stored with this turn, or not at all, and takes effect once. Messages to one actor are handled in
        the order in which they were sent. One that fails is repeated. One that is refused, or still fails after
        ``give_up_after``, is set aside, unless :meth:`Enqueued.on_error` names another.
        """
        self._quark_require_turn("enqueue() works")
        return Enqueued(self, self._quark_runner.enqueue(self, method, values, names))

    def cancel_jobs(self) -> None:
        """Cancels the actor's jobs when this turn is stored. They send the undos of their steps. Jobs that the turn enqueues
        afterwards stay.
        """
        self._quark_require_turn("cancel_jobs() works")
        self._quark_turn.cancel_jobs()

    def deactivate(self) -> None:
        """Deactivates the actor after this turn. The next call activates it again."""
        self._quark_require_turn("deactivate() works")
        self._quark_end = self._quark_end or "deactivate"

    def delete(self, *, forget: bool = False) -> None:
        """Deactivates the actor after this turn, and deletes its state, logs and maps, its reminders,
        its jobs and its messages to itself. With ``forget``, also the outcomes of its jobs, its keys, and what was set aside.

        The turn fails while a job of the actor has steps that it may have to undo, unless it is the last turn of that job.
        """
        self._quark_require_turn("delete() works")
        if forget:
            self._quark_turn.forget()
        self._quark_end = "delete"

    def _quark_require_turn(self, what: str) -> None:
        if running.get() is not self._quark_turn:
            raise RuntimeError(f"{self!r}: {what} only in a turn; interleaved methods take one with self.turn()")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {getattr(self, 'id', None)!r}>"


class Enqueued(Done):
    """A message of the running turn. Returned by :meth:`Actor.enqueue`; it may be awaited, but need not be."""

    def __init__(self, actor: "Actor[Any]", receipt: object) -> None:
        self._actor, self._turn, self._receipt = actor, running.get(), receipt

    def on_error(
        self, method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
    ) -> None:
        """Names a second message, which is sent if the first is refused or given up, in place of setting that aside:
        ``self.enqueue(payee.deposit, 5).on_error(self._refund, 5)``.

        In its method, ``quark.current_request().cause`` is the error of the first.
        """
        if running.get() is not self._turn or self._actor._quark_turn is not self._turn:
            raise RuntimeError(f"{self._actor!r}: on_error() works only in the turn that has enqueued the message")
        if self._receipt is None:
            raise RuntimeError(f"{self._actor!r}: the message has its on_error() already")
        self._receipt = self._actor._quark_runner.enqueue(self._actor, method, values, names, self._receipt)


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

    The same as ``await cart.take(3)``, but type checkers also accept it if the class defines ``take`` with ``def``.
    """
    result = method(*values, **names)
    return await result if inspect.isawaitable(result) else result


def in_seconds(value: Seconds) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else value


def _later_bases(kind: type) -> Tuple[type, ...]:
    return kind.__mro__[kind.__mro__.index(Actor) + 1 :]


def hidden_by_actor(kind: type) -> List[str]:
    """Returns a warning for each attribute of a mixin that has no effect, because ``Actor`` comes before it."""
    return [
        f"{base.__name__}.{name} is hidden by quark.Actor; rename it, or name {base.__name__} first among the bases"
        for base in _later_bases(kind)
        for name in vars(base)
        if name in _OWN_NAMES
        or (name in _ATTRIBUTES and getattr(kind, name) == getattr(Actor, name) != getattr(base, name))
    ]


def _is_time(value: object) -> bool:
    return _is_positive(in_seconds(value) if isinstance(value, timedelta) else value)


def _is_positive(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and 0 < value < math.inf


#: A validator, and a description of the valid values.
_Check = Tuple[Callable[[Any], bool], str]


def _check_for(kind: str, most: int) -> _Check:
    """Returns the check for a kind of setting. `most` is the largest value of a count."""
    if kind == "count" and most < sys.maxsize:
        return (lambda value: type(value) is int and 1 <= value <= most), f"an int from 1 to {most}"
    checks: Dict[str, _Check] = {
        "count": (lambda value: _is_positive(value) and isinstance(value, int), "a positive int"),
        "time": (_is_time, "a positive number of seconds"),
        "optional time": (lambda value: value is None or _is_time(value), "None or a positive number of seconds"),
        "flag": (lambda value: isinstance(value, bool), "True or False"),
    }
    return checks[kind]


#: The settings that all languages share.
SETTINGS = {name: _check_for(kind, most) for name, kind, most in _quark.actor_settings()}
_FIRST_SETTINGS = {"idle", "mailbox", "save_every", "turn_timeout", "start_timeout", "silence_timeout"}
#: The class attributes that belong to ``Actor``. No name is added here, because a program may have it for something else.
_ATTRIBUTES: Dict[str, _Check] = {
    "type_name": (lambda value: isinstance(value, str) and value != "", "a name"),
    **{name: check for name, check in SETTINGS.items() if name in _FIRST_SETTINGS},
    "on_failure": (lambda value: value in ("resume", "restart", "stop"), "resume, restart or stop"),
    "supervisor": (lambda value: value is None or callable(value), "None or a function of the id"),
    "encoding": (lambda value: value in ("json", "msgpack", "raw"), "json, msgpack or raw"),
    "schema": (lambda value: type(value) is int and 0 <= value < 2**32, "an int from 0 on"),
    "upgrade": (lambda value: callable(value) and not inspect.iscoroutinefunction(value), "a `def` method"),
    "on_activate": (callable, "a method"),
    "on_deactivate": (callable, "a method"),
}
#: Attributes that a mixin after ``Actor`` cannot set: states that are stored without them would become unreadable.
_FORMAT = {"type_name", "encoding", "schema"}
#: Members of ``Actor`` that give way to those of any other class, because programs had these names first.
FREE_NAMES = {"enqueue", "cancel_jobs", *(SETTINGS.keys() - _ATTRIBUTES.keys())}
_OWN_NAMES = {name for name in vars(Actor) if not name.startswith("_")} - set(_ATTRIBUTES) - FREE_NAMES
