"""Custom stores, which keep actor states in another database: ``quark.Silo(…, storage=MyStore())``."""

import abc
import inspect
from typing import Any, Callable, NamedTuple, Optional, Sequence, Tuple

from . import _quark

__all__ = ["ActorKey", "Record", "Store", "check_store"]

#: The type and the id of an actor.
ActorKey = Tuple[str, str]


class Record(NamedTuple):
    """The stored state of an actor. A store returns all fields unchanged."""

    #: Identifies the write: an unsigned integer of 64 bits.
    tag: int
    #: The encoding of the data, ``json`` for example.
    encoding: str
    #: The version of the data's structure: an unsigned integer of 32 bits.
    schema: int
    #: The time of the write, in Unix milliseconds.
    written_ms: int
    #: The silo that wrote the record.
    silo: str
    #: The state. It is binary in every encoding.
    data: bytes


class Store(abc.ABC):
    """Keeps one record for each actor of one cluster. An actor is a pair of type and id. Reminders are not supported.

    The methods run on up to 32 threads at once, and may block. An exception, or 20 seconds without a result, makes the store
    count as unavailable. The text of the exception reaches the actor's caller and the log.
    """

    @abc.abstractmethod
    def id(self) -> str:
        """Returns a string that is the same for all silos that share the records, and differs for other stores."""

    @abc.abstractmethod
    def load(self, actor: ActorKey) -> Optional[Record]:
        """Returns the record of an actor, if it has one."""

    @abc.abstractmethod
    def save(self, actor: ActorKey, over: Optional[int], record: Record) -> bool:
        """Writes a record if the stored one has the tag ``over``, or if there is none and ``over`` is None. Otherwise returns
        False. The comparison and the write must be one atomic step.
        """

    @abc.abstractmethod
    def delete(self, actor: ActorKey, over: int) -> bool:
        """Deletes the record if it has the tag ``over``, in one atomic step. Otherwise returns False."""

    @abc.abstractmethod
    def list(self, actor_type: Optional[str], after: Optional[ActorKey], limit: int) -> Sequence[Tuple[ActorKey, Record]]:
        """Returns up to ``limit`` records that follow ``after``, or the first ones, in an order that never changes. Only those
        of ``actor_type``, if that is given.
        """


def check_store(store: Store) -> None:
    """Runs the tests that Quark's own stores pass. Blocks, and raises ``AssertionError`` with the first broken rule.

    The store need not be empty. The test records have types that begin with ``check-``, and are deleted if all tests pass.
    """
    broken = _quark.check_store(_dispatcher(store))
    if broken is not None:
        raise AssertionError(f"{type(store).__name__}: {broken}")


def _dispatcher(store: object) -> Callable[[str, Tuple[Any, ...]], Any]:
    """Returns the function with which the native module calls the methods of a store."""
    if not isinstance(store, Store):
        raise TypeError(f"storage: must be a URL as str or an instance of quark.storage.Store, not {type(store).__name__}")
    for name in sorted(Store.__abstractmethods__):
        if inspect.iscoroutinefunction(getattr(store, name)):
            raise TypeError(f"storage: {type(store).__name__}.{name} is an `async def`; use `def`, which may block")

    def call(method: str, arguments: Tuple[Any, ...]) -> Any:
        if method == "save":
            actor, over, fields = arguments
            arguments = (actor, over, Record(*fields))
        result = getattr(store, method)(*arguments)
        if method in ("save", "delete") and not isinstance(result, bool):
            raise TypeError(f"it must return True or False, not {type(result).__name__}")
        return result

    def dispatch(method: str, arguments: Tuple[Any, ...]) -> Tuple[Any, Optional[str]]:
        try:
            return call(method, arguments), None
        except BaseException as error:  # Formatted and freed here, because both may run user code.
            return None, f"{type(error).__name__}: {error}"

    return dispatch
