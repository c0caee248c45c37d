"""Converts the arguments, results and state of actors to bytes and back, according to their annotations."""

import copy
import functools
import inspect
import re
import typing
from typing import Any, Callable, Dict, List, Mapping, NamedTuple, Optional, Sequence, Tuple, cast

import msgspec

from .._runtime.errors import InvalidArgumentError, ProtocolError
from .._runtime.properties import cached_property
from .._values import secrets
from .._values.annotations import resolved, substituted, type_arguments
from .._values.codecs import CODECS as CODECS
from .._values.codecs import Codec, RawCodec
from .._values.converter import Converter, Role
from .._values.forms import Place
from .._values.forms import NOTE, NOTE_BYTES
from .._values.messages import cut, name_of, problem
from .._values.messages import shortened as shortened
from .base import Actor, StateT
from .functions import Member, functions_of
from .interleaving import Function
from .refusals import ArgumentsError

#: Positional and keyword arguments.
Arguments = Tuple[Sequence[Any], Mapping[str, Any]]

_NO_NAMES: Dict[str, Any] = {}
_NO_ARGUMENTS: Arguments = ((), _NO_NAMES)
EMPTY: Any = inspect.Parameter.empty
_FURTHER = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def cached(function: Function) -> Function:
    """Caches all results. Unlike ``functools.lru_cache``, keeps the function's type."""
    return cast(Function, functools.lru_cache(maxsize=None)(function))


class _Parameter(NamedTuple):
    name: str
    annotation: Any
    default: Any
    takes_position: bool
    takes_name: bool
    converter: Converter


class Method:
    """A method of an actor class that can be called from outside."""

    def __init__(self, kind: Any, name: str, member: Member) -> None:
        self.name, self.member, self._kind, self._is_task = name, member, kind, hasattr(kind, "_quark_task")
        self.full_name: str = kind.type_name if self._is_task else f"{kind.type_name}.{name}"
        self.codec = CODECS[kind.encoding]
        try:
            self.signature = self._resolve(type_arguments(kind).get(member.owner, {}))
        except (TypeError, ValueError) as error:
            raise TypeError(f"{self.full_name}: {error}") from error
        self.function, test = member.function, member.kind(self.signature.return_annotation)
        self.is_async = test in (inspect.isasyncgenfunction, inspect.iscoroutinefunction)
        #: True if the method is a generator. Generators are always interleaved.
        self.has_parts = test in (inspect.isasyncgenfunction, inspect.isgeneratorfunction)
        self.is_job = member.is_job
        if self.is_job and self.has_parts:
            raise TypeError(f"{self.full_name}: a job cannot yield, because nobody would read its parts")
        is_marked = any(hasattr(layer, "_quark_is_interleaved") for layer in member.layers())
        self.is_interleaved = self.has_parts or self.is_job or is_marked
        if self.is_interleaved and member.is_atomic and not self._is_task:
            raise TypeError(f"{self.full_name}: an atomic method is a turn, so it is no job, is not interleaved and does not yield; in a job, make it a step")

    def without_loop(self) -> "Method":
        """Returns the method for a silo without an event loop, where a ``def`` wrapper must run what it wraps."""
        if self.has_parts or not self.is_async or inspect.iscoroutinefunction(self.member.declared):
            return self
        method = copy.copy(self)
        method.function, method.is_async = self.member.plain, False
        return method

    def _resolve(self, types: Mapping[Any, Any]) -> inspect.Signature:
        """Returns the signature without ``self``, with string annotations and type variables resolved."""
        function = self.member.declared
        try:
            hints = typing.get_type_hints(function, include_extras=True)
        except Exception as error:
            raise TypeError(f"an annotation cannot be resolved: {error}") from error
        signature, parameters = inspect.signature(function), []
        for parameter in list(signature.parameters.values())[self.member.takes_self :]:
            if parameter.kind in _FURTHER and not self._is_task:
                is_wrapper = "<locals>" in function.__qualname__ and function.__name__ != self.name
                way_out = "its decorator needs functools.wraps" if is_wrapper else "take a list or a dict"
                raise TypeError(f"{parameter} is not supported: {way_out}")
            hint = substituted(hints.get(parameter.name, EMPTY), types)
            parameters.append(parameter.replace(annotation=hint))
        returned = substituted(hints.get("return", EMPTY), types)
        return signature.replace(parameters=parameters, return_annotation=returned)

    def _converter(self, annotation: Any, role: Role, what: str) -> Converter:
        try:
            subject = f"{self.full_name}: {what}"
            return Converter(Any if annotation is EMPTY else annotation, self.codec, role, self._kind, subject)
        except Exception as error:
            raise TypeError(f"{self.full_name}: {what}: {problem(error)}") from error

    def check_types(self) -> None:
        """Reports parameters and results whose types are not supported."""
        self.arguments
        for converter in [*(parameter.converter for parameter in self._parameters), self._result]:
            converter.check_types()

    @property
    def part_annotation(self) -> Any:
        """The type of what the method yields: ``str`` for ``AsyncIterator[str]``."""
        arguments = typing.get_args(self.signature.return_annotation)
        return arguments[0] if arguments else EMPTY

    @property
    def signature_text(self) -> str:
        """The signature as in the source: ``(item: str) -> None``. Python itself shows ``NoneType``."""
        return re.sub(r"\bNoneType\b", "None", str(self.signature))

    @property
    def _described(self) -> str:
        return f"the task is {self.full_name}{self.signature_text}" if self._is_task else f"the method is {self.name}{self.signature_text}"

    @cached_property
    def _parameters(self) -> List[_Parameter]:
        """The parameters with their converters."""
        found = []
        for name, parameter in self.signature.parameters.items():
            if parameter.kind in _FURTHER:
                continue
            annotation = Any if parameter.annotation is EMPTY else parameter.annotation
            converter = self._converter(annotation, Role.ARGUMENT, name)
            takes_position = parameter.kind is not parameter.KEYWORD_ONLY
            takes_name = parameter.kind is not parameter.POSITIONAL_ONLY
            found.append(_Parameter(name, annotation, parameter.default, takes_position, takes_name, converter))
        return found

    @cached_property
    def _further(self) -> Dict[Any, Converter]:
        """The converters for the ``*args`` and ``**kwargs`` of a task, by their kinds."""
        parameters = (parameter for parameter in self.signature.parameters.values() if parameter.kind in _FURTHER)
        return {one.kind: self._converter(one.annotation, Role.ARGUMENT, one.name) for one in parameters}

    def spellings(self) -> List[Tuple[str, Optional[str], Optional[List[Place]]]]:
        """Returns the name of each parameter, its default as JSON, and the places of its sets. With these, the silo
        recognises the arguments of a key in another spelling.
        """
        return [(one.name, self._default_as_json(one), one.converter.set_places()) for one in self._parameters]

    def secret_places(self) -> List[str]:
        """Returns the places of the secrets in its arguments and its result."""
        found = self._result.secret_places(secrets.result(self.name))
        for position, one in enumerate(self._parameters):
            found += one.converter.secret_places(secrets.argument(self.name, position), secrets.field(one.name))
        return found

    def _default_as_json(self, parameter: _Parameter) -> Optional[str]:
        if parameter.default is EMPTY or isinstance(self.codec, RawCodec):
            return None
        try:
            data = parameter.converter.write(parameter.default, reports=False)
            return (data if self.codec.is_json else msgspec.json.encode(self.codec.plain(data))).decode()
        except Exception:  # No caller can send it either.
            return None

    @cached_property
    def _returned(self) -> Any:
        """The annotation of the result or the parts; None if typed callers ignore what is returned."""
        annotation = self.part_annotation if self.has_parts else self.signature.return_annotation
        return None if annotation is type(None) else annotation

    @cached_property
    def _result(self) -> Converter:
        return self._converter(Any if self._returned is None else self._returned, Role.RESULT, "the result")

    @cached_property
    def result(self) -> Callable[[bytes], Any]:
        """Decodes a result as annotated."""
        return (lambda reply: None) if self._returned is None else checked(self.full_name, self._result)

    @cached_property
    def payload(self) -> Callable[[Sequence[Any], Mapping[str, Any]], bytes]:
        """Encodes the arguments of a call."""
        by_position = [parameter.converter for parameter in self._parameters if parameter.takes_position]
        by_name = {parameter.name: parameter.converter for parameter in self._parameters}
        return payload_encoder(self.full_name, self.codec, by_position, by_name)

    @cached_property
    def arguments(self) -> Callable[[bytes], Arguments]:
        """Decodes the arguments of a call, or raises ``ArgumentsError`` if they do not fit. Created on first use,
        because callers do not need it.
        """
        parameters, starts = self._parameters, self.codec.list_starts
        if isinstance(self.codec, RawCodec):
            if len(parameters) > 1 or not all(parameter.takes_position for parameter in parameters):
                raise TypeError(f"{self.full_name}: with encoding='raw' it can take one argument only, by position")
            return self._raw_arguments
        needs_name = any(parameter.default is EMPTY and not parameter.takes_position for parameter in parameters)
        if needs_name or self._further or not all(parameter.converter.native for parameter in parameters):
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
            if payload and payload[0] in starts and payload.find(NOTE_BYTES) < 0:
                try:
                    return values(decode(payload)), _NO_NAMES
                except Exception:
                    pass  # Raised again below, where the argument's name is known.
            return self._bind(payload)

        return arguments

    def check_arguments(self, values: Sequence[Any], names: Mapping[str, Any], unknown: object) -> None:
        """Raises an error if arguments do not fit. Those that are `unknown` need only have a parameter."""
        try:
            given = self.signature.bind(*values, **names).arguments
        except TypeError as error:
            raise InvalidArgumentError(f"{self.full_name}: {error}; {self._described}") from None
        for name, _, _, _, _, converter in self._parameters:
            try:
                if given.get(name, unknown) is not unknown:
                    converter.read(converter.write(given[name]))
            except Exception as error:
                shown = "…" if converter.has_secrets else shortened(given[name])
                raise InvalidArgumentError(f"{self.full_name}: {name}={shown}: {problem(error)}") from error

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
        for position, (name, _, default, takes_position, takes_name, converter) in enumerate(self._parameters):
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
                value = self._read(name, converter, content)
            if takes_position:
                values.append(value)
            else:
                named[name] = value
        by_position, by_name = map(self._further.get, _FURTHER)
        if by_position is not None:
            values += [self._read("*args", by_position, content) for content in positions[len(values) :]]
        if by_name is not None:
            named.update({name: self._read(name, by_name, names.pop(name)) for name in list(names)})
        if names or len(positions) > len(values):
            raise self._too_many(positions[len(values) :], names)
        return values, named

    def _read(self, name: str, converter: Converter, content: Any) -> Any:
        try:
            return converter.read(bytes(content))
        except Exception as error:
            raise ArgumentsError(f"{self.full_name}: {name}={self._shown(content)}: {problem(error)}") from error

    def _too_many(self, positions: List[Any], names: Dict[str, Any]) -> ArgumentsError:
        """Returns the error for the first argument without a parameter."""
        name, content = next(iter(names.items())) if names else ("", positions[0])
        value = self._shown(content)
        given = f"{cut(name)}={value} has no parameter" if names else f"{value} is one argument too many"
        return ArgumentsError(f"{self.full_name}: {given}; {self._described}")

    @property
    def _has_secrets(self) -> bool:
        return any(parameter.converter.has_secrets for parameter in self._parameters)

    def _shown(self, content: Any) -> str:
        """Formats an encoded argument for an error message, as bytes if it cannot be decoded."""
        if self._has_secrets:
            return "…"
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
            shown = "…" if self._has_secrets else shortened(payload)
            raise ArgumentsError(f"{self.full_name}: the arguments {shown} cannot be decoded: {problem(error)}") from error

    def reply(self, result: Any) -> bytes:
        """Encodes the result of the method."""
        try:
            return self.codec.encode(result) if type(result) is self._result.simple else self._result.write(result)
        except Exception as error:
            reason = problem(error)
        if inspect.iscoroutine(result):
            result.close()
            reason = "an await is missing" if self.is_async else "the method is not a coroutine function; make it an `async def`"
        raise TypeError(f"{self.full_name}: the result {shortened(result)} cannot be encoded: {reason}")


def payload_encoder(
    full_name: str, codec: Codec, by_position: Sequence[Converter] = (), by_name: Optional[Mapping[str, Converter]] = None
) -> Callable[[Sequence[Any], Mapping[str, Any]], bytes]:
    """Returns the function that encodes arguments: ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with names.
    Its result is empty if there are none.
    """
    other, named, is_raw = untyped(codec), by_name or {}, isinstance(codec, RawCodec)
    tests = [converter.is_plain for converter in by_position]
    simple = [converter.simple for converter in by_position]

    def one(argument: Any, value: Any) -> Any:
        if isinstance(argument, str):
            converter = named.get(argument, other)
        else:
            converter = by_position[argument] if argument < len(by_position) else other
        try:
            return converter.write(value)
        except Exception as error:
            what = argument if isinstance(argument, str) else f"argument {argument + 1}"
            raise TypeError(f"{full_name}: {what}={shortened(value)} cannot be encoded: {problem(error)}") from error

    def payload(values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
        if not values and not names:
            return b""
        if is_raw:
            if names or len(values) > 1:
                raise TypeError(f"{full_name}: takes one bytes-like argument, without a name")
            return cast(bytes, one(0, values[0]))
        if not names:
            try:
                if [*map(type, values)] == simple:
                    return codec.encode(values)
                for is_plain, value in zip(tests if len(values) <= len(tests) else [other.is_plain] * len(values), values):
                    if not is_plain(value):
                        break
                else:
                    return codec.encode(values)
            except Exception:
                pass  # Raised again below, where the argument is known.
        positions = [msgspec.Raw(one(position, value)) for position, value in enumerate(values)]
        content = {name: msgspec.Raw(one(name, value)) for name, value in names.items()}
        return codec.encode(positions if not names else {"": positions, **content} if values else content)

    return payload


@cached
def untyped(codec: Codec) -> Converter:
    """Returns the converter for calls to an actor whose class is unknown."""
    return Converter(Any, codec, Role.ARGUMENT)


def checked(full_name: str, converter: Converter) -> Callable[[bytes], Any]:
    """Returns a result decoder that raises a ``ProtocolError`` naming the method."""
    decode, native = converter.read, converter.native

    def result(reply: bytes) -> Any:
        try:
            return native(reply) if native and reply.find(NOTE_BYTES) < 0 else decode(reply)
        except Exception as error:
            shown = "…" if converter.has_secrets else shortened(reply)
            raise ProtocolError(f"{full_name}: the result {shown} does not fit: {problem(error)}", delivered="yes") from error

    return result


def result_converter(annotation: Any, encoding: str) -> Converter:
    """Returns the converter for results of this type."""
    return (_cached_converter if is_hashable(annotation) else Converter)(annotation, CODECS[encoding], Role.RESULT)


_cached_converter = functools.lru_cache(maxsize=4096)(Converter)


def is_hashable(value: Any) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


def _field(default: Any) -> Any:
    """Returns a struct field with this exact object as its default. msgspec itself accepts only immutable defaults."""
    return msgspec.field(default_factory=lambda: default)


class Methods(NamedTuple):
    """The functions of an actor class without a leading ``_``, those of its bases first."""

    callable: Dict[str, Method]
    #: For each helper that cannot be called from outside, the reason.
    left_out: Dict[str, str]


@cached
def methods_of(kind: Any) -> Methods:
    """Returns the methods of an actor class."""
    found = Methods({}, {})
    for name, member in functions_of(kind).items():
        if name.startswith("_"):
            continue
        try:
            method = Method(kind, name, member)
            if not member.is_ordinary:
                method.arguments, method.result
            found.callable[name] = method
        except TypeError as error:
            if member.is_ordinary:
                raise
            found.left_out[name] = f"{error}; it cannot be called from outside, so begin its name with _"
    return found


@cached
def own_method(kind: Any, name: str) -> Method:
    """Returns a method that the actor itself has named, which may begin with ``_``."""
    member = functions_of(kind).get(name)
    if member is None:
        there = ", ".join(functions_of(kind))
        raise InvalidArgumentError(f"method={shortened(name)}: {kind.__name__} has no such method; it has {there}")
    return Method(kind, name, member)


def turn_method(kind: Any, name: str) -> Method:
    """Returns a method that a timer or reminder can call as a turn."""
    method = own_method(kind, name)
    if method.is_job:
        raise InvalidArgumentError(f"method={name!r}: is a job; let the timer call a method that enqueues it")
    if method.is_interleaved:
        raise InvalidArgumentError(f"method={name!r}: is interleaved; timers and reminders call the others")
    return method


def reminder_method(kind: Any, name: str) -> Method:
    """Returns a method that a reminder can call, or a job that it can start."""
    method = own_method(kind, name)
    return method if method.is_job else turn_method(kind, name)


#: Shared by all actors, because most states have no unknown fields.
_NO_FIELDS: Dict[str, Any] = {}


class Values:
    """Encodes and decodes what an actor class stores: its state, or the values of a collection. `owner` and `noun` name them
    in errors.
    """

    #: The encoded value of an actor that has none yet; empty unless that is a state.
    default = b""

    def __init__(self, kind: Any, annotation: Any, schema: int, owner: str, noun: str) -> None:
        self._owner, self._noun, self._codec = owner, noun, CODECS[kind.encoding]
        self.schema: int = schema
        try:
            self._converter = Converter(annotation, self._codec, Role.STATE, kind, f"{owner}: the {noun}")
            self._has_fields = self._converter.has_fields
        except Exception as error:
            raise TypeError(f"{owner}: the {noun} {name_of(annotation)} cannot be stored: {problem(error)}") from error
        self._prepare(annotation)
        self._converter.check_types()

    def secret_places(self, whole: str) -> List[str]:
        return self._converter.secret_places(whole)

    def _prepare(self, annotation: Any) -> None:
        """Lets a state make its default."""

    def _fields(self, encoded: bytes) -> Dict[str, Any]:
        """Returns the encoded fields of a state. In place of the note stands the class that it names, or None."""
        fields = self._codec.fields(encoded) or {}
        return {**fields, NOTE: self._codec.plain(fields[NOTE]).get("class") if NOTE in fields else None}

    def load(
        self, stored: Optional[Tuple[int, bytes]], upgrade: Callable[[int, Any], Any]
    ) -> Tuple[Any, bytes, Dict[str, Any]]:
        """Decodes ``(schema, data)``, upgrading it if needed. Returns the state, its bytes, and the stored fields that its
        class lacks.
        """
        if stored is None:
            return (*self.read(None), _NO_FIELDS)
        schema, data = stored
        if schema != self.schema:
            data = self._upgraded(schema, data, upgrade)
        state, encoded = self.read(data)
        if not self._has_fields or encoded == data:
            return state, encoded, _NO_FIELDS
        known = self._fields(encoded)
        unknown = {name: value for name, value in self._fields(data).items() if name not in known}
        return state, encoded, {**unknown, NOTE: known[NOTE]} if unknown else _NO_FIELDS

    def value(self, stored: Tuple[int, bytes], upgrade: Callable[[int, Any], Any]) -> Any:
        """Like `load`, for a value that is not stored again."""
        schema, data = stored
        return self._decoded(data if schema == self.schema else self._upgraded(schema, data, upgrade))

    def _decoded(self, stored: Optional[bytes]) -> Any:
        try:
            return self._converter.create() if stored is None else self._converter.read(stored)
        except Exception as error:
            raise TypeError(f"{self._owner}: the stored {self._noun} cannot be read: {problem(error)}") from error

    def _upgraded(self, schema: int, data: bytes, upgrade: Callable[[int, Any], Any]) -> bytes:
        plain = self._codec.plain(data)
        # Hidden from calls such as `Basket(**data)`, unless it names a class.
        note = plain.pop(NOTE) if isinstance(plain, dict) and "class" not in plain.get(NOTE, ["class"]) else None
        converted = upgrade(schema, plain)
        if converted is None:
            text = f"the stored {self._noun} has schema {schema}, the class has {self.schema}, and upgrade() does not convert it"
            raise TypeError(f"{self._owner}: {text}")
        if note and self._has_fields and isinstance(converted, dict):
            converted = {**converted, NOTE: note}
        try:
            return self._converter.write(converted, reports=False)
        except Exception as error:
            raise TypeError(f"{self._owner}: what upgrade() returned cannot be read: {problem(error)}") from error

    def complete(self, encoded: bytes, unknown: Dict[str, Any]) -> bytes:
        """Restores the stored fields that the state's class lacks; another version of the program uses them."""
        if not unknown:
            return encoded
        fields = self._codec.fields(encoded)
        if fields is None or self._fields(encoded)[NOTE] != unknown[NOTE]:
            unknown.clear()  # They belong to a value that is gone.
            return encoded
        return self._codec.encode({**{name: value for name, value in unknown.items() if name != NOTE}, **fields})

    def read(self, stored: Optional[bytes]) -> Tuple[Any, bytes]:
        """Returns the stored state, or the default, and its re-encoded bytes. These may differ from `stored` if another
        version of the program wrote it.
        """
        state = self._decoded(stored)
        encoded = self._converter.write(state, stored, reports=False)
        return state, self.default if encoded == self.default else encoded

    def changed(self, state: Any, before: Optional[bytes]) -> Optional[bytes]:
        """Returns the encoded state if it differs from `before`. Raises ``TypeError`` if it would not come back."""
        try:
            encoded = self._converter.write(state, before)
        except Exception as error:
            text = f"{self._owner}: the {self._noun} {shortened(state)} cannot be stored: {problem(error)}"
            raise TypeError(text) from error
        return None if encoded == before else encoded


class State(Values):
    """The state of an actor class, which has a default."""

    def __init__(self, kind: Any) -> None:
        super().__init__(kind, _state_annotation(kind), kind.schema, kind.type_name, "state")

    def _prepare(self, annotation: Any) -> None:
        try:
            self.default = self._converter.write(self._converter.create(), reports=False)
        except Exception as error:
            text = f"the state {name_of(annotation)} needs a default that can be stored"
            raise TypeError(f"{self._owner}: {text}: {problem(error)}") from error


def _state_annotation(kind: Any) -> Any:
    annotation = type_arguments(kind)[Actor].get(StateT, Any)
    if "ForwardRef" not in repr(annotation) and "'" not in repr(annotation):
        return annotation
    # The name is written where the last class with type arguments is defined.
    owner = next(base for base in kind.__mro__ if "__orig_bases__" in vars(base))
    try:
        return resolved(annotation, owner.__module__)
    except Exception as error:
        raise TypeError(f"{kind.type_name}: the type of the state cannot be resolved: {error}") from error
