"""Logs and maps: state that can grow, because its rows are stored with a turn and never loaded whole."""

import enum
import functools
import typing
from typing import TYPE_CHECKING, Any, Awaitable, Callable, Coroutine, Dict, Generic, Iterator, List, NoReturn
from typing import Optional, Tuple, TypeVar, Union, overload

from .._runtime.errors import ConflictError, InvalidArgumentError, StorageUnavailableError
from .._runtime.owner import running
from .._runtime.process import has_running_loop
from .._runtime.types import Seconds
from .._values.carried import Carried
from .._values.annotations import resolved, substituted, type_arguments
from .._values.messages import name_of, shortened
from .encoding import Values, cached
from .following import Entries, count
from .interleaving import View, view_of
from .refusals import own

if TYPE_CHECKING:
    from .._quark import Collections

T = TypeVar("T")
K = TypeVar("K")
Default = TypeVar("Default")
Self = TypeVar("Self", bound="_Collection")
#: Schema and data.
_Item = Tuple[int, bytes]
_Parts = Tuple[Union[str, int], ...]
#: Begins a native read, given a bridge or None; and converts its result.
_Read = Tuple[Callable[[Any], Any], Callable[[Any], Any]]

#: Values that a turn cannot change in place.
_IMMUTABLE = frozenset((type(None), bool, int, float, str, bytes))
_ABSENT: Any = object()


class Keys:
    """Checks the keys of a map against their annotation, and converts them to tuples and back."""

    def __init__(self, annotation: Any, map_name: str) -> None:
        self._annotation, self._map_name = annotation, map_name
        annotation = _plain(annotation)
        arguments = typing.get_args(annotation)
        self._is_tuple = annotation is tuple or typing.get_origin(annotation) is tuple
        self._is_any = annotation is Any
        #: True if the keys have any length; then all members have the first type.
        self._is_open = self._is_any or (self._is_tuple and (not arguments or arguments[-1] is ...))
        members = (arguments[: 1 if self._is_open else None] or (Any,)) if self._is_tuple else (annotation,)
        self._members = [self._classes(_plain(member)) for member in members]

    def _classes(self, annotation: Any) -> Tuple[type, ...]:
        if annotation is Any or set(typing.get_args(annotation)) == {str, int}:
            return (str, int)
        if annotation in (str, int) or (isinstance(annotation, enum.EnumMeta) and issubclass(annotation, (str, int))):
            return (annotation,)
        raise TypeError(f"{self._map_name}: keys are str, int, and tuples of them, not {name_of(self._annotation)}")

    def parts(self, key: Any, argument: str = "key") -> _Parts:
        """Returns the members of a key. `start` and `stop` may be the beginning of a tuple."""
        if not self._fits(key, argument != "key"):
            expected = "a str, an int, or a tuple of two or more of them" if self._is_any else name_of(self._annotation)
            raise TypeError(f"{self._map_name}: {argument}={shortened(key)}: must be {expected}")
        return key if isinstance(key, tuple) else (key,)

    def _fits(self, key: Any, may_be_short: bool) -> bool:
        if not self._is_any and isinstance(key, tuple) != self._is_tuple:
            return False
        if self._is_any and isinstance(key, tuple) and len(key) == 1 and not may_be_short:
            return False  # It would be the same key as its member.
        parts = key if isinstance(key, tuple) else (key,)
        members = self._members * len(parts) if self._is_open else self._members
        has_length = len(parts) == len(members) or (may_be_short and len(parts) < len(members))
        return bool(parts) and has_length and all(isinstance(a, b) and not isinstance(a, bool) for a, b in zip(parts, members))

    def key(self, parts: _Parts) -> Any:
        """Returns a stored key."""
        members = self._members * len(parts) if self._is_open else self._members
        if len(members) == len(parts):
            parts = tuple(kinds[0](part) if isinstance(kinds[0], enum.EnumMeta) else part for part, kinds in zip(parts, members))
        key = parts if self._is_tuple or len(parts) > 1 else parts[0]
        if not self._fits(key, False):
            raise TypeError(f"{self._map_name}: the stored key {shortened(key)} is not {name_of(self._annotation)}")
        return key


def _plain(annotation: Any) -> Any:
    """Returns the type behind ``NewType`` and ``Annotated``."""
    while hasattr(annotation, "__supertype__") or hasattr(annotation, "__metadata__"):
        annotation = getattr(annotation, "__supertype__", None) or annotation.__origin__
    return annotation


class _Held:
    """A value of a map that the program has, and may change in place."""

    __slots__ = ("value", "encoded", "unknown")

    def __init__(self, value: Any, encoded: Optional[bytes], unknown: Optional[Carried]) -> None:
        self.value, self.encoded, self.unknown = value, encoded, unknown


class InStep:
    """The collections of an actor during one turn or interleaved method."""

    __slots__ = ("native", "view", "held")

    def __init__(self, native: "Collections", view: Optional[View] = None) -> None:
        self.native = native
        #: None in a turn.
        self.view = view
        #: For each map that a turn has used, its converter and its values by key.
        self.held: Dict[str, Tuple[Values, Dict[_Parts, _Held]]] = {}

    def values(self) -> Iterator[Any]:
        """Returns the values of maps that are stored with the turn."""
        return (one.value for _, held in self.held.values() for one in held.values())

    def write_changed(self) -> None:
        """Writes the values that were changed in place."""
        for name, (values, held) in self.held.items():
            for key, one in held.items():
                changed = None if one.value is _ABSENT or type(one.value) in _IMMUTABLE else values.changed(one.value, one.encoded)
                if changed is not None:
                    self.native.set(name, key, (values.schema, values.complete(one.value, changed, one.unknown)))
                    one.encoded = changed


class _Collection:
    """An attribute of an actor class. An actor gets a copy that is bound to it."""

    _actor: Any = None
    _attribute = ""
    _owner: Any = None

    def __init__(
        self, *, name: Optional[str] = None, schema: int = 1, upgrade: Optional[Callable[[int, Any], Any]] = None
    ) -> None:
        if name is not None and not (isinstance(name, str) and 0 < len(name.encode()) <= 128 and name.isprintable()):
            raise InvalidArgumentError(f"name={shortened(name)}: must be a str of 1 to 128 bytes, without control characters")
        if type(schema) is not int or not 0 <= schema < 2**32:
            raise InvalidArgumentError(f"schema={schema!r}: must be an int from 0 on")
        if upgrade is not None and not callable(upgrade):
            raise TypeError(f"upgrade={shortened(upgrade)}: must be a function of schema and data")
        self._name, self._schema, self._upgrade = name or "", schema, upgrade or (lambda schema, data: None)
        self._declared = self

    def __set_name__(self, owner: type, attribute: str) -> None:
        self._owner, self._attribute, self._name = owner, attribute, self._name or attribute

    def __get__(self: Self, actor: object, owner: Optional[type] = None) -> Self:
        if actor is None:
            return self
        bound = object.__new__(type(self))
        bound.__dict__.update(self.__dict__, _actor=actor)
        return bound

    def __set__(self, actor: object, value: NoReturn) -> None:
        raise AttributeError(f"{self!r} cannot be replaced; change it with its methods")

    def __repr__(self) -> str:
        return f"{getattr(self._owner, '__name__', 'quark')}.{self._attribute or type(self).__name__}"

    def _annotations(self, kind: Any) -> List[Any]:
        given = typing.get_args(getattr(self, "__orig_class__", None))
        try:
            variables = type_arguments(kind).get(self._owner, {})
            return [substituted(resolved(one, self._owner.__module__), variables) for one in given] or [Any, Any]
        except Exception as error:
            raise TypeError(f"{self!r}: its type cannot be resolved: {error}") from error

    def _step(self, change: str = "") -> InStep:
        """Returns the collections of the running code. `change` is what needs a turn."""
        actor, scope = self._actor, running.get()
        if actor is None:
            raise RuntimeError(f"{self!r} works only as an attribute of an actor class, through self")
        if scope is actor._quark_turn:
            if actor._quark_collections is None:
                actor._quark_collections = InStep(scope.collections())
            step: InStep = actor._quark_collections
            return step
        view = view_of(actor)
        if change or view is None:
            actor._quark_require_turn(f"{self._attribute}{change} works" if change else f"{self._attribute} can be read in its methods")
        assert view is not None
        return InStep(view.job.collections(), view)

    def _values(self) -> Values:
        return values_of(self._declared, type(self._actor))

    def _encoded(self, value: Any) -> bytes:
        return self._values().changed(value, None) or b""

    def _load(self, item: _Item) -> Any:
        return self._values().value(item, self._upgrade)

    def _awaited(self, what: str, prepare: Callable[[], _Read]) -> Awaitable[Any]:
        if not has_running_loop():
            raise RuntimeError(f"{self!r}: a `def` method reads with self.{self._attribute}.blocking.{what}(…)")
        return _Reading(_read_on_loop(prepare), self, what)

    def _blocking(self, what: str, prepare: Callable[[], _Read]) -> Any:
        if has_running_loop():
            raise RuntimeError(f"{self!r}: .blocking would block the event loop; use `await self.{self._attribute}.{what}(…)`")
        begin, convert = prepare()
        try:
            return convert(begin(None))
        except (ConflictError, StorageUnavailableError) as error:
            raise own(error)


class _Reading(Coroutine[Any, Any, Any]):
    """A coroutine that names a missing ``await``. A plain one is true, so ``if self.members.get(user):`` would let everybody in."""

    __slots__ = ("_read", "_collection", "_what")

    def __init__(self, read: Coroutine[Any, Any, Any], collection: _Collection, what: str) -> None:
        self._read, self._collection, self._what = read, collection, what

    def __await__(self) -> Any:
        return self._read.__await__()

    def send(self, value: Any) -> Any:
        return self._read.send(value)

    def throw(self, *error: Any) -> Any:
        return self._read.throw(*error)

    def close(self) -> None:
        self._read.close()

    def _refuse(self, *values: object) -> NoReturn:
        self.close()
        raise TypeError(f"{self._collection!r}: a read needs `await self.{self._collection._attribute}.{self._what}(…)`")

    __bool__ = __len__ = __iter__ = __aiter__ = __getitem__ = __contains__ = _refuse


async def _read_on_loop(prepare: Callable[[], _Read]) -> Any:
    from .._runtime.event_loop import bridge, wait_for

    begin, convert = prepare()
    try:
        return convert(await wait_for(begin(bridge())))
    except (ConflictError, StorageUnavailableError) as error:
        raise own(error)


def _unsupported(what: str, advice: str) -> Callable[..., NoReturn]:
    def refuse(collection: _Collection, *values: object) -> NoReturn:
        raise TypeError(f"{collection!r}: {what} is not possible, because it is never loaded whole; use {advice}")

    return refuse


@cached
def values_of(declared: _Collection, kind: Any) -> Values:
    """Returns the converter of a collection's values, in an actor class."""
    annotation = declared._annotations(kind)[-1]
    return Values(kind, annotation, declared._schema, f"{kind.type_name}.{declared._attribute}", "value")


@cached
def _keys_of(declared: _Collection, kind: Any) -> Keys:
    return Keys(declared._annotations(kind)[0], f"{kind.type_name}.{declared._attribute}")


def collections_of(kind: Any) -> Dict[str, _Collection]:
    """Returns the logs and maps of an actor class, by attribute."""
    found = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    return {name: value for name, value in found.items() if isinstance(value, _Collection)}


def check_collections(kind: Any) -> Tuple[bool, List[str]]:
    """Raises an error for a collection that cannot work. Returns whether the class has any, and the logs to follow."""
    stored: Dict[str, _Collection] = {}
    for attribute, collection in collections_of(kind).items():
        if collection._attribute != attribute:
            raise TypeError(f"{kind.__name__}.{attribute}: each log and map must be made in the body of its class, for one name")
        if stored.setdefault(collection._name, collection) is not collection:
            raise TypeError(f"{stored[collection._name]!r} and {collection!r} have the same name={collection._name!r}")
        values_of(collection, kind)
        if isinstance(collection, Map):
            _keys_of(collection, kind)
    return bool(stored), [name for name, one in stored.items() if isinstance(one, Log) and one._attribute[0] != "_"]


class Log(_Collection, Generic[T]):
    """Entries with positions from 0, of which an actor may have any number: ``lines = quark.Log[Line]()`` in its class.

    Writes are stored with their turn, or not at all. A turn reads its own writes, an interleaved method what is stored. Entries
    follow the rules for states, but need no default. Needs a silo with ``storage=``.

    ``name`` is the stored name, by default that of the attribute. ``schema`` is stored with each entry. For one that has another,
    ``upgrade(schema, data)`` gets the decoded data and returns it in the current form.
    """

    def append(self, entry: T) -> int:
        """Adds an entry as it is now, and returns its position."""
        return self._step(".append()").native.append(self._name, (self._schema, self._encoded(entry)))

    def trim(self, before: int) -> None:
        """Drops the entries before a position. The others keep their positions."""
        self._step(".trim()").native.trim(self._name, count("before", before))

    @property
    def start(self) -> int:
        """The position of the first entry that is not trimmed."""
        return self._step().native.positions(self._name)[0]

    @property
    def end(self) -> int:
        """The position of the next entry."""
        return self._step().native.positions(self._name)[1]

    def read(self, start: Optional[int], limit: int) -> Awaitable[List[T]]:
        """Reads up to ``limit`` entries, at most 10,000, from a position or, with None, from the first. Raises
        :class:`quark.LogGapError` if the position is trimmed or beyond the end.
        """
        return self._awaited("read", functools.partial(self._read, start, limit))

    def last(self, n: int) -> Awaitable[List[T]]:
        """Reads the last entries, at most 10,000, the oldest first."""
        return self._awaited("last", functools.partial(self._last, n))

    @property
    def blocking(self) -> "BlockingLog[T]":
        """The reads for ``def`` methods."""
        return BlockingLog(self)

    def follow(self, *, start: Optional[int] = None, last: Optional[int] = None, timeout: Optional[Seconds] = None) -> Entries[T]:
        """Follows the log of a proxy: ``async for position, line in room.lines.follow(start=0)``. Begins at ``start``, with the
        ``last`` entries that exist, or else with the first new one. Not for a log whose name begins with ``_``.

        A wait for the next entry raises :class:`quark.QuarkTimeoutError` after ``timeout`` seconds. The iterator can go on afterwards.
        """
        if self._actor is None or self._attribute.startswith("_"):
            raise TypeError(f"{self!r}: only a log whose name has no leading _ can be followed, through a proxy")
        log = getattr(self._actor.silo.actor(type(self._actor), self._actor.id), self._attribute)
        entries: Entries[T] = log.follow(start=start, last=last, timeout=timeout)
        return entries

    def _read(self, start: Optional[int], limit: int) -> _Read:
        native, first, most = self._step().native, None if start is None else count("start", start), count("limit", limit)
        return (lambda bridge: native.read(bridge, self._name, first, most)), self._load_all

    def _last(self, n: int) -> _Read:
        native, most = self._step().native, count("n", n)
        return (lambda bridge: native.last(bridge, self._name, most)), self._load_all

    def _load_all(self, items: List[_Item]) -> List[T]:
        return [self._load(item) for item in items]

    if not TYPE_CHECKING:
        __bool__ = __len__ = _unsupported("len() or a test of its truth", "its start and end")
        __iter__ = __aiter__ = __reversed__ = __getitem__ = __contains__ = _unsupported("a loop, [] or `in`", "read() or last()")


class BlockingLog(Generic[T]):
    """The reads of a :class:`Log` for ``def`` methods."""

    def __init__(self, log: Log[T]) -> None:
        self._log = log

    def read(self, start: Optional[int], limit: int) -> List[T]:
        """See :meth:`Log.read`."""
        entries: List[T] = self._log._blocking("read", functools.partial(self._log._read, start, limit))
        return entries

    def last(self, n: int) -> List[T]:
        """See :meth:`Log.last`."""
        entries: List[T] = self._log._blocking("last", functools.partial(self._log._last, n))
        return entries


class Map(_Collection, Generic[K, T]):
    """Values by ordered keys, of which an actor may have any number: ``members = quark.Map[str, Member]()`` in its class.

    Keys are ``str``, ``int`` and tuples of them, of up to 1,024 bytes. ``map[key] = value``, ``del map[key]`` and :meth:`clear`
    are stored with their turn, or not at all. So is a value that the turn has set or read, and then changed in place. A turn reads
    its own writes, an interleaved method what is stored. Deleting a key that is not there is no error.

    A turn keeps the objects that it has read until it ends. So go through a large map in a job, or a page in each message.

    Values and arguments are as for a :class:`Log`.
    """

    def __setitem__(self, key: K, value: T) -> None:
        step, parts, encoded = self._step("[key] = value"), self._keys().parts(key), self._encoded(value)
        held = self._held(step)
        old = held.get(parts)
        unknown = None if old is None else old.unknown
        step.native.set(self._name, parts, (self._schema, self._values().complete(value, encoded, unknown)))
        held[parts] = _Held(value, encoded, unknown)

    def __delitem__(self, key: K) -> None:
        step, parts = self._step(": del"), self._keys().parts(key)
        step.native.set(self._name, parts, None)
        self._held(step)[parts] = _Held(_ABSENT, None, None)

    def clear(self) -> None:
        """Removes all keys."""
        step = self._step(".clear()")
        step.native.clear(self._name)
        step.held.pop(self._name, None)

    @overload
    def get(self, key: K) -> Awaitable[Optional[T]]: ...

    @overload
    def get(self, key: K, default: Default) -> Awaitable[Union[T, Default]]: ...

    def get(self, key: K, default: Any = None) -> Awaitable[Any]:
        """Reads a value. The default is not stored."""
        return self._awaited("get", functools.partial(self._get, key, default))

    def items(
        self, *, start: Any = None, stop: Any = None, limit: Optional[int] = None, reverse: bool = False
    ) -> Awaitable[List[Tuple[K, T]]]:
        """Reads pairs in the order of their keys, from ``start`` and up to but without ``stop``. Both may be the beginning of
        a tuple. More than 10,000 pairs must be read in pages, with ``limit``.
        """
        return self._awaited("items", functools.partial(self._items, start, stop, limit, reverse))

    @property
    def blocking(self) -> "BlockingMap[K, T]":
        """The reads for ``def`` methods."""
        return BlockingMap(self)

    def _keys(self) -> Keys:
        return _keys_of(self._declared, type(self._actor))

    def _held(self, step: InStep) -> Dict[_Parts, _Held]:
        if self._name not in step.held:
            step.held[self._name] = (self._values(), {})
        return step.held[self._name][1]

    def _hold(self, step: InStep, held: Dict[_Parts, _Held], parts: _Parts, item: Optional[_Item]) -> Any:
        """Returns the value of a key that was read; the same object each time in a turn. Keeps only what can change."""
        if parts in held:
            return held[parts].value
        if item is None:
            return _ABSENT
        values = self._values()
        value, encoded, unknown = values.load(item, self._upgrade)
        if type(value) not in _IMMUTABLE:
            held[parts] = _Held(value, encoded, unknown)
            if step.view is not None:
                step.view.watch(self._attribute, values, value, encoded)
        return value

    def _get(self, key: K, default: Any) -> _Read:
        step, parts = self._step(), self._keys().parts(key)
        held = self._held(step)

        def convert(items: List[_Item]) -> Any:
            value = self._hold(step, held, parts, items[0] if items else None)
            return default if value is _ABSENT else value

        return (lambda bridge: step.native.get(bridge, self._name, parts)), convert

    def _items(self, start: Any, stop: Any, limit: Optional[int], reverse: bool) -> _Read:
        step, keys, most = self._step(), self._keys(), None if limit is None else count("limit", limit)
        if not isinstance(reverse, bool):
            raise TypeError(f"reverse={shortened(reverse)}: must be bool, not {type(reverse).__name__}")
        held = self._held(step)
        bounds = [None if key is None else keys.parts(key, name) for name, key in (("start", start), ("stop", stop))]

        def convert(pairs: List[Tuple[_Parts, _Item]]) -> List[Tuple[K, T]]:
            found = ((keys.key(parts), self._hold(step, held, parts, item)) for parts, item in pairs)
            return [pair for pair in found if pair[1] is not _ABSENT]

        return (lambda bridge: step.native.pairs(bridge, self._name, bounds, most, reverse)), convert

    if not TYPE_CHECKING:
        __bool__ = __len__ = _unsupported("len() or a test of its truth", "items(limit=1), or count in the state")
        __iter__ = __aiter__ = __reversed__ = _unsupported("a loop", "items()")
        __getitem__ = __contains__ = _unsupported("reading with [] or `in`", "get()")


class BlockingMap(Generic[K, T]):
    """The reads of a :class:`Map` for ``def`` methods."""

    def __init__(self, of: Map[K, T]) -> None:
        self._map = of

    @overload
    def get(self, key: K) -> Optional[T]: ...

    @overload
    def get(self, key: K, default: Default) -> Union[T, Default]: ...

    def get(self, key: K, default: Any = None) -> Any:
        """See :meth:`Map.get`."""
        return self._map._blocking("get", functools.partial(self._map._get, key, default))

    def items(
        self, *, start: Any = None, stop: Any = None, limit: Optional[int] = None, reverse: bool = False
    ) -> List[Tuple[K, T]]:
        """See :meth:`Map.items`."""
        pairs: List[Tuple[K, T]] = self._map._blocking("items", functools.partial(self._map._items, start, stop, limit, reverse))
        return pairs
