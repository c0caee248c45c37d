"""Proxies: objects with the methods of an actor, which call it wherever it lives."""

import functools
import inspect
from typing import TYPE_CHECKING, Any, Callable, Dict, Mapping, NamedTuple, Optional, Type, TypeVar
from uuid import UUID

from .._runtime.errors import InvalidArgumentError
from .._runtime.parts import AsyncParts, BlockingParts
from .._runtime.process import has_async_calls, is_async
from .._runtime.types import ActorId, Seconds
from .._values.codecs import CODECS, Codec
from .._values.messages import shortened
from .._values.shapes import data_of
from .base import Actor
from .collections import Log, collections_of, values_of
from .encoding import Method, cached, checked, methods_of
from .following import Decode, Entries, as_plain, follow, typed
from .parameters import Encode, Parameters, untyped
from .terms import Terms

if TYPE_CHECKING:
    from .base import _Encoding

ActorT = TypeVar("ActorT", bound=Actor[Any])
#: The option that gives a call its key.
_Key = Dict[str, Any]


class _ProxyEncoding(str):
    """The encoding of a proxy's call, by which the native module keeps that from fallback handlers."""

    is_of_proxy = True


def id_text(actor_id: ActorId, argument: str = "actor_id") -> str:
    """Returns the id of an actor as text. An int has its digits, and a UUID its usual form with hyphens."""
    if isinstance(actor_id, str):
        return actor_id
    if isinstance(actor_id, UUID):
        return str(actor_id)
    if isinstance(actor_id, int) and not isinstance(actor_id, bool):
        return str(int(actor_id))  # The text of an IntEnum depends on the version of Python.
    raise TypeError(f"{argument}={shortened(actor_id)}: must be str, int or UUID, not {type(actor_id).__name__}")


def proxy(
    caller: Any,
    actor: Any,
    actor_id: Any,
    timeout: Optional[Seconds] = None,
    one_way: bool = False,
    encoding: "Optional[_Encoding]" = None,
    idempotency_key: Optional[str] = None,
    retry: bool = False,
) -> Any:
    """Returns an object whose methods call an actor through a silo or client.

    For a class, the object has the methods of that class, and results are converted as annotated. For the name of a
    type, any method can be called, results are plain values such as dicts, and ``encoding`` must match the type's.
    ``timeout`` is in seconds and applies to each call. With ``one_way``, calls return None as soon as they are queued.
    """
    if type(actor_id) is not str and actor_id is not None:  # None fails in a call: a program may have a proxy that it never uses.
        actor_id = id_text(actor_id)
    key = None if idempotency_key is None and retry is False else _key_options(idempotency_key, retry, one_way)
    if isinstance(actor, str):
        codec = CODECS.get("json" if encoding is None else encoding)
        if codec is None:
            raise InvalidArgumentError(f"encoding={encoding!r}: must be json, msgpack or raw")
        return _Untyped(caller, actor, actor_id, timeout, one_way, key, codec)
    if not isinstance(actor, type) or not issubclass(actor, Actor):
        raise TypeError(f"actor={actor!r}: must be a subclass of quark.Actor or the name of a type")
    kind: Any = actor
    if encoding not in (None, kind.encoding):
        raise InvalidArgumentError(f"encoding={encoding!r}: {kind.type_name} takes {kind.encoding}")
    return _proxy_class(kind, type(caller))(caller, kind.type_name, actor_id, timeout, one_way, key)


class Unconnected:
    """Stands in for the silo or client of a task, or of a :func:`ref`."""

    def __init__(self, cluster: Optional[str]) -> None:
        self.cluster = cluster

    def connect(self) -> Any:
        """Returns the silo through which the running code reaches the receiver. A task needs none."""
        return self

    def __repr__(self) -> str:
        return "quark.ref"


def _awaits(caller: Any) -> Optional[bool]:
    """Returns whether the calls of a class of silos or clients are awaited; None if that depends on the calling code."""
    return None if issubclass(caller, Unconnected) else has_async_calls(caller)


def _key_options(idempotency_key: Optional[str], retry: bool, one_way: bool) -> _Key:
    if not isinstance(retry, bool):
        raise TypeError(f"retry={retry!r}: must be bool, not {type(retry).__name__}")
    if idempotency_key is not None and not isinstance(idempotency_key, str):
        raise TypeError(f"idempotency_key={idempotency_key!r}: must be str, not {type(idempotency_key).__name__}")
    key: _Key = {"retry": True} if idempotency_key is None else {"idempotency_key": idempotency_key}
    if one_way:
        raise _not_repeatable(key, "a one-way call", "; use enqueue")
    return key


def _not_repeatable(key: _Key, what: str, advice: str = "") -> InvalidArgumentError:
    [(name, value)] = key.items()
    return InvalidArgumentError(f"{name}={value!r}: {what} cannot be repeated, because nothing is remembered of it{advice}")


class Target(NamedTuple):
    """The method of one actor, to which a message goes."""

    caller: Any
    actor_type: str
    actor_id: str
    name: str
    encoding: str
    encode: Encode
    #: None if the class is unknown.
    method: Optional[Method]
    timeout: Optional[Seconds]
    key: Optional[str]
    terms: Optional[Terms] = None

    @property
    def is_task(self) -> bool:
        return self.terms is not None and self.terms.is_task

    @property
    def is_job(self) -> bool:
        """Whether it is known to be one."""
        return self.terms is not None or self.method is not None and self.method.is_job

    def connected(self) -> "Target":
        """Gives the method of a :func:`ref` the silo of the running code."""
        return self._replace(caller=self.caller.connect()) if isinstance(self.caller, Unconnected) else self


class Startable:
    """A task, or a job with terms. It goes wherever the job of a proxy does."""

    def _quark_target(self, *, inherits: bool = False) -> Target:
        raise NotImplementedError


def target_of(function: Any, *, inherits: bool = False) -> Optional[Target]:
    """Returns what the method of a proxy calls, or a task; None for anything else. A child or a compensation `inherits`."""
    if isinstance(function, Startable):
        return function._quark_target(inherits=inherits)
    if isinstance(function, _UntypedMethod):
        proxy, name, method = function.args[0], function.func.__name__, None
        codec, encode = proxy._codec, Parameters.unknown(f"{proxy._type}.{name}", proxy._codec).encoder()
    elif isinstance(getattr(function, "__self__", None), _Proxy) and function.__name__ in function.__self__._methods:
        proxy, name = function.__self__, function.__name__
        method = proxy._methods[name]
        codec, encode = method.codec, method.payload
    else:
        return None
    key = proxy._key and proxy._key.get("idempotency_key")
    return Target(proxy._caller, proxy._type, proxy._id, name, codec.name, encode, method, proxy._timeout, key)


class _Proxy:
    """Base class of proxies."""

    __slots__ = ("_caller", "_type", "_id", "_timeout", "_one_way", "_key")
    #: The methods of the actor's class, if that is known.
    _methods: Mapping[str, Method] = {}

    def __init__(
        self, caller: Any, actor_type: str, actor_id: str, timeout: Optional[Seconds], one_way: bool, key: Optional[_Key]
    ) -> None:
        self._caller, self._type, self._id = caller, actor_type, actor_id
        self._timeout, self._one_way, self._key = timeout, one_way, key

    def __repr__(self) -> str:
        return f"<proxy of {self._type} {self._id!r}>"


def _connected(proxy: _Proxy) -> _Proxy:
    """Gives a :func:`ref` the silo of the running code, for one use."""
    if not isinstance(proxy._caller, Unconnected):
        return proxy
    return _Proxy(proxy._caller.connect(), proxy._type, proxy._id, proxy._timeout, proxy._one_way, proxy._key)


class _Typed(_Proxy):
    """Base class of the proxies for a class."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or hasattr(type(self), name):
            return object.__getattribute__(self, name)  # Raises the first error again, which may have a reason.
        raise AttributeError(f"{self._type} has no method {name!r}; it has {', '.join(self._methods)}")


class _Untyped(_Proxy):
    """A proxy for an actor whose class is unknown."""

    __slots__ = ("_codec",)

    def __init__(
        self,
        caller: Any,
        actor_type: str,
        actor_id: str,
        timeout: Optional[Seconds],
        one_way: bool,
        key: Optional[_Key],
        codec: Codec,
    ) -> None:
        super().__init__(caller, actor_type, actor_id, timeout, one_way, key)
        self._codec = codec

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"{self!r} has no attribute {name!r}")
        function = _untyped_function(_function, self._type, name, self._codec, _awaits(type(self._caller)))
        return _UntypedMethod(function, self)


class _UntypedMethod(functools.partial):  # type: ignore[type-arg]
    """A method of an actor whose class is unknown."""

    @property
    def parts(self) -> Callable[..., Any]:
        """Calls a method that yields: ``async for part in actor.ask.parts("hello")``."""
        [proxy] = self.args
        function = _untyped_function(_parts_function, proxy._type, self.func.__name__, proxy._codec, _awaits(type(proxy._caller)))
        return functools.partial(function, proxy)

    def follow(self, *, start: Optional[int] = None, last: Optional[int] = None, timeout: Optional[Seconds] = None) -> Entries[Any]:
        """Follows the log of this name: ``async for position, line in room.lines.follow(start=0)``."""
        return _FollowedLog(self.args[0], self.func.__name__, as_plain).follow(start=start, last=last, timeout=timeout)


class _FollowedLog:
    """The log of a proxy."""

    def __init__(self, proxy: _Proxy, name: str, decode: Decode) -> None:
        self._proxy, self._name, self._decode = proxy, name, decode

    def follow(self, *, start: Optional[int] = None, last: Optional[int] = None, timeout: Optional[Seconds] = None) -> Entries[Any]:
        """See :meth:`Log.follow`."""
        proxy = _connected(self._proxy)
        return follow(proxy._caller, (proxy._type, proxy._id), self._name, start, last, proxy._timeout, timeout, self._decode)

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"through a proxy, a log has only follow(), not {name}; give the actor a method for that")


def _collection(kind: Any, declared: Any) -> property:
    """Returns what a proxy has in place of a log or a map."""
    if not isinstance(declared, Log):
        return _left_out(f"{declared!r}: only its actor can use it; give the actor a method for that")

    def load(position: int, item: Any) -> Any:
        return values_of(declared, kind).value(item, declared._upgrade)

    decode = typed(repr(declared), kind.encoding, load)
    return property(lambda proxy: _FollowedLog(proxy, declared._name, decode))


def _new_untyped_function(make: Any, actor_type: str, name: str, codec: Codec, is_awaited: Optional[bool]) -> Any:
    full_name = f"{actor_type}.{name}"
    encode, read = Parameters.unknown(full_name, codec).encoder(), checked(full_name, untyped(codec))
    decode = read if codec.name == "raw" else lambda reply: read(data_of(reply))
    return _method(functools.partial(make, full_name, name, codec, encode, decode), is_awaited)


_untyped_function: Callable[..., Any] = functools.lru_cache(maxsize=1024)(_new_untyped_function)


def _left_out(reason: str) -> property:
    def explain(proxy: _Proxy) -> None:
        raise AttributeError(reason)

    return property(explain)


@cached
def _proxy_class(actor: Any, caller: Any) -> Type[_Proxy]:
    """Returns the class of the proxies for an actor class and a class of silos or clients."""
    names: "dict[str, Any]" = {"__slots__": (), "__doc__": actor.__doc__, "_methods": methods_of(actor).callable}
    names.update({name: _left_out(reason) for name, reason in methods_of(actor).left_out.items()})
    names.update({name: _collection(actor, declared) for name, declared in collections_of(actor).items() if name[0] != "_"})
    for name, method in methods_of(actor).callable.items():
        make = _parts_function if method.has_parts else _function
        function = _method(functools.partial(make, method.full_name, name, method.codec, method.payload, method.result), _awaits(caller))
        function = _repeated(function) if method.is_job else function
        function.__name__, function.__qualname__, function.__doc__ = name, method.full_name, method.function.__doc__
        names[name] = function
    return type(actor.__name__, (_Typed,), names)


def _method(make: Callable[[bool], Callable[..., Any]], is_awaited: Optional[bool]) -> Callable[..., Any]:
    """Returns a proxy method. That of a :func:`ref` is awaited on an event loop, and blocks elsewhere."""
    if is_awaited is not None:
        return make(is_awaited)
    awaited, blocking = make(True), make(False)

    @functools.wraps(blocking)
    def call(proxy: _Proxy, /, *values: Any, **names: Any) -> Any:
        proxy = _connected(proxy)
        return (awaited if is_async(proxy._caller) else blocking)(proxy, *values, **names)

    return call


def _function(
    full_name: str, name: str, codec: Codec, encode: Encode, decode: Callable[[bytes], Any], is_awaited: bool
) -> Callable[..., Any]:
    """Returns a proxy method with a single reply."""
    encoding = _ProxyEncoding(codec.name)

    async def call(proxy: Any, /, *values: Any, **names: Any) -> Any:
        caller, content = proxy._caller, encode(values, names)
        if proxy._one_way:
            return await caller.notify(proxy._type, proxy._id, name, content, timeout=proxy._timeout, encoding=encoding)
        if proxy._key:
            options = {"timeout": proxy._timeout, "encoding": encoding, **proxy._key}
            return decode(await caller.call(proxy._type, proxy._id, name, content, **options))
        return decode(await caller.call(proxy._type, proxy._id, name, content, timeout=proxy._timeout, encoding=encoding))

    def call_blocking(proxy: Any, /, *values: Any, **names: Any) -> Any:
        caller, content = proxy._caller, encode(values, names)
        if proxy._one_way:
            return caller.notify(proxy._type, proxy._id, name, content, timeout=proxy._timeout, encoding=encoding)
        if proxy._key:
            options = {"timeout": proxy._timeout, "encoding": encoding, **proxy._key}
            return decode(caller.call(proxy._type, proxy._id, name, content, **options))
        return decode(caller.call(proxy._type, proxy._id, name, content, timeout=proxy._timeout, encoding=encoding))

    function = call if is_awaited else call_blocking
    function.__name__, function.__qualname__ = name, full_name
    return function


def _repeated(call: Callable[..., Any]) -> Callable[..., Any]:
    """Gives the call of a job a key, so that it waits for the same job through crashes and deploys."""

    def keyed(proxy: Any) -> Any:
        key = proxy._key or (None if proxy._one_way else {"retry": True})
        return type(proxy)(proxy._caller, proxy._type, proxy._id, proxy._timeout, proxy._one_way, key)

    async def awaited(proxy: Any, /, *values: Any, **names: Any) -> Any:
        return await call(keyed(proxy), *values, **names)

    return awaited if inspect.iscoroutinefunction(call) else lambda proxy, /, *values, **names: call(keyed(proxy), *values, **names)


def _parts_function(
    full_name: str, name: str, codec: Codec, encode: Encode, decode: Callable[[bytes], Any], is_awaited: bool
) -> Callable[..., Any]:
    """Returns a proxy method whose answer comes in parts."""
    kind: Any = AsyncParts if is_awaited else BlockingParts

    def call(proxy: Any, /, *values: Any, **names: Any) -> Any:
        if proxy._one_way:
            raise TypeError(f"{full_name}: answers in parts, which one_way=True does not wait for")
        if proxy._key:
            raise _not_repeatable(proxy._key, f"{full_name} answers in parts, and")
        message = (proxy._type, proxy._id, name, encode(values, names))
        options = {"timeout": proxy._timeout, "encoding": _ProxyEncoding(codec.name)}
        return kind(functools.partial(proxy._caller._begin_parts, *message, **options), decode)

    return call
