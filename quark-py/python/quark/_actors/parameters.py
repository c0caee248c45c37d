"""Encodes the arguments of a call, and gives them to the function as its caller wrote them.

The payload is ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with keywords, or empty without arguments.
Keywords stay keywords and omitted parameters stay omitted, because a decorator may look at them or add to them.
"""

import contextlib
import functools
import inspect
from collections.abc import Mapping, Sequence
from typing import Any, Callable, NamedTuple, Optional, cast

import msgspec

from .._runtime.errors import InvalidArgumentError
from .._values import secrets
from .._values.codecs import Codec, RawCodec
from .._values.converter import Converter, Role
from .._values.forms import NOTE_BYTES, Place
from .._values.messages import cut, problem, shortened
from .refusals import ArgumentsError

#: Positional and keyword arguments.
Arguments = tuple[Sequence[Any], Mapping[str, Any]]
Encode = Callable[[Sequence[Any], Mapping[str, Any]], bytes]
Decode = Callable[[bytes], Arguments]

EMPTY: Any = inspect.Parameter.empty
FURTHER = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
_NO_NAMES: dict[str, Any] = {}
_NO_ARGUMENTS: Arguments = ((), _NO_NAMES)
_OMITTED: Any = object()


class _Parameter(NamedTuple):
    name: str
    annotation: Any
    default: Any
    converter: Converter


def _new_untyped(codec: Codec) -> Converter:
    return Converter(Any, codec, Role.ARGUMENT)


#: Returns the converter for values whose receiver is unknown.
untyped: Callable[[Codec], Converter] = functools.cache(_new_untyped)


class Parameters:
    """The parameters of one function. Errors begin with `full_name`, and some end with `description`."""

    def __init__(
        self,
        full_name: str,
        description: str,
        signature: inspect.Signature,
        codec: Codec,
        converter: Callable[[Any, str], Converter],
        optional: Optional[frozenset[str]] = None,
    ) -> None:
        """`optional` is given for a decorated task, and names the parameters that its decorator may supply."""
        self._optional = optional or frozenset()
        self._missing = "is missing" + ("" if optional is None else "; if a decorator supplies it, give it a default")
        self._full_name, self._description, self._signature, self._codec = full_name, description, signature, codec
        #: All but ``*args`` and ``**kwargs``.
        self._declared: list[_Parameter] = []
        self._by_position: list[_Parameter] = []
        self._by_name: dict[str, _Parameter] = {}
        further: dict[Any, _Parameter] = {}
        for name, given in signature.parameters.items():
            annotation = Any if given.annotation is EMPTY else given.annotation
            parameter = _Parameter(name, annotation, given.default, converter(annotation, name))
            if given.default is None and _refuses_none(parameter.converter, codec):
                # `when: datetime = None` is optional, as it was in Python before 3.11.
                with contextlib.suppress(TypeError):  # It is no type, which its converter reports.
                    parameter = _Parameter(name, Optional[annotation], None, converter(Optional[annotation], name))
            if given.kind in FURTHER:
                further[given.kind] = parameter
                continue
            self._declared.append(parameter)
            if given.kind is not given.KEYWORD_ONLY:
                self._by_position.append(parameter)
            if given.kind is not given.POSITIONAL_ONLY:
                self._by_name[name] = parameter
        self._more_values, self._more_names = map(further.get, FURTHER)
        self._has_secrets = any(one.converter.has_secrets for one in (*self._declared, *further.values()))

    @classmethod
    def unknown(cls, full_name: str, codec: Codec) -> "Parameters":
        """Returns those of a method whose class is not at hand."""
        return cls(full_name, "", inspect.Signature(), codec, lambda annotation, name: untyped(codec))

    def check_types(self) -> None:
        """Reports the parameters whose types are not supported."""
        for parameter in self._declared:
            if parameter.name not in self._optional or parameter.converter.can_be_stored:
                parameter.converter.check_types()

    def spellings(self) -> list[tuple[str, Optional[str], Optional[list[Place]]]]:
        """Returns the name of each parameter, its default as JSON, and the places of its sets. With these, the silo
        recognises the arguments of a key in another spelling.
        """
        return [(one.name, self._default_as_json(one), one.converter.set_places()) for one in self._declared]

    def secret_places(self, method: str) -> list[str]:
        """Returns the places of the secrets in the arguments."""
        found: list[str] = []
        for position, one in enumerate(self._declared):
            found += one.converter.secret_places(secrets.argument(method, position), secrets.field(one.name))
        return found

    def _default_as_json(self, parameter: _Parameter) -> Optional[str]:
        if parameter.default is EMPTY or isinstance(self._codec, RawCodec):
            return None
        try:
            data = parameter.converter.write(parameter.default, reports=False)
            return (data if self._codec.is_json else msgspec.json.encode(self._codec.plain(data))).decode()
        except Exception:  # No caller can send it either.
            return None

    def _at(self, position: int) -> Optional[_Parameter]:
        return self._by_position[position] if position < len(self._by_position) else self._more_values

    def _called(self, name: str) -> Optional[_Parameter]:
        return self._by_name.get(name, self._more_names)

    def encoder(self) -> Encode:
        """Returns the function that makes a payload. The receiver refuses arguments without a parameter."""
        codec, is_raw = self._codec, isinstance(self._codec, RawCodec)
        simple = [one.converter.simple for one in self._by_position]
        tests = [one.converter.is_plain for one in self._by_position]
        further = (self._more_values.converter if self._more_values else untyped(codec)).is_plain

        def payload(values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
            if not values and not names:
                return b""
            if is_raw:
                if names or len(values) > 1:
                    raise TypeError(f"{self._full_name}: takes one bytes-like argument, without a name")
                return self._write(0, values[0])
            if not names:
                try:
                    if [*map(type, values)] == simple:
                        return codec.encode(values)
                    for is_plain, value in zip(
                        tests if len(values) <= len(tests) else tests + [further] * len(values), values
                    ):
                        if not is_plain(value):
                            break
                    else:
                        return codec.encode(values)
                except Exception:
                    pass  # Raised again below, where the argument is known.
            if "" in names:
                raise TypeError(f"{self._full_name}: the keyword '' cannot be encoded; give it a name")
            positions = [msgspec.Raw(self._write(position, value)) for position, value in enumerate(values)]
            content = {name: msgspec.Raw(self._write(name, value)) for name, value in names.items()}
            return codec.encode(positions if not names else {"": positions, **content} if values else content)

        return payload

    def _write(self, place: "int | str", value: Any) -> bytes:
        parameter = self._called(place) if isinstance(place, str) else self._at(place)
        try:
            return (parameter.converter if parameter else untyped(self._codec)).write(value)
        except Exception as error:
            what = place if isinstance(place, str) else parameter.name if parameter else f"argument {place + 1}"
            shown = "…" if parameter and parameter.converter.has_secrets else shortened(value)
            raise TypeError(f"{self._full_name}: {what}={shown} cannot be encoded: {problem(error)}") from error

    def decoder(self) -> Decode:
        """Returns the function that reads a payload, and raises ``ArgumentsError`` if the arguments do not fit."""
        if isinstance(self._codec, RawCodec):
            if len(self._declared) > 1 or len(self._by_position) < len(self._declared):
                raise TypeError(f"{self._full_name}: with encoding='raw' it can take one argument only, by position")
            return self._read_raw
        needs_name = any(one.default is EMPTY for one in self._declared[len(self._by_position) :])
        if (
            needs_name
            or self._optional
            or self._more_values
            or not all(one.converter.native for one in self._by_position)
        ):
            return self._read_each
        # msgspec decodes all positional arguments at once.
        fields = [
            (f"_{position}", one.annotation) if one.default is EMPTY else (f"_{position}", one.annotation, _OMITTED)
            for position, one in enumerate(self._by_position)
        ]
        struct = msgspec.defstruct("Arguments", fields, array_like=True, forbid_unknown_fields=True, gc=False)
        decode, as_tuple, starts = self._codec.decoder(struct), msgspec.structs.astuple, self._codec.list_starts
        allows_none = all(one.default is not EMPTY for one in self._declared)

        def arguments(payload: bytes) -> Arguments:
            if not payload and allows_none:
                return _NO_ARGUMENTS
            if payload and payload[0] in starts and payload.find(NOTE_BYTES) < 0:
                try:
                    values = as_tuple(decode(payload))
                    while values and values[-1] is _OMITTED:
                        values = values[:-1]
                    return values, _NO_NAMES
                except Exception:
                    pass  # Raised again below, where the argument's name is known.
            return self._read_each(payload)

        return arguments

    def for_wrappers(self, decode: Decode, wrappers: Sequence[inspect.Signature]) -> Decode:
        """Returns a decoder that passes all parameters by position if the wrapper of a decorator could not take the
        call otherwise, as one without ``**kwargs``.
        """
        narrow = [wrapper for wrapper in wrappers if tuple(one.kind for one in wrapper.parameters.values()) != FURTHER]
        if not narrow:
            return decode

        def arguments(payload: bytes) -> Arguments:
            written = decode(payload)
            if _fit(written, narrow):
                return written
            if not _fit(written, [self._signature]):  # A decorator supplies the rest.
                return written
            bound = self._signature.bind(*written[0], **written[1])
            bound.apply_defaults()
            by_position = bound.args, {name: value for name, value in bound.kwargs.items() if name in written[1]}
            # If that fits no better, an outer wrapper adds what an inner one needs.
            return by_position if _fit(by_position, narrow) else written

        return arguments

    def takes(self, values: Sequence[Any], names: Mapping[str, Any]) -> bool:
        """Returns whether each argument has a parameter, and each required parameter an argument."""
        try:
            given = self._signature.bind_partial(*values, **names).arguments
        except TypeError:
            return False
        return all(one.name in given for one in self._declared if self._is_required(one))

    def _is_required(self, parameter: _Parameter) -> bool:
        return parameter.default is EMPTY and parameter.name not in self._optional

    def check(self, values: Sequence[Any], names: Mapping[str, Any], unknown: object) -> None:
        """Raises an error if arguments do not fit. Those that are `unknown` need only have a parameter."""
        try:
            if not self.takes(values, names):
                self._signature.bind(*values, **names)
        except TypeError as error:
            raise InvalidArgumentError(f"{self._full_name}: {error}; {self._description}") from None
        given = [(self._at(position), value) for position, value in enumerate(values)]
        for parameter, value in given + [(self._called(name), value) for name, value in names.items()]:
            name, _, _, converter = cast(_Parameter, parameter)
            try:
                if value is not unknown:
                    converter.read(converter.write(value))
            except Exception as error:
                shown = "…" if converter.has_secrets else shortened(value)
                raise InvalidArgumentError(f"{self._full_name}: {name}={shown}: {problem(error)}") from error

    def _read_raw(self, payload: bytes) -> Arguments:
        if self._declared:
            return (payload,), _NO_NAMES
        if payload:
            raise ArgumentsError(f"{self._full_name}: takes no argument, not {shortened(payload)}")
        return _NO_ARGUMENTS

    def _read_each(self, payload: bytes) -> Arguments:
        positions, names = self._split(payload)
        for position, parameter in enumerate(self._declared):
            has_position = position < min(len(positions), len(self._by_position))
            has_name = parameter.name in names and parameter.name in self._by_name
            if has_position and has_name:
                raise ArgumentsError(f"{self._full_name}: {parameter.name} is given twice")
            if not has_position and not has_name and self._is_required(parameter):
                raise ArgumentsError(f"{self._full_name}: {parameter.name} {self._missing}")
        named = {name: self._read(name, self._called(name), content) for name, content in names.items()}
        return [self._read(None, self._at(position), content) for position, content in enumerate(positions)], named

    def _read(self, keyword: Optional[str], parameter: Optional[_Parameter], content: Any) -> Any:
        if parameter is None:
            value = self._shown(content)
            given = (
                f"{value} is one argument too many" if keyword is None else f"{cut(keyword)}={value} has no parameter"
            )
            raise ArgumentsError(f"{self._full_name}: {given}; {self._description}")
        try:
            return parameter.converter.read(bytes(content))
        except Exception as error:
            name = cut(keyword or parameter.name)
            raise ArgumentsError(f"{self._full_name}: {name}={self._shown(content)}: {problem(error)}") from error

    def _shown(self, content: Any) -> str:
        """Formats an encoded argument for an error message, as bytes if it cannot be decoded."""
        if self._has_secrets:
            return "…"
        try:
            value = self._codec.plain(content)
        except Exception:
            value = bytes(content)
        return shortened(value)

    def _split(self, payload: bytes) -> tuple[list[Any], dict[str, Any]]:
        """Returns the positional and the named arguments, still encoded."""
        payload = payload.lstrip()
        if not payload:
            return [], {}
        try:
            if payload[0] in self._codec.list_starts:
                return self._codec.raw_list(payload), {}
            names = self._codec.raw_dict(payload)
            return self._codec.raw_list(names.pop("", None) or self._codec.encode([])), names
        except Exception as error:
            shown = "…" if self._has_secrets else shortened(payload)
            raise ArgumentsError(
                f"{self._full_name}: the arguments {shown} cannot be decoded: {problem(error)}"
            ) from error


def _fit(arguments: Arguments, signatures: Sequence[inspect.Signature]) -> bool:
    try:
        for signature in signatures:
            signature.bind(*arguments[0], **arguments[1])
    except TypeError:
        return False
    return True


def _refuses_none(converter: Converter, codec: Codec) -> bool:
    if isinstance(codec, RawCodec):
        return False
    try:
        converter.read(codec.encode(None))
    except Exception:
        return True
    return False
