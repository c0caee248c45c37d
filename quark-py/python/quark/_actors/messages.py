"""Messages: finds the receiver and the method that ``enqueue`` is given, and checks the arguments."""

import contextlib
import inspect
from typing import TYPE_CHECKING, Any, Awaitable, Callable, ContextManager, Mapping, NamedTuple, Optional, Sequence

from .._runtime import configuration, spelling
from .._runtime.errors import InvalidArgumentError
from .._runtime.owner import running
from .._runtime.process import Done, has_running_loop, is_async
from .._runtime.requests import current
from .._values.messages import shortened
from .._values.shapes import data_of
from .encoding import Method, own_method
from .functions import functions_of
from .interleaving import View
from .proxies import Target, Unconnected, target_of
from .refusals import ArgumentsError
from .terms import Terms

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")


class Letter(NamedTuple):
    """A message, with the fields that the native module takes for a call, and the terms of a job."""

    actor_type: str
    actor_id: str
    method: str
    payload: bytes
    correlation_id: Optional[str] = None
    traceparent: Optional[str] = None
    tracestate: Optional[str] = None
    encoding: Optional[str] = None
    terms: Optional[Terms] = None
    #: The limit of the project's settings, for a letter that needs no silo or client.
    max_payload: Optional[int] = None


_OPTIONS_OF_START = (
    "id", "delay", "priority", "if_exists", "idempotency_key", "queue", "expires", "fairness_key", "context", "attempt_timeout",
)

#: Surrounds the sending of a letter. ``quark.otel`` replaces it, to put a span into the letter.
sending: "Callable[[Letter], ContextManager[Letter]]" = contextlib.nullcontext


def enqueue(
    method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[None]:
    """Sends a message or starts a job from outside of actors: ``await quark.enqueue(account.deposit, 5)``, or without
    ``await`` if the proxy is that of a blocking silo or client.

    Returns when the message is stored, once, also through crashes. If the proxy has an ``idempotency_key`` that the method
    has had before, nothing more is stored. Within a turn, use :meth:`Actor.enqueue`.
    """
    check_is_outside_of_turns("quark.enqueue")
    target = target_of(method)
    if target is None:
        raise not_a_method(method, "a proxy, as in enqueue(account.deposit, 5)")
    if target.is_task:
        started: Awaitable[None] = start_task(method, values, names)
        return started if has_running_loop() else Done()
    target = target.connected()
    letter = letter_for(target, values, names)
    if is_async(target.caller):
        return _enqueue_on_loop(target, letter)
    with sending(letter) as letter:
        target.caller._jobs(target.timeout).enqueue(None, letter, current.get(), target.key)
    return Done()


def start_task(task: Any, values: Sequence[Any], names: Mapping[str, Any]) -> Any:
    """Starts a task in the way that suits the running code."""
    return (task.astart if has_running_loop() else task.start)(*values, **names)


async def _enqueue_on_loop(target: Target, letter: Letter) -> None:
    from .._runtime.event_loop import bridge, wait_for

    with sending(letter) as letter:
        await wait_for(target.caller._jobs(target.timeout).enqueue(bridge(), letter, current.get(), target.key))


def enqueue_in_turn(actor: Any, method: Any, values: Sequence[Any], names: Mapping[str, Any], instead_of: Any = None) -> Any:
    """Adds a message to the actor's turn, and returns its receipt. `instead_of` is the receipt of the message that it
    stands in for after an error.
    """
    with sending(letter_for(target_in(actor, method), values, names)) as letter:
        return actor._quark_turn.enqueue(letter, current.get(), instead_of)


def is_within_turn() -> bool:
    step = running.get()
    return step is not None and not isinstance(step, View) and step.actor_id is not None


def check_is_outside_of_turns(function: str) -> None:
    if is_within_turn():
        if (ticket := getattr(running.get(), "ticket", None)) is not None and ticket.is_of_task:
            advice = "give the transaction to the `enqueue` of quark.sql or quark.sqlalchemy, or use that of quark.django"
            raise InvalidArgumentError(f"within an atomic function, {function} would send even after a rollback; {advice}")
        raise InvalidArgumentError(f"within a turn, use self.enqueue: {function} would send even if the turn fails")


def target_in(actor: Any, method: Any, *, inherits: bool = False) -> Target:
    """Returns the receiver of a message that an actor sends."""
    target = (target_of(method, inherits=inherits) or _own_target(actor, method)).connected()
    if target.key is not None:
        problem = "a message from a turn takes effect once without a key, and nothing would compare it"
        raise InvalidArgumentError(f"idempotency_key={shortened(target.key)}: {problem}")
    if not target.is_task and target.caller._native is not actor.silo._native:
        problem = f"its proxy belongs to {target.caller!r}, which may be of another cluster; use self.silo.actor(…)"
        raise InvalidArgumentError(f"method={target.name!r}: {problem}")
    return target


def _own_target(actor: Any, function: Any) -> Target:
    kind, name = type(actor), getattr(function, "__name__", "")
    if hasattr(kind, "_quark_task"):
        raise not_a_method(function, 'an actor, as in quark.ref(Account, "ann").deposit, or a function with @quark.task')
    if name.startswith("__") or getattr(actor, name, None) != function:  # A decorator may have renamed it.
        name = next((name for name in functions_of(kind) if getattr(actor, name) == function), None)
    if name is None:
        raise not_a_method(function, "this actor or of a proxy, as in self.enqueue(account.deposit, 5)")
    method = actor._quark_runner.runnable(own_method(kind, name))
    return Target(actor.silo, kind.type_name, actor.id, name, method.codec.name, method.payload, method, None, None)


def letter_for(target: Target, values: Sequence[Any], names: Mapping[str, Any]) -> Letter:
    """Raises now what the receiver would report later, to nobody who waits."""
    caller, actor_type, actor_id, name, encoding, encode, method, _, _, terms = target
    payload = encode(values, names)
    if method is not None:
        if not method.is_job:
            check_takes_messages(method)
        try:
            method.arguments(payload)
        except ArgumentsError as error:  # Converted, or the running method's own arguments would be blamed.
            raise InvalidArgumentError(error.message + (_hint_of_option(method, payload) if target.is_task else "")) from None
    limit = configuration.max_payload() if isinstance(caller, Unconnected) else None
    # This takes half the time of the constructor.
    return tuple.__new__(Letter, (actor_type, actor_id, name, payload, None, None, None, encoding, terms, limit))


def check_takes_messages(method: Method) -> None:
    if method.is_interleaved and not method.is_job:
        what = "yields" if method.has_parts else "is interleaved"
        raise InvalidArgumentError(f"method={method.full_name!r}: {what}, so it takes no message; make it a turn or a job")


def _hint_of_option(method: Method, payload: bytes) -> str:
    """Returns advice if an argument without a parameter is an option of the start."""
    data = data_of(payload)
    given = method.codec.plain(data) if data else None
    for name in given if isinstance(given, dict) else ():
        if name not in method.signature.parameters and (option := spelling.same_option(name, _OPTIONS_OF_START)):
            return f"; an option of the start goes before it, as in {method.full_name}.using({option}=…).start(…)"
    return ""


def not_a_method(given: Any, owner: str) -> TypeError:
    if inspect.iscoroutine(given):
        given.close()
    advice = "" if callable(given) else "; do not call it"
    return TypeError(f"method={shortened(given)}: must be a method of {owner}{advice}")
