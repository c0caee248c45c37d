"""Converts the arguments, results and state of actors to bytes and back, according to their annotations."""

import contextlib
import copy
import functools
import inspect
import re
import sys
import typing
from types import CoroutineType
from typing import Any, Callable, Dict, FrozenSet, List, Mapping, NamedTuple, Optional, Sequence, Tuple, cast

import msgspec

from .._runtime.errors import InvalidArgumentError, ProtocolError
from .._runtime.properties import cached_property
from .._values import secrets, shapes
from .._values.annotations import resolved, substituted, type_arguments
from .._values.carried import Carried
from .._values.codecs import CODECS as CODECS
from .._values.converter import Converter, Role
from .._values.forms import NOTE
from .._values.messages import UnfitResult, name_of, problem
from .._values.messages import shortened as shortened
from .base import Actor, StateT
from .functions import Member, functions_of, plain_signature
from .interleaving import Function
from .parameters import EMPTY as EMPTY
from .parameters import FURTHER, Decode, Encode, Parameters
from .supplied import Supplied


def cached(function: Function) -> Function:
    """Caches all results. Unlike ``functools.lru_cache``, keeps the function's type."""
    return cast(Function, functools.lru_cache(maxsize=None)(function))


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
        #: Spares each run of a task the wrappers of `function`.
        self.static = member.static if self._is_task else None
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
            if not self._is_task or not isinstance(error, NameError):
                raise TypeError(f"an annotation cannot be resolved: {error}") from error
            hints = self._known_hints(function)
        signature, parameters = plain_signature(function), []
        for parameter in list(signature.parameters.values())[self.member.takes_self :]:
            if parameter.kind in FURTHER and not self._is_task:
                is_wrapper = "<locals>" in function.__qualname__ and function.__name__ != self.name
                way_out = "its decorator needs functools.wraps" if is_wrapper else "take a list or a dict"
                raise TypeError(f"{parameter.replace(annotation=hints.get(parameter.name, EMPTY))} is not supported: {way_out}")
            hint = substituted(hints.get(parameter.name, EMPTY), types)
            # Before Python 3.11, a default of None makes each type optional. These take None anyway, and fit in no union.
            if sys.version_info < (3, 11) and parameter.default is None:
                hint = next((kind for kind in (object, msgspec.Raw) if hint == Optional[kind]), hint)
            parameters.append(parameter.replace(annotation=hint))
        returned = substituted(hints.get("return", EMPTY), types)
        return signature.replace(parameters=parameters, return_annotation=returned)

    def _known_hints(self, function: Any) -> Dict[str, Any]:
        """Leaves out the annotations that name what only type checkers import."""
        signature, hints = plain_signature(function), {}
        written = {**{name: one.annotation for name, one in signature.parameters.items()}, "return": signature.return_annotation}
        for name, annotation in written.items():
            with contextlib.suppress(NameError):
                hints[name] = EMPTY if annotation is EMPTY else resolved(annotation, inspect.unwrap(function).__module__)
        return hints

    def _converter(self, annotation: Any, role: Role, what: str) -> Converter:
        try:
            subject = f"{self.full_name}: {what}"
            return Converter(Any if annotation is EMPTY else annotation, self.codec, role, self._kind, subject)
        except Exception as error:
            raise TypeError(f"{self.full_name}: {what}: {problem(error)}") from error

    def check_types(self) -> None:
        """Reports parameters and results whose types are not supported."""
        self.arguments
        self.parameters.check_types()
        self._result.check_types()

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
    def parameters(self) -> Parameters:
        """Made on first use, with their converters."""
        return self._parameters(self.signature, None) if self._supplied is None else self._supplied.all()

    def check(self, values: Sequence[Any], names: Mapping[str, Any], unknown: object) -> None:
        """See `Parameters.check`."""
        parameters = self.parameters if self._supplied is None else self._supplied.of_call(values, names)
        parameters.check(values, names, unknown)

    @cached_property
    def _supplied(self) -> Optional[Supplied]:
        def can_be_stored(annotation: Any) -> bool:
            return self._converter(annotation, Role.ARGUMENT, "a parameter").can_be_stored

        return Supplied(self.signature, can_be_stored, self._parameters) if self._is_task and self.member.has_foreign_wrapper else None

    def _parameters(self, signature: inspect.Signature, optional: Optional[FrozenSet[str]]) -> Parameters:
        description = f"the task is {self.full_name}" if self._is_task else f"the method is {self.name}"

        def converter(annotation: Any, name: str) -> Converter:
            return self._converter(annotation, Role.ARGUMENT, name)

        facts = {"module": self._kind._quark_definition[0]} if self._is_task else None
        return Parameters(self.full_name, description + self.signature_text, signature, self.codec, converter, optional, facts)

    def secret_places(self) -> List[str]:
        """Returns the places of the secrets in its arguments and its result."""
        return self._result.secret_places(secrets.result(self.name)) + self.parameters.secret_places(self.name)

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
    def payload(self) -> Encode:
        """Encodes the arguments of a call."""
        encode = (self._supplied or self.parameters).encoder()
        if self._is_task or self._returned is None or self.codec.name == "raw" or self._result.simple in (int, str, bool):
            return encode
        # Only the reply to a request with a shape has one.
        return lambda values, names: encode(values, names) or shapes.BLANK

    @cached_property
    def payload_without_names(self) -> Encode:
        """Like `payload`, for a receiver whose parameters may have other names."""
        return (self._supplied or self.parameters).encoder(has_names=False)

    @cached_property
    def arguments(self) -> Decode:
        """Decodes the arguments of a call, or raises ``ArgumentsError`` if they do not fit. Created on first use,
        because callers do not need it.
        """
        return self.parameters.for_wrappers((self._supplied or self.parameters).decoder(), self.member.wrappers())

    def reply(self, result: Any) -> bytes:
        """Encodes the result of the method. That of a job raises ``UnfitResult`` if it cannot be stored."""
        if type(result) is CoroutineType:
            result.close()
            reason = "an await is missing" if self.is_async else "the method is not a coroutine function; make it an `async def`"
        else:
            try:
                # A generator ends with None, whatever its parts are.
                if type(result) is self._result.simple or (result is None and self.has_parts):
                    return self.codec.encode(result)
                return self._result.result(result) if self.is_job else self._result.write(result)
            except UnfitResult as error:
                raise UnfitResult(f"{self.full_name}: {error}", error.stored, error.is_annotated) from None
            except Exception as error:
                reason = problem(error)
        raise TypeError(f"{self.full_name}: the result {shortened(result)} cannot be encoded: {reason}")


def checked(full_name: str, converter: Converter, noun: str = "result") -> Callable[[bytes], Any]:
    """Returns a result decoder that raises a ``ProtocolError`` naming the method."""
    decode = converter.read

    def result(reply: bytes) -> Any:
        try:
            return decode(reply)
        except Exception as error:
            shown = "…" if converter.has_secrets else shortened(shapes.data_of(reply))
            raise ProtocolError(f"{full_name}: the {noun} {shown} does not fit: {problem(error)}", delivered="yes") from error

    return result


def result_converter(annotation: Any, encoding: str, role: Role = Role.RESULT) -> Converter:
    """Returns the converter for results of this type."""
    return (_cached_converter if is_hashable(annotation) else Converter)(annotation, CODECS[encoding], role)


_cached_converter = functools.lru_cache(maxsize=4096)(Converter)


def is_hashable(value: Any) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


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
        except Exception as error:
            raise TypeError(f"{owner}: the {noun} {name_of(annotation)} cannot be stored: {problem(error)}") from error
        self._prepare(annotation)
        self._converter.check_types()

    def secret_places(self, whole: str) -> List[str]:
        return self._converter.secret_places(whole)

    def _prepare(self, annotation: Any) -> None:
        """Lets a state make its default."""

    def load(
        self, stored: Optional[Tuple[int, bytes]], upgrade: Callable[[int, Any], Any]
    ) -> Tuple[Any, bytes, Optional[Carried]]:
        """Decodes ``(schema, data)``, upgrading it if needed. Returns the state, its bytes, and the stored members that its
        classes lack.
        """
        if stored is None:
            return (*self.read(None), None)
        schema, data = stored
        if schema != self.schema:
            data = self._upgraded(schema, data, upgrade)
        state, encoded = self.read(data)
        return state, encoded, None if encoded == data else self._converter.carried(state, data)

    def value(self, stored: Tuple[int, bytes], upgrade: Callable[[int, Any], Any]) -> Any:
        """Like `load`, for a value that is not stored again."""
        schema, data = stored
        return self._decoded(data if schema == self.schema else self._upgraded(schema, data, upgrade))

    def _decoded(self, stored: Optional[bytes]) -> Any:
        try:
            return self._converter.create() if stored is None else self._converter.read(stored)
        except Exception as error:
            way_out = "; increase `schema`, and convert it in upgrade()" if "as after a rename" in str(error) else ""
            raise TypeError(f"{self._owner}: the stored {self._noun} cannot be read: {problem(error)}{way_out}") from error

    def _upgraded(self, schema: int, data: bytes, upgrade: Callable[[int, Any], Any]) -> bytes:
        plain = result_converter(Any, self._codec.name).read_leniently(data)
        # Hidden from calls such as `Basket(**data)`, unless it names a class.
        note = plain.pop(NOTE) if isinstance(plain, dict) and "class" not in plain.get(NOTE, ["class"]) else None
        converted = upgrade(schema, plain)
        if converted is None:
            text = f"the stored {self._noun} has schema {schema}, the class has {self.schema}, and upgrade() does not convert it"
            raise TypeError(f"{self._owner}: {text}")
        if note and self._converter.has_records and isinstance(converted, dict):
            converted = {**converted, NOTE: note}
        try:
            return self._converter.write(converted, is_lenient=True)
        except Exception as error:
            raise TypeError(f"{self._owner}: what upgrade() returned cannot be read: {problem(error)}") from error

    def complete(self, value: Any, encoded: bytes, unknown: Optional[Carried]) -> bytes:
        """Restores the stored members that the classes of a value lack; another version of the program uses them."""
        return encoded if unknown is None else self._converter.with_carried(value, encoded, unknown)

    def read(self, stored: Optional[bytes]) -> Tuple[Any, bytes]:
        """Returns the stored state, or the default, and its re-encoded bytes. These may differ from `stored` if another
        version of the program wrote it.
        """
        state = self._decoded(stored)
        encoded = self._converter.write(state, stored, is_lenient=True)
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
            self.default = self._converter.write(self._converter.create(), is_lenient=True)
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
