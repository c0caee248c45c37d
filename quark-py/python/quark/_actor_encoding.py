"""Converts the arguments, results and state of actors to bytes and back, according to their annotations."""

import functools
import inspect
import re
import typing
from functools import cached_property
from typing import Any, Callable, Dict, FrozenSet, List, Mapping, NamedTuple, Optional, Sequence, Tuple, cast

import msgspec

from ._actor_errors import ArgumentsError
from ._actor_interleaving import Function
from ._actors import Actor
from ._errors import InvalidArgumentError, ProtocolError

#: Positional and keyword arguments.
Arguments = Tuple[Sequence[Any], Mapping[str, Any]]

_NO_NAMES: Dict[str, Any] = {}
_NO_ARGUMENTS: Arguments = ((), _NO_NAMES)
EMPTY: Any = inspect.Parameter.empty
_MAX_TEXT = 120


def cached(function: Function) -> Function:
    """Caches all results. Unlike ``functools.lru_cache``, keeps the function's type."""
    return cast(Function, functools.lru_cache(maxsize=None)(function))


def shortened(value: object) -> str:
    """Returns the repr of a value, cut to a length that fits into a message.

    Returns only ``…`` for private keys and for Redis URLs with a login.
    """
    try:
        text = repr(value)
    except Exception as error:
        return f"<{type(value).__name__} whose __repr__ raised {type(error).__name__}>"
    has_login = "redis" in text and ":/" in text and ("@" in text or "password=" in text)
    return "…" if has_login or "-----BEGIN " in text else _cut(text)


def _cut(text: str) -> str:
    return text if len(text) <= _MAX_TEXT else text[:_MAX_TEXT] + "…"


def problem(error: Exception) -> str:
    """Returns the text of a msgspec error in the style of our messages."""
    text, _, place = (str(error) or type(error).__name__).replace("`", "").partition(" - at $")
    if text[1:2].islower():
        text = text[0].lower() + text[1:]
    return _cut(text) + (f", at {place}" if place else "")


def _to_plain(value: Any) -> Any:
    """Encodes pydantic models, which msgspec does not know."""
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    raise TypeError(f"{type(value).__name__} is not supported")


def _from_plain(kind: Any, value: Any) -> Any:
    if hasattr(kind, "model_validate_json"):  # Strict models accept dates and times as strings only from JSON.
        return kind.model_validate_json(msgspec.json.encode(value))
    raise TypeError(f"{getattr(kind, '__name__', kind)} is not supported")


class Codec:
    """The encoder and decoders of one msgspec format."""

    def __init__(self, name: str, module: Any, list_starts: FrozenSet[int]) -> None:
        self.name, self._module = name, module
        self.encode: Callable[[Any], bytes] = module.Encoder(enc_hook=_to_plain).encode
        #: The possible first bytes of a list.
        self.list_starts = list_starts
        self.plain = self.decoder(Any)
        self.raw_list, self.raw_dict = self.decoder(List[msgspec.Raw]), self.decoder(Dict[str, msgspec.Raw])

    def decoder(self, kind: Any) -> Callable[[Any], Any]:
        decode: Callable[[Any], Any] = self._module.Decoder(kind, dec_hook=_from_plain).decode
        return decode


class _RawCodec(Codec):
    """Passes bytes through unchanged: a method takes and returns bytes, and the state is bytes."""

    def __init__(self) -> None:
        self.name, self.list_starts = "raw", frozenset()
        self.encode, self.plain = _bytes, _bytes

    def decoder(self, kind: Any) -> Callable[[Any], Any]:
        if kind not in (Any, bytes):
            raise TypeError(f"with encoding='raw' it must be bytes, not {getattr(kind, '__name__', kind)}")
        return _bytes


def _bytes(value: Any) -> bytes:
    if value is None:
        return b""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError("must be bytes-like")


CODECS: Dict[str, Codec] = {
    "json": Codec("json", msgspec.json, frozenset(b"[")),
    "msgpack": Codec("msgpack", msgspec.msgpack, frozenset([*range(0x90, 0xA0), 0xDC, 0xDD])),
    "raw": _RawCodec(),
}


class _Parameter(NamedTuple):
    name: str
    annotation: Any
    default: Any
    takes_position: bool
    takes_name: bool
    decode: Callable[[Any], Any]


class Method:
    """A method of an actor class that can be called from outside."""

    def __init__(
        self, actor_type: str, name: str, function: Callable[..., Any], codec: Codec, types: Mapping[Any, Any]
    ) -> None:
        self.name, self.full_name, self.function = name, f"{actor_type}.{name}", function
        is_async_generator = inspect.isasyncgenfunction(function)
        self.is_async = is_async_generator or inspect.iscoroutinefunction(function)
        #: True if the method is a generator. Generators are always interleaved.
        self.has_parts = is_async_generator or inspect.isgeneratorfunction(function)
        self.is_interleaved: bool = self.has_parts or getattr(function, "_quark_is_interleaved", False)
        self.codec = codec
        self.signature = self._resolve(types)

    def _resolve(self, types: Mapping[Any, Any]) -> inspect.Signature:
        """Returns the signature without ``self``, with string annotations and type variables resolved."""
        try:
            hints = typing.get_type_hints(self.function, include_extras=True)
        except Exception as error:
            raise TypeError(f"{self.full_name}: an annotation cannot be resolved: {error}") from error
        signature, parameters = inspect.signature(self.function), []
        for parameter in list(signature.parameters.values())[1:]:
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"{self.full_name}: {parameter} is not supported: take a list or a dict")
            hint = substituted(hints.get(parameter.name, EMPTY), types)
            parameters.append(parameter.replace(annotation=hint))
        returned = substituted(hints.get("return", EMPTY), types)
        return signature.replace(parameters=parameters, return_annotation=returned)

    @property
    def part_annotation(self) -> Any:
        """The type of what the method yields: ``str`` for ``AsyncIterator[str]``."""
        arguments = typing.get_args(self.signature.return_annotation)
        return arguments[0] if arguments else EMPTY

    @property
    def signature_text(self) -> str:
        """The signature as in the source: ``(item: str) -> None``. Python itself shows ``NoneType``."""
        return re.sub(r"\bNoneType\b", "None", str(self.signature))

    @cached_property
    def _parameters(self) -> List[_Parameter]:
        """The parameters with their decoders."""
        found = []
        for name, parameter in self.signature.parameters.items():
            annotation = Any if parameter.annotation is EMPTY else parameter.annotation
            try:
                decode = self.codec.decoder(annotation)
            except Exception as error:
                raise TypeError(f"{self.full_name}: {name}: {problem(error)}") from error
            takes_position = parameter.kind is not parameter.KEYWORD_ONLY
            takes_name = parameter.kind is not parameter.POSITIONAL_ONLY
            found.append(_Parameter(name, annotation, parameter.default, takes_position, takes_name, decode))
        return found

    @cached_property
    def arguments(self) -> Callable[[bytes], Arguments]:
        """Decodes the arguments of a call, or raises ``ArgumentsError`` if they do not fit. Created on first use,
        because callers do not need it.
        """
        parameters, starts = self._parameters, self.codec.list_starts
        if isinstance(self.codec, _RawCodec):
            if len(parameters) > 1 or not all(parameter.takes_position for parameter in parameters):
                raise TypeError(f"{self.full_name}: with encoding='raw' it can take one argument only, by position")
            return self._raw_arguments
        if any(parameter.default is EMPTY and not parameter.takes_position for parameter in parameters):
            return self._bind
        allows_none = all(parameter.default is not EMPTY for parameter in parameters)
        # Decodes all positional arguments at once. Missing ones get their defaults.
        fields = [
            (f"_{position}", parameter.annotation)
            if parameter.default is EMPTY
            else (f"_{position}", parameter.annotation, _field(parameter.default))
            for position, parameter in enumerate(parameters)
            if parameter.takes_position
        ]
        struct = msgspec.defstruct(self.name, fields, array_like=True, forbid_unknown_fields=True, gc=False)
        decode, values = self.codec.decoder(struct), msgspec.structs.astuple

        def arguments(payload: bytes) -> Arguments:
            if not payload and allows_none:
                return _NO_ARGUMENTS
            if payload and payload[0] in starts:
                try:
                    return values(decode(payload)), _NO_NAMES
                except Exception:
                    pass  # Raised again below, where the argument's name is known.
            return self._bind(payload)

        return arguments

    def _raw_arguments(self, payload: bytes) -> Arguments:
        if self._parameters:
            return (payload,), _NO_NAMES
        if payload:
            raise ArgumentsError(f"{self.full_name}: takes no argument, not {shortened(payload)}")
        return _NO_ARGUMENTS

    def _bind(self, payload: bytes) -> Arguments:
        """Decodes the arguments one by one, and assigns them to parameters as Python does."""
        positions, names = self._split(payload)
        values: List[Any] = []
        named: Dict[str, Any] = {}
        for position, (name, _, default, takes_position, takes_name, decode) in enumerate(self._parameters):
            content = names.pop(name, None) if takes_name else None
            if takes_position and position < len(positions):
                if content is not None:
                    raise ArgumentsError(f"{self.full_name}: {name} is given twice")
                content = positions[position]
            if content is None:
                if default is EMPTY:
                    raise ArgumentsError(f"{self.full_name}: {name} is missing")
                value = default
            else:
                try:
                    value = decode(content)
                except Exception as error:
                    text = f"{self.full_name}: {name}={self._shown(content)}: {problem(error)}"
                    raise ArgumentsError(text) from error
            if takes_position:
                values.append(value)
            else:
                named[name] = value
        if names or len(positions) > len(values):
            raise self._too_many(positions[len(values) :], names)
        return values, named

    def _too_many(self, positions: List[Any], names: Dict[str, Any]) -> ArgumentsError:
        """Returns the error for the first argument without a parameter."""
        name, content = next(iter(names.items())) if names else ("", positions[0])
        value = self._shown(content)
        given = f"{_cut(name)}={value} has no parameter" if names else f"{value} is one argument too many"
        return ArgumentsError(f"{self.full_name}: {given}; the method is {self.name}{self.signature_text}")

    def _shown(self, content: Any) -> str:
        """Formats an encoded argument for an error message, as bytes if it cannot be decoded."""
        try:
            value = self.codec.plain(content)
        except Exception:
            value = bytes(content)
        return shortened(value)

    def _split(self, payload: bytes) -> Tuple[List[Any], Dict[str, Any]]:
        """Returns the positional and the named arguments, still encoded."""
        payload = payload.lstrip()
        if not payload:
            return [], {}
        try:
            if payload[0] in self.codec.list_starts:
                return self.codec.raw_list(payload), {}
            names = self.codec.raw_dict(payload)
            return self.codec.raw_list(names.pop("", None) or self.codec.encode([])), names
        except Exception as error:
            text = f"{self.full_name}: the arguments {shortened(payload)} cannot be decoded: {problem(error)}"
            raise ArgumentsError(text) from error

    def reply(self, result: Any) -> bytes:
        """Encodes the result of the method."""
        try:
            return self.codec.encode(result)
        except Exception as error:
            reason = problem(error)
        if inspect.iscoroutine(result):
            result.close()
            reason = "the method is not a coroutine function; make it an `async def`"
        raise TypeError(f"{self.full_name}: the result {shortened(result)} cannot be encoded: {reason}")


def payload(full_name: str, codec: Codec, values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
    """Encodes arguments: ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with names. Empty if there are none."""
    content: Any = values if not names else {"": values, **names} if values else names
    if not content:
        return b""
    if codec is CODECS["raw"]:
        if names or len(values) > 1:
            raise TypeError(f"{full_name}: takes one bytes-like argument, without a name")
        content = values[0]
    try:
        return codec.encode(content)
    except Exception as error:
        reason = error
    for argument, value in [*enumerate(values, 1), *names.items()]:
        try:
            codec.encode(value)
        except Exception as error:
            what = argument if isinstance(argument, str) else f"argument {argument}"
            raise TypeError(f"{full_name}: {what}={shortened(value)} cannot be encoded: {problem(error)}") from error
    raise reason


def result_decoder(method: Method) -> Callable[[bytes], Any]:
    """Returns the function that decodes a method's results as annotated."""
    annotation = method.part_annotation if method.has_parts else method.signature.return_annotation
    if annotation in (None, type(None)):
        return lambda reply: None
    try:
        decode = method.codec.decoder(Any if annotation is EMPTY else annotation)
    except Exception as error:
        raise TypeError(f"{method.full_name}: the result: {problem(error)}") from error
    return checked(method.full_name, decode)


def checked(full_name: str, decode: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    """Wraps a result decoder so that it raises a ``ProtocolError`` naming the method."""

    def result(reply: bytes) -> Any:
        try:
            return decode(reply)
        except Exception as error:
            text = f"{full_name}: the result {shortened(reply)} does not fit: {problem(error)}"
            raise ProtocolError(text, delivered="yes") from error

    return result


def _field(default: Any) -> Any:
    """Returns a struct field with this exact object as its default. msgspec itself accepts only immutable defaults."""
    return msgspec.field(default_factory=lambda: default)


def substituted(annotation: Any, types: Mapping[Any, Any]) -> Any:
    """Replaces type variables."""
    if isinstance(annotation, typing.TypeVar):
        return types.get(annotation, annotation.__bound__ or Any)
    variables = getattr(annotation, "__parameters__", ())
    return annotation[tuple(types.get(variable, Any) for variable in variables)] if variables else annotation


def type_arguments(kind: type) -> Dict[Any, Dict[Any, Any]]:
    """Returns the types that a class gives for the type variables of each of its generic bases."""
    found: Dict[Any, Dict[Any, Any]] = {kind: {}}

    def visit(kind: Any) -> None:
        for base in vars(kind).get("__orig_bases__", kind.__bases__):
            origin = typing.get_origin(base) or base
            values = [substituted(value, found[kind]) for value in typing.get_args(base)]
            if values or origin not in found:
                found[origin] = dict(zip(getattr(origin, "__parameters__", ()), values))
                visit(origin)

    visit(kind)
    return found


@cached
def methods_of(kind: Any) -> Dict[str, Method]:
    """Returns the methods of an actor class that can be called from outside, those of its bases first."""
    codec, types = CODECS[kind.encoding], type_arguments(kind)
    return {
        name: Method(kind.type_name, name, value, codec, types.get(base, {}))
        for name, (value, base) in functions_of(kind).items()
        if not name.startswith("_")
    }


def functions_of(kind: Any) -> Dict[str, Tuple[Any, type]]:
    """Returns the functions of an actor class and its bases, including private ones, each with its defining class."""
    found: Dict[str, Tuple[Any, type]] = {}
    for base in reversed(kind.__mro__[: kind.__mro__.index(Actor)]):
        found.update({name: (value, base) for name, value in vars(base).items()})
    return {
        name: (value, base)
        for name, (value, base) in found.items()
        if inspect.isfunction(value) and name not in vars(Actor) and not name.startswith("__")
    }


@cached
def turn_method(kind: Any, name: str) -> Method:
    """Returns a method that a timer or reminder can call. Its name may begin with ``_``."""
    function, base = functions_of(kind).get(name, (None, kind))
    if function is None:
        there = ", ".join(functions_of(kind))
        raise InvalidArgumentError(f"method={shortened(name)}: {kind.__name__} has no such method; it has {there}")
    method = Method(kind.type_name, name, function, CODECS[kind.encoding], type_arguments(kind).get(base, {}))
    if method.is_interleaved:
        raise InvalidArgumentError(f"method={name!r}: is interleaved; timers and reminders call the others")
    return method


#: Shared by all actors, because most states have no unknown fields.
_NO_FIELDS: Dict[str, Any] = {}


class State:
    """Creates, encodes and decodes the state of an actor class."""

    def __init__(self, actor_type: str, kind: Any, codec: Codec, schema: int) -> None:
        self._actor_type, self._codec, self._schema = actor_type, codec, schema
        if kind is Any and isinstance(codec, _RawCodec):
            kind = bytes
        try:
            self.encode, self._decode = codec.encode, codec.decoder(kind)
            self._create = _default(kind)
            default = self._create()
            #: The encoded state of an actor that has none yet.
            self.default = self.encode(default)
            self._decode(self.default)
        except Exception as error:
            text = f"the state {getattr(kind, '__name__', kind)} needs a default that can be stored"
            raise TypeError(f"{actor_type}: {text}: {problem(error)}") from error
        #: True if the state is an object with declared fields, rather than a dict or a plain value.
        self._has_fields = not isinstance(default, Mapping) and self._fields(self.default) is not None

    def _fields(self, encoded: bytes) -> Optional[Dict[str, Any]]:
        """Returns the encoded fields of a state; None if it has no fields."""
        try:
            fields: Dict[str, Any] = self._codec.raw_dict(encoded)
        except Exception:
            return None
        return fields

    def load(
        self, stored: Optional[Tuple[int, bytes]], upgrade: Callable[[int, Any], Any]
    ) -> Tuple[Any, bytes, Dict[str, Any]]:
        """Decodes ``(schema, data)``, upgrading it if needed. Returns the state, its bytes, and the stored fields that its
        class lacks.
        """
        if stored is None:
            return (*self.read(None), _NO_FIELDS)
        schema, data = stored
        if schema != self._schema:
            data = self._upgraded(schema, data, upgrade)
        state, encoded = self.read(data)
        if not self._has_fields or encoded == data:
            return state, encoded, _NO_FIELDS
        known = self._fields(encoded) or {}
        unknown = {name: value for name, value in (self._fields(data) or {}).items() if name not in known}
        return state, encoded, unknown

    def _upgraded(self, schema: int, data: bytes, upgrade: Callable[[int, Any], Any]) -> bytes:
        converted = upgrade(schema, self._codec.plain(data))
        if converted is None:
            text = f"the stored state has schema {schema}, the class has {self._schema}, and upgrade() does not convert it"
            raise TypeError(f"{self._actor_type}: {text}")
        return self.encode(converted)

    def complete(self, encoded: bytes, unknown: Dict[str, Any]) -> bytes:
        """Restores the stored fields that the state's class lacks; another version of the program uses them."""
        return self.encode({**unknown, **(self._fields(encoded) or {})}) if unknown else encoded

    def read(self, stored: Optional[bytes]) -> Tuple[Any, bytes]:
        """Returns the stored state, or the default, and its re-encoded bytes. These may differ from `stored` if another
        version of the program wrote it.
        """
        try:
            state = self._create() if stored is None else self._decode(stored)
        except Exception as error:
            raise TypeError(f"{self._actor_type}: the stored state cannot be read: {problem(error)}") from error
        encoded = self.encode(state)
        return state, self.default if encoded == self.default else encoded

    def changed(self, state: Any, before: Optional[bytes]) -> Optional[bytes]:
        """Returns the encoded state if it differs from `before`. Raises ``TypeError`` unless it can be encoded and decoded."""
        try:
            encoded = self.encode(state)
            if encoded == before:
                return None
            self._decode(encoded)
        except Exception as error:
            text = f"{self._actor_type}: the state {shortened(state)} cannot be stored: {problem(error)}"
            raise TypeError(text) from error
        return encoded


def _default(kind: Any) -> Callable[[], Any]:
    """Returns the function that creates the default of a type."""
    origin = typing.get_origin(kind)
    is_union = origin is typing.Union or type(kind).__name__ == "UnionType"
    if kind is Any or (is_union and type(None) in typing.get_args(kind)):
        return lambda: None
    create: Callable[[], Any] = origin or kind  # `dict` for `Dict[str, int]`.
    return create
